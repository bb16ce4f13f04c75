//! Selects a scenario's faults, and checks them against the system's fault model.
//!
//! A failure under a fault that the system does not promise to tolerate need not be a bug. A group
//! of faults therefore yields only the tolerated kinds, whereas a kind that the user names is
//! selected whenever it is supported.

pub(super) mod script;

use std::collections::BTreeMap;

use checker::families::{Failures, Progress};
use cluster::nemesis::kinds::clock;
use cluster::nemesis::kinds::operators;
use cluster::nemesis::kinds::stall;
use cluster::nemesis::{self, Assumption, FaultKind, Need};
use cluster::system::{Conditional, Options, Promises, System, model};
use engine::coordinator::event::Nanos;
use protocol::describe::Describe;
use protocol::framing::Framing;
use protocol::launch::Disk;
use protocol::lockstep::{FEATURE_DISK_ERRORS, FEATURE_LATE_SYNC};
use results::Settings;
use results::fault_group::Group;
use results::manifest::PeerDelivery;
use results::scenario::Mode;
use results::script::ScriptedFault;

use super::availability::has_quiet_times;
use super::byzantine::{self, Quota};
use super::{Prepared, UsageError};

/// The faults of a run.
pub struct Faults {
    /// Kinds to draw from.
    pub chosen: Vec<&'static FaultKind>,
    /// The scripted faults.
    pub script: Vec<(ScriptedFault, &'static FaultKind)>,
    /// The promises that these faults rely on and the system does not make.
    pub outside: Vec<String>,
    /// The faults of the requested groups that are outside the system's model, each with the reason.
    pub left_out: Vec<String>,
    /// The faults that `faults` selects and the run does not draw, each with the reason.
    pub omitted: Vec<(&'static FaultKind, String)>,
    pub quota: Quota,
}

impl Prepared {
    /// The promises that the scenario's faults rely on and the system does not make.
    pub fn outside_model(&self) -> &[String] {
        &self.faults.outside
    }
}

/// Selects the faults of a scenario. A group yields only the kinds that the system promises to
/// tolerate and the backend supports. A kind that is listed by its own name is selected whenever it
/// is supported.
///
/// # Errors
/// A fault is unknown, invalid or unsupported.
pub fn choose(
    scenario: &Settings,
    system: &System,
    describe: Option<&Describe>,
) -> Result<Faults, UsageError> {
    if scenario.availability == Some(true) && scenario.upgrade_to.is_some() {
        return Err(UsageError(
            "--availability cannot be combined with --upgrade-to: progress is not checked during \
             or after an upgrade; use two runs"
                .into(),
        ));
    }

    for (name, action) in &system.action {
        operators::declare(name, &action.summary);
    }
    let is_fault =
        |name: &String| nemesis::all().iter().any(|it| it.name == name || it.group_name() == name);
    if let Some(name) = system.promises.faults.iter().find(|name| !is_fault(name)) {
        return Err(UsageError(format!("`promises.faults`: {}", nemesis::unknown(name, &[]))));
    }

    let kinds = nemesis::select(&scenario.faults).map_err(UsageError)?;
    if !system.backend(scenario.mode).capabilities().virtual_time && clocks_are_asked_for(scenario)
    {
        tracer::check_architecture()
            .map_err(|why| UsageError(format!("cannot inject clock faults in real time: {why}")))?;
    }

    let mut left_out = Vec::new();
    let mut outside = Vec::new();
    let mut chosen = Vec::new();
    let mut omitted = Vec::new();
    let mut unsupported = None;
    for kind in kinds.into_iter().filter(|kind| !is_unrequested(kind, scenario, system, describe)) {
        let by_name = scenario.faults.iter().any(|name| name == kind.name);
        if let Err(error) = check_fault(kind, scenario, system, describe) {
            if by_name {
                return Err(error);
            }
            let why = error.0.trim_prefix(&format!("fault {} ", kind.name));
            omitted.push((kind, why.to_owned()));
            unsupported = Some(error);
            continue;
        }

        if stall::is_stall(kind) && has_quiet_times(scenario, system) {
            let why = "--availability and a confirmation depth need periods without faults";
            if by_name {
                return Err(UsageError(format!("stalls can only be scripted here: {why}")));
            }
            omitted.push((kind, format!("is left out, because {why}")));
            continue;
        }
        if kind.needs == Some(Need::Upgrade) {
            // Upgrade faults are scheduled by the rolling upgrade, not drawn at random.
            continue;
        }
        if byzantine::is_byzantine(kind) && !by_name && !byzantine::are_wanted(scenario, system) {
            left_out.push(format!("{} (needs `byzantine` above 0)", kind.name));
            omitted.push((kind, "needs `byzantine` above 0".to_owned()));
            continue;
        }

        let is_bounded = !by_name;
        match broken(kind, is_bounded, scenario, system, describe) {
            None => chosen.push(kind),
            Some(assumption) if by_name => {
                refuse_stream(kind, assumption, system, scenario.mode)?;
                outside.push(assumption.name().to_owned());
                chosen.push(kind);
            }
            Some(assumption) => {
                let key = key_of(assumption, scenario.mode, system);
                left_out.push(format!("{} (needs `{key}`)", kind.name));
                omitted.push((kind, format!("needs `{key}`")));
            }
        }
    }

    let quota = Quota::new(scenario, system, &chosen)?;
    if quota.count > model::tolerated_byzantine(&system.model, scenario.nodes) {
        outside.push(byzantine::TOLERATES.to_owned());
    }
    let script = script::faults(scenario, system, describe, &quota, &mut outside)?;

    if chosen.is_empty() && script.is_empty() {
        if !left_out.is_empty() {
            return Err(UsageError(format!(
                "all requested faults are outside the fault model of system {}: {}; request a fault \
                 by its own name to inject it anyway",
                system.name,
                left_out.join(", ")
            )));
        }
        if let Some(error) = unsupported {
            return Err(error);
        }
    }

    outside.sort_unstable();
    outside.dedup();
    Ok(Faults { chosen, script, outside, left_out, omitted, quota })
}

/// Whether the system tolerates an opt-in fault: its file lists it, or its nodes or promises ask
/// for it.
pub fn is_listed(kind: &FaultKind, system: &System, describe: Option<&Describe>) -> bool {
    let Promises { faults, disk_errors, disk_stalls, .. } = &system.promises;
    let is_promised = match kind.needs {
        Some(Need::DiskErrors) => Conditional::may_hold(disk_errors),
        Some(Need::DiskStalls) => Conditional::may_hold(disk_stalls),
        _ => false,
    };
    let is_offered =
        kind.group == Some(Group::Disk) && system.offers(describe, FEATURE_DISK_ERRORS);
    is_promised || is_offered || faults.iter().any(|name| kind.is_called(name))
}

/// Whether this is an opt-in fault that neither the system nor the user enabled. The user enables
/// it by naming the fault, or a group that has only opt-in faults.
pub fn is_unrequested(
    kind: &FaultKind,
    scenario: &Settings,
    system: &System,
    describe: Option<&Describe>,
) -> bool {
    let is_opt_in = |kind: &FaultKind| kind.assumes == Some(Assumption::Listed);
    let is_opt_in_group =
        || nemesis::all().into_iter().filter(|it| it.group == kind.group).all(is_opt_in);
    let requests =
        |name: &String| name == kind.name || (name == kind.group_name() && is_opt_in_group());
    is_opt_in(kind) && !is_listed(kind, system, describe) && !scenario.faults.iter().any(requests)
}

/// Checks that the backend and the system support a fault.
pub fn check_fault(
    kind: &FaultKind,
    scenario: &Settings,
    system: &System,
    describe: Option<&Describe>,
) -> Result<(), UsageError> {
    let (name, backend) = (kind.name, system.backend(scenario.mode));
    let hits_datagrams = kind.is_message_fault() && system.loses_only_datagrams(scenario.mode);
    if !kind.is_supported_by(backend) && !hits_datagrams {
        return Err(UsageError(format!(
            "fault {name} is unsupported in {}: it needs {} (--mode)",
            backend.label(),
            Vec::from_iter(kind.backends().map(|it| it.label())).join(", or ")
        )));
    }
    if system.would_split_volume(name, scenario) {
        return Err(UsageError(format!(
            "fault {name} is unsupported: it would split a shared volume"
        )));
    }

    let action = (kind.needs == Some(Need::Action)).then(|| operators::request(kind).to_owned());
    if let Some(since) = action.as_ref().and_then(|it| system.action.get(it)?.since.as_ref())
        && !system.is_at_least(since)
    {
        return Err(UsageError(format!("fault {name} needs version {since} or later")));
    }
    if let Some(tool) = action.as_ref().and_then(|it| system.action.get(it)?.tool.as_ref())
        && !system.has_built(tool)
    {
        return Err(UsageError(format!(
            "fault {name} needs {tool}, which was not built (--rebuild)"
        )));
    }

    if let Some(rules) = &system.membership
        && (kind.needs == Some(Need::Membership)
            || action.is_some_and(|it| rules.recoveries.contains(&it)))
    {
        // In a cluster of two voters, the removed voter may exit before the other learns that the
        // removal was committed.
        if scenario.nodes < 3 {
            return Err(UsageError(format!("fault {name} needs at least 3 nodes (--nodes)")));
        }
        if rules.max_non_voters.is_some_and(|max| max.get() == 1) && nemesis::removes_several(kind)
        {
            return Err(UsageError(format!(
                "fault {name} needs `membership.max_non_voters` above 1"
            )));
        }
    }

    if kind.group == Some(Group::Adversary) && scenario.nodes < 2 {
        return Err(UsageError(format!("fault {name} needs at least 2 nodes (--nodes)")));
    }

    let own_clients = kind.needs_client_links().then_some(Need::OwnClients);
    let missing = own_clients.into_iter().chain(kind.needs).find(|need| match need {
        Need::Action => !system.action.contains_key(operators::request(kind)),
        _ => !offers(*need, scenario, system, describe),
    });
    missing.map_or(Ok(()), |need| Err(UsageError(format!("fault {name} needs {}", need.name()))))
}

/// Whether the backend and the system meet a requirement.
pub fn offers(
    need: Need,
    scenario: &Settings,
    system: &System,
    describe: Option<&Describe>,
) -> bool {
    let of_client = |name| system.client.as_ref().is_some_and(|client| client.offers(name));
    let feature = |name: &str| system.offers(describe, name);
    let can = system.backend(scenario.mode).capabilities();

    match need {
        Need::RoutedClients => can.routes_messages,
        Need::Sockets => can.tcp_faults,
        Need::OwnedClocks => {
            // Maelstrom has no clock faults, so its nodes may rely on clocks without declaring it.
            let is_undeclared = system.maelstrom && can.routes_messages && can.intercepts_syscalls;
            (can.virtual_time && !is_undeclared) || clocks_are_asked_for(scenario)
        }
        Need::OwnedDisks => can.disk_faults,
        Need::DiskErrors => {
            can.disk_faults && (can.intercepts_syscalls || feature(FEATURE_DISK_ERRORS))
        }
        Need::DiskStalls => {
            let syncs_late = scenario.disk == Disk::LateSync && feature(FEATURE_LATE_SYNC);
            can.disk_faults && (can.intercepts_syscalls || syncs_late)
        }
        Need::Sites | Need::ShortWrites => can.intercepts_syscalls,
        Need::Halt => can.crash_points && (can.intercepts_syscalls || feature("halt")),
        Need::Transfer => feature("transfer") || of_client("transfer"),
        Need::Membership => feature("membership") || of_client("membership"),
        Need::KeyExchange => {
            let is_framed = can.message_faults && system.stream_framing() == Framing::Lines;
            feature("key-exchange") && (can.routes_messages || is_framed)
        }
        Need::OwnClients => system.client.is_none(),
        Need::Restarts => can.restarts,
        Need::Upgrade => system.upgrade.is_some(),
        Need::Processes => {
            let nodes = system.nodes(scenario.nodes);
            nodes.iter().any(|node| !system.process_names(node, &nodes).is_empty())
        }
        Need::ProcessRestarts => {
            let observers = &system.observer;
            let has_only_leaders = system.is_observed()
                && observers.decoder.is_none()
                && !observers.state_lines
                && observers.library.is_none()
                && observers.log.iter().all(|pattern| pattern.event == "leader");
            offers(Need::Processes, scenario, system, describe)
                && !system.antithesis
                && (!scenario.trace || !system.writes_traces(describe) || has_only_leaders)
        }
        Need::Twins => system.can_have_twins(scenario.mode),
        Need::Lie => feature("lie"),
        Need::Action => !system.action.is_empty(),
    }
}

/// In real time, clock faults are opt-in: `all` does not include them.
fn clocks_are_asked_for(scenario: &Settings) -> bool {
    let is_clock = |name: &str| {
        let kinds = nemesis::all().into_iter();
        let mut kinds = kinds.filter(|kind| kind.needs == Some(Need::OwnedClocks));
        kinds.any(|kind| kind.name == name || kind.group_name() == name)
    };
    scenario.faults.iter().any(|name| is_clock(name))
        || scenario.fault.iter().any(|script| is_clock(&script.kind))
}

/// The maximum clock error of each kind of clock fault. A kind that is listed by name in `faults`
/// has no maximum.
pub fn clock_errors_max(scenario: &Settings, system: &System) -> BTreeMap<&'static str, Nanos> {
    let Some(bound) = system.model.clock_bound else { return BTreeMap::new() };
    let kinds = nemesis::all().into_iter();
    kinds
        .filter(|kind| kind.assumes == Some(Assumption::ClockBound))
        .filter(|kind| !scenario.faults.iter().any(|name| name == kind.name))
        .map(|kind| (kind.name, clock::error_max(bound.0)))
        .collect()
}

/// The promise that the fault relies on and the system does not make. `is_bounded` says whether the
/// fault keeps clocks within the system's declared bound, if there is one.
fn broken(
    kind: &FaultKind,
    is_bounded: bool,
    scenario: &Settings,
    system: &System,
    describe: Option<&Describe>,
) -> Option<Assumption> {
    let trusts_clocks = || Options::of(system, describe).trust_clocks(&scenario.options);
    kind.assumes.filter(|assumption| match assumption {
        Assumption::Durable => !system.model.durable,
        Assumption::LossyPeers => !system.is_lossy(scenario.mode),
        Assumption::RepeatedPeers => {
            let is_safe = system.model.retry_safe || !system.model.forwards;
            !(is_safe && system.is_lossy(scenario.mode))
        }
        Assumption::RetrySafe => !system.model.retry_safe,
        Assumption::ClockBound => match system.model.clock_bound {
            Some(_) => !is_bounded,
            None => trusts_clocks(),
        },
        Assumption::NoticesDamage => !system.model.notices_damage,
        // Only a protocol without quorums needs synchrony to be safe.
        Assumption::Listed if kind.group == Some(Group::Adversary) => {
            system.family().progress == Progress::Convergence && !is_listed(kind, system, describe)
        }
        // A Byzantine family promises to tolerate these faults through `tolerates`, which `Quota`
        // checks.
        Assumption::Listed if super::byzantine::is_byzantine(kind) => {
            system.family().failures != Failures::Byzantine && !is_listed(kind, system, describe)
        }
        Assumption::Listed => !is_listed(kind, system, describe),
    })
}

/// The key of the system file that would make the promise.
fn key_of(assumption: Assumption, mode: Mode, system: &System) -> &'static str {
    let is_about_messages =
        matches!(assumption, Assumption::LossyPeers | Assumption::RepeatedPeers);
    match is_about_messages && !system.is_lossy(mode) {
        // The system tolerates loss, but a byte stream has no message boundaries.
        true if system.model.peer_delivery == PeerDelivery::Lossy => "peer_framing",
        true => "peer_delivery",
        false => assumption.name(),
    }
}

