//! The log of a leader does not end before an index that an earlier term committed.
//!
//! **Commits.** A node learns a commit index only from a leader of its own term or an earlier one.
//! The term in the same sample may be older than the index, so the bound is the term of the next
//! sample with a higher commit index.
//!
//! **Leaders.** Two observations bound the committed entries that the leader of term T inherited:
//!
//! - Any node holds an entry of term T at index i. The leader created it, so it was elected with
//!   fewer than i entries. The age of the sample does not matter.
//! - The winner of T has reported term T or a later one, and its next sample ends at index i. A
//!   candidate's log does not change until it wins, and no later leader removes a committed entry.
//!   So it does not matter whether the node leads yet, or still.
//!
//! Not covered: a leader whose log is long enough but has other entries, one that appends beyond
//! the missing indexes before the next sample, and the commits of a term's last sampling intervals.

use std::collections::{BTreeMap, BTreeSet};

use super::{Sample, SampledResult};
use crate::invariants::finding::{Focus, Invariant, Outcome, Witness};

#[derive(Debug, Default)]
pub(super) struct Completeness {
    /// By term, the highest index that was committed in it or earlier.
    commits: BTreeMap<u64, (u64, Witness)>,
    /// By term, the lowest bound of the entries that its leader inherited.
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
                     {term} does not hold it: {} {}",
                    leader.node, leader.what
                );
                let events = vec![commit.clone(), leader.clone()];
                let focus = Focus::idx(idx).and_term(term);
                let outcome = Outcome::Violation { why, events, focus };
                result.report(Invariant::LeaderCompleteness, outcome);
            }
        }
    }
}
