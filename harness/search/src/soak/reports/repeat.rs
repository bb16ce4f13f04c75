//! The commands that repeat a soak's failing runs, and the scenarios behind them.

use std::path::{Path, PathBuf};

use cluster::host::shell::quoted;
use cluster::words::shown;
use results::{PartialSettings, RunDir};

use super::summary::{GroupSummary, State, Summary};
use crate::run::symptom::Moment;
use crate::soak::plan::Plan;
use crate::soak::store::log::{self, Line, Record};

/// Whether the log determines the run's scenario.
pub fn is_repeatable(record: &Record) -> bool {
    !record.is_steered || record.origin.is_some()
}

/// The command that repeats the run with this seed of the soak in the directory `soak`.
pub fn seed_command(soak: &str, seed: impl std::fmt::Display) -> String {
    format!("whitewater run {} --seed {seed}", quoted(soak))
}

/// The scenario of the run with this seed, in one of the `soaks` at or below `folder`.
///
/// # Errors
/// There is no such run, or its scenario is not known.
pub fn scenario(folder: &Path, soaks: &[PathBuf], seed: u64) -> Result<PartialSettings, String> {
    let mut found = Vec::new();
    for soak in soaks {
        let plan = Plan::read(&soak.join("plan.json"))?;
        log::read(&soak.join("runs.jsonl"), |line| match line {
            Line::Run(record) | Line::Cancelled(record)
                if record.seed == seed && plan.has(&record) =>
            {
                let scenario = || record.origin().of(&plan.scenario(record.cell));
                found.push(is_repeatable(&record).then(scenario));
            }
            _ => {}
        })?;
    }

    found.dedup();
    match &found[..] {
        [] => Err(format!("{} has no run with seed {seed}", shown(folder))),
        [None] => Err(format!("the run with seed {seed} was valid, so its scenario was not kept")),
        [Some(scenario)] => {
            let text = scenario.to_toml_for(&[], &crate::run::resolve);
            toml::from_str(&text).map_err(|error| error.to_string())
        }
        _ => Err(format!("several soaks below {} have seed {seed}: name one", shown(folder))),
    }
}

/// The command that repeats a group's last listed run.
pub fn run_command(summary: &Summary, group: &GroupSummary, folder: &Path) -> Option<String> {
    let soak = if summary.state == State::Merged { "SHARDS".to_owned() } else { shown(folder) };
    Some(seed_command(&soak, group.seeds.last()?))
}

/// The command that stops a group's kept run just before its first symptom.
pub fn debug_command(group: &GroupSummary, folder: &Path) -> Option<String> {
    let path = folder.join(group.kept.as_ref()?);
    let run = RunDir::open(&path).ok()?;
    let verdict = judge::stored_verdict(&run).ok()?;
    let moment = Moment::of(&run, &group.signature.find(&verdict)?.check)?;

    let trust = crate::pack::contents_of(&path).map_or("", |_| " --trust-embedded");
    Some(moment.command(&quoted(&shown(&path))) + trust)
}
