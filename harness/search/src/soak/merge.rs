//! Merges the shards of a soak, which ran parts of one plan, into one result.
//!
//! The result does not depend on their order. Missing shards and runs are reported, and a run with
//! several results counts once, with its worst decided result if it has any.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

use cluster::secrets::{Fingerprints, seen};
use judge::triage::known::Known;
use results::Overall;
use rustc_hash::{FxHashMap, FxHasher};
use walkdir::WalkDir;

use super::plan::{Plan, Shard};
use super::reports::Reported;
use super::store::code_coverage;
use super::store::log::{Line, Record, read};
use super::tally::Tally;

/// The maximum directory depth of the search for soaks.
const DEPTH_MAX: usize = 4;
/// The maximum number of missing shards that a message lists.
const LISTED_MAX: usize = 10;

/// The combined result of several shards.
#[derive(Debug)]
pub struct Merged {
    /// The common plan, as a single shard.
    pub plan: Plan,
    pub tally: Tally,
    /// Describes the missing shards and runs, if there are any.
    pub missing: Option<String>,
    /// Those of all shards.
    pub fingerprints: Fingerprints,
}

/// The soaks at these paths or below them.
///
/// # Errors
/// A path is unreadable, or contains no soak.
pub fn find(paths: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
    let mut all = Vec::new();
    for path in paths {
        let before = all.len();
        search(path, &mut all).map_err(|error| format!("{}: {error}", results::shown(path)))?;
        if all.len() == before {
            return Err(format!("{}: there is no soak (no plan.json)", results::shown(path)));
        }
    }
    all.sort();
    all.dedup();
    Ok(all)
}

fn search(path: &Path, found: &mut Vec<PathBuf>) -> std::io::Result<()> {
    let mut entries = WalkDir::new(path).max_depth(DEPTH_MAX).into_iter();
    while let Some(entry) = entries.next().transpose()? {
        // Symlinks such as `latest` are skipped: their targets are found anyway.
        let is_entered = entry.depth() == 0 || entry.file_type().is_dir();
        if is_entered && entry.path().join("plan.json").is_file() {
            found.push(entry.path().canonicalize()?);
            entries.skip_current_dir();
        }
    }
    Ok(())
}

