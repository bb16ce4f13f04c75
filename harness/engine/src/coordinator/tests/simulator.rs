//! A simulated driver in virtual time. It models the nodes' processes and a store that is always
//! linearizable, and draws all of its behaviour from a seed.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap};

use cluster::host::guardian::{ExitStatus, NodeSignal};
use cluster::nemesis;
use cluster::nemesis::schedule::Pace;
use cluster::nemesis::schedule::moments::SiteVisit;
use cluster::net::FaultCounters;
use protocol::NodeId;
use protocol::any::AnyRequest;
use protocol::error_code;
use protocol::launch::Timing;
use protocol::message::{Reply, Request, Status};
use results::fault_log::FaultEvidence;
use results::script::Point;
use serde_json::Value as Json;
use workloads::Settings;
use workloads::random::{Draw, Stream};

use super::auditor::Auditor;
use super::register;
use crate::coordinator::event::{Action, BreachKind, Ending, Event, Nanos, Note, Report};
use crate::coordinator::{ClientPlan, Coordinator, ExitPlan, FaultPlan, Plan, RecoveryPlan};

pub const MS: Nanos = 1_000_000;
const NODES: usize = 5;
/// The number of clients. Administrative requests, such as membership changes, use the next index.
pub const CLIENTS: usize = 4;

/// The options of a simulated run: malfunctions other than faults, each with its start time.
#[derive(Clone, Copy, Debug, Default)]
pub struct SimOptions {
    /// The user interrupts the run.
    pub interrupt_at: Option<Nanos>,
    /// The harness fails.
    pub harness_fails_at: Option<Nanos>,
    /// Client 0 stops reporting the ends of its attempts.
    pub client_wedged_at: Option<Nanos>,
    /// Starts are no longer reported.
    pub starts_lost_at: Option<Nanos>,
    /// Processes ignore SIGTERM and SIGKILL.
    pub immortal_at: Option<Nanos>,
    /// SIGCONT has no effect.
    pub continue_lost_at: Option<Nanos>,
    /// Node n2 exits by itself.
    pub node_exits_at: Option<Nanos>,
    /// Nodes end with this status on corrupted files, instead of exit code 1.
    pub exit_on_damage: Option<ExitStatus>,
    /// Restarted nodes never answer.
    pub never_recovers: bool,
    /// The name of a protocol family without a stable leader. If set, no node reports being leader.
    pub leaderless: Option<&'static str>,
    /// Whether actions are kept as text.
    pub keep_log: bool,
    /// Rate of all clients together.
    pub rate: Option<f64>,
}

/// The true state of a process, which the coordinator learns with a delay.
#[derive(Clone, Debug)]
pub struct Process {
    pub incarnation: u32,
    pub stopped: bool,
    /// It has exited, and the exit is not reported yet.
    pub dead: bool,
}

#[derive(Debug)]
enum Due {
    Coordinator(Event),
    /// A request takes effect in the store, and is answered after `answer_after`.
    Serve {
        client: usize,
        msg_id: u64,
        request: Request,
        answer_after: Option<Nanos>,
    },
    /// An attempt ends with this event, unless it has ended already.
    End(usize, u64, Event),
    Die {
        node: NodeId,
        incarnation: u32,
        status: ExitStatus,
        by_us: bool,
    },
    Freeze {
        node: NodeId,
        incarnation: u32,
    },
    Poll(NodeId),
    Probe,
}

struct Entry(Nanos, u64, Due);

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.1 == other.1
    }
}
impl Eq for Entry {}
impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Entry {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (other.0, other.1).cmp(&(self.0, self.1))
    }
}

/// The result of a simulated run.
pub struct RunResult {
    pub ending: Ending,
    pub at: Nanos,
    pub auditor: Auditor,
    /// Every action with its time, if `keep_log` is set.
    pub log: Vec<String>,
}

