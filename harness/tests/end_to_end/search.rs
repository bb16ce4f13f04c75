//! The guided search, and `score`.

use std::path::Path;

use results::exit_code::{USAGE, VALID, VIOLATION};
use serde_json::{Value as Json, json};

use crate::scene::Scene;

const SHORT: &str = "--mode lockstep --nodes 3 --time-limit 2s --min-ok 1";

pub fn lines(path: &Path) -> Vec<Json> {
    let text = std::fs::read_to_string(path).unwrap();
    text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

#[test]
#[ignore = "second tier"]
fn score_compares_searches_resumes_and_merges_shards() {
    let scene = Scene::new("score");
    let list = scene.file(
        "bugs.toml",
        "[scenario]\nbug = [\"vote-after-term\"]\n[[bug]]\nname = \"seen\"\n\
         [[bug]]\nname = \"other\"\nshown_by = [\"lock\"]\n",
    );
    let score = |more: &str| {
        let args = format!("score {list} {SHORT} --seed 1 --format json {more}");
        scene.whitewater(&args).expect(VALID).json()
    };
    let seen = "--bug seen --repeat 2 --cpu 5m --jobs 1 --out out";
    assert_eq!(score(&format!("{seen} --shard 1/2"))["missing"], 2);
    // A trial whose line was torn by a kill is repeated.
    let log = scene.path("out/trials.1-of-2.jsonl");
    let text = std::fs::read(&log).unwrap();
    std::fs::write(&log, &text[..text.len() - 5]).unwrap();
    assert_eq!(score(&format!("{seen} --shard 2/2"))["missing"], 1);
    let merged = score(seen);
    assert_eq!(lines(&scene.path("out/trials.1-of-1.jsonl")).len(), 1);
    assert_eq!(score(seen), merged);
    // The default for these nodes is the guided search, whose trials are done.
    let mut default = score(&format!("{seen} --search default"))["bugs"][0].take();
    assert_eq!(default["search"], "default");
    default["search"] = json!("guided");
    assert_eq!(default, merged["bugs"][0]);
    for (row, search) in merged["bugs"].as_array().unwrap().iter().zip(["guided", "random"]) {
        assert_eq!((&row["search"], &row["found"]), (&json!(search), &json!(2)), "{merged}");
        assert_eq!(row["checks"], json!(["durable-before-sent"]));
    }
    scene.whitewater("check out/found/seen").expect(VIOLATION);
    // A trial that violates a different check counts as a miss, and is charged the whole CPU limit.
    let missed = score("--bug other --repeat 1 --cpu 1s --search random --out other");
    assert_eq!(
        (&missed["bugs"][0]["found"], &missed["bugs"][0]["cpu_s"]),
        (&json!(0), &json!(1.0))
    );
    for (wrong, named) in
        [("--bug luck", "`luck`"), ("--ablate luck", "`luck`"), ("--mode tcp", "lockstep")]
    {
        let refused = scene.whitewater(&format!("score {list} {wrong}")).expect(USAGE);
        assert!(refused.words().contains(named), "{refused}");
    }
    let typo = scene.file("typo.toml", "[[bug]]\nname = \"a\"\nshown_by = [\"election-safty\"]\n");
    assert!(scene.whitewater(&format!("score {typo}")).expect(USAGE).words().contains("-safty`"));
    let args =
        format!("score {SHORT} --bug vote-after-term --repeat 1 --search random --format json");
    assert_eq!(scene.whitewater(&args).expect(VALID).json()["searches"][0]["found"], 1);
}

#[test]
#[ignore = "second tier"]
fn bugs_of_one_scenario_share_their_trials() {
    let scene = Scene::new("score-shared");
    let entry =
        |name| format!("[[bug]]\nname = \"{name}\"\nshown_by = [\"durable-before-sent\"]\n");
    let text = format!("[scenario]\nbug = [\"vote-after-term\"]\n{}{}", entry("a"), entry("b"));
    let list = scene.file("bugs.toml", text);
    let score =
        format!("score {list} {SHORT} --search random --repeat 1 --cpu 5m --seed 1 --out out");
    scene.whitewater(&score).expect(VALID);
    let trials = lines(&scene.path("out/trials.1-of-1.jsonl"));
    // Scoring only one of the bugs reuses the shared trial.
    scene.whitewater(&format!("{score} --bug b")).expect(VALID);
    assert_eq!(lines(&scene.path("out/trials.1-of-1.jsonl")), trials);
    assert_eq!((&trials[0]["origin"], &trials[1]["bug"]), (&trials[1]["origin"], &json!("b")));
    assert_eq!(std::fs::read_link(scene.path("out/found/b")).unwrap(), Path::new("a"));
    scene.whitewater("check out/found/b").expect(VIOLATION);
}

#[test]
#[ignore = "second tier"]
fn scheduled_faults_keep_their_evidence_among_many_follow_ups() {
    let scene = Scene::new("search-evidence");
    let faults = "--faults drop-all,partition-one --heuristics follow-ups";
    let args =
        format!("run --mode lockstep --time-limit 90s --rate 10 {faults} --seed 1 --out out");
    scene.whitewater(&args).expect(VALID);
    let events = lines(&scene.path("out/latest/faults.jsonl"));
    let ids = |op: &str| {
        let ids = events.iter().filter(|it| it["op"] == op).map(|it| it["id"].as_u64().unwrap());
        ids.collect::<std::collections::BTreeSet<_>>()
    };
    assert!(ids("inject").range(1_000_000_000..).count() > 64);
    assert_eq!(ids("inject"), ids("evidence"));
}
