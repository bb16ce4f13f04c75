//! Reads a run's findings for [`judge::triage`], each with its *steps*: the faults that preceded
//! it, and the kinds of operation on its keys.
//!
//! Different bugs can share a signature, so a known failure may also require certain steps. Triage
//! does no I/O, so they are read from the run's directory here.

use std::collections::{BTreeMap, BTreeSet};

use cluster::host::crash_log;
use cluster::nemesis::needs::{Need, Steps};
use cluster::secrets::seen;
use judge::causes;
use judge::finding::{Examined, Finding, locate};
use judge::signature::Signature;
use judge::triage::finding::StoredFinding;
use judge::triage::known::Known;
use judge::triage::trial::{Observation, Wanted};
use results::evidence::Omitted;
use results::evidence::Wording;
use results::fault_log::read_fault_log;
use results::ops::{Op, Reads};
use results::{CheckVerdict, FaultOp, RunDir, RunVerdict};

use crate::run::Prepared;

/// A finding's reason is truncated to this length.
const REASON_BYTES_MAX: usize = 2_000;
/// The kinds of operation that are recorded for a finding.
const OPERATIONS_MAX: usize = 100;

/// Every finding of a verdict, the earliest first. Only with its `run` do they have steps.
pub fn read(verdict: &RunVerdict, run: Option<&RunDir>) -> Vec<StoredFinding> {
    let all = causes::every_cause(verdict);
    let mut steps = run.map_or_default(|run| steps_before(run, &all)).into_iter();
    let reads = run.filter(|_| !all.is_empty()).map_or_default(Reads::of_run);
    let stored = |it| {
        let steps = steps.next().unwrap_or_default();
        cause(it, causes::examined(verdict, it), steps, reads.clone())
    };
    all.iter().map(stored).collect()
}

fn cause(found: &Finding, examined: Examined, steps: Steps, reads: Reads) -> StoredFinding {
    let omitted = match examined {
        Examined::Partial { .. } => Some(Omitted::Findings),
        _ => found.repeats.as_ref().map(|_| Omitted::Repeats),
    };
    // Repeats are later, so they follow the same faults, but they may be on other keys.
    let is_shared = |step: &Need<'_>| match (step, &found.repeats) {
        (_, None) => false,
        (Need::Fault(_), Some(_)) => true,
        (Need::Operation(kind), Some(repeats)) => repeats.operations.contains(*kind),
    };

    let cut = |text: &str| text[..text.floor_char_boundary(REASON_BYTES_MAX)].to_owned();
    let (reason, evidence) = (&found.check.reason, &found.evidence);
    let record = evidence.records().first().filter(|_| found.signature.is_message());
    let text = record.and_then(|it| match it.text.is_empty() {
        true => crash_log::cause(&it.log_tail).map(|line| seen::masked(&line)),
        false => it.stacks.is_empty().then(|| seen::masked(&it.text)),
    });
    let Wording { summary, detail, .. } = Wording::of(&found.check);
    let wording = (summary != *reason).then(|| Wording {
        detail: cut(&seen::masked(&detail)),
        ..Wording::new(cut(&seen::masked(&summary)))
    });

    let mut aliases = found.aliases.iter().cloned();
    StoredFinding {
        signature: found.signature.clone(),
        by_log: aliases.next(),
        further_aliases: aliases.collect(),
        reason: cut(reason),
        masked_reason: masked(reason).map(|it| cut(&it)),
        wording,
        steps_of_repeats: steps.iter().filter(is_shared).collect(),
        steps,
        reads,
        omitted,
        examined: Some(examined),
        text: text.map(|it| cut(&it)),
    }
}

/// The reason without its secrets, if it has any.
pub fn masked(reason: &str) -> Option<String> {
    Some(seen::masked(reason)).filter(|it| it != reason)
}

/// The question whether runs of this build have one of these failures.
pub fn wanted(patterns: &[Signature], prepared: &Prepared) -> Wanted {
    let lacks_detector = patterns.iter().any(Signature::is_race) && !prepared.detects_races();
    Wanted { lacks_detector, ..Wanted::any_of(patterns) }
}

