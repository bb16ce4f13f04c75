//! The guided search, its corpus, and `score`.

use std::path::{Path, PathBuf};

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::{Value as Json, json};

use crate::scene::{Scene, read_json};

const SHORT: &str = "--mode lockstep --nodes 3 --time-limit 2s --min-ok 1";

pub fn lines(path: &Path) -> Vec<Json> {
    let text = std::fs::read_to_string(path).unwrap();
    text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

fn runs(soak: &Path) -> Vec<Json> {
    lines(&soak.join("runs.jsonl")).into_iter().filter(|it| it["about"] == "run").collect()
}

pub fn corpus(soak: &Path) -> PathBuf {
    std::fs::read_dir(soak.join("corpus")).unwrap().next().unwrap().unwrap().path()
}

#[test]
#[ignore = "second tier"]
fn a_soak_continues_from_the_corpora_of_earlier_soaks_and_other_shards() {
    let scene = Scene::new("search-corpus");
    let soak = |more: &str| {
        let args = format!("soak {SHORT} --max-undecided 100 --jobs 1 --runs 3 --seed 1 {more}");
        scene.whitewater(&args).expect(VALID)
    };
    let first_new = |out: &str| runs(&scene.path(out).join("latest"))[0]["new_states"].clone();
    soak("--out a");
    assert!(first_new("a").as_u64() > Some(20));
    let summary = read_json(&scene.path("a/latest/summary.json"));
    let sum = |counts: Vec<Json>| counts.iter().map(|it| it.as_u64().unwrap()).sum::<u64>();
    let logged = runs(&scene.path("a/latest")).iter().map(|it| it["new_states"].clone()).collect();
    assert_eq!(sum(summary["discovery"]["new_states"].as_array().unwrap().clone()), sum(logged));
    assert!(std::fs::read_to_string(scene.path("a/latest/summary.md")).unwrap().contains('█'));
    let cpu_ms = runs(&scene.path("a/latest")).iter().map(|it| it["cpu_ms"].clone()).collect();
    assert!(summary["cpu_ms"].as_u64() > Some(0) && summary["cpu_ms"] == sum(cpu_ms), "{summary}");
    let fresh = first_new("a");
    for (more, out) in [("--corpus a --out b", "b"), ("--out a", "a")] {
        assert!(soak(more).words().contains("continuing from a corpus of"));
        assert!(first_new(out).as_u64() < fresh.as_u64());
    }
    std::fs::write(corpus(&scene.path("b/latest")), "{\"format\":1,\"corpus\":{").unwrap();
    assert!(soak("--out b").words().contains("ignoring the corpus"));
    assert_eq!(first_new("b"), fresh);
    soak("--search random --out a");
    assert_eq!(first_new("a"), Json::Null);
    let refused = scene.whitewater(&format!("soak {SHORT} --search guided --max-outage 1s"));
    assert!(refused.expect(USAGE).words().contains("performance thresholds"));
}

#[test]
#[ignore = "second tier"]
fn a_vacuous_run_adds_its_states_to_the_corpus() {
    let scene = Scene::new("search-vacuous");
    let short = "--mode lockstep --nodes 3 --time-limit 2s --min-ok 100000";
    scene.whitewater(&format!("soak {short} --runs 1 --seed 1 --out a")).expect(UNKNOWN);
    let run = runs(&scene.path("a/latest")).remove(0);
    assert!(
        run["undecided"] == json!(["vacuity"]) && run["new_states"].as_u64() > Some(20),
        "{run}"
    );
}

#[test]
#[ignore = "second tier"]
fn a_failure_in_a_branch_repeats_from_its_scenario_alone() {
    let scene = Scene::new("search-branch");
    // With one job, a soak is a function of its seed.
    let failed_branch = (1..=20).find_map(|at| {
        let args = format!(
            "soak {SHORT} --bug forget-term-and-vote,read-without-quorum,commit-older-term --no-trace \
             --heuristics no-situations --jobs 1 --runs 15 --seed {at}00 --shrink 0s --out out"
        );
        scene.whitewater(&args);
        let summary = read_json(&scene.path("out/latest/summary.json"));
        let groups = summary["groups"].as_array().unwrap().iter();
        let patterns = groups.flat_map(|it| it["patterns"].as_array().unwrap());
        patterns.map(|it| it["first"].clone()).find(|it| it["scenario"].is_string())
    });
    let example = failed_branch.expect("no branch failed");
    let scenario = scene.path("out/latest").join(example["scenario"].as_str().unwrap());
    let text = std::fs::read_to_string(scenario).unwrap();
    assert!(text.contains("[[branch]]"), "{text}");
    std::fs::remove_dir_all(scene.path("out")).unwrap();
    let args = format!("run {} --format json --out again", scene.file("alone.toml", text));
    let verdict = scene.whitewater(&args).expect(VIOLATION).json();
    let checks = verdict["checks"].as_array().unwrap();
    assert!(checks.iter().any(|it| it["reason"] == example["reason"]), "{example}\n{verdict}");
    assert!(
        scene.whitewater("replay again/latest").expect(VIOLATION).words().contains("identical")
    );
}

#[test]
#[ignore = "second tier"]
fn a_strike_hits_its_node_at_once_and_changes_nothing_before() {
    let scene = Scene::new("search-strike");
    let records = |out: &str, branch: &str| {
        let file = scene.file("s.toml", format!("seed = 2\nheuristics = [\"all\"]\n{branch}"));
        scene
            .whitewater(&format!("run {file} {SHORT} --faults delay-node --out {out}"))
            .expect(VALID);
        ["history.jsonl", "faults.jsonl"].map(|it| lines(&scene.path(out).join("latest").join(it)))
    };
    let at = 1_000_000_123;
    let plain = records("plain", "");
    let struck = records("struck", "[[branch]]\nat = \"1.000000123s\"\nseed = 9\nstrike = 3\n");
    let before = |all: &[Json]| all.iter().take_while(|it| it["time"].as_u64() < Some(at)).count();
    for (plain, struck) in plain.iter().zip(&struck) {
        assert_eq!(plain[..before(plain)], struck[..before(struck)]);
    }
    let strike = &struck[1][before(&struck[1])];
    assert_eq!((&strike["time"], &strike["op"]), (&json!(at), &json!("inject")));
    assert!(strike["targets"].as_array().unwrap().contains(&json!("n3")), "{strike}");
}

#[test]
#[ignore = "second tier"]
fn score_compares_searches_resumes_and_merges_shards() {
    let scene = Scene::new("score");
    let list = scene.file(
        "bugs.toml",
        "[scenario]\nbug = [\"vote-after-term\"]\n[[bug]]\nname = \"seen\"\n\
         [[bug]]\nname = \"other\"\nchecks = [\"lock\"]\n",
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
    let typo = scene.file("typo.toml", "[[bug]]\nname = \"a\"\nchecks = [\"election-safty\"]\n");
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
