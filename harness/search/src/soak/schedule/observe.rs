//! Converts a run's result into a log record, and applies the performance thresholds.

use std::collections::BTreeSet;

use cluster::manifest::Manifest;
use cluster::nemesis::needs::Need;
use judge::Suspicion;
use judge::causes::{earliest, ties};
use judge::signature::START;
use judge::triage::finding::StoredFinding;
use judge::{OK_UNDER_FAULTS, signature};
use results::coverage::Coverage;
use results::evidence::Evidence;
use results::{Check, CheckVerdict, Overall, RunDir, RunVerdict, Span};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::known::findings::{self, masked};
use crate::run::{Finished, RunResult};
use crate::soak::store::log::{Experiment, FaultTally, Omitted, Record};

/// The size of a record's further findings. A line of the log must stay below its limit.
const FURTHER_BYTES_MAX: usize = 400_000;

/// Performance thresholds. A run that crosses one fails, even if the system is correct.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Thresholds {
    /// Maximum time without a successful operation after a fault.
    pub outage_max: Option<Span>,
    /// Maximum p99 latency of successful operations.
    pub p99_max: Option<Span>,
    /// Minimum successful operations per second.
    pub throughput_min: Option<f64>,
}

impl Thresholds {
    /// The check names under which thresholds are reported.
    pub const NAMES: [&str; 3] = signature::THRESHOLDS;

    /// Whether each of these checks is a threshold.
    pub fn are_all(checks: &[String]) -> bool {
        checks.iter().all(|check| Thresholds::NAMES.contains(&check.as_str()))
    }

    /// The names of the thresholds that are set.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let set =
            [self.outage_max.is_some(), self.p99_max.is_some(), self.throughput_min.is_some()];
        Thresholds::NAMES.into_iter().zip(set).filter_map(|(name, is_set)| is_set.then_some(name))
    }

    /// A check for each threshold that the run crossed or did not measure.
    fn unmet(self, record: &Record) -> Vec<Check> {
        let ms = |span: Span| span.0.as_secs_f64() * 1e3;
        let outage = self.outage_max.map(|most| {
            let outage = record.outage_ms?;
            let why = format!("no operation succeeded for {outage:.0} ms, of {most} allowed");
            Some((outage > ms(most), why))
        });
        let latency = self.p99_max.map(|most| {
            let p99 = record.p99_ms?;
            let why = format!("the 99th percentile of latencies is {p99:.1} ms, of {most} allowed");
            Some((p99 > ms(most), why))
        });
        let throughput = self.throughput_min.map(|least| {
            let rate = record.ok_per_second?;
            let why = format!("{rate:.1} operations a second succeeded, fewer than {least}");
            Some((rate < least, why))
        });

        let all = Thresholds::NAMES.into_iter().zip([outage, latency, throughput]);
        let unmet = all.filter_map(|(name, measured)| match measured? {
            Some((is_crossed, why)) => {
                is_crossed.then(|| Check::new(name, CheckVerdict::Violation, why))
            }
            None => {
                Some(Check::new(name, CheckVerdict::Unknown, format!("{name} was not measured")))
            }
        });
        unmet.collect()
    }

    /// Adds the crossed thresholds to a verdict's stats, and returns whether there are any. They
    /// stay out of `checks`, which `check`, `replay` and `shrink` must be able to reproduce without
    /// the soak.
    pub fn note(self, record: &Record, verdict: &mut RunVerdict) -> bool {
        let mut crossed = self.unmet(record);
        crossed.retain(|check| record.violated.contains(&check.name));
        if !crossed.is_empty() {
            verdict.stats.insert(judge::THRESHOLDS_STAT.to_owned(), serde_json::json!(crossed));
        }
        !crossed.is_empty()
    }
}

/// Identifies a run: its position in the plan, and the version that it tests.
#[derive(Clone, Debug)]
pub struct Place {
    pub run: u64,
    pub cell: usize,
    pub seed: u64,
    pub system: String,
    pub omitted: Omitted,
    pub experiment: Option<Experiment>,
    pub ended_unix_ms: u64,
}

