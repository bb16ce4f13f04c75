//! The coordinator against a simulated world, and its parts alone.

use workloads::behaviour::Behaviours;
use workloads::catalogue::{self, Common};
use workloads::{Keys, Settings};

mod judge;
mod more_time;
mod overlap;
mod recovery;
mod routing;
mod scripted_links;
mod simulation;
mod world;

/// Clients of registers.
fn register(settings: &Settings) -> Behaviours {
    let common = Common { settings, keys: Keys::Text, nodes: &[], has_stale_reads: false };
    catalogue::begin(&[catalogue::named("register").expect("it is there")], &common)
}
