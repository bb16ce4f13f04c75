//! The cluster of a script. Its messages, clock and disks advance only on command.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use protocol::NodeId;
use whitewater_raft::bugs::Bugs;
use whitewater_raft::core::{
    Answer, Change, ClientRequest, Command, Compaction, Effect, Finished, Index, Input, Message,
    Raft, Record, RequestToken, Restored, Setup, Ticket, Timing,
};

use whitewater_raft::storage::wal::Wal;

use super::clients::Clients;
use super::summary::summarize;
use super::traces::Traces;

const TIMING: Timing = Timing {
    election_timeout_min: Duration::from_millis(150),
    election_timeout_max: Duration::from_millis(300),
    heartbeat: Duration::from_millis(50),
};

/// A healed cluster must serve within this time.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(6);

type Link = (NodeId, NodeId);

/// The settings from a script's headers.
#[derive(Clone, Copy, Debug)]
pub struct WorldConfig {
    pub nodes: usize,
    /// The number of initial voters.
    pub voters: usize,
    pub snapshot_entries: u64,
    pub lease_drift_permille: Option<u32>,
}

/// The cores, their disks and the messages in flight.
pub struct World {
    pub traces: Traces,
    pub clients: Clients,
    config: WorldConfig,
    bugs: Bugs,
    now: Duration,
    rafts: BTreeMap<NodeId, Raft>,
    disks: BTreeMap<NodeId, Disk>,
    queues: BTreeMap<Link, VecDeque<Message>>,
    /// Message copies saved by `keep`, for `late`.
    kept: BTreeMap<Link, VecDeque<Message>>,
    isolated: BTreeSet<NodeId>,
    /// Nodes that cannot start because their log is corrupt.
    corrupt: BTreeSet<NodeId>,
    /// Nodes to kill after their next sync, before the core is notified.
    halting: BTreeSet<NodeId>,
    /// The reason why `serve` failed, if it did.
    pub liveness_failure: Option<String>,
    lines: Vec<String>,
}

#[derive(Default)]
struct Disk {
    /// The state that survives power loss.
    durable: Restored,
    /// The unsynced records.
    written: VecDeque<Record>,
    /// The pending syncs, oldest first.
    syncs: VecDeque<Sync>,
    has_disk_stall: bool,
}

enum Sync {
    /// Makes this many of the unsynced records durable.
    Records(Ticket, usize),
    Snapshot(Finished),
}

impl Disk {
    fn make_durable(&mut self, count: usize) {
        for record in self.written.drain(..count) {
            self.durable.replay(record).expect("records fit what was there");
        }
        for sync in &mut self.syncs {
            if let Sync::Records(_, waits_for) = sync {
                *waits_for -= count;
            }
        }
    }
}

impl World {
    pub fn new(config: WorldConfig, bugs: Bugs) -> World {
        let ids: Vec<NodeId> = (1..=config.nodes).map(name).collect();
        let mut world = World {
            traces: Traces::new(ids.clone()),
            clients: Clients::default(),
            config,
            bugs,
            now: Duration::ZERO,
            rafts: BTreeMap::new(),
            disks: BTreeMap::new(),
            queues: BTreeMap::new(),
            kept: BTreeMap::new(),
            isolated: BTreeSet::new(),
            corrupt: BTreeSet::new(),
            halting: BTreeSet::new(),
            liveness_failure: None,
            lines: Vec::new(),
        };
        for id in &ids {
            world.disks.insert(id.clone(), Disk::default());
            world.restart(id);
        }
        world
    }

