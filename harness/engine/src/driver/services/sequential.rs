//! `seq-kv`: a sequentially consistent store, which allows stale reads.
//!
//! A request is first evaluated in a random recent state, no older than the last state that its
//! client observed. If it would modify that state, it is applied to the newest state instead.

use std::collections::{BTreeMap, VecDeque};

use serde_json::Value as Json;
use workloads::random::Stream;

use super::register::{Request, answer};

/// The number of readable states, including the newest.
const STATES: usize = 32;

#[derive(Debug)]
pub(super) struct Sequential {
    newest: BTreeMap<String, Json>,
    /// An undo log of the recent states, oldest first: the key written, and its previous value.
    undo_log: VecDeque<(String, Option<Json>)>,
    /// The version of the newest state.
    last: u64,
    /// The version that each client last observed.
    seen: BTreeMap<String, u64>,
    draws: Stream,
    requests: u64,
}

impl Sequential {
    pub(super) fn new(seed: u64) -> Sequential {
        Sequential {
            newest: BTreeMap::new(),
            undo_log: VecDeque::new(),
            last: 0,
            seen: BTreeMap::new(),
            draws: Stream::new(seed, "service seq-kv"),
            requests: 0,
        }
    }

    pub(super) fn answer(&mut self, client: &str, request: &Request) -> Json {
        let oldest = self.last - self.undo_log.len() as u64;
        let from = self.seen.get(client).copied().unwrap_or(0).max(oldest);
        let mut draw = self.draws.at(self.requests);
        self.requests += 1;
        let state = from + draw.below(self.last - from + 1);
        let value = self.value_in(state, &request.key);
        let past = answer(request, value);
        // Writing the existing value counts as a read.
        let changes_nothing = past.change.is_none() || past.change.as_ref() == value;
        if changes_nothing {
            self.seen.insert(client.to_owned(), state);
            return past.reply;
        }
        let now = answer(request, self.newest.get(&request.key));
        let before = self.newest.get(&request.key).cloned();
        if let Some(value) = now.change {
            self.newest.insert(request.key.clone(), value);
        }
        self.undo_log.push_back((request.key.clone(), before));
        if self.undo_log.len() >= STATES {
            self.undo_log.pop_front();
        }
        self.last += 1;
        self.seen.insert(client.to_owned(), self.last);
        now.reply
    }

    /// The key's value at version `state`.
    fn value_in(&self, state: u64, key: &str) -> Option<&Json> {
        let newer = (self.last - state) as usize;
        let mut since = self.undo_log.range(self.undo_log.len() - newer..);
        match since.find(|(changed, _)| changed == key) {
            Some((_, before)) => before.as_ref(),
            None => self.newest.get(key),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn request(body: Json) -> Request {
        let body = body.as_object().unwrap().clone();
        Request::parse(body["type"].as_str().unwrap(), &body).unwrap()
    }

    #[test]
    fn reads_are_stale_but_monotonic() {
        let mut store = Sequential::new(5);
        let read = request(json!({ "type": "read", "key": "x" }));
        let (mut last, mut stale) = (0, 0);
        for value in 1..500 {
            let write = request(json!({ "type": "write", "key": "x", "value": value }));
            assert_eq!(store.answer("writer", &write)["type"], "write_ok");
            assert_eq!(store.answer("writer", &read)["value"], value, "its own write");
            let seen = store.answer("reader", &read)["value"].as_u64().unwrap_or(0);
            assert!(seen >= last && seen <= value, "{seen} after {last}");
            assert!(value - seen < STATES as u64, "{seen} is older than what is kept");
            stale += u32::from(seen < value);
            last = seen;
        }
        assert!(stale > 100, "{stale}");
    }
}
