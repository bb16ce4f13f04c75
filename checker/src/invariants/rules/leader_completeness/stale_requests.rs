//! A follower takes no entries from a request of an earlier term than that of its last vote.
//!
//! This needs `request_term`. Entries that the log already has change nothing, and do not count.
//!
//! Cost: constant memory per node.

use std::collections::BTreeMap;

use protocol::trace::{Entry, TraceKind};

use crate::invariants::outcome::finding::Focus;
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::Violations;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, Traced};
use crate::invariants::rules::wrong_step::WrongStep;
use crate::invariants::table::{Clause, Invariant, Rule};

#[derive(Debug, Default)]
pub(crate) struct StaleRequests {
    /// The last vote that each incarnation granted, and its term.
    votes: BTreeMap<NodeIndex, (Place, u64)>,
    /// Whether any follower's `append` had a `request_term`. `None` before the first one.
    has_terms: Option<bool>,
    violations: Violations,
}

impl Monitor for StaleRequests {
    const INVARIANT: Invariant = Invariant::LeaderCompleteness;

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        if !cluster.input.shows_requests() || cluster.has_several_leaders {
            return;
        }

        if let TraceKind::Append(append) = &event.kind
            && append.src != event.head.node
        {
            *self.has_terms.get_or_insert_default() |= append.request_term.is_some();
        }

        let (term, place) = (event.head.term, traced.place());
        match &event.kind {
            TraceKind::Start(_) => _ = self.votes.remove(&node),
            TraceKind::Vote(vote) if vote.granted && !vote.pre => {
                _ = self.votes.insert(node, (place, term))
            }
            TraceKind::Append(append)
                if let Some(request_term) = append.request_term
                    && let Some(&(vote, vote_term)) = self.votes.get(&node)
                    && request_term < vote_term
                    && let Some(log) = cluster.log(node)
                    && let Some(&Entry(idx, entry_term, ..)) = append.ents.last()
                    && idx > log.base().idx
                    && cluster.term_at(log, idx) != Some(entry_term) =>
            {
                let step = WrongStep {
                    rule: Rule::StaleRequest,
                    why: format!(
                        "{} takes entries from a request of term {request_term}, after it has voted in term \
                         {vote_term}. A request of an earlier term must be rejected: its sender can commit entries \
                         that the new leader lacks, or overwrite committed ones",
                        event.head.node
                    ),
                    step: (
                        place,
                        term,
                        format!("appends index {idx} for the leader of term {request_term}"),
                    ),
                    proof: vec![(vote, vote_term, "grants its vote".to_owned())],
                    focus: Focus::idx(idx).and_term(entry_term),
                };
                step.report(&mut self.violations, cluster);
            }
            _ => {}
        }
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Judgement {
        Judgement::of_steps(&self.violations, all.gaps)
    }

    fn unchecked(&self) -> Vec<Clause> {
        Vec::from_iter((self.has_terms == Some(false)).then_some(Clause::CurrentRequests))
    }
}
