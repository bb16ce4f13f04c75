//! Schedules the runs of [`judge::triage::experiment`], which repeat a failed run without some of
//! the faults or operations that are thought to cause its failure (its *needs*).
//!
//! If the failure remains, it has another cause. Such runs test whether a known failure hides a new
//! bug, and split a frequent signature whose shrunk scenario may explain only some of its runs.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::manifest::Manifest;
use cluster::nemesis::needs::{Steps, supplies};
use judge::signature::Signature;
use judge::triage::experiment::{calms, is_explained, removal};
use results::scenario::Mode;
use results::{Error, RunDir, Settings};

use crate::shrink::explicit;
use crate::soak::store::log::{Experiment, Record};
use crate::soak::tally::Tally;
use crate::soak::tally::groups::GroupKey;

/// An experiment starts only while the other runs have taken this many times as long.
const TIME_DIVISOR: u32 = 5;
/// After the last planned run, each signature may reach this many experiments, within this time
/// for all. Otherwise a short soak would have next to none.
const TRIALS_MIN: usize = 4;
const TIME_MIN: Duration = Duration::from_secs(5);
/// A signature is split once it has this many runs, and into at most this many parts.
const RUNS_MIN: u64 = 3;
const PARTS_MAX: usize = 3;
/// The failed runs whose records are held for experiments.
const SUBJECTS_MAX: usize = 32;

/// A failed run that an experiment may repeat.
struct Subject {
    record: Record,
    folder: PathBuf,
    /// The signatures for which it has not been repeated.
    untried: Vec<Signature>,
}

/// An experiment that is ready to run.
pub struct Planned {
    pub experiment: Experiment,
    pub original: Record,
    pub folder: PathBuf,
}

#[derive(Clone, Copy, Default)]
struct Spent {
    trials: usize,
    /// Whether one of them was without faults.
    was_calm: bool,
    time: Duration,
}

#[derive(Default)]
pub struct Experiments {
    /// The oldest first.
    subjects: VecDeque<Subject>,
    /// The run that the latest experiment repeats, whose records must stay.
    in_use: Option<u64>,
    spent: BTreeMap<Signature, Spent>,
    other_runs: Duration,
}

impl Experiments {
    pub fn add_time(&mut self, experiment: Option<&Experiment>, time: Duration) {
        match experiment {
            Some(it) => self.spent.entry(it.signature.clone()).or_default().time += time,
            None => self.other_runs += time,
        }
    }

    /// Holds a failed run. Returns the directory of the one that it displaces, unless that is kept.
    pub fn offer(&mut self, record: Record, folder: PathBuf) -> Option<PathBuf> {
        let untried = record.causes.iter().map(|it| it.signature.clone()).collect();
        self.subjects.push_back(Subject { record, folder, untried });

        // A frequent failure must not displace the only run of a rare one.
        let holders = |it: &Signature| {
            self.subjects.iter().filter(|other| other.untried.contains(it)).count()
        };
        let redundancy = |it: &Subject| it.untried.iter().map(holders).min().unwrap_or(usize::MAX);
        let all = self.subjects.iter().enumerate().filter(|_| self.subjects.len() > SUBJECTS_MAX);
        let free = all.filter(|(_, it)| Some(it.record.run) != self.in_use);
        let (at, _) = free.rev().max_by_key(|(_, it)| redundancy(it))?;
        self.subjects.remove(at).filter(|it| it.record.kept.is_none()).map(|it| it.folder)
    }

    /// The next experiment, given the budget of a signature in each cell. A split leads to more
    /// shrinking, so it needs `is_shrinker_idle`. `is_last` says that no planned run remains.
    pub fn next(
        &mut self,
        tally: &Tally,
        budget: impl Fn(usize) -> Duration,
        is_shrinker_idle: bool,
        is_last: bool,
    ) -> Option<Planned> {
        let total: Duration = self.spent.values().map(|it| it.time).sum();
        let has_time = |spent: Spent, cell| {
            let is_owed = is_last && spent.trials < TRIALS_MIN && total < TIME_MIN;
            spent.time < budget(cell) && (total * TIME_DIVISOR <= self.other_runs || is_owed)
        };
        let is_due = |signature: &Signature| match tally.groups.get(&GroupKey::rejected(signature))
        {
            Some(group) => {
                is_shrinker_idle
                    && group.all.count >= RUNS_MIN
                    && (1..PARTS_MAX).contains(&group.shrunk.len())
            }
            None => true,
        };

        let mut choices = Vec::new();
        for (at, Subject { record, untried, .. }) in self.subjects.iter().enumerate() {
            for signature in untried.iter().filter(|it| is_due(it)) {
                let spent = self.spent.get(signature).copied().unwrap_or_default();
                if has_time(spent, record.cell)
                    && let Some(experiment) = design(tally, record, signature, spent)
                {
                    let rank = (!is_unexplained(tally, record, signature), spent.trials, at);
                    choices.push((rank, experiment));
                }
            }
        }

        let ((.., at), experiment) = choices.into_iter().min_by_key(|(rank, _)| *rank)?;
        let Subject { record, folder, untried } = &mut self.subjects[at];
        untried.retain(|it| *it != experiment.signature);
        let spent = self.spent.entry(experiment.signature.clone()).or_default();
        spent.trials += 1;
        spent.was_calm |= calms(&steps_of(record, &experiment.signature), &experiment.without);
        self.in_use = Some(record.run);
        Some(Planned { experiment, original: record.clone(), folder: folder.clone() })
    }
}

