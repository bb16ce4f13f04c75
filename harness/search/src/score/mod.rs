//! Measures how fast searches find known bugs, so that searches and heuristics can be compared.
//!
//! A *trial* is one search, with a limit on CPU time. Each finished trial is a line in the output
//! directory, keyed by a digest of its inputs. A later command skips the trials that it finds
//! there, which is how scores resume and shards merge.

pub mod list;
pub mod table;
mod trial;

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use cluster::host::scratch::Scratch;
use cluster::secrets::{Quoting, seen};
use cluster::words::{plural, shown};
use results::manifest::file_digest;
use results::scenario::heuristics::Change;
use results::{Settings, derived, exit_code};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use workloads::random::Stream;

use super::executor::frontend::{Frontend, usage};
use super::executor::interrupts::Interrupts;
use super::executor::launcher::Launcher;
use super::guide::{Request, Search, SearchPlan};
use super::soak::plan::Shard;

use crate::run::Prepared;
use list::Bug;
use table::Row;
use trial::{Broken, Outcome, Trial};

/// The name of an [`Arm`] without a search of its own.
pub const DEFAULT: &str = "default";

/// A search to measure.
#[derive(Clone, Debug)]
pub struct Arm {
    /// `None` is the search that a soak of the bug's scenario would use.
    pub search: Option<Search>,
    /// A change to the heuristics.
    pub change: Option<Change>,
    /// Whether to record traces; `None` keeps the scenario's setting.
    pub traces: Option<bool>,
}

impl Arm {
    fn name(&self) -> String {
        self.name_as(self.search.map_or(DEFAULT, Search::name))
    }

    fn name_as(&self, search: &str) -> String {
        self.change.as_ref().map_or(search.to_owned(), |it| format!("{search} {it}"))
    }

    fn scenario(&self, bug: &Bug) -> Settings {
        let mut scenario = bug.scenario.clone();
        scenario.trace = self.traces.unwrap_or(scenario.trace);
        if let Some(change) = self.change {
            scenario.heuristics.get_or_insert_default().apply(change);
        }
        scenario
    }
}

/// A line of `trials.*.jsonl`.
#[derive(Serialize, Deserialize)]
struct Line {
    key: String,
    bug: String,
    search: String,
    traces: bool,
    first_seed: u64,
    #[serde(flatten)]
    outcome: Outcome,
}

/// A measurement.
pub struct Score<'a> {
    pub bugs: &'a [Bug],
    pub arms: &'a [Arm],
    pub tries: u32,
    /// The CPU time limit of a trial.
    pub limit: Duration,
    pub seed: u64,
    pub shard: Shard,
    pub jobs: usize,
    pub out: &'a Path,
    pub runtime: &'a Handle,
    pub interrupts: &'a Interrupts,
    pub frontend: &'a dyn Frontend,
}

/// The result of a measurement.
pub struct Scores {
    /// The rows of all finished trials.
    pub rows: Vec<Row>,
    /// The number of unfinished trials.
    pub missing: usize,
}

#[derive(Clone)]
struct PlannedTrial {
    /// The digest of its inputs.
    key: String,
    first_seed: u64,
}

/// A bug under one arm.
struct Case<'a> {
    bug: &'a Bug,
    arm: &'a Arm,
    plan: SearchPlan,
    prepared: Prepared,
    /// The index of the first case with the same scenario and arm. Such cases share their trials.
    first: usize,
    /// By try.
    trials: Vec<PlannedTrial>,
}

