//! Runs variations of a scenario, such as other seeds, to measure how often a failure recurs.
//!
//! `replay --variants`, regression tests, and the trials of shrinking, bug reports and `--base` all
//! use this loop, and [`Wanted::classify`] to decide whether a run counts as a pass. Each caller
//! derives its own seeds, on which stored rates depend.

use judge::signature::Signature;
use judge::triage::known::Known;
use judge::triage::trial::{Trial, Wanted};
use results::Settings;

use crate::executor::early_stop::Question;
use crate::executor::launcher::Launcher;
use crate::run::{Finished, RunResult};
use crate::{executor, known::findings};

#[derive(Clone, Copy)]
pub struct Repetition<'a> {
    pub launcher: Launcher<'a>,
    pub workers: usize,
}

impl Repetition<'_> {
    /// Runs labelled scenarios, until `observe` returns false or the launcher stops. `read` gets each
    /// run on its worker's thread, and must delete it or pass it on.
    pub fn each<L: Send, T: Send>(
        &self,
        scenarios: impl Iterator<Item = (L, Settings)>,
        read: impl Fn(Finished) -> Option<T> + Sync,
        mut observe: impl FnMut(L, Option<T>) -> bool,
    ) {
        // Runs in real time would disturb each other.
        let is_parallel = self.launcher.prepared.backend().is_deterministic();
        let workers = if is_parallel { self.workers } else { 1 };

        let scenarios = scenarios.take_while(|_| !(self.launcher.should_stop)());
        let run = |(label, scenario)| (label, self.launcher.run(&scenario).and_then(&read));
        executor::for_each(scenarios, workers, run, |(label, result)| observe(label, result));
    }

    /// Observes whether each run of a script has the failure; `None` if it is no evidence.
    pub fn recurrences<L: Send>(
        &self,
        failure: &Signature,
        scenarios: impl Iterator<Item = (L, Settings)>,
        observe: impl FnMut(L, Option<bool>) -> bool,
    ) {
        let wanted = Wanted { is_test: true, ..Wanted::any_of(std::slice::from_ref(failure)) };
        let read = |Finished { run_dir, result, .. }| {
            let _ = std::fs::remove_dir_all(run_dir.path());
            let RunResult::Judged(verdict) = result else { return None };
            let run = findings::observe(None, &verdict, &wanted, &Known::default());
            match wanted.classify(&run.observation) {
                Trial::Recurrence => Some(true),
                Trial::Pass => Some(false),
                Trial::NoEvidence(_) => None,
            }
        };

        let question = Some(Question { failure, is_cancelled: self.launcher.should_stop });
        let launcher = Launcher { question, ..self.launcher };
        Repetition { launcher, ..*self }.each(scenarios, read, observe);
    }
}
