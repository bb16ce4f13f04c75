//! The command line: argument parsing and output, with one module per command.

mod change_text;
mod check;
mod conform;
mod debug;
mod diff;
mod doctor;
#[cfg(test)]
mod documented;
mod exec;
mod explain;
mod export;
mod guesses;
mod help;
mod init;
mod json_array;
mod known;
mod list;
#[cfg(target_arch = "x86_64")]
mod list_sites;
mod logs;
mod maelstrom;
mod manual;
mod outcomes;
mod output;
mod progress;
mod regressions;
mod replay;
mod report;
mod reproduce;
mod run;
mod runs;
mod scenario_flags;
mod score;
mod screen;
mod serve;
mod shrink;
mod soak;
mod terminal;
mod text;
mod tradeoff;
mod variants;
mod verdict_table;
mod verdict_text;

use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Arg, ArgAction, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use cluster::host::{logging, panics};
use engine::driver::storage;
use results::exit_code;
use search::run::UsageError;
use search::shrink::job::NotReproduced;

/// The flag of all commands that build a system. It applies to the whole process.
const REBUILD: &str = "rebuild";

/// Fault-injection testing for Raft and other replicated systems.
#[derive(Parser)]
#[command(name = "whitewater", version = cluster::host::release::name(), after_long_help = help::program())]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

/// The main commands by use, as `--help` shows them. It only names the others.
const GROUPS: [help::Group; 4] = [
    ("Test your Raft or server", &["init", "run", "conform"]),
    ("Test every night", &["soak"]),
    ("Start from a history", &["check", "reproduce"]),
    ("Investigate a failure", &["replay", "shrink", "logs", "debug"]),
];

#[derive(Subcommand)]
enum Command {
    /// Write a starter kit for your own Raft node or server.
    Init(init::Arguments),
    /// Run a cluster under fault injection and check the result.
    Run(Box<run::Arguments>),
    /// Check that a system is testable, or run Raft's hard cases on it.
    Conform(Box<conform::Arguments>),
    /// Test for hours, resumably, and group the failures in a summary.
    Soak(Box<soak::Arguments>),
    /// Check a history (Jepsen's EDN or JSON Lines), logs or a run.
    Check(check::Arguments),
    /// Search for a run with the same anomaly as a history file.
    Reproduce(Box<reproduce::Arguments>),
    /// Repeat a recorded run, or test it with new seeds.
    Replay(Box<replay::Arguments>),
    /// Minimise a failing run or scenario and tell what went wrong.
    Shrink(shrink::Arguments),
    /// Print a run's node logs, faults and operations in time order.
    Logs(logs::Arguments),
    /// Freeze a lockstep run at any time and inspect a node.
    Debug(Box<debug::Arguments>),
    /// Find the time at which a lockstep failure became likely.
    Explain(explain::Arguments),
    /// Compare two runs and show where they diverge.
    Diff(diff::Arguments),
    /// Write the HTML report of a run, or the code coverage page of a soak.
    ///
    /// For a bug report with a shell script, use `shrink`, or `export --format issue`.
    Report(report::Arguments),
    /// Export a run as a replayable archive, a bug report, a Perfetto trace, a Jepsen history, an lcov tracefile or a copy without secrets.
    Export(export::Arguments),
    /// List runs and their verdicts, or query them in SQL.
    Runs(runs::Arguments),
    /// Serve a web interface for a directory of runs.
    Serve(serve::Arguments),
    /// Run any command deterministically, such as a flaky test.
    Exec(Box<exec::Arguments>),
    /// Test a Maelstrom node, with Maelstrom's own command line.
    #[command(subcommand)]
    Maelstrom(maelstrom::Command),
    /// List systems, workloads, faults, invariants, models or bugs.
    List(list::Arguments),
    /// Check the kernel features and privileges of this machine.
    Doctor(doctor::Arguments),
    /// Compare the availability and safety of protocols in a partition.
    Tradeoff(tradeoff::Arguments),
    /// Measure how fast searches find known bugs.
    Score(Box<score::Arguments>),
    /// Print a shell completion script.
    Completions(manual::CompletionArguments),
    /// Print the manual page.
    Man(manual::ManArguments),
}

