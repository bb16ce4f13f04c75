//! State lines, from which whitewater derives a Raft trace.

use std::collections::BTreeMap;
use std::io::{Write, stderr};
use std::sync::{Arc, Mutex};

use crate::trace::fnv1a;
use crate::{Json, OrExit, json};

/// Prints the state lines of one Raft node. Clones share the numbering.
#[derive(Clone, Default)]
pub struct StateLines(Arc<Mutex<Printed>>);

impl StateLines {
    /// Prints the state, unless it is unchanged. Call it under the library's lock, once the state
    /// is durable, and before sending any message that depends on it.
    ///
    /// `state` has the fields of PROTOCOL.md except `seq` and `entries`. `entry` returns the term
    /// and payload at an index after the snapshot, and whether it is a configuration change.
    pub fn print<P: AsRef<[u8]>>(&self, state: Json, entry: impl Fn(u64) -> (u64, P, bool)) {
        self.emit(state, entry, |line| stderr().write_all(line.as_bytes()).or_exit("log a state"));
    }

    /// Like `print`, but passes the line to `sink`, which may queue it until a sync completes.
    pub fn emit<P: AsRef<[u8]>>(
        &self,
        mut state: Json,
        entry: impl Fn(u64) -> (u64, P, bool),
        sink: impl FnOnce(String),
    ) {
        let mut printed = self.0.lock().or_exit("lock the state lines");
        let entries = printed.update_log(&state, |index| {
            let (term, payload, is_config) = entry(index);
            (term, fnv1a(payload.as_ref()), is_config)
        });
        if entries.is_empty() && state == printed.state {
            return;
        }

        printed.state = state.clone();
        (state["seq"], state["entries"]) = (printed.seq.into(), entries.into());
        printed.seq += 1;
        sink(format!("whitewater_state {state}\n"));
    }
}

#[derive(Default)]
struct Printed {
    seq: u64,
    state: Json,
    log: BTreeMap<u64, (u64, u64, bool)>,
}

impl Printed {
    /// Returns the entries from the first changed one on.
    fn update_log(&mut self, state: &Json, hashed: impl Fn(u64) -> (u64, u64, bool)) -> Vec<Json> {
        let last = state["last"].as_u64().expect("a state has the integer `last`");
        let snapshot = state["snapshot_index"].as_u64().unwrap_or(0);
        self.log = self.log.split_off(&(snapshot + 1));
        self.log.split_off(&(last + 1));

        // Only a bug changes committed entries, so the search ends at the last unchanged one.
        let is_unchanged =
            |index: &u64| self.log.get(index).is_some_and(|it| *it == hashed(*index));
        let commit = self.state["commit"].as_u64().unwrap_or(0).min(last);
        let unchanged = (snapshot + 1..=commit).rfind(is_unchanged).unwrap_or(snapshot);
        let first = (unchanged + 1..=last).find(|it| !is_unchanged(it)).unwrap_or(last + 1);

        let list = |index| {
            let entry @ (term, hash, is_config) = hashed(index);
            self.log.insert(index, entry);
            let hash = format!("{hash:016x}");
            if is_config { json!([index, term, hash, "cfg"]) } else { json!([index, term, hash]) }
        };
        (first..=last).map(list).collect()
    }
}
