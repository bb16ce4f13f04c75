//! Aims clients at the nodes that a change of leader or a fault has just affected.
//!
//! A stale read needs a write through the new leader, and then a read through the old one. A new
//! leader may not know the commit index yet. A write to a leader that was just cut off makes its
//! log diverge. Clients at a limited rate rarely hit these windows by chance.

use cluster::host::guardian::NodeSignal;
use cluster::nemesis::schedule::moments::{Condition, Moment, Seen, trigger_of};
use protocol::NodeId;
use results::FaultOp;
use workloads::Outcome;
use workloads::random::Stream;

use super::client::TargetedOp;
use super::clients::Clients;
use crate::coordinator::event::{Action, Complete, Nanos};

/// Each of a new leader's first successful operations, up to this many, is followed by a read at
/// the old leader.
const STALE_PROBES: u32 = 3;
/// A fault on the leader triggers a burst of operations with one of these sizes, which varies the
/// length of the leader's uncommitted log.
const BURSTS: [usize; 4] = [1, 2, 5, 9];

pub(crate) struct Aim {
    draws: Stream,
    /// Matches the trace event of an election, which arrives before a health check shows the new
    /// leader.
    election: Option<Condition>,
    leader: Option<NodeId>,
    /// The leader according to the latest health checks.
    polled: Option<NodeId>,
    deposed: Option<NodeId>,
    probes_left: u32,
}

impl Aim {
    pub fn new(seed: u64, moments: &[&Moment]) -> Aim {
        let elected = moments.iter().find(|it| it.name == "leader-elected");
        let election = elected.and_then(|it| Condition::new(&trigger_of(it)).ok());
        let draws = Stream::new(seed, "aim");
        Aim { draws, election, leader: None, polled: None, deposed: None, probes_left: 0 }
    }

    pub fn needs_traces(&self) -> bool {
        self.election.is_some()
    }

    pub fn seen(&mut self, now: Nanos, seen: &Seen<'_>, clients: &mut Clients) {
        if self.election.as_mut().is_some_and(|it| it.sees(seen)) {
            clients.retry_promptly(now);
            self.elected(seen.actor(), clients);
        }
    }

    /// Handles the leader that the health checks report.
    pub fn polled(&mut self, leader: &NodeId, clients: &mut Clients) {
        if self.polled.replace(leader.clone()).as_ref() != Some(leader)
            && self.leader.as_ref() != Some(leader)
        {
            self.elected(leader, clients);
        }
    }

    fn elected(&mut self, node: &NodeId, clients: &mut Clients) {
        if let Some(before) = self.leader.replace(node.clone()).filter(|it| it != node) {
            (self.deposed, self.probes_left) = (Some(before), STALE_PROBES);
        }
        for kind in [TargetedOp::Read, TargetedOp::Any, TargetedOp::Any] {
            clients.aim(node, kind);
        }
    }

    /// Aims clients in response to completed operations and injected faults, and tells them which
    /// nodes are paused.
    pub fn follow(&mut self, actions: &[Action], clients: &mut Clients) {
        for action in actions {
            match action {
                Action::Complete(Complete { outcome: Outcome::Ok(_), node, .. })
                    if *node == self.leader && self.probes_left > 0 =>
                {
                    self.probes_left -= 1;
                    self.deposed.iter().for_each(|node| clients.aim(node, TargetedOp::Read));
                }
                Action::Fault(event) if event.op == FaultOp::Inject => {
                    if let Some(leader) =
                        self.leader.as_ref().filter(|it| event.targets.contains(it))
                    {
                        let burst = self.draws.at(event.time).pick(&BURSTS).copied().unwrap_or(0);
                        (0..burst).for_each(|_| clients.aim(leader, TargetedOp::Any));
                    }
                }
                Action::Signal { node, signal, .. } => {
                    clients.hold_requests(node, *signal == NodeSignal::Stop);
                }
                _ => {}
            }
        }
    }
}
