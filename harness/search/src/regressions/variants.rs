//! Variations of a failing run, to measure how often a possibly changed system still fails.
//!
//! A small change often leaves a lockstep run identical up to the failure, and forks with other
//! timing test that state. After a larger change the run takes another path from the start. For
//! that case the recorded faults are repeated under other seeds, aimed at the same roles.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use cluster::manifest::Manifest;
use cluster::nemesis::schedule::stage;
use judge::Suspicion;
use judge::causes::{causes, every_cause};
use judge::finding::Finding;
use judge::signature::{START, Signature};
use judge::triage::finding::StoredFinding;
use judge::triage::known::Known;
use judge::triage::recurrence::{Measurement, Presence, Recurrence};
use judge::triage::statistics::Rate;
use judge::triage::trial::{Role, Runs, Trial, Wanted};
use results::scenario::{Fork, Mark, Mode};
use results::script::{SCRIPT_IDS, ScriptedFault};
use results::{Error, RunDir, RunVerdict, Settings, Span, exit_code};
use serde::Serialize;
use workloads::random::Stream;

use crate::executor::launcher::{Launcher, violations};
use crate::known::findings::{Observed, observe};
use crate::regressions::repetition::Repetition;
use crate::regressions::roles::{Casting, unpin_site};
use crate::regressions::undecided::Problem;
use crate::run::RunResult;

/// How a variation differs from the recorded run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    Unchanged,
    /// A fork before the finding, with the same fault schedule.
    #[serde(rename = "branch")]
    Fork,
    /// The recorded faults under another seed.
    OtherSeed,
}

/// An endless, deterministic sequence of variations.
pub struct Variations {
    base: Settings,
    with_roles: Settings,
    /// Forks begin before this time of the run, in ns.
    horizon: u64,
    /// The number of variations before the first fork. Forks share their start, so they are no
    /// independent evidence that a failure is gone.
    pub unforked: u32,
    /// Whether they repeat a regression test's script, which each must follow.
    is_test: bool,
}

impl Variations {
    /// The variations of a scenario, given a run of it and the time of its finding.
    pub fn of(base: &Settings, run: &RunDir, found_at: Option<u64>) -> Result<Variations, Error> {
        let times = Manifest::read(&run.manifest())?.times;
        let mut fault = Casting::of(run)?.faults;
        if !scripts_sites(base) {
            fault.iter_mut().for_each(unpin_site);
        }
        // A scripted fault whose trigger did not fire in this run may fire in another.
        for (default, script) in (SCRIPT_IDS..).zip(&base.fault) {
            let id = script.id.or(Some(default));
            if !fault.iter().any(|injected| injected.id == id) {
                fault.push(ScriptedFault { id, ..script.clone() });
            }
        }
        let with_roles = Settings { faults: vec!["none".into()], fault, ..base.clone() };
        let horizon = found_at.into_iter().chain(times.healed_at).min().or(times.end).unwrap_or(0);
        let (base, with_roles) = (base.clone(), with_roles.unforked());
        Ok(Variations { base, with_roles, horizon, unforked: 0, is_test: false })
    }

    /// A regression test under other seeds, as `shrink` measures it. In real time the seed stays.
    pub(crate) fn of_test(test: &Settings) -> Variations {
        // With this mark, the judge checks that each scripted fault took effect.
        let base = Settings { mark: Some(Mark::MustStayFixed), ..test.clone() };
        let with_roles = base.clone().unforked();
        Variations { base, with_roles, horizon: 0, unforked: u32::MAX, is_test: true }
    }

    /// The variation with this number. Number 0 is the scenario itself.
    pub fn get(&self, number: u32) -> Variation {
        let mut draw = Stream::new(self.base.seed.unwrap_or(0), "variants").at(number.into());
        let seed = draw.below(1 << 32);
        let is_lockstep = self.base.mode == Mode::Lockstep;
        if number == 0 || self.is_test && !is_lockstep {
            Variation { kind: Kind::Unchanged, scenario: self.base.clone() }
        } else if is_lockstep && number >= self.unforked && number % 2 == 1 {
            let at = Duration::from_micros(draw.below(self.horizon / 1_000 + 1));
            let mut fork = Fork::new(Span(at), seed);
            fork.keep_faults = true;
            Variation { kind: Kind::Fork, scenario: self.base.forked(fork) }
        } else {
            let scenario = Settings { seed: Some(seed), ..self.with_roles.clone() };
            Variation { kind: Kind::OtherSeed, scenario }
        }
    }

