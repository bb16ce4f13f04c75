//! `whitewater run`.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use results::scenario::Seeds;
use results::{DEFAULT_OUT, Scenario, exit_code};

use super::corpus::{self, DEFAULT_CORPUS};
use super::outcomes::{Outcomes, Style};
use super::scenario_flags::ScenarioFlags;
use super::terminal::Terminal;
use super::verdict_text::plural;
use super::{Format, failed, help, output, progress, runtime};
use crate::host::machine;
use crate::run::Prepared;
use crate::search::campaign::Campaign;
use crate::search::frontend::{Frontend as _, usage};
use crate::search::interrupts::Interrupts;

/// Flags of `run`. Each key of a scenario file has one; flags win.
#[derive(Args)]
#[command(after_long_help = help::run())]
#[command(mut_arg("trust_embedded", super::scenario_flags::no_embedded))]
pub struct Arguments {
    /// A scenario file (TOML), or with --corpus a directory of them.
    scenario: Option<PathBuf>,

    #[command(flatten)]
    flags: ScenarioFlags,

    /// Random seed, or a range `A..B` with one run per seed [default: random].
    #[arg(long, help_heading = "Seeds")]
    seed: Option<Seeds>,
    /// Stop at the first seed that meets this condition [default: run all seeds].
    #[arg(long, value_enum, help_heading = "Seeds")]
    until: Option<Until>,
    /// Runs per seed; in lockstep this checks determinism.
    #[arg(long, value_name = "TIMES", default_value_t = 1, help_heading = "Seeds",
          value_parser = clap::value_parser!(u32).range(1..))]
    repeat: u32,
    /// Run saved scenarios as regression tests first; without a scenario or a seed, run only those.
    #[arg(long, help_heading = "Seeds")]
    corpus: bool,
    /// Corpus directory, unless one follows --corpus.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_CORPUS, help_heading = "Seeds",
          hide_short_help = true)]
    corpus_dir: PathBuf,

    /// Show all checks, including passed and skipped ones.
    #[arg(long, short, help_heading = "Verdict")]
    verbose: bool,
    /// Parent directory for run directories.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_OUT, help_heading = "Verdict")]
    out: PathBuf,
    /// Output format.
    #[arg(long, value_enum, default_value_t, help_heading = "Verdict")]
    format: Format,
}

/// When to go on no further.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Until {
    /// A check found a violation.
    Violation,
}

/// Runs, judges, prints; gives the exit code.
pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    if !arguments.corpus {
        return run_scenario(arguments, arguments.scenario.as_deref());
    }
    // `--corpus DIR`: the folder stands where a scenario would.
    let given = arguments.scenario.as_deref();
    let (folder, scenario) = match given.filter(|path| path.is_dir()) {
        Some(folder) => (folder, None),
        None => (arguments.corpus_dir.as_path(), given),
    };
    let system = arguments.flags.system.as_deref();
    let times = Some(arguments.repeat).filter(|times| *times > 1);
    let code =
        corpus::main(folder, system, &arguments.flags.overrides.get(), times, arguments.format)?;
    let is_all = scenario.is_none() && arguments.seed.is_none();
    match is_all || code == exit_code::USAGE {
        true => Ok(code),
        false => {
            Ok(exit_code::worst(code, run_scenario(arguments, scenario).unwrap_or_else(failed)))
        }
    }
}

fn run_scenario(arguments: &Arguments, file: Option<&Path>) -> anyhow::Result<u8> {
    let file = file.map(Scenario::read).transpose().map_err(usage)?.unwrap_or_default();
    let scenario =
        crate::run::resolve(file.overlaid_by(arguments.flags.scenario())).map_err(usage)?;
    let seeds = match (&arguments.seed, scenario.seed) {
        (Some(seeds), _) => seeds.0.clone(),
        (None, Some(seed)) => seed..seed.saturating_add(1),
        // Small enough to be typed again without a slip.
        (None, None) => {
            let seed = machine::entropy() % 1_000_000_000;
            seed..seed + 1
        }
    };
    let length = scenario.time_limit.0;
    let mut prepared = Terminal.prepare(scenario)?;
    let is_deterministic = prepared.backend().is_deterministic();
    if arguments.repeat > 1 && !is_deterministic {
        output::print_note("only lockstep runs are deterministic");
    }
    notes(&prepared, arguments.verbose);
    let runtime = runtime()?;
    let interrupts = Interrupts::listen(runtime.handle(), &Terminal);
    let is_range = seeds.end - seeds.start > 1;
    let style = Style {
        json: arguments.format == Format::Json,
        several: is_range || arguments.repeat > 1,
        verbose: arguments.verbose,
        until_violation: arguments.until == Some(Until::Violation),
    };
    if style.several {
        let interrupts = interrupts.clone();
        output::when_reader_leaves(move || interrupts.end_runs_from(0));
    }
    if is_range && (is_deterministic || style.until_violation) {
        prepared.link_first_run_only();
    }
    let campaign = Campaign {
        prepared: &prepared,
        out: &arguments.out,
        repeat: arguments.repeat,
        watcher: &|| progress::watcher(length, style.json),
        note: &|text| {
            if !style.json {
                output::print_note(text);
            }
        },
        until_violation: style.until_violation,
        interrupts: &interrupts,
    };
    let mut report = Outcomes::new(style, &arguments.out, &prepared, &interrupts);
    campaign.run(runtime.handle(), seeds, |seed, outcome| report.take(seed, outcome));
    Ok(report.end())
}

/// Says what the user may not expect of the runs to come.
fn notes(prepared: &Prepared, verbose: bool) {
    let left_out = prepared.left_out();
    if !left_out.is_empty() {
        let names = match verbose {
            true => left_out.join(", "),
            false => "--verbose names them".to_owned(),
        };
        output::print_note(&format!(
            "{} left out as outside the system's fault model: {names}",
            plural(left_out.len() as u64, "kind of fault")
        ));
    }
    let unlisted = prepared.unlisted().join(", ");
    if verbose && !unlisted.is_empty() {
        output::print_note(&format!("opt-in faults not listed in `promises.faults`: {unlisted}"));
    }
    for warning in prepared.warnings() {
        output::print_note(&warning);
    }
    if prepared.syncs_go_unseen() {
        output::print_note(
            "kills do not lose unsynced writes: the node supports neither `late-sync` nor \
             `forgetful-disk`, and has no `promises.power_loss` (docs/LOCKSTEP.md)",
        );
    }
    if prepared.ignores_date() {
        output::print_note("`date` is ignored: it applies only to unmodified binaries in lockstep");
    }
}
