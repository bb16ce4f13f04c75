//! What the rules report: violations, outcomes, and the clauses that they cover.

pub(crate) mod anomaly;
pub(crate) mod chronology;
pub(crate) mod coverage;
pub(crate) mod finding;
pub(crate) mod judgement;
pub(crate) mod violation;