impl Score<'_> {
    /// Runs the shard's missing trials, one round of tries at a time, so that an interrupted score
    /// is balanced.
    pub fn run(&self) -> anyhow::Result<Scores> {
        let cases = self.cases()?;
        let mut done = read(self.out);
        let keys = cases.iter().flat_map(|case| &case.trials);
        if let others @ 1.. =
            done.len().saturating_sub(keys.filter(|it| done.contains_key(&it.key)).count())
        {
            let (trials, out) = (plural(others as u64, "trial"), shown(self.out));
            self.frontend.note(&format!(
                "ignoring {trials} in {out} with another bug, seed, setting or build"
            ));
        }

        let shard = format!("{}-of-{}", self.shard.number, self.shard.of);
        let path = self.out.join(format!("trials.{shard}.jsonl"));
        derived::claim(&path, is_log).map_err(usage)?;
        let log = OpenOptions::new().append(true).create(true).open(&path);
        let mut log = log.with_context(|| format!("cannot open {}", shown(&path)))?;
        log.try_lock().map_err(|_| usage(format!("another score writes {}", shown(&path))))?;
        let running = Scratch::new_in(self.out, "score");
        let running = running.with_context(|| format!("cannot write to {}", shown(self.out)))?;

        let order =
            (0..self.tries as usize).flat_map(|at| (0..cases.len()).map(move |case| (at, case)));
        for (attempt, number) in order {
            let is_due =
                |it: &&Case<'_>| it.first == number && !done.contains_key(&it.trials[attempt].key);
            let due = Vec::from_iter(cases.iter().filter(is_due));
            // The arms of a bug run on one machine, so that they are comparable.
            let owner = (attempt + number / self.arms.len()) as u64 % self.shard.of + 1;
            if owner != self.shard.number || due.is_empty() {
                continue;
            }

            let Some(outcomes) = self.trial(&due, attempt, running.path())? else { break };
            for (case, outcome) in due.into_iter().zip(outcomes) {
                let PlannedTrial { key, first_seed } = case.trials[attempt].clone();
                let (bug, search, traces) =
                    (case.bug.name.clone(), case.arm.name(), case.prepared.scenario().trace);
                let found = if outcome.checks.is_empty() { "not found" } else { "found" };
                let (runs, cpu_s) = (plural(outcome.runs, "run"), outcome.cpu_s);
                self.frontend
                    .step(&format!("{bug}, {search}: {found} in {runs}, {cpu_s:.1} CPU s"));

                let line = Line { key, bug, search, traces, first_seed, outcome };
                // The leading newline terminates any partial line left by a kill or a full disk.
                let text = format!("\n{}", serde_json::to_string(&line)?);
                log.write_all(text.as_bytes())
                    .with_context(|| format!("cannot write {}", shown(&path)))?;
                done.insert(line.key, line.outcome);
            }
        }

        let row = |case: &Case<'_>| {
            let trials: Vec<_> = case.trials.iter().filter_map(|it| done.get(&it.key)).collect();
            Row::new(&case.bug.name, &case.arm.name(), case.prepared.scenario().trace, &trials)
        };
        let rows: Vec<Row> = cases.iter().map(row).collect();
        let missing = rows.iter().map(|row| self.tries as usize - row.trials).sum();
        Ok(Scores { rows, missing })
    }

    /// Builds all systems up front, so that a build error does not appear hours into the
    /// measurement.
    fn cases(&self) -> anyhow::Result<Vec<Case<'_>>> {
        let program = std::env::current_exe().ok().and_then(|path| file_digest(&path).ok());
        let mut versions = BTreeMap::new();
        let mut cases: Vec<Case<'_>> = Vec::new();
        for (bug, arm) in
            self.bugs.iter().flat_map(|bug| self.arms.iter().map(move |arm| (bug, arm)))
        {
            let named = |why: &dyn std::fmt::Display| usage(format!("{}: {why}", bug.name));
            let mut scenario = arm.scenario(bug);

            // A prepared system has its decoder only if it was prepared with traces, so a scenario
            // with traces can reuse only such a system.
            let built =
                cases.iter().rev().filter(|it| it.prepared.scenario().trace >= scenario.trace);
            let reused =
                built.map(|it| it.prepared.for_scenario(scenario.clone())).find_map(Result::ok);
            let prepared = reused.map_or_else(|| self.frontend.prepare(scenario.clone()), Ok);
            let mut prepared = prepared.map_err(|why| named(&why))?;

            if scenario.bug.is_empty() && prepared.seeded_bugs().any(|it| it == bug.name) {
                scenario.bug.push(bug.name.clone());
                prepared = prepared.for_scenario(scenario.clone())?;
            }

            let request = Request { search: arm.search, given: &bug.given, ..Request::default() };
            let plan = SearchPlan::new(&prepared, request);
            let plan = plan.map_err(|why| named(&format!("{why}; use --search random")))?;

            scenario = plan.apply(&scenario);
            let prepared = prepared.for_scenario(scenario.clone())?;
            let version = versions
                .entry((scenario.system.clone(), scenario.binary.clone()))
                .or_insert_with(|| prepared.system_version());

            let is_shared = |it: &Case<'_>| {
                let is_same_search =
                    std::ptr::eq(it.arm, arm) && it.prepared.scenario() == prepared.scenario();
                is_same_search && it.bug.is_distinct() && bug.is_distinct()
            };
            let first = cases.iter().position(is_shared).unwrap_or(cases.len());

            // The seeds of a shared search must not depend on which of its bugs are selected.
            let leader = cases.get(first).map_or(bug, |it| it.bug);
            let is_shareable = leader.is_distinct() && !scenario.bug.contains(&leader.name);
            let seeds =
                Stream::new(self.seed, if is_shareable { &scenario.system } else { &leader.name });
            let trial = |attempt: u32| {
                let first_seed = seeds.at(attempt.into()).below(1_000_000_000);
                let all = (
                    bug,
                    &scenario,
                    arm.name_as(plan.search.name()),
                    first_seed,
                    (self.limit, self.jobs),
                    &*version,
                    &program,
                );
                // A stored key must not let its reader test a guess at a secret.
                let text = serde_json::to_string(&all).expect("settings are JSON");
                let digest = blake3::hash(seen::mask().record(&text, Quoting::None).as_bytes());
                PlannedTrial { key: format!("{:.24}", digest.to_hex().as_str()), first_seed }
            };

            let trials = (0..self.tries).map(trial).collect();
            cases.push(Case { bug, arm, plan, prepared, first, trials });
        }

        Ok(cases)
    }

    /// Runs a trial, and keeps the first run that found each bug. `None` if it was interrupted.
    fn trial(
        &self,
        cases: &[&Case<'_>],
        attempt: usize,
        running: &Path,
    ) -> anyhow::Result<Option<Vec<Outcome>>> {
        let Case { bug, plan, prepared, trials, .. } = cases[0];
        let (bugs, first_seed) =
            (&Vec::from_iter(cases.iter().map(|it| it.bug)), trials[attempt].first_seed);
        let jobs = if prepared.backend().is_deterministic() { self.jobs } else { 1 };
        let trial = Trial { bugs, prepared, plan, first_seed, limit: self.limit, jobs };

        let should_stop = || self.interrupts.was_signalled();
        let launcher = Launcher {
            should_stop: &should_stop,
            ..Launcher::new(prepared, running, self.runtime)
        };
        let finds = match trial.run(launcher) {
            Ok(Some(result)) => result,
            Ok(None) => return Ok(None),
            Err(Broken { exit_code: exit_code::USAGE, why }) => {
                return Err(usage(format!("{}: {why}", bug.name)).into());
            }
            Err(Broken { why, .. }) => return Err(anyhow!("{}: {why}", bug.name)),
        };

        let (found, mut kept) = (self.out.join("found"), BTreeMap::new());
        for (bug, run) in
            bugs.iter().zip(&finds).filter_map(|(bug, it)| Some((bug, it.run.as_ref()?)))
        {
            let name = list::folder_of(&bug.name);
            // `rename` would replace an empty directory.
            if !derived::is_free(&found.join(&name), |_| false) {
                continue;
            }
            let _ = fs::create_dir_all(&found).and_then(|()| match kept.get(run) {
                Some(other) => std::os::unix::fs::symlink(other, found.join(&name)),
                None => fs::rename(run, found.join(&name)).map(|()| _ = kept.insert(run, name)),
            });
        }

        finds.iter().flat_map(|it| &it.run).for_each(|run| _ = fs::remove_dir_all(run));
        Ok(Some(finds.into_iter().map(|it| it.outcome).collect()))
    }
}

