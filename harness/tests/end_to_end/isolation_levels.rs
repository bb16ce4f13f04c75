//! Elle's consistency models, waivers, initial states, and the event forms of Elle's examples.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::scene::Scene;

/// Completions from a short form: `0 ax1 ry12; 1 wx1` is an append of 1 to x and a read of [1 2] by
/// process 0, then a write by process 1.
fn completions(short: &str) -> String {
    let step = |step: &str| {
        let (key, digits) = (&step[1..2], &step[2..]);
        match &step[..1] {
            "a" => format!("[:append :{key} {digits}]"),
            "r" if digits.is_empty() => format!("[:r :{key} nil]"),
            "r" if short.contains('a') => format!("[:r :{key} [{}]]", digits.replace("", " ")),
            f => format!("[:{f} :{key} {digits}]"),
        }
    };
    let event = |one: &str| {
        let steps: Vec<String> = one[2..].split(' ').map(step).collect();
        format!("{{:process {} :type :ok :value [{}]}}", &one[..1], steps.join(" "))
    };
    short.split("; ").map(event).collect::<Vec<_>>().join("\n") + "\n"
}

/// Like [`completions`], with invocations that make the transactions sequential in real time.
fn serial(short: &str) -> String {
    let pair = |line: &str| line.replace(":ok", ":invoke") + line;
    completions(short).split_inclusive('\n').map(pair).collect()
}

fn expect(scene: &Scene, history: &str, flags: &str, code: u8, said: &str) {
    let file = scene.file("history", history);
    println!("{history}");
    let done = scene.whitewater(format!("check {file} {flags}").trim()).expect(code);
    assert!(done.words().contains(said) && !done.words().contains("--budget"), "{said}: {done}");
}

const WRITE_SKEW: &str = "0 rx ay1; 1 ry ax1";
const LOST_UPDATE: &str = "0 rx ax1; 1 rx ax2; 2 rx12";
const LONG_FORK: &str = "0 ax1; 1 ay1; 2 rx1 ry; 3 ry1 rx";

#[test]
#[ignore = "second tier"]
fn textbook_anomalies_separate_the_levels() {
    let scene = Scene::new("elle-levels");
    for (history, allowed, forbidden) in [
        (WRITE_SKEW, "PL-2+,PL-FCV,prefix,PL-MSR", "PL-3U,1SR"),
        (LOST_UPDATE, "prefix,causal-cerone,PL-2L", "PL-CS,update-atomic,PL-2+"),
        (LONG_FORK, "parallel-snapshot-isolation,PL-3U,PRAM", "prefix,sequential"),
        ("0 ax1 ay1; 1 rx1 ry", "PL-CS", "monotonic-atomic-view,PL-2L"),
        ("0 wx1 wy1; 1 ry rx1", "monotonic-atomic-view,PL-2L", "PL-2+,prefix"),
        (
            "0 ax1; 1 rx1 ay1; 2 ry1 rx",
            "update-atomic,PRAM",
            "causal-cerone,PL-2L,writes-follow-reads",
        ),
        ("0 wx1; 0 wx2; 0 rx1", "monotonic-reads,causal-cerone", "read-your-writes,PRAM"),
        ("0 ax1; 1 rx1; 1 rx", "read-your-writes,monotonic-writes", "monotonic-reads,PRAM"),
        ("0 ax1; 0 ay1; 1 ry1; 1 rx", "monotonic-reads,writes-follow-reads", "monotonic-writes"),
        ("0 ax1; 0 ax2; 1 rx21", "read-your-writes", "monotonic-writes,strong-session-PL-1"),
    ] {
        let (history, allowed) = (serial(history), format!("--verify --consistency {allowed}"));
        expect(&scene, &history, &allowed, VALID, "held");
        for level in forbidden.split(',') {
            expect(&scene, &history, &format!("{allowed} --consistency {level}"), VIOLATION, "T2");
        }
    }
    expect(&scene, &serial(LONG_FORK), "--consistency PL-MSR", VALID, "not covered: G-MSR");
}

#[test]
#[ignore = "second tier"]
fn a_waived_anomaly_is_reported_and_hides_no_other() {
    let scene = Scene::new("elle-waivers");
    let behind_read_skew = |history: &str| format!("8 au1 av1; 9 ru1 rv; {history}");
    for (history, waived, code, said) in [
        (WRITE_SKEW, "G2-item", VALID, "G2-item (waived, and found at line"),
        (LOST_UPDATE, "lost-update", VALID, "lost-update (waived, and found"),
        ("0 rx wx1; 1 rx wx2", "lost-update", VALID, "lost-update (waived, and found"),
        (&behind_read_skew("0 ax1"), "G-single", VALID, "G-single-item (waived"),
        (&behind_read_skew(WRITE_SKEW), "G-single", VIOLATION, "G2-item:"),
        (&behind_read_skew(WRITE_SKEW), "G2", VIOLATION, "G-single-item:"),
        (&behind_read_skew(WRITE_SKEW), "G2,G-single", VALID, "G2-item (waived"),
        (&behind_read_skew(LONG_FORK), "G-single", VIOLATION, "G-nonadjacent-item:"),
        (&behind_read_skew(LOST_UPDATE), "lost-update", VIOLATION, "G-single-item:"),
        (&behind_read_skew("0 ax1 ry1; 1 ay1 rx1"), "G1", VIOLATION, "found and waived: G1c"),
        ("0 ax1; 1 ax2; 2 rx1; 3 rx2", "incompatible-order", UNKNOWN, "ruled out"),
        ("0 rx2 wx1; 1 rx1 wx2", "G1c", VALID, "G1c (waived, and found"),
        (WRITE_SKEW, "G3", USAGE, "there is no anomaly"),
    ] {
        let flags = format!("--verify --consistency serializable --waive {waived}");
        expect(&scene, &serial(history), &flags, code, said);
    }
    let stale = serial(&behind_read_skew("0 ax1; 1 rx"));
    expect(&scene, &stale, "--waive G-single", VIOLATION, "G-single-item-realtime:");
}

