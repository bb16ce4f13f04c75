//! Chooses the next run of a soak, executes it, and turns its result into a record of the log.
//!
//! `strategy` has the loop. The other modules each supply one kind of run, or one limit on runs.

pub(crate) mod attributions;
pub(crate) mod downtime;
pub(crate) mod experiments;
pub(crate) mod features;
pub mod guides;
pub(crate) mod jobs;
pub mod observe;
pub(crate) mod refusals;
pub(crate) mod retries;
pub(crate) mod shrinker;
pub(crate) mod strategy;
pub(crate) mod suppression;
pub(crate) mod templates;
pub(crate) mod work_limit;
