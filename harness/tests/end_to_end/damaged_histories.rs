//! A history with a violation never passes in silence because one of its records is damaged.

use std::collections::BTreeSet;

use judge::{CheckerChoice, HistoryRules, Options};
use results::exit_code::{UNKNOWN, VALID, VIOLATION};
use results::history::HistorySource;
use results::{Check, Overall};
use serde_json::{Value as Json, json};
use workloads::random::Stream;

use crate::scene::Scene;

const SECOND: usize = 1_000_000_000;

/// A way to write a history.
struct Format {
    /// The records of an operation, given its two events.
    records: fn(&[Json; 2]) -> Vec<String>,
    /// The file, in which `…` stands for the records.
    frame: &'static str,
    separator: &'static str,
}

const FORMATS: [Format; 15] = [
    Format { records: compact, frame: "…", separator: "\n" },
    Format { records: compact, frame: "…", separator: "" },
    Format { records: compact, frame: "[…]", separator: "," },
    Format { records: compact, frame: "[\n…\n]", separator: ",\n" },
    Format { records: compact, frame: r#"{"history":[…],"name":"x"}"#, separator: ",\n" },
    Format { records: pretty, frame: "…", separator: "\n" },
    Format { records: timed, frame: "…", separator: "\n" },
    Format { records: timed, frame: "[…]", separator: "," },
    Format { records: maps, frame: "…", separator: "\n" },
    Format { records: maps, frame: "…", separator: " " },
    Format { records: maps, frame: "[…]", separator: "\n " },
    Format { records: columns, frame: "…", separator: "\n" },
    Format { records: columns, frame: "…", separator: "\n:nemesis\t:info\t:start\tnil\n" },
    Format {
        records: columns, frame: "INFO jepsen.util - …", separator: "\nINFO jepsen.util - "
    },
    Format { records: log_entries, frame: "…", separator: "\n" },
];

fn compact(events: &[Json; 2]) -> Vec<String> {
    events.iter().map(Json::to_string).collect()
}

fn pretty(events: &[Json; 2]) -> Vec<String> {
    events.iter().map(|it| format!("{it:#}")).collect()
}

fn timed([call, ok]: &[Json; 2]) -> Vec<String> {
    let operation = json!({
        "client": call["process"], "op": call["f"], "key": call["key"],
        "value": call["value"], "output": ok["value"], "call": call["time"], "return": ok["time"],
    });
    vec![operation.to_string()]
}

fn edn(value: &Json) -> String {
    let field = |(name, value): (&String, &Json)| match (name.as_str(), value.as_str()) {
        ("type" | "f", Some(word)) => format!(":{name} :{word}"),
        _ if name.parse::<u8>().is_ok() => format!("{name} {}", edn(value)),
        _ => format!(":{name} {}", edn(value)),
    };
    match value {
        Json::Null => "nil".to_owned(),
        Json::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(edn)).join(" ")),
        Json::Object(all) => format!("{{{}}}", Vec::from_iter(all.iter().map(field)).join(", ")),
        scalar => scalar.to_string(),
    }
}

fn maps(events: &[Json; 2]) -> Vec<String> {
    events.iter().map(edn).collect()
}

fn columns(events: &[Json; 2]) -> Vec<String> {
    let line = |it: &Json| {
        let [kind, f] = ["type", "f"].map(|name| it[name].as_str().unwrap());
        format!("{}\t:{kind}\t:{f}\t{}", it["process"], edn(&it["value"]))
    };
    events.iter().map(line).collect()
}

fn log_entries(events: &[Json; 2]) -> Vec<String> {
    let entry = |line| json!({"@timestamp": "2025-01-01T00:00:01.000Z", "logger_name": "jepsen.util", "message": line});
    columns(events).into_iter().map(|line| entry(line).to_string()).collect()
}

/// The events of a line of `violations.txt`.
fn events((process, line): (usize, &str)) -> [Json; 2] {
    let words = Vec::from_iter(line.split(' '));
    let field = |at: usize| words.get(at).map(|it| it.parse::<Json>().unwrap());
    [("invoke", 1), ("ok", 2)].map(|(kind, at)| {
        let time = (10 * process + at) * SECOND;
        json!({"process": process, "type": kind, "f": words[0], "key": field(3), "value": field(at), "time": time})
    })
}

/// Removes a delimiter, inserts one beside it, or cuts the record off there.
fn damage(record: &mut String, stream: &Stream, trial: u64) {
    let mut draw = stream.at(trial);
    let delimiters = record.match_indices(['{', '}', '[', ']', '"', '\t']).map(|(at, _)| at);
    let delimiters = Vec::from_iter(delimiters);
    let nth = draw.below(delimiters.len() as u64) as usize;

    let at = delimiters[nth];
    match draw.below(3) {
        0 => _ = record.remove(at),
        // Nothing would tell a shorter stump from other text in a log.
        1 if nth > 0 => record.truncate(at),
        _ => record.insert(at + draw.below(2) as usize, b"{}[]\""[draw.below(5) as usize].into()),
    }
}

