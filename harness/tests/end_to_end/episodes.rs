//! Episodes and their search, on the servers with races and on the reference Raft as a product.

use std::collections::BTreeSet;
use std::path::Path;

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::own_networks::{allows_with, raft};
use crate::scene::{Scene, read_json};
use crate::search::lines;
use crate::sites::{Bench, C, GO};
use crate::test_commands::{ASK, script};

const RUN: &str = "run s.toml --system own.toml --mode lockstep --seed 1 --min-ok 1";

/// A scene whose `own.toml` is the reference Raft. It has no code sites, like an interpreter.
fn product(name: &str) -> Option<Scene> {
    let scene = Scene::new(name);
    let timing = "timing = { election_timeout_ms_min = 100, election_timeout_ms_max = 200 }";
    raft(&scene, &format!("{timing}\nsites = {{ exclude = [''] }}"));
    allows_with(&scene, "traced-programs", Some("bash")).then_some(scene)
}

fn episode(subject: &str, point: &str, rivals: &str, aftermath: &str) -> String {
    format!(
        "[[episode]]\nsubject = '{subject}'\npoint = '{point}'\nrivals = [{rivals}]\n\
         aftermath = '{aftermath}'\n"
    )
}

fn played(run: &Path) -> Vec<Json> {
    read_json(&run.join("episodes.json"))["played"].as_array().unwrap().clone()
}

/// Surveys the product, and returns the points of one subject.
fn points_of(scene: &Scene, subject: &str, flags: &str) -> Vec<String> {
    scene.file("s.toml", "[[episode]]\nsubject = 'survey'\n");
    scene.whitewater(&format!("{RUN} {flags} --out survey")).expect(VALID);
    let all = played(&scene.path("survey/latest"));
    let calm = all.iter().find(|it| it["episode"]["subject"] == subject).expect(subject);
    serde_json::from_value(calm["points"].clone()).unwrap()
}

#[test]
#[ignore = "second tier"]
fn file_operations_and_messages_are_points_and_episodes_repeat_exactly() {
    let Some(scene) = product("episodes") else { return };
    let flags = "--nodes 3 --faults kill-one,stall";
    let points = points_of(&scene, "write", "--nodes 3 --faults kill-one");
    let find = |prefix| points.iter().find(|it| it.starts_with(prefix)).expect(prefix);
    let (sync, send) = (find("sync "), find("send "));
    let all = [
        episode("write", sync, "'kill-one'", "restart"),
        episode("write", sync, "'read'", "read"),
        episode("write", send, "'kill-one'", "read"),
        episode("write", "reply to write", "'kill-one'", "read"),
    ];
    scene.file("s.toml", all.concat());
    let done = scene.whitewater(&format!("{RUN} {flags} --repeat 2 --out out")).expect(VALID);
    let run = scene.path("out/latest");
    for it in played(&run) {
        assert!(it["is_reached"] == true && it["rivals"] == it["episode"]["rivals"], "{it}");
        assert_eq!(it["aftermath"], it["episode"]["aftermath"], "{it}");
    }
    let faults = lines(&run.join("faults.jsonl"));
    let injected = faults.iter().filter(|it| it["op"] == "inject");
    let stalls = injected.filter(|it| it["fault"] == "stall" && it["trigger"]["episode"] == 2);
    assert_eq!(Vec::from_iter(stalls.map(|it| &it["trigger"]["event"]["site"])), [sync], "{done}");
    let replayed = scene.whitewater("replay out/latest --out again").expect(VALID);
    assert!(replayed.words().contains("identical"), "{replayed}");
}

