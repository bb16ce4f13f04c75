//! The command line: help, the flags of `run`, and the output that scripts rely on.

use std::path::Path;

use nix::sys::signal::{Signal, kill};
use results::exit_code::{USAGE, VALID};
use serde_json::Value as Json;

use crate::scene::{Outcome, Scene, read_json};
use crate::support::{wait_until, whitewater};

#[test]
#[ignore = "second tier"]
fn every_list_is_an_array_of_named_objects() {
    let scene = Scene::new("lists");
    for what in ["systems", "workloads", "faults", "invariants", "models", "bugs"] {
        let args = format!("list {what} --format json");
        let list = scene.whitewater(&args).expect(VALID).json();
        let rows = list.as_array().expect("an array");
        assert!(!rows.is_empty(), "{what}");
        let names: Vec<&str> = rows.iter().filter_map(|row| row["name"].as_str()).collect();
        assert_eq!(names.len(), rows.len(), "{what}: {list}");
        let text = scene.whitewater(&format!("list {what}")).expect(VALID).stdout;
        // A summary may continue on indented lines.
        let lines = text.lines().filter(|line| !line.starts_with(' '));
        for (name, line) in names.iter().zip(lines) {
            assert!(line.starts_with(name), "{what}: `{line}` is no row of {name}");
        }
    }
}

#[test]
fn doctor_prints_json() {
    let scene = Scene::new("doctor");
    let found = scene.whitewater("doctor --format json").expect(VALID).json();
    let found = found.as_array().expect("an array");
    for capability in found {
        assert!(capability["name"].is_string(), "{capability}");
        assert!(capability["available"].is_boolean(), "{capability}");
    }
    // `traced-programs` and `clocks` need the same kernel features.
    let named = |name: &str| found.iter().find(|one| one["name"] == name).expect(name);
    if named("traced-programs")["available"] == true {
        assert_eq!(named("clocks")["available"], true, "{}", named("clocks"));
    }
}

