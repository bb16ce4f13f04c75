//! The causes of a soak, and whether each is new, recurring or gone since earlier soaks.

use std::collections::BTreeMap;

use results::Overall;
use serde::Serialize;

use super::log::{Record, Sighting};
use super::plan::Plan;
use super::tally::{Rates, Tally};
use crate::judge::LOG_ALARMS;
use crate::judge::signature::Signature;
use crate::search::issue::damage;
use crate::search::recurrence::{Presence, Recurrence};
use crate::search::statistics::Rate;
use crate::words::truncate;

const DAMAGE_CHARS: usize = 160;

#[derive(Clone, Debug, Serialize)]
pub struct CauseSummary {
    pub signature: Signature,
    /// The finding of its first run; empty if this soak did not see it.
    pub damage: String,
    /// The planned runs that had it.
    pub count: u64,
    #[serde(skip_serializing_if = "Rates::is_empty")]
    pub rates: Rates,
    /// Whether some runs omitted a fault that it needs, which lowers the count.
    pub is_damped: bool,
    pub is_known: bool,
    /// `new`, `recurring`, `not seen` or `gone`; null without an earlier soak.
    pub status: Option<&'static str>,
    /// The signatures that only follow it.
    pub consequences: Vec<Signature>,
    /// For a failure of another build that this soak did not see: whether it is gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recurrence: Option<Recurrence>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_seen: Option<Sighting>,
}

/// For each failure that is presented under another: that one.
pub type Origins<'a> = BTreeMap<&'a Signature, &'a Signature>;

pub fn origins(tally: &Tally) -> Origins<'_> {
    let has_group =
        |it: &Signature| tally.groups.keys().any(|key| key.signature.as_ref() == Some(it));
    let mut all = tally.contrast.origins();
    all.retain(|later, cause| has_group(later) && has_group(cause));
    all
}

/// This soak's causes, and then the earlier failures that it did not see.
pub fn all(tally: &Tally, plan: &Plan, origins: &Origins<'_>) -> Vec<CauseSummary> {
    let groups =
        tally.groups.iter().filter_map(|(key, it)| Some((key.signature.as_ref()?, key, it)));
    let firsts = groups.clone().filter(|it| !origins.contains_key(it.0));
    let mut rows = Vec::from_iter(firsts.map(|(signature, key, group)| {
        let damage = damage::headline(signature.check(), &group.all.first.reason);
        let was_seen = tally.earlier.as_ref().map(|it| it.contains_key(signature));
        CauseSummary {
            signature: signature.clone(),
            damage: truncate(&damage, DAMAGE_CHARS),
            count: group.failures.range(..Record::FIRST_RETRY).count() as u64,
            rates: tally.rates(group),
            is_damped: !tally.omitted_for(key).is_empty(),
            is_known: key.is_known,
            status: was_seen.map(|it| if it { "recurring" } else { "new" }),
            consequences: origins
                .iter()
                .filter(|it| *it.1 == signature)
                .map(|it| (*it.0).clone())
                .collect(),
            recurrence: None,
            last_seen: (tally.earlier.as_ref().and_then(|it| it.get(signature)))
                .filter(|_| group.all.first.run >= Record::FIRST_RETRY)
                .cloned(),
        }
    }));
    rows.sort_by_key(|it| (it.is_known, it.status, u64::MAX - it.count));

    let absent =
        tally.earlier.iter().flatten().filter(|(name, _)| groups.clone().all(|it| it.0 != *name));
    rows.extend(absent.map(|(signature, seen)| {
        let recurrence = recurrence(tally, plan, signature, seen);
        let is_gone = recurrence.is_some_and(|it| it.presence == Presence::Gone);
        CauseSummary {
            signature: signature.clone(),
            damage: String::new(),
            count: 0,
            rates: Rates::new(),
            is_damped: false,
            is_known: false,
            status: Some(if is_gone { "gone" } else { "not seen" }),
            consequences: Vec::new(),
            recurrence,
            last_seen: Some(seen.clone()),
        }
    }));
    rows
}

/// `None` unless the soak tests one other build with the same check, and the failure's own seed has
/// passed. A search steers its runs differently in each soak, so only the others are compared. Only
/// valid runs are evidence, because any other may hide the failure.
pub fn recurrence(
    tally: &Tally,
    plan: &Plan,
    signature: &Signature,
    seen: &Sighting,
) -> Option<Recurrence> {
    let retries = tally.retries.values().filter(|it| it.0 == seen.cell);
    let passed = retries.clone().filter(|it| it.2 == Overall::Valid);
    if seen.is_searched
        || seen.failed == 0
        || seen.heuristics != plan.scenario(seen.cell).heuristics()
        || signature.is_of(LOG_ALARMS) && !seen.alarms.is_subset(&plan.alarms)
        || !tally.cells.get(seen.cell)?.checks.iter().any(|it| signature.is_of(it))
        || tally.systems.len() > 1
        || seen.systems.iter().any(|it| tally.systems.contains_key(it))
        || passed.clone().all(|it| it.1 != seen.origin)
    {
        return None;
    }

    let counts = tally.cells.get(seen.cell)?.unsteered;
    let valid = counts.runs - counts.failed - counts.undecided - counts.harness_failed
        + passed.count() as u64;
    let others = counts.runs + retries.count() as u64 - valid;
    let before = Rate { failed: seen.failed.min(seen.runs), runs: seen.runs };
    let now = Rate { failed: 0, runs: valid as u32 };
    Some(Recurrence::of(Some(before), now).despite_lookalikes(others as u32))
}

#[cfg(test)]
mod tests {
    use super::super::log::tests::record;
    use super::super::plan::Shard;
    use super::super::plan::tests::plan;
    use super::*;
    use crate::search::guide::Origin;

    #[test]
    fn only_unsteered_runs_with_the_same_heuristics_show_that_a_failure_is_gone() {
        let seen = Sighting {
            began_unix_ms: 0,
            failed: 10,
            runs: 20,
            systems: ["old".to_owned()].into(),
            is_searched: false,
            heuristics: vec!["all".to_owned()],
            alarms: Default::default(),
            cell: 0,
            origin: Origin::fresh(7),
        };
        let presence = |is_steered, guided: &[usize]| {
            let mut tally = Tally::new(1, Default::default());
            tally.add_checks(0, ["stream".to_owned()]);
            for run in 0..40 {
                tally.add(&Record { is_steered, ..record(run, Overall::Valid, &[]) }, "");
            }
            tally.add_rerun(
                &Record { seed: 7, ..record(Record::FIRST_RETRY, Overall::Valid, &[]) },
                "",
            );

            let plan = Plan { guided: guided.into(), ..plan(1, None, Shard::WHOLE) };
            recurrence(&tally, &plan, &"stream: a".into(), &seen).map(|it| it.presence)
        };

        assert_eq!(presence(false, &[0]), Some(Presence::Gone));
        assert_eq!(presence(true, &[0]), Some(Presence::Undecided));
        assert_eq!(presence(false, &[]), None);
    }
}
