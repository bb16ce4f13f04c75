//! Tells logs with state lines from histories, among the files to judge. A file may be both.
//!
//! A state line is a line `whitewater_state {...}` in which a Raft node prints its state. Logs with
//! such lines are checked against Raft's invariants, and histories against a model.

use std::path::Path;
use std::sync::Arc;

use cluster::host::ansi::without_colours;
use cluster::observe::library;
use protocol::state::{MARKER, StateLine};
use results::history::{Content, HistorySource};
use results::{BudgetLimits, ShouldStop};

use super::skipped::{Skipped, Why};
use super::{Discovery, Subject, content, folder, in_archive, jepsen_rank};
use crate::logs::Logs;
use crate::watch::{Ended, Watch};

/// A JSON log can begin like a history, so this much of JSON and EDN is searched for state lines.
/// Their readers reject a later one.
const HISTORY_START_BYTES: u64 = 1 << 20;

/// A search that a budget ended would drop a file, so only an interrupt ends it.
pub fn until_interrupted() -> ShouldStop {
    Watch::start(Logs::default_budget(), 1).for_reader()
}

fn has_state_lines(source: &HistorySource, should_stop: &ShouldStop) -> bool {
    if source.content() != Content::History && !source.is_etcd_report(should_stop) {
        // The tests behind a pipe that is still open may yet print state lines.
        return source.contains(MARKER, u64::MAX, should_stop)
            || !source.is_lasting() && !source.has_operations(should_stop);
    }

    let searched = if source.is_structured(should_stop) { HISTORY_START_BYTES } else { u64::MAX };
    source.contains(MARKER, searched, should_stop) && source.any_line(should_stop, is_state_line)
}

fn has_library_lines(source: &HistorySource, should_stop: &ShouldStop) -> bool {
    let is_recognised = |line: &[u8]| {
        library::recognise(&without_colours(&String::from_utf8_lossy(line))).is_some()
    };
    source.is_text(should_stop)
        && !source.is_etcd_report(should_stop)
        && !source.has_operations(should_stop)
        && source.any_line(should_stop, is_recognised)
}

fn is_empty_log(path: &Path) -> bool {
    let is_named_so = path.extension().is_some_and(|it| it == "log" || it == "out");
    is_named_so && path.metadata().is_ok_and(|it| it.is_file() && it.len() == 0)
}

fn is_state_line(line: &[u8]) -> bool {
    StateLine::is_in(&String::from_utf8_lossy(line))
}

/// An operation may quote a state line, as in its error, and must then stay in the history.
fn shows_event(line: &[u8]) -> bool {
    let text = String::from_utf8_lossy(line);
    ["\t:", "\\t:", ":process ", "\"f\":"].iter().any(|it| text.contains(it))
}

/// Unlike the format string in a program or its source.
fn is_well_formed(line: &[u8]) -> bool {
    StateLine::json_in(&String::from_utf8_lossy(line))
        .is_some_and(|it| StateLine::parse(&it).is_ok())
}

/// Whether a file without state lines may be a history, however damaged. Otherwise it is a log's
/// rotated part, or the like.
fn may_be_history(source: &HistorySource, should_stop: &ShouldStop) -> bool {
    if !source.is_lasting() || !source.is_text(should_stop) {
        return true;
    }

    let is_json = source.name().extension().is_some_and(|it| it == "json");
    match source.content() {
        Content::History => true,
        Content::Unclear if is_json => true,
        _ => content::is_history(source, should_stop) || source.has_operations(should_stop),
    }
}

impl Discovery {
    pub(super) fn is_log(&self, source: &HistorySource, should_stop: &ShouldStop) -> bool {
        // Only the collector can open every envelope, so it gets all other files.
        if self.library.is_some() {
            return !source.is_etcd_report(should_stop) && !source.has_operations(should_stop);
        }
        has_state_lines(source, should_stop)
            || self.seeks_library && has_library_lines(source, should_stop)
    }

