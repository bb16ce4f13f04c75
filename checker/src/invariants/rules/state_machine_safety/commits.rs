//! State Machine Safety in partial traces: the committed entries form one log. Each index has one
//! term and one hash, and terms do not decrease along the indexes.

use std::collections::BTreeMap;

use protocol::trace::ChainHash;

use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::Focus;
use crate::invariants::outcome::violation::Violation;
use crate::invariants::rules::monitor::ObservedFact;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::state::facts::Commit;
use crate::invariants::table::{Clause, Rule};

/// By index, entry term and hash.
#[derive(Debug, Default)]
pub(super) struct Commits(BTreeMap<(u64, Option<u64>, Option<ChainHash>), Commit>);

impl Commits {
    pub fn push(
        &mut self,
        ObservedFact { place, term, fact, .. }: ObservedFact<'_>,
        coverage: &mut Coverage,
    ) {
        let ("commit" | "apply", Some(idx @ 1..)) = (fact.ev.as_str(), fact.idx) else { return };
        let (entry_term, ch) = (fact.entry_term, fact.ch.filter(|ch| *ch != ChainHash::UNSAID));
        if entry_term.is_some() || ch.is_some() {
            coverage.add(Clause::SameCommitted);
            let commit = Commit { idx, entry_term, term, place };
            let known = self.0.entry((idx, entry_term, ch)).or_insert(commit);
            if place < known.place {
                *known = commit;
            }
        }
    }

    pub fn judge(&self, cluster: &Cluster) -> Option<Violation> {
        let (mut with_term, mut with_hash) = (None::<Commit>, None::<(Commit, ChainHash)>);
        for (&(idx, entry_term, ch), &commit) in &self.0 {
            if ["commit", "apply"]
                .iter()
                .any(|ev| cluster.may_be_undone(ev, commit.place, commit.term))
            {
                continue;
            }
            if entry_term.is_some()
                && let Some(other) = with_term.replace(commit)
                && (other.entry_term > entry_term
                    || other.idx == idx && other.entry_term != entry_term)
            {
                return Some(violation(other, commit, cluster));
            }
            if let Some(ch) = ch
                && let Some((other, other_ch)) = with_hash.replace((commit, ch))
                && other.idx == idx
                && other_ch != ch
            {
                return Some(violation(other, commit, cluster));
            }
        }
        None
    }
}

fn violation(first: Commit, second: Commit, cluster: &Cluster) -> Violation {
    let [a, b] = [first, second].map(|it| it.witness(&cluster.names));
    let why = format!(
        "index {} was committed with different entries: {} {}, and {} {}",
        first.idx, a.node, a.what, b.node, b.what
    );
    Violation::new(why, vec![a, b], Focus::idx(first.idx)).of(Rule::DifferentApplied)
}
