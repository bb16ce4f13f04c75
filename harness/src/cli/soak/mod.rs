//! `whitewater soak`: runs many seeds, and reports one outcome.

mod display;
mod merge;
mod result;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use cluster::host::machine;
use engine::driver::storage;
use judge::triage::known::Known;
use results::scenario::Mode;
use results::{PartialSettings, Span, units};
use search::executor::frontend::usage;
use search::guide::{Request, Search, SearchPlan};
use search::run::Vocabulary;
use search::run::{resolve, resolve_for_search};
use search::soak::criteria::Criteria;
use search::soak::lifecycle::{Soak, alarms, bases, known_bugs, systems};
use search::soak::plan::{self, Plan, Shard, Variation};
use search::soak::reports;
use search::soak::reports::summary::{State, Summary};
use search::soak::schedule::observe::Thresholds;
use search::soak::store::Store;

use super::scenario_flags::ScenarioFlags;
use super::terminal::Terminal;
use super::{Format, help, output, runtime};

/// Where soaks are recorded by default, relative to the working directory.
const DEFAULT_OUT: &str = "results/soaks";

/// Flags of `soak`. Each key of a scenario file has one; flags win.
#[derive(Args)]
#[command(after_help = help::soak_short(), after_long_help = help::soak())]
#[command(args_conflicts_with_subcommands = true)]
#[command(mut_arg("trust_embedded", super::scenario_flags::no_embedded))]
pub struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,

    /// A scenario file (TOML).
    scenario: Option<PathBuf>,

    #[command(flatten)]
    flags: ScenarioFlags,

    /// Duration, such as `8h` [default: until --runs is reached or the soak is interrupted].
    #[arg(long = "for", value_name = "TIME", help_heading = "Soak")]
    length: Option<Span>,
    /// Total number of runs across all shards.
    #[arg(long, help_heading = "Soak", value_parser = clap::value_parser!(u64).range(1..))]
    runs: Option<u64>,
    /// Vary a scenario key, such as `nodes=3,5`, or a node option (`option.NAME=…`); `+` combines
    /// faults, bugs or workloads. Repeat the flag to test every combination.
    #[arg(long, value_name = "KEY=VALUES", help_heading = "Soak", hide_short_help = true)]
    vary: Vec<Variation>,
    /// First seed; later runs count up from it [default: random].
    #[arg(long, help_heading = "Soak", hide_short_help = true)]
    seed: Option<u64>,
    /// Run one shard of the plan, such as `2/5`. All shards need the same --seed.
    #[arg(long, value_name = "I/N", requires = "seed", help_heading = "Soak")]
    #[arg(hide_short_help = true)]
    shard: Option<Shard>,
    /// How runs are chosen [default: `guided` for nodes of the lockstep protocol; for an unmodified server `sequences`, or
    /// `episodes` with --corpus; else `random`].
    #[arg(long, value_enum, help_heading = "Soak", hide_short_help = true)]
    search: Option<Search>,
    /// Continue the targeted tests of the soaks below this directory, such as those of other shards.
    #[arg(long, value_name = "DIR", help_heading = "Soak", hide_short_help = true)]
    corpus: Vec<PathBuf>,
    /// Also compare with the soaks below this directory, and retry their failures.
    #[arg(long, value_name = "DIR", help_heading = "Soak", hide_short_help = true)]
    earlier: Vec<PathBuf>,
    /// Parallel runs [default: the number of CPUs; in real time, based on measured load].
    #[arg(long, help_heading = "Soak", value_parser = clap::value_parser!(u32).range(1..=1000))]
    jobs: Option<u32>,
    /// Time budget for shrinking the first failure of each kind, for finding the faults that a known one needs, and
    /// for retrying an earlier one; `0s` disables all three [default: 2m, in real time 10m].
    #[arg(long, value_name = "TIME", value_parser = span, help_heading = "Soak")]
    #[arg(hide_short_help = true)]
    shrink: Option<Duration>,

    /// Fail only for failures that are new since OLD: a binary, a release such as `etcd@3.6.1`, or a system file.
    #[arg(long, value_name = "OLD", help_heading = "Verdict")]
    #[arg(conflicts_with_all = ["max_outage", "max_latency", "min_throughput"])]
    base: Option<String>,
    /// Maximum time without a successful operation after a fault.
    #[arg(long, value_name = "TIME", help_heading = "Verdict", hide_short_help = true)]
    max_outage: Option<Span>,
    /// Maximum p99 latency.
    #[arg(long, value_name = "TIME", help_heading = "Verdict", hide_short_help = true)]
    max_latency: Option<Span>,
    /// Minimum successful operations per second.
    #[arg(long, value_name = "NUMBER", value_parser = positive, help_heading = "Verdict")]
    #[arg(hide_short_help = true)]
    min_throughput: Option<f64>,
    #[command(flatten)]
    criteria: CriteriaFlags,

    /// Directory that gets a subdirectory for each soak; its earlier soaks are compared with this one.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_OUT, help_heading = "Output")]
    out: PathBuf,
    /// Disk quota for retained run directories; the first run of a signature may exceed it.
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = units::parse_size,
          help_heading = "Output", hide_short_help = true)]
    keep: u64,
    /// Which files to archive with each failure, within --keep, so that it replays on another machine.
    #[arg(
        long,
        value_enum,
        value_name = "FILES",
        default_value = "software",
        help_heading = "Output"
    )]
    #[arg(hide_short_help = true)]
    pack: search::pack::Scope,
    /// Start a new soak instead of resuming an interrupted one, and ignore the earlier soaks in --out.
    #[arg(long, help_heading = "Output", hide_short_help = true)]
    fresh: bool,
    /// Output format.
    #[arg(long, value_enum, default_value_t, help_heading = "Output", hide_short_help = true)]
    format: Format,
}

