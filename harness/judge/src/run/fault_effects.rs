//! Summarises a fault log: the faults that took effect, and the requested ones that never ran.
//!
//! A fault that was skipped or had no effect has tested nothing. `tested` and `regression` use
//! these counts and reasons, so that such a run does not pass for a test of that fault.

use std::collections::{BTreeMap, BTreeSet};

use cluster::nemesis::kinds::disk::DISK_STALL;
use cluster::nemesis::kinds::stall;
use results::fault_log::Cause;
use results::fault_log::FaultEvidence::Acted;
use results::fault_log::SkipReason;
use results::scenario::heuristics::{Heuristic, Heuristics};
use results::script::ScriptedFault;
use results::vacuity::count_faults;
use results::{FaultCount, FaultEvent, FaultOp, Settings};

use super::under_faults;

/// The counts of the faults that must have had an effect.
pub fn required(
    scenario: &Settings,
    heuristics: Heuristics,
    faults: &[FaultEvent],
) -> Vec<FaultCount> {
    let scripted: BTreeSet<u64> = under_faults::scripted_ids(scenario).collect();
    // A rival (a fault drawn to overlap a random stall) need not take effect: the scenario did not
    // request it, and it may be the only fault of its group. The same holds for the faults of
    // episodes, whose log says which of them did.
    let is_rival = |it: &FaultEvent| {
        it.cause().is_episode() || stall::is_rival(&it.cause()) && !scripted.contains(&it.id)
    };

    // Nor need a disk stall that only prepares a kill.
    let has_slow_syncs = heuristics.has(Heuristic::SlowSyncs)
        && !scenario.faults.iter().any(|it| DISK_STALL.is_called(it));
    let is_prelude = |it: &FaultEvent| {
        has_slow_syncs && it.fault == DISK_STALL.name && !scripted.contains(&it.id)
    };

    let preempted = &preempted_by_recovery(faults) - &scripted;
    count_faults(
        faults.iter().filter(|it| !is_rival(it) && !is_prelude(it) && !preempted.contains(&it.id)),
    )
}

/// The scripted faults that were injected when their `patience` ended, and not at their event.
pub fn expired_triggers(scenario: &Settings, faults: &[FaultEvent]) -> Vec<String> {
    let scripted: BTreeSet<u64> = under_faults::scripted_ids(scenario).collect();
    let injected = faults.iter().filter(|it| it.op == FaultOp::Inject && scripted.contains(&it.id));
    let expired = injected.filter_map(|it| match it.cause() {
        Cause::Expired { when, .. } => Some(format!(
            "{} at {}, which did not occur in time",
            it.fault,
            serde_json::json!(when)
        )),
        _ => None,
    });
    Vec::from_iter(BTreeSet::from_iter(expired))
}

/// The faults without an effect that overlap a disaster recovery, which holds most nodes down.
fn preempted_by_recovery(faults: &[FaultEvent]) -> BTreeSet<u64> {
    let events = |id| faults.iter().filter(move |it| it.id == id);
    let end = |id| events(id).next_back().map_or(0, |it| it.time);
    let recoveries =
        faults.iter().filter(|it| matches!(it.observed(), Acted { survivor: Some(_), .. }));
    let spans = Vec::from_iter(recoveries.map(|it| (it.time, end(it.id))));
    let overlaps =
        |it: &&FaultEvent| spans.iter().any(|&(from, to)| it.time <= to && from <= end(it.id));
    let ids = faults.iter().filter(|it| it.op == FaultOp::Inject).filter(overlaps).map(|it| it.id);
    ids.filter(|id| !events(*id).any(FaultEvent::shows_effect)).collect()
}

/// A reason for each fault that was requested by name and always skipped. If another active fault
/// or the time limit may have caused a skip, that skip counts only if the run injected no fault at
/// all.
pub fn refused_faults(requested: &[String], faults: &[FaultEvent]) -> Vec<String> {
    let injections = faults.iter().filter(|it| it.op == FaultOp::Inject);
    let injected: BTreeSet<&String> = injections.map(|it| &it.fault).collect();
    let (mut active, mut refused) = (BTreeSet::new(), BTreeMap::new());
    for event in faults {
        match event.op {
            FaultOp::Inject => _ = active.insert(event.id),
            FaultOp::Heal => _ = active.remove(&event.id),
            FaultOp::Skip
                if requested.contains(&event.fault) && !injected.contains(&event.fault) =>
            {
                let reason = reason(event);
                if injected.is_empty() || (active.is_empty() && reason != SkipReason::TooLate) {
                    refused.entry(&event.fault).or_insert(reason);
                }
            }
            FaultOp::Skip | FaultOp::Evidence => {}
        }
    }
    refused.iter().map(|(name, why)| format!("fault {name} was never injected: {why}")).collect()
}

