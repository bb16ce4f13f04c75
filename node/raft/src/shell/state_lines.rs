//! Folds the core's trace events into state lines, so that both ways of tracing can be compared on
//! one implementation.

use std::collections::VecDeque;

use protocol::state::{StateEntry, StateLine};
use protocol::trace::{Entry, TraceKind};

use crate::core::Term;

/// The environment variable that makes the node print state lines.
pub(super) const VARIABLE: &str = "STATE_LINES";

/// The state of one incarnation.
#[derive(Debug, Default)]
pub struct StateLines {
    /// The next line.
    line: StateLine,
    /// The terms of the log's last entries, from the snapshot on.
    terms: VecDeque<u64>,
    has_changed: bool,
    /// The events of terms that are not yet durable.
    waiting: VecDeque<(Term, TraceKind)>,
}

impl StateLines {
    /// Adds the next event.
    pub fn push(&mut self, term: Term, kind: TraceKind) {
        match &kind {
            TraceKind::Start(start) => {
                (self.line.term, self.line.vote) = (term.0, start.vote.clone())
            }
            TraceKind::HardState(hard) => {
                (self.line.term, self.line.vote) = (term.0, hard.vote.clone())
            }
            TraceKind::Vote(_) | TraceKind::Read(_) | TraceKind::Other(_) => return,
            _ => {}
        }

        self.has_changed = true;
        self.waiting.push_back((term, kind));
        while self.waiting.front().is_some_and(|it| it.0.0 <= self.line.term) {
            self.waiting.pop_front().into_iter().for_each(|it| self.fold(it.1));
        }
    }

    /// The next line, if the state has changed since the last one.
    pub fn take(&mut self) -> Option<StateLine> {
        std::mem::take(&mut self.has_changed).then(|| {
            let line = self.line.clone();
            self.line.seq += 1;
            self.line.entries.clear();
            self.line.matched.clear();
            line
        })
    }

    fn fold(&mut self, kind: TraceKind) {
        let line = &mut self.line;
        match kind {
            TraceKind::Start(start) => {
                (line.role, line.voters) = ("follower".to_owned(), start.cfg);
                (line.snapshot_index, line.snapshot_term) = (start.snap_idx, Some(start.snap_term));
                (line.commit, line.last) = (start.commit, start.first - 1);
                (line.applied, line.synced) = (Some(start.applied), Some(start.last));
                self.append(start.tail);
            }
            TraceKind::Step(step) => line.role = step.role,
            TraceKind::Append(append) => self.append(append.ents),
            TraceKind::Trunc(trunc) => self.truncate(trunc.from_idx),
            TraceKind::Synced(synced) => line.synced = Some(synced.idx),
            TraceKind::Commit(commit) => (line.commit, line.matched) = (commit.idx, commit.matched),
            TraceKind::Apply(apply) => line.applied = Some(apply.idx),
            TraceKind::Cfg(cfg) => {
                (line.config_index, line.voters, line.voters_old) =
                    (Some(cfg.idx), cfg.voters, cfg.voters_old);
            }

            TraceKind::Snap(snap) if snap.op != "send" && snap.idx > line.snapshot_index => {
                (line.snapshot_index, line.snapshot_term) = (snap.idx, Some(snap.snap_term));
                let before = (self.terms.len() as u64 + snap.idx).saturating_sub(line.last);
                let last = self.terms.drain(..self.terms.len().min(before as usize)).next_back();
                if snap.idx > line.last || last != Some(snap.snap_term) {
                    (line.last, line.synced) = (snap.idx, Some(snap.idx));
                    line.entries.clear();
                    self.terms.clear();
                }
            }
            _ => {}
        }
    }

    fn append(&mut self, entries: Vec<Entry>) {
        entries.first().into_iter().for_each(|first| self.truncate(first.0));
        for Entry(index, term, kind, hash) in entries {
            self.line.entries.push(StateEntry::new(index, term, Some(hash), kind == "cfg"));
            self.line.last = index;
            self.terms.push_back(term);
        }
    }

    fn truncate(&mut self, from: u64) {
        let line = &mut self.line;
        if let removed @ 1.. = (line.last + 1).saturating_sub(from) {
            self.terms.truncate(self.terms.len().saturating_sub(removed as usize));
            line.entries.retain(|entry| entry.index < from);
            (line.last, line.synced) = (from - 1, line.synced.min(Some(from - 1)));
        }
    }
}
