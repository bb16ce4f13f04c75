//! Histories of `revisioned-kv`. No watch reveals the indeterminate writes.

use std::collections::HashMap;

use checker::history::Event;
use serde_json::{Value as Json, json};

use super::clients::{Call, append, concurrent, object};
use super::compare;
use crate::build;

#[derive(Default)]
struct Store {
    kvs: HashMap<String, Json>,
    writes: u64,
}

impl Store {
    fn field(&self, key: &str, name: &str) -> u64 {
        self.kvs.get(key).and_then(|kv| kv[name].as_u64()).unwrap_or(0)
    }

    fn range(&self, key: &str) -> Call {
        let output = json!({"revision": self.writes + 1, "kvs": Vec::from_iter(self.kvs.get(key))});
        ("range", object(&json!({"key": key})), object(&output))
    }

    fn put(&mut self, key: &str, value: usize, is_conditional: bool, takes_effect: bool) -> Call {
        let compare = json!({"key": key, "mod_revision": self.field(key, "mod_revision")});
        let (revision, version) = (self.writes + 2, self.field(key, "version") + 1);
        if takes_effect {
            self.writes += 1;
            let kv =
                json!({"key": key, "value": value, "mod_revision": revision, "version": version});
            self.kvs.insert(key.to_owned(), kv);
        }
        if !is_conditional {
            let input = json!({"key": key, "value": value});
            return ("put", object(&input), object(&json!({"revision": revision})));
        }
        let put = json!({"f": "put", "key": key, "value": value});
        let output = json!({"revision": revision, "succeeded": true, "results": [{}]});
        ("txn", object(&json!({"compare": [compare], "success": [put]})), object(&output))
    }
}

/// Clients use `width` keys at a time, and replace one every `period` operations.
fn history(length: usize, width: usize, period: usize, cas: usize, is_valid: bool) -> Vec<Event> {
    let mut store = Store::default();
    let mut events = concurrent(length, |turn, random| {
        let key = format!("k{}", turn.number / period + random.below(width));
        match random.chance(30) {
            true => store.range(&key),
            false => store.put(&key, turn.number, random.chance(cas), turn.takes_effect),
        }
    });
    let before = store.kvs.clone();
    append(&mut events, [store.put("k0", length, false, true)]);
    if !is_valid {
        store.kvs = before;
    }
    append(&mut events, [store.range("k0")]);
    events
}

pub fn run() {
    for (name, width, period, cas) in [
        ("10-keys", 10, usize::MAX, 0),
        ("10-keys-cas", 10, usize::MAX, 50),
        ("10000-keys", 10_000, usize::MAX, 0),
        ("new-keys", 10, 2, 0),
    ] {
        compare(
            &format!("revisioned-kv/{name}"),
            &|length, is_valid| history(length, width, period, cas, is_valid),
            &|events, budget| {
                let found = checker::revisioned::judge(&build(events), budget);
                assert_eq!(found.doubt, None);
                found.exhausted.is_none().then_some(found.violation.is_none())
            },
        );
    }
}
