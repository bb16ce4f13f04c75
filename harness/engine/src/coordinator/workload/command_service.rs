//! Collects the evidence that nodes serve the test commands, and serve them again after the last
//! heal.
//!
//! An exit code of 0 proves little, because many commands ignore errors. A command counts as served
//! only if a node also sent it data.

use std::collections::{BTreeMap, BTreeSet};

use cluster::manifest::{BlindSpot, Outcomes, Response, Service};
use cluster::system::test_commands::{Kind, TestCommand};
use protocol::NodeId;

use crate::coordinator::event::{Nanos, Traffic, TrafficKind};
use crate::coordinator::progress::refusals::Refusals;

/// A command that has never succeeded is retried this many times, once the other commands are
/// served again.
const RETRIES_MAX: u32 = 10;

/// The data that nodes sent to one invocation.
#[derive(Clone, Copy, Default)]
pub struct Replies {
    /// The time of the latest reply before the last heal.
    pub before_heal: Option<Nanos>,
    pub after_heal: bool,
    pub has_server_error: bool,
    /// Whether the invocation's latest request has no reply yet.
    is_waiting: bool,
}

impl Replies {
    pub fn are_none(self) -> bool {
        self.before_heal.is_none() && !self.after_heal
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    #[default]
    Preparing,
    Running,
    Recovering,
    Finishing,
}

#[derive(Default)]
pub struct CommandService {
    pub evidence: Service,
    pub stage: Stage,
    /// Repeatable commands that were served before the last heal.
    served_before: BTreeSet<String>,
    /// The commands that have exited with code 0, or were stopped.
    succeeded: BTreeSet<String>,
    /// The commands that failed after the last heal, each with the number of retries that it has
    /// used.
    failed_again: BTreeMap<String, u32>,
    /// The nodes that listened before the faults.
    listened: Option<Vec<NodeId>>,
    /// The commands' history when the drivers began, and at the last heal.
    history_at_start: BTreeMap<String, Outcomes>,
    history_at_heal: Option<BTreeMap<String, Outcomes>>,
    refusals: Refusals,
    has_request: bool,
    has_reply: bool,
}

impl CommandService {
    pub fn new(commands: &[TestCommand], has_shared_links: bool) -> Self {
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
        CommandService { evidence, ..CommandService::default() }
    }

    fn is_healed(&self) -> bool {
        self.stage >= Stage::Recovering
    }

    /// Assumes that a running command got a reply if traffic cannot be attributed to it. Its exit
    /// code alone then decides the result.
    pub fn assume_reply(&mut self, now: Nanos, replies: &mut Replies) {
        if self.evidence.blind_spots.contains(&BlindSpot::SharedLinks) {
            let traffic = Traffic { kind: TrafficKind::Reply, node: None, invocation: None };
            self.traffic(now, &traffic, [replies].into_iter());
        }
    }

    /// Records traffic for the run, and for each invocation that it may belong to.
    pub fn traffic<'a>(
        &mut self,
        now: Nanos,
        Traffic { kind, node, .. }: &Traffic,
        owners: impl Iterator<Item = &'a mut Replies>,
    ) {
        let is_healed = self.is_healed();
        let response = match kind {
            TrafficKind::Connect | TrafficKind::Request => Response::Silent,
            TrafficKind::ServerError => Response::Refused,
            TrafficKind::Reply | TrafficKind::UnixSocket => Response::Served,
        };
        // After the recovery, the run does not wait for replies, so an unanswered request does not
        // count against the node.
        let counts = match self.stage {
            Stage::Preparing => false,
            Stage::Running | Stage::Recovering => true,
            Stage::Finishing => response > Response::Silent,
        };
        if let Some(node) = node.as_ref().filter(|_| counts) {
            self.evidence.nodes.record(node, response, is_healed, false);
            // The traffic does not show whether a request writes.
            self.refusals.record(node, false, response);
        }
        self.has_request |= is_healed && *kind == TrafficKind::Request;
        self.has_reply |= is_healed && response > Response::Silent;
        for replies in owners {
            replies.is_waiting = response != Response::Served;
            match response {
                Response::Served if is_healed => replies.after_heal = true,
                Response::Served => replies.before_heal = Some(now),
                _ => replies.has_server_error |= response == Response::Refused,
            }
            if *kind == TrafficKind::UnixSocket {
                self.evidence.blind_spots.insert(BlindSpot::UnixSocket);
            }
        }
    }

    /// Records an exit with code 0, or the kill that precedes an `eventually_` command.
    pub fn succeeded(&mut self, name: &str, replies: Replies, was_stopped: bool) {
        self.note_if_stuck(name, replies);
        if replies.before_heal.is_some() && !was_stopped && self.evidence.repeatable.contains(name)
        {
            self.served_before.insert(name.to_owned());
        }
        // A killed command has no exit code, and its replies may all have been errors. Do not count
        // it as served if it has also failed since the last heal.
        if replies.after_heal && !(was_stopped && self.failed_again.contains_key(name)) {
            self.evidence.served_again.insert(name.to_owned());
        }
        if !was_stopped || self.evidence.served_again.contains(name) {
            self.succeeded.insert(name.to_owned());
            self.evidence.always_failed.remove(name);
        }
    }

