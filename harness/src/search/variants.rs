//! Variations of a failing run, to measure how often a possibly changed system still fails.
//!
//! A small change often leaves a lockstep run identical up to the failure, and branches with other
//! timing test that state. After a larger change the run takes another path from the start. For
//! that case the recorded faults are repeated under other seeds, aimed at the same roles.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use results::scenario::{Branch, Mark, Mode};
use results::script::{SCRIPT_IDS, ScriptedFault};
use results::{Error, RunDir, RunVerdict, Settings, Span, exit_code};
use serde::Serialize;
use workloads::random::Stream;

use super::executor;
use super::launcher::{Launcher, violations};
use super::recurrence::Presence;
use super::roles::{Casting, unpin_site};
use super::statistics::Rate;
use super::undecided;
use crate::judge::signature::{Signature, causes};
use crate::manifest::Manifest;
use crate::nemesis::stage;
use crate::run::RunResult;

/// How a variation differs from the recorded run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    Unchanged,
    /// A branch before the finding, with the same fault schedule.
    Branch,
    /// The recorded faults under another seed.
    OtherSeed,
}

/// An endless, deterministic sequence of variations.
pub struct Variations {
    base: Settings,
    with_roles: Settings,
    /// Branches begin before this time of the run, in ns.
    horizon: u64,
    /// The number of variations before the first branch. Branches share their start, so they are no
    /// independent evidence that a failure is gone.
    pub unbranched: u32,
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
                fault.push(update!(ScriptedFault { id, ..script.clone() }));
            }
        }
        let with_roles = update!(Settings { faults: vec!["none".into()], fault, ..base.clone() });
        let horizon = found_at.into_iter().chain(times.healed_at).min().or(times.end).unwrap_or(0);
        let (base, with_roles) = (base.clone(), with_roles.unbranched());
        Ok(Variations { base, with_roles, horizon, unbranched: 0, is_test: false })
    }

    /// A regression test under other seeds, as `shrink` measures it. In real time the seed stays.
    pub fn of_test(test: &Settings) -> Variations {
        // With this mark, the judge checks that each scripted fault took effect.
        let base = update!(Settings { mark: Some(Mark::MustStayFixed), ..test.clone() });
        let with_roles = base.clone().unbranched();
        Variations { base, with_roles, horizon: 0, unbranched: u32::MAX, is_test: true }
    }

    /// The variation with this number. Number 0 is the scenario itself.
    pub fn get(&self, number: u32) -> (Kind, Settings) {
        let mut draw = Stream::new(self.base.seed.unwrap_or(0), "variants").at(number.into());
        let seed = draw.below(1 << 32);
        let is_lockstep = self.base.mode == Mode::Lockstep;
        if number == 0 || self.is_test && !is_lockstep {
            (Kind::Unchanged, self.base.clone())
        } else if is_lockstep && number >= self.unbranched && number % 2 == 1 {
            let at = Duration::from_micros(draw.below(self.horizon / 1_000 + 1));
            let mut branch = Branch::new(Span(at), seed);
            branch.keep_faults = true;
            (Kind::Branch, self.base.branched(branch))
        } else {
            (Kind::OtherSeed, update!(Settings { seed: Some(seed), ..self.with_roles.clone() }))
        }
    }

    /// Runs these variations while `goes_on`, in lockstep `workers` at a time. Keeps one run for each
    /// set of violated checks, and another if the same checks fail with a different signature.
    pub fn measure(
        &self,
        numbers: Range<u32>,
        workers: usize,
        checks: &[Signature],
        launcher: &Launcher<'_>,
        mut goes_on: impl FnMut(&VariationResults) -> bool,
    ) -> VariationResults {
        let is_parallel = launcher.prepared.backend().is_deterministic();
        let workers = if is_parallel { workers } else { 1 };
        // Under another seed, a drawn stall may never fire. A site that the scenario scripts must.
        let launcher = Launcher { optional_sites: !scripts_sites(&self.base), ..*launcher };

        let mut results = VariationResults::default();
        let run = |(kind, scenario): (Kind, Settings)| (kind, launcher.run(&scenario));
        let numbers = numbers.take_while(|_| !(launcher.should_stop)());
        executor::for_each(numbers.map(|it| self.get(it)), workers, run, |(kind, finished)| {
            let Some(finished) = finished else {
                results.undecide(exit_code::USAGE, "the run could not be started".to_owned());
                return false;
            };
            let path = finished.run_dir.path();
            let mut is_kept = false;
            match &finished.result {
                RunResult::Judged(verdict) => {
                    results.add(kind, verdict, checks, self.is_test);
                    let violated = example_name(verdict, checks);
                    is_kept = !violated.is_empty()
                        && results.examples.entry(violated).or_insert(path.to_owned()) == path;
                }
                RunResult::NeverServed(why) | RunResult::Unsupported(why) => {
                    results.undecide(exit_code::USAGE, why.clone());
                }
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

fn scripts_sites(scenario: &Settings) -> bool {
    scenario.fault.iter().flat_map(stage::triggers).any(|when| when.site.is_some())
}

/// The results of variations.
#[derive(Debug, Default, Serialize)]
pub struct VariationResults {
    /// Runs with a recorded failure.
    #[serde(flatten)]
    pub all: Rate,
    pub by_kind: BTreeMap<Kind, Rate>,
    /// Runs with only other failures.
    pub other_violations: u32,
    /// The number of runs with each other failure.
    pub other_failures: BTreeMap<Signature, u32>,
    /// The checks that any run violated.
    #[serde(skip)]
    pub violated: BTreeSet<String>,
    pub undecided: u32,
    /// The reason of the worst undecided run.
    pub undecided_because: Option<String>,
    /// A run directory for each set of violated checks.
    pub examples: BTreeMap<String, PathBuf>,
    #[serde(skip)]
    worst_undecided: u8,
}

impl VariationResults {
    fn add(&mut self, kind: Kind, verdict: &RunVerdict, checks: &[Signature], is_test: bool) {
        let violated = violations(verdict);
        let has_failed = match checks.is_empty() {
            true => !violated.is_empty(),
            false => checks.iter().any(|wanted| wanted.find(verdict).is_some()),
        };

        self.other_violations += u32::from(!has_failed && !violated.is_empty());
        self.violated.extend(violated);
        for cause in causes(verdict) {
            if !checks.is_empty() && !checks.iter().any(|wanted| wanted.describes(&cause)) {
                *self.other_failures.entry(cause.signature).or_default() += 1;
            }
        }

        if !has_failed && let Some(problem) = undecided::of_variation(verdict, checks, is_test) {
            return self.undecide(problem.code, problem.reason);
        }
        self.all.add(has_failed);
        self.by_kind.entry(kind).or_default().add(has_failed);
    }

    /// The evidence for [`super::recurrence`]. A branch can show a failure, but not its absence.
    pub fn independent(&self) -> Rate {
        let branches = self.by_kind.get(&Kind::Branch).filter(|_| self.all.failed == 0);
        Rate { runs: self.all.runs - branches.map_or(0, |it| it.runs), ..self.all }
    }

    /// How often the other failures that satisfy `is_counted` occurred.
    pub fn count_others(&self, is_counted: impl Fn(&Signature) -> bool) -> u32 {
        self.other_failures.iter().filter(|it| is_counted(it.0)).map(|it| it.1).sum()
    }

    /// The exit code for the recorded failure alone.
    pub fn exit_code_for(&self, presence: Presence) -> u8 {
        match (presence, self.worst_undecided) {
            (Presence::Present, _) => exit_code::VIOLATION,
            (_, exit_code::HARNESS_FAILURE) => exit_code::HARNESS_FAILURE,
            (Presence::Gone, _) => exit_code::VALID,
            (Presence::Undecided, exit_code::USAGE) => exit_code::USAGE,
            (Presence::Undecided, _) => exit_code::UNKNOWN,
        }
    }

    fn undecide(&mut self, code: u8, reason: String) {
        self.undecided += 1;
        if exit_code::worst(self.worst_undecided, code) != self.worst_undecided {
            (self.worst_undecided, self.undecided_because) = (code, Some(reason));
        }
    }

    /// The exit code without a recorded failure. It is 0 only without violations and harness
    /// failures, and if most of the `wanted` runs were decided, not all of them branches.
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
            [(Kind::Unchanged, Valid), (Kind::Branch, Valid), (Kind::OtherSeed, Unknown)]
        {
            results.add(
                kind,
                &RunVerdict::new("x", vec![Check::new("a", it, "")], vec![]),
                &[],
                false,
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
            let mut results = VariationResults::default();
            for (name, verdict) in runs {
                let verdict = RunVerdict::new("x", vec![Check::new(name, *verdict, "")], vec![]);
                results.add(Kind::OtherSeed, &verdict, &["a".into()], false);
            }
            (results.exit_code(3), results.all.failed)
        };
        assert_eq!(code(&[("a", Valid), ("a", Valid), ("b", Unknown)]), (exit_code::VALID, 0));
        assert_eq!(code(&[("a", Valid), ("a", Skipped), ("b", Unknown)]), (exit_code::UNKNOWN, 0));
        assert_eq!(code(&[("a", Valid)]), (exit_code::UNKNOWN, 0));
        assert_eq!(code(&[("a", Violation)]), (exit_code::VIOLATION, 1));
        assert_eq!(code(&[("b", Violation)]), (exit_code::VIOLATION, 0));
    }
}
