//! Shrinks a scenario that has a finding on the changed build but not on the base build (`--base`).
//!
//! Ordinary shrinking preserves only the signature, so it could end at an old bug that both builds
//! have. Here each smaller scenario that fails also runs on the base, and is kept only while the
//! base lacks the finding.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use judge::finding::Finding;
use judge::triage::pair::{ComparedFinding, Step};
use results::{RunDir, RunVerdict};

use super::base::Base;
use super::pairs::{Builds, Compared, find};
use crate::executor::launcher::{Filter, Launcher};
use crate::run::{Finished, RunResult};
use crate::shrink::job::Job;
use crate::shrink::outcome::size;
use crate::shrink::reduce_only;

#[derive(Clone)]
pub struct Reduction {
    pub smallest: Arc<Compared>,
    /// Whether both builds have the very finding that the base lacked in a part of that scenario.
    /// Shrinking ends there, because it would otherwise select a scenario that the base passes by luck.
    pub is_shared: bool,
    pub is_minimal: bool,
}

struct DifferentialShrink<'a> {
    base: &'a Base,
    original: &'a Arc<Compared>,
    finding: &'a ComparedFinding,
    state: Mutex<Reduction>,
}

pub fn reduce(
    job: &Job<'_>,
    base: &Base,
    original: &Arc<Compared>,
    finding: &ComparedFinding,
) -> Reduction {
    let start = Reduction { smallest: Arc::clone(original), is_shared: false, is_minimal: false };
    let has_base_served = original.pair.base.ok > 0 || original.pair.base.problem.is_none();
    if job.budget().is_zero() || !has_base_served {
        return start;
    }

    let filter = DifferentialShrink { base, original, finding, state: start.into() };
    let is_interrupted = &|| {
        // If no script reproduces the finding, the time is better spent on trials of the run itself.
        let state = filter.state();
        let is_stuck =
            Arc::ptr_eq(&state.smallest, original) && job.began.elapsed() >= job.budget() * 2 / 3;
        is_stuck || state.is_shared || (job.is_interrupted)()
    };
    let launcher = Launcher { filter: Some(&filter), ..job.launcher };
    // Each step is compared with the one before it, so they cannot run in parallel.
    let is_minimal = reduce_only(&Job { launcher, is_interrupted, jobs: Some(1), ..*job });
    Reduction { is_minimal, ..filter.state().clone() }
}

impl DifferentialShrink<'_> {
    fn state(&self) -> MutexGuard<'_, Reduction> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Filter for DifferentialShrink<'_> {
    fn find(&self, run: &RunDir, verdict: &RunVerdict) -> Option<Finding> {
        find(run, verdict, &self.finding.symptom)
    }

    fn accepts(&self, launcher: &Launcher<'_>, finished: Finished) -> bool {
        let has_symptom = |verdict| self.find(&finished.run_dir, verdict).is_some();
        if !matches!(&finished.result, RunResult::Judged(it) if has_symptom(it)) {
            let _ = std::fs::remove_dir_all(finished.run_dir.path());
            return false;
        }
        let builds = Builds { candidate: *launcher, base: self.base };
        let Some(next) = builds.adopt(finished).filter(|_| !(launcher.should_stop)()) else {
            return false;
        };

        let (mut state, symptom) = (self.state(), &self.finding.symptom);
        let keys =
            [&*state.smallest, &next].map(|it| it.pair.suspect(symptom).map(|it| &it.symptom.key));
        let step = match self.original.pair.step(self.finding, &state.smallest.pair, &next.pair) {
            // In a script, a finding on another key has other steps.
            Step::Keep if !next.scenario.op.is_empty() && keys[0] != keys[1] => Step::Reject,
            step => step,
        };
        tracing::debug!(%symptom.signature, ?step, size = size(&next.scenario));

        // Without cited writes, a finding is recognised only until shrinking has changed its run.
        let is_recognised =
            !self.finding.writes.is_empty() || Arc::ptr_eq(&state.smallest, self.original);
        match step {
            Step::Keep => state.smallest = next.into(),
            Step::Shared => {
                state.is_shared |=
                    is_recognised && self.finding.is_recognisable(!next.scenario.op.is_empty());
            }
            Step::Reject => {}
        }
        step == Step::Keep
    }
}
