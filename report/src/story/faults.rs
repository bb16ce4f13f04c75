//! The faults in a story.
//!
//! A run has dozens of faults, and its failure needs one or two. The story includes a fault if it replaced a
//! leader, or hit one of the finding's nodes while the evidence arose.

use std::collections::BTreeMap;

use results::checkpoints::Lengths;
use results::fault_group::Group;
use results::fault_log::{FaultParams, read_fault_log};
use results::link::Link;
use results::power_loss::PowerLoss;
use results::{FaultEvent, FaultOp};

use super::leaders::{Election, lead_of};
use super::traces::Cited;
use super::{CLOSE_NS, Records, Scope, Step, seconds};
use crate::activity::Fault;

const FAULTS_MAX: usize = 3;
/// Each stall is at another place in the code, and the story cannot tell which one has the race.
const STALLS_MAX: usize = 2;
/// The story includes every fault of a script that has at most this many.
const SCRIPTED_MAX: usize = 5;
/// A stall makes a race only with what happens during it, or at once after it.
const AFTER_STALL_NS: u64 = 50_000_000;

/// What links a fault to a finding, the strongest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    /// A node of the finding restarted, and may have lost state.
    Restart,
    /// The leader changed because of it.
    Election,
    /// It affected a node of the finding while the evidence arose.
    Concurrent,
    /// Only its time does. Such a fault is included only if no other is.
    Time,
}

/// An effective fault, with its events of the fault log.
struct Candidate<'a> {
    fault: &'a Fault,
    group: Option<Group>,
    /// In nanoseconds. A kill begins at the exit, because the node serves until its trigger fires.
    from: u64,
    to: u64,
    links: Vec<Link>,
    lost_writes: Vec<String>,
}

/// Whether the fault log may lack some.
pub(super) fn are_unknown(records: &Records<'_>) -> bool {
    let Ok(log) = read_fault_log(&records.run.faults()) else { return true };
    let lengths = Lengths::read(records.run).ok().flatten();
    log.torn_line.is_some()
        || log.records.is_empty() && records.manifest.times.first_fault.is_some()
        || lengths
            .is_some_and(|it| it.shortened(records.run).iter().any(|it| it.name == "faults.jsonl"))
}

