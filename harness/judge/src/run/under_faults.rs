//! Whether clients were served while faults were injected.
//!
//! Operations before the first fault and after the last heal test a healthy cluster. A run in which
//! only those succeed says nothing about the system under faults.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::manifest::Manifest;
use cluster::time::nanos;
use results::script::SCRIPT_IDS;
use results::{FaultEvent, FaultOp, Settings, Span};

use crate::history::tally::FaultTimes;

/// A success is required only if faults span at least this long. Drawn faults may keep even a
/// correct system unavailable for a shorter span.
const SPAN_MIN: Duration = Duration::from_secs(10);
/// A success is also required in a shorter span, if the run has at least this many effective
/// faults.
const FAULTS_MIN: usize = 10;

/// The id of each scripted fault, in the order of the scenario.
pub fn scripted_ids(scenario: &Settings) -> impl Iterator<Item = u64> {
    (SCRIPT_IDS..).zip(&scenario.fault).map(|(default, script)| script.id.unwrap_or(default).into())
}

/// The period under faults; `None` if no fault took effect. It spans the drawn faults, or the
/// scripted faults if no drawn fault took effect.
pub fn times(manifest: &Manifest, faults: &[FaultEvent]) -> Option<FaultTimes> {
    let first_effect_ns = first_injection_ns(faults.iter())?;
    let (from_ns, to_ns) =
        drawn_span(manifest, faults).or_else(|| span(manifest, faults.iter()))?;
    Some(FaultTimes { first_effect_ns, from_ns, to_ns })
}

/// Why the run is vacuous, given the number of operations that succeeded within [`times`].
pub fn starved(manifest: &Manifest, faults: &[FaultEvent], ok: u64) -> Option<String> {
    let (from_ns, to_ns) = drawn_span(manifest, faults)?;
    let length = Duration::from_millis(to_ns.saturating_sub(from_ns) / 1_000_000);
    let effective =
        BTreeSet::from_iter(faults.iter().filter(|it| it.shows_effect()).map(|it| it.id));
    let has_many = effective.len() >= FAULTS_MIN;
    // The workload `api` pauses in order to compare a state across a restart.
    let has_compared = manifest.internal.states.as_ref().is_some_and(|it| it.across_recoveries > 0);

    (ok == 0 && !has_compared && (length >= SPAN_MIN || has_many)).then(|| {
        format!(
            "no operation succeeded in the {} between the first effective fault and the last heal",
            Span(length)
        )
    })
}

fn drawn_span(manifest: &Manifest, faults: &[FaultEvent]) -> Option<(u64, u64)> {
    let scripted: BTreeSet<u64> = scripted_ids(&manifest.scenario).collect();
    span(manifest, faults.iter().filter(|event| !scripted.contains(&event.id)))
}

/// When the workload's time limit ends.
pub fn time_limit_ns(manifest: &Manifest) -> u64 {
    let length_ns = nanos(manifest.scenario.time_limit.0);
    manifest.times.ready.map_or(u64::MAX, |ready| ready.saturating_add(length_ns))
}

/// The injection time of the first fault that had an effect. The time of the effect is not used,
/// because a network fault records its effect only when it ends.
pub fn first_injection_ns<'a>(events: impl Iterator<Item = &'a FaultEvent> + Clone) -> Option<u64> {
    let effective =
        BTreeSet::from_iter(events.clone().filter(|it| it.shows_effect()).map(|it| it.id));
    events.filter(|it| effective.contains(&it.id)).map(|it| it.time).min()
}

/// From the first effect to the last heal, or to the last injection in a run that was cut short.
/// The span ends at the time limit at the latest: a fault that is healed later was only extended to
/// wait for its effect, and the cluster was otherwise healed.
fn span<'a>(
    manifest: &Manifest,
    events: impl Iterator<Item = &'a FaultEvent> + Clone,
) -> Option<(u64, u64)> {
    let (from_ns, limit_ns) = (first_injection_ns(events.clone())?, time_limit_ns(manifest));
    let changes = events.filter(|event| matches!(event.op, FaultOp::Inject | FaultOp::Heal));
    Some((from_ns, changes.map(|event| event.time.min(limit_ns)).fold(from_ns, u64::max)))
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
        let scenario = Settings { fault: vec![script], ..Settings::default() };
        let mut manifest = Manifest::new(results::RunManifest {
            scenario,
            ..(*cluster::testing::manifest()).clone()
        });
        manifest.times.ready = Some(SECOND);
        let scripted = u64::from(SCRIPT_IDS);
        for (faults, span_s, is_demanded) in [
            (vec![fault(0, 1, 3, true), fault(1, 9, 11, true)], Some((1, 11)), true),
            (vec![fault(0, 1, 3, false), fault(1, 9, 11, true)], Some((9, 11)), false),
            (vec![fault(0, 55, 90, true)], Some((55, 61)), false),
            (vec![fault(0, 1, 30, false)], None, false),
            (vec![fault(scripted, 1, 30, true)], Some((1, 30)), false),
            (vec![fault(scripted, 1, 30, true), fault(0, 5, 20, true)], Some((5, 20)), true),
        ] {
            let faults = faults.concat();
            let found =
                times(&manifest, &faults).map(|it| (it.from_ns / SECOND, it.to_ns / SECOND));
            assert_eq!(found, span_s);
            assert_eq!(starved(&manifest, &faults, 0).is_some(), is_demanded, "{span_s:?}");
            assert_eq!(starved(&manifest, &faults, 1), None);
        }
    }
}
