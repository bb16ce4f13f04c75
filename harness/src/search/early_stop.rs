//! Stops a lockstep run as soon as it shows the failure that a search is looking for.

use std::time::{Duration, Instant};

use results::{BudgetLimits, RunDir};
use tokio::sync::mpsc;

use crate::coordinator::Snapshot;
use crate::driver::Watcher;
use crate::judge;
use crate::judge::signature::Signature;

/// The interval between checks, as a multiple of the last check's duration.
const INTERVAL_FACTOR: u32 = 30;
/// The budget of one check. If a check exceeds it, the run continues.
const BUDGET: BudgetLimits = BudgetLimits { time: Duration::from_secs(1), bytes: 1 << 30 };

/// The failure to look for in a run, and the condition for cancelling the run.
#[derive(Clone, Copy)]
pub struct Question<'a> {
    pub failure: &'a Signature,
    /// True once the answer is no longer needed.
    pub is_cancelled: &'a (dyn Fn() -> bool + Sync),
}

/// Judges the partial records of a run, and interrupts the run once they show the failure.
pub struct EarlyStop<'a> {
    question: Option<Question<'a>>,
    interrupt: mpsc::Sender<()>,
    run: Option<RunDir>,
    next_check: Instant,
    /// Whether the records have shown the failure.
    pub has_found: bool,
}

impl<'a> EarlyStop<'a> {
    /// If `question` is `None`, the run is never interrupted.
    pub fn new(question: Option<Question<'a>>, interrupt: mpsc::Sender<()>) -> Self {
        let next_check = Instant::now() + Duration::from_secs(1);
        EarlyStop { question, interrupt, run: None, next_check, has_found: false }
    }
}

impl Watcher for EarlyStop<'_> {
    fn begin(&mut self, run: &RunDir) {
        self.run = Some(run.clone());
    }

    fn show(&mut self, _: Duration, _: &Snapshot) {
        let (Some(question), Some(run)) = (self.question, &self.run) else { return };
        let began = Instant::now();
        if began >= self.next_check {
            let options = judge::Options { limits: Some(BUDGET), ..judge::Options::default() };
            let verdict = judge::run_dir(run, options);
            self.has_found = verdict.is_ok_and(|it| question.failure.find(&it).is_some());
            self.next_check = Instant::now() + began.elapsed() * INTERVAL_FACTOR;
        }
        if self.has_found || (question.is_cancelled)() {
            // The channel is full if the run has already been interrupted.
            let _ = self.interrupt.try_send(());
            self.question = None;
        }
    }
}
