//! Finds quiescent reads: those invoked long after the last update, which must see the converged
//! state.
//!
//! In a run they are the final reads, which a client repeats until it sees all updates, for at most
//! 10 s.

use std::cell::OnceCell;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use checker::history::{EventKind, Operation};
use results::history::{HistoryReader, HistorySource};

use crate::watch::Watch;

/// Replicas must converge within this time after the last update. Maelstrom waits 10 s before its
/// final reads.
const QUIESCENCE_NS: u64 = 5_000_000_000;

/// The operations that a final phase repeats, in a run or in a history of another tool. Some of
/// them write, but none is an update that replicas must converge on.
const FINAL_OPERATIONS: [&str; 13] = [
    "fence",
    "scan",
    "fetch",
    "ack",
    "read",
    "poll",
    "watch",
    "commit",
    "committed",
    "assign",
    "subscribe",
    "crash",
    "debug-topic-partitions",
];

/// The quiescent reads of a history. They are computed lazily, because that takes another pass.
pub struct QuiescentReads<'a> {
    source: &'a HistorySource,
    watch: &'a Arc<Watch>,
    /// The lines of their invocations.
    reads: OnceCell<HashSet<u64>>,
}

impl QuiescentReads<'_> {
    pub fn new<'a>(source: &'a HistorySource, watch: &'a Arc<Watch>) -> QuiescentReads<'a> {
        QuiescentReads { source, watch, reads: OnceCell::new() }
    }

    pub fn contains(&self, read: &Operation) -> bool {
        self.reads.get_or_init(|| self.find()).contains(&read.invoked.line)
    }

    /// Whether the history ends with quiescent reads, successful or not.
    pub fn has_any(&self) -> bool {
        !self.reads.get_or_init(|| self.find()).is_empty()
    }

    fn find(&self) -> HashSet<u64> {
        let reader = HistoryReader::open_source(self.source, &self.watch.for_reader());
        let Some(mut reader) = reader.ok().filter(|_| self.source.is_lasting()) else {
            return HashSet::new();
        };
        let mut last_update_ns = None;
        let mut reads: HashMap<u64, u64> = HashMap::new();
        while let Some(Ok(event)) = reader.next() {
            let time = reader.time_ns();
            if !FINAL_OPERATIONS.contains(&&*event.f) {
                last_update_ns = time;
                reads.clear();
            } else if let (EventKind::Invoke, Some(time)) = (event.kind, time) {
                reads.insert(event.line, time);
            }
        }
        let Some(last_update_ns) = last_update_ns else { return HashSet::new() };
        let is_quiet = |time: u64| time.saturating_sub(last_update_ns) >= QUIESCENCE_NS;
        reads.into_iter().filter_map(|(line, time)| is_quiet(time).then_some(line)).collect()
    }
}
