//! A restart does not move the last vote to a later term, in which its candidate never campaigned.
//!
//! Cost: one record for each such restart.

use std::collections::BTreeMap;

use protocol::trace::{HardState, Start, TraceKind};

use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::outcome::finding::Focus;
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::Violations;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, Traced};
use crate::invariants::rules::wrong_step::WrongStep;
use crate::invariants::state::campaigns::Candidacy;
use crate::invariants::table::{Invariant, Rule};

#[derive(Debug, Default)]
pub(crate) struct TornVotes {
    /// Each node's last durable vote.
    stored: BTreeMap<NodeIndex, Candidacy>,
    /// The restarts that found a vote for another node in a later term than it was cast in.
    moved: Vec<(Place, Candidacy)>,
}

impl Monitor for TornVotes {
    const INVARIANT: Invariant = Invariant::ElectionSafety;

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        let (TraceKind::HardState(HardState { vote: Some(vote) })
        | TraceKind::Start(Start { vote: Some(vote), .. })) = &event.kind
        else {
            return;
        };
        let Some(candidate) = cluster.names.find(vote).filter(|_| !cluster.has_several_leaders)
        else {
            return;
        };

        let term = event.head.term;
        let previous = self.stored.insert(node, (term, candidate));
        let is_moved = previous.is_some_and(|(before, same)| before < term && same == candidate);
        let is_recovered = matches!(event.kind, TraceKind::Start(_)) && candidate != node;
        // A gap or a new disk may hide the event of this vote.
        let is_known = cluster.nodes.get(node).is_some_and(|it| it.hard.is_some());
        if is_moved && is_recovered && is_known && self.moved.len() < RECORDS_MAX {
            self.moved.push((traced.place(), (term, candidate)));
        }
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Judgement {
        let mut violations = Violations::default();
        let steps =
            self.moved.iter().filter_map(|&(place, candidacy)| judge(place, candidacy, all));
        steps.for_each(|it| it.report(&mut violations, all.cluster));
        Judgement::of_steps(&violations, all.gaps)
    }
}

fn judge(place: Place, candidacy: Candidacy, all: AllTraces<'_>) -> Option<WrongStep> {
    let ((term, candidate), cluster, campaigns) = (candidacy, all.cluster, &all.cluster.campaigns);
    // A candidate shows its campaign before it asks for votes, if it shows campaigns at all.
    let shows_campaigns = cluster.emitted_by(candidate).hard && cluster.supply.has("vote");
    let is_known = shows_campaigns && all.streams.is_complete(candidate) && !campaigns.is_full;
    let is_skipped = cluster.input.skips_states() && !campaigns.shown.contains(&candidacy);
    // A node that votes for it has heard of a campaign.
    let has_campaigned =
        campaigns.candidacies.contains_key(&candidacy) || campaigns.votes.contains_key(&candidacy);
    if has_campaigned || is_skipped || !is_known {
        return None;
    }

    let (name, other) = (cluster.names.name(place.node()), cluster.names.name(candidate));
    Some(WrongStep {
        rule: Rule::VoteWithoutCandidate,
        why: format!(
            "{name} restarts with a vote for {other} in term {term}, in which {other} never campaigned. The term and \
             the vote must be stored together: if a stored vote is granted again without a comparison of logs, {other} \
             can win without committed entries"
        ),
        step: (place, term, format!("restarts with a vote for {other}")),
        proof: Vec::new(),
        focus: Focus::term(term),
    })
}
