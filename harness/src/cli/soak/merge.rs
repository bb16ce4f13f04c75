//! `whitewater soak merge`: combines the shards of a soak, which run independently, into one set of
//! reports and one exit code.

use std::path::PathBuf;

use clap::Args;
use cluster::host::machine;
use engine::driver::storage;
use results::exit_code;
use search::executor::frontend::usage;
use search::soak::merge::{Merged, find, merge};
use search::soak::reports::summary::{Problem, State, Summary};
use search::soak::reports::{
    Reported, claim, located, write_fingerprints, write_reports, write_scenarios,
};
use search::soak::schedule::guides::Guides;

use super::super::{Format, help, output};
use super::{CriteriaFlags, display};
use crate::cli::terminal::Terminal;

/// Flags of `soak merge`.
#[derive(Args)]
#[command(after_long_help = help::merge())]
pub struct Arguments {
    /// Directories to search recursively for soaks.
    #[arg(required = true)]
    soaks: Vec<PathBuf>,
    #[command(flatten)]
    criteria: CriteriaFlags,
    /// Output directory for the reports.
    #[arg(long, value_name = "DIR", default_value = "results/merged")]
    out: PathBuf,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// Merges the shards, writes the reports, and returns the exit code.
pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    let criteria = arguments.criteria.criteria();
    let merged =
        arguments.criteria.known().and_then(|known| merge(&find(&arguments.soaks)?, known));
    let Merged { plan, tally, missing, fingerprints } = match merged {
        Ok(merged) => merged,
        Err(why) => {
            // Overwrite the reports of an earlier merge, which could be mistaken for this one's.
            if Reported::read(&arguments.out).is_some_and(|earlier| earlier.state == "merged") {
                let now = machine::unix_ns() / 1_000_000;
                let summary = Summary::not_started(&why, State::Merged, now, criteria);
                let written = claim(&arguments.out, 0, &summary)
                    .and_then(|()| write_reports(&arguments.out, &summary));
                if let Err(error) = written {
                    output::print_note(&storage::explain(&error));
                }
            }
            return Err(usage(why).into());
        }
    };
    // Do not read the clock: merging the same soaks must always give the same reports.
    let now = tally.last_unix_ms.max(plan.began_unix_ms);
    let mut summary =
        located(Summary::new(&plan, &tally, State::Merged, now, criteria), &arguments.out);
    if !(plan.episodes.is_empty() && plan.sequences.is_empty()) {
        summary = Guides::load(&plan, &tally, &arguments.soaks, &Terminal).describe(summary);
    }
    if let Some(text) = missing {
        summary = summary.ended_by(&Problem { exit_code: exit_code::UNKNOWN, text });
    }
    claim(&arguments.out, plan.cells.len(), &summary).map_err(usage)?;
    let written = write_fingerprints(&arguments.out, &fingerprints)
        .and_then(|()| write_scenarios(&arguments.out, &plan))
        .and_then(|()| write_reports(&arguments.out, &summary));
    if let Err(error) = written {
        anyhow::bail!(storage::explain(&error));
    }
    display::print(&summary, &arguments.out, arguments.format);
    Ok(summary.exit_code)
}
