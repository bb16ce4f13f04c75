//! The policy of a run: its nodes, faults, clients and demands on recovery, as plain data.
//!
//! `run::plan` of the crate `search` decides it once, before the run begins. Each part, such as
//! `FaultPlan` or `ClientPlan`, goes whole to the component of the coordinator that it configures.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use checker::families::{Confirmation, Family, Progress};
use cluster::manifest::Quorum;
use cluster::nemesis::FaultKind;
use cluster::nemesis::schedule::Pace;
use cluster::nemesis::schedule::availability::Terms;
use cluster::nemesis::schedule::moments::Moment;
use cluster::nemesis::schedule::stage;
use cluster::system::api::Api;
use cluster::system::{Action, Byzantine, Membership, System};
use protocol::NodeId;
use protocol::any::AnyRequest;
use protocol::launch::Timing;
use results::Settings;
use results::ops::Reads;
use results::scenario::Episode;
use results::scenario::heuristics::Heuristics;
use results::script::{EventTrigger, ScriptedFault, ScriptedOp};
use workloads::Operation;
use workloads::generator::Generators;

use super::event::Nanos;
use super::limits;

/// The parameters of a run.
pub struct Plan {
    /// Seed of every random choice.
    pub seed: u64,
    /// The members, then the twins.
    pub nodes: Vec<NodeId>,
    pub byzantine: Byzantine,
    /// The process names of each node that consists of several processes.
    pub processes: BTreeMap<NodeId, Vec<String>>,
    /// The number of nodes, counted from the last, that are exempt from faults.
    pub spared: usize,
    /// The protocol family of the system.
    pub family: &'static Family,
    pub timing: Timing,
    /// Whether the seed determines the whole run.
    pub is_deterministic: bool,
    /// The time limit from the first start until the cluster serves.
    pub start_limit: Duration,
    /// The workload begins once all nodes answer, even without a leader.
    pub starts_early: bool,
    pub latency: Option<cluster::net::AddedLatency>,
    /// Replaces the workload's readiness probe.
    pub probe: Option<AnyRequest>,
    pub workload: Generators,
    /// Test commands, which replace the operations of `workload`.
    pub commands: Option<super::Selection>,
    pub bursts: Option<BurstsPlan>,
    pub faults: FaultPlan,
    pub clients: ClientPlan,
    pub recovery: RecoveryPlan,
    pub exits: ExitPlan,
}

/// The workload `api`.
#[derive(Clone)]
pub struct BurstsPlan {
    /// The groups of this run.
    pub api: Arc<Api>,
    /// The mean time between two commands.
    pub interval: Duration,
    /// The mean time in which a fault comes and goes; `None` without faults.
    pub fault_period: Option<Duration>,
    /// Whether a script has the commands, and whether episodes ask for them.
    pub is_scripted: bool,
    pub is_directed: bool,
    pub is_durable: bool,
    pub recovery_limit: Duration,
}

/// An action whose commands are in the system file.
#[derive(Clone)]
pub struct ActionPlan {
    pub action: Action,
    /// The nodes to which it applies, and those that `{peer}` may stand for.
    pub nodes: Vec<NodeId>,
    pub peers: Vec<NodeId>,
}

