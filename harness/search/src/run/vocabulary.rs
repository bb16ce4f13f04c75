//! Refuses misspelt checks, actions and operations in the description of a failure: a known failure,
//! a system's `[[known_bug]]` or a scenario's `[expect]`.
//!
//! Custom workloads and system files add names of their own, and one `--known` file may serve several
//! systems. So an unknown name is an error only if it is a typo of one that these runs have.

use std::collections::BTreeSet;

use cluster::manifest::Manifest;
use cluster::nemesis::kinds::operators::PREFIX as ACTION;
use cluster::nemesis::needs::{self, Steps};
use cluster::programs::OwnWorkload;
use cluster::system::System;
use judge::CheckerChoice;
use judge::signature::{CRASH, Signature, built_in_checks};
use judge::triage::known::{Known, KnownFailure};
use judge::triage::pattern::FailurePattern;
use results::ops::{Effect, Reads};
use results::scenario::KEYS;
use results::spelling::refuse_typo;
use results::{RunDir, RunVerdict, Settings};
use workloads::catalogue;

use crate::suite::cases::CASES;

/// The names that some runs add to the built-in ones.
#[derive(Default)]
pub struct Vocabulary {
    /// Each custom workload names its check.
    pub checks: Vec<String>,
    /// The names of the systems' actions as faults.
    actions: BTreeSet<String>,
    /// Whether a workload may have operations with any name.
    has_own_operations: bool,
    /// The reads of each workload.
    reads: Vec<Reads>,
    /// The values of `--vary`, such as `nodes=3`.
    pub labels: Vec<String>,
}

