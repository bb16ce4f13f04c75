//! Executes `restart` and `upgrade` faults, each a sequence of steps per node.
//!
//! A fault stays active until its last step. Other faults may delay a step indefinitely, so steps
//! time out only after the fault phase.

use std::collections::{BTreeSet, VecDeque};

use cluster::host::guardian::NodeSignal;
use cluster::nemesis::Restart;
use cluster::net::FaultId;
use protocol::NodeId;
use results::fault_log::{FaultEvent, FaultEvidence, FaultOp, SkipReason};
use serde_json::json;

use crate::coordinator::event::{
    Action, Change, DataChange, HaltPoint, Nanos, Note, Report, nanos,
};
use crate::coordinator::limits;
use crate::coordinator::nodes::lost_data::LostData;
use crate::coordinator::nodes::{Nodes, Process};
use crate::coordinator::operator::Operator;

/// A node serves at least this long after its backup, so that the backup is out of date.
const BACKUP_AGE: Nanos = 500_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Waits for earlier upgrades. Sends `prepare_upgrade` if this switch starts an upgrade or a
    /// rollback.
    AwaitTurn {
        upgraded: bool,
    },
    AwaitHook {
        upgraded: bool,
    },
    Terminate,
    /// Waits for the exit, at most this long.
    Grace(Nanos),
    Kill,
    Halt(u32),
    AwaitExit,
    /// Waits for the end of the fault's duration.
    AwaitExpiry,
    Backup,
    Replace(DataChange),
    Switch,
    Start,
    AwaitProcess,
    /// Waits for the first answer, at most this long.
    Recover(Nanos),
    Crashed,
    AwaitAnswer,
    Sleep(Nanos),
}

fn steps(how: Restart) -> Vec<Step> {
    use Step::*;
    let kill = [Kill, AwaitExit];
    let stop = |grace| [Terminate, Grace(grace), Kill, AwaitExit, AwaitExpiry];
    // A sequence may end with the node down: healing the fault then restarts it.
    match how {
        Restart::Graceful { grace } => stop(grace).into(),
        Restart::Crash { crashes, after, halt_after } => {
            let crash = halt_after.map_or(vec![Recover(after), Kill], |count| vec![Halt(count)]);
            let round = [&[Start, AwaitProcess][..], &crash, &[AwaitExit, Crashed]].concat();
            [&kill[..], &[AwaitExpiry], &round.repeat(crashes as usize)].concat()
        }
        Restart::Empty => vec![Kill, AwaitExit, AwaitExpiry, Replace(DataChange::Empty)],
        Restart::Stale => {
            let run = [Backup, Start, AwaitAnswer, Sleep(BACKUP_AGE), AwaitExpiry];
            [&kill[..], &run, &kill, &[Replace(DataChange::Stale)]].concat()
        }
        Restart::Switch { grace, upgraded } => {
            let prepare = [AwaitTurn { upgraded }, AwaitHook { upgraded }];
            [&prepare[..], &stop(grace), &[Switch, Start, AwaitAnswer]].concat()
        }
    }
}

struct Sequence {
    fault: FaultId,
    name: &'static str,
    node: NodeId,
    steps: VecDeque<Step>,
    /// When the current step began.
    since: Nanos,
    is_upgrade: bool,
    is_expired: bool,
    /// SIGTERM was sent, and the exit is outstanding.
    is_terminating: bool,
}

impl Sequence {
    fn evidence(&self, now: Nanos, evidence: FaultEvidence) -> Action {
        let event = FaultEvent::new(self.fault.0.into(), now, FaultOp::Evidence, self.name);
        Action::Fault(event.with_evidence(&evidence))
    }

    /// The end of the current step, if it is a timed one.
    fn timer(&self) -> Option<Nanos> {
        match self.steps.front()? {
            Step::Grace(time) | Step::Recover(time) | Step::Sleep(time) => Some(self.since + time),
            _ => None,
        }
    }
}

#[derive(Default)]
pub struct Restarts {
    pub lost_data: LostData,
    /// The initial and the target version, if the client program takes `prepare_upgrade`.
    pub hook: Option<[Option<String>; 2]>,
    /// In the order of injection.
    sequences: Vec<Sequence>,
    /// Whether nodes switch to the target version, rather than to the initial one.
    is_upgrading: bool,
    upgraded: BTreeSet<NodeId>,
    /// Whether an upgrade failed to complete. No further upgrade begins then.
    is_rollout_aborted: bool,
    closed_at: Option<Nanos>,
}

impl Restarts {
    pub fn new(hook: Option<[Option<String>; 2]>) -> Restarts {
        Restarts { hook, ..Restarts::default() }
    }

    pub fn begin(
        &mut self,
        fault: FaultId,
        name: &'static str,
        node: NodeId,
        how: Restart,
        now: Nanos,
    ) {
        self.sequences.push(Sequence {
            fault,
            name,
            node,
            steps: steps(how).into(),
            since: now,
            is_upgrade: matches!(how, Restart::Switch { .. }),
            is_expired: false,
            is_terminating: false,
        });
    }