/// The faults that are told, and the number of other ones before `origin`.
pub(super) fn chosen(
    records: &Records<'_>,
    scope: &Scope,
    origin: u64,
    elections: &[Election<'_>],
    cited: &Cited,
) -> (Vec<Step>, usize) {
    let log = read_fault_log(&records.run.faults()).map_or_default(|it| it.records);
    let mut events: BTreeMap<u64, Vec<&FaultEvent>> = BTreeMap::new();
    log.iter().for_each(|it| events.entry(it.id).or_default().push(it));

    let effective = records.activity.faults.iter().filter(|it| it.effective);
    let all =
        effective.map(|it| Candidate::new(records, it, events.get(&it.id).map_or(&[], |it| it)));
    let all = Vec::from_iter(all.filter(|it| it.from <= scope.end));

    // The last leader before the evidence may have been elected just before it began.
    let times = scope.begin.saturating_sub(CLOSE_NS / 10)..=scope.end.saturating_add(CLOSE_NS / 10);
    let changes = elections.iter().filter(|it| times.contains(&it.time));
    let causes = changes.filter_map(|election| {
        let causes = all.iter().filter(|it| it.may_cause(election));
        causes.max_by_key(|it| (it.is_outage(), it.from)).map(|it| it.fault.id)
    });
    let causes = Vec::from_iter(causes);

    let reason = |it: &Candidate<'_>| match () {
        () if it.restarts_in(scope, cited) => Reason::Restart,
        () if causes.contains(&it.fault.id) => Reason::Election,
        () if it.is_concurrent(records, scope, cited) => Reason::Concurrent,
        () => Reason::Time,
    };
    let mut ranked = Vec::from_iter(all.iter().map(|it| (reason(it), it)));
    ranked.sort_by_key(|(reason, it)| {
        // State is lost in the first restart after it was written. Of other faults, the latest count.
        let is_after_write = *reason == Reason::Restart && it.from >= scope.begin;
        let order = if is_after_write { it.from } else { u64::MAX - it.from };
        // Most races do their damage when the stalled thread goes on with what it had read.
        let is_held = it.group == Some(Group::Stall) && it.to > scope.end;
        (*reason, !it.is_outage(), !is_after_write, it.lost_writes.is_empty(), is_held, order)
    });

    let mut told: Vec<&Candidate<'_>> = Vec::new();
    let is_short_script = records.is_scripted() && all.len() <= SCRIPTED_MAX;
    for (reason, candidate) in ranked {
        // A second fault of one group adds little, unless it hits other nodes at the same instant.
        let is_beside = |it: &Candidate<'_>| it.from == candidate.from && it.links.is_empty();
        let is_repeat = told.iter().any(|it| it.group == candidate.group && !is_beside(it));
        let is_told = match reason {
            _ if is_short_script => true,
            Reason::Restart if candidate.from >= scope.begin => told.len() < FAULTS_MAX,
            Reason::Election => told.len() < FAULTS_MAX,
            Reason::Concurrent if candidate.group == Some(Group::Stall) => {
                told.iter().filter(|it| it.group == candidate.group).count() < STALLS_MAX
            }
            Reason::Restart | Reason::Concurrent => told.len() < FAULTS_MAX && !is_repeat,
            // An invariant fails at the wrong step itself, so its cause is never far.
            Reason::Time => told.is_empty() && records.evidence.places.is_empty(),
        };
        told.extend(is_told.then_some(candidate));
    }
    let others = all.iter().filter(|it| it.from <= origin).count();
    let others = others - told.iter().filter(|it| it.from <= origin).count();
    (told.iter().map(|it| it.step(records)).collect(), others)
}

impl<'a> Candidate<'a> {
    fn new(records: &Records<'_>, fault: &'a Fault, events: &[&FaultEvent]) -> Candidate<'a> {
        let (group, to) = (Group::of_fault(&fault.name), fault.to.saturating_mul(1_000));
        let injected = fault.from * 1_000;
        let exit = |node: &String| records.clock.exit_in(&node.as_str().into(), &(injected..=to));
        let death =
            fault.targets.iter().filter_map(exit).min().filter(|_| group == Some(Group::Kill));

