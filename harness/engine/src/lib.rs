//! Executes one run, and records it in a run directory.
//!
//! The [`coordinator`] is a state machine without I/O that makes every decision of the run. A
//! [`driver`] executes its actions, in real time or in simulation, and reports events to it.
//!
//! This crate never computes a verdict: it records evidence, which the judge reads from the files.

#![expect(missing_docs, reason = "only the program and its tests use this library")]
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod coordinator;
pub mod driver;
