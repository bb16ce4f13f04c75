//! The checks of a run with test commands: their exits, and the history that they wrote.
//!
//! Test commands are ordinary programs that serve as the workload, such as those of an Antithesis
//! test template. The scenario's `commands.violations` says which of their exits are violations.

use std::collections::HashSet;
use std::fs::File;
use std::io::{BufReader, Read as _};
use std::sync::Arc;

use checker::history::{Event, EventKind};
use checker::transactions::{Isolation, Requirement};
use checker::value::Value;
use cluster::host::crash_log;
use cluster::manifest::{CommandFailure, CommandResults, HistoryModel, Manifest};
use cluster::programs::runner::{DIRECTORY, HISTORY};
use cluster::system::test_commands::ENTRYPOINT;
use results::assertions::Assertions;
use results::coverage::Scanned;
use results::evidence::Wording;
use results::history::{HistoryReader, HistorySource};
use results::manifest::RunOutcome;
use results::{Check, CheckVerdict, RunDir, RunVerdict};
use serde_json::json;

use super::activity::Activity;
use crate::finding::{Checked, Examined, Finding, Findings};
use crate::history::tally::Tally;
use crate::history::{file, merge};
use crate::inputs::{Discovery, Subject};
use crate::signature::{OTHER, Signature};
use crate::{HistoryJudged, HistoryRules, Init, Options};

/// The check of exit codes and hangs.
pub const COMMANDS: &str = "commands";

impl HistoryRules {
    /// # Errors
    /// A field has a value that `whitewater check` would reject.
    pub fn of_commands(history: &HistoryModel) -> Result<HistoryRules, String> {
        fn parsed<T: std::str::FromStr<Err: std::fmt::Display>>(
            text: Option<&String>,
        ) -> Result<Option<T>, String> {
            text.map(|it| it.parse().map_err(|why| format!("`commands.history`: {why}")))
                .transpose()
        }
        Ok(HistoryRules {
            model: parsed(history.model.as_ref())?,
            init: (history.init.as_deref().map(Init::parse).transpose())
                .map_err(|why| format!("`commands.history.init` is {why}"))?,
            level: parsed(history.consistency.as_ref())?
                .map(|level| Requirement::default().or(level)),
            min_ok: None,
        })
    }
}

pub fn describe(failure: &CommandFailure) -> String {
    let CommandFailure { name, invocation, status, time, log_tail, .. } = failure;
    let said = crash_log::cause(log_tail).map_or_default(|line| format!(": {line}"));
    format!("{name}#{invocation} failed {:.3} s into the run ({status}){said}", *time as f64 / 1e9)
}

fn finding(failure: &CommandFailure) -> Finding {
    let CommandFailure { time, name, status, log_tail, .. } = failure;
    let record = json!({ "time": time, "message": name, "status": status, "log_tail": log_tail });
    let signature = Signature::new(COMMANDS, format!("{name}, {status}"));
    let quotation = crash_log::innermost_frames(log_tail);
    let wording = Some(Wording { quotation, ..Wording::new(describe(failure)) });

    let found = Finding::of_record(COMMANDS, signature, describe(failure), json!([record]));
    Finding { wording, ..found.at(None, Some(*time)) }
}

/// The check `commands`.
pub fn exits(results: &CommandResults) -> Checked {
    let with = |verdict| results.failures.iter().filter(move |it| it.verdict == verdict);
    let undecided = with(CheckVerdict::Unknown).next();
    let examined = match undecided {
        Some(it) => Examined::UpTo {
            unexamined: 0,
            rest: format!("the rest of {} ({})", it.name, it.status),
        },
        None => Examined::EachKind,
    };
    let found = Findings { all: with(CheckVerdict::Violation).map(finding).collect(), examined };
    if let Some(violated) = found.violated() {
        return violated;
    }
    if let Some(failure) = undecided {
        return Check::new(COMMANDS, CheckVerdict::Unknown, describe(failure))
            .with_advice(
                "Its output is in `whitewater logs`. Raise `commands.timeout` for a slow command, \
             let it exit with an error code if a node is down, or list this outcome in \
             `commands.violations`.",
            )
            .into();
    }

    let ran = results.invocations.iter().map(|(name, count)| format!("{name} ({count})"));
    let ran = format!("ran {}", ran.collect::<Vec<_>>().join(", "));
    match results.can_fail {
        true => Check::new(COMMANDS, CheckVerdict::Valid, ran).into(),
        false => {
            let reason = format!("no exit code is a violation (`commands.violations`); {ran}");
            Check::new(COMMANDS, CheckVerdict::Skipped, reason).into()
        }
    }
}

