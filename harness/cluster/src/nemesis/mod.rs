//! The nemesis: the catalogue of faults, their planning and their schedule.
//!
//! Each fault kind maps a [`View`] of the cluster to a [`Plan`], which the coordinator executes.
//! Its only randomness is the [`Draw`] that it is given. The seed alone determines when faults are
//! due ([`schedule`]). Their targets may depend on the cluster's state, so they are recorded, and
//! [`plan_from_params`] rebuilds the plan for a replay.

mod action;
mod effects;
pub mod episode;
mod hooks;
pub mod impact;
pub mod kinds;
pub mod needs;
pub mod params;
mod planning;
pub mod roles;
pub mod schedule;
mod support;
pub mod targets;

use protocol::NodeId;
use results::fault_group::Group;
use results::spelling;
use serde_json::{Map, Value as Json};
use workloads::random::Draw;

use crate::net::Effect;
use crate::system::Byzantine;
use crate::time::Nanos;
pub use action::{ClockSetting, FaultAction, HaltPoint};
pub use hooks::{Context, Hooks};
pub use kinds::damage::{Damage, DamageKind};
pub use kinds::kill::HALT_KEYS;
pub use kinds::membership::{Members, removes_several};
pub use kinds::restart::Restart;
pub use planning::{LINK_DESCRIPTIONS, restrict_to_live};

#[derive(Debug)]
pub struct FaultKind {
    /// The kebab-case name, as in `--faults` and in records.
    pub name: &'static str,
    /// Its group, whose name `--faults` also accepts. `None` for an operator action.
    pub group: Option<Group>,
    /// A one-line description.
    pub summary: &'static str,
    /// The guarantee that a system must declare for this fault to be within its fault model.
    pub assumes: Option<Assumption>,
    /// The capability that it requires of the backend or the nodes.
    pub needs: Option<Need>,
    /// Draws a plan for this cluster, or returns the reason to skip the fault.
    pub plan: fn(&View<'_>, &mut Draw) -> Result<Plan, Skip>,
    /// Custom steps before and after `plan`.
    pub hooks: Hooks,
}

/// A promise of the system that a fault relies on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assumption {
    /// State survives a kill (`durable`).
    Durable,
    /// Single messages between peers may be lost (`peer_delivery = "lossy"`).
    LossyPeers,
    /// Messages between peers may be lost or duplicated. Forwarded client requests must then be
    /// idempotent (`retry_safe`), unless nodes forward none (`forwards = false`).
    RepeatedPeers,
    /// A client's request may be delivered twice (`retry_safe`).
    RetrySafe,
    /// Clock skew is tolerated: without limit, or up to the declared `clock_bound`.
    ClockBound,
    /// Nodes detect corrupted files (`notices_damage`).
    NoticesDamage,
    /// The system lists the fault, or its group, in `promises.faults`.
    Listed,
}

/// A capability without which a fault is unavailable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The harness routes the messages of clients one by one (stdio, lockstep).
    RoutedClients,
    /// Nodes communicate over TCP.
    Sockets,
    /// The harness owns the nodes' clocks (lockstep).
    OwnedClocks,
    /// The harness owns the nodes' disks (lockstep).
    OwnedDisks,
    /// Writes and syncs can fail (traced lockstep, or the feature `disk-errors`).
    DiskErrors,
    /// Syncs can block (traced lockstep, or the feature `late-sync`).
    DiskStalls,
    /// Writes can end early (traced lockstep).
    ShortWrites,
    /// Threads can be stopped at breakpoints (traced lockstep).
    Sites,
    /// Nodes can crash within a step on request (lockstep, feature `halt`).
    Halt,
    /// Nodes transfer leadership on request (feature `transfer`).
    Transfer,
    /// Nodes change the membership on request (feature `membership`).
    Membership,
    /// Nodes encrypt their links as PROTOCOL.md specifies (feature `key-exchange`).
    KeyExchange,
    /// The built-in clients are used, not a client program.
    OwnClients,
    /// Nodes can receive SIGTERM, and keep their state in real files.
    Restarts,
    /// The scenario names a second version.
    Upgrade,
    /// Nodes have several processes.
    Processes,
    /// Nodes have several processes, and restarting one of them does not invalidate the node's trace.
    ProcessRestarts,
    /// A second process can run with the identity of a node.
    Twins,
    /// Nodes alter their messages on request (feature `lie`).
    Lie,
    /// The system file declares the operator action.
    Action,
}

