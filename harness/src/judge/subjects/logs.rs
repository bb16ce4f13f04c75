//! Tells logs with state lines from histories.

use std::sync::Arc;

use protocol::state::MARKER;
use results::ShouldStop;
use results::history::{Content, HistorySource};

use super::{Discovery, Subject};
use crate::judge::logs::Logs;
use crate::judge::watch::{Ended, Watch};

/// A JSON log can begin like a history, so this much of a history is searched for state lines.
const HISTORY_START_BYTES: u64 = 1 << 20;

/// The tests behind a pipe that is still open may yet print state lines.
pub fn is_log(source: &HistorySource, should_stop: &ShouldStop) -> bool {
    match source.content() == Content::History || source.is_etcd_report(should_stop) {
        true => {
            source.contains(&format!("{MARKER} {{"), HISTORY_START_BYTES, should_stop)
                || source.contains(&format!("{MARKER}\":"), HISTORY_START_BYTES, should_stop)
        }
        false => !source.is_lasting() || source.contains(MARKER, u64::MAX, should_stop),
    }
}

impl Discovery {
    /// Makes one subject of all logs. Files beside them that are no histories are logs too, such as
    /// a rotated part without state lines.
    pub fn join_logs(&mut self, is_drawn: bool, watch: &Arc<Watch>) {
        let should_stop = &watch.for_reader();
        let mut files = std::mem::take(&mut self.logs);
        self.subjects.retain_mut(|subject| {
            let Subject::History(source) = subject else { return true };
            // An unreadable file is reported when it is judged.
            let Ok(peeked) = source.peeked(should_stop) else { return true };
            // Tests that fail to build leave their pipe empty, which is no valid history.
            let is_empty_pipe = !source.is_lasting() && peeked.is_empty();
            *source = peeked;

            // An interrupt may precede a pipe's first byte, and then says nothing about its content.
            if watch.ended() == Some(Ended::Interrupt) && source.is_empty() {
                return true;
            }

            let is_log = is_empty_pipe || is_log(source, should_stop);
            files.extend(is_log.then(|| source.clone()));
            !is_log
        });
        if files.is_empty() {
            return;
        }

        self.subjects.retain(|subject| {
            let is_other = matches!(subject, Subject::History(it) if it.is_lasting() && it.content() != Content::History);
            self.skipped.extend(is_other.then(|| format!("{} (no state lines found)", results::shown(subject.path()))));
            !is_other
        });
        files.sort_by(|a, b| a.name().cmp(b.name()));
        files.dedup_by(|a, b| a.name() == b.name());
        self.has_directory &= !self.subjects.is_empty();
        self.subjects.push(Subject::Logs(Logs { files, is_drawn, ..Logs::default() }));
    }
}
