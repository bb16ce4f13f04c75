//! The checks of a run with test commands: their exits, their history, and whether they did any work.

use std::collections::BTreeSet;

use checker::transactions::Requirement;
use results::history::HistorySource;
use results::{Check, CheckVerdict, FaultEvent, RunDir, RunVerdict};
use serde_json::json;

use crate::host::crash_log;
use crate::judge::history::tally::Tally;
use crate::judge::subjects::{Discovery, Subject};
use crate::judge::{HistoryRules, Init, Options, history_file};
use crate::manifest::{CommandFailure, CommandResults, HistoryModel, Manifest};
use crate::programs::runner::{DIRECTORY, HISTORY};

/// The check of exit codes and hangs.
pub const COMMANDS: &str = "commands";

impl HistoryModel {
    /// # Errors
    /// A value that `check` would refuse.
    pub fn rules(&self) -> Result<HistoryRules, String> {
        fn parsed<T: std::str::FromStr<Err: std::fmt::Display>>(
            text: Option<&String>,
        ) -> Result<Option<T>, String> {
            text.map(|it| it.parse().map_err(|why| format!("`commands.history`: {why}")))
                .transpose()
        }
        Ok(HistoryRules {
            model: parsed(self.model.as_ref())?,
            init: (self.init.as_deref().map(Init::parse).transpose())
                .map_err(|why| format!("`commands.history.init` is {why}"))?,
            level: parsed(self.consistency.as_ref())?.map(|level| Requirement::default().or(level)),
            min_ok: Some(1),
        })
    }
}

fn describe(failure: &CommandFailure) -> String {
    let CommandFailure { name, invocation, status, time, log_tail, .. } = failure;
    let said = crash_log::cause(log_tail).map(|line| format!(": {line}")).unwrap_or_default();
    format!("{name}#{invocation} failed {:.3} s into the run ({status}){said}", *time as f64 / 1e9)
}

/// The check `commands`.
pub fn exits(results: &CommandResults) -> Check {
    for verdict in [CheckVerdict::Violation, CheckVerdict::Unknown] {
        let failures = Vec::from_iter(results.failures.iter().filter(|it| it.verdict == verdict));
        let Some(first) = failures.first() else { continue };
        let check = Check::new(COMMANDS, verdict, describe(first));
        if verdict == CheckVerdict::Unknown {
            return check.with_advice(
                "Its output is in `whitewater logs`. Raise `commands.timeout` for a slow command, \
                 or list this outcome in `commands.violations`.",
            );
        }
        let record = |it: &&CommandFailure| {
            let CommandFailure { time, name, status, log_tail, .. } = it;
            json!({ "time": time, "message": name, "status": status, "log_tail": log_tail })
        };
        return check.with_evidence(failures.iter().map(record).collect::<serde_json::Value>());
    }
    let ran = results.invocations.iter().map(|(name, count)| format!("{name} ({count})"));
    let ran = format!("ran {}", ran.collect::<Vec<_>>().join(", "));
    match results.can_fail {
        true => Check::new(COMMANDS, CheckVerdict::Valid, ran),
        false => {
            let reason = format!("no exit code is a violation (`commands.violations`); {ran}");
            Check::new(COMMANDS, CheckVerdict::Skipped, reason)
        }
    }
}

/// What a valid verdict does not say about the commands.
pub fn not_covered(manifest: &Manifest) -> Vec<String> {
    let Some(results) = &manifest.internal.commands else { return Vec::new() };
    let tolerated =
        results.failures.iter().find(|it| it.verdict == CheckVerdict::Valid).map(|it| {
            format!(
                "failed commands that `commands.violations` does not list ({}), such as {} with {}",
                results.tolerated, it.name, it.status
            )
        });
    let traffic = manifest
        .internal
        .nodes_replied
        .is_none()
        .then(|| "whether the commands reached the nodes".to_owned());
    tolerated.into_iter().chain(traffic).collect()
}

