//! Migrates the log and the summary of a soak of an earlier version.
//!
//! Only their readers call it. Measurements that were not taken, such as fault counts and CPU times,
//! stay absent.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cluster::secrets::seen;
use judge::signature::Signature;
use judge::triage::finding::StoredFinding;
use judge::triage::memory::{Baseline, Course, Memory, Sighting, Since, Soak, Track};
use results::Overall;
use serde::Deserialize;
use serde_json::Value as Json;

use super::log::{self, Line, Record};
use crate::guide::{Origin, Search};
use crate::soak::plan::Plan;

/// The current form of a line that was parsed from `text`.
pub fn line(line: Line, text: &[u8]) -> Line {
    match line {
        Line::Run(run) => Line::Run(record(run)),
        Line::Rerun(run) => Line::Rerun(record(run)),
        Line::ShrinkResult(mut result) => {
            // It belongs to a record without causes.
            if result.signature == Signature::default() {
                result.signature = Signature::new(result.violated.first().map_or("", |it| it), "");
            }
            Line::ShrinkResult(result)
        }
        Line::Unknown => match serde_json::from_slice(text) {
            Ok(OldLine::Earlier { failures }) => Line::Memory(memory_of(failures)),
            Err(_) => Line::Unknown,
        },
        current => current,
    }
}

#[derive(Deserialize)]
#[serde(tag = "about", rename_all = "kebab-case")]
enum OldLine {
    Earlier { failures: BTreeMap<Signature, Sighting> },
}

fn record(mut record: Record) -> Record {
    // Before signatures, a record had only its checks and the first reason.
    if record.verdict == Overall::Violation && record.causes.is_empty() {
        let cause = |check: &String| StoredFinding {
            signature: Signature::new(check, ""),
            reason: record.reason.clone(),
            masked_reason: record.masked_reason.clone(),
            ..StoredFinding::default()
        };
        record.causes = record.violated.iter().map(cause).collect();
    }

    if record.undecided == ["vacuity"] {
        record.ineffective_groups.get_or_insert_with(|| ineffective_groups(&record.reason));
    }

    // A comparison listed only those signatures of the base that the candidate lacked.
    if let Some(base) = record.base.as_mut().filter(|it| it.signatures.is_empty()) {
        base.signatures.extend(base.only_base.iter().cloned());
    }
    record
}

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

/// `Record::ineffective_groups`, from the reason of a vacuous run. The wording is that of the
/// releases that did not record the field, so it must not follow changes to the judge.
fn ineffective_groups(reason: &str) -> BTreeSet<String> {
    let group = |reason: &str| {
        let named = reason.strip_prefix("fault ")?.strip_suffix(" times and never took effect")?;
        named.split_once(' ').map(|(group, _)| group.to_owned())
    };
    reason.split("; ").map(group).collect::<Option<_>>().unwrap_or_default()
}

/// The memory of failures of which only the latest sighting was logged.
fn memory_of(failures: BTreeMap<Signature, Sighting>) -> Memory {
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn migrated(json: Json) -> Line {
        let text = json.to_string().into_bytes();
        line(serde_json::from_slice(&text).unwrap(), &text)
    }

    fn run(mut fields: Json) -> Record {
        for name in ["run", "cell", "seed", "ended_unix_ms"] {
            fields[name] = 0.into();
        }
        fields["about"] = "run".into();
        let Line::Run(record) = migrated(fields) else { panic!("no run") };
        record
    }

    #[test]
    fn a_record_without_causes_gets_one_for_each_check_and_keeps_its_shrink_result() {
        let violated = ["linearizable", "liveness"];
        let record = run(json!({ "verdict": "violation", "violated": violated, "reason": "why" }));
        assert_eq!(Vec::from_iter(record.causes.iter().map(|it| it.signature.check())), violated);

        let followed =
            json!({ "about": "followed", "run": 0, "violated": violated, "runs": 3, "failed": 3 });
        let Line::ShrinkResult(result) = migrated(followed) else { panic!("no shrink result") };
        assert_eq!(result.signature, record.causes[0].signature);
    }

    #[test]
    fn only_a_record_without_its_ineffective_groups_is_judged_by_its_reason() {
        let reason = "fault kill was injected 1 times and never took effect";
        let mut fields =
            json!({ "verdict": "unknown", "undecided": ["vacuity"], "reason": reason });
        assert_eq!(run(fields.clone()).ineffective_groups, Some(["kill".to_owned()].into()));
        fields["ineffective_groups"] = json!([]);
        assert_eq!(run(fields).ineffective_groups, Some(BTreeSet::new()));
    }

    #[test]
    fn a_line_of_earlier_failures_becomes_a_memory() {
        let line = |about| migrated(json!({ "about": about, "failures": {} }));
        assert_eq!(
            [line("earlier"), line("later")],
            [Line::Memory(Memory::default()), Line::Unknown]
        );
    }

    #[test]
    fn groups_are_recovered_only_if_they_are_the_whole_reason() {
        let reason = "fault kill was injected 2 times and never took effect; \
                      fault pause was injected 1 times and never took effect";
        assert_eq!(Vec::from_iter(ineffective_groups(reason)), ["kill", "pause"]);
        let longer = format!("only 3 operations succeeded, 100 are needed; {reason}");
        assert!(ineffective_groups(&longer).is_empty() && ineffective_groups("").is_empty());
    }
}
