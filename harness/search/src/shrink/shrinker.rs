//! The test oracle of shrinking: decides whether a candidate still fails, and caches the result.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use judge::signature::Signature;
use judge::triage::statistics::Rate;
use results::Settings;

use crate::executor;
use crate::executor::early_stop::Question;
use crate::executor::launcher::Launcher;

/// Failures that the statistical oracle requires: a single one may be a fluke.
pub const FAILURES_MIN: u32 = 2;
/// Upper limit on the statistical oracle's runs per candidate.
const ATTEMPTS_MAX: u32 = 10;
/// The tolerated probability of rejecting a candidate that still fails. Such an error only makes
/// the result larger.
const FALSE_NEGATIVE_MAX: f64 = 0.1;
/// A candidate is rejected after this many inconclusive runs.
const INCONCLUSIVE_MAX: u32 = 2;

/// How runs decide whether a candidate fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Oracle {
    /// In lockstep one run decides. Each subset of the faults is tested with `seeds` seeds, for
    /// systems in which removing a fault changes the whole schedule after it.
    Deterministic { seeds: u64 },
    /// In real time [`FAILURES_MIN`] of at most `attempts` runs must fail.
    Statistical { attempts: u32 },
}

impl Oracle {
    /// The statistical oracle with the fewest attempts that detect a failure of this rate.
    pub fn for_rate(observed: Rate) -> Oracle {
        // Laplace's rule of succession.
        let p = f64::from(observed.failed + 1) / f64::from(observed.runs + 2);
        let all_pass = |runs: u32| (1.0 - p).powi(runs as i32);
        // The binomial probability of fewer than two failures.
        let miss = |runs: u32| all_pass(runs) + f64::from(runs) * p * all_pass(runs - 1);
        let attempts = (FAILURES_MIN..ATTEMPTS_MAX).find(|runs| miss(*runs) <= FALSE_NEGATIVE_MAX);
        Oracle::Statistical { attempts: attempts.unwrap_or(ATTEMPTS_MAX) }
    }

    pub fn is_deterministic(self) -> bool {
        matches!(self, Oracle::Deterministic { .. })
    }

    /// Whether it is the oracle of traced lockstep, where a run takes seconds.
    pub fn is_traced(self) -> bool {
        matches!(self, Oracle::Deterministic { seeds: 2.. })
    }
}

/// Runs candidates. Tests substitute a fake.
pub trait Runner: Sync {
    /// Whether one run of the scenario has the failure; `None` if the run was inconclusive.
    fn violates(&self, scenario: &Settings, question: Question<'_>) -> Option<bool>;
}

impl Runner for Launcher<'_> {
    fn violates(&self, scenario: &Settings, question: Question<'_>) -> Option<bool> {
        Launcher::violates(self, scenario, question)
    }
}

/// A progress report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The current pass, such as `removing fault events`.
    pub pass: &'static str,
    /// The failure rate of all runs so far.
    pub rate: Rate,
    /// Remaining fault events or episodes; `None` if the seed draws them.
    pub faults: Option<usize>,
    /// Remaining scripted operations; 0 if the workload generates them.
    pub operations: usize,
    /// Remaining nodes.
    pub nodes: u32,
}

/// Tests the candidates of the passes.
pub struct Shrinker<'a> {
    runner: &'a dyn Runner,
    /// The failure to preserve.
    check: Signature,
    pub oracle: Oracle,
    /// Parallel runs.
    pub workers: usize,
    /// Numeric node options that may be lowered.
    pub numeric_options: Vec<String>,
    /// Whether to try a single node.
    pub runs_alone: bool,
    /// True once the budget is spent or the user has interrupted.
    should_stop: &'a (dyn Fn() -> bool + Sync),
    on_progress: &'a (dyn Fn(&Progress) + Sync),
    on_accept: &'a (dyn Fn(&Settings, Rate) + Sync),
    state: Mutex<State>,
}

/// A candidate that still fails, and its failure rate.
pub struct Accepted {
    pub scenario: Settings,
    pub rate: Rate,
}

/// The oracle's decision on a candidate, and the runs on which it rests.
#[derive(Clone, Copy)]
struct Decision {
    fails: bool,
    rate: Rate,
}

#[derive(Default)]
struct State {
    /// By the scenario's hash.
    cache: HashMap<[u8; 32], Decision>,
    accepted: Vec<Accepted>,
    /// All runs, including inconclusive ones.
    runs: u64,
    rate: Rate,
    progress: Progress,
}

impl<'a> Shrinker<'a> {
    /// A shrinker with the deterministic oracle and no callbacks.
    pub fn new(
        runner: &'a dyn Runner,
        check: &Signature,
        workers: usize,
        should_stop: &'a (dyn Fn() -> bool + Sync),
    ) -> Self {
        Shrinker {
            runner,
            check: check.clone(),
            oracle: Oracle::Deterministic { seeds: 1 },
            workers: workers.max(1),
            numeric_options: Vec::new(),
            runs_alone: false,
            should_stop,
            on_progress: &|_| {},
            on_accept: &|_, _| {},
            state: Mutex::default(),
        }
    }

    #[must_use]
    pub fn with_oracle(self, oracle: Oracle) -> Self {
        Shrinker { oracle, ..self }
    }

    #[must_use]
    pub fn with_numeric_options(self, numeric_options: Vec<String>) -> Self {
        Shrinker { numeric_options, ..self }
    }

    #[must_use]
    pub fn on_progress(self, on_progress: &'a (dyn Fn(&Progress) + Sync)) -> Self {
        Shrinker { on_progress, ..self }
    }

