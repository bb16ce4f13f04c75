//! `report.html`: one page that shows what happened in a run, or in a history of another tool.
//!
//! The page needs nothing beside itself. What matters most (the verdict, the counterexample as a picture, the
//! messages around it) is plain HTML and SVG, so that it can be read where scripts are forbidden, as some CI servers do; a
//! script adds the view of the whole run.
//!
//! - [`of_run`], [`of_history`]: the page as text. [`meaning`]: what each check means, in words. [`diagram`]: a small
//!   picture for terminals. [`folder`]: a list of many runs.
//! - `overview`: the operations, packed; `cells`: the same in short; `activity`: faults, leaders and stops of nodes on the same time axis;
//!   `counterexample`, `cycle`, `sequence`: pictures; `page`: puts them together.
//!
//! Text of users and nodes goes through `shown` and is escaped by `maud`: it is never markup.

#![forbid(unsafe_code)]

mod activity;
mod appendix;
mod cells;
mod counterexample;
mod cycle;
pub mod diagram;
mod expected;
pub mod folder;
mod layout;
pub mod meaning;
mod merged;
mod missing;
mod operation;
mod overview;
mod packed;
mod page;
mod records;
mod sequence;
mod shown;
mod story;

use std::sync::Arc;

use results::history::HistorySource;
use results::manifest::Manifest;
use results::{Error, RunDir, RunVerdict, ShouldStop};

pub use page::IN_PROGRESS;

/// The page's name in a run directory.
pub const FILE_NAME: &str = "report.html";

const STYLE: &str = include_str!("../assets/report.css");

/// Something to type next: what it does, and the command.
pub type Command = (&'static str, String);

/// The page of a run.
///
/// # Errors
/// The manifest cannot be read. What else cannot be read is missing from the page, which says so.
pub fn of_run(run: &RunDir, verdict: &RunVerdict, next: &[Command]) -> Result<String, Error> {
    of_run_until(run, verdict, next, &(Arc::new(|| false) as _))
}

/// The same with the records that are read before `should_stop` holds. An incomplete page says so.
///
/// # Errors
/// As for [`of_run`].
pub fn of_run_until(
    run: &RunDir,
    verdict: &RunVerdict,
    next: &[Command],
    should_stop: &ShouldStop,
) -> Result<String, Error> {
    let manifest = Manifest::read(&run.manifest())?;
    Ok(page::of_run(run, &manifest, verdict, next, should_stop))
}

/// The page of a history that belongs to no run.
///
/// # Errors
/// The history cannot be read.
pub fn of_history(source: &HistorySource, verdict: &RunVerdict) -> Result<String, Error> {
    of_history_until(source, verdict, &(Arc::new(|| false) as _))
}

/// The same with the events that are read before `should_stop` holds. An incomplete page says so.
///
/// # Errors
/// As for [`of_history`].
pub fn of_history_until(
    source: &HistorySource,
    verdict: &RunVerdict,
    should_stop: &ShouldStop,
) -> Result<String, Error> {
    page::of_history(source, verdict, should_stop)
}
