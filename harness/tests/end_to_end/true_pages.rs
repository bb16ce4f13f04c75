//! What a page shows agrees with the other views of the same records.

use std::collections::BTreeSet;
use std::path::Path;

use proptest::prelude::*;
use results::exit_code::{VALID, VIOLATION};
use serde_json::{Value as Json, json};

use crate::scene::{Scene, read_json};

/// Seeded bugs with wrong steps, anomalies of histories, and an outage.
const BUGS: [&str; 6] = [
    "txn-in-two-steps --workload list-append",
    "apply-on-append",
    "vote-without-log-check",
    "forget-term-and-vote",
    "lease-outlives-leadership",
    "quorum-one-short",
];

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).unwrap_or_else(|| panic!("{start} is missing"));
    rest.split_once(end).unwrap_or_else(|| panic!("{end} is missing")).0
}

/// The page in a file, and the input of its script.
fn page(file: &Path) -> (String, Json) {
    let page = std::fs::read_to_string(file).unwrap();
    let data = between(&page, "id=\"data\">", "</script>").parse().unwrap();
    (page, data)
}

fn list(json: &Json) -> &[Json] {
    json.as_array().unwrap_or_else(|| panic!("{json} is no list"))
}

fn lines(text: &str) -> Vec<Json> {
    text.lines().map(|it| it.parse().unwrap()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// Writes to several keys precede a stale read of one, in a file with any number of lines.
    #[test]
    fn a_page_marks_the_operations_that_the_evidence_cites(
        keys in prop::collection::vec(0..4_u8, 0..30), stale in 0..4_u8, is_one_line: bool,
    ) {
        let writes = keys.iter().chain([&stale, &stale]).zip(1_000..);
        let mut operations = Vec::from_iter(writes.map(|(key, value)| ("write", *key, json!(value), json!(value))));
        operations.push(("read", stale, Json::Null, json!(1_000 + keys.len())));
        let events = operations.iter().zip(0..).flat_map(|((f, key, input, output), process)| {
            [("invoke", input), ("ok", output)]
                .map(|(kind, value)| json!({"process": process, "type": kind, "f": f, "key": key, "value": value}))
        });
        let events = Vec::from_iter(events.map(|it| it.to_string()));

        let scene = Scene::new("cited");
        scene.file("history.json", if is_one_line { format!("[{}]", events.join(",")) } else { events.join("\n") });
        let verdict = scene.whitewater("check history.json --report page.html --format json").expect(VIOLATION).json();
        let (_, data) = page(&scene.path("page.html"));

        // Each operation has its own process, whose number is its index.
        let cited = list(&verdict["checks"][0]["evidence"]["calls"]).iter().map(|it| it["process"].as_u64());
        let marked = list(&data["findings"][0]["cited"]).iter().map(Json::as_u64);
        prop_assert_eq!(BTreeSet::from_iter(marked), BTreeSet::from_iter(cited));
        prop_assert_eq!(&data["findings"][0]["marked"], operations.len() - 1);
    }
}

#[test]
#[ignore = "second tier"]
fn stories_leaders_and_messages_agree_with_the_logs() {
    for bug in BUGS {
        let scene = Scene::new("views");
        let search = "--mode lockstep --seed 1..101 --until violation --jobs 1 --out out";
        scene.whitewater(&format!("run --bug {bug} {search}")).expect(VIOLATION);
        let (page, data) = page(&scene.path("out/latest/report.html"));
        let logs = |kind: &str| {
            let printed = scene.whitewater(&format!("logs out/latest --only {kind} --format json"));
            list(&printed.expect(VALID).json()).to_vec()
        };

        let faults =
            lines(&std::fs::read_to_string(scene.path("out/latest/faults.jsonl")).unwrap());
        let injections = Vec::from_iter(faults.iter().filter(|it| it["op"] == "inject"));
        for finding in list(&data["findings"]) {
            let Some(found) = finding["found"].as_f64().map(|micros| (micros * 1e3).round() as u64)
            else {
                continue;
            };
            let story = between(&page, &format!("id={}", finding["anchor"]), "</article>");
            let is_evidence =
                story.split("<li").skip(1).map(|it| it.starts_with(" class=\"evidence\""));
            let steps = Vec::from_iter(list(&finding["steps"]).iter().zip(is_evidence));

            let last = steps
                .iter()
                .filter(|(_, is_evidence)| *is_evidence)
                .filter_map(|(it, _)| it["time"].as_u64());
            let last = last.fold(found, u64::max);
            for (step, _) in &steps {
                assert!(step["time"].as_u64() <= Some(last), "{bug}: {story}");
                assert!(
                    step["fault"].is_null()
                        || injections.iter().any(|it| it["id"] == step["fault"]),
                    "{bug}: {story}"
                );
            }
            let has_earlier = injections.iter().any(|it| it["time"].as_u64() <= Some(found));
            assert!(has_earlier || !story.contains("preceded the finding"), "{bug}: {story}");
        }

        assert_leaders_agree(&data, &logs("trace"));

        let sent = BTreeSet::from_iter(
            logs("message")
                .iter()
                .map(|it| it["text"].as_str().unwrap().replace(['"', '&', '<', '>'], "")),
        );
        let shown = between(&page, "id=\"sequence\"", "</ol>").replace("&quot;", "");
        let shown = shown
            .split("<span>")
            .filter_map(|it| it.split(['<', '(']).next())
            .filter(|it| it.contains(" #") && it.contains("vote"));
        let shown = Vec::from_iter(shown.map(str::trim));
        assert!(
            !shown.is_empty() && shown.iter().all(|it| sent.contains(*it)),
            "{bug}: {shown:#?}"
        );
    }
}

/// Each bar begins with an election, and has every step that its node takes as that term's leader.
fn assert_leaders_agree(data: &Json, trace: &[Json]) {
    for node in list(&data["activity"]["nodes"]) {
        let own = Vec::from_iter(trace.iter().filter(|it| it["node"] == node["name"]));
        let micros = |event: &Json| event["time"].as_u64().unwrap() / 1_000;
        let elections =
            own.iter().filter(|it| it["record"]["ev"] == "leader").map(|it| Some(micros(it)));
        let bars = list(&node["leads"]);
        assert_eq!(
            Vec::from_iter(bars.iter().map(|it| it["from"].as_u64())),
            Vec::from_iter(elections),
            "{node}"
        );

        for event in own
            .iter()
            .filter(|it| it["record"]["ev"] == "commit" && it["record"]["src"] == node["name"])
        {
            let covers = |bar: &Json| {
                (bar["from"].as_u64()..=bar["to"].as_u64()).contains(&Some(micros(event)))
            };
            assert!(bars.iter().any(covers), "{event}: {node}");
        }
    }
}

#[test]
#[ignore = "second tier"]
fn a_fault_filter_counts_the_runs_that_had_the_fault() {
    let scene = Scene::new("filters");
    let soak = "soak --mode lockstep --search random --time-limit 3s --min-ok 1 --seed 1 --runs 12";
    scene
        .whitewater(&format!("{soak} --faults partition-one,partition-one-way,kill --out results"));
    let log = lines(&std::fs::read_to_string(scene.path("results/latest/runs.jsonl")).unwrap());
    let runs = Vec::from_iter(log.iter().filter_map(|it| it["faults"].as_object()));
    assert_eq!(runs.len(), 12);

    let viewer = crate::viewer::Viewer::start(&scene);
    for (asked, prefix) in
        [("partition-one", false), ("partition-one-way", false), ("partition", true)]
    {
        let matches = |name: &String| name == asked || prefix && name.starts_with(asked);
        let count = runs.iter().filter(|it| it.keys().any(matches)).count();
        let page = viewer.get(&format!("/?fault={asked}"));
        assert!(
            page.contains(&format!("<p class=\"hint\">{count} run")),
            "{asked}: {count}: {page}"
        );
    }
    viewer.stop();
}

#[test]
#[ignore = "second tier"]
fn a_story_admits_that_a_truncated_log_hides_faults() {
    let scene = Scene::new("unknown-faults");
    let search = "--mode lockstep --seed 1..101 --until violation --jobs 1 --out out";
    scene.whitewater(&format!("run --bug lease-outlives-leadership {search}")).expect(VIOLATION);
    let faults = scene.path("out/latest/faults.jsonl");
    let first = std::fs::read_to_string(&faults).unwrap().lines().next().unwrap().to_owned();
    std::fs::write(&faults, first + "\n").unwrap();

    scene.whitewater("report out/latest --out page.html").expect(VALID);
    let (page, _) = page(&scene.path("page.html"));
    let top = between(&page, "<header>", "</header>");
    assert!(top.contains("The faults are unknown") && !top.contains("No fault"), "{top}");
    assert_eq!(read_json(&scene.path("out/latest/verdict.json"))["verdict"], "violation");
}

#[test]
fn a_read_of_a_failed_write_marks_the_write_to_its_own_key() {
    let scene = Scene::new("failed-write");
    let operations = [
        ("write", 0, json!(7), "fail"),
        ("write", 1, json!(7), "fail"),
        ("read", 1, Json::Null, "ok"),
    ];
    let events = operations.iter().flat_map(|(f, key, input, outcome)| {
        [("invoke", input.clone()), (*outcome, json!(7))].map(|(kind, value)| {
            format!("{}\n", json!({"process": 0, "type": kind, "f": f, "key": key, "value": value}))
        })
    });
    scene.file("history.jsonl", String::from_iter(events));
    scene.whitewater("check history.jsonl --report page.html").expect(VIOLATION);

    let finding = &page(&scene.path("page.html")).1["findings"][0];
    assert_eq!([&finding["cited"], &finding["marked"]], [&json!([1, 2]), &json!(2)]);
}

#[test]
fn a_write_that_fails_after_it_was_read_is_named() {
    let scene = Scene::new("late-failure");
    let events =
        [(0, "invoke", "write"), (1, "invoke", "read"), (1, "ok", "read"), (0, "fail", "write")];
    let events = events.map(|(process, kind, f)| {
        let value = (kind == "ok" || f == "write").then_some(5);
        json!({"process": process, "type": kind, "f": f, "value": value}).to_string()
    });
    scene.file("history.jsonl", events.join("\n"));
    let verdict = scene.whitewater("check history.jsonl --format json").expect(VIOLATION).json();
    assert_eq!(verdict["checks"][0]["evidence"]["lines"], json!([[1, 4], [2, 3]]), "{verdict}");
}

#[test]
#[ignore = "second tier"]
fn a_crash_names_its_message_although_another_one_follows_it() {
    let scene = Scene::new("last-messages");
    let node = r#"
import json, os, sys
for count, line in enumerate(sys.stdin):
    message = json.loads(line)
    body = message["body"]
    send = lambda dest, **body: print(json.dumps({"src": message["dest"], "dest": dest, "body": body}))
    if body["type"] == "init":
        peers = [it for it in body["node_ids"] if it != body["node_id"]]
    if count == 5 and message["dest"] == "n0":
        send(peers[0], type="poison", dose=3)
        send(peers[0], type="harmless")
    if body["type"] == "poison":
        os._exit(3)
    if "msg_id" in body:
        send(message["src"], type=body["type"] + "_ok", in_reply_to=body["msg_id"], echo=body.get("echo"))
    sys.stdout.flush()
"#;
    let program = scene.file("node.py", format!("#!/usr/bin/env python3{node}"));
    std::fs::set_permissions(
        scene.path("node.py"),
        std::os::unix::fs::PermissionsExt::from_mode(0o755),
    )
    .unwrap();
    let settings = "--workload echo --nodes 2 --clients 2 --rate 10 --faults none --time-limit 3s --recovery-limit 1s";
    let screen = scene
        .whitewater(&format!("run --node {program} {settings} --seed 1 --out out"))
        .expect(VIOLATION);
    assert!(screen.words().contains(" poison dose=3 from n0"), "{screen}");
}
