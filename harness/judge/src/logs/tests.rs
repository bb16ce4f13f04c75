use results::evidence::Evidence;
use results::{Overall, RunVerdict};
use serde_json::{Value as Json, json};

use super::Collector;
use crate::finding::{Examined, Findings};

/// Node 1 wins term 1 with the vote of node 2, and both commit an entry.
const FIRST: &str = "1 0 0 - follower 0 -; 2 0 0 - follower 0 -; 3 0 0 - follower 0 -; 1 1 1 1 candidate 0 -; \
    2 1 1 1 follower 0 -; 1 2 1 1 leader 0 1; 2 2 1 1 follower 1 1; 1 3 1 1 leader 1 1";
/// The same with node 3, in another cluster.
const SECOND: &str = "1 0 0 - follower 0 -; 2 0 0 - follower 0 -; 3 0 0 - follower 0 -; 3 1 1 3 candidate 0 -; \
    2 1 1 3 follower 0 -; 3 2 1 3 leader 0 1; 2 2 1 3 follower 1 1; 3 3 1 3 leader 1 1";
const KEEPS_VOTE: &str = "2 0 1 1 follower 0 1";
const LOSES_VOTE: &str = "2 0 1 - follower 0 1";

/// States of the form `NODE SEQ TERM VOTE ROLE COMMIT LOG [FIELD=JSON]…`. A log has each entry's
/// term, or `.` for one that is not listed.
fn states(script: &str) -> Vec<Json> {
    let state = |text: &str| {
        let words = Vec::from_iter(text.split_whitespace());
        let (number, log) =
            (|at: usize| words[at].parse::<i64>().unwrap_or(0), words[6].trim_matches('-'));
        let entries = (1..).zip(log.chars()).filter_map(|(at, it)| Some([at, it.to_digit(10)?]));
        let mut state = json!({
            "node": number(0), "seq": number(1), "term": number(2), "vote": number(3), "role": words[4],
            "commit": number(5), "last": log.len(), "entries": Vec::from_iter(entries), "voters": [1, 2, 3],
        });
        for (name, value) in words[7..].iter().filter_map(|it| it.split_once('=')) {
            state[name] = value.parse().unwrap();
        }
        state
    };
    script.split(';').map(state).collect()
}

fn log(script: &str) -> String {
    states(script).iter().map(|it| format!("whitewater_state {it}\n")).collect()
}

/// Lines without `node`, each formatted from its node's number and its text.
fn nameless(script: &str, format: impl Fn(u64, String) -> String) -> String {
    let line = |mut state: Json| {
        let node = state.as_object_mut().unwrap().remove("node").unwrap();
        format(node.as_u64().unwrap(), format!("whitewater_state {state}")) + "\n"
    };
    states(script).into_iter().map(line).collect()
}

fn judge(files: &[(impl AsRef<str>, String)]) -> RunVerdict {
    let mut collector = Collector::default();
    for (name, text) in files {
        collector.begin(name.as_ref().as_ref());
        text.as_bytes().chunks(100).for_each(|it| collector.write(false, it));
    }
    collector.judge(true, &(), &|| false).unwrap().0
}

#[track_caller]
fn assert_verdict(verdict: &RunVerdict, expected: Overall, words: &str) {
    let text = verdict.to_json();
    assert!(verdict.verdict == expected && text.contains(words), "{text}");
}

#[track_caller]
fn assert_log(text: String, expected: Overall, words: &str) {
    assert_verdict(&judge(&[("all.log", text)]), expected, words);
}

/// A lost vote is found in these files, and a kept one is valid without a gap.
#[track_caller]
fn assert_decides(files: impl Fn(&str) -> Vec<(String, String)>) {
    let valid = judge(&files(&format!("{FIRST}; {KEEPS_VOTE}")));
    assert_verdict(&valid, Overall::Valid, "");
    assert!(!valid.to_json().contains("election quorums"), "{}", valid.to_json());
    assert_verdict(
        &judge(&files(&format!("{FIRST}; {LOSES_VOTE}"))),
        Overall::Violation,
        "was durable",
    );
}

