//! A deterministic simulation of a cluster, with faulty disks and a faulty network.
//!
//! The seed determines everything. A node can crash between any two effects. A crash loses a random
//! suffix of the unsynced records, and may lose a snapshot that is being saved.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::NodeId;
use rand::rngs::ChaCha8Rng;
use rand::{Rng, SeedableRng};
use serde_json::Value as Json;
use whitewater_raft::bugs::Bugs;
use whitewater_raft::core::{
    Answer, Change, ClientRequest, Compaction, Effect, Finished, Index, Input, Message, Raft,
    Record, RequestToken, Restored, Setup, Ticket, Timing,
};

use super::oracle::{Op, Oracle, Property, command};
use super::traces::Traces;

const TIMING: Timing = Timing {
    election_timeout_min: Duration::from_millis(150),
    election_timeout_max: Duration::from_millis(300),
    heartbeat: Duration::from_millis(50),
};

/// Fault probabilities in thousandths. `drop`, `duplicate` and `slow` apply per message,
/// `crash_in_step` per effect, and the others per nemesis tick (about every 100 ms).
#[derive(Clone, Copy, Debug)]
pub struct FaultRates {
    pub drop: u64,
    pub duplicate: u64,
    pub slow: u64,
    pub partition: u64,
    pub heal: u64,
    pub crash: u64,
    pub crash_all: u64,
    pub pause: u64,
    pub transfer: u64,
    pub change_members: u64,
    pub crash_in_step: u64,
}

impl FaultRates {
    pub const NONE: FaultRates = FaultRates {
        drop: 0,
        duplicate: 0,
        slow: 0,
        partition: 0,
        heal: 1000,
        crash: 0,
        crash_all: 0,
        pause: 0,
        transfer: 0,
        change_members: 0,
        crash_in_step: 0,
    };
}

/// The configuration shared by all nodes.
#[derive(Clone, Copy, Debug)]
pub struct Features {
    pub compaction: Compaction,
    pub lease_drift_permille: Option<u32>,
}

#[derive(Debug)]
enum Event {
    Deliver { from: NodeId, to: NodeId, message: Message },
    Wake { node: NodeId, incarnation: u64 },
    Synced { node: NodeId, incarnation: u64, ticket: Ticket, written: u64 },
    Saved { node: NodeId, incarnation: u64 },
    Restart { node: NodeId },
    Client,
    Nemesis,
}

#[derive(Debug, Default)]
struct Disk {
    /// The state that survives power loss.
    durable: Restored,
    /// Number of records that are durable.
    durable_count: u64,
    /// Records written and not yet synced.
    unsynced: Vec<Record>,
    /// A snapshot that is being saved.
    saving: Option<Finished>,
    /// The completion time of the last requested sync.
    busy_until: Duration,
}

impl Disk {
    fn make_durable(&mut self, count: u64) {
        let new = count.saturating_sub(self.durable_count) as usize;
        for record in self.unsynced.drain(..new.min(self.unsynced.len())) {
            self.durable_count += 1;
            self.durable.replay(record).expect("records fit what was there");
        }
    }
}

#[derive(Debug)]
struct Host {
    raft: Option<Raft>,
    incarnation: u64,
    disk: Disk,
    paused_until: Duration,
    /// The clock's rate, in thousandths of simulated time.
    clock_permille: u32,
}

impl Host {
    /// The local clock at simulated time `now`.
    fn clock(&self, now: Duration) -> Duration {
        now * self.clock_permille / 1000
    }

    /// The inverse of [`Host::clock`].
    fn when(&self, clock: Duration) -> Duration {
        clock * 1000 / self.clock_permille + Duration::from_nanos(1)
    }
}