pub struct Simulator {
    pub coordinator: Coordinator,
    now: Nanos,
    seq: u64,
    queue: BinaryHeap<Entry>,
    random: Stream,
    draws: u64,
    options: SimOptions,
    pub processes: BTreeMap<NodeId, Process>,
    waiting: HashMap<usize, u64>,
    store: BTreeMap<String, Json>,
    /// The voters.
    members: Vec<NodeId>,
    /// The applied index of each removed node at its removal.
    left_at: BTreeMap<NodeId, u64>,
    applied: u64,
    healed: bool,
    /// Nodes whose files were corrupted, and that have not started successfully since.
    damaged: BTreeSet<NodeId>,
    auditor: Auditor,
    log: Vec<String>,
    ending: Option<Ending>,
}

pub fn plan(seed: u64, length_s: u64, rate: Option<f64>) -> Plan {
    let settings =
        Settings { seed, clients: CLIENTS, keys: 3, ops_per_key: 60, unknowns_per_key: 3 };
    let seconds = std::time::Duration::from_secs;
    let millis = std::time::Duration::from_millis;
    let nodes = Vec::from_iter((1..=NODES).map(|n| NodeId::new(format!("n{n}"))));
    let mut kinds = nemesis::all();
    kinds.retain(|it| {
        !matches!(it.group_name(), "restart" | "upgrade" | "process" | "twins" | "lie")
    });

    Plan {
        seed,
        nodes: nodes.clone(),
        byzantine: Default::default(),
        processes: BTreeMap::new(),
        spared: 0,
        family: &checker::families::raft::FAMILY,
        timing: Timing::default(),
        is_deterministic: true,
        start_limit: seconds(60),
        starts_early: false,
        latency: None,
        probe: None,
        commands: None,
        bursts: None,
        faults: FaultPlan {
            kinds,
            moments: nemesis::schedule::moments::of_family("raft"),
            pace: Pace { length: seconds(length_s), interval: millis(400), duration: millis(900) },
            has_rolling_crashes: true,
            can_halt: true,
            ..FaultPlan::default()
        },
        clients: ClientPlan {
            count: CLIENTS,
            nodes,
            rate,
            op_timeout: millis(300),
            backoff: Some(1),
            ..ClientPlan::default()
        },
        recovery: RecoveryPlan {
            quorum: None,
            blocking: Vec::new(),
            limit: seconds(20),
            may_extend: true,
            progress: checker::families::Progress::Leader,
            confirmation: None,
            forwards: false,
            durable_within: None,
            read_at_each_node: Vec::new(),
            verification_time: seconds(0),
        },
        exits: ExitPlan { durable: true, ..ExitPlan::default() },
        workload: register(&settings),
    }
}

impl Simulator {
    pub fn run(seed: u64, length_s: u64, options: SimOptions) -> RunResult {
        let mut plan = plan(seed, length_s, options.rate);
        plan.family =
            options.leaderless.and_then(checker::families::by_name).unwrap_or(plan.family);
        plan.recovery.progress = plan.family.progress;
        let simulator = Simulator {
            coordinator: Coordinator::new(plan),
            now: 0,
            seq: 0,
            queue: BinaryHeap::new(),
            random: Stream::new(seed, "world"),
            draws: 0,
            options,
            processes: BTreeMap::new(),
            waiting: HashMap::new(),
            store: BTreeMap::new(),
            members: (1..=NODES).map(|n| NodeId::new(format!("n{n}"))).collect(),
            left_at: BTreeMap::new(),
            applied: 0,
            healed: false,
            damaged: BTreeSet::new(),
            auditor: Auditor::default(),
            log: Vec::new(),
            ending: None,
        };
        simulator.run_to_end()
    }

