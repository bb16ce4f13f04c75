//! Counts the replicas of a leader's commit in the voters' own state lines, without trusting `match`.

use std::collections::BTreeMap;

use crate::invariants::anomaly;
use crate::invariants::cluster::Cluster;
use crate::invariants::configuration::{Configuration, describe_set};
use crate::invariants::finding::{Focus, Witness};
use crate::invariants::place::Place;
use crate::invariants::violation::{Violation, Violations};

#[derive(Debug)]
struct Commit {
    idx: u64,
    place: Place,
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
            self.0.insert((term, configuration), Commit { idx, place });
        }
    }

    pub fn judge(&self, cluster: &Cluster, violations: &mut Violations) {
        let names = &cluster.names;
        for (&(term, configuration), &Commit { idx, place }) in &self.0 {
            let is_peer =
                |node: &usize| configuration.all() >> node & 1 == 1 && *node != place.node();
            let peers = (0..names.len()).filter(is_peer);
            let lacking =
                Vec::from_iter(peers.filter_map(|it| cluster.moves_on_without(it, (term, idx))));
            let holders =
                lacking.iter().fold(configuration.all(), |set, it| set & !(1 << it.place.node));
            if cluster.can_commit(configuration, holders) {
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
            violations
                .offer(anomaly::TOO_FEW_HOLDERS, idx, place, || Violation::new(why, events, focus));
        }
    }
}
