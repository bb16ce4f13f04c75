//! `whitewater score`: measures how fast each search strategy finds a list of known bugs, in CPU
//! time. It serves to compare strategies, and to test whether a heuristic helps.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use cluster::host::machine;
use cluster::words::{plural, shown};
use results::scenario::heuristics::{self, Change};
use results::{Span, exit_code, write_atomically};
use search::executor;
use search::executor::frontend::usage;
use search::executor::interrupts::Interrupts;
use search::guide::{self, Search};
use search::score::list::List;
use search::score::table::{Row, Total, totals};
use search::score::{Arm, DEFAULT, Score, Scores};
use search::soak::plan::Shard;
use serde_json::json;

use super::scenario_flags::ScenarioFlags;
use super::terminal::Terminal;
use super::text::{Page, plain, shortened};
use super::{Format, help, output, runtime};

/// The width of the column that lists a bug's checks. The JSON output lists them all.
const CHECKS_COLUMNS: usize = 42;

/// Flags of `score`.
#[derive(Args)]
#[command(after_long_help = help::score())]
#[command(mut_arg("trust_embedded", super::scenario_flags::no_embedded))]
#[command(mut_arg("bug", |it| it.help("Score only these bugs of the list")))]
#[command(mut_arg("mode", |it| it.help("The mode of all bugs [default: lockstep]")))]
pub struct Arguments {
    /// A list of bugs (TOML; CONTRIBUTING.md#scoring-searches) [default: the system's seeded bugs].
    list: Option<PathBuf>,

    #[command(flatten)]
    flags: ScenarioFlags,

    /// The searches to compare.
    #[arg(long, value_parser = search_parser(), value_delimiter = ',')]
    #[arg(default_value = "guided,random", help_heading = "Score")]
    search: Vec<Choice>,
    /// Also measure the guided search without each of these heuristics, or without each of `all`. One that is off by
    /// default is switched on instead.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', help_heading = "Score")]
    ablate: Vec<Change>,
    /// Measure with traces, without them, or both [default: as the list says].
    #[arg(long, value_enum, conflicts_with = "no_trace", help_heading = "Score")]
    traces: Option<Traces>,
    /// Attempts for each bug and search.
    #[arg(long = "repeat", value_name = "TIMES", help_heading = "Score")]
    #[arg(default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    tries: u32,
    /// CPU time of an attempt, including the nodes.
    #[arg(long, value_name = "TIME", default_value = "30s", help_heading = "Score")]
    cpu: Span,
    /// The seed from which those of the attempts derive [default: that of --out, or random].
    #[arg(long, help_heading = "Score")]
    seed: Option<u64>,
    /// Run one shard of the attempts, such as `2/5`. All shards need the same --seed.
    #[arg(long, value_name = "I/N", requires = "seed", help_heading = "Score")]
    shard: Option<Shard>,
    /// Parallel runs of an attempt [default: the number of CPUs].
    #[arg(long, help_heading = "Score", value_parser = clap::value_parser!(u32).range(1..=1000))]
    jobs: Option<u32>,

    /// Directory of the results. Attempts that it already has are not repeated.
    #[arg(long, value_name = "DIR", default_value = "results/scores", help_heading = "Output")]
    out: PathBuf,
    /// Output format.
    #[arg(long, value_enum, default_value_t, help_heading = "Output")]
    format: Format,
}

/// A value of `--search`, as in [`Arm::search`].
type Choice = Option<Search>;

fn search_parser() -> impl TypedValueParser<Value = Choice> {
    let named = Search::value_variants().iter().filter_map(Search::to_possible_value);
    let default = PossibleValue::new(DEFAULT).help("The one that a soak of each bug's system uses");
    PossibleValuesParser::new(named.chain([default])).map(|it| Search::from_str(&it, false).ok())
}

#[derive(Clone, Copy, ValueEnum)]
enum Traces {
    On,
    Off,
    Both,
}

/// Measures and prints; returns the exit code.
pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    if arguments.cpu.0.is_zero() {
        Err(usage("--cpu must be above 0"))?;
    }
    let flags = arguments.flags.scenario();
    let list = List::read(arguments.list.as_deref(), &flags).map_err(usage)?;
    let bugs = list.bugs(flags, &Terminal).map_err(usage)?;
    let runtime = runtime()?;
    let score = Score {
        bugs: &bugs,
        arms: &arms(arguments),
        tries: arguments.tries,
        limit: arguments.cpu.0,
        seed: seed(arguments.seed, &arguments.out)?,
        shard: arguments.shard.unwrap_or(Shard::WHOLE),
        jobs: arguments.jobs.map_or_else(executor::processors, |it| it as usize),
        out: &arguments.out,
        runtime: runtime.handle(),
        interrupts: &Interrupts::listen(runtime.handle(), &Terminal),
        frontend: &Terminal,
    };
    let Scores { rows, missing } = score.run()?;
    let totals = totals(&rows);
    match arguments.format {
        Format::Text => print(&score, &rows, &totals, missing),
        Format::Json => output::print_json(&json!({
            "seed": score.seed,
            "cpu_s_max": score.limit.as_secs_f64(),
            "missing": missing,
            "bugs": rows,
            "searches": totals,
        })),
    }
    Ok(if score.interrupts.was_signalled() { exit_code::UNKNOWN } else { exit_code::VALID })
}

