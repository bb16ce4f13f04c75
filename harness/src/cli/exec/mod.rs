//! `whitewater exec`: runs any command, such as a flaky test, deterministically under ptrace.
//!
//! Each seed gives another thread schedule, so a range of seeds searches for a failure, and the
//! failing seed repeats it. This folder has the flags and the output; `crate::exec` runs the
//! command.

#![cfg_attr(not(target_arch = "x86_64"), allow(dead_code))]

#[cfg(target_arch = "x86_64")]
mod gdb;
#[cfg(target_arch = "x86_64")]
mod seed;
#[cfg(target_arch = "x86_64")]
mod series;

use std::time::Duration;

use clap::Args;
use cluster::host::doctor;
use cluster::host::shell::quoted;
use results::scenario::Seeds;
use results::{Date, Span};
use search::executor::frontend::usage;

use super::run::Until;
use super::{debug, help};

const TIME_LIMIT: Span = Span(Duration::from_secs(600));
const WALL_LIMIT: Span = Span(Duration::from_secs(30 * 60));
const MAX_STALL: Span = Span(Duration::from_millis(50));

/// Flags of `exec`.
#[derive(Args)]
#[command(after_long_help = help::exec())]
pub struct Arguments {
    /// The program and its arguments.
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<String>,
    /// Virtual time after which the command counts as hung.
    #[arg(long, value_name = "TIME", default_value_t = TIME_LIMIT)]
    time_limit: Span,
    /// Real time after which a seed is given up, with exit code 3.
    #[arg(long, value_name = "TIME", default_value_t = WALL_LIMIT)]
    wall_limit: Span,
    /// The longest stall or delay of a thread. Keep it well below the command's timeouts; 0s
    /// disables stalls.
    #[arg(long, value_name = "TIME", default_value_t = MAX_STALL)]
    max_stall: Span,
    /// Start date of the virtual clock, such as 2026-01-31 [default: 2023-11-14].
    #[arg(long)]
    date: Option<Date>,
    /// Known failures in the state lines that it prints.
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    known: Option<std::path::PathBuf>,
    /// Print only the output of seeds that fail.
    #[arg(long, short)]
    quiet: bool,
    /// List all stalls of each seed.
    #[arg(long, short)]
    verbose: bool,

    /// Random seed, or a range `A..B` (excluding B) with one run per seed [default: random].
    #[arg(long, help_heading = "Seeds")]
    seed: Option<Seeds>,
    /// Stop at the first seed that meets this condition [default: run all seeds].
    #[arg(long, value_enum, help_heading = "Seeds")]
    until: Option<Until>,
    /// Runs per seed, to check determinism.
    #[arg(long, value_name = "TIMES", default_value_t = 1, help_heading = "Seeds",
          value_parser = clap::value_parser!(u32).range(1..))]
    repeat: u32,
    /// Parallel seeds. They share the working directory.
    #[arg(long, default_value_t = 1, help_heading = "Seeds",
          value_parser = clap::value_parser!(u32).range(1..=1000))]
    jobs: u32,

    /// Attach gdb to the seed, or to the first one that fails: by default at its exit, fatal signal
    /// or hang. The flags below imply it.
    #[arg(long, help_heading = "Debugging")]
    gdb: bool,
    /// Run this gdb command and exit; repeatable.
    #[arg(long, value_name = "COMMAND", help_heading = "Debugging")]
    ex: Vec<String>,
    /// Stop at this virtual time.
    #[arg(long, value_name = "TIME", value_parser = debug::time, help_heading = "Debugging")]
    at: Option<u64>,
    /// Run on from --at (default 0) to the first syscall or signal that contains TEXT.
    #[arg(long, value_name = "TEXT", help_heading = "Debugging")]
    before: Option<String>,
    /// Stop when a thread first reaches this function or FILE:LINE.
    #[arg(long, conflicts_with_all = ["at", "before"], help_heading = "Debugging")]
    site: Option<String>,
}

impl Arguments {
    fn names_moment(&self) -> bool {
        self.at.is_some() || self.before.is_some() || self.site.is_some()
    }

    fn uses_gdb(&self) -> bool {
        self.gdb || !self.ex.is_empty() || self.names_moment()
    }

    /// The command line that repeats a seed, with `more` flags.
    fn line(&self, seed: u64, more: &str) -> String {
        let Arguments { time_limit, max_stall, date, command, .. } = self;
        let flags = [
            (*time_limit != TIME_LIMIT).then(|| format!(" --time-limit {time_limit}")),
            (*max_stall != MAX_STALL).then(|| format!(" --max-stall {max_stall}")),
            date.map(|date| format!(" --date {date}")),
            self.known.as_ref().map(|it| format!(" --known {}", quoted(&it.to_string_lossy()))),
        ];
        let flags: String = flags.into_iter().flatten().collect();
        let command = Vec::from_iter(command.iter().map(|word| quoted(word))).join(" ");
        format!("whitewater exec --seed {seed}{flags}{more} -- {command}")
    }
}

/// Returns the exit code.
pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    tracer::check_architecture().map_err(usage)?;
    if arguments.uses_gdb()
        && let Some(why) = crate::debug::tools::gdb_problem(false)
    {
        return Err(usage(why).into());
    }
    doctor::probe_privileges(true).map_err(|why| usage(format!("exec needs {why}")))?;
    cfg_select! {
        target_arch = "x86_64" => series::main(arguments),
        _ => unreachable!("the architecture was checked"),
    }
}