/// Whether the damage has only given another record. The column of the value is optional.
fn is_well_formed(record: &str) -> bool {
    let columns = Vec::from_iter(record.trim_end().split('\t'));
    let is_name = |word: &str| word.starts_with(':') && word[1..].chars().all(char::is_lowercase);
    record.parse::<Json>().is_ok() || matches!(columns[..], [_, _, f] if is_name(f))
}

#[derive(Debug, PartialEq)]
enum Judged {
    Violation,
    /// An error, or `unknown`.
    Undecided,
    /// `valid`, with a remark on a torn line.
    Torn,
    Valid,
}

fn judged(scene: &Scene, model: &str, text: &str) -> Judged {
    let source = HistorySource::path(scene.file("history", text).as_ref());
    let rules = HistoryRules {
        model: Some(model.parse().unwrap()),
        min_ok: Some(0),
        ..HistoryRules::default()
    };
    let Ok(verdict) = judge::history_file(&source, &rules, Options::default()) else {
        return Judged::Undecided;
    };

    let names_a_tear = |it: &Check| it.name == Check::NOT_COVERED && it.reason.contains("torn");
    match verdict.verdict {
        Overall::Violation => Judged::Violation,
        Overall::Valid if verdict.checks.iter().any(names_a_tear) => Judged::Torn,
        Overall::Valid => Judged::Valid,
        _ => Judged::Undecided,
    }
}

#[test]
#[ignore = "second tier"]
fn a_damaged_record_hides_no_violation_of_any_model_in_any_format() {
    let trials: u64 = std::env::var("TRIALS").map_or(12, |text| text.parse().unwrap());
    let scene = Scene::new("damaged-histories");
    let (mut models, mut formats, mut wrong) = (BTreeSet::new(), BTreeSet::new(), Vec::new());

    for case in include_str!("../fixtures/violations.txt").split("\n\n").skip(1) {
        let (model, lines) = case.split_once('\n').unwrap();
        let operations = Vec::from_iter(lines.lines().enumerate().map(events));

        for (number, format) in (0..).zip(&FORMATS) {
            let whole = Vec::from_iter(operations.iter().flat_map(format.records));
            let file =
                |records: &[String]| format.frame.replace('…', &records.join(format.separator));
            // Some formats cannot express keys, or the operations of some models.
            if judged(&scene, model, &(file(&whole) + "\n")) != Judged::Violation {
                continue;
            }
            models.insert(model);
            formats.insert(number);

            for trial in 0..trials {
                let (mut records, at) = (whole.clone(), trial as usize / 2 % whole.len());
                damage(&mut records[at], &Stream::new(number, model), trial);
                if is_well_formed(&records[at]) {
                    continue;
                }
                let text = file(&records) + if trial % 2 == 0 { "" } else { "\n" };

                match judged(&scene, model, &text) {
                    Judged::Violation | Judged::Undecided => {}
                    // A record that is cut off before a value may take the last one for that value.
                    Judged::Torn if at + 2 >= whole.len() => {}
                    passed => wrong.push(format!("{passed:?} as {model}:\n{text}")),
                }
            }
        }
    }

    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    assert_eq!(models, CheckerChoice::all().map(CheckerChoice::name).collect());
    assert_eq!(formats.len(), FORMATS.len(), "{formats:?}");
}

#[test]
fn a_real_tear_is_named_even_if_its_record_quotes_another() {
    let scene = Scene::new("real-tear");
    let [call, mut ok] = events((0, "write 1 1"));
    ok["cause"] = call.clone();

    for records in [compact, pretty, maps].map(|format| format(&[call.clone(), ok.clone()])) {
        let text = records.join("\n");
        assert_eq!(judged(&scene, "cas-register", &text[..text.len() - 3]), Judged::Torn, "{text}");
    }
}

#[test]
fn a_syntax_error_is_named_although_a_level_is_given() {
    let scene = Scene::new("syntax-with-level");
    scene.file("history", "{:process 0, :type :invoke, :f :txn, :value [[:append 1 1]}\n");
    assert!(
        scene.whitewater("check history --consistency serializable").words().contains("history:1")
    );
}

#[test]
fn a_budget_that_ends_before_the_model_is_known_is_no_usage_error() {
    let scene = Scene::new("budget-with-level");
    let write = |n| compact(&events((n, &format!(r#"txn [["w",1,{n}]] [["w",1,{n}]]"#))));
    scene.file("history", Vec::from_iter((0..2000).flat_map(write)).join("\n"));
    scene.whitewater("check history --consistency serializable --budget 1ns").expect(UNKNOWN);
}

#[test]
fn a_last_line_that_is_cut_within_its_value_proves_nothing() {
    let scene = Scene::new("cut-value");
    let read = "0\t:invoke\t:read\tnil\n0\t:ok\t:read\t";
    for (end, code) in
        [("12", VALID), ("1", UNKNOWN), ("1\n", VIOLATION), (&format!("7\n{read}1"), VIOLATION)]
    {
        scene.file(
            "history.txt",
            format!("0\t:invoke\t:write\t12\n0\t:ok\t:write\t12\n{read}{end}"),
        );
        scene.whitewater("check history.txt").expect(code);
    }
}
