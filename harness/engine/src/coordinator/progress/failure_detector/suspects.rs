//! What follows from the failure detector's records: which node to probe, which one a restart must
//! not cure yet, which request to retry after the last heal, and the evidence for the judge.

use cluster::manifest::Silence;
use protocol::NodeId;
use workloads::Operation;

use super::node::{Scope, Unanswered};
use super::{FailureDetector, LOCAL, SECOND, TIMEOUT_MIN, TIMEOUTS_MIN};
use crate::coordinator::event::Nanos;

/// Restarts stop waiting if no further request times out within this time and `--op-timeout`.
const SUSPICION: Nanos = 10 * SECOND;
/// The limits on [`Unanswered::stray_retries`], and on all retries of a run.
const STRAY_RETRIES_MAX: u32 = 20;
const RETRIES_MAX: u32 = 1_000;

/// How long a comparison of replicas may wait beyond its own limit.
#[derive(Clone, Default)]
pub struct WaitLimit {
    /// The nodes that are silent, and not yet overdue.
    pub awaited: Vec<NodeId>,
    /// The limit for a node that catches up.
    pub longest: Nanos,
    /// Whether time is virtual, so that a wait without a sign of progress costs little.
    pub is_cheap: bool,
}

/// A request to send again.
pub struct Retry {
    pub node: NodeId,
    /// `None` if any kind will do.
    pub kind: Option<&'static str>,
    /// In the workload `api`, whose commands need no fresh values: the one that timed out.
    pub command: Option<Operation>,
}

impl FailureDetector {
    /// Everything unanswered, with the index of its node.
    fn unanswered(&self) -> impl Iterator<Item = (usize, Scope, &Unanswered)> {
        self.nodes.iter().enumerate().flat_map(|(at, node)| {
            node.unanswered.iter().map(move |(scope, unanswered)| (at, *scope, unanswered))
        })
    }

    /// A node that is slow to answer. Only a local read can tell whether it waits for its peers.
    pub fn slow_node(&self) -> Option<&NodeId> {
        Some(&self.ids[self.nodes.iter().position(|node| node.is_slow)?])
    }

    /// The next time at which a node becomes slow, unless it answers first.
    pub fn next_slow_at(&self, now: Nanos) -> Option<Nanos> {
        let times = self.nodes.iter().filter_map(|node| node.slow_at(self.grace));
        times.filter(|at| (now + 1..Nanos::MAX).contains(at)).min()
    }

    /// A running node that had not answered anything for a while at this time, and has not since.
    pub fn unheard(&self, time: Nanos) -> Option<&NodeId> {
        for (at, node) in self.nodes.iter().enumerate() {
            let is_disturbed = (self.disturbance.nodes >> at) & 1 == 1;
            let takes_requests = !node.served.is_empty();
            if is_disturbed || !takes_requests {
                continue;
            }

            let silent_since = if node.has_started {
                node.heard_at
            } else {
                node.heard_at.max(node.disturbed_at.unwrap_or(0))
            };
            if silent_since.saturating_add(node.grace(self.grace)) < time {
                return Some(&self.ids[at]);
            }
        }
        None
    }

    /// A node that may hang now, and that a restart would cure.
    pub fn suspect(&self, now: Nanos) -> Option<&NodeId> {
        for (at, scope, unanswered) in self.unanswered() {
            // The fewer causes a timeout can have, the fewer timeouts it takes.
            let is_lasting = unanswered.timeouts >= TIMEOUTS_MIN
                || scope == Scope::Node && unanswered.timeouts > 1
                || unanswered.kinds.contains(LOCAL);
            let is_recent = now - unanswered.timed_out_at < SUSPICION.saturating_add(self.timeout);
            if is_lasting && is_recent && self.expects_answer(unanswered) {
                return Some(&self.ids[at]);
            }
        }
        None
    }

    pub fn is_hung(&self, node: &NodeId) -> bool {
        self.hung.iter().any(|silence| silence.node == *node)
    }