        let injection = events.iter().find(|it| it.op == FaultOp::Inject);
        let links = match injection.map(|it| it.parameters()) {
            Some(FaultParams::Links(params)) => params.links.unwrap_or_default(),
            _ => Vec::new(),
        };
        let links = links.iter().filter_map(|it| Link::parse(it)).collect();
        let lost_writes = events.iter().filter_map(|it| PowerLoss::of(it)).flat_map(|it| it.lost);
        let from = death.unwrap_or(injected);
        Candidate { fault, group, from, to, links, lost_writes: lost_writes.collect() }
    }

    fn hits(&self, node: &str) -> bool {
        let is_end = |it: &Link| it.from.as_str() == node || it.to.as_str() == node;
        match self.links.is_empty() {
            true => self.fault.targets.is_empty() || self.fault.targets.iter().any(|it| it == node),
            false => self.links.iter().any(is_end),
        }
    }

    fn restarts(&self) -> bool {
        use Group::*;
        matches!(self.group, Some(Kill | Damage | Restart | Upgrade | Process))
    }

    /// Whether it takes nodes out of the cluster, and does not only disturb them.
    fn is_outage(&self) -> bool {
        self.restarts() || matches!(self.group, Some(Group::Pause | Group::Partition))
    }

    /// Whether it restarted a node of the finding, in the course of the evidence or just before.
    fn restarts_in(&self, scope: &Scope, cited: &Cited) -> bool {
        let mut own = self.fault.targets.iter().filter(|it| scope.has(it));
        let is_between = |node: &String| cited.spans_restart(node) && self.to >= scope.begin;
        let is_recent = self.to <= scope.end && self.to >= scope.begin.saturating_sub(CLOSE_NS);
        self.restarts() && own.any(|it| is_recent || is_between(it))
    }

    fn may_cause(&self, election: &Election<'_>) -> bool {
        let Some(previous) = election.previous else { return false };
        let since = election.time.saturating_sub(CLOSE_NS);
        match self.group {
            _ if self.from > election.time => false,
            Some(Group::Transfer) => self.from >= since && self.hits(election.node),
            Some(Group::ClientLinks | Group::Duplicate | Group::Replay | Group::Reorder) => false,
            Some(Group::Membership | Group::Stall) => false,
            _ => self.to >= since && self.hits(previous),
        }
    }

    fn is_concurrent(&self, records: &Records<'_>, scope: &Scope, cited: &Cited) -> bool {
        let hits = scope.nodes.is_empty() || scope.nodes.iter().any(|it| self.hits(it));
        let lasts_until = |margin: u64| self.to >= scope.begin.saturating_sub(margin);
        match self.group {
            // A transfer matters only through its election.
            Some(Group::Transfer) => false,
            // Only a request that arrives twice can break a rule of the servers.
            Some(Group::ClientLinks) => {
                let may_repeat = records.check.name == "exactly-once";
                may_repeat && lasts_until(0)
            }
            Some(Group::Membership) => {
                let has_traces = !records.evidence.places.is_empty();
                lasts_until(0)
                    && (!has_traces || cited.has_reconfiguration(self.from.max(scope.begin)))
            }
            // The damage of a race can last, as in a stale cache, so an earlier step counts too.
            Some(Group::Stall) => {
                let window = self.from..=self.to.saturating_add(AFTER_STALL_NS);
                hits && scope.moments.iter().any(|it| window.contains(it))
            }
            // The nodes that remain must form the quorum.
            _ if self.is_outage() => lasts_until(if hits { CLOSE_NS } else { 0 }),
            _ => hits && lasts_until(CLOSE_NS),
        }
    }

    fn step(&self, records: &Records<'_>) -> Step {
        let Fault { id, targets, description, .. } = self.fault;
        let mut text = description.clone();
        if let Some(last) = self.lost_writes.last() {
            let others = if self.lost_writes.len() > 1 { ", and more" } else { "" };
            text += &format!(", with a loss of unsynced writes ({last}{others})");
        }

        let targets_as_ids = Vec::from_iter(targets.iter().map(|it| it.as_str().into()));
        let starts = targets_as_ids.iter().flat_map(|it| records.clock.lifetimes(it));
        let restart = starts.map(|(_, start, _)| start).filter(|it| *it >= self.from).min();
        text += &match self.group {
            Some(group) if group.restarts_nodes() => {
                restart.map_or_default(|it| format!("; the restart is at {}", seconds(it)))
            }
            Some(Group::Pause) => format!(" (SIGSTOP) until {}", seconds(self.to)),
            None | Some(Group::Transfer | Group::Membership) => String::new(),
            Some(_) => format!(", until {}", seconds(self.to)),
        };

        let at = self.fault.from * 1_000;
        let hit =
            records.activity.nodes.iter().filter(|it| self.is_outage() && self.hits(&it.name));
        let leads = hit.filter_map(|it| Some((&it.name, lead_of(records.activity, &it.name, at)?)));
        let leads = leads.filter(|_| records.has_terms());
        if let Some((node, span)) = leads.max_by_key(|(_, span)| span.from) {
            text += &format!("; {node} was the leader of {}", span.what);
        }
        Step { fault: Some(*id), ..Step::new(self.from, targets, &text) }
    }
}