/// Which faults are injected, and when.
#[derive(Default)]
pub struct FaultPlan {
    pub schedule: Schedule,
    /// Kinds of faults to draw from.
    pub kinds: Vec<&'static FaultKind>,
    /// Scripted faults, with their kinds.
    pub script: Vec<(ScriptedFault, &'static FaultKind)>,
    /// The duration of the fault phase, and the frequency and duration of faults.
    pub pace: Pace,
    /// The predefined triggers that the backend can report, for drawn faults to wait for.
    pub moments: Vec<&'static Moment>,
    pub heuristics: Heuristics,
    /// Whether the scenario names `stall`, and does not only select it through `all`.
    pub names_stalls: bool,
    /// Whether a run uses only a few fault kinds and moments. Suits lockstep, where runs are cheap.
    pub is_focused: bool,
    /// Whether the schedule has rolling crashes (`nemesis::schedule::rolling_crashes`).
    pub has_rolling_crashes: bool,
    /// Whether nodes can be killed between two effects of a step.
    pub can_halt: bool,
    /// The protocol knowledge of the `adversary` fault.
    pub aim: cluster::nemesis::kinds::adversary::Aim,
    /// The maximum clock offset of each fault kind that has a limit.
    pub clock_errors_max: BTreeMap<&'static str, Nanos>,
    /// The hosts of test services, which get network faults only.
    pub test_hosts: Vec<NodeId>,
    /// The node whose script stops faults. It is cleared if the tests talk to that node.
    pub switch: Option<NodeId>,
    /// How membership changes affect processes.
    pub membership: Option<Membership>,
    pub actions: BTreeMap<String, ActionPlan>,
    /// The initial and the target version, if the client program takes `prepare_upgrade`.
    pub upgrade_hook: Option<[Option<String>; 2]>,
    /// Whether the run has a verdict even if a scripted fault waits in vain for its site.
    pub optional_sites: bool,
    /// With `model.needs_majority`: the kinds that may take the majority away, because the scenario
    /// names them.
    pub keeps_majority: Option<Vec<&'static str>>,
    /// Whether records name the leader, because a replay may elect another.
    pub records_leaders: bool,
    /// Whether trace events name the leader, for example because nodes have no `status`.
    pub follows_elections: bool,
    /// Whether all steps of the script share one assignment of roles.
    pub keeps_roles: bool,
    /// Whether a blocked link drops the segments of the kernel's TCP, which then backs off.
    pub has_backoff: bool,
}

/// The kind of a run's fault schedule. Scripted faults are injected under each.
#[derive(Default)]
pub enum Schedule {
    /// Faults are drawn independently, and may overlap.
    #[default]
    Random,
    /// Faults last longer, and stay within the system's tolerance.
    Availability(Terms, Option<Confirmation>),
    /// Faults are short, and leave time for blocks to be confirmed.
    Confirmation(Confirmation),
    /// The episode runner chooses the faults, and decides when clients invoke operations.
    Episodes(Vec<Episode>),
}

/// How clients invoke and retry operations.
#[derive(Default)]
pub struct ClientPlan {
    /// Number of clients.
    pub count: usize,
    /// The nodes that serve client requests.
    pub nodes: Vec<NodeId>,
    /// Operations per second over all clients; `None`: closed loop.
    pub rate: Option<f64>,
    /// The timeout after which an operation is indeterminate.
    pub op_timeout: Duration,
    /// Scripted operations. If there are any, they replace those of the workload.
    pub script: Vec<(ScriptedOp, Operation)>,
    /// The operations that do not write.
    pub reads: Reads,
    /// A run with fewer successful operations is vacuous.
    pub min_ok: u64,
    /// Whether an attempt of a client may start a process.
    pub has_command_lines: bool,
    pub sql: Option<SqlPlan>,
    /// Whether the system applies a duplicated client request at most once.
    pub retry_safe: bool,
    /// Scales the clients' back-off after a refusal. With `None`, they do not retry.
    pub backoff: Option<u64>,
    /// The period of the lulls in the load, if there are any.
    pub lull_period: Option<Duration>,
    /// If the load is only a trickle: the time in which it must still reach `min_ok`.
    pub trickle: Option<Duration>,
    /// With the heuristic `reread`: how long clients write.
    pub writing_time: Option<Duration>,
    /// Whether faults take the node that acknowledges writes for the leader.
    pub follows_writes: bool,
    /// Whether final operations that keep failing are repeated ever more slowly.
    pub backs_off: bool,
    /// Whether nodes support `local-read`, so that replicas can be compared.
    pub has_local_reads: bool,
    /// Whether `local-read` replies can carry a version, for comparison during the workload.
    pub has_versioned_reads: bool,
    /// Whether a version may later have another value.
    pub reuses_versions: bool,
    /// The keys to compare in addition to the workload's.
    pub replica_keys: Vec<serde_json::Value>,
}

pub struct SqlPlan {
    /// The nodes that take all reads, if any do.
    pub replicas: Vec<NodeId>,
    pub has_rounds: bool,
    pub has_only_rounds: bool,
}

/// What the cluster must do after the last heal.
pub struct RecoveryPlan {
    /// How long the healed cluster may take to make progress.
    pub limit: Duration,
    /// The run stops waiting once crashes have taken it away.
    pub quorum: Option<Quorum>,
    /// Whether a system that may only be slow gets more time.
    pub may_extend: bool,
    /// The kinds of operation that need no answer.
    pub blocking: Vec<String>,
    /// The protocol family's definition of progress.
    pub progress: Progress,
    /// When a block is final, if the system declares it.
    pub confirmation: Option<Confirmation>,
    /// Whether a node may forward a request to a peer that replies to the client.
    pub forwards: bool,
    /// How long final reads may lack an acknowledged write, if that is checked.
    pub durable_within: Option<Duration>,
    /// The indexes of the workloads whose final reads are followed by reads at each node.
    pub read_at_each_node: Vec<usize>,
    /// The extra time for final reads whose number grows with the length of the run.
    pub verification_time: Duration,
}

/// Which exits of nodes are findings, and which nodes are restarted.
#[derive(Default)]
pub struct ExitPlan {
    pub rules: BTreeMap<NodeId, super::ExitRule>,
    /// A node that exits with one of these messages in its log is restarted.
    pub transient_errors: Vec<String>,
    /// Whether the system promises that its state survives a crash. If not, a node that exits by
    /// itself stays down: a restart would lose state that the system never promised to keep.
    pub durable: bool,
    /// Whether the promise also covers this run's power losses.
    pub keeps_state: bool,
    /// Whether a node that survives a disk error must serve again without a restart.
    pub recovers_from_disk_errors: bool,
    /// The nodes that are not restarted once the workload has begun.
    pub doomed: Vec<NodeId>,
}

impl Schedule {
    /// Episodes exclude the other kinds, which is checked when a scenario is prepared.
    pub fn choose(availability: Option<Terms>, system: &System, scenario: &Settings) -> Schedule {
        match (availability, system.promises.confirmation(), scenario.episodes()) {
            (Some(terms), confirmation, _) => Schedule::Availability(terms, confirmation),
            (None, Some(confirmation), _) => Schedule::Confirmation(confirmation),
            (None, None, []) => Schedule::Random,
            (None, None, episodes) => Schedule::Episodes(episodes.to_vec()),
        }
    }

