//! A minimal lockstep harness: virtual time, seeded delays, one client, and kills between effects.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use protocol::NodeId;
use protocol::launch::{Disk, LAUNCH_FORMAT, Lockstep, NodeConfig, Timing};
use protocol::lockstep::LOCKSTEP_VERSION;
use rand::rngs::ChaCha8Rng;
use rand::{Rng, SeedableRng};
use serde_json::{Value as Json, json};

use crate::process::{Process, StepOutput, init};

pub const BINARY: &str = env!("CARGO_BIN_EXE_whitewater-raft");
pub const MS: u64 = 1_000_000;

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    pub nodes: usize,
    pub seed: u64,
    pub disk: Disk,
    pub bugs: Vec<String>,
    /// The interval between client operations.
    pub op_every_ns: u64,
    /// The probability per step, in thousandths, of killing the node after a random number of
    /// effects.
    pub kill_permille: u64,
    pub trace: bool,
}

impl Default for Plan {
    fn default() -> Plan {
        Plan {
            nodes: 3,
            seed: 1,
            disk: Disk::Real,
            bugs: Vec::new(),
            op_every_ns: 10 * MS,
            kill_permille: 0,
            trace: true,
        }
    }
}

struct Node {
    config: NodeConfig,
    process: Option<Process>,
    wake_ns: Option<u64>,
    /// The number of syncs that this incarnation requested.
    syncs: u64,
    /// Each node has its own random stream, so that nodes do not affect each other's draws.
    rng: ChaCha8Rng,
}

/// A scheduled event. Ties in time are broken by insertion order.
enum Event {
    Deliver {
        dest: String,
        text: String,
    },
    Start {
        node: String,
    },
    /// This incarnation has completed `count` syncs in total.
    Synced {
        node: String,
        incarnation: u32,
        count: u64,
    },
    Operate,
}

/// A cluster, its network and its client.
pub struct Cluster {
    plan: Plan,
    /// The temporary directory. It is on tmpfs if available, because syncs are cheap there.
    dir: tempfile::TempDir,
    nodes: BTreeMap<String, Node>,
    events: BTreeMap<(u64, u64), Event>,
    number: u64,
    pub now_ns: u64,
    /// All node output in order, prefixed with time and node.
    pub transcript: Vec<u8>,
    pub deliveries: u64,
    pub steps: u64,
    pub kills: u64,
    /// The last value written.
    value: u64,
    pending: BTreeMap<u64, u64>,
    values_read: BTreeMap<u64, Json>,
    msg_id: u64,
    target: usize,
    /// The keys of acknowledged writes, in order. Each key is written once, with itself as the
    /// value.
    pub acknowledged: Vec<u64>,
}

impl Cluster {
    pub fn start(plan: Plan) -> Cluster {
        let shm = PathBuf::from("/dev/shm");
        let dir = match shm.is_dir() {
            true => tempfile::tempdir_in(shm).unwrap(),
            false => tempfile::tempdir().unwrap(),
        };
        let names: Vec<String> = (1..=plan.nodes).map(|nth| format!("n{nth}")).collect();
        let mut cluster = Cluster {
            dir,
            nodes: BTreeMap::new(),
            events: BTreeMap::new(),
            number: 0,
            now_ns: 0,
            transcript: Vec::new(),
            deliveries: 0,
            steps: 0,
            kills: 0,
            value: 0,
            pending: BTreeMap::new(),
            values_read: BTreeMap::new(),
            msg_id: 0,
            target: 0,
            acknowledged: Vec::new(),
            plan,
        };
        for (nth, name) in names.iter().enumerate() {
            let data_dir = cluster.dir.path().join(name);
            std::fs::create_dir(&data_dir).unwrap();
            let others = names.iter().filter(|other| *other != name);
            let plan = &cluster.plan;
            let config = NodeConfig {
                format: LAUNCH_FORMAT,
                id: name.as_str().into(),
                incarnation: 0,
                data_dir,
                client_addr: String::new(),
                peer_addr: String::new(),
                peers: others.map(|other| (NodeId::new(other), String::new())).collect(),
                trace: plan.trace.then(|| "in-band".into()),
                timing: Timing::default(),
                // Take snapshots often, so that many kills interrupt a snapshot.
                options: [("snapshot_entries", 10), ("snapshot_growth", 0), ("snapshot_keep", 3)]
                    .map(|(name, value)| (name.to_owned(), value.into()))
                    .into(),
                seed: plan.seed,
                epoch_ns: 0,
                bugs: plan.bugs.clone(),
                lockstep: Some(Lockstep { version: LOCKSTEP_VERSION, disk: plan.disk }),
            };
            let rng = ChaCha8Rng::seed_from_u64(plan.seed.wrapping_mul(1000) + nth as u64);
            let node = Node { config, process: None, wake_ns: None, syncs: 0, rng };
            cluster.nodes.insert(name.clone(), node);
            cluster.at(0, Event::Start { node: name.clone() });
        }
        cluster.at(MS, Event::Operate);
        cluster
    }

