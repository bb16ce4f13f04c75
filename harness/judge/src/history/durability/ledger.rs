//! Collects the acknowledged writes and the final reads of a history.
//!
//! The `Ledger` holds them by key for the check `durability`, and is unrelated to the bank model
//! `ledger`. The final reads are those that clients make after the last heal.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use checker::history::{Event, EventKind};
use checker::value::Value;
use results::Span;

use super::Deadline;
use super::key::Key;
use crate::history::accesses::{Access, Step, steps};

/// `write-verify` asks a node for the contended key more often only before the deadline.
const ROUNDS_MAX: u32 = 3;
const WAIT_MIN: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct Ledger {
    pub has_lists: bool,
    /// Whether the isolation level lets a read return a write that never commits.
    pub has_dirty_reads: bool,
    pub by_key: BTreeMap<Value, Key>,
    pub last_write_ns: u64,
    /// The nodes that should serve final reads.
    pub nodes: BTreeSet<String>,
    pub repetitions: Repetitions,
    /// How the client shows a missing key: null, or the first [placeholder](is_placeholder).
    pub absence: Option<Value>,
    /// The first other result that is neither a written value nor a positive number.
    pub unexplained: Option<Value>,
}

/// The repeated final reads of `write-verify`, which reveal the deadline of a bare history.
#[derive(Default)]
pub struct Repetitions {
    /// By key and node.
    counts: HashMap<(Value, String), u32>,
    first_read_ns: Option<u64>,
    /// The latest final read that its client did not accept.
    rejected_ns: u64,
}

impl Ledger {
    /// The keys with an acknowledged write.
    pub fn written(&self) -> impl Iterator<Item = (&Value, &Key)> {
        self.by_key.iter().filter(|(_, it)| !it.acknowledged.is_empty())
    }

    /// `node` is set for a final read that was pinned to it.
    pub fn observe_transaction(
        &mut self,
        event: &Event,
        operation: &Access,
        node: Option<&str>,
        healed_ns: Option<u64>,
    ) {
        for Step { is_write, key, value } in steps(&event.value) {
            let key = self.by_key.entry(key.clone()).or_default();
            match (event.kind, is_write) {
                (EventKind::Invoke | EventKind::Info, true) => {
                    key.written.extend((!self.has_lists).then(|| value.clone()));
                    key.indeterminate.insert(value.clone(), operation.with(value));
                }
                (EventKind::Fail, true) => _ = key.indeterminate.remove(value),
                (EventKind::Ok, true) => {
                    key.indeterminate.remove(value);
                    if !self.has_lists {
                        key.acknowledged.clear();
                    }
                    key.acknowledged.push(operation.with(value));
                    self.last_write_ns = operation.completed_ns;
                }
                (EventKind::Ok, false) => {
                    let read = operation.with(value);
                    key.observe_read(&read, self.has_lists, !self.has_dirty_reads);
                    // A fault may have lost what a read before the last heal has shown.
                    if operation.invoked_ns >= healed_ns.unwrap_or(0) {
                        key.reads.remove(&None);
                        key.reads.insert(node.map(str::to_owned), read);
                    }
                }
                _ => {}
            }
        }
    }

    /// Demands the indeterminate writes that a read has returned, like acknowledged ones.
    pub fn add_observed(&mut self) {
        for key in self.by_key.values_mut() {
            key.observed.retain(|value, _| key.indeterminate.contains_key(value));
            let writes = key.observed.keys().map(|value| key.indeterminate[value].clone());
            if self.has_lists || key.acknowledged.is_empty() {
                key.acknowledged.extend(writes);
            }
        }
    }

    /// Observes an event of `write-verify`, whose final reads have their node as the argument.
    pub fn observe_register(&mut self, event: &Event, operation: &Access) {
        let Some(name) = &event.key else { return };
        let key = self.by_key.entry(name.clone()).or_default();
        if &*event.f == "write" {
            key.written.insert(operation.value.clone());
            if event.kind != EventKind::Invoke {
                self.last_write_ns = self.last_write_ns.max(operation.completed_ns);
            }
            if event.kind == EventKind::Ok {
                key.acknowledged = vec![operation.with(&event.value)];
            }
            return;
        }

        if event.kind == EventKind::Ok && !key.written.contains(&event.value) {
            match &event.value {
                Value::Int(1..) => _ = key.unwritten.get_or_insert(operation.with(&event.value)),
                other if !is_placeholder(other) => {
                    _ = self.unexplained.get_or_insert(other.clone())
                }
                other => {
                    // A client shows every missing key alike.
                    let first = self.absence.get_or_insert(other.clone());
                    if first != other {
                        let odd = if *other == Value::Null { first } else { other };
                        self.unexplained.get_or_insert(odd.clone());
                    }
                }
            }
        }

        let Some(node) = operation.value.as_text() else { return };
        self.nodes.insert(node.to_owned());
        if event.kind != EventKind::Ok {
            return;
        }

        if key.written.contains(&event.value) {
            key.missing_since.remove(node);
        } else {
            key.missing_since.entry(node.to_owned()).or_insert(operation.lines[1]);
        }

        let Repetitions { counts, first_read_ns, rejected_ns } = &mut self.repetitions;
        first_read_ns.get_or_insert(operation.invoked_ns);
        if let Some(previous) =
            key.reads.insert(Some(node.to_owned()), operation.with(&event.value))
        {
            let count = counts.entry((name.clone(), node.to_owned())).or_default();
            *count += 1;
            if key.written.len() <= 1 || *count > ROUNDS_MAX {
                *rejected_ns = previous.invoked_ns.max(*rejected_ns);
            }
        }
    }

    /// The deadline that the clients evidently had. A tiny one suggests an interrupted run.
    pub fn evident_deadline(&self) -> Deadline {
        let Repetitions { first_read_ns, rejected_ns, .. } = self.repetitions;
        let since = first_read_ns.unwrap_or(0).max(self.last_write_ns);
        let within = Duration::from_millis(rejected_ns.saturating_sub(since) / 1_000_000);
        Deadline { healed_ns: first_read_ns.filter(|_| within >= WAIT_MIN), within: Span(within) }
    }

    /// Names the nodes that served no final read of some keys, and the reads that were not judged.
    pub fn not_covered(&self) -> Vec<String> {
        let total = self.written().count();
        let unread = |node: &String| {
            let reader = Some(node.clone());
            let count = self.written().filter(|(_, it)| !it.reads.contains_key(&reader)).count();
            (count > 0).then(|| {
                format!("{count} of {total} keys at {node}, which served no final read of them")
            })
        };
        let odd = |value: &Value| {
            format!("reads of {:.40}, which was taken for a missing key", value.to_string())
        };
        let placeholder = self.absence.iter().filter(|it| **it != Value::Null);
        self.nodes.iter().filter_map(unread).chain(placeholder.map(odd)).collect()
    }
}

/// Whether a client may show a missing key as this value.
fn is_placeholder(value: &Value) -> bool {
    matches!(value, Value::Null | Value::Int(0 | -1)) || value.as_text() == Some("")
}