impl Place {
    /// A record without findings or measurements.
    pub fn record(self, verdict: Overall, reason: String) -> Record {
        let Place { run, cell, seed, system, omitted, experiment, ended_unix_ms } = self;
        Record {
            run,
            cell,
            seed,
            origin: None,
            is_steered: false,
            work: None,
            cost_ms: None,
            wall_ms: None,
            omitted,
            last_burst: Default::default(),
            refused: BTreeSet::new(),
            hang: None,
            suspicions: Vec::new(),
            case_missed: None,
            is_starved: false,
            base: None,
            cpu_ms: None,
            node_cpu: None,
            system,
            verdict,
            violated: Vec::new(),
            causes: Vec::new(),
            ties: 0,
            further: Vec::new(),
            suspects: None,
            experiment,
            undecided: Vec::new(),
            cut_short: false,
            masked_reason: masked(&reason),
            reason,
            ok: 0,
            ok_under_faults: None,
            disruption: None,
            faults: Some(Default::default()),
            ineffective_groups: None,
            p99_ms: None,
            outage_ms: None,
            ok_per_second: None,
            ended_unix_ms,
            exercised: None,
            kept: None,
        }
    }
}

/// The log record of a run whose directory is not at hand.
pub fn record(place: Place, result: &RunResult, thresholds: Thresholds) -> Record {
    record_in(None, place, result, thresholds)
}

/// The log record of a run. Its directory supplies the steps of its findings.
pub(crate) fn record_in(
    run: Option<&RunDir>,
    place: Place,
    result: &RunResult,
    thresholds: Thresholds,
) -> Record {
    let verdict = match result {
        RunResult::Judged(verdict) => verdict,
        RunResult::NeverServed(why) | RunResult::Unsupported(why) => {
            let undecided = vec![START.to_owned()];
            let is_suspect = matches!(result, RunResult::NeverServed(_));
            let suspicions =
                Vec::from_iter(is_suspect.then(|| Suspicion::new(START, None, why).into()));
            return Record { undecided, suspicions, ..place.record(Overall::Unknown, why.clone()) };
        }
    };

    let names = |wanted| {
        let checks = verdict.checks.iter().filter(|it| it.verdict == wanted && !it.is_implied());
        let mut names: Vec<String> = checks.map(|check| check.name.clone()).collect();
        names.sort();
        names.dedup();
        names
    };
    let number = |name: &str| verdict.stats.get("performance")?.get(name)?.as_f64();
    let injected = verdict.faults.iter().filter(|it| it.injected > 0);
    let faults = injected.map(|it| {
        (it.fault.clone(), FaultTally { injected: it.injected, effective: it.effective })
    });

    let coverage = Coverage::of(verdict);
    let mut record = Record {
        faults: Some(faults.collect()),
        ineffective_groups: ineffective_groups(verdict),
        ok_under_faults: verdict.stats.get(OK_UNDER_FAULTS).and_then(Json::as_u64),
        violated: names(CheckVerdict::Violation),
        undecided: names(CheckVerdict::Unknown),
        ok: verdict.stats.get("ok").and_then(Json::as_u64).unwrap_or(0),
        disruption: judge::Disruption::of(verdict),
        refused: coverage
            .iter()
            .flat_map(|it| &it.templates)
            .filter(|(_, has_succeeded)| !**has_succeeded)
            .map(|(source, _)| source.clone())
            .collect(),
        hang: verdict.checks.iter().find_map(hang_of),
        suspicions: Suspicion::all(verdict).into_iter().map(Into::into).collect(),
        exercised: coverage.map(|it| it.counts),
        p99_ms: number("latency_ms_p99"),
        outage_ms: number("outage_ms"),
        ok_per_second: number("ok_per_second"),
        ..place.record(verdict.verdict, reason(verdict))
    };
    add_findings(&mut record, findings::read(verdict, run));
    record.ties = ties(verdict);

    // The performance of an incomplete run, or of one with a harness failure, is meaningless.
    if record.verdict != Overall::HarnessFailure && !is_cut_short(result) {
        for check in thresholds.unmet(&record) {
            if check.verdict == CheckVerdict::Violation {
                let (signature, reason) = (check.name.as_str().into(), check.reason.clone());
                let faults = record.faults.iter().flat_map(|it| it.keys());
                let steps = faults.map(|it| Need::Fault(it)).collect();
                record.causes.push(StoredFinding {
                    signature,
                    reason,
                    steps,
                    ..StoredFinding::default()
                });
            }

            let (names, verdict) = match check.verdict {
                CheckVerdict::Violation => (&mut record.violated, Overall::Violation),
                _ => (&mut record.undecided, Overall::Unknown),
            };
            names.push(check.name);
            names.sort();
            if record.verdict != verdict && record.verdict != Overall::Violation {
                (record.verdict, record.reason) = (verdict, check.reason);
                record.masked_reason = None;
            }
        }
    }

    record
}

