//! Splits a run's history by workload. Workloads use disjoint objects, so each part is judged
//! separately.

use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Seek, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use checker::history::{HistoryBuilder, Operation};
use checker::transactions::{Isolation, UnknownLevel};
use cluster::host::suspensions;
use cluster::manifest::Manifest;
use cluster::programs::Answer;
use cluster::system::Reads;
use results::history::{HistoryReader, HistorySource, open_with_late_replies};
use results::{Error, RunDir};
use serde::Deserialize;
use serde_json::Value as Json;

use crate::JudgeError;
use crate::finding::{Checked, Examined, Finding};
use crate::history::checker_choice::CheckerChoice;
use crate::signature::{Signature, text};
pub use cluster::manifest::Part;

/// The part's model.
///
/// # Errors
/// This version does not know the model.
pub fn model(part: &Part, run: &RunDir) -> Result<CheckerChoice, JudgeError> {
    part.model.parse().map_err(|_| JudgeError::History {
        path: run.manifest(),
        problem: format!("this version knows no model called `{}`", part.model),
    })
}

/// The isolation level of transactions.
///
/// # Errors
/// This version does not know the level.
pub fn level(part: &Part, run: &RunDir) -> Result<Isolation, JudgeError> {
    let Some(name) = &part.consistency else { return Ok(Isolation::default()) };
    name.parse().map_err(|error: UnknownLevel| JudgeError::History {
        path: run.manifest(),
        problem: error.to_string(),
    })
}

/// Whether `model` in `run.json` describes the part fully.
fn is_plain(part: &Part) -> bool {
    part.consistency.is_none()
        && part.reads_within.is_none()
        && part.durable_within.is_none()
        && part.unchecked_reads.is_none()
        && !part.may_lose_writes
}

/// The staleness bound, extended by the harness's suspensions: if the whole machine was paused,
/// the replicas fell behind by that much more.
pub fn staleness_bound(part: &Part, manifest: &Manifest) -> Option<Duration> {
    Some(part.reads_within?.0 + Duration::from_nanos(suspensions::of(manifest).run_ns))
}

/// The promises that the part's checks do not cover.
pub fn not_covered(part: &Part) -> Vec<String> {
    let mut promises = Vec::new();
    match part.unchecked_reads.as_ref().map(|it| it.parse()) {
        Some(Ok(Reads::Within(bound))) => promises.push(format!("the staleness bound of {bound}")),
        Some(_) => promises.push("the convergence of each node's reads".to_owned()),
        None => {}
    }
    if part.may_lose_writes {
        promises.push("the check `durability`".to_owned());
    }

    let workload = &part.workload;
    promises
        .iter()
        .map(|it| format!("{it}, which is not applied to the workload {workload}"))
        .collect()
}

/// Records the parts in the manifest.
pub fn note(manifest: &mut Manifest, parts: &[Part]) {
    let is_named = parts.iter().all(|part| part.workload == manifest.scenario.workload);
    if !is_named || parts.len() > 1 || parts.iter().any(|part| !is_plain(part)) {
        manifest.internal.judged = parts.to_vec();
    }
}

/// The parts of a run.
pub fn of(manifest: &Manifest) -> Vec<Part> {
    let noted = Some(manifest.internal.judged.clone());
    noted.filter(|parts| !parts.is_empty()).unwrap_or_else(|| {
        vec![Part {
            workload: manifest.scenario.workload.clone(),
            model: manifest.model.name.clone(),
            init: manifest.model.init.clone(),
            consistency: None,
            reads_within: None,
            durable_within: None,
            unchecked_reads: None,
            may_lose_writes: false,
        }]
    })
}

/// The index of the workload, out of `count`, that a process belongs to.
pub fn owner(process: i64, clients: i64, count: usize) -> usize {
    process.rem_euclid(clients) as usize % count
}

/// An event that readers ignore. It replaces each event of another workload, to preserve line
/// numbers.
const PLACEHOLDER: &[u8] =
    b"{\"process\":\"other workload\",\"type\":\"info\",\"f\":\"-\",\"value\":null}\n";

#[derive(Deserialize)]
struct Line {
    process: Json,
}

/// The history of part `at`, out of `count`, in which late replies replace the timeouts that they
/// follow.
///
/// # Errors
/// [`Error::Io`].
pub fn source(
    run: &RunDir,
    manifest: &Manifest,
    at: usize,
    count: usize,
) -> Result<HistorySource, Error> {
    let path = run.history();
    if count == 1 {
        return HistorySource::path(&path).with_late_replies();
    }
    let file = file(run, manifest, at, count)?;
    let length = file.metadata().map_err(failed("read", &path))?.len();
    Ok(HistorySource::part(&path, Arc::new(file), 0, length))
}