#[test]
#[ignore = "second tier"]
fn transactions_start_from_the_initial_state() {
    let scene = Scene::new("elle-init");
    for (history, init, code, said) in [
        ("0 rx0 wx1; 1 rx1 ry0", "0", VALID, "held"),
        ("0 rx0 wx1; 1 rx0", "0", VIOLATION, "read 0"),
        ("0 rx wx1", "0", VIOLATION, "garbage-read"),
        ("0 rx0; 0 wx1; 0 wx0; 0 rx0", "0", VALID, "held"),
        ("0 wx0; 1 wx1; 2 rx0", "0", UNKNOWN, "initial value"),
        ("0 rx5 ry wx1", r#"{"x":5}"#, VALID, "held"),
        ("0 rx5 ry6 wx1", "{:x,5,:y,6}", VALID, "held"),
        ("0 rx5 ry6; 1 wy6", "unknown", VALID, "not covered: the initial values"),
        ("0 rx5; 1 rx6", "unknown", VIOLATION, "garbage-read"),
        ("0 ax1; 1 rx781 ry", r#"{"x":[7,8]}"#, VALID, "held"),
        ("0 ax1; 1 rx11", "[1]", VALID, "held"),
        ("0 ax1; 1 rx1", "[7]", VIOLATION, "initial value [7]"),
        ("0 rx17; 0 ax1; 1 rx171", "unknown", VALID, "held"),
        ("0 ax1; 1 rx7", "unknown", VIOLATION, "G-single-item-realtime"),
        ("0 ax1", "0", USAGE, "not a list"),
    ] {
        expect(&scene, &serial(history), &format!("--consistency PL-SS --init {init}"), code, said);
    }
    expect(&scene, &serial("0 rx0 wx1"), "--init 0", VALID, "held");
}

#[test]
#[ignore = "second tier"]
fn a_stale_register_read_is_named_and_shown() {
    let scene = Scene::new("elle-stale");
    for (history, name) in [
        ("1 wx1; 1 wx2 wy8; 1 ry8 rx1", "G-single-item-process"),
        ("1 wx1; 2 wx2 wy8; 3 ry8 rx1", "G-single-item-realtime"),
        ("1 wx1; 2 rx1 wx2 wy8; 3 ry8 rx1", "G-single-item:"),
    ] {
        for said in [name, "line 5-6"] {
            expect(&scene, &serial(history), "--model rw-register --verify", VIOLATION, said);
        }
    }
}

#[test]
#[ignore = "second tier"]
fn completions_alone_are_judged_without_invented_order() {
    let scene = Scene::new("elle-completions");
    let limit = "not covered: real-time order";
    expect(&scene, &completions(WRITE_SKEW), "", VIOLATION, "G2-item");
    expect(&scene, &completions("0 ax1; 1 rx"), "", VALID, limit);
    expect(&scene, &completions("0 ax1; 1 rx; 1 rx"), "", UNKNOWN, "no invocations");
    let own = completions("0 ax1; 0 rx");
    expect(&scene, &own, "", VIOLATION, "G-single-item-process");
    expect(&scene, &own.replace(":process 0", ""), "", VALID, limit);
    let ok = |client: u8, f: &str, value: &str| {
        format!("{{\"client\":{client},\"type\":\"ok\",\"f\":\"{f}\",\"value\":{value}}}\n")
    };
    let keyed = ok(0, "write", "[1,5]") + &ok(0, "write", "[2,6]") + &ok(0, "read", "[1,5]");
    let plain = ok(0, "txn", r#"[["r",1,[2]]]"#).replace("client", "process");
    for (history, flags, code, said) in [
        (ok(0, "read", "1") + &ok(1, "write", "1") + &ok(2, "read", "null"), "", VALID, limit),
        (ok(0, "write", "1") + &ok(0, "read", "null"), "", VIOLATION, "no invocations"),
        (keyed, "", VALID, "2 keys"),
        (plain, "", VIOLATION, "garbage-read"),
        (
            ok(0, "generate", "1") + &ok(1, "generate", "1"),
            "--model unique-ids",
            VIOLATION,
            "line 2",
        ),
        (ok(0, "contains", "true"), "--model set", USAGE, "cannot be inferred"),
    ] {
        expect(&scene, &history, flags, code, said);
    }
}

#[test]
#[ignore = "second tier"]
fn clients_are_processes_and_named_processes_are_not_ignored() {
    let scene = Scene::new("elle-processes");
    let stale = serial("0 ax1; 1 rx");
    for client in [":client ", ":client :c"] {
        expect(
            &scene,
            &stale.replace(":process ", client),
            "--consistency sequential",
            VALID,
            "2 op",
        );
    }
    for history in [&stale, &serial("1 ax1; 0 rx1"), &completions("0 ax1; 1 rx")] {
        for named in [":process 1", ":process "].map(|it| history.replace(it, ":process :w")) {
            expect(&scene, &named, "", UNKNOWN, "Give each client an integer");
        }
    }
    let with_nemesis = stale + "{:process :nemesis :type :invoke :f :kill}\n";
    expect(&scene, &with_nemesis, "", VIOLATION, "G-single-item-realtime");
}
