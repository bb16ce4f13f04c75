//! The description of a known failure, shared by `--known` files, `[[known_bug]]` tables and the
//! lists of `score`.

use cluster::system::KnownBug;
use serde::Serialize;

use crate::finding::Finding;
use crate::signature::{Signature, is_built_in};

/// Recognises the findings of one bug.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct FailurePattern {
    /// The signatures, or bare check names, that identify the bug.
    pub shown_by: Vec<Signature>,
    /// Checks that the bug may also violate. They do not identify it.
    pub may_violate: Vec<String>,
    /// Text that the finding's reason must contain.
    pub contains: String,
}

impl FailurePattern {
    /// Whether a failure in a soak's log shows the bug. Never true if `shown_by` is empty.
    pub fn matches_logged(&self, signature: &Signature, reason: &str) -> bool {
        self.shown_by.iter().any(|it| it.matches(signature)) && self.matches_reason(reason)
    }

    /// Whether a finding shows the bug. If `shown_by` is empty, a finding of any check matches,
    /// unless the violation of another check implies it.
    pub fn matches_finding(&self, finding: &Finding) -> bool {
        let is_shown = match self.shown_by.is_empty() {
            true => !finding.check.is_implied(),
            false => self.shown_by.iter().any(|it| finding.matches(it)),
        };
        is_shown && self.matches_reason(&finding.check.reason)
    }

    pub(crate) fn matches_reason(&self, reason: &str) -> bool {
        reason.contains(&self.contains)
    }

    /// Every check that the pattern names.
    pub fn checks(&self) -> impl Iterator<Item = &str> {
        let shown_by = self.shown_by.iter().map(Signature::check);
        shown_by.chain(self.may_violate.iter().map(String::as_str))
    }
}

impl From<&KnownBug> for FailurePattern {
    fn from(bug: &KnownBug) -> FailurePattern {
        FailurePattern {
            shown_by: vec![bug.signature.as_str().into()],
            may_violate: bug.may_violate.clone(),
            contains: bug.contains.clone(),
        }
    }
}

/// Whether `name` is a built-in check, or one of `own_checks`, the checks of custom workloads.
pub fn is_check(name: &str, own_checks: &[String]) -> bool {
    is_built_in(name) || own_checks.iter().any(|own| own == name)
}
