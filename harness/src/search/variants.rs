//! Variations of a failing run, to measure how often a possibly changed system still fails.
//!
//! A small change often leaves a lockstep run identical up to the failure, and branches with other
//! timing test that state. After a larger change the run takes another path from the start. For
//! that case the recorded faults are repeated under other seeds, aimed at the same roles.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use results::scenario::{Branch, Mode};
use results::script::{Roles, SCRIPT_IDS, ScriptedFault, scripted_faults};
use results::status_log::{StatusRecord, read_status_log};
use results::{CheckVerdict, Error, RunDir, RunVerdict, Settings, Span, exit_code, fault_log};
use serde::Serialize;
use workloads::random::Stream;

use super::executor;
use super::launcher::{Launcher, violations};
use super::statistics::Rate;
use crate::judge::REGRESSION;
use crate::judge::signature::Signature;
use crate::manifest::Manifest;
use crate::nemesis::stall;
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
}

impl Variations {
    /// The variations of a scenario, given a run of it and the time of its finding.
    pub fn of(base: &Settings, run: &RunDir, found_at: Option<u64>) -> Result<Variations, Error> {
        let times = Manifest::read(&run.manifest())?.times;
        let mut events = fault_log::read_fault_log(&run.faults())?.records;
        if base.mode == Mode::Lockstep && base.upgrade_to.is_none() {
            // The fault log of a deterministic run does not name the leader, so read it from the
            // status log.
            let mut samples = read_status_log(&run.statuses())?.into_iter().peekable();
            let mut leader: Option<StatusRecord> = None;
            for event in &mut events {
                while let Some(sample) = samples.next_if(|it| it.time <= event.time) {
                    let is_newest = leader.as_ref().is_none_or(|it| it.term <= sample.term);
                    if sample.role == "leader" && is_newest {
                        leader = Some(sample);
                    }
                }
                event.leader = leader.as_ref().map(|it| it.node.clone());
            }
        }
        let mut fault = scripted_faults(&events, times.ready.unwrap_or(0));
        fault.iter_mut().for_each(pin_data_loss);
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
        Ok(Variations { base: base.clone(), with_roles: with_roles.unbranched(), horizon })
    }

    /// The variation with this number. Number 0 is the scenario itself.
    pub fn get(&self, number: u32) -> (Kind, Settings) {
        let mut draw = Stream::new(self.base.seed.unwrap_or(0), "variants").at(number.into());
        let seed = draw.below(1 << 32);
        if number == 0 {
            (Kind::Unchanged, self.base.clone())
        } else if self.base.mode == Mode::Lockstep && number % 2 == 1 {
            let at = Duration::from_micros(draw.below(self.horizon / 1_000 + 1));
            let mut branch = Branch::new(Span(at), seed);
            branch.keep_faults = true;
            (Kind::Branch, self.base.branched(branch))
        } else {
            (Kind::OtherSeed, update!(Settings { seed: Some(seed), ..self.with_roles.clone() }))
        }
    }

