//! Adds to a run's manifest what the judge cannot tell from that run alone.
//!
//! A step that never ends may be a busy host, and a case of the Raft suite may stall by chance. Only
//! a second run can tell. It is made here, and then deleted.

use std::time::Instant;

use cluster::manifest::{CaseOutcome, CaseResult, Manifest};
use engine::coordinator::event::Ending;
use engine::driver::Watcher;
use results::{CheckVerdict, Error, RunDir, RunVerdict};

use super::Prepared;
use super::drive::Repeatable;
use super::wall_limit::Interrupts;
use crate::suite::cases::Case;

/// The distance between the seeds that repeat a stall, which keeps them apart from the next runs'.
const SEED_STRIDE: u64 = 100;

/// A run that has been driven, and the means to repeat it.
pub(super) struct Repetitions<'a> {
    pub drawn: &'a Prepared,
    pub run_dir: &'a RunDir,
    pub epoch_ns: u64,
    pub interrupts: Interrupts,
    pub watcher: &'a mut dyn Watcher,
}

impl Repetitions<'_> {
    pub async fn examine(mut self, seed: u64, ending: &Ending) -> Result<(), Error> {
        let case = self.drawn.case().ok().flatten();
        let has_served = !matches!(ending, Ending::NeverServed(_) | Ending::Unsupported(_));
        if *ending != Ending::ContractBroken && !(case.is_some() && has_served) {
            return Ok(());
        }

        let mut manifest = Manifest::read(&self.run_dir.manifest())?;
        if let Some(first) = &mut manifest.internal.unfinished_step {
            // If it fails in another way, the first run stays undecided.
            let step =
                |run: &RunDir, _| Manifest::read(&run.manifest()).ok()?.internal.unfinished_step;
            first.is_repeated = self.repeat(seed, step).await?.as_ref() == Some(first);
        }

        if let Some(case) = case {
            let mut result = self.drawn.read_case(case, self.run_dir, *ending == Ending::Completed);
            if result.outcome == CaseOutcome::Stalled {
                self.repeat_stall(case, seed, &mut result).await?;
            }
            manifest.internal.case = Some(result);
        }
        manifest.write(&self.run_dir.manifest())
    }

    /// Repeats a stall until one repetition has decided on it.
    async fn repeat_stall(
        &mut self,
        case: &Case,
        seed: u64,
        result: &mut CaseResult,
    ) -> Result<(), Error> {
        let (drawn, mut outcomes) = (self.drawn, Vec::new());
        for seed in (1..=drawn.repetitions(case)).map(|nth| seed.wrapping_add(nth * SEED_STRIDE)) {
            let read = |run: &RunDir, ending| {
                let shown = (ending == Some(Ending::Completed))
                    .then(|| drawn.read_case(case, run, true))?;
                Some((shown.outcome, judge::run_dir(run, judge::Options::default()).ok()?))
            };
            let outcome = match self.repeat(seed, read).await? {
                Some((outcome @ CaseOutcome::Stalled, _)) => Some(outcome),
                Some((outcome, verdict))
                    if outcome != CaseOutcome::Violated && is_harmless(&verdict) =>
                {
                    Some(outcome)
                }
                _ => {
                    result.evidence +=
                        &format!("; with seed {seed}, the case fails or is undecided");
                    None
                }
            };
            outcomes.push(outcome);
            if matches!(outcome, None | Some(CaseOutcome::Stalled)) {
                break;
            }
        }
        result.outcome = CaseOutcome::of_stall(&outcomes, drawn.backend().is_deterministic());
        Ok(())
    }

    /// Drives the scenario once more, and reads that run. It has no ending if the harness failed.
    async fn repeat<T>(
        &mut self,
        seed: u64,
        read: impl FnOnce(&RunDir, Option<Ending>) -> T,
    ) -> Result<T, Error> {
        let scratch = self.run_dir.path().join("repetition");
        let run = RunDir::create_unlinked(&scratch, 0, || 0)?;
        let (began, repeatable) = (Instant::now(), &mut Repeatable::default());
        let Repetitions { drawn, epoch_ns, interrupts, watcher, .. } = self;
        let driven =
            drawn.drive(seed, &run, *epoch_ns, began, repeatable, interrupts, *watcher).await;

        let result = read(&run, driven.ok());
        let _ = std::fs::remove_dir_all(scratch);
        Ok(result)
    }
}

fn is_harmless(verdict: &RunVerdict) -> bool {
    let is_open = |it: CheckVerdict| matches!(it, CheckVerdict::Violation | CheckVerdict::Unknown);
    verdict.checks.iter().all(|it| !is_open(it.verdict) || it.name == "vacuity")
}
