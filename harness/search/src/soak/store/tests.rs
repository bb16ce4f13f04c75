use judge::testing::known;

use super::super::plan::Shard;
use super::*;
use crate::soak::testing::{DEFAULTS, failed, plan, record};

fn empty() -> Tally {
    Tally::new(1, Default::default())
}

/// A run's directory that holds one file.
fn run(store: &Store, number: u32) -> RunDir {
    let run = RunDir::create_unlinked(&store.folder().join("running"), 0, || number).unwrap();
    fs::write(run.manifest(), [b' '; 1000]).unwrap();
    run
}

#[test]
fn the_first_run_of_each_kind_is_kept_within_the_quota() {
    let out = tempfile::tempdir().unwrap();
    let plan = plan(1, None, Shard::WHOLE);
    let store = Store::create(out.path(), 1, plan, empty()).unwrap();
    let mut store = store.with_quotas(4_500, 4_500);
    let mut take = |number: u64, verdict, violated: &[&str]| {
        let run = run(&store, number as u32);
        let record = record(number, verdict, violated);
        let first = store.add_run(&mut record.clone(), vec!["a".to_owned()], Some(&run)).unwrap();
        (first.first().map(|first| first.run), run.path().exists())
    };
    assert_eq!(take(0, Overall::Valid, &[]), (None, false));
    assert_eq!(take(1, Overall::Valid, &[]), (None, true));
    assert_eq!(take(2, Overall::Violation, &["a"]), (Some(2), false));
    assert_eq!(take(3, Overall::Violation, &["a"]), (None, true));
    assert_eq!(take(4, Overall::Violation, &["a", "b"]), (Some(4), false));
    assert_eq!(take(5, Overall::Violation, &["c"]), (Some(5), false));
    assert_eq!(take(6, Overall::Violation, &["d"]), (None, true), "no room");
    assert!(store.is_over_budget());
    let shrink_result = store.unshrunk_failures(Day::of(0));
    assert_eq!(shrink_result.len(), 3);
    assert!(shrink_result[0].record.join("run.json").exists());
    assert_eq!(store.tally().counts.failed, 5);
}

#[test]
fn a_run_with_another_message_is_kept_while_half_of_the_quota_is_free() {
    let out = tempfile::tempdir().unwrap();
    let store = Store::create(out.path(), 1, plan(1, None, Shard::WHOLE), empty()).unwrap();
    let mut store = store.with_quotas(7_000, u64::MAX);

    let reasons = (0..).zip(["lost 7", "lost 8", "no stream", "no leader"]);
    let kept = Vec::from_iter(reasons.map(|(number, reason)| {
        let (run, mut record) = (run(&store, number), failed(number.into(), &["stream: a"]));
        record.causes[0].reason = reason.to_owned();
        store.add_run(&mut record.clone(), Vec::new(), Some(&run)).unwrap();
        !run.path().exists()
    }));
    assert_eq!(kept, [true, false, true, false]);
}

#[test]
fn accepted_runs_are_not_kept_as_variants_of_a_new_failure() {
    let out = tempfile::tempdir().unwrap();
    let text =
        "[[failure]]\nsignature = 'stream: a'\ncontains = 'old'\nreason = 'r'\nuntil = 2999-01-31";
    let plan = plan(1, None, Shard::WHOLE);
    let mut store =
        Store::create(out.path(), 1, plan, Tally::new(1, known(text).unwrap())).unwrap();

    let kept = Vec::from_iter((0..).zip(["new", "old", "old"]).map(|(number, reason)| {
        let (run, mut record) = (run(&store, number), failed(number.into(), &["stream: a"]));
        record.causes[0].reason = reason.to_owned();
        store.add_run(&mut record.clone(), Vec::new(), Some(&run)).unwrap();
        !run.path().exists()
    }));
    assert_eq!(kept, [true, true, false]);
}

#[test]
fn an_interrupted_soak_resumes_with_its_tally() {
    let out = tempfile::tempdir().unwrap();
    let requested = plan(1, Some(9), Shard::WHOLE);
    let mut store = Store::create(out.path(), 1, requested.clone(), empty()).unwrap();
    let resumed = || Store::interrupted(out.path(), &requested, &empty()).unwrap().pop();
    for number in [0, 1, 4] {
        let mut failure = record(number, Overall::Violation, &["a"]);
        store.add_run(&mut failure, Vec::new(), Some(&run(&store, number as u32))).unwrap();
    }
    run(&store, 5);
    assert!(resumed().is_none(), "it still goes on");
    let before = store.tally().clone();
    let folder = store.folder().to_owned();
    drop(store);
    let other = Plan { runs: Some(10), ..requested.clone() };
    assert!(Store::interrupted(out.path(), &other, &empty()).unwrap().is_empty());
    let Interrupted { mut store, finished, is_over, .. } = resumed().expect("it was interrupted");
    assert!(!is_over);
    assert_eq!((finished.missing, finished.next, finished.count), (vec![2, 3], 5, 3));
    assert_eq!(store.tally(), &before);
    assert_eq!(fs::read_dir(folder.join("running")).unwrap().count(), 0);
    // This failure already has a kept run.
    let mut again = record(2, Overall::Violation, &["a"]);
    assert!(store.add_run(&mut again, Vec::new(), Some(&run(&store, 2))).unwrap().is_empty());
    let summary = store.summary(State::Ended, 9, DEFAULTS);
    store.report(&summary).unwrap();
    drop(store);
    assert!(resumed().is_none(), "it has ended");
}

