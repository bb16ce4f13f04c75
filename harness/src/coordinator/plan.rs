//! The coordinator's configuration.

use std::collections::BTreeMap;
use std::time::Duration;

use checker::families::{Confirmation, Family};
use protocol::NodeId;
use protocol::any::AnyRequest;
use protocol::launch::Timing;
use results::script::{EventTrigger, ScriptedFault, ScriptedOp};
use workloads::Operation;
use workloads::generator::Generators;

use super::event::Nanos;
use super::replicas::{Replicas, Versioned};
use crate::nemesis::availability::Terms;
use crate::nemesis::heuristics::Heuristics;
use crate::nemesis::moments::Moment;
use crate::nemesis::schedule::Pace;
use crate::nemesis::{FaultKind, stage};
use crate::system::{Byzantine, Membership};

/// The parameters of a run.
pub struct Plan {
    /// The members, then the twins.
    pub nodes: Vec<NodeId>,
    pub byzantine: Byzantine,
    /// The process names of each node that consists of several processes.
    pub processes: BTreeMap<NodeId, Vec<String>>,
    /// The nodes that serve client requests.
    pub client_nodes: Vec<NodeId>,
    /// The number of nodes, counted from the last, that are exempt from faults.
    pub spared: usize,
    pub exit_rules: BTreeMap<NodeId, super::ExitRule>,
    /// The hosts of test services, which get network faults only.
    pub test_hosts: Vec<NodeId>,
    /// Seed of every random choice.
    pub seed: u64,
    /// Number of clients.
    pub clients: usize,
    /// Operations per second over all clients; `None`: closed loop.
    pub rate: Option<f64>,
    /// The timeout after which an operation is indeterminate.
    pub op_timeout: Duration,
    /// Kinds of faults to draw from.
    pub faults: Vec<&'static FaultKind>,
    /// Whether the scenario names `stall`, and does not only select it through `all`.
    pub names_stalls: bool,
    /// The predefined triggers that the backend can report, for drawn faults to wait for.
    pub moments: Vec<&'static Moment>,
    /// The protocol family of the system.
    pub family: &'static Family,
    /// When a block is final, if the system declares it.
    pub confirmation: Option<Confirmation>,
    /// Whether a run uses only a few fault kinds and moments. Suits lockstep, where runs are cheap.
    pub is_focused: bool,
    /// Whether runs are long enough for rolling crashes (`nemesis::relay`).
    pub has_rolling_crashes: bool,
    pub heuristics: Heuristics,
    /// A run with fewer successful operations is vacuous.
    pub min_ok: u64,
    /// The fault tolerance and outage limit of a run with `availability`.
    pub availability: Option<Terms>,
    /// Whether nodes can be killed between two effects of a step.
    pub can_halt: bool,
    /// Whether the seed determines the whole run.
    pub is_deterministic: bool,
    /// The protocol knowledge of the `adversary` fault.
    pub aim: crate::nemesis::adversary::Aim,
    /// Scripted faults, with their kinds.
    pub script: Vec<(ScriptedFault, &'static FaultKind)>,
    /// The maximum clock offset of each fault kind that has a limit.
    pub clock_errors_max: BTreeMap<&'static str, Nanos>,
    /// Scripted operations. If there are any, they replace those of the workload.
    pub operations: Vec<(ScriptedOp, Operation)>,
    /// If there are any, they replace the drawn faults, and decide when clients invoke operations.
    pub episodes: Vec<results::scenario::Episode>,
    /// The duration of the fault phase, and the frequency and duration of faults.
    pub pace: Pace,
    /// The time limit from the first start until the cluster serves.
    pub start_limit: Duration,
    /// How long the healed cluster may take to make progress.
    pub recovery_limit: Duration,
    /// Whether the recovery lasts until the work that succeeded before succeeds again. It is false
    /// only in replays of old runs.
    pub awaits_service: bool,
    /// How long final reads may lack an acknowledged write, if that is checked.
    pub durable_within: Option<Duration>,
    /// The extra time for final reads whose number grows with the length of the run.
    pub verification_time: Duration,
    /// Whether each attempt of a client starts a process.
    pub has_command_lines: bool,
    /// Whether killed nodes are never restarted.
    pub stays_down: bool,
    /// Whether the system promises that its state survives a crash. If not, a node that exits by
    /// itself stays down: a restart would lose state that the system never promised to keep.
    pub durable: bool,
    /// Whether a node may forward a request to a peer that replies to the client.
    pub forwards: bool,
    /// A node that exits with one of these messages in its log is restarted.
    pub transient_errors: Vec<String>,
    /// How membership changes affect processes.
    pub membership: Option<Membership>,
    /// The initial and the target version, if the client program takes `prepare_upgrade`.
    pub upgrade_hook: Option<[Option<String>; 2]>,
    /// Whether the system applies a duplicated client request at most once.
    pub retry_safe: bool,
    /// Scales the clients' back-off after a refusal. With `None`, they do not retry.
    pub backoff: Option<u64>,
    pub latency: Option<crate::net::AddedLatency>,
    /// Replaces the workload's readiness probe.
    pub probe: Option<AnyRequest>,
    pub timing: Timing,
    /// Whether nodes support `local-read`, so that replicas can be compared.
    pub has_local_reads: bool,
    /// Whether `local-read` replies can carry a version, for comparison during the workload.
    pub has_versioned_reads: bool,
    /// The keys to compare in addition to the workload's.
    pub replica_keys: Vec<serde_json::Value>,
    pub workload: Generators,
    /// Test commands, which replace the operations of `workload`.
    pub commands: Option<super::Selection>,
}

impl Plan {
    /// The number of request senders: the clients, the operator, and one for versioned reads
    /// or for killing commands.
    pub fn senders(&self) -> usize {
        self.clients + 1 + usize::from(self.has_versioned_reads || self.commands.is_some())
    }

    /// Whether a fault is a disaster recovery. Such a fault would outlast a stall, so it is never
    /// injected during one.
    pub(super) fn is_recovery(&self, kind: &FaultKind) -> bool {
        let mut names = self.membership.iter().flat_map(|it| &it.recoveries);
        names.any(|name| name == crate::nemesis::operators::request(kind))
    }

    pub(super) fn replicas(&self) -> Option<Replicas> {
        let nodes = || self.client_nodes.clone();
        let versioned = || Versioned::new(self.clients + 1, nodes(), self.pace.length);
        (self.has_local_reads || self.has_versioned_reads)
            .then(|| Replicas::new(self.clients, nodes(), self.has_versioned_reads.then(versioned)))
    }

    /// The readiness probe: a request without an effect on the checked state.
    pub fn probe(&self) -> AnyRequest {
        self.probe.clone().unwrap_or_else(|| self.workload.probe())
    }

    /// Whether any fault or operation may wait for a trace event or a message.
    pub fn has_triggers(&self) -> bool {
        !self.moments.is_empty() || self.scripted_triggers().next().is_some()
    }

    /// The triggers of scripted faults and operations.
    pub fn scripted_triggers(&self) -> impl Iterator<Item = EventTrigger> {
        let faults = self.script.iter().flat_map(|(script, _)| stage::triggers(script));
        faults.chain(self.operations.iter().filter_map(|(script, _)| script.when.clone()))
    }
}