/// The findings of `monotonicity`.
fn regressions(script: &str) -> Findings {
    let verdict = judge(&[("all.log", log(&format!("{FIRST}; {script}")))]);
    verdict.checks.iter().find(|it| it.name == "monotonicity").and_then(Findings::of).unwrap()
}

#[test]
fn each_rule_has_its_signature_and_hides_no_other() {
    let mut script = "3 1 2 - follower 0 -".to_owned();
    let mut expected = Vec::new();
    for (lines, cause) in [
        ("3 2 1 - follower 0 -; 3 0 1 - follower 0 -", "term (while running)"),
        ("2 3 3 - follower 1 1; 2 0 2 - follower 0 1", "term (after a restart)"),
        ("1 4 4 1 candidate 1 1; 1 5 4 1 candidate 0 1", "commit-index (while running)"),
        ("1 0 4 - follower 0 1", "vote (after a restart)"),
    ] {
        script = format!("{script}; {lines}");
        expected.push(cause);

        let found = regressions(&script);
        assert_eq!(Vec::from_iter(found.all.iter().map(|it| it.signature.cause())), expected);
        assert_eq!(found.examined, Examined::EachKind);
    }
}

#[test]
fn only_a_defect_that_no_violation_explains_makes_the_findings_partial() {
    let truncates = regressions("2 3 1 1 follower 1 -");
    std::assert_matches!(truncates.examined, Examined::UpTo { .. }, "{truncates:?}");

    let is_malformed = regressions(&format!("{LOSES_VOTE}; 1 4 1 1 leader 1 1 snapshot_index=1"));
    std::assert_matches!(is_malformed.examined, Examined::Partial { .. }, "{is_malformed:?}");
}

#[test]
fn a_finding_quotes_its_lines() {
    let verdict = judge(&[("all.log", format!("noise\n{}{}", log(FIRST), log(LOSES_VOTE)))]);
    let lines =
        Evidence::of(verdict.checks.iter().find(|it| it.name == "monotonicity").unwrap()).events;
    assert!(
        lines[0].starts_with("all.log:6: ") && lines[1].starts_with("all.log:10: "),
        "{lines:?}"
    );
    assert!(lines[1].ends_with(&states(LOSES_VOTE)[0].to_string()));
}

#[test]
fn collectors_may_colour_quote_and_split_lines() {
    let go =
        |text: &str| json!({ "Action": "output", "Package": "p", "Test": "TestA", "Output": text });
    let docker = |text: String| json!({ "log": text, "stream": "stderr" });
    let envelopes: [&dyn Fn(&str) -> String; 6] = [
        &|it| it.replace(" {", "\x1b[0m\x1b[2m=\x1b[0m{") + "\r",
        &|it| format!("{}\n{}", go(&it[..9]), go(&format!("{}\n", &it[9..]))),
        &|it| {
            format!(
                "{}\n{}",
                docker(format!("{:x>16384}", &it[..30])),
                docker(format!("{}\n", &it[30..]))
            )
        },
        &|it| {
            format!(
                "2026-01-02T03:04:05Z stderr P {}\n2026-01-02T03:04:05Z stderr F {}",
                &it[..30],
                &it[30..]
            )
        },
        &|it| json!({ "MESSAGE": format!("\x1b[1m{it}").as_bytes() }).to_string(),
        &|it| json!({ "log": "raft", "msg": format!("level=info msg={it:?}") }).to_string(),
    ];
    for wrap in envelopes {
        assert_decides(|script| {
            vec![("all.log".into(), log(script).lines().map(|it| wrap(it) + "\n").collect())]
        });
    }
}

