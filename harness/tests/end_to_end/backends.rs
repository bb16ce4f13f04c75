//! Every fault and trigger on every backend: a node observes it, or the run is refused.
//!
//! `fixtures/probe.py` logs the symptoms that it sees. Durations are only lower bounds, which a
//! slow machine also meets. A control run without faults must show no symptom.

use std::path::Path;
use std::sync::Mutex;

use results::exit_code::{USAGE, VALID};
use serde_json::Value as Json;
use whitewater::run::Backend;

use crate::own_networks::allows_with;
use crate::scene::{Scene, read_json};

/// The symptom of each fault, by the first matching prefix of its name.
const SYMPTOMS: &[(&str, &str)] = &[
    ("kill", "restart"),
    ("damage", "corruption"),
    ("disk-write-error", "write-error"),
    ("disk-sync-error", "sync-error"),
    ("disk-short-write", "short-write"),
    ("disk-stall", "stall"),
    ("pause", "stall"),
    ("partition-flap", "flapping"),
    ("partition", "silence"),
    ("adversary", "latency"),
    ("drop", "gap"),
    ("delay", "latency"),
    ("duplicate", "duplicate"),
    ("reorder", "reordering"),
    ("replay", "duplicate"),
    ("tcp-reset", "reset"),
    ("tcp-half-open", "half-open"),
    ("tcp-throttle", "latency"),
    ("tcp-fragment", "fragment"),
    ("tcp-corrupt", "garbage"),
    ("client-links-lose-reply", "client-duplicate"),
    ("client-links-replay", "client-duplicate"),
    ("client-links", "client-silence"),
    ("clock", "skew"),
    ("transfer", "transfer_leader"),
    ("membership", "change_members"),
    ("restart-graceful", "clean-exit"),
    ("restart-crash", "second-restart"),
    ("restart-empty", "empty"),
    ("restart-stale", "stale"),
    ("upgrade-node", "upgrade"),
    ("upgrade-rollback", "clean-exit"),
];

/// Symptoms that a busy machine can cause in real time.
const LOAD_SYMPTOMS: [&str; 7] =
    ["flapping", "reset", "client-reset", "stall", "silence", "latency", "client-silence"];

const TRIGGERS: [&str; 4] = [
    "when = { trace = 'tick' }",
    "when = { message = 'ping', link = 'n2->n1' }",
    "when = { message = 'ping', point = 'arriving' }",
    "when = { message = '*', link = 'c0->*' }",
];

/// Real-time runs mostly wait.
const PARALLEL_RUNS: usize = 6;

struct Case {
    backend: Backend,
    /// The scenario's `[[fault]]` tables.
    faults: Vec<String>,
    /// `None` for the control run.
    symptom: Option<&'static str>,
    is_supported: bool,
}

fn fault(kind: &str, more: &str) -> String {
    format!("[[fault]]\nkind = '{kind}'\nat = '100ms'\nfor = '700ms'\n{more}\n")
}

fn cases(backend: Backend, faults: &Json, moments: &Json) -> Vec<Case> {
    let case = |faults, symptom, is_supported| Case { backend, faults, symptom, is_supported };
    let mut cases = vec![case(vec![], None, true)];
    for kind in faults.as_array().unwrap() {
        let name = kind["name"].as_str().unwrap();
        // These need `[processes]`; `system_files` observes them on both backends that have them.
        if name.starts_with("process-") {
            continue;
        }
        // It needs a compiled node; see `sites`.
        if name == "stall" {
            continue;
        }
        // These need keys or Byzantine nodes; see `byzantine` and `pbft`.
        if ["twins", "lie", "mitm"].contains(&name) {
            continue;
        }
        let (_, symptom) = SYMPTOMS.iter().find(|(it, _)| name.starts_with(it)).expect(name);
        // The traced backend's client program does not retry.
        let is_reset = backend == Backend::TracedLockstep && name == "client-links-lose-reply";
        let symptom = if is_reset { &"client-reset" } else { symptom };
        let is_supported = kind["backends"].as_array().unwrap().contains(&backend.name().into());
        let more = match name {
            "client-links-block" => "targets = ['n1']",
            // The traced backend sees no types, and holds whole links.
            "adversary" if backend != Backend::TracedLockstep => "params = { types = ['ping'] }",
            "tcp-throttle" => "params = { bytes_per_second = 1000 }",
            "partition-flap" => "params = { down = '250ms', up = '200ms' }",
            _ => "",
        };
        cases.push(case(vec![fault(name, more)], Some(*symptom), is_supported));
    }
    for point in ["halt_after = 1", "between_syncs = true"] {
        let kill = fault("kill-one", &format!("targets = ['n2']\nparams = {{ {point} }}"));
        cases.push(case(vec![kill], Some("restart"), backend.capabilities().crash_points));
    }
    cases.extend(TRIGGERS.map(|when| case(vec![fault("kill-one", when)], Some("restart"), true)));
    let jump = |it: &Json| {
        fault("clock-jump", &format!("when = {{ moment = {} }}\ntargets = ['n2']", it["name"]))
    };
    cases.push(case(moments.as_array().unwrap().iter().map(jump).collect(), Some("skew"), true));
    cases
}

