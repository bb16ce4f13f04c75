//! The reference Raft: a sans-IO core, its storage, and a thin shell around them.
//!
//! [`core`] is the algorithm and [`storage`] its write-ahead log. [`shell`] runs both as a process,
//! over TCP, over stdio or in lockstep, and [`program`] is its command line. [`bugs`] lists the
//! seeded bugs that a harness should find.

#![forbid(unsafe_code)]
#![expect(missing_docs, reason = "nothing but the program and its tests uses this library")]

pub mod bugs;
pub mod core;
pub mod program;
pub mod shell;
pub mod storage;
