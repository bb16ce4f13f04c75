//! Tests a change (`--base`): tells the failures that the changed build, the *candidate*,
//! introduced from those that the build before it, the *base*, has too.
//!
//! 1. [`base`] builds the base, and shows it the candidate's paths and environment.
//! 2. [`pairs`] repeats a failed run on it. A finding without an equal there is a *suspicion*.
//! 3. [`attribute`] shrinks a suspicion with `differential_shrink`, and runs a `series` of the
//!    result on both builds. [`judge::triage::attribution`] decides.
//!
//! [`functions`] says whether the runs reached the changed code.

pub mod attribute;
pub mod base;
mod differential_shrink;
mod divergence;
pub mod functions;
pub mod history;
pub mod pairs;
pub mod report;
mod series;
