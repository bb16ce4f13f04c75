//! `whitewater check` on files, directories and malformed input.

use std::fmt::Write as _;
use std::io::Write as _;
use std::os::unix::ffi::OsStrExt as _;

use nix::sys::signal::{Signal, kill};
use nix::sys::stat::Mode;
use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::scene::{Scene, check};

const WRITE: &str = r#"{"process":0,"type":"invoke","f":"write","value":1}
{"process":0,"type":"ok","f":"write","value":1}
"#;

const MISSED: &str = r#"{"process":1,"type":"invoke","f":"read","value":null}
{"process":1,"type":"ok","f":"read","value":null}
"#;

/// Replaces each duration in a table with `S`.
fn without_seconds(table: &str) -> String {
    let is_seconds = |word: &str| {
        word.split_once('.').is_some_and(|(whole, part)| {
            part.len() == 3 && [whole, part].iter().all(|text| text.parse::<u32>().is_ok())
        })
    };
    let lines = table.lines().map(|line| {
        let words = line.split_whitespace();
        let words: Vec<&str> =
            words.map(|word| if is_seconds(word) { "S" } else { word }).collect();
        let indent = if line.starts_with(' ') { " " } else { "" };
        format!("{indent}{}\n", words.join(" "))
    });
    lines.collect()
}

#[test]
#[ignore = "second tier"]
fn a_directory_is_a_table_with_a_row_for_each_history() {
    let scene = Scene::new("check-directory");
    let packed = zstd::encode_all((WRITE.to_owned() + MISSED).as_bytes(), 1).unwrap();
    let queue = WRITE.replace("write", "enqueue");
    scene.file("all/good.jsonl", WRITE);
    scene.file("all/deeper/stale.jsonl.zst", packed);
    scene.file("all/deeper/queue.edn", "[{:process 0 :type :invoke :f :enqueue :value 1}]");
    scene.file("all/both.jsonl", format!("{WRITE}{}", WRITE.replace(":1}", ":2,\"key\":\"k\"}")));
    scene.file("all/mixed.jsonl", format!("{WRITE}{queue}"));
    scene.file("all/broken.jsonl", format!("{WRITE}{{\n"));
    scene.file("all/notes.txt", "nothing\n");
    scene.file("all/faults.jsonl", "{\"id\":1,\"time\":5,\"op\":\"inject\"}\n");
    std::os::unix::fs::symlink(".", scene.path("all/loop")).unwrap();
    std::os::unix::fs::symlink("nowhere", scene.path("all/broken-link.jsonl")).unwrap();
    nix::unistd::mkfifo(&scene.path("all/pipe.jsonl"), Mode::S_IRWXU).unwrap();

    let done = scene.whitewater("check all").expect(VIOLATION);
    let expected = r#"verdict operations keys seconds path
valid 2 2 S all/both.jsonl
refused - - - all/broken.jsonl
 line 3: EOF while parsing an object at column 1; an event is one JSON object
unknown 1 1 S all/deeper/queue.edn
violation 2 1 S all/deeper/stale.jsonl.zst
 linearizable: 
valid 1 1 S all/good.jsonl
refused - - - all/mixed.jsonl
 line 3: cas-register has no operation "enqueue"; it has read, write, cas
4 judged: 2 valid, 1 violation, 1 unknown, 0 harness-failure; 2 refused
"#;
    let table = without_seconds(&done.stdout);
    let mut lines = table.lines();
    for expected in expected.lines() {
        // Reasons may take several lines.
        let found = lines.find(|line| line.starts_with(expected));
        assert!(found.is_some(), "no line begins with\n{expected}\n{done}");
    }
    assert!(done.errors().iter().any(|it| it.starts_with("all/broken.jsonl:3: EOF")), "{done}");
    let note = "skipped, not histories: all/faults.jsonl, all/notes.txt, \
                all/pipe.jsonl (not a regular file), all/broken-link.jsonl (a dangling link), \
                all/loop (a link loop)";
    assert!(done.words().contains(note), "{done}");

    // JSON output lists only the judged histories, in order.
    let done = scene.whitewater("check all --format json").expect(VIOLATION).json();
    let verdicts: Vec<_> = done.as_array().expect("an array").iter().collect();
    assert_eq!(verdicts.len(), 4, "{done}");
    assert_eq!(verdicts[1]["subject"], "all/deeper/queue.edn");
    assert_eq!(verdicts[1]["stats"]["model"], "queue");
    assert_eq!(verdicts[2]["verdict"], "violation");
    assert_eq!(verdicts[3]["stats"]["keys"], 1);
    assert!(verdicts[3]["stats"]["methods"]["unique-values"] == 1, "{done}");

    // A refused file has its own count in the summary, and does not stop the others.
    let done = scene.whitewater("check all/deeper --model cas-register").expect(VIOLATION);
    assert!(
        done.stdout.ends_with("1 violation, 0 unknown, 0 harness-failure; 1 refused\n"),
        "{done}"
    );
    let done = scene.whitewater("check all/good.jsonl absent.jsonl all/notes.txt").expect(USAGE);
    assert!(done.stdout.contains("1 judged: 1 valid"), "{done}");
    scene.wait_nothing_left();
}

