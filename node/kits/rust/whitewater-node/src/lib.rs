//! The node side of whitewater's contract (PROTOCOL.md).
//!
//! A node without I/O of its own implements [`Node`] and calls [`run`]. A library with its own
//! threads and sockets uses [`Launch`], [`serve_clients`], [`Trace`] and, optionally, [`Journal`].
//! Both report their Raft state with [`StateLines`], or the latter stores it in a [`RaftLog`].
//!
//! As the contract requires, an invalid configuration exits with code 2, and a failed write with 1.

#![warn(missing_docs)]

mod io;
mod journal;
mod launch;
mod message;
mod node;
mod output;
mod process;
mod raft_log;
mod registers;
mod state;
mod tcp;
mod ticker;
mod trace;

pub use io::Io;
pub use journal::Journal;
pub use launch::{Bug, Launch};
pub use message::{Request, code, error, from_hex, not_leader, to_hex};
pub use node::{Node, run, run_with_args};
pub use process::{OrExit, invalid_configuration};
pub use raft_log::{LogEntry, RaftLog};
pub use registers::Registers;
pub use serde_json::{self, Value as Json, json};
pub use state::StateLines;
pub use tcp::serve_clients;
pub use ticker::Ticker;
pub use trace::{Trace, chain_hash, hash};
