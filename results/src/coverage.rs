//! Coverage: the protocol events, assertions and log patterns that runs did and did not exercise.

mod counter;
mod scan;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::RunVerdict;
pub use scan::{Scanned, scan};

/// The name of the count of decided slots. Only protocol families other than Raft have this count.
const DECISIONS: &str = "decisions";
const ELECTIONS: &str = "elections";
const TRUNCATIONS: &str = "truncations";
const SNAPSHOTS_TAKEN: &str = "snapshots_taken";
const SNAPSHOTS_INSTALLED: &str = "snapshots_installed";
const MEMBERSHIP_CHANGES: &str = "membership_changes";

/// The name of each count, its trace event, and the event's `op`.
const KINDS: [(&str, &str, Option<&str>); 5] = [
    (ELECTIONS, "leader", None),
    (TRUNCATIONS, "trunc", None),
    (SNAPSHOTS_TAKEN, "snap", Some("take")),
    (SNAPSHOTS_INSTALLED, "snap", Some("install")),
    (MEMBERSHIP_CHANGES, "cfg", None),
];

/// The field of a verdict's `stats` that holds a [`Report`].
pub const STAT: &str = "exercised";

/// The coverage of one or more runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Coverage {
    /// Events by kind. A kind that was not observable is absent.
    pub counts: BTreeMap<String, u64>,
    /// Whether each `sometimes` assertion ever held.
    pub sometimes: BTreeMap<String, bool>,
    /// Whether each `always` assertion was ever evaluated.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub always: BTreeMap<String, bool>,
    /// Whether each log pattern ever matched.
    pub patterns: BTreeMap<String, bool>,
    /// Whether each command template, and each action with a command, ever succeeded.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub templates: BTreeMap<String, bool>,
}

/// A [`Coverage`] with lists of everything that was not exercised.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The data.
    #[serde(flatten)]
    pub coverage: Coverage,
    /// Observable kinds without an event.
    pub never: Vec<String>,
    /// Kinds that no trace or observer could show.
    pub not_observable: Vec<String>,
    /// `sometimes` assertions that never held.
    pub sometimes_never: Vec<String>,
    /// `always` assertions that were never evaluated.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub always_never: Vec<String>,
    /// Log patterns that never matched.
    pub patterns_never: Vec<String>,
    /// Templates and actions that never succeeded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub templates_never: Vec<String>,
}

impl Coverage {
    /// The coverage in a run's verdict; `None` for a history or an older verdict.
    pub fn of(verdict: &RunVerdict) -> Option<Coverage> {
        Coverage::deserialize(verdict.stats.get(STAT)?).ok()
    }

    /// Adds the coverage of other runs. The order does not matter.
    pub fn add(&mut self, other: Coverage) {
        self.add_counts(&other.counts);
        for (own, other) in [
            (&mut self.sometimes, other.sometimes),
            (&mut self.always, other.always),
            (&mut self.patterns, other.patterns),
            (&mut self.templates, other.templates),
        ] {
            for (name, happened) in other {
                *own.entry(name).or_default() |= happened;
            }
        }
    }

    /// Adds the counts of other runs.
    pub fn add_counts(&mut self, counts: &BTreeMap<String, u64>) {
        for (kind, count) in counts {
            let sum = self.counts.entry(kind.clone()).or_default();
            *sum = sum.saturating_add(*count);
        }
    }

    /// The assertions and patterns that are new relative to `known`: absent from it, or exercised
    /// here but not there. Each is returned as a separate `Coverage`.
    pub fn news(self, known: &Coverage) -> Vec<Coverage> {
        let sometimes =
            self.sometimes.into_iter().filter(|(name, it)| known.sometimes.get(name) < Some(it));
        let always = self.always.into_iter().filter(|(name, it)| known.always.get(name) < Some(it));
        let patterns =
            self.patterns.into_iter().filter(|(name, it)| known.patterns.get(name) < Some(it));
        let templates =
            self.templates.into_iter().filter(|(name, it)| known.templates.get(name) < Some(it));

        sometimes
            .map(|it| Coverage { sometimes: [it].into(), ..Coverage::default() })
            .chain(always.map(|it| Coverage { always: [it].into(), ..Coverage::default() }))
            .chain(patterns.map(|it| Coverage { patterns: [it].into(), ..Coverage::default() }))
            .chain(templates.map(|it| Coverage { templates: [it].into(), ..Coverage::default() }))
            .collect()
    }

    /// The kinds to report: Raft's, or those of another family.
    fn kinds(&self) -> Vec<&str> {
        match self.counts.contains_key(DECISIONS) {
            true => self.counts.keys().map(String::as_str).collect(),
            false => KINDS.iter().map(|kind| kind.0).collect(),
        }
    }

    /// Lists everything that was not exercised.
    pub fn report(&self) -> Report {
        let kinds = |count: Option<&u64>| {
            let names = self.kinds().into_iter().map(str::to_owned);
            names.filter(|name| self.counts.get(name) == count).collect()
        };
        let missed = |all: &BTreeMap<String, bool>| {
            all.iter().filter(|(_, happened)| !**happened).map(|(name, _)| name.clone()).collect()
        };
        let mut never: Vec<String> = kinds(Some(&0));
        // A leader may build a snapshot just to send it, without a `take` event. If a snapshot was
        // installed, do not report that snapshots were never taken.
        if self.counts.get(SNAPSHOTS_INSTALLED) > Some(&0) {
            never.retain(|kind| kind != SNAPSHOTS_TAKEN);
        }
        Report {
            coverage: self.clone(),
            never,
            not_observable: kinds(None),
            sometimes_never: missed(&self.sometimes),
            always_never: missed(&self.always),
            patterns_never: missed(&self.patterns),
            templates_never: missed(&self.templates),
        }
    }
}

impl Report {
    /// The counts, then the kinds that never happened or were not observable.
    pub fn headline(&self) -> String {
        let count = |name: &str| {
            let count = self.coverage.counts.get(name).filter(|count| **count > 0)?;
            Some(format!("{name} {count}"))
        };
        let counts: Vec<String> = self.coverage.kinds().into_iter().filter_map(count).collect();
        let parts =
            [("", &counts), ("never: ", &self.never), ("not observable: ", &self.not_observable)];
        let parts = parts.iter().filter(|(_, items)| !items.is_empty());
        let parts = parts.map(|(label, items)| format!("{label}{}", items.join(", ")));
        parts.collect::<Vec<_>>().join("; ").replace('_', " ")
    }

    /// A line for each assertion, pattern and template that never occurred, unescaped.
    pub fn omissions(&self) -> impl Iterator<Item = String> {
        let sometimes =
            self.sometimes_never.iter().map(|it| format!("never happened: sometimes \"{it}\""));
        let always = self.always_never.iter().map(|it| format!("never reached: always \"{it}\""));
        sometimes
            .chain(always)
            .chain(self.patterns_never.iter().map(|it| format!("never matched: {it}")))
            .chain(self.templates_never.iter().map(|it| format!("never succeeded: {it}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_installed_snapshot_was_taken() {
        let never = |installed| {
            let counts = [(SNAPSHOTS_TAKEN, 0), (SNAPSHOTS_INSTALLED, installed), (TRUNCATIONS, 0)];
            let counts = counts.map(|(kind, count)| (kind.to_owned(), count)).into();
            Coverage { counts, ..Coverage::default() }.report().never
        };
        assert_eq!(never(0), [TRUNCATIONS, SNAPSHOTS_TAKEN, SNAPSHOTS_INSTALLED]);
        assert_eq!(never(1), [TRUNCATIONS]);
    }
}