#[test]
#[ignore = "second tier"]
fn episodes_that_test_nothing_do_not_pass_unnoticed() {
    let Some(scene) = product("episodes-missed") else { return };
    let reached = episode("write", "reply to write", "'read'", "read");
    let missed = episode("write", "sync nothing", "'read'", "read");
    let misspelt = episode("write", "reply to write", "'raed'", "read");
    for (scenario, code, text) in [
        (missed.clone(), UNKNOWN, "no targeted test reached the step to interrupt"),
        (format!("{missed}{reached}"), VALID, "targeted tests that did not take place"),
        (misspelt, UNKNOWN, "`raed`"),
        (episode("write", "reply to write", "'kill-one'", "read"), UNKNOWN, "no concurrent step"),
        (episode("write", "reply to write", "'pause-one', 'kill-all'", "read"), UNKNOWN, "several"),
        (format!("{reached}[[fault]]\nkind = 'kill-one'\n"), USAGE, "[[fault]]"),
    ] {
        scene.file("s.toml", scenario);
        let done =
            scene.whitewater(&format!("{RUN} --nodes 1 --faults pause --out out")).expect(code);
        assert!(format!("{} {:?}", done.words(), done.errors()).contains(text), "{done}");
    }
    let done = scene.file("s.toml", reached);
    let done = scene.whitewater(&format!("run {done} --mode lockstep --out out")).expect(USAGE);
    assert!(done.errors().concat().contains("unmodified server"), "{done}");
}

#[test]
#[ignore = "second tier"]
fn each_test_command_is_a_subject() {
    let Some(scene) = product("episodes-commands") else { return };
    for name in ["a", "b"] {
        script(&scene, &format!("t/main/parallel_driver_{name}"), ASK);
    }
    let flags = "--nodes 1 --no-trace --commands t --faults pause-one";
    let points = points_of(&scene, "parallel_driver_a", flags);
    let rivals = "'pause-one', 'parallel_driver_b'";
    scene.file("s.toml", episode("parallel_driver_a", &points[0], rivals, "read"));
    scene.whitewater(&format!("{RUN} {flags} --out out")).expect(VALID);
    assert_eq!(played(&scene.path("out/latest"))[0]["rivals"].as_array().unwrap().len(), 2);
}

#[test]
#[ignore = "second tier"]
fn requests_during_an_outage_go_to_the_other_nodes() {
    let Some(scene) = product("episodes-outage") else { return };
    scene.file("s.toml", episode("restart", "outage", "'write'", "read").repeat(3));
    scene.whitewater(&format!("{RUN} --nodes 3 --faults kill-one --out out")).expect(VALID);

    let run = scene.path("out/latest");
    assert_eq!(played(&run).iter().filter(|it| it["rivals"][0] == "write").count(), 3);
    let (faults, history) = (lines(&run.join("faults.jsonl")), lines(&run.join("history.jsonl")));
    for kill in faults.iter().filter(|it| it["op"] == "inject") {
        let heal = faults.iter().find(|it| it["op"] == "heal" && it["id"] == kill["id"]).unwrap();
        let outage = kill["time"].as_u64()..heal["time"].as_u64();
        let mut during = history.iter().filter(|it| outage.contains(&it["time"].as_u64()));
        assert!(during.any(|it| it["f"] == "write" && it["type"] == "ok"), "{kill}");
    }
}

#[test]
#[ignore = "second tier"]
fn the_default_soak_covers_the_sequences_each_night_and_then_draws_random_runs() {
    let Some(scene) = product("sequences") else { return };
    let soak = "soak --system own.toml --mode lockstep --nodes 3 --faults kill-one,kill-all,partition-one \
                --time-limit 8s --rate 30 --min-ok 5 --seed 1 --jobs 1 --out out --format json";

    let summary = scene.whitewater(&format!("{soak} --runs 16")).expect(VALID).json();
    let sequences = &summary["sequences"];
    assert!(sequences["all"].as_u64() >= Some(8), "{summary}");
    assert_eq!(sequences["covered"], sequences["all"], "{sequences}");
    let runs = lines(&scene.path("out/latest/runs.jsonl"));
    let steered = runs.iter().filter(|it| it["is_steered"] == true).count();
    assert!((2..=4).contains(&steered), "{steered}");

    let next = scene.whitewater(&format!("{soak} --runs 1")).expect(VALID).json();
    assert!(next["sequences"].is_null(), "{next}");
}