#[test]
fn the_worst_verdict_gives_the_exit_code() {
    let scene = Scene::new("check-worst");
    let cut = zstd::encode_all(WRITE.as_bytes(), 1).unwrap();
    scene.file("valid.jsonl", WRITE);
    scene.file("violation.jsonl", WRITE.to_owned() + MISSED);
    scene.file("unknown.jsonl.zst", &cut[..cut.len() - 2]);
    scene.file("refused.jsonl", "nonsense\n");
    for (paths, code) in [
        ("valid.jsonl valid.jsonl", VALID),
        ("valid.jsonl unknown.jsonl.zst", UNKNOWN),
        ("unknown.jsonl.zst violation.jsonl valid.jsonl", VIOLATION),
        ("refused.jsonl unknown.jsonl.zst", USAGE),
        ("refused.jsonl violation.jsonl", VIOLATION),
        ("absent.jsonl violation.jsonl", VIOLATION),
    ] {
        let done = scene.whitewater(&format!("check {paths}")).expect(code);
        let rows = done.stdout.lines().filter(|line| !line.starts_with(' '));
        assert_eq!(rows.count(), paths.split(' ').count() + 2, "{done}");
    }
}

#[test]
fn a_directory_does_not_hide_unsupported_text() {
    let printed = "0\t:invoke\t:write\t1\n0\t:ok\t:write\t1\n";
    let unmarked = Vec::from_iter(printed.encode_utf16().flat_map(u16::to_le_bytes));
    let returns = printed.replace('\n', "\r").into_bytes();

    for (content, cause) in [(unmarked, "UTF-16 without a byte-order mark"), (returns, "CR alone")]
    {
        let scene = Scene::new("check-unsupported");
        scene.file("store/good.jsonl", WRITE);
        scene.file("store/history.txt", &content);
        scene.file("logs/n1.log", &content);
        for directory in ["store", "logs"] {
            let done = scene.whitewater(&format!("check {directory}")).expect(USAGE);
            assert!(done.stderr.contains(cause), "{done}");
        }
    }
}

