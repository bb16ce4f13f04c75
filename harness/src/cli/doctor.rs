//! `whitewater doctor`: lists the kernel features and privileges that whitewater uses, whether this
//! machine has them, and what each one enables.

use std::path::PathBuf;

use clap::Args;
use cluster::host::doctor::{Options, examine};
use results::{DEFAULT_OUT, exit_code};

use super::{Format, help, output};

/// Flags of `doctor`.
#[derive(Args)]
#[command(after_long_help = help::doctor())]
pub struct Arguments {
    /// Output directory to test.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_OUT)]
    out: PathBuf,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// Probes the host and returns the exit code. A missing requirement is a configuration error.
pub fn main(arguments: &Arguments) -> u8 {
    let found = examine(&Options { program: None, dir: arguments.out.clone() });
    match arguments.format {
        Format::Json => output::print_json(&found),
        Format::Text => {
            let rows: Vec<(Vec<String>, String)> = found
                .iter()
                .filter(|capability| capability.used)
                .map(|capability| {
                    let word = match (capability.available, capability.required) {
                        (true, _) => "yes",
                        (false, true) => "NO",
                        (false, false) => "no",
                    };
                    let (detail, unlocks) = (&capability.detail, capability.unlocks);
                    let about = match capability.available {
                        true => format!("{unlocks} ({detail})"),
                        false => format!("{detail}\nwould unlock: {unlocks}"),
                    };
                    (vec![capability.name.to_owned(), word.to_owned()], about)
                })
                .collect();
            output::print_rows(&rows);
        }
    }
    match found.iter().any(|capability| capability.required && !capability.available) {
        true => exit_code::USAGE,
        false => exit_code::VALID,
    }
}
