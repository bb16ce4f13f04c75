//! Soaks: resumption, shards, early termination and known failures.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use nix::sys::signal::{Signal, kill};
use results::exit_code::{HARNESS_FAILURE, UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::full_disk::{can_mount, with_a_tiny_disk};
use crate::scene::{Scene, read_json};
use crate::support::{wait_until, whitewater};

/// Short runs of the reference node. Undecided runs do not fail the soak.
const SHORT: &str = "--mode lockstep --nodes 3 --time-limit 1s --min-ok 1 --max-undecided 100";

/// The run records of `runs.jsonl`, in order of completion.
fn run_records(soak: &Path) -> Vec<Json> {
    let text = std::fs::read_to_string(soak.join("runs.jsonl")).unwrap_or_default();
    let lines = text.lines().filter_map(|line| serde_json::from_str::<Json>(line).ok());
    lines.filter(|line| line["about"] == "run").collect()
}

fn soaks(scene: &Scene, out: &str) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(scene.path(out)) else { return Vec::new() };
    let paths = entries.map(|entry| entry.unwrap().path());
    paths.filter(|path| !path.is_symlink() && path.join("plan.json").exists()).collect()
}

#[test]
#[ignore = "second tier"]
fn a_killed_soak_resumes_and_counts_each_run_once() {
    let scene = Scene::new("soak-killed");
    let args = format!("soak {SHORT} --runs 12 --seed 1 --vary nodes=3,5 --out out");
    for runs in [1, 4, 7] {
        let mut running = scene.start_with(&args, &[]);
        wait_until("enough runs have ended", || {
            running.has_exited()
                || soaks(&scene, "out").iter().any(|it| run_records(it).len() >= runs)
        });
        kill(running.pid(), Signal::SIGKILL).unwrap();
        assert_eq!(running.finish().code, None, "a signal killed it");
    }
    let done = scene.whitewater(&args).expect(VALID);
    assert!(done.words().contains("which was interrupted after"), "{done}");
    let soaks = soaks(&scene, "out");
    assert_eq!(soaks.len(), 1, "{soaks:?}");
    let numbers: Vec<u64> =
        run_records(&soaks[0]).iter().map(|run| run["run"].as_u64().unwrap()).collect();
    assert_eq!(numbers.len(), 12, "{numbers:?}");
    assert_eq!(BTreeSet::from_iter(numbers), BTreeSet::from_iter(0..12));
    let summary = read_json(&scene.path("out/latest/summary.json"));
    assert_eq!((&summary["runs"], &summary["state"]), (&12.into(), &"ended".into()));
    assert_eq!(summary["cells"][1]["runs"], 6, "{summary}");
    // A completed soak is not resumed.
    scene.whitewater(&args.replace("12", "1")).expect(VALID);
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_shrink_does_not_outlive_a_killed_soak() {
    let scene = Scene::new("soak-shrinking");
    let args = format!("soak {SHORT} --bug ack-before-write --seed 1 --shrink 1h --out out");
    let mut running = scene.start_with(&args, &[]);
    let account = || {
        let failures = std::fs::read_dir(scene.path("out/latest/failures")).ok()?;
        let mut files = failures.map(|entry| entry.unwrap().path().join("shrunk.json"));
        files.find(|path| path.exists())
    };
    wait_until("a failure is being shrunk", || running.has_exited() || account().is_some());
    kill(running.pid(), Signal::SIGKILL).unwrap();
    assert_eq!(running.finish().code, None, "a signal killed it");
    scene.wait_nothing_left();
    let account = std::fs::read_to_string(account().unwrap()).unwrap();
    assert_eq!(account, "", "the shrink ran to completion");
}

#[test]
#[ignore = "second tier"]
fn a_failure_is_shrunk_and_its_known_entry_expires() {
    let scene = Scene::new("soak-failures");
    let bug = "--bug ack-before-write";
    let args = format!("soak {SHORT} {bug} --runs 3 --seed 1 --shrink 10s --out out");
    let done = scene.whitewater(&args).expect(VIOLATION);
    assert!(done.stdout.starts_with("failed"), "{done}");
    let soak = scene.path("out/latest");
    let summary = read_json(&soak.join("summary.json"));
    let groups = summary["groups"].as_array().unwrap();
    let shrunk = groups.iter().find_map(|group| group["shrunk"]["shrunk"].as_str());
    let shrunk = soak.join(shrunk.unwrap_or_else(|| panic!("nothing was shrunk: {summary}")));
    scene.whitewater(&format!("run {} --out again", shrunk.display())).expect(VIOLATION);

    let page = std::fs::read_to_string(soak.join("summary.md")).unwrap();
    let mut reports = page.lines().filter(|it| it.starts_with("- bug report"));
    assert!(reports.any(|it| it.contains("/shrunk.")), "{page}");

    // The cell's scenario and the seed reproduce the run.
    let seed = &groups[0]["first"]["seed"];
    let scenario = soak.join(summary["cells"][0]["scenario"].as_str().unwrap());
    let again = format!("run {} --seed {seed} --format json --out again", scenario.display());
    let verdict = scene.whitewater(&again).expect(VIOLATION).json();
    let first = groups[0]["first"]["reason"].as_str().unwrap();
    assert!(verdict.to_string().contains(&Json::from(first).to_string()), "{first}: {verdict}");
    // A kept run can be checked and replayed, although its traces are compressed.
    let kept =
        run_records(&soak).iter().find_map(|run| run["kept"].as_str().map(|it| soak.join(it)));
    let kept = kept.unwrap();
    assert!(!kept.join("nodes/n1/trace.0.jsonl").exists());
    assert!(kept.join("nodes/n1/trace.0.jsonl.zst").exists());
    let before = read_json(&kept.join("verdict.json"));
    let again = scene.whitewater(&format!("check {} --format json", kept.display())).json();
    assert_eq!(again["checks"], before["checks"]);
    scene.whitewater(&format!("replay {} --out again", kept.display())).expect(VIOLATION);

    for (until, code) in [("2999-12-31", VALID), ("2020-01-31", VIOLATION)] {
        let entry = |group: &Json| {
            let checks = &group["checks"];
            format!("[[failure]]\nchecks = {checks}\nreason = \"bug 7\"\nuntil = {until}\n")
        };
        let known: String = groups.iter().map(entry).collect();
        let known = scene.file("known.toml", known);
        let merge = format!("soak merge out --known {known} --max-undecided 100 --out merged");
        let done = scene.whitewater(&merge).expect(code);
        let page = std::fs::read_to_string(scene.path("merged/summary.md")).unwrap();
        assert!(page.contains("bug 7"), "{done}{page}");
    }
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn the_shards_of_a_plan_merge_into_the_whole() {
    let scene = Scene::new("soak-shares");
    let plan = format!("soak {SHORT} --runs 7 --seed 5 --shrink 0s");
    for shard in ["2/2", "1/2"] {
        scene.whitewater(&format!("{plan} --shard {shard} --out shards/{shard}")).expect(VALID);
    }
    let merged = scene.whitewater("soak merge shards --max-undecided 100 --format json --out all");
    let merged = merged.expect(VALID).json();
    assert_eq!((&merged["runs"], &merged["planned"]), (&7.into(), &7.into()), "{merged}");
    // Shards of different plans do not merge.
    scene.whitewater(&format!("{plan} --workload register --keys 3 --out shards/3")).expect(VALID);
    let refused = scene.whitewater("soak merge shards");
    assert!(refused.words().contains("not shards of one plan"), "{refused}");
}

#[test]
#[ignore = "second tier"]
fn sigint_and_the_deadline_stop_a_soak_cleanly() {
    let scene = Scene::new("soak-ended");
    let mut running = scene.start_with(&format!("soak {SHORT} --out out"), &[]);
    wait_until("a run has ended", || {
        running.has_exited() || soaks(&scene, "out").iter().any(|it| !run_records(it).is_empty())
    });
    kill(running.pid(), Signal::SIGINT).unwrap();
    let done = running.finish().expect(VALID);
    assert!(done.words().contains("it was stopped"), "{done}");
    let soak = scene.path("out/latest").canonicalize().unwrap();
    assert!(!soak.join("running").exists(), "runs under way are gone");
    assert_eq!(read_json(&soak.join("summary.json"))["state"], "stopped");

    // A run that the deadline cuts short is not counted.
    let args = "soak --for 3s --time-limit 1h --out late --format json";
    let summary = scene.whitewater(args).expect(UNKNOWN).json();
    assert_eq!((&summary["runs"], &summary["state"]), (&0.into(), &"ended".into()), "{summary}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_full_disk_ends_a_soak_as_a_harness_failure() {
    let scene = Scene::new("soak-full-disk").allowing_harness_failure();
    if !can_mount(&scene) {
        return;
    }
    let program = whitewater().display();
    // A run needs more than the 2 MiB that remain beside the harness's reserve of 1 MiB.
    let body = format!(
        "'{program}' soak --mode lockstep --time-limit 1m --seed 1 --out disk; echo soak $?"
    );
    let done = scene.spawn(with_a_tiny_disk("disk", 3 << 20, &body), "soak, on a tiny disk", &[]);
    let done = done.finish();
    assert!(done.stdout.contains(&format!("soak {HARNESS_FAILURE}\n")), "{done}");
    assert!(done.words().contains("disk"), "{done}");
    assert!(!done.stdout.contains("violation"), "{done}");
    assert!(!done.stderr.contains("panicked"), "{done}");
    scene.wait_nothing_left();
}

fn latest(scene: &Scene, file: &str) -> String {
    std::fs::read_to_string(scene.path("out/latest").join(file)).unwrap()
}

/// Writes a system file for the reference Raft that begins with `head`. Its nodes log a line that
/// `alarms` can match.
fn write_system(scene: &Scene, head: &str) {
    let wrapper = r#"command = ["sh", "-c", "echo boom >&2; exec \"$@\"", "sh", "#;
    let raft = include_str!("../../systems/raft.toml").replace("command = [", wrapper);
    scene.file("system.toml", format!("{head}\n{raft}"));
}

#[test]
#[ignore = "second tier"]
fn a_resumed_soak_fails_until_its_seeds_pass_and_is_then_undecided() {
    let scene = Scene::new("soak-versions");
    let args = format!(
        "soak {SHORT} --system system.toml --faults none --runs 2 --seed 1 --shrink 0s --out out"
    );
    let broken = "alarms = [\"boom\"]";
    let commented = format!("# a comment\n{broken}");
    for (head, code, reruns) in [
        (broken, VIOLATION, 0),
        (&commented, VIOLATION, 2),
        ("", UNKNOWN, 4),
        (broken, VIOLATION, 4),
    ] {
        write_system(&scene, head);
        let done = scene.whitewater(&args).expect(code);
        assert_eq!(latest(&scene, "runs.jsonl").matches("\"rerun\"").count(), reruns, "{done}");
        // Simulates a kill before the summary was written.
        std::fs::remove_file(scene.path("out/latest/summary.json")).unwrap();
    }
    assert_eq!(soaks(&scene, "out").len(), 1);
    // Different settings start a new soak, which inherits the unreported failure.
    write_system(&scene, "");
    scene.whitewater(&format!("{args} --keys 1")).expect(VIOLATION);
}

#[test]
#[ignore = "second tier"]
fn a_failing_build_replaces_the_previous_result() {
    let scene = Scene::new("soak-build");
    let args = format!("soak {SHORT} --system system.toml --runs 1 --seed 1 --out out");
    write_system(&scene, "");
    scene.whitewater(&args).expect(VALID);
    write_system(&scene, "build = [\"false\"]");
    scene.whitewater(&args).expect(USAGE);
    assert!(latest(&scene, "summary.md").starts_with("# whitewater soak: did not start"));
    assert!(latest(&scene, "junit.xml").contains("<error message="));
}

#[test]
#[ignore = "second tier"]
fn an_expired_threshold_failure_is_kept_with_a_page_that_shows_it() {
    let scene = Scene::new("soak-threshold");
    let entry = "[[failure]]\nchecks = [\"throughput\"]\nreason = \"slow\"\nuntil = 2020-01-31\n";
    let known = scene.file("known.toml", entry);
    let args =
        format!("soak {SHORT} --runs 1 --seed 1 --min-throughput 99999 --known {known} --out out");
    let done = scene.whitewater(&args).expect(VIOLATION);
    assert!(!done.stdout.contains("whitewater shrink"), "{done}");
    let runs = run_records(&scene.path("out/latest"));
    let kept = runs[0]["kept"].as_str().unwrap();
    assert!(kept.starts_with("failures/"), "{kept}");
    assert!(latest(&scene, &format!("{kept}/report.html")).contains("fewer than 99999"));
}

#[test]
fn a_soak_that_stops_early_is_undecided() {
    let scene = Scene::new("soak-early");
    let vary = "--vary workload=register+list-append";
    let args = format!("soak {SHORT} {vary} --runs 100000 --seed 1 --out out");
    let mut running = scene.start_with(&args, &[]);
    wait_until("a run has ended", || {
        running.has_exited() || !run_records(&scene.path("out/latest")).is_empty()
    });
    kill(running.pid(), Signal::SIGTERM).unwrap();
    let done = running.finish().expect(UNKNOWN);
    for text in [done.words(), latest(&scene, "summary.md"), latest(&scene, "junit.xml")] {
        for expected in ["stopped early", "of 100000 runs", "before the end of its plan"] {
            assert!(text.contains(expected), "no {expected:?} in {text}");
        }
    }
    assert!(latest(&scene, "junit.xml").contains("strict-serializable"));
}
