//! `confidentiality`: the fault `mitm` could not decrypt any message.
//!
//! A violation is a message whose authentication tag was valid under the harness's own key, so it
//! cannot be a false alarm.

use cluster::nemesis::kinds::mitm;
use cluster::words::plural;
use results::evidence::Evidence;
use results::fault_log::{FaultCounters, FaultEvidence};
use results::{Check, CheckVerdict, FaultEvent, RunDir};
use serde::Serialize;
use serde_json::json;

use super::integrity::FileDamage;
use crate::finding::{Checked, Examined, Finding};

const NAME: &str = "confidentiality";

/// The evidence of a violation.
#[derive(Serialize)]
struct Details<'a> {
    fault: u64,
    plaintext: &'a str,
}

/// The check, if the run had the fault.
pub fn check(run: &RunDir, faults: &[FaultEvent], damage: &FileDamage) -> Option<Checked> {
    let mut check = judge(faults)?;
    damage.require(&run.faults(), &mut check);
    Some(check)
}

fn judge(faults: &[FaultEvent]) -> Option<Checked> {
    let events = || faults.iter().filter(|event| event.fault == mitm::KIND.name);
    events().next()?;

    let traffic = Vec::from_iter(events().filter_map(|event| match event.observed() {
        FaultEvidence::Traffic(counters) => Some((event.id, counters)),
        _ => None,
    }));
    let sum = |count: fn(&FaultCounters) -> u64| {
        traffic.iter().map(|it| count(&it.1)).fold(0, u64::saturating_add)
    };
    let substituted = plural(sum(|it| it.keys_substituted), "key");
    let refused = sum(|it| it.keys_refused);

    Some(match traffic.iter().find_map(|(id, it)| Some((*id, it.plaintext.as_deref()?))) {
        Some((fault, plaintext)) => {
            let read = plural(sum(|it| it.messages_decrypted), "message");
            let reason = format!("mitm substituted {substituted}, and decrypted {read}");
            let times = || events().filter(|it| it.id == fault).map(|it| it.time);
            let (onset_ns, seen_ns) = (times().min(), times().max());
            let evidence = Evidence { onset_ns, seen_ns, ..Evidence::default() };
            let found = Finding::of_anomaly(NAME, reason, evidence);
            found.with_details(json!(Details { fault, plaintext })).alone(Examined::EachKind)
        }
        None if refused > 0 => {
            let reason = format!("mitm substituted {substituted}, and nodes refused {refused}");
            Check::new(NAME, CheckVerdict::Valid, reason).into()
        }
        // The fault had no effect, which `vacuity` reports.
        None => {
            Check::new(NAME, CheckVerdict::Skipped, "no node used or refused a substituted key")
                .into()
        }
    })
}

#[cfg(test)]
mod tests {
    use results::FaultOp;

    use super::*;

    #[test]
    fn plaintext_violates_it_and_only_a_refusal_upholds_it() {
        assert!(judge(&[FaultEvent::new(0, 0, FaultOp::Inject, "kill-one")]).is_none());
        for (evidence, verdict) in [
            (json!({ "keys_refused": 1, "plaintext": "n1->n2 {}" }), CheckVerdict::Violation),
            (json!({ "keys_substituted": 2, "keys_refused": 1 }), CheckVerdict::Valid),
            (json!({ "keys_substituted": 2 }), CheckVerdict::Skipped),
        ] {
            let event = FaultEvent { evidence, ..FaultEvent::new(0, 0, FaultOp::Evidence, "mitm") };
            assert_eq!(judge(&[event]).unwrap().verdict, verdict);
        }
    }
}
