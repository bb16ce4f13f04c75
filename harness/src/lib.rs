//! The commands of the `whitewater` program.
//!
//! [`cli`] parses the command line and prints the results. The work is done by the crates `cluster`,
//! `engine`, `judge` and `search`, which `docs/internals/architecture.md` describes.
//!
//! This crate never decides a verdict of a run, or whether a failure is accepted.

#![expect(missing_docs, reason = "only the program and its tests use this library")]
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod browse;
pub mod cli;
mod conform;
pub mod debug;
#[cfg(target_arch = "x86_64")]
mod exec;
