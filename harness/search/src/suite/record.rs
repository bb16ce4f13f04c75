//! A run's records, and the logs, votes and elections reconstructed from its traces.
//!
//! `reached` and `progress` query them to decide whether a run reached the intended situation.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use checker::invariants::TraceItem;
use cluster::system::Promises;
use protocol::NodeId;
use protocol::trace::{Entry, Head, Leader, TraceEvent, TraceKind};
use results::fault_group::Group;
use results::fault_log::read_fault_log;
use results::observers::Observed;
use results::ops::Op;
use results::trace_file::{read_traces, shown_group};
use results::{FaultEvent, FaultOp, RunDir};

use super::script::{MARKS, Node};

/// The term of each entry by index, including the entries that the node has compacted.
pub type Log = BTreeMap<u64, u64>;

/// The success or timeout of an operation, at a time that compares with those of traces.
pub struct Ending<'a> {
    pub time: i64,
    pub op: &'a Op,
}

impl Ending<'_> {
    fn of(op: &Op, time: u64) -> Ending<'_> {
        Ending { time: time.cast_signed(), op }
    }
}

/// The promises that hold with the options of a run.
#[derive(Clone, Copy, Default)]
pub struct Promised {
    pub partial_partitions: bool,
    pub disk_errors: bool,
    pub disk_stalls: bool,
    pub replies: bool,
    pub admin_requests: bool,
}

/// A period of a run, in nanoseconds.
pub type Period = RangeInclusive<i64>;

/// The state of a node at one time.
#[derive(Default)]
pub struct View {
    pub term: u64,
    pub role: String,
    pub log: Log,
    pub commit: u64,
    pub snapshot: u64,
}

impl View {
    /// The term and index of the last entry.
    pub fn end(&self) -> (u64, u64) {
        self.log.last_key_value().map_or((0, 0), |(index, term)| (*term, *index))
    }
}

/// The records of one run. The suite's runs are short enough to be held in memory.
#[derive(Default)]
pub struct Record {
    pub nodes: Vec<NodeId>,
    /// The Raft group of `events`.
    pub group: Option<String>,
    /// The trace events. The events of each node are in order.
    pub events: Vec<TraceEvent>,
    pub faults: Vec<FaultEvent>,
    /// In the order of their completions.
    pub history: Vec<Op>,
    /// Whether the option `pre_vote` is on.
    pub has_pre_vote_option: bool,
    pub promises: Promised,
    pub election_timeout_ns: u64,
    pub op_timeout_ns: u64,
}

impl Record {
    /// Reads the traces of the named Raft group, or else of the busiest.
    pub fn read(
        run: &RunDir,
        nodes: &[NodeId],
        group: Option<&String>,
        promises: &Promises,
    ) -> Result<Record, results::Error> {
        let manifest = cluster::manifest::Manifest::read(&run.manifest())?;
        let groups = Observed::read(run, &manifest)?.unwrap_or_default().groups;
        let (traces, group) = match groups.iter().position(|it| Some(it) == group) {
            Some(index) => (run.of_group(index), group.cloned()),
            None => shown_group(run, []),
        };

        // A traced clock runs ahead by less than a tick, so an event would follow the fault that it triggers.
        let runs_ahead = manifest.virtual_unix_ns.is_some() && !manifest.observed;
        let tick = if runs_ahead { tracer::limits::TICK_NS as i64 } else { 1 };

        let mut events = Vec::new();
        read_traces(&traces, nodes, &BTreeMap::new(), &mut |item| {
            if let TraceItem::Event(mut event) = item {
                // No case needs more of a `leader` event than its term.
                if event.kind.name() == "leader" {
                    event.kind = Leader { last: 0, last_term: 0, granted_by: Vec::new() }.into();
                }
                event.head.t_ns -= event.head.t_ns % tick;
                events.push(event);
            }
        })?;

        let options = &manifest.scenario.options;
        Ok(Record {
            nodes: nodes.to_vec(),
            group,
            events,
            faults: read_fault_log(&run.faults())?.records,
            history: Op::all(run).collect(),
            has_pre_vote_option: options.get("pre_vote").is_some_and(|it| *it == true || *it == 1),
            promises: Promised {
                partial_partitions: promises.serves_in_partial_partitions(options),
                disk_errors: promises.recovers_from_disk_errors(options),
                disk_stalls: promises.serves_in_disk_stalls(options),
                replies: promises.answers_each_request(options),
                admin_requests: promises.grants_admin_requests(options),
            },
            election_timeout_ns: manifest.election_timeout_ms_max() * 1_000_000,
            op_timeout_ns: manifest.scenario.op_timeout.0.as_nanos() as u64,
        })
    }

