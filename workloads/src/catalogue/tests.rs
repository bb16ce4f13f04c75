//! Drives every workload against a correct in-memory store.

use std::collections::HashMap;

use checker::model::ModelKind;
use checker::workload_checkers::CheckerKind;
use protocol::any::{AnyReply, AnyRequest};
use protocol::message::{Reply, Request};
use serde_json::{Value as Json, json};

use super::*;
use crate::Operation;
use crate::{Outcome, ReplyOutcome};

fn settings() -> Settings {
    Settings { seed: 7, clients: 3, keys: 2, ops_per_key: 40, unknowns_per_key: 2 }
}

fn one(entry: &Entry) -> Generators {
    let nodes = Vec::from_iter((entry.description.name == "write-verify").then(|| "n1".into()));
    begin(&[entry], &Common { nodes: &nodes, ..common(&settings(), Keys::Text, false) })
}

fn common(settings: &Settings, keys: Keys, has_stale_reads: bool) -> Common<'_> {
    Common { settings, keys, nodes: &[], has_stale_reads }
}

/// A single linearizable replica that replies at once.
#[derive(Default)]
struct Store {
    values: HashMap<String, Json>,
    /// The initial value of the keyless object.
    initial: Json,
}

impl Store {
    fn value(&mut self, key: &Json, first: Json) -> &mut Json {
        self.values.entry(key.to_string()).or_insert(first)
    }

    fn list(&mut self, key: &Json) -> &mut Vec<Json> {
        self.value(key, json!([])).as_array_mut().unwrap()
    }

    fn answer(&mut self, request: AnyRequest) -> AnyReply {
        let precondition = || Reply::Error { code: 22, text: String::new(), leader: None }.into();
        let body = match request {
            AnyRequest::Known(Request::Read { key }) => {
                return Reply::ReadOk { value: self.value(&key, Json::Null).clone() }.into();
            }
            AnyRequest::Known(Request::Write { key, value }) => {
                *self.value(&key, Json::Null) = value;
                return Reply::WriteOk {}.into();
            }
            AnyRequest::Known(Request::Cas { key, from, to }) => {
                let found = self.value(&key, Json::Null);
                if *found != from {
                    return precondition();
                }
                *found = to;
                return Reply::CasOk {}.into();
            }
            AnyRequest::Known(other) => panic!("{other:?}"),
            AnyRequest::Other(body) => Json::Object(body),
        };
        let key = &body["key"];
        let fields = match body["type"].as_str().unwrap() {
            "txn" => {
                let steps = body["txn"].as_array().unwrap().iter().map(|step| self.step(step));
                json!({ "txn": steps.collect::<Vec<_>>() })
            }
            "read" => match self.values.get(&key.to_string()) {
                // Maelstrom's broadcast calls the field `messages`.
                Some(value) => json!({ "value": value, "messages": value }),
                None if key.is_null() => json!({ "value": self.initial, "messages": [] }),
                None => return Reply::Error { code: 20, text: String::new(), leader: None }.into(),
            },
            "add" if body.get("delta").is_some() => {
                self.step(&json!(["add", key, body["delta"]]));
                json!({})
            }
            "add" => {
                self.list(key).push(body["element"].clone());
                json!({})
            }
            "append" => {
                self.list(key).push(body["value"].clone());
                json!({ "index": self.list(key).len() - 1 })
            }
            "watch" => {
                let after = body["after"].as_u64().unwrap() as usize;
                let changes: Vec<_> = (1..).zip(self.list(key).clone()).skip(after).collect();
                json!({ "changes": changes })
            }
            "enqueue" => {
                self.list(key).push(body["value"].clone());
                json!({})
            }
            "dequeue" => {
                let queue = self.list(key);
                json!({ "value": if queue.is_empty() { Json::Null } else { queue.remove(0) } })
            }
            "acquire" => {
                let lock = self.value(key, json!([0, false]));
                if lock[1] == true {
                    return precondition();
                }
                *lock = json!([lock[0].as_u64().unwrap() + 1, true]);
                json!({ "token": lock[0] })
            }
            "release" => {
                let lock = self.value(key, json!([0, false]));
                if *lock != json!([body["token"], true]) {
                    return precondition();
                }
                lock[1] = false.into();
                json!({})
            }
            "echo" => json!({ "echo": body["echo"] }),
            "generate" => json!({ "id": self.step(&json!(["add", "ids", 1])) }),
            "topology" => json!({}),
            "broadcast" => {
                self.list(key).push(body["message"].clone());
                json!({})
            }
            "send" => {
                self.list(key).push(body["msg"].clone());
                json!({ "offset": 2 * self.list(key).len() })
            }
            "poll" => {
                let (key, from) = body["offsets"].as_object().unwrap().iter().next().unwrap();
                let log = self.list(&key.as_str().into()).clone();
                let all = (1..).map(|at| 2 * at).zip(log);
                let messages: Vec<_> =
                    all.filter(|(at, _)| *at >= from.as_u64().unwrap()).collect();
                json!({ "msgs": { key: messages } })
            }
            "commit_offsets" => json!({}),
            "list_committed_offsets" => json!({ "offsets": {} }),
            other => panic!("the store does not know the request `{other}`"),
        };
        AnyReply::new(&format!("{}_ok", body["type"].as_str().unwrap()), fields)
    }

    fn step(&mut self, step: &Json) -> Json {
        let (key, value) = (&step[1], &step[2]);
        match step[0].as_str().unwrap() {
            "r" => json!(["r", key, self.values.get(&key.to_string())]),
            "w" => {
                *self.value(key, Json::Null) = value.clone();
                step.clone()
            }
            "append" => {
                self.list(key).push(value.clone());
                step.clone()
            }
            _ => {
                let number = self.value(key, 0.into());
                *number = (number.as_i64().unwrap() + value.as_i64().unwrap()).into();
                step.clone()
            }
        }
    }
}

