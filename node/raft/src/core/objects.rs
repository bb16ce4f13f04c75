//! The key-value store and its objects: transactions, sets, counters, logs, queues and locks.
//!
//! Each object is the value of a key, and an absent key is an empty object. Snapshots and `read`
//! therefore need no special cases. An operation on a value of the wrong type changes nothing and
//! returns that value.

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::command::{Addend, Change, ObjectChange, Outcome, Step, StepKind};
use crate::bugs::{Bug, Bugs};

/// The stored form of a lock.
#[derive(Default, Serialize, Deserialize)]
struct Lock {
    /// The latest fencing token.
    token: u64,
    is_held: bool,
}

/// The key of the writes that [`Bug::TxnInTwoSteps`] defers. It is not valid JSON, so no client key
/// collides with it.
const DEFERRED_STEPS: &str = "owed steps";

impl ObjectChange {
    /// The keys and values in the request.
    pub fn parts(&self) -> Vec<&Json> {
        match self {
            ObjectChange::Txn { txn } => txn.iter().flat_map(|step| [&step.1, &step.2]).collect(),
            ObjectChange::Add { key, what: Addend::Element { element } } => vec![key, element],
            ObjectChange::Append { key, value } | ObjectChange::Enqueue { key, value } => {
                vec![key, value]
            }
            ObjectChange::Add { key, .. }
            | ObjectChange::Dequeue { key }
            | ObjectChange::Acquire { key }
            | ObjectChange::Release { key, .. } => vec![key],
        }
    }

    pub fn apply(&self, store: &mut Store, bugs: Bugs) -> Outcome {
        let reply = match self {
            ObjectChange::Txn { txn } => return apply_txn(txn, store, bugs),
            ObjectChange::Add { key, what: Addend::Element { element } } => {
                store.with_list(key, |set| {
                    if !set.contains(element) {
                        set.push(element.clone());
                    }
                    json!({ "type": "add_ok" })
                })
            }
            ObjectChange::Add { key, what: Addend::Delta { delta } } => {
                store.add(key, *delta).map(|()| json!({ "type": "add_ok" }))
            }
            ObjectChange::Append { key, value } => store.with_list(key, |log| {
                log.push(value.clone());
                json!({ "type": "append_ok", "index": log.len() - 1 })
            }),
            ObjectChange::Enqueue { key, value } => store.with_list(key, |queue| {
                queue.push(value.clone());
                json!({ "type": "enqueue_ok" })
            }),
            ObjectChange::Dequeue { key } => store.with_list(key, |queue| {
                let first = if queue.is_empty() { Json::Null } else { queue.remove(0) };
                json!({ "type": "dequeue_ok", "value": first })
            }),
            ObjectChange::Acquire { key } => store.with_lock(key, |lock| {
                if lock.is_held {
                    return None;
                }
                *lock = Lock { token: lock.token + 1, is_held: true };
                Some(json!({ "type": "acquire_ok", "token": lock.token }))
            }),
            ObjectChange::Release { key, token } => store.with_lock(key, |lock| {
                let is_holder = lock.token == *token || bugs.has(Bug::ReleaseByAnyone);
                if !lock.is_held || !is_holder {
                    return None;
                }
                lock.is_held = false;
                Some(json!({ "type": "release_ok" }))
            }),
        };

        match reply {
            Ok(reply) => Outcome::Done { reply },
            Err(found) => Outcome::Mismatch { found },
        }
    }

    /// The hook for seeded bugs that mishandle a duplicate request. `before` is its cached outcome.
    pub fn seeded_again(&self, before: &Outcome, store: &mut Store, bugs: Bugs) {
        match (self, before) {
            (ObjectChange::Add { key, what: Addend::Delta { delta } }, Outcome::Done { .. })
                if bugs.has(Bug::CounterAddsAgain) =>
            {
                // An overflow is ignored.
                let _ = store.add(key, *delta);
            }
            (ObjectChange::Dequeue { key }, Outcome::Done { reply })
                if bugs.has(Bug::QueueDeliversAgain) && !reply["value"].is_null() =>
            {
                let _ = store.with_list(key, |queue| queue.insert(0, reply["value"].clone()));
            }
            _ => {}
        }
    }
}

fn apply_txn(txn: &[Step], store: &mut Store, bugs: Bugs) -> Outcome {
    let deferred = store.take_deferred(DEFERRED_STEPS);
    // Apply to a copy-on-write clone, for atomicity.
    let mut after = store.clone();
    let done: Result<Vec<Step>, Json> = txn.iter().map(|step| step.apply(&mut after)).collect();
    let outcome = match done {
        Ok(done) => Outcome::Done { reply: json!({ "type": "txn_ok", "txn": done }) },
        Err(found) => return Outcome::Mismatch { found },
    };
    if !bugs.has(Bug::TxnInTwoSteps) {
        *store = after;
        return outcome;
    }
    // Apply the first write now, and defer the others until after the next transaction.
    let mut writes: Vec<&Step> = txn.iter().filter(|step| step.0 != StepKind::R).collect();
    let later = writes.split_off(writes.len().min(1));
    for step in writes {
        let _ = step.apply(store);
    }
    for step in deferred.iter().filter_map(|step| serde_json::from_value::<Step>(step.clone()).ok())
    {
        let _ = step.apply(store);
    }
    store.defer(DEFERRED_STEPS, later.into_iter().map(|step| json!(step)).collect());
    outcome
}