#[derive(Debug)]
pub struct Cluster {
    pub oracle: Oracle,
    pub traces: Traces,
    hosts: BTreeMap<NodeId, Host>,
    features: Features,
    /// Whether to print every trace event and message.
    pub is_verbose: bool,
    /// The number of peer messages sent.
    pub sent: u64,
    bugs: Bugs,
    /// The nodes that have the bugs. Empty means all.
    buggy: Vec<NodeId>,
    seed: u64,
    rng: ChaCha8Rng,
    rates: FaultRates,
    now: Duration,
    events: BTreeMap<(Duration, u64), Event>,
    sequence: u64,
    /// The partitioned links, as (sender, recipient).
    cut: Vec<(NodeId, NodeId)>,
    tokens: u64,
    /// The tokens of transfers and membership changes, whose replies are ignored.
    admin: BTreeSet<u64>,
    /// Commands that a client may retry.
    retries: Vec<(u64, Change)>,
    /// The latest value proposed. A compare-and-set that expects it is the most likely to succeed.
    latest: u64,
}

impl Cluster {
    pub fn new(
        nodes: usize,
        features: Features,
        bugs: Bugs,
        rates: FaultRates,
        seed: u64,
    ) -> Cluster {
        Cluster::with_buggy(nodes, features, bugs, Vec::new(), rates, seed)
    }

    /// A cluster in which only some nodes have the bugs.
    pub fn with_buggy(
        nodes: usize,
        features: Features,
        bugs: Bugs,
        buggy: Vec<NodeId>,
        rates: FaultRates,
        seed: u64,
    ) -> Cluster {
        let ids: Vec<NodeId> = (1..=nodes).map(|nth| NodeId::new(format!("n{nth}"))).collect();
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let drift = u64::from(features.lease_drift_permille.unwrap_or(0));
        let mut host = || Host {
            raft: None,
            incarnation: 0,
            disk: Disk::default(),
            paused_until: Duration::ZERO,
            clock_permille: 1000 + (rng.next_u64() % (drift + 1)) as u32,
        };
        let mut cluster = Cluster {
            oracle: Oracle::new(ids.clone()),
            traces: Traces::new(ids.clone()),
            hosts: ids.into_iter().map(|id| (id, host())).collect(),
            features,
            is_verbose: false,
            sent: 0,
            bugs,
            buggy,
            seed,
            rng,
            rates,
            now: Duration::ZERO,
            events: BTreeMap::new(),
            sequence: 0,
            cut: Vec::new(),
            tokens: 0,
            admin: BTreeSet::new(),
            retries: Vec::new(),
            latest: 0,
        };
        for id in cluster.ids() {
            cluster.restart(&id);
        }
        cluster.schedule(Duration::ZERO, Event::Client);
        cluster.schedule(Duration::ZERO, Event::Nemesis);
        cluster
    }

    pub fn run(&mut self, span: Duration) {
        let end = self.now + span;
        while let Some((&at, _)) = self.events.first_key_value()
            && at.0 <= end
        {
            let event = self.events.remove(&at).expect("was just seen");
            self.now = at.0;
            self.take(event);
        }
        self.now = end;
    }

    /// Heals all faults and restarts all nodes, then checks liveness.
    pub fn heal_and_check_liveness(&mut self) {
        self.rates = FaultRates::NONE;
        self.cut.clear();
        for id in self.ids() {
            self.restart(&id);
        }
        let before = (self.oracle.answered_reads, self.oracle.answered_changes);
        let rafts = || self.hosts.values().filter_map(|host| host.raft.as_ref());
        let goal = rafts().map(|raft| raft.status().commit).max();
        for _ in 0..100 {
            self.run(Duration::from_millis(100));
            let now = (self.oracle.answered_reads, self.oracle.answered_changes);
            if now.0 > before.0 + 3 && now.1 > before.1 + 3 && self.members_have_applied(goal) {
                return;
            }
        }
        let mut what = "no progress of all in 10 s after the heal".to_owned();
        for (id, host) in &self.hosts {
            if let Some(raft) = &host.raft {
                what += &format!("; {id}: {:?} {}", raft.status(), raft.configuration());
            }
        }
        self.oracle.violate(Property::Liveness, what);
    }

