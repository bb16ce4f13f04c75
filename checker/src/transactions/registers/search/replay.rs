//! Executes a candidate schedule up to its first stale read or write-write conflict.

use super::lemma::WriteOrder;
use super::points::Points;
use super::precedence::Precedence;
use crate::transactions::history::record::Version;
use crate::transactions::versions::{Action, Part};

pub(super) struct Replay<'a> {
    points: Points<'a>,
    /// The number of points that have been executed.
    done: usize,
    /// By key: its current version.
    current: Vec<Version>,
    /// By version: the version that it overwrote, and the one that overwrote it.
    previous: Vec<Version>,
    next: Vec<Version>,
    /// The number of points that were executed, including those that were undone.
    pub steps: u64,
}

impl<'a> Replay<'a> {
    pub fn new(points: Points<'a>) -> Replay<'a> {
        let registers = points.registers;
        Replay {
            points,
            done: 0,
            current: (0..registers.keys()).map(|key| registers.first(key)).collect(),
            previous: vec![0; registers.versions()],
            next: vec![0; registers.versions()],
            steps: 0,
        }
    }

    /// Continues to the next pair of writes whose order the schedule does not respect. Returns
    /// `None` at the end: the schedule is then valid.
    pub(crate) fn next_conflict(&mut self, graph: &Precedence) -> Option<WriteOrder> {
        loop {
            if let Some(action) = self.points.action(*graph.order().get(self.done)?) {
                let conflict = self.stale_read(action).or_else(|| self.overlap(action, graph));
                if conflict.is_some() {
                    return conflict;
                }

                for write in self.points.registers.writes_of(action) {
                    let current = &mut self.current[write.key as usize];
                    self.previous[write.version as usize] = *current;
                    self.next[*current as usize] = write.version;
                    *current = write.version;
                }
            }
            self.done += 1;
            self.steps += 1;
        }
    }

    /// Undoes the points from this position on, before the graph reorders them.
    pub fn rewind(&mut self, graph: &Precedence, position: usize) {
        let undone = graph.order().get(position..self.done).unwrap_or_default();
        for action in undone.iter().rev().filter_map(|point| self.points.action(*point)) {
            for write in self.points.registers.writes_of(action) {
                self.current[write.key as usize] = self.previous[write.version as usize];
            }
        }
        self.done -= undone.len();
    }

    /// A version that the action reads, and the one that has overwritten it.
    fn stale_read(&self, action @ (one, _): Action) -> Option<WriteOrder> {
        let registers = self.points.registers;
        let stale = registers.reads_of(action).iter().find(|read| {
            // A read of the transaction's own later write is reported as a future read instead.
            self.current[read.key as usize] != read.version
                && registers.writer(read.version) != Some(one)
        })?;
        let newer = self.next[stale.version as usize];
        Some(WriteOrder { key: stale.key, older: stale.version, newer })
    }

    /// A version that was committed after the action's snapshot, and the action's write of its key.
    fn overlap(&self, (one, part): Action, graph: &Precedence) -> Option<WriteOrder> {
        if part != Part::Writes {
            return None;
        }

        let snapshot = graph.position(self.points.snapshot(one));
        self.points.registers.writes(one).iter().find_map(|write| {
            let older = self.current[write.key as usize];
            let commit = self.points.commit(self.points.registers.writer(older)?);
            let order = WriteOrder { key: write.key, older, newer: write.version };
            (graph.position(commit) > snapshot).then_some(order)
        })
    }
}