impl Step {
    /// Executes the step and returns it, with the value filled in for a read.
    fn apply(&self, store: &mut Store) -> Result<Step, Json> {
        let Step(kind, key, value) = self;
        let value = match kind {
            StepKind::R => store.read(key).cloned().unwrap_or_default(),
            StepKind::W => {
                store.write(key, value.clone());
                value.clone()
            }
            StepKind::Append => {
                store.with_list(key, |list| list.push(value.clone()))?;
                value.clone()
            }
            StepKind::Add => {
                let delta = value.as_i64().ok_or_else(|| value.clone())?;
                store.add(key, delta)?;
                value.clone()
            }
        };
        Ok(Step(*kind, key.clone(), value))
    }
}

impl Store {
    /// Runs `change` on the list at `key`. Fails with the stored value if that is not a list.
    fn with_list<T>(
        &mut self,
        key: &Json,
        change: impl FnOnce(&mut Vec<Json>) -> T,
    ) -> Result<T, Json> {
        match self.entry(key, || json!([])) {
            Json::Array(list) => Ok(change(list)),
            other => Err(other.clone()),
        }
    }

    /// Adds `delta` to the number at `key`.
    fn add(&mut self, key: &Json, delta: i64) -> Result<(), Json> {
        let number = self.entry(key, || json!(0));
        let sum = number.as_i64().and_then(|number| number.checked_add(delta));
        *number = sum.ok_or_else(|| number.clone())?.into();
        Ok(())
    }

    /// Runs `change` on the lock at `key`. Fails with the stored value if that is not a lock, or if
    /// `change` returns `None`.
    fn with_lock(
        &mut self,
        key: &Json,
        change: impl FnOnce(&mut Lock) -> Option<Json>,
    ) -> Result<Json, Json> {
        let value = self.entry(key, || json!(Lock::default()));
        let lock: Result<Lock, _> = serde_json::from_value(value.clone());
        let mut lock = lock.map_err(|_| value.clone())?;
        let reply = change(&mut lock).ok_or_else(|| value.clone())?;
        *value = json!(lock);
        Ok(reply)
    }

    /// A log object's elements after the first `after`, each with its 1-based sequence number.
    pub fn changes(&self, key: &Json, after: u64) -> Vec<(u64, Json)> {
        let log = self.read(key).and_then(Json::as_array).map_or_default(Vec::as_slice);
        let numbered = (1..).zip(log.iter().cloned());
        numbered.skip(usize::try_from(after).unwrap_or(usize::MAX)).collect()
    }
}

/// The key-value store, indexed by each key's JSON text.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Store {
    pub(super) values: RedBlackTreeMapSync<String, Json>,
}

impl Store {
    /// Applies a committed change.
    pub fn apply(&mut self, change: &Change, bugs: Bugs) -> Outcome {
        match change {
            Change::Write { key, value } => {
                self.write(key, value.clone());
                Outcome::Written
            }
            Change::Cas { key, from, to } => match self.values.get_mut(&key.to_string()) {
                None => Outcome::Absent,
                Some(found) if found == from => {
                    *found = to.clone();
                    Outcome::Swapped
                }
                Some(found) => Outcome::Mismatch { found: found.clone() },
            },
            Change::Object(change) => change.apply(self, bugs),
        }
    }

    pub(super) fn write(&mut self, key: &Json, value: Json) {
        self.values.insert_mut(key.to_string(), value);
    }

    /// The value at `key`, initialised with `first` if absent.
    pub(super) fn entry(&mut self, key: &Json, first: impl FnOnce() -> Json) -> &mut Json {
        let name = key.to_string();
        if !self.values.contains_key(&name) {
            self.values.insert_mut(name.clone(), first());
        }
        self.values.get_mut(&name).expect("it is there now")
    }

    /// Removes and returns the deferred writes of [`Bug::TxnInTwoSteps`].
    pub(super) fn take_deferred(&mut self, name: &str) -> Vec<Json> {
        let deferred = self.values.get(name).and_then(Json::as_array).cloned().unwrap_or_default();
        self.values.remove_mut(name);
        deferred
    }

    /// Stores the deferred writes of [`Bug::TxnInTwoSteps`].
    pub(super) fn defer(&mut self, name: &str, steps: Vec<Json>) {
        self.values.insert_mut(name.to_owned(), steps.into());
    }

