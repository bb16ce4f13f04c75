//! Shrinking by delta debugging (ddmin).
//!
//! Source: Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input", IEEE
//! Transactions on Software Engineering 28(2), 2002. The passes around ddmin and the statistical
//! oracle are ours.
//!
//! Invariant: a candidate replaces the current scenario only after it has failed with the same
//! signature. Shrinking can therefore stop at any time, and the output file holds the best
//! scenario so far.
//!
//! Cost: for a list of n elements, ddmin tests O(log n) candidates if one element causes the
//! failure, and O(n²) in the worst case. A candidate costs one run in lockstep, and up to ten in
//! real time. The time budget bounds the total.
//!
//! 1. [`explicit`] turns the failing run into a scenario that scripts its faults and operations,
//!    so that removing one of them does not redraw the others. `cuts` keep what its finding
//!    suggests.
//! 2. `passes` remove faults, operations, nodes and time until a fixed point. The `shrinker`
//!    tests their candidates in parallel, with a deterministic or a statistical oracle.
//! 3. A confirmation run records the result's timeline ([`outcome`]). It first tries `spacing`.
//! 4. `robust` prefers a result that fails under many seeds, and so on other builds. Further runs
//!    measure its failure rate.
//!
//! `lockstep` and `real_time` drive these steps and divide the budget among them.

mod cuts;
mod ddmin;
pub mod explicit;
mod finding_time;
pub mod job;
mod lockstep;
pub mod outcome;
mod passes;
mod real_time;
mod robust;
mod seed_search;
mod shrinker;
mod spacing;
#[cfg(test)]
mod tests;

use job::{Job, NotReproduced};
pub use lockstep::reduce_only;
pub use robust::stretched;
pub use shrinker::Progress;

/// Shrinks the job's target and writes the resulting scenario.
///
/// A real-time failure is first searched for in protocol lockstep, where a run takes a fraction of
/// a second. Unmodified binaries are shrunk in the mode in which they failed.
pub fn minimize(job: &Job<'_>) -> anyhow::Result<outcome::Shrunk> {
    let has_protocol = job.prepared.lockstep_backend().is_some_and(|it| !it.is_traced());
    if has_protocol || job.prepared.backend().is_deterministic() {
        if let Some(shrunk) = lockstep::shrink(job).map_err(NotReproduced)? {
            return shrunk.save(job);
        }
        job.frontend.note("not found in lockstep: shrinking in real time");
    }
    real_time::shrink(job)?.save(job)
}
