//! A minimal node for testing the lockstep driver. It does not implement Raft.
//!
//! The first node is the permanent leader and stores registers in a file; the others redirect to
//! it. It sends heartbeats with random payloads, which the others answer. Usage: `lockstep-node
//! MODE`, or `lockstep-node describe` for its node description.
//!
//! | mode | defect |
//! |---|---|
//! | `well` | nothing |
//! | `no-halt` | nothing, and `describe-no-halt` does not offer `halt` |
//! | `untraced` | nothing, and it traces nothing |
//! | `deaf` | ignores `halt` |
//! | `silent:K` | never answers step K |
//! | `floods:K` | writes endless output in step K |
//! | `resends:K` | sends small messages for ever in step K |
//! | `echoes` | answers each `beat_ok` with two further heartbeats |
//! | `babbles:K` | writes a line after the idle of step K |
//! | `past:K` | asks, in step K, to be woken at the time of that step |
//! | `rushes` | asks in each step to be woken a nanosecond later |
//! | `wrong-step:K` | answers step K with the idle of step K + 1 |
//! | `garbles:K` | writes a line in step K that is not JSON |
//! | `forges:K` | sends a message in step K with a forged sender |
//! | `strays:K` | sends a message in step K to a node that does not exist |
//! | `unasked:K` | sends an unsolicited reply in step K |
//! | `closes:K` | closes its output in step K and keeps running |
//! | `exits:K` | exits with 3 and a message in step K |
//! | `no-init-ok` | does not answer `init` |
//! | `random` | sends nondeterministic heartbeats |
//! | `lies` | every fifth read is stale |

use std::collections::BTreeMap;
use std::io::{BufRead as _, Write as _};
use std::process::ExitCode;

use protocol::describe::Describe;
use protocol::launch::NodeConfig;
use protocol::lockstep::{
    FEATURE_HALT, Step, push_apply, push_fsync, push_idle, push_trace, push_write,
};
use protocol::message::{Body, Envelope, Reply, Request, Status};
use protocol::{NodeId, PROTOCOL_VERSION, error_code};
use serde_json::{Value as Json, json};

const HEARTBEAT_NS: u64 = 50_000_000;

fn main() -> ExitCode {
    let mode = std::env::args().nth(1).unwrap_or_else(|| "well".to_owned());
    if mode.starts_with("describe") {
        let features = match mode.as_str() {
            "describe" => vec![FEATURE_HALT.to_owned()],
            _ => Vec::new(),
        };
        let describe = Describe {
            version: "1".into(),
            protocol: PROTOCOL_VERSION,
            family: "raft".into(),
            modes: vec!["lockstep".into()],
            features,
            bugs: Vec::new(),
            options: Default::default(),
        };
        println!("{}", serde_json::to_string(&describe).expect("it is JSON"));
        return ExitCode::SUCCESS;
    }

    let (name, number) = mode.split_once(':').unwrap_or((&mode, "0"));
    let mut node = Node {
        mode: name.to_owned(),
        at_step: number.parse().unwrap_or(0),
        config: None,
        store: BTreeMap::new(),
        before: BTreeMap::new(),
        reads: 0,
        random: 0,
        beat_at: None,
        answer: Vec::new(),
        effects: 0,
        halt_after: None,
        now_ns: 0,
        step: 0,
    };

    for line in std::io::stdin().lock().lines() {
        let Ok(line) = line else { break };
        let step = Step::parse(line.as_bytes()).expect("the harness sends steps");
        if let Some(code) = node.step(&step) {
            return code;
        }
    }
    ExitCode::SUCCESS
}

struct Node {
    mode: String,
    at_step: u64,
    config: Option<NodeConfig>,
    store: BTreeMap<String, Json>,
    before: BTreeMap<String, Json>,
    reads: u64,
    random: u64,
    beat_at: Option<u64>,
    answer: Vec<u8>,
    effects: u64,
    halt_after: Option<u64>,
    now_ns: u64,
    step: u64,
}

impl Node {
    fn is(&self, mode: &str) -> bool {
        self.mode == mode && self.step == self.at_step
    }

    fn config(&self) -> &NodeConfig {
        self.config.as_ref().expect("init comes first")
    }

    fn leads(&self) -> bool {
        self.config.as_ref().is_some_and(|config| config.id.as_str() == "n1")
    }