/// Merges the soaks in these directories. A run with several results counts once, with its worst
/// result and the signatures of all its results.
///
/// # Errors
/// The plans differ, no plan is readable, or a log is unreadable.
pub fn merge(folders: &[PathBuf], known: Known) -> Result<Merged, String> {
    let mut plans: Vec<(&PathBuf, Plan)> = Vec::new();
    let mut missing = Vec::new();
    for folder in folders {
        match Plan::read(&folder.join("plan.json")) {
            Ok(plan) => plans.push((folder, plan)),
            // One damaged shard must not discard the results of the others.
            Err(problem) => missing.push(problem),
        }
    }

    let Some((first, plan)) = plans.first() else {
        return Err(missing.pop().unwrap_or_else(|| "there is no soak".to_owned()));
    };
    if let Some((other, _)) = plans.iter().find(|(_, other)| !plan.is_same_plan(other)) {
        return Err(format!(
            "{} and {} are not shards of one plan: scenario, run length, --vary, --seed, --runs, \
             --search, thresholds and the number of shards must be the same, and with --base both builds. \
             If a directory holds several soaks, name its `latest`",
            results::shown(first),
            results::shown(other)
        ));
    }

    let began = plans.iter().map(|(_, plan)| plan.began_unix_ms).min().unwrap_or(0);
    let shards: BTreeSet<u64> = plans.iter().map(|(_, plan)| plan.shard.number).collect();
    let absent: Vec<String> = (1..=plan.shard.of)
        .filter(|number| !shards.contains(number))
        .take(LISTED_MAX)
        .map(|number| format!("{number}/{}", plan.shard.of))
        .collect();
    if !absent.is_empty() {
        missing.push(format!("missing shard {}", absent.join(", ")));
    }

    let folders: Vec<&PathBuf> = plans.iter().map(|(folder, _)| *folder).collect();
    let mut plan = Plan { shard: Shard::WHOLE, began_unix_ms: began, ..plan.clone() };
    plan.known_bugs.retain(|bug| plans.iter().all(|(_, own)| own.known_bugs.contains(bug)));
    let tally = Tally::of(&plan, known);

    let mut worst: FxHashMap<u64, Rank> = FxHashMap::default();
    let mut damaged = 0;
    let mut finished = BTreeSet::new();
    for (folder, own) in &plans {
        let mut runs = 0;
        damaged += read(&log(folder), |line| {
            if let Line::Run(record) = line
                && plan.has(&record)
            {
                runs += 1;
                let rank = rank(&record, &plan, tally.known());
                let highest = worst.entry(record.run).or_insert(rank);
                *highest = (*highest).max(rank);
            }
        })?;

        let reported = Reported::read(folder);
        if reported.as_ref().is_some_and(|reported| reported.runs > runs) {
            missing
                .push(format!("{} has fewer runs than its summary", results::shown(&log(folder))));
        }
        if runs > 0 && reported.is_some_and(|reported| has_finished(own, &reported)) {
            finished.insert(own.shard.number);
        }
    }

    // If the plan has a number of runs, the missing runs are counted below instead.
    if plan.runs.is_none() {
        let unfinished = shards.difference(&finished).take(LISTED_MAX);
        missing.extend(
            unfinished.map(|number| format!("shard {number} did not finish or has no runs")),
        );
    }

    let mut tally = add_up(&plan, &folders, worst, tally)?;
    code_coverage::load(&mut tally, plans.iter().map(|(folder, own)| (*folder, own)));

    // A stored signature may have a secret, which `known.toml` must not repeat.
    (0..plan.cells.len()).for_each(|at| seen::add(&plan.scenario(at)));
    let kept = tally.groups.values().filter_map(|it| it.kept.as_ref());
    kept.flat_map(|it| results::RunDir::open(&it.folder)).for_each(|it| seen::add_run(&it));

    let made = tally.counts.runs;
    if let Some(runs) = plan.runs.filter(|runs| *runs > made) {
        missing.push(format!("{} of {runs} runs are missing", runs - made));
    }
    // If the plan has a number of runs, damaged lines were counted above as missing runs.
    if damaged > 0 && plan.runs.is_none() {
        missing.push(format!("{damaged} damaged lines of runs.jsonl were skipped"));
    }

    let mut fingerprints = Fingerprints::default();
    let of_shards = folders.iter().filter_map(|it| match Fingerprints::read(it) {
        Ok(None) => plan.has_fingerprints.then(Fingerprints::lost),
        read => read.unwrap_or_else(|_| Some(Fingerprints::lost())),
    });
    of_shards.for_each(|it| _ = fingerprints.extend(&it));
    Ok(Merged {
        plan,
        tally,
        fingerprints,
        missing: (!missing.is_empty()).then(|| missing.join("; ")),
    })
}

fn log(folder: &Path) -> PathBuf {
    folder.join("runs.jsonl")
}

/// Whether a shard reached the end of its plan. If the plan has no limit on runs or time, a stop by
/// a signal counts as its end.
fn has_finished(plan: &Plan, reported: &Reported) -> bool {
    let was_signalled = reported.state == "stopped" && reported.problem.is_none();
    reported.state == "ended" || (was_signalled && !plan.has_end())
}