impl Need {
    /// The requirement, worded for messages.
    pub fn name(self) -> &'static str {
        match self {
            Need::RoutedClients => "mode stdio, or lockstep without ptrace",
            Need::Sockets => "mode tcp, or an unmodified binary in lockstep",
            Need::OwnedClocks => "mode lockstep, or an explicit request (`--faults clock`)",
            Need::OwnedDisks => "mode lockstep",
            Need::DiskErrors => "lockstep under ptrace, or nodes with the feature `disk-errors`",
            Need::DiskStalls => "lockstep under ptrace, or nodes that run with `late-sync`",
            Need::ShortWrites | Need::Sites => "lockstep under ptrace",
            Need::Halt => "mode lockstep and nodes that offer `halt`",
            Need::Transfer => "nodes or a client program with the feature `transfer`",
            Need::Membership => "nodes or a client program with the feature `membership`",
            Need::KeyExchange => {
                "nodes with the feature `key-exchange`; over TCP, the framing `lines`"
            }
            Need::OwnClients => "built-in clients, not a `client` program",
            Need::Restarts => "real time, or an unmodified binary in lockstep",
            Need::Upgrade => "a second version (`--upgrade-to`)",
            Need::Processes => "`[processes]` in the system file",
            Need::ProcessRestarts => {
                "`[processes]`, no `antithesis`, and no traces but `leader` log patterns (`--no-trace`)"
            }
            Need::Twins => {
                "mode stdio, lockstep without ptrace, or `{identity}` in the system file; and no `[roles]`"
            }
            Need::Lie => "nodes with the feature `lie`",
            Need::Action => "a matching `[action]` in the system file",
        }
    }
}

impl Assumption {
    /// The key of the system file's `[model]` that makes the promise.
    pub fn name(self) -> &'static str {
        match self {
            Assumption::Durable => "durable",
            Assumption::LossyPeers => "peer_delivery",
            Assumption::RepeatedPeers | Assumption::RetrySafe => "retry_safe",
            Assumption::ClockBound => "clock_bound",
            Assumption::NoticesDamage => "notices_damage",
            Assumption::Listed => "promises.faults",
        }
    }
}

/// The cluster as a fault sees it.
pub struct View<'a> {
    /// All members, in order. Twins are not among them.
    pub nodes: &'a [NodeView],
    pub byzantine: &'a Byzantine,
    /// The quorum size, if the system uses Byzantine quorums.
    pub quorum: Option<usize>,
    /// The ids of all clients, as in their messages.
    pub clients: &'a [NodeId],
    /// Whether nodes can be killed between two effects of a step.
    pub can_halt: bool,
    /// The running node that claims leadership in the highest term.
    pub leader: Option<usize>,
    /// The previous leader, if known.
    pub previous_leader: Option<usize>,
    /// The preferred target: the node whose event triggered the fault, or a scripted one.
    pub trigger_node: Option<usize>,
    /// The maximum offset of a clock from the run's time; `None`: unbounded.
    pub clock_error_max: Option<Nanos>,
    /// The adversarial scheduler's knowledge of the protocol.
    pub aim: kinds::adversary::Aim,
}

/// A node as a fault sees it.
#[derive(Clone, Debug)]
pub struct NodeView {
    pub id: NodeId,
    /// The node has been started and has not exited.
    pub up: bool,
    /// The node is stopped by a signal.
    pub paused: bool,
    /// The index of the last entry that the node is known to have applied.
    pub applied: u64,
    /// Its processes, if it has several.
    pub processes: Vec<kinds::process::ProcessView>,
}

/// A fault with all its choices resolved.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The affected nodes, as recorded.
    pub targets: Vec<NodeId>,
    /// The recorded parameters. Together with the targets they determine the action.
    pub params: Map<String, Json>,
    pub action: FaultAction,
}

impl Plan {
    /// Derives the parameters from the action.
    pub fn new(targets: Vec<NodeId>, action: FaultAction) -> Plan {
        Plan::with_notes(targets, Map::new(), action)
    }

    /// Like [`Plan::new`], with descriptive parameters such as the sides of a partition.
    pub(crate) fn with_notes(
        targets: Vec<NodeId>,
        notes: Map<String, Json>,
        action: FaultAction,
    ) -> Plan {
        let mut params = notes;
        params.extend(action.params().encode());
        Plan { targets, params, action }
    }
}

/// A plan that applies one effect to directed links, given as pairs of node indexes.
fn link_plan(
    view: &View<'_>,
    targets: Vec<NodeId>,
    notes: Map<String, Json>,
    links: &[(usize, usize)],
    effect: Effect,
) -> Plan {
    let id = |node: usize| view.nodes[node].id.clone();
    let links = links.iter().map(|&(from, to)| (id(from), id(to), effect)).collect();
    Plan::with_notes(targets, notes, FaultAction::Links(links))
}

