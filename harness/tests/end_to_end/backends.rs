//! Every fault and trigger on every backend: it takes effect, or the run is refused.
//!
//! Each fault must record its own evidence in `faults.jsonl`. Independently, `fixtures/probe.py`
//! logs the symptoms that a node sees. In real time, symptoms that depend on timing prove nothing,
//! because machine load can cause or hide them. A control run must show no evidence and no symptom.

use std::path::Path;
use std::sync::Mutex;

use results::exit_code::{USAGE, VALID};
use results::fault_log::{FaultEvent, FaultOp, read_fault_log};
use results::message_log::read_message_log;
use search::run::Backend;
use serde_json::Value as Json;

use crate::own_networks::allows_with;
use crate::scene::{Scene, read_json};

/// The proof that a fault took effect.
#[derive(Clone, Copy)]
struct Effect {
    /// The fault's evidence must have one of these fields, with a value other than 0.
    evidence: &'static [&'static str],
    /// A node must log this symptom.
    symptom: &'static str,
}

/// Depending on the backend, a blocked link drops messages, holds them, or cuts its connections.
const BLOCKED: &[&str] =
    &["messages_dropped", "messages_held", "dials_held", "connections_cut", "connections_refused"];

/// The prefix of a fault's name, its evidence and its symptom. The first match applies.
const EFFECTS: &[(&str, &[&str], &str)] = &[
    ("kill", &["exit"], "restart"),
    ("damage", &["flipped", "truncated"], "corruption"),
    ("disk-write-error", &["disk_of"], "write-error"),
    ("disk-sync-error", &["disk_of"], "sync-error"),
    ("disk-short-write", &["disk_of"], "short-write"),
    ("disk-stall", &["disk_of"], "late-tick"),
    ("pause", &["state"], "late-tick"),
    ("partition-flap", BLOCKED, "flapping"),
    ("partition", BLOCKED, "silence"),
    ("adversary", &["messages_held"], "latency"),
    ("drop", &["messages_dropped"], "gap"),
    ("delay", &["messages_delayed"], "latency"),
    ("duplicate", &["messages_duplicated"], "duplicate"),
    ("reorder", &["messages_reordered"], "reordering"),
    ("replay", &["messages_replayed"], "duplicate"),
    ("tcp-reset", &["connections_cut"], "reset"),
    ("tcp-half-open", &["connections_half_open"], "half-open"),
    ("tcp-throttle", &["messages_delayed"], "latency"),
    ("tcp-fragment", &["segments_split"], "fragment"),
    ("tcp-corrupt", &["bytes_corrupted"], "garbage"),
    ("client-links-lose-reply", BLOCKED, "client-duplicate"),
    ("client-links-replay", &["messages_replayed"], "client-duplicate"),
    ("client-links-delay", &["messages_delayed"], "client-silence"),
    ("client-links", BLOCKED, "client-silence"),
    ("clock", &["clock_of"], "skew"),
    ("transfer", &["leads"], "transfer_leader"),
    ("membership", &["members"], "change_members"),
    ("restart-graceful", &["terminated"], "clean-exit"),
    ("restart-crash", &["crashed"], "second-restart"),
    ("restart-empty", &["data_of"], "empty"),
    ("restart-stale", &["data_of"], "stale"),
    ("upgrade-node", &["switched"], "upgrade"),
    ("upgrade-rollback", &["switched"], "clean-exit"),
];

/// Symptoms that machine load can cause or hide in real time.
const TIMING_SYMPTOMS: &[&str] = &[
    "flapping",
    "reset",
    "client-reset",
    "late-tick",
    "silence",
    "latency",
    "client-silence",
    "skew",
    "fragment",
];

const TRIGGERS: [&str; 4] = [
    "when = { trace = 'tick' }",
    "when = { message = 'ping', link = 'n2->n1' }",
    "when = { message = 'ping', point = 'arriving' }",
    "when = { message = '*', link = 'c0->*' }",
];

/// Real-time runs are mostly idle, so several can run in parallel.
const PARALLEL_RUNS: usize = 3;

struct Case {
    backend: Backend,
    /// The name of a fault, or a description of the case.
    name: String,
    /// The scenario's `[[fault]]` tables.
    faults: Vec<String>,
    /// `None` for the control run.
    effect: Option<Effect>,
    is_supported: bool,
}

