//! A naive store on JSON, a generator of histories, and a brute-force checker. They share no code
//! with the checker.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};

use super::Op;
use super::random::Random;

type Kvs = BTreeMap<String, Json>;

#[derive(Clone)]
struct Naive {
    /// The keys at each revision, from revision 1.
    states: Vec<Kvs>,
    events: Vec<Json>,
    leases: BTreeSet<u64>,
    compacted: usize,
}

fn list(json: &Json) -> &[Json] {
    json.as_array().map_or(&[], Vec::as_slice)
}

fn is_in(span: &Json, key: &str) -> bool {
    let first = span["key"].as_str().unwrap();
    match span["end"].as_str() {
        Some(end) => first <= key && (end == "\0" || key < end),
        None if span["prefix"] == true => key.starts_with(first),
        None => key == first,
    }
}

const TARGETS: [&str; 5] = ["value", "mod_revision", "create_revision", "version", "lease"];

fn holds(compare: &Json, kvs: &Kvs) -> bool {
    let target = TARGETS.into_iter().find(|it| compare.get(it).is_some()).unwrap();
    let actual = match kvs.get(compare["key"].as_str().unwrap()) {
        Some(kv) => kv[target].as_u64(),
        None if target == "value" => return false,
        None => Some(0),
    };
    match (compare["result"].as_str().unwrap(), compare[target].as_u64()) {
        ("<", expected) => actual < expected,
        (">", expected) => actual > expected,
        (result, expected) => (actual == expected) == (result == "="),
    }
}

impl Naive {
    fn new() -> Naive {
        Naive {
            states: vec![Kvs::new()],
            events: Vec::new(),
            leases: BTreeSet::new(),
            compacted: 0,
        }
    }

    /// The response; `None` for an error.
    fn apply(&mut self, f: &str, input: &Json) -> Option<Json> {
        let (events, now) = (self.events.len(), self.states.len());
        let at = input["revision"].as_u64().map_or(now, |at| at as usize);
        if at > now {
            return Some(json!({"error": "future-revision"}));
        } else if at < self.compacted + usize::from(f == "compact") {
            return Some(json!({"error": "compacted"}));
        }
        let mut kvs = self.states[at - 1].clone();
        let mut output = json!({});
        match (f, input["lease"].as_u64()) {
            ("compact", _) => {
                self.compacted = at;
                return Some(output);
            }
            ("lease-grant", Some(lease)) => _ = self.leases.insert(lease),
            (_, Some(lease)) if !self.leases.contains(&lease) => return None,
            ("lease-revoke", Some(lease)) => {
                self.leases.remove(&lease);
                for kv in kvs.clone().values().filter(|kv| kv["lease"] == lease) {
                    self.step("delete", kv, &mut kvs);
                }
            }
            ("txn", _) => {
                let succeeded = list(&input["compare"]).iter().all(|it| holds(it, &kvs));
                let steps = list(&input[if succeeded { "success" } else { "failure" }]).iter();
                let reads = steps.clone().filter(|it| it.get("revision").is_some());
                let mut reads = reads.filter_map(|it| self.apply("range", it));
                if let Some(refusal) = reads.find(|it| it.get("error").is_some()) {
                    return Some(refusal);
                }
                let results: Json =
                    steps.map(|it| self.step(it["f"].as_str().unwrap(), it, &mut kvs)).collect();
                output = json!({"succeeded": succeeded, "results": results});
            }
            _ => output = self.step(f, input, &mut kvs),
        }
        if self.events.len() > events {
            self.states.push(kvs);
        }
        output["revision"] = self.states.len().into();
        Some(output)
    }

    fn step(&mut self, f: &str, input: &Json, kvs: &mut Kvs) -> Json {
        let (key, next) = (input["key"].as_str().unwrap(), self.states.len() + 1);
        let state = input["revision"].as_u64().map_or(&*kvs, |at| &self.states[at as usize - 1]);
        let mut found: Vec<Json> =
            state.iter().filter(|it| is_in(input, it.0)).map(|it| it.1.clone()).collect();
        let count = found.len();
        match f {
            "put" => {
                let version = found.first().map_or(0, |kv| kv["version"].as_u64().unwrap()) + 1;
                let (value, lease) = (&input["value"], input["lease"].as_u64().unwrap_or(0));
                let mut kv = json!({"key": key, "value": value, "mod_revision": next});
                (kv["version"], kv["lease"]) = (version.into(), lease.into());
                kv["create_revision"] =
                    found.first().map_or(next.into(), |old| old["create_revision"].clone());
                if let Some(old) = kvs.insert(key.to_owned(), kv.clone()) {
                    kv["prev_kv"] = old;
                }
                (kv["type"], kv["is_create"]) = ("put".into(), (count == 0).into());
                self.events.push(kv);
                json!({})
            }
            "delete" => {
                kvs.retain(|other, _| !is_in(input, other));
                for old in found {
                    let key = &old["key"];
                    let event =
                        json!({"type": "delete", "key": key, "mod_revision": next, "prev_kv": old});
                    self.events.push(event);
                }
                json!({"deleted": count})
            }
            _ => {
                found.truncate(input["limit"].as_u64().map_or(count, |limit| limit as usize));
                json!({"kvs": found, "count": count})
            }
        }
    }