/// A reason for each scripted fault that was skipped.
pub fn skipped_faults(scenario: &Settings, faults: &[FaultEvent]) -> Vec<String> {
    skipped_among(scenario, faults, |_| true)
}

/// The same for the faults that the run must inject.
pub fn skipped_required_faults(scenario: &Settings, faults: &[FaultEvent]) -> Vec<String> {
    skipped_among(scenario, faults, |script| is_required(scenario, script))
}

/// The same for the others.
pub fn skipped_optional_faults(scenario: &Settings, faults: &[FaultEvent]) -> Vec<String> {
    skipped_among(scenario, faults, |script| !is_required(scenario, script))
}

/// A fault that whitewater recorded or generated has an `id`, and aims at a moment that another run need
/// not have. Random faults may take the node or the moment of any scripted one.
fn is_required(scenario: &Settings, script: &ScriptedFault) -> bool {
    script.id.is_none() && scenario.faults.iter().all(|it| it == "none")
}

fn skipped_among(
    scenario: &Settings,
    faults: &[FaultEvent],
    is_selected: impl Fn(&ScriptedFault) -> bool,
) -> Vec<String> {
    let skips: BTreeMap<u64, &FaultEvent> =
        faults.iter().filter(|it| it.op == results::FaultOp::Skip).map(|it| (it.id, it)).collect();
    let scripts = under_faults::scripted_ids(scenario).zip(&scenario.fault);
    let skipped = (1..).zip(scripts).filter_map(|(place, (id, script))| {
        let reason = reason(skips.get(&id).filter(|_| is_selected(script))?);
        Some(format!("scripted fault {place} ({}) was not injected: {reason}", script.kind))
    });
    skipped.collect()
}

/// A sentence about the first fault, if every fault was skipped.
pub fn all_skipped(faults: &[FaultEvent]) -> Option<String> {
    let first = faults.first().filter(|_| faults.iter().all(|it| it.op == FaultOp::Skip))?;
    let reason = reason(first);
    Some(format!("no fault was injected; {} was skipped: {reason}", first.fault))
}

fn reason(skip: &FaultEvent) -> SkipReason {
    skip.skip_reason().unwrap_or(SkipReason::Other(String::new()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rival_must_take_effect_only_in_a_script() {
        let required = |id: u32| {
            let script = serde_json::from_value(serde_json::json!({ "kind": "transfer-leader" }));
            let scenario = Settings { fault: vec![script.unwrap()], ..Settings::default() };
            let mut rival = FaultEvent::new(id.into(), 0, FaultOp::Inject, "transfer-leader");
            rival.trigger =
                serde_json::json!({ "when": { "site": "f", "after": "1ms" }, "expired": true });
            required(&scenario, Heuristics::default(), &[rival]).len()
        };
        assert_eq!([7, results::script::SCRIPT_IDS].map(required), [0, 1]);
    }

    #[test]
    fn a_named_fault_that_is_always_skipped_is_reported() {
        let event = |op, name: &str| FaultEvent::new(0, 0, op, name);
        let skip = || event(FaultOp::Skip, "restart-empty");
        let kill = |op| event(op, "kill-one");
        let count = |name: &str, log: &[FaultEvent]| refused_faults(&[name.to_owned()], log).len();
        assert_eq!(count("restart-empty", &[skip(), skip()]), 1);
        assert_eq!(count("all", &[skip()]), 0);
        assert_eq!(count("restart-empty", &[skip(), event(FaultOp::Inject, "restart-empty")]), 0);
        assert_eq!(count("restart-empty", &[kill(FaultOp::Inject), skip()]), 0);
        assert_eq!(
            count("restart-empty", &[kill(FaultOp::Inject), kill(FaultOp::Heal), skip()]),
            1
        );
    }
}
