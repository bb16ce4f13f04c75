//! What the failure detector remembers about one node.

use std::collections::{BTreeMap, BTreeSet};

use cluster::manifest::Silence;
use workloads::Operation;

use crate::coordinator::event::Nanos;

/// The requests whose timeouts are counted together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// All requests to the node. Any answer resets the count.
    Node,
    /// One kind of operation, which may hang although the node answers others.
    Operation(&'static str),
}

impl Scope {
    pub fn kind(self) -> Option<&'static str> {
        match self {
            Scope::Node => None,
            Scope::Operation(kind) => Some(kind),
        }
    }
}

/// The timeouts of one [`Scope`] since its last answer.
#[derive(Default)]
pub struct Unanswered {
    /// The record for the judge. It is present from the first unexplained timeout on.
    pub silence: Option<Silence>,
    /// The unexplained timeouts. Concurrent requests count once.
    pub timeouts: u32,
    pub kinds: BTreeSet<&'static str>,
    pub timed_out_at: Nanos,
    /// In the workload `api`, the command that timed out last.
    pub command: Option<Operation>,
    /// Whether only other commands of its kind were answered since.
    pub is_command_unanswered: bool,
    pub retries: u32,
    /// Retries since the last unexplained timeout. They reached another node, or had another kind.
    pub stray_retries: u32,
    pub retry_at: Nanos,
}

/// How long a node may take to answer before restarts wait for it.
#[derive(Clone, Copy)]
pub struct Grace {
    pub running: Nanos,
    /// A node may hang before its first answer, so it gets only the time of the cluster's first start.
    pub starting: Nanos,
}

#[derive(Default)]
pub struct NodeState {
    /// The kinds of request that it has served, before or after any restart.
    pub served: BTreeSet<&'static str>,
    /// The kinds whose latest answer since the last heal was a refusal that named no leader.
    pub refused: BTreeSet<&'static str>,
    /// Whether its current process has served a request.
    pub has_started: bool,
    /// When a fault last acted on it.
    pub disturbed_at: Option<Nanos>,
    pub polled_at: Nanos,
    /// When the first request since its last answer was sent.
    pub asked_at: Option<Nanos>,
    /// Whether that request has outlasted the grace period.
    pub is_slow: bool,
    /// When it last answered, or refused a connection.
    pub heard_at: Nanos,
    /// When a local read was sent that it has left unanswered for too long, with no fault on it.
    pub ignored_at: Option<Nanos>,
    pub unanswered: BTreeMap<Scope, Unanswered>,
}

impl NodeState {
    /// When it counts as slow, unless it answers first.
    pub fn slow_at(&self, grace: Grace) -> Option<Nanos> {
        let since = self.asked_at?.max(self.disturbed_at.unwrap_or(0));
        Some(since.saturating_add(self.grace(grace)))
    }

    pub fn grace(&self, grace: Grace) -> Nanos {
        if self.has_started { grace.running } else { grace.starting }
    }

    pub fn heard(&mut self, now: Nanos) {
        self.asked_at = None;
        self.is_slow = false;
        self.heard_at = now;
        self.ignored_at = None;
    }

    pub fn answered(&mut self, now: Nanos, kind: &'static str, is_served: bool) {
        self.unanswered.remove(&Scope::Node);

        // A template may hang only with some arguments, so its command is still retried once.
        let scope = Scope::Operation(kind);
        if let Some(old) = self.unanswered.remove(&scope)
            && old.command.is_some()
            && old.retries == 0
            && (old.silence.is_some() || old.is_command_unanswered)
        {
            let command = old.command;
            let kept = Unanswered { command, is_command_unanswered: true, ..Unanswered::default() };
            self.unanswered.insert(scope, kept);
        }

        // An error may be a refused connection, so only a served request shows that it has started.
        if is_served {
            self.served.insert(kind);
            self.has_started = true;
        }
        self.heard(now);
    }

    pub fn exited(&mut self, now: Nanos) {
        self.unanswered.clear();
        self.refused.clear();
        self.has_started = false;
        self.disturbed_at = Some(now);
        self.heard(now);
    }
}
