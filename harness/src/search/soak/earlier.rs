//! Reads the failures of earlier soaks with the same system and settings.
//!
//! Only counts, seeds and schedules are taken from them, never a program or a system file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::log::{self, Earlier, Line, Record, Sighting};
use super::merge;
use super::plan::Plan;
use crate::judge::signature::Signature;
use crate::search::guide::{Origin, Search};

const SOAKS_MAX: usize = 30;
const FAILURES_MAX: usize = 500;

/// The fields of `summary.json` that say what failed.
#[derive(Deserialize)]
struct Night {
    runs: u32,
    groups: Vec<Entry>,
    #[serde(default)]
    causes: Vec<Entry>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    signature: Option<Signature>,
    count: u32,
    /// Absent in older summaries.
    unsteered: Option<(u32, u32)>,
    systems: BTreeMap<String, u64>,
    status: Option<String>,
    last_seen: Option<Sighting>,
    first: serde_json::Value,
}

/// The failures of the soaks below `folders` that none has found gone; `None` without such a soak.
pub fn read(folders: &[PathBuf], plan: &Plan, caveats: &mut Vec<String>) -> Option<Earlier> {
    let soaks = folders.chunks(1).flat_map(merge::find).flatten();
    let soaks = BTreeMap::from_iter(soaks.filter_map(|folder| {
        let then = Plan::read(&folder.join("plan.json")).ok()?;
        let is_same = (then.shard, then.limits, then.cells.len())
            == (plan.shard, plan.limits, plan.cells.len())
            && plan.cells.iter().zip(&then.cells).all(|(now, then)| now.tests_the_same(then));
        (is_same && then.began_unix_ms < plan.began_unix_ms)
            .then_some(((then.began_unix_ms, folder), then))
    }));

    let mut earlier: Option<Earlier> = None;
    for ((began_unix_ms, folder), then) in soaks.into_iter().rev().take(SOAKS_MAX).rev() {
        let text = std::fs::read(folder.join("summary.json")).unwrap_or_default();
        let Ok(Night { runs, groups, causes }) = serde_json::from_slice(&text) else {
            caveats.push(format!(
                "the earlier soak {} has no readable summary",
                results::shown(&folder)
            ));
            continue;
        };

        let all = earlier.get_or_insert_default();
        for Entry { signature, status, last_seen, .. } in causes {
            match signature.zip(last_seen) {
                Some((signature, _)) if status.as_deref() == Some("gone") => {
                    _ = all.remove(&signature)
                }
                unseen => all.extend(unseen),
            }
        }

        let mut origins = origins(&folder, &groups);
        for Entry { signature, count, unsteered, systems, first, .. } in groups {
            let Some((run, seed)) = first["run"].as_u64().zip(first["seed"].as_u64()) else {
                continue;
            };
            // A retry measures no rate.
            if run >= Record::FIRST_RETRY
                && let Some(seen) = signature.as_ref().and_then(|it| all.get_mut(it))
            {
                seen.systems = systems.into_keys().collect();
                continue;
            }

            let ((failed, runs), cell) = (unsteered.unwrap_or((count, runs)), plan.cell_of(run));
            let seen = Sighting {
                began_unix_ms,
                failed: failed.min(runs),
                runs,
                systems: systems.into_keys().collect(),
                is_searched: unsteered.is_none() && then.search_of(cell) != Search::Random,
                heuristics: then.scenario(cell).heuristics().into(),
                alarms: then.alarms.clone(),
                cell,
                origin: origins.entry(run).or_insert(Origin::fresh(seed)).clone(),
            };
            all.extend(signature.map(|it| (it, seen)));
        }
    }
    earlier.map(|all| {
        all.into_iter().filter(|it| it.1.cell < plan.cells.len()).take(FAILURES_MAX).collect()
    })
}

/// The branches and episodes of the groups' first runs.
fn origins(folder: &Path, groups: &[Entry]) -> BTreeMap<u64, Origin> {
    let searched = groups.iter().filter(|it| it.first["scenario"].is_string());
    let wanted = BTreeSet::from_iter(searched.filter_map(|it| it.first["run"].as_u64()));

    let mut all = BTreeMap::new();
    if !wanted.is_empty() {
        // Without the log, a retry has only the seed.
        let _ = log::read(&folder.join("runs.jsonl"), |line| {
            if let Line::Run(run) | Line::Rerun(run) = line
                && wanted.contains(&run.run)
            {
                all.extend(run.origin.map(|it| (run.run, it)));
            }
        });
    }
    all
}