    /// Runs a command and returns its output lines.
    pub fn run(&mut self, text: &str) -> Vec<String> {
        let mut words = text.split_whitespace();
        let what = words.next().expect("a command");
        let words: Vec<&str> = words.collect();
        let number = |at: usize| words[at].parse::<u64>().expect("a number");
        let node = |at: usize| name(number(at) as usize);
        let link = || (node(0), node(1));
        match what {
            "wait" => self.now += Duration::from_millis(number(0)),
            "tick" => self.input(&node(0), Input::Tick),
            "timeout" => self.timeout(&node(0)),
            "elect" => {
                self.timeout(&node(0));
                self.settle();
            }
            "heartbeat" => {
                self.now += TIMING.heartbeat;
                self.input(&node(0), Input::Tick);
            }
            "settle" => self.settle(),
            "propose" => self.propose(&node(0), number(1)),
            "burst" => (0..number(2)).for_each(|nth| self.propose(&node(0), number(1) + nth)),
            "read" => {
                let token = self.clients.read();
                let request = ClientRequest::Read("x".into());
                self.input(&node(0), Input::Request { token, request });
            }
            "members" => {
                let slash = words.iter().position(|word| *word == "/").unwrap_or(words.len());
                let request = ClientRequest::ChangeMembers {
                    voters: (1..slash).map(node).collect(),
                    learners: (slash + 1..words.len()).map(node).collect(),
                };
                self.admin_request(&node(0), request);
            }
            "transfer" => {
                self.admin_request(&node(0), ClientRequest::TransferLeader { to: node(1) })
            }
            "deliver" => self.deliver(&link()),
            "drop" => drop(self.queues.remove(&link())),
            "keep" => {
                let message = self.queues[&link()].front().expect("a message waits").clone();
                self.kept.entry(link()).or_default().push_back(message);
            }
            "late" => {
                let message = self.kept.get_mut(&link()).and_then(VecDeque::pop_front);
                let (from, to) = link();
                let message = message.expect("a message was kept");
                self.input(&to, Input::Message { from, message });
            }
            "isolate" => drop(self.isolated.insert(node(0))),
            "join" => drop(self.isolated.remove(&node(0))),
            "halt" => drop(self.halting.insert(node(0))),
            "crash" => self.crash(&node(0), true),
            "lose" => self.crash(&node(0), false),
            "restart" => self.restart(&node(0)),
            "flip" => self.flip(&node(0)),
            "disk-stall" => self.disk(&node(0)).has_disk_stall = true,
            "sync" => {
                self.sync(&node(0));
                self.execute_effects(&node(0));
            }
            "serve" => self.serve(),
            other => panic!("unknown command {other}"),
        }
        let mut lines = std::mem::take(&mut self.lines);
        if lines.len() > 40 {
            let more = lines.len() - 6;
            lines.splice(3..lines.len() - 3, [format!("... {more} more ...")]);
        }
        lines
    }

    fn disk(&mut self, id: &NodeId) -> &mut Disk {
        self.disks.get_mut(id).expect("every node has a disk")
    }

    fn restart(&mut self, id: &NodeId) {
        if self.corrupt.contains(id) {
            return;
        }
        let setup = Setup {
            id: id.clone(),
            voters: (1..=self.config.voters).map(name).collect(),
            timing: TIMING,
            compaction: Compaction {
                entries: self.config.snapshot_entries,
                growth: 0,
                keep: 0,
                chunk_bytes_max: 1 << 16,
            },
            lease_drift_permille: self.config.lease_drift_permille,
            bugs: self.bugs,
            seed: id.as_str().bytes().map(u64::from).sum(),
            has_steady_timeouts: false,
        };
        let disk = self.disk(id).durable.clone();
        self.rafts.insert(id.clone(), Raft::new(setup, disk, self.now));
        self.execute_effects(id);
    }

    /// Kills a node. With `keeps_written`, unsynced records survive, as after SIGKILL. Otherwise
    /// they are lost, as after power loss.
    fn crash(&mut self, id: &NodeId, keeps_written: bool) {
        self.rafts.remove(id);
        let disk = self.disk(id);
        disk.syncs.clear();
        if keeps_written {
            disk.make_durable(disk.written.len());
        }
        disk.written.clear();
        disk.has_disk_stall = false;
    }