    fn at(&mut self, time_ns: u64, event: Event) {
        self.number += 1;
        self.events.insert((time_ns, self.number), event);
    }

    /// Runs the next event. Returns false if none is due before `until_ns`.
    pub fn advance(&mut self, until_ns: u64) -> bool {
        let event = self.events.keys().next().map_or(u64::MAX, |&(time, _)| time);
        let wake = self.nodes.iter().filter_map(|(name, node)| Some((node.wake_ns?, name.clone())));
        let wake = wake.min().filter(|&(time, _)| time < event);
        let time = wake.as_ref().map_or(event, |&(time, _)| time);
        if time >= until_ns {
            return false;
        }
        self.now_ns = time;
        if let Some((_, name)) = wake {
            self.step(&name, &[]);
            return true;
        }
        match self.events.pop_first().unwrap().1 {
            Event::Deliver { dest, text } => {
                self.deliveries += 1;
                match self.nodes.contains_key(&dest) {
                    true => self.step(&dest, &[&text]),
                    false => self.on_answer(&text),
                }
            }
            Event::Start { node } => self.launch(&node),
            Event::Synced { node, incarnation, count } => {
                let state = self.nodes.get_mut(&node).unwrap();
                if let Some(process) = &mut state.process
                    && state.config.incarnation == incarnation
                {
                    process.synced = Some(count);
                    self.step(&node, &[]);
                }
            }
            Event::Operate => self.operate(),
        }
        true
    }

    pub fn run_until(&mut self, until_ns: u64) {
        while self.advance(until_ns) {}
        self.now_ns = until_ns;
    }

    /// Kills all nodes now and starts them again.
    pub fn kill_all(&mut self) {
        let names: Vec<String> = self.nodes.keys().cloned().collect();
        for name in names {
            if self.nodes[&name].process.is_some() {
                self.kill(&name, 100 * MS);
            }
        }
    }

    /// Reads back every acknowledged write, and returns the keys of the lost ones.
    pub fn lost(&mut self) -> Vec<u64> {
        self.events.retain(|_, event| !matches!(event, Event::Operate));
        self.plan.kill_permille = 0;
        let mut lost = self.acknowledged.clone();
        lost.retain(|&key| self.read(key) != json!(key));
        lost
    }

    fn read(&mut self, key: u64) -> Json {
        let limit = self.now_ns + 60_000 * MS;
        loop {
            self.ask(json!({"type": "read", "key": key}));
            let id = self.msg_id;
            let until = self.now_ns + 1000 * MS;
            while self.pending.contains_key(&id) && self.advance(until) {}
            if let Some(value) = self.values_read.remove(&id) {
                return value;
            }
            assert!(self.now_ns < limit, "no leader within a virtual minute");
        }
    }

    fn launch(&mut self, name: &str) {
        let node = self.nodes.get_mut(name).unwrap();
        let mut command = Command::new(BINARY);
        command.args(["--mode", "lockstep"]);
        node.process = Some(Process::start(&mut command));
        let init = init(&node.config);
        node.config.incarnation += 1;
        node.syncs = 0;
        self.step(name, &[&init]);
    }