/// Tallies the worst record of each run. `worst` maps each run to the rank of that record.
fn add_up(
    plan: &Plan,
    folders: &[&PathBuf],
    mut worst: FxHashMap<u64, Rank>,
    mut tally: Tally,
) -> Result<Tally, String> {
    let (mut reruns, mut duplicates) = (BTreeMap::new(), BTreeMap::new());
    let (mut shrink_result, mut attributions) = (Vec::new(), Vec::new());
    for folder in folders {
        read(&log(folder), |line| match line {
            Line::Run(mut record) => {
                let rank = rank(&record, plan, tally.known());
                record.kept = record.kept.map(|kept| folder.join(kept));
                if let Some(all) = tally.suspicions.as_mut().filter(|_| record.suspects.is_some()) {
                    all.shards.insert(record.run, folder.to_path_buf());
                }
                if worst.get(&record.run) == Some(&rank) {
                    worst.remove(&record.run);
                    let name = plan.cells.get(record.cell).map_or("", |cell| &cell.name);
                    tally.add(&record, name);
                } else if record.verdict == Overall::Violation && plan.has(&record) {
                    duplicates.insert((record.run, rank, record.kept.clone()), record);
                }
            }
            Line::Rerun(mut record) => {
                record.kept = record.kept.map(|kept| folder.join(kept));
                reruns.insert((record.run, rank(&record, plan, tally.known())), record);
            }
            Line::Cancelled(record) => tally.add_cancelled(record),
            Line::Caveat { text } => _ = tally.caveats.insert(text),
            Line::Checks { cell, checks } => tally.add_checks(cell, checks),
            Line::Unchecked { cell, properties } => _ = tally.add_unchecked(cell, properties),
            Line::ShrinkResult(mut one) => {
                one.shrunk = one.shrunk.map(|shrunk| folder.join(shrunk));
                shrink_result.push(one);
            }
            Line::Inquiry(mut inquiry) => {
                inquiry.conclusion.scenario = inquiry.conclusion.scenario.map(|it| folder.join(it));
                attributions.push(inquiry);
            }
            Line::Exercised(exercised) => tally.add_exercised(exercised),
            Line::Memory(memory) => tally.add_earlier(memory),
            Line::Unknown => {}
        })?;
    }

    for record in duplicates.values() {
        tally.add_duplicate(record, &plan.cells[record.cell].name);
    }
    for record in reruns.values().filter(|record| plan.has(record)) {
        tally.add_rerun(record, &plan.cells[record.cell].name);
    }
    shrink_result.into_iter().for_each(|shrink_result| tally.add_shrink_result(shrink_result));
    attributions.into_iter().for_each(|it| tally.add_attribution(it));
    Ok(tally)
}

/// Orders the results of one run: by severity, then by a hash that breaks ties deterministically.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    severity: u8,
    hash: u64,
}

