//! Recovers fields that the records of older soaks lack.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use judge::signature::Signature;
use judge::triage::finding::StoredFinding;
use judge::triage::memory::{Baseline, Course, Memory, Sighting, Since, Soak, Track};
use serde::Deserialize;

use super::log::{self, Earlier, Line, Record};
use crate::guide::{Origin, Search};
use crate::soak::plan::Plan;

/// `Record::ineffective_groups`, from the reason of a vacuous run. The wording is that of the
/// releases that did not record the field, so it must not follow changes to the judge.
pub fn ineffective_groups(reason: &str) -> BTreeSet<String> {
    let group = |reason: &str| {
        let named = reason.strip_prefix("fault ")?.strip_suffix(" times and never took effect")?;
        named.split_once(' ').map(|(group, _)| group.to_owned())
    };
    reason.split("; ").map(group).collect::<Option<_>>().unwrap_or_default()
}

/// The memory of failures of which only the latest sighting was logged.
pub fn memory_of(failures: Earlier) -> Memory {
    let mut memory = Memory::default();
    failures.into_iter().for_each(|(signature, seen)| remember(&mut memory, signature, "", seen));
    memory
}

fn remember(memory: &mut Memory, signature: Signature, reason: &str, seen: Sighting) {
    // All races had one signature, which no run has any more. It would soon be called gone.
    if cluster::host::crash_log::Race::start(signature.cause()).is_some() {
        return;
    }

    memory.first_seen.entry(signature.clone()).or_insert(seen.began_unix_ms);
    memory.failures.retain(|it| it.finding.signature != signature);

    let finding =
        StoredFinding { signature, reason: reason.to_owned(), ..StoredFinding::default() };
    memory.failures.push(Track {
        finding,
        course: Course::default(),
        seen,
        looks: 1,
        since: Since::default(),
    });
}

/// The fields of a `summary.json` without `memory` that say what failed.
#[derive(Deserialize)]
pub struct OldSummary {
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

impl OldSummary {
    /// Adds the soak in `folder` to the memory of the soaks before it.
    pub fn add_to(self, memory: &mut Memory, folder: &Path, plan: &Plan) {
        let (OldSummary { runs, groups, causes }, began_unix_ms) = (self, plan.began_unix_ms);
        memory.soaks.insert(Soak { began_unix_ms, first_seed: plan.first_seed, ..Soak::default() });
        for Entry { signature, status, last_seen, .. } in causes {
            let Some((signature, seen)) = signature.zip(last_seen) else { continue };
            match status.as_deref() {
                Some("gone") => memory.failures.retain(|it| it.finding.signature != signature),
                _ => remember(memory, signature, "", seen),
            }
        }

        let mut baseline = Baseline { search: plan.setting().search(), ..Baseline::default() };
        let mut origins = origins(folder, &groups);
        for Entry { signature, count, unsteered, systems, first, .. } in groups {
            let (Some(signature), Some(run), Some(seed)) =
                (signature, first["run"].as_u64(), first["seed"].as_u64())
            else {
                continue;
            };
            // A retry measures no rate.
            if run >= Record::FIRST_RETRY
                && let Some(track) =
                    memory.failures.iter_mut().find(|it| it.finding.signature == signature)
            {
                track.seen.systems.extend(systems.into_keys());
                continue;
            }

            let ((failed, runs), cell) = (unsteered.unwrap_or((count, runs)), plan.cell_of(run));
            let seen = Sighting {
                began_unix_ms,
                failed: failed.min(runs),
                runs,
                systems: systems.into_keys().collect(),
                is_searched: unsteered.is_none() && plan.search_of(cell) != Search::Random,
                heuristics: plan.scenario(cell).heuristics().into(),
                alarms: plan.alarms.clone(),
                cell,
                origin: origins.entry(run).or_insert(Origin::fresh(seed)).clone(),
            };
            baseline.rates.extend((!seen.is_searched).then(|| (signature.clone(), seen.rate())));
            remember(memory, signature, first["reason"].as_str().unwrap_or_default(), seen);
        }
        memory.baselines = vec![baseline];
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_recovered_only_if_they_are_the_whole_reason() {
        let reason = "fault kill was injected 2 times and never took effect; \
                      fault pause was injected 1 times and never took effect";
        assert_eq!(Vec::from_iter(ineffective_groups(reason)), ["kill", "pause"]);
        let longer = format!("only 3 operations succeeded, 100 are needed; {reason}");
        assert!(ineffective_groups(&longer).is_empty() && ineffective_groups("").is_empty());
    }
}