    /// Whether there is a leader, and every running member of the leader's configuration has
    /// applied the log up to `goal`.
    fn members_have_applied(&self, goal: Option<Index>) -> bool {
        let rafts = || self.hosts.iter().filter_map(|(id, host)| Some((id, host.raft.as_ref()?)));
        let leader = rafts().find(|(_, raft)| raft.status().role == "leader");
        leader.is_some_and(|(_, leader)| {
            let members = leader.configuration().members();
            rafts()
                .filter(|(id, _)| members.contains(id))
                .all(|(_, raft)| Some(raft.status().applied) >= goal)
        })
    }

    fn ids(&self) -> Vec<NodeId> {
        self.hosts.keys().cloned().collect()
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.rng.next_u64() % bound
    }

    fn chance(&mut self, thousandths: u64) -> bool {
        self.below(1000) < thousandths
    }

    fn any_node(&mut self) -> NodeId {
        let ids = self.ids();
        let nth = self.below(ids.len() as u64) as usize;
        ids[nth].clone()
    }

    fn schedule(&mut self, after: Duration, event: Event) {
        self.sequence += 1;
        self.events.insert((self.now + after, self.sequence), event);
    }

    fn take(&mut self, event: Event) {
        let node = match &event {
            Event::Deliver { to, .. } => Some(to),
            Event::Wake { node, .. } | Event::Synced { node, .. } | Event::Saved { node, .. } => {
                Some(node)
            }
            Event::Restart { .. } | Event::Client | Event::Nemesis => None,
        };
        if let Some(node) = node {
            let paused_until = self.hosts[node].paused_until;
            if paused_until > self.now {
                return self.schedule(paused_until - self.now, event);
            }
        }
        match event {
            Event::Deliver { from, to, message } => {
                self.input(&to, Input::Message { from, message });
            }
            Event::Wake { node, incarnation } => {
                let host = &self.hosts[&node];
                let clock = host.clock(self.now);
                let due = host.raft.as_ref().is_some_and(|raft| raft.wake_at() <= clock);
                if host.incarnation == incarnation && due {
                    self.input(&node, Input::Tick);
                }
            }
            Event::Synced { node, incarnation, ticket, written } => {
                let host = self.hosts.get_mut(&node).expect("hosts stay");
                if host.incarnation == incarnation && host.raft.is_some() {
                    host.disk.make_durable(written);
                    self.input(&node, Input::Synced(ticket));
                }
            }
            Event::Saved { node, incarnation } => {
                let host = self.hosts.get_mut(&node).expect("hosts stay");
                if host.incarnation == incarnation
                    && host.raft.is_some()
                    && let Some(finished) = host.disk.saving.take()
                {
                    host.disk.durable.snapshot = Some(finished.snapshot.clone());
                    self.input(&node, Input::SnapshotSaved(finished));
                }
            }
            Event::Restart { node } => self.restart(&node),
            Event::Client => {
                self.send_client_request();
                let pause = Duration::from_millis(5 + self.below(30));
                self.schedule(pause, Event::Client);
            }
            Event::Nemesis => {
                self.inject_faults();
                let pause = Duration::from_millis(50 + self.below(100));
                self.schedule(pause, Event::Nemesis);
            }
        }
    }

