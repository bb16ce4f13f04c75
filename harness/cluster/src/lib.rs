//! The cluster under test: how it is described, started, connected, observed and broken.
//!
//! [`system`] reads system files. [`host`] starts and stops processes, and [`net`] connects them.
//! [`programs`] are the clients, [`observe`] turns the nodes' output into traces, and [`nemesis`] is
//! the catalogue of faults. [`manifest`] has the records of a run that the engine writes and the
//! judge reads.
//!
//! This crate never decides when something happens in a run, and never computes a verdict.

#![expect(missing_docs, reason = "only the program and its tests use this library")]
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod difference;
pub mod host;
pub mod manifest;
pub mod nemesis;
pub mod net;
pub mod observe;
pub mod programs;
pub mod secrets;
pub mod system;
pub mod testing;
pub mod time;
pub mod words;
