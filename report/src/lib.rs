//! `report.html`: a self-contained page about a run, or about a history from another tool.
//!
//! The verdict, the counterexample and the surrounding messages are plain HTML and SVG, because
//! some CI servers block scripts. A script adds the timeline of the whole run.
//!
//! - [`of_run`] and [`of_history`] render the page, and [`folder`] the pages of `serve`.
//!   [`code_coverage`] renders the functions that a run or a soak reached, and [`logs`] state lines.
//! - [`meaning`] explains each check, and [`diagram`] draws a counterexample for terminals.
//! - `overview`, `cells` and `activity` collect the timeline's data. `counterexample`, `cycle` and
//!   `sequence` draw the diagrams. `story` tells a finding for `first_screen`, `mermaid` and terminals, and
//!   `page` assembles everything.
//!
//! Text from users and nodes passes through `shown` and is escaped by `maud`, so it is never
//! markup.

#![forbid(unsafe_code)]

mod activity;
mod appendix;
mod cells;
pub mod code_coverage;
mod commands;
mod counterexample;
mod cycle;
pub mod diagram;
mod evidence;
mod first_screen;
pub mod folder;
mod layout;
pub mod logs;
#[doc(hidden)]
pub mod masking;
pub mod meaning;
mod merged;
#[doc(hidden)]
pub mod mermaid;
mod missing;
mod operation;
mod overview;
mod packed;
mod page;
mod records;
mod sequence;
mod shown;
#[doc(hidden)]
pub mod story;
mod timeline;
#[doc(hidden)]
pub mod untested;

use results::history::HistorySource;
use results::manifest::RunManifest;
use results::{Error, RunDir, RunVerdict, ShouldStop};

pub use commands::{Command, Commands, relocated};
pub use page::IN_PROGRESS;

/// The page's file name in a run directory.
pub const FILE_NAME: &str = "report.html";

/// The start of the style sheet, by which a file shows that it is one of these pages.
pub const MARK: &str = match str::from_utf8(STYLE.as_bytes().split_at(MARK_BYTES).0) {
    Ok(mark) => mark,
    Err(_) => panic!("the mark ends within a character"),
};
const MARK_BYTES: usize = 100;

const STYLE: &str = include_str!("../assets/report.css");

/// The fragment of a page's URL, without `#`, that opens it on the finding with this signature.
pub fn anchor(signature: &str) -> String {
    format!("finding-{:.12}", blake3::hash(signature.as_bytes()).to_hex())
}

/// Renders the page of a run. It embeds the pages of `histories` that the run's test commands wrote: up
/// to three, violations first. Once `should_stop` holds, it stops reading, and marks the page as incomplete.
///
/// # Errors
/// The manifest or one of the histories cannot be read. The page itself reports any other unreadable file.
pub fn of_run(
    run: &RunDir,
    verdict: &RunVerdict,
    histories: &[(HistorySource, RunVerdict)],
    next: &Commands,
    should_stop: &ShouldStop,
) -> Result<String, Error> {
    let manifest = RunManifest::read(&run.manifest())?;
    let mut histories = Vec::from_iter(histories);
    histories.sort_by_key(|(_, verdict)| verdict.verdict != results::Overall::Violation);
    let pages = histories.iter().take(3).map(|it| page::of_history(&it.0, &it.1, should_stop));
    Ok(page::of_run(run, &manifest, verdict, pages.collect::<Result<_, _>>()?, next, should_stop))
}

/// Renders the page of a standalone history. `should_stop` is as for [`of_run`].
///
/// # Errors
/// The history cannot be read.
pub fn of_history(
    source: &HistorySource,
    verdict: &RunVerdict,
    should_stop: &ShouldStop,
) -> Result<String, Error> {
    page::of_history(source, verdict, should_stop)
}