    /// Adds these variations to `results` while `goes_on`, in lockstep `workers` at a time. Keeps one run for each
    /// set of violated checks, and another if the same checks fail with a different signature.
    pub fn measure(
        &self,
        numbers: Range<u32>,
        workers: usize,
        mut results: VariationResults,
        launcher: &Launcher<'_>,
        mut goes_on: impl FnMut(&VariationResults) -> bool,
    ) -> VariationResults {
        // Under another seed, a drawn stall may never fire. A site that the scenario scripts must.
        let launcher = Launcher { optional_sites: !scripts_sites(&self.base), ..*launcher };

        let scenarios = numbers.map(|number| {
            let Variation { kind, scenario } = self.get(number);
            ((number, kind, scenario.seed), scenario)
        });

        Repetition { launcher, workers }.each(scenarios, Some, |(number, kind, seed), finished| {
            let Some(finished) = finished else {
                results.undecide(exit_code::USAGE, "the run could not be started".to_owned());
                return false;
            };
            let path = finished.run_dir.path();
            let mut is_kept = false;
            match &finished.result {
                RunResult::Judged(verdict) => {
                    let role = match kind {
                        _ if number == 0 => Role::OwnSeed,
                        Kind::Fork => Role::Biased,
                        Kind::Unchanged | Kind::OtherSeed => Role::Independent,
                    };
                    let run = Judged { verdict, dir: Some(&finished.run_dir), seed };
                    is_kept = results.add(kind, role, run);

                    let violated = example_name(verdict, results.wanted.signatures());
                    is_kept |= !violated.is_empty()
                        && results.examples.entry(violated).or_insert(path.to_owned()) == path;
                }
                RunResult::NeverServed(why) => results.never_served(why),
                RunResult::Unsupported(why) => results.undecide(exit_code::USAGE, why.clone()),
            }
            if !is_kept {
                let _ = std::fs::remove_dir_all(path);
            }
            goes_on(&results)
        });
        results
    }
}

/// The key under which a run is kept: its violated checks. A suffix marks a different failure of a
/// recorded check, so that such a run is kept too.
fn example_name(verdict: &RunVerdict, recorded: &[Signature]) -> String {
    let violated = violations(verdict);
    let shares_check = recorded.iter().any(|it| violated.iter().any(|check| it.is_of(check)));
    let is_other = shares_check && recorded.iter().all(|it| it.find(verdict).is_none());
    violated.join(", ") + if is_other { "; another failure" } else { "" }
}

/// The failures of a run that cannot be consequences of the wanted one. One bug often causes several
/// anomalies, but a message or another key points to another bug.
fn distinct_failures(verdict: &RunVerdict, wanted: &[Signature]) -> BTreeSet<Signature> {
    let all = every_cause(verdict);
    let own = all.iter().filter(|it| wanted.iter().any(|pattern| it.matches(pattern)));
    let keys = BTreeSet::from_iter(own.flat_map(|it| it.keys.clone()));

    let is_elsewhere =
        |it: &Finding| !keys.is_empty() && !it.keys.is_empty() && it.keys.is_disjoint(&keys);
    all.iter()
        .filter(|it| it.signature.is_message() || is_elsewhere(it))
        .map(|it| it.signature.clone())
        .collect()
}

fn scripts_sites(scenario: &Settings) -> bool {
    scenario.fault.iter().flat_map(stage::triggers).any(|when| when.site.is_some())
}

/// A run with a verdict.
#[derive(Clone, Copy)]
pub struct Judged<'a> {
    pub verdict: &'a RunVerdict,
    pub dir: Option<&'a RunDir>,
    pub seed: Option<u64>,
}

/// A run to debug.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FailedRun {
    pub seed: Option<u64>,
    pub path: PathBuf,
}

/// A varied scenario, and how it differs from the original.
pub struct Variation {
    pub kind: Kind,
    pub scenario: Settings,
}

