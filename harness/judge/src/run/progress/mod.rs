//! Judges every lack of progress: an outage, a hung node, or a replica that lags or cannot be read.
//!
//! One bug often shows in several checks, and several bugs may show in one. If a crash simply excused
//! every later outage, a user who accepts that crash as known would never see a second bug. So
//! [`liveness`], [`availability`] and [`replicas`] only list their symptoms. [`stacks`] names each
//! by where its node is stuck, and [`symptom::explain`] says which are mere consequences. The others
//! are separate findings, so accepting one accepts no other.

pub mod availability;
pub mod liveness;
pub mod replicas;
mod shortfall;
pub mod stacks;
pub mod storm;
mod symptom;
pub mod wait;

use cluster::manifest::Manifest;
use results::{Check, CheckVerdict, RunDir};

use crate::finding::{Checked, Examined, Findings};
use symptom::{Crashes, Scope, Symptom};

/// The most errors or undecided symptoms that a reason quotes.
const QUOTED_MAX: usize = 3;

/// What one check saw.
pub struct Report {
    /// Its result if it has no symptom.
    pub otherwise: Checked,
    pub symptoms: Vec<Symptom>,
}

impl From<Check> for Report {
    fn from(check: Check) -> Report {
        Report { otherwise: check.into(), symptoms: Vec::new() }
    }
}

/// The result of each report's check. `earlier` has the checks of the history.
pub fn judge(
    run: &RunDir,
    manifest: &Manifest,
    mut reports: Vec<Report>,
    earlier: &[Checked],
) -> Vec<Checked> {
    let crashes = Crashes::of(run, manifest);
    let mut symptoms = Vec::from_iter(reports.iter_mut().flat_map(|it| &mut it.symptoms));
    // Causes come before their consequences.
    symptoms.sort_by_key(|it| match it.scope {
        Scope::Cluster | Scope::Majority(_) => 0,
        Scope::Node(_) => 1,
        Scope::Unknown => 2,
    });

    stacks::refine(manifest, &crashes, &mut symptoms);
    symptom::explain(&mut symptoms, &crashes, earlier);
    reports.into_iter().map(conclude).collect()
}

/// The result of one check, once its symptoms have been explained.
fn conclude(Report { otherwise, symptoms }: Report) -> Checked {
    let (mut proven, mut undecided, mut explained) = (Vec::new(), Vec::new(), Vec::new());
    for symptom in symptoms {
        if symptom.explained_by.is_some() {
            explained.push(symptom);
        } else if symptom.is_proven {
            proven.push(symptom);
        } else {
            undecided.push(symptom);
        }
    }

    let mut found = match &otherwise {
        Checked::Violated(found) => found.clone(),
        Checked::Unviolated(_) => Findings { all: Vec::new(), examined: Examined::Whole },
    };
    if found.all.is_empty() && proven.is_empty() && !undecided.is_empty() {
        return unknown(&undecided).into();
    }

    // Consequences are listed too, marked with their cause.
    let consequences = explained.iter().filter(|symptom| symptom.is_proven);
    found.all.extend(proven.iter().chain(consequences).map(Symptom::finding));

    // A known failure may mask others, so record what was not examined.
    for symptom in proven.iter().chain(&explained) {
        found.examined = found.examined.and(symptom.examined.clone());
    }
    if let Some(first) = undecided.first() {
        let rest = format!("an undecided symptom ({})", first.found.check.reason);
        found.examined = Examined::Partial { rest };
    }
    if let Some(violated) = found.violated() {
        return violated;
    }

    // Only unproven consequences are left. They show neither a violation nor progress.
    if let Some(Symptom { found, explained_by: Some(why), .. }) = explained.first() {
        let reason = format!("nothing can be demanded, because {why}");
        return Check::new(&found.check.name, CheckVerdict::Skipped, reason).into();
    }
    otherwise
}

/// An outage usually brings the other symptoms with it, so it is quoted alone.
fn unknown(undecided: &[Symptom]) -> Check {
    let count = match undecided[0].scope {
        Scope::Cluster | Scope::Majority(_) => 1,
        _ => QUOTED_MAX,
    };
    let mut reasons = Vec::from_iter(undecided.iter().map(|it| it.found.check.reason.as_str()));
    reasons.dedup();
    reasons.truncate(count);

    let mut check = undecided[0].found.clone().unrecorded();
    (check.verdict, check.reason) = (CheckVerdict::Unknown, reasons.join("; "));
    check
}