fn arms(arguments: &Arguments) -> Vec<Arm> {
    let ablated = arguments.ablate.iter().flat_map(|change| match *change {
        Change::ALL => heuristics::each().collect(),
        change => vec![change],
    });
    let mut searches: Vec<(Choice, Option<Change>)> = Vec::new();
    let plain = arguments.search.iter().map(|it| (*it, None));
    for search in plain.chain(ablated.map(|it| (Some(Search::Guided), Some(it)))) {
        searches.extend((!searches.contains(&search)).then_some(search));
    }
    let traces: &[Option<bool>] = match arguments.traces {
        None => &[None],
        Some(Traces::On) => &[Some(true)],
        Some(Traces::Off) => &[Some(false)],
        Some(Traces::Both) => &[Some(true), Some(false)],
    };
    let arm = |traces, &(search, without): &(Choice, Option<Change>)| Arm {
        search,
        change: without.map(toggled),
        traces,
    };
    traces.iter().flat_map(|traces| searches.iter().map(|it| arm(*traces, it))).collect()
}

/// The change that reverses a heuristic's default in the guided search.
fn toggled(on: Change) -> Change {
    let is_off = guide::switched_off().iter().any(|it| on == it.into());
    if is_off { on } else { on.reversed() }
}

/// The given seed, else the seed stored in `out`, else a fresh seed. The result is stored in `out`.
fn seed(given: Option<u64>, out: &Path) -> anyhow::Result<u64> {
    let path = out.join("seed");
    let stored = std::fs::read_to_string(&path).ok().and_then(|it| it.trim().parse().ok());
    let seed = given.or(stored).unwrap_or_else(machine::fresh_seed);
    std::fs::create_dir_all(out).with_context(|| format!("cannot create {}", shown(out)))?;
    if stored != Some(seed) {
        // A number alone does not show who wrote it.
        let is_ours = |_: &Path| stored.is_some() && search::score::has_trials(out);
        results::derived::claim(&path, is_ours).map_err(usage)?;
        write_atomically(&path, format!("{seed}\n").as_bytes())?;
    }
    Ok(seed)
}

fn print(score: &Score<'_>, rows: &[Row], totals: &[Total], missing: usize) {
    let mut page = output::results_page();
    let number = |it: Option<f64>, digits| it.map_or("-".to_owned(), |n| format!("{n:.digits$}"));
    let traces = |are_on| if are_on { "on" } else { "off" }.to_owned();

    let bug = |row: &Row| {
        vec![
            plain(&row.bug).into_owned(),
            row.search.clone(),
            traces(row.traces),
            format!("{}/{}", row.found, row.trials),
            number(row.median_runs, 0),
            number(row.median_cpu_s, 1),
            shortened(
                &plain(&Vec::from_iter(row.checks.iter().cloned()).join(" ")),
                CHECKS_COLUMNS,
            )
            .into_owned(),
        ]
    };
    let headings = ["bug", "search", "traces", "found", "runs", "CPU s", "checks"];
    table(&mut page, &headings, rows.iter().map(bug));

    let total = |it: &Total| {
        let baseline = totals.iter().find(|other| {
            other.search == "random" && (other.traces, other.trials) == (it.traces, it.trials)
        });
        let ratio = it.cpu_s_per_find.zip(baseline.and_then(|random| random.cpu_s_per_find));
        vec![
            it.search.clone(),
            traces(it.traces),
            format!("{}/{}", it.found, it.trials),
            it.runs.to_string(),
            it.undecided.to_string(),
            number(Some(it.cpu_s), 0),
            number(it.cpu_s_per_find, 1),
            number(ratio.map(|(own, random)| own / random), 2),
        ]
    };
    let headings =
        ["search", "traces", "found", "runs", "undecided", "CPU s", "per find", "to random"];
    table(&mut page, &headings, totals.iter().map(total));

    let (limit, seed) = (Span(score.limit), score.seed);
    page.paragraph(
        0,
        &format!("Per bug: medians. Each attempt had {limit} of CPU time. Seed {seed}."),
    );
    if missing > 0 {
        let whose = if score.interrupts.was_signalled() { "" } else { " in other shards" };
        page.paragraph(
            0,
            &format!("Incomplete: {} to go{whose}.", plural(missing as u64, "trial")),
        );
    }
    if rows.iter().any(|row| row.found > 0) {
        page.paragraph(0, &format!("Failing runs: {}", shown(score.out.join("found"))));
    }
    output::print(page);
}

fn table(page: &mut Page, headings: &[&str], rows: impl Iterator<Item = Vec<String>>) {
    let lines: Vec<_> =
        [headings.iter().map(|it| (*it).to_owned()).collect()].into_iter().chain(rows).collect();
    page.table(&lines);
    page.gap();
}
