//! `whitewater run`: runs a cluster under fault injection, for one seed or a range of seeds, and
//! checks the result. The scenario comes from a file, from flags, or both; flags win.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use cluster::host::cpu_meter::CpuMeter;
use cluster::host::machine;
use results::scenario::Seeds;
use results::{DEFAULT_OUT, PartialSettings, exit_code};
use search::executor::campaign::Campaign;
use search::executor::frontend::{Frontend as _, usage};
use search::executor::interrupts::Interrupts;
use search::executor::processors;
use search::run::Prepared;

use super::outcomes::{Outcomes, Style};
use super::regressions::{self, DEFAULT_DIR};
use super::scenario_flags::ScenarioFlags;
use super::terminal::Terminal;
use super::verdict_text::plural;
use super::{Format, failed, help, output, progress, runtime};

/// Flags of `run`. Each key of a scenario file has one; flags win.
#[derive(Args)]
#[command(after_long_help = help::run())]
#[command(mut_arg("trust_embedded", super::scenario_flags::no_embedded))]
pub struct Arguments {
    /// A scenario file (TOML), or a soak's directory, to repeat its run with --seed.
    scenario: Option<PathBuf>,

    #[command(flatten)]
    flags: ScenarioFlags,

    /// Random seed, or a range `A..B` (excluding B) with one run per seed [default: random].
    #[arg(long, help_heading = "Seeds")]
    seed: Option<Seeds>,
    /// Stop at the first seed that meets this condition [default: run all seeds].
    #[arg(long, value_enum, help_heading = "Seeds")]
    until: Option<Until>,
    /// Runs per seed; in lockstep this checks determinism.
    #[arg(long, value_name = "TIMES", default_value_t = 1, help_heading = "Seeds",
          value_parser = clap::value_parser!(u32).range(1..), hide_short_help = true)]
    repeat: u32,
    /// Parallel runs of a seed range or of regression tests. Real-time runs compete for CPUs
    /// [default: the number of CPUs; 1 for a seed range in real time].
    #[arg(long, help_heading = "Seeds", value_parser = clap::value_parser!(u32).range(1..=1000))]
    #[arg(hide_short_help = true)]
    jobs: Option<u32>,
    /// Run the scenarios in DIR, or one file, as regression tests. A scenario or --seed, if given, runs
    /// afterwards [default DIR: results/corpus].
    #[arg(long, value_name = "DIR", num_args = 0..=1, default_missing_value = DEFAULT_DIR)]
    #[arg(help_heading = "Seeds")]
    regressions: Option<PathBuf>,
    /// Time for the other seeds that regression tests need on a changed build. A test that runs out
    /// of it is undecided [default: 10m for each test].
    #[arg(long = "for", value_name = "DURATION", requires = "regressions")]
    #[arg(help_heading = "Seeds", hide_short_help = true)]
    length: Option<results::Span>,
    /// Open bugs that do not fail a regression test (a TOML file; docs/guide/soak.md#known-failures).
    #[arg(long, value_name = "FILE", requires = "regressions")]
    #[arg(help_heading = "Seeds", hide_short_help = true)]
    known: Option<PathBuf>,

    /// Show all checks, including passed and skipped ones, and the source of each default.
    #[arg(long, short, help_heading = "Output", hide_short_help = true)]
    verbose: bool,
    /// Parent directory for run directories.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_OUT, help_heading = "Output")]
    out: PathBuf,
    /// Output format.
    #[arg(long, value_enum, default_value_t, help_heading = "Output", hide_short_help = true)]
    format: Format,
}

/// The stop condition of a seed range, here and in `exec`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Until {
    /// A check is violated; in `exec`, the command fails, dies of a signal or hangs.
    Failure,
    /// The same as `failure`.
    Violation,
}

