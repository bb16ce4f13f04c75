//! Migrates the summary of a soak of an earlier version.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cluster::secrets::seen;
use judge::signature::Signature;
use judge::triage::memory::{Baseline, Memory, Sighting, Soak};
use serde::Deserialize;
use serde_json::Value as Json;

use crate::guide::{Origin, Search};
use crate::soak::plan::Plan;
use crate::soak::store::log::migrate::remember;
use crate::soak::store::log::{self, Line, Record};

/// Earlier versions stored signatures with their secrets. Aliases keep them, for known failures.
pub fn masked_summary(text: Vec<u8>) -> Vec<u8> {
    if seen::mask().is_empty() {
        return text;
    }
    serde_json::from_slice(&text).map_or(text, |it| with_masked_signatures(it).to_string().into())
}

fn with_masked_signatures(value: Json) -> Json {
    let masked =
        |text: String| Signature::stored(&text).without_secrets().map_or(text, String::from);
    let field = |(key, value): (String, Json)| match &*key {
        "by_log" | "further_aliases" => (key, value),
        _ => (masked(key), with_masked_signatures(value)),
    };
    match value {
        Json::String(text) => masked(text).into(),
        Json::Array(items) => items.into_iter().map(with_masked_signatures).collect(),
        Json::Object(fields) => fields.into_iter().map(field).collect(),
        other => other,
    }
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
    first: Json,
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
                heuristics: plan.scenario(cell).heuristics(),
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

/// The forks and episodes of the groups' first runs.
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
