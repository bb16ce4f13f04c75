//! The guards of `Timeout`, `RequestVote`, `BecomeLeader` and `Restart` that concern a campaign.
//!
//! 1. A candidate's term is durable before it asks for votes. The breach shows if it gets a vote,
//!    and then wins or restarts without that term.
//! 2. A restart does not move the last vote to a later term, in which its candidate never campaigned.
//! 3. A candidate's configuration overlaps the latest one in its log.
//!
//! Allowed: a sole voter needs no other vote, and so may lead before its term is durable. If a node
//! campaigns twice in one term, the votes may belong to the later campaign. State lines show only
//! durable terms and the configuration in use, so only rule 2 applies to them.
//!
//! Cost: one record for each campaign, vote and restart.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use protocol::trace::{HardState, Start, TraceKind};

use super::{Found, WrongStep};
use crate::invariants::RECORDS_MAX;
use crate::invariants::anomaly;
use crate::invariants::cluster::Cluster;
use crate::invariants::configuration::{ConfigId, Configuration};
use crate::invariants::finding::{Focus, Invariant};
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rule::{AllTraces, Traced};

/// A term and its candidate.
type Candidacy = (u64, NodeIndex);

#[derive(Debug, Default)]
pub(super) struct Campaigns {
    /// The last incarnation that showed each candidacy.
    candidacies: BTreeMap<Candidacy, u32>,
    /// The first vote that another node granted to each.
    votes: BTreeMap<Candidacy, Place>,
    /// The terms that each node's state lines show.
    printed: BTreeSet<Candidacy>,
    nodes: BTreeMap<NodeIndex, Incarnation>,
    /// Each node's last durable vote.
    stored_votes: BTreeMap<NodeIndex, Candidacy>,
    volatile: Vec<VolatileCampaign>,
    recovered: Vec<RecoveredVote>,
    outdated: Vec<OutdatedCampaign>,
    /// Whether some leader is in its own `granted_by`, so that its absence means something.
    lists_own_votes: bool,
    is_full: bool,
}

#[derive(Debug, Default)]
struct Incarnation {
    /// The term and event of its latest campaign.
    campaign: Option<(u64, Place)>,
    /// The index up to which its configuration reflects its log.
    configured_to: u64,
}

/// A campaign that ended in a victory or a crash before its term was durable.
#[derive(Debug)]
struct VolatileCampaign {
    term: u64,
    began: Place,
    /// The `leader` or `start` event, and the durable term at that event.
    ended: Place,
    durable_term: u64,
}

/// A vote for another node that a restart found in a later term than the one that it was cast in.
#[derive(Debug)]
struct RecoveredVote {
    candidacy: Candidacy,
    place: Place,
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

impl Campaigns {
    pub fn push(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        let (term, place) = (event.head.term, Place::new(node, &event.head));
        let pending = self.volatile.len() + self.recovered.len() + self.outdated.len();
        let terms = self.candidacies.len() + self.votes.len() + self.printed.len();
        self.is_full |= terms + pending >= RECORDS_MAX;
        if self.is_full || cluster.has_several_leaders {
            return;
        }

        if cluster.supply.from_states {
            self.printed.insert((term, node));
        }
        if shows_candidacy(&event.kind, &event.head.node) {
            self.candidacies.insert((term, node), place.incarnation);
        }
        match &event.kind {
            TraceKind::Start(start) => {
                self.note_volatile(place, term, cluster);
                // A gap or a new disk may hide the event of this vote.
                let is_known = cluster.nodes.get(node).is_some_and(|it| it.hard.is_some());
                let repeated = self.note_stored(start.vote.as_ref(), traced);
                if let Some(candidacy) = repeated.filter(|(_, to)| is_known && *to != node) {
                    self.recovered.push(RecoveredVote { candidacy, place });
                }

                let configured_to = start.snap_idx;
                self.nodes.insert(node, Incarnation { campaign: None, configured_to });
            }
            TraceKind::HardState(hard) => _ = self.note_stored(hard.vote.as_ref(), traced),
            TraceKind::Step(step) if step.role == "candidate" => {
                self.nodes.entry(node).or_default().campaign = Some((term, place));
                self.outdated.extend(self.outdated_campaign(term, place, cluster));
            }
            TraceKind::Leader(leader) if !leader.granted_by.is_empty() => {
                let (votes, own) = (cluster.set(&leader.granted_by), 1 << node);
                let is_this =
                    |it: &&mut OutdatedCampaign| (it.term, it.place.node()) == (term, node);
                self.outdated
                    .iter_mut()
                    .filter(is_this)
                    .for_each(|it| it.won_by = Some(votes | own));

                // If it has counted its own vote, its `hard` event may only be late.
                self.lists_own_votes |= votes & own != 0;
                if votes & own == 0 {
                    self.note_volatile(place, 0, cluster);
                }
            }
            TraceKind::Vote(vote) if vote.granted && !vote.pre => {
                if let Some(candidate) = cluster.names.find(&vote.cand).filter(|it| *it != node) {
                    let first = self.votes.entry((term, candidate)).or_insert(place);
                    *first = place.min(*first);
                }
            }
            TraceKind::Cfg(cfg) => self.nodes.entry(node).or_default().configured_to = cfg.idx,
            _ => {}
        }
    }

