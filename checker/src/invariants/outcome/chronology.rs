//! Orders the violations of different rules without clocks.
//!
//! The highest term that a node has reached is a logical clock (section 5.1 of the Raft paper).
//! Within a term, only the events of one node are ordered.

use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::outcome::finding::Witness;
use crate::invariants::outcome::violation::Violation;
use crate::invariants::place::{Names, Place};

/// By node, the events that raised its highest term, with that term.
#[derive(Debug, Default)]
pub(crate) struct Chronology(Vec<Vec<(Place, u64)>>);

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

    /// Sorts by the wrong steps. Within a term, a wrong step precedes the damage.
    pub fn sort(&self, violations: &mut [Violation], names: &Names) {
        let term = |it: &Violation| it.step_events().iter().map(|it| self.term_at(it, names)).max();
        violations.sort_by_key(|it| (term(it), it.is_damage()));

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

/// Whether the traces up to the wrong step of `other` contain that of `violation`.
fn is_within(violation: &Violation, other: &Violation) -> bool {
    violation.step_events().iter().all(|event| {
        let mut of_node = other.step_events().iter().filter(|it| it.node == event.node);
        of_node.any(|it| (event.incarnation, event.seq) <= (it.incarnation, it.seq))
    })
}
