//! Tells whether a replay still has the history and the failure of the recorded run.
//!
//! After a rebuild, the digest of a deterministic run may differ although the clients saw the same.
//! `replay` uses this weaker comparison to tell the user what has changed.

use judge::causes::findings;
use results::{RunDir, RunVerdict};
use serde::Serialize;

use crate::change::history::{Difference, History};
use crate::executor::launcher::recurrences;

#[derive(Serialize)]
pub struct Survival {
    /// Whether each operation has the same request and outcome.
    pub same_operations: bool,
    /// Whether each also completed at the same time.
    pub same_times: bool,
    /// `None` if the recorded run had no violation.
    pub same_failure: Option<bool>,
    /// Its base is the recorded run.
    pub first_difference: Option<Difference>,
}

impl Survival {
    pub fn of(recorded: &RunDir, replayed: &RunDir, verdict: &RunVerdict) -> Survival {
        let [then, now] = [recorded, replayed].map(History::read);
        let same_operations = now.is_same_as(&then);

        let failure = judge::stored_verdict(recorded).ok();
        let failure = failure.and_then(|it| recurrences(&it).into_iter().next());
        Survival {
            same_operations,
            same_times: same_operations && now.has_times_of(&then),
            same_failure: failure
                .map(|first| findings(verdict).iter().any(|it| it.matches(&first))),
            first_difference: now.first_difference(&then),
        }
    }

    pub fn is_complete(&self) -> bool {
        self.same_times && self.same_failure != Some(false)
    }

    pub fn sentence(&self) -> String {
        let history = match &self.first_difference {
            Some(first) => format!("first differs at operation {}", first.operation),
            None if self.same_times => "is the same".to_owned(),
            None if self.same_operations => "is the same, apart from its times".to_owned(),
            None => "differs in what the test commands recorded".to_owned(),
        };
        let failure = match self.same_failure {
            Some(true) => ", and the failure recurs",
            Some(false) => ", and the failure does not recur, which does not show that it is fixed",
            None => "",
        };
        format!("the history {history}{failure}")
    }
}