    /// Whether a `restart` fault is active on the node.
    pub fn is_restarting(&self, node: &NodeId) -> bool {
        self.sequences.iter().any(|it| it.node == *node && !it.is_upgrade)
    }

    /// Marks a fault's duration as over. Returns whether the fault has steps left.
    pub fn expire(&mut self, fault: FaultId) -> bool {
        let own = self.sequences.iter_mut().filter(|it| it.fault == fault);
        own.for_each(|it| it.is_expired = true);
        self.has_steps(fault)
    }

    fn has_steps(&self, fault: FaultId) -> bool {
        self.sequences.iter().any(|it| it.fault == fault)
    }

    /// Marks the end of the fault phase, after which steps can time out.
    pub fn close(&mut self, now: Nanos) {
        self.closed_at = Some(now);
    }

    fn deadline(&self, sequence: &Sequence) -> Option<Nanos> {
        let is_queued = matches!(sequence.steps.front(), Some(Step::AwaitTurn { .. }));
        let since = self.closed_at.filter(|_| !is_queued).map(|at| at.max(sequence.since));
        sequence.timer().or(since.map(|since| since + nanos(limits::SETTLE_TIMEOUT)))
    }

    pub fn next_wakeup(&self) -> Option<Nanos> {
        self.sequences.iter().filter_map(|it| self.deadline(it)).min()
    }

    /// Records how a node ended after SIGTERM.
    pub fn exited(&mut self, node: &NodeId, status: &str, now: Nanos, out: &mut Vec<Action>) {
        for it in self.sequences.iter_mut().filter(|it| it.node == *node) {
            if std::mem::take(&mut it.is_terminating) {
                let (terminated, exit) = (node.clone(), status.to_owned());
                out.push(it.evidence(now, FaultEvidence::Terminated { terminated, exit }));
            }
        }
    }

    /// Aborts the sequences that wait for an answer from a node that exited unexpectedly, since it
    /// stays down.
    pub fn crashed(&mut self, node: &NodeId) {
        for it in self.sequences.iter_mut().filter(|it| it.node == *node) {
            if matches!(it.steps.front(), Some(Step::AwaitAnswer | Step::Recover(_))) {
                it.steps.clear();
                self.is_rollout_aborted |= it.is_upgrade;
            }
        }
    }

    /// Takes all possible steps, and returns the faults that are complete.
    pub fn advance(
        &mut self,
        now: Nanos,
        nodes: &mut Nodes,
        operator: &mut Operator,
        out: &mut Vec<Action>,
    ) -> Vec<FaultId> {
        let mut complete = Vec::new();
        for mut it in std::mem::take(&mut self.sequences) {
            while let Some(&step) = it.steps.front() {
                let is_aborted = it.is_upgrade && self.is_rollout_aborted;
                if !is_aborted && self.run_step(step, &mut it, now, nodes, operator, out) {
                    it.steps.pop_front();
                    it.since = now;
                } else if is_aborted || self.deadline(&it).is_some_and(|at| now >= at) {
                    let reason = match step {
                        Step::AwaitTurn { .. } => "the rollout was aborted",
                        Step::AwaitHook { .. } => "`prepare_upgrade` did not succeed",
                        _ => "the node did not restart in time",
                    };
                    let reason = SkipReason::Other(reason.to_owned());
                    out.push(it.evidence(now, FaultEvidence::Abandoned { reason }));
                    self.is_rollout_aborted |= it.is_upgrade;
                    it.steps.clear();
                } else {
                    break;
                }
            }

            match it.steps.is_empty() {
                true => complete.push(it.fault),
                false => self.sequences.push(it),
            }
        }

        // Switch the version of removed members too. While a member is removed, the cluster may
        // finalise its version, and would then reject a member that runs the other version.
        for node in operator.rejoin.iter().flat_map(|rejoin| rejoin.stopped()) {
            self.switch(node, out);
        }

        complete.retain(|fault| !self.has_steps(*fault));
        complete
    }

    fn switch(&mut self, node: &NodeId, out: &mut Vec<Action>) {
        let upgraded = self.is_upgrading;
        let differs =
            if upgraded { self.upgraded.insert(node.clone()) } else { self.upgraded.remove(node) };
        if differs {
            let change = Change::Version { upgraded };
            out.push(Action::PrepareRestart { node: node.clone(), change });
        }
    }

