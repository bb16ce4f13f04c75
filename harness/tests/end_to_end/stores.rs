//! `whitewater check` on Jepsen stores, etcd robustness reports, and archives of them.

use std::io::{Cursor, Write as _};
use std::os::unix::fs::symlink;
use std::path::Path;

use results::exit_code::{USAGE, VALID, VIOLATION};

use crate::scene::{Outcome, Scene};

const EDN: &str = "{:process 0, :type :invoke, :f :write, :value 1}
{:process 0, :type :ok, :f :write, :value 1}
";
const TXT: &str = "0\t:invoke\t:write\t1\n0\t:ok\t:write\t1\n";
const STALE_TXT: &str = "1\t:invoke\t:read\tnil\n1\t:ok\t:read\tnil\n";
const LOG: &str =
    "2024-05-06 07:08:09,123{GMT}\tINFO\t[jepsen worker 0] jepsen.util: 0\t:invoke\t:write\t1
2024-05-06 07:08:09,125{GMT}\tINFO\t[jepsen worker 0] jepsen.util: 0\t:ok\t:write\t1
";

/// A Jepsen store with three tests: a complete one, one without `history.edn`, and a killed one
/// that has only its log.
fn store() -> Vec<(&'static str, String)> {
    vec![
        ("etcd/20240506T070809/history.edn", EDN.to_owned()),
        ("etcd/20240506T070809/history.txt", TXT.to_owned()),
        ("etcd/20240506T070809/jepsen.log", LOG.to_owned()),
        ("etcd/20240506T070809/results.edn", "{:valid? true}\n".to_owned()),
        ("etcd/20240506T070809/test.fressian", "\0\u{1}\u{2}".to_owned()),
        ("etcd/20240506T070809/independent/0/history.edn", EDN.to_owned()),
        ("etcd/20240506T070809/timeline.html", "<html>".to_owned()),
        ("etcd/20240507T070809/history.txt", TXT.to_owned() + STALE_TXT),
        ("etcd/20240507T070809/jepsen.log", LOG.to_owned()),
        ("zk/20240506T070809/jepsen.log", LOG.to_owned()),
    ]
}

const STORED: [&str; 3] = [
    "valid etcd/20240506T070809/history.edn",
    "violation etcd/20240507T070809/history.txt",
    "valid zk/20240506T070809/jepsen.log",
];

/// Each verdict with its path, relative to `root`.
fn rows(done: &Outcome, root: &str) -> Vec<String> {
    let rows = done.json();
    let rows = rows.as_array().expect("an array").iter().map(|row| {
        let path = row["subject"].as_str().unwrap();
        format!("{} {}", row["verdict"].as_str().unwrap(), path.strip_prefix(root).unwrap())
    });
    rows.collect()
}

