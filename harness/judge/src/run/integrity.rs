//! Detects run files that are missing or shorter than recorded. No check passes on such a file.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};

use cluster::manifest::{Manifest, Start};
use cluster::nemesis::episode;
use results::calls::ApiCalls;
use results::checkpoints::{Lengths, name_within};
use results::manifest::RunOutcome;
use results::{Check, CheckVerdict, RunDir};
use serde::Deserialize;

use crate::finding::Checked;

/// A reason names at most this many files, and counts the rest.
const NAMED_MAX: usize = 3;

/// The damage to a run's files since they were written.
pub struct FileDamage {
    /// Why the recorded lengths are unavailable, if they are. Any file may then be incomplete.
    unverifiable: Option<String>,
    /// Each incomplete file, with a sentence that names it.
    files: Vec<(PathBuf, String)>,
    /// Files whose loss alone does not make the run incomplete.
    optional: Vec<PathBuf>,
}

impl FileDamage {
    /// Compares the files with their recorded lengths. If the run has none, the
    /// files only have to exist.
    pub fn of(run: &RunDir, manifest: &Manifest) -> FileDamage {
        let (lengths, unverifiable) = match recorded(run, manifest) {
            Ok(lengths) => (lengths, None),
            Err(why) => (Lengths::default(), Some(why)),
        };
        let shortened = lengths.shortened(run).into_iter();
        let mut files: Vec<_> =
            shortened.map(|file| (run.path().join(&file.name), file.to_string())).collect();
        let logs = || manifest.nodes.iter().map(|node| run.node_log(node));
        // All of these files exist by the time the workload begins.
        if manifest.times.ready.is_some() {
            for path in [run.history(), run.faults(), run.statuses()].into_iter().chain(logs()) {
                let is_listed = files.iter().any(|(listed, _)| *listed == path);
                if !is_listed && !path.is_file() && lengths.of(run, &path) != Some(0) {
                    let why = format!("{} is missing", name_within(run, &path));
                    files.push((path, why));
                }
            }
        }
        let mut optional = vec![run.messages()];
        if manifest.alarms.is_empty() {
            optional.extend(logs());
        }
        FileDamage { unverifiable, files, optional }
    }

    /// Why the file may be incomplete.
    pub fn of_file(&self, path: &Path) -> Option<&str> {
        let listed = self.files.iter().find(|(listed, _)| listed == path);
        listed.map(|(_, why)| why).or(self.unverifiable.as_ref()).map(String::as_str)
    }

    /// Makes a check that reads this file `unknown` if the file is incomplete. A violation stands.
    pub fn require(&self, path: &Path, check: &mut Check) {
        if matches!(check.verdict, CheckVerdict::Valid | CheckVerdict::Skipped)
            && let Some(why) = self.of_file(path)
        {
            *check = Check::new(&check.name, CheckVerdict::Unknown, why);
        }
    }

    /// Like [`Self::require`], for the checks of the history. A violation stands only if the
    /// history is a prefix: if a write is missing from the middle, a correct read looks like a
    /// violation.
    pub fn require_history(&self, path: &Path, checks: &mut [Checked]) {
        let has_gap = self.of_file(path).is_some() && has_gap(path);
        for check in checks {
            if has_gap {
                check.doubt("history.jsonl has a gap");
            }
            self.require(path, check);
        }
    }

    /// The check `completed`, made `unknown` if any evidence is incomplete.
    pub fn add_to(&self, completed: Check) -> Check {
        let files = self.files.iter().filter(|(path, _)| !self.optional.contains(path));
        let mut lost: Vec<String> =
            self.unverifiable.iter().chain(files.map(|(_, why)| why)).cloned().collect();
        if lost.is_empty() {
            return completed;
        }
        if lost.len() > NAMED_MAX {
            let more = lost.split_off(NAMED_MAX).len();
            lost.push(format!("and {more} more"));
        }
        let lost = lost.join(", ");
        let reason = match completed.verdict {
            CheckVerdict::Valid => {
                format!("run files are incomplete: {lost}; only the remaining data was checked")
            }
            _ => format!("{}; {lost}", completed.reason),
        };
        Check::new(&completed.name, CheckVerdict::Unknown, reason)
    }
}

/// Describes the damaged files that only reports and searches read.
pub fn damaged_side_files(run: &RunDir) -> Vec<String> {
    let problems = [
        ("starts.jsonl", Start::all(run).err()),
        ("episodes.json", episode::Log::read(run).err().map(|it| it.to_string())),
        ("calls.jsonl", ApiCalls::check(run).err().map(|it| it.to_string())),
    ];
    let describe = |(file, why): (_, Option<_>)| Some(format!("{file} is damaged ({})", why?));
    problems.into_iter().filter_map(describe).collect()
}

/// The lengths at the last checkpoint, or why they are lost.
fn recorded(run: &RunDir, manifest: &Manifest) -> Result<Lengths, String> {
    let was_stopped = matches!(manifest.outcome, RunOutcome::Running | RunOutcome::Failed { .. });
    match Lengths::read(run).map_err(|error| error.to_string())? {
        Some(lengths) if was_stopped || lengths.is_last => Ok(lengths),
        Some(_) => Err("checkpoints.jsonl is truncated".to_owned()),
        None if manifest.checkpoints.is_none() => Ok(Lengths::default()),
        // The harness was stopped before it wrote anything.
        None if manifest.outcome == RunOutcome::Running => Ok(Lengths::default()),
        None => Err("checkpoints.jsonl is missing".to_owned()),
    }
}

/// Whether the `index` fields of a history skip a number.
fn has_gap(history: &Path) -> bool {
    #[derive(Deserialize)]
    struct Event {
        index: usize,
    }
    let Ok(file) = File::open(history) else { return false };
    let mut lines = BufReader::new(file).split(b'\n').map_while(Result::ok).enumerate();
    lines.any(|(at, line)| serde_json::from_slice::<Event>(&line).is_ok_and(|it| it.index != at))
}
