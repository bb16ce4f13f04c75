//! Can the workload fail? In each of these runs whitewater itself does damage that no system
//! survives, and the workload should report a violation. A miss is no fault of the system, so it
//! leaves the result undecided.

use std::time::Duration;

use anyhow::Result;
use cluster::manifest::Manifest;
use judge::{LIVENESS, LOG_ALARMS, UNEXPECTED_EXIT};
use results::fault_log::FaultEvidence;
use results::fault_log::{FaultEvent, read_fault_log};
use results::verdict::Overall;
use results::{Check, CheckVerdict, PartialSettings, RunDir, RunVerdict, Settings, Span};
use search::executor::frontend::usage;
use search::executor::launcher::Unwatched;
use search::run::{Hooks, Prepared, RunResult, SetupError};
use serde_json::json;

use super::{Request, Row, Status};

/// The time for which the workload runs before the damage, and after it.
const LOAD: Duration = Duration::from_secs(3);
const SECOND: Duration = Duration::from_secs(1);
/// The nodes stay down until the running test commands have probably failed. One that spans the
/// damage could notice it by luck.
const COMMANDS_DOWNTIME: Duration = Duration::from_secs(12);
/// The checks that judge whether the cluster runs, and not what it returns.
const PROCESS_CHECKS: [&str; 3] = [LIVENESS, UNEXPECTED_EXIT, LOG_ALARMS];

struct Damage {
    id: &'static str,
    title: &'static str,
    fault: &'static str,
    advice: &'static str,
}

const DAMAGES: [Damage; 3] = [
    Damage {
        id: "erase",
        title: "the workload notices that all data is erased",
        fault: "restart-empty",
        advice: "Record each acknowledged write, and read all of them again after the last heal, in \
                 `commands.after` or an `eventually_` command. `[client.command]` does that from two \
                 command lines (docs/guide/compose.md).",
    },
    Damage {
        id: "roll-back",
        title: "the workload notices that every node returns to an earlier state",
        fault: "restart-stale",
        advice: "Give each write its own key or value, and check after the last heal that the latest \
                 acknowledged writes are still there, not only the data of the setup.",
    },
    Damage {
        id: "stay-down",
        title: "the workload notices that the cluster stays down",
        fault: "kill-all",
        advice: "Let a command exit with a nonzero code when its request fails, and add a check that \
                 must succeed after the last heal, in `commands.after` or an `eventually_` command.",
    },
];

/// Runs the workload without faults, and then once for each damage.
pub fn check(request: &Request) -> Result<Vec<Row>> {
    let scenario = PartialSettings { faults: Some(Vec::new()), ..request.scenario.clone() };
    let mut base = search::run::resolve(scenario).map_err(usage)?;
    (base.time_limit, base.min_ok) = (Span(LOAD), 1);
    let prepared = match request.frontend.set_up(base.clone()) {
        Ok(prepared) => prepared,
        Err(SetupError::Describe(why)) => return Err(usage(why).into()),
        Err(SetupError::Usage(error)) => return Err(error.into()),
    };

    request.frontend.step("running the workload without faults");
    let (dir, verdict) = run(request, &prepared)?;
    let startup = Manifest::read(&dir.manifest())?.times.ready.unwrap_or(0);
    let outcome = match &verdict {
        Ok(it) if it.verdict == Overall::Valid => (Status::Pass, String::new()),
        Ok(it) if it.verdict == Overall::Violation => (Status::Fail, findings(it)),
        Ok(it) => (Status::NotReached, findings(it)),
        Err(why) => (Status::NotReached, why.clone()),
    };
    let mut rows = vec![row("control", "the workload is valid without faults", outcome, Some(dir))];

    for damage in &DAMAGES {
        if rows[0].status != Status::Pass || request.interrupts.was_signalled() {
            break;
        }

        request.frontend.step(&format!("checking that {}", damage.title));
        let stays_down = damage.fault == "kill-all";
        let damaged = prepared.for_scenario(damage.scenario(
            &prepared,
            &base,
            Duration::from_nanos(startup),
        )?);

        let (outcome, dir) = match damaged {
            Ok(damaged) => {
                let (dir, verdict) =
                    run(request, &damaged.with_hooks(Hooks { stays_down, ..Hooks::default() }))?;
                let faults = read_fault_log(&dir.faults())?.records;
                let recovery = Manifest::read(&dir.manifest())?.recovery.clone();
                let is_busy = recovery.is_some_and(|it| it.late_probes > 0);

                // The harness did the damage itself, so the data explains nothing.
                engine::driver::tidy_containers(
                    &dir,
                    &Manifest::read(&dir.manifest())?.nodes,
                    true,
                );
                (
                    verdict.map_or_else(
                        |why| (Status::NotReached, why),
                        |it| outcome_of(&it, &faults, stays_down, is_busy),
                    ),
                    Some(dir),
                )
            }
            Err(why) => ((Status::NotOffered, why.to_string()), None),
        };

        let fix = (outcome.0 == Status::Missed).then(|| damage.advice.to_owned());
        rows.push(Row { fix, ..row(damage.id, damage.title, outcome, dir) });
    }

    results::run_dir::unlink_latest(&request.out.join(super::FOLDER));
    Ok(rows)
}