    /// The nodes that refuse some kind of request, and so do not hang.
    pub fn refusing(&self) -> Vec<NodeId> {
        let mut refusing = Vec::new();
        for (id, node) in self.ids.iter().zip(&self.nodes) {
            if !node.refused.is_empty() && node.ignored_at.is_none() {
                refusing.push(id.clone());
            }
        }
        refusing
    }

    /// `None` once the recovery has failed.
    pub fn wait_limit(&self, now: Nanos) -> Option<WaitLimit> {
        if self.is_stuck {
            return None;
        }

        let mut awaited = Vec::new();
        for (at, _, unanswered) in self.unanswered() {
            let is_still_asked = now - unanswered.timed_out_at < self.longest;
            if unanswered.kinds.contains(LOCAL) && is_still_asked && !self.is_hung(&self.ids[at]) {
                awaited.push(self.ids[at].clone());
            }
        }
        Some(WaitLimit { awaited, longest: self.longest, is_cheap: self.is_virtual })
    }

    fn needs_retry(&self, at: usize, scope: Scope, unanswered: &Unanswered) -> bool {
        if self.is_hung(&self.ids[at]) || unanswered.stray_retries >= STRAY_RETRIES_MAX {
            return false;
        }
        let Some(silence) = &unanswered.silence else {
            // A template may not have been sent since the fault during which it began to hang.
            return self.is_api && scope != Scope::Node && unanswered.retries == 0;
        };
        if silence.overdue_ns.is_some() || !self.expects_answer(unanswered) {
            return false;
        }

        match scope {
            Scope::Operation(_) => true,
            // That workload has read each node.
            Scope::Node if self.is_api => false,
            // If only one kind has timed out, a few retries must find a second.
            Scope::Node => self.is_total(unanswered) || unanswered.retries < TIMEOUTS_MIN * 2,
        }
    }

    fn next_retry(&self) -> Option<(usize, Scope, &Unanswered)> {
        if self.is_stuck || self.retries >= RETRIES_MAX {
            return None;
        }

        self.unanswered()
            .filter(|(at, scope, unanswered)| self.needs_retry(*at, *scope, unanswered))
            .min_by_key(|(.., unanswered)| (unanswered.retry_at, unanswered.retries))
    }

    /// When the next retry is due; `None` if nothing is left to ask.
    pub fn retry_at(&self) -> Option<Nanos> {
        self.next_retry().map(|(.., unanswered)| unanswered.retry_at)
    }

    /// Takes the retry that is due.
    pub fn retry(&mut self, now: Nanos) -> Option<Retry> {
        let (at, scope, _) = self.next_retry()?;
        let unanswered = self.nodes[at].unanswered.get_mut(&scope)?;
        if now < unanswered.retry_at {
            return None;
        }

        unanswered.retries += 1;
        unanswered.stray_retries += 1;
        self.retries += 1;
        let command = unanswered.command.clone();
        Some(Retry { node: self.ids[at].clone(), kind: scope.kind(), command })
    }

    /// What is still unanswered, for the judge.
    pub fn silences(&self) -> Vec<Silence> {
        let mut all = self.hung.clone();
        for (at, _, unanswered) in self.unanswered() {
            if !self.is_hung(&self.ids[at]) && self.expects_answer(unanswered) {
                all.extend(unanswered.silence.clone());
            }
        }

        // An ignored local read counts before it has timed out, because a fault may cut it short.
        for (id, node) in self.ids.iter().zip(&self.nodes) {
            let Some(since_ns) = node.ignored_at else { continue };
            let noticed_ns = since_ns + TIMEOUT_MIN;
            match all.iter_mut().find(|silence| silence.node == *id && silence.kind.is_none()) {
                Some(silence) => silence.local_ns = Some(noticed_ns),
                None => all.push(Silence {
                    node: id.clone(),
                    kind: None,
                    since_ns,
                    noticed_ns,
                    proven_ns: None,
                    local_ns: Some(noticed_ns),
                    overdue_ns: None,
                }),
            }
        }
        all
    }
}
