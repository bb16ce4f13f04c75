//! Finds and signals all descendants of a node.
//!
//! A descendant is recognised by its parent chain, or by its session or process group (the node
//! leads both). An orphan that has left both is recognised by [`NODE_VARIABLE`] in its environment.

use std::collections::BTreeSet;

use rustix::process::Signal;

use super::NODE_VARIABLE;
use super::process::{Process, add_descendants, process_table};

/// A pid and its start time in clock ticks since boot. The pair stays unique when pids are reused.
pub(super) type ProcessId = (i32, u64);

/// The limit on rescans for descendants that were forked while a signal was being sent. A killed or
/// stopped process cannot fork, so two or three rounds suffice in practice.
const ROUNDS_MAX: usize = 100;

/// The attributes by which a node's descendants are recognised.
pub(super) struct Family<'a> {
    /// The node's main process.
    pub(super) main: i32,
    /// After the main process is reaped, its pid no longer identifies a parent. As a session or
    /// process group id, it stays reserved while any member lives.
    pub(super) main_is_unreaped: bool,
    /// The node's value of [`NODE_VARIABLE`].
    pub(super) tag: &'a str,
    /// The guardian's pid. Orphans are reparented to it.
    pub(super) guardian: i32,
    /// The main processes of all nodes. They never count as descendants.
    pub(super) mains: &'a BTreeSet<i32>,
}

impl Family<'_> {
    /// Signals all living descendants, and returns those that were signalled.
    pub(super) fn signal(&self, signal: Signal) -> BTreeSet<ProcessId> {
        let mut sent = BTreeSet::new();
        for _ in 0..ROUNDS_MAX {
            let mut is_new = false;
            for process in self.descendants() {
                let id = (process.pid, process.start_ticks);
                // An error is ignored: later scans find the process again.
                if !sent.contains(&id) && process.signal(signal).unwrap_or(false) {
                    is_new |= sent.insert(id);
                }
            }
            if !is_new {
                break;
            }
        }
        sent
    }

    /// All living descendants.
    pub(super) fn descendants(&self) -> Vec<Process> {
        let table = process_table();
        let mut found: Vec<usize> =
            (0..table.len()).filter(|&index| self.is_root(&table[index])).collect();
        add_descendants(&table, &mut found);
        found
            .into_iter()
            .map(|index| &table[index])
            .filter(|process| process.is_alive() && !self.mains.contains(&process.pid))
            .cloned()
            .collect()
    }

    fn is_root(&self, process: &Process) -> bool {
        if self.mains.contains(&process.pid) {
            return false;
        }
        let is_member = process.session == self.main || process.group == self.main;
        let is_child = self.main_is_unreaped && process.parent == self.main;
        // Reading the environment is slow, and only orphans need it.
        let is_orphan = process.parent == self.guardian && process.is_alive();
        is_member
            || is_child
            || (is_orphan && process.variable(NODE_VARIABLE).is_some_and(|tag| tag == self.tag))
    }
}
