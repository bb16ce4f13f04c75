//! A family's safety property, and the mapping of its result to an [`Outcome`].

use super::event::{Event, Malformed};
use super::traces::Traces;
use crate::invariants::{Focus, Outcome};

/// A safety property over traces.
#[derive(Debug)]
#[non_exhaustive]
pub struct Property {
    /// The name of its check, in kebab case.
    pub name: &'static str,
    /// Its definition, as a clause: `no two correct nodes decide …`.
    pub statement: &'static str,
    /// The headline of a violation, in full sentences: what happened, and why it matters.
    pub violated: &'static str,
    /// The events that the check requires. Rare events, which a run may lack, are not listed.
    pub needs: &'static [&'static str],
    pub(super) find: for<'a> fn(&'a Traces) -> Result<Option<Violation<'a>>, Malformed>,
}

/// The first violation of a [`Property`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Violation<'a> {
    /// A description, as a clause with nodes, slots and values.
    pub why: String,
    /// The events that prove it. The report also shows other events with the first event's `slot`,
    /// or with its `term` if it has no slot (see [`Traces::story`]).
    pub events: Vec<&'a Event>,
}

impl<'a> Violation<'a> {
    pub(super) fn new(why: String, events: impl IntoIterator<Item = &'a Event>) -> Violation<'a> {
        Violation { why, events: events.into_iter().collect() }
    }
}

impl Property {
    /// Judges the traces. A violation is reported even if the traces have gaps.
    pub fn judge(&self, traces: &Traces) -> Outcome {
        let supply = &traces.setting().supply;
        if let Some(event) = self.needs.iter().find(|event| !supply.has(event)) {
            return Outcome::Skipped { why: format!("the traces do not supply `{event}`") };
        }

        let mut gaps = traces.gaps().to_vec();
        let missing = self.needs.iter().find(|event| !traces.has(event));
        // If no node traces a required event, such as a vote, an apparent violation may be due to
        // missing instrumentation, and is reported as unknown.
        let lacks_votes = self.needs.iter().any(|event| *event != "decide" && !traces.has(event));
        match (self.find)(traces) {
            Ok(Some(Violation { why, .. })) if lacks_votes => {
                gaps.insert(0, format!("no node traces `{}`, but {why}", missing.unwrap_or(&"")));
            }
            Ok(Some(Violation { why, events })) => {
                let focus = events.first().map_or(Focus::default(), |first| Focus {
                    idx: first.number("slot").ok(),
                    term: Some(first.head.term),
                });
                let events = events.into_iter().map(|event| traces.witness(event)).collect();
                return Outcome::Violation { why, events, focus };
            }
            Ok(None) => {}
            Err(Malformed(problem)) => gaps.insert(0, problem),
        }

        match missing {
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
        }
    }
}

/// Whether only Byzantine nodes traced this event. `propose` is exempt, because all proposals may
/// come from a Byzantine leader.
fn is_only_byzantine(traces: &Traces, event: &str) -> bool {
    event != "propose" && traces.of_correct(event).next().is_none()
}