/// Rebuilds a plan from its targets and parameters; `None` if they are incomplete.
///
/// # Errors
/// A parameter is invalid.
pub fn plan_from_params(
    kind: &FaultKind,
    targets: &[NodeId],
    params: &Map<String, Json>,
) -> Result<Option<Plan>, String> {
    let action = FaultAction::read(kind, targets, params)?;
    if kind.name == kinds::flap::KIND.name && kinds::flap::read(params)?.is_none() {
        return Ok(None);
    }
    Ok(action.map(|action| Plan { targets: targets.to_vec(), params: params.clone(), action }))
}

/// The reason why a fault cannot be injected now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skip(pub String);

/// Every kind of fault, grouped.
pub fn all() -> Vec<&'static FaultKind> {
    [
        kinds::kill::KINDS,
        kinds::damage::KINDS,
        kinds::disk::KINDS,
        kinds::pause::KINDS,
        &[kinds::stall::KIND],
        kinds::partition::KINDS,
        &[kinds::flap::KIND, kinds::ring::KIND],
        kinds::drop::KINDS,
        &[kinds::zones::KIND],
        kinds::messages::KINDS,
        kinds::tcp::KINDS,
        kinds::client_links::KINDS,
        kinds::clock::KINDS,
        kinds::transfer::KINDS,
        kinds::membership::KINDS,
        kinds::restart::KINDS,
        kinds::upgrade::KINDS,
        kinds::process::KINDS,
        &[kinds::adversary::KIND, kinds::twins::KIND, kinds::lie::KIND, kinds::mitm::KIND],
        &kinds::operators::kinds(),
    ]
    .concat()
}

impl FaultKind {
    pub fn group_name(&self) -> &'static str {
        self.group.map_or("action", Group::name)
    }
}

pub fn by_name(name: &str) -> Option<&'static FaultKind> {
    all().into_iter().find(|kind| kind.name == name)
}

/// Whether a scenario asks for any fault, drawn or scripted.
pub fn are_requested(scenario: &results::Settings) -> bool {
    scenario.faults.iter().any(|name| name != "none") || !scenario.fault.is_empty()
}

/// The message about a name that is no fault, no group and none of `others`.
pub fn unknown(name: &str, others: &[&'static str]) -> String {
    let known = all().into_iter().flat_map(|kind| [kind.name, kind.group_name()]);
    let hint =
        spelling::hint(name, known.chain(others.iter().copied()), "`whitewater list faults`");
    format!("no fault or group called `{name}`: {hint}")
}

/// The kinds that these fault and group names select, in catalogue order without duplicates.
///
/// # Errors
/// A name is unknown.
pub fn select(names: &[String]) -> Result<Vec<&'static FaultKind>, String> {
    let all = all();
    for name in names.iter().map(|it| it.trim_prefix(results::scenario::OFF)) {
        let known = name == "all" || name == "none" || all.iter().any(|kind| kind.is_called(name));
        if !known {
            return Err(unknown(name, &["all", "none"]));
        }
    }

    let omitted = || names.iter().filter_map(|it| it.strip_prefix(results::scenario::OFF));
    let is_selected = |kind: &&FaultKind| {
        (are_all(names) || names.iter().any(|it| it == "all" || kind.is_called(it)))
            && !omitted().any(|it| it == "all" || kind.is_called(it))
    };
    match Vec::from_iter(all.into_iter().filter(is_selected)) {
        none if none.is_empty() && omitted().next().is_some() => {
            Err(format!("`{}` leaves no fault; to run without faults, say `none`", names.join(",")))
        }
        selected => Ok(selected),
    }
}

/// Whether these names leave the choice of faults to whitewater.
pub fn are_all(names: &[String]) -> bool {
    !names.is_empty()
        && names.iter().all(|it| it == "all" || it.starts_with(results::scenario::OFF))
}

#[cfg(test)]
mod tests {
    use workloads::random::Stream;

    use super::*;

    #[test]
    fn a_name_with_a_prefix_omits_a_fault_or_a_group() {
        let names = |all: &str| Vec::from_iter(all.split(',').map(str::to_owned));
        let selected =
            |all| select(&names(all)).map(|it| Vec::from_iter(it.iter().map(|it| it.name)));

        assert_eq!(selected("no-kill,kill-one,pause-one"), Ok(vec!["pause-one"]));
        assert_eq!(selected("no-kill"), selected("all,no-kill"));
        assert!(selected("kill,no-kill").unwrap_err().contains("leaves no fault"));
        assert!(selected("all,no-luck").unwrap_err().contains("`luck`"));
        assert_eq!(["all,no-kill", "all,kill"].map(|it| are_all(&names(it))), [true, false]);
    }

    pub(super) fn nodes(n: usize) -> Vec<NodeView> {
        (1..=n)
            .map(|i| NodeView {
                id: NodeId::new(format!("n{i}")),
                up: true,
                paused: false,
                applied: i as u64,
                processes: vec![kinds::process::ProcessView { name: "main".into(), hit: None }],
            })
            .collect()
    }

