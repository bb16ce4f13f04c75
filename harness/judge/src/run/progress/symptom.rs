//! A symptom is one observed lack of progress. This file has the one rule that says whether another
//! failure explains it.
//!
//! An explained symptom is listed as a consequence, and is accepted together with its cause. The rule
//! is narrow, because whatever it explains by mistake is hidden behind a known bug: a crash explains
//! only what happened while its node, or a quorum, was down.

use std::ops::RangeInclusive;

use cluster::manifest::{LivenessFailure, Manifest};
use protocol::NodeId;
use results::RunDir;
use results::evidence::Evidence;
use results::marks::RunTimes;

use crate::finding::{Checked, Examined, Finding};

/// The field of a finding's evidence that names its cause, or is null.
const EXPLAINED_BY: &str = "explained_by";

/// The nodes that a symptom concerns.
#[derive(Clone, PartialEq, Eq)]
pub enum Scope {
    /// No node served after the last heal.
    Cluster,
    /// These nodes did not serve while faults kept the others away.
    Majority(Vec<NodeId>),
    Node(NodeId),
    /// The failed work may have used any node.
    Unknown,
}

pub struct Symptom {
    pub found: Finding,
    pub scope: Scope,
    /// When it was observed, in nanoseconds of the run.
    pub period: RangeInclusive<u64>,
    /// If not, the system's design, the host or the test may be the cause.
    pub is_proven: bool,
    /// Whether a healthy node may show it while the cluster is down.
    pub needs_quorum: bool,
    /// The nodes whose hang is this outage.
    pub culprits: Vec<NodeId>,
    /// What the check could not examine because of it.
    pub examined: Examined,
    pub explained_by: Option<String>,
}

impl Symptom {
    /// A proven symptom that lasts from the last heal to the end of the run.
    pub fn new(manifest: &Manifest, scope: Scope, found: Finding) -> Symptom {
        Symptom {
            found,
            scope,
            period: manifest.times.healed_at.unwrap_or(0)..=u64::MAX,
            is_proven: true,
            needs_quorum: true,
            culprits: Vec::new(),
            examined: Examined::Whole,
            explained_by: None,
        }
    }

    /// The same, but undecided.
    pub fn unproven(manifest: &Manifest, scope: Scope, check: &str, reason: String) -> Symptom {
        let found = Finding::of_anomaly(check, reason, Evidence::default());
        Symptom { is_proven: false, ..Symptom::new(manifest, scope, found) }
    }

    #[must_use]
    pub fn with_advice(mut self, to_do: &str) -> Symptom {
        self.found.evidence.to_do = Some(to_do.to_owned());
        self
    }

    pub fn node(&self) -> Option<&NodeId> {
        if let Scope::Node(node) = &self.scope { Some(node) } else { None }
    }

    /// Whether the cluster served, except for some kind of operation.
    pub fn is_refusal(&self) -> bool {
        self.found.evidence.anomaly
            == LivenessFailure::anomaly(&[LivenessFailure::RefusedOperation])
    }

    pub fn finding(&self) -> Finding {
        let mut found = self.found.clone();
        found.evidence.implied = self.explained_by.is_some();
        found.check.evidence[EXPLAINED_BY] = self.explained_by.clone().into();
        found
    }
}

/// When nodes were down because they had crashed. An excused exit is no finding, and explains none.
pub struct Crashes<'a> {
    manifest: &'a Manifest,
    /// Each node with the times of its exit and of its next start.
    downtimes: Vec<(&'a NodeId, u64, u64)>,
}

impl<'a> Crashes<'a> {
    pub fn of(run: &RunDir, manifest: &'a Manifest) -> Crashes<'a> {
        let mut downtimes = Vec::new();
        let times = std::cell::LazyCell::new(|| RunTimes::read(run));
        for exit in manifest.exits.iter().filter(|it| it.excuse.is_none()) {
            let mut starts = times.lifetimes(&exit.node).map(|(_, start, _)| start);
            let restart = starts.find(|start| *start >= exit.time);
            downtimes.push((&exit.node, exit.time, restart.unwrap_or(u64::MAX)));
        }
        Crashes { manifest, downtimes }
    }

    /// The crashed nodes that were down at some time in a period.
    pub fn during(&self, period: &RangeInclusive<u64>) -> Vec<&'a NodeId> {
        let downtimes = self.downtimes.iter();
        let overlapping =
            downtimes.filter(|(_, exit, restart)| exit <= period.end() && restart > period.start());
        overlapping.map(|(node, ..)| *node).collect()
    }

    /// Whether crashes left no quorum. If its size is unknown, any crash counts.
    pub fn took_quorum(&self, period: &RangeInclusive<u64>) -> bool {
        let mut down = self.during(period);
        let has_crash = !down.is_empty();
        down.extend(self.manifest.internal.service.down.iter());
        has_crash && self.manifest.internal.quorum.as_ref().is_none_or(|it| it.is_lost(&down))
    }
}

/// Finds the cause of each symptom, if it has one. Causes must precede their consequences.
pub fn explain(symptoms: &mut [&mut Symptom], crashes: &Crashes<'_>, earlier: &[Checked]) {
    for at in 0..symptoms.len() {
        let (before, rest) = symptoms.split_at_mut(at);
        rest[0].explained_by = cause(rest[0], before, crashes, earlier);
    }
}

/// What explains the symptom: a crash, one of the symptoms `before` it, or an `earlier` check.
fn cause(
    symptom: &Symptom,
    before: &[&mut Symptom],
    crashes: &Crashes<'_>,
    earlier: &[Checked],
) -> Option<String> {
    // A crash explains a symptom only while its own node is down, or a quorum.
    let crashed = crashes.during(&symptom.period);
    let own = match &symptom.scope {
        Scope::Majority(nodes) => nodes.as_slice(),
        Scope::Node(node) => std::slice::from_ref(node),
        Scope::Cluster | Scope::Unknown => &[],
    };
    if let Some(node) = own.iter().find(|it| crashed.contains(it)) {
        return Some(format!("{node} had crashed"));
    }
    if symptom.needs_quorum && crashes.took_quorum(&symptom.period) {
        return Some("crashes had left no quorum".to_owned());
    }

    // Only a finding can explain a symptom, so that the run still fails.
    for other in before.iter().filter(|it| it.is_proven && it.explained_by.is_none()) {
        let explains = match (&other.scope, &symptom.scope) {
            (Scope::Cluster, Scope::Cluster | Scope::Unknown) => true,
            (Scope::Cluster, Scope::Node(node)) => {
                let overlaps = symptom.period.start() <= other.period.end();
                let is_victim = symptom.needs_quorum && overlaps && !other.is_refusal();
                is_victim || other.culprits.contains(node)
            }
            // The copies of different keys are unavailable for different reasons.
            (Scope::Node(one), Scope::Node(node)) => one == node && other.found.keys.is_empty(),
            // A test command may need every node.
            (Scope::Node(_), Scope::Unknown) => crashes.manifest.internal.commands.is_some(),
            _ => false,
        };
        if explains {
            return Some(format!("of `{}`", other.found.signature));
        }
    }

    // An object that no client can use has no readable copy either.
    for outage in earlier.iter().flat_map(Checked::findings) {
        let is_of_key = |key: &String| symptom.found.keys.iter().any(|own| own.contains(key));
        let is_outage = outage.signature.anomaly().starts_with("unavailable-");
        if is_outage && outage.keys.iter().any(is_of_key) {
            return Some(format!("of `{}`", outage.signature));
        }
    }
    None
}
