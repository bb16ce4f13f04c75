use std::fs;
use std::path::{Path, PathBuf};

use results::{Overall, Settings};
use search::soak::store::log::{Line, Record, RunLog};
use search::soak::testing::record;
use serde_json::json;

use super::*;

/// The directory of the soak's first run.
const KEPT: &str = "failures/linearizable/first";

/// A folder with a soak of these runs.
fn soak(folder: &Path, runs: std::ops::Range<u64>) {
    let soak = folder.join("soaks/one");
    fs::create_dir_all(soak.join(KEPT)).unwrap();
    if !soak.join("plan.json").exists() {
        let plan = json!({
            "format": 1, "first_seed": 100, "is_seed_given": false, "runs": null, "length": null,
            "cells": [{ "name": "nodes=3", "scenario": Settings { nodes: 3, ..Settings::default() } }],
            "shard": { "number": 1, "of": 1 }, "began_unix_ms": 5,
        });
        fs::write(soak.join("plan.json"), plan.to_string()).unwrap();
    }
    let mut log = RunLog::open(&soak.join("runs.jsonl")).unwrap();
    for run in runs {
        let (verdict, violated): (_, &[&str]) = match run % 3 {
            0 => (Overall::Violation, &["linearizable"]),
            _ => (Overall::Valid, &[]),
        };
        let kept = (run == 0).then(|| PathBuf::from(KEPT));
        log.add(&Line::Run(Record { kept, ..record(run, verdict, violated) })).unwrap();
    }
}

fn count(index: &Index, condition: &str) -> u64 {
    let table = index.ask(&format!("SELECT count(*) FROM runs WHERE {condition}")).unwrap();
    table.rows[0][0].as_u64().unwrap()
}

#[test]
fn a_soak_that_goes_on_is_read_from_where_it_was() {
    let folder = tempfile::tempdir().unwrap();
    soak(folder.path(), 0..9);
    let index = Index::of(folder.path()).unwrap();
    assert_eq!((count(&index, "true"), count(&index, "verdict = 'violation'")), (9, 3));
    soak(folder.path(), 9..12);
    for _ in 0..2 {
        let index = Index::of(folder.path()).unwrap();
        assert_eq!((count(&index, "true"), count(&index, "nodes = 3 AND seed >= 109")), (12, 3));
    }
    let soak = folder.path().join("soaks/one");
    assert_eq!(count(&Index::of(&soak).unwrap(), "true"), 12);
    assert!(!soak.join(FILE).exists(), "a soak's folder stays as it is");
    fs::remove_dir_all(folder.path().join("soaks")).unwrap();
    assert_eq!(count(&Index::of(folder.path()).unwrap(), "true"), 0);
}

#[test]
fn what_is_new_is_read_and_counted_and_nothing_else() {
    let folder = tempfile::tempdir().unwrap();
    soak(folder.path(), 0..3);
    let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("../report/tests/run");
    let add_runs = |runs: std::ops::Range<usize>| {
        for run in runs {
            let run = folder.path().join(format!("runs/{run}"));
            fs::create_dir_all(&run).unwrap();
            for name in ["run.json", "verdict.json"] {
                fs::copy(recorded.join(name), run.join(name)).unwrap();
            }
        }
    };
    let read = || {
        let progress = Progress::default();
        let index = Index::of_found(&Found::in_folder(folder.path()).unwrap(), &progress).unwrap();
        (count(&index, "true"), count(&index, "violated = 'linearizable'"), progress.now())
    };
    // Add more runs than fit in one batch.
    add_runs(0..300);
    assert_eq!(read(), (303, 301, (301, 301)));
    assert_eq!(read(), (303, 301, (0, 0)));
    add_runs(300..302);
    fs::remove_dir_all(folder.path().join("runs/7")).unwrap();
    fs::remove_file(folder.path().join("runs/8/verdict.json")).unwrap();
    fs::write(folder.path().join("runs/9/run.json"), "{").unwrap();
    assert_eq!(read(), (302, 300, (4, 4)));
    add_runs(9..10);
    assert_eq!(read(), (303, 301, (1, 1)));
}

