//! The checks of a run with test commands: their exits, and the history that they wrote.

use std::collections::HashSet;
use std::fs::File;
use std::io::{BufReader, Read as _};
use std::sync::Arc;

use checker::history::{Event, EventKind};
use checker::transactions::{Isolation, Requirement};
use checker::value::Value;
use results::assertions::Assertions;
use results::coverage::Scanned;
use results::evidence::Evidence;
use results::history::{HistoryReader, HistorySource};
use results::manifest::RunOutcome;
use results::{Check, CheckVerdict, RunDir, RunVerdict};
use serde_json::json;

use super::activity::Activity;
use crate::host::crash_log;
use crate::judge::history::tally::Tally;
use crate::judge::signature::anomaly::{self, OTHER};
use crate::judge::subjects::{Discovery, Subject};
use crate::judge::{HistoryRules, Init, Options, history_file};
use crate::manifest::{CommandFailure, CommandResults, HistoryModel, Manifest};
use crate::programs::runner::{DIRECTORY, HISTORY};
use crate::system::test_commands::ENTRYPOINT;

/// The check of exit codes and hangs.
pub const COMMANDS: &str = "commands";

impl HistoryModel {
    /// # Errors
    /// A field has a value that `whitewater check` would reject.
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

pub fn describe(failure: &CommandFailure) -> String {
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

/// Makes a valid check `commands` unknown if the workload was an entrypoint that never gave a result.
pub fn require_oracle(check: &mut Check, manifest: &Manifest, scanned: &Scanned) {
    let Some((results, service)) =
        manifest.internal.commands.as_ref().zip(manifest.internal.service.as_ref())
    else {
        return;
    };
    let was_stopped = results.invocations.keys().eq([ENTRYPOINT]) && results.killed > 0;
    let Assertions { known, always, sometimes, .. } = &scanned.assertions;
    let has_assertion =
        always.values().any(|it| *it) || known.len() > always.len() + sometimes.len();
    if check.verdict == CheckVerdict::Valid
        && was_stopped
        && !has_assertion
        && service.history.is_empty()
    {
        let reason =
            "the workload did not exit, evaluated no `always` assertion and wrote no history";
        *check = Check::new(COMMANDS, CheckVerdict::Unknown, reason)
            .with_advice("Give it assertions, or name your tests with --commands PATH.");
    }
}

/// Describes the command failures that were tolerated, and that a valid verdict therefore ignores.
pub fn not_covered(manifest: &Manifest) -> Option<String> {
    let results = manifest.internal.commands.as_ref()?;
    let failure = results.failures.iter().find(|it| it.verdict == CheckVerdict::Valid)?;
    Some(format!(
        "failed commands that `commands.violations` does not list ({}), such as {} with {}",
        results.tolerated, failure.name, failure.status
    ))
}

/// The histories that the commands wrote, each with its verdict.
///
/// # Errors
/// A history is malformed, or a declared history is missing.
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
    let options = Options { every_key: has_all_operations(manifest), ..options };
    let mut checks = Vec::new();
    for (source, verdict) in histories(run, manifest, options).unwrap_or_else(|why| {
        checks.push(unknown(why));
        Vec::new()
    }) {
        let name = source.name().strip_prefix(run.path()).unwrap_or(source.name()).display();
        checks.extend(verdict.harness_failures.into_iter().map(|it| unknown(it.reason)));
        for mut check in verdict.checks {
            check.reason += &format!(" (in {name})");
            if check.verdict == CheckVerdict::Violation
                && may_be_explained(manifest, &source, &check)
            {
                let why = "a command was killed, and its missing operations may explain this";
                check = unknown(format!("{why}: {}", check.reason));
            }
            // Drop the line numbers: they refer to the commands' history, but readers of the
            // verdict would look them up in the run's own history.
            let unlink =
                |it: &mut serde_json::Value| _ = it.as_object_mut().map(|it| it.remove("lines"));
            let others = check.evidence.get_mut("others").and_then(|it| it.as_array_mut());
            others.into_iter().flatten().for_each(unlink);
            unlink(&mut check.evidence);
            checks.push(check);
        }
    }
    checks.sort_by_key(|it| {
        (it.name.clone(), u8::MAX - crate::judge::history::merge::severity(it.verdict))
    });
    let same_name = checks.chunk_by(|one, next| one.name == next.name);
    let merged = same_name.map(|all| {
        let violations = all.iter().filter(|it| it.verdict == CheckVerdict::Violation);
        anomaly::combine(violations.cloned()).unwrap_or_else(|| all[0].clone())
    });
    merged.collect()
}

/// Whether every command ran to its end, and so recorded all its operations.
fn has_all_operations(manifest: &Manifest) -> bool {
    let results = manifest.internal.commands.as_ref();
    manifest.outcome == RunOutcome::Completed && results.is_some_and(|it| it.killed == 0)
}

/// Whether a read finds a register empty after an acknowledged write, in a history without deletes.
/// An unrecorded write cannot explain such a read.
fn has_lost_register(source: &HistorySource) -> bool {
    let events = HistoryReader::open_source(source, &(Arc::new(|| false) as _));
    let (mut written, mut later_reads, mut is_lost) = (HashSet::new(), HashSet::new(), false);
    for Event { process, kind, f, key, value, .. } in
        events.into_iter().flatten().map_while(Result::ok)
    {
        let is_empty = |value: &Value| *value == Value::Null;
        match (&*f, kind) {
            ("read", EventKind::Invoke) if written.contains(&key) => {
                later_reads.insert(process);
            }
            ("read", _) => {
                is_lost |= later_reads.remove(&process) && kind == EventKind::Ok && is_empty(&value)
            }
            ("write", EventKind::Invoke) if is_empty(&value) => return false,
            ("write", EventKind::Ok) => written.extend([key]),
            ("cas", _) if value.as_list().and_then(|it| it.last()).is_some_and(is_empty) => {
                return false;
            }
            ("write" | "cas", _) => {}
            _ => return false,
        }
    }
    is_lost
}

/// Whether a violation could disappear if a killed command had recorded all its operations.
fn may_be_explained(manifest: &Manifest, source: &HistorySource, check: &Check) -> bool {
    let results = manifest.internal.commands.as_ref();
    let is_completed = manifest.outcome == RunOutcome::Completed;
    if has_all_operations(manifest) {
        return false;
    }
    if manifest.quirks().no_service_evidence {
        return true;
    }
    let evidence = Evidence::of(check);
    let has_only = |explainable: &[&str]| {
        let mut all = [check.clone()].into_iter().chain(anomaly::others(check));
        all.all(|it| explainable.contains(&anomaly::name(&it).as_str()))
    };
    match check.name.as_str() {
        "unique-ids" | "long-fork" | "causal-reverse" | "echo" => false,
        "bank" | "ledger" => has_only(&["unexpected-account", OTHER]),
        "set-full" | "g-set" => has_only(&["unexpected-element", OTHER]),
        "lock" => has_only(&["two-holders", "refusal", OTHER]),
        // An unrecorded write of any value could explain a read, unless the killed command began
        // after the counterexample.
        "linearizable" if evidence.others.is_none() => {
            let bytes =
                results.and_then(|it| it.history_bytes_before_kill).filter(|_| is_completed);
            let last_line = evidence.lines.iter().flatten().max();
            last_line.is_none_or(|line| *line > lines_within(source, bytes.unwrap_or(0)))
                && !has_lost_register(source)
        }
        // Values are unique, so an unrecorded transaction cannot remove a dependency.
        name if name.parse::<Isolation>().is_ok() => has_only(&["garbage-read", OTHER]),
        _ => true,
    }
}

/// The number of complete lines in the first `bytes` of a history file.
fn lines_within(source: &HistorySource, bytes: u64) -> u64 {
    let Ok(file) = File::open(source.name()) else { return 0 };
    let bytes = BufReader::new(file).take(bytes).bytes().map_while(Result::ok);
    bytes.filter(|byte| *byte == b'\n').count() as u64
}

/// The counts for `vacuity`. Unlike an operation, one command may span all faults.
pub fn tally(
    manifest: &Manifest,
    results: &CommandResults,
    activity: &Activity,
    tally: Tally,
) -> Tally {
    let has_worked = results.worked.min(1);
    let is_under_faults = activity.overlaps_faults || manifest.quirks().no_service_evidence;
    Tally {
        ok: results.worked.max(tally.ok),
        ok_invoked_after_first_effect: tally.ok_under_faults.max(has_worked),
        ok_under_faults: tally.ok_under_faults.max(has_worked.min(is_under_faults.into())),
        ..tally
    }
}
