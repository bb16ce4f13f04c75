//! Reads a run's findings for [`crate::triage`], each with the steps that preceded it.

use std::collections::{BTreeMap, BTreeSet};

use results::evidence::Evidence;
use results::fault_log::read_fault_log;
use results::timeline::Op;
use results::{Check, CheckVerdict, FaultOp, RunDir, RunVerdict};

use crate::judge::signature::{self, Finding, Signature};
use crate::run::Prepared;
use crate::secrets::seen;
use crate::triage::finding::Cause;
use crate::triage::known::Known;
use crate::triage::needs::{Need, Steps};
use crate::triage::trial::{Observation, Wanted};

/// A finding's reason is truncated to this length.
const REASON_BYTES_MAX: usize = 2_000;
/// The kinds of operation that are recorded for a finding.
const OPERATIONS_MAX: usize = 100;

/// Every finding of a verdict, the most specific first. Only with its `run` do they have steps.
pub fn read(verdict: &RunVerdict, run: Option<&RunDir>) -> Vec<Cause> {
    let all = signature::every_cause(verdict);
    let checks = Vec::from_iter(all.iter().map(|it| &*it.check));
    let mut steps = run.map(|run| steps_before(run, &checks)).unwrap_or_default().into_iter();

    let cause = |found: &Finding<'_>| {
        let cut = |text: &str| text[..text.floor_char_boundary(REASON_BYTES_MAX)].to_owned();
        let reason = &found.check.reason;
        Cause {
            signature: found.signature.clone(),
            by_log: found.by_log(),
            reason: cut(reason),
            masked_reason: masked(reason).map(|it| cut(&it)),
            steps: steps.next().unwrap_or_default(),
            omitted: found.omitted(),
        }
    };
    all.iter().map(cause).collect()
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
        part.signature().filter(|it| part.entry.is_none() || is_other_line(it)).cloned()
    }));

    let aliases = signature::findings(verdict).into_iter().flat_map(|it| {
        it.by_log().into_iter().chain([it.check.name.as_str().into(), it.signature])
    });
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
    Observed { observation, rejected }
}

/// For each violated check: the faults up to its evidence, and the operations on its keys.
pub fn steps_before(run: &RunDir, checks: &[&Check]) -> Vec<Steps> {
    circumstances(run, checks).into_iter().map(|it| it.steps).collect()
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

pub fn circumstances(run: &RunDir, checks: &[&Check]) -> Vec<Circumstances> {
    if checks.is_empty() {
        return Vec::new();
    }

    let evidence = Vec::from_iter(checks.iter().map(|it| Evidence::of(it)));
    let history = Operations::read(run, &evidence.iter().flat_map(cited_lines).collect());
    let mut faults = read_fault_log(&run.faults()).map(|it| it.records).unwrap_or_default();
    faults.retain(|it| it.op == FaultOp::Inject);

    let of_check = |(check, evidence): (&&Check, &Evidence)| {
        let cited = Vec::from_iter(cited_lines(evidence).filter_map(|it| history.cited.get(&it)));
        let end = |op: &&Op| op.completed["time"].as_u64().unwrap_or(op.time());
        let first_record = evidence.records().first().and_then(|it| it.time);
        let time = cited.iter().map(end).max().or(first_record).or_else(|| evidence.last_time(run));
        let until = time.unwrap_or(u64::MAX);

        let faults = faults.iter().filter(|it| it.time <= until).map(|it| Need::Fault(&it.fault));
        let keys = history.keys_of(check, &cited);
        let steps = faults.chain(history.kinds(&keys, until).map(Need::Operation)).collect();
        let writes = cited.iter().filter(|it| !it.is_read()).map(|it| it.request()).collect();
        Circumstances { steps, keys, writes, time }
    };
    checks.iter().zip(&evidence).map(of_check).collect()
}

fn cited_lines(evidence: &Evidence) -> impl Iterator<Item = u64> {
    evidence.lines.iter().filter_map(|it| it.first().copied())
}

/// The JSON text of an operation's key. An operation without one concerns every key.
pub fn key_of(op: &Op) -> Option<String> {
    op.invoked.get("key").filter(|it| !it.is_null()).map(ToString::to_string)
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
            if let Some(kind) = op.invoked["f"].as_str().filter(|_| !op.is_read()) {
                let first = all.firsts.entry(key_of(&op)).or_default().entry(kind.to_owned());
                first.and_modify(|it| *it = op.time().min(*it)).or_insert(op.time());
            }
            if lines.contains(&op.line) {
                all.cited.insert(op.line, op);
            }
        }
        all
    }

    /// The keys of a finding's operations, or those in the key of `replicas`.
    fn keys_of(&self, check: &Check, cited: &[&Op]) -> BTreeSet<Option<String>> {
        let differing =
            check.evidence.pointer("/differing/0/key").unwrap_or(&check.evidence["unserved"]);
        let names = differing.as_object().into_iter().flat_map(|it| it.values()).chain([differing]);
        let names = names.map(|it| Some(it.to_string())).filter(|it| self.firsts.contains_key(it));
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
                json!({ "differing": [{ "key": { "stream": "b" } }] }),
                "stall, kill-one, purge, compact",
            ),
        ] {
            let check = Check::new("x", CheckVerdict::Violation, "").with_evidence(evidence);
            assert_eq!(steps_before(&run, &[&check])[0].to_string(), steps);
        }
    }
}
