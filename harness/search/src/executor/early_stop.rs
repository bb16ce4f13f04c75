//! Stops a run once its search is over, and a lockstep run once it shows the wanted failure. A
//! search such as shrinking asks only whether that failure occurs, so the rest of the run would be
//! wasted.
//!
//! A lockstep run never yields to its task, so only its watcher can notice either.

use std::time::{Duration, Instant};

use engine::coordinator::Snapshot;
use engine::driver::Watcher;
use judge::causes::recurs;
use judge::finding::Finding;
use judge::signature::Signature;
use results::{BudgetLimits, RunDir};
use tokio::sync::mpsc;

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
    failure: Option<&'a Signature>,
    should_stop: &'a dyn Fn() -> bool,
    /// Taken when the run is interrupted.
    interrupt: Option<mpsc::Sender<()>>,
    run: Option<RunDir>,
    next_check: Instant,
    /// The phase at the last check. Each later one adds evidence, and may be long.
    phase: &'static str,
    /// Whether the records have shown the failure.
    pub has_found: bool,
    /// If present, the failure must be its recurrence.
    pub original: Option<&'a Finding>,
}

impl<'a> EarlyStop<'a> {
    /// Without a `failure`, the records are not judged.
    pub fn new(
        failure: Option<&'a Signature>,
        should_stop: &'a dyn Fn() -> bool,
        interrupt: mpsc::Sender<()>,
    ) -> Self {
        let next_check = Instant::now();
        EarlyStop {
            failure,
            should_stop,
            interrupt: Some(interrupt),
            run: None,
            next_check,
            phase: "running",
            has_found: false,
            original: None,
        }
    }
}

impl Watcher for EarlyStop<'_> {
    fn is_cancelled(&self) -> bool {
        (self.should_stop)()
    }

    fn begin(&mut self, run: &RunDir) {
        self.run = Some(run.clone());
    }

    fn show(&mut self, _: Duration, snapshot: &Snapshot) {
        let began = Instant::now();
        if let (Some(failure), Some(run), Some(_)) = (self.failure, &self.run, &self.interrupt)
            && !["starting", "preparing", "stopping"].contains(&snapshot.phase)
            && (began >= self.next_check || snapshot.phase != self.phase)
        {
            self.phase = snapshot.phase;
            let options = judge::Options { limits: Some(BUDGET), ..judge::Options::default() };
            let verdict = judge::run_dir(run, options);
            self.has_found = verdict.is_ok_and(|it| {
                failure.find(&it).is_some()
                    && self.original.is_none_or(|original| recurs(original, &it))
            });
            self.next_check = Instant::now() + began.elapsed() * INTERVAL_FACTOR;
        }

        if let Some(interrupt) = self.interrupt.take_if(|_| self.has_found || (self.should_stop)())
        {
            let _ = interrupt.try_send(());
        }
    }
}
