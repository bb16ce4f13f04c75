//! Migrates the lines of a soak's log of an earlier version.
//!
//! Measurements that were not taken, such as fault counts and CPU times, stay absent.

use std::collections::{BTreeMap, BTreeSet};

use judge::signature::Signature;
use judge::triage::finding::StoredFinding;
use judge::triage::memory::{Course, Memory, Sighting, Since, Track};
use results::Overall;
use serde::Deserialize;

use super::{Line, Record};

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

/// `Record::ineffective_groups`, from the reason of a vacuous run. The wording is that of the
/// releases that did not record the field, so it must not follow changes to the judge.
fn ineffective_groups(reason: &str) -> BTreeSet<String> {
    let group = |reason: &str| {
        let named = reason.strip_circumfix("fault ", " times and never took effect")?;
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

/// Adds a failure of which only the latest sighting is known.
pub fn remember(memory: &mut Memory, signature: Signature, reason: &str, seen: Sighting) {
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

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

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
