//! A direct connection to one node process, for input that an ordinary run does not send, such as
//! an invalid configuration or a request that is split across writes.
//!
//! As in a run, the node is configured by a [`Launcher`], and started by a [`Guardian`]: the
//! process that kills its descendants when the harness exits.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster::host::guardian::{ExitStatus, Guardian, GuardianCommand, GuardianEvent, NodeSignal};
use cluster::host::machine;
use cluster::net::Subnet;
use engine::driver::{Launcher, log_tail};
use protocol::NodeId;
use results::scenario::Mode;
use results::{RunDir, Settings};
use serde_json::{Value as Json, json};
use walkdir::WalkDir;

use super::Subject;
use super::subject::patience;

const START_LIMIT: Duration = Duration::from_secs(10);
const REPLY_LIMIT: Duration = Duration::from_secs(3);
const EXIT_LIMIT: Duration = Duration::from_secs(5);
pub const POLL: Duration = Duration::from_millis(50);
/// The maximum output that is read from a node.
const OUTPUT_BYTES_MAX: u64 = 16 << 20;
/// Steps within which a lockstep node must reply.
const STEPS_MAX: usize = 100;

/// Both directions of a pipe pair or a socket.
pub struct Channel {
    input: Box<dyn Write>,
    output: Receiver<Json>,
}

impl Channel {
    fn new(input: impl Write + 'static, output: impl Read + Send + 'static) -> Channel {
        let (sender, lines) = sync_channel(1024);
        std::thread::spawn(move || {
            let lines = BufReader::new(output.take(OUTPUT_BYTES_MAX)).lines().map_while(Result::ok);
            lines
                .filter_map(|line| serde_json::from_str(&line).ok())
                .try_for_each(|it| sender.send(it))
        });
        Channel { input: Box::new(input), output: lines }
    }
}

pub struct Session {
    pub node: NodeId,
    /// The node's output so far.
    pub seen: Vec<Json>,
    /// Additional fields of each step.
    pub step_fields: Json,
    /// Whether steps complete the late syncs that were requested.
    pub completes_syncs: bool,
    /// The first trace event whose time is not that of its step.
    pub mistimed: Option<Json>,
    mode: Mode,
    init: Json,
    channel: Option<Channel>,
    steps: u64,
    synced: usize,
    clients: u64,
    exit: Option<ExitStatus>,
    guardian: Guardian,
    events: tokio::sync::mpsc::Receiver<GuardianEvent>,
    launcher: Launcher,
    address: SocketAddr,
    _reserved: (Subnet, tempfile::TempDir),
}

impl Session {
    /// Starts the first node of a cluster of this size. `edit` changes its configuration.
    pub fn start(subject: &Subject, size: u32, edit: &dyn Fn(&mut Json)) -> Result<Session> {
        let (mode, scratch) = (subject.mode, tempfile::tempdir()?);
        let dir = RunDir::create_unlinked(scratch.path(), 0, || 0)?;
        let scenario = Settings { nodes: size, ..subject.with_default_options() };
        let seed = scenario.seed.unwrap_or_default();
        let launcher =
            subject.prepared.for_scenario(scenario)?.launcher(seed, &dir, machine::unix_ns())?;
        let (node, subnet) = (launcher.nodes[0].clone(), Subnet::claim(machine::entropy())?);
        dir.create_node_dir(&node)?;

        let lockstep = (mode == Mode::Lockstep).then_some(protocol::launch::Lockstep {
            version: protocol::lockstep::LOCKSTEP_VERSION,
            disk: protocol::launch::Disk::Real,
        });
        let (mut start, mut config) =
            launcher.prepare_piped(&node, 0, dir.node_data(&node), lockstep)?;

        let address = |port: u16| SocketAddr::from((subnet.ip(2), 7101 + port));
        if mode == Mode::Tcp {
            let own = [&mut config.client_addr, &mut config.peer_addr];
            for (port, text) in (0..).zip(own.into_iter().chain(config.peers.values_mut())) {
                *text = address(port).to_string();
            }
            start = launcher.start(&config, "tcp")?;
        }

        let mut config = json!(config);
        edit(&mut config);
        std::fs::write(dir.node_config(&node), config.to_string())?;
        let completes_syncs = config["lockstep"]["disk"] == "late-sync";

        let mut init = json!({ "type": "init", "node_id": node, "node_ids": launcher.nodes });
        if !subject.system.maelstrom {
            init["launch"] = config;
        }

        let (guardian, events) =
            subject.request.runtime.block_on(Guardian::spawn(Default::default()))?;
        let channel = if mode == Mode::Tcp {
            guardian.send(GuardianCommand::Start(start))?;
            None
        } else {
            let pipes = guardian.start_piped(start)?;
            Some(Channel::new(pipes.input, pipes.output))
        };

        Ok(Session {
            node,
            seen: Vec::new(),
            step_fields: json!({}),
            completes_syncs,
            mistimed: None,
            mode,
            init,
            channel,
            steps: 0,
            synced: 0,
            clients: 0,
            exit: None,
            guardian,
            events,
            launcher,
            address: address(0),
            _reserved: (subnet, scratch),
        })
    }

