//! The predecessors of [`Invariants::judge`] and [`Samples::violations`], with one violation for
//! each invariant.

use crate::invariants::{Coverage, Finding, Invariant, Invariants, Samples};

impl Invariants {
    /// The outcomes, and which clauses of the invariants they cover.
    #[deprecated(note = "use `judge`")]
    pub fn finish_with_coverage(self) -> (Vec<Finding>, Coverage) {
        let (judgements, coverage) = self.judge();
        let all = Invariant::ALL.into_iter().zip(judgements);
        (all.map(|(invariant, it)| Finding { invariant, outcome: it.outcome }).collect(), coverage)
    }
}

impl Samples {
    /// The first violation of each invariant.
    #[deprecated(note = "use `violations`")]
    pub fn findings(&self) -> Vec<Finding> {
        let first = |invariant| {
            Some(Finding { invariant, outcome: self.violations(invariant).first()?.outcome() })
        };
        Samples::JUDGED.into_iter().filter_map(first).collect()
    }
}
