//! Chooses and executes runs: seed ranges, soaks, regression tests, replays and shrinking.
//!
//! [`run`] takes one scenario through the engine and the judge, and [`pack`] copies the files that
//! it used. Each search is a strategy of the one [`executor`].
//!
//! This crate never prints a result: it returns them, and reports progress to a [`executor::frontend::Frontend`].

#![expect(missing_docs, reason = "only the program and its tests use this library")]
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod change;
pub mod executor;
pub mod explain;
pub mod files;
pub mod guide;
pub mod issue;
pub mod known;
pub mod pack;
pub mod regressions;
pub mod replay;
pub mod reproduce;
pub mod run;
pub mod score;
pub mod shrink;
pub mod soak;
pub mod suite;
pub mod tradeoff;