fn add_findings(record: &mut Record, findings: Vec<StoredFinding>) {
    let mut bytes = 0;
    for finding in findings {
        let Some(first) = record.causes.iter_mut().find(|it| it.signature == finding.signature)
        else {
            record.causes.push(finding);
            continue;
        };

        bytes += serde_json::to_vec(&finding).map_or(0, |it| it.len());
        if bytes > FURTHER_BYTES_MAX {
            first.absorb(&finding);
        } else if *first != finding {
            record.further.push(finding);
        }
    }
}

/// [`Record::ineffective_groups`], from the evidence of an undecided `vacuity` check.
fn ineffective_groups(verdict: &RunVerdict) -> Option<BTreeSet<String>> {
    let is_vacuous = |it: &&Check| it.name == "vacuity" && it.verdict == CheckVerdict::Unknown;
    let evidence = &verdict.checks.iter().find(is_vacuous)?.evidence;
    Some(BTreeSet::deserialize(&evidence["ineffective_groups"]).unwrap_or_default())
}

fn hang_of(check: &Check) -> Option<String> {
    (check.verdict == CheckVerdict::Unknown).then(|| Evidence::of(check).circumstance)?
}

/// The reason of the first check with the run's verdict, or of the first harness failure.
fn reason(verdict: &RunVerdict) -> String {
    match verdict.verdict {
        Overall::Violation => return earliest(verdict).map_or_default(|it| it.reason),
        Overall::Unknown => {}
        Overall::Valid => return String::new(),
        Overall::HarnessFailure => {
            let failure = verdict.harness_failures.first();
            return failure
                .map_or(String::new(), |it| format!("while {}: {}", it.during, it.reason));
        }
    }

    // A breach of the node contract may be the cause of every other undecided check.
    let checks = || verdict.checks.iter().filter(|check| check.verdict == CheckVerdict::Unknown);
    let breach = checks().find(|check| check.name == "node-contract");
    let first = breach.or_else(|| checks().min_by_key(|it| hang_of(it).is_none()));
    first.map_or(String::new(), |check| check.reason.clone())
}

/// Whether a run did not complete.
pub fn is_cut_short(result: &RunResult) -> bool {
    match result {
        RunResult::Judged(verdict) => verdict
            .checks
            .iter()
            .any(|check| check.name == "completed" && check.verdict == CheckVerdict::Unknown),
        RunResult::NeverServed(_) | RunResult::Unsupported(_) => true,
    }
}

/// The situations, `sometimes` assertions and log patterns that a run exercised.
pub fn exercised(result: &RunResult) -> Option<Coverage> {
    let RunResult::Judged(verdict) = result else { return None };
    Coverage::of(verdict)
}

/// The names of the checks that were not skipped.
pub fn checks(result: &RunResult) -> Vec<String> {
    let RunResult::Judged(verdict) = result else { return Vec::new() };
    let made = verdict.checks.iter().filter(|check| check.verdict != CheckVerdict::Skipped);
    made.map(|check| check.name.clone()).collect()
}

