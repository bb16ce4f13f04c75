//! Finds or builds a system's programs, in the version that a run asks for.

pub(super) mod binary;
pub(super) mod build;
pub mod cache;
pub(super) mod class_path;
pub(super) mod describe;
mod reads;
pub(super) mod requires;
pub(super) mod stamp;
pub(super) mod upgrade;
pub(super) mod versions;
