//! Records a run, for every driver: history, faults, messages, manifest and digest.
//!
//! The judge computes the verdict from the run directory alone, so all evidence must be written
//! there. The *manifest* is `run.json`, and the *digest* is a hash of a run in virtual time, which
//! is equal for identical executions.

pub(super) mod digest;
pub(super) mod kept_data;
mod marker;
mod messages;
pub(super) mod recorder;
pub(super) mod records;
mod reserve;
mod statuses;
