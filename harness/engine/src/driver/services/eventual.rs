//! `lww-kv`: an eventually consistent store. Replicas answer independently, and resolve conflicts
//! by last-write-wins, which can lose writes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use workloads::random::Stream;

use super::register::{Request, answer};

/// Two replicas, as in Maelstrom.
#[derive(Debug)]
pub(super) struct Eventual {
    replicas: [Replica; 2],
    draws: Stream,
    requests: u64,
}

#[derive(Debug, Default)]
struct Replica {
    /// A Lamport clock: the timestamp of the next write.
    clock: u64,
    values: BTreeMap<String, (u64, Json)>,
    /// The keys written here since the last merge into the other replica.
    unmerged: BTreeSet<String>,
}

impl Eventual {
    pub(super) fn new(seed: u64) -> Eventual {
        Eventual {
            replicas: Default::default(),
            draws: Stream::new(seed, "service lww-kv"),
            requests: 0,
        }
    }

    /// Merges one random replica into another (possibly itself), then serves the request from a
    /// random replica.
    pub(super) fn answer(&mut self, request: &Request) -> Json {
        let mut draw = self.draws.at(self.requests);
        self.requests += 1;
        let mut any = || draw.below(2) as usize;
        let (source, target, asked) = (any(), any(), any());
        let [one, other] = &mut self.replicas;
        match (source, target) {
            (0, 1) => other.merge_from(one),
            (1, 0) => one.merge_from(other),
            _ => {}
        }
        let replica = &mut self.replicas[asked];
        let applied = answer(request, replica.values.get(&request.key).map(|(_, value)| value));
        if let Some(value) = applied.change {
            replica.values.insert(request.key.clone(), (replica.clock, value));
            replica.unmerged.insert(request.key.clone());
            replica.clock += 1;
        }
        applied.reply
    }
}

impl Replica {
    /// Merges the other replica's new writes. The later timestamp wins; on a tie, `other` wins.
    fn merge_from(&mut self, other: &mut Replica) {
        self.clock = self.clock.max(other.clock);
        for key in std::mem::take(&mut other.unmerged) {
            let theirs = &other.values[&key];
            if self.values.get(&key).is_none_or(|own| theirs.0 >= own.0) {
                self.values.insert(key, theirs.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn writes_are_lost_and_replicas_converge_when_writes_stop() {
        let mut store = Eventual::new(5);
        let ask = |store: &mut Eventual, body: Json| {
            let body = body.as_object().unwrap().clone();
            store.answer(&Request::parse(body["type"].as_str().unwrap(), &body).unwrap())
        };
        let read = || json!({ "type": "read", "key": 1 });
        let mut stale_reads = 0;
        for value in 0..200 {
            ask(&mut store, json!({ "type": "write", "key": 1, "value": value }));
            stale_reads += u32::from(ask(&mut store, read())["value"] != value);
        }
        assert!(stale_reads > 20, "{stale_reads}");
        for _ in 0..100 {
            ask(&mut store, read());
        }
        let last = ask(&mut store, read());
        assert!((0..50).all(|_| ask(&mut store, read()) == last));
    }
}