fn effect_of(fault: &str) -> Effect {
    let row = EFFECTS.iter().find(|(prefix, ..)| fault.starts_with(prefix));
    let &(_, evidence, symptom) = row.unwrap_or_else(|| panic!("EFFECTS lacks {fault}"));
    Effect { evidence, symptom }
}

fn fault(kind: &str, more: &str) -> String {
    format!("[[fault]]\nkind = '{kind}'\nat = '100ms'\nfor = '700ms'\n{more}\n")
}

fn cases(backend: Backend, faults: &Json, moments: &Json) -> Vec<Case> {
    let case = |name: &str, faults, effect, is_supported| Case {
        backend,
        name: name.to_owned(),
        faults,
        effect,
        is_supported,
    };
    let mut cases = vec![case("control", vec![], None, true)];
    for kind in faults.as_array().unwrap() {
        let name = kind["name"].as_str().unwrap();
        // Process faults need `[processes]`. The `system_files` tests cover them on both backends
        // that support them.
        if name.starts_with("process-") {
            continue;
        }
        // A stall needs a compiled node; see the `sites` tests.
        if name == "stall" {
            continue;
        }
        // These faults need keys or Byzantine nodes; see the `byzantine` and `pbft` tests.
        if ["twins", "lie", "mitm"].contains(&name) {
            continue;
        }
        let mut effect = effect_of(name);
        // The traced backend's client program does not retry. Other clients resend half of their
        // unanswered requests, and in real time the seed does not determine which.
        let must_resend = backend != Backend::TracedLockstep && backend.is_deterministic();
        if !must_resend && name == "client-links-lose-reply" {
            effect.symptom = "client-reset";
        }
        let is_supported = kind["backends"].as_array().unwrap().contains(&backend.name().into());
        let more = match name {
            "client-links-block" => "targets = ['n1']",
            // The traced backend sees no message types, and holds whole links.
            "adversary" if backend != Backend::TracedLockstep => "params = { types = ['ping'] }",
            "tcp-throttle" => "params = { bytes_per_second = 1000 }",
            "partition-flap" => "params = { down = '250ms', up = '200ms' }",
            _ => "",
        };
        cases.push(case(name, vec![fault(name, more)], Some(effect), is_supported));
    }
    let killed = Some(effect_of("kill"));
    for point in ["halt_after = 1", "between_syncs = true"] {
        let kill = fault("kill-one", &format!("targets = ['n2']\nparams = {{ {point} }}"));
        cases.push(case(point, vec![kill], killed, backend.capabilities().crash_points));
    }
    cases.extend(TRIGGERS.map(|when| case(when, vec![fault("kill-one", when)], killed, true)));
    let jump = |it: &Json| {
        fault("clock-jump", &format!("when = {{ moment = {} }}\ntargets = ['n2']", it["name"]))
    };
    let jumps = moments.as_array().unwrap().iter().map(jump).collect();
    cases.push(case("every moment", jumps, Some(effect_of("clock")), true));
    cases
}

/// The path of the real Python interpreter. `python3` may be a wrapper script whose startup takes
/// longer than a whole test case.
pub fn python() -> &'static str {
    static PATH: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
        let asked = std::process::Command::new("python3")
            .args(["-c", "import sys; print(sys.executable)"])
            .output();
        asked.map_or("python3".into(), |it| String::from_utf8_lossy(&it.stdout).trim().to_owned())
    });
    &PATH
}

fn system_file(backend: Backend) -> String {
    let python = python();
    let probe = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/probe.py");
    let (offered, mode) = match backend {
        Backend::RealTimeTcp => ("tcp", "tcp"),
        Backend::RealTimeStdio => ("stdio", "stdio"),
        Backend::ProtocolLockstep => ("lockstep", "lockstep"),
        Backend::TracedLockstep => ("tcp", "lockstep"),
        Backend::TracedStdio => ("stdio", "lockstep"),
    };
    format!(
        "name = 'probe'\ncommand = [{python:?}, '-S', {probe:?}, '{{mode}}', '{{config}}', '{{version}}']\n\
         version = '1'\n\
         modes = ['{offered}']\npeer_framing = 'lines'\n\
         features = ['status', 'trace', 'halt', 'transfer', 'membership', 'late-sync', 'disk-errors']\n\
         [defaults]\nmode = '{mode}'\nnodes = 3\nclients = 2\nrate = 100.0\nfaults = []\n\
         workload = 'register'\ntime_limit = '1200ms'\nop_timeout = '400ms'\n\
         recovery_limit = '2s'\nheuristics = ['no-lulls']\n\
         [model]\nfamily = 'none'\ndurable = true\nretry_safe = true\npeer_delivery = 'lossy'\n\
         notices_damage = true\nclock_bound = '500ms'\n"
    )
}

