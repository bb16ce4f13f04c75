//! Whether the cluster makes progress, and how long the run waits for it.
//!
//! These modules only collect evidence and prolong phases. The judge draws the conclusions.

pub(crate) mod answers;
pub(crate) mod conclusion;
pub(crate) mod failure_detector;
pub(crate) mod health_probe;
pub(crate) mod host_load;
pub(crate) mod recovery;
pub(crate) mod refusals;