/// The histories that the commands wrote, each with its verdict.
///
/// # Errors
/// One is malformed, or a declared history is missing.
pub fn histories(
    run: &RunDir,
    manifest: &Manifest,
    options: Options,
) -> Result<Vec<(HistorySource, RunVerdict)>, String> {
    let (model, path) =
        (&manifest.internal.history_model, run.path().join(DIRECTORY).join(HISTORY));
    if !path.exists() {
        let missing = "no command wrote to WHITEWATER_HISTORY";
        return if model.is_inferred() { Ok(Vec::new()) } else { Err(missing.to_owned()) };
    }
    let mut found = Discovery::default();
    found.add_path(&path);
    if let Some(error) = found.errors.pop() {
        return Err(error);
    }
    let rules = model.rules()?;
    let mut limits = options.limits.unwrap_or(manifest.scenario.budget);
    limits.time /= found.subjects.len().max(1) as u32;
    let mut all = Vec::new();
    for subject in found.subjects {
        let Subject::History(source) = subject else { continue };
        let verdict = history_file(&source, &rules, Options { limits: Some(limits), ..options });
        all.push((source, verdict.map_err(|error| error.to_string())?));
    }
    Ok(all)
}

/// The worst result of each check of these histories.
pub fn history_checks(run: &RunDir, manifest: &Manifest, options: Options) -> Vec<Check> {
    let unknown = |why: String| Check::new(HISTORY, CheckVerdict::Unknown, why);
    let is_whole = manifest.outcome == results::manifest::RunOutcome::Completed
        && manifest.internal.commands.as_ref().is_some_and(|it| it.killed == 0);
    let mut checks = Vec::new();
    for (source, verdict) in histories(run, manifest, options).unwrap_or_else(|why| {
        checks.push(unknown(why));
        Vec::new()
    }) {
        let name = source.name().strip_prefix(run.path()).unwrap_or(source.name()).display();
        checks.extend(verdict.harness_failures.into_iter().map(|it| unknown(it.reason)));
        for mut check in verdict.checks {
            check.reason += &format!(" (in {name})");
            if check.verdict == CheckVerdict::Violation && !is_whole {
                let why = "a command was killed, so its operations may be missing";
                check = unknown(format!("{why}: {}", check.reason));
            }
            // Readers of a run's verdict would look these up in the run's own history.
            check.evidence.as_object_mut().and_then(|it| it.remove("lines"));
            checks.push(check);
        }
    }
    checks.sort_by_key(|it| (it.name.clone(), u8::MAX - super::parts::severity(it.verdict)));
    checks.dedup_by(|later, first| later.name == first.name);
    checks
}

/// The counts for `vacuity`. Unlike an operation, one command may span all faults.
pub fn activity(results: &CommandResults, tally: Tally) -> Tally {
    let under_faults = tally.ok_under_faults.max(results.worked.min(1));
    let ok = results.worked.max(tally.ok);
    Tally {
        ok,
        ok_invoked_after_first_effect: under_faults,
        ok_under_faults: under_faults,
        ..tally
    }
}

/// Restates `vacuity` if the commands did no work.
pub fn vacuity(manifest: &Manifest, faults: &[FaultEvent], check: Check) -> Check {
    let Some(results) = &manifest.internal.commands else { return check };
    // The effect of a network fault is recorded only when it ends.
    let effective =
        BTreeSet::from_iter(faults.iter().filter(|it| it.shows_effect()).map(|it| it.id));
    let first_fault = faults.iter().find(|it| effective.contains(&it.id)).map_or(0, |it| it.time);
    let reason = if manifest.times.healed_at.is_none() {
        return check;
    } else if results.worked_until <= first_fault {
        let failure = results.failures.last().map(|it| format!(": {}", describe(it)));
        format!("no command succeeded under faults{}", failure.unwrap_or_default())
    } else if manifest.internal.nodes_replied == Some(false) {
        "no node sent data to a command under faults".to_owned()
    } else {
        return check;
    };
    Check::new(&check.name, CheckVerdict::Unknown, reason).with_advice(
        "Commands must use the nodes, which WHITEWATER_NODES lists, and some must succeed after the \
         first fault. Try --faults none, then a longer --fault-interval.",
    )
}