    /// Flips a bit in the value of the last command in the node's log file.
    fn flip(&mut self, id: &NodeId) {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let open = |bugs| Wal::open(dir.path(), id, bugs);
        let mut wal = open(Bugs::NONE).expect("a new log").0;
        let Restored { term, vote, entries, .. } = self.disk(id).durable.clone();
        let mut records = vec![Record::HardState { term, vote }];
        records.extend((1..).zip(entries).map(|(index, entry)| {
            let index = Index(index);
            Record::Append { index, entry }
        }));
        // Add a frame after the corruption, so that it does not look like a torn tail.
        records.push(records[0].clone());
        for record in records {
            wal.write(&[record]).expect("a log that can be written");
        }
        drop(wal);
        let path = dir.path().join("raft-1.wal");
        let mut bytes = std::fs::read(&path).expect("the log's file");
        let end = bytes.iter().rposition(|&byte| byte == b']');
        bytes[end.expect("a command") - 1] ^= 1;
        std::fs::write(&path, bytes).expect("the log's file");
        match open(self.bugs) {
            Ok((_, restored)) => self.disk(id).durable = restored,
            Err(_) => {
                self.lines.push(format!("the log of {id} is damaged: it does not start"));
                self.corrupt.insert(id.clone());
            }
        }
    }

    /// Advances time past every node's election timeout, but ticks only this one.
    fn timeout(&mut self, id: &NodeId) {
        self.now += TIMING.election_timeout_max;
        self.input(id, Input::Tick);
    }

    /// Proposes a write. The value is also the request id, so proposing it again is a retry.
    fn propose(&mut self, id: &NodeId, value: u64) {
        let token = self.clients.write(value);
        let change = Change::Write { key: "x".into(), value: value.into() };
        let command = Command::new("c1".into(), value, change);
        self.input(id, Input::Request { token, request: ClientRequest::Propose(command) });
    }

    fn admin_request(&mut self, id: &NodeId, request: ClientRequest) {
        let token = self.clients.allocate_token();
        self.input(id, Input::Request { token, request });
    }

    fn settle(&mut self) {
        for _ in 0..10_000 {
            let mut waiting = self.queues.iter().filter(|(_, queue)| !queue.is_empty());
            let Some(link) = waiting.next().map(|(link, _)| link.clone()) else { return };
            self.deliver(&link);
        }
        panic!("the messages never end");
    }

    fn deliver(&mut self, link: &Link) {
        let message = self.queues.get_mut(link).and_then(VecDeque::pop_front);
        let (from, to) = link.clone();
        let is_cut = self.isolated.contains(&from) || self.isolated.contains(&to);
        if let Some(message) = message.filter(|_| !is_cut) {
            self.input(&to, Input::Message { from, message });
        }
    }

    fn input(&mut self, id: &NodeId, input: Input) {
        if let Some(raft) = self.rafts.get_mut(id) {
            raft.handle(self.now, input);
            self.execute_effects(id);
        }
    }

    /// Executes a node's effects, and completes its syncs unless a disk stall holds them.
    fn execute_effects(&mut self, id: &NodeId) {
        loop {
            let Some(raft) = self.rafts.get_mut(id) else { return };
            for effect in raft.take_effects() {
                self.execute_effect(id, effect);
            }
            let disk = self.disk(id);
            if disk.has_disk_stall || disk.syncs.is_empty() {
                return;
            }
            self.sync(id);
        }
    }

    /// Completes the oldest pending sync.
    fn sync(&mut self, id: &NodeId) {
        let disk = self.disk(id);
        let done = match disk.syncs.pop_front().expect("a sync waits") {
            Sync::Records(ticket, count) => {
                disk.make_durable(count);
                Input::Synced(ticket)
            }
            Sync::Snapshot(finished) => {
                disk.durable.snapshot = Some(finished.snapshot.clone());
                Input::SnapshotSaved(finished)
            }
        };
        if self.halting.remove(id) {
            self.lines.push(format!("{id} is killed: written, but it has not heard so"));
            return self.crash(id, false);
        }
        if let Some(raft) = self.rafts.get_mut(id) {
            raft.handle(self.now, done);
        }
    }

