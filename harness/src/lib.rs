//! The `whitewater` program: breaks clusters on purpose and judges whether they held.
//!
//! `docs/ARCHITECTURE.md` draws the way of the data. In this crate: [`cli`] reads the command
//! line; [`run`] carries one run through; the [`coordinator`] decides what happens in it, with
//! faults from the [`nemesis`]; a [`driver`] does it, with processes under the [`guardian`], on
//! links of the [`net`]; [`judge`] reads what was recorded and gives the verdict; [`replay`] does it
//! again, [`shrink`] makes what failed small; [`soak`] knows what many runs come to together,
//! and the [`index`] answers questions about them.

#![expect(missing_docs, reason = "nothing but the program and its tests uses this library")]
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod browse;
pub mod cli;
mod conform;
pub mod coordinator;
pub mod debug;
pub mod driver;
pub mod host;
mod judge;
mod nemesis;
pub mod net;
mod observe;
pub mod programs;
pub mod run;
pub mod search;
mod system;

#[cfg(test)]
mod testing;
