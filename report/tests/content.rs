//! The static content of the page, for a recorded run: n3 led term 1 and was partitioned, n1 led
//! term 2 and accepted a write, and a client read the stale value from n3.

use std::path::Path;

use results::evidence::{Call, Evidence};
use results::history::HistorySource;
use results::{Check, CheckVerdict, RunDir, RunVerdict};
use serde_json::{Value as Json, json};

fn never() -> results::ShouldStop {
    std::sync::Arc::new(|| false)
}

fn page() -> String {
    let run = RunDir::open(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/run")).unwrap();
    let verdict = RunVerdict::read(&run.verdict()).unwrap();
    let line = "whitewater replay 'a run'".to_owned();
    let all = vec![report::Command { purpose: "Do the run again:", line, signature: None }];
    let next = report::Commands { run: Some("'a run'".to_owned()), all, ..Default::default() };
    report::of_run(&run, &verdict, &[], &next, &never()).unwrap()
}

/// The text between the first `begin` and the next `end`.
fn between<'a>(text: &'a str, begin: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(begin).unwrap_or_else(|| panic!("{begin} is missing: {text}"));
    rest.split_once(end).unwrap_or_else(|| panic!("{end} is missing after {begin}")).0
}

/// The script's input.
fn data(page: &str) -> Json {
    serde_json::from_str(between(page, "id=\"data\">", "</script>")).unwrap()
}

#[test]
fn the_first_screen_has_the_anomaly_its_story_and_the_timeline() {
    let page = page();
    let top = between(&page, "<header>", "id=\"whole\"");
    assert!(top.contains("Not linearizable: no order") && !top.contains("<h2"), "{top}");
    let sentences =
        Vec::from_iter(between(top, "class=\"outline\">", "</ol>").split("<li").skip(1));
    let expected = [
        "a partition separates n2, n3 from n1, n4, n5, until 1.553 s; n3 was the leader of term 1.",
        "n1 becomes the leader of term 2, in place of n3.",
        "n1 acknowledges write k1 109.",
        "n3 answers read k1 with null, as the deposed leader of term 1.",
    ];
    let mut rest = sentences.iter();
    assert!(expected.iter().all(|text| rest.any(|it| it.contains(text))), "{sentences:?}");

    assert!(page.contains("tabindex=\"0\">whitewater replay 'a run'</code>"));
    let policy = between(&page, "Content-Security-Policy\" content=\"", "\"");
    let nonce = between(&page, "<script nonce=\"", "\"");
    assert!(policy.contains("default-src 'none'"), "{policy}");
    assert!(policy.contains(&format!("script-src 'nonce-{nonce}';")), "{policy}");
}

#[test]
fn the_counterexample_marks_the_stale_read() {
    let page = page();
    let finding = between(&page, "<h1>", "Messages around elections and the finding");
    let marked = between(finding, "<g class=\"ok marked\">", "</g>");
    assert!(marked.contains("read → null") && marked.contains("▼ anomaly"), "{marked}");
}

