//! `whitewater diff`: compares two runs.

use std::path::{Path, PathBuf};

use clap::Args;
use results::exit_code;

use super::output::{BOLD, PLAIN};
use super::text::Page;
use super::{Format, help, output, usage_error};
use crate::browse::compare::{Comparison, Difference, excerpts};

/// Flags of `diff`.
#[derive(Args)]
#[command(after_long_help = help::diff())]
pub struct Arguments {
    /// The first run directory.
    one: PathBuf,
    /// The second run directory.
    other: PathBuf,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// The indent of the two values of a difference.
const VALUES_AT: usize = 4;

/// Prints the differences and returns the exit code.
pub fn main(arguments: &Arguments) -> u8 {
    let comparison = match Comparison::of(&arguments.one, &arguments.other) {
        Ok(comparison) => comparison,
        Err(why) => return usage_error(&why),
    };
    match arguments.format {
        Format::Json => output::print_json(&comparison),
        Format::Text => {
            let mut page = output::results_page();
            write_comparison(&mut page, &comparison);
            output::print(page);
        }
    }
    exit_code::VALID
}

fn write_comparison(page: &mut Page, comparison: &Comparison) {
    let Comparison { one, other, asked, came, parted } = comparison;
    page.item(0, (BOLD, "1"), 3, &results::shown(Path::new(one)));
    page.item(0, (BOLD, "2"), 3, &results::shown(Path::new(other)));
    list(page, "Configuration", asked);
    list(page, "Results", came);
    if let Some(parted) = parted {
        page.gap();
        let ms = parted.time_ns as f64 / 1e6;
        page.paragraph(
            0,
            &format!("They diverge at {ms:.3} ms, in line {} of {}:", parted.line, parted.file),
        );
        values(page, &parted.one, &parted.other);
    }
    if asked.is_empty() && came.is_empty() && parted.is_none() {
        page.gap();
        page.paragraph(0, "They do not differ.");
    }
}

fn list(page: &mut Page, title: &str, differences: &[Difference]) {
    if differences.is_empty() {
        return;
    }
    page.gap();
    page.paragraph(0, title);
    for difference in differences {
        page.item(2, (BOLD, &difference.what), VALUES_AT, "");
        values(page, &difference.one, &difference.other);
    }
}

fn values(page: &mut Page, one: &str, other: &str) {
    for (number, value) in ["1", "2"].iter().zip(excerpts(one, other)) {
        let value = if value.is_empty() { "-" } else { &value };
        page.item(VALUES_AT, (PLAIN, number), VALUES_AT + 3, value);
    }
}
