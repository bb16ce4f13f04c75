//! Histories of real systems with known verdicts, from `../shared/histories` if it exists.

use std::collections::BTreeMap;
use std::path::Path;

use crate::scene::{Scene, report_skip};

/// The value of `--init`; `None` for the model's default.
fn init_flag(init: &str) -> Option<&'static str> {
    match init {
        "nil" | "empty" | "free" => None,
        "x=0,y=0" => Some(r#"{"x":0,"y":0}"#),
        other => panic!("an initial state that this test does not know: {other}"),
    }
}

#[test]
#[ignore = "second tier"]
fn known_histories_are_judged_as_known() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared/histories");
    let Ok(index) = std::fs::read_to_string(dir.join("INDEX.tsv")) else {
        report_skip("../shared/histories is absent");
        return;
    };
    let scene = Scene::new("histories");
    let mut groups: BTreeMap<(&str, &str), BTreeMap<String, &str>> = BTreeMap::new();
    for line in index.lines().skip(1) {
        let [file, model, init, _, verdict, ..] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("not a row of the index: {line}");
        };
        let expected = if verdict == "invalid" { "violation" } else { verdict };
        let path = dir.join(file).display().to_string();
        groups.entry((model, init)).or_default().insert(path, expected);
    }
    assert!(!groups.is_empty(), "the index is empty");
    for ((model, init), files) in &groups {
        let paths: Vec<&str> = files.keys().map(String::as_str).collect();
        let init = init_flag(init).map_or_default(|json| format!("--init {json}"));
        let args = format!(
            "check --format json --min-ok 0 --budget 10m --model {model} {init} {}",
            paths.join(" ")
        );
        let done = scene.whitewater(&args);
        let verdicts = match done.json() {
            serde_json::Value::Array(verdicts) => verdicts,
            one => vec![one],
        };
        assert_eq!(verdicts.len(), files.len(), "{done}");
        for verdict in &verdicts {
            let subject = verdict["subject"].as_str().expect("a verdict names its subject");
            assert_eq!(verdict["verdict"], files[subject], "{subject}: {verdict}");
        }
        let has_violation = files.values().any(|&expected| expected == "violation");
        assert_eq!(done.code, Some(i32::from(has_violation)), "{model}");
    }
}
