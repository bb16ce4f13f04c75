//! Runs a range of seeds and reports the results in seed order.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use engine::driver::Watcher;
use results::Overall;
use tokio::runtime::Handle;

use crate::executor::interrupts::Interrupts;
use crate::executor::launcher::{Failure, Unwatched, caught};
use crate::executor::{self, Strategy};
use crate::run::{Prepared, Repeated, RunResult, storage_problem};

/// After this long without a result, a note lists the pending seeds. This exposes a run whose
/// virtual time hardly advances.
const SILENCE: Duration = Duration::from_secs(30);

/// With `until_violation`, the time that earlier seeds get to finish once a seed has failed.
const EARLIER_SEEDS_GRACE: Duration = Duration::from_secs(10);

/// Runs of several seeds.
pub struct Campaign<'a> {
    pub prepared: &'a Prepared,
    /// Parent directory for run directories.
    pub out: &'a Path,
    /// The number of runs of each seed.
    pub repeat: u32,
    /// The number of seeds that run in parallel.
    pub jobs: usize,
    /// Creates the progress display of a run. Parallel runs have none.
    pub watcher: &'a (dyn Fn() -> Box<dyn Watcher> + Sync),
    /// Receives notes about slow seeds.
    pub note: &'a (dyn Fn(&str) + Sync),
    /// Whether to cancel later seeds after a violation.
    pub until_violation: bool,
    pub interrupts: &'a Interrupts,
}

/// A seed and its result.
struct Outcome {
    seed: u64,
    repeated: Result<Repeated, Failure>,
}

impl Campaign<'_> {
    /// Runs the seeds and passes their results to `take` in seed order, until `take` asks to stop
    /// or the user interrupts.
    pub fn run(
        &self,
        runtime: &Handle,
        seeds: Range<u64>,
        take: impl FnMut(u64, Result<Repeated, Failure>) -> bool,
    ) {
        let workers = self.jobs;
        // A real-time run normally reports nothing until it ends, so it needs no note.
        let notes_silence = workers > 1 && self.prepared.backend().is_deterministic();
        let mut range = SeedRange::new(self, seeds, notes_silence, take);
        executor::execute(&mut range, workers, |seed| {
            let mut watcher = if workers > 1 { Box::new(Unwatched) } else { (self.watcher)() };
            let interrupts = || self.interrupts.receiver(seed);
            let runs =
                self.prepared.repeat(seed, self.repeat, self.out, interrupts, watcher.as_mut());
            Outcome { seed, repeated: caught(|| runtime.block_on(runs)) }
        });
        range.finish();
    }
}

/// The strategy of a campaign.
struct SeedRange<'a, F> {
    campaign: &'a Campaign<'a>,
    take: F,
    notes_silence: bool,
    first: u64,
    /// Seeds that have not started.
    seeds: Range<u64>,
    /// The next seed to report, and the results of later seeds that are buffered until then.
    due: u64,
    early: BTreeMap<u64, Result<Repeated, Failure>>,
    /// `None` until `take` asks to stop. Then it says whether `take` stopped at a violation.
    stopped_at_violation: Option<bool>,
    is_found: bool,
    silent_since: Instant,
}

impl<'a, F: FnMut(u64, Result<Repeated, Failure>) -> bool> SeedRange<'a, F> {
    fn new(campaign: &'a Campaign<'a>, seeds: Range<u64>, notes_silence: bool, take: F) -> Self {
        SeedRange {
            campaign,
            take,
            notes_silence,
            first: seeds.start,
            due: seeds.start,
            seeds,
            early: BTreeMap::new(),
            stopped_at_violation: None,
            is_found: false,
            silent_since: Instant::now(),
        }
    }

    /// Reports the violations that were still buffered when the campaign ended for another reason.
    fn finish(mut self) {
        for (seed, repeated) in self.early.into_iter().filter(|(_, it)| has_violation(it)) {
            if self.stopped_at_violation == Some(true) || !(self.take)(seed, repeated) {
                return;
            }
        }
    }
}