#[test]
fn a_record_that_was_removed_is_not_named_any_more() {
    let folder = tempfile::tempdir().unwrap();
    soak(folder.path(), 0..3);
    let named = || count(&Index::of(folder.path()).unwrap(), "path IS NOT NULL");
    assert_eq!(named(), 1);
    fs::remove_dir_all(folder.path().join("soaks/one/failures")).unwrap();
    assert_eq!((named(), count(&Index::of(folder.path()).unwrap(), "true")), (0, 3));
}

#[test]
fn whatever_became_of_the_file_the_answer_is_the_same() {
    let folder = tempfile::tempdir().unwrap();
    soak(folder.path(), 0..9);
    drop(Index::of(folder.path()).unwrap());
    let path = folder.path().join(FILE);
    let whole = fs::read(&path).unwrap();
    let written = |bytes: &[u8]| fs::write(&path, bytes).unwrap();
    let of_another_version = || {
        let db = Connection::open(&path).unwrap();
        db.execute_batch("DROP TABLE runs; CREATE TABLE runs (x); PRAGMA user_version = 99")
            .unwrap();
    };
    let of_a_directory = || {
        fs::remove_file(&path).unwrap();
        fs::create_dir(&path).unwrap();
    };
    let with_a_page_of_zeros = || {
        let mut damaged = whole.clone();
        damaged[8192..12288].fill(0);
        written(&damaged);
    };
    let damages: [(&str, &dyn Fn()); 6] = [
        ("a page of zeros", &with_a_page_of_zeros),
        ("no database", &|| written(b"no database at all, but long enough to be taken for one")),
        ("cut", &|| written(&whole[..whole.len() / 2])),
        ("empty", &|| written(b"")),
        ("another version", &of_another_version),
        ("a directory", &of_a_directory),
    ];
    for (what, damage) in damages {
        damage();
        let index = Index::of(folder.path()).unwrap_or_else(|why| panic!("{what}: {why}"));
        assert_eq!(count(&index, "violated = 'linearizable'"), 3, "{what}");
    }
}

#[test]
fn a_database_of_somebody_else_is_left_alone() {
    let folder = tempfile::tempdir().unwrap();
    soak(folder.path(), 0..3);
    let theirs = || Connection::open(folder.path().join(FILE)).unwrap();
    theirs().execute_batch("CREATE TABLE photos (x); INSERT INTO photos VALUES (7)").unwrap();
    assert_eq!(count(&Index::of(folder.path()).unwrap(), "true"), 3);
    let photos: i64 = theirs().query_row("SELECT x FROM photos", [], |row| row.get(0)).unwrap();
    assert_eq!(photos, 7);
}

#[test]
fn what_was_replaced_or_lies_behind_a_link_counts_as_it_is_now() {
    let (folder, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    soak(elsewhere.path(), 0..9);
    std::os::unix::fs::symlink(elsewhere.path(), folder.path().join("night")).unwrap();
    std::os::unix::fs::symlink(folder.path(), folder.path().join("loop")).unwrap();
    assert_eq!(count(&Index::of(folder.path()).unwrap(), "true"), 9);
    let log = elsewhere.path().join("soaks/one/runs.jsonl");
    let text = fs::read_to_string(&log).unwrap();
    let shorter: String = text.split_inclusive('\n').take(4).collect();
    fs::write(&log, shorter).unwrap();
    assert_eq!(count(&Index::of(folder.path()).unwrap(), "true"), 4);
}

#[test]
fn questions_change_nothing_and_mistakes_are_explained() {
    let folder = tempfile::tempdir().unwrap();
    soak(folder.path(), 0..3);
    let index = Index::of(folder.path()).unwrap();
    let other = folder.path().join("other").display().to_string();
    for change in [
        "DELETE FROM runs".to_owned(),
        "PRAGMA journal_mode = wal".to_owned(),
        format!("ATTACH '{other}' AS other"),
        format!("VACUUM INTO '{other}'"),
    ] {
        assert!(index.ask(&change).is_err(), "{change}");
    }
    assert!(!Path::new(&other).exists());
    assert_eq!(count(&index, "true"), 3);
    assert!(index.ask("SELECT verdikt FROM runs").unwrap_err().contains("verdikt"));
    let nights = index.ask("SELECT runs, violations, night FROM nights").unwrap();
    assert_eq!(nights.rows, [[json!(3), json!(1), json!("1969-12-31")]]);
}
