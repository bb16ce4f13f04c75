//! The command line: one file a command, one place for what all of them share.

mod check;
mod conform;
mod corpus;
mod debug;
mod diff;
mod doctor;
#[cfg(test)]
mod documented;
mod explain;
mod export;
mod help;
mod init;
mod json_array;
mod list;
mod logs;
mod manual;
mod outcomes;
mod output;
mod progress;
mod replay;
mod report;
mod reproduce;
mod run;
mod runs;
mod scenario_flags;
mod score;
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
use results::exit_code;

use crate::host::{logging, panics};
use crate::run::UsageError;
use crate::search::shrink::job::NotReproduced;

/// The flag of all commands that build a system. It applies to the whole process.
const REBUILD: &str = "rebuild";

/// Fault-injection testing for Raft and other replicated systems.
#[derive(Parser)]
#[command(name = "whitewater", version, after_long_help = help::program())]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a cluster under fault injection and check the result.
    Run(Box<run::Arguments>),
    /// Run many seeds in parallel and summarise the results.
    Soak(Box<soak::Arguments>),
    /// Measure how fast searches find known bugs.
    Score(Box<score::Arguments>),
    /// Replay a recorded run, or reproduce the anomaly of a history.
    Replay(Box<replay::Arguments>),
    /// Minimise a failing run or scenario and print its timeline.
    Shrink(shrink::Arguments),
    /// Freeze a lockstep run at any moment and inspect a node.
    Debug(Box<debug::Arguments>),
    /// Find the moment at which a lockstep failure became likely.
    Explain(explain::Arguments),
    /// Check run directories and history files (JSON Lines, also .zst; EDN).
    Check(check::Arguments),
    /// Check a system against the node contract, or run the Raft test suite.
    Conform(Box<conform::Arguments>),
    /// Compare protocol families under one partition: who stops, who goes on, what is undone.
    Tradeoff(tradeoff::Arguments),
    /// Write the HTML report of a run.
    Report(report::Arguments),
    /// Print the node logs, faults and operations of a run in time order.
    Logs(logs::Arguments),
    /// Export a run for other tools.
    Export(export::Arguments),
    /// Serve a web interface for a directory of runs.
    Serve(serve::Arguments),
    /// List runs and their verdicts, or query them in SQL.
    Runs(runs::Arguments),
    /// Compare two runs and show where they diverge.
    Diff(diff::Arguments),
    /// Write a starter kit: a system file, a node skeleton or client program, and a CI job.
    Init(init::Arguments),
    /// List systems, workloads, faults, invariants, models or bugs.
    List(list::Arguments),
    /// Check the kernel features and privileges of this machine.
    Doctor(doctor::Arguments),
    /// Print a shell completion script.
    Completions(manual::CompletionArguments),
    /// Print the manual page.
    Man(manual::ManArguments),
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

/// The command line as clap knows it, for a terminal of so many columns.
fn command(columns: usize) -> clap::Command {
    let rebuild = Arg::new(REBUILD).long(REBUILD).action(ArgAction::SetTrue).help_heading("System");
    let rebuild = rebuild.help("Run the system's `build` even if its output is cached");
    let builds = ["run", "soak", "score", "replay", "shrink", "debug", "explain", "conform"];
    let add = |command: clap::Command| match builds.contains(&command.get_name()) {
        true => command.arg(rebuild.clone().hide_short_help(true)),
        false => command,
    };
    Arguments::command().term_width(columns).mut_subcommands(add)
}

/// Reads the command line and does what it says.
pub fn main() -> ExitCode {
    panics::remember();
    let matches = command(text::columns_of_stdout()).try_get_matches();
    if let Ok(Some((_, flags))) = matches.as_ref().map(clap::ArgMatches::subcommand)
        && matches!(flags.try_get_one(REBUILD), Ok(Some(true)))
    {
        crate::system::force_rebuilds();
    }
    let arguments = match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(arguments) => arguments,
        // Help and version are no errors.
        Err(error) if !error.use_stderr() => {
            let _ = error.print();
            return ExitCode::from(exit_code::VALID);
        }
        Err(error) => {
            let text = error.render().to_string();
            return ExitCode::from(usage_error(&text.trim_start_matches("error: ")));
        }
    };
    logging::start();
    let done = std::panic::catch_unwind(move || match arguments.command {
        Command::Run(arguments) => run::main(&arguments).unwrap_or_else(failed),
        Command::Soak(arguments) => soak::main(&arguments).unwrap_or_else(failed),
        Command::Score(arguments) => score::main(&arguments).unwrap_or_else(failed),
        Command::Replay(arguments) => replay::main(&arguments).unwrap_or_else(failed),
        Command::Shrink(arguments) => shrink::main(&arguments).unwrap_or_else(failed),
        Command::Debug(arguments) => debug::main(&arguments).unwrap_or_else(failed),
        Command::Explain(arguments) => explain::main(&arguments).unwrap_or_else(failed),
        Command::Check(arguments) => check::main(&arguments),
        Command::Conform(arguments) => conform::main(&arguments).unwrap_or_else(failed),
        Command::Tradeoff(arguments) => tradeoff::main(&arguments).unwrap_or_else(failed),
        Command::Report(arguments) => report::main(&arguments),
        Command::Logs(arguments) => logs::main(&arguments),
        Command::Export(arguments) => export::main(&arguments),
        Command::Serve(arguments) => serve::main(&arguments),
        Command::Runs(arguments) => runs::main(&arguments),
        Command::Diff(arguments) => diff::main(&arguments),
        Command::Init(arguments) => init::main(&arguments),
        Command::List(arguments) => list::main(&arguments),
        Command::Doctor(arguments) => doctor::main(&arguments),
        Command::Completions(arguments) => manual::completions(&arguments),
        Command::Man(arguments) => manual::man(&arguments),
    });
    // A panic has been printed by then.
    let code = done.unwrap_or(exit_code::HARNESS_FAILURE);
    ExitCode::from(match output::lost() {
        Some(output::Lost::Failed(why)) => {
            output::print_error(&format!("the results could not be written: {why}"));
            exit_code::worst(code, exit_code::HARNESS_FAILURE)
        }
        Some(output::Lost::Reader) | None => code,
    })
}

/// Prints a usage or configuration error and gives its exit code.
fn usage_error(error: &dyn std::fmt::Display) -> u8 {
    output::print_error(error);
    exit_code::USAGE
}

/// Prints an error with its context and returns its exit code.
fn failed(error: anyhow::Error) -> u8 {
    output::print_error(&format!("{error:#}"));
    if error.is::<UsageError>() {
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
