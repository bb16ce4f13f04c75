//! If a run's records are incomplete, its page names the missing files, both at the top and in the
//! affected section.

use std::fs;
use std::path::{Path, PathBuf};

use results::{RunDir, RunVerdict};
use walkdir::WalkDir;

fn never() -> results::ShouldStop {
    std::sync::Arc::new(|| false)
}

const TOP: &str = "Records of this run are missing";

/// A temporary copy of the recorded run.
struct Fixture {
    _temp: tempfile::TempDir,
    run: RunDir,
    verdict: RunVerdict,
}

fn copy_dir(from: &Path, to: &Path) {
    for entry in WalkDir::new(from).into_iter().map(Result::unwrap) {
        let to = to.join(entry.path().strip_prefix(from).unwrap());
        match entry.file_type().is_dir() {
            true => fs::create_dir_all(to).unwrap(),
            false => drop(fs::copy(entry.path(), to).unwrap()),
        }
    }
}

impl Fixture {
    fn new() -> Fixture {
        let temp = tempfile::tempdir().unwrap();
        copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/run"), temp.path());
        let run = RunDir::open(temp.path()).unwrap();
        let verdict = RunVerdict::read(&run.verdict()).unwrap();
        Fixture { _temp: temp, run, verdict }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.run.path().join(name)
    }

    /// The page, from the given heading to the next one.
    fn section(&self, heading: &str) -> String {
        let page =
            report::of_run(&self.run, &self.verdict, &[], &report::Commands::default(), &never())
                .unwrap();
        let (_, rest) = page.split_once(heading).unwrap_or_else(|| panic!("{heading}: {page}"));
        rest.split("<h2>").next().unwrap().to_owned()
    }
}

#[test]
fn a_complete_run_has_no_warning() {
    let page = report::of_run(
        &Fixture::new().run,
        &Fixture::new().verdict,
        &[],
        &report::Commands::default(),
        &never(),
    )
    .unwrap();
    assert!(!page.contains(TOP) && !page.contains("This part is not complete"), "{page}");
}

#[test]
fn a_missing_file_is_named_in_its_section() {
    for (name, heading) in [
        ("history.jsonl", "aria-label=\"Timeline\""),
        ("faults.jsonl", "Faults, with evidence"),
        ("messages.jsonl.zst", "Messages around elections and the finding</h2>"),
        ("nodes/n3/trace.0.jsonl", "Messages around elections and the finding</h2>"),
    ] {
        let fixture = Fixture::new();
        fs::remove_file(fixture.path(name)).unwrap();
        let problem = format!("{name} is missing");
        assert!(fixture.section(TOP).contains(&problem), "{name}");
        let section = fixture.section(heading);
        assert!(section.contains(&format!("This part is not complete: {problem}")), "{section}");
    }
    let fixture = Fixture::new();
    fs::remove_file(fixture.run.verdict()).unwrap();
    assert!(fixture.section(TOP).contains("verdict.json is missing: the run was judged again"));
    fs::remove_file(fixture.path("nodes/n2/log")).unwrap();
    assert!(fixture.section("Node logs").contains("n2: the log cannot be read"));
}

#[test]
fn a_truncated_file_is_reported() {
    for name in ["history.jsonl", "faults.jsonl", "messages.jsonl.zst", "nodes/n1/trace.0.jsonl"] {
        let fixture = Fixture::new();
        let bytes = fs::read(fixture.path(name)).unwrap();
        fs::write(fixture.path(name), &bytes[..bytes.len() / 3]).unwrap();
        let top = fixture.section(TOP);
        assert!(top.contains(&format!("{name} is truncated")), "{top}");
    }
    let fixture = Fixture::new();
    fs::write(fixture.run.verdict(), "{").unwrap();
    assert!(fixture.section(TOP).contains("verdict.json cannot be read"));
}

#[test]
fn missing_operations_of_a_counterexample_are_reported() {
    let fixture = Fixture::new();
    let history = fs::read_to_string(fixture.run.history()).unwrap();
    let first: String = history.split_inclusive('\n').take(3).collect();
    fs::write(fixture.run.history(), first).unwrap();
    let section = fixture.section("Violation: ");
    assert!(section.contains("no longer in the history"), "{section}");
}

#[test]
fn an_interrupted_page_keeps_the_verdict_and_is_marked_incomplete() {
    let fixture = Fixture::new();
    let history = results::history::HistorySource::path(&fixture.run.history());
    for is_stopped in [false, true] {
        let stop: results::ShouldStop = std::sync::Arc::new(move || is_stopped);
        for page in [
            report::of_run(
                &fixture.run,
                &fixture.verdict,
                &[],
                &report::Commands::default(),
                &stop,
            )
            .unwrap(),
            report::of_history(&history, &fixture.verdict, &stop).unwrap(),
        ] {
            assert_eq!(page.contains("This page is incomplete"), is_stopped);
            assert!(page.contains("<title>violation"));
        }
    }
}
