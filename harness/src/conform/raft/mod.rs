//! `whitewater conform --raft`: steers a cluster into Raft's hard cases (docs/start/your-raft.md#raft-suite).
//!
//! [`steering`] scripts each of the [`cases`], and [`situations`] decides whether a run reached it.
//! [`load`] and [`progress`] do the same for the cases about progress during a fault.
//! The ordinary judge decides whether the system behaved correctly.

mod cases;
mod load;
mod progress;
mod record;
mod script;
mod situations;
mod steering;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::bail;
use cluster::nemesis::schedule::heuristics::Heuristic;
use cluster::system::options::Draws;
use cluster::system::{System, model};
use protocol::NodeId;
use protocol::trace::TraceKind;
use results::scenario::Mode;
use results::{CheckVerdict, Overall, PartialSettings, RunDir, RunVerdict};
use search::frontend::usage;
use search::launcher::Unwatched;
use search::run::{self, Backend, Prepared, RunResult, UsageError};
use serde_json::json;

use super::{Request, Row, Status};
use cases::{CASES, Case, Need, Steering};
use load::Load;
use record::Record;
use script::{Script, Terms};
use situations::Outcome;

const SNAPSHOT_ENTRIES: &str = "snapshot_entries";
/// Options that delay compaction.
const RETENTION: [&str; 4] = ["snapshot_keep", "snapshot_growth", "trailing_logs", "kept_entries"];

/// Runs the scenarios with these ids, or all.
pub fn check(request: &Request, ids: &[String]) -> anyhow::Result<Vec<Row>> {
    let known: Vec<&str> = CASES.iter().map(|case| case.id).collect();
    if let Some(id) = ids.iter().find(|id| !known.contains(&id.as_str())) {
        return Err(usage(format!("no scenario `{id}`: there are {}", known.join(", "))).into());
    }
    let mut suite = Suite::new(request)?;
    let calm = suite.run(suite.script(0).finish(suite.base.clone()), 0)?;
    suite.group.clone_from(&calm.record.group);
    let absent = suite.nodes.iter().find(|it| calm.record.of(it).next().is_none());
    if let (Some(group), Some(node)) = (&suite.group, absent) {
        return Err(usage(format!("the suite needs the busiest Raft group on all five nodes, but {node} has no replica of {group:?}")).into());
    }

    let kinds = calm.record.events.iter().map(|event| &event.kind);
    let events =
        kinds.filter(|kind| !matches!(kind, TraceKind::Other(_))).map(TraceKind::name).collect();
    let mut rows = Vec::new();
    if let Some(violation) = finding(&calm.verdict, CheckVerdict::Violation) {
        rows.push(Row {
            id: "baseline".to_owned(),
            title: "a healthy cluster serves reads and writes".to_owned(),
            status: Status::Fail,
            detail: violation,
            fix: None,
            run_dir: Some(calm.dir.path().to_owned()),
        });
    }
    for case in CASES.iter().filter(|case| ids.is_empty() || ids.iter().any(|id| id == case.id)) {
        rows.push(match case.needs.iter().find_map(|need| suite.lacks(*need, &events)) {
            Some(_) if request.interrupts.was_signalled() => {
                row(case, Status::NotReached, "interrupted".into(), None)
            }
            Some(need) => row(case, Status::NotOffered, format!("needs {need}"), None),
            None => match suite.attempts(case) {
                // The system has served, but its file or the flags may exclude this kind of run.
                Err(error)
                    if matches!(case.steering, Steering::Load(_)) && error.is::<UsageError>() =>
                {
                    row(case, Status::NotOffered, error.to_string(), None)
                }
                // A host that is too small for this cluster must not discard the other rows.
                Err(error) if case.nodes().is_some() => {
                    row(case, Status::NotReached, error.to_string(), None)
                }
                result => result?,
            },
        });
    }
    Ok(rows)
}