// Shared by `soak` and `soak merge`.
#[derive(Args)]
struct CriteriaFlags {
    /// Known failures, each with an expiry date (a TOML file; docs/guide/soak.md#known-failures).
    #[arg(long, value_name = "FILE", help_heading = "Verdict")]
    known: Option<PathBuf>,
    /// With --base, pass despite unconfirmed failures: the base lacked them, but nothing else points to the change.
    #[arg(long, help_heading = "Verdict", hide_short_help = true)]
    allow_doubts: bool,
    /// Fail on the open bugs that the system file lists, too.
    #[arg(long, help_heading = "Verdict", hide_short_help = true)]
    no_known_bugs: bool,
    /// Maximum percentage of runs that are undecided because they tested too little. Unless it is 0,
    /// a few runs in which a random fault had no effect do not count.
    #[arg(long, value_name = "PERCENT", default_value_t = 1.0, value_parser = percent,
          help_heading = "Verdict", hide_short_help = true)]
    max_undecided: f64,
    /// Minimum number of decided runs; with fewer, the result is undecided (exit code 3).
    #[arg(long, value_name = "N", help_heading = "Verdict", hide_short_help = true)]
    min_runs: Option<u64>,
}

impl CriteriaFlags {
    fn known(&self) -> Result<Known, String> {
        // A CI job names the file before a project has any. Without it, nothing is accepted.
        let path = self.known.as_deref().filter(|it| !matches!(it.try_exists(), Ok(false)));
        if let (Some(named), None) = (&self.known, path) {
            let named = results::shown(named);
            super::output::print_note(&format!("{named} does not exist, so it accepts no failure"));
        }

        let known = search::known::file::read(path)?;
        Ok(Known { ignores_bugs: self.no_known_bugs, ..known })
    }

    fn criteria(&self) -> Criteria {
        Criteria {
            undecided_max: self.max_undecided / 100.0,
            runs_min: self.min_runs.unwrap_or(0),
            allows_doubts: self.allow_doubts,
        }
    }
}

#[derive(Subcommand)]
enum Command {
    /// Merge the results of the shards of a soak.
    Merge(merge::Arguments),
}

fn span(text: &str) -> Result<Duration, results::Error> {
    units::parse_duration(text)
}

fn positive(text: &str) -> Result<f64, String> {
    let number = text.parse().ok().filter(|it: &f64| it.is_finite() && *it > 0.0);
    number.ok_or_else(|| "expected a positive number".to_owned())
}

fn percent(text: &str) -> Result<f64, String> {
    let number = text.trim_end_matches('%').trim().parse().ok();
    number
        .filter(|it| (0.0..=100.0).contains(it))
        .ok_or_else(|| "expected a number from 0 to 100".to_owned())
}

