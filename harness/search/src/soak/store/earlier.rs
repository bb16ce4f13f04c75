//! Reads the failures and failure rates of earlier soaks with the same system and settings.
//!
//! Each soak passes them on in the field `memory` of its `summary.json`. Triage compares the
//! current soak with them, to tell whether a failure is new, more frequent or gone.

mod migrate;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use cluster::secrets::seen;
use judge::triage::memory::Memory;
use serde::Deserialize;

use self::migrate::OldSummary;
use crate::soak::merge;
use crate::soak::plan::{NOT_COMPARED, Plan};

const SOAKS_MAX: usize = 30;

pub const NO_BASELINE: &str = "no earlier soak has these settings, so a known failure that has become more frequent goes unnoticed";

#[derive(Deserialize)]
struct Summary {
    memory: Option<Memory>,
}

/// The memory of the soaks below `folders`; `None` without such a soak.
pub fn read(folders: &[PathBuf], plan: &Plan, caveats: &mut Vec<String>) -> Option<Memory> {
    let soaks = folders.chunks(1).flat_map(merge::find).flatten();
    let mut soaks = BTreeMap::from_iter(soaks.filter_map(|folder| {
        let then = Plan::read(&folder.join("plan.json")).ok()?;
        // The candidate of a comparison may never be merged, and its base is its baseline.
        let are_nights = then.base.is_none() && plan.base.is_none();
        (are_nights && then.began_unix_ms < plan.began_unix_ms)
            .then_some(((then.began_unix_ms, folder), then))
    }));

    // The other shards of a night are no earlier soaks.
    soaks.retain(|_, then| then.shard == plan.shard || then.shard.of != plan.shard.of);
    let nearest = soaks.values().rev().map(|it| changes(plan, it)).min_by_key(BTreeSet::len);
    soaks.retain(|_, then| changes(plan, then).is_empty());

    // The latest soak usually covers all the others.
    let (mut all, mut old) = (Memory::default(), Vec::new());
    for ((began_unix_ms, folder), then) in soaks.into_iter().rev().take(SOAKS_MAX) {
        if all.soaks.iter().any(|it| it.began_unix_ms == began_unix_ms) {
            continue;
        }

        then.cells.iter().for_each(|it| seen::add(&it.scenario));
        let text = std::fs::read(folder.join("summary.json")).unwrap_or_default();
        let text = migrate::masked_summary(text);
        if let Ok(Summary { memory: Some(memory) }) = serde_json::from_slice(&text) {
            all.absorb(memory);
        } else if let Ok(summary) = serde_json::from_slice::<OldSummary>(&text) {
            old.push((summary, folder, then));
        } else {
            caveats.push(format!(
                "the earlier soak {} has no readable summary",
                results::shown(&folder)
            ));
        }
    }

    let mut migrated = Memory::default();
    for (summary, folder, then) in old.into_iter().rev() {
        summary.add_to(&mut migrated, &folder, &then);
    }
    all.absorb(migrated);

    let search = plan.setting().search();
    let of_search = all.baselines.iter().map(|it| &it.search ^ &search).min_by_key(BTreeSet::len);
    let of_search =
        of_search.into_iter().flatten().map(|it| format!("the heuristic or alarm {it}"));
    let mut changed = Vec::from_iter(nearest.into_iter().flatten().chain(of_search));
    // Another system brings its own defaults.
    if changed.iter().any(|it| it == "system") {
        changed.retain(|it| it == "system");
    }
    if !changed.is_empty() {
        caveats.push(format!("{NOT_COMPARED} {}", changed.join(", ")));
    }
    (!all.soaks.is_empty()).then_some(all)
}

/// The settings that keep a soak from being compared with an earlier one.
fn changes(now: &Plan, then: &Plan) -> BTreeSet<String> {
    let flags = [
        ("--shard", now.shard != then.shard),
        ("their thresholds", now.limits != then.limits),
        ("--vary", now.cells.len() != then.cells.len()),
    ];
    let flags = flags.into_iter().filter(|(_, differs)| *differs).map(|(name, _)| name.to_owned());
    let keys = now.cells.iter().zip(&then.cells).flat_map(|(now, then)| now.changes_since(then));
    flags.chain(keys).collect()
}

#[cfg(test)]
mod tests {
    use judge::triage::statistics::Rate;
    use serde_json::json;

    use super::*;
    use crate::soak::plan::Shard;
    use crate::soak::testing::plan;

    #[test]
    fn a_summary_without_a_memory_is_migrated_until_a_later_soak_covers_it() {
        let out = tempfile::tempdir().unwrap();
        let at = |began_unix_ms| Plan { began_unix_ms, ..plan(1, None, Shard::WHOLE) };
        let after = |time: u64, summary: serde_json::Value| {
            let folder = out.path().join(time.to_string());
            std::fs::create_dir(&folder).unwrap();
            at(time).write(&folder.join("plan.json")).unwrap();
            std::fs::write(folder.join("summary.json"), summary.to_string()).unwrap();
            read(&[out.path().to_owned()], &at(9), &mut Vec::new()).unwrap()
        };

        let group = json!({ "signature": "crash: gap", "unsteered": [3, 30], "first": { "run": 1, "seed": 7 } });
        let mut memory = after(1, json!({ "runs": 50, "groups": [group] }));
        let (seen, rate) = (memory.failures.remove(0).seen, Rate { failed: 3, runs: 30 });
        assert_eq!((seen.rate(), seen.origin.seed), (rate, 7));
        assert_eq!(memory.baselines[0].rates[&"crash: gap".into()], rate);

        assert_eq!(after(2, json!({ "memory": memory })).failures, []);
    }
}