fn has_evidence(event: &FaultEvent, effect: Effect) -> bool {
    let is_set = |field: &&str| !event.evidence[field].is_null() && event.evidence[field] != 0;
    event.shows_effect() && effect.evidence.iter().any(is_set)
}

fn check(case: &Case, moments: &Json) -> Result<(), String> {
    let scene = Scene::new("backends");
    let env = if case.faults.len() > 1 {
        format!("[env]\nMOMENTS = '''{moments}'''")
    } else if case.faults.iter().any(|fault| fault.contains("'disk-")) {
        "[env]\nUSE_DISK = '1'".to_owned()
    } else if case.faults.iter().any(|it| it.contains("'restart-") || it.contains("'upgrade-")) {
        "[env]\nCOUNT_STARTS = '1'".to_owned()
    } else {
        String::new()
    };
    let system = scene.file("probe.toml", system_file(case.backend) + &env);
    // The guardian sets one clock at a time, so dozens of faults need longer on a busy machine.
    let is_crowded = case.faults.len() > 1 && !case.backend.is_deterministic();
    let faults = case.faults.concat().replace("700ms", if is_crowded { "4s" } else { "700ms" });
    let target = if faults.contains("'upgrade-") { "upgrade_to = '2'\n" } else { "" };
    let scenario = scene.file("scenario.toml", format!("{target}{faults}"));
    let is_real_time = !case.backend.is_deterministic();
    // On a busy machine, nodes need longer to restart and to reach their triggers.
    let limits = format!("--time-limit {}s --recovery-limit 1m", if is_crowded { 6 } else { 2 });
    let limits = if is_real_time { &limits } else { "" };
    let done =
        scene.whitewater(&format!("run {scenario} --system {system} {limits} --seed 1 --out out"));
    let is_refused = done.code == Some(USAGE.into());
    if is_refused || !case.is_supported {
        let is_expected = is_refused && !case.is_supported && done.stderr.contains("needs");
        return is_expected.ok_or_else(|| done.to_string());
    }
    let run = scene.only_run("out");
    assert_eq!(read_json(&run.join("run.json"))["backend"], case.backend.name());
    let events = read_fault_log(&run.join("faults.jsonl")).unwrap().records;
    let messages = read_message_log(&run.join("messages.jsonl.zst")).unwrap().records;
    let log = |node| std::fs::read_to_string(run.join(format!("nodes/{node}/log"))).unwrap();
    let logs = ["n1", "n2", "n3"].map(log).concat();
    let mut symptoms = logs.lines().filter_map(|line| line.strip_prefix("SAW "));
    let is_reliable = |symptom: &str| !is_real_time || !TIMING_SYMPTOMS.contains(&symptom);
    let require = |holds: bool, otherwise: &str| {
        let events = serde_json::to_string(&events).unwrap();
        holds.ok_or_else(|| format!("{otherwise}: {events}, node logs: {logs:?}"))
    };

    require(messages.iter().any(|it| it.kind == "ping"), "no ping was logged")?;
    let injected = Vec::from_iter(events.iter().filter(|it| it.op == FaultOp::Inject));
    require(injected.len() == case.faults.len(), "not every fault was injected once")?;
    let Some(effect) = case.effect else {
        let is_untouched = events.is_empty() && messages.iter().all(|it| it.fault.is_none());
        require(is_untouched, "the control has evidence of a fault")?;
        return require(!symptoms.any(is_reliable), "the control has a symptom");
    };
    for fault in injected {
        let is_proven = events.iter().any(|it| it.id == fault.id && has_evidence(it, effect));
        require(is_proven, &format!("fault {} lacks {:?}", fault.id, effect.evidence))?;
    }
    let is_seen = !is_reliable(effect.symptom) || symptoms.any(|it| it == effect.symptom);
    require(is_seen, &format!("no node saw `{}`", effect.symptom))
}

