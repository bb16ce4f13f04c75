//! Checks the history that `reproduce` is given (its *subject*), and names its anomalies.
//!
//! They are the target of the search, which names the anomalies of its own runs here too.

use std::collections::BTreeSet;
use std::sync::Arc;

use judge::HistoryRules;
use results::evidence::Evidence;
use results::history::HistorySource;
use results::{CheckVerdict, Overall, RunVerdict};

use super::anomaly::{Anomaly, LOST_WRITE, STALE_READ};
use super::recording::Recording;
use super::{faults, loss};
use crate::executor::frontend::usage;
use crate::run::UsageError;

/// A checked history.
pub struct Subject {
    pub anomalies: Vec<Anomaly>,
    pub recording: Recording,
}

/// The anomalies of a saved history, and its events. Sets the model that was inferred.
pub fn open(
    source: &HistorySource,
    rules: &mut HistoryRules,
    options: judge::Options,
) -> Result<Subject, UsageError> {
    // Of several workloads, `write-verify` comes first: lost writes explain other anomalies.
    let source = source.with_late_replies().map_err(usage)?;
    let is_open = rules.model.is_none() && rules.init.is_none();
    let mut parts = is_open
        .then(|| judge::history_workloads(&source, &(Arc::new(|| false) as _)))
        .flatten()
        .unwrap_or_default();
    parts.sort_by_key(|it| it.model.is_none());
    let violated = parts.into_iter().find_map(|part| {
        let mut own = HistoryRules { model: part.model, ..rules.clone() };
        let verdict = check(&part.source, &mut own, options).ok()?;
        *rules = own;
        Some((verdict, part.source))
    });
    let (verdict, source) = match violated {
        Some(part) => part,
        None => (check(&source, rules, options)?, source),
    };

    let mut recording = Recording::read(&source, &cited(&verdict)).map_err(usage)?;
    let faults = faults::translate(&recording).faults;
    let healed = faults.iter().try_fold(0.0, |last, it| Some(it.end?.max(last)));
    Ok(Subject { anomalies: refined(&verdict, &mut recording, healed), recording })
}

/// The anomalies of a run. Its final reads do not wait for replicas, unless `durability` judges them.
pub fn of_run(history: &HistorySource, verdict: &RunVerdict) -> Vec<Anomaly> {
    let all = Anomaly::all(verdict);
    let recording = all
        .iter()
        .any(Anomaly::is_ambiguous)
        .then(|| Recording::read(history, &cited(verdict)).ok());
    recording.flatten().map_or(all, |mut it| refined(verdict, &mut it, None))
}

/// The lines of the counterexamples.
pub fn cited(verdict: &RunVerdict) -> BTreeSet<u64> {
    let violated = verdict.checks.iter().filter(|it| it.verdict == CheckVerdict::Violation);
    violated.flat_map(|it| Evidence::of(it).lines).flatten().collect()
}

/// The verdict's anomalies. A lost write replaces the counterexample, which may show mere lag.
fn refined(verdict: &RunVerdict, recording: &mut Recording, healed: Option<f64>) -> Vec<Anomaly> {
    let mut all = Anomaly::all(verdict);
    let Some(anomaly) = all.iter_mut().find(|it| it.is_ambiguous()) else { return all };

    let mut names = loss::surplus(recording);
    if let Some([write, read]) = loss::lost_write(recording, healed) {
        let (lines, end) = ([write, read].map(|it| it.invocation.line), read.start);
        recording
            .operations
            .iter_mut()
            .for_each(|it| it.is_cited = lines.contains(&it.invocation.line));
        recording.end_at(end);
        names.insert(LOST_WRITE);
    } else if loss::has_stale_read(recording) {
        names.insert(STALE_READ);
        anomaly.may_be_loss = loss::lacks_write_at_end(recording, healed);
    }

    if names.is_empty() {
        anomaly.excludes_named = anomaly.names.is_empty() && recording.has_unique_values();
    } else {
        anomaly.rename(&names);
    }
    all
}

/// The verdict on the history, which must be a violation. Sets the model that was inferred.
fn check(
    source: &HistorySource,
    rules: &mut HistoryRules,
    options: judge::Options,
) -> Result<RunVerdict, UsageError> {
    let mut verdict = judge::history_file(source, rules, options).map_err(usage)?;
    if rules.model.is_none() {
        rules.model = verdict.stats.get("model").and_then(|name| name.as_str()?.parse().ok());
        // Without an explicit model, `check` reports `unknown` for a violation that a weaker model
        // would allow. If the history has keys, check it again with the inferred model: keyed
        // objects are linearizable in our workloads, and runs are judged by the system's promises
        // anyway.
        if verdict.verdict == Overall::Unknown
            && Recording::read(source, &BTreeSet::new()).is_ok_and(|it| it.has_keys())
        {
            verdict = judge::history_file(source, rules, options).map_err(usage)?;
        }
    }
    let undecided = verdict.checks.iter().find(|it| it.verdict == CheckVerdict::Unknown);
    let why = match (verdict.verdict, undecided) {
        (Overall::Violation, _) => return Ok(verdict),
        (Overall::Valid, _) => "is valid".to_owned(),
        (_, Some(check)) => format!("is undecided: {}", check.reason),
        (_, None) => "could not be checked".to_owned(),
    };
    Err(usage(format!("nothing to reproduce: {} {why}", results::shown(source.name()))))
}
