use std::collections::BTreeSet;

use results::Settings;
use results::history::HistorySource;
use serde_json::json;
use workloads::Keys;
use workloads::random::Stream;

use super::candidates::{Candidates, GUESSES, Tactic};
use super::faults::{Fault, number_nodes, translate};
use super::leaders::Source;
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
    let translation = translate(&read(&text, &[]));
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
    assert_eq!(faults(&[("start", "nil", r#""Cut off [:a #[:b]]""#), old[1]]), expected);
}

#[test]
fn kills_pauses_and_clocks_end_separately_and_the_rest_is_listed() {
    let translated = faults(&[
        ("kill", ":majority", r#"{"a" "" "b" ""}"#),
        ("start", "nil", r#"{"c" [:paused "java"]}"#),
        ("bump-clock", r#"{"n4" -5}"#, r#"{"n4" -5}"#),
        ("start", ":one", r#"{"a" ""}"#),
        ("stop", "nil", r#"{"c" [:resumed "java"]}"#),
        ("reset-clock", r#"["n4"]"#, r#"["n4"]"#),
        ("bitflip", "nil", "nil"),
    ]);
    let expected = [
        "kill-one a 1..4 {}",
        "kill-one b 1.. {}",
        "pause-one c 2..5 {}",
        r#"clock-jump n4 3..6 {"offset_ns":-5000000}"#,
        r#"nemesis operation "bitflip": unknown effect"#,
    ];
    assert_eq!(translated, expected);
}

#[test]
fn the_placeholder_of_a_late_reply_is_no_fault() {
    let kill = ("kill", ":one", r#"{"n1" :killed}"#);
    assert_eq!(faults(&[kill, ("timeout", "nil", "nil")]), ["kill-one n1 1.. {}"]);
}

#[test]
fn only_what_a_result_confirms_is_translated_silently() {
    let unknown = |f: &str| format!("nemesis operation {f:?}: unknown effect");
    let kill = ("kill", ":one", r#"{"n1" :killed}"#);
    let cases: [(&[_], &[&str]); 15] = [
        // Field names are not node names.
        (&[("kill", ":leader", r#"{:leader "n1" :term 4 :status :done}"#)], &[&unknown("kill")]),
        (&[("pause", "nil", "{:status :paused}")], &[&unknown("pause")]),
        (&[("bump", "{:delta 5}", "{:delta 5}")], &[&unknown("bump")]),
        // Spared nodes.
        (&[("kill", ":all", r#"{"n1" :killed "n2" :still-alive}"#)], &["kill-one n1 1.. {}"]),
        (
            &[("pause", ":all", r#"{"n1" "" "n2" :timeout}"#)],
            &["pause-one n1 1.. {}", &(unknown("pause") + " on some nodes")],
        ),
        (&[("kill", ":primaries", "{}"), ("start", "nil", ":no-target")], &[]),
        (
            &[("kill", r#"["n1"]"#, r#"["n1"] :error "indeterminate: ssh""#)],
            &[r#"nemesis operation "kill": it failed"#],
        ),
        // Only the request names the node.
        (&[("kill", r#"["n2"]"#, ":done")], &["kill-one n2 1.. {}"]),
        // Restarts.
        (&[("restart", "nil", r#"{"n2" :restarted}"#)], &["kill-one n2 1..1 {}"]),
        (&[("restart", r#"["n2"]"#, r#"["n3"]"#)], &["kill-one n2 1..1 {}", "kill-one n3 1..1 {}"]),
        (
            &[kill, ("start", ":all", r#"{"n1" :started "n2" :already-running}"#)],
            &["kill-one n1 1..2 {}"],
        ),
        (&[kill, kill, ("stop", "nil", r#"{"n1" [:restarted "n1"]}"#)], &["kill-one n1 1..3 {}"]),
        // `node-start-stopper` with functions that return nothing.
        (&[("start", "nil", r#"{"n1" nil}"#)], &[&unknown("start")]),
        // Guesses.
        (
            &[("kill-pd", "nil", r#"{"n1" ""}"#)],
            &["kill-one n1 1.. {}", r#"nemesis operation "kill-pd": applied to whole nodes"#],
        ),
        (
            &[("kill", "nil", "nil")],
            &["kill-one  1.. {}", r#"nemesis operation "kill": its targets are chosen at random"#],
        ),
    ];
    for (operations, expected) in cases {
        assert_eq!(faults(operations), expected, "{operations:?}");
    }
}

#[test]
fn clients_and_nodes_are_numbered_as_in_the_log() {
    let folder = tempfile::tempdir().unwrap();
    let history = folder.path().join("history.txt");
    let read = |process| format!("{process}\t:invoke\t:read\tnil\n{process}\t:ok\t:read\tnil\n");
    std::fs::write(&history, [0, 1, 4].map(read).concat()).unwrap();
    let recorded = || {
        let recording = Recording::read(&HistorySource::path(&history), &BTreeSet::new()).unwrap();
        let clients: Vec<u32> = recording.operations.iter().map(|op| op.client).collect();
        (
            clients,
            super::nodes(&HistorySource::path("".as_ref()), &recording, &[])
                .numbers
                .get("db-c")
                .copied(),
        )
    };
    // No process crashed, so none replaced another.
    assert_eq!(recorded(), (vec![0, 1, 4], None));
    let test = "Running test:\n{:concurrency 3\n :nodes-file nil\n :nodes\n [\"db-c\" \"db-a\"]}";
    let in_json = json!({ "logger_name": "jepsen.core", "message": test }).to_string();
    for log in [test, &in_json] {
        std::fs::write(folder.path().join("jepsen.log"), log).unwrap();
        assert_eq!(recorded(), (vec![0, 1, 1], Some(0)));
    }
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

/// The candidates for a cluster of three with an election timeout of one second.
fn candidates(recording: Recording) -> Candidates {
    let nodes = ["n1", "n2", "n3"];
    let mut candidates = Candidates {
        base: Settings::of_mode(results::scenario::Mode::Lockstep),
        scriptable: recording.operations.len(),
        may_verify: false,
        quiescence: Default::default(),
        faults: translate(&recording).faults,
        outages: Vec::new(),
        gaps: Vec::new(),
        replies: Vec::new(),
        leaders: Default::default(),
        has_roles: true,
        knows_leader: true,
        may_await_elections: true,
        election_timeout: 1.0,
        is_loss: false,
        guesses: GUESSES.into(),
        nodes: nodes.map(Into::into).into(),
        names: nodes.map(|it| (it.to_owned(), it.into())).into(),
        serving: nodes.map(Into::into).into(),
        homes: 3,
        keys: Keys::Text,
        options: Default::default(),
        recording,
    };
    candidates.infer_leaders(Vec::new());
    candidates.find_outages(Vec::new());
    candidates
}

/// A history in which n3 is paused from 100 s to 160 s, and then answers a read of 150 s with the
/// value that n2 has overwritten. `writer` gives the client of the earlier writes.
fn paused_leader(nemesis: &str, writer: fn(u64) -> u64) -> Candidates {
    let mut events = Vec::new();
    for second in 80..100 {
        let write = format!(":process {} :f :write :value {second} :type", writer(second));
        events.extend([(second, write.clone() + " :invoke"), (second, write + " :ok")]);
    }
    let pause = |f| format!(r#":process :nemesis :type :info :f :{f} :value {{"n3" ""}}"#);
    events.extend([
        (100, pause(nemesis)),
        (130, ":process 1 :f :write :value 7 :type :invoke".into()),
        (130, ":process 1 :f :write :value 7 :type :ok".into()),
        (150, ":process 2 :f :read :type :invoke".into()),
        (160, pause("resume")),
        (160, ":process 2 :f :read :value 99 :type :ok".into()),
        (170, ":process 0 :f :read :type :invoke".into()),
    ]);

    let lines = events.iter().map(|(second, it)| format!("{{:time {second}000000000 {it}}}\n"));
    candidates(read(&lines.collect::<String>(), &[40, 43, 46]))
}

#[test]
fn faults_and_operations_name_the_same_leaders_and_keep_their_order() {
    let (by_one, by_all) = ((|_| 2) as fn(u64) -> u64, (|second| second % 3) as fn(u64) -> u64);
    for (writer, source) in [(by_one, Source::Writes), (by_all, Source::Guess)] {
        let candidates = paused_leader("pause", writer);
        assert_eq!(candidates.leaders.source, source);

        let scenario = candidates.scenario(Tactic::Counterexample, 1, 0);
        scenario.check().unwrap();
        let [pause, election] = &scenario.fault[..] else { panic!("{:?}", scenario.fault) };
        let [.., write, read] = &scenario.op[..] else { panic!("{:?}", scenario.op) };
        assert_eq!(scenario.keep_roles, Some(true));
        assert_eq!(pause.roles.leader, Some("n3".into()));
        assert_eq!([&write.node, &write.leader, &read.leader], [&Some("n2".into()); 3]);
        assert_eq!(read.node, Some("n3".into()));

        let [elected, resumed] = [election, pause].map(|it| it.at.0 + it.lasts.unwrap().0);
        assert!(pause.at.0 < elected && write.at.0 < read.at.0 && read.at.0 < resumed);
        assert!(elected.abs_diff(write.at.0).as_millis() == 0);
        assert!(
            resumed < read.at.0 + scenario.op_timeout.0 && scenario.time_limit.0.as_secs() < 15
        );
    }
}

#[test]
fn a_second_fault_on_a_deposed_leader_does_not_hit_its_successor() {
    let mut candidates = paused_leader("pause", |_| 2);
    let kill = Fault { kind: "kill-one".into(), start: 30.0, ..candidates.faults[0].clone() };
    candidates.faults.push(kill);

    let faults = candidates.scenario(Tactic::Counterexample, 1, 0).fault;
    let leader = |kind| faults.iter().find(|it| it.kind == kind).unwrap().roles.leader.clone();
    assert_eq!([leader("pause-one"), leader("kill-one")], [Some("n3".into()), None]);
}

#[test]
fn operations_name_only_nodes_that_serve_clients() {
    let mut candidates = paused_leader("pause", |_| 2);
    candidates.serving = vec!["n2".into()];
    let script = candidates.scenario(Tactic::Counterexample, 1, 0).op;
    assert!(script.iter().flat_map(|it| &it.node).eq([&"n2".into()]), "{script:?}");
}

#[test]
fn a_nemesis_that_aims_at_the_leader_names_it_unless_nodes_keep_their_names() {
    let mut candidates = paused_leader("pause-primary", |second| second % 3);
    assert_eq!(candidates.faults[0].leader.as_deref(), Some("n3"));

    candidates.has_roles = false;
    for seed in 0..20 {
        let scenario = candidates.scenario(Tactic::Counterexample, seed, 1);
        assert!(scenario.keep_roles.is_none() && scenario.op.iter().all(|it| it.leader.is_none()));
        assert!(scenario.fault.iter().all(|it| it.roles.is_empty()));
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
        let candidates = candidates(recording);
        assert_eq!(candidates.faults.len(), 1);
        for tactic in [Tactic::Counterexample, Tactic::History] {
            let scenario = candidates.scenario(tactic, seed, 1);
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

/// The anomaly of sequential operations, each `SECONDS F VALUE`. Node `a` is down from 1 s to 2 s.
fn anomaly(operations: &str) -> super::Anomaly {
    let mut lines = Vec::new();
    for text in operations.split("; ").chain([r#"1 kill {"a" ""}"#, r#"2 start {"a" ""}"#]) {
        let [at, f, value] = Vec::from_iter(text.splitn(3, ' '))[..] else { panic!("{text}") };
        let (time, is_fault) = ((at.parse::<f64>().unwrap() * 1e9) as u64, value.starts_with('{'));
        for (time, kind, value) in
            [(time, "invoke", if f == "read" { "nil" } else { value }), (time + 9, "ok", value)]
        {
            let who = if is_fault {
                ":nemesis :type :info".to_owned()
            } else {
                format!("0 :key 1 :type :{kind}")
            };
            lines.push((time, format!("{{:time {time} :process {who} :f :{f} :value {value}}}\n")));
        }
    }
    lines.sort();

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), String::from_iter(lines.into_iter().map(|it| it.1))).unwrap();
    let mut rules = judge::HistoryRules { model: None, init: None, min_ok: None, level: None };
    super::subject::open(&HistorySource::path(file.path()), &mut rules, Default::default())
        .unwrap()
        .anomalies
        .remove(0)
}

#[test]
fn a_duplicate_is_not_a_stale_read() {
    let duplicate = anomaly("3 append 1; 4 append 2; 9 read [1 2 1]");
    let stale = anomaly("3 append 1; 4 read []; 9 read [1]");
    assert_eq!(duplicate.to_string(), "linearizable (duplicate)");
    assert!(!duplicate.is_same_kind(&stale) && !stale.is_same_kind(&duplicate));
}

#[test]
fn a_lost_write_is_the_same_in_every_data_type_and_is_no_lag() {
    let lost = [
        "0 write 1; 9 read nil",
        "0 write 1; 0.5 write 2; 9 read 1",
        "0 add 1; 9 read []",
        "0 write 1; 3 read 1; 9 read nil",
    ]
    .map(anomaly);
    let lagging = [
        "0 write 1; 3 read nil; 9 read 1",
        "0 write 1; 1.5 read nil",
        "3 add 1; 3.2 add 2; 3.3 read [2]",
        "3 write 1; 3.1 read nil",
        "0 add 1; 3 read []; 9 read [1]",
    ]
    .map(anomaly);

    for (group, others, name) in
        [(&lost[..], &lagging[..], "lost-write"), (&lagging, &lost, "stale-read")]
    {
        for one in group {
            assert!(one.names.contains(name), "{group:?}");
            assert!(
                group.iter().all(|it| one.is_same_kind(it))
                    && !others.iter().any(|it| one.is_same_kind(it))
            );
        }
    }
}

#[test]
fn without_nemesis_events_a_stale_last_read_is_no_sign_of_a_loss() {
    let event = |ms: u64, what: &str| format!("{{:time {} :process {what}}}\n", ms * 1_000_000);
    let events = [
        event(0, "0 :type :invoke :f :write :value 1"),
        event(10, "0 :type :ok :f :write :value 1"),
        event(20, "1 :type :invoke :f :read :value nil"),
        event(30, "1 :type :ok :f :read :value nil"),
    ];
    let recording = read(&events.concat(), &[]);
    assert!(super::loss::has_stale_read(&recording));
    assert!(!super::loss::lacks_write_at_end(&recording, Some(0.0)));
}

#[test]
fn leases_are_renumbered_and_only_writes_have_a_position() {
    let put = |lease: i64| json!({ "compare": [], "success": [{ "f": "put", "key": "k", "value": "v", "lease": lease }] });
    let steps = [
        (
            "lease-grant",
            json!({}),
            json!({ "lease": 7_587_878_000_000_000_001_i64, "revision": 4 }),
        ),
        ("txn", put(7_587_878_000_000_000_001), json!({ "succeeded": true, "revision": 5 })),
        ("txn", put(99), json!({ "succeeded": false, "revision": 5 })),
        ("range", json!({ "key": "k", "revision": 7 }), json!({ "revision": 8 })),
        ("lease-revoke", json!({ "lease": 99 }), json!({ "revision": 5 })),
        (
            "watch",
            json!({ "key": "k", "revision": 5, "untimed": true }),
            json!({ "responses": [{ "progress": 5 }] }),
        ),
    ];
    let event = |kind, f, value| {
        format!("{}\n", json!({ "process": 0, "type": kind, "f": f, "value": value }))
    };
    let recording = read(
        &steps
            .map(|(f, request, result)| event("invoke", f, request) + &event("ok", f, result))
            .concat(),
        &[],
    );

    let mut translator = super::operations::Translator::new("revisioned-kv", Keys::Text);
    let script =
        Vec::from_iter(recording.operations.iter().filter_map(|it| translator.translate(it)));
    assert_eq!(
        Vec::from_iter(script.iter().map(|it| it.position)),
        [None, Some(5), None, None, None]
    );
    assert_eq!(
        [&script[0].value, &script[1].value["failure"]],
        [&json!({ "lease": 1 }), &put(1)["success"]]
    );
    assert_eq!(script[3].value["revision"], 5);
    assert!(!script[2].value.to_string().contains("lease"));
    assert_eq!(
        script[4].value,
        json!({ "key": "k", "revision": 5, "stream": 102, "prev_kv": true, "progress": true })
    );
}

#[test]
fn each_layout_of_a_jepsen_log_has_its_times() {
    for layout in [
        "2025-02-03 04:05:0S,250{GMT}\tINFO\t[jepsen worker 0] jepsen.util: OP",
        "INFO [2025-02-03 04:05:0S,250] jepsen worker 0 - jepsen.util OP",
        r#"{"@timestamp":"2025-02-03T04:05:0S.250-05:00","message":"OP","logger_name":"jepsen.util"}"#,
    ] {
        let events = [
            ("1", "0 :invoke :read nil"),
            ("4", ":nemesis :info :kill nil"),
            ("8", "0 :ok :read 1"),
        ];
        let recording = read(
            &events.map(|(at, op)| layout.replace('S', at).replace("OP", op) + "\n").concat(),
            &[],
        );
        assert_eq!((recording.nemesis[0].at, recording.operations[0].end), (3.0, 7.0), "{layout}");
    }
}