#[test]
fn one_run_prints_a_verdict_and_several_an_array() {
    let scene = Scene::new("json");
    let system = scene.misbehaving("well");
    let run = |seed: &str, out: &str| -> Json {
        let args = format!(
            "run --system {system} --nodes 1 --seed {seed} --time-limit 300ms --faults none \
             --min-ok 1 --recovery-limit 10m --start-limit 10m --out {out} --format json"
        );
        scene.whitewater(&args).expect(VALID).json()
    };
    let one = run("5", "one");
    assert_eq!(one, read_json(&scene.only_run("one").join("verdict.json")));
    assert_eq!(one["verdict"], "valid");
    let latest = scene.path("one/latest");
    assert_eq!(latest.canonicalize().unwrap(), scene.only_run("one").canonicalize().unwrap());

    let several = run("5..7", "several");
    let verdicts = several.as_array().expect("an array");
    assert_eq!(verdicts.len(), 2);
    let kept: Vec<Json> =
        scene.runs("several").iter().map(|run| read_json(&run.join("verdict.json"))).collect();
    assert_eq!(verdicts, &kept);
    let seeds: Vec<Json> = scene
        .runs("several")
        .iter()
        .map(|run| read_json(&run.join("run.json"))["seed"].clone())
        .collect();
    assert_eq!(seeds, [Json::from(5), Json::from(6)]);

    let again = scene.whitewater("check several --format json").expect(VALID).json();
    assert_eq!(again.as_array().map(Vec::len), Some(2), "{again}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn an_interrupted_range_still_prints_an_array() {
    let scene = Scene::new("json-interrupted");
    let system = scene.misbehaving("well");
    let args = format!(
        "run --system {system} --nodes 1 --seed 1..1001 --time-limit 300ms --faults none --min-ok 1 \
         --out out --format json"
    );
    let mut running = scene.start_with(&args, &[]);
    let has_judged = || scene.runs("out").iter().any(|run| run.join("verdict.json").exists());
    wait_until("a run was judged", || has_judged() || running.has_exited());
    kill(running.pid(), Signal::SIGINT).unwrap();
    let done = running.finish();
    let verdicts = done.json();
    assert!(verdicts.as_array().is_some_and(|verdicts| !verdicts.is_empty()), "{done}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn help_lists_every_command_once_in_a_group() {
    let scene = Scene::new("help-groups");
    // Take the list of commands from the manual page, which is generated independently of the
    // groups.
    let man = scene.whitewater("man").expect(VALID).stdout.to_lowercase().replace('"', "");
    let sections = man.lines().filter_map(|line| line.strip_prefix(".sh whitewater "));
    let all: Vec<&str> = sections.filter(|name| !name.contains(' ')).collect();

    for flag in ["-h", "--help"] {
        let help = scene.whitewater(flag).expect(VALID).stdout;
        let main = described(between(&help, "Test your Raft or server:", "More:"));
        let rest = between(&help, "More:", "\n\n").split(',').map(str::trim);
        assert_eq!(Vec::from_iter(main.into_iter().chain(rest)), all, "{help}");
    }
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    text.split_once(start).and_then(|it| it.1.split_once(end)).expect(text).0
}

/// The commands that have a row in this part of the help.
fn described(help: &str) -> Vec<&str> {
    let rows = help.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    rows.filter(|name| !name.is_empty()).collect()
}

#[test]
#[ignore = "second tier"]
fn short_help_shows_the_common_flags_and_long_help_the_rest() {
    let scene = Scene::new("help-short");
    for (command, common, most) in [("run", "--until", 12), ("soak", "--jobs", 14)] {
        let [short, long] = ["-h", "--help"].map(|flag| {
            let help = scene.whitewater(&format!("{command} {flag}")).expect(VALID).stdout;
            let rows = help.lines().filter(|line| line.starts_with("      --"));
            Vec::from_iter(rows.filter_map(|row| row.split_whitespace().next().map(str::to_owned)))
        });
        assert!(short.len() <= most && short.iter().any(|it| it == common), "{short:?}");
        assert!(long.len() > 50 && short.iter().all(|it| long.contains(it)), "{long:?}");
    }
}

#[test]
#[ignore = "second tier"]
fn old_forms_are_hidden_from_help() {
    let scene = Scene::new("help-hidden");
    let has_flag = |command: &str, flag: &str| {
        let help = scene.whitewater(&format!("{command} --help")).expect(VALID).stdout;
        help.lines().any(|line| line.split_whitespace().next() == Some(flag))
    };
    for flag in ["--nodes", "--model", "--budget"] {
        assert!(has_flag("reproduce", flag) && !has_flag("replay", flag), "{flag}");
    }
    for flag in ["--system", "--binary", "--trust-embedded", "--variants", "--repeat"] {
        assert!(has_flag("replay", flag), "{flag}");
    }
    assert!(has_flag("run", "--regressions"));
}

/// Asserts that the defaults that `run --help` lists after `label` match a run's manifest.
pub fn assert_defaults_in_help(scene: &Scene, run: &Path, label: &str, keys: &[&str]) {
    let help = scene.whitewater("run --help").expect(VALID).words();
    let scenario = &read_json(&run.join("run.json"))["scenario"];
    for key in keys {
        let (_, entry) = help.split_once(&format!("--{} <", key.replace('_', "-"))).unwrap();
        let (_, defaults) = entry.split_once("[default: ").unwrap();
        let (defaults, _) = defaults.split_once(']').unwrap();
        let value = scenario[key].to_string().replace('"', "");
        let expected = format!("{label} {}", value.trim_end_matches(".0"));
        assert!(defaults.split("; ").any(|it| it == expected), "{key}: {defaults}, not {value}");
    }
}

/// The scenario keys whose defaults differ between protocol lockstep and traced lockstep.
pub const PACE_KEYS: [&str; 6] =
    ["clients", "rate", "op_timeout", "fault_interval", "fault_duration", "time_limit"];

#[test]
#[ignore = "second tier"]
fn help_shows_the_defaults_of_lockstep() {
    let scene = Scene::new("help-defaults");
    scene.whitewater("run --mode lockstep --seed 1 --out out").expect(VALID);
    let keys = [&PACE_KEYS[..], &["keys", "min_ok"]].concat();
    assert_defaults_in_help(&scene, &scene.only_run("out"), "lockstep", &keys);
}

/// The CPU time that `run` printed, in seconds.
pub fn printed_cpu_time(done: &Outcome) -> f64 {
    let mut lines = done.stdout.lines().chain(done.stderr.lines());
    let line = lines.find_map(|line| line.strip_prefix("cpu "));
    let seconds = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    seconds.unwrap_or_else(|| panic!("no CPU time: {done}"))
}

#[test]
#[ignore = "second tier"]
fn the_cpu_time_of_a_run_or_series_includes_its_nodes() {
    let scene = Scene::new("cpu-time");
    // Each node first spins in a child process, until RLIMIT_CPU kills the child after one second.
    // The limit counts timer ticks, so under load it can fire early.
    let node = format!(
        "sh -c 'ulimit -t 1; while :; do :; done'; \
         exec {} reference-node --mode \"$0\" --config \"$1\"",
        whitewater().display()
    );
    let system = scene.system("spinning", "sh", &["-c", &node, "{mode}", "{config}"]);
    let text = std::fs::read_to_string(&system).unwrap();
    scene.file("spinning.toml", format!("modes = [\"tcp\", \"lockstep\"]\n{text}"));
    let run = |flags: &str| {
        let short =
            "--nodes 1 --faults none --time-limit 1s --rate 20 --min-ok 1 --start-limit 10m";
        scene.whitewater(&format!("run --system {system} {short} {flags}")).expect(VALID)
    };
    for mode in ["tcp", "lockstep"] {
        let verdict = run(&format!("--mode {mode} --format json")).json();
        assert!(verdict["stats"]["cpu_ms"].as_u64() > Some(700), "{verdict}");
    }
    assert!(printed_cpu_time(&run("--mode lockstep")) > 0.7);
    for format in ["text", "json"] {
        let series = run(&format!("--seed 1..3 --jobs 2 --format {format}"));
        assert!(printed_cpu_time(&series) > 1.4, "{series}");
    }
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn jobs_sets_the_number_of_parallel_real_time_runs() {
    let scene = Scene::new("jobs");
    let system = scene.misbehaving("well");
    let args = format!(
        "run --system {system} --nodes 1 --seed 1..9 --jobs 3 --rate 20 --time-limit 10m \
         --faults none --out out"
    );
    let mut running = scene.start_with(&args, &[]);
    wait_until("three runs are under way", || scene.runs("out").len() >= 3 || running.has_exited());
    kill(running.pid(), Signal::SIGINT).unwrap();
    let done = running.finish();
    assert_eq!(scene.runs("out").len(), 3, "{done}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn jobs_does_not_change_lockstep_runs_or_their_order() {
    let scene = Scene::new("jobs-lockstep");
    let digests = |jobs: u32| {
        let args = format!("run --mode lockstep --nodes 3 --seed 1..4 --jobs {jobs} --format json");
        let verdicts = scene.whitewater(&args).expect(VALID).json();
        Vec::from_iter(verdicts.as_array().unwrap().iter().map(|it| it["stats"]["digest"].clone()))
    };
    assert_eq!(digests(1), digests(3));
    scene.whitewater("run --jobs 0").expect(USAGE);
}

#[test]
#[ignore = "second tier"]
fn regressions_and_its_old_forms_run_the_same_tests() {
    let scene = Scene::new("regressions");
    let saved = Path::new(env!("CARGO_MANIFEST_DIR")).join("../results/corpus");
    for folder in ["saved", "results/corpus"] {
        let scenario = std::fs::read(saved.join("ack-before-write.toml")).unwrap();
        scene.file(&format!("{folder}/a.toml"), scenario);
    }
    let rows =
        |flags: &str| scene.whitewater(&format!("run {flags} --format json")).expect(VALID).json();
    let expected = rows("--regressions saved");
    assert_eq!(expected[0]["ok"], true, "{expected}");
    assert_eq!(rows("--regressions --jobs 1"), expected);
    let both = scene.whitewater("run --regressions saved --mode lockstep --seed 1 --out out");
    let both = both.expect(VALID);
    assert!(both.stdout.contains("1 scenario: all ok\ncpu "), "{both}");
    scene.only_run("out");
    scene.whitewater("run --regressions nowhere").expect(USAGE);
}