impl Vocabulary {
    /// Errors in the scenarios' files are reported when they are prepared.
    pub fn of<'a>(scenarios: impl IntoIterator<Item = &'a Settings>) -> Vocabulary {
        let (mut all, mut loaded) = (Vocabulary::default(), BTreeSet::new());
        for Settings { system, workload, .. } in scenarios {
            if loaded.insert((system, workload)) {
                all.add_workloads(workload);
                System::load_for(system, Some(workload)).iter().for_each(|it| all.add_actions(it));
            }
        }
        all
    }

    /// Adds the names of a saved run or history, whose workload files may be gone.
    pub fn add_judged(&mut self, verdict: &RunVerdict, run: Option<&RunDir>) {
        for check in &verdict.checks {
            self.checks.extend((!self.checks.contains(&check.name)).then(|| check.name.clone()));
        }
        let actions = verdict.faults.iter().filter(|it| it.fault.starts_with(ACTION));
        self.actions.extend(actions.map(|it| it.fault.clone()));

        let Some(Ok(manifest)) = run.map(|it| Manifest::read(&it.manifest())) else {
            self.has_own_operations = true;
            return;
        };
        let mut workloads = manifest.scenario.workload.split(',');
        self.has_own_operations |= workloads.any(|it| catalogue::named(it.trim()).is_none());
        self.reads.extend((!self.reads.contains(&manifest.reads)).then(|| manifest.reads.clone()));
    }

    fn add_workloads(&mut self, names: &str) {
        for name in names.split(',').map(str::trim) {
            if let Some(entry) = catalogue::named(name) {
                self.reads.push(entry.reads.iter().copied().collect());
                continue;
            }
            let own = OwnWorkload::is_path(name).then(|| OwnWorkload::load(name).ok()).flatten();
            self.reads.push(own.as_ref().map_or_default(|it| it.reads.clone()));
            self.checks.extend(own.map(|it| it.name));
            self.has_own_operations = true;
        }
    }

    fn add_actions(&mut self, system: &System) {
        self.actions.extend(system.action.keys().map(|name| format!("{ACTION}{name}")));
    }

    /// Checks the names of checks and operations in a scenario and its system file.
    pub(crate) fn check_run(scenario: &Settings, system: &System) -> Result<(), String> {
        let mut own = Vocabulary::default();
        own.add_workloads(&scenario.workload);
        own.add_actions(system);
        // The system file also serves its other workloads.
        own.has_own_operations |= system.api.is_some() || system.commands.is_some();

        if let Some(expect) = &scenario.expect {
            let check = Signature::from(expect.signature.as_deref().unwrap_or(&expect.violation));
            own.check_name(&expect.violation)
                .and_then(|()| own.check_name(check.check()))
                .map_err(|why| format!("`[expect]`: {why}"))?;
        }
        for operation in &system.model.blocking {
            own.check_operation(operation).map_err(|why| format!("`model.blocking`: {why}"))?;
        }
        for id in system.impossible_cases.keys() {
            let checked = refuse_typo("case", id, CASES.iter().map(|it| it.id));
            checked.map_err(|why| format!("`impossible_cases`: {why}"))?;
        }
        for bug in &system.known_bug {
            let checked = own.check_failure(&bug.into(), &bug.needs);
            checked.map_err(|why| format!("the known bug {}: {why}", bug.link))?;
        }
        Ok(())
    }

    /// # Errors
    /// An entry has a misspelt name, or can match no finding.
    pub fn check_known(&self, known: &Known) -> Result<(), String> {
        let path =
            known.path.as_deref().map_or("--known".to_owned(), |it| results::shown(it).to_string());
        for KnownFailure { pattern, needs, only, reason, .. } in &known.failure {
            self.check_failure(pattern, needs)
                .and_then(|()| self.check_writes(needs))
                .and_then(|()| only.split_whitespace().try_for_each(|it| self.check_label(it)))
                .map_err(|why| format!("{path}: the failure with the reason {reason:?}: {why}"))?;
        }
        Ok(())
    }

    fn check_failure(&self, pattern: &FailurePattern, needs: &Steps) -> Result<(), String> {
        pattern.checks().try_for_each(|it| self.check_name(it))?;
        for fault in &needs.faults {
            needs::check_fault(fault)?;
            refuse_typo("action", fault, self.actions.iter().map(String::as_str))?;
        }
        needs.operations.iter().try_for_each(|it| self.check_operation(it))
    }

    fn check_name(&self, check: &str) -> Result<(), String> {
        let own = self.checks.iter().map(String::as_str);
        refuse_typo("check", check, own.chain(Vec::from_iter(built_in_checks().chain([CRASH]))))
    }

    fn check_operation(&self, name: &str) -> Result<(), String> {
        match self.has_own_operations {
            true => Ok(()),
            false => refuse_typo("operation", name, CheckerChoice::operations()),
        }
    }

    /// A finding's steps have no reads.
    fn check_writes(&self, needs: &Steps) -> Result<(), String> {
        let is_read = |name: &String| {
            !self.reads.is_empty()
                && self.reads.iter().all(|it| it.effect_of_kind(name) == Effect::Read)
        };
        match needs.operations.first().filter(|_| needs.operations.iter().all(is_read)) {
            Some(read) => {
                Err(format!("it needs `{read}`, but only operations that change something count"))
            }
            None => Ok(()),
        }
    }

    /// One word of `only`: a value of `--vary`, or a label in logs.
    fn check_label(&self, label: &str) -> Result<(), String> {
        refuse_typo("cell", label, self.labels.iter().map(String::as_str))?;
        let Some((key, _)) = label.split_once('=') else { return Ok(()) };
        refuse_typo("label", key, KEYS.iter().copied().chain(["test", "cluster"]))
    }
}

#[cfg(test)]
mod tests {
    use judge::testing::entries;

    use super::*;

    fn refusal(workload: &str, keys: &str) -> Option<String> {
        let scenario = Settings { workload: workload.to_owned(), ..Settings::default() };
        Vocabulary::of([&scenario]).check_known(&entries(&[keys])).err()
    }

    #[test]
    fn an_entry_that_needs_only_reads_is_refused() {
        let needs = |names| format!("signature = 'liveness'\nneeds.operations = {names}");
        assert!(refusal("register", &needs("['read']")).unwrap().contains("needs `read`"));
        assert_eq!(refusal("register", &needs("['write', 'read']")), None);
    }

    #[test]
    fn a_custom_workload_may_resemble_a_built_in_check() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("streams.toml");
        std::fs::write(&path, "name = 'streams'\ngenerator = ['true']\nchecker = ['true']")
            .unwrap();

        let entry = "signature = 'streams: lost'";
        assert!(refusal("register", entry).unwrap().contains("did you mean `stream`?"));
        assert_eq!(refusal(path.to_str().unwrap(), entry), None);
        assert_eq!(refusal("register", "signature = 'tickets: lost'"), None, "of another system");
    }
}
