//! Counts the replicas of a leader's commit in the voters' own state lines, without trusting `match`.

use std::collections::BTreeMap;

use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::Place;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::state::configuration::{Configuration, describe_set};
use crate::invariants::table::Rule;

/// The voters as of a leader's commit index, before any change that it has yet to commit.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingChange(Option<Configuration>);

impl PendingChange {
    pub fn of(leader: usize, cluster: &Cluster) -> PendingChange {
        let log = cluster.log(leader).filter(|_| cluster.input.skips_states());
        let committed =
            log.and_then(|it| it.config_at(cluster.nodes[leader].commit, &cluster.table));
        PendingChange(committed.and_then(|it| cluster.configs.in_force(it)))
    }

    /// Whether these replicas commit an entry under the `latest` voters.
    pub(crate) fn can_commit(self, latest: Configuration, holders: u64, cluster: &Cluster) -> bool {
        if cluster.can_commit(latest, holders) {
            return true;
        }

        // hashicorp/raft may commit a change under the old voters. That is safe if neither the old nor
        // the new voters can elect a leader without a holder.
        let Some(old) = self.0 else { return false };
        let changes_one_voter = (old.all() ^ latest.all()).is_power_of_two();
        changes_one_voter
            && cluster.can_commit(old, holders)
            && !cluster.can_elect(latest, !holders)
    }
}

#[derive(Debug)]
struct Commit {
    idx: u64,
    place: Place,
    change: PendingChange,
}

/// The highest commit of each term and configuration.
#[derive(Debug, Default)]
pub(super) struct Holders(BTreeMap<(u64, Configuration), Commit>);

impl Holders {
    /// Notes a leader's commit of an entry of its own term. A line may show a commit late, so the
    /// configuration must not have changed after that entry.
    pub fn push(&mut self, place: Place, term: u64, idx: u64, cluster: &Cluster) {
        let (node, table) = (place.node(), &cluster.table);
        let is_current =
            cluster.log(node).is_some_and(|it| it.config_at(idx, table) == Some(it.config(table)));

        if let Some(configuration) = cluster.in_force(node, idx).filter(|_| is_current) {
            self.0.insert(
                (term, configuration),
                Commit { idx, place, change: PendingChange::of(node, cluster) },
            );
        }
    }

    pub fn judge(&self, cluster: &Cluster, violations: &mut Violations) {
        let names = &cluster.names;
        for (&(term, configuration), &Commit { idx, place, change }) in &self.0 {
            let is_peer =
                |node: &usize| configuration.all() >> node & 1 == 1 && *node != place.node();
            let peers = (0..names.len()).filter(is_peer);
            let lacking =
                Vec::from_iter(peers.filter_map(|it| cluster.moves_on_without(it, (term, idx))));
            let holders =
                lacking.iter().fold(configuration.all(), |set, it| set & !(1 << it.place.node));
            if change.can_commit(configuration, holders, cluster) {
                continue;
            }

            let why = format!(
                "{}, leader of term {term}, commits index {idx}, but only {} can have held it at \
                 the end of that term, which is not a quorum of {}",
                names.name(place.node()),
                describe_set(holders, names),
                configuration.describe(names)
            );
            let mut events =
                vec![Witness::new(names, place, Some(term), format!("commits index {idx}"))];
            events.extend(lacking.iter().map(|it| it.witness(names)));

            let focus = Focus::idx(idx).and_term(term);
            violations.offer(Rule::TooFewHolders, idx, place, || {
                Violation::new(why, events, focus).blaming(0)
            });
        }
    }
}
