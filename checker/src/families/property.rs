//! A family's safety property, and the mapping of its result to a [`Judgement`].

use super::event::Malformed;
use super::found::{Found, Violation};
use super::traces::Traces;
use crate::invariants::{self, Extent, Focus, Judgement, Outcome};

/// A safety property over traces.
#[derive(Debug)]
pub struct Property {
    /// The name of its check, in kebab case.
    pub name: &'static str,
    /// Its definition, as a clause: `no two correct nodes decide …`.
    pub statement: &'static str,
    /// The headline of a violation, in full sentences: what happened, and why it matters.
    pub violated: &'static str,
    /// The events that the check requires. Rare events, which a run may lack, are not listed.
    pub needs: &'static [&'static str],
    pub(super) find: for<'a> fn(&'a Traces, &mut Found<'a>) -> Result<(), Malformed>,
}

impl Property {
    /// The outcome of [`Property::examine`].
    pub fn judge(&self, traces: &Traces) -> Outcome {
        self.examine(traces).outcome
    }

    /// Judges the traces. Violations are reported even if the traces have gaps.
    pub fn examine(&self, traces: &Traces) -> Judgement {
        let supply = &traces.setting().supply;
        if let Some(event) = self.needs.iter().find(|event| !supply.has(event)) {
            return Judgement::skipped(&format!("the traces do not supply `{event}`"));
        }

        let mut gaps = traces.gaps().to_vec();
        let missing = self.needs.iter().find(|event| !traces.has(event));
        // If no node traces a required event, such as a vote, an apparent violation may be due to
        // missing instrumentation, and is reported as unknown.
        let lacks_votes = self.needs.iter().any(|event| *event != "decide" && !traces.has(event));
        let mut found = Found::default();
        let malformed = (self.find)(traces, &mut found).err();
        let mut violations = Vec::from_iter(found.0.into_iter().map(|it| cite(it, traces)));

        // A violation can explain an event that makes no sense, but not a missing one.
        let extent = match &malformed {
            _ if !gaps.is_empty() || lacks_votes => Extent::Partial,
            Some(_) if violations.is_empty() => Extent::Partial,
            Some(_) => Extent::UpToDivergence,
            None => Extent::Whole,
        };

        match (violations.first(), malformed) {
            (Some(first), _) if lacks_votes => {
                let (event, why) = (missing.unwrap_or(&""), &first.why);
                gaps.insert(0, format!("no node traces `{event}`, but {why}"));
                violations.clear();
            }
            (Some(first), _) => return Judgement { outcome: first.outcome(), violations, extent },
            (None, Some(Malformed(problem))) => gaps.insert(0, problem),
            (None, None) => {}
        }

        let outcome = match missing {
            _ if !gaps.is_empty() => Outcome::Unknown { gaps },
            None => match self.needs.iter().find(|event| is_only_byzantine(traces, event)) {
                None => Outcome::Valid,
                Some(event) => {
                    Outcome::Unknown { gaps: vec![format!("no correct node traced `{event}`")] }
                }
            },
            // The observer claims to supply this event but reported none, so it may be broken.
            Some(event) if supply.events.is_some() => {
                Outcome::Unknown { gaps: vec![format!("no `{event}` was observed")] }
            }
            Some(event) => match traces.foreign_event() {
                None if *event != "decide" => {
                    Outcome::Skipped { why: format!("no node traces `{event}`") }
                }
                foreign => {
                    let hint = foreign.map(|name| format!("; {name:?} is no event of the family"));
                    let gap = format!("no node traces `{event}`{}", hint.unwrap_or_default());
                    Outcome::Unknown { gaps: vec![gap] }
                }
            },
        };
        Judgement { outcome, violations, extent }
    }
}

fn cite(
    Violation { why, events, anomaly }: Violation<'_>,
    traces: &Traces,
) -> invariants::Violation {
    let focus = events.first().map_or(Focus::default(), |first| Focus {
        idx: first.number("slot").ok(),
        term: Some(first.head.term),
    });
    let events = events.into_iter().map(|event| traces.witness(event)).collect();
    invariants::Violation::new(why, events, focus).of(anomaly)
}

/// Whether only Byzantine nodes traced this event. `propose` is exempt, because all proposals may
/// come from a Byzantine leader.
fn is_only_byzantine(traces: &Traces, event: &str) -> bool {
    event != "propose" && traces.of_correct(event).next().is_none()
}