    fn step(&mut self, step: &Step<'_>) -> Option<ExitCode> {
        (self.step, self.now_ns) = (step.step, step.now_ns);
        (self.halt_after, self.effects) = (step.halt_after, 0);
        self.answer.clear();
        self.may_halt();

        for envelope in &step.deliver {
            self.deliver(envelope.get());
        }
        if self.leads() && self.beat_at.is_some_and(|at| at <= self.now_ns) {
            self.beat();
        }

        let own = self.config().id.to_string();
        if self.is("silent") {
            loop {
                std::thread::park();
            }
        }
        while self.is("floods") {
            self.send_raw(&own, "n1", json!({ "type": "beat_ok", "payload": "x".repeat(1 << 20) }));
            self.flush();
        }
        while self.is("resends") {
            self.send_raw(&own, "n1", json!({ "type": "beat_ok" }));
            self.flush();
        }

        if self.is("garbles") {
            self.answer.extend_from_slice(b"{\"src\":\n");
        }
        if self.is("forges") {
            self.send_raw("n9", "n1", json!({ "type": "beat" }));
        }
        if self.is("strays") {
            self.send_raw(&own, "n77", json!({ "type": "beat" }));
        }
        if self.is("unasked") {
            self.send_raw(
                &own,
                "c0",
                json!({ "type": "read_ok", "value": 1, "in_reply_to": 999_999 }),
            );
        }

        if self.is("exits") {
            eprintln!("step {} is too much", self.step);
            return Some(ExitCode::from(3));
        }
        if self.is("closes") {
            // SAFETY: nothing else uses the descriptor, and this process writes nothing after it.
            drop(unsafe { <std::fs::File as std::os::fd::FromRawFd>::from_raw_fd(1) });
            loop {
                std::thread::park();
            }
        }

        let answered = if self.is("wrong-step") { self.step + 1 } else { self.step };
        let wake = match self.mode.as_str() {
            "past" if self.step == self.at_step => Some(self.now_ns),
            "rushes" => Some(self.now_ns + 1),
            _ => self.beat_at,
        };
        push_idle(&mut self.answer, answered, wake);
        if self.is("babbles") {
            self.answer.extend_from_slice(b"{\"fsync\":{}}\n");
        }
        self.flush();
        None
    }

    fn flush(&mut self) {
        let mut out = std::io::stdout().lock();
        // A write error means that the harness has exited.
        let _ = out.write_all(&self.answer).and_then(|()| out.flush());
        self.answer.clear();
    }

    /// Counts an effect that was appended to the answer.
    fn effect(&mut self) {
        self.effects += 1;
        self.may_halt();
    }

    fn may_halt(&mut self) {
        if self.halt_after == Some(self.effects) && self.mode != "deaf" {
            self.flush();
            loop {
                std::thread::park();
            }
        }
    }

    fn send_raw(&mut self, src: &str, dest: &str, body: Json) {
        let line = json!({ "src": src, "dest": dest, "body": body }).to_string();
        self.answer.extend_from_slice(line.as_bytes());
        self.answer.push(b'\n');
        self.effect();
    }

    fn send(&mut self, dest: &NodeId, body: Json) {
        let own = self.config().id.to_string();
        self.send_raw(&own, dest.as_str(), body);
    }

    fn next_random(&mut self) -> u64 {
        // Knuth's MMIX generator.
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        self.random >> 33
    }

    fn beat(&mut self) {
        self.beat_at = Some(self.now_ns + HEARTBEAT_NS);
        let payload = match self.mode.as_str() {
            "random" => std::time::SystemTime::now()
                .duration_since(std::time::UNIX_EPOCH)
                .map_or(0, |since| since.subsec_nanos().into()),
            _ => self.next_random(),
        };
        let peers: Vec<NodeId> = self.config().peers.keys().cloned().collect();
        for peer in peers {
            self.send(&peer, json!({ "type": "beat", "payload": payload }));
        }
    }

    fn deliver(&mut self, text: &str) {
        let envelope: Envelope<Json> = serde_json::from_str(text).expect("envelopes are JSON");
        let kind = envelope.body["type"].as_str().unwrap_or_default().to_owned();
        match kind.as_str() {
            "beat" => {
                let payload = envelope.body["payload"].clone();
                self.send(&envelope.src, json!({ "type": "beat_ok", "payload": payload }));
            }
            "beat_ok" if self.mode == "echoes" => {
                (0..2).for_each(|_| self.send(&envelope.src, json!({ "type": "beat" })));
            }
            "beat_ok" => {}
            _ => {
                let message: Envelope<Body<Request>> =
                    serde_json::from_str(text).expect("clients send requests");
                self.request(message);
            }
        }
    }

