//! Repeats a run of the candidate on the base, and reads both for [`crate::triage::pair`].

use std::collections::BTreeSet;
use std::sync::OnceLock;

use results::evidence::{Evidence, Omitted};
use results::{Check, CheckVerdict, RunDir, RunVerdict, Settings};

use super::base::Base;
use super::history::{Difference, History};
use crate::judge::signature::{Finding, every_cause};
use crate::manifest::Manifest;
use crate::run::{Finished, RunResult};
use crate::search::findings::{Circumstances, circumstances};
use crate::search::launcher::Launcher;
use crate::secrets::seen;
use crate::triage::pair::{Instance, Onset, Pair, Side, Symptom};
use crate::words::truncate;

const PROBLEM_CHARS: usize = 500;

/// A run of the candidate, and what the base did in its scenario.
pub struct Compared {
    /// With its seed, and with what that seed drew.
    pub scenario: Settings,
    pub run: RunDir,
    pub manifest: Manifest,
    pub verdict: RunVerdict,
    pub pair: Pair,
    pub difference: Option<Difference>,
    /// The trials of its whole script, which serve each of its suspicions.
    pub trials: OnceLock<Vec<Pair>>,
    /// Whether dropping it deletes the run.
    pub is_temporary: bool,
}

impl Compared {
    /// Whether equal findings in runs of this scenario point to one bug. A generated workload makes
    /// other requests under each schedule, so only a message does.
    pub fn identifies(&self, Symptom { signature, .. }: &Symptom) -> bool {
        !self.scenario.op.is_empty() || signature.is_message() && !signature.is_vague()
    }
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
    pub fn compare(&self, Finished { run_dir: run, result, .. }: &Finished) -> Option<Compared> {
        let RunResult::Judged(verdict) = result else { return None };
        let manifest = Manifest::read(&run.manifest()).ok()?;
        let scenario = update!(Settings { seed: Some(manifest.seed), ..manifest.scenario.clone() });
        let history = History::read(run);
        let candidate = Side { detects_races: true, ..side(run, verdict, &history) };

        let of_base = self.base.run(&self.candidate, &scenario).and_then(|it| {
            let read = match it.result {
                RunResult::Judged(verdict) => {
                    let its = History::read(&it.run_dir);
                    Ok((side(&it.run_dir, &verdict, &its), history.first_difference(&its)))
                }
                RunResult::NeverServed(why) | RunResult::Unsupported(why) => Err(why),
            };
            let _ = std::fs::remove_dir_all(it.run_dir.path());
            read
        });
        let (base, difference) = of_base.unwrap_or_else(|why| {
            let why = truncate(&seen::masked(&why), PROBLEM_CHARS);
            (Side { problem: Some(format!("it does not start: {why}")), ..Side::default() }, None)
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
            trials: OnceLock::new(),
            is_temporary: false,
        })
    }
}

/// The first finding of a run with this symptom, or else with its signature.
pub fn find(run: &RunDir, verdict: &RunVerdict, wanted: &Symptom) -> Option<Check> {
    let all = findings(run, verdict).filter(|it| it.finding.signature == wanted.signature);
    let Located { finding, .. } =
        all.min_by_key(|it| symptom(&it.finding, &it.around) != *wanted)?;
    Some(finding.check.into_owned())
}

/// A finding, and its circumstances in the run.
struct Located<'a> {
    finding: Finding<'a>,
    around: Circumstances,
}

fn findings<'a>(run: &RunDir, verdict: &'a RunVerdict) -> impl Iterator<Item = Located<'a>> {
    let all = every_cause(verdict);
    let around = circumstances(run, &Vec::from_iter(all.iter().map(|it| &*it.check)));
    all.into_iter().zip(around).map(|(finding, around)| Located { finding, around })
}

fn symptom(finding: &Finding<'_>, Circumstances { keys, .. }: &Circumstances) -> Symptom {
    let key = keys.first().filter(|_| keys.len() == 1).cloned().flatten();
    Symptom { signature: finding.signature.clone(), key }
}

fn side(run: &RunDir, verdict: &RunVerdict, history: &History) -> Side {
    let instance = |Located { finding, around }| Instance {
        symptom: symptom(&finding, &around),
        context: context(&finding, &around, history),
        onset: around.keys.is_empty().then(|| Onset {
            faults: around.steps.faults.iter().cloned().collect(),
            operations: history.until(around.time.unwrap_or(u64::MAX)).count(),
        }),
        writes: around.writes,
    };
    let is_decided =
        |it: &&Check| matches!(it.verdict, CheckVerdict::Valid | CheckVerdict::Violation);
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

/// What two findings of a symptom must share to be equal.
fn context(finding: &Finding<'_>, around: &Circumstances, history: &History) -> [u8; 32] {
    let (mut hasher, evidence) = (blake3::Hasher::new(), Evidence::of(&finding.check));
    let is_message = finding.signature.is_message() || !evidence.records().is_empty();

    // The reason of a message has times and source lines, and that of an anomaly has line numbers.
    if let Some(node) = evidence.records().first().and_then(|it| it.node.as_ref()) {
        hasher.update(node.as_str().as_bytes());
    } else if !is_message && evidence.lines.is_empty() {
        hasher.update(finding.check.reason.as_bytes());
    }

    // A checker lists only the first anomaly of a kind on each key. A regression may add a later
    // one, so the rest of the key's history must be equal too.
    let has_unlisted = finding.omitted().is_some_and(|it| it == Omitted::Findings || !is_message);
    match around.time {
        _ if has_unlisted => history.hash_keys(&BTreeSet::new(), &mut hasher),
        Some(time) if evidence.lines.is_empty() => {
            history.until(time).for_each(|it| _ = hasher.update(it.as_bytes()))
        }
        None if is_message => {}
        _ => history.hash_keys(&around.keys, &mut hasher),
    }
    hasher.finalize().into()
}