    /// Notes a campaign that ends here, unless its term was durable or has been `recovered`.
    fn note_volatile(&mut self, ended: Place, recovered: u64, cluster: &Cluster) {
        let node = ended.node();
        let Some((term, began)) = self.nodes.get(&node).and_then(|it| it.campaign) else { return };
        // A gap or a new disk makes the durable term unknown.
        let Some(hard) = cluster.nodes.get(node).and_then(|it| it.hard.as_ref()) else { return };

        let durable_term = hard.term.max(recovered);
        if durable_term < term && !cluster.supply.from_states {
            self.volatile.push(VolatileCampaign { term, began, ended, durable_term });
        }
    }

    /// Records a durable vote. Returns it if it repeats the node's vote of an earlier term.
    fn note_stored(&mut self, vote: Option<&NodeId>, traced: Traced<'_>) -> Option<Candidacy> {
        let Traced { node, event, cluster } = traced;
        let (term, candidate) = (event.head.term, cluster.names.find(vote?)?);
        let (last_term, last_candidate) = self.stored_votes.insert(node, (term, candidate))?;
        (last_term < term && last_candidate == candidate).then_some((term, candidate))
    }

    fn outdated_campaign(
        &self,
        term: u64,
        place: Place,
        cluster: &Cluster,
    ) -> Option<OutdatedCampaign> {
        let node = place.node();
        let (state, log) = (cluster.nodes.get(node)?, cluster.log(node)?);
        let configured_to = self.nodes.get(&node)?.configured_to;
        let from = configured_to.max(state.snapshot).max(state.bootstrapped_to);

        let changes = log.changes(from, log.last(), &cluster.table, &cluster.configs);
        let [latest, previous, ..] = changes[..] else { return None };
        let used = state.active_config.filter(|_| !cluster.supply.from_states)?;
        let stores_commit = state.start_commit > state.snapshot;
        let has_lost_commit = stores_commit && state.commit < cluster.configs.get(previous).idx;
        Some(OutdatedCampaign { term, place, used, latest, has_lost_commit, won_by: None })
    }

    pub fn finish(&self, all: AllTraces<'_>, found: &mut Found) {
        let volatile = self.volatile.iter().filter_map(|it| self.judge_volatile(it, all.cluster));
        let recovered = self.recovered.iter().filter_map(|it| self.judge_recovered(it, all));
        let outdated = self.outdated.iter().filter_map(|it| judge_outdated(it, all.cluster));
        volatile.chain(recovered).chain(outdated).for_each(|it| found.add(it, all.cluster));
    }

