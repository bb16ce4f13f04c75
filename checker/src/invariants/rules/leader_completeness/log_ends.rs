//! Leader Completeness in partial traces: compares the end of each new leader's log with the
//! commits of earlier terms.
//!
//! A `leader` event reports the end of the log directly. Any entry of the leader's term gives an
//! upper bound on that end: the leader that created index i had fewer than i entries at its
//! election.

use std::collections::BTreeMap;

use protocol::trace::Entry;

use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::ObservedFact;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::state::facts::Commit;
use crate::invariants::table::{Clause, Rule};

/// The last index and the last term of a log, if known.
type End = (Option<u64>, Option<u64>);

#[derive(Debug, Default)]
pub(super) struct LogEnds {
    /// For each term, its `leader` events, keyed by node and reported log end.
    leaders: BTreeMap<u64, BTreeMap<(NodeIndex, End), Place>>,
    /// For each term, the lowest index of an entry of that term, the event that reported the entry,
    /// and the verb to use in a violation message ("holds" or "has seen").
    first_entries: BTreeMap<u64, (u64, Place, &'static str)>,
}

impl LogEnds {
    pub fn push(&mut self, ObservedFact { place, term, fact, .. }: ObservedFact<'_>) {
        if fact.ev == "leader" {
            let key = (place.node(), (fact.last, fact.last_term));
            self.leaders.entry(term).or_default().entry(key).or_insert(place);
        }
        // An `append` fact from a log pattern cannot carry the list `ents`, so it reports a single
        // entry in `idx` and `entry_term`.
        let named = fact.idx.zip(fact.entry_term).filter(|it| fact.ev == "append" && it.0 > 0);
        let verb = if named.is_some() { "has seen" } else { "holds" };
        for (idx, term) in fact.ents.iter().map(|&Entry(idx, term, ..)| (idx, term)).chain(named) {
            let first = self.first_entries.entry(term).or_insert((idx, place, verb));
            *first = (*first).min((idx, place, verb));
        }
    }

    pub fn judge(&self, cluster: &Cluster, coverage: &mut Coverage) -> Violations {
        let Cluster { facts, names, .. } = cluster;
        let mut ends = self.leaders.values().flat_map(BTreeMap::keys);
        if facts.has_commits()
            && (!self.first_entries.is_empty() || ends.any(|it| it.1.0.is_some()))
        {
            coverage.add(Clause::LeaderHolds);
        }

        let mut violations = Violations::default();
        let mut report = |leader: Option<NodeIndex>, term, place, what: String, commit: Commit| {
            let leader = leader.map_or("the".to_owned(), |node| format!("{},", names.name(node)));
            let why = format!(
                "the entry at index {} was committed by term {}, but {leader} leader of term {term}, \
                 does not hold it: {what}; {} reports the commit",
                commit.idx,
                commit.term,
                names.name(commit.place.node())
            );
            let events = vec![Witness::new(names, place, None, what), commit.witness(names)];
            let focus = Focus::idx(commit.idx).and_term(term);
            violations.offer(Rule::MissingEntry, term, place, || {
                Violation::new(why, events, focus).blaming(0)
            });
        };

        for (&term, leaders) in &self.leaders {
            let Some(committed) = facts.committed_before(term) else { continue };
            for (&(node, end), &place) in leaders {
                if cluster.may_be_undone("leader", place, term) {
                    continue;
                }
                for commit in [committed.highest, committed.newest] {
                    if let Some(what) = lacks(end, commit) {
                        report(Some(node), term, place, what, commit);
                    }
                }
            }
        }

        for (&term, &(idx, place, verb)) in &self.first_entries {
            let commit = facts.committed_before(term).map(|it| it.highest);
            if let Some(commit) = commit.filter(|commit| commit.idx >= idx)
                && !cluster.may_be_undone("append", place, term)
            {
                let leader = self.leaders.get(&term).and_then(|it| it.keys().next()).map(|it| it.0);
                let holder = names.name(place.node());
                let what = format!("{holder} {verb} an entry of term {term} at index {idx}");
                report(leader, term, place, what, commit);
            }
        }

        violations
    }
}

/// Explains why a log with this end cannot hold the committed entry; `None` if it may.
fn lacks((last, last_term): End, commit: Commit) -> Option<String> {
    if let Some(last) = last.filter(|last| *last < commit.idx) {
        return Some(format!("its log ends at index {last}"));
    }
    let (last_term, entry_term) = last_term.zip(commit.entry_term)?;
    (last_term < entry_term || last == Some(commit.idx) && last_term != entry_term)
        .then(|| format!("its log ends in term {last_term}, and the entry is of term {entry_term}"))
}
