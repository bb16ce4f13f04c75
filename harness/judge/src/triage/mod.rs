//! Decides what the failures of many runs mean. It does no I/O.
//!
//! A soak is a long series of runs, often repeated nightly. It should fail for a new or worse bug,
//! but not for one that the user has listed as a known failure (an entry).
//!
//! | question | module |
//! |---|---|
//! | What is a failure? | `finding` |
//! | Does an entry accept it? | `known`, `pattern` |
//! | How can that acceptance be tested? | `experiment` |
//! | Is a run a recurrence, a pass or no evidence? | `trial` |
//! | Is the failure gone? | `recurrence`, and `reruns` within one soak |
//! | Is it new, recurring, worse or back? | `comparison`, of a `night` with the `memory` of earlier ones |
//! | Did a change introduce it? | `pair` for one seed on both builds, and `attribution` for many |
//!
//! Soaks, merges, regression tests and `replay --variants` supply the runs, and render the answers.

pub mod attribution;
pub mod comparison;
pub mod experiment;
pub mod finding;
pub mod known;
pub mod memory;
pub mod night;
pub mod origin;
pub mod pair;
pub mod pattern;
pub mod recurrence;
pub mod reruns;
pub mod statistics;
pub mod trial;
#[cfg(test)]
mod year;