/// The results of variations.
#[derive(Debug, Default, Serialize)]
pub struct VariationResults {
    #[serde(skip)]
    pub wanted: Wanted,
    #[serde(skip)]
    known: Known,
    /// Runs with a recorded failure.
    #[serde(flatten)]
    pub all: Rate,
    pub by_kind: BTreeMap<Kind, Rate>,
    /// Runs with only other failures, not all of them known.
    pub other_violations: u32,
    /// The number of runs with each other failure.
    pub other_failures: BTreeMap<Signature, u32>,
    /// The checks that any run violated.
    #[serde(skip)]
    pub violated: Vec<String>,
    /// The signatures of the runs that count as failed.
    #[serde(skip)]
    pub signatures: BTreeSet<Signature>,
    /// The other failures that are not known, and cannot be consequences of the recorded one.
    #[serde(skip)]
    pub unexpected: BTreeSet<Signature>,
    /// Notes on the known failures whose `contains` rejected a finding.
    #[serde(skip)]
    pub text_mismatches: BTreeSet<String>,
    #[serde(skip)]
    pub first_recurrence: Option<FailedRun>,
    #[serde(skip)]
    pub first_unexpected: Option<FailedRun>,
    #[serde(skip)]
    runs: Runs,
    pub undecided: u32,
    /// The reason of the worst undecided run.
    pub undecided_because: Option<String>,
    /// The first sign of a bug in an undecided run that no known failure accepts. A fix may have
    /// turned the failure into that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspicion: Option<String>,
    /// A run directory for each set of violated checks.
    pub examples: BTreeMap<String, PathBuf>,
    #[serde(skip)]
    pub worst_undecided: u8,
}

impl VariationResults {
    pub fn new(wanted: Wanted, known: Known) -> VariationResults {
        VariationResults { wanted, known, ..VariationResults::default() }
    }

    /// Adds a run, and returns whether it is the first recurrence or the first unexpected failure.
    pub fn add(&mut self, kind: Kind, role: Role, run: Judged<'_>) -> bool {
        let (verdict, patterns) = (run.verdict, self.wanted.signatures());
        let Observed { observation, mut rejected, text_mismatches } =
            observe(run.dir, verdict, &self.wanted, &self.known);
        self.text_mismatches.extend(text_mismatches);
        let trial = self.wanted.classify(&observation);
        let has_failed = trial == Trial::Recurrence;

        self.other_violations += u32::from(!has_failed && observation.is_rejected);
        let new = Vec::from_iter(
            violations(verdict).into_iter().filter(|it| !self.violated.contains(it)),
        );
        self.violated.extend(new);
        self.signatures.extend(rejected.clone());
        for cause in causes(verdict) {
            if patterns.iter().any(|it| cause.matches(it)) {
                rejected.remove(&cause.signature);
                self.signatures.insert(cause.signature);
            } else if !patterns.is_empty() {
                *self.other_failures.entry(cause.signature).or_default() += 1;
            }
        }
        if has_failed {
            let distinct = distinct_failures(verdict, patterns);
            rejected.retain(|it| distinct.contains(it));
        }

        Suspicion::all(verdict).into_iter().for_each(|it| self.suspect(&it.into()));
        if let Trial::NoEvidence(doubt) = &trial {
            let Problem { code, reason } = Problem::of(doubt, verdict);
            self.undecide(code, reason);
        } else {
            self.all.add(has_failed);
            self.by_kind.entry(kind).or_default().add(has_failed);
        }
        let count = self.runs.entry((role, observation)).or_default();
        *count = if role == Role::OwnSeed { 1 } else { *count + 1 };

        let this = run.dir.map(|it| FailedRun { seed: run.seed, path: it.path().to_owned() });
        let mut is_first = false;
        for (first, applies) in [
            (&mut self.first_recurrence, has_failed),
            (&mut self.first_unexpected, !rejected.is_empty()),
        ] {
            if applies && first.is_none() {
                (*first, is_first) = (this.clone(), true);
            }
        }
        self.unexpected.extend(rejected);
        is_first
    }

    pub fn never_served(&mut self, why: &str) {
        self.suspect(&Suspicion::new(START, None, why).into());
        self.undecide(exit_code::USAGE, why.to_owned());
    }

    fn suspect(&mut self, suspicion: &StoredFinding) {
        if !self.known.identify(suspicion, "").is_known() {
            let (signature, reason) = (&suspicion.signature, suspicion.shown_reason());
            self.suspicion
                .get_or_insert(format!("a run may have shown a bug, `{signature}`: {reason}"));
        }
    }

    /// Whether the failure is gone, given its earlier rate.
    pub fn recurrence(&self, before: Option<Measurement>) -> Recurrence {
        Recurrence::of_sample(before, self.wanted.sample(&self.runs), 1)
    }

    /// Starts the counts of another series of runs. The findings and the evidence stay.
    #[must_use]
    pub(crate) fn recounted(self) -> VariationResults {
        let (all, by_kind) = Default::default();
        VariationResults {
            all,
            by_kind,
            other_violations: 0,
            undecided: 0,
            undecided_because: None,
            worst_undecided: 0,
            ..self
        }
    }