    pub(super) fn view(nodes: &[NodeView], leader: Option<usize>) -> View<'_> {
        static CLIENTS: std::sync::LazyLock<Vec<NodeId>> =
            std::sync::LazyLock::new(|| vec!["c0".into(), "c1".into()]);
        static BYZANTINE: std::sync::LazyLock<Byzantine> = std::sync::LazyLock::new(|| Byzantine {
            originals: vec!["n1".into()],
            twins: vec!["n99".into()],
        });
        View {
            nodes,
            byzantine: &BYZANTINE,
            quorum: None,
            clients: &CLIENTS,
            can_halt: true,
            leader,
            previous_leader: None,
            trigger_node: None,
            clock_error_max: None,
            aim: kinds::adversary::Aim::default(),
        }
    }

    #[test]
    fn fault_and_group_names_are_unambiguous() {
        let kinds = all();
        for (i, kind) in kinds.iter().enumerate() {
            for other in &kinds[i + 1..] {
                assert_ne!(kind.name, other.name);
                assert!(kind.name != other.group_name() || kind.group == other.group);
            }
            assert_eq!(Group::of_fault(kind.name), kind.group);
        }
    }

    #[test]
    fn an_unknown_fault_is_rejected_with_the_nearest_name() {
        let error = select(&["kil".into()]).unwrap_err();
        assert!(error.contains("`kil`: did you mean `kill`?"), "{error}");
        assert!(select(&["none".into()]).unwrap().is_empty());
        let of_group = all().into_iter().filter(|kind| kind.group == Some(Group::Pause)).count();
        assert_eq!(select(&["pause".into(), "pause-one".into()]).unwrap().len(), of_group);
    }

    #[test]
    fn every_fault_has_a_replayable_plan_for_three_to_seven_nodes() {
        for n in 3..=7 {
            let nodes = nodes(n);
            for kind in all() {
                let trigger_node = kinds::stall::is_stall(kind).then_some(1);
                let view = View { trigger_node, ..view(&nodes, Some(0)) };
                for counter in 0..50 {
                    let plan = (kind.plan)(&view, &mut Stream::new(1, kind.name).at(counter))
                        .unwrap_or_else(|skip| panic!("{} of {n}: {}", kind.name, skip.0));
                    assert!(!plan.targets.is_empty(), "{}", kind.name);
                    // The record suffices to rebuild the plan.
                    let rebuilt = plan_from_params(kind, &plan.targets, &plan.params);
                    assert_eq!(rebuilt, Ok(Some(plan.clone())), "{}", kind.name);
                    match plan.action {
                        FaultAction::Kill(nodes)
                        | FaultAction::Pause(nodes)
                        | FaultAction::Restart(nodes, _)
                        | FaultAction::Process(nodes, ..)
                        | FaultAction::Halt(nodes, _)
                        | FaultAction::Lie(nodes, _)
                        | FaultAction::Damage(nodes, _)
                        | FaultAction::Disk(nodes, _)
                        | FaultAction::Clock(nodes, _) => assert!(!nodes.is_empty()),
                        FaultAction::Transfer(to) => assert_ne!(to, nodes[0].id),
                        FaultAction::Act(node) | FaultAction::Stall(node, _) => {
                            assert_eq!(plan.targets, [node]);
                        }
                        FaultAction::Members(steps) => {
                            for step in steps {
                                assert!(!step.voters.is_empty() && step.voters.len() < n);
                                let others = |id| !step.voters.contains(id);
                                assert!(step.learners.iter().all(others));
                            }
                        }
                        FaultAction::Links(links) => {
                            assert!(!links.is_empty());
                            assert!(links.iter().all(|(from, to, _)| from != to));
                        }
                    }
                }
            }
        }
    }

    #[test]
    fn the_trigger_node_is_a_target() {
        let nodes = nodes(5);
        for name in ["kill-one", "pause-one", "partition-leader", "clock-jump"] {
            let kind = by_name(name).unwrap();
            for counter in 0..20 {
                let view = View { trigger_node: Some(3), ..view(&nodes, Some(0)) };
                let plan = (kind.plan)(&view, &mut Stream::new(1, name).at(counter)).unwrap();
                assert!(plan.targets.contains(&"n4".into()), "{name}: {:?}", plan.targets);
            }
        }
    }

    #[test]
    fn every_fault_is_skipped_without_running_nodes() {
        let mut nodes = nodes(1);
        nodes[0].up = false;
        let view = view(&nodes, None);
        for kind in all() {
            assert!((kind.plan)(&view, &mut Stream::new(1, "x").at(0)).is_err(), "{}", kind.name);
        }
    }
}
