//! What a violation's signature says after the name of its check.

use crate::invariants::table::Rule;

/// The rule of an invariant, or of another family's property, that a violation breaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Anomaly {
    /// Its name, in kebab case. Empty if the check does not name its anomalies.
    pub name: &'static str,
    /// Distinguishes the rules that share the name.
    pub refinement: Option<&'static str>,
    /// The rule, if it is one of Raft's.
    pub rule: Option<Rule>,
}

impl Anomaly {
    /// The only rule of its check.
    pub(crate) const SOLE: Anomaly = Anomaly::named("");

    pub(crate) const fn named(name: &'static str) -> Anomaly {
        Anomaly { name, refinement: None, rule: None }
    }

    pub(crate) const fn refined(name: &'static str, refinement: &'static str) -> Anomaly {
        Anomaly { name, refinement: Some(refinement), rule: None }
    }
}

impl From<Rule> for Anomaly {
    fn from(rule: Rule) -> Anomaly {
        Anomaly { name: rule.name(), refinement: rule.refinement(), rule: Some(rule) }
    }
}