    fn inject_faults(&mut self) {
        let rates = self.rates;
        if self.chance(rates.heal) {
            self.cut.clear();
        }
        if self.chance(rates.partition) {
            let side: Vec<NodeId> = self.ids().into_iter().filter(|_| self.below(2) == 0).collect();
            let one_way = self.chance(300);
            for a in self.ids() {
                for b in self.ids() {
                    let crosses = side.contains(&a) && !side.contains(&b);
                    let back = !side.contains(&a) && side.contains(&b);
                    if crosses || (back && !one_way) {
                        self.cut.push((a.clone(), b.clone()));
                    }
                }
            }
        }
        if self.chance(rates.crash) {
            let node = self.any_node();
            self.crash(&node);
        }
        if self.chance(rates.crash_all) {
            for id in self.ids() {
                self.crash(&id);
            }
        }
        if self.chance(rates.pause) {
            let node = self.any_node();
            let until = self.now + Duration::from_millis(self.below(1500));
            self.hosts.get_mut(&node).expect("hosts stay").paused_until = until;
        }
        if self.chance(rates.transfer) {
            let to = self.any_node();
            self.ask_leader(ClientRequest::TransferLeader { to });
        }
        if self.chance(rates.change_members) {
            let mut voters = self.ids();
            voters.retain(|_| self.below(3) > 0);
            voters.extend(voters.is_empty().then(|| self.any_node()));
            let mut learners = self.ids();
            learners.retain(|id| !voters.contains(id) && self.below(2) == 0);
            self.ask_leader(ClientRequest::ChangeMembers { voters, learners });
        }
    }

    /// Sends a request to a node that considers itself leader, if there is one.
    fn ask_leader(&mut self, request: ClientRequest) {
        let leads = |host: &Host| {
            host.raft.as_ref().is_some_and(|raft| raft.status().role == "leader")
                && host.paused_until <= self.now
        };
        let leader = self.hosts.iter().find(|(_, host)| leads(host)).map(|(id, _)| id.clone());
        if let Some(leader) = leader {
            self.tokens += 1;
            self.admin.insert(self.tokens);
            self.input(&leader, Input::Request { token: RequestToken(self.tokens), request });
        }
    }

    fn send_client_request(&mut self) {
        let node = self.any_node();
        let host = &self.hosts[&node];
        if host.raft.is_none() || host.paused_until > self.now {
            return;
        }
        self.tokens += 1;
        let token = RequestToken(self.tokens);
        let key = Json::from("k");
        let value = Json::from(self.tokens);
        let again = self.below(self.retries.len() as u64 + 1) as usize;
        let (id, change) = match self.below(5) {
            0 | 1 => {
                self.oracle.on_invoke(token, self.tokens, Op::Read);
                let request = ClientRequest::Read(key);
                return self.input(&node, Input::Request { token, request });
            }
            2 => (self.tokens, Change::Write { key, value }),
            3 => (self.tokens, Change::Cas { key, from: self.latest.into(), to: value }),
            // A client times out and retries, perhaps on another node.
            _ if again < self.retries.len() => self.retries.swap_remove(again),
            _ => return,
        };
        if id == self.tokens {
            self.latest = id;
        }
        if self.chance(300) {
            self.retries.push((id, change.clone()));
        }
        self.oracle.on_invoke(token, id, Op::Change(change.clone()));
        let request = ClientRequest::Propose(command(id, change));
        self.input(&node, Input::Request { token, request });
    }

    fn restart(&mut self, node: &NodeId) {
        let voters = self.ids();
        let has_bugs = self.buggy.is_empty() || self.buggy.contains(node);
        let host = self.hosts.get_mut(node).expect("hosts stay");
        if host.raft.is_some() {
            return;
        }
        host.incarnation += 1;
        let setup = Setup {
            id: node.clone(),
            voters,
            timing: TIMING,
            compaction: self.features.compaction,
            lease_drift_permille: self.features.lease_drift_permille,
            bugs: if has_bugs { self.bugs } else { Bugs::NONE },
            seed: self.seed ^ self.rng.next_u64(),
            has_steady_timeouts: false,
        };
        let clock = host.clock(self.now);
        host.raft = Some(Raft::new(setup, host.disk.durable.clone(), clock));
        self.execute_effects(node);
    }