#[test]
fn a_collector_or_a_path_names_the_node() {
    for prefix in ["node#-1  | ", "[pod/raft-#/raft] ", "Jan 02 03:04:05 host# raft[77]: ", "n# "] {
        let prefixed =
            |node: u64, line| format!("{}{line}", prefix.replace('#', &node.to_string()));
        assert_decides(|script| vec![("all.log".into(), nameless(script, prefixed))]);
    }

    let files = |script: &str, path: &str, offset: u64| {
        let own = |node| nameless(script, |it, line| if it == node { line } else { String::new() });
        Vec::from_iter((1..=3).map(|it| (path.replace('#', &(it - offset).to_string()), own(it))))
    };
    for path in
        ["#.log", "n#.2.log", "raft.#.log.7.gz", "node#-2026-01-02T03.log", "host#/var/raft.log"]
    {
        assert_decides(|script| files(script, path, 0));
    }
    assert_verdict(&judge(&files(SECOND, "raft-#.log", 1)), Overall::Valid, "nodes without lines");
    assert_decides(|script| {
        let of_kubelet = |(path, text): (_, String)| {
            (path, text.replace("whitewater", "time stderr F whitewater"))
        };
        files(script, "pods/ns_raft-#_9f2/raft/0.log", 0).into_iter().map(of_kubelet).collect()
    });
    assert_log(nameless(FIRST, |_, line| line), Overall::Unknown, "`node`");
}

#[test]
fn rotated_files_are_ordered_by_their_content() {
    for cut in 4..=8 {
        assert_decides(|script| {
            let lines = Vec::from_iter(script.split(';'));
            vec![
                ("all.log".into(), log(&lines[cut..].join(";"))),
                ("all.log.1".into(), log(&lines[..cut].join(";"))),
            ]
        });
    }
    assert_log(log(KEEPS_VOTE) + &log(FIRST), Overall::Valid, "missing lines");
}

#[test]
fn each_test_is_its_own_cluster() {
    for heading in [
        "=== RUN   Test#\n",
        "=== RUN   Same\n",
        "---- a::# stdout ----\n",
        "test a::# ... ",
        "a.py::test_# ",
    ] {
        let both = format!(
            "{}{}{}{}",
            heading.replace('#', "A"),
            log(FIRST),
            heading.replace('#', "B"),
            log(SECOND)
        );
        assert_log(both.clone(), Overall::Valid, "\"clusters\": 2");
        assert_log(both + &log(LOSES_VOTE), Overall::Violation, "was durable");
    }

    let named = |script: &str, name: u8| {
        log(&format!("{} cluster={name}", script.replace(';', &format!(" cluster={name};"))))
    };
    let parallel = "=== RUN   TestA\n=== RUN   TestB\n=== CONT  TestA\n=== CONT  TestB\n";
    assert_log(
        format!("{parallel}{}{}", named(FIRST, 1), named(SECOND, 2)),
        Overall::Valid,
        "\"clusters\": 2",
    );
    assert_verdict(
        &judge(&[("a.log", log(FIRST)), ("b.log", log(SECOND))]),
        Overall::Valid,
        "\"clusters\": 2",
    );

    assert_log(format!("{parallel}{}", log(FIRST)), Overall::Unknown, "in parallel");
    assert_log(
        log(FIRST) + &log("4 0 1 4 leader 0 - voters=[4,5]"),
        Overall::Unknown,
        "never name each other",
    );
    assert_log(log(FIRST) + &log(SECOND), Overall::Unknown, "`cluster`");
    assert_log(
        format!("=== RUN   TestA\n{}{}", log(FIRST), log("3 2 1 3 leader 0 1")),
        Overall::Valid,
        "missing lines",
    );
}

#[test]
fn a_killed_instance_may_keep_printing() {
    let late = "2 3 2 2 candidate 1 1; 2 0 1 1 follower 0 1 instance=7; 2 4 3 2 candidate 1 1; \
                1 4 3 1 candidate 1 1; 2 1 3 1 follower 0 1 instance=7";
    assert_log(log(FIRST) + &log(late), Overall::Valid, "killed instances");
    assert_log(
        log(FIRST) + &log(&late.replace("instance=7", "")),
        Overall::Valid,
        "killed instances",
    );
    assert_log(
        log(FIRST) + &log(&late.replace(KEEPS_VOTE, LOSES_VOTE)),
        Overall::Violation,
        "was durable",
    );
}