    /// The exit code for the recorded failure alone.
    pub fn exit_code_for(&self, presence: Presence) -> u8 {
        match (presence, self.worst_undecided) {
            (Presence::Present, _) => exit_code::VIOLATION,
            (_, exit_code::HARNESS_FAILURE) => exit_code::HARNESS_FAILURE,
            (Presence::Gone, _) if self.suspicion.is_none() => exit_code::VALID,
            (Presence::Undecided, exit_code::USAGE) => exit_code::USAGE,
            (Presence::Gone | Presence::Undecided, _) => exit_code::UNKNOWN,
        }
    }

    pub(crate) fn undecide(&mut self, code: u8, reason: String) {
        self.undecided += 1;
        if exit_code::worst(self.worst_undecided, code) != self.worst_undecided {
            (self.worst_undecided, self.undecided_because) = (code, Some(reason));
        }
    }

    /// The exit code without a recorded failure. It is 0 only without violations and harness
    /// failures, and if most of the `wanted` runs were decided, not all of them forks.
    pub fn exit_code(&self, wanted: u32) -> u8 {
        let is_varied = self.undecided == 0 || self.by_kind.contains_key(&Kind::OtherSeed);
        self.exit_code_for(match self.all.failed + self.other_violations {
            0 if self.all.runs > wanted / 2 && is_varied => Presence::Gone,
            0 => Presence::Undecided,
            _ => Presence::Present,
        })
    }
}

#[cfg(test)]
mod tests {
    use results::Check;
    use results::CheckVerdict::{self, Skipped, Unknown, Valid, Violation};

    use super::*;

    #[test]
    fn branches_alone_do_not_show_that_a_failure_is_gone() {
        let mut results = VariationResults::default();
        for (kind, it) in
            [(Kind::Unchanged, Valid), (Kind::Fork, Valid), (Kind::OtherSeed, Unknown)]
        {
            let verdict = RunVerdict::new("x", vec![Check::new("a", it, "")], vec![]);
            results.add(
                kind,
                Role::Independent,
                Judged { verdict: &verdict, dir: None, seed: None },
            );
        }
        assert_eq!(results.exit_code(3), exit_code::UNKNOWN);
    }

    #[test]
    fn another_failure_of_the_recorded_check_has_its_own_example() {
        let name = |check: &str, recorded: &str| {
            let verdict = RunVerdict::new("x", vec![Check::new(check, Violation, "")], vec![]);
            example_name(&verdict, &[recorded.into()])
        };
        assert_eq!(name("linearizable", "linearizable"), "linearizable");
        assert_eq!(
            name("linearizable", "linearizable: stale-read"),
            "linearizable; another failure"
        );
        assert_eq!(name("liveness", "linearizable: stale-read"), "liveness");
    }

    #[test]
    fn only_decided_runs_show_that_a_failure_is_gone() {
        let code = |runs: &[(&str, CheckVerdict)]| {
            let mut results =
                VariationResults::new(Wanted::any_of(&["a".into()]), Known::default());
            for (name, verdict) in runs {
                let verdict = RunVerdict::new("x", vec![Check::new(name, *verdict, "")], vec![]);
                results.add(
                    Kind::OtherSeed,
                    Role::Independent,
                    Judged { verdict: &verdict, dir: None, seed: None },
                );
            }
            (results.exit_code(3), results.all.failed)
        };
        assert_eq!(code(&[("a", Valid), ("a", Valid), ("b", Unknown)]), (exit_code::VALID, 0));
        assert_eq!(code(&[("a", Valid), ("a", Skipped), ("b", Unknown)]), (exit_code::UNKNOWN, 0));
        assert_eq!(code(&[("a", Valid)]), (exit_code::UNKNOWN, 0));
        assert_eq!(code(&[("a", Violation)]), (exit_code::VIOLATION, 1));
        assert_eq!(code(&[("b", Violation)]), (exit_code::VIOLATION, 0));
    }

    #[test]
    fn a_failure_is_not_gone_if_a_start_fails_in_its_place() {
        let mut results = VariationResults::default();
        assert_eq!(results.exit_code_for(Presence::Gone), exit_code::VALID);
        results.never_served("node n2 ended (SIGSEGV) before it ever served");
        assert_eq!(results.exit_code_for(Presence::Gone), exit_code::UNKNOWN);
    }
}
