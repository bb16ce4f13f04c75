//! Several models may fit the same operations: `add` and `read` belong to a linearizable counter as
//! well as to a CRDT. If no model was named and they disagree, the verdict is `unknown`.

use checker::model::ModelKind;
use checker::workload_checkers::CheckerKind;
use results::{Check, CheckVerdict};

use super::model::Model;
use crate::{CheckerChoice, HistoryJudged};

/// The weaker models with the same operations, strongest first.
pub fn weaker(model: CheckerChoice) -> &'static [CheckerChoice] {
    match model {
        CheckerChoice::Object(Model::Standard(ModelKind::Counter)) => {
            &[CheckerChoice::Workload(CheckerKind::PnCounter)]
        }
        CheckerChoice::Object(Model::Standard(ModelKind::Set)) => &[
            CheckerChoice::Workload(CheckerKind::GSet),
            CheckerChoice::Workload(CheckerKind::SetFull),
        ],
        CheckerChoice::Object(Model::Standard(ModelKind::Queue)) => &[
            CheckerChoice::Object(Model::UnorderedQueue),
            CheckerChoice::Workload(CheckerKind::TotalQueue),
        ],
        CheckerChoice::Workload(CheckerKind::Bank) => {
            &[CheckerChoice::Workload(CheckerKind::Ledger)]
        }
        _ => &[],
    }
}

/// Downgrades a violation to `unknown`, because it was found with the command-line flags `strict`
/// but not with the flags `lenient`.
pub fn disagree(mut judged: HistoryJudged, strict: &str, lenient: &str) -> HistoryJudged {
    let found = &judged.checks[0];
    let reason = format!(
        "several models fit and disagree; name the one that the system promises. No violation was found \
         for {lenient}, but for {strict}: {}",
        found.reason
    );
    judged.checks = vec![Check::new(&found.name, CheckVerdict::Unknown, reason).into()];
    judged
}