    fn execute_effect(&mut self, id: &NodeId, effect: Effect) {
        match effect {
            Effect::Persist(record) => self.disk(id).written.push_back(record),
            Effect::Sync(ticket) => {
                let disk = self.disk(id);
                disk.syncs.push_back(Sync::Records(ticket, disk.written.len()));
            }
            Effect::SaveSnapshot(draft) => {
                self.disk(id).syncs.push_back(Sync::Snapshot(draft.finish().unwrap()));
            }
            Effect::Trace { term, kind } => {
                self.lines.extend(summarize(id, term.0, &kind));
                self.traces.push(id, term, &kind);
            }
            Effect::Send { to, message } => {
                if !self.isolated.contains(id) && !self.isolated.contains(&to) {
                    self.queues.entry((id.clone(), to)).or_default().push_back(message);
                }
            }
            Effect::Reply { token, answer } => {
                self.lines.push(format!("{id} answers {answer:?}"));
                self.clients.answered(token, &answer);
            }
        }
    }

    /// Heals all faults and restarts all nodes. A write and a read must then succeed, and every
    /// member must catch up.
    fn serve(&mut self) {
        self.isolated.clear();
        for id in (1..=self.config.nodes).map(name) {
            self.disk(&id).has_disk_stall = false;
            self.execute_effects(&id);
            if !self.rafts.contains_key(&id) {
                self.restart(&id);
            }
        }
        let end = self.now + LIVENESS_TIMEOUT;
        let mut asked = Vec::new();
        while self.now < end {
            self.settle();
            let leader = self.leader();
            if let Some(leader) = &leader
                && asked.iter().all(|(id, _)| id != leader)
            {
                asked.push((leader.clone(), self.clients.next_token()));
                self.propose(leader, 900 + asked.len() as u64);
                self.run_quietly("read", leader);
                self.settle();
            }
            let is_served = |token: &RequestToken| {
                [token.0, token.0 + 1].iter().all(|token| self.clients.has_result(*token))
            };
            if self.all_caught_up() && asked.iter().any(|(_, token)| is_served(token)) {
                self.lines = vec!["everybody serves".to_owned()];
                return;
            }
            let wake_at = self.rafts.values().map(Raft::wake_at).min().unwrap_or(end);
            self.now = self.now.max(wake_at);
            for id in self.rafts.keys().cloned().collect::<Vec<_>>() {
                if self.rafts[&id].wake_at() <= self.now {
                    self.input(&id, Input::Tick);
                }
            }
        }
        let states = self.rafts.iter().map(|(id, raft)| {
            let status = raft.status();
            format!("{id} {} of term {}, applied {}", status.role, status.term, status.applied)
        });
        self.liveness_failure = Some(format!(
            "{} s after the last fault not everybody serves: {}",
            LIVENESS_TIMEOUT.as_secs(),
            states.collect::<Vec<_>>().join("; ")
        ));
    }

    fn run_quietly(&mut self, what: &str, node: &NodeId) {
        let lines = std::mem::take(&mut self.lines);
        self.run(&format!("{what} {}", node.as_str().trim_start_matches('n')));
        self.lines = lines;
    }

    fn leader(&self) -> Option<NodeId> {
        let leads = |raft: &Raft| raft.status().role == "leader";
        let leaders = self.rafts.iter().filter(|(_, raft)| leads(raft));
        leaders.max_by_key(|(_, raft)| raft.status().term).map(|(id, _)| id.clone())
    }

    /// Whether there is a leader, and every member has caught up with the leader's applied index.
    fn all_caught_up(&self) -> bool {
        let Some(leader) = self.leader().map(|id| &self.rafts[&id]) else { return false };
        let has_all = |id: &NodeId| self.rafts[id].status().applied == leader.status().applied;
        leader.configuration().members().iter().all(has_all)
    }
}

fn name(number: usize) -> NodeId {
    NodeId::new(format!("n{number}"))
}

/// Whether an answer is a result rather than an error.
pub fn is_result(answer: &Answer) -> bool {
    matches!(answer, Answer::Read(_) | Answer::Applied(_))
}
