//! A candidate's configuration overlaps the latest one in its log.
//!
//! Allowed: changes that only concern learners, or that cancel out, leave the quorums overlapping.
//! An input that skips states may show a campaign with the configuration of another moment.
//!
//! Cost: one record for each campaign that is two changes behind.

use std::collections::BTreeMap;

use protocol::trace::TraceKind;

use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::outcome::finding::Focus;
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::Violations;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, Traced};
use crate::invariants::rules::wrong_step::WrongStep;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::state::configuration::{ConfigId, Configuration};
use crate::invariants::table::{Invariant, Rule};

#[derive(Debug, Default)]
pub(crate) struct OutdatedCampaigns {
    /// The index up to which each node's configuration reflects its log.
    configured_to: BTreeMap<NodeIndex, u64>,
    /// By term and node.
    campaigns: BTreeMap<(u64, NodeIndex), Vec<OutdatedCampaign>>,
}

/// A campaign whose log has at least two changes beyond the configuration in use.
#[derive(Debug)]
struct OutdatedCampaign {
    term: u64,
    place: Place,
    used: Configuration,
    latest: ConfigId,
    /// Whether the node restarted with a stored commit index that lacks both changes.
    has_lost_commit: bool,
    /// The votes with which it won.
    won_by: Option<u64>,
}

impl Monitor for OutdatedCampaigns {
    const INVARIANT: Invariant = Invariant::MembershipSafety;

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        if cluster.has_several_leaders || cluster.input.skips_states() {
            return;
        }

        let term = event.head.term;
        match &event.kind {
            TraceKind::Start(start) => _ = self.configured_to.insert(node, start.snap_idx),
            TraceKind::Cfg(cfg) => _ = self.configured_to.insert(node, cfg.idx),
            TraceKind::Step(step)
                if step.role == "candidate" && self.campaigns.len() < RECORDS_MAX =>
            {
                if let Some(campaign) = self.outdated_campaign(term, traced.place(), cluster) {
                    self.campaigns.entry((term, node)).or_default().push(campaign);
                }
            }
            TraceKind::Leader(leader) if !leader.granted_by.is_empty() => {
                let votes = cluster.set(&leader.granted_by) | 1 << node;
                let campaigns = self.campaigns.get_mut(&(term, node)).into_iter().flatten();
                campaigns.for_each(|it| it.won_by = Some(votes));
            }
            _ => {}
        }
    }

    fn finish(&mut self, AllTraces { cluster, gaps, .. }: AllTraces<'_>) -> Judgement {
        let mut violations = Violations::default();
        let steps = self.campaigns.values().flatten().filter_map(|it| judge(it, cluster));
        steps.for_each(|it| it.report(&mut violations, cluster));
        Judgement::of_steps(&violations, gaps)
    }
}

impl OutdatedCampaigns {
    fn outdated_campaign(
        &self,
        term: u64,
        place: Place,
        cluster: &Cluster,
    ) -> Option<OutdatedCampaign> {
        let node = place.node();
        let (state, log) = (cluster.nodes.get(node)?, cluster.log(node)?);
        let configured_to = *self.configured_to.get(&node)?;
        let from = configured_to.max(state.snapshot).max(state.bootstrapped_to);

        let changes = log.changes(from, log.last(), &cluster.table, &cluster.configs);
        let [latest, previous, ..] = changes[..] else { return None };
        let used = state.active_config?;
        let stores_commit = state.start_commit > state.snapshot;
        let has_lost_commit = stores_commit && state.commit < cluster.configs.get(previous).idx;
        Some(OutdatedCampaign { term, place, used, latest, has_lost_commit, won_by: None })
    }
}

fn judge(campaign: &OutdatedCampaign, cluster: &Cluster) -> Option<WrongStep> {
    let &OutdatedCampaign { term, place, used, latest, has_lost_commit, won_by } = campaign;
    let (change, new) = (cluster.configs.get(latest), cluster.configs.in_force(latest)?);
    used.disjoint_quorums(&new).filter(|_| cluster.is_led(change.term))?;

    // A node that uses a change at once may still trace it only when it applies the entry. It would
    // need a quorum of that change, and has no reason to store its commit index.
    if !has_lost_commit && won_by.is_none_or(|votes| new.is_quorum(votes)) {
        return None;
    }

    let names = &cluster.names;
    let why = format!(
        "{} campaigns among {}, although its log has two later changes, up to {} at index {}. A candidate may be \
         only one change behind its log: these quorums need not overlap, so it can win without committed entries",
        names.name(place.node()),
        used.describe(names),
        new.describe(names),
        change.idx
    );
    Some(WrongStep {
        rule: Rule::OutdatedCampaign,
        why,
        step: (place, term, format!("campaigns among {}", used.describe(names))),
        proof: Vec::new(),
        focus: Focus::idx(change.idx).and_term(term),
    })
}
