//! The full result of a check: its violations, and how far it examined the traces.

use std::collections::BTreeSet;

use crate::invariants::input::gaps::Gaps;
use crate::invariants::input::supply::Supply;
use crate::invariants::outcome::finding::{Outcome, Witness};
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::table::Rule;

/// The result of checking one invariant or property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Judgement {
    /// The outcome. It is a violation, one of `violations`, unless that list is empty.
    pub outcome: Outcome,
    /// The first violation of each rule, the earliest first.
    pub violations: Vec<Violation>,
    /// Whether further rules may have been broken.
    pub extent: Extent,
}

/// How far a check examined the traces. The maximum of several extents describes them all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extent {
    /// Every event was judged.
    Whole,
    /// Every event was read, but some could not be judged, which a violation can explain. For
    /// example, the log of a node that has lowered its term may be impossible to replay.
    UpToDivergence,
    /// Events are missing, unreadable or beyond a limit, or no violation explains the doubts.
    Partial,
}

impl Judgement {
    /// Without a violation, the outcome is unknown if there are gaps, and valid if not.
    pub(crate) fn new(mut violations: Vec<Violation>, gaps: Gaps) -> Judgement {
        let mut rules = BTreeSet::new();
        violations.retain(|it| rules.insert(it.anomaly));

        let extent = match gaps.count() {
            0 => Extent::Whole,
            _ if gaps.is_over_limit() => Extent::Partial,
            _ => Extent::UpToDivergence,
        };
        let outcome = match (violations.first(), gaps.describe()) {
            (Some(violation), _) => violation.outcome(),
            (None, Some(gaps)) => Outcome::Unknown { gaps },
            (None, None) => Outcome::Valid,
        };
        Judgement { outcome, violations, extent }
    }

    pub(crate) fn of<'a>(lists: impl IntoIterator<Item = &'a Violations>, mut gaps: Gaps) -> Self {
        let violations = lists.into_iter().flat_map(|list| list.firsts(&mut gaps)).collect();
        Judgement::new(violations, gaps)
    }

    /// The result of a monitor that only adds violations, and never makes an outcome unknown.
    pub(crate) fn of_steps(violations: &Violations, gaps: &Gaps) -> Judgement {
        Judgement::new(violations.firsts(&mut gaps.clone()), Gaps::default())
    }

    pub(crate) fn valid() -> Judgement {
        Judgement::new(Vec::new(), Gaps::default())
    }

    /// Adds the result of a later monitor of the same invariant, without the violations that only
    /// describe a known one's event again.
    pub(crate) fn and(mut self, mut later: Judgement) -> Judgement {
        later.violations.retain(|it| !self.violations.iter().any(|known| repeats(it, known)));
        self.violations.append(&mut later.violations);

        let severity = |outcome: &Outcome| match outcome {
            Outcome::Valid => 0,
            Outcome::Skipped { .. } => 1,
            Outcome::Unknown { .. } => 2,
            Outcome::Violation { .. } => 3,
        };
        let outcome = std::cmp::max_by_key(later.outcome, self.outcome, severity);
        Judgement { outcome, extent: self.extent.max(later.extent), violations: self.violations }
    }

    /// Changes each violation, and the outcome with them.
    pub(crate) fn revise(&mut self, change: impl Fn(&mut Violation)) {
        self.violations.iter_mut().for_each(change);
        if let Some(first) = self.violations.first() {
            self.outcome = first.outcome();
        }
    }

    /// The result for a group that did nothing which the invariant is about.
    pub(crate) fn idle(why: &str, supply: &Supply, mut gaps: Gaps) -> Judgement {
        if supply.may_be_idle && gaps.count() == 0 {
            return Judgement::skipped(why);
        }
        gaps.add(why.to_owned());
        Judgement::new(Vec::new(), gaps)
    }

    pub(crate) fn skipped(why: &str) -> Judgement {
        let outcome = Outcome::Skipped { why: why.to_owned() };
        Judgement { outcome, violations: Vec::new(), extent: Extent::Whole }
    }
}

/// A kept suffix also explains a different prefix of the same entry, which blames one node or
/// another depending on the order in which the traces were read.
fn repeats(violation: &Violation, known: &Violation) -> bool {
    let place = |it: &Witness| (it.node.clone(), it.incarnation, it.seq);
    let is_same_event = known.events.last().map(place) == violation.events.first().map(place);
    let is_kept_suffix =
        matches!(known.anomaly.rule, Some(Rule::KeptSuffix | Rule::KeptOlderSuffix));
    let is_effect = is_kept_suffix && known.focus == violation.focus;
    known.anomaly.name == violation.anomaly.name && (is_same_event || is_effect)
}
