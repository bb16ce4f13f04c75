//! Looks for smaller runs that fail in the same way, with seeds of their own.

use std::ops::Range;
use std::time::Duration;

use results::{FaultOp, Resolved, RunDir};

use super::find::find;
use super::job::Job;
use super::smaller;
use crate::judge::signature::Signature;
use crate::manifest::Manifest;
use crate::run::RunResult;
use crate::search::launcher::Launcher;

/// Runs of the shortest kind before the next kind has its turn; longer ones have fewer.
const TURN: u64 = 32;
const TURN_LEAST: u64 = 4;

/// A search that can go on where it stopped.
pub struct SmallerRuns {
    check: Signature,
    /// Each with its next seed.
    kinds: Vec<(Resolved, u64)>,
    next: usize,
    /// Whether it is known which options can be lower still.
    is_lowered: bool,
}

impl SmallerRuns {
    /// For a failing run, whose finding happened then. `None` if nothing in it was drawn.
    pub fn of_run(
        job: &Job<'_>,
        run: &RunDir,
        manifest: &Manifest,
        check: &Signature,
        found_at: Option<Duration>,
    ) -> Option<SmallerRuns> {
        let drawn = &manifest.scenario;
        if !drawn.op.is_empty() || !drawn.fault.is_empty() {
            return None;
        }
        let until = found_at.map_or(u64::MAX, |at| {
            manifest.times.ready.unwrap_or(0).saturating_add(at.as_nanos() as u64)
        });
        let log = results::fault_log::read_fault_log(&run.faults()).ok()?;
        let by_then = log.records.iter().filter(|it| it.op == FaultOp::Inject && it.time <= until);
        let mut faults: Vec<String> = by_then.map(|event| event.fault.clone()).collect();
        faults.sort();
        faults.dedup();
        if faults.is_empty() {
            faults.push("none".to_owned());
        }
        let failed = Resolved { system: job.target.scenario.system.clone(), ..drawn.clone() };
        let options = job.prepared.nodes_options();
        let first = manifest.seed.wrapping_add(1);
        let kinds = smaller::scenarios(&failed, check, &faults, options);
        let kinds = kinds.into_iter().map(|kind| (kind, first)).collect();
        Some(SmallerRuns { check: check.clone(), kinds, next: 0, is_lowered: false })
    }

    /// Sets what may be so to 1, if nodes serve with it.
    fn lower_options(&mut self, job: &Job<'_>) {
        let Some((smallest, seed)) = self.kinds.first().cloned() else { return };
        let lowest = smallest.options.clone();
        let numbers = smaller::numbers(job.prepared.nodes_options());
        for (name, one) in smaller::with_a_one(&smallest, &numbers) {
            let Some(finished) = job.launcher.run(&Resolved { seed: Some(seed), ..one }) else {
                continue;
            };
            let _ = std::fs::remove_dir_all(finished.run_dir.path());
            if matches!(finished.result, RunResult::Judged(_)) {
                let alike =
                    self.kinds.iter_mut().filter(|(kind, _)| kind.options[&name] == lowest[&name]);
                for (kind, _) in alike {
                    kind.options.insert(name.clone(), 1.into());
                }
            }
        }
    }

    /// The next one that fails, spelt out.
    pub fn next(
        &mut self,
        job: &Job<'_>,
        is_over: &(dyn Fn() -> bool + Sync),
        explicit: impl Fn(&RunDir, &Manifest, &Resolved) -> Option<Resolved>,
    ) -> Option<Resolved> {
        if !std::mem::replace(&mut self.is_lowered, true) {
            self.lower_options(job);
        }
        let shortest = self.kinds.first()?.0.time_limit.0;
        while !is_over() {
            let at = self.next % self.kinds.len();
            self.next += 1;
            let (scenario, seed) = &mut self.kinds[at];
            let share = shortest.as_secs_f64() / scenario.time_limit.0.as_secs_f64();
            let runs = ((TURN as f64 * share) as u64).max(TURN_LEAST);
            let seeds: Range<u64> = *seed..seed.saturating_add(runs);
            let launcher = Launcher { should_stop: is_over, ..job.launcher };
            let found =
                find(&launcher, scenario, seeds.clone(), job.workers(), Some(&self.check), is_over);
            let Some(found) = found else {
                *seed = seeds.end;
                continue;
            };
            *seed = found.seed.saturating_add(1);
            let run = found.finished.run_dir;
            let start = Manifest::read(&run.manifest())
                .ok()
                .and_then(|manifest| explicit(&run, &manifest, scenario));
            let _ = std::fs::remove_dir_all(run.path());
            if start.is_some() {
                // The same kind may well fail again.
                self.next = at;
                return start;
            }
        }
        None
    }
}