struct Suite<'a> {
    request: &'a Request<'a>,
    /// The settings that all runs share.
    base: PartialSettings,
    prepared: Prepared,
    system: System,
    nodes: Vec<NodeId>,
    terms: Terms,
    may_reorder: bool,
    /// The Raft group that the scripts steer.
    group: Option<String>,
}

struct Attempt {
    dir: RunDir,
    verdict: RunVerdict,
    record: Record,
}

impl<'a> Suite<'a> {
    fn new(request: &'a Request<'a>) -> anyhow::Result<Self> {
        let mut base = update!(PartialSettings {
            nodes: Some(script::ALL.len() as u32),
            workload: Some("register".to_owned()),
            faults: Some(Vec::new()),
            trace: Some(true),
            min_ok: Some(1),
            ..request.scenario.clone()
        });

        let resolved = run::resolve(base.clone()).map_err(usage)?;
        let system = System::load(&resolved.system).map_err(usage)?;
        if *system.family() != checker::families::raft::FAMILY {
            let family = &system.model.family;
            return Err(usage(format!("--raft is not for systems of the family {family}")).into());
        }
        let nodes = system.nodes(resolved.nodes);
        let prepared = request.frontend.prepare(resolved)?;
        base.mode = base.mode.or(prepared.offers_lockstep().then_some(Mode::Lockstep));
        let prepared = prepared.for_scenario(run::resolve(base.clone()).map_err(usage)?)?;

        let tolerates = |group: &str| {
            let faults = Some(vec![group.to_owned()]);
            let scenario = run::resolve(update!(PartialSettings { faults, ..base.clone() }));
            scenario.is_ok_and(|it| prepared.for_scenario(it).is_ok())
        };
        let (timing, may_repeat, may_reorder) =
            (prepared.nominal_timing(), tolerates("replay"), tolerates("reorder"));
        let timeout = Duration::from_millis(timing.election_timeout_ms_max);
        let patience = match prepared.backend().is_deterministic() {
            true => (timeout * 30).max(prepared.recovery_limit()),
            false => timeout * 10,
        };
        let terms = Terms { timing, is_durable: system.model.durable, may_repeat, patience };
        Ok(Suite { request, base, prepared, system, nodes, terms, may_reorder, group: None })
    }

    fn lacks(&self, need: Need, events: &BTreeSet<&str>) -> Option<String> {
        let (has, what) = match need {
            Need::Event(ev) => (
                events.contains(ev),
                format!("state lines, or the trace event `{ev}` (PROTOCOL.md)"),
            ),
            Need::Durability => (self.system.model.durable, "`model.durable`".to_owned()),
            Need::Membership => {
                (self.prepared.offers("membership"), "the feature `membership`".to_owned())
            }
            // Only `status` tells the harness where to send the request.
            Need::Transfer => (
                self.prepared.offers("transfer") && self.prepared.offers("status"),
                "the features `transfer` and `status`".to_owned(),
            ),
            Need::Tolerance => (
                self.tolerates(self.nodes.len() as u32) > 0,
                "`model.tolerates` above 0".to_owned(),
            ),
            Need::Nodes(count) => {
                let is_one_group = self.group.is_none() && self.system.roles.is_empty();
                let minority = count / 2;
                (
                    is_one_group && self.tolerates(count) >= minority,
                    format!("one group without roles that tolerates {minority} failures"),
                )
            }
            Need::Compaction(_) | Need::EarlyStart => return None,
            Need::Reordering => (self.may_reorder, "the fault `reorder-all`".to_owned()),
            Need::Snapshots(_) => {
                (self.has_snapshots(), format!("the option `{SNAPSHOT_ENTRIES}`"))
            }
        };
        (!has).then_some(what)
    }

    fn tolerates(&self, nodes: u32) -> u32 {
        model::tolerated(&self.system.model, nodes).unwrap_or(0)
    }

    fn has_snapshots(&self) -> bool {
        self.prepared.nodes_options().iter().any(|(name, _)| name == SNAPSHOT_ENTRIES)
    }