/// Like `source`, but as a file that is positioned at its start.
///
/// # Errors
/// [`Error::Io`].
pub fn file(run: &RunDir, manifest: &Manifest, at: usize, count: usize) -> Result<File, Error> {
    let path = run.history();
    let history = open_with_late_replies(&path).map_err(failed("open", &path))?;
    if count == 1 {
        return Ok(history);
    }
    let clients = i64::from(manifest.scenario.clients.max(1));
    let belongs = |line: &[u8]| {
        // Malformed lines are kept, so that the reader reports them.
        let process = serde_json::from_slice::<Line>(line).map(|line| line.process);
        let process = process.ok().and_then(|process| process.as_i64());
        process.is_none_or(|process| owner(process, clients, count) == at)
    };
    let mut history = BufReader::new(history);
    // An anonymous file, which disappears when it is closed.
    let mut own = BufWriter::new(tempfile::tempfile().map_err(failed("copy", &path))?);
    let mut line = Vec::new();
    while history.read_until(b'\n', &mut line).map_err(failed("read", &path))? > 0 {
        let kept = if belongs(&line) { &line } else { PLACEHOLDER };
        own.write_all(kept).map_err(failed("copy", &path))?;
        line.clear();
    }
    let own = own.into_inner().map_err(|error| failed("copy", &path)(error.into_error()));
    let mut own = own?;
    own.rewind().map_err(failed("copy", &path))?;
    Ok(own)
}

fn failed(doing: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Error {
    let path = path.to_owned();
    move |source| Error::Io { doing, path, source }
}

/// Records the result of a user's checker.
pub fn note_answer(manifest: &mut Manifest, workload: &str, answer: &Answer) {
    manifest.internal.answers.insert(workload.to_owned(), answer.clone());
}

/// The check of a user's checker, from the result that was recorded at the end of the run.
pub fn of_program(source: &HistorySource, manifest: &Manifest, workload: &str) -> Checked {
    let answer = manifest.internal.answers.get(workload).cloned();
    let not_run = || {
        Answer::unknown(
            "the run ended early, so its checker was not run: pass it the history yourself"
                .to_owned(),
        )
    };
    let check = answer.unwrap_or_else(not_run).check(workload, &operations(source));
    if check.verdict != results::CheckVerdict::Violation {
        return check.into();
    }

    // The checker has seen the whole history, but gives one reason.
    let signature = Signature::new(workload, text::of_verdict(&check.reason));
    Finding::of_json(workload, signature, &check.reason, check.evidence).alone(Examined::EachKind)
}

/// The operations of a run's history, up to the first unreadable event.
fn operations(source: &HistorySource) -> Vec<Operation> {
    let mut builder = HistoryBuilder::new();
    let reader = HistoryReader::open_source(source, &(Arc::new(|| false) as _));
    for event in reader.into_iter().flatten().map_while(Result::ok) {
        // Other checks report an inconsistent history.
        let _ = builder.push(event);
    }
    builder.finish().operations().to_vec()
}

#[cfg(test)]
mod tests {
    use cluster::testing::manifest;

    use super::*;

    #[test]
    fn each_part_keeps_its_own_events_and_their_line_numbers() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut manifest = manifest();
        manifest.scenario.clients = 4;
        let line = |process: i64| {
            format!("{{\"process\":{process},\"type\":\"invoke\",\"f\":\"read\",\"value\":null}}\n")
        };
        // A client gets a new process after an unknown outcome: 1, 5 and 9 are the same client.
        let history: String = [0, 1, 2, 3, 9].into_iter().map(line).collect();
        std::fs::write(run.history(), history).unwrap();
        for (at, expected) in [(0, vec![(1, 0), (3, 2)]), (1, vec![(2, 1), (4, 3), (5, 9)])] {
            let source = source(&run, &manifest, at, 2).unwrap();
            let never: results::ShouldStop = Arc::new(|| false);
            let reader = results::history::HistoryReader::open_source(&source, &never).unwrap();
            let events =
                reader.map(|event| event.unwrap()).map(|event| (event.line, event.process));
            assert_eq!(events.collect::<Vec<_>>(), expected);
        }
    }
}
