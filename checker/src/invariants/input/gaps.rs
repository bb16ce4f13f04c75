//! Gaps and contradictions in the traces, which rule out a valid outcome.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;

use crate::invariants::place::{Names, Place};

/// Maximum number of gaps that are described; the rest are counted.
const GAPS_NAMED_MAX: usize = 10;

/// Maximum number of distrusted events in memory.
const DISTRUSTED_MAX: usize = 1 << 12;

/// A gap that indicates a bug in a system's instrumentation. The text of the gap says so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TracingFault {
    /// An event's fields could not be parsed.
    Unreadable,
    /// An event contradicts others.
    Contradiction,
}

impl TracingFault {
    pub(crate) const PREFIX: &str = "tracing fault: ";
    pub(crate) const UNREADABLE: &str = "cannot be read: ";

    /// Classifies a gap of [`crate::invariants::Outcome::Unknown`]; `None` if it is not a tracing fault.
    pub fn of(gap: &str) -> Option<TracingFault> {
        let is_unreadable = gap.split_once(Self::PREFIX)?.1.contains(Self::UNREADABLE);
        Some(if is_unreadable { Self::Unreadable } else { Self::Contradiction })
    }
}

/// A bounded set of gaps that does not depend on the order of insertion.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gaps {
    /// In reporting order. Tracing faults come first, because the system's author can fix them.
    named: BTreeSet<(Kind, String)>,
    count: u64,
    is_over_limit: bool,
    /// The distrusted events by node, incarnation and sequence number, each with its tracing fault.
    distrusted: BTreeMap<(NodeId, u32, u64), String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// The reason for other gaps.
    Cause,
    /// The traces contradict themselves.
    Fault,
    /// Events are missing, or exceed a memory limit.
    Missing,
}

impl Gaps {
    pub fn add(&mut self, what: String) {
        self.insert(Kind::Missing, what);
    }

    /// Adds a gap that a limit of the checker has caused.
    pub(crate) fn add_limit(&mut self, what: String) {
        self.is_over_limit = true;
        self.add(what);
    }

    pub(crate) fn is_over_limit(&self) -> bool {
        self.is_over_limit
    }

    pub(crate) fn add_cause(&mut self, what: String) {
        self.insert(Kind::Cause, what);
    }

    /// Adds a tracing fault: a contradiction that no system, correct or not, can produce.
    pub fn add_fault(&mut self, what: &str) {
        let fault = (Kind::Fault, format!("{}{what}", TracingFault::PREFIX));
        if !self.named.contains(&fault) {
            self.insert(fault.0, fault.1);
        }
    }

    /// Marks an event that contradicts others. A violation that cites the event as a witness is
    /// reported as unknown.
    pub fn distrust(&mut self, place: Place, names: &Names, fault: String) {
        if self.distrusted.len() < DISTRUSTED_MAX {
            let node = names.name(place.node()).clone();
            self.distrusted.insert((node, place.incarnation, place.seq), fault);
        }
    }

    /// Also distrusts the events that `other` does.
    pub fn extend_distrusted(&mut self, other: &Gaps) {
        self.distrusted.extend(other.distrusted.clone());
    }

    /// Whether an event is distrusted. If so, its tracing fault is added as a gap.
    pub fn is_distrusted(&mut self, node: &NodeId, incarnation: u32, seq: u64) -> bool {
        if self.distrusted.is_empty() {
            return false;
        }
        let fault = self.distrusted.get(&(node.clone(), incarnation, seq)).cloned();
        fault.inspect(|fault| self.add_fault(fault)).is_some()
    }

    fn insert(&mut self, kind: Kind, what: String) {
        self.count += 1;
        self.named.insert((kind, what));
        if self.named.len() > GAPS_NAMED_MAX {
            self.named.pop_last();
        }
    }

    pub fn extend(&mut self, other: &Gaps) {
        for (kind, what) in &other.named {
            self.insert(*kind, what.clone());
        }
        self.count += other.count - other.named.len() as u64;
        self.is_over_limit |= other.is_over_limit;
    }

    /// The number of gaps, including those that are not described.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The descriptions, followed by the number of further gaps; `None` if there are no gaps.
    pub fn describe(self) -> Option<Vec<String>> {
        let more = self.count.saturating_sub(self.named.len() as u64);
        let mut gaps: Vec<String> = self.named.into_iter().map(|(_, what)| what).collect();
        if more > 0 {
            gaps.push(format!("and {more} more"));
        }
        (self.count > 0).then_some(gaps)
    }
}

/// Formats a place as `n1 (incarnation 0, event 7)`.
pub(crate) fn describe_place(place: Place, names: &Names) -> String {
    let Place { incarnation, seq, .. } = place;
    format!("{} (incarnation {incarnation}, event {seq})", names.name(place.node()))
}