/// What a run outside a soak showed.
pub struct Observed {
    pub observation: Observation,
    /// The signatures that no known failure accepts.
    pub rejected: BTreeSet<Signature>,
    /// [`Known::text_mismatches`] of their findings.
    pub text_mismatches: BTreeSet<String>,
}

pub fn observe(
    run: Option<&RunDir>,
    verdict: &RunVerdict,
    wanted: &Wanted,
    known: &Known,
) -> Observed {
    let named = |wanted| verdict.checks.iter().filter(move |it| it.verdict == wanted);
    let violated = named(CheckVerdict::Violation).filter(|it| !it.is_implied());
    let reason = violated.clone().next().map_or("", |it| &it.reason);
    let violated = Vec::from_iter(violated.map(|it| it.name.clone()));

    let findings = read(verdict, run.filter(|_| !known.failure.is_empty()));
    let failures = BTreeSet::from_iter(findings.iter().map(|it| known.identify(it, "")));
    let parts = known.accept(&Vec::from_iter(&findings), &violated, reason, "").parts;
    let rejected = BTreeSet::from_iter(parts.iter().filter_map(|part| {
        let is_other_line = |it: &&Signature| known.is_other_line(it, &failures.iter().collect());
        Some(part.signature()).filter(|it| part.entry.is_none() || is_other_line(it)).cloned()
    }));
    let unaccepted = parts.iter().filter(|part| part.entry.is_none());
    let text_mismatches = unaccepted.flat_map(|it| known.text_mismatches(it.cause, "")).collect();

    let aliases = causes::findings(verdict)
        .into_iter()
        .flat_map(|it| it.aliases.into_iter().chain([it.check.name.as_str().into(), it.signature]));
    let has_run = |name: &&str| {
        verdict.checks.iter().any(|it| it.name == *name && it.verdict != CheckVerdict::Skipped)
    };
    // A race is an alarm even in a system that has no other, and then only failing runs have that check.
    let required = wanted.signatures().iter().filter(|it| !it.is_race()).map(Signature::check);
    let undecided = named(CheckVerdict::Unknown).map(|it| it.name.as_str());

    let observation = Observation {
        failures,
        tolerated: BTreeMap::new(),
        aliases: aliases.collect(),
        is_rejected: !rejected.is_empty(),
        undecided: undecided.chain(required.filter(|it| !has_run(it))).map(str::to_owned).collect(),
        has_harness_failure: !verdict.harness_failures.is_empty(),
        lacks_effect: !verdict.faults.is_empty()
            && verdict.faults.iter().all(|it| it.effective == 0),
    };
    Observed { observation, rejected, text_mismatches }
}

/// For each finding: the faults up to its evidence, and the operations on its keys.
pub(crate) fn steps_before(run: &RunDir, findings: &[Finding]) -> Vec<Steps> {
    circumstances(run, findings).into_iter().map(|it| it.steps).collect()
}

/// What a run's records say about one of its findings.
pub struct Circumstances {
    pub steps: Steps,
    /// See [`key_of`].
    pub keys: BTreeSet<Option<String>>,
    /// The requests of the cited operations that change something.
    pub writes: BTreeSet<String>,
    /// When its evidence was complete.
    pub time: Option<u64>,
}

pub fn circumstances(run: &RunDir, findings: &[Finding]) -> Vec<Circumstances> {
    if findings.is_empty() {
        return Vec::new();
    }

    // A check without records of its findings has no times.
    let mut findings = findings.to_vec();
    locate(run, &mut findings);
    let history =
        Operations::read(run, &findings.iter().flat_map(|it| &it.operations).copied().collect());
    let mut faults = read_fault_log(&run.faults()).map_or_default(|it| it.records);
    faults.retain(|it| it.op == FaultOp::Inject);

    let of_finding = |finding: &Finding| {
        let cited =
            Vec::from_iter(finding.operations.iter().filter_map(|it| history.cited.get(it)));
        let time = finding.time_ns;
        let until = time.unwrap_or(u64::MAX);

        let faults = faults.iter().filter(|it| it.time <= until).map(|it| Need::Fault(&it.fault));
        let keys = history.keys_of(finding, &cited);
        let steps = faults.chain(history.kinds(&keys, until).map(Need::Operation)).collect();
        let writes = cited.iter().filter(|it| it.writes).map(|it| it.request()).collect();
        Circumstances { steps, keys, writes, time }
    };
    findings.iter().map(of_finding).collect()
}

