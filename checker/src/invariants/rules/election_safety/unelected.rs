//! A node creates entries only in a term that it has won.
//!
//! Allowed: a leader may trace its first entry before its election.
//!
//! Cost: O(log n) per event, and one record for each term and node.

use std::collections::BTreeMap;

use protocol::trace::TraceKind;

use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::outcome::finding::Focus;
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::Violations;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, Traced};
use crate::invariants::rules::wrong_step::WrongStep;
use crate::invariants::table::{Invariant, Rule};

#[derive(Debug, Default)]
pub(crate) struct UnelectedLeaders {
    /// The term of each node whose last `step` made it a leader.
    leading: BTreeMap<NodeIndex, u64>,
    /// By term and node, the first entry that it created while it still led an earlier term.
    usurped: BTreeMap<(u64, NodeIndex), Usurped>,
}

#[derive(Debug)]
struct Usurped {
    place: Place,
    idx: u64,
    won_term: u64,
}

impl Monitor for UnelectedLeaders {
    const INVARIANT: Invariant = Invariant::ElectionSafety;

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        if !cluster.input.shows_requests() || cluster.has_several_leaders {
            return;
        }

        let (term, place) = (event.head.term, traced.place());
        match &event.kind {
            TraceKind::Step(step) if step.role == "leader" => {
                self.leading.insert(node, term);
                self.usurped.remove(&(term, node));
            }
            TraceKind::Step(_) | TraceKind::Start(_) => _ = self.leading.remove(&node),
            TraceKind::Append(append) if append.src == event.head.node => {
                if let Some(&won_term) = self.leading.get(&node).filter(|won| **won < term)
                    && let Some(entry) = append.ents.iter().find(|it| it.1 == term)
                    && self.usurped.len() < RECORDS_MAX
                {
                    let usurped = Usurped { place, idx: entry.0, won_term };
                    self.usurped.entry((term, node)).or_insert(usurped);
                }
            }
            _ => {}
        }
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Judgement {
        let mut violations = Violations::default();
        let steps = self.usurped.iter().filter_map(|(&(term, _), it)| judge(term, it, all));
        steps.for_each(|it| it.report(&mut violations, all.cluster));
        Judgement::of_steps(&violations, all.gaps)
    }
}

fn judge(term: u64, usurped: &Usurped, all: AllTraces<'_>) -> Option<WrongStep> {
    let (&Usurped { place, idx, won_term }, cluster) = (usurped, all.cluster);
    let node = place.node();

    // If the winner of the term holds the entry, the event only has the wrong `src`.
    let winner = cluster.leaders_of(term);
    let mut entries = cluster.table.at(idx).filter(|(_, it)| it.term == term);
    let is_own = entries.any(|(_, it)| it.holders & 1 << node != 0 && it.holders & winner == 0);
    if !is_own || !all.streams.is_complete(node) {
        return None;
    }

    let why = format!(
        "{} won term {won_term}, but creates an entry of term {term} without an election. A leader must step down \
         when it sees a later term: the winner of that term can write another entry at index {idx}",
        cluster.names.name(node)
    );
    Some(WrongStep {
        rule: Rule::UnelectedLeader,
        why,
        step: (place, term, format!("appends index {idx} as a leader")),
        proof: Vec::new(),
        focus: Focus::idx(idx).and_term(term),
    })
}
