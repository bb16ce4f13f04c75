//! No finding hides another, and the earliest leads.

use judge::finding::{Examined, Findings};
use judge::{CheckerChoice, HistoryRules, Options, history_file};
use results::exit_code::{VALID, VIOLATION};
use results::history::HistorySource;
use serde_json::{Value as Json, json};
use workloads::random::Stream;

use crate::fixes::{TEST, build, server, shell};
use crate::scene::Scene;

/// Operations on one key, each as `[f, argument, result]`. Only the last is illegal.
fn faulty(model: &str, key: &str, value: u64) -> Vec<Json> {
    let (text, other) = (value.to_string(), value + 1);
    let steps = match model {
        "cas-register" => {
            json!([["write", value, value], ["write", other, other], ["read", null, value]])
        }
        "kv-append" => json!([["append", text, text], ["get", null, text], ["get", null, ""]]),
        "mutex" => json!([["acquire", null, null], ["acquire", null, null]]),
        "set" => json!([["add", value, value], ["read", null, [value]], ["read", null, []]]),
        "counter" => json!([["add", value, value], ["read", null, other]]),
        "queue" | "unordered-queue" => json!([["enqueue", value, value], ["dequeue", null, other]]),
        "log" => json!([["append", value, 0], ["read", null, [value]], ["read", null, []]]),
        "multi-register" => json!([
            ["txn", [["write", key, value]], [["write", key, value]]],
            ["txn", [["read", key, null]], [["read", key, other]]],
        ]),
        _ => panic!("add a faulty history of {model}"),
    };
    serde_json::from_value(steps).unwrap()
}

fn events(key: Option<&str>, step: &Json) -> String {
    let event = |(kind, value)| {
        let mut event = json!({ "process": 0, "type": kind, "f": step[0], "value": value });
        key.inspect(|it| event["key"] = json!(it));
        event.to_string() + "\n"
    };
    [("invoke", &step[1]), ("ok", &step[2])].map(event).concat()
}

#[test]
fn every_object_model_lists_each_faulty_key_or_says_what_it_left() {
    let scene = Scene::new("findings");
    let objects = CheckerChoice::all().filter(|it| matches!(it, CheckerChoice::Object(_)));
    for (model, seed) in objects.flat_map(|it| (0..12).map(move |seed| (it, seed))) {
        let (mut draw, is_keyed) =
            (Stream::new(seed, model.name()).at(0), model.name() != "multi-register");
        let mut open = Vec::from_iter(
            ["a", "b", "c"].map(|it| (it, faulty(model.name(), it, 1 + draw.below(9)))),
        );
        let (mut text, mut expected, mut ends) = (String::new(), Vec::new(), Vec::new());

        // Each prefix that ends with a violation keeps the findings of the shorter ones.
        while !open.is_empty() {
            let at = draw.below(open.len() as u64) as usize;
            let (key, steps) = &mut open[at];
            text += &events(is_keyed.then_some(key), &steps.remove(0));
            if !steps.is_empty() {
                continue;
            }
            expected.push(json!(key).to_string());
            ends.push(text.lines().count() as u64);
            open.remove(at);

            scene.file("history.jsonl", &text);
            let rules = HistoryRules { model: Some(model), ..HistoryRules::default() };
            let options = Options { every_key: true, ..Options::default() };
            let verdict =
                history_file(&HistorySource::path(&scene.path("history.jsonl")), &rules, options);
            let Findings { all, examined } =
                Findings::of(&verdict.unwrap().checks[0]).expect(&text);

            assert_eq!(all[0].line(), Some(ends[0]), "{model}: {text}");
            if is_keyed {
                assert_eq!(
                    Vec::from_iter(all.into_iter().flat_map(|it| it.keys)),
                    expected,
                    "{text}"
                );
                assert_eq!(examined, Examined::EachKey { unexamined: 0 });
            } else {
                assert_eq!(examined.unexamined(), (ends[ends.len() - 1] - ends[0]) / 2, "{text}");
            }
        }
    }
}

/// Lets each node run these shell commands before it serves. `$1` is its id.
fn start_with(scene: &Scene, commands: &str) {
    let system = std::fs::read_to_string(scene.path("system.toml")).unwrap();
    scene.file("system.toml", system.replace("/shards\"]", "/start\", \"{id}\"]"));
    scene
        .file("start", format!("#!/bin/sh\n{commands}\nexec {}\n", scene.path("shards").display()));
    shell(scene, "chmod +x start");
}

fn soak(scene: &Scene, entry: &str, flags: &str, code: u8) -> String {
    scene.file("known.toml", format!("[[failure]]\n{entry}\nreason = 'r'\nuntil = 2999-01-01\n"));
    let line = format!("soak {TEST} --seed 1 --runs 1 --shrink 0s --pack none --fresh --out night");
    scene.whitewater(&format!("{line} --known known.toml {flags}")).expect(code);
    std::fs::read_to_string(scene.path("night/latest/summary.md")).unwrap()
}

#[test]
#[ignore = "second tier"]
fn the_late_alarms_of_one_node_hide_no_early_alarm_of_another() {
    let Some(scene) = server() else { return };
    build(&scene, "-DFIXED");
    scene.file(
        "kill.toml",
        "fault = [{ kind = 'kill-one', targets = ['n1'], at = '300ms', for = '100ms' }]",
    );
    let entry = "signature = 'log-alarms: CORRUPT errno #'\nneeds.faults = ['any restart']";
    let late = "[ -e data/up ] && for it in $(seq 25); do echo CORRUPT errno 28; echo CORRUPT errno 5; done; : >data/up";

    start_with(&scene, late);
    let page = soak(&scene, entry, "kill.toml --nodes 2", VALID);
    assert!(page.contains("accepts 2 signatures") && page.contains("with code 28"), "{page}");

    start_with(&scene, &format!("{late}; [ $1 = n2 ] && echo CORRUPT errno 28"));
    let page = soak(&scene, entry, "kill.toml --nodes 2", VIOLATION);
    assert!(page.contains("it occurred without any restart"), "{page}");
}

#[test]
#[ignore = "second tier"]
fn a_summary_says_how_much_an_accepted_failure_left_unexamined() {
    let Some(scene) = server() else { return };
    build(&scene, "-DFIXED");
    let steps = [faulty("cas-register", "a", 1), faulty("cas-register", "a", 5)].concat();
    scene.file("recorded", String::from_iter(steps.iter().map(|it| events(Some("a"), it))));
    let system = std::fs::read_to_string(scene.path("system.toml")).unwrap();
    scene.file(
        "system.toml",
        system + "commands.after = [['cp', '{system_dir}/recorded', '{history}']]",
    );

    let page = soak(&scene, "signature = 'linearizable: stale-read'", "", VALID);
    assert!(
        page.contains("linearizable left unexamined") && page.contains("3 operations"),
        "{page}"
    );
}