    /// Whether checks rely on periods without faults, under a steady load.
    pub fn has_quiet_times(&self) -> bool {
        matches!(self, Schedule::Availability(..) | Schedule::Confirmation(_))
    }

    /// The system's promise that bounds the duration of a fault.
    pub(super) fn confirmation(&self) -> Option<Confirmation> {
        match *self {
            Schedule::Availability(_, confirmation) => confirmation,
            Schedule::Confirmation(confirmation) => Some(confirmation),
            Schedule::Random | Schedule::Episodes(_) => None,
        }
    }
}

impl RecoveryPlan {
    /// How long a node is awaited that is silent, or still catches up.
    pub fn longest_wait(&self) -> Duration {
        self.limit.max(limits::SILENCE_MIN).saturating_mul(limits::CATCH_UP_FACTOR as u32)
    }
}

impl FaultPlan {
    /// Whether a fault is a disaster recovery. Such a fault would outlast a stall, so it is never
    /// injected during one.
    pub(super) fn is_recovery(&self, kind: &FaultKind) -> bool {
        let mut names = self.membership.iter().flat_map(|it| &it.recoveries);
        names.any(|name| name == cluster::nemesis::kinds::operators::request(kind))
    }
}

impl Plan {
    /// The number of request senders: the clients, the operator, one for reading states
    /// or for killing commands, and one for the health probe.
    pub fn senders(&self) -> usize {
        self.clients.count
            + 1
            + usize::from(
                self.clients.has_versioned_reads
                    || self.commands.is_some()
                    || self.bursts.is_some(),
            )
            + usize::from(self.has_health_probe())
    }

    pub(super) fn has_health_probe(&self) -> bool {
        self.bursts.is_some() || self.clients.has_local_reads
    }

    /// The readiness probe: a request without an effect on the checked state.
    pub fn probe(&self) -> AnyRequest {
        self.probe.clone().unwrap_or_else(|| self.workload.probe())
    }

    /// Whether any fault or operation may wait for a trace event or a message.
    pub fn has_triggers(&self) -> bool {
        !self.faults.moments.is_empty() || self.scripted_triggers().next().is_some()
    }

    /// The triggers of scripted faults and operations.
    pub fn scripted_triggers(&self) -> impl Iterator<Item = EventTrigger> {
        let faults = self.faults.script.iter().flat_map(|(script, _)| stage::triggers(script));
        faults.chain(self.clients.script.iter().filter_map(|(script, _)| script.when.clone()))
    }
}
