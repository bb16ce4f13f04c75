//! Orders the violations of different rules without clocks.
//!
//! The highest term that a node has reached is a logical clock (section 5.1 of the Raft paper).
//! Within a term, only the events of one node are ordered.

use super::RECORDS_MAX;
use super::finding::Witness;
use super::place::{Names, Place};
use super::violation::Violation;

/// By node, the events that raised its highest term, with that term.
#[derive(Debug, Default)]
pub(super) struct Chronology(Vec<Vec<(Place, u64)>>);

impl Chronology {
    pub fn push(&mut self, place: Place, term: u64) {
        if self.0.len() <= place.node() {
            self.0.resize_with(place.node() + 1, Vec::new);
        }
        let raises = &mut self.0[place.node()];
        if raises.last().is_none_or(|(_, highest)| *highest < term) && raises.len() < RECORDS_MAX {
            raises.push((place, term));
        }
    }

    /// Sorts by the moment at which the evidence was complete.
    pub fn sort(&self, violations: &mut [Violation], names: &Names) {
        violations.sort_by_key(|it| it.events.iter().map(|it| self.term_at(it, names)).max());

        for next in 1..violations.len() {
            let violation = &violations[next];
            let is_later = |other| is_within(violation, other) && !is_within(other, violation);
            if let Some(later) = violations[..next].iter().position(is_later) {
                violations[later..=next].rotate_right(1);
            }
        }
    }

    fn term_at(&self, event: &Witness, names: &Names) -> Option<u64> {
        let raises = self.0.get(names.find(&event.node)?)?;
        let position = (event.incarnation, event.seq);
        let count = raises.partition_point(|(at, _)| (at.incarnation, at.seq) <= position);
        raises[..count].last().map(|(_, term)| *term)
    }
}

/// Whether the traces up to the witnesses of `other` contain all witnesses of `violation`.
fn is_within(violation: &Violation, other: &Violation) -> bool {
    violation.events.iter().all(|event| {
        let mut of_node = other.events.iter().filter(|it| it.node == event.node);
        of_node.any(|it| (event.incarnation, event.seq) <= (it.incarnation, it.seq))
    })
}
