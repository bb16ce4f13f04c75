//! Whether clients were served while faults were injected.
//!
//! Operations before the first fault and after the last heal test a healthy cluster. A run in which
//! only those succeed says nothing about the system under faults.

use std::collections::BTreeSet;
use std::time::Duration;

use results::script::SCRIPT_IDS;
use results::{FaultEvent, FaultOp, Resolved, Span};

use crate::judge::history::tally::FaultTimes;

/// Drawn faults that span less may have caused a single outage, which a correct system can have.
const SPAN_MIN: Duration = Duration::from_secs(10);

/// The id of each scripted fault, in the order of the scenario.
pub fn scripted_ids(scenario: &Resolved) -> impl Iterator<Item = u64> {
    (SCRIPT_IDS..).zip(&scenario.fault).map(|(default, script)| script.id.unwrap_or(default).into())
}

/// When the faults of a run acted; `None` if none took effect. The span is that of the drawn faults,
/// or of the scripted ones if no drawn fault took effect.
pub fn times(scenario: &Resolved, faults: &[FaultEvent]) -> Option<FaultTimes> {
    let first_effect_ns = results::vacuity::first_effect_ns(faults)?;
    let (from_ns, to_ns) = drawn_span(scenario, faults).or_else(|| span(faults.iter()))?;
    Some(FaultTimes { first_effect_ns, from_ns, to_ns })
}

/// Why the run is vacuous, given the number of operations that succeeded within [`times`].
pub fn starved(scenario: &Resolved, faults: &[FaultEvent], ok: u64) -> Option<String> {
    let (from_ns, to_ns) = drawn_span(scenario, faults)?;
    let length = Duration::from_millis(to_ns.saturating_sub(from_ns) / 1_000_000);
    (ok == 0 && length >= SPAN_MIN).then(|| {
        format!(
            "no operation succeeded in the {} between the first effective fault and the last heal",
            Span(length)
        )
    })
}

fn drawn_span(scenario: &Resolved, faults: &[FaultEvent]) -> Option<(u64, u64)> {
    let scripted: BTreeSet<u64> = scripted_ids(scenario).collect();
    span(faults.iter().filter(|event| !scripted.contains(&event.id)))
}

/// From the first effect to the last heal. In a run that was cut short, the last fault has no heal.
fn span<'a>(events: impl Iterator<Item = &'a FaultEvent> + Clone) -> Option<(u64, u64)> {
    let from_ns = results::vacuity::first_effect_ns(events.clone())?;
    let changes = events.filter(|event| matches!(event.op, FaultOp::Inject | FaultOp::Heal));
    Some((from_ns, changes.map(|event| event.time).fold(from_ns, u64::max)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn fault(id: u64, from_s: u64, to_s: u64, is_effective: bool) -> [FaultEvent; 3] {
        let event = |time_s, op| FaultEvent::new(id, time_s * SECOND, op, "kill-one");
        let evidence = json!({ "effective": is_effective });
        let effect = FaultEvent { evidence, ..event(from_s, FaultOp::Evidence) };
        [event(from_s, FaultOp::Inject), effect, event(to_s, FaultOp::Heal)]
    }

    #[test]
    fn only_drawn_faults_that_span_ten_seconds_demand_a_success() {
        let script = serde_json::from_value(json!({ "kind": "kill-one" })).unwrap();
        let scenario = Resolved { fault: vec![script], ..Resolved::default() };
        let scripted = u64::from(SCRIPT_IDS);
        for (faults, span_s, is_demanded) in [
            (vec![fault(0, 1, 3, true), fault(1, 9, 11, true)], Some((1, 11)), true),
            (vec![fault(0, 1, 3, false), fault(1, 9, 11, true)], Some((9, 11)), false),
            (vec![fault(0, 1, 30, false)], None, false),
            (vec![fault(scripted, 1, 30, true)], Some((1, 30)), false),
            (vec![fault(scripted, 1, 30, true), fault(0, 5, 20, true)], Some((5, 20)), true),
        ] {
            let faults = faults.concat();
            let found =
                times(&scenario, &faults).map(|it| (it.from_ns / SECOND, it.to_ns / SECOND));
            assert_eq!(found, span_s);
            assert_eq!(starved(&scenario, &faults, 0).is_some(), is_demanded, "{span_s:?}");
            assert_eq!(starved(&scenario, &faults, 1), None);
        }
    }
}