/// Whether a file is a log of trials. A kill or a full disk may have cut its first line.
fn is_log(path: &Path) -> bool {
    const START: &[u8] = b"\n{\"key\":";
    let is_cut = path.metadata().is_ok_and(|it| it.len() < START.len() as u64)
        && fs::read(path).is_ok_and(|it| START.starts_with(&it));
    is_cut || derived::marked("\"first_seed\":")(path) || derived::with_magic(0, START)(path)
}

/// Whether an earlier score has used this directory.
pub fn has_trials(out: &Path) -> bool {
    logs(out).any(|it| it.is_file() && is_log(&it))
}

fn logs(out: &Path) -> impl Iterator<Item = PathBuf> {
    let has_name = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with("trials.") && name.ends_with(".jsonl")
    };
    fs::read_dir(out).into_iter().flatten().flatten().map(|it| it.path()).filter(has_name)
}

/// The finished trials of all shards in a directory. A damaged line is skipped, so its trial is
/// repeated.
fn read(out: &Path) -> BTreeMap<String, Outcome> {
    let mut done = BTreeMap::new();
    for text in logs(out).filter_map(|path| fs::read(path).ok()) {
        let lines =
            text.split(|byte| *byte == b'\n').filter_map(|it| serde_json::from_slice(it).ok());
        done.extend(lines.map(|it: Line| (it.key, it.outcome)));
    }
    done
}
