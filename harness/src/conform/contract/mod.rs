//! Checks the node contract: the rules in node/protocol/PROTOCOL.md that a node or a client program
//! must follow for whitewater to test it.
//!
//! A mistake there could look like a consensus bug, or hide one. Independent experiments run in
//! each mode, and their findings are merged by rule.

mod cases;
mod chain;
mod findings;
mod history;
mod ledger;
mod probes;
mod recorded;
mod records;
mod rules;
mod runs;
mod session;
mod single;
mod subject;
mod traces;

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::Result;
use cluster::system::System;
use results::PartialSettings;
use results::scenario::Mode;
use search::executor;
use search::executor::frontend::usage;
use search::run::SetupError;

use super::{Request, Row};
use findings::Findings;
use rules::{RULES, Rule};
use subject::Subject;

/// Experiments mostly wait, so more of them run at once than there are processors.
const WORKERS: usize = 6;

type Experiment = fn(&Subject) -> Result<Findings>;

/// All experiments. The experiment most likely to decide `rule` comes first. Without a rule, the
/// slowest experiment comes first.
fn experiments(rule: Option<Rule>) -> [Experiment; 5] {
    use Rule::*;
    let mut all: [Experiment; 5] =
        [runs::faults, probes::run, single::run, chain::run, runs::random];
    let first = match rule {
        None
        | Some(
            Starts | PeerAddresses | Stays | Restarts | Durable | Recovers | Hello | Status
            | Framing | Definite | Observations | ClientRuns | Concurrent | Patterns | Decoder,
        ) => 0,
        Some(
            InvalidConfig | ConfigFields | Stops | InReplyTo | Pipelining | Deduplicates | Halts
            | Forgets | LateSync | TraceOrder | TraceOff,
        ) => 2,
        Some(HashOwn) => 3,
        Some(Deterministic) => 4,
        Some(_) => 1,
    };
    all[..=first].rotate_right(1);
    all
}

pub fn is_rule(id: &str) -> bool {
    RULES.iter().any(|(_, known, ..)| *known == id)
}

/// Checks every rule in every mode that the system offers. With `only`, checks that one rule and
/// stops when it fails.
pub fn check(request: &Request, only: Option<&str>) -> Result<Vec<Row>> {
    let rule = only
        .map(|id| {
            let known = RULES.iter().find(|it| it.1 == id).map(|it| it.0);
            known
                .ok_or_else(|| usage(format!("no rule `{id}`: PROTOCOL.md lists them, such as E5")))
        })
        .transpose()?;

    let name = request.scenario.system.as_deref().unwrap_or_default();
    let system = System::load(name).map_err(usage)?;
    let mut modes = vec![Mode::Lockstep, Mode::Stdio, Mode::Tcp];
    modes.retain(|mode| system.modes.contains(&mode.to_string()));
    let modes = request.scenario.mode.map_or(modes, |mode| vec![mode]);

    let scenario = PartialSettings {
        mode: modes.first().copied(),
        faults: Some(Vec::new()),
        ..request.scenario.clone()
    };
    let prepared = match request.frontend.set_up(search::run::resolve(scenario).map_err(usage)?) {
        Ok(prepared) => prepared,
        Err(SetupError::Describe(why)) => {
            let mut found = Findings::default();
            found.fail(Rule::Describe, why);
            return Ok(findings::rows(&[(None, found)], |_| None, &system.impossible_cases));
        }
        Err(SetupError::Usage(error)) => return Err(error.into()),
    };
    let subjects = modes.iter().map(|mode| Subject::new(request, &prepared, *mode));
    let subjects = subjects.collect::<Result<Vec<_>>>()?;

    request.frontend.step("checking the node contract");
    let (experiments, has_failed) = (experiments(rule), AtomicBool::new(false));
    let jobs = experiments.iter().flat_map(|run| subjects.iter().map(move |it| (run, it)));
    let jobs =
        jobs.take_while(|_| !request.interrupts.was_signalled() && !has_failed.load(Relaxed));
    let found = executor::map(jobs, if rule.is_some() { 1 } else { WORKERS }, |(run, subject)| {
        let found = run(subject)?;
        has_failed.fetch_or(rule.is_some_and(|rule| found.has_failed(rule)), Relaxed);
        Ok((Some(subject.mode), found))
    });
    let mut found = found.into_iter().collect::<Result<Vec<_>>>()?;
    found.extend(subjects.first().map(|it| (None, it.check_description())));

    let lacks = |rule| subjects.iter().map(|it| it.lacks(rule)).min()?;
    let mut rows = findings::rows(&found, lacks, &system.impossible_cases);
    rows.retain(|row| only.is_none_or(|id| row.id == id));
    if !has_failed.load(Relaxed) {
        rows.extend(findings::unexplained(&found));
    }

    for (_, found) in found.iter().filter(|(_, found)| found.violation.is_none()) {
        let Some(dir) = &found.run_dir else { continue };
        if rows.iter().all(|row| row.run_dir.as_ref() != Some(dir)) {
            let _ = std::fs::remove_dir_all(dir);
        }
    }
    results::run_dir::unlink_latest(&request.out.join(super::FOLDER));
    Ok(rows)
}
