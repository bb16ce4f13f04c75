//! The traces of a run in memory, and which of its nodes are correct.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;

use super::event::{Event, Malformed, clipped};
use super::{Confirmation, Family};
use crate::invariants::{Outcome, Supply, Witness};

/// Maximum number of events per run, at about 400 bytes each. Further events are dropped, and
/// reported as a gap.
pub const EVENTS_MAX: usize = 4_000_000;

/// Maximum number of gaps that are reported.
const GAPS_MAX: usize = 8;

/// Approximate number of events shown as context for a violation, in addition to those that prove
/// it.
const STORY_MAX: usize = 40;

/// The parameters of a run that the checks need.
#[derive(Clone, Debug, Default)]
pub struct Setting {
    /// All nodes, twins included.
    pub nodes: Vec<NodeId>,
    /// Each twin, with the node whose identity and keys it has.
    pub twins: BTreeMap<NodeId, NodeId>,
    /// The nodes that may violate the protocol: twins, their originals, and nodes that lie.
    pub byzantine: BTreeSet<NodeId>,
    /// Which events the traces supply.
    pub supply: Supply,
    /// When a block is final, if the system declares it.
    pub confirmation: Option<Confirmation>,
    /// Whether the healed network ran for the confirmation time with idle clients.
    pub has_settled: bool,
}

/// The events of all nodes. Each node's events are in order, but there is no order across nodes.
#[derive(Debug)]
pub struct Traces {
    family: &'static Family,
    setting: Setting,
    events: BTreeMap<NodeId, Vec<Event>>,
    /// Each node's current incarnation, and its next `seq`.
    next: BTreeMap<NodeId, (u32, u64)>,
    names: BTreeSet<String>,
    count: usize,
    gaps: Vec<String>,
}

impl Traces {
    /// Empty traces.
    pub fn new(family: &'static Family, setting: Setting) -> Traces {
        let gaps = setting.supply.gap.iter().cloned().collect();
        let (events, next, names) = Default::default();
        Traces { family, setting, events, next, names, count: 0, gaps }
    }

    /// Adds a node's next event. Returns false once [`EVENTS_MAX`] is exceeded.
    pub fn push(&mut self, event: Event) -> bool {
        let (node, inc, seq) = (event.head.node.clone(), event.head.inc, event.head.seq);
        let next = self.next.insert(node.clone(), (inc, seq.saturating_add(1)));
        let expected = next.filter(|next| next.0 == inc).map_or(0, |next| next.1);
        if seq != expected {
            self.gap(&node, inc, &format!("event {expected} is expected, and {seq} follows"));
            if seq < expected {
                // A repeated vote or decision must not count twice.
                self.next.insert(node, (inc, expected));
                return true;
            }
        }
        if self.count >= EVENTS_MAX {
            self.gap(&node, inc, &format!("the run has more than {EVENTS_MAX} events"));
            return false;
        }
        let events = match *self.family == super::raft::FAMILY {
            true => super::raft::restate(&event, self.identity(&node)),
            false => vec![event],
        };
        let is_judged = |it: &Event| it.name() == "start" || self.setting.supply.has(it.name());
        for event in events.into_iter().filter(is_judged) {
            if !self.names.contains(event.name()) {
                self.names.insert(event.name().to_owned());
            }
            self.count += 1;
            self.events.entry(node.clone()).or_default().push(event);
        }
        true
    }

    /// Records that events of an incarnation are missing.
    pub fn gap(&mut self, node: &NodeId, incarnation: u32, what: &str) {
        if self.gaps.len() < GAPS_MAX {
            self.gaps.push(format!("{node} (incarnation {incarnation}): {what}"));
        }
    }

    /// The family that interprets the events.
    pub fn family(&self) -> &'static Family {
        self.family
    }

    /// The parameters of the run.
    pub fn setting(&self) -> &Setting {
        &self.setting
    }

    pub(super) fn gaps(&self) -> &[String] {
        &self.gaps
    }

    /// Whether the traces are complete, so that an event that is absent from them did not happen.
    pub fn is_complete(&self) -> bool {
        self.gaps.is_empty()
    }

    /// Whether any node traced an event of this type.
    pub fn has(&self, event: &str) -> bool {
        self.names.contains(event)
    }

    /// The name of a traced event that the family does not define and that lacks the custom prefix
    /// `x-`. It may be a typo.
    pub(super) fn foreign_event(&self) -> Option<String> {
        let is_known = |name: &str| self.family.event_kinds().any(|kind| kind.name == name);
        let mut names = self.names.iter().filter(|it| *it != "assert" && !it.starts_with("x-"));
        names.find(|name| !is_known(name)).map(|name| clipped(name))
    }

    /// The trace of each correct node, over all its incarnations.
    pub fn correct(&self) -> impl Iterator<Item = &[Event]> {
        let correct = self.events.iter().filter(|it| !self.setting.byzantine.contains(it.0));
        correct.map(|(_, events)| events.as_slice())
    }

    /// The correct nodes' events of this type.
    pub fn of_correct<'a>(&'a self, event: &'a str) -> impl Iterator<Item = &'a Event> {
        self.correct().flatten().filter(move |it| it.name() == event)
    }

    /// All events of this type, including those of Byzantine nodes.
    pub fn of_all<'a>(&'a self, event: &'a str) -> impl Iterator<Item = &'a Event> {
        self.events.values().flatten().filter(move |it| it.name() == event)
    }

    /// The id under which a node signs: its own, or for a twin that of its original.
    pub fn identity<'a>(&'a self, node: &'a NodeId) -> &'a NodeId {
        self.setting.twins.get(node).unwrap_or(node)
    }

    /// The members of the cluster: all nodes but twins.
    pub fn members(&self) -> impl Iterator<Item = &NodeId> {
        self.setting.nodes.iter().filter(|node| !self.setting.twins.contains_key(node))
    }

    /// The family's quorum size for this cluster.
    pub fn quorum(&self) -> usize {
        (self.family.quorum)(self.members().count() as u64) as usize
    }

    /// The distinct members that an event lists in `field`. A twin counts as its original.
    ///
    /// # Errors
    /// The field is not a list of this cluster's nodes.
    pub fn signers(&self, event: &Event, field: &str) -> Result<BTreeSet<NodeId>, Malformed> {
        let member = |node: &NodeId| match self.setting.nodes.contains(node) {
            true => Ok(self.identity(node).clone()),
            false => Err(event.malformed(&format!("`{field}` names no node: {:?}", node.as_str()))),
        };
        event.nodes(field)?.iter().map(member).collect()
    }

    pub(super) fn witness(&self, event: &Event) -> Witness {
        let head = &event.head;
        let what = self.family.narrate(event);
        Witness { node: head.node.clone(), incarnation: head.inc, seq: head.seq, term: None, what }
    }

    /// The events around a violation, node by node: the events that prove it, and others with the
    /// same slot (or the same term, if the violation has no slot).
    pub fn story(&self, outcome: &Outcome) -> Vec<Witness> {
        let Outcome::Violation { events: witnesses, focus, .. } = outcome else {
            return Vec::new();
        };
        let is_near = |event: &&Event| match focus.idx {
            Some(slot) => event.get("slot").is_some_and(|it| it == slot),
            None => Some(event.head.term) == focus.term,
        };
        let share = STORY_MAX.div_ceil(self.events.len().max(1));
        let near = self.events.values().flat_map(|it| it.iter().filter(is_near).take(share));
        let story = near.map(|event| self.witness(event)).chain(witnesses.iter().cloned());
        story.collect::<BTreeSet<_>>().into_iter().collect()
    }
}
