//! A candidate's term is durable before it asks for votes. The breach shows if it gets a vote, and
//! then restarts without that term.
//!
//! Allowed: if a node campaigns twice in one term, the votes may belong to the later campaign.
//!
//! Cost: one record for each such restart.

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
pub(crate) struct EarlyRequests(Vec<LostCampaign>);

/// A campaign that ended in a crash before its term was durable.
#[derive(Debug)]
struct LostCampaign {
    term: u64,
    place: Place,
    restart: Place,
    durable_term: u64,
}

impl Monitor for EarlyRequests {
    const INVARIANT: Invariant = Invariant::DurableBeforeSent;

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        if !matches!(event.kind, TraceKind::Start(_)) || cluster.input.vouches_for_storage() {
            return;
        }

        // A gap or a new disk makes the durable term unknown.
        let Some(state) = cluster.nodes.get(node) else { return };
        let Some(((term, place), hard)) = state.campaign.zip(state.hard.as_ref()) else { return };
        let durable_term = hard.term.max(event.head.term);
        if durable_term < term && self.0.len() < RECORDS_MAX {
            self.0.push(LostCampaign { term, place, restart: traced.place(), durable_term });
        }
    }

    fn finish(&mut self, AllTraces { cluster, gaps, .. }: AllTraces<'_>) -> Judgement {
        let mut violations = Violations::default();
        let steps = self.0.iter().filter_map(|it| judge(it, cluster));
        steps.for_each(|it| it.report(&mut violations, cluster));
        Judgement::of_steps(&violations, gaps)
    }
}

fn judge(campaign: &LostCampaign, cluster: &Cluster) -> Option<WrongStep> {
    let &LostCampaign { term, place, restart, durable_term } = campaign;
    let (campaigns, candidacy) = (&cluster.campaigns, (term, place.node()));
    let is_last =
        campaigns.candidacies.get(&candidacy) == Some(&place.incarnation) && !campaigns.is_full;
    let vote = *campaigns.votes.get(&candidacy).filter(|_| is_last)?;

    let (name, voter) = (cluster.names.name(place.node()), cluster.names.name(vote.node()));
    Some(WrongStep {
        rule: Rule::EarlyVoteRequest,
        why: format!(
            "{name} got the vote of {voter} in term {term}, but restarts in term {durable_term}. A candidate must \
             persist its term before it asks for votes: otherwise it can campaign in that term again with \
             another log, and count the old replies"
        ),
        step: (place, term, "campaigns".to_owned()),
        proof: vec![
            (vote, term, format!("grants its vote to {name}")),
            (restart, durable_term, format!("restarts without term {term}")),
        ],
        focus: Focus::term(term),
    })
}