#[test]
fn a_crash_is_quoted_with_its_stack() {
    let run = RunDir::open(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/run")).unwrap();
    let log = ["started", "panic: <index> is damaged", "\tmain.go:7"];
    let reason = "node n1 exited unexpectedly: exit code 2: panic: <index> is damaged";
    let wording = json!({"summary": "n1 died: <index> is damaged", "quotation": [log[2]]});
    let exit = json!([{
        "node": "n1", "time": 2_000_000_000, "status": "exit code 2", "log_tail": log,
        "finding": {"wording": wording},
    }]);
    let check = Check::new("unexpected-exit", CheckVerdict::Violation, reason).with_evidence(exit);

    let page = report::of_run(
        &run,
        &RunVerdict::new("x", vec![check], Vec::new()),
        &[],
        &report::Commands::default(),
        &never(),
    )
    .unwrap();
    let top = between(&page, "<header>", "</header>");
    assert!(top.contains("<h1>n1 died: &lt;index&gt; is damaged.</h1>"), "{top}");
    assert!(top.contains("    main.go:7") && !top.contains("started"), "{top}");
    assert!(top.contains("At 2.000 s, n1 exits (exit code 2)."), "{top}");
}

#[test]
fn arrows_point_from_sender_to_recipient() {
    let page = page();
    let messages = between(&page, "Messages around elections and the finding", "</details>");
    let line = |text: &str| {
        let line = messages.split("<li ").find(|line| line.contains(text));
        line.unwrap_or_else(|| panic!("{text} is missing")).to_owned()
    };
    let shape =
        |line: &str| [between(line, "class=\"", "\""), between(line, "style=\"", "\"")].join(" ");
    let sent = line("n3 → n1 #1: request_vote<");
    assert!(shape(&sent) == "sent --a:2;--b:0" && sent.contains("<i class=\"left\">"), "{sent}");
    let lost = line(": append_entries, lost");
    assert!(shape(&lost).starts_with("lost --a:2;--b:"), "{lost}");
    assert!(line("a partition separates").starts_with("class=\"fault\""));
}

#[test]
fn faults_and_leaders_have_their_times_and_evidence() {
    let page = page();
    let activity = data(&page)["activity"].clone();
    let fault = &activity["faults"][0];
    assert_eq!((&fault["from"], &fault["to"]), (&json!(1_201_100), &json!(1_553_100)), "{fault}");
    let leads = |node: usize| activity["nodes"][node]["leads"].clone();
    assert_eq!(leads(0), json!([{"from": 1_432_900, "to": 2_455_800, "what": "term 2"}]));
    assert_eq!(leads(2), json!([{"from": 161_300, "to": 1_511_300, "what": "term 1"}]));
    assert_eq!(leads(1), json!([]));
    let faults = between(&page, "<h2>Faults, with evidence", "</details>");
    assert!(
        faults.contains("partition-halves") && faults.contains("&quot;messages_dropped&quot;:30"),
        "{faults}"
    );
}

#[test]
fn the_appendix_has_history_lines_logs_and_the_scenario() {
    let page = page();
    let lines = between(&page, "<ol class=\"records\">", "</ol>");
    let line = between(lines, "<li value=\"8\" id=\"line-8\">", "</li>");
    assert!(
        line.contains("&quot;type&quot;:&quot;invoke&quot;") && line.contains("&quot;c2&quot;"),
        "{line}"
    );
    // The marked bar links to that line.
    assert!(between(&page, "<svg class=\"bars\"", "</svg>").contains("href=\"#line-8\""));
    let logs = between(&page, "Node logs", "</details>");
    assert!(
        logs.contains("n1: the last 5 lines") && logs.contains("INFO is leader node=n1 term=2"),
        "{logs}"
    );
    let scenario = between(&page, "<h2>Scenario</h2>", "</details>");
    assert!(
        scenario.contains("whitewater run FILE --seed 19")
            && scenario.contains("lease-outlives-leadership")
    );
}

#[test]
fn a_cycle_has_an_arrow_from_each_transaction_to_the_next() {
    let dir = tempfile::tempdir().unwrap();
    let history = dir.path().join("history.jsonl");
    std::fs::write(&history, "{\"process\":0,\"type\":\"invoke\",\"f\":\"txn\",\"value\":[]}\n")
        .unwrap();
    let mut proof = Evidence::of_calls([("T1".to_owned(), vec![1], Call::default())]);
    proof.cycle =
        ["T1 before T2", "T2 before T3", "T3 before T4", "T4 before T1"].map(Into::into).into();
    let check =
        Check::new("serializable", CheckVerdict::Violation, "a cycle").with_evidence(proof.into());
    let verdict = RunVerdict::new("history", vec![check], Vec::new());
    let page = report::of_history(&HistorySource::path(&history), &verdict, &never()).unwrap();
    let picture = between(&page, "<svg class=\"cycle\"", "</svg>");
    let numbers = |text: &str| -> Vec<f64> {
        text.split(|char: char| !char.is_ascii_digit() && char != '.')
            .filter_map(|number| number.parse().ok())
            .collect()
    };
    let circles: Vec<(f64, f64)> = picture
        .split("<circle ")
        .skip(1)
        .map(|circle| {
            let place = |name: &str| numbers(between(circle, name, "\""))[0];
            (place("cx=\""), place("cy=\""))
        })
        .collect();
    let nearest = |x: f64, y: f64| {
        let distance = |&(a, b): &(f64, f64)| (a - x).hypot(b - y);
        let near = (0..circles.len())
            .min_by(|&a, &b| distance(&circles[a]).total_cmp(&distance(&circles[b])));
        near.unwrap()
    };
    let arrows = picture.split("<path class=\"arrow\" d=\"").skip(1).map(|arrow| {
        let path = numbers(arrow.split('"').next().unwrap());
        (nearest(path[0], path[1]), nearest(path[4], path[5]))
    });
    assert_eq!(arrows.collect::<Vec<_>>(), [(0, 1), (1, 2), (2, 3), (3, 0)], "{picture}");
}

#[test]
fn lost_writes_are_listed_with_their_disk_model() {
    assert!(!page().contains("Writes lost"));
    let run = RunDir::open(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/run")).unwrap();
    let mut verdict = RunVerdict::read(&run.verdict()).unwrap();
    let summary = json!({ "lost": ["1.000s n1 <wal>: bytes 481..510"], "model": "posix" });
    verdict.stats.insert(results::power_loss::KEY.to_owned(), summary);
    let page = report::of_run(&run, &verdict, &[], &report::Commands::default(), &never()).unwrap();
    let section = between(&page, "Writes lost to power loss", "</section>");
    assert!(section.contains("n1 &lt;wal&gt;: bytes 481..510"), "{section}");
    assert!(section.contains("Disk model: posix."), "{section}");
}

#[test]
fn evidence_of_any_shape_gets_a_page() {
    let run = RunDir::open(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/run")).unwrap();
    let max = u64::MAX;
    let place = json!({ "node": "n1", "incarnation": 0, "seq": max });
    for evidence in [
        json!("text"),
        json!([7, { "node": 1, "time": max }]),
        json!({ "operations": 3, "lines": "many", "events": [null], "marked": -1, "cycle": {} }),
        json!({ "operations": ["a", "b"], "lines": [[max], []], "order": [[5, 1], []], "method": "", "marked": max }),
        json!({ "events": ["a"], "places": [place], "around": ["b", "c"], "around_places": [null], "group_index": max }),
    ] {
        let check = Check::new("own", CheckVerdict::Violation, "why").with_evidence(evidence);
        assert_eq!(report::diagram::lines(&check), None);
        let verdict = RunVerdict::new("run", vec![check], Vec::new());
        assert!(
            report::of_run(&run, &verdict, &[], &report::Commands::default(), &never())
                .unwrap()
                .contains("The evidence as JSON")
        );
    }
}

#[test]
fn the_story_does_not_depend_on_the_wording_of_sentences() {
    let run = RunDir::open(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/run")).unwrap();
    let mut verdict = RunVerdict::read(&run.verdict()).unwrap();
    for check in &mut verdict.checks {
        let mut evidence = Evidence::of(check);
        evidence.operations.fill("reworded".to_owned());
        check.evidence = evidence.into();
    }
    let story = |page: &str| between(page, "<ol class=\"outline\">", "</ol>").to_owned();
    assert_eq!(
        story(
            &report::of_run(&run, &verdict, &[], &report::Commands::default(), &never()).unwrap()
        ),
        story(&page())
    );
}

#[test]
fn a_stall_that_ended_before_the_finding_is_told_rather_than_later_ones() {
    let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/run");
    let copy = tempfile::tempdir().unwrap();
    for name in ["run.json", "history.jsonl", "verdict.json"] {
        std::fs::copy(recorded.join(name), copy.path().join(name)).unwrap();
    }

    // Each stall covers the write at n1. Only the first ends before the stale read.
    let mut records = Vec::new();
    for id in 0..6_u64 {
        let (from, to) = (1_400_000_000 + id * 1_000_000, if id == 0 { 1_476 } else { 2_400 });
        for (time, op) in [(from, "inject"), (from, "evidence"), (to * 1_000_000, "heal")] {
            let evidence =
                (op == "evidence").then(|| json!({"effective": true, "thread_of": "n1"}));
            let record = json!({
                "id": id, "time": time, "op": op, "fault": "stall", "targets": ["n1"],
                "params": {}, "trigger": "schedule", "evidence": evidence,
            });
            records.push((time, format!("{record}\n")));
        }
    }
    records.sort_by_key(|(time, _)| *time);
    let log = String::from_iter(records.into_iter().map(|(_, line)| line));
    std::fs::write(copy.path().join("faults.jsonl"), log).unwrap();

    let run = RunDir::open(copy.path()).unwrap();
    let verdict = RunVerdict::read(&run.verdict()).unwrap();
    let check = verdict.checks.iter().find(|it| it.name == "linearizable").unwrap();
    let manifest = results::RunManifest::read(&run.manifest()).unwrap();
    let story = report::story::Story::of(&run, &manifest, check);
    assert_eq!(Vec::from_iter(story.steps.iter().filter_map(|it| it.fault)), [0, 5]);
}
