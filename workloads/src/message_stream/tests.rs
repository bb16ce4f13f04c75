//! The generator and the checker against a sequential broker, which is correct or makes one
//! mistake.

use std::collections::BTreeSet;

use checker::history::{Event, EventKind, HistoryBuilder};
use checker::message_stream::{Judgement, judge};
use checker::value::Value;

use super::*;
use crate::catalogue::{self, Common};
use crate::random::Draw;
use crate::{Keys, Settings};

const BUGS: &str = "garbage-read aborted-read duplicate not-deduplicated inconsistent-sequence \
    ignored-condition lost-message lost-work-item lost-despite-interest resurrected-message \
    exceeded-limit wrong-selection skipped-message redelivery-after-ack stuck-consumer \
    lagging-replica unavailable-stream unavailable-consumer";

#[derive(Clone, Default)]
struct Consumer {
    subjects: Vec<Json>,
    /// The highest sequence number that the consumer has passed.
    cursor: u64,
    pending: BTreeSet<u64>,
}

impl Consumer {
    fn selects(&self, message: &Json) -> bool {
        self.subjects.is_empty() || self.subjects.contains(&message["subject"])
    }
}

/// One stream of the broker.
#[derive(Clone, Default)]
struct Topic {
    config: Json,
    last: u64,
    messages: BTreeMap<u64, Json>,
    ids: BTreeMap<i64, u64>,
    consumers: BTreeMap<String, Consumer>,
}

fn number(json: &Json) -> u64 {
    json.as_u64().unwrap_or(0)
}

impl Topic {
    fn of_subject(&self, subject: &Json) -> Vec<u64> {
        let all = self.messages.iter();
        all.filter(|it| subject.is_null() || it.1["subject"] == *subject).map(|it| *it.0).collect()
    }

    fn trim(&mut self, subject: &Json, keep: Option<u64>, before: u64) {
        let old =
            self.of_subject(subject).into_iter().rev().skip(keep.unwrap_or(u64::MAX) as usize);
        old.filter(|it| *it < before).for_each(|it| drop(self.messages.remove(&it)));
    }

    fn publish(&mut self, request: &Json, bug: &str) -> Option<Json> {
        let (subject, value) = (&request["subject"], request["value"].as_i64().unwrap());
        if let Some(first) = self.ids.get(&value).filter(|_| bug != "not-deduplicated") {
            return Some(json!({ "sequence": first, "duplicate": true }));
        }
        let latest = self.of_subject(subject).pop().unwrap_or(0);
        let holds = |field: &str, last: u64| request[field].as_u64().is_none_or(|it| it == last);
        if !(holds("after", self.last) && holds("subject_after", latest)
            || bug == "ignored-condition")
        {
            return None;
        }
        if request["rollup"] == true {
            self.trim(subject, Some(0), u64::MAX);
        }
        for _ in 0..=u8::from(bug == "duplicate") {
            self.last += u64::from(bug != "inconsistent-sequence" || self.last == 0);
            let value = if bug == "garbage-read" { 0 } else { value };
            let message = json!({ "sequence": self.last, "subject": subject, "value": value });
            if !bug.starts_with("lost-") {
                self.messages.insert(self.last, message);
            }
        }
        self.ids.insert(value, self.last);
        if bug != "exceeded-limit" {
            self.trim(subject, self.config["max_per_subject"].as_u64(), u64::MAX);
            self.trim(&Json::Null, self.config["max_messages"].as_u64(), u64::MAX);
        }
        (bug != "aborted-read").then(|| json!({ "sequence": self.last }))
    }

    fn read(&self, request: &Json) -> Json {
        let mut found = self.of_subject(&request["subject"]);
        let from = request["from"].as_u64().or(found.last().copied());
        found.retain(|it| Some(*it) >= from);
        found.truncate(number(&request["limit"]).max(1) as usize);
        json!({ "messages": Vec::from_iter(found.iter().map(|it| &self.messages[it])) })
    }

