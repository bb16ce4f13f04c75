use cluster::system::{KnownBug, System, built_in_names};
use proptest::prelude::*;
use results::{Check, RunVerdict};
use serde_json::Value as Json;

use super::*;
use crate::causes::{BEFORE_EXIT, causes};
use crate::finding::{Examined, Finding};

fn violated(check: &str, signature: Signature) -> Check {
    Finding::of_json(check, signature, "", Json::Null).alone(Examined::Whole).store()
}

fn lines(log: &str) -> Vec<String> {
    log.lines().map(str::to_owned).collect()
}

fn exit(status: &str, log: &str) -> Check {
    violated(UNEXPECTED_EXIT, Signature::of_exit(status, &crash_log::excerpt(log)))
}

fn alarm(log: &str) -> Check {
    violated(LOG_ALARMS, Signature::of_alarm(&lines(log)))
}

fn signatures(checks: Vec<Check>) -> Vec<String> {
    let verdict = RunVerdict::new("x", checks, Vec::new());
    causes(&verdict).iter().map(|it| it.signature.to_string()).collect()
}

#[test]
fn a_crash_has_one_signature_as_an_exit_and_as_an_alarm() {
    for (log, expected) in [
        ("panic: stale snapshot at index 71 [recovered]", "stale snapshot at index #"),
        (
            "{\"level\":\"panic\",\"ts\":\"2023-11-14T22:13:20Z\",\"msg\":\"bad \\\"id\\\" 8e9e05c5\",\
             \"error\":\"EOF\"}\npanic: bad \"id\" 8e9e05c5",
            "bad \"id\" #",
        ),
        (
            "{\"level\":\"fatal\",\"msg\":\"cannot open\",\"error\":\"open /runs/7/n1/db: EOF\"}",
            "cannot open: open db: EOF",
        ),
        (
            "Traceback (most recent call last):\n  File \"a.py\", line 9, in main\n    f()\n  \
             File \"a.py\", line 1, in apply\n    assert x\nAssertionError",
            "AssertionError in apply: assert x",
        ),
        (
            "{\"level\":\"panic\",\"msg\":\"job failed\",\"panic\":\"index 46 is not 45\"}\n\
             panic: index 46 is not 45 [recovered]\n\tpanic: job failed",
            "index # is not #",
        ),
        (
            "panic: apply failed\n\twal: crc mismatch\n\ngoroutine 1:",
            "apply failed; wal: crc mismatch",
        ),
        ("Error: cannot open\n\nCaused by:\n    crc mismatch", "Error: cannot open; crc mismatch"),
        (
            "2:M 14 Nov # Redis 7.0.15 crashed by signal: 7, si_code: 0\nEIP:\nredis(dictFind+0x56)[0x7f]",
            "#:M # Redis # crashed by signal: #, si_code: # in dictFind [signal 7]",
        ),
        (
            "Exception in thread \"timer\" java.lang.NullPointerException\n\
             \tat java.base/java.util.Objects.requireNonNull(Objects.java:9)\n\tat a.Log.append(Log.java:3)\n\tat a.B.run(B.java:3)",
            "java.lang.NullPointerException in a.Log.append",
        ),
    ] {
        let expected = [format!("crash: {expected}")];
        let exit = || exit("exit code 2", &format!("serving 12 keys\n{log}"));
        assert_eq!(signatures(vec![exit()]), expected);
        assert_eq!(signatures(vec![alarm(log)]), expected);
        assert_eq!(signatures(vec![exit(), alarm(log)]), expected);
    }
}

#[test]
fn an_exit_without_a_crash_message_has_its_last_line_or_its_signal() {
    let of = |status, log| signatures(vec![exit(status, log)]).remove(0);
    assert_eq!(of("exit code 1", "up\nerror: term 3 is gone"), "crash: error: term # is gone");
    assert_eq!(of("SIGSEGV (core dumped)", "up\nserved a read"), "crash: SIGSEGV");
    assert_eq!(of("SIGABRT", "up\nsent a debug heartbeat"), "crash: SIGABRT");
    assert_eq!(of("SIGABRT", "up\nfree(): double free"), "crash: free(): double free");
    assert_eq!(of("exit code 1", "wal: crc mismatch\nshutting down"), "crash: wal: crc mismatch");
    assert_eq!(of("exit code 1", "boom\n\nNode.js v20.2.1"), "crash: boom [last line]");
    let vague = ["crash: SIGABRT", "crash: boom [last line]", "crash: boom"];
    assert_eq!(vague.map(|it| Signature::from(it).is_vague()), [true, true, false]);
    assert_eq!(of("exit code 3", ""), "crash: exit code # [with code 3]");
    let both = vec![exit("exit code 1", "error: 3 is gone"), alarm("error: 3 is gone")];
    assert_eq!(signatures(both), ["crash: error: # is gone"]);
}

