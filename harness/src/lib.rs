//! The `whitewater` program: injects faults into clusters and checks the results.
//!
//! `docs/internals/architecture.md` describes the data flow and each module. [`cli`] parses the
//! command line, [`search`] chooses scenarios, and [`run`] executes one. During a run the
//! [`coordinator`] decides, and a [`driver`] acts on the [`host`] and the [`net`].

#![expect(missing_docs, reason = "nothing but the program and its tests uses this library")]
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

#[macro_use]
mod update;

pub mod browse;
pub mod cli;
mod conform;
pub mod coordinator;
pub mod debug;
mod difference;
pub mod driver;
#[cfg(target_arch = "x86_64")]
mod exec;
pub mod host;
pub mod judge;
pub mod manifest;
mod nemesis;
pub mod net;
mod observe;
mod pack;
pub mod programs;
pub mod run;
pub mod search;
mod secrets;
mod system;
mod time;
mod triage;
mod words;

#[cfg(feature = "schema")]
pub use {system::System, triage::known::Known};

#[cfg(test)]
mod testing;
