//! Makes a failing scenario small while it keeps failing with the same signature.
//!
//! A run is turned into a scenario that spells everything out: its faults with their targets and
//! choices, its operations with their clients and times ([`explicit`]); if the verdict names the
//! operations that it rests on, those alone are tried first. Of that, ever less is kept
//! ([`passes`]): fault events, operations, nodes, the length of the run, links and messages of each
//! fault. Whatever is kept stays as it was, since nothing that is spelt out depends on the rest;
//! whether it still fails is found out by running it ([`shrinker::Runner`]). The result is a scenario of its
//! own and a [timeline](results::timeline) of what happens in it.
//!
//! In lockstep every candidate is run once. In real time a run takes as long as it says and fails
//! now and then: [`real_time`] cuts it to just behind the finding before anything else, and a
//! candidate is run up to ten times ([`trial`]).
//! Candidates that do not depend on each other run side by side.

pub mod ddmin;
pub mod explicit;
pub mod find;
mod finding_time;
mod in_lockstep;
mod in_real_time;
pub mod job;
pub mod outcome;
mod passes;
pub mod real_time;
mod shrinker;
pub mod smaller;
mod smaller_runs;
#[cfg(test)]
mod tests;
pub mod trial;

use job::{Job, NotReproduced};
pub use shrinker::Progress;

/// Shrinks the job's target and writes the resulting scenario.
///
/// A real-time failure is first searched for in protocol lockstep, where a try takes a fraction of
/// a second. Unmodified binaries are shrunk in the mode that they failed in.
pub fn minimize(job: &Job<'_>) -> anyhow::Result<outcome::Found> {
    let has_protocol = job.prepared.lockstep_backend().is_some_and(|it| !it.is_traced());
    if has_protocol || job.prepared.backend().is_deterministic() {
        if let Some(found) = in_lockstep::shrink(job).map_err(NotReproduced)? {
            return found.written();
        }
        job.frontend.note("not found in lockstep: shrinking in real time");
    }
    in_real_time::shrink(job)?.written()
}