#[test]
fn a_written_signature_tells_fatal_errors_apart_and_a_bare_one_matches_all() {
    let of = |log: &str| Signature::of_exit("exit code 1", &crash_log::excerpt(log));
    let errors = [
        "FATAL no votes in term N\nfatal: system_exit(-22)",
        "FATAL no votes in term N\nfatal: system_exit(-8)",
        "ERROR index N is too large\nfatal: system_exit(-8)",
    ];

    for own in errors {
        let written = Signature::from(of(&own.replace('N', "7")).to_string());
        for other in errors {
            let found = of(&other.replace('N', "0x7f3a12"));
            assert_eq!(written.matches(&found), own == other, "{written} {found}");
            assert!(Signature::from("crash: fatal: system_exit(#)").matches(&found));
        }
    }
}

#[test]
fn an_entry_tells_failed_starts_apart_and_takes_no_other_text_for_a_secret() {
    let start = |line: &str| {
        let why = format!(
            "node n1 ended (exit code 1) before it ever served; the end of its log:\n  up\n  {line}"
        );
        Signature::of_undecided(START, None, &why)
    };
    let written = Signature::from(start("FATAL no entry 7").to_string());
    assert_eq!(
        ["FATAL no entry 9", "FATAL no port"].map(|it| written.accepts(&start(it))),
        [true, false]
    );

    let accepts =
        |found: &str| Signature::from("crash: no login for OMITTED").accepts(&found.into());
    assert_eq!(
        ["crash: no login for OMITTED", "crash: no login for root"].map(accepts),
        [true, false]
    );
}

#[test]
fn an_excerpt_keeps_what_identifies_a_deep_or_chained_crash() {
    let (calls, noise) = ("zap.(*Logger).Panic(0x1)\n\t/z.go:1\n".repeat(15), "bye\n".repeat(5));
    let go = format!(
        "panic: assignment to entry in nil map [recovered]\n\tpanic: job failed\n\ngoroutine 1 [running]:\n\
         {calls}panic({{0x1}})\n\t/p.go:1\nmain.apply(0x1)\n\t/a.go:5\n{calls}"
    );
    let frames = "  File \"a.py\", line 1, in main\n    f()\n".repeat(30);
    let python = format!(
        "Traceback (most recent call last):\n{frames}KeyError: 'x'\n\nThe above exception was the direct \
         cause of the following exception:\n\nTraceback (most recent call last):\n{frames}OSError: lost\n{noise}"
    );
    let survived = format!("thread 'a' panicked at a.rs:1:1:\nslow\n{noise}FATAL: wal corrupt");
    for (log, expected) in [
        (go, "assignment to entry in nil map in main.apply"),
        (python, "OSError: lost in main; KeyError: 'x' in main"),
        (survived, "panicked at a.rs:#: slow; FATAL: wal corrupt [at line 1]"),
    ] {
        let checks = vec![exit("exit code 1", &log), alarm(&log)];
        assert_eq!(signatures(checks), [format!("crash: {expected}")]);
    }
}

#[test]
fn an_alarm_does_not_take_the_signature_of_a_later_crash() {
    let log = "ERROR slow disk\nTraceback (most recent call last):\n  File \"a.py\", line 1, in f\nKeyError";
    assert_eq!(signatures(vec![alarm(log)]), ["log-alarms: ERROR slow disk"]);
}

#[test]
fn values_vanish_and_words_stay() {
    for (one, other, is_same) in [
        ("voters [1 2 3] learners []", "voters [7] learners [4 5]", true),
        ("n1, n2 and n3 after 1.5s", "n2 after 300ms", true),
        ("peer 8e9e05c52164694d at 10.0.0.1:2380", "peer deadbeefcafe at 10.0.0.22:2380", true),
        (
            "id 123e4567-abcd-12d3-a456-426614174000",
            "id 223e4567-1bcd-12d3-aaaa-426614174000",
            true,
        ),
        ("1:M 14 Nov 2023 22:13:20.1 delta -3", "7:M 01 Dec 2024 02:00:00.9 delta 4", true),
        ("group S-R3F-Xk3fQ9aa", "group S-R3F-pLmNoQr7", true),
        ("md5 mismatch", "sha256 mismatch", false),
        ("KeyError: 'term'", "KeyError: 'index'", false),
        ("apply: panic: 1", "commit: panic: 1", false),
    ] {
        assert_eq!(text::of(one) == text::of(other), is_same, "{}", text::of(one));
    }
}

#[test]
fn the_most_specific_finding_comes_first_and_a_crash_hides_no_safety_violation() {
    let named = |text: &str| violated(Signature::from(text).check(), text.into());
    let of_user = text::of_verdict("ticket 7 was sold to \"ann\" twice");
    let checks = vec![
        named("linearizable: stale-read"),
        named("election-safety: two-leaders"),
        named("agreement").implied(),
        named("serializable: G1c"),
        violated("tickets", Signature::new("tickets", of_user)),
        exit("exit code 2", "panic: gap"),
    ];
    assert_eq!(
        signatures(checks),
        [
            "crash: gap",
            "election-safety: two-leaders",
            "linearizable: stale-read",
            "serializable: G1c",
            "tickets: ticket # was sold to # twice",
        ]
    );
}

