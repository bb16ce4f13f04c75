//! Correct histories with injected defects.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};

use super::random::Random;
use super::{Op, judged, oracle, seed_count, shown, signature, summary, violations};

const DEFECTS: [&str; 16] = [
    "linearizable (missing key)",
    "linearizable (wrong value)",
    "linearizable (wrong metadata)",
    "linearizable (wrong branch)",
    "linearizable (wrong count)",
    "read-at-revision (wrong value)",
    "revision-order (stale revision)",
    "revision-order (reused revision)",
    "revision-order (unexplained revision)",
    "txn-atomic",
    "compaction (wrongly refused)",
    "lease (dead lease)",
    "watch-unique",
    "watch-reliable (skipped event)",
    "watch-reliable (wrong event)",
    "watch-prev-kv",
];

/// A history that grows by sequential operations.
struct Script {
    ops: Vec<Op>,
    revision: u64,
}

impl Script {
    /// A correct history, whose indeterminate requests may still take effect.
    fn new(random: &mut Random) -> Script {
        let ops = oracle::generate(random, 12, 3, 20, "k");
        Script { revision: judged(&ops).revision as u64, ops }
    }

    fn push(&mut self, f: &'static str, input: Json, output: Json) {
        let time = 1_000 + self.ops.len();
        self.ops.push(Op { f, input, output: Some(output), span: (time, time) });
    }

    /// Returns the event of the put, which also serves as its key-value pair.
    fn put(&mut self, key: &str) -> Json {
        self.revision += 1;
        let at = self.revision;
        self.push("put", json!({"key": key, "value": at}), json!({"revision": at}));
        json!({"type": "put", "key": key, "value": at, "mod_revision": at})
    }

    /// Appends operations on a new key that have this defect and no other.
    fn inject(&mut self, defect: &str, key: &str) {
        let (old, new, now) = (self.put(key), self.put(key), self.revision);
        let with = |field: &str, value: Json| {
            let mut kv = new.clone();
            kv[field] = value;
            kv
        };
        let read = |at: u64, kvs: &[&Json]| {
            ("range", json!({"key": key}), json!({"revision": at, "kvs": kvs}))
        };
        let past = json!({"key": key, "revision": now - 1});
        let watch = |events: &[&Json]| {
            let responses = json!([{"events": events}, {"progress": now}]);
            ("watch", past.clone(), json!({"responses": responses}))
        };

        let (f, input, output) = match defect {
            "linearizable (missing key)" => read(now, &[]),
            "linearizable (wrong value)" => read(now, &[&old]),
            "linearizable (wrong metadata)" => read(now, &[&with("version", 3.into())]),
            "linearizable (wrong branch)" => {
                let reply = json!({"revision": now, "succeeded": true, "results": []});
                ("txn", json!({"compare": [{"key": key, "version": 1}]}), reply)
            }
            "linearizable (wrong count)" => (
                "delete",
                json!({"key": key, "prefix": true}),
                json!({"revision": now, "deleted": 0}),
            ),
            "read-at-revision (wrong value)" => {
                ("range", past, json!({"revision": now, "kvs": [new]}))
            }
            "revision-order (stale revision)" => read(now - 1, &[&old]),
            "revision-order (reused revision)" => {
                ("put", json!({"key": key, "value": 0}), json!({"revision": now}))
            }
            "revision-order (unexplained revision)" => {
                self.revision += 1;
                let event = json!({"type": "delete", "key": key, "mod_revision": now + 1});
                ("watch", past, json!({"responses": [{"events": [old, new, event]}]}))
            }
            "txn-atomic" => {
                let put = json!({"f": "put", "key": key, "value": 0});
                let range = json!({"f": "range", "key": key, "revision": 999});
                self.push(
                    "txn",
                    json!({"success": [put, range]}),
                    json!({"error": "future-revision"}),
                );
                self.revision += 1;
                read(now + 1, &[&json!({"key": key, "value": 0, "mod_revision": now + 1})])
            }
            "compaction (wrongly refused)" => {
                ("range", json!({"key": key, "revision": now}), json!({"error": "compacted"}))
            }
            "lease (dead lease)" => {
                self.revision += 1;
                ("put", json!({"key": key, "value": 0, "lease": 99}), json!({"revision": now + 1}))
            }
            "watch-unique" => watch(&[&old, &new, &old]),
            "watch-reliable (skipped event)" => watch(&[&old]),
            "watch-reliable (wrong event)" => watch(&[&old, &with("value", 0.into())]),
            _ => watch(&[&old, &with("prev_kv", json!({"value": 0}))]),
        };
        self.push(f, input, output);
    }
}