/// Refuses a message fault on a byte stream, which has no messages to drop.
fn refuse_stream(
    kind: &FaultKind,
    assumption: Assumption,
    system: &System,
    mode: Mode,
) -> Result<(), UsageError> {
    let has_messages = system.is_lossy(mode);
    match assumption {
        Assumption::LossyPeers | Assumption::RepeatedPeers if !has_messages => {
            Err(UsageError(format!(
                "fault {} needs peers that tolerate message loss: system {} does not \
             declare `peer_delivery = \"lossy\"` and a `peer_framing` or a UDP port",
                kind.name, system.name
            )))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn system(text: &str) -> System {
        let base = "name = \"x\"\ncommand = [\"x\"]\npeer_framing = \"lines\"\n\
                    modes = [\"tcp\", \"stdio\", \"lockstep\"]\n[model]\n\
                    family = \"raft\"\n";
        let promises = "durable = true\nretry_safe = false\nforwards = false\n\
                        peer_delivery = \"lossy\"\n";
        toml::from_str(&format!("{base}{}", if text.is_empty() { promises } else { text })).unwrap()
    }

    fn chosen(scenario: &Settings, system: &System) -> Vec<&'static str> {
        let describe = json!({
            "name": "x", "version": "1", "protocol": 1, "family": "raft", "modes": [], "features": ["halt"],
        });
        let describe: Describe = serde_json::from_value(describe).unwrap();
        let faults = choose(scenario, system, Some(&describe)).unwrap_or_else(|e| panic!("{e}"));
        faults.chosen.iter().map(|kind| kind.name).collect()
    }

    #[test]
    fn groups_select_only_supported_and_promised_faults() {
        let scenario = |mode| Settings { mode, ..Settings::default() };
        let tcp = chosen(&scenario(Mode::Tcp), &system(""));
        assert!(tcp.contains(&"replay-all") && tcp.contains(&"client-links-delay"), "{tcp:?}");
        for absent in ["clock-jump", "client-links-drop", "client-links-replay"] {
            assert!(!tcp.contains(&absent), "{absent}");
        }
        let lockstep = chosen(&scenario(Mode::Lockstep), &system(""));
        for present in ["clock-jump", "client-links-drop"] {
            assert!(lockstep.contains(&present), "{present}");
        }
        assert!(!lockstep.contains(&"client-links-replay"), "a request is not safe to repeat");
        assert!(!lockstep.contains(&"damage-one"), "nobody promised to notice it");
        let forwarding = system("durable = true\nretry_safe = false\npeer_delivery = \"lossy\"\n");
        let fair = chosen(&scenario(Mode::Stdio), &forwarding);
        assert!(fair.contains(&"drop-all") && fair.contains(&"reorder-all"), "{fair:?}");
        for absent in ["duplicate-all", "replay-all"] {
            assert!(!fair.contains(&absent), "a request may be handed on in a message: {absent}");
        }
        let forgetful = system(
            "durable = false\nretry_safe = true\npeer_delivery = \"fifo\"\nclock_bound = \"1s\"\n",
        );
        let fair = chosen(&scenario(Mode::Lockstep), &forgetful);
        assert!(fair.contains(&"client-links-replay") && fair.contains(&"pause-one"));
        assert!(fair.contains(&"clock-jump"), "clocks stay within the bound");
        let asked = Settings { faults: vec!["clock".into()], ..Settings::default() };
        assert_eq!(chosen(&asked, &system("")), ["clock-jump", "clock-drift"], "in real time");
        for absent in ["kill-one", "drop-all", "reorder-all"] {
            assert!(!fair.contains(&absent), "{absent}");
        }
    }

    #[test]
    fn only_clocks_beyond_the_declared_bound_are_outside_the_promises() {
        let bounded = system(
            "durable = true\nretry_safe = true\npeer_delivery = \"lossy\"\nclock_bound = \"100ms\"\n",
        );
        let script = |params: serde_json::Value| {
            let fault = json!({ "kind": "clock-jump", "targets": ["n1"], "params": params });
            (vec![], vec![serde_json::from_value(fault).unwrap()])
        };
        for ((faults, fault), is_outside) in [
            ((vec!["all".to_owned()], vec![]), false),
            ((vec!["clock".to_owned()], vec![]), false),
            ((vec!["clock".to_owned(), "clock-jump".to_owned()], vec![]), true),
            (script(json!({})), false),
            (script(json!({ "offset_ns": 50_000_000 })), false),
            (script(json!({ "offset_ns": 60_000_000 })), true),
        ] {
            let scenario = Settings { mode: Mode::Lockstep, faults, fault, ..Settings::default() };
            let chosen = choose(&scenario, &bounded, None).unwrap_or_else(|e| panic!("{e}"));
            let expected: &[&str] = if is_outside { &["clock_bound"] } else { &[] };
            assert_eq!(chosen.outside, expected, "{:?} {:?}", scenario.faults, scenario.fault);
            let limits = clock_errors_max(&scenario, &bounded);
            assert_eq!(limits.get("clock-drift"), Some(&50_000_000));
            let is_named = scenario.faults.iter().any(|name| name == "clock-jump");
            assert_eq!(limits.contains_key("clock-jump"), !is_named);
        }
    }

    #[test]
    fn a_named_fault_that_is_unsupported_is_refused() {
        for (faults, expected) in [
            ("damage", "needs lockstep without ptrace, or lockstep under"),
            ("client-links-drop", "unsupported in real time over TCP"),
        ] {
            let scenario = Settings { faults: vec![faults.into()], ..Settings::default() };
            let error = choose(&scenario, &system(""), None).err().unwrap().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn scripts_are_checked_before_anything_runs() {
        for (fault, expected) in [
            (json!({ "kind": "kill-one", "params": { "stage": true } }), "`stage` needs `for`"),
            (
                json!({ "kind": "kill-one", "for": "1s", "params": { "stage": 1 } }),
                "true or a trigger",
            ),
            (json!({ "kind": "kill-one", "params": { "ask": "n9" } }), "`ask` needs"),
            (json!({ "kind": "kill-one", "params": { "agree": "idx" } }), "`agree` needs"),
            (json!({ "kind": "kill-won" }), "no fault called `kill-won`"),
            (json!({ "kind": "damage-one" }), "needs lockstep without ptrace, or lockstep under"),
            (json!({ "kind": "kill-one", "targets": ["n9"] }), "no node called `n9`"),
            (json!({ "kind": "kill-one", "when": { "moment": "x" } }), "no moment `x`"),
            (
                json!({ "kind": "kill-one", "targets": ["n1"], "params": { "halt_after": 1 } }),
                "`halt_after` needs",
            ),
            (
                json!({ "kind": "drop-all", "targets": ["n1"], "params": { "links": ["n1"] } }),
                "no link such as",
            ),
        ] {
            let script: ScriptedFault = serde_json::from_value(fault).unwrap();
            let scenario = Settings { faults: vec![], fault: vec![script], ..Settings::default() };
            let error = choose(&scenario, &system(""), None).err().unwrap().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