    /// The value of a key, `None` if it was never written.
    pub fn read(&self, key: &Json) -> Option<&Json> {
        self.values.get(&key.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(body: Json) -> ObjectChange {
        serde_json::from_value(body).unwrap()
    }

    /// Applies the requests in order to an empty store, and returns the replies.
    fn answers(bodies: &[Json], bugs: Bugs) -> Vec<Json> {
        let mut store = Store::default();
        let answer = |body: &Json| match change(body.clone()).apply(&mut store, bugs) {
            Outcome::Done { reply } => reply,
            Outcome::Mismatch { found } => json!({ "found": found }),
            other => panic!("{other:?}"),
        };
        bodies.iter().map(answer).collect()
    }

    #[test]
    fn a_transaction_is_atomic() {
        let txn = |steps: Json| json!({ "type": "txn", "txn": steps });
        let answers = answers(
            &[
                txn(json!([["append", "x", 1], ["r", "x", null], ["w", "y", 5], ["add", "n", -3]])),
                txn(json!([["append", "x", 2], ["append", "y", 3]])),
                txn(json!([["r", "x", null], ["r", "n", null], ["r", "z", null]])),
            ],
            Bugs::NONE,
        );
        let first = json!([["append", "x", 1], ["r", "x", [1]], ["w", "y", 5], ["add", "n", -3]]);
        assert_eq!(answers[0], json!({ "type": "txn_ok", "txn": first }));
        assert_eq!(answers[1], json!({ "found": 5 }));
        assert_eq!(answers[2]["txn"], json!([["r", "x", [1]], ["r", "n", -3], ["r", "z", null]]));
    }

    #[test]
    fn txn_in_two_steps_exposes_a_partial_transaction() {
        let append = json!({ "type": "txn", "txn": [["append", "x", 1], ["append", "y", 1]] });
        let read = json!({ "type": "txn", "txn": [["r", "x", null], ["r", "y", null]] });
        let all = [append, read.clone(), read];
        let seen = answers(&all, Bugs::only(Bug::TxnInTwoSteps));
        assert_eq!(seen[1]["txn"], json!([["r", "x", [1]], ["r", "y", null]]));
        assert_eq!(seen[2]["txn"], json!([["r", "x", [1]], ["r", "y", [1]]]));
        assert_eq!(answers(&all, Bugs::NONE)[1]["txn"], seen[2]["txn"]);
    }

    #[test]
    fn a_lock_has_one_holder_and_increasing_tokens() {
        let acquire = json!({ "type": "acquire", "key": "l" });
        let release = |token: u64| json!({ "type": "release", "key": "l", "token": token });
        let all =
            [acquire.clone(), acquire.clone(), release(1), acquire.clone(), release(1), acquire];
        let correct = answers(&all, Bugs::NONE);
        assert_eq!(correct[0], json!({ "type": "acquire_ok", "token": 1 }));
        assert!(correct[1].get("found").is_some(), "{correct:?}");
        assert_eq!(correct[2], json!({ "type": "release_ok" }));
        assert_eq!(correct[3]["token"], 2);
        assert!(correct[4].get("found").is_some() && correct[5].get("found").is_some());
        let wrong = answers(&all, Bugs::only(Bug::ReleaseByAnyone));
        assert_eq!((&wrong[4]["type"], &wrong[5]["token"]), (&json!("release_ok"), &json!(3)));
    }

    #[test]
    fn queues_sets_counters_and_logs() {
        let answers = answers(
            &[
                json!({ "type": "enqueue", "key": "q", "value": 1 }),
                json!({ "type": "enqueue", "key": "q", "value": 2 }),
                json!({ "type": "dequeue", "key": "q" }),
                json!({ "type": "add", "key": "s", "element": 7 }),
                json!({ "type": "add", "key": "s", "element": 7 }),
                json!({ "type": "add", "key": "c", "delta": 7 }),
                json!({ "type": "append", "key": "l", "value": "a" }),
                json!({ "type": "append", "key": "l", "value": "b" }),
                json!({ "type": "txn", "txn": [["r", "q", null], ["r", "s", null], ["r", "c", null]] }),
                json!({ "type": "add", "key": "c", "element": 1 }),
            ],
            Bugs::NONE,
        );
        assert_eq!(answers[2]["value"], 1);
        assert_eq!(answers[7]["index"], 1);
        assert_eq!(answers[8]["txn"], json!([["r", "q", [2]], ["r", "s", [7]], ["r", "c", 7]]));
        assert_eq!(answers[9], json!({ "found": 7 }));
        let mut store = Store::default();
        for value in ["a", "b", "c"] {
            change(json!({ "type": "append", "key": "l", "value": value }))
                .apply(&mut store, Bugs::NONE);
        }
        assert_eq!(store.changes(&"l".into(), 1), [(2, json!("b")), (3, json!("c"))]);
        assert_eq!(store.changes(&"l".into(), 9), []);
        assert_eq!(store.changes(&"m".into(), 0), []);
    }
}