    pub fn failed(&mut self, name: &str) {
        if self.evidence.repeatable.contains(name) && !self.succeeded.contains(name) {
            self.evidence.always_failed.insert(name.to_owned());
        }
        if self.is_healed() {
            let is_retry = !self.awaits_served_commands();
            *self.failed_again.entry(name.to_owned()).or_default() += u32::from(is_retry);
        }
    }

    /// Records the nodes that listen now. The first call is the baseline.
    pub fn listening(&mut self, nodes: &[NodeId]) {
        let before = self.listened.get_or_insert_with(|| nodes.to_vec());
        self.evidence.closed = before.iter().filter(|it| !nodes.contains(it)).cloned().collect();
        self.evidence.open_ports = nodes.len();
    }

    /// Records the outcomes in the commands' history so far.
    pub fn history(&mut self, kinds: BTreeMap<String, Outcomes>) {
        if !self.is_healed() {
            self.history_at_start = kinds;
            return;
        }
        let at_heal = self.history_at_heal.get_or_insert_with(|| kinds.clone());
        for (kind, now) in kinds {
            let [at_start, at_heal] = [&self.history_at_start, &*at_heal]
                .map(|it| it.get(&kind).copied().unwrap_or_default());
            let periods = self.evidence.history.entry(kind).or_default();
            (periods.before_heal, periods.after_heal) =
                (at_heal.since(at_start), now.since(at_heal));
        }
    }

    /// Begins the recovery. Every port counts as closed until the next survey of listening ports.
    pub fn healed(&mut self, must_answer: impl Fn(&NodeId) -> bool) {
        self.stage = Stage::Recovering;
        self.evidence.closed = self.listened.clone().unwrap_or_default();
        self.evidence.nodes.retain(&must_answer);
        self.refusals.heal(must_answer);
    }

    /// Whether this command must be invoked again.
    pub fn awaits(&self, name: &str) -> bool {
        let has_retries = self.evidence.always_failed.contains(name)
            && self.failed_again.get(name).is_none_or(|it| *it < RETRIES_MAX);
        self.is_healed() && (self.is_unserved(name) || has_retries)
    }

    fn is_unserved(&self, name: &str) -> bool {
        self.served_before.contains(name) && !self.evidence.served_again.contains(name)
    }

    fn awaits_served_commands(&self) -> bool {
        self.served_before.iter().any(|name| self.is_unserved(name))
    }

    /// Whether a running invocation was served before the last heal, and no invocation of its
    /// command has been served since.
    pub fn awaits_reply(&self, name: &str, replies: Replies) -> bool {
        let was_served = replies.before_heal.is_some() || self.served_before.contains(name);
        was_served && !replies.after_heal && !self.evidence.served_again.contains(name)
    }

    /// Whether the next survey can end the recovery. Work that has not been tried since the last
    /// heal is awaited only while `is_patient`.
    pub fn awaits_survey(&self, is_patient: bool) -> bool {
        let mut kinds = self.evidence.history.values().filter(|it| {
            it.before_heal.succeeded() > 0
                && it.after_heal.succeeded() == 0
                && !self.evidence.repeatable.is_empty()
        });
        !self.evidence.closed.is_empty() || kinds.any(|it| is_patient || it.after_heal.failed > 0)
    }

    /// Whether a command, a port, a node or a kind of operation has yet to serve again.
    pub fn is_awaited(&self, is_patient: bool) -> bool {
        let Service { repeatable, nodes, .. } = &self.evidence;
        let is_asked = |response| response > Response::NotAsked;
        let awaits_node = nodes.missing().any(|(_, it)| is_patient || is_asked(it.after_heal))
            || is_patient && !self.refusals.awaited().is_empty()
            || !self.refusals.suspects().is_empty();
        repeatable.iter().any(|name| self.awaits(name))
            || self.awaits_survey(is_patient)
            || awaits_node && !repeatable.is_empty()
    }

    /// Whether the nodes would be blamed if the recovery ended now.
    pub fn is_down(&self) -> bool {
        let Service { closed, served_again, .. } = &self.evidence;
        !closed.is_empty() && served_again.is_empty()
    }

    /// Ends the recovery.
    pub fn finish<'a>(&mut self, running: impl Iterator<Item = (&'a str, Replies)>) {
        self.stage = Stage::Finishing;
        self.evidence.is_unanswered = self.has_request && !self.has_reply;
        if self.evidence.repeatable.is_empty() {
            // No command is repeatable, so a request that came before its node had recovered was
            // never retried. Discard the evidence against the nodes.
            self.evidence.nodes.retain(|_| false);
        } else {
            self.evidence.refusing = self.refusals.suspects();
        }
        running.for_each(|(name, replies)| self.note_if_stuck(name, replies));
    }

    fn note_if_stuck(&mut self, name: &str, replies: Replies) {
        if self.is_healed() && replies.is_waiting && self.awaits_reply(name, replies) {
            self.evidence.stuck.insert(name.to_owned());
        }
    }
}