#[test]
fn patterns() {
    for (pattern, found, expected) in [
        ("linearizable", "linearizable: stale-read", true),
        ("linearizable: lost-write", "linearizable: stale-read", false),
        ("unexpected-exit", "crash: gap", true),
        ("unexpected-exit: panic: gap at 17", "crash: gap at #", true),
        ("crash: gap", "crash: gap at #", false),
        ("crash: gap*", "crash: gap at #", true),
        ("crash: a*b*b", "crash: ab", false),
        ("crash: gap", "assertions: gap", false),
        ("serializable: G1c", "strict-serializable: G1c", true),
        ("serializable: G1c", "serializable: G0", false),
        ("serializable", "strict-serializable: G1c", false),
    ] {
        assert_eq!(Signature::from(pattern).matches(&found.into()), expected, "{pattern}, {found}");
    }
    let verdict = RunVerdict::new("x", vec![alarm("panic: gap")], Vec::new());
    let is_found = |pattern: &str| Signature::from(pattern).find(&verdict).is_some();
    assert_eq!(["log-alarms", "crash: gap", "unexpected-exit"].map(is_found), [true, true, false]);
}

proptest! {
    #[test]
    fn a_signature_survives_its_file(
        words in proptest::collection::vec(
            r#"panic: |panicked at |\{"msg":"|"| \[recovered|/|[-#*\[\] .:\n]|[a-gA0-9]{1,9}|Nov|é{200}"#,
            0..24,
        ),
    ) {
        let signature = Signature::of_alarm(&[words.concat()]);
        let read = Signature::from(signature.to_string());
        prop_assert_eq!(&read, &signature);
        prop_assert!(read.matches(&signature));
    }
}

#[test]
fn an_anomaly_matches_each_of_its_circumstances() {
    let matches = |pattern: &str| Signature::from(pattern).matches(&"stream: lost (a b)".into());
    assert!(
        ["stream", "stream: lost", "stream: lost (a b)", "stream: * (a b)"].map(matches)
            == [true; 4]
    );
    assert!(!matches("stream: lost (c)") && !matches("stream: los"));
}

#[test]
fn a_violation_before_a_crash_is_the_first_cause() {
    let checks =
        vec![exit("exit code 2", "panic: late"), violated("log-matching", "log-matching".into())];
    let mut verdict = RunVerdict::new("x", checks, Vec::new());
    assert_eq!(causes(&verdict)[0].check.name, UNEXPECTED_EXIT);
    verdict.stats.insert(BEFORE_EXIT.to_owned(), "log-matching".into());
    assert_eq!(causes(&verdict)[0].check.name, "log-matching");
}

#[test]
fn the_role_in_a_log_prefix_does_not_split_a_signature() {
    let of = |role| text::of(&format!("2:{role} 14 Nov 2023 22:13:33.697 # ==> 'ok' is not true"));
    assert_eq!([of('S'), of('C')], [of('M'), of('M')]);
    assert_eq!(text::of_pattern("#:S # ==> 'ok' is not true"), of('M'));
}

#[test]
fn built_in_bugs_have_a_cause_versions_and_a_link() {
    let systems = built_in_names().into_iter().map(|name| System::load(name).unwrap());
    let bugs: Vec<KnownBug> = systems.flat_map(|system| system.known_bug).collect();
    assert!(!bugs.is_empty());
    for bug in bugs {
        let signature = Signature::from(bug.signature.as_str());
        assert!(is_built_in(signature.check()));
        assert!(bug.may_violate.iter().all(|it| is_built_in(it)));
        let is_pinned = !signature.cause().is_empty() && !bug.versions.is_empty();
        assert!(is_pinned || bug.candidate, "{bug:?}");
        let page = bug.link.split('#').next().unwrap();
        let page = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page);
        assert!(bug.link.starts_with("https://") || page.is_file(), "{bug:?}");
    }
}

#[test]
fn a_place_tells_crashes_apart_and_a_pattern_without_it_matches_all() {
    let of = |function: &str| {
        let log = format!(
            "panic: gap\n\ngoroutine 1 [running]:\ngo.uber.org/zap/zapcore.write(0x1)\n\t/z.go:1\n\
             go.uber.org/zap.(*Logger).Panic(0x1)\n\t/z.go:2\na.org/raft.(*log[...]).{function}(0x1)\n\t/a.go:5"
        );
        Signature::of_exit("exit code 3", &crash_log::excerpt(&log))
    };
    let written = "crash: gap [in raft.(log).append] [with code 3]";
    assert_eq!(of("append").to_string(), written);

    for (pattern, expected) in [
        (written, [true, false]),
        ("crash: gap [with code 3]", [true, true]),
        ("crash: gap", [true, true]),
    ] {
        let pattern = Signature::from(pattern);
        assert_eq!(["append", "trim"].map(|it| pattern.matches(&of(it))), expected, "{pattern}");
    }
    let moved = Signature::from("crash: gap [at line 9]");
    assert!(Signature::from("crash: gap [at line 7]").in_any_build().matches(&moved));
}