fn soak(bench: &Bench, flags: &str) -> crate::scene::Outcome {
    let system = bench.scene.path("system.toml");
    bench.scene.whitewater(&format!(
        "soak --system {} --mode lockstep --search episodes --jobs 1 --format json {flags}",
        system.display()
    ))
}

#[test]
#[ignore = "second tier"]
fn a_soak_finds_a_race_and_its_episodes_repeat_it() {
    let Some(bench) = Bench::new(&C) else { return };
    let summary = soak(&bench, "--seed 1 --runs 12 --time-limit 20s --shrink 0s --out out")
        .expect(VIOLATION)
        .json();
    let soak = bench.scene.path("out/latest");
    let mut runs = lines(&soak.join("runs.jsonl")).into_iter();
    let found = runs.find(|it| it["origin"]["episodes"].is_array() && it["verdict"] == "violation");
    let found = found.unwrap_or_else(|| panic!("no episode found the race: {summary}"));
    let mut scenario: toml::Table =
        std::fs::read_to_string(soak.join("cells/0.toml")).unwrap().parse().unwrap();
    scenario.insert("episode".into(), toml::Value::try_from(&found["origin"]["episodes"]).unwrap());
    let (done, _) = bench.script(&scenario.to_string(), &format!("--seed {}", found["seed"]));
    done.expect(VIOLATION);
}

#[test]
#[ignore = "second tier"]
fn a_correct_server_passes_and_its_ledgers_merge_and_carry_over() {
    let Some(bench) = Bench::new(&GO) else { return };
    let pairs = |summary: Json| summary["episodes"]["pairs"][0].as_u64().expect("a ledger");
    let night = |flags: &str| {
        let flags = format!("--option fixed=true {flags}");
        pairs(soak(&bench, &flags).expect(VALID).json())
    };
    let shards = [1, 2].map(|it| night(&format!("--seed 1 --runs 8 --shard {it}/2 --out s/{it}")));
    let merged = bench.scene.whitewater("soak merge s --out merged --format json").expect(VALID);
    let merged = pairs(merged.json());
    assert!(shards.iter().all(|it| (1..merged).contains(it)), "{shards:?} {merged}");
    assert!(night("--seed 100 --runs 1 --corpus s --out next") >= merged);
}

#[test]
#[ignore = "second tier"]
fn the_default_search_of_a_product_respects_what_the_user_set() {
    let Some(bench) = Bench::new(&C) else { return };
    let system = bench.scene.path("system.toml");
    let soak = format!("soak --system {} --mode lockstep --seed 1 --runs 1", system.display());
    for (flags, has_episodes, has_profile) in [
        ("", false, true),
        ("--corpus out", true, true),
        ("--corpus out --min-ok-fraction 0.01", false, false),
    ] {
        bench.scene.whitewater(&format!("{soak} {flags} --shrink 0s --fresh --out out"));
        let plan = read_json(&bench.scene.path("out/latest/plan.json"));
        let found = (plan["episodes"].is_array(), plan["profiles"].is_object());
        assert_eq!(found, (has_episodes, has_profile), "{flags}: {plan}");
    }
}

#[test]
#[ignore = "second tier"]
fn only_selects_the_sites_of_these_prefixes() {
    let Some(bench) = Bench::new(&GO) else { return };
    bench.write_system("[sites]\nonly = ['main.trim']\n");
    let (_, run) = bench.script("faults = ['stall']\n", "--seed 1");
    let mut stalls = lines(&run.join("faults.jsonl"));
    stalls.retain(|it| it["fault"] == "stall" && it["op"] == "inject");
    let names = stalls.iter().map(|it| it["trigger"]["event"]["function"].to_string());
    assert_eq!(Vec::from_iter(BTreeSet::from_iter(names)), ["\"main.trim\""]);
}