    /// Rule 1.
    fn judge_volatile(&self, campaign: &VolatileCampaign, cluster: &Cluster) -> Option<WrongStep> {
        let &VolatileCampaign { term, began, ended, durable_term } = campaign;
        let (node, has_won) = (began.node(), ended.incarnation == began.incarnation);
        let vote = *self.votes.get(&(term, node))?;
        let is_last = self.candidacies.get(&(term, node)) == Some(&began.incarnation);
        // Without `hard` events, only a restart shows the durable term.
        let shows_order = self.lists_own_votes && cluster.emitted_by(node).hard;
        let is_proven = if has_won { shows_order } else { is_last };
        if self.is_full || !is_proven {
            return None;
        }

        let (name, voter) = (cluster.names.name(node), cluster.names.name(vote.node()));
        let (rule, why, end) = if has_won {
            let why = format!(
                "{name} wins term {term} while its durable term is {durable_term}. A candidate must persist its \
                 term first: after a crash it can win the same term again, and write other entries in it"
            );
            let rule = (Invariant::ElectionSafety, anomaly::OWN_VOTE_VOLATILE);
            (rule, why, (ended, term, "leads".to_owned()))
        } else {
            let why = format!(
                "{name} got the vote of {voter} in term {term}, but restarts in term {durable_term}. A candidate must \
                 persist its term before it asks for votes: otherwise it can campaign in that term again with \
                 another log, and count the old replies"
            );
            let rule = (Invariant::DurableBeforeSent, anomaly::EARLY_VOTE_REQUEST);
            (rule, why, (ended, durable_term, format!("restarts without term {term}")))
        };

        let granted = (vote, term, format!("grants its vote to {name}"));
        let events = vec![(began, term, "campaigns".to_owned()), granted, end];
        Some(WrongStep { rule, why, events, focus: Focus::term(term) })
    }

    /// Rule 2.
    fn judge_recovered(&self, vote: &RecoveredVote, all: AllTraces<'_>) -> Option<WrongStep> {
        let (&RecoveredVote { candidacy, place }, cluster) = (vote, all.cluster);
        let (term, candidate) = candidacy;
        // A candidate shows its campaign before it asks for votes, if it shows campaigns at all.
        let shows_campaigns = cluster.emitted_by(candidate).hard && cluster.supply.has("vote");
        let is_known = shows_campaigns && all.streams.is_complete(candidate) && !self.is_full;
        // State lines may skip a term, and so its campaign.
        let is_skipped = cluster.supply.from_states && !self.printed.contains(&candidacy);
        // A node that votes for it has heard of a campaign.
        let has_campaigned =
            self.candidacies.contains_key(&candidacy) || self.votes.contains_key(&candidacy);
        if has_campaigned || is_skipped || !is_known {
            return None;
        }

        let (name, other) = (cluster.names.name(place.node()), cluster.names.name(candidate));
        let why = format!(
            "{name} restarts with a vote for {other} in term {term}, in which {other} never campaigned. The term and \
             the vote must be stored together: if a stored vote is granted again without a comparison of logs, {other} \
             can win without committed entries"
        );
        Some(WrongStep {
            rule: (Invariant::ElectionSafety, anomaly::VOTE_WITHOUT_CANDIDATE),
            why,
            events: vec![(place, term, format!("restarts with a vote for {other}"))],
            focus: Focus::term(term),
        })
    }
}

/// Rule 3. Changes that only concern learners, or that cancel out, leave the quorums overlapping.
fn judge_outdated(campaign: &OutdatedCampaign, cluster: &Cluster) -> Option<WrongStep> {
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
        rule: (Invariant::MembershipSafety, anomaly::OUTDATED_CAMPAIGN),
        why,
        events: vec![(place, term, format!("campaigns among {}", used.describe(names)))],
        focus: Focus::idx(change.idx).and_term(term),
    })
}

/// Whether an event shows that its node has campaigned in the event's term.
fn shows_candidacy(kind: &TraceKind, own: &NodeId) -> bool {
    match kind {
        TraceKind::Step(step) => matches!(step.role.as_str(), "candidate" | "leader"),
        TraceKind::Leader(_) => true,
        TraceKind::Vote(vote) => !vote.pre && vote.cand == *own,
        TraceKind::HardState(HardState { vote }) | TraceKind::Start(Start { vote, .. }) => {
            vote.as_ref() == Some(own)
        }
        _ => false,
    }
}
