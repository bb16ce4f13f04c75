//! Chooses a workload that the system has, and in which the history's anomaly keeps its meaning.

use std::time::Duration;

use cluster::manifest::Manifest;
use cluster::system::System;
use judge::WRITE_VERIFY;
use results::{Settings, Span};
use tokio::runtime::Handle;

use super::anomaly::{Anomaly, STALE_READ};
use super::recording::Recording;
use crate::executor::interrupts::Interrupts;
use crate::executor::launcher::Unwatched;
use crate::run::{Prepared, RunResult};

/// The length of the run that shows whether a client has a workload.
const TRIAL: Duration = Duration::from_millis(500);

/// The suitable workloads, the closest first. A set or counter without keys is first taken for
/// eventually consistent, unless the user named the model.
pub fn suitable(
    model: &'static str,
    is_named: bool,
    recording: &Recording,
    wanted: &[Anomaly],
) -> Vec<&'static str> {
    let invocations = || recording.operations.iter().map(|op| &op.invocation);
    let has = |f: &str| invocations().any(|it| it.f.eq_ignore_ascii_case(f));
    let is_linearizable = is_named || recording.has_keys();
    let decrements = || invocations().any(|it| it.value.as_int().is_some_and(|delta| delta < 0));
    let names = || wanted.iter().flat_map(|it| &it.names);

    let mut all = match model {
        "cas-register" if has("cas") => vec!["register"],
        "kv-append" if has("append") => vec!["log"],
        "cas-register" | "kv-append" => vec!["read-write"],
        "multi-register" | "long-fork" | "causal-reverse" => vec!["rw-register"],
        "list-append" if names().any(|it| it.starts_with('G')) => vec![model, "rw-register"],
        "mutex" => vec!["lock"],
        "unordered-queue" | "total-queue" => vec!["queue"],
        "ledger" => vec!["bank"],
        "set" | "counter" if is_linearizable => vec![model],
        "set" | "set-full" | "g-set" if has("broadcast") => vec!["broadcast", "g-set", "set"],
        "set" | "set-full" | "g-set" => vec!["g-set", "set"],
        "counter" | "pn-counter" if decrements() => vec!["pn-counter"],
        "counter" | "pn-counter" => vec!["g-counter", "counter"],
        _ => vec![model],
    };

    let others: &[&str] = match wanted.iter().any(Anomaly::is_loss) {
        true => &[WRITE_VERIFY, "set", "log"],
        false if names().any(|it| it == STALE_READ) => &["read-write", "log"],
        false => &[],
    };
    all.extend(Vec::from_iter(others.iter().filter(|it| !all.contains(it))));
    all
}

/// Whether the system file settles that the client has a workload.
pub fn is_declared(system: &System, workload: &str) -> Result<bool, String> {
    match (system.command_lines(), workload) {
        (Some(_), "read-write" | WRITE_VERIFY) => Ok(true),
        (Some(lines), "register") => {
            lines.cas.as_ref().map(|_| true).ok_or("the client has no `cas`".into())
        }
        (Some(_), _) => Err("the client only reads and writes keys".into()),
        (None, _) => Ok(system
            .defaults
            .iter()
            .filter_map(|it| it.workload.as_ref())
            .flat_map(|it| it.split(','))
            .any(|it| it.trim() == workload)),
    }
}

/// Runs a workload briefly, and fails if the client rejects one of its requests. The search reports
/// any other problem.
pub fn try_out(
    base: &Settings,
    prepared: &Prepared,
    runtime: &Handle,
    interrupts: &Interrupts,
) -> Result<(), String> {
    let trial = Settings {
        faults: vec!["none".into()],
        time_limit: Span(TRIAL),
        heuristics: None,
        ..base.clone()
    };
    let (Ok(trial), Ok(out)) = (prepared.for_scenario(trial), tempfile::tempdir()) else {
        return Ok(());
    };
    let Ok(run) =
        runtime.block_on(trial.run(0, out.path(), interrupts.receiver(0), &mut Unwatched))
    else {
        return Ok(());
    };

    let untested =
        Manifest::read(&run.run_dir.manifest()).ok().and_then(|it| it.untested.first().cloned());
    match run.result {
        RunResult::Unsupported(why) => Err(why.split("; ").next().unwrap_or_default().to_owned()),
        _ => untested.map_or(Ok(()), |f| Err(format!("the client has no `{f}`"))),
    }
}
