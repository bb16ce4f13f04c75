//! `vacuity`: a run that did not exercise the system must not pass.

use std::collections::BTreeMap;

use crate::fault_group::Group;
use crate::{Check, CheckVerdict, FaultCount, FaultEvent, FaultOp};

/// The default minimum number of `ok` operations. A run with fewer is vacuous.
pub(crate) const MIN_OK_DEFAULT: u64 = 100;

/// The input of the check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Activity {
    /// The number of successful operations.
    pub ok: u64,
    /// The number of these that were invoked after the first fault took effect.
    pub ok_invoked_after_first_effect: u64,
    /// The counts of each kind of fault.
    pub faults: Vec<FaultCount>,
}

/// The reasons why a run is vacuous; empty if it is not.
///
/// A run is vacuous when fewer than `min_ok` operations succeeded, when a fault took effect and no
/// operation invoked after that succeeded, or when a kind of fault was injected and never took
/// effect. A run without faults is judged by the number of operations alone.
pub fn vacuous(activity: &Activity, min_ok: u64) -> Vec<String> {
    let mut reasons = Vec::new();
    if activity.ok < min_ok {
        reasons.push(format!("only {} operations succeeded, {min_ok} are needed", activity.ok));
    }
    let has_effect = activity.faults.iter().any(|fault| fault.effective > 0);
    if has_effect && activity.ok_invoked_after_first_effect == 0 {
        reasons.push("no operation invoked after the first effective fault succeeded".to_string());
    }
    let mut kinds: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for fault in &activity.faults {
        let (injected, effective) = kinds.entry(kind_of(&fault.fault)).or_default();
        *injected += fault.injected;
        *effective += fault.effective;
    }
    for (kind, (injected, effective)) in &kinds {
        if *injected > 0 && *effective == 0 {
            reasons
                .push(format!("fault {kind} was injected {injected} times and never took effect"));
        }
    }
    if affected_no_peer_message(activity) {
        reasons.push("no network fault affected a message".to_string());
    }
    reasons
}

/// Whether faults between nodes were injected and none of them took effect.
fn affected_no_peer_message(activity: &Activity) -> bool {
    had_no_effect(activity, Group::acts_on_peer_messages)
}

/// Whether faults of these groups were injected and none of them took effect.
fn had_no_effect(activity: &Activity, groups: fn(Group) -> bool) -> bool {
    let faults =
        || activity.faults.iter().filter(|it| Group::of_fault(&it.fault).is_some_and(groups));
    faults().any(|it| it.injected > 0) && faults().all(|it| it.effective == 0)
}

const TO_DO_WITHOUT_HELD_TYPES: &str = "No peer message had a type that the adversary holds (`types` in faults.jsonl). \
                                      Use the family's names, or script the fault with your own `types`.";

const TO_DO_WITHOUT_KEYS: &str = "No node used or refused a substituted key. Nodes must encrypt their links \
                                  (--option encrypt=true), and exchange keys while the fault lasts.";

const TO_DO_WITHOUT_WRITES: &str = "The node made no write or sync below {data_dir} that the fault could affect. \
                                    Check that its command stores data there, or raise --rate.";

/// The advice for nodes that exchange no messages.
const TO_DO_WITHOUT_PEERS: &str = "If your nodes do not talk to each other (yet), run one (--nodes 1), or \
                                   leave out the faults between them (--faults kill,pause).";

/// The name of a fault's group. A fault that this version does not know is grouped by its name up
/// to the first hyphen.
pub fn kind_of(fault: &str) -> &str {
    match Group::of_fault(fault) {
        Some(group) => group.name(),
        None => fault.split('-').next().unwrap_or(fault),
    }
}

/// The check `vacuity`, with the reasons of [`vacuous`].
pub fn check(activity: &Activity, min_ok: u64) -> Check {
    let reasons = vacuous(activity, min_ok);
    let verdict = if reasons.is_empty() { CheckVerdict::Valid } else { CheckVerdict::Unknown };
    let check = Check::new("vacuity", verdict, reasons.join("; "));
    let to_do = if had_no_effect(activity, |group| group == Group::Adversary) {
        TO_DO_WITHOUT_HELD_TYPES
    } else if had_no_effect(activity, |group| group == Group::Mitm) {
        TO_DO_WITHOUT_KEYS
    } else if affected_no_peer_message(activity) {
        TO_DO_WITHOUT_PEERS
    } else if had_no_effect(activity, |group| group == Group::Disk) {
        TO_DO_WITHOUT_WRITES
    } else {
        return check;
    };
    check.with_advice(to_do)
}

