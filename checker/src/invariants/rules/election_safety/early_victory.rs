//! A candidate does not win before its term is durable.
//!
//! Allowed: a sole voter needs no other vote, and so may lead before its term is durable. If a
//! leader has counted its own vote, its `hard` event may only be late.
//!
//! Cost: one record for each such victory.

use protocol::trace::TraceKind;

use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::outcome::finding::Focus;
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::Violations;
use crate::invariants::place::Place;
use crate::invariants::rules::monitor::{AllTraces, Monitor, Traced};
use crate::invariants::rules::wrong_step::WrongStep;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::table::{Invariant, Rule};

#[derive(Debug, Default)]
pub(crate) struct EarlyVictory {
    victories: Vec<Victory>,
    /// Whether some leader is in its own `granted_by`, so that its absence means something.
    lists_own_votes: bool,
}

/// A victory without the candidate's own vote, in a term that was not durable.
#[derive(Debug)]
struct Victory {
    term: u64,
    campaign: Place,
    place: Place,
    durable_term: u64,
}

impl Monitor for EarlyVictory {
    const INVARIANT: Invariant = Invariant::ElectionSafety;

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        let TraceKind::Leader(leader) = &event.kind else { return };
        if leader.granted_by.is_empty() || cluster.input.vouches_for_storage() {
            return;
        }
        let has_own_vote = cluster.set(&leader.granted_by) & 1 << node != 0;
        self.lists_own_votes |= has_own_vote;

        // A gap or a new disk makes the durable term unknown.
        if let Some(state) = cluster.nodes.get(node).filter(|_| !has_own_vote)
            && let Some(((term, campaign), hard)) = state.campaign.zip(state.hard.as_ref())
            && hard.term < term
            && self.victories.len() < RECORDS_MAX
        {
            self.victories.push(Victory {
                term,
                campaign,
                place: traced.place(),
                durable_term: hard.term,
            });
        }
    }

    fn finish(&mut self, AllTraces { cluster, gaps, .. }: AllTraces<'_>) -> Judgement {
        let mut violations = Violations::default();
        let steps = self
            .victories
            .iter()
            .filter(|_| self.lists_own_votes)
            .filter_map(|it| judge(it, cluster));
        steps.for_each(|it| it.report(&mut violations, cluster));
        Judgement::of_steps(&violations, gaps)
    }
}

fn judge(victory: &Victory, cluster: &Cluster) -> Option<WrongStep> {
    let (&Victory { term, campaign, place, durable_term }, node) = (victory, victory.place.node());
    // Without `hard` events, only a restart shows the durable term.
    let vote =
        *cluster.campaigns.votes.get(&(term, node)).filter(|_| cluster.emitted_by(node).hard)?;

    let name = cluster.names.name(node);
    Some(WrongStep {
        rule: Rule::OwnVoteVolatile,
        why: format!(
            "{name} wins term {term} while its durable term is {durable_term}. A candidate must persist its \
             term first: after a crash it can win the same term again, and write other entries in it"
        ),
        step: (place, term, "leads".to_owned()),
        proof: vec![
            (campaign, term, "campaigns".to_owned()),
            (vote, term, format!("grants its vote to {name}")),
        ],
        focus: Focus::term(term),
    })
}