fn rank(record: &Record, plan: &Plan, known: &Known) -> Rank {
    let cell = plan.cells.get(record.cell).map_or("", |cell| &cell.name);
    // A decided result supersedes an undecided one.
    let severity = match record.verdict {
        Overall::HarnessFailure => 0,
        Overall::Unknown => 1,
        Overall::Valid => 2,
        Overall::Violation if record.acceptance(known, cell).entry.is_some() => 3,
        Overall::Violation => 4,
    };
    let mut hasher = FxHasher::default();
    (&record.violated, &record.undecided, &record.reason, &record.system).hash(&mut hasher);
    (record.ok, record.ended_unix_ms, &record.causes).hash(&mut hasher);
    Rank { severity, hash: hasher.finish() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::soak::store::log::RunLog;
    use crate::soak::testing::{failed, plan, record};

    fn soak(out: &Path, name: &str, plan: &Plan, records: &[Record]) -> PathBuf {
        let folder = out.join(name);
        std::fs::create_dir_all(&folder).unwrap();
        plan.write(&folder.join("plan.json")).unwrap();
        let mut log = RunLog::open(&folder.join("runs.jsonl")).unwrap();
        records.iter().for_each(|one| log.add(&Line::Run(one.clone())).unwrap());
        folder.canonicalize().unwrap()
    }

    #[test]
    fn each_run_counts_once_whatever_the_order() {
        let out = tempfile::tempdir().unwrap();
        let shard = |number| plan(1, Some(4), Shard { number, of: 2 });
        let valid = |run| record(run, Overall::Valid, &[]);
        let failed = |run| record(run, Overall::Violation, &["a"]);
        soak(out.path(), "one", &shard(1), &[valid(0), failed(2)]);
        soak(out.path(), "deep/two", &shard(2), &[failed(1), valid(3)]);
        // Shard 1 was run twice.
        soak(out.path(), "again", &shard(1), &[failed(0), valid(2)]);
        let mut folders = find(&[out.path().to_owned()]).unwrap();
        assert_eq!(folders.len(), 3);
        let merged = merge(&folders, Known::default()).unwrap();
        assert_eq!((merged.tally.counts.runs, merged.tally.counts.failed), (4, 3));
        assert_eq!((merged.plan.shard_runs(), merged.missing), (Some(4), None));
        folders.reverse();
        assert_eq!(merge(&folders, Known::default()).unwrap().tally, merged.tally);

        // Missing shards and runs are reported.
        let missing = |folders: &[PathBuf]| merge(folders, Known::default()).unwrap().missing;
        let first: Vec<PathBuf> =
            folders.iter().filter(|folder| !folder.ends_with("two")).cloned().collect();
        let expected = "missing shard 2/2; 2 of 4 runs are missing";
        assert_eq!(missing(&first).as_deref(), Some(expected));
        std::fs::write(out.path().join("deep/two/plan.json"), "").unwrap();
        assert!(missing(&folders).unwrap().contains("plan.json: EOF"));
    }

    #[test]
    fn a_duplicate_run_keeps_the_signatures_of_both_results() {
        let out = tempfile::tempdir().unwrap();
        let plan = plan(1, Some(1), Shard::WHOLE);
        let folders = [["crash: gap", "crash: nil"], ["crash: gap", "replicas: leases"]]
            .map(|causes| soak(out.path(), causes[1], &plan, &[failed(0, &causes)]));
        let tally = merge(&folders, Known::default()).unwrap().tally;
        let groups = Vec::from_iter(tally.groups.values().map(|group| group.all.count));
        assert_eq!((tally.counts.runs, groups), (1, vec![1, 1, 1]));
    }

    #[test]
    fn a_timed_shard_must_have_finished_with_its_log_intact() {
        let out = tempfile::tempdir().unwrap();
        let timed = Plan { length: "1h".parse().ok(), ..plan(1, None, Shard::WHOLE) };
        let folders = [soak(out.path(), "one", &timed, &[record(0, Overall::Valid, &[])])];
        let is_complete = || merge(&folders, Known::default()).unwrap().missing.is_none();
        assert!(!is_complete(), "killed before its first report");
        for (state, runs, expected) in
            [("ended", 1, true), ("running", 1, false), ("stopped", 1, false), ("ended", 2, false)]
        {
            let summary = serde_json::json!({"state": state, "runs": runs}).to_string();
            std::fs::write(folders[0].join("summary.json"), summary).unwrap();
            assert_eq!(is_complete(), expected, "{state} {runs}");
        }
        let mut strict = timed.clone();
        strict.limits.throughput_min = Some(1.0);
        assert!(!strict.is_same_plan(&timed));
    }

    #[test]
    fn different_plans_and_empty_directories_are_rejected() {
        let out = tempfile::tempdir().unwrap();
        let error = find(&[out.path().to_owned()]).unwrap_err();
        assert!(error.contains("no plan.json"), "{error}");
        let one = soak(out.path(), "one", &plan(1, Some(4), Shard::WHOLE), &[]);
        let other = soak(out.path(), "other", &plan(2, Some(4), Shard::WHOLE), &[]);
        let error = merge(&[one, other], Known::default()).unwrap_err();
        assert!(error.contains("not shards of one plan"), "{error}");
    }
}
