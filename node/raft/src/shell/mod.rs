//! Runs the core and its storage as a process, with clients, peers, a clock and signals.
//!
//! | file | subject |
//! |---|---|
//! | `launch.rs`, `options.rs`, `init.rs` | validation of the launch configuration |
//! | `host.rs` | request and effect dispatch, shared by all shells |
//! | `tcp.rs`, `stdio.rs` | the two real-time transports |
//! | `real_time.rs`, `event.rs` | their shared event loop |
//! | `lockstep.rs` | steps in virtual time |
//! | `clients.rs`, `client_codec.rs` | connections of clients and the harness, and their messages |
//! | `peers.rs`, `peer_codec.rs` | connections to and from other nodes, and their messages |
//! | `pipes.rs`, `inbound.rs` | stdin and stdout, and decoding of stdin |
//! | `trace.rs` | trace output |
//!
//! Over TCP and stdio, one thread runs the loop and all connections, while others write the log and
//! snapshots. Network queues are bounded. When they are full, messages to peers are dropped, reads
//! apply backpressure, and a client that does not read its replies is disconnected.

mod client_codec;
mod clients;
mod error;
mod event;
mod host;
mod inbound;
mod init;
mod launch;
mod lockstep;
mod options;
mod peer_codec;
mod peers;
mod pipes;
mod real_time;
#[doc(hidden)]
pub mod state_lines;
mod stdio;
mod tcp;
mod trace;

pub use error::NodeError;
pub use launch::{LaunchError, NodeLaunch};
pub use lockstep::run as run_lockstep;
pub use stdio::run as run_stdio;
pub use tcp::run as run_tcp;

use protocol::describe::Describe;
use protocol::lockstep::{FEATURE_FORGETFUL_DISK, FEATURE_HALT, FEATURE_LATE_SYNC};

use crate::bugs::Bug;

/// The optional protocol features that this node supports.
fn features() -> Vec<String> {
    [
        "hello",
        "status",
        "leader-hint",
        "trace",
        "transfer",
        "membership",
        FEATURE_HALT,
        FEATURE_FORGETFUL_DISK,
        FEATURE_LATE_SYNC,
    ]
    .map(str::to_owned)
    .to_vec()
}

/// The output of `describe`.
pub fn describe() -> Describe {
    Describe {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        protocol: protocol::PROTOCOL_VERSION,
        family: "raft".to_owned(),
        modes: ["tcp", "stdio", "lockstep"].map(str::to_owned).to_vec(),
        features: features(),
        bugs: Bug::ALL.iter().map(|bug| bug.describe()).collect(),
        options: options::Options::described(),
    }
}