/// Executes an operation and returns its outcome.
fn execute(
    all: &mut Generators,
    client: usize,
    operation: &Operation,
    store: &mut Store,
) -> Outcome {
    let reply = store.answer(all.request(client, operation));
    match all.interpret(client, operation, &reply) {
        ReplyOutcome::Done(outcome) => outcome,
        other => panic!("{operation:?} {reply:?}: {other:?}"),
    }
}

/// In most workloads, it has long been retired when the final reads begin.
fn is_first_key(name: &str) -> bool {
    name.trim_start_matches(char::is_alphabetic) == "0"
}

#[test]
fn every_workload_runs_to_completion_on_a_correct_store() {
    // This store has neither revisions nor streams; those workloads have their own tests.
    for entry in
        CATALOGUE.iter().filter(|it| !["revisioned-kv", "stream"].contains(&it.description.name))
    {
        let name = entry.description.name;
        let mut all = one(entry);
        let is_counter = entry.description.model == "pn-counter";
        let initial = if is_counter { 0.into() } else { json!([]) };
        let mut store = Store { initial, ..Store::default() };
        std::assert_matches!(store.answer(all.probe()), AnyReply::Known(_) | AnyReply::Other(_));
        let (mut ok, mut seen) = (0, std::collections::BTreeSet::new());
        let mut unread = None;
        for step in 0..600 {
            let client = step % 3;
            let operation = if step % 50 == 0 { all.quiet(client) } else { all.next(client) };
            let mut outcome = execute(&mut all, client, &operation, &mut store);
            ok += u32::from(matches!(outcome, Outcome::Ok(_)));
            if step % 37 == 0 {
                outcome = Outcome::Info("timeout".into());
            }
            all.completed(client, &operation, &outcome);
            seen.insert(operation.f);
            if let Some(key) = operation.key.filter(|it| it.as_str().is_some_and(is_first_key)) {
                unread = Some(key);
            }
        }
        assert!(ok > 200, "{name}: {ok}");
        assert_eq!(entry.reads.contains(&"read"), seen.contains("read"), "{name}: {seen:?}");
        let mut final_reads = 0;
        let mut is_first = true;
        for client in [2, 0, 1, 0, 1, 2] {
            while let Some(operation) = all.last(client) {
                unread.take_if(|it| operation.key.as_ref() == Some(it));
                final_reads += 1;
                assert!(final_reads < 500, "{name} does not end: {operation:?}");
                // The first final read times out, and must be retried.
                let outcome = match std::mem::take(&mut is_first) {
                    true => Outcome::Info("timeout".into()),
                    false => execute(&mut all, client, &operation, &mut store),
                };
                all.completed(client, &operation, &outcome);
            }
        }
        assert!(final_reads >= 2 || name == "lock", "{name}: {final_reads}");
        assert!(unread.is_none() || name == "lock", "{name} would not miss {unread:?}");
    }
}

#[test]
fn concurrent_workloads_split_the_clients_and_use_disjoint_keys() {
    let both = [named("register").unwrap(), named("read-write").unwrap(), named("set").unwrap()];
    for keys in [Keys::Text, Keys::Integers] {
        let mut all = begin(&both, &common(&Settings { clients: 7, ..settings() }, keys, false));
        let mut owners: HashMap<String, usize> = HashMap::new();
        for step in 0..2_000 {
            let client = step % 7;
            let operation = all.next(client);
            let key = operation.key.unwrap().to_string();
            assert_eq!(*owners.entry(key).or_insert(client % 3), client % 3);
        }
        assert_eq!(
            all.judged_by().map(|(name, _)| name).collect::<Vec<_>>(),
            ["register", "read-write", "set"]
        );
    }
}

#[test]
fn every_workload_names_an_existing_model() {
    let is_known = |name: &str| {
        name.parse::<ModelKind>().is_ok()
            || name.parse::<CheckerKind>().is_ok()
            || ["list-append", "rw-register", "revisioned-kv", "stream", "write-verify"]
                .contains(&name)
    };
    for entry in CATALOGUE {
        let Description { name, model, .. } = entry.description;
        let all = one(entry);
        assert_eq!(all.judged_by().next().unwrap().1.model, model, "{name}");
        assert!(is_known(model), "{name}: no model or checker is called {model}");
        let stale = begin(&[entry], &common(&settings(), Keys::Text, true));
        assert!(is_known(&stale.judged_by().next().unwrap().1.model), "{name}");
    }
}

#[test]
fn only_definite_errors_fail_and_an_unexpected_reply_is_a_breach() {
    for entry in CATALOGUE {
        let mut all = one(entry);
        let operation = all.next(0);
        let meaning = |reply: AnyReply| all.interpret(0, &operation, &reply);
        let error = |code| AnyReply::from(Reply::Error { code, text: String::new(), leader: None });
        let name = entry.description.name;
        std::assert_matches!(meaning(error(0)), ReplyOutcome::Done(Outcome::Info(_)), "{name}");
        std::assert_matches!(meaning(error(1234)), ReplyOutcome::Done(Outcome::Info(_)), "{name}");
        std::assert_matches!(meaning(error(14)), ReplyOutcome::Done(Outcome::Fail(_)), "{name}");
        std::assert_matches!(meaning(error(11)), ReplyOutcome::Retry(_), "{name}");
        let odd = AnyReply::new("fly_ok", json!({}));
        std::assert_matches!(meaning(odd), ReplyOutcome::Breach(_), "{name}");
    }
}