    fn run_to_end(mut self) -> RunResult {
        for node in 1..=NODES {
            let node = NodeId::new(format!("n{node}"));
            self.schedule(node.as_str().len() as Nanos, Due::Poll(node));
        }
        if let Some(at) = self.options.interrupt_at {
            self.schedule(at, Due::Coordinator(Event::Interrupted));
        }
        if let Some(at) = self.options.harness_fails_at {
            self.schedule(at, Due::Coordinator(Event::HarnessFailed("a test".into())));
        }
        if let Some(at) = self.options.node_exits_at {
            let (node, status) = (NodeId::new("n2"), ExitStatus::Code { code: 101 });
            let die = Due::Die { node, incarnation: u32::MAX, status, by_us: false };
            self.schedule(at, die);
        }
        let first = self.coordinator.begin(0);
        self.execute(first);
        while self.ending.is_none() {
            let wakeup = self.coordinator.next_wakeup(self.now);
            let next = self.queue.peek().map(|entry| entry.0);
            match (wakeup, next) {
                (Some(wakeup), next) if next.is_none_or(|next| wakeup <= next) => {
                    assert!(wakeup > self.now, "a wakeup in the past: the driver would spin");
                    self.now = wakeup;
                    self.deliver(Event::Wakeup);
                }
                (_, Some(_)) => {
                    let Entry(at, _, due) = self.queue.pop().unwrap();
                    self.now = at;
                    self.process_due(due);
                }
                (_, None) => panic!("nothing is due: the run hangs"),
            }
            assert!(self.now < 1_000_000 * MS, "the run does not end");
        }
        self.auditor.finish(self.ending.as_ref().unwrap());
        RunResult {
            ending: self.ending.unwrap(),
            at: self.now,
            auditor: self.auditor,
            log: self.log,
        }
    }

    fn draw(&mut self) -> Draw {
        self.draws += 1;
        self.random.at(self.draws)
    }

    fn schedule(&mut self, after: Nanos, due: Due) {
        self.seq += 1;
        self.queue.push(Entry(self.now + after, self.seq, due));
    }

    fn is_past(&self, at: Option<Nanos>) -> bool {
        at.is_some_and(|at| self.now >= at)
    }