    fn request(&mut self, message: Envelope<Body<Request>>) {
        let payload = match message.body.payload {
            Request::Init { launch, .. } => {
                self.begin(*launch.expect("the harness gives it"));
                if self.mode == "no-init-ok" {
                    return;
                }
                Reply::InitOk {}
            }
            Request::Hello { .. } => {
                let features = vec!["status".to_owned()];
                Reply::HelloOk { version: PROTOCOL_VERSION, features }
            }
            Request::Status {} => Reply::StatusOk(Status {
                role: if self.leads() { "leader" } else { "follower" }.into(),
                term: 1,
                leader: Some(NodeId::new("n1")),
                commit: 0,
                applied: 0,
            }),

            _ if !self.leads() => Reply::Error {
                code: error_code::TEMPORARILY_UNAVAILABLE,
                text: "not the leader".into(),
                leader: Some(NodeId::new("n1")),
            },

            Request::Read { key } => {
                let key = key.to_string();
                self.reads += 1;
                let store = match self.mode.as_str() {
                    "lies" if self.reads.is_multiple_of(5) => &self.before,
                    _ => &self.store,
                };
                match store.get(&key) {
                    Some(value) => Reply::ReadOk { value: value.clone() },
                    None => no_such_key(),
                }
            }
            Request::Write { key, value } => {
                self.put(key.to_string(), value);
                Reply::WriteOk {}
            }
            Request::Cas { key, from, to } => match self.store.get(&key.to_string()) {
                None => no_such_key(),
                Some(value) if *value == from => {
                    self.put(key.to_string(), to);
                    Reply::CasOk {}
                }
                Some(value) => Reply::Error {
                    code: error_code::PRECONDITION_FAILED,
                    text: format!("the value is {value}"),
                    leader: None,
                },
            },

            Request::TransferLeader { .. } | Request::ChangeMembers { .. } => Reply::Error {
                code: error_code::NOT_SUPPORTED,
                text: "not offered".into(),
                leader: None,
            },
        };

        let body = Body { msg_id: None, in_reply_to: message.body.msg_id, payload };
        let body = serde_json::to_value(&body).expect("a reply is JSON");
        self.send(&message.src, body);
    }

    fn begin(&mut self, config: NodeConfig) {
        if let Ok(text) = std::fs::read_to_string(config.data_dir.join("store")) {
            for line in text.lines() {
                // The last line may be torn.
                if let Ok((key, value)) = serde_json::from_str::<(String, Json)>(line) {
                    self.store.insert(key, value);
                }
            }
        }
        self.random = config.seed ^ (u64::from(config.incarnation) << 32);
        for byte in config.id.as_str().bytes() {
            self.random = self.random.wrapping_mul(31).wrapping_add(u64::from(byte));
        }
        self.beat_at = (config.id.as_str() == "n1").then_some(self.now_ns + HEARTBEAT_NS);
        self.config = Some(config);
        if self.mode != "untraced" {
            let event = json!({ "note": "begun", "keys": self.store.len() }).to_string();
            push_trace(&mut self.answer, event.as_bytes());
            self.effect();
        }
    }

    /// Writes and syncs an entry before applying it, so that acknowledged writes are durable.
    fn put(&mut self, key: String, value: Json) {
        let line = format!("{}\n", json!([key, value]));
        let path = self.config().data_dir.join("store");
        let file = std::fs::OpenOptions::new().append(true).create(true).open(path);
        file.and_then(|mut file| file.write_all(line.as_bytes())).expect("the disk takes it");
        push_write(&mut self.answer, line.len() as u64);
        self.effect();
        push_fsync(&mut self.answer);
        self.effect();
        if let Some(old) = self.store.insert(key.clone(), value) {
            self.before.insert(key, old);
        }
        push_apply(&mut self.answer, self.store.len() as u64);
        self.effect();
    }
}

fn no_such_key() -> Reply {
    Reply::Error { code: error_code::KEY_DOES_NOT_EXIST, text: "no such key".into(), leader: None }
}