    fn crash(&mut self, node: &NodeId) {
        let survive = self.rng.next_u64();
        let host = self.hosts.get_mut(node).expect("hosts stay");
        if host.raft.take().is_none() {
            return;
        }
        // A prefix of the unsynced records may have reached the disk.
        let disk = &mut host.disk;
        let survivors = survive % (disk.unsynced.len() as u64 + 1);
        disk.make_durable(disk.durable_count + survivors);
        disk.unsynced.clear();
        if let Some(finished) = disk.saving.take().filter(|_| survive >> 63 == 0) {
            disk.durable.snapshot = Some(finished.snapshot);
        }
        let down = Duration::from_millis(self.below(500));
        self.schedule(down, Event::Restart { node: node.clone() });
    }

    fn input(&mut self, node: &NodeId, input: Input) {
        let host = self.hosts.get_mut(node).expect("hosts stay");
        let clock = host.clock(self.now);
        if let Some(raft) = &mut host.raft {
            raft.handle(clock, input);
            self.execute_effects(node);
        }
    }

    fn execute_effects(&mut self, node: &NodeId) {
        let host = self.hosts.get_mut(node).expect("hosts stay");
        let incarnation = host.incarnation;
        let Some(raft) = &mut host.raft else { return };
        let effects = raft.take_effects();
        let wake_at = raft.wake_at();
        let wake_at = host.when(wake_at);
        for effect in effects {
            if self.chance(self.rates.crash_in_step) {
                return self.crash(node);
            }
            self.execute_effect(node, incarnation, effect);
        }
        let after = wake_at.saturating_sub(self.now);
        self.schedule(after, Event::Wake { node: node.clone(), incarnation });
    }

    fn execute_effect(&mut self, node: &NodeId, incarnation: u64, effect: Effect) {
        let delay = Duration::from_micros(match self.below(20) {
            0 => self.below(60_000),
            _ => self.below(2_000),
        });
        let host = self.hosts.get_mut(node).expect("hosts stay");
        match effect {
            Effect::Persist(record) => host.disk.unsynced.push(record),
            Effect::Sync(ticket) => {
                let disk = &mut host.disk;
                disk.busy_until = disk.busy_until.max(self.now + delay);
                let written = disk.durable_count + disk.unsynced.len() as u64;
                let after = disk.busy_until - self.now;
                let node = node.clone();
                self.schedule(after, Event::Synced { node, incarnation, ticket, written });
            }
            Effect::SaveSnapshot(draft) => {
                assert!(host.disk.saving.is_none(), "one at a time");
                host.disk.saving = Some(draft.finish().unwrap());
                let node = node.clone();
                // Saving a snapshot takes longer than a sync, so that log writes overlap with the
                // save.
                self.schedule(delay * 5, Event::Saved { node, incarnation });
            }
            Effect::Trace { term, kind } => {
                if self.is_verbose {
                    println!("{:?} {node} term {term} {kind:?}", self.now);
                }
                self.oracle.on_trace(node, term, &kind);
                self.traces.push(node, term, &kind);
            }
            Effect::Send { to, message } => {
                if self.is_verbose {
                    println!("{:?} {node} -> {to} {message:?}", self.now);
                }
                self.sent += 1;
                self.oracle.on_send(node, &to, &message, &host.disk.durable);
                self.transmit(node.clone(), to, message);
            }
            Effect::Reply { token, answer } => self.answer(token, &answer),
        }
    }

    fn answer(&mut self, token: RequestToken, answer: &Answer) {
        if !self.admin.contains(&token.0) {
            self.oracle.on_answer(token, answer);
        }
    }

    fn transmit(&mut self, from: NodeId, to: NodeId, message: Message) {
        if self.cut.contains(&(from.clone(), to.clone())) || self.chance(self.rates.drop) {
            return;
        }
        let copies = if self.chance(self.rates.duplicate) { 2 } else { 1 };
        for _ in 0..copies {
            let longest = if self.chance(self.rates.slow) { 800_000 } else { 8_000 };
            let delay = Duration::from_micros(self.below(longest));
            let event =
                Event::Deliver { from: from.clone(), to: to.clone(), message: message.clone() };
            self.schedule(delay, event);
        }
    }
}
