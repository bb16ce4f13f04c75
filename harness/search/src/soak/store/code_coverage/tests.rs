use judge::triage::known::Known;
use results::code_coverage::Function;
use results::{Overall, RunDir};

use super::*;
use crate::soak::merge::{find, merge};
use crate::soak::plan::Shard;
use crate::soak::reports::summary::State;
use crate::soak::store::Store;
use crate::soak::testing::{DEFAULTS, plan, record};

const NAMES: [&str; 3] = ["put", "get", "a|<b>,\n\u{1b}"];

fn start(out: &Path, id: u32, shard: Shard) -> Store {
    Store::create(out, id, plan(1, Some(9), shard), Tally::new(1, Known::default())).unwrap()
}

fn resume(out: &Path) -> Store {
    let (asked, tally) = (plan(1, Some(9), Shard::WHOLE), Tally::new(1, Known::default()));
    Store::interrupted(out, &asked, &tally).unwrap().remove(0).store
}

/// Records a passing run that reached one function.
fn take(store: &mut Store, number: u32, reached: &str) {
    let run = RunDir::create_unlinked(&store.folder().join("running"), 0, || number).unwrap();
    let function = |name| Function::new(name, "kv", "kv.go", 1, 8, name == reached);
    let mut coverage = CodeCoverage::default();
    coverage.add_binary("db", NAMES.map(function).into());
    coverage.write(&run).unwrap();
    store.add_run(&mut record(number.into(), Overall::Valid, &[]), Vec::new(), Some(&run)).unwrap();
}

fn report(store: &Store, state: State) {
    store.report(&store.summary(state, 9, DEFAULTS)).unwrap();
}

fn headline(tally: &Tally) -> String {
    tally.code_coverage.report().map_or_default(|report| report.headline())
}

#[test]
fn coverage_survives_a_kill_up_to_the_last_report() {
    let out = tempfile::tempdir().unwrap();
    let mut store = start(out.path(), 1, Shard::WHOLE);
    take(&mut store, 0, "put");
    take(&mut store, 1, "put");
    report(&store, State::Running);
    take(&mut store, 2, "get");
    drop(store);
    let mut store = resume(out.path());
    assert_eq!(headline(store.tally()), "db: reached 1 of 3 functions (33 %) in 2 runs");
    take(&mut store, 3, "get");
    report(&store, State::Ended);

    let read = |name: &str| fs::read_to_string(store.folder().join(name)).unwrap();
    assert!(read(LCOV_FILE).contains("FNDA:1,get\nFNDA:2,put\nFNF:3\nFNH:2\n"));
    assert!(read("coverage.html").contains("2 of 3 functions"));
    let markdown = read("summary.md");
    assert!(markdown.contains(r"| a\|&lt;b>, \u{1b} | function | 1 | 8 |"), "{markdown}");
    assert!(markdown.contains("| kv.go | 2 of 3 functions (66 %) | 8 |"), "{markdown}");
    let json: serde_json::Value = serde_json::from_str(&read("summary.json")).unwrap();
    assert_eq!(json["code_coverage"]["binaries"][0]["packages"][0]["files"][0]["reached"], 2);
}

#[test]
fn a_new_version_starts_without_coverage() {
    let out = tempfile::tempdir().unwrap();
    let mut store = start(out.path(), 1, Shard::WHOLE);
    let current = |version: &str| vec![version.to_owned()];
    take(&mut store, 0, "put");
    store.set_current(current("1.0"));
    report(&store, State::Stopped);
    assert!(store.folder().join(LCOV_FILE).exists());
    store.set_current(current("2.0"));
    // This run began before the system was replaced.
    take(&mut store, 1, "get");
    report(&store, State::Ended);
    assert_eq!(headline(store.tally()), "");
    for name in [LCOV_FILE, "coverage.html", code_coverage::FILE_NAME] {
        assert!(!store.folder().join(name).exists(), "{name}");
    }
}

#[test]
fn a_merge_adds_shards_and_counts_a_repeated_shard_once() {
    let out = tempfile::tempdir().unwrap();
    for (id, number, reached) in [(1, 1, "put"), (2, 1, "put"), (3, 2, "get")] {
        let mut store = start(out.path(), id, Shard { number, of: 2 });
        take(&mut store, number as u32 - 1, reached);
        report(&store, State::Ended);
    }
    let folders = find(&[out.path().to_owned()]).unwrap();
    let tally = merge(&folders, Known::default()).unwrap().tally;
    assert_eq!(headline(&tally), "db: reached 2 of 3 functions (66 %) in 2 runs");
    assert!(tally.code_coverage.lcov().contains("FNDA:1,get\nFNDA:1,put\n"));
}

#[test]
fn a_damaged_file_is_a_caveat_and_an_unwritable_one_an_error() {
    let out = tempfile::tempdir().unwrap();
    let path = start(out.path(), 1, Shard::WHOLE).folder().join(code_coverage::FILE_NAME);
    fs::create_dir(&path).unwrap();
    let mut store = resume(out.path());
    assert!(store.tally().caveats.first().unwrap().starts_with("code coverage is incomplete"));
    take(&mut store, 0, "put");
    let error = store.report(&store.summary(State::Running, 9, DEFAULTS)).unwrap_err();
    assert!(error.to_string().contains("coverage.json.zst: cannot replace"), "{error}");
}