/// The interpreter itself: `python3` may be a wrapper script that takes longer than a whole case.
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
        _ => panic!("no system file for {backend:?}"),
    };
    format!(
        "name = 'probe'\ncommand = [{python:?}, '-S', {probe:?}, '{{mode}}', '{{config}}', '{{version}}']\n\
         version = '1'\n\
         modes = ['{offered}']\npeer_framing = 'lines'\n\
         features = ['status', 'trace', 'halt', 'transfer', 'membership']\n\
         [defaults]\nmode = '{mode}'\nnodes = 3\nclients = 2\nrate = 100.0\nfaults = []\n\
         workload = 'register'\ntime_limit = '1200ms'\nop_timeout = '400ms'\n\
         recovery_limit = '2s'\nheuristics = ['no-lulls']\n\
         [model]\nfamily = 'none'\ndurable = true\nretry_safe = true\npeer_delivery = 'lossy'\n\
         notices_damage = true\nclock_bound = '500ms'\n"
    )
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
    let faults = case.faults.concat();
    let target = if faults.contains("'upgrade-") { "upgrade_to = '2'\n" } else { "" };
    let scenario = scene.file("scenario.toml", format!("{target}{faults}"));
    let done = scene.whitewater(&format!("run {scenario} --system {system} --seed 1 --out out"));
    let is_refused = done.code == Some(USAGE.into());
    if is_refused || !case.is_supported {
        let is_expected = is_refused && !case.is_supported && done.stderr.contains("needs");
        return is_expected.then_some(()).ok_or_else(|| done.to_string());
    }
    let run = scene.only_run("out");
    assert_eq!(read_json(&run.join("run.json"))["backend"], case.backend.name());
    let read = |file: &str| std::fs::read_to_string(run.join(file)).unwrap();
    let injected = read("faults.jsonl").matches("\"inject\"").count();
    let log = results::message_log::read_message_log(&run.join("messages.jsonl.zst")).unwrap();
    let has_pings = log.records.iter().any(|message| message.kind == "ping");
    let logs = ["n1", "n2", "n3"].map(|node| read(&format!("nodes/{node}/log"))).concat();
    let mut seen = logs.lines().filter_map(|line| line.strip_prefix("SAW "));
    let is_expected = match case.symptom {
        Some(symptom) => seen.any(|it| it == symptom),
        None => seen.all(|it| !case.backend.is_deterministic() && LOAD_SYMPTOMS.contains(&it)),
    };
    (is_expected && has_pings && injected == case.faults.len()).then_some(()).ok_or_else(|| {
        format!("{injected} injected, pings logged: {has_pings}, node logs: {logs:?}")
    })
}

#[test]
fn every_fault_and_trigger_is_observed_by_a_node_or_refused() {
    let scene = Scene::new("backends");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }
    let list = |what| scene.whitewater(&format!("list {what} --format json")).expect(VALID).json();
    let (faults, moments) = (list("faults"), list("moments"));
    let queue = Mutex::new(Backend::ALL.into_iter().flat_map(|it| cases(it, &faults, &moments)));
    let failures = Mutex::new(Vec::new());
    let work = || {
        for case in std::iter::from_fn(|| queue.lock().unwrap().next()) {
            if let Err(why) = check(&case, &moments) {
                failures.lock().unwrap().push((case, why));
            }
        }
    };
    std::thread::scope(|scope| (0..PARALLEL_RUNS).for_each(|_| drop(scope.spawn(work))));
    // A busy machine can hide a symptom in real time, so such cases are repeated one at a time. Other
    // tests may still be running.
    let confirmed = |(case, mut why): (Case, String)| {
        for _ in 0..if case.backend.is_deterministic() { 0 } else { 3 } {
            why = check(&case, &moments).err()?;
        }
        Some(format!("{:?}, {:?}: {why}", case.backend, case.faults.first()))
    };
    let failures: Vec<String> =
        failures.into_inner().unwrap().into_iter().filter_map(confirmed).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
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
