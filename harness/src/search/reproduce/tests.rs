use std::collections::BTreeSet;

use results::Resolved;
use results::history::HistorySource;
use serde_json::json;
use workloads::Keys;
use workloads::random::Stream;

use super::candidates::{Candidates, GUESSES, Tactic};
use super::faults::{number_nodes, outages, translate};
use super::recording::Recording;

fn read(text: &str, cited: &[u64]) -> Recording {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    Recording::read(&HistorySource::path(file.path()), &cited.iter().copied().collect()).unwrap()
}

/// Translates nemesis operations, one per second, each given as function, request and result.
fn faults(operations: &[(&str, &str, &str)]) -> Vec<String> {
    let mut text = "{:process 0 :type :invoke :f :read :time 0}\n\
                    {:process 0 :type :ok :f :read :time 1000000}\n"
        .to_owned();
    for (at, (f, request, result)) in (1..).zip(operations) {
        for value in [request, result] {
            text += &format!(
                "{{:process :nemesis :type :info :f :{f} :value {value} :time {at}000000000}}\n"
            );
        }
    }
    let translation = translate(&read(&text, &[]).nemesis);
    let faults = translation.faults.iter().map(|it| {
        let end = it.end.map_or(String::new(), |end| end.to_string());
        format!("{} {} {}..{end} {}", it.kind, it.targets.join(","), it.start, json!(it.params))
    });
    faults.chain(translation.untranslated.into_keys()).collect()
}

#[test]
fn a_grudge_blocks_inbound_links() {
    let expected = [r#"partition-halves a 1..2 {"effect":"block","links":["b->a"]}"#];
    let old =
        [("start", "nil", r#""Cut off {:a #{:b}}""#), ("stop", "nil", r#""fully connected""#)];
    let new = [
        ("start-partition", ":one", r#"[:isolated {"a" #{"b"}}]"#),
        ("stop-partition", "nil", ":network-healed"),
    ];
    assert_eq!(faults(&old), expected);
    assert_eq!(faults(&new), expected);
}

#[test]
fn kills_pauses_and_clocks_end_separately_and_the_rest_is_listed() {
    let translated = faults(&[
        ("kill", ":majority", r#"{"a" "" "b" ""}"#),
        ("start", "nil", r#"{"c" [:paused "java"]}"#),
        ("bump-clock", r#"{"a" -5}"#, r#"{"a" -5}"#),
        ("start", ":one", r#"{"a" ""}"#),
        ("stop", "nil", r#"{"c" [:resumed "java"]}"#),
        ("reset-clock", r#"["a"]"#, r#"["a"]"#),
        ("bitflip", "nil", "nil"),
    ]);
    let expected = [
        "kill-one a 1..4 {}",
        "kill-one b 1.. {}",
        "pause-one c 2..5 {}",
        r#"clock-jump a 3..6 {"offset_ns":-5000000}"#,
        r#"nemesis operation "bitflip": unknown effect"#,
    ];
    assert_eq!(translated, expected);
}

#[test]
fn our_own_faults_keep_their_parameters() {
    let inject = r#"{"id" 1 "op" "inject" "targets" ["n1"] "params" {"probability" 0.25}}"#;
    let translated = faults(&[("drop-node", inject, r#"{"id" 1 "op" "heal"}"#)]);
    assert_eq!(translated, [r#"drop-node n1 1..1 {"probability":0.25}"#]);
}

#[test]
fn nodes_are_numbered_from_any_names() {
    for (names, last) in [(["n0", "n2"], 2), (["n1", "n5"], 4), (["10.0.0.9", "10.0.0.10"], 1)] {
        assert_eq!(number_nodes(names.into())[names[1]], last);
    }
}

#[test]
fn scenarios_are_valid_bounded_and_write_no_value_twice() {
    for seed in 0..20 {
        let mut draw = Stream::new(seed, "history").at(0);
        let mut text = ":nemesis\t:info\t:kill\t:one\n".to_owned();
        let mut processes = [0, 1, 2];
        for turn in 0..300 {
            let call = draw.pick(&[":read\tnil", ":write\t1", ":cas\t[1 1]"]).unwrap();
            let outcome = *draw.pick(&["ok", "ok", "fail", "info"]).unwrap();
            let process = &mut processes[turn % 3];
            text += &format!("{process}\t:invoke\t{call}\n{process}\t:{outcome}\t{call}\n");
            *process += if outcome == "info" { 3 } else { 0 };
        }
        let recording = read(&text, &[draw.range(2..600), draw.range(2..600)]);
        assert!((0..).zip(&recording.operations).all(|(turn, op)| op.client == turn % 3));
        let candidates = Candidates {
            base: Resolved::of_mode(results::scenario::Mode::Lockstep),
            scriptable: 300,
            faults: translate(&recording.nemesis).faults,
            outages: outages(&recording.operations, &[]),
            guesses: GUESSES.into(),
            groups: Vec::new(),
            nodes: vec!["n1".into(), "n2".into(), "n3".into()],
            names: Default::default(),
            keys: Keys::Text,
            options: Default::default(),
            recording,
        };
        assert_eq!(candidates.faults.len(), 1);
        for tactic in [Tactic::Counterexample, Tactic::History] {
            let scenario = candidates.scenario(tactic, seed, false);
            scenario.check().unwrap();
            assert!(!scenario.op.is_empty());
            assert!(scenario.time_limit.0 <= candidates.base.time_limit.0 * 4);
            let mut written = BTreeSet::new();
            for op in scenario.op.iter().filter(|op| op.f != "read") {
                assert!(written.insert(op.value.get(1).unwrap_or(&op.value).as_u64().unwrap()));
            }
        }
    }
}
