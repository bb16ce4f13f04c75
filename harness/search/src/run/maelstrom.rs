//! Defaults for Maelstrom nodes that run under ptrace, and the scenario keys that mirror
//! Maelstrom's options, such as `topology`.
//!
//! These nodes need their own defaults: their elections take seconds, and under ptrace messages
//! cost CPU time while idle time does not.

use std::time::Duration;

use cluster::system::{Backend, System};
use protocol::NodeId;
use protocol::any::AnyRequest;
use results::manifest::PeerDelivery;
use results::scenario::{LatencyDist, Topology};
use results::{PartialSettings, Settings, Span};
use serde_json::{Value as Json, json};

use super::UsageError;

/// The Raft trigger events that can be detected from messages alone. The driver infers the first
/// two.
pub const MOMENTS: [&str; 4] = ["leader-elected", "candidate", "append-arrives", "write-arrives"];

/// The factor on the clients' back-off under the tracer. An election takes seconds, and fast
/// retries during it would cost more CPU time than the rest of the run.
const TRACED_BACKOFF: u64 = 10;
const TIME_LIMIT: Duration = Duration::from_mins(1);
/// Maelstrom's tutorial uses election timeouts of 2 to 4 s, which most faults should outlast.
const FAULT_DURATION: Duration = Duration::from_secs(5);
/// The target number of operations in a run. A shorter run gets a higher rate to reach it.
const OPERATIONS: f64 = 200.0;
const LATENCY_MAX: Duration = Duration::from_mins(1);

/// The defaults of the backend `traced-stdio`. Messages cost CPU time and idle time does not, so
/// runs are long and clusters small.
pub fn traced_defaults(given: &PartialSettings) -> PartialSettings {
    let nodes = given.nodes.unwrap_or(3);
    let length = given.time_limit.map_or(TIME_LIMIT, |it| it.0);
    let duration = FAULT_DURATION.min(length / 3);
    let duration = Duration::from_millis(duration.as_millis().max(1) as u64);
    PartialSettings {
        nodes: Some(nodes),
        clients: Some(nodes.saturating_mul(2).max(10)),
        rate: Some((OPERATIONS / length.as_secs_f64()).round().clamp(5.0, 100.0)),
        // Without traces, only a read can reveal a lost write. Use enough keys that a value is not
        // overwritten before an election ends.
        keys: Some(8),
        unknowns_per_key: Some(30),
        op_timeout: Some(Span(Duration::from_secs(1))),
        fault_interval: Some(Span(duration * 3 / 5)),
        fault_duration: Some(Span(duration)),
        time_limit: Some(Span(TIME_LIMIT)),
        recovery_limit: Some(Span(Duration::from_mins(2))),
        ..PartialSettings::default()
    }
}

/// The value of `Plan::backoff`. With `min_ok_fraction`, clients do not retry, because a retry
/// would hide a refused request from that check.
pub fn backoff(scenario: &Settings, backend: Backend) -> Option<u64> {
    let factor = if backend == Backend::TracedStdio { TRACED_BACKOFF } else { 1 };
    scenario.min_ok_fraction.is_none().then_some(factor)
}

/// Refuses keys that would have no effect, or would break the system's model.
pub fn check(scenario: &Settings, system: &System) -> Result<(), UsageError> {
    let is_stdio =
        matches!(system.backend(scenario.mode), Backend::RealTimeStdio | Backend::TracedStdio);
    let reorders = scenario.latency_dist.is_some_and(|it| it != LatencyDist::Constant);
    let is_broadcast = scenario.workload.split(',').next().map(str::trim) == Some("broadcast");
    let why = match scenario.latency {
        _ if scenario.topology.is_some() && !is_broadcast => {
            "`topology` needs --workload broadcast"
        }
        _ if scenario.min_ok_fraction.is_some() && system.commands.is_some() => {
            "test commands take no --min-ok-fraction"
        }
        None if scenario.latency_dist.is_some() => "`latency_dist` needs --latency",
        Some(mean) if mean.0 > LATENCY_MAX => "`latency` is at most 1m",
        Some(_) if !is_stdio => {
            "`latency` needs nodes that talk over stdio, in real time or under ptrace; use --faults delay"
        }
        Some(_) if reorders && system.model.peer_delivery == PeerDelivery::Fifo => {
            "a random `latency` reorders messages, which needs `peer_delivery = \"lossy\"`"
        }
        _ => return Ok(()),
    };
    Err(UsageError(why.to_owned()))
}

/// The `topology` request; `None` for the grid, which the workload sends itself.
pub fn topology_request(topology: Topology, nodes: &[NodeId]) -> Option<AnyRequest> {
    let fan_out = match topology {
        Topology::Line => Some(1),
        Topology::Tree2 => Some(2),
        Topology::Tree3 => Some(3),
        Topology::Tree4 => Some(4),
        Topology::Total => None,
        _ => return None,
    };
    let are_linked =
        |a: usize, b: usize| a != b && fan_out.is_none_or(|it| (a.max(b) - 1) / it == a.min(b));
    let entry = |(at, node): (usize, &NodeId)| {
        let linked = (0..nodes.len()).filter(|other| are_linked(at, *other));
        (node.to_string(), Json::from_iter(linked.map(|other| nodes[other].as_str())))
    };
    let all = Json::from_iter(nodes.iter().enumerate().map(entry));
    Some(AnyRequest::new("topology", json!({ "topology": all })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topologies_link_parents_and_children() {
        let nodes = ["a", "b", "c", "d", "e"].map(NodeId::new);
        let of_b = |topology| json!(topology_request(topology, &nodes))["topology"]["b"].clone();
        assert_eq!(of_b(Topology::Line), json!(["a", "c"]));
        assert_eq!(of_b(Topology::Tree2), json!(["a", "d", "e"]));
        assert_eq!(of_b(Topology::Tree4), json!(["a"]));
        assert_eq!(of_b(Topology::Total), json!(["a", "c", "d", "e"]));
    }
}