    /// Connects, or sends `init`. Returns whether the node is up.
    pub fn open(&mut self) -> bool {
        if self.mode != Mode::Tcp {
            return self.ask(self.init.clone())["type"] == "init_ok";
        }
        let deadline = Instant::now() + patience(START_LIMIT);
        while self.channel.is_none()
            && Instant::now() < deadline
            && self.exit_within(POLL).is_none()
        {
            self.reconnect();
        }
        self.channel.is_some()
    }

    /// Continues on a new connection, and returns the previous one.
    pub fn reconnect(&mut self) -> Option<Channel> {
        let stream = TcpStream::connect_timeout(&self.address, REPLY_LIMIT).ok()?;
        stream.set_nodelay(true).ok()?;
        self.channel.replace(Channel::new(stream.try_clone().ok()?, stream))
    }

    /// A request of a new client.
    pub fn envelope(&mut self, mut body: Json) -> Json {
        self.clients += 1;
        if body["msg_id"].is_null() {
            body["msg_id"] = self.clients.into();
        }
        json!({ "src": format!("c{}", self.clients), "dest": self.node, "body": body })
    }

    /// The body of the reply to a request; null if there is none.
    pub fn ask(&mut self, body: Json) -> Json {
        let request = self.envelope(body);
        self.exchange(&[request]).pop().map_or(Json::Null, |it| it["body"].clone())
    }

    /// Sends requests at once, and returns the replies that arrive in time.
    pub fn exchange(&mut self, requests: &[Json]) -> Vec<Json> {
        let from = self.seen.len();
        let is_reply = |line: &&Json| {
            requests.iter().any(|it| {
                line["dest"] == it["src"] || line["body"]["in_reply_to"] == it["body"]["msg_id"]
            })
        };
        let is_done =
            |seen: &[Json]| seen[from..].iter().filter(is_reply).count() >= requests.len();
        if self.mode == Mode::Lockstep {
            for step in 0..STEPS_MAX {
                if !self.step(if step == 0 { requests } else { &[] }) || is_done(&self.seen) {
                    break;
                }
            }
        } else {
            let text =
                requests.iter().fold(String::new(), |text, it| text + &it.to_string() + "\n");
            // Split the last line of a batch across two writes, so that the node must handle a
            // partial line.
            let (head, tail) =
                text.as_bytes().split_at(text.len() - if requests.len() > 1 { 9 } else { 0 });
            self.write(head);
            if !tail.is_empty() {
                std::thread::sleep(POLL);
                self.write(tail);
            }
            self.read_until(self.limit(), is_done);
        }
        self.seen[from..].iter().filter(is_reply).cloned().collect()
    }

    fn limit(&self) -> Duration {
        patience(if self.seen.is_empty() { START_LIMIT } else { REPLY_LIMIT })
    }

