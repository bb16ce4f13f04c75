//! `whitewater conform --raft`: steers a cluster into Raft's hard cases (docs/start/your-raft.md#raft-suite).
//!
//! The cases are those of [`search::suite`]. [`attempts`] runs one of them until it is decided,
//! also with the other values of the system's [`options`]. The ordinary judge decides whether the
//! system behaved correctly. [`costs`] only gives advice.

mod attempts;
pub mod costs;
pub mod options;
mod suite;

use std::collections::BTreeSet;

use protocol::trace::TraceKind;
use search::executor::frontend::usage;
use search::run::UsageError;
use search::suite::cases::{self, CASES, Case, Need};

use super::{Request, Row, Status};
use attempts::row;
use costs::Cost;
use options::Coverage;
use suite::Suite;

/// The results of the suite.
#[derive(Default)]
pub struct Results {
    pub rows: Vec<Row>,
    pub options: Coverage,
    pub costs: Vec<Cost>,
}

/// Runs the cases with these ids, or all.
pub fn check(request: &Request, ids: &[String]) -> anyhow::Result<Results> {
    for id in ids.iter().filter(|id| *id != costs::ID) {
        cases::named(id).map_err(|why| usage(format!("{why}, {}", costs::ID)))?;
    }
    let is_selected = |id: &str| ids.is_empty() || ids.iter().any(|it| it == id);

    let mut suite = Suite::new(request, request.scenario.clone())?;
    super::check_impossible_cases(suite.prepared.declarations().0)?;

    let calm = suite.run(suite.script(0).finish(suite.base().clone()), 0)?;
    let record = suite.record(&calm.dir)?;
    suite.follow_group(&record)?;
    let kinds = record.events.iter().map(|event| &event.kind);
    let events =
        kinds.filter(|kind| !matches!(kind, TraceKind::Other(_))).map(TraceKind::name).collect();

    let mut rows =
        Vec::from_iter(calm.failure("baseline", "a healthy cluster serves reads and writes"));
    let mut options = Coverage::new(&suite.prepared);
    for case in CASES.iter().filter(|case| is_selected(case.id)) {
        rows.push(result_of(case, &suite, &events, &mut options)?);
    }

    let mut costs = Vec::new();
    let can_steer = events.contains("leader") && suite.lacks(Need::Pauses, &events).is_none();
    if is_selected(costs::ID) && can_steer && !suite.is_interrupted() {
        match costs::compare(&suite, &mut rows) {
            Ok(measured) => costs = measured,
            // The error must not discard the other rows.
            Err(error) => rows.push(Row {
                id: costs::ID.to_owned(),
                title: costs::TITLE.to_owned(),
                status: Status::NotReached,
                detail: error.to_string(),
                fix: None,
                signatures: Vec::new(),
                run_dir: None,
            }),
        }
    }
    calm.discard_unless_cited(&rows);
    Ok(Results { rows, options, costs })
}

fn result_of(
    case: &Case,
    suite: &Suite,
    events: &BTreeSet<&str>,
    options: &mut Coverage,
) -> anyhow::Result<Row> {
    if suite.is_interrupted() {
        return Ok(row(case, Status::NotReached, "interrupted".into(), None));
    }
    if let Some(need) = case.needs.iter().find_map(|need| suite.lacks(*need, events)) {
        return Ok(row(case, Status::NotOffered, format!("needs {need}"), None));
    }

    let is_large = case.nodes().is_some_and(|count| count > suite.base().nodes);
    match attempts::decide(case, suite, options) {
        // The system has served, but its file or the flags may exclude this kind of run.
        Err(error) if !case.is_staged() && error.is::<UsageError>() => {
            Ok(row(case, Status::NotOffered, error.to_string(), None))
        }
        // A host that is too small for this cluster must not discard the other rows.
        Err(error) if is_large => Ok(row(case, Status::NotReached, error.to_string(), None)),
        result => result,
    }
}