/// See [`Record::cost_ms`].
pub fn cost_ms(finished: &Finished) -> Option<u64> {
    let manifest = Manifest::read(&finished.run_dir.manifest()).ok()?;
    Some(manifest.traced_cpu_ms? + finished.stats?.cpu.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn place() -> Place {
        Place {
            run: 3,
            cell: 0,
            seed: 103,
            system: String::new(),
            omitted: Omitted::new(),
            experiment: None,
            ended_unix_ms: 0,
        }
    }

    fn judged(checks: &[(&str, CheckVerdict)]) -> RunResult {
        let checks =
            checks.iter().map(|(name, verdict)| Check::new(name, *verdict, format!("why {name}")));
        let mut verdict = RunVerdict::new("x", checks.collect(), Vec::new());
        verdict.stats.insert(
            "performance".to_owned(),
            json!({"latency_ms_p99": 40.0, "outage_ms": 700.0, "ok_per_second": 90.0}),
        );
        RunResult::Judged(Box::new(verdict))
    }

    #[test]
    fn a_record_has_the_reason_of_its_worst_check() {
        use CheckVerdict::{Unknown, Valid, Violation};
        let checks = [("b", Unknown), ("c", Violation), ("a", Violation), ("d", Valid)];
        let record = record(place(), &judged(&checks), Thresholds::default());
        assert_eq!(record.violated, ["a", "c"]);
        assert_eq!(record.undecided, ["b"]);
        assert_eq!((record.reason.as_str(), record.verdict), ("why c", Overall::Violation));
        assert_eq!(record.p99_ms, Some(40.0));
    }

    #[test]
    fn a_crossed_threshold_is_a_failure() {
        let span = |text: &str| Some(text.parse().unwrap());
        let crossed = |thresholds, verdict| {
            let record = record(place(), &judged(&[("a", verdict)]), thresholds);
            (record.violated.join(" "), record.verdict)
        };
        let strict = Thresholds {
            outage_max: span("500ms"),
            p99_max: span("30ms"),
            throughput_min: Some(100.0),
        };
        assert_eq!(strict.names().count(), 3);
        assert_eq!(
            crossed(strict, CheckVerdict::Valid),
            ("latency outage throughput".to_owned(), Overall::Violation)
        );
        assert_eq!(crossed(strict, CheckVerdict::Unknown).1, Overall::Violation);
        let cut = judged(&[("completed", CheckVerdict::Unknown)]);
        assert_eq!(record(place(), &cut, strict).verdict, Overall::Unknown);
        let mild = Thresholds {
            outage_max: span("1s"),
            p99_max: span("40ms"),
            throughput_min: Some(90.0),
        };
        assert_eq!(crossed(mild, CheckVerdict::Valid), (String::new(), Overall::Valid));
    }

    #[test]
    fn a_vacuous_run_is_recorded_with_its_ineffective_groups() {
        let check = Check::new("vacuity", CheckVerdict::Unknown, "")
            .with_evidence(json!({"ineffective_groups": ["kill"]}));
        let result = RunResult::Judged(Box::new(RunVerdict::new("x", vec![check], Vec::new())));
        let groups = record(place(), &result, Thresholds::default()).ineffective_groups;
        assert_eq!(Vec::from_iter(groups.unwrap()), ["kill"]);
    }

    #[test]
    fn a_threshold_without_a_measurement_is_undecided() {
        let checks = vec![Check::new("a", CheckVerdict::Valid, "")];
        let result = RunResult::Judged(Box::new(RunVerdict::new("x", checks, Vec::new())));
        let thresholds = Thresholds { throughput_min: Some(1.0), ..Thresholds::default() };
        let record = record(place(), &result, thresholds);
        assert_eq!(
            (record.verdict, &*record.reason),
            (Overall::Unknown, "throughput was not measured")
        );
    }

    #[test]
    fn a_run_whose_nodes_never_serve_is_undecided() {
        let result = RunResult::NeverServed("no answer".to_owned());
        let record = record(place(), &result, Thresholds::default());
        assert_eq!(
            (record.verdict, record.undecided),
            (Overall::Unknown, vec!["start".to_owned()])
        );
    }
}