    fn script(&self, attempt: u64) -> Script {
        Script::new(self.nodes.clone(), self.terms, attempt).of_group(self.group.clone())
    }

    fn scenario(&self, case: &Case, attempt: u64) -> Result<PartialSettings, UsageError> {
        let is_second = attempt % 2 == 1;
        match case.steering {
            Steering::Stages(steer) => {
                let mut script = self.script(attempt);
                steer(&mut script, is_second);
                Ok(self.staged(case, script))
            }
            Steering::Load(steer) => {
                // As in the staged cases, options keep their defaults.
                let options = self.prepared.nodes_options();
                let base = update!(PartialSettings {
                    nodes: case.nodes().or(self.base.nodes),
                    options: options.settle(&self.base.options, 0, Draws::Nothing),
                    ..self.base.clone()
                });

                let mut load = self.load(&base)?;
                steer(&mut load, is_second);
                Ok(load.finish(base))
            }
        }
    }

    fn load(&self, base: &PartialSettings) -> Result<Load, UsageError> {
        let settings = update!(PartialSettings { availability: Some(true), ..base.clone() });
        let settings = run::resolve(settings).map_err(usage)?;
        let nodes = self.system.nodes(settings.nodes);

        let prepared = self.prepared.for_scenario(settings)?;
        let terms = prepared.availability(0).expect("the scenario has `availability`");
        let timeout = Duration::from_millis(self.terms.timing.election_timeout_ms_max);
        Ok(Load::new(nodes, timeout, terms))
    }

    fn staged(&self, case: &Case, script: Script) -> PartialSettings {
        let mut scenario = script.finish(self.base.clone());
        if case.needs.contains(&Need::EarlyStart) {
            scenario
                .heuristics
                .get_or_insert_default()
                .insert(0, Heuristic::EarlyStart.name().to_owned());
        }

        let interval = case.needs.iter().find_map(|need| match need {
            Need::Snapshots(entries) | Need::Compaction(entries) => Some(*entries),
            _ => None,
        });
        if let Some(entries) = interval.filter(|_| self.has_snapshots()) {
            scenario.options.entry(SNAPSHOT_ENTRIES.to_owned()).or_insert(json!(entries));
            for (name, option) in self.prepared.nodes_options().iter() {
                if RETENTION.contains(&name.as_str()) {
                    let least = option.draw.iter().filter_map(|value| value.as_u64()).min();
                    scenario.options.entry(name.clone()).or_insert(json!(least.unwrap_or(1)));
                }
            }
        }
        scenario
    }

    fn run(&self, scenario: PartialSettings, attempt: u64) -> anyhow::Result<Attempt> {
        let Request { runtime, out, interrupts, .. } = self.request;
        let seed = scenario.seed.unwrap_or_default().wrapping_add(attempt);
        let scenario = run::resolve(update!(PartialSettings { seed: Some(seed), ..scenario }))
            .map_err(usage)?;
        let nodes = self.system.nodes(scenario.nodes);
        let prepared = self.prepared.for_scenario(scenario)?;
        let finished =
            runtime.block_on(prepared.run(seed, out, interrupts.receiver(seed), &mut Unwatched))?;
        let (dir, verdict) = match finished.result {
            RunResult::Judged(verdict) => (finished.run_dir, *verdict),
            RunResult::NeverServed(why) | RunResult::Unsupported(why) => {
                return Err(usage(why).into());
            }
        };
        if let (Overall::HarnessFailure, Some(failure)) =
            (verdict.verdict, verdict.harness_failures.first())
        {
            bail!("{}: {} ({})", failure.during, failure.reason, dir.path().display());
        }
        Ok(Attempt { record: Record::read(&dir, &nodes, self.group.as_ref())?, dir, verdict })
    }

