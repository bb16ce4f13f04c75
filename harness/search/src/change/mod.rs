//! Tests a change: tells the failures that a candidate introduced from those of its base.
//!
//! 1. [`base`] builds the base, and shows it the candidate's paths and environment.
//! 2. [`pairs`] repeats a failed run on it. A finding without an equal there is a suspicion.
//! 3. [`inquiry`] shrinks a suspicion with a `ratchet`, and runs a `series` of the result on both builds.
//!    [`judge::triage::attribution`] decides.
//!
//! [`functions`] says whether the runs reached the changed code.

pub mod base;
mod divergence;
pub mod functions;
pub mod history;
pub mod inquiry;
pub mod pairs;
mod ratchet;
pub mod report;
mod series;