fn zip(files: &[(impl AsRef<str>, impl AsRef<[u8]>)]) -> Vec<u8> {
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in files {
        let options = zip::write::SimpleFileOptions::default();
        zip.start_file(name.as_ref(), options).unwrap();
        zip.write_all(content.as_ref()).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

fn tar(folder: &Path) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    tar.follow_symlinks(false);
    tar.append_dir_all(".", folder).unwrap();
    tar.into_inner().unwrap()
}

#[test]
#[ignore = "second tier"]
fn each_test_of_a_jepsen_store_is_judged_once() {
    let scene = Scene::new("stores-jepsen");
    for (name, content) in store() {
        scene.file(&format!("store/{name}"), content);
    }
    symlink("20240507T070809", scene.path("store/etcd/latest")).unwrap();
    symlink("etcd/20240507T070809", scene.path("store/latest")).unwrap();
    symlink("etcd/20240507T070809", scene.path("store/current")).unwrap();
    let done = scene.whitewater("check store --format json").expect(VIOLATION);
    assert_eq!(rows(&done, "store/"), STORED, "{done}");
    let done = scene.whitewater("check store/latest --format json").expect(VIOLATION);
    assert_eq!(rows(&done, "store/latest/"), ["violation history.txt"], "{done}");

    let packed = zstd::encode_all(&*tar(&scene.path("store")), 1).unwrap();
    scene.file("store.tar.zst", packed);
    let done = scene.whitewater("check store.tar.zst --format json").expect(VIOLATION);
    assert_eq!(rows(&done, "store.tar.zst/"), STORED, "{done}");

    // Some archivers replace symlinks with copies.
    let mut files: Vec<(String, String)> =
        store().into_iter().map(|(name, content)| (name.to_owned(), content)).collect();
    for (name, content) in store() {
        if let Some(name) = name.strip_prefix("etcd/20240507T070809/") {
            files.push((format!("latest/{name}"), content.clone()));
            files.push((format!("current/{name}"), content.clone()));
            files.push((format!("etcd/latest/{name}"), content));
        }
    }
    scene.file("store.zip", zip(&files));
    let done = scene.whitewater("check store.zip --format json").expect(VIOLATION);
    assert_eq!(rows(&done, "store.zip/"), STORED, "{done}");
    // If the archive has only the copies, one of them is judged.
    files.retain(|(name, _)| name.starts_with("latest/") || name.starts_with("current/"));
    scene.file("latest.zip", zip(&files));
    let done = scene.whitewater("check latest.zip --format json").expect(VIOLATION);
    assert_eq!(rows(&done, "latest.zip/").len(), 1, "{done}");
}

#[test]
#[ignore = "second tier"]
fn a_history_in_an_archive_has_a_name() {
    let scene = Scene::new("stores-names");
    scene.file("store.zip", zip(&store()));
    let done = scene.whitewater("check store.zip").expect(VIOLATION);
    let path = "store.zip/etcd/20240507T070809/history.txt";
    assert!(done.stdout.contains(path), "{done}");
    // `check` accepts the printed path.
    let done = scene.whitewater(&format!("check {path}")).expect(VIOLATION);
    assert!(done.stdout.starts_with("violation"), "{done}");
    assert!(done.stdout.contains("line 3-4: process 1 read -> null"), "{done}");
    let done = scene.whitewater("check store.zip/zk --format json").expect(VALID).json();
    assert_eq!(done["subject"], "store.zip/zk/20240506T070809/jepsen.log");
    let done = scene.whitewater("check store.zip/etcd/20240506T070809/history.txt").expect(VALID);
    assert_eq!(done.stderr, "", "{done}");
    let done = scene.whitewater("check store.zip/absent").expect(USAGE);
    assert!(done.stderr.contains("nothing to judge in store.zip/absent"), "{done}");
}

#[test]
#[ignore = "second tier"]
fn archives_that_cannot_be_judged_say_why() {
    let scene = Scene::new("stores-refused");
    let whole = zip(&store());
    scene.file("a.edn", EDN);
    scene.file("cut.zip", &whole[..whole.len() / 2]);
    scene.file("pictures.zip", zip(&[("a.png", "\u{1}"), ("run.log", "a line\n")]));
    scene.file("run.zip", zip(&[("r/run.json", "{}"), ("r/history.jsonl", "")]));
    scene
        .file("mac.zip", zip(&[("a.edn", EDN), ("__MACOSX/._a.edn", "\0\u{5}\u{16}\u{7}\0\u{2}")]));
    for (args, code, said) in [
        ("cut.zip", USAGE, "cut.zip: cannot unpack: the zip central directory is missing"),
        ("pictures.zip", USAGE, "nothing to judge in pictures.zip"),
        ("run.zip", USAGE, "run.zip/r: a run directory"),
        ("mac.zip", VALID, "1 judged: 1 valid"),
        (".", VALID, "./cut.zip (an archive that cannot be unpacked)"),
        (".", VALID, "./run.zip/r (a run in an archive, to be unpacked first)"),
        (". --verbose", VALID, "./mac.zip/a.edn (a copy)"),
        // A refused archive does not stop the others from being judged.
        ("cut.zip mac.zip", USAGE, "1 judged: 1 valid"),
    ] {
        let done = scene.whitewater(&format!("check {args}")).expect(code);
        assert!(done.words().contains(said), "{done}");
    }
}

/// Two clients of an etcd robustness report: client 2 writes 1, and then client 1 reads it.
fn clients() -> [(&'static str, String); 2] {
    let operation = |kind: &str, times: &str| format!("{{\"ClientId\":1,{kind},{times}}}\n");
    let put = r#""Input":{"Type":"txn","Txn":{"OperationsOnSuccess":[{"Type":"put-operation","Put":{"Key":"k","Value":{"Value":"1"}}}]}},"Output":{"Txn":{"Results":[{}]},"Revision":2}"#;
    let get = r#""Input":{"Type":"range","Range":{"Start":"k"}},"Output":{"Range":{"KVs":[{"Key":"k","Value":{"Value":"1"},"ModRevision":2}],"Count":1}}"#;
    [
        ("report/client-1/operations.json", operation(get, r#""Call":3,"Return":4"#)),
        ("report/client-2/operations.json", operation(put, r#""Call":1,"Return":2"#)),
    ]
}

#[test]
#[ignore = "second tier"]
fn the_clients_of_a_report_are_one_history() {
    let scene = Scene::new("stores-clients");
    let [read, write] = clients();
    for (name, content) in [&read, &write] {
        scene.file(name, content);
    }
    scene.file("report/client-2/watch.json", "{\"Revision\":1}\n");
    let files = [read.clone(), write.clone()];
    scene.file("report.zip", zip(&files));
    for (args, subject) in [
        ("report", "report"),
        (".", "./report"),
        ("report.zip", "report.zip/report"),
        ("report.zip/report/client-1/operations.json", "report.zip/report"),
    ] {
        let done = scene.whitewater(&format!("check {args} --format json")).expect(VALID).json();
        let rows = done.as_array().map_or(std::slice::from_ref(&done), Vec::as_slice);
        assert_eq!(rows[0]["subject"], subject, "{done}");
        assert_eq!(rows[0]["stats"]["operations"], 2, "{done}");
    }
    // A client's folder may be a link, and its file compressed.
    let packed = zstd::encode_all(write.1.as_bytes(), 1).unwrap();
    scene.file("elsewhere/operations.json.zst", packed);
    scene.file("linked/client-1/operations.json", &read.1);
    symlink("../elsewhere", scene.path("linked/client-2")).unwrap();
    let done = scene.whitewater("check linked").expect(VALID);
    assert!(done.stdout.contains("1 judged: 1 valid"), "{done}");
    // The read now returns a value that no client wrote.
    scene.file(read.0, read.1.replace(r#""Value":"1""#, r#""Value":"2""#));
    scene.whitewater("check report").expect(VIOLATION);
    // The truncated part of the file may contain the write.
    let whole = zstd::encode_all(write.1.as_bytes(), 1).unwrap();
    scene.file(write.0, [&whole, &whole[..whole.len() - 3]].concat());
    let done = scene.whitewater("check report").expect(results::exit_code::UNKNOWN);
    assert!(done.words().contains("the missing operations may explain them"), "{done}");
}

#[test]
#[ignore = "second tier"]
fn names_cannot_write_to_the_terminal() {
    let scene = Scene::new("stores-control");
    let name = "a\u{1b}[31m\nb\u{202e}.jsonl";
    scene.file(&format!("all/{name}"), "{\n{\n");
    scene.file("all/odd\n\u{7}.txt", "");
    scene.file("all.zip", zip(&[(name, "{\n{\n")]));
    for args in ["check all", "check all.zip", "check all --format json"] {
        let done = scene.whitewater(args).expect(USAGE);
        let said = done.stdout.clone() + &done.stderr;
        assert!(said.contains(r"a\u{1b}[31m\nb\u{202e}.jsonl:1: "), "{done}");
        let is_control = |char: char| char != '\n' && results::is_control(char);
        assert!(!said.contains(is_control), "{done}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_jepsen_log_in_json_is_read() {
    let scene = Scene::new("json-log");
    let log = |read: &str| {
        let entry = |message: &str| {
            let entry = serde_json::json!({ "message": message, "logger_name": "jepsen.util" });
            format!("{entry}\n")
        };
        let read = format!("1\t:ok\t:read\t{read}");
        let write = ["0\t:invoke\t:write\t\"a\"", "0\t:ok\t:write\t\"a\""];
        ["Running test:\n{:name 1}", write[0], write[1], "1\t:invoke\t:read\tnil", &read]
            .map(entry)
            .concat()
    };
    for (text, code) in [
        (log("\"a\""), VALID),
        (log("nil"), VIOLATION),
        (log("\"a\"") + "{\"mess", VALID),
        (log("\"a\"") + "{\"mess\n", USAGE),
    ] {
        let file = scene.file("jepsen.log", text);
        scene.whitewater(&format!("check {file} --min-ok 2")).expect(code);
    }
}