    /// Runs the first `count` variations. Lockstep variations run `workers` at a time. Keeps one
    /// run for each set of violated checks, and another if the same checks fail with a different
    /// signature.
    pub fn measure(
        &self,
        count: u32,
        workers: usize,
        checks: &[Signature],
        launcher: &Launcher<'_>,
        mut progress: impl FnMut(&VariationResults),
    ) -> VariationResults {
        let is_parallel = launcher.prepared.backend().is_deterministic();
        let workers = if is_parallel { workers } else { 1 };
        // Under another seed, a drawn stall may never fire. A site that the scenario scripts must.
        let launcher = Launcher { optional_sites: !scripts_sites(&self.base), ..*launcher };

        let mut results = VariationResults::default();
        let run = |(kind, scenario): (Kind, Settings)| (kind, launcher.run(&scenario));
        executor::for_each((0..count).map(|it| self.get(it)), workers, run, |(kind, finished)| {
            let Some(finished) = finished else {
                results.undecide(exit_code::USAGE, "the run could not be started".to_owned());
                return false;
            };
            let path = finished.run_dir.path();
            let mut is_kept = false;
            match &finished.result {
                RunResult::Judged(verdict) => {
                    results.add(kind, verdict, checks);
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
            progress(&results);
            !(launcher.should_stop)()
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
    scenario.fault.iter().flat_map(|it| &it.when).any(|when| when.site.is_some())
}

/// Lets any node trigger a drawn stall and the faults injected during it, because the nodes' roles
/// differ between seeds.
fn unpin_site(script: &mut ScriptedFault) {
    if let Some(when) = script.when.as_mut().filter(|it| it.site.is_some()) {
        when.node = None;
        script.targets.retain(|_| script.kind != stall::KIND.name);
    }
}

/// Pins a fault that destroys data to its recorded node. If such faults followed the leader or the
/// node of a trigger, a series of them could destroy the data of a majority.
fn pin_data_loss(script: &mut ScriptedFault) {
    if ["restart-empty", "restart-stale", "damage-"].iter().any(|it| script.kind.starts_with(it)) {
        script.roles = Roles { leader: None, node: None };
    }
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
    pub undecided: u32,
    /// The reason of the worst undecided run.
    pub undecided_because: Option<String>,
    /// A run directory for each set of violated checks.
    pub examples: BTreeMap<String, PathBuf>,
    #[serde(skip)]
    worst_undecided: u8,
}

impl VariationResults {
    fn add(&mut self, kind: Kind, verdict: &RunVerdict, checks: &[Signature]) {
        let violated = violations(verdict);
        if violated.is_empty() {
            if let Some(failure) = verdict.harness_failures.first() {
                return self.undecide(exit_code::HARNESS_FAILURE, failure.reason.clone());
            }
            let with = |wanted| verdict.checks.iter().filter(move |it| it.verdict == wanted);
            if let Some(open) = with(CheckVerdict::Unknown).find(|it| it.name != REGRESSION) {
                return self
                    .undecide(exit_code::UNKNOWN, format!("{}: {}", open.name, open.reason));
            }
            if let Some(skipped) = with(CheckVerdict::Skipped)
                .find(|it| checks.iter().any(|wanted| wanted.is_of(&it.name)))
            {
                return self.undecide(exit_code::UNKNOWN, format!("{} was skipped", skipped.name));
            }
            if !verdict.faults.is_empty() && verdict.faults.iter().all(|it| it.effective == 0) {
                return self.undecide(exit_code::UNKNOWN, "no fault took effect".to_owned());
            }
        }
        let has_failed = match checks.is_empty() {
            true => !violated.is_empty(),
            false => checks.iter().any(|wanted| wanted.find(verdict).is_some()),
        };
        self.other_violations += u32::from(!has_failed && !violated.is_empty());
        self.all.add(has_failed);
        self.by_kind.entry(kind).or_default().add(has_failed);
    }

    fn undecide(&mut self, code: u8, reason: String) {
        self.undecided += 1;
        if exit_code::worst(self.worst_undecided, code) != self.worst_undecided {
            (self.worst_undecided, self.undecided_because) = (code, Some(reason));
        }
    }

    /// The exit code. It is 0 only without violations and harness failures, and if most of the
    /// `wanted` runs were decided. Decided branches alone do not suffice: they do not test a system
    /// whose run diverges from the recorded one.
    pub fn exit_code(&self, wanted: u32) -> u8 {
        let is_varied = self.undecided == 0 || self.by_kind.contains_key(&Kind::OtherSeed);
        match self.worst_undecided {
            _ if self.all.failed + self.other_violations > 0 => exit_code::VIOLATION,
            exit_code::HARNESS_FAILURE => exit_code::HARNESS_FAILURE,
            _ if self.all.runs > wanted / 2 && is_varied => exit_code::VALID,
            exit_code::USAGE => exit_code::USAGE,
            _ => exit_code::UNKNOWN,
        }
    }
}

#[cfg(test)]
mod tests {
    use CheckVerdict::{Skipped, Unknown, Valid, Violation};
    use results::Check;

    use super::*;

    #[test]
    fn branches_alone_do_not_show_that_a_failure_is_gone() {
        let mut results = VariationResults::default();
        for (kind, it) in
            [(Kind::Unchanged, Valid), (Kind::Branch, Valid), (Kind::OtherSeed, Unknown)]
        {
            results.add(kind, &RunVerdict::new("x", vec![Check::new("a", it, "")], vec![]), &[]);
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
                results.add(Kind::OtherSeed, &verdict, &["a".into()]);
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