impl Command {
    /// Executes the command and returns its exit code.
    fn execute(self) -> anyhow::Result<u8> {
        match self {
            Self::Init(it) => Ok(init::main(&it)),
            Self::Run(it) => run::main(&it),
            Self::Conform(it) => conform::main(&it),
            Self::Soak(it) => soak::main(&it),
            Self::Check(it) => Ok(check::main(&it)),
            Self::Reproduce(it) => reproduce::main(&it),
            Self::Replay(it) => replay::main(&it),
            Self::Shrink(it) => shrink::main(&it),
            Self::Logs(it) => logs::main(&it),
            Self::Debug(it) => debug::main(&it),
            Self::Explain(it) => explain::main(&it),
            Self::Diff(it) => Ok(diff::main(&it)),
            Self::Report(it) => Ok(report::main(&it)),
            Self::Export(it) => Ok(export::main(&it)),
            Self::Runs(it) => Ok(runs::main(&it)),
            Self::Serve(it) => Ok(serve::main(&it)),
            Self::Exec(it) => exec::main(&it),
            Self::Maelstrom(it) => maelstrom::main(&it),
            Self::List(it) => Ok(list::main(&it)),
            Self::Doctor(it) => Ok(doctor::main(&it)),
            Self::Tradeoff(it) => tradeoff::main(&it),
            Self::Score(it) => score::main(&it),
            Self::Completions(it) => Ok(manual::completions(&it)),
            Self::Man(it) => Ok(manual::man(&it)),
        }
    }
}

/// How results are printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Format {
    /// Human-readable.
    #[default]
    Text,
    /// Machine-readable.
    Json,
}

/// The clap definition of the command line, with help wrapped at `columns`.
fn command(columns: usize) -> clap::Command {
    let rebuild = Arg::new(REBUILD).long(REBUILD).action(ArgAction::SetTrue).help_heading("System");
    let rebuild = rebuild.help("Run the system's `build` even if its output is cached");
    let builds =
        ["run", "soak", "score", "replay", "reproduce", "shrink", "debug", "explain", "conform"];
    let add = |command: clap::Command| match builds.contains(&command.get_name()) {
        true => command.arg(rebuild.clone().hide_short_help(true)),
        false => command,
    };
    let program = Arguments::command().term_width(columns).mut_subcommands(add);
    help::with_commands(program, &GROUPS, columns)
}

/// Parses the command line and executes the command.
pub fn main() -> ExitCode {
    panics::remember();
    let matches = command(text::columns_of_stdout()).try_get_matches();
    if let Ok(Some((_, flags))) = matches.as_ref().map(clap::ArgMatches::subcommand)
        && matches!(flags.try_get_one(REBUILD), Ok(Some(true)))
    {
        cluster::system::force_rebuilds();
    }
    let arguments = match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(arguments) => arguments,
        // clap reports --help and --version as errors.
        Err(error) if !error.use_stderr() => {
            let _ = error.print();
            return ExitCode::from(exit_code::VALID);
        }
        Err(error) => {
            match guesses::hint(&error) {
                Some(hint) => output::print_error(&hint.trim_start_matches("error: ")),
                None => output::print_usage(&error.render().to_string()),
            }
            return ExitCode::from(exit_code::USAGE);
        }
    };
    logging::start();
    let done = std::panic::catch_unwind(move || arguments.command.execute().unwrap_or_else(failed));
    // The panic hook has printed the message.
    let code = done.unwrap_or(exit_code::HARNESS_FAILURE);
    ExitCode::from(match output::lost() {
        Some(output::Lost::Failed(why)) => {
            output::print_error(&format!("the results could not be written: {why}"));
            exit_code::worst(code, exit_code::HARNESS_FAILURE)
        }
        Some(output::Lost::Reader) | None => code,
    })
}

/// Prints a usage or configuration error and returns its exit code. A full disk is neither.
fn usage_error(error: &dyn std::fmt::Display) -> u8 {
    output::print_error(error);
    match storage::lack_of_space(&error.to_string()) {
        Some(_) => exit_code::HARNESS_FAILURE,
        None => exit_code::USAGE,
    }
}

/// Prints an error with its context and returns its exit code.
fn failed(error: anyhow::Error) -> u8 {
    output::print_error(&format!("{error:#}"));
    if error.is::<UsageError>() && storage::lack_of_space(&error.to_string()).is_none() {
        exit_code::USAGE
    } else if error.is::<NotReproduced>() {
        exit_code::UNKNOWN
    } else {
        exit_code::HARNESS_FAILURE
    }
}

fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    tokio::runtime::Runtime::new().context("cannot start the runtime")
}
