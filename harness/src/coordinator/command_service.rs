//! Collects the evidence that nodes serve the test commands, and serve them again after the last
//! heal.
//!
//! An exit code of 0 proves little, because many commands ignore errors. A command counts as served
//! only if a node also sent it data.

use std::collections::BTreeSet;

use protocol::NodeId;

use super::event::{Nanos, TrafficKind};
use crate::manifest::{BlindSpot, Service};
use crate::system::test_commands::{Kind, TestCommand};

/// The latest data that nodes sent to one invocation.
#[derive(Clone, Copy, Default)]
pub struct Replies {
    pub before_heal: Option<Nanos>,
    pub after_heal: bool,
}

impl Replies {
    pub fn are_none(self) -> bool {
        self.before_heal.is_none() && !self.after_heal
    }
}

#[derive(Default)]
pub struct CommandService {
    pub evidence: Service,
    /// Whether the recovery may outlast its limit, which costs little in virtual time.
    may_extend: bool,
    is_extended: bool,
    /// Repeatable commands that were served before the last heal.
    served_before: BTreeSet<String>,
    /// The commands that failed after the last heal.
    failed_again: BTreeSet<String>,
    /// The nodes that listened before the faults.
    listened: Option<Vec<NodeId>>,
    is_healed: bool,
    has_request: bool,
    has_reply: bool,
}

impl CommandService {
    pub fn new(commands: &[TestCommand], may_extend: bool, has_shared_links: bool) -> Self {
        let of = |kinds: &[Kind]| {
            let commands = commands.iter().filter(|it| kinds.contains(&it.kind));
            BTreeSet::from_iter(commands.map(|it| it.name.clone()))
        };
        let drivers = Some(of(&[Kind::Parallel, Kind::Serial])).filter(|it| !it.is_empty());
        let evidence = Service {
            repeatable: drivers.unwrap_or_else(|| of(&[Kind::Anytime])),
            blind_spots: has_shared_links.then_some(BlindSpot::SharedLinks).into_iter().collect(),
            ..Service::default()
        };
        CommandService { evidence, may_extend, ..CommandService::default() }
    }

    /// Credits a running command with a reply if its traffic cannot be told apart, so that its exit
    /// code alone decides.
    pub fn assume_reply(&mut self, now: Nanos, replies: &mut Replies) {
        if self.evidence.blind_spots.contains(&BlindSpot::SharedLinks) {
            self.traffic(now, TrafficKind::Reply, [replies].into_iter());
        }
    }

    pub fn healed(&mut self) {
        self.is_healed = true;
    }

    /// Records traffic, and adds a reply to the invocations that may have received it.
    pub fn traffic<'a>(
        &mut self,
        now: Nanos,
        kind: TrafficKind,
        receivers: impl Iterator<Item = &'a mut Replies>,
    ) {
        if kind == TrafficKind::Request {
            self.has_request |= self.is_healed;
            return;
        }
        self.has_reply |= self.is_healed;
        for replies in receivers {
            match self.is_healed {
                true => replies.after_heal = true,
                false => replies.before_heal = Some(now),
            }
            if kind == TrafficKind::UnixSocket {
                self.evidence.blind_spots.insert(BlindSpot::UnixSocket);
            }
        }
    }

    /// Records an exit with code 0, or the kill that precedes an `eventually_` command.
    pub fn succeeded(&mut self, name: &str, replies: Replies, was_stopped: bool) {
        if replies.before_heal.is_some() && !was_stopped && self.evidence.repeatable.contains(name)
        {
            self.served_before.insert(name.to_owned());
        }
        // A stopped command may have received only errors.
        if replies.after_heal && !(was_stopped && self.failed_again.contains(name)) {
            self.evidence.served_again.insert(name.to_owned());
        }
    }

    pub fn failed(&mut self, name: &str) {
        self.failed_again.extend(self.is_healed.then(|| name.to_owned()));
    }

    /// Records the nodes that listen now. The first call is the baseline.
    pub fn listening(&mut self, nodes: &[NodeId]) {
        let before = self.listened.get_or_insert_with(|| nodes.to_vec());
        self.evidence.closed = before.iter().filter(|it| !nodes.contains(it)).cloned().collect();
    }

    /// Treats every port as closed until [`CommandService::listening`] is called again.
    pub fn forget_ports(&mut self) {
        self.evidence.closed = self.listened.clone().unwrap_or_default();
    }

    /// Whether this command was served before the last heal, and not since.
    pub fn awaits(&self, name: &str) -> bool {
        self.is_healed
            && self.served_before.contains(name)
            && !self.evidence.served_again.contains(name)
    }

    /// Whether a command has yet to be served again, or a port to reopen.
    pub fn is_awaited(&self) -> bool {
        self.served_before.iter().any(|name| self.awaits(name)) || !self.evidence.closed.is_empty()
    }

    /// Whether to keep waiting beyond the recovery limit. The nodes would be blamed now, but they
    /// may only be slow.
    pub fn extends_recovery(&mut self, is_a_node_unready: bool, is_exhausted: bool) -> bool {
        let is_silent = self.is_awaited() && !self.has_reply;
        let Service { closed, served_again, .. } = &self.evidence;
        let is_down =
            is_a_node_unready || is_silent || !closed.is_empty() && served_again.is_empty();
        self.evidence.is_late = self.is_extended && !is_down;
        self.is_extended |= self.may_extend && is_down;
        self.is_extended && (is_down || self.is_awaited()) && !is_exhausted
    }

    /// Ends the recovery.
    pub fn finish(&mut self) {
        self.evidence.is_unanswered = self.has_request && !self.has_reply;
    }
}