/// The JSON text of an operation's key. An operation without one concerns every key.
pub fn key_of(op: &Op) -> Option<String> {
    (!op.key.is_null()).then(|| op.key.to_string())
}

/// What one pass over a history retains.
#[derive(Default)]
struct Operations {
    /// By key and kind: the time of the first operation, unless that kind only reads.
    firsts: BTreeMap<Option<String>, BTreeMap<String, u64>>,
    /// By line.
    cited: BTreeMap<u64, Op>,
}

impl Operations {
    fn read(run: &RunDir, lines: &BTreeSet<u64>) -> Operations {
        let mut all = Operations::default();
        for op in Op::all(run) {
            if op.writes {
                let first = all.firsts.entry(key_of(&op)).or_default().entry(op.f.clone());
                first.and_modify(|it| *it = op.invoked.min(*it)).or_insert(op.invoked);
            }
            if lines.contains(&op.line) {
                all.cited.insert(op.line, op);
            }
        }
        all
    }

    /// The keys of a finding's operations, and its own keys if operations have changed them.
    fn keys_of(&self, finding: &Finding, cited: &[&Op]) -> BTreeSet<Option<String>> {
        let names =
            finding.keys.iter().cloned().map(Some).filter(|it| self.firsts.contains_key(it));
        cited.iter().map(|it| key_of(it)).chain(names).collect()
    }

    /// The kinds of operation up to a time, in order. A finding without keys concerns them all.
    fn kinds(
        &self,
        keys: &BTreeSet<Option<String>>,
        until: u64,
    ) -> impl Iterator<Item = &str> + use<'_> {
        let own = match keys.is_empty() || keys.contains(&None) {
            true => Vec::from_iter(self.firsts.values()),
            false => keys.iter().chain([&None]).filter_map(|it| self.firsts.get(it)).collect(),
        };
        let mut firsts =
            Vec::from_iter(own.into_iter().flatten().filter(|(_, time)| **time <= until));
        firsts.sort_by_key(|(_, time)| **time);

        let mut seen = BTreeSet::new();
        firsts
            .into_iter()
            .map(|(kind, _)| kind.as_str())
            .filter(move |it| seen.insert(*it))
            .take(OPERATIONS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use results::FaultEvent;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_finding_has_the_earlier_faults_and_the_earlier_operations_on_its_key() {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create_unlinked(out.path(), 0, || 0).unwrap();
        let ops = [
            ("put", Some("a")),
            ("purge", Some("b")),
            ("compact", None),
            ("read", Some("a")),
            ("trim", Some("a")),
        ];
        let events = (1..).zip(ops).flat_map(|(time, (f, key))| {
            ["invoke", "ok"].map(|it| {
                json!({ "process": 0, "type": it, "f": f, "key": key, "time": time }).to_string()
                    + "\n"
            })
        });
        std::fs::write(run.history(), String::from_iter(events)).unwrap();
        let fault = |(time, kind)| {
            json!(FaultEvent::new(time, time, FaultOp::Inject, kind)).to_string() + "\n"
        };
        std::fs::write(run.faults(), [(2, "stall"), (5, "kill-one")].map(fault).concat()).unwrap();

        for (evidence, steps) in [
            (json!({ "lines": [[7, 8]] }), "stall, put, compact"),
            (json!([{ "time": 2 }]), "stall, put, purge"),
            (
                json!({ "calls": [{ "f": "read", "key": "\"b\"" }] }),
                "stall, kill-one, purge, compact",
            ),
        ] {
            let finding = Finding::of_json("x", "x".into(), "", evidence);
            assert_eq!(steps_before(&run, &[finding])[0].to_string(), steps);
        }
    }
}