#[test]
fn a_deleted_disk_must_be_declared() {
    assert_log(
        log(FIRST) + &log("1 0 0 - follower 0 1; 2 0 0 - follower 0 1"),
        Overall::Violation,
        "was durable",
    );
    assert_log(log(FIRST) + &log("2 0 0 - follower 0 -"), Overall::Violation, "was durable");
    assert_log(log(FIRST) + &log("2 0 0 - follower 0 - fresh=true"), Overall::Valid, "");
}

#[test]
fn a_log_that_begins_in_the_middle_still_proves_violations() {
    let middle = |last: &str| {
        log(&format!(
            "1 70 2 1 leader 3 ...2; 2 50 2 1 follower 3 ...2; 1 71 2 1 leader 4 ....; {last}"
        ))
    };
    assert_log(
        middle("3 9 2 - follower 1 ..1; 3 10 2 - follower 1 .222"),
        Overall::Valid,
        "missing lines",
    );
    assert_log(middle("3 9 2 3 leader 3 ..."), Overall::Violation, "is led by");
    assert_log(middle("3 9 3 3 leader 3 ..."), Overall::Violation, "does not hold it");
    assert_log(middle("3 9 3 - follower 4 ...3"), Overall::Violation, "different entries");
}

#[test]
fn no_subset_of_correct_lines_is_accused() {
    // Node 3 adopts the winner as its vote, and node 1 is deposed and overwritten.
    let rest = "3 1 1 3 candidate 0 -; 3 2 1 1 follower 1 1; 1 4 1 1 leader 1 .1; 2 3 2 2 candidate 1 .; 3 3 2 2 follower 1 .; \
                2 4 2 2 leader 1 .2; 1 5 2 - leader 1 ..; 1 6 2 2 follower 1 .2; 2 5 2 2 leader 2 ..; 1 7 2 2 follower 2 ..";
    let whole = log(FIRST) + &log(rest);
    assert_log(whole.clone(), Overall::Valid, "");

    for seed in 0..500 {
        let mut draw = workloads::random::Stream::new(seed, "subset").at(0);
        let part = String::from_iter(whole.split_inclusive('\n').filter(|_| draw.chance(0.7)));
        let verdict = judge(&[("all.log", part.clone())]);
        assert_ne!(verdict.verdict, Overall::Violation, "{part}{}", verdict.to_json());
    }
}

#[test]
fn valid_needs_well_formed_lines_of_several_nodes() {
    assert_log(log(FIRST) + &log(KEEPS_VOTE)[..40], Overall::Valid, "torn lines");
    assert_log(log(FIRST) + &log("3 1 1 - follower 0 - comit=1"), Overall::Unknown, "all.log:9");
    assert_log(log("1 5 1 1 leader 1 1"), Overall::Unknown, "");
    assert_log(log("1 0 0 - follower 0 -; 2 0 0 - follower 0 -"), Overall::Unknown, "leader");
}

#[test]
fn repeated_lines_are_no_restart() {
    assert_log(
        log(&format!("{FIRST}; 2 0 0 - follower 0 -; 2 1 1 1 follower 0 -")),
        Overall::Valid,
        "missing lines",
    );
}

#[test]
fn a_test_keeps_its_cluster_across_subtests_and_gaps() {
    let test = |rest: String| format!("=== RUN   TestA\n{}{rest}", log(FIRST));
    let rival = log("3 2 1 3 leader 0 -");
    assert_log(
        test(format!("=== RUN   TestA/b\n{}", log(LOSES_VOTE))),
        Overall::Violation,
        "was durable",
    );
    assert_log(test(format!("{rival}--- PASS: TestA (1s)\n")), Overall::Violation, "is led by");
    assert_log(test(rival + &log("1 4 1 1 leader 1 1")), Overall::Violation, "is led by");
    assert_log(
        test(format!("=== RUN   TestB\n{}", log("3 1 1 3 leader 0 -"))),
        Overall::Valid,
        "need `instance`",
    );
}