    fn deliver(&mut self, event: Event) {
        let mut events = std::collections::VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            self.auditor.event(&event);
            let actions = self.coordinator.handle(self.now, event);
            for action in &actions {
                if let Action::Count(fault) = action {
                    let messages_held = self.draw().below(2);
                    let counters = FaultCounters { messages_held, ..FaultCounters::default() };
                    events.push_back(Event::Counted { fault: *fault, counters });
                }
            }
            self.execute(actions);
            if self.ending.is_none() {
                let wakeup = self.coordinator.next_wakeup(self.now);
                assert!(wakeup.is_none_or(|at| at > self.now), "a due timer was not handled");
            }
        }
    }

    fn execute(&mut self, actions: Vec<Action>) {
        for action in actions {
            if self.options.keep_log {
                self.log.push(format!("{} {action:?}", self.now));
            }
            self.auditor.action(&action, &self.processes, self.now);
            match action {
                Action::Start { node, incarnation } => self.start(node, incarnation),
                Action::Signal { node, incarnation, signal } => {
                    self.signal(node, incarnation, signal);
                }
                Action::Attempt { client, node, msg_id, request: AnyRequest::Known(request) } => {
                    self.waiting.insert(client, msg_id);
                    self.attempt(client, node, msg_id, request);
                }
                Action::Attempt { request, .. } => panic!("registers need no {request:?}"),
                Action::Abandon { client, msg_id } => {
                    let why = "timeout".to_owned();
                    let sent = self.auditor.was_sent(client, msg_id);
                    let ended = Event::AttemptEnded { client, msg_id, sent, why };
                    let after = self.draw().below(2) * MS / 10;
                    self.schedule(after, Due::End(client, msg_id, ended));
                }
                Action::Halt { node, incarnation, .. } => {
                    // A paused or idle node never reaches its crash point.
                    let comes = self.draw().chance(0.8);
                    let process = self.alive(&node, incarnation);
                    if comes && process.is_some_and(|process| !process.stopped) {
                        self.signal(node, incarnation, NodeSignal::Kill);
                    }
                }
                Action::SetClock { node, clock } => {
                    self.schedule(0, Due::Coordinator(Event::ClockSet { node, clock }));
                }
                Action::FailDisk { node, id: fault, .. } => {
                    let incarnation = self.processes.get(&node).map_or(0, |it| it.incarnation);
                    let (file, is_error) = (String::new(), self.draw().chance(0.5));
                    let hit = crate::coordinator::event::DiskHit {
                        node,
                        incarnation,
                        fault,
                        file,
                        is_error,
                    };
                    self.schedule(0, Due::Coordinator(Event::DiskHits(vec![hit])));
                }
                Action::WatchSites(mut watches) => {
                    let (mut draw, text) = (self.draw(), || "f".to_owned());
                    let node = NodeId::new(format!("n{}", draw.range(1..4)));
                    let (site, function, file, line) = (text(), text(), text(), 1);
                    let visit = |watch| SiteVisit { node, site, function, file, line, watch };
                    let visits = Vec::from_iter(watches.pop().map(visit));
                    self.schedule(draw.below(4_000 * MS), Due::Coordinator(Event::Reached(visits)));
                }
                Action::Stall { node, fault } => {
                    self.schedule(
                        0,
                        Due::Coordinator(Event::Stalled { node, fault, is_held: true }),
                    );
                }
                Action::EndStall(_) => {}
                Action::HealDisks(_)
                | Action::Excuse { .. }
                | Action::EndExcuse { .. }
                | Action::Supervise { .. } => {}
                Action::Damage { node, fault, .. } => {
                    let what = self.draw().chance(0.8).then_some("a bit");
                    if what.is_some() {
                        self.damaged.insert(node.clone());
                    }
                    let evidence =
                        FaultEvidence::Flipped { files_of: node.clone(), flipped: what.into() };
                    let damaged = Event::Damaged { node, fault, evidence };
                    self.schedule(0, Due::Coordinator(damaged));
                }
                Action::PrepareRestart { .. } => unreachable!("the plan has no `membership`"),
                Action::Repair(node) => {
                    self.damaged.remove(&node);
                }
                Action::Note(Note::Healed) => {
                    self.healed = true;
                    self.schedule(50 * MS, Due::Probe);
                }
                Action::Finish(ending) => {
                    assert!(self.ending.is_none(), "finished twice");
                    self.ending = Some(ending);
                }
                _ => {}
            }
        }
    }

    fn process_due(&mut self, due: Due) {
        match due {
            Due::Coordinator(event) => {
                if let Event::Exited { node, .. } = &event {
                    self.processes.remove(node);
                }
                self.deliver(event);
            }
            Due::Serve { client, msg_id, request, answer_after } => {
                let reply = self.serve(&request).into();
                if let Some(after) = answer_after {
                    let answer = Event::Answered { client, msg_id, reply };
                    self.schedule(after, Due::End(client, msg_id, answer));
                }
            }
            Due::End(client, msg_id, event) => {
                let is_wedged = client == 0 && self.is_past(self.options.client_wedged_at);
                if self.waiting.get(&client) == Some(&msg_id) && !is_wedged {
                    self.waiting.remove(&client);
                    self.deliver(event);
                }
            }
            Due::Die { node, incarnation, status, by_us } => {
                self.die(node, incarnation, status, by_us);
            }
            Due::Freeze { node, incarnation } => {
                if let Some(process) = self.alive(&node, incarnation)
                    && process.stopped
                {
                    self.deliver(Event::Stopped { node, incarnation, state: 'T' });
                }
            }
            Due::Poll(node) => {
                self.schedule(100 * MS, Due::Poll(node.clone()));
                self.emit_trigger_events(&node);
                let report = self.report(&node);
                let incarnation = self.processes.get(&node).map_or(0, |p| p.incarnation);
                self.deliver(Event::Polled { node, incarnation, report, raft: None });
            }
            Due::Probe => {
                self.schedule(50 * MS, Due::Probe);
                self.deliver(Event::Probed { late: MS });
            }
        }
    }

    /// Reports a random event of each type that triggers wait for.
    fn emit_trigger_events(&mut self, node: &NodeId) {
        let armed = self.coordinator.armed();
        let mut draw = self.draw();
        let late = draw.below(2) * MS;
        if armed.traces {
            let ev = *draw.pick(&["leader", "commit", "synced", "append", "hard"]).unwrap();
            let event = serde_json::json!({ "ev": ev, "vote": "n1", "seq": 0 });
            self.deliver(Event::Traced { node: node.clone(), event, late });
        }
        if armed.messages {
            let kind = *draw.pick(&["request_vote", "append_entries", "vote"]).unwrap();
            let point = if draw.chance(0.5) { Point::Sent } else { Point::Arriving };
            let (src, dest) = (node.clone(), NodeId::new("n3"));
            self.deliver(Event::Message { src, dest, kind: kind.into(), point, late });
        }
    }

    fn alive(&mut self, node: &NodeId, incarnation: u32) -> Option<&mut Process> {
        let process = self.processes.get_mut(node)?;
        (process.incarnation == incarnation && !process.dead).then_some(process)
    }

    fn start(&mut self, node: NodeId, incarnation: u32) {
        let process = Process { incarnation, stopped: false, dead: false };
        self.processes.insert(node.clone(), process);
        if self.damaged.contains(&node) {
            match self.draw().chance(0.5) {
                true => {
                    let status =
                        self.options.exit_on_damage.unwrap_or(ExitStatus::Code { code: 1 });
                    let refuse = Due::Die { node: node.clone(), incarnation, status, by_us: false };
                    self.schedule(MS, refuse);
                }
                false => drop(self.damaged.remove(&node)),
            }
        }
        if !self.is_past(self.options.starts_lost_at) {
            // The start is reported with a delay.
            let after = self.draw().range(1..40) * MS;
            let pid = Some(1);
            self.schedule(after, Due::Coordinator(Event::Started { node, incarnation, pid }));
        }
    }

    fn die(&mut self, node: NodeId, incarnation: u32, status: ExitStatus, by_us: bool) {
        let Some(process) = self.processes.get_mut(&node) else { return };
        let any = incarnation == u32::MAX;
        if process.dead || process.stopped && !by_us || !any && process.incarnation != incarnation {
            return;
        }
        process.dead = true;
        let incarnation = process.incarnation;
        // The exit is reported after the start, and occasionally much later.
        let draw = &mut self.draw();
        let after = if draw.chance(0.05) { 2_500 * MS } else { draw.range(41..60) * MS };
        let (excuse, log_tail) = (None, Vec::new());
        let exited =
            Event::Exited { node, incarnation, status, by_us, excuse, culprit: None, log_tail };
        self.schedule(after, Due::Coordinator(exited));
    }

    fn signal(&mut self, node: NodeId, incarnation: u32, signal: NodeSignal) {
        let is_immortal = self.is_past(self.options.immortal_at);
        let mut draw = self.draw();
        let cont_lost = self.is_past(self.options.continue_lost_at);
        let Some(process) = self.alive(&node, incarnation) else { return };
        match signal {
            NodeSignal::Kill | NodeSignal::Terminate if is_immortal => {}
            NodeSignal::Kill => {
                process.stopped = false;
                self.die(node, incarnation, ExitStatus::Signal { signal: 9, core: false }, true);
            }
            NodeSignal::Terminate if draw.chance(0.2) => {}
            NodeSignal::Terminate => {
                let status = ExitStatus::Code { code: 0 };
                let die = Due::Die { node, incarnation, status, by_us: true };
                self.schedule(draw.range(1..100) * MS, die);
            }
            NodeSignal::Stop => {
                process.stopped = true;
                let after = if draw.chance(0.1) { 700 * MS } else { draw.range(1..5) * MS };
                self.schedule(after, Due::Freeze { node, incarnation });
            }
            NodeSignal::Continue if cont_lost => {}
            NodeSignal::Continue => {
                process.stopped = false;
                let continued = Event::Continued { node, incarnation };
                self.schedule(MS, Due::Coordinator(continued));
            }
        }
    }

    fn is_awake(&self, node: &NodeId) -> bool {
        self.processes.get(node).is_some_and(|process| {
            let is_lost = self.options.never_recovers && process.incarnation > 0;
            !process.dead && !process.stopped && !is_lost
        })
    }

    fn report(&self, node: &NodeId) -> Report {
        let awake: Vec<&NodeId> =
            self.processes.keys().filter(|&node| self.is_awake(node)).collect();
        if !awake.contains(&node) {
            return Report::Silent;
        }
        let leader = awake.first().filter(|_| awake.len() * 2 > NODES).map(|&id| id.clone());
        let leader = leader.filter(|_| self.options.leaderless.is_none());
        let role = if leader.as_ref() == Some(node) { "leader" } else { "follower" };
        // A removed node does not learn of later commits.
        let applied = self.left_at.get(node).copied().unwrap_or(self.applied);
        let commit = applied;
        Report::Status(Status { role: role.into(), term: 1, leader, commit, applied })
    }

    /// Applies a request atomically.
    fn serve(&mut self, request: &Request) -> Reply {
        let absent = || Reply::Error {
            code: error_code::KEY_DOES_NOT_EXIST,
            text: String::new(),
            leader: None,
        };
        self.applied += 1;
        match request {
            Request::Read { key } => match self.store.get(&key.to_string()) {
                Some(value) => Reply::ReadOk { value: value.clone() },
                None => absent(),
            },
            Request::Write { key, value } => {
                self.store.insert(key.to_string(), value.clone());
                Reply::WriteOk {}
            }
            Request::Cas { key, from, to } => match self.store.get_mut(&key.to_string()) {
                None => absent(),
                Some(value) if value == from => {
                    *value = to.clone();
                    Reply::CasOk {}
                }
                Some(_) => Reply::Error {
                    code: error_code::PRECONDITION_FAILED,
                    text: String::new(),
                    leader: None,
                },
            },
            Request::TransferLeader { .. } => Reply::TransferLeaderOk {},
            Request::ChangeMembers { voters, .. } => {
                let left = self.members.iter().filter(|id| !voters.contains(id));
                self.left_at.extend(left.map(|id| (id.clone(), self.applied)));
                self.left_at.retain(|id, _| !voters.contains(id));
                self.members.clone_from(voters);
                Reply::ChangeMembersOk {}
            }
            other => panic!("no client asks {other:?}"),
        }
    }

    /// Simulates one attempt, with a random fate.
    fn attempt(&mut self, client: usize, node: NodeId, msg_id: u64, request: Request) {
        let mut draw = self.draw();
        let latency = draw.range(1..20) * MS;
        let ended = |sent| {
            let why = "broken".to_owned();
            Due::End(client, msg_id, Event::AttemptEnded { client, msg_id, sent, why })
        };
        let error = |code, leader| {
            let reply = Reply::Error { code, text: String::new(), leader }.into();
            Due::End(client, msg_id, Event::Answered { client, msg_id, reply })
        };
        if self.processes.get(&node).is_none_or(|process| process.dead) {
            self.auditor.not_sent(client, msg_id);
            return self.schedule(MS / 5, ended(false));
        }
        let has_majority = self.processes.keys().filter(|&n| self.is_awake(n)).count() * 2 > NODES;
        let fate = if self.is_awake(&node) && has_majority { draw.below(100) } else { 99 };
        let serve =
            |answer_after| Due::Serve { client, msg_id, request: request.clone(), answer_after };
        match fate {
            0..70 => self.schedule(latency, serve(Some(latency))),
            70..82 => {
                // A hint may be right, wrong, or name no node.
                let hint = draw.below(NODES as u64 + 2);
                let leader = (hint > 0).then(|| NodeId::new(format!("n{hint}")));
                self.auditor.refused(client, msg_id);
                self.schedule(latency, error(error_code::TEMPORARILY_UNAVAILABLE, leader));
            }
            82..84 => {
                self.auditor.refused(client, msg_id);
                self.schedule(latency, error(error_code::ABORT, None));
            }
            84..86 => {
                self.schedule(latency * 3, serve(None));
                self.schedule(latency, error(error_code::CRASH, None));
            }
            86..88 => {
                self.auditor.not_sent(client, msg_id);
                self.schedule(latency, ended(false));
            }
            88..90 => self.schedule(latency, ended(true)),
            90..92 => {
                // The client sees an error, but the request takes effect, at once or much later.
                self.schedule(latency, ended(true));
                let after = if draw.chance(0.5) { latency / 2 } else { 700 * MS };
                self.schedule(after, serve(None));
            }
            92..93 => {
                let reply = Reply::InitOk {}.into();
                let answer = Event::Answered { client, msg_id, reply };
                self.schedule(latency, Due::End(client, msg_id, answer));
            }
            93..94 => {
                let what = "nonsense".to_owned();
                let breached = Event::Breached { node, kind: BreachKind::Malformed, what };
                self.schedule(latency, Due::Coordinator(breached));
                self.schedule(latency, ended(true));
            }
            // The reply races with the client's timeout.
            94..96 => self.schedule(150 * MS, serve(Some(150 * MS))),
            // No reply. The request takes effect later, or never.
            _ if draw.chance(0.5) => self.schedule(draw.range(100..2_000) * MS, serve(None)),
            _ => {}
        }
    }
}