    /// Returns whether the step is complete. During this call, `self.sequences` holds only the
    /// sequences that began before `it`.
    fn run_step(
        &mut self,
        step: Step,
        it: &mut Sequence,
        now: Nanos,
        nodes: &mut Nodes,
        operator: &mut Operator,
        out: &mut Vec<Action>,
    ) -> bool {
        let Some(node) = nodes.iter().find(|node| node.id == it.node) else { return true };
        let (is_down, incarnation) = (node.process == Process::None, node.incarnation);
        let answers = node.report != Report::Silent;
        let is_due = it.timer().is_some_and(|at| now >= at);

        match step {
            Step::AwaitTurn { .. } if self.sequences.iter().any(|other| other.is_upgrade) => {
                return false;
            }
            Step::AwaitTurn { upgraded } => {
                if let Some([old, new]) =
                    self.hook.as_ref().filter(|_| upgraded != self.is_upgrading)
                {
                    let (from, to) = if upgraded { (old, new) } else { (new, old) };
                    let all: Vec<&NodeId> = nodes.iter().map(|node| &node.id).collect();
                    let fields = json!({ "from": from, "to": to, "nodes": all });
                    operator.act(it.fault, "prepare_upgrade", fields, it.node.clone());
                }
            }
            Step::AwaitHook { .. } if operator.is_pending(it.fault) => return false,
            Step::AwaitHook { upgraded } => self.is_upgrading = upgraded,

            Step::Terminate => {
                // The node still counts as up, so other faults can hit it while it shuts down.
                nodes.hold(&it.node, it.fault);
                if !is_down {
                    it.is_terminating = true;
                    let (node, signal) = (it.node.clone(), NodeSignal::Terminate);
                    out.push(Action::Note(Note::Shutdown(vec![node.clone()])));
                    out.push(Action::Signal { node, incarnation, signal });
                }
            }
            Step::Grace(_) => return is_down || is_due,
            Step::Kill => nodes.kill(&it.node, it.fault, out),
            Step::Halt(count) => nodes.halt(&it.node, HaltPoint::Effects(count), it.fault, out),
            Step::AwaitExit => return is_down,
            Step::AwaitExpiry => return it.is_expired,

            Step::Backup => {
                let change = Change::Data(DataChange::Backup);
                out.push(Action::PrepareRestart { node: it.node.clone(), change });
            }
            Step::Replace(change) => {
                self.lost_data.replace((it.fault, it.name), node, change, now, out)
            }
            Step::Switch => self.switch(&it.node, out),

            Step::Start => drop(nodes.release_at(Some(&it.node), it.fault, out)),
            Step::AwaitProcess => return node.process == Process::Running,
            Step::Recover(_) => return answers || is_due,
            Step::Crashed => {
                let (crashed, incarnation) = (it.node.clone(), incarnation - 1);
                out.push(it.evidence(now, FaultEvidence::CrashedAgain { crashed, incarnation }));
            }
            Step::AwaitAnswer if answers && it.is_upgrade => {
                let switched = it.node.clone();
                out.push(it.evidence(now, FaultEvidence::Switched { switched, incarnation }));
            }
            Step::AwaitAnswer => return answers,
            Step::Sleep(_) => return is_due,
        }

        true
    }
}

#[cfg(test)]
mod tests {
    use protocol::launch::Timing;
    use workloads::random::Stream;

    use super::*;

    #[test]
    fn overlapping_restarts_complete_and_change_only_stopped_nodes() {
        let ids = ["n1", "n2", "n3"].map(NodeId::new);
        let grace = BACKUP_AGE;
        let crash = Restart::Crash { crashes: 2, after: 1, halt_after: None };
        let kinds = [Restart::Graceful { grace }, crash, Restart::Empty, Restart::Stale];
        for seed in 0..100 {
            let mut draw = Stream::new(seed, "restarts").at(0);
            let (mut nodes, mut restarts) = (Nodes::new(&ids), Restarts::default());
            let mut operator = Operator::new(0, ids.to_vec(), &Timing::default());
            let (mut out, mut pending) = (Vec::new(), VecDeque::new());
            let (mut running, mut switched) = (BTreeSet::new(), Vec::new());
            nodes.start_missing(&mut out);
            for (at, id) in (0..).zip(&ids) {
                let switch = Restart::Switch { grace, upgraded: true };
                restarts.begin(FaultId(at), "upgrade", id.clone(), switch, 0);
                restarts.begin(
                    FaultId(3 + at),
                    "restart",
                    id.clone(),
                    *draw.pick(&kinds).unwrap(),
                    0,
                );
            }
            for now in (0..400).map(|tick| tick * 100_000_000) {
                restarts.expire(FaultId(draw.below(6) as u32));
                for fault in restarts.advance(now, &mut nodes, &mut operator, &mut out) {
                    nodes.release(fault, &mut out);
                }
                for action in out.drain(..) {
                    match &action {
                        Action::Start { node, .. } => assert!(running.insert(node.clone())),
                        Action::PrepareRestart { node, .. } => assert!(!running.contains(node)),
                        Action::Fault(event) => {
                            switched.extend(event.evidence.get("switched").cloned())
                        }
                        _ => {}
                    }
                    pending.push_back(action);
                }
                // The nodes ignore SIGTERM.
                match pending.pop_front() {
                    Some(Action::Start { node, incarnation }) => {
                        nodes.started(&node, incarnation);
                        nodes.polled(&node, incarnation, &Report::NoStatus { serves: true });
                    }
                    Some(Action::Signal { node, incarnation, signal: NodeSignal::Kill })
                        if nodes.exited(&node, incarnation).is_some() =>
                    {
                        running.remove(&node);
                    }
                    _ => {}
                }
            }
            assert!(restarts.sequences.is_empty() && running.len() == 3, "seed {seed}");
            assert_eq!(switched, ["n1", "n2", "n3"], "seed {seed}");
        }
    }
}