impl Damage {
    /// `startup` is the time that the cluster took to serve in the control run.
    fn scenario(
        &self,
        prepared: &Prepared,
        base: &Settings,
        startup: Duration,
    ) -> Result<Settings> {
        let system = prepared.declarations().0;
        let mut nodes = system.nodes(base.nodes);
        nodes.truncate(nodes.len() - system.spared(&nodes));
        let fault = |kind: &str, at: Duration, lasts: Duration| {
            serde_json::from_value(
                json!({ "kind": kind, "targets": nodes, "at": Span(at), "for": Span(lasts) }),
            )
        };
        let downtime = if system.commands.is_some() { COMMANDS_DOWNTIME } else { SECOND };
        let (fault, end) = match self.fault {
            // This fault restarts the nodes to copy their data. They must serve again, and accept
            // writes, before the copy replaces it.
            "restart-stale" => {
                let lasts = Duration::from_secs((startup * 2 + LOAD * 2).as_secs());
                let both = [
                    fault(self.fault, LOAD, lasts + SECOND)?,
                    fault("kill-all", LOAD + lasts, downtime)?,
                ];
                (both.into(), LOAD + lasts + downtime)
            }
            _ => (vec![fault(self.fault, LOAD, downtime)?], LOAD + downtime),
        };
        Ok(Settings { fault, time_limit: Span(end + LOAD), ..base.clone() })
    }
}

/// The run's directory, and its verdict or the reason why it has none.
fn run(request: &Request, prepared: &Prepared) -> Result<(RunDir, Result<RunVerdict, String>)> {
    let (seed, out) = (request.scenario.seed.unwrap_or_default(), request.out.join(super::FOLDER));
    let interrupts = request.interrupts.receiver(seed);
    let finished =
        request.runtime.block_on(prepared.run(seed, &out, interrupts, &mut Unwatched))?;
    let verdict = match finished.result {
        RunResult::Judged(verdict) => {
            Ok(Manifest::read(&finished.run_dir.manifest())?.with_service_names(&verdict))
        }
        RunResult::NeverServed(why) | RunResult::Unsupported(why) => Err(why),
    };
    Ok((finished.run_dir, verdict))
}

/// Whether the workload noticed the damage, and the evidence. `is_busy` says that the machine's load
/// may have prevented a verdict.
fn outcome_of(
    verdict: &RunVerdict,
    faults: &[FaultEvent],
    stays_down: bool,
    is_busy: bool,
) -> (Status, String) {
    let is_noticed = |it: &&Check| {
        it.verdict == CheckVerdict::Violation
            && (stays_down || !PROCESS_CHECKS.contains(&&*it.name))
    };
    // A node that exits on replaced data gets its own back.
    let is_undone = |it: &FaultEvent| {
        matches!(it.observed(), FaultEvidence::DataRefused { .. } | FaultEvidence::Abandoned { .. })
    };
    let noticed = Vec::from_iter(verdict.checks.iter().filter(is_noticed).map(|it| &*it.name));
    // A run that was cut short is undecided whatever its workload can notice.
    let is_cut_short =
        verdict.checks.iter().any(|it| it.name == "completed" && it.verdict != CheckVerdict::Valid);
    match verdict.verdict {
        _ if !noticed.is_empty() => (Status::Pass, format!("violation of {}", noticed.join(", "))),
        _ if faults.iter().any(is_undone) => {
            (Status::NotReached, "a node did not start on the replaced data".to_owned())
        }
        Overall::Valid => (Status::Missed, "the run was valid".to_owned()),
        Overall::Unknown if stays_down && !is_busy && !is_cut_short => {
            (Status::Missed, format!("the run was undecided: {}", findings(verdict)))
        }
        _ => (Status::NotReached, findings(verdict)),
    }
}

/// The first reason why a verdict is not valid.
fn findings(verdict: &RunVerdict) -> String {
    let with = |wanted| verdict.checks.iter().filter(move |it| it.verdict == wanted);
    let checks = with(CheckVerdict::Violation).chain(with(CheckVerdict::Unknown));
    let failures = verdict.harness_failures.iter().map(|it| it.reason.clone());
    failures
        .chain(checks.map(|it| format!("{}: {}", it.label(), it.reason)))
        .next()
        .unwrap_or_default()
}

fn row(id: &str, title: &str, (status, detail): (Status, String), dir: Option<RunDir>) -> Row {
    let run_dir = dir.map(|it| it.path().to_owned());
    Row {
        id: id.to_owned(),
        title: title.to_owned(),
        status,
        detail,
        fix: None,
        signatures: Vec::new(),
        run_dir,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_run_does_not_blame_the_workload() {
        let status = |undecided| {
            let checks = vec![Check::new(undecided, CheckVerdict::Unknown, "")];
            outcome_of(&RunVerdict::new("x", checks, Vec::new()), &[], true, false).0
        };
        assert_eq!(status("liveness"), Status::Missed);
        assert_eq!(status("completed"), Status::NotReached);
    }
}
