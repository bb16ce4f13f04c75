//! Repeats a run of the changed build (the *candidate*) on the build before the change (the
//! *base*), with the same scenario and seed.
//!
//! It reads the findings and histories of both runs for [`judge::triage::pair`], which does no I/O
//! and decides which findings the base has too.

use std::collections::{BTreeMap, BTreeSet};

use cluster::manifest::Manifest;
use cluster::secrets::seen;
use cluster::words::truncate;
use judge::COMMANDS;
use judge::causes::{every_cause, examined};
use judge::finding::Finding;
use judge::signature::Signature;
use judge::triage::pair::{ComparedFinding, Onset, Pair, Side, Symptom};
use results::evidence::Examined;
use results::{Check, CheckVerdict, RunDir, RunVerdict, Settings};

use super::base::Base;
use super::divergence;
use super::history::{Difference, History};
use crate::executor::launcher::Launcher;
use crate::known::findings::{Circumstances, circumstances};
use crate::run::{Finished, RunResult};

const PROBLEM_CHARS: usize = 500;
const SAME_SERVER: &str = "both launch scripts start the same installed server, so nothing is compared: let each start the server of its own build";

/// A run of the candidate, and what the base did in its scenario.
pub struct Compared {
    /// With its seed, and with what that seed drew.
    pub scenario: Settings,
    pub run: RunDir,
    pub manifest: Manifest,
    pub verdict: RunVerdict,
    pub pair: Pair,
    pub difference: Option<Difference>,
    /// By signature that only the candidate has: for how long before it the runs had differed.
    pub diverged_ns: BTreeMap<Signature, u64>,
    /// Whether dropping it deletes the run.
    pub is_temporary: bool,
}

impl Drop for Compared {
    fn drop(&mut self) {
        if self.is_temporary {
            let _ = std::fs::remove_dir_all(self.run.path());
        }
    }
}

#[derive(Clone, Copy)]
pub struct Builds<'a> {
    pub candidate: Launcher<'a>,
    pub base: &'a Base,
}

impl Builds<'_> {
    /// Runs a scenario on both builds; `None` if the candidate's run has no verdict.
    pub fn run(&self, scenario: &Settings) -> Option<Compared> {
        self.adopt(self.candidate.run(scenario)?)
    }

    /// Like [`Builds::compare`], for a temporary run.
    pub fn adopt(&self, finished: Finished) -> Option<Compared> {
        let mut compared = self.compare(&finished);
        match &mut compared {
            Some(compared) => compared.is_temporary = true,
            None => _ = std::fs::remove_dir_all(finished.run_dir.path()),
        }
        compared
    }

    /// Repeats a run of the candidate on the base; `None` if it has no verdict.
    pub fn compare(&self, finished: &Finished) -> Option<Compared> {
        let Finished { run_dir: run, result, .. } = finished;
        let RunResult::Judged(verdict) = result else { return None };
        let manifest = Manifest::read(&run.manifest()).ok()?;
        let scenario = Settings { seed: Some(manifest.seed), ..manifest.scenario.clone() };
        let history = History::read(run);
        let candidate = Side { detects_races: true, ..side(run, verdict, &history) };

        let mut diverged_ns = BTreeMap::new();
        let of_base = self.base.run(&self.candidate, &scenario).and_then(|it| {
            let read = match &it.result {
                _ if self.base.has_same_server(&it, finished, self.candidate.prepared) => {
                    Err(SAME_SERVER.to_owned())
                }
                RunResult::Judged(of_base) => {
                    let its = History::read(&it.run_dir);
                    let base = side(&it.run_dir, of_base, &its);
                    diverged_ns = distances(verdict, &candidate.alone(&base), [run, &it.run_dir]);
                    Ok((base, history.first_difference(&its)))
                }
                RunResult::NeverServed(why) | RunResult::Unsupported(why) => {
                    Err(format!("it does not start: {why}"))
                }
            };
            let _ = std::fs::remove_dir_all(it.run_dir.path());
            read
        });
        let (base, difference) = of_base.unwrap_or_else(|why| {
            let why = truncate(&seen::masked(&why), PROBLEM_CHARS);
            (Side { problem: Some(why), ..Side::default() }, None)
        });

        let pair =
            Pair { candidate, base: Side { detects_races: self.base.detects_races, ..base } };
        let (run, verdict) = (run.clone(), RunVerdict::clone(verdict));
        Some(Compared {
            scenario,
            run,
            manifest,
            verdict,
            pair,
            difference,
            diverged_ns,
            is_temporary: false,
        })
    }
}

/// The time from the first difference of two runs to the onset of each of these signatures.
fn distances(
    verdict: &RunVerdict,
    signatures: &BTreeSet<Signature>,
    [candidate, base]: [&RunDir; 2],
) -> BTreeMap<Signature, u64> {
    let diverged_at = std::cell::LazyCell::new(|| divergence::first(candidate, base));
    let mut distances = BTreeMap::new();
    for finding in every_cause(verdict) {
        let signature = finding.signature.in_any_build();
        if let Some(onset) = finding.onset_ns.filter(|_| signatures.contains(&signature)) {
            distances.entry(signature).or_insert(onset.saturating_sub(*diverged_at));
        }
    }
    distances
}

/// The first finding of a run with this symptom, or else with its signature.
pub fn find(run: &RunDir, verdict: &RunVerdict, wanted: &Symptom) -> Option<Finding> {
    let all = findings(run, verdict).filter(|it| it.finding.signature == wanted.signature);
    let Located { finding, .. } =
        all.min_by_key(|it| symptom(&it.finding, &it.around) != *wanted)?;
    Some(finding)
}

/// A finding, and its circumstances in the run.
struct Located {
    finding: Finding,
    around: Circumstances,
}

