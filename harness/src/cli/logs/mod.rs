//! `whitewater logs`: merges a run's node logs, messages, faults and operations in time order, and
//! filters them by node, time, kind or text.

mod prints;

use std::ops::RangeInclusive;
use std::path::PathBuf;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use cluster::manifest::Manifest;
use judge::causes::{causes, findings};
use protocol::NodeId;
use regex_lite::Regex;
use results::checkpoints::Lengths;
use results::marks::RunTimes;
use results::observers::Observed;
use results::scenario::Overrides;
use results::timeline::Subject;
use results::timeline::merged::{self, Entry, Filter, Kind};
use results::trace_file::shown_group;
use results::{RunDir, Span, exit_code};
use search::executor::frontend::usage;
use search::replay::Replay;
use search::run::page::verdict_of;

use super::terminal::Terminal;
use super::{Format, output, text};
use crate::debug::statement::Statement;

/// Output is written in chunks of about this size.
const CHUNK_BYTES: usize = 32 << 10;

/// Flags of `logs`.
#[derive(Args)]
pub struct Arguments {
    /// The run directory.
    #[arg(default_value = "results/runs/latest")]
    run: PathBuf,
    /// Comma-separated nodes, and the messages between them. Faults are shown regardless [default: all].
    #[arg(long, value_delimiter = ',', value_name = "NODES")]
    node: Vec<String>,
    /// Begin at this time since the start of the run, such as `2.5s`.
    #[arg(long, value_name = "TIME", value_parser = nanos)]
    from: Option<u64>,
    /// End at this time.
    #[arg(long, value_name = "TIME", value_parser = nanos)]
    to: Option<u64>,
    /// Show the interval around a time, or around the first `finding`.
    #[arg(long, value_name = "TIME", value_parser = moment, conflicts_with_all = ["from", "to"])]
    around: Option<Moment>,
    /// How much to show on each side of `--around`.
    #[arg(long, value_name = "TIME", value_parser = nanos, default_value = "500ms")]
    #[arg(requires = "around", conflicts_with_all = ["from", "to"])]
    window: u64,
    /// Comma-separated kinds of lines [default: all].
    #[arg(long, value_delimiter = ',', value_name = "KINDS", value_parser = kind())]
    only: Vec<Kind>,
    /// Omit operations that do not name this key.
    #[arg(long)]
    key: Option<String>,
    /// Show the trace events of this Raft group [default: the accused one, or else the busiest].
    #[arg(long)]
    group: Option<String>,
    /// Show only lines whose text matches this regular expression.
    #[arg(long, value_name = "REGEX")]
    grep: Option<Regex>,
    /// Replay an unmodified binary, and add a line whenever a node reaches a function or FILE:LINE:
    /// `LOCATION[, EXPRESSION...] [if CONDITION]`. Repeatable; needs gdb.
    #[arg(long, value_name = "STATEMENT")]
    print: Vec<Statement>,
    /// For --print: run the programs of a .pack file, or of the files embedded in the run directory.
    #[arg(long, requires = "print")]
    trust_embedded: bool,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

#[derive(Clone, Copy)]
enum Moment {
    At(u64),
    Finding,
}

fn nanos(text: &str) -> Result<u64, results::Error> {
    Ok(text.parse::<Span>()?.0.as_nanos().try_into().unwrap_or(u64::MAX))
}

fn moment(text: &str) -> Result<Moment, results::Error> {
    if text == "finding" { Ok(Moment::Finding) } else { nanos(text).map(Moment::At) }
}

fn kind() -> impl TypedValueParser<Value = Kind> {
    PossibleValuesParser::new(Kind::ALL.iter().map(|kind| kind.name())).try_map(|name| {
        Kind::ALL.iter().copied().find(|kind| kind.name() == name).ok_or("unknown kind")
    })
}

/// Prints the merged records of a run.
pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    let overrides = Overrides { trust_embedded: arguments.trust_embedded, ..Overrides::default() };
    let open = || Replay::open(&arguments.run, None, &overrides, &Terminal);
    let replay = (!arguments.print.is_empty()).then(open).transpose()?;
    let run =
        RunDir::open(&search::pack::records_at(&arguments.run).map_err(usage)?).map_err(usage)?;
    cluster::secrets::seen::add_run(&run);

    let manifest = Manifest::read(&run.manifest()).map_err(usage)?;
    let nodes = nodes(arguments, &manifest).map_err(usage)?;
    let mut filter = Filter::new(&nodes, interval(arguments, &run).map_err(usage)?);
    filter.key.clone_from(&arguments.key);
    filter.kinds.retain(|kind| arguments.only.is_empty() || arguments.only.contains(kind));

    let run = of_group(arguments, &run, &manifest, &filter).map_err(usage)?;

    let printed = replay.map(|it| prints::replay(&it, &arguments.print, &filter)).transpose()?;
    let is_exact = printed.as_ref().is_none_or(|it| it.is_exact);
    show(arguments, &run, &filter, printed.map_or_default(|it| it.entries));
    Ok(if is_exact { exit_code::VALID } else { exit_code::UNKNOWN })
}