/// Runs the soak or the merge, and returns the exit code.
pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    if let Some(Command::Merge(arguments)) = &arguments.command {
        return merge::main(arguments);
    }
    // The file may be that of the latest soak.
    let known = arguments.criteria.known();
    // A soak that dies during its build must not show its predecessor's result.
    results::run_dir::unlink_latest(&arguments.out);
    match known.and_then(|known| prepare(arguments, known)) {
        Ok(soak) => soak.run(
            runtime()?.handle(),
            &Terminal,
            |deadline, before| {
                let mut display =
                    display::Display::new(arguments.format == Format::Json, deadline, before);
                move |store: &Store| display.show(store.tally(), store.plan(), store.kept_bytes())
            },
            |summary, folder| display::print(summary, folder, arguments.format),
        ),
        Err(why) => {
            let (now, criteria) = (machine::unix_ns() / 1_000_000, arguments.criteria.criteria());
            // Without a plan, a masked copy could not tell which secrets this quotes.
            let masked = cluster::secrets::seen::masked(&why);
            let summary = Summary::not_started(&masked, State::Stopped, now, criteria);
            let random = machine::entropy() as u32;
            if let Err(error) = reports::write_not_started(&arguments.out, random, &summary) {
                output::print_note(&storage::explain(&error));
            }
            Err(usage(why).into())
        }
    }
}

fn prepare(arguments: &Arguments, known: Known) -> Result<Soak, String> {
    let text = |error: results::Error| error.to_string();
    let file = match &arguments.scenario {
        Some(path) => PartialSettings::read(path)
            .map_err(|error| super::run::as_system("soak", path).unwrap_or(text(error)))?,
        None => PartialSettings::default(),
    };
    let first_seed = arguments.seed.or(file.seed);
    let mut scenario =
        PartialSettings { seed: None, ..search::run::overlaid(file, arguments.flags.scenario()) };
    if arguments.base.is_some() {
        scenario.mode.get_or_insert(Mode::Lockstep);
    } else if arguments.criteria.allow_doubts {
        return Err("--allow-doubts needs --base".to_owned());
    }

    let limits = Thresholds {
        outage_max: arguments.max_outage,
        p99_max: arguments.max_latency,
        throughput_min: arguments.min_throughput,
    };
    // Users choose thresholds for the defaults of `run`, so a soak with thresholds must use the
    // same defaults.
    let resolve = if limits.names().next().is_some() { resolve } else { resolve_for_search };
    let cells = plan::cells(&scenario, &arguments.vary, arguments.length, resolve)?;

    let mut vocabulary = Vocabulary::of(cells.iter().map(|cell| &cell.scenario));
    vocabulary.labels.extend(cells.iter().flat_map(|it| it.name.split(' ')).map(str::to_owned));
    vocabulary.check_known(&known)?;
    for warning in known.warnings(cells.iter().map(|cell| cell.name.as_str()), &vocabulary.checks) {
        output::print_note(&warning);
    }

    // Build before the soak's clock starts.
    let prepared = systems(&cells, &Terminal)?;
    let built = arguments.base.as_ref().map(|name| bases(name, &prepared, &Terminal));
    let (bases, base) = built.transpose()?.map(|it| (it.by_cell, it.planned)).unzip();

    let varied = arguments.vary.iter().map(|it| it.key.as_str());
    let given = Vec::from_iter(scenario.keys().into_iter().chain(varied));
    let request = Request {
        search: arguments.search,
        given: &given,
        has_corpus: !arguments.corpus.is_empty(),
        has_thresholds: limits.names().next().is_some(),
    };
    let searches = prepared.iter().map(|it| SearchPlan::new(it, request));
    let searches = searches.collect::<Result<_, _>>()?;

    let requested = Plan {
        first_seed: first_seed.unwrap_or_else(machine::fresh_seed),
        is_seed_given: first_seed.is_some(),
        runs: arguments.runs,
        length: arguments.length,
        shard: arguments.shard.unwrap_or(Shard::WHOLE),
        limits,
        // The base shows which bugs are open, and an entry could hide a regression.
        known_bugs: if base.is_some() { Vec::new() } else { known_bugs(&cells, &prepared) },
        base,
        alarms: alarms(&prepared),
        is_search_given: arguments.search.is_some(),
        cells,
        ..Plan::empty(machine::unix_ns() / 1_000_000)
    };

    Ok(Soak {
        requested: requested.with_searches(searches),
        prepared,
        bases: bases.unwrap_or_default(),
        known,
        criteria: arguments.criteria.criteria(),
        out: arguments.out.clone(),
        corpus: arguments.corpus.clone(),
        earlier: arguments.earlier.clone(),
        fresh: arguments.fresh,
        keep: arguments.keep,
        pack: arguments.pack,
        jobs: arguments.jobs,
        shrink: arguments.shrink,
    })
}