fn findings(run: &RunDir, verdict: &RunVerdict) -> impl Iterator<Item = Located> {
    let all = every_cause(verdict);
    let around = circumstances(run, &all);
    all.into_iter().zip(around).map(|(finding, around)| Located { finding, around })
}

fn symptom(finding: &Finding, Circumstances { keys, .. }: &Circumstances) -> Symptom {
    let key = keys.first().filter(|_| keys.len() == 1).cloned().flatten();
    Symptom { signature: finding.signature.clone(), key }
}

fn side(run: &RunDir, verdict: &RunVerdict, history: &History) -> Side {
    let instance = |Located { finding, around }| ComparedFinding {
        symptom: symptom(&finding, &around),
        context: context(&finding, &examined(verdict, &finding), &around, history),
        repeats: finding.repeats.as_ref().map_or(0, |it| it.count as usize),
        onset: (around.keys.is_empty() && !cites_operations(&finding)).then(|| Onset {
            faults: around.steps.faults.iter().cloned().collect(),
            operations: history.until(around.time.unwrap_or(u64::MAX)).count(),
        }),
        writes: around.writes,
    };
    let is_decided = |it: &&Check| match it.verdict {
        CheckVerdict::Violation => !matches!(Examined::of(it), Some(Examined::Partial { .. })),
        verdict => verdict == CheckVerdict::Valid,
    };
    let is_cut = |it: &&Check| it.name == "completed" && it.verdict == CheckVerdict::Unknown;
    let problem = (verdict.harness_failures.first().map(|it| &it.reason)).or(verdict
        .checks
        .iter()
        .find(is_cut)
        .map(|it| &it.reason));

    Side {
        findings: findings(run, verdict).map(instance).collect(),
        decided: verdict.checks.iter().filter(is_decided).map(|it| it.name.clone()).collect(),
        ok: verdict.stats.get("ok").and_then(|it| it.as_u64()).unwrap_or(0),
        unsupported_triggers: Manifest::read(&run.manifest())
            .map_or(0, |it| it.unsupported_triggers.len()),
        detects_races: false,
        problem: problem.map(|it| truncate(&seen::masked(it), PROBLEM_CHARS)),
    }
}

/// Whether it is an anomaly of the run's history, or of one that test commands wrote.
fn cites_operations(finding: &Finding) -> bool {
    !finding.evidence.operations.is_empty()
}

/// What two findings of a symptom must share to be equal.
fn context(
    finding: &Finding,
    examined: &Examined,
    around: &Circumstances,
    history: &History,
) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    let is_message = finding.signature.is_message() || finding.signature.is_of(COMMANDS);

    // The reason of a message has times and source lines, and that of an anomaly has line numbers.
    if is_message {
        finding.nodes.iter().for_each(|it| _ = hasher.update(it.as_str().as_bytes()));
    } else if finding.operations.is_empty() {
        hasher.update(finding.check.reason.as_bytes());
    }

    // A regression may lie in whatever the check did not examine or list, so that must be equal too.
    let has_unlisted = match examined {
        Examined::Partial { .. } => true,
        // Another message would have been listed.
        _ if is_message => false,
        Examined::Whole | Examined::EachKey { .. } => finding.repeats.is_some(),
        _ => true,
    };
    match around.time {
        _ if has_unlisted => history.hash_keys(&BTreeSet::new(), &mut hasher),
        Some(time) if finding.operations.is_empty() => {
            history.until(time).for_each(|it| _ = hasher.update(it.as_bytes()))
        }
        None if is_message => {}
        _ => history.hash_keys(&around.keys, &mut hasher),
    }
    hasher.finalize().into()
}

#[cfg(test)]
mod tests {
    use cluster::programs::runner::{DIRECTORY, HISTORY};
    use serde_json::json;

    use super::*;

    fn reads(of_b: u64) -> String {
        let events = [("a", 1), ("b", of_b)].into_iter().flat_map(|(key, value)| {
            ["invoke", "ok"].map(|it| json!({ "process": 0, "type": it, "f": "read", "key": key, "value": value, "time": 1 }))
        });
        events.map(|it| it.to_string() + "\n").collect()
    }

    /// A run with a finding on the key `a`. The values are those of `b`, in the run's history and in
    /// that of its test commands.
    fn side_with(examined: &Examined, [own, recorded]: [u64; 2]) -> Side {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create_unlinked(out.path(), 0, || 0).unwrap();
        std::fs::write(run.history(), reads(own)).unwrap();
        std::fs::create_dir_all(run.path().join(DIRECTORY)).unwrap();
        std::fs::write(run.path().join(DIRECTORY).join(HISTORY), reads(recorded)).unwrap();

        let found = Finding::of_json("x", "x".into(), "", json!({ "lines": [[1, 2]] }));
        let verdict =
            RunVerdict::new("run", vec![found.alone(examined.clone()).store()], Vec::new());
        side(&run, &verdict, &History::read(&run))
    }

    #[test]
    fn an_equal_finding_of_the_base_excuses_only_what_was_examined() {
        for (examined, values, is_excused) in [
            (Examined::Whole, [2, 1], true),
            (Examined::EachKey { unexamined: 1 }, [2, 1], true),
            (Examined::EachKind, [1, 1], true),
            (Examined::EachKind, [2, 1], false),
            (Examined::EachKind, [1, 2], false),
            (Examined::UpTo { unexamined: 1, rest: String::new() }, [2, 1], false),
        ] {
            let pair = Pair {
                candidate: side_with(&examined, values),
                base: side_with(&examined, [1, 1]),
            };
            assert_eq!(pair.suspects().is_empty(), is_excused, "{examined:?} {values:?}");
        }
    }
}