#[test]
fn an_interrupted_soak_of_another_schedule_is_concluded() {
    let out = tempfile::tempdir().unwrap();
    let requested = plan(1, Some(9), Shard::WHOLE);
    let old = Plan { schedule: requested.schedule - 1, ..requested.clone() };
    drop(Store::create(out.path(), 1, old, empty()).unwrap());

    let interrupted = Store::interrupted(out.path(), &requested, &empty()).unwrap().remove(0);
    assert!(interrupted.is_over && !interrupted.is_reported);
}

#[test]
fn each_signature_has_a_folder_also_after_an_interruption() {
    let out = tempfile::tempdir().unwrap();
    let requested = plan(1, Some(9), Shard::WHOLE);
    let take = |store: &mut Store, number: u64, signature| {
        let run = run(store, number as u32);
        let first = store
            .add_run(&mut failed(number, &[signature]), Vec::new(), Some(&run))
            .unwrap()
            .pop()?;
        Some(first.record.parent()?.file_name()?.to_str()?.to_owned())
    };
    let mut store = Store::create(out.path(), 1, requested.clone(), empty()).unwrap();
    assert_eq!(take(&mut store, 0, "crash: gap").unwrap(), "unexpected-exit");
    assert_eq!(take(&mut store, 1, "crash: nil").unwrap(), "unexpected-exit.2");
    drop(store);
    let mut store = Store::interrupted(out.path(), &requested, &empty()).unwrap().remove(0).store;
    assert_eq!(take(&mut store, 2, "crash: nil"), None);
    assert_eq!(take(&mut store, 3, "crash: range").unwrap(), "unexpected-exit.3");
}

#[test]
fn every_signature_of_a_run_gets_a_kept_run_whatever_the_quota() {
    let out = tempfile::tempdir().unwrap();
    let requested = plan(1, Some(9), Shard::WHOLE);
    let entry = "[[failure]]\nsignature = 'crash: gap'\nchecks = ['replicas']\nreason = 'r'\n\
                 until = 2999-01-31\n";
    let empty = || Tally::new(1, known(entry).unwrap());
    let take = |store: &mut Store, number: u64, signatures: &[&str]| {
        let run = run(store, number as u32);
        let firsts =
            store.add_run(&mut failed(number, signatures), Vec::new(), Some(&run)).unwrap();
        (firsts.len(), !run.path().exists())
    };
    let store = Store::create(out.path(), 1, requested.clone(), empty()).unwrap();
    let mut store = store.with_quotas(0, u64::MAX);
    assert_eq!(take(&mut store, 0, &["crash: gap"]), (0, true));
    assert_eq!(take(&mut store, 1, &["crash: gap", "replicas: leases"]), (0, true));
    assert_eq!(take(&mut store, 2, &["crash: gap", "stream: a", "stream: b"]), (2, true));
    drop(store);
    let store = Store::interrupted(out.path(), &requested, &empty()).unwrap().remove(0).store;
    let mut store = store.with_quotas(0, u64::MAX);
    assert_eq!(take(&mut store, 3, &["stream: b"]), (0, false));
    assert_eq!(take(&mut store, 4, &["stream: a", "stream: c"]), (1, true));
    let kept = |group: &Group| group.kept.as_ref().map(|it| it.run);
    let runs = Vec::from_iter(store.tally().groups.values().map(kept));
    assert_eq!(runs, [2, 2, 4, 0, 1].map(Some));
    assert_eq!(store.unshrunk_failures(Day::of(0)).len(), 3);
}

#[test]
fn a_failed_write_of_the_contrast_is_an_error_and_the_soak_resumes() {
    let out = tempfile::tempdir().unwrap();
    let requested = plan(1, Some(9), Shard::WHOLE);
    let mut store = Store::create(out.path(), 1, requested.clone(), empty()).unwrap();
    store.add_run(&mut failed(0, &["crash: gap"]), Vec::new(), None).unwrap();

    // Even root cannot rename a file over a directory.
    fs::create_dir(store.folder().join("contrast.json.zst")).unwrap();
    let error = store.report(&store.summary(State::Ended, 9, DEFAULTS)).unwrap_err();
    assert!(error.to_string().contains("contrast.json.zst"), "{error}");
    drop(store);

    let store = Store::interrupted(out.path(), &requested, &empty()).unwrap().remove(0).store;
    assert_eq!(store.tally().counts.failed, 1);
    assert!(store.tally().caveats.iter().any(|it| it.contains("not compared")));
}