/// Counts the events of each kind of fault, sorted by name.
///
/// A fault is effective if any of its events [shows an effect](FaultEvent::shows_effect).
pub fn count_faults<'a>(events: impl IntoIterator<Item = &'a FaultEvent>) -> Vec<FaultCount> {
    let mut counts: BTreeMap<&str, FaultCount> = BTreeMap::new();
    let mut effective = std::collections::BTreeSet::new();
    for event in events {
        let count = counts
            .entry(&event.fault)
            .or_insert_with(|| FaultCount { fault: event.fault.clone(), ..FaultCount::default() });
        match event.op {
            FaultOp::Inject => count.injected += 1,
            FaultOp::Skip => count.skipped += 1,
            FaultOp::Evidence if event.shows_effect() && effective.insert(event.id) => {
                count.effective += 1;
            }
            FaultOp::Evidence | FaultOp::Heal => {}
        }
    }
    counts.into_values().collect()
}

/// When the first fault is known to have taken effect, in nanoseconds of the run.
pub fn first_effect_ns<'a>(events: impl IntoIterator<Item = &'a FaultEvent>) -> Option<u64> {
    events.into_iter().filter(|event| event.shows_effect()).map(|event| event.time).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn activity(ok: u64, after: u64, faults: &[(u64, u64)]) -> Activity {
        let count = |(at, &(injected, effective)): (usize, &(u64, u64))| FaultCount {
            fault: format!("f{at}"),
            injected,
            effective,
            skipped: 0,
        };
        let faults = faults.iter().enumerate().map(count).collect();
        Activity { ok, ok_invoked_after_first_effect: after, faults }
    }

    #[test]
    fn each_reason_alone_makes_a_run_vacuous() {
        for (activity, reasons) in [
            (activity(100, 1, &[(1, 1)]), 0),
            (activity(100, 0, &[]), 0),
            (activity(99, 1, &[(1, 1)]), 1),
            (activity(100, 0, &[(1, 1)]), 1),
            (activity(100, 1, &[(1, 1), (2, 0)]), 1),
            (activity(100, 1, &[(1, 1), (0, 0)]), 0),
            (activity(0, 0, &[(1, 1), (2, 0)]), 3),
        ] {
            assert_eq!(vacuous(&activity, 100).len(), reasons, "{activity:?}");
        }
    }

    #[test]
    fn nodes_that_never_talk_to_each_other_get_advice() {
        let fault = |name: &str, effective| FaultCount {
            fault: name.to_owned(),
            injected: 2,
            effective,
            skipped: 0,
        };
        let text = |faults| {
            let activity = Activity { ok: 100, ok_invoked_after_first_effect: 9, faults };
            let check = check(&activity, 100);
            format!("{} {}", check.reason, check.evidence)
        };
        let silent =
            text(vec![fault("partition-one", 0), fault("drop-all", 0), fault("kill-one", 2)]);
        assert!(silent.contains("--nodes 1"), "{silent}");
        // One network fault affected a message, so the nodes do communicate.
        let talking = text(vec![fault("partition-one", 0), fault("drop-all", 1)]);
        assert!(talking.contains("partition") && !talking.contains("--nodes"), "{talking}");
        assert!(text(vec![fault("disk-stall", 0)]).contains("{data_dir}"));
        assert!(!text(vec![fault("kill-one", 0)]).contains("--nodes"));
    }

    #[test]
    fn a_fault_counts_as_effective_once_and_only_with_evidence() {
        let event = |id, op, evidence: &str| FaultEvent {
            evidence: serde_json::from_str(evidence).unwrap(),
            time: id * 10,
            ..FaultEvent::new(id, 0, op, "kill")
        };
        let events = [
            event(1, FaultOp::Inject, "null"),
            event(1, FaultOp::Evidence, r#"{"effective":false}"#),
            event(2, FaultOp::Inject, "null"),
            event(2, FaultOp::Evidence, r#"{"signal":9}"#),
            event(2, FaultOp::Evidence, r#"{"signal":9}"#),
            event(3, FaultOp::Skip, "null"),
        ];
        let counts = count_faults(&events);
        assert_eq!(counts.len(), 1);
        assert_eq!((counts[0].injected, counts[0].effective, counts[0].skipped), (2, 1, 1));
        assert_eq!(first_effect_ns(&events), Some(20));
    }
}