    /// The trace of one node.
    pub fn of(&self, node: &NodeId) -> impl Iterator<Item = &TraceEvent> {
        self.events.iter().filter(move |event| event.head.node == *node)
    }

    pub fn id(&self, node: Node) -> &NodeId {
        &self.nodes[node - 1]
    }

    /// The period of the fault with this id.
    pub fn period(&self, id: u32) -> Option<Period> {
        let time = |op| self.faults.iter().find(|it| it.id == u64::from(id) && it.op == op);
        Some(time(FaultOp::Inject)?.time as i64..=time(FaultOp::Heal)?.time as i64)
    }

    /// The period of the script's `nth` decisive step.
    pub fn period_of_mark(&self, nth: u32) -> Option<Period> {
        self.period(MARKS + nth)
    }

    /// A node that has traced nothing.
    pub fn node_without_replica(&self) -> Option<&NodeId> {
        self.nodes.iter().find(|node| self.of(node).next().is_none())
    }

    /// The period of the script's `nth` decisive step, unless it is a fault without effect. A stage
    /// needs no effect, since it matters for the links that it leaves open.
    pub fn mark(&self, nth: u32) -> Result<Period, &'static str> {
        let mut events = self.faults.iter().filter(|it| it.id == u64::from(MARKS + nth));
        let counts = events.any(|it| it.shows_effect() || it.group() == Some(Group::Partition));
        self.period_of_mark(nth).filter(|_| counts).ok_or("the decisive fault had no effect")
    }

    /// The state of a node after its events up to a time.
    pub fn at(&self, node: Node, time: i64) -> View {
        let events = || self.of(self.id(node)).filter(|it| it.head.t_ns <= time);
        let mut view = View { log: replay(events()), ..View::default() };
        for TraceEvent { head, kind } in events() {
            view.term = view.term.max(head.term);
            match kind {
                TraceKind::Start(it) => (view.role, view.snapshot) = (String::new(), it.snap_idx),
                TraceKind::Step(step) => view.role.clone_from(&step.role),
                TraceKind::Commit(commit) => view.commit = commit.idx,
                TraceKind::Snap(snap) => view.snapshot = view.snapshot.max(snap.idx),
                _ => {}
            }
        }
        view
    }

    /// Whether a node started again in a period.
    pub fn has_restarted(&self, node: &NodeId, period: &Period) -> bool {
        // The `start` of a partial trace has no fields, so it is no `TraceKind::Start`.
        let mut starts = self.of(node).filter(|it| it.kind.name() == "start");
        starts.any(|it| it.head.inc > 0 && period.contains(&it.head.t_ns))
    }

    /// The node's election, if it leads at a time.
    pub fn leading(&self, node: Node, time: i64) -> Option<&Head> {
        self.leaders().find(|it| it.node == *self.id(node) && self.leads_at(it, time))
    }

    /// The node for which a node voted in a term.
    pub fn vote(&self, voter: Node, term: u64) -> Option<&NodeId> {
        self.votes().find(|it| it.0.node == *self.id(voter) && it.0.term == term).map(|it| it.1)
    }

    /// The successes of a kind of operation in a period.
    pub fn served<'a>(
        &'a self,
        f: &'a str,
        period: &'a Period,
    ) -> impl Iterator<Item = Ending<'a>> {
        let successes = self.history.iter().filter(move |op| op.is_ok() && op.f == f);
        successes.map(|op| Ending::of(op, op.end())).filter(|it| period.contains(&it.time))
    }

    /// The timeouts of clients, even if a late reply followed.
    pub fn unanswered(&self) -> impl Iterator<Item = Ending<'_>> {
        self.history.iter().filter_map(|op| {
            let (time, error) =
                op.timeout.as_ref().map_or((op.end(), op.error()), |it| (it.time, &it.error));
            (error == "timeout").then(|| Ending::of(op, time))
        })
    }

    /// The elections that were won.
    pub fn leaders(&self) -> impl Iterator<Item = &Head> {
        self.events.iter().filter(|it| matches!(it.kind, TraceKind::Leader(_))).map(|it| &it.head)
    }

    /// Granted votes with their candidates, without pre-votes.
    pub fn votes(&self) -> impl Iterator<Item = (&Head, &NodeId)> {
        self.events.iter().filter_map(|event| match &event.kind {
            TraceKind::Vote(vote) if vote.granted && !vote.pre => Some((&event.head, &vote.cand)),
            _ => None,
        })
    }

    /// Every entry that any node appended.
    pub fn appended(&self) -> impl Iterator<Item = (&Head, &Entry)> {
        self.events.iter().flat_map(|event| {
            let entries = match &event.kind {
                TraceKind::Append(append) => &append.ents[..],
                _ => &[],
            };
            entries.iter().map(|entry| (&event.head, entry))
        })
    }

    /// A node's log just before the node enters `term`. Using terms avoids comparing clocks.
    pub fn log_before(&self, node: &NodeId, term: u64) -> Log {
        replay(self.of(node).take_while(|event| event.head.term < term))
    }

    /// Whether the winner of an election still considers itself the leader at a time.
    pub(crate) fn leads_at(&self, leader: &Head, time: i64) -> bool {
        let ends = |TraceEvent { head, kind }: &TraceEvent| {
            let steps_down = matches!(kind, TraceKind::Step(step) if step.role != "leader");
            (head.inc, head.seq) > (leader.inc, leader.seq)
                && (steps_down || head.inc > leader.inc || head.term > leader.term)
        };
        leader.t_ns <= time && !self.of(&leader.node).any(|it| it.head.t_ns <= time && ends(it))
    }

    /// Whether the system uses PreVote, by its option or its trace.
    pub(crate) fn has_pre_vote(&self) -> bool {
        self.has_pre_vote_option
            || self.events.iter().any(|it| matches!(&it.kind, TraceKind::Vote(vote) if vote.pre))
    }
}

/// The log after these events of one node.
pub fn replay<'a>(events: impl IntoIterator<Item = &'a TraceEvent>) -> Log {
    let mut log = Log::new();
    for event in events {
        match &event.kind {
            TraceKind::Start(start) => {
                log.retain(|index, _| *index <= start.last.max(start.snap_idx));
                log.extend(start.tail.iter().map(|entry| (entry.0, entry.1)));
            }
            TraceKind::Append(append) => {
                for &Entry(index, term, ..) in &append.ents {
                    if log.insert(index, term).is_some_and(|old| old != term) {
                        log.retain(|other, _| *other <= index);
                    }
                }
            }
            TraceKind::Trunc(trunc) => log.retain(|index, _| *index < trunc.from_idx),
            TraceKind::Snap(snap)
                if snap.op == "install" && log.get(&snap.idx) != Some(&snap.snap_term) =>
            {
                log = Log::from([(snap.idx, snap.snap_term)]);
            }
            _ => {}
        }
    }
    log
}

/// The first index at which two logs have entries of different terms.
pub fn conflict(one: &Log, other: &Log) -> Option<u64> {
    one.iter().find(|(index, term)| other.get(index).is_some_and(|it| it != *term)).map(|it| *it.0)
}