/// File name, content, exit code and expected message.
const HOSTILE: &[(&str, &[u8], u8, &str)] = &[
    ("empty.jsonl", b"", UNKNOWN, "this shows nothing"),
    ("blank.jsonl", b"\n \n\t\r\n", UNKNOWN, "this shows nothing"),
    ("bom.jsonl", b"\xef\xbb\xbf{\"process\":0,\"type\":\"invoke\",\"f\":\"write\"}", UNKNOWN, "of 1 operation"),
    ("crlf.jsonl", b"{\"process\":0,\"type\":\"invoke\",\"f\":\"write\"}\r\n", UNKNOWN, "of 1 operation"),
    ("nul.jsonl", b"\0\0\n", USAGE, "nul.jsonl:1: this is not a text file"),
    ("bytes.jsonl", b"\n{\"process\":0,\"f\":\"\xff\"}\n", USAGE, "bytes.jsonl:2: not JSON: invalid unicode"),
    (
        "giant-process.jsonl",
        b"{\"process\":99999999999999999999,\"type\":\"ok\",\"f\":\"read\"}\n",
        USAGE,
        "giant-process.jsonl:1: `process` is 99999999999999999999, not a 64-bit integer",
    ),
    (
        "completed-first.jsonl",
        b"{\"process\":0,\"type\":\"ok\",\"f\":\"write\"}\n{\"process\":0,\"type\":\"invoke\",\"f\":\"write\"}\n",
        USAGE,
        "line 1: process 0 completes write (ok) without an open invocation",
    ),
    (
        "two-at-once.jsonl",
        b"{\"process\":0,\"type\":\"invoke\",\"f\":\"write\"}\n{\"process\":0,\"type\":\"invoke\",\"f\":\"write\"}\n",
        USAGE,
        "line 2: process 0 invokes write while its operation of line 1 is still open",
    ),
    (
        "two-once-on-two-keys.jsonl",
        b"{\"process\":0,\"type\":\"invoke\",\"f\":\"write\",\"key\":1}\n{\"process\":0,\"type\":\"invoke\",\"f\":\"write\",\"key\":2}\n",
        USAGE,
        "line 2: process 0 invokes write while its operation of line 1 is still open",
    ),
    ("append.jsonl", b"{\"process\":0,\"type\":\"invoke\",\"f\":\"append\",\"value\":\"x\"}\n", USAGE,
     "cannot infer the model from its operations (append): name it with --model, one of kv-append, log"),
    ("odd.edn", b"{:process 0}\n{:process\n", USAGE, "odd.edn:1: `type` is missing"),
    ("open.edn", b"[{:process 0 :type :invoke :f :write :value 1}\n", USAGE, "open.edn:1: unexpected end of file"),
    ("array.jsonl", b"[{\"process\":0}]", USAGE, "array.jsonl:1: `type` is missing"),
];

#[test]
#[ignore = "second tier"]
fn malformed_files_give_one_error() {
    let scene = Scene::new("check-hostile");
    let deep = format!("{WRITE}{{\"process\":0,\"value\":{}\n", "[".repeat(1_000_000));
    let deep_edn = format!("{{:process 0, :value {}", "[".repeat(1_000_000));
    let mut trailing = zstd::encode_all(WRITE.as_bytes(), 1).unwrap();
    trailing.extend_from_slice(b"trailing");
    let more: [(&str, &[u8], u8, &str); 3] = [
        ("trailing.jsonl.zst", &trailing, USAGE, "trailing.jsonl.zst: cannot read: "),
        ("deep.jsonl", deep.as_bytes(), USAGE, "deep.jsonl:3: a value nested more than 64 deep"),
        ("deep.edn", deep_edn.as_bytes(), USAGE, "deep.edn:1: a form nested more than 64 deep"),
    ];
    for (name, content, code, expected) in HOSTILE.iter().chain(&more) {
        scene.file(name, content);
        let done = scene.whitewater(&format!("check {name}")).expect(*code);
        let said = if *code == UNKNOWN { done.words() } else { done.errors().join("\n") };
        assert!(said.contains(expected), "{done}");
        assert_eq!(done.errors().len(), usize::from(*code != UNKNOWN), "{done}");
        assert!(!done.stderr.contains("panicked"), "{done}");
    }
    // A file name that is not UTF-8.
    let path = scene.path("").join(std::ffi::OsStr::from_bytes(b"odd-\xff.jsonl"));
    std::fs::write(path, WRITE).unwrap();
    let done = scene.whitewater("check .").expect(USAGE);
    assert!(done.stdout.contains("odd-\u{fffd}.jsonl"), "{done}");
    scene.wait_nothing_left();
}