#[test]
fn joined_lines_are_all_read() {
    assert_decides(|script| vec![("all.log".into(), log(script).replace('\n', ""))]);
}

#[test]
fn commits_need_a_line_that_shows_their_leader() {
    let rivals = log(FIRST) + &log("3 1 1 3 leader 0 -");
    assert_log(rivals.replace("leader", "StateLeader"), Overall::Violation, "is led by");
    assert_log(rivals.replace("leader", "primary"), Overall::Unknown, "`follower`, `primary`");
}

#[test]
fn a_killed_instance_excuses_nothing_in_another_test() {
    let forgets = log(&format!("{FIRST}; 2 3 2 2 candidate 1 1; {KEEPS_VOTE}"));
    let is_late = log(&format!("{FIRST}; {KEEPS_VOTE} instance=7; 2 3 2 2 candidate 1 1"));
    assert_log(
        format!("=== RUN TestA\n{forgets}=== RUN TestB\n{is_late}"),
        Overall::Violation,
        "TestA",
    );
}

#[test]
fn headings_may_follow_a_prefix() {
    let both = format!("=== RUN TestA\n{}=== RUN TestB\n{}", log(FIRST), log(SECOND));
    for prefix in ["2026-01-02T03:04:05.1Z ", "tests-1  | ", "[pod/a/b] 2026-01-02T03:04:05+01:00 "]
    {
        assert_log(
            both.lines().map(|it| format!("{prefix}{it}\n")).collect(),
            Overall::Valid,
            "\"clusters\": 2",
        );
    }
}

#[test]
fn an_unannounced_test_of_one_node_is_not_accused() {
    let [one, three] = [
        log("3 0 0 - follower 0 -; 3 1 1 3 leader 1 1").replace("[1,2,3]", "[3]"),
        log(&format!("{FIRST}; 3 1 1 - follower 0 -")),
    ];
    assert_log(format!("{one}{three}"), Overall::Unknown, "leads alone");
    assert_log(format!("{three}{one}"), Overall::Unknown, "leads alone");
}

#[test]
fn long_lines_may_be_interrupted_by_timestamps_or_omitted() {
    const TIME: &str = "2026-01-02T03:04:05.123456789Z ";
    let stamped = |it: &str| format!("{TIME}{:x>16384}{TIME}{}\n", &it[..30], &it[30..]);
    assert_decides(|script| vec![("all.log".into(), log(script).lines().map(stamped).collect())]);

    assert_log(log(FIRST) + r#"{"MESSAGE":null}"#, Overall::Unknown, "--all");
    assert_log(log(FIRST) + r#"{"log":null}"#, Overall::Valid, "");
}

#[test]
fn a_sole_voter_may_commit_its_first_peer_but_nothing_after_that() {
    let grown = r#"voters=[1,2] config_index=2 entries=[[1,1,"a"],[2,1,"b","cfg"],[3,1,"c"]]"#;
    let commit = |seq: u8, index: u8| {
        log(&format!(r#"1 {seq} 1 1 leader {index} ... {grown} match={{"2":0}}"#))
    };
    let start = log(
        r#"1 0 0 - follower 0 - voters=[1] config_index=0; 2 0 0 - follower 0 - voters=[1] config_index=0;
        1 1 1 1 leader 1 . voters=[1] config_index=0 entries=[[1,1,"a"]]"#,
    );

    let safe = start + &commit(2, 1) + &commit(3, 2);
    assert_log(safe.clone(), Overall::Valid, "");
    assert_log(safe + &commit(4, 3), Overall::Violation, "not a quorum");
}

#[test]
fn a_heading_of_another_container_ends_no_cluster() {
    let prefixed = |script| nameless(script, |node, line| format!("node{node}-1 | {line}"));
    for other in ["tests-1 | === RUN TestA\n", "2026-01-02T03:04:05Z raft.py::start done\n"] {
        assert_log(
            prefixed(FIRST) + other + &prefixed(LOSES_VOTE),
            Overall::Violation,
            "was durable",
        );
    }
}
