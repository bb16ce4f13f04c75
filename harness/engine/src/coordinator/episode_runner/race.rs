//! Runs the operations and the fault that race with a thread at a breakpoint.
//!
//! This is the middle of an *episode*, an experiment that forces one race. It lasts from the hit of
//! the breakpoint (the *point*) until the last of the racing operations and faults (the *rivals*)
//! has ended. The *subject* is the operation or recovery that reached the breakpoint.

use std::time::Duration;

use cluster::nemesis::FaultKind;
use cluster::nemesis::episode::{Course, Scales};
use cluster::nemesis::kinds::stall;
use cluster::net::FaultId;
use protocol::NodeId;
use results::Span;
use results::fault_log::Cause;
use workloads::Operation;
use workloads::random::Draw;

use super::context::Cluster;
use crate::coordinator::event::{Nanos, nanos};

/// The share of the first operations that go to the node of the point.
const FIRST_AIMED_SHARE: f64 = 0.7;
/// A race draws one of these for its later operations. A node that keeps getting requests may never
/// time out, so some races avoid it, and some use no other.
const AIMED_SHARES: [f64; 5] = [0.0, 0.0, 0.4, 0.4, 1.0];
/// The share of delayed faults that no operation precedes. Later writes hide some crash states.
const QUIET_SHARE: f64 = 0.6;
/// Operations are repeated at this fraction of their timeout, so that some client is always idle.
const REPEATS_PER_TIMEOUT: u32 = 4;
const RETRIES: u32 = 5;
/// A request is granted before all nodes have applied it, so the stall lasts this much longer.
const LINGER: Duration = Duration::from_millis(40);

/// A node has reached an episode's point.
pub struct Hit {
    pub node: NodeId,
    /// The other fields of the rivals' recorded triggers.
    pub cause: Cause,
    /// Whether all operations go to this node, because another one is absent.
    pub is_exclusive: bool,
}

pub struct Race {
    pub node: NodeId,
    pub fault: Option<FaultId>,
    /// The kinds of operation that were invoked.
    pub invoked: Vec<String>,
    /// The stall, and when it ends.
    stall: Option<(FaultId, Nanos)>,
    is_awaited: bool,
    until: Nanos,
    kinds: Vec<String>,
    /// The number of operations so far, and the time of the next one.
    turns: usize,
    next_turn: Nanos,
    interval: Nanos,
    aimed_share: f64,
    is_exclusive: bool,
    /// The extra operations for kinds that were only prepared.
    retries: u32,
}

impl Race {
    /// Holds the thread if `may_stall`, and schedules the fault.
    pub fn begin(
        hit: &Hit,
        (fault, kinds): (Option<&'static FaultKind>, Vec<String>),
        (scales, may_stall): (Scales, bool),
        draw: &mut Draw,
        cluster: &mut Cluster<'_>,
    ) -> Race {
        let Course { stall, is_awaited, after, lasts } = scales.course(fault, draw);
        let (now, node) = (cluster.now, hit.node.clone());
        let mut inject = |kind: &'static FaultKind, after: Duration, lasts: Option<Duration>| {
            let mut cause = hit.cause.clone();
            if let Cause::Fired { when, .. } = &mut cause {
                when.after = (!after.is_zero()).then_some(Span(after));
            }
            let node = (kind.name != "partition-leader").then(|| node.clone());
            cluster.faults.direct(now + nanos(after), kind, node, lasts, cause)
        };
        let stall = stall.filter(|_| may_stall);
        Race {
            stall: stall.map(|it| (inject(stall::KIND, Duration::ZERO, None), now + nanos(it))),
            fault: fault.map(|kind| inject(kind, after, Some(lasts))),
            node,
            invoked: Vec::new(),
            is_awaited,
            until: now + nanos(stall.unwrap_or_default().max(after + lasts)),
            kinds,
            turns: 0,
            retries: 0,
            is_exclusive: hit.is_exclusive,
            aimed_share: draw.pick(&AIMED_SHARES).copied().unwrap_or_default(),
            next_turn: now + if draw.chance(QUIET_SHARE) { nanos(after) } else { 0 },
            interval: nanos((scales.op_timeout / REPEATS_PER_TIMEOUT).max(lasts / 24)),
        }
    }

    pub fn next_wakeup(&self) -> Nanos {
        self.until.min(self.next_turn).min(self.stall.map_or(Nanos::MAX, |it| it.1))
    }

    /// Invokes the due operations. `has_effect` says whether the fault has taken effect. Returns
    /// whether the race is over.
    pub fn advance(
        &mut self,
        (subject, is_answered): (Option<&Operation>, bool),
        has_effect: bool,
        draw: &mut Draw,
        cluster: &mut Cluster<'_>,
    ) -> bool {
        let now = cluster.now;
        let own = usize::from(subject.is_some() && !is_answered);
        let is_idle = |cluster: &Cluster<'_>| cluster.pending() <= own;

        // A kind may first need other operations, such as a consumer and a fetch before an ack.
        while self.turns > 0
            && self.retries < RETRIES
            && now < self.until
            && is_idle(cluster)
            && let Some(kind) = self.kinds.iter().find(|it| !self.invoked.contains(it))
        {
            self.invoke(kind.clone(), FIRST_AIMED_SHARE, subject, draw, cluster);
            self.retries += 1;
        }

        let has_completed = self.turns > 0 && self.fault.map_or(is_idle(cluster), |_| has_effect);
        if self.is_awaited && has_completed {
            (self.is_awaited, self.until) = (false, self.until.min(now + nanos(LINGER)));
        }
        if let Some((stall, _)) = self.stall.take_if(|&mut (_, end)| now >= end.min(self.until)) {
            cluster.faults.end(now, Some(stall));
        }

        if now >= self.until {
            self.fault.iter().for_each(|fault| cluster.faults.end(now, Some(*fault)));
            return true;
        }

        if now >= self.next_turn {
            // All kinds begin at once, and then take turns.
            let aimed_share = if self.turns == 0 { FIRST_AIMED_SHARE } else { self.aimed_share };
            for _ in 0..if self.turns == 0 { self.kinds.len().max(1) } else { 1 } {
                if let Some(kind) = self.kinds.get(self.turns % self.kinds.len().max(1)) {
                    self.invoke(kind.clone(), aimed_share, subject, draw, cluster);
                }
                self.turns += 1;
            }
            self.next_turn = now + self.interval;
        }

        false
    }

    fn invoke(
        &mut self,
        kind: String,
        aimed_share: f64,
        subject: Option<&Operation>,
        draw: &mut Draw,
        cluster: &mut Cluster<'_>,
    ) {
        let other = cluster
            .other_node(&self.node, draw)
            .filter(|_| !draw.chance(aimed_share) && !self.is_exclusive);
        let node = other.as_ref().unwrap_or(&self.node);
        if cluster.send(&kind, node, subject).is_some_and(|it| !it.is_preparation) {
            self.invoked.push(kind);
        }
    }
}