fn steps_of<'a>(record: &'a Record, signature: &Signature) -> Vec<&'a Steps> {
    record.findings().filter(|it| it.signature == *signature).map(|it| &it.steps).collect()
}

fn design(
    tally: &Tally,
    record: &Record,
    signature: &Signature,
    spent: Spent,
) -> Option<Experiment> {
    let explanations = Some(explanations(tally, record, signature)).filter(|it| !it.is_empty())?;
    let without =
        removal(&steps_of(record, signature), &explanations, spent.trials, !spent.was_calm)?;
    Some(Experiment { of: record.run, signature: signature.clone(), without, has_stayed: false })
}

/// The needs of the entries that match a run's findings, and of the signature's shrunk scenarios.
fn explanations(tally: &Tally, record: &Record, signature: &Signature) -> Vec<Steps> {
    let (known, cell) = (tally.known(), &tally.night.setting.cells[record.cell].name);
    let findings = record.findings().filter(|it| it.signature == *signature);
    let entries = findings.flat_map(|it| known.identify(it, cell).entries);

    let shrunk = tally
        .groups
        .get(&GroupKey::rejected(signature))
        .into_iter()
        .flat_map(|it| it.shrunk.values());
    entries
        .map(|it| known.failure[it].needs.clone())
        .chain(shrunk.map(|it| it.steps.clone()))
        .collect()
}

/// Whether a run has a finding with this signature that lacks the needs of every explanation.
pub fn is_unexplained(tally: &Tally, record: &Record, signature: &Signature) -> bool {
    let explanations = explanations(tally, record, signature);
    record
        .findings()
        .any(|it| it.signature == *signature && !is_explained(&it.steps, &explanations))
}

/// The scenario that repeats the run in `folder` without these steps.
///
/// # Errors
/// A file of that run cannot be read.
pub fn scenario(folder: &Path, without: &Steps) -> Result<Settings, Error> {
    let run = RunDir::open(folder)?;
    let manifest = Manifest::read(&run.manifest())?;
    let recorded = &manifest.scenario;
    if without.is_empty() && recorded.mode == Mode::Lockstep {
        return Ok(Settings { seed: Some(manifest.seed), ..recorded.clone() });
    }

    // A generated workload adapts to its replies, so it is scripted only if that is necessary.
    let scripts_operations = !without.operations.is_empty() || !recorded.episodes().is_empty();
    let mut scenario = if scripts_operations && recorded.op.is_empty() {
        explicit::with_operations(&run, &manifest)?
    } else {
        explicit::with_faults(&run, &manifest)?
    };

    scenario.fault = explicit::faults_with_timeouts(&run, &manifest)?;
    scenario.fault.retain(|it| !without.faults.iter().any(|need| supplies(&it.kind, need)));
    scenario.op.retain(|it| !without.operations.contains(&it.f));
    Ok(scenario)
}

#[cfg(test)]
mod tests {
    use cluster::testing::steps;
    use judge::testing::{entries, finding};

    use super::*;
    use crate::soak::store::log::ShrinkResult;
    use crate::soak::testing::failed;

    const GAP: &str = "crash: gap";
    const MINUTE: Duration = Duration::from_mins(1);

    fn add(experiments: &mut Experiments, tally: &mut Tally, run: u64, before: &str) {
        let record = Record { causes: vec![finding(GAP, before)], ..failed(run, &[GAP]) };
        tally.add(&record, "");
        experiments.add_time(None, MINUTE);
        experiments.offer(record, PathBuf::new());
    }

    #[test]
    fn experiments_stay_within_a_sixth_of_the_time_and_within_their_budget() {
        let count = |budget, faults| {
            let known = entries(&["signature = 'crash: gap'\nneeds.faults = ['kill']"]);
            let (mut all, mut tally) = (Experiments::default(), Tally::new(1, known));
            let made = (0..99).filter_map(|run| {
                add(&mut all, &mut tally, run, faults);
                let planned = all.next(&tally, |_| budget, true, false)?;
                all.add_time(Some(&planned.experiment), MINUTE);
                Some(run)
            });
            made.count()
        };
        assert_eq!([0, 3, 99].map(|it| count(MINUTE * it, "kill-one, stall")), [0, 3, 20]);
        assert_eq!(count(MINUTE * 99, "kill-one"), 1);
    }

    #[test]
    fn a_shrunk_signature_is_split_first_by_a_run_that_lacks_its_needs() {
        let (mut all, mut tally) = (Experiments::default(), Tally::new(1, entries(&[])));
        for (run, before) in (0..).zip(["kill-one", "kill-all", "stall"]) {
            add(&mut all, &mut tally, run, before);
        }
        let mut next = |tally: &Tally| {
            let Experiment { of, without, .. } =
                all.next(tally, |_| MINUTE, true, false)?.experiment;
            Some((of, without))
        };
        assert_eq!(next(&tally), None);

        let (signature, restart) = (GAP.into(), steps("any restart"));
        tally.add_shrink_result(ShrinkResult {
            signature,
            steps: restart.clone(),
            ..Default::default()
        });
        assert_eq!([next(&tally), next(&tally)], [Some((2, steps(""))), Some((0, restart))]);
    }
}
