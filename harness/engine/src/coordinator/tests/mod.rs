//! Tests of the coordinator in a simulated cluster, and of its parts.

use workloads::catalogue::{self, Common};
use workloads::generator::Generators;
use workloads::{Keys, Settings};

mod auditor;
mod exits;
mod extension;
mod failure_detector;
mod overlap;
mod recovery;
mod routing;
mod scripted_links;
mod simulation;
pub(super) mod simulator;

/// The register workload.
fn register(settings: &Settings) -> Generators {
    let common = Common { settings, keys: Keys::Text, nodes: &[], has_stale_reads: false };
    catalogue::begin(&[catalogue::named("register").expect("a built-in workload")], &common)
}