    /// Runs both variations, and further seeds until one run is conclusive.
    fn attempts(&self, case: &Case) -> anyhow::Result<Row> {
        let (least, most) = match (case.steering, self.prepared.backend()) {
            // Such a run is long, and its one fault rarely misses.
            (Steering::Load(_), _) => (2, 4),
            (Steering::Stages(_), Backend::ProtocolLockstep) => (4, 16),
            (Steering::Stages(_), _) => (2, 8),
        };

        let (mut held, mut avoided, mut undecided, mut missed) = (None, None, None, None);
        // After a stall, its variation is repeated with other seeds.
        let mut stalled = None;
        for attempt in 0..most {
            let is_conclusive =
                attempt >= least && (held.is_some() || avoided.is_some()) && stalled.is_none();
            if self.request.interrupts.was_signalled() || is_conclusive {
                break;
            }

            let Attempt { dir, verdict, record } =
                self.run(self.scenario(case, stalled.unwrap_or(attempt))?, attempt)?;
            let row = |status, detail| row(case, status, detail, Some(&dir));

            // With a fixed number of replicas, a minority of the nodes may be a majority of those.
            let spare = record.nodes.iter().find(|node| record.of(node).next().is_none());
            if let (Some(_), Some(node)) = (case.nodes(), spare) {
                return Ok(row(Status::NotOffered, format!("needs a replica on {node}")));
            }

            let stall = situations::stall(&record, self.terms.patience);
            match (
                stall.map_or_else(|| (case.reached)(&record), Ok),
                finding(&verdict, CheckVerdict::Violation),
            ) {
                (Ok(it), Some(violation)) => {
                    return Ok(row(Status::Fail, format!("reached: {}; {violation}", it.evidence)));
                }
                (Err(_), Some(violation)) => {
                    return Ok(row(
                        Status::Fail,
                        format!("failed without reaching the situation; {violation}"),
                    ));
                }
                // In real time, a busy machine explains any number of stalls.
                (Ok(it), None) if it.outcome == Outcome::Stalled && stalled.is_none() => {
                    stalled = self.prepared.backend().is_deterministic().then_some(attempt);
                    undecided = Some(row(Status::NotReached, it.evidence));
                }
                (Ok(it), None) if it.outcome == Outcome::Avoided => {
                    avoided = Some(row(Status::NotOffered, it.evidence));
                }
                (Ok(it), None) if it.outcome != Outcome::Held => {
                    return Ok(row(Status::Fail, format!("reached: {}", it.evidence)));
                }
                (Ok(it), None) if verdict.verdict == Overall::Valid => {
                    held.get_or_insert(row(
                        Status::Pass,
                        format!("reached and held: {}", it.evidence),
                    ));
                }
                (Ok(it), None) => {
                    let why = finding(&verdict, CheckVerdict::Unknown).unwrap_or_default();
                    undecided = Some(row(
                        Status::NotReached,
                        format!("no verdict, although {}; {why}", it.evidence),
                    ));
                }
                (Err(why), None) => {
                    missed =
                        Some(row(Status::NotReached, format!("in {} runs, {why}", attempt + 1)))
                }
            }
        }

        let interrupted = || row(case, Status::NotReached, "interrupted".to_owned(), None);
        Ok(held.or(undecided).or(avoided).or(missed).unwrap_or_else(interrupted))
    }
}

/// The checks with this result, and the reason of the first such check.
fn finding(verdict: &RunVerdict, result: CheckVerdict) -> Option<String> {
    let checks = || verdict.checks.iter().filter(|check| check.verdict == result);
    let first = checks().next()?;
    let names: Vec<&str> = checks().map(|check| check.name.as_str()).collect();
    Some(format!(
        "{} ({}): {}",
        result.as_str(),
        names.join(", "),
        first.headline().unwrap_or(&first.reason)
    ))
}

fn row(case: &Case, status: Status, detail: String, dir: Option<&RunDir>) -> Row {
    Row {
        id: case.id.to_owned(),
        title: case.title.to_owned(),
        status,
        detail,
        fix: (status == Status::Fail)
            .then(|| format!("See the run's report. The rule under test: {}", case.rule)),
        run_dir: dir.map(|dir| dir.path().to_owned()),
    }
}