/// Makes a valid check `commands` unknown if the workload was an entrypoint that never gave a result.
pub fn require_oracle(check: &mut Check, manifest: &Manifest, scanned: &Scanned) {
    let Some(results) = &manifest.internal.commands else { return };
    let service = &manifest.internal.service;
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

/// The histories that the commands wrote.
///
/// # Errors
/// There is none, or one cannot be read.
pub fn sources(run: &RunDir) -> Result<Vec<HistorySource>, String> {
    let mut found = Discovery::default();
    found.add_path(&run.path().join(DIRECTORY).join(HISTORY));
    if let Some(error) = found.errors.pop() {
        return Err(error);
    }

    let source = |it| if let Subject::History(source) = it { Some(source) } else { None };
    Ok(found.subjects.into_iter().filter_map(source).collect())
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
    let all = judge_histories(run, manifest, options)?.into_iter();
    Ok(all.map(|(source, judged)| (source.clone(), judged.into_verdict(&source))).collect())
}

fn judge_histories(
    run: &RunDir,
    manifest: &Manifest,
    options: Options,
) -> Result<Vec<(HistorySource, HistoryJudged)>, String> {
    let (model, path) =
        (&manifest.internal.history_model, run.path().join(DIRECTORY).join(HISTORY));
    if !path.exists() {
        let missing = "no command wrote to WHITEWATER_HISTORY";
        return if model.is_inferred() { Ok(Vec::new()) } else { Err(missing.to_owned()) };
    }
    let sources = sources(run)?;
    let rules = HistoryRules::of_commands(model)?;
    let mut limits = options.limits.unwrap_or(manifest.scenario.budget);
    limits.time /= sources.len().max(1) as u32;
    let mut all = Vec::new();
    for source in sources {
        let verdict = file::judge(&source, &rules, Options { limits: Some(limits), ..options });
        all.push((source, verdict.map_err(|error| error.to_string())?));
    }
    Ok(all)
}

/// The worst result of each check of these histories.
pub fn history_checks(run: &RunDir, manifest: &Manifest, options: Options) -> Vec<Checked> {
    let unknown = |why: String| Checked::from(Check::new(HISTORY, CheckVerdict::Unknown, why));
    let options = Options { every_key: true, ..options };
    let mut checks = Vec::new();
    for (source, verdict) in judge_histories(run, manifest, options).unwrap_or_else(|why| {
        checks.push(unknown(why));
        Vec::new()
    }) {
        let name = source.name().strip_prefix(run.path()).unwrap_or(source.name()).display();
        checks.extend(verdict.failures.into_iter().map(|it| unknown(it.reason)));

        let doubts = Doubts::of(manifest, &source);
        for mut check in verdict.checks {
            let Checked::Violated(mut found) = check else {
                check.reason += &format!(" (in {name})");
                checks.push(check);
                continue;
            };

            for finding in &mut found.all {
                finding.check.reason += &format!(" (in {name})");
                finding.wording.iter_mut().for_each(|it| it.add(&format!("The history is {name}")));
            }
            let doubtful = Vec::from_iter(found.all.extract_if(.., |it| doubts.may_explain(it)));
            if let Some(first) = doubtful.first() {
                let why = "a command was killed, and its missing operations may explain this";
                checks.push(unknown(format!("{why}: {}", first.check.reason)));
                let rest = "the findings that a killed command may explain".to_owned();
                found.examined = found.examined.and(Examined::UpTo { unexamined: 0, rest });
            }

            found.all.iter_mut().for_each(unlink);
            checks.extend(found.violated());
        }
    }

    checks.sort_by(|one, other| one.name.cmp(&other.name));
    checks.chunk_by(|one, next| one.name == next.name).filter_map(merge::worst).collect()
}

/// Drops the line numbers. They refer to the commands' history, but readers of the verdict would
/// look them up in the run's own history.
fn unlink(finding: &mut Finding) {
    (finding.operations, finding.onset_line) = (Vec::new(), None);
    finding.evidence.remove_lines();
}

/// Whether every command ran to its end, and so recorded all its operations.
fn has_all_operations(manifest: &Manifest) -> bool {
    let results = manifest.internal.commands.as_ref();
    manifest.outcome == RunOutcome::Completed && results.is_some_and(|it| it.killed == 0)
}

/// The keys that a read finds empty after an acknowledged write, in a history without deletes. An
/// unrecorded write cannot explain such a read.
fn lost_registers(source: &HistorySource) -> HashSet<Option<String>> {
    let events = HistoryReader::open_source(source, &(Arc::new(|| false) as _));
    let (mut written, mut later_reads, mut lost) = (HashSet::new(), HashSet::new(), HashSet::new());
    for Event { process, kind, f, key, value, .. } in
        events.into_iter().flatten().map_while(Result::ok)
    {
        let is_empty = |value: &Value| *value == Value::Null;
        match (&*f, kind) {
            ("read", EventKind::Invoke) if written.contains(&key) => {
                later_reads.insert(process);
            }
            ("read", _) => {
                if later_reads.remove(&process) && kind == EventKind::Ok && is_empty(&value) {
                    lost.insert(key.map(|it| it.to_string()));
                }
            }
            ("write", EventKind::Invoke) if is_empty(&value) => return HashSet::new(),
            ("write", EventKind::Ok) => written.extend([key]),
            ("cas", _) if value.as_list().and_then(|it| it.last()).is_some_and(is_empty) => {
                return HashSet::new();
            }
            ("write" | "cas", _) => {}
            _ => return HashSet::new(),
        }
    }
    lost
}

/// Which findings could disappear if a killed command had recorded all its operations.
enum Doubts {
    None,
    After {
        /// The lines that the history had before the first killed command began.
        lines: u64,
        /// See [`lost_registers`].
        lost: HashSet<Option<String>>,
    },
}

impl Doubts {
    fn of(manifest: &Manifest, source: &HistorySource) -> Doubts {
        if has_all_operations(manifest) {
            return Doubts::None;
        }

        let bytes = manifest.internal.commands.as_ref().and_then(|it| it.history_bytes_before_kill);
        let bytes = bytes.filter(|_| manifest.outcome == RunOutcome::Completed).unwrap_or(0);
        Doubts::After { lines: lines_within(source, bytes), lost: lost_registers(source) }
    }

    fn may_explain(&self, finding: &Finding) -> bool {
        let Doubts::After { lines, lost } = self else { return false };
        let anomaly = finding.signature.anomaly();
        match finding.check.name.as_str() {
            "unique-ids" | "long-fork" | "causal-reverse" | "echo" => false,
            "bank" | "ledger" => matches!(anomaly, "unexpected-account" | OTHER),
            "set-full" | "g-set" => matches!(anomaly, "unexpected-element" | OTHER),
            "lock" => matches!(anomaly, "two-holders" | "refusal" | OTHER),
            // An unrecorded write of any value could explain a read, unless the killed command began
            // after the counterexample.
            "linearizable" => {
                let cited = &finding.evidence;
                let last_line = cited.lines.iter().flatten().max();
                last_line.is_none_or(|it| it > lines) && !lost.contains(&cited.key)
            }
            // Values are unique, so an unrecorded transaction cannot remove a dependency.
            name if name.parse::<Isolation>().is_ok() => matches!(anomaly, "garbage-read" | OTHER),
            _ => true,
        }
    }
}

/// The number of complete lines in the first `bytes` of a history file.
fn lines_within(source: &HistorySource, bytes: u64) -> u64 {
    let Ok(file) = File::open(source.name()) else { return 0 };
    let bytes = BufReader::new(file).take(bytes).bytes().map_while(Result::ok);
    bytes.filter(|byte| *byte == b'\n').count() as u64
}

/// The counts for `vacuity`. Unlike an operation, one command may span all faults.
pub fn tally(results: &CommandResults, activity: &Activity, tally: Tally) -> Tally {
    let has_worked = results.worked.min(1);
    Tally {
        ok: results.worked.max(tally.ok),
        ok_invoked_after_first_effect: tally.ok_under_faults.max(has_worked),
        ok_under_faults: tally.ok_under_faults.max(has_worked.min(activity.overlaps_faults.into())),
        ..tally
    }
}