impl<F: FnMut(u64, Result<Repeated, Failure>) -> bool> Strategy for SeedRange<'_, F> {
    type Job = u64;
    type Output = Outcome;

    fn next(&mut self) -> Option<u64> {
        let (interrupts, seed) = (self.campaign.interrupts, self.seeds.start);
        // The first seed always starts: a campaign without any result would pass.
        let is_wanted =
            seed == self.first || (!interrupts.was_signalled() && interrupts.is_wanted(seed));
        if is_wanted { self.seeds.next() } else { None }
    }

    fn observe(&mut self, Outcome { seed, repeated }: Outcome) {
        let Campaign { interrupts, out, until_violation, .. } = *self.campaign;
        if storage_problem(repeated.as_ref().ok(), out).is_some() {
            self.seeds.end = self.seeds.start;
        }
        if until_violation && !self.is_found && has_violation(&repeated) {
            self.is_found = true;
            interrupts.end_runs_from(seed + 1);
        }
        self.early.insert(seed, repeated);
        while self.stopped_at_violation.is_none()
            && let Some(repeated) = self.early.remove(&self.due)
        {
            let is_violation = has_violation(&repeated);
            if !(self.take)(self.due, repeated) {
                self.stopped_at_violation = Some(is_violation);
                interrupts.end_runs_from(0);
            }
            self.due += 1;
        }
        self.silent_since = Instant::now();
    }

    fn tick(&mut self) {
        let silence = self.silent_since.elapsed();
        if self.is_found && silence >= EARLIER_SEEDS_GRACE {
            self.campaign.interrupts.end_runs_from(0);
            self.silent_since = Instant::now();
        } else if self.notes_silence && silence >= SILENCE {
            let running = (self.due..self.seeds.start).filter(|it| !self.early.contains_key(it));
            let seeds = running.map(|it| it.to_string()).collect::<Vec<_>>().join(", ");
            (self.campaign.note)(&format!(
                "still running: seed {seeds} (no result for {SILENCE:?})"
            ));
            self.silent_since = Instant::now();
        }
    }
}

fn has_violation(repeated: &Result<Repeated, Failure>) -> bool {
    let runs = repeated.as_ref().map_or(&[][..], |repeated| &repeated.runs);
    runs.iter().any(|run| match &run.result {
        RunResult::Judged(verdict) => verdict.verdict == Overall::Violation,
        RunResult::NeverServed(_) | RunResult::Unsupported(_) => false,
    })
}

#[cfg(test)]
mod tests {
    use results::scenario::Mode;
    use results::{Check, CheckVerdict, PartialSettings, RunDir, RunVerdict};

    use super::*;
    use crate::run::{Finished, resolve};

    /// A run with this verdict; `None` if its nodes never served.
    fn outcome(seed: u64, verdict: Option<CheckVerdict>, out: &Path) -> Outcome {
        let judged = |verdict| {
            let checks = vec![Check::new("linearizable", verdict, "")];
            RunResult::Judged(Box::new(RunVerdict::new("x", checks, Vec::new())))
        };
        let finished = Finished {
            run_dir: RunDir::create(out, 0, || seed as u32).unwrap(),
            result: verdict.map_or(RunResult::NeverServed(String::new()), judged),
            stats: None,
            driven_in: Duration::ZERO,
            transcript: None,
            digest: BTreeMap::new(),
        };
        let repeated = Ok(Repeated { runs: vec![finished], difference: None, is_alike: true });
        Outcome { seed, repeated }
    }

    /// The seeds that are reported if runs finish in this order, and `take` stops at any seed in
    /// `last`.
    fn reported(
        until_violation: bool,
        ended: &[(u64, Option<CheckVerdict>)],
        last: &[u64],
    ) -> Vec<u64> {
        let out = tempfile::tempdir().unwrap();
        let path = out.path().join("system.toml");
        let text = "name = \"x\"\ncommand = [\"true\"]\nmodes = [\"lockstep\"]\n[model]\n\
                    family = \"raft\"\ndurable = true\nretry_safe = true\npeer_delivery = \"fifo\"\n";
        std::fs::write(&path, text).unwrap();
        let system = Some(path.display().to_string());
        let scenario =
            PartialSettings { system, mode: Some(Mode::Lockstep), ..PartialSettings::default() };
        let campaign = Campaign {
            prepared: &Prepared::new(resolve(scenario).unwrap()).unwrap(),
            out: out.path(),
            repeat: 1,
            jobs: 2,
            watcher: &|| Box::new(Unwatched),
            note: &|_| (),
            until_violation,
            interrupts: &Interrupts::default(),
        };
        let mut reported = Vec::new();
        let mut range = SeedRange::new(&campaign, 1..9, true, |seed, _| {
            reported.push(seed);
            !last.contains(&seed)
        });
        for &(seed, verdict) in ended {
            range.observe(outcome(seed, verdict, out.path()));
        }
        range.finish();
        reported
    }

    #[test]
    fn a_violation_is_reported_however_the_campaign_ends() {
        let (valid, violation) = (Some(CheckVerdict::Valid), Some(CheckVerdict::Violation));
        let in_order = [(2, violation), (3, violation), (1, valid)];
        assert_eq!(reported(false, &in_order, &[]), [1, 2, 3]);
        assert_eq!(reported(true, &in_order, &[2, 3]), [1, 2], "the first is enough");
        // The nodes of two seeds never serve, and the campaign stops at the second.
        let ended = [(3, valid), (4, violation), (1, None), (2, None)];
        assert_eq!(reported(false, &ended, &[2]), [1, 2, 4]);
        // The user interrupted before seed 1 began.
        assert_eq!(reported(false, &[(2, violation)], &[]), [2]);
    }
}