    fn watch(&self, input: &Json) -> Json {
        let is_selected = |event: &&Json| {
            let filter = if event["type"] == "put" { "no_put" } else { "no_delete" };
            is_in(input, event["key"].as_str().unwrap())
                && input[filter] != true
                && event["mod_revision"].as_u64() >= input["revision"].as_u64()
        };
        let events: Vec<&Json> = self.events.iter().filter(is_selected).collect();
        json!({"responses": [{"events": events}]})
    }
}

fn span(random: &mut Random, key: &str, other: &str) -> Json {
    match random.below(4) {
        0 => json!({"key": key, "end": other}),
        1 => json!({"key": key, "end": "\0"}),
        _ => json!({"key": "k", "prefix": true}),
    }
}

/// A comparison with a number at or beside the key's own.
fn comparison(random: &mut Random, store: &Naive, key: &str) -> Json {
    let target = TARGETS[random.below(TARGETS.len())];
    let current = store.states.last().unwrap().get(key).and_then(|kv| kv[target].as_u64());
    let expected = current.unwrap_or(0).saturating_add_signed([0, 0, -1, 1][random.below(4)]);
    let result = ["=", "=", "!=", "<", ">"][random.below(if target == "value" { 3 } else { 5 })];
    json!({"key": key, "result": result, target: expected})
}

fn request(random: &mut Random, store: &Naive, keys: usize, id: usize) -> (&'static str, Json) {
    let at = random.below(keys);
    let [key, other] = [at, (at + 1) % keys].map(|at| format!("k{at}"));
    let revision = (store.states.len() + 1).saturating_sub(random.below(4)).max(1);
    let value = if random.below(4) == 0 { 1 } else { id };
    let put = |key: &str| json!({"f": "put", "key": key, "value": value});
    match (random.below(22), store.leases.first()) {
        (0..=3, _) => ("put", json!({"key": key, "value": value})),
        (4..=6, None) => ("lease-grant", json!({"lease": id})),
        (4 | 5, lease) => ("put", json!({"key": key, "value": value, "lease": lease})),
        (6, lease) => ("lease-revoke", json!({"lease": lease})),
        (7 | 8, _) => ("delete", json!({"key": key})),
        (9, _) => ("delete", span(random, &key, &other)),
        (10 | 11, _) => {
            let compared = &[&key, &other][..1 + random.below(2)];
            let compare: Json = compared.iter().map(|key| comparison(random, store, key)).collect();
            let delete = json!({"f": "delete", "key": other});
            ("txn", json!({"compare": compare, "success": [put(&key)], "failure": [delete]}))
        }
        (12, _) => {
            let range = json!({"f": "range", "key": "k", "prefix": true});
            ("txn", json!({"success": [put(&key), range, put(&other)]}))
        }
        (13, _) => ("compact", json!({"revision": revision})),
        (14, _) => ("range", json!({"key": key, "revision": revision})),
        (15 | 16, _) => {
            let mut range = span(random, &key, &other);
            if random.chance(50) {
                range["limit"] = (1 + random.below(2)).into();
            }
            ("range", range)
        }
        (18, _) => ("txn", json!({"compare": [comparison(random, store, &key)]})),
        (19, _) => {
            let [mut delete, mut range] = [(); 2].map(|()| span(random, &key, &other));
            if random.chance(50) {
                delete = json!({"key": key});
            }
            (delete["f"], range["f"]) = ("delete".into(), "range".into());
            ("txn", json!({"success": [delete, range, {"f": "delete", "key": other}]}))
        }
        (17, _) => {
            let range = json!({"f": "range", "key": key, "revision": revision});
            ("txn", json!({"success": [put(&key), range]}))
        }
        _ => ("range", json!({"key": key})),
    }
}