    fn kill(&mut self, name: &str, back_after_ns: u64) {
        let node = self.nodes.get_mut(name).unwrap();
        node.process = None;
        node.wake_ns = None;
        self.kills += 1;
        self.at(self.now_ns + back_after_ns, Event::Start { node: name.to_owned() });
    }

    fn step(&mut self, name: &str, deliver: &[&str]) {
        let node = self.nodes.get_mut(name).unwrap();
        let Some(process) = &mut node.process else { return };
        self.steps += 1;
        let halt_after =
            (node.rng.next_u64() % 1000 < self.plan.kill_permille).then(|| node.rng.next_u64() % 8);
        let output: StepOutput = process.step(self.now_ns, deliver, halt_after).unwrap();
        self.transcript.extend_from_slice(format!("{} {name} ", self.now_ns).as_bytes());
        self.transcript.extend_from_slice(&without_paths(&output.bytes));
        node.wake_ns = output.wake_ns;
        let syncs = output.effects.iter().filter(|&&effect| effect == "fsync").count() as u64;
        if syncs > 0 && self.plan.disk == Disk::LateSync {
            node.syncs += syncs;
            let (incarnation, count) = (node.config.incarnation, node.syncs);
            // A later sync may complete first, which also completes the earlier ones.
            let takes = node.rng.next_u64() % (20 * MS);
            let (node, at) = (name.to_owned(), self.now_ns + takes);
            self.at(at, Event::Synced { node, incarnation, count });
        }
        let node = self.nodes.get_mut(name).unwrap();
        let delays: Vec<u64> =
            output.messages.iter().map(|_| MS + node.rng.next_u64() % (4 * MS)).collect();
        let back_after_ns = (100 + node.rng.next_u64() % 900) * MS;
        for ((dest, text), delay) in output.messages.into_iter().zip(delays) {
            self.at(self.now_ns + delay, Event::Deliver { dest, text });
        }
        if halt_after.is_some() {
            self.kill(name, back_after_ns);
        }
    }

    fn operate(&mut self) {
        self.value += 1;
        self.ask(json!({"type": "write", "key": self.value, "value": self.value}));
        self.at(self.now_ns + self.plan.op_every_ns, Event::Operate);
    }

    fn ask(&mut self, mut body: Json) {
        self.msg_id += 1;
        body["msg_id"] = self.msg_id.into();
        let dest = self.nodes.keys().nth(self.target % self.nodes.len()).unwrap().clone();
        let text = json!({"src": "c1", "dest": dest, "body": body}).to_string();
        self.pending.insert(self.msg_id, body["key"].as_u64().unwrap());
        self.at(self.now_ns + MS, Event::Deliver { dest, text });
        // Switch to another node periodically, in case the current node never replies.
        if self.msg_id.is_multiple_of(16) {
            self.target += 1;
        }
    }

    fn on_answer(&mut self, text: &str) {
        let answer: Json = serde_json::from_str(text).unwrap();
        let body = &answer["body"];
        if answer["dest"] == "c0" {
            assert_eq!(body["type"], "init_ok");
            return;
        }
        let id = body["in_reply_to"].as_u64().unwrap();
        let key = self.pending.remove(&id).expect("an answer to something asked");
        match body["type"].as_str().unwrap() {
            "write_ok" => self.acknowledged.push(key),
            "read_ok" => {
                self.values_read.insert(id, body["value"].clone());
            }
            _ if body["code"] == 20 => {
                self.values_read.insert(id, Json::Null);
            }
            _ => {
                let leader = body["leader"].as_str();
                let leader = leader.and_then(|id| self.nodes.keys().position(|name| name == id));
                self.target = leader.unwrap_or(self.target + 1);
            }
        }
    }
}

/// Asserts that the output omits the temporary directory, which differs between runs.
fn without_paths(bytes: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(bytes);
    assert!(!text.contains("/tmp/") && !text.contains("/dev/shm/"), "a path in {text}");
    bytes.to_vec()
}
