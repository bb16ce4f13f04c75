//! The former names of [`crate::workload_checkers`] and its items.

#![deprecated(note = "use `checker::workload_checkers`")]

use crate::history::Operation;
use crate::workload_checkers::{CheckOutcome, CheckerKind, WorkloadChecker};

pub use crate::workload_checkers::{
    CheckOutcome as Answer, CheckerKind as Question, Conclusion, Opening, Sums,
};

/// The former name of [`WorkloadChecker`].
#[deprecated(note = "use `workload_checkers::WorkloadChecker`")]
pub type Asking = WorkloadChecker;

impl CheckerKind {
    /// The former name of [`CheckerKind::needs_complete_history`].
    #[deprecated(note = "use `needs_complete_history`")]
    pub fn turns_on_the_end(self) -> bool {
        self.needs_complete_history()
    }
}

impl WorkloadChecker {
    /// The `answer` of [`WorkloadChecker::conclude`].
    #[deprecated(note = "use `conclude`")]
    pub fn finish_with(self, has_settled: &dyn Fn(&Operation) -> bool) -> CheckOutcome {
        self.conclude(has_settled).answer
    }
}