/// Returns the exit code.
pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    let scenario = arguments.scenario.as_deref();
    let Some(folder) = &arguments.regressions else { return run_scenario(arguments, scenario) };
    let request = search::regressions::Request {
        folder,
        system: arguments.flags.system_file(),
        overrides: &arguments.flags.overrides.get(),
        known: arguments.known.as_deref(),
        times: Some(arguments.repeat).filter(|times| *times > 1),
        jobs: arguments.jobs,
        budget: arguments.length.map(|it| it.0),
        out: &arguments.out,
    };
    let code = regressions::main(request, arguments.format)?;

    let is_done = scenario.is_none() && arguments.seed.is_none();
    match is_done || code == exit_code::USAGE {
        true => Ok(code),
        false => {
            Ok(exit_code::worst(code, run_scenario(arguments, scenario).unwrap_or_else(failed)))
        }
    }
}

fn run_scenario(arguments: &Arguments, file: Option<&Path>) -> anyhow::Result<u8> {
    let mut seeds = arguments.seed.as_ref().map(|it| it.0.clone());
    let file = match file {
        Some(soak)
            if soak.is_dir()
                && let Some(seeds) = seeds.take_if(|it| it.end - it.start == 1) =>
        {
            let shards = search::soak::merge::find(&[soak.into()]).map_err(usage)?;
            search::soak::reports::repeat::scenario(soak, &shards, seeds.start).map_err(usage)?
        }
        Some(soak) if soak.join("plan.json").exists() => {
            return Err(usage("name one run of this soak with --seed").into());
        }
        Some(file) => PartialSettings::read(file)
            .map_err(|error| usage(as_system("run", file).unwrap_or(error.to_string())))?,
        None => PartialSettings::default(),
    };
    let given = search::run::overlaid(file, arguments.flags.scenario());
    let resolution = search::run::resolve_with_origins(given).map_err(usage)?;
    if arguments.verbose {
        resolution.explain().iter().for_each(|line| output::print_note(line));
    }

    let scenario = resolution.settings;
    let seeds = match (seeds, scenario.seed) {
        (Some(seeds), _) => seeds,
        (None, Some(seed)) => seed..seed.saturating_add(1),
        (None, None) => {
            let seed = machine::fresh_seed();
            seed..seed + 1
        }
    };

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
        until_violation: arguments.until.is_some(),
    };
    if style.several {
        let interrupts = interrupts.clone();
        output::when_reader_leaves(move || interrupts.end_runs_from(0));
    }

    let jobs = match arguments.jobs {
        _ if !is_range => 1,
        Some(jobs) => jobs as usize,
        // CPU contention cannot change a deterministic run.
        None if is_deterministic => processors(),
        None => 1,
    };
    if is_range && (is_deterministic || jobs > 1 || style.until_violation) {
        prepared.link_first_run_only();
    }

    let cpu = CpuMeter::start();
    let campaign = Campaign {
        prepared: &prepared,
        out: &arguments.out,
        repeat: arguments.repeat,
        jobs,
        watcher: &|| progress::watcher(style.json),
        note: &|text| {
            if !style.json {
                output::print_note(text);
            }
        },
        until_violation: style.until_violation,
        interrupts: &interrupts,
    };

    let planned = (seeds.end - seeds.start).saturating_mul(arguments.repeat.into());
    let mut report = Outcomes::new(style, &arguments.out, &prepared, &interrupts, &cpu);
    campaign.run(runtime.handle(), seeds, |seed, outcome| report.take(seed, outcome));
    Ok(report.end(planned))
}

/// Prints notes on omitted faults and ignored settings.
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
            "kills keep unsynced writes, so a missing fsync goes unnoticed; to test that, see \
             `promises.power_loss` (docs/reference/faults.md#power-loss)",
        );
    }
}

/// The advice for a system that was given in the place of a scenario.
pub(super) fn as_system(command: &str, file: &std::path::Path) -> Option<String> {
    let name = file.to_str()?;
    let flag = if cluster::system::is_compose(file) {
        "--compose"
    } else {
        cluster::system::System::load(name).ok().map(|_| "--system")?
    };
    Some(format!(
        "{} is a system, and not a scenario:\n  whitewater {command} {flag} {}",
        results::shown(file),
        cluster::host::shell::quoted(name)
    ))
}