    fn fetch(&mut self, name: &str, request: &Json, bug: &str) -> Option<Json> {
        let it = self.consumers.get_mut(name)?;
        it.pending.retain(|sequence| self.messages.contains_key(sequence));
        let limit = number(&request["limit"]) as usize;
        for (sequence, message) in self.messages.range(it.cursor + 1..) {
            if it.pending.len() < limit {
                it.cursor = *sequence;
                let selects = it.selects(message) && bug != "skipped-message";
                it.pending.extend((selects || bug == "wrong-selection").then_some(sequence));
            }
        }
        let limit = if bug == "stuck-consumer" { 0 } else { limit };
        let messages = Vec::from_iter(it.pending.iter().take(limit).map(|it| &self.messages[it]));
        let pending = (request["drain"] == true).then_some(it.pending.len());
        Some(json!({ "messages": messages, "pending": pending }))
    }

    /// The reply; `None` is a definite failure.
    fn apply(
        &mut self,
        Operation { f, value: request, .. }: &Operation,
        bug: &str,
    ) -> Option<Json> {
        let name = request["consumer"].as_str().unwrap_or_default();
        let mut reply = json!({});
        match (*f, bug) {
            ("delete" | "purge", "resurrected-message") | ("ack", "redelivery-after-ack") => {}
            ("fence", "unavailable-stream") | ("fetch", "unavailable-consumer") => return None,
            ("scan", "lagging-replica") => reply = json!({ "behind": 0 }),
            ("create", _) => self.config = request.clone(),
            ("drop", _) => *self = Topic::default(),
            ("publish" | "fence", _) => reply = self.publish(request, bug)?,
            ("delete", _) => drop(self.messages.remove(&number(&request["sequence"]))?),
            ("purge", _) => {
                let before = request["before"].as_u64().unwrap_or(u64::MAX);
                self.trim(&request["subject"], Some(number(&request["keep"])), before);
            }
            ("read", _) => reply = self.read(request),
            ("scan", _) => {
                reply = json!({ "messages": Vec::from_iter(self.messages.values()), "last": self.last });
            }
            ("subscribe", _) => {
                let it = self.consumers.entry(name.to_owned()).or_default();
                it.subjects.clone_from(request["subjects"].as_array().unwrap());
            }
            ("unsubscribe", _) => drop(self.consumers.remove(name)),
            ("fetch", _) => reply = self.fetch(name, request, bug)?,
            ("ack", _) => {
                for sequence in request["sequences"].as_array().unwrap().iter().map(number) {
                    self.consumers.get_mut(name)?.pending.remove(&sequence);
                    if self.config["retention"] == "work-queue" {
                        self.messages.remove(&sequence);
                    }
                }
            }
            _ => assert_eq!(*f, "nak"),
        }
        let Topic { config, messages, consumers, last, .. } = self;
        messages.retain(|at, message| {
            let needs =
                |it: &Consumer| it.selects(message) && (*at > it.cursor || it.pending.contains(at));
            (config["retention"] != "interest" || consumers.values().any(needs))
                && (config["ttl"].is_null() || at + 4 > *last)
        });
        Some(reply)
    }
}

#[derive(Default)]
struct Recorder(Vec<Event>);

fn judged(events: &[Event], has_settled: bool) -> Judgement {
    let mut builder = HistoryBuilder::new();
    for (line, event) in (1..).zip(events) {
        builder.push(Event { line, ..event.clone() }).unwrap();
    }
    judge(&builder.finish(), &|_| has_settled)
}

