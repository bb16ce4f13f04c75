//! State derived from [`Fact`]s that several invariants share: restarts, replaced members, and the
//! commits of each term.

use std::collections::{BTreeMap, BTreeSet};

use protocol::trace::Fact;

use crate::invariants::outcome::finding::Witness;
use crate::invariants::place::{Names, NodeIndex, Place};

/// Evidence that index `idx` was committed in `term` or earlier.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Commit {
    pub idx: u64,
    pub entry_term: Option<u64>,
    pub term: u64,
    pub place: Place,
}

impl Commit {
    pub fn witness(&self, names: &Names) -> Witness {
        let of = self.entry_term.map_or(String::new(), |term| format!(" of term {term}"));
        Witness::new(names, self.place, Some(self.term), format!("commits index {}{of}", self.idx))
    }
}

/// The commit with the highest index, and the one with the highest entry term.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Frontier {
    pub highest: Commit,
    pub newest: Commit,
}

impl Frontier {
    fn merge(&mut self, Frontier { highest, newest }: Frontier) {
        if highest.idx > self.highest.idx {
            self.highest = highest;
        }
        if (newest.entry_term, newest.idx) > (self.newest.entry_term, self.newest.idx) {
            self.newest = newest;
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Facts {
    /// The latest incarnation of each node.
    incarnations: BTreeMap<NodeIndex, u32>,
    /// The events at which nodes rejoined with an empty disk.
    fresh: BTreeSet<Place>,
    /// By term, the nodes with an event or a counted vote in it, as a bit set.
    present: BTreeMap<u64, u64>,
    /// The terms in which a node was the only voter.
    sole_voters: BTreeSet<(u64, NodeIndex)>,
    /// By term, node and incarnation.
    commits: BTreeMap<(u64, NodeIndex, u32), Frontier>,
    /// By term, the frontier of all commits in that term or earlier. [`Facts::finish`] computes it.
    committed: BTreeMap<u64, Frontier>,
}

impl Facts {
    pub(crate) fn note_incarnation(&mut self, node: NodeIndex, incarnation: u32) {
        self.incarnations.insert(node, incarnation);
    }

    pub(crate) fn note_fresh(&mut self, place: Place) {
        self.fresh.insert(place);
    }

    pub fn push(&mut self, place: Place, term: u64, fact: &Fact, names: &Names) {
        let node = place.node();
        let voter = fact.voter.as_ref().and_then(|it| names.find(it)).unwrap_or(node);
        *self.present.entry(term).or_default() |= 1 << node | 1 << voter;
        if matches!(fact.voters.as_slice(), [only] if only == names.name(node)) {
            self.sole_voters.insert((term, node));
        }
        if let ("commit", Some(idx @ 1..)) = (fact.ev.as_str(), fact.idx) {
            let commit = Commit { idx, entry_term: fact.entry_term, term, place };
            let frontier = Frontier { highest: commit, newest: commit };
            self.commits.entry((term, node, place.incarnation)).or_insert(frontier).merge(frontier);
        }
    }

    pub fn finish(&mut self, are_commits_early: bool) {
        let mut all: Option<Frontier> = None;
        for (&(term, ..), &frontier) in &self.commits {
            if !(are_commits_early && self.may_be_undone(frontier.highest.place, term)) {
                let all = all.get_or_insert(frontier);
                all.merge(frontier);
                self.committed.insert(term, *all);
            }
        }
    }

    pub fn has_commits(&self) -> bool {
        !self.committed.is_empty()
    }

    /// The frontier of the commits of all earlier terms.
    pub(crate) fn committed_before(&self, term: u64) -> Option<Frontier> {
        self.committed.range(..term).next_back().map(|(_, frontier)| *frontier)
    }

    pub(crate) fn has_restarted_since(&self, place: Place) -> bool {
        self.incarnations.get(&place.node()).is_some_and(|latest| *latest > place.incarnation)
    }

    /// Whether a crash may have undone an election or commit that was traced before its fsync. This
    /// is possible only for a sole voter, because any larger quorum includes another node's durable
    /// state.
    pub fn may_be_undone(&self, place: Place, term: u64) -> bool {
        let is_alone = self.sole_voters.contains(&(term, place.node()))
            || self.present.get(&term) == Some(&(1 << place.node()));
        is_alone && self.has_restarted_since(place)
    }

    /// Whether the node kept its disk between these two events. A `fresh` event may be traced late,
    /// so if the events are in different incarnations, the whole later incarnation is searched for
    /// a `fresh` event.
    pub(crate) fn is_same_member(&self, a: Place, b: Place) -> bool {
        let (from, mut to) = (a.min(b), a.max(b));
        if from.incarnation < to.incarnation {
            to.seq = u64::MAX;
        }
        self.fresh.range(from..=to).next().is_none()
    }
}