#[test]
fn a_second_defect_removes_no_finding_and_is_listed_unless_it_follows_a_divergence() {
    let pairs = DEFECTS.into_iter().flat_map(|first| DEFECTS.map(|second| (first, second)));
    for (seed, (first, second)) in (0..).zip(pairs) {
        let mut script = Script::new(&mut Random::new(seed));
        script.inject(first, "a");
        let alone = judged(&script.ops);
        assert_eq!(
            Vec::from_iter(violations(&alone).map(signature)),
            [first],
            "{}",
            shown(&script.ops)
        );

        script.inject(second, "b");
        let both = judged(&script.ops);
        let mut found = Vec::from_iter(violations(&both).map(signature));
        let context = format!("{first}, {second}: {}\n{}", summary(&both), shown(&script.ops));
        assert!(!both.is_partial, "{context}");

        // A refused transaction of the correct part may have been applied too.
        let divergence = both.divergence.unwrap_or(i64::MAX);
        if second == "txn-atomic" && divergence <= alone.revision {
            assert!(found.iter().any(|it| it == second), "{context}");
        } else if alone.divergence.is_some() {
            assert!(found[0] == first && divergence <= alone.revision, "{context}");
        } else {
            found.resize(found.len().max(2), first.to_owned());
            assert_eq!(found, [first, second], "{context}");
        }
    }
}

#[test]
fn one_wrong_number_in_a_read_or_an_event_is_one_finding() {
    let mut injected = 0;
    for seed in 0..300 {
        let random = &mut Random::new(seed);
        let mut ops = oracle::generate(random, 20, 3, 0, "");
        let place = match random.below(3) {
            0 => format!("/responses/0/events/{}", random.below(4)),
            1 => "/results/1/kvs/0".to_owned(),
            _ => "/kvs/0".to_owned(),
        };
        let field = ["value", "version", "create_revision", "lease"][random.below(4)];
        let mut outputs = ops.iter_mut().filter_map(|op| op.output.as_mut());
        let Some(kv) =
            outputs.find_map(|it| it.pointer_mut(&place).filter(|kv| kv["type"] != "delete"))
        else {
            continue;
        };
        kv[field] = 999.into();
        let key = kv["key"].as_str().map(str::to_owned);

        let judgement = judged(&ops);
        let keys = Vec::from_iter(violations(&judgement).map(|it| it.key.clone()));
        assert_eq!(keys, [key], "seed {seed}: {}\n{}", summary(&judgement), shown(&ops));
        assert!(judgement.divergence.is_none() && !judgement.is_partial, "seed {seed}");
        injected += 1;
    }
    assert!(injected > 150, "{injected}");
}

#[test]
fn replicas_that_disagree_on_refused_transactions_have_one_signature() {
    let mut forks = 0;
    for seed in 0..seed_count(150) {
        let ops = oracle::generate_fork(&mut Random::new(seed), 50);
        let judgement = judged(&ops);
        let found: BTreeSet<String> = violations(&judgement).map(signature).collect();
        if found.contains("txn-atomic") {
            assert!(
                found.len() == 1 && !judgement.is_partial,
                "seed {seed}: {judgement:?}\n{}",
                shown(&ops)
            );
            forks += 1;
        }
    }
    assert!(forks > seed_count(150) / 4, "{forks}");
}

#[test]
fn every_key_that_lost_a_write_is_listed() {
    let mut script = Script { ops: Vec::new(), revision: 1 };
    (0..40).for_each(|key| script.inject(DEFECTS[0], &key.to_string()));
    let judgement = judged(&script.ops);
    assert_eq!((violations(&judgement).count(), judgement.is_partial), (40, false));
}
