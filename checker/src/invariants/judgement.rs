//! The full result of a check: its violations, and how far it examined the traces.

use std::collections::BTreeSet;

use super::finding::{Outcome, Witness};
use super::gaps::Gaps;
use super::supply::Supply;
use super::violation::{Violation, Violations};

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
    pub(super) fn new(mut violations: Vec<Violation>, gaps: Gaps) -> Judgement {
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

    pub(super) fn of<'a>(lists: impl IntoIterator<Item = &'a Violations>, mut gaps: Gaps) -> Self {
        let violations = lists.into_iter().flat_map(|list| list.firsts(&mut gaps)).collect();
        Judgement::new(violations, gaps)
    }

    /// Puts wrong steps before the violations. Each replaces one that only describes its event again.
    /// A kept suffix also replaces a different prefix of the same entry, which blames one node or
    /// another depending on the order in which the traces were read.
    pub(super) fn add_causes(&mut self, mut steps: Vec<Violation>) {
        let Some(first) = steps.first() else { return };
        self.outcome = first.outcome();

        let place = |it: &Witness| (it.node.clone(), it.incarnation, it.seq);
        let is_repeated = |other: &Violation| {
            steps.iter().any(|step| {
                let is_same_event =
                    step.events.last().map(place) == other.events.first().map(place);
                let is_effect = step.anomaly.is_kept_suffix() && step.focus == other.focus;
                step.anomaly.name == other.anomaly.name && (is_same_event || is_effect)
            })
        };
        self.violations.retain(|it| !is_repeated(it));
        steps.append(&mut self.violations);
        self.violations = steps;
    }

    /// The result for a group that did nothing which the invariant is about.
    pub(super) fn idle(why: &str, supply: &Supply, mut gaps: Gaps) -> Judgement {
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