    /// Like [`Discovery::add_path`], but a directory or an archive is also searched for logs, outside
    /// its runs. [`Discovery::join_logs`] must follow.
    pub fn add_path_or_logs(&mut self, path: &Path) {
        let (subjects, errors, skipped) =
            (self.subjects.len(), self.errors.len(), self.skipped.len());
        self.add_path(path);
        let found = &self.subjects[subjects..];
        let is_searched =
            if path.is_dir() { !folder::is_run(path) } else { in_archive(path).is_some() };
        if !is_searched {
            return;
        }

        let seeks_library = found.is_empty() || self.library.is_some();
        let mut again = Discovery {
            seeks_logs: true,
            seeks_library,
            library: self.library,
            ..Discovery::default()
        };
        again.add_path(path);
        let should_stop = &until_interrupted();
        if !found.is_empty() {
            again.logs.retain(|it| seeks_library || it.any_line(should_stop, is_well_formed));
            self.skipped.retain(|it| !again.logs.iter().any(|log| log.name() == it.path));
        } else if !again.logs.is_empty() {
            self.errors.splice(errors.., again.errors);
            self.skipped.splice(skipped.., again.skipped);
        }

        for log in again.logs {
            // The operations in a `jepsen.log` repeat those of its test's history.
            let is_judged = self.subjects[subjects..].iter().map(Subject::path).any(|it| {
                let are_jepsens = jepsen_rank(it).and(jepsen_rank(log.name())).is_some();
                it == log.name() || are_jepsens && it.parent() == log.name().parent()
            });
            match is_judged {
                true => self.logs.push(log),
                false => self.subjects.push(Subject::History(log)),
            }
        }
    }

    /// Makes one subject of all logs. A log that has operations stays a history too.
    pub fn join_logs(
        &mut self,
        is_drawn: bool,
        expects_history: bool,
        budget: Option<BudgetLimits>,
        watch: &Arc<Watch>,
    ) {
        self.seeks_library = true;
        // Tests that fail to build leave their log empty, which is no valid history.
        let are_empty_logs =
            !expects_history && self.subjects.iter().all(|it| is_empty_log(it.path()));
        for subject in std::mem::take(&mut self.subjects) {
            let Subject::History(source) = subject else {
                self.subjects.push(subject);
                continue;
            };
            if are_empty_logs {
                self.logs.push(source);
                continue;
            }
            match self.take_log(source, budget, watch) {
                Ok(history) => self.subjects.extend(history.map(Subject::History)),
                Err(error) => self.errors.push(error.to_string()),
            }
        }

        let mut files = std::mem::take(&mut self.logs);
        if files.is_empty() {
            return;
        }

        let should_stop = &until_interrupted();

        self.subjects.retain(|subject| {
            let is_other =
                matches!(subject, Subject::History(it) if !may_be_history(it, should_stop));
            let why = Why::Unexamined("no state lines found, and no operations");
            self.skipped.extend(is_other.then(|| Skipped { path: subject.path().to_owned(), why }));
            !is_other
        });
        files.sort_by(|a, b| a.name().cmp(b.name()));
        files.dedup_by(|a, b| a.name() == b.name());
        self.has_directory &= !self.subjects.is_empty();
        self.subjects.push(Subject::Logs(Logs {
            files,
            is_drawn,
            library: self.library,
            ..Logs::default()
        }));
    }

    /// Adds a file to the logs if it is one. Returns what remains to be judged as a history.
    fn take_log(
        &mut self,
        named: HistorySource,
        budget: Option<BudgetLimits>,
        watch: &Arc<Watch>,
    ) -> Result<Option<HistorySource>, results::Error> {
        // An unreadable file is reported when it is judged.
        let Ok(mut source) = named.peeked(&watch.for_reader()) else { return Ok(Some(named)) };
        // An interrupt may precede a pipe's first byte, and then says nothing about its content.
        if watch.ended() == Some(Ended::Interrupt) && source.is_empty() {
            return Ok(Some(source));
        }

        // Tests that fail to build leave their pipe empty, which is no valid history.
        let is_empty_pipe = !named.is_lasting() && source.is_empty();
        let should_stop = &until_interrupted();
        if !is_empty_pipe && !self.is_log(&source, should_stop) {
            return Ok(Some(source));
        }

        // A pipe that may be both must be read twice.
        if !source.is_lasting()
            && (source.content() == Content::History || source.has_operations(should_stop))
        {
            let reading = Watch::start(budget.unwrap_or_else(Logs::default_budget), 1);
            source = source.filtered(&reading.for_reader(), |_| true)?;
        }
        self.logs.push(source.clone());

        if !source.has_operations(should_stop) {
            return Ok(None);
        }
        source.filtered(should_stop, |line| !is_state_line(line) || shows_event(line)).map(Some)
    }
}
