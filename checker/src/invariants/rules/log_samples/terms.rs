//! Checks that a restart does not lose a term in which the node led or voted.
//!
//! A node syncs its term before its vote counts, so the winner of an election has synced that term.
//! Samples do not show votes, and a reported term may not be synced yet. A reported term therefore
//! counts as durable only if the sample sets `synced`. That term is at least the term of every vote
//! that the node has cast.
//!
//! A restarted node cannot return a stale sample from an earlier incarnation, but it may reply
//! while it is still loading its state. Term 0 is therefore ignored, and any other term counts only
//! after two consecutive samples.
//!
//! Not covered: the vote itself, and a term that the node learns again before it is sampled twice.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;

use super::{Sample, SampledResult};
use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::violation::Violation;
use crate::invariants::table::Rule;

#[derive(Debug, Default)]
pub(super) struct Terms(BTreeMap<NodeId, BTreeMap<u32, Incarnation>>);

#[derive(Debug, Default)]
struct Incarnation {
    /// The first term that two samples confirm.
    first: Option<(u64, Witness)>,
    /// The highest term that the incarnation reported as synced.
    synced: u64,
    /// The highest term in which the incarnation won an election.
    won: u64,
}

impl Terms {
    pub fn push(&mut self, sample: &Sample, previous: Option<&Sample>, won: &BTreeSet<u64>) {
        let node = self.0.entry(sample.node.clone()).or_default();
        let (it, term) = (node.entry(sample.incarnation).or_default(), sample.status.term);
        it.won = won.last().copied().unwrap_or(0);
        if sample.status.synced {
            it.synced = it.synced.max(term);
        }
        if it.first.is_none() && previous.is_some_and(|it| (1..=term).contains(&it.status.term)) {
            it.first = Some((term, sample.witness(format!("says that its term is {term}"))));
        }
    }

    pub fn judge(&self, is_shared: impl Fn(u64) -> bool, result: &mut SampledResult) {
        for (node, incarnations) in &self.0 {
            let mut durable = (0, "");
            for (incarnation, it) in incarnations {
                if let (Some((term, witness)), (before @ 1.., how)) = (&it.first, durable) {
                    result.compared += 1;
                    if *term < before {
                        let why = format!(
                            "{node} is in term {term} after restart {incarnation}, though it had \
                             {how} term {before}"
                        );
                        let (events, focus) = (vec![witness.clone()], Focus::term(before));
                        let violation = Violation::new(why, events, focus).of(Rule::TermLost);
                        result.first.get_or_insert(violation);
                    }
                }
                let won = if is_shared(it.won) { it.won } else { 0 };
                durable = durable.max((it.synced, "synced")).max((won, "won"));
            }
        }
    }
}