/// A sequential history in which each write of a new value is followed by its read.
fn long_history(operations: u64) -> String {
    let mut text = String::new();
    for number in 0..operations {
        let (f, value) = if number % 2 == 0 { ("write", number) } else { ("read", number - 1) };
        let given = if f == "read" { "null".to_owned() } else { value.to_string() };
        let process = number % 5;
        for (kind, value) in [("invoke", given), ("ok", value.to_string())] {
            let line =
                format!(r#"{{"process":{process},"type":"{kind}","f":"{f}","value":{value}}}"#);
            writeln!(text, "{line}").unwrap();
        }
    }
    text
}

#[test]
#[ignore = "second tier"]
fn an_exhausted_budget_is_named() {
    let scene = Scene::new("check-budget");
    scene.file("long.jsonl", long_history(20_000));
    for (budget, reason) in
        [("1ns", "the time budget ended"), ("10m,1B", "the memory budget ended")]
    {
        let args = format!("check long.jsonl --format json --budget {budget}");
        let done = scene.whitewater(&args).expect(UNKNOWN).json();
        let check = check(&done, "linearizable");
        assert!(check["reason"].as_str().unwrap().starts_with(reason), "{done}");
        assert!(reason.contains(check["evidence"]["exhausted"].as_str().unwrap()), "{done}");
    }
    scene.whitewater("check long.jsonl --budget 10m,4GiB").expect(VALID);
}

#[test]
#[ignore = "second tier"]
fn streaming_keeps_the_full_evidence_of_a_late_stale_read() {
    let scene = Scene::new("check-forgotten");
    // A value that was overwritten long ago is read again.
    let stale = r#"{"process":9,"type":"invoke","f":"read","value":null}
{"process":9,"type":"ok","f":"read","value":4}
"#;
    scene.file("stale.jsonl", long_history(10_000) + stale);
    let done = scene.whitewater("check stale.jsonl --format json").expect(VIOLATION).json();
    let evidence = &check(&done, "linearizable")["evidence"];
    let operations: Vec<&str> =
        evidence["operations"].as_array().unwrap().iter().filter_map(|op| op.as_str()).collect();
    assert!((2..=6).contains(&operations.len()), "{done}");
    // The evidence has the old write and the stale read, with their line numbers.
    let shows = |what: &str| operations.iter().any(|operation| operation.contains(what));
    assert!(shows("line 9-10: process 4 write 4"), "{done}");
    assert!(shows("line 20001-20002: process 9 read -> 4"), "{done}");
    assert!(!evidence["implies"].as_str().unwrap().contains("while streaming"), "{done}");
    // `--verify` loads the whole history instead of streaming it, and gives the same evidence.
    let whole =
        scene.whitewater("check stale.jsonl --verify --format json").expect(VIOLATION).json();
    assert_eq!(check(&whole, "linearizable")["evidence"], *evidence);
    assert_eq!(check(&whole, "verified")["verdict"], "valid", "{whole}");
}

#[test]
#[ignore = "second tier"]
fn a_fifo_is_read_like_a_file_and_sigint_stops_the_check_cleanly() {
    let scene = Scene::new("check-pipe");
    let path = scene.path("pipe.jsonl");
    nix::unistd::mkfifo(&path, Mode::S_IRWXU).unwrap();
    let running = scene.start_with("check pipe.jsonl", &[]);
    // Opening a FIFO blocks until it has a reader.
    std::fs::OpenOptions::new()
        .write(true)
        .open(&path)
        .unwrap()
        .write_all(WRITE.as_bytes())
        .unwrap();
    let done = running.finish().expect(VALID);
    assert!(done.stdout.contains("1 operation"), "{done}");

    let running = scene.start_with("check pipe.jsonl --budget 1h", &[]);
    let mut pipe = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
    pipe.write_all(WRITE.as_bytes()).unwrap();
    kill(running.pid(), Signal::SIGINT).unwrap();
    // The checker must close the pipe although input keeps arriving.
    let line = WRITE.repeat(100);
    while pipe.write_all(line.as_bytes()).is_ok() {}
    let done = running.finish().expect(UNKNOWN);
    assert!(
        done.words().contains("the check was interrupted while the history was read"),
        "{done}"
    );
    scene.wait_nothing_left();
}
