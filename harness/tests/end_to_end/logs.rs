//! `whitewater logs`, and the timestamps that it shares with reports and timelines.

use std::collections::BTreeSet;

use results::exit_code::{USAGE, VIOLATION};
use results::{RunDir, timeline, window};
use serde_json::Value as Json;

use crate::scene::Scene;

const FAULTY: &str = "--nodes 3 --min-ok 1 --rate 50 --faults kill,clock --out runs";

fn logs(scene: &Scene, args: &str) -> Vec<Json> {
    let printed = scene.whitewater(&format!("logs {args} --format json")).expect(0);
    serde_json::from_str(&printed.stdout).unwrap()
}

/// Asserts that no node acts between a kill and its restart, and counts the kills.
fn kills<'a>(steps: impl Iterator<Item = (&'a str, &'a str)>) -> usize {
    let (mut down, mut count) = (BTreeSet::new(), 0);
    for (node, text) in steps {
        if let Some((nodes, _)) = text.split_once(" is killed").or(text.split_once(" are killed")) {
            down.extend(nodes.split(", "));
            count += 1;
        } else if text.contains(" starts") || text.contains(" restarts") {
            down.remove(node);
        } else {
            assert!(!down.contains(node) || text.ends_with(" exits"), "{node} is down: {text}");
        }
    }
    count
}

/// Checks the event order of `logs` and of the timeline, for every run of the scene.
fn assert_ordered(scene: &Scene) {
    let mut count = 0;
    for path in scene.runs("runs") {
        let run = RunDir::open(&path).unwrap();
        let entries = logs(scene, &path.display().to_string());
        assert!(entries.is_sorted_by_key(|entry| entry["time"].as_u64().unwrap()));
        let logged = entries.iter().filter(|it| it["kind"] == "log" && it["node"] == "n1");
        let log = std::fs::read_to_string(run.node_log(&"n1".into())).unwrap();
        assert_eq!(logged.count(), log.lines().count());
        let own = entries.iter().filter(|entry| entry["kind"] != "op");
        let merged =
            kills(own.map(|it| (it["node"].as_str().unwrap_or(""), it["text"].as_str().unwrap())));
        let steps = timeline::between(&run, &window::ALWAYS);
        assert_eq!(kills(steps.iter().map(|step| (&*step.at, &*step.text))), merged);
        count += merged;
    }
    assert!(count > 0, "no node was killed");
}

#[test]
#[ignore = "second tier"]
fn no_node_acts_after_its_kill_and_skew_does_not_reorder_events_in_lockstep() {
    let scene = Scene::new("logs-lockstep");
    scene.whitewater(&format!("run {FAULTY} --mode lockstep --time-limit 6s --seed 1..7"));
    assert_ordered(&scene);
    let mut skewed = 0;
    for run in scene.runs("runs") {
        let mut proposed = BTreeSet::new();
        for entry in logs(&scene, &format!("{} --only trace --grep ^append", run.display())) {
            let event = &entry["record"];
            skewed += usize::from(event["t_ns"] != entry["time"]);
            for appended in event["ents"].as_array().unwrap() {
                let is_new = proposed.insert(appended.to_string());
                assert!(!is_new || event["src"] == event["node"], "precedes the leader: {entry}");
            }
        }
    }
    assert!(skewed > 0, "no clock was skewed");
}

#[test]
#[ignore = "second tier"]
fn no_node_acts_after_its_kill_in_real_time() {
    let scene = Scene::new("logs-real-time");
    scene.whitewater("run --nodes 3 --min-ok 1 --faults kill --time-limit 3s --seed 1 --out runs");
    assert_ordered(&scene);
}

#[test]
#[ignore = "second tier"]
fn filters_select_lines_and_runs_without_marks_are_approximate() {
    let scene = Scene::new("logs-filters");
    let failing = "--mode lockstep --nodes 3 --time-limit 1s --min-ok 1 --bug ack-before-write";
    scene.whitewater(&format!("run {failing} --seed 1 --out runs")).expect(VIOLATION);
    let all = logs(&scene, "runs/latest");
    let selects = |flags: &str, keep: &dyn Fn(&Json) -> bool| {
        let expected: Vec<Json> = all.iter().filter(|it| keep(it)).cloned().collect();
        assert!(!expected.is_empty() && expected.len() < all.len(), "{flags}");
        assert_eq!(logs(&scene, &format!("runs/latest {flags}")), expected, "{flags}");
    };
    let is_near = |it: &Json| it["time"].as_u64().unwrap().abs_diff(800_000_000) <= 300_000_000;
    selects("--from 500ms --to 1.1s", &is_near);
    selects("--around 800ms --window 300ms", &is_near);
    selects("--node n2", &|it| {
        it["node"] == "n2" || it["node"].is_null() || it["record"]["dest"] == "n2"
    });
    selects("--node n1,n2 --only message --grep ^n.\\s→\\sn", &|it| {
        ["src", "dest"].iter().all(|end| ["n1", "n2"].iter().any(|node| it["record"][end] == *node))
            && it["kind"] == "message"
    });
    selects("--only op --key k0", &|it| it["kind"] == "op" && it["record"]["key"] == "k0");
    selects("--grep ^commit.term", &|it| it["record"]["ev"] == "commit");
    assert!(!logs(&scene, "runs/latest --around finding --window 1ms").is_empty());
    for flags in ["--node n9", "--from 2s --to 1s", "--grep (", "--only x", "--window 1s"] {
        scene.whitewater(&format!("logs runs/latest {flags}")).expect(USAGE);
    }
    let run = scene.only_run("runs");
    let page = std::fs::read_to_string(run.join("report.html")).unwrap();
    assert!(page.contains("<li class=\"found\">") && page.contains("Exercised: "));

    std::fs::remove_file(run.join("marks.jsonl")).unwrap();
    std::fs::write(run.join("nodes/n1/log"), "\x1b[2J\n".repeat(9_000)).unwrap();
    let old = scene.whitewater("logs runs/latest").expect(0);
    assert!(old.stderr.contains("approximate") && old.stdout.contains(" ~0."));
    assert!(old.stdout.ends_with("? n1 log     \\u{1b}[2J\n"));
}
