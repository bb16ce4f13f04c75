//! Checks that a leader's log does not end before an index that was committed in an earlier term.
//!
//! **Commits.** A node learns a commit index only from a leader of its own term or an earlier one.
//! A sample's term may have been read before its commit index, and may be too low. An index
//! therefore counts as committed no later than the term in the node's next sample, provided that
//! the next sample has a higher commit index.
//!
//! **Leaders.** Each of these observations gives an upper bound on the number of committed entries
//! that the leader of term T had at its election:
//!
//! - Some node holds an entry of term T at index i. The leader of T created that entry, and so was
//!   elected with fewer than i entries. The age of the sample does not matter.
//! - The winner of T has reported term T or a later one, and the log in its next sample ends at
//!   index i. A candidate's log does not change until it wins, and no later leader removes a
//!   committed entry. The bound i therefore holds whether the sample was read before, during or
//!   after the node's leadership.
//!
//! Not covered: a leader whose log is long enough but has different entries, a leader that appends
//! beyond the missing indexes before the next sample, and commits during the last sampling
//! intervals of a term.

use std::collections::{BTreeMap, BTreeSet};

use super::{Sample, SampledResult};
use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::violation::Violation;
use crate::invariants::table::Rule;

#[derive(Debug, Default)]
pub(super) struct Completeness {
    /// For each term, the highest index known to have been committed in that term or earlier.
    commits: BTreeMap<u64, (u64, Witness)>,
    /// For each term, the tightest upper bound on the committed entries that its leader inherited.
    ends: BTreeMap<u64, (u64, Witness)>,
}

impl Completeness {
    pub fn push(&mut self, sample: &Sample, previous: Option<&Sample>, won: &BTreeSet<u64>) {
        let status = sample.status;
        if let (Some(last @ 1..), Some(term)) = (status.last, status.last_term) {
            let what = || format!("holds an entry of term {term} at index {last}");
            self.bound(term, last - 1, || sample.witness(what()));
        }
        let Some(previous) = previous.filter(|it| sample.follows(it)) else { return };
        if let Some((last, &term)) = status.last.zip(won.range(..=previous.status.term).last()) {
            let what = || format!("won term {term}, and then its log ends at index {last}");
            self.bound(term, last, || sample.witness(what()));
        }
        let term = status.term.max(previous.status.term);
        if let Some(idx @ 1..) = previous.status.commit
            && status.commit > Some(idx)
            && self.commits.get(&term).is_none_or(|known| idx > known.0)
        {
            let what = format!("has committed index {idx}, and then reports term {term}");
            self.commits.insert(term, (idx, previous.witness(what)));
        }
    }

    fn bound(&mut self, term: u64, end: u64, witness: impl FnOnce() -> Witness) {
        if self.ends.get(&term).is_none_or(|known| end < known.0) {
            self.ends.insert(term, (end, witness()));
        }
    }

    pub fn judge(&self, is_shared: impl Fn(u64) -> bool, result: &mut SampledResult) {
        let mut commits = self.commits.iter().filter(|it| is_shared(*it.0)).peekable();
        let mut highest = None;
        for (&term, (end, leader)) in &self.ends {
            while let Some((by, (idx, commit))) = commits.next_if(|it| *it.0 < term) {
                highest = highest.max(Some((idx, by, commit)));
            }
            let Some((&idx, by, commit)) = highest else { continue };
            result.compared += 1;
            if *end < idx {
                let why = format!(
                    "the entry at index {idx} was committed by term {by}, but the leader of term \
                     {term} does not hold it: {} {}; {} reports the commit",
                    leader.node, leader.what, commit.node
                );
                let events = vec![commit.clone(), leader.clone()];
                let focus = Focus::idx(idx).and_term(term);
                let violation = Violation::new(why, events, focus).of(Rule::MissingEntry);
                result.first.get_or_insert(violation);
            }
        }
    }
}
