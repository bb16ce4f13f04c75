//! Counts the quorum of a leader without `granted_by`, from the events of its voters.
//!
//! A node that traces events did not vote if its complete trace has no such vote. State lines may
//! skip a vote, so there the node must have printed another vote, or an entry of the term without
//! any vote. If neither the quorum nor its absence is proven, the outcome is unknown.

use std::collections::BTreeMap;

use protocol::NodeId;

use super::{Election, ElectionSafety, RIVALS_MAX};
use crate::invariants::input::gaps::Gaps;
use crate::invariants::input::stream::Streams;
use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::violation::Violation;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::state::cluster::Cluster;
use crate::invariants::state::configuration::describe_set;
use crate::invariants::table::Rule;

#[derive(Debug, Default)]
pub(super) struct Tally {
    /// By term and candidate, the nodes that persisted a vote for it.
    persisted: BTreeMap<(u64, NodeIndex), u64>,
    /// By term, the nodes that printed an entry of that term before any vote in it.
    followers: BTreeMap<u64, u64>,
    /// Whether the quorum of some election was checked.
    pub has_counted: bool,
}

impl Tally {
    pub fn persisted(&mut self, place: Place, term: u64, vote: &NodeId, cluster: &Cluster) {
        if let Some(candidate) = cluster.names.find(vote)
            && self.persisted.len() < RECORDS_MAX
        {
            *self.persisted.entry((term, candidate)).or_default() |= 1 << place.node();
        }
    }

    pub fn followed(&mut self, place: Place, term: u64, cluster: &Cluster) {
        if cluster.input.skips_states() && self.followers.len() < RECORDS_MAX {
            *self.followers.entry(term).or_default() |= 1 << place.node();
        }
    }
}

impl ElectionSafety {
    /// Adds the leaders that provably lack a quorum to `without_quorum`.
    pub(super) fn count_votes(&mut self, cluster: &Cluster, streams: &Streams, gaps: &mut Gaps) {
        // A wrapper may see only a node's votes for itself, unless it also sees the stored vote.
        let Cluster { names, supply, .. } = cluster;
        let mut votes = self.votes.iter();
        let sees_all = votes.any(|(key, to)| to.keys().any(|it| it != names.name(key.1)))
            || !self.tally.persisted.is_empty()
            || cluster.input.shows_only_stored_votes();
        let can_refute = sees_all
            && supply.has_in_order("vote")
            && !self.votes.is_empty()
            && !self.is_full
            && !supply.is_excerpt;

        let elections =
            self.leaders.iter().flat_map(|(term, all)| all.values().map(|it| (*term, it)));
        for (term, election) in elections.filter(|it| it.1.granted_by.is_empty()) {
            let &Election { place, in_force: Some(configuration), .. } = election else { continue };
            let followers =
                self.tally.followers.get(&term).map_or(0, |it| it & !(1 << place.node()));
            let (leader, granted) =
                (names.name(place.node()), self.voters_of(place, term, cluster) & !followers);
            self.tally.has_counted |= can_refute || configuration.is_quorum(1 << place.node());
            if cluster.can_elect(configuration, granted) || !can_refute {
                continue;
            }

            let may_have_voted = |&voter: &NodeIndex| match cluster.input.skips_states() {
                true => {
                    // It printed neither, or its vote only after an entry.
                    (followers >> voter & 1 == 1) == self.votes.contains_key(&(term, voter))
                        || supply.gap.is_some()
                        || cluster.has_several_leaders
                        || cluster.replaced.contains_key(&voter)
                }
                false => {
                    // Only the leader's own events would show that a vote for it has the wrong term.
                    let mut votes = self.votes.iter().filter(|(key, _)| key.1 == voter);
                    !streams.is_complete(voter)
                        || !streams.is_complete(place.node())
                            && votes.any(|(_, to)| to.contains_key(leader))
                        || self.may_be_mistraced(voter, term, leader, names, gaps)
                }
            };
            let possible =
                (0..names.len()).filter(may_have_voted).fold(granted, |set, it| set | 1 << it);

            let why = format!(
                "{leader} leads term {term} by the votes of {}, which is not a quorum of {}",
                describe_set(granted, names),
                configuration.describe(names)
            );
            if cluster.can_elect(configuration, possible) {
                let silent = describe_set(possible & !granted, names).replace(" and ", " or ");
                gaps.add(format!("{why}: a violation, unless {silent} voted without recording it"));
            } else {
                let what = format!("leads term {term}");
                let events = vec![Witness::new(names, place, Some(term), what)];
                let focus = Focus::term(term);
                self.without_quorum
                    .offer(Rule::NoQuorum, term, place, || Violation::new(why, events, focus));
            }
        }
    }

    /// The nodes that report a vote for this leader, and the leader itself.
    fn voters_of(&self, leader: Place, term: u64, cluster: &Cluster) -> u64 {
        let name = cluster.names.name(leader.node());
        let persisted = self.tally.persisted.get(&(term, leader.node())).copied().unwrap_or(0);
        let votes = self.votes.range((term, 0)..=(term, NodeIndex::MAX));
        let votes = votes.filter(|(_, to)| to.contains_key(name) || to.len() >= RIVALS_MAX);
        votes.fold(persisted | 1 << leader.node(), |set, (key, _)| set | 1 << key.1)
    }
}
