//! Records a run, for every driver: history, faults, messages, manifest and digest.

pub(super) mod digest;
pub(super) mod kept_data;
mod marker;
pub(super) mod recorder;
pub(super) mod records;
mod reserve;
mod statuses;