    /// Sends a step. Returns whether the node replied with `idle` or reached its crash point.
    pub fn step(&mut self, deliver: &[Json]) -> bool {
        let (mut step, from) = (self.step_fields.clone(), self.seen.len());
        let now = 5_000_000_000 + self.steps * POLL.as_nanos() as u64;
        (step["step"], step["now_ns"], step["deliver"]) =
            (json!(self.steps), json!(now), json!(deliver));
        let syncs = self.seen.iter().filter(|it| it.get("fsync").is_some()).count();
        if self.completes_syncs && syncs > self.synced {
            (step["synced"], self.synced) = (syncs.into(), syncs);
        }
        self.steps += 1;
        self.write(format!("{step}\n").as_bytes());
        let has_ended = self.read_until(self.limit(), |seen| {
            step["halt_after"] == seen.len() - from
                || seen[from..].last().is_some_and(|it| it.get("idle").is_some())
        });
        let mut events = self.seen[from..].iter().filter_map(|it| it.get("trace"));
        self.mistimed = self.mistimed.take().or(events.find(|it| it["t_ns"] != now).cloned());
        has_ended
    }

    fn write(&mut self, bytes: &[u8]) {
        // Ignore write errors: if the node has exited, the caller sees a missing reply.
        let _ = self.channel.as_mut().map(|channel| channel.input.write_all(bytes));
    }

    pub fn read_until(&mut self, limit: Duration, is_done: impl Fn(&[Json]) -> bool) -> bool {
        let deadline = Instant::now() + limit;
        while !is_done(&self.seen) {
            let rest = deadline.checked_duration_since(Instant::now());
            match self.channel.as_ref().and_then(|it| it.output.recv_timeout(rest?).ok()) {
                Some(line) => self.seen.push(line),
                None => return false,
            }
        }
        true
    }

    pub fn close_input(&mut self) {
        if let Some(channel) = &mut self.channel {
            channel.input = Box::new(std::io::sink());
        }
    }

    pub fn terminate(&self) -> Result<()> {
        let (node, signal) = (self.node.clone(), NodeSignal::Terminate);
        Ok(self.guardian.send(GuardianCommand::Signal { node, incarnation: 0, signal })?)
    }

    pub fn exit(&mut self) -> Option<ExitStatus> {
        self.exit_within(patience(EXIT_LIMIT))
    }

    pub fn exit_within(&mut self, limit: Duration) -> Option<ExitStatus> {
        let deadline = Instant::now() + limit;
        while self.exit.is_none() && Instant::now() < deadline {
            match self.events.try_recv() {
                Ok(GuardianEvent::Exited(exited)) => self.exit = Some(exited.status),
                Ok(_) => {}
                Err(_) => std::thread::sleep(POLL / 5),
            }
        }
        self.exit
    }

    /// How the process ended, with the last line of its log.
    pub fn fate(&self) -> String {
        let Some(status) = self.exit else { return "the node kept running".into() };
        let line = log_tail(&self.launcher.run_dir.node_log(&self.node)).pop();
        format!("the node ended with {status}{}", line.map_or_default(|it| format!(": {it}")))
    }

    /// The digests of the files in the data directory that are not empty.
    pub fn data(&self) -> Vec<String> {
        let entries =
            WalkDir::new(self.launcher.run_dir.node_data(&self.node)).into_iter().flatten();
        let files = entries.filter(|it| it.metadata().is_ok_and(|it| it.is_file() && it.len() > 0));
        let mut digests =
            Vec::from_iter(files.flat_map(|it| results::manifest::file_digest(it.path())));
        digests.sort();
        digests
    }

    /// The number of bytes in the trace file.
    pub fn traced_bytes(&self) -> u64 {
        std::fs::metadata(self.launcher.run_dir.node_trace(&self.node, 0)).map_or(0, |it| it.len())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if self.guardian.send(GuardianCommand::Shutdown).is_ok() {
            while self.events.blocking_recv().is_some() {}
        }
    }
}