/// A valid history, with a watch on a key prefix as its last operation. Half of the indeterminate
/// requests take effect.
pub fn generate(
    random: &mut Random,
    count: usize,
    keys: usize,
    indeterminate_percent: usize,
    watched: &str,
) -> Vec<Op> {
    let mut store = Naive::new();
    let input = json!({"key": "k0"});
    let mut ops =
        vec![Op { f: "range", output: store.apply("range", &input), input, span: (0, 1) }];
    for id in 1..=count {
        let (f, input) = request(random, &store, keys, id);
        let is_answered = !random.chance(indeterminate_percent);
        let applies = is_answered || random.below(2) == 0;
        let output = applies.then(|| store.apply(f, &input)).flatten().filter(|_| is_answered);
        let now = 100 + 10 * id;
        ops.push(Op { f, input, output, span: (now - random.below(20), now + random.below(20)) });
    }
    let mut input = json!({"key": watched, "prefix": true, "revision": 1 + random.below(3)});
    if random.chance(20) {
        input[["no_put", "no_delete"][random.below(2)]] = true.into();
    }
    ops.push(Op { f: "watch", output: Some(store.watch(&input)), input, span: (2, usize::MAX) });
    ops
}

/// Whether some order of a generated history's requests produces its responses and events.
pub(crate) fn is_legal(ops: &[Op]) -> bool {
    let (watch, requests) = ops.split_last().unwrap();
    extends(&Naive::new(), &requests.iter().collect::<Vec<_>>(), watch)
}

fn extends(store: &Naive, rest: &[&Op], watch: &Op) -> bool {
    let due = rest.iter().filter(|op| op.output.is_some()).map(|op| op.span.1).min();
    if due.is_none() {
        let all = store.watch(&watch.input);
        let [all, seen] =
            [&all, watch.output.as_ref().unwrap()].map(|it| list(&it["responses"][0]["events"]));
        let last = seen.last().and_then(|event| event["mod_revision"].as_u64());
        if all.iter().filter(|event| event["mod_revision"].as_u64() <= last).eq(seen) {
            return true;
        }
    }
    (0..rest.len()).filter(|at| due.is_none_or(|due| rest[*at].span.0 <= due)).any(|at| {
        let (mut store, mut rest) = (store.clone(), rest.to_vec());
        let op = rest.remove(at);
        let output = store.apply(op.f, &op.input);
        (op.output.is_none() || output == op.output) && extends(&store, &rest, watch)
    })
}

/// Removes some optional fields from the key-value pairs and counts of a reply.
pub fn thin(json: &mut Json, random: &mut Random) {
    match json {
        Json::Array(items) => items.iter_mut().for_each(|it| thin(it, random)),
        Json::Object(fields) => fields.retain(|name, value| {
            thin(value, random);
            let is_optional = name == "count" || TARGETS.contains(&&**name);
            !is_optional || random.chance(50)
        }),
        _ => {}
    }
}

/// Changes one number or boolean, or removes one list item.
pub fn corrupt(json: &mut Json, random: &mut Random) {
    match json {
        Json::Bool(truth) => *truth = !*truth,
        Json::Number(number) => {
            let old = number.as_u64().unwrap();
            *number = if old > 1 && random.below(2) == 0 { old - 1 } else { old + 1 }.into();
        }
        Json::Array(items) if !items.is_empty() => {
            match (random.below(items.len()), random.below(4)) {
                (at, 0) => _ = items.remove(at),
                (at, _) => corrupt(&mut items[at], random),
            }
        }
        Json::Object(fields) if !fields.is_empty() => {
            let at = random.below(fields.len());
            corrupt(fields.values_mut().nth(at).unwrap(), random);
        }
        _ => {}
    }
}

/// A history of three replicas, of which only the one that answers a transaction executes its ranges.
/// If it refuses one, the others still apply the writes, as in etcd 3.6.
pub(crate) fn generate_fork(random: &mut Random, count: usize) -> Vec<Op> {
    let mut replicas = [(); 3].map(|()| Naive::new());
    let mut ops = Vec::new();
    for id in 1..=count {
        replicas.swap(0, random.below(3));
        let (f, input) = request(random, &replicas[0], 3, id);
        let output = replicas[0].apply(f, &input);
        let mut writes = input.clone();
        if let Some(Json::Array(steps)) = writes.get_mut("success") {
            steps.retain(|step| step["f"] != "range");
        }
        replicas[1..].iter_mut().for_each(|other| drop(other.apply(f, &writes)));

        let (now, output) = (100 + 10 * id, output.filter(|_| random.chance(90)));
        ops.push(Op { f, input, output, span: (now - random.below(20), now + random.below(20)) });
    }

    for replica in replicas {
        let input = json!({"key": "", "prefix": true, "revision": 1});
        ops.push(Op {
            f: "watch",
            output: Some(replica.watch(&input)),
            input,
            span: (2, usize::MAX),
        });
    }
    ops
}