    /// Sets a callback for each accepted candidate and its failure rate.
    #[must_use]
    pub fn on_accept(self, on_accept: &'a (dyn Fn(&Settings, Rate) + Sync)) -> Self {
        Shrinker { on_accept, ..self }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of runs so far.
    pub fn runs(&self) -> u64 {
        self.state().runs
    }

    /// The failure rate of all conclusive runs so far.
    pub fn rate(&self) -> Rate {
        self.state().rate
    }

    /// The accepted candidates with their failure rates, oldest first.
    pub fn into_accepted(self) -> Vec<Accepted> {
        std::mem::take(&mut self.state().accepted)
    }

    pub fn should_stop(&self) -> bool {
        (self.should_stop)()
    }

    /// Reports that a pass begins on `best`.
    pub fn report(&self, pass: &'static str, best: &Settings) {
        let are_drawn = best.episodes().is_empty() && best.faults.iter().any(|it| it != "none");
        let faults = (!are_drawn).then(|| best.fault.len() + best.episodes().len());
        let (operations, nodes) = (best.op.len(), best.nodes);
        self.state().progress = Progress { pass, rate: Rate::default(), faults, operations, nodes };
        self.show_progress();
    }

    fn show_progress(&self) {
        let progress = self.state().progress.clone();
        (self.on_progress)(&Progress { rate: self.rate(), ..progress });
    }

    /// Accepts the first candidate that fails and returns its index. Candidates run in batches of
    /// `workers`, and a failure cancels all later ones.
    pub fn first_failing(&self, candidates: &[Settings]) -> Option<usize> {
        for (number, batch) in candidates.chunks(self.workers).enumerate() {
            if self.should_stop() {
                return None;
            }
            let parallel = self.workers / batch.len();
            let first = AtomicUsize::new(usize::MAX);
            let results = executor::map(batch.iter().enumerate(), self.workers, |(at, it)| {
                let decision = self.test(it, parallel, &|| first.load(Ordering::Relaxed) < at);
                if decision.fails {
                    first.fetch_min(at, Ordering::Relaxed);
                }
                decision
            });
            if let Some(at) = results.iter().position(|it| it.fails) {
                let (best, rate) = (&batch[at], results[at].rate);
                (self.on_accept)(best, rate);
                self.state().accepted.push(Accepted { scenario: best.clone(), rate });
                let pass = self.state().progress.pass;
                self.report(pass, best);
                return Some(number * self.workers + at);
            }
        }
        None
    }

    /// The first candidate that differs from `best` and fails, or else `best`.
    pub fn improve(&self, best: Settings, mut candidates: Vec<Settings>) -> Settings {
        candidates.retain(|candidate| *candidate != best);
        self.first_failing(&candidates).map_or(best, |at| candidates.swap_remove(at))
    }

    /// Runs a scenario `times` times in parallel, bypassing the cache.
    pub fn sample(&self, scenario: &Settings, times: usize) -> Rate {
        self.sample_until(scenario, times, &|| false)
    }

    fn sample_until(
        &self,
        scenario: &Settings,
        times: usize,
        is_cancelled: &(dyn Fn() -> bool + Sync),
    ) -> Rate {
        let run =
            |_| self.runner.violates(scenario, Question { failure: &self.check, is_cancelled });
        let rate: Rate = executor::map(0..times, times, run).into_iter().flatten().collect();
        let mut state = self.state();
        state.runs += times as u64;
        state.rate = state.rate.and(rate);
        drop(state);
        self.show_progress();
        rate
    }

    /// Runs a candidate, up to `parallel` runs at a time, until the oracle can decide.
    fn test(
        &self,
        scenario: &Settings,
        parallel: usize,
        is_cancelled: &(dyn Fn() -> bool + Sync),
    ) -> Decision {
        // A pass may produce an invalid scenario.
        if scenario.check().is_err() {
            return Decision { fails: false, rate: Rate::default() };
        }

        let text = serde_json::to_vec(scenario).expect("a scenario has string keys");
        let key = *blake3::hash(&text).as_bytes();
        if let Some(cached) = self.state().cache.get(&key) {
            return *cached;
        }

        let (attempts, needed) = match self.oracle {
            Oracle::Deterministic { .. } => (1, 1),
            Oracle::Statistical { attempts } => (attempts, FAILURES_MIN),
        };
        let (mut rate, mut inconclusive) = (Rate::default(), 0);
        let fails = loop {
            let times = parallel.clamp(1, (attempts - rate.runs) as usize);
            let sample = self.sample_until(scenario, times, is_cancelled);
            inconclusive += times as u32 - sample.runs;
            rate = rate.and(sample);

            if rate.failed >= needed {
                break true;
            }
            let has_passed_too_often = rate.runs - rate.failed > attempts - needed;
            if has_passed_too_often || (inconclusive >= INCONCLUSIVE_MAX && !is_cancelled()) {
                break false;
            }
            if self.should_stop() || is_cancelled() {
                // An undecided candidate is neither accepted nor cached.
                return Decision { fails: false, rate };
            }
        };

        self.state().cache.insert(key, Decision { fails, rate });
        Decision { fails, rate }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rarer_failures_get_more_attempts() {
        for (failed, runs, attempts) in [(100, 100, 2), (2, 2, 4), (2, 4, 7), (2, 10, 10)] {
            assert_eq!(Oracle::for_rate(Rate { failed, runs }), Oracle::Statistical { attempts });
        }
    }
}