/// Records sequential operations of one stream. The reply `null` is a definite failure.
fn recorded(stream: &str, steps: &[(&'static str, Json, Json)]) -> Vec<Event> {
    let mut history = Recorder::default();
    for (f, value, reply) in steps {
        let operation = Operation { f, key: Some(stream.into()), value: value.clone() };
        let kind = if reply.is_null() { EventKind::Fail } else { EventKind::Ok };
        history.push(0, &operation, EventKind::Invoke, value);
        history.push(0, &operation, kind, reply);
    }
    history.0
}

impl Recorder {
    fn push(&mut self, client: usize, operation: &Operation, kind: EventKind, value: &Json) {
        let key = operation.key.as_ref().and_then(Json::as_str).map(Value::text);
        let (f, value) = (operation.f.into(), Value::Other(value.to_string().into()));
        let event = Event { line: 0, process: client as i64, kind, f, key, value, failure: None };
        self.0.push(event);
    }

    fn complete(&mut self, client: usize, operation: &Operation, outcome: &Outcome) {
        match outcome {
            Outcome::Ok(reply) => self.push(client, operation, EventKind::Ok, reply),
            Outcome::Fail(_) => self.push(client, operation, EventKind::Fail, &operation.value),
            Outcome::Info(_) => self.push(client, operation, EventKind::Info, &operation.value),
        }
    }
}

fn apply(broker: &mut BTreeMap<String, Topic>, operation: &Operation, bug: &str) -> Outcome {
    let topic = broker.entry(operation.key.as_ref().unwrap().to_string()).or_default();
    topic.apply(operation, bug).map_or(Outcome::Fail(String::new()), Outcome::Ok)
}

/// A run with concurrent clients, stale reads, and requests that time out and take effect later or
/// never. The bug hits one request in ten, and all final ones.
fn events(seed: u64, bug: &str) -> Vec<Event> {
    let settings = &Settings { seed, clients: 3, keys: 3, ops_per_key: 80, unknowns_per_key: 9 };
    let nodes = &["n1", "n2"].map(NodeId::new);
    let common = Common { settings, keys: Keys::Text, nodes, has_stale_reads: true };
    let mut workload = catalogue::begin(&[catalogue::named(NAME).unwrap()], &common);
    let draw: &mut Draw = &mut Stream::new(seed, "broker").at(0);
    let (mut broker, mut stale, mut history) =
        (BTreeMap::new(), BTreeMap::new(), Recorder::default());
    let mut open: [Option<(Operation, Option<Outcome>)>; 3] = Default::default();
    let mut delayed = Vec::new();
    for step in 0.. {
        let client = draw.below(3) as usize;
        match open[client].take() {
            None if step < 750 => {
                // Some runs mix in the operations of episodes.
                let kind =
                    draw.pick(workload.kinds(client)).filter(|_| seed % 4 == 3 && step % 2 == 0);
                let near = open.iter().flatten().next().map(|it| &it.0);
                let drawn = kind.and_then(|kind| workload.draw(client, kind, near));
                let operation = drawn.map_or_else(|| workload.next(client), |it| it.operation);
                history.push(client, &operation, EventKind::Invoke, &operation.value);
                open[client] = Some((operation, None));
            }
            None if open.iter().all(Option::is_none) => break,
            None => {}
            Some((operation, None)) => {
                let outcome = if draw.chance(0.08) {
                    delayed.push(operation.clone());
                    Outcome::Info(String::new())
                } else if matches!(operation.f, "read" | "scan") && draw.chance(0.3) {
                    apply(&mut stale, &operation, "")
                } else {
                    apply(&mut broker, &operation, if draw.chance(0.1) { bug } else { "" })
                };
                open[client] = Some((operation, Some(outcome)));
            }
            Some((operation, Some(outcome))) => {
                history.complete(client, &operation, &outcome);
                workload.completed(client, &operation, &outcome);
            }
        }
        if draw.chance(0.02) {
            stale = broker.clone();
            draw.shuffle(&mut delayed);
            if let Some(late) = delayed.pop() {
                apply(&mut broker, &late, "");
            }
        }
    }
    for client in 0..3 {
        for count in 0..60 {
            let Some(operation) = workload.last(client) else { break };
            assert!(count < 59 || !bug.is_empty(), "seed {seed} does not end: {operation:?}");
            history.push(client, &operation, EventKind::Invoke, &operation.value);
            let outcome = apply(&mut broker, &operation, bug);
            history.complete(client, &operation, &outcome);
            workload.completed(client, &operation, &outcome);
        }
    }
    history.0
}

fn simulate(seed: u64, bug: &str, has_settled: bool) -> Judgement {
    judged(&events(seed, bug), has_settled)
}

#[test]
#[ignore = "second tier"]
fn a_correct_broker_is_never_accused() {
    let count = std::env::var("HISTORIES").map_or(100, |it| it.parse().unwrap());
    for seed in 0..count {
        let Judgement { violations, doubt, messages, unscanned, .. } = simulate(seed, "", true);
        assert_eq!((violations, doubt, unscanned), (vec![], None, 0), "seed {seed}");
        assert!(messages > 10, "seed {seed}");
    }
}

#[test]
fn each_mistake_of_a_broker_is_found_and_named() {
    for bug in BUGS.split(' ') {
        let finds = |seed| simulate(seed, bug, true).violations.iter().any(|it| it.anomaly == bug);
        assert!((0..30).any(finds), "{bug}");
    }
}

#[test]
fn an_anomaly_of_a_stream_hides_no_other_kind() {
    let anomalies = |bugs: &[(&'static str, Json, &str)]| {
        let (mut broker, mut history) = (BTreeMap::new(), Recorder::default());
        for (f, value, bug) in bugs {
            let operation = Operation { f, key: Some("s".into()), value: value.clone() };
            let outcome = apply(&mut broker, &operation, bug);
            history.push(0, &operation, EventKind::Invoke, &operation.value);
            history.complete(0, &operation, &outcome);
        }
        let found = judged(&history.0, true).violations;
        Vec::from_iter(found.iter().map(|it| it.anomaly))
    };
    let fetch = || ("fetch", json!({ "consumer": "c", "limit": 9, "drain": true }), "");
    let ack = |bug| ("ack", json!({ "consumer": "c", "sequences": [1] }), bug);
    let found = anomalies(&[
        ("subscribe", json!({ "consumer": "c", "subjects": [] }), ""),
        ("publish", json!({ "subject": "a", "value": 1, "after": 7 }), "ignored-condition"),
        ("publish", json!({ "subject": "a", "value": 2 }), "lost-message"),
        fetch(),
        ack("redelivery-after-ack"),
        fetch(),
        ack(""),
        fetch(),
        ("scan", json!({ "node": "n1" }), ""),
        ("scan", json!({ "node": "n2" }), ""),
    ]);
    // The consumer skips the lost message, which is not a separate anomaly.
    assert_eq!(found, ["ignored-condition", "redelivery-after-ack", "lost-message"]);
}

#[test]
fn the_circumstance_of_a_loss_tells_defects_apart() {
    let circumstances = |steps: &[(&'static str, Json, Json)]| {
        let found = judged(&recorded("s", steps), false).violations;
        Vec::from_iter(found.iter().map(|it| it.circumstance.unwrap_or(it.anomaly)))
    };
    let create = || ("create", json!({ "retention": "interest" }), json!({}));
    let subscribe = |name: &str, subjects: &[&str]| {
        ("subscribe", json!({ "consumer": name, "subjects": subjects }), json!({}))
    };
    let message = |it: u64| json!({ "sequence": it, "subject": "a", "value": it });
    let publish =
        |it: u64| ("publish", json!({ "subject": "a", "value": it }), json!({ "sequence": it }));
    let scan = |node: &str, messages: &[Json]| {
        ("scan", json!({ "node": node }), json!({ "last": 2, "messages": messages }))
    };
    let [filtered, open] = [subscribe("c", &["a"]), subscribe("c", &[])];
    let with = |first: &[_], last: &[_]| {
        circumstances(
            &[&[create()], first, &[publish(1), publish(2)], last, &[scan("n1", &[])]].concat(),
        )
    };
    assert_eq!(with(&[filtered.clone(), open.clone()], &[]), ["filter removed"]);
    assert_eq!(with(&[open.clone(), filtered.clone()], &[]), ["no copy"]);
    // Another consumer still has interest, so the removal explains nothing.
    assert_eq!(with(&[filtered.clone(), open.clone(), subscribe("d", &[])], &[]), ["no copy"]);
    let open = [open];
    assert_eq!(with(&open, &[scan("n2", &[message(1), message(2)])]), ["replicas differ"]);
    let fetch =
        ("fetch", json!({ "consumer": "c" }), json!({ "messages": [message(1), message(2)] }));
    let purge = ("purge", json!({ "subject": "b" }), json!({}));
    let ack = ("ack", json!({ "consumer": "c", "sequences": [2] }), json!({}));
    assert_eq!(with(&open, &[fetch.clone(), purge.clone(), ack.clone()]), ["subject purged"]);
    // The purge does not explain the loss for a consumer that never had the message.
    let two = [open[0].clone(), subscribe("d", &[])];
    assert_eq!(with(&two, &[fetch.clone(), purge.clone(), ack.clone()]), ["no copy"]);
    assert_eq!(with(&open, &[purge, fetch, ack]), ["no copy"]);
    // Nor does a removed filter explain why only some replicas lack it.
    let copy = [scan("n2", &[message(1), message(2)])];
    assert_eq!(with(&[filtered.clone(), open[0].clone()], &copy), ["replicas differ"]);
    // A loss that the removal explains hides no other.
    let both = [create(), filtered, publish(1), open[0].clone(), publish(2), scan("n1", &[])];
    assert_eq!(circumstances(&both), ["no copy", "filter removed"]);
}

#[test]
fn the_drain_does_not_repair_a_consumer_that_stopped_redelivering() {
    for forgets in [false, true] {
        let settings =
            &Settings { seed: 1, clients: 1, keys: 1, ops_per_key: 9, unknowns_per_key: 9 };
        let nodes = &[NodeId::new("n1")];
        let common = Common { settings, keys: Keys::Text, nodes, has_stale_reads: true };
        let mut workload = catalogue::begin(&[catalogue::named(NAME).unwrap()], &common);
        let (mut broker, mut history) = (BTreeMap::new(), Recorder::default());
        let script = [
            ("create", json!({})),
            ("subscribe", json!({ "consumer": "c", "subjects": [] })),
            ("publish", json!({ "subject": "a", "value": 1 })),
            ("fetch", json!({ "consumer": "c", "limit": 1 })),
        ];
        let mut script = script.into_iter().map(|it| operation("s", it));
        while let Some(operation) = script.next().or_else(|| workload.last(0)) {
            if forgets && operation.f == "fence" {
                let consumers = broker.values_mut().flat_map(|it: &mut Topic| &mut it.consumers);
                consumers.for_each(|(_, it)| it.pending.clear());
            }
            history.push(0, &operation, EventKind::Invoke, &operation.value);
            let outcome = apply(&mut broker, &operation, "");
            history.complete(0, &operation, &outcome);
            workload.completed(0, &operation, &outcome);
        }
        let found = judged(&history.0, true).violations;
        assert_eq!(found.first().map(|it| it.anomaly), forgets.then_some("skipped-message"));
    }
}

#[test]
fn no_progress_is_undecided_until_the_system_has_settled() {
    let Judgement { violations, doubt, .. } = simulate(1, "lagging-replica", false);
    assert!(violations.is_empty() && doubt.unwrap().contains("time to recover"));
}

/// Without concurrency, the checker must require exactly the messages that the broker retains.
#[test]
fn a_sequential_history_tolerates_no_missing_message() {
    for seed in 0..100 {
        let draw = &mut Stream::new(seed, "sequential").at(0);
        let limits =
            json!({ "max_messages": draw.range(3..20), "max_per_subject": draw.range(1..9) });
        let mut requests = vec![("create", limits)];
        for value in 1..25 {
            requests
                .push(("publish", json!({ "subject": draw.pick(&["a", "b"]), "value": value })));
            if draw.chance(0.1) {
                requests.push(("purge", json!({ "before": draw.range(1..value + 2) })));
            }
        }
        requests.push(("scan", json!({})));
        let (mut broker, mut history, mut is_lossy) = (BTreeMap::new(), Recorder::default(), false);
        for operation in requests.into_iter().map(|it| operation("s", it)) {
            let mut outcome = apply(&mut broker, &operation, "");
            if let ("scan", Outcome::Ok(reply)) = (operation.f, &mut outcome) {
                let messages = reply["messages"].as_array_mut().unwrap();
                // Evictions by subject make room, so older messages may outlive the overall limit.
                let limit = number(&broker["\"s\""].config["max_messages"]);
                let victim = 24 - draw.below(limit);
                is_lossy = messages.extract_if(.., |it| it["sequence"] == victim).count() > 0;
            }
            history.push(0, &operation, EventKind::Invoke, &operation.value);
            history.complete(0, &operation, &outcome);
        }
        let found = judged(&history.0, true).violations;
        assert_eq!(
            found.first().map(|it| it.anomaly),
            is_lossy.then_some("lost-message"),
            "{seed}"
        );
    }
}

fn kinds(events: &[Event]) -> BTreeSet<(Option<Value>, &'static str)> {
    let found = judged(events, true).violations;
    assert!(found.is_sorted_by_key(|it| it.line));
    found.into_iter().map(|it| (it.stream, it.anomaly)).collect()
}

#[test]
fn faulty_histories_of_different_streams_keep_their_findings_in_a_union() {
    let bugs = Vec::from_iter(BUGS.split(' '));
    let mut both = 0;
    for (seed, pair) in (0..).zip(bugs.chunks(2)) {
        let (one, mut other) = (events(seed, pair[0]), events(seed + 100, pair[1]));
        for event in &mut other {
            event.key = event.key.as_ref().map(|key| Value::text(&format!("other {key}")));
            event.process += 10;
        }

        let (own, others) = (kinds(&one), kinds(&other));
        assert_eq!(kinds(&[one, other].concat()), &own | &others, "seed {seed}");
        both += usize::from(!own.is_empty() && !others.is_empty());
    }
    assert!(both >= 3, "{both}");
}

#[test]
fn a_later_anomaly_of_the_log_removes_no_finding() {
    let mut faulty = 0;
    for (seed, bug) in (0..).zip(BUGS.split(' ')) {
        let mut events = events(seed, bug);
        let before = kinds(&events);
        for (stream, _) in &before {
            let garbage =
                json!({ "messages": [{ "sequence": 9_999, "subject": "a", "value": -1 }] });
            let read = recorded("", &[("read", json!({}), garbage)]);
            events.extend(read.into_iter().map(|it| Event {
                key: stream.clone(),
                process: 9,
                ..it
            }));
        }

        let after = kinds(&events);
        assert!(after.is_superset(&before), "{bug}: {before:?} became {after:?}");
        faulty += usize::from(after != before);
    }
    assert!(faulty >= 6, "{faulty}");
}

#[test]
fn an_eviction_by_a_rejected_publish_is_no_loss() {
    let message = |it: u64| json!({ "sequence": it, "subject": "a", "value": it });
    let publish = |it: u64, reply| ("publish", json!({ "subject": "a", "value": it }), reply);
    let steps = [
        ("create", json!({ "max_messages": 2 }), json!({})),
        publish(1, json!({ "sequence": 1 })),
        publish(2, json!({ "sequence": 2 })),
        publish(3, Json::Null),
        ("read", json!({ "from": 1, "limit": 1 }), json!({ "messages": [message(2)] })),
        ("read", json!({}), json!({ "messages": [message(3)] })),
        publish(4, json!({ "sequence": 4 })),
    ];
    let Judgement { violations, unexamined, .. } = judged(&recorded("s", &steps), true);
    assert_eq!(
        (Vec::from_iter(violations.iter().map(|it| it.anomaly)), unexamined),
        (vec!["aborted-read"], 1)
    );
}

#[test]
fn a_doubt_beside_a_violation_is_kept_unless_it_may_be_a_consequence() {
    let faulty =
        recorded("s", &[("publish", json!({ "value": 1, "after": 7 }), json!({ "sequence": 1 }))]);
    let unfinished = [("fence", json!({ "value": 2 }), Json::Null)];
    let undecodable = [("publish", json!({ "value": 2, "novel": true }), json!({ "sequence": 1 }))];
    for (stream, steps, is_kept) in
        [("t", &undecodable, true), ("t", &unfinished, true), ("s", &unfinished, false)]
    {
        let judgement = judged(&[faulty.clone(), recorded(stream, steps)].concat(), true);
        assert_eq!((judgement.violations.len(), judgement.unrelated_doubt.is_some()), (1, is_kept));
    }
}

#[test]
fn a_lagging_mirror_hides_no_lagging_replica() {
    let lags = |request, count| vec![("scan", request, json!({ "behind": 0 })); count];
    let fence = vec![("fence", json!({ "value": 1 }), json!({ "sequence": 1 }))];
    let steps = [fence, lags(json!({ "node": "n1" }), 10), lags(json!({ "via": "mirror" }), 11)];
    let found = judged(&recorded("s", &steps.concat()), true).violations;
    assert_eq!(
        Vec::from_iter(found.iter().map(|it| it.anomaly)),
        ["lagging-replica", "lagging-mirror"]
    );
}