/// Checks each selected case once.
fn check_cases(backends: &[Backend], is_selected: impl Fn(&Case) -> bool) {
    let scene = Scene::new("backends");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }
    let list = |what| scene.whitewater(&format!("list {what} --format json")).expect(VALID).json();
    let (faults, moments) = (list("faults"), list("moments"));
    let all = backends.iter().flat_map(|&backend| cases(backend, &faults, &moments));
    let selected = Vec::from_iter(all.filter(is_selected));
    assert!(selected.iter().any(|case| case.effect.is_some()), "no fault is selected");
    let (queue, failures) = (Mutex::new(selected.iter()), Mutex::new(Vec::new()));
    let work = || {
        for case in std::iter::from_fn(|| queue.lock().unwrap().next()) {
            if let Err(why) = check(case, &moments) {
                failures.lock().unwrap().push(format!("{:?}, {}: {why}", case.backend, case.name));
            }
        }
    };
    std::thread::scope(|scope| (0..PARALLEL_RUNS).for_each(|_| drop(scope.spawn(work))));
    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
#[ignore = "second tier"]
fn a_kill_and_a_partition_take_effect_on_every_backend() {
    check_cases(&Backend::ALL, |it| ["control", "kill-one", "partition-one"].contains(&&*it.name));
}

// A new backend needs a test below.
const _: () = assert!(Backend::ALL.len() == 5);

#[test]
#[ignore = "second tier"]
fn every_fault_and_trigger_takes_effect_or_is_refused_in_real_time_tcp() {
    check_cases(&[Backend::RealTimeTcp], |_| true);
}

#[test]
#[ignore = "second tier"]
fn every_fault_and_trigger_takes_effect_or_is_refused_in_real_time_stdio() {
    check_cases(&[Backend::RealTimeStdio], |_| true);
}

#[test]
#[ignore = "second tier"]
fn every_fault_and_trigger_takes_effect_or_is_refused_in_protocol_lockstep() {
    check_cases(&[Backend::ProtocolLockstep], |_| true);
}

#[test]
#[ignore = "second tier"]
fn every_fault_and_trigger_takes_effect_or_is_refused_in_traced_lockstep() {
    check_cases(&[Backend::TracedLockstep], |_| true);
}

#[test]
#[ignore = "second tier"]
fn every_fault_and_trigger_takes_effect_or_is_refused_in_traced_stdio() {
    check_cases(&[Backend::TracedStdio], |_| true);
}

#[test]
#[ignore = "second tier"]
fn an_upgrade_must_reach_every_node_and_replays_from_the_recorded_version() {
    let scene = Scene::new("upgrade");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }
    let text = system_file(Backend::TracedLockstep);
    let system = scene.file("probe.toml", text.clone());
    let partial = scene.file("partial.toml", fault("upgrade-node", "targets = ['n2']"));
    for (more, expected) in [("--rollback".to_owned(), "valid"), (partial.to_string(), "unknown")] {
        let done = scene.whitewater(&format!(
            "run {more} --system {system} --upgrade-to 2 --seed 1 --out {expected} --format json"
        ));
        assert_eq!(crate::scene::check(&done.json(), "upgrade")["verdict"], expected, "{done}");
    }
    scene.file("probe.toml", text.replace("version = '1'", "version = '3'"));
    let done = scene.whitewater("replay unknown/latest --out again --format json");
    assert_eq!(done.json()["same"], true, "{done}");
    assert_eq!(read_json(&scene.only_run("again").join("run.json"))["system_version"], "1");
}

#[test]
#[ignore = "second tier"]
fn a_trigger_whose_event_is_invisible_leaves_the_run_undecided() {
    let scene = Scene::new("invisible-triggers");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }
    for backend in Backend::ALL {
        let system = scene.file("probe.toml", system_file(backend).replace("'lines'", "'opaque'"));
        let invisible = if backend.capabilities().routes_messages { 1 } else { 2 };
        for when in &TRIGGERS[..invisible] {
            let scenario = scene.file("scenario.toml", fault("kill-one", when));
            let done = scene.whitewater(&format!(
                "run {scenario} --system {system} --no-trace --out out --format json"
            ));
            let verdict = done.json();
            let vacuity = crate::scene::check(&verdict, "vacuity");
            assert_eq!(vacuity["verdict"], "unknown", "{backend:?}: {when}");
            assert!(vacuity["reason"].as_str().unwrap().contains("is unsupported"), "{done}");
            assert!(vacuity["evidence"]["to_do"].as_str().unwrap().contains("trigger"), "{done}");
        }
    }
}
