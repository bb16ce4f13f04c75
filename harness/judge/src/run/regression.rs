//! `regression`: a `must-stay-fixed` scenario passes only if its faults happened.
//!
//! After a change of the system, a trigger may never fire or a fault may miss every message. The
//! run then violates nothing, and has not tested the fix.

use std::collections::BTreeSet;

use cluster::nemesis;
use results::scenario::Mark;
use results::{Check, CheckVerdict, FaultEvent, FaultOp, Settings};

use super::fault_effects::skipped_faults;
use super::under_faults::scripted_ids;

/// The check's name.
pub const REGRESSION: &str = "regression";

const ADVICE: &str = "Correct the fault or its trigger, or give the trigger a `patience`. If the \
                      system can no longer reach that state, remove the fault.";

/// `None` unless the scenario is marked `must-stay-fixed`. `unserved` is set if clients made no
/// progress, and says why. The other rules of `vacuity` do not suit a minimal scenario.
pub fn check(
    scenario: &Settings,
    faults: &[FaultEvent],
    unserved: Option<String>,
) -> Option<Check> {
    if scenario.mark != Some(Mark::MustStayFixed) {
        return None;
    }
    let mut reasons = skipped_faults(scenario, faults);
    let logged: BTreeSet<u64> = faults.iter().map(|event| event.id).collect();
    let effective: BTreeSet<u64> =
        faults.iter().filter(|it| it.shows_effect()).map(|it| it.id).collect();
    let injections = faults.iter().filter(|event| event.op == FaultOp::Inject);
    let injected: BTreeSet<u64> = injections.map(|event| event.id).collect();
    for (number, (id, script)) in (1..).zip(scripted_ids(scenario).zip(&scenario.fault)) {
        let kind = &script.kind;
        if !logged.contains(&id) {
            reasons.push(format!("scripted fault {number} ({kind}) was not injected"));
        } else if injected.contains(&id) && !effective.contains(&id) {
            reasons.push(format!("scripted fault {number} ({kind}) had no effect"));
        }
    }
    if reasons.is_empty() && effective.is_empty() && nemesis::are_requested(scenario) {
        reasons.push("no fault took effect".to_owned());
    }
    if let Some(reason) = unserved.filter(|_| reasons.is_empty()) {
        return Some(Check::new(REGRESSION, CheckVerdict::Unknown, reason));
    }
    Some(match reasons.is_empty() {
        true => Check::new(REGRESSION, CheckVerdict::Valid, ""),
        false => {
            Check::new(REGRESSION, CheckVerdict::Unknown, reasons.join("; ")).with_advice(ADVICE)
        }
    })
}

#[cfg(test)]
mod tests {
    use results::script::SCRIPT_IDS;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_fix_is_tested_only_by_faults_that_happened() {
        use FaultOp::{Evidence, Inject, Skip};
        let script = serde_json::from_value(json!({ "kind": "drop-all" })).unwrap();
        let mark = Some(Mark::MustStayFixed);
        let drawn = Settings { mark, ..Settings::default() };
        let calm = Settings { faults: vec!["none".to_owned()], ..drawn.clone() };
        let scripted = Settings { fault: vec![script], ..calm.clone() };
        for (scenario, ops, expected) in [
            (&scripted, &[Inject, Evidence][..], ""),
            (&scripted, &[Inject], "scripted fault 1 (drop-all) had no effect"),
            (&scripted, &[Skip], "scripted fault 1 (drop-all) was not injected: why"),
            (&scripted, &[], "scripted fault 1 (drop-all) was not injected"),
            (&drawn, &[Inject, Evidence], ""),
            (&drawn, &[], "no fault took effect"),
            (&calm, &[], ""),
        ] {
            let event = |op: &FaultOp| FaultEvent {
                evidence: if *op == Skip {
                    json!({ "reason": "why" })
                } else {
                    json!({ "messages_dropped": 1 })
                },
                ..FaultEvent::new(SCRIPT_IDS.into(), 0, *op, "drop-all")
            };
            let found = check(scenario, &Vec::from_iter(ops.iter().map(event)), None).unwrap();
            assert_eq!(found.reason, expected);
            assert_eq!(found.verdict == CheckVerdict::Valid, expected.is_empty());
        }
        let idle = check(&calm, &[], Some("why".to_owned())).unwrap();
        assert_eq!(idle.verdict, CheckVerdict::Unknown);
        assert_eq!(check(&Settings { mark: None, ..scripted }, &[], None), None);
    }
}
