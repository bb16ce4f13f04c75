//! Ends a lockstep run as soon as a search knows what it wanted from it.

use std::time::{Duration, Instant};

use results::{BudgetLimits, RunDir};
use tokio::sync::mpsc;

use crate::coordinator::Snapshot;
use crate::driver::Watcher;
use crate::judge;
use crate::judge::signature::Signature;

/// The run gets this many times the real time that the latest check of its records took.
const RUN_PER_CHECK: u32 = 30;
/// An undecided check only lets the run continue.
const BUDGET: BudgetLimits = BudgetLimits { time: Duration::from_secs(1), bytes: 1 << 30 };

/// What a search wants from a run.
#[derive(Clone, Copy)]
pub struct Question<'a> {
    /// Whether the run has this failure.
    pub failure: &'a Signature,
    /// True once the answer is no longer needed.
    pub is_cancelled: &'a (dyn Fn() -> bool + Sync),
}

/// Judges the records so far, as those of a killed harness, and interrupts the run at the failure.
pub struct EarlyStop<'a> {
    question: Option<Question<'a>>,
    interrupt: mpsc::Sender<()>,
    run: Option<RunDir>,
    next_check: Instant,
    /// The records have shown the failure.
    pub has_found: bool,
}

impl<'a> EarlyStop<'a> {
    /// Without a question, the run is left alone.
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
            self.next_check = Instant::now() + began.elapsed() * RUN_PER_CHECK;
        }
        if self.has_found || (question.is_cancelled)() {
            // It is full if the run has been interrupted already.
            let _ = self.interrupt.try_send(());
            self.question = None;
        }
    }
}