/// The run, restricted to the traces of one group if it has several.
fn of_group(
    arguments: &Arguments,
    run: &RunDir,
    manifest: &Manifest,
    filter: &Filter,
) -> Result<RunDir, String> {
    if let Some(name) = &arguments.group {
        let groups = Observed::read(run, manifest).ok().flatten().unwrap_or_default().groups;
        let group = groups.iter().position(|it| it == name).map(|at| run.of_group(at));
        return group.ok_or_else(|| format!("unknown group {name:?}: this run has {groups:?}"));
    }

    let checks = judge::stored_verdict(run).map_or_default(|it| it.checks);
    let (run, group) = shown_group(run, &checks);
    if let Some(group) = group.filter(|_| filter.kinds.contains(&Kind::Trace)) {
        output::print_note(&format!("trace events are those of Raft group {group} (--group)"));
    }
    Ok(run)
}

fn show(arguments: &Arguments, run: &RunDir, filter: &Filter, printed: Vec<Entry>) {
    for file in Lengths::read(run).ok().flatten().unwrap_or_default().shortened(run) {
        output::print_note(&file.to_string());
    }

    let clock = RunTimes::read(run);
    if clock.is_estimated() {
        output::print_note(
            "this run has no time marks: times of log lines and trace events are approximate (~) \
             or unknown (?); lines of unknown time come last, unless --to or --around is given",
        );
    }

    let matches = |entry: &Entry| arguments.grep.as_ref().is_none_or(|it| it.is_match(&entry.text));
    let mut entries = merged::entries_with(run, &clock, filter, printed).filter(matches).peekable();
    if entries.peek().is_none() {
        output::print_note("no record matches");
    }

    match arguments.format {
        Format::Text => {
            let width = filter.nodes.iter().map(|it| it.as_str().len()).max().unwrap_or(0);
            print(entries.map(|entry| line(&entry, width)));
        }
        Format::Json => {
            let elements = std::iter::from_fn(|| {
                let json = serde_json::to_string(&entries.next()?).expect("entries are JSON");
                Some(output::escape_json(json) + entries.peek().map_or("", |_| ","))
            });
            print(std::iter::once("[".to_owned()).chain(elements).chain(["]".to_owned()]));
        }
    }
}

fn nodes(arguments: &Arguments, manifest: &Manifest) -> Result<Vec<NodeId>, String> {
    let logging = manifest.logging();
    let mut names: Vec<&str> = logging.iter().map(NodeId::as_str).collect();
    if let Some(name) =
        arguments.node.iter().find(|name| !names.contains(&manifest.node_named(name)))
    {
        return Err(format!("unknown node `{name}`: this run has {}", names.join(", ")));
    }
    names.retain(|name| {
        arguments.node.is_empty()
            || arguments.node.iter().any(|it| manifest.node_named(it) == *name)
    });
    Ok(names.into_iter().map(NodeId::new).collect())
}

fn interval(arguments: &Arguments, run: &RunDir) -> Result<RangeInclusive<u64>, String> {
    let middle = match arguments.around {
        Some(Moment::At(time)) => time,
        Some(Moment::Finding) => first_finding(run)?,
        None => {
            let times = arguments.from.unwrap_or(0)..=arguments.to.unwrap_or(u64::MAX);
            return if times.is_empty() { Err("--from is after --to".into()) } else { Ok(times) };
        }
    };
    Ok(middle.saturating_sub(arguments.window)..=middle.saturating_add(arguments.window))
}

fn first_finding(run: &RunDir) -> Result<u64, String> {
    let verdict = verdict_of(run);
    let all = Vec::from_iter(causes(&verdict).into_iter().chain(findings(&verdict)));
    let first = all.first().ok_or("this run has no finding: give --around a time")?;

    let timed = all.iter().filter_map(|it| Some((Subject::origin_of(run, &it.check)?, it)));
    let untimed = || format!("the finding of {} has no time: give --around one", first.check.name);
    let (time, found) = timed.min_by_key(|(time, _)| *time).ok_or_else(untimed)?;

    let node = found.evidence.wrong_step.as_ref().map_or_default(|it| format!(", on {}", it.node));
    output::print_note(&format!(
        "the first finding ({}) is at {}{node}",
        found.check.name,
        seconds(time)
    ));
    Ok(time)
}

fn seconds(ns: u64) -> String {
    format!("{}.{:06}s", ns / 1_000_000_000, ns % 1_000_000_000 / 1_000)
}

fn line(entry: &Entry, width: usize) -> String {
    let time = match entry.time {
        Some(time) if entry.approximate => format!("~{}", seconds(time)),
        Some(time) => seconds(time),
        None => "?".to_owned(),
    };
    let node = text::plain(entry.node.as_ref().map_or("-", NodeId::as_str));
    let style = if entry.kind == Kind::Fault { output::YELLOW } else { output::PLAIN };
    let (kind, text) = (entry.kind.name(), text::plain(&entry.text));
    format!("{style}{time:>12} {node:width$} {kind:7} {text}{style:#}")
}

/// Prints lines until they are exhausted or the reader closes the pipe.
fn print(lines: impl Iterator<Item = String>) {
    let (mut page, mut bytes) = (output::results_page(), 0);
    for line in lines {
        bytes += line.len();
        page.line(line);
        if bytes >= CHUNK_BYTES {
            output::print(page);
            if output::lost().is_some() {
                return;
            }
            (page, bytes) = (output::results_page(), 0);
        }
    }
    output::print(page);
}
