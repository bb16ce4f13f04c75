//! A short notation for traces: `n1,n2: t1 hard n1; store 1.1 2.1; commit 2 n1`.
//!
//! A line names its nodes, and lists their events. `t1` sets a node's term from there on. `2.1` is
//! the entry of index 2 and term 1. A suffix changes its hash: `c` also makes it a configuration
//! change, `n` a no-op, `?` omits the hash, and `#1.1` takes that of another entry. `FIELD=VALUE`
//! sets any field of an event. A complete trace begins with an empty `start` by default.
//!
//! | event | arguments |
//! |---|---|
//! | `start` | the tail, the vote, `snap=ENTRY`; it begins an incarnation |
//! | `hard`, `vote` | the candidate, and the end of its log |
//! | `leader` | the end of the log, `granted_by` |
//! | `append`, `store` | the entries, their source (`n1`); `store` adds `synced` |
//! | `commit` | an index or entry, its source (the node), `match=2,-,0` in node order |
//! | `apply`, `take`, `install` | an entry, `req=ID`, a snapshot's voters |
//! | `cfg`, `read`, `trunc`, `synced`, `ack` | an index, and the voters or `acks` |
//! | `crash`, `silent`, `gap`, `end` | none; `crash` begins an incarnation without `start` |
//! | `state` | a state line: the role, the vote, the log, `snap=ENTRY`; `crash` restarts its node |
//! | `sample` | a reply to `status`: the role, the end of the log, `commit=`, `applied=`, `synced=true` |
//! | `garbled KIND`, `assert` | an unreadable event; an assertion that holds |
//!
//! The line `evict INDEX` evicts the lower entries, and `with OPTION…` configures the checker. With
//! the option `lines`, the events are derived from `state`. With `states`, each line of the script
//! has such events itself, which need not be possible. With `samples`, only `sample` is judged.

use std::collections::BTreeMap;

use protocol::NodeId;
use protocol::message::RaftStatus;
use protocol::state::{Deriver, Fields, MARKER, StateLine};
use protocol::trace::{Fact, Head, TRACE_FORMAT, TraceEvent};
use serde_json::{Value, json};

use super::testing::name;
use super::{
    Coverage, ENTRIES_MAX, Input, Invariant, Invariants, Judgement, LogSamples, Sample, Samples,
    Supply, TraceItem,
};

const EVENTS: &str =
    "start hard vote leader step append trunc synced commit apply snap cfg read ack";

#[derive(Default)]
pub(super) struct Script {
    nodes: Vec<NodeId>,
    supply: Supply,
    has_several_leaders: bool,
    entries_max: Option<u64>,
    replaced_data: Vec<(NodeId, u32)>,
    cursors: BTreeMap<NodeId, Cursor>,
    steps: Vec<Step>,
    /// With the option `lines`.
    fields: Option<Fields>,
    /// With the option `samples`.
    samples: Option<Vec<(Sample, RaftStatus)>>,
}

/// The head of a node's next event.
#[derive(Default)]
struct Cursor {
    incarnation: u32,
    seq: u64,
    term: u64,
    begins_line: bool,
    /// The incarnation's deriver, and the number of its next state line.
    lines: Option<(Deriver, u64)>,
}

enum Step {
    Push(NodeId, Box<(TraceItem, Option<Fact>)>),
    Evict(u64),
}

impl Script {
    pub fn parse(text: &str) -> Script {
        let mut script = Script { nodes: (1..=3).map(name).collect(), ..Script::default() };
        let options = text.lines().filter_map(|line| line.strip_prefix("with "));
        options.flat_map(str::split_whitespace).for_each(|option| script.configure(option));

        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with("with ")) {
            if let Some(floor) = line.strip_prefix("evict ") {
                script.steps.push(Step::Evict(floor.parse().unwrap()));
                continue;
            }
            let (nodes, events) = line.split_once(':').expect(line);
            for node in nodes.split(',').map(NodeId::from) {
                let first = events.split(';').next().unwrap();
                if !first.split(' ').any(|word| matches!(word, "start" | "silent" | "end")) {
                    script.start_empty(&node);
                }
                script.cursors.entry(node.clone()).or_default().begins_line = true;
                events.split(';').for_each(|event| script.push(&node, event.trim()));
            }
        }

        for node in script.nodes.clone() {
            script.start_empty(&node);
            script.push(&node, "end");
        }
        if let Some(fields) = &script.fields {
            script.supply.events = Some(fields.events().into_iter().map(str::to_owned).collect());
        }
        script
    }

    /// Its kind of input, unless it has events that no real one may give.
    pub fn input(&self) -> Option<Input> {
        match self.samples {
            Some(_) => Some(Input::Samples),
            None => (self.supply.from_states == self.fields.is_some()).then(|| self.supply.input()),
        }
    }

    /// Sorts the events by node, the last node first, without moving any across an eviction.
    pub fn reorder(&mut self) {
        for steps in self.steps.split_mut(|step| matches!(step, Step::Evict(_))) {
            steps.sort_by_key(|step| match step {
                Step::Push(node, _) => std::cmp::Reverse(node.clone()),
                Step::Evict(_) => unreachable!(),
            });
        }
    }

    pub fn judge(&self) -> (Vec<Judgement>, Coverage) {
        if let Some(samples) = &self.samples {
            return (judge_samples(samples), Coverage::default());
        }

        let mut invariants = Invariants::expecting(self.nodes.clone())
            .supplied(self.supply.clone())
            .remembering(self.entries_max.unwrap_or(ENTRIES_MAX))
            .promising_exactly_once(true)
            .with_several_leaders_a_term(self.has_several_leaders)
            .with_replaced_data(self.replaced_data.clone());
        for step in &self.steps {
            match step {
                Step::Push(_, pushed) => {
                    let (item, fact) = &**pushed;
                    invariants.push_with(item.clone(), fact.as_ref());
                }
                Step::Evict(floor) => invariants.forget_below(*floor),
            }
        }
        invariants.judge()
    }

    fn configure(&mut self, option: &str) {
        let (option, value) = option.split_once('=').unwrap_or((option, ""));
        let values = value.split(',').map(str::to_owned);
        match option {
            "nodes" => self.nodes = (1..=value.parse().unwrap()).map(name).collect(),
            "memory" => self.entries_max = Some(value.parse().unwrap()),
            "several-leaders" => self.has_several_leaders = true,
            "replaced" => self.replaced_data.push((value.into(), 1)),
            "early" => self.supply.early.extend(values),
            "unordered" => self.supply.unordered.extend(values),
            "truncated" => self.supply.gap = Some("truncated".to_owned()),
            "excerpt" => self.supply.is_excerpt = true,
            "groups" => self.supply.may_be_idle = true,
            "lines" => (self.supply.from_states, self.fields) = (true, Some(Fields::default())),
            "samples" => self.samples = Some(Vec::new()),
            "facts" => self.configure("no=start"),
            "observed" | "states" | "no" => {
                self.supply.from_states |= option == "states";
                let all = EVENTS.split(' ').map(str::to_owned).collect();
                let events = self.supply.events.get_or_insert(all);
                events.retain(|event| value.split(',').all(|absent| absent != event));
            }
            _ => panic!("unknown option {option}"),
        }
    }

    fn start_empty(&mut self, node: &NodeId) {
        if !self.cursors.contains_key(node) && !self.supply.is_partial() {
            self.push(node, if self.fields.is_some() { "state follower" } else { "start" });
        }
    }

    fn push(&mut self, node: &NodeId, text: &str) {
        let cursor = self.cursors.entry(node.clone()).or_default();
        let (kind, rest) = text.split_once(' ').unwrap_or((text, ""));
        if let Some(Ok(term)) = kind.strip_prefix('t').map(str::parse) {
            cursor.term = term;
            return self.push(node, rest.trim());
        }
        if kind == "crash" || kind == "start" && cursor.seq > 0 {
            (cursor.incarnation, cursor.seq, cursor.lines) = (cursor.incarnation + 1, 0, None);
        }

        let (incarnation, arguments) = (cursor.incarnation, Arguments::parse(rest));
        let pushed = match kind {
            "" | "crash" => return,
            "state" => return self.push_line(node, arguments),
            "sample" => {
                let sample = arguments.sample(node, incarnation, cursor.term);
                return self.samples.as_mut().unwrap().push(sample);
            }
            "store" => {
                self.push(node, &format!("append {rest}"));
                return self.push(node, &format!("synced {}", arguments.idx.unwrap()));
            }
            "gap" => {
                (TraceItem::Gap { node: node.clone(), incarnation, what: "lost".into() }, None)
            }
            "silent" => (TraceItem::Silent { node: node.clone(), incarnation }, None),
            "end" => (TraceItem::End { node: node.clone() }, None),
            _ => {
                let head = json!({
                    "v": TRACE_FORMAT, "node": node, "inc": incarnation, "seq": cursor.seq,
                    "t_ns": 0, "term": cursor.term, "ev": kind,
                });
                let mut line = head.as_object().unwrap().clone();
                line.append(arguments.event(kind, node, &self.nodes).as_object_mut().unwrap());
                line.extend(arguments.fields);

                let line = serde_json::to_vec(&line).unwrap();
                let (mut event, mut fact) = Fact::parse(&line).expect(text);
                if kind == "garbled" {
                    event = TraceEvent::parse_head(&line, kind).unwrap();
                } else if !self.supply.is_partial() {
                    event = TraceEvent::parse(&line).expect(text);
                }

                cursor.seq = event.head.seq + 1;
                fact.begins_line = std::mem::take(&mut cursor.begins_line);
                (TraceItem::Event(event), (kind != "garbled").then_some(fact))
            }
        };
        self.steps.push(Step::Push(node.clone(), Box::new(pushed)));
    }

    fn push_line(&mut self, node: &NodeId, arguments: Arguments<'_>) {
        let Cursor { incarnation, seq, term, lines, .. } = self.cursors.get_mut(node).unwrap();
        let (deriver, number) =
            lines.get_or_insert_with(|| (Deriver::new(node.clone(), *incarnation), 0));

        let Arguments { idx, entries, names, mut fields } = arguments;
        let entries = Vec::from_iter(entries.iter().map(|it| json!([it[0], it[1], it[3], it[2]])));
        let snap = fields.remove("snap").unwrap_or_else(|| json!([0, 0]));
        let mut line = json!({
            "seq": number, "term": term, "role": names[0], "vote": names.get(1), "commit": snap[0],
            "last": idx.or(snap[0].as_u64()), "entries": entries, "voters": self.nodes,
            "snapshot_index": snap[0], "snapshot_term": snap[1],
        });
        line.as_object_mut().unwrap().extend(fields);
        *number += 1;

        let line = StateLine::find(&format!("{MARKER} {line}")).unwrap().unwrap();
        let (kinds, defect) = deriver.push(line, self.fields.as_mut().unwrap());
        assert_eq!(defect, None);
        for (nth, kind) in kinds.into_iter().enumerate() {
            let head = Head {
                v: TRACE_FORMAT,
                node: node.clone(),
                inc: *incarnation,
                seq: *seq,
                t_ns: self.steps.len() as i64,
                term: *term,
            };
            let fact = Fact { begins_line: nth == 0, ..Fact::default() };
            let pushed = (TraceItem::Event(TraceEvent { head, kind }), Some(fact));
            self.steps.push(Step::Push(node.clone(), Box::new(pushed)));
            *seq += 1;
        }
    }
}

/// Samples never prove an invariant, so it is skipped unless they violate it.
fn judge_samples(all: &[(Sample, RaftStatus)]) -> Vec<Judgement> {
    let (mut roles, mut logs) = (Samples::default(), LogSamples::default());
    for (seq, (sample, status)) in (0..).zip(all) {
        roles.push(sample);
        logs.push(sample.node.clone(), sample.incarnation, seq, *status);
    }

    let of_logs = Vec::from_iter(logs.finish().into_iter().filter_map(|it| it.first));
    let judge = |invariant| {
        let mut found = roles.violations(invariant);
        found.extend(
            of_logs.iter().filter(|it| it.anomaly.rule.unwrap().invariant() == invariant).cloned(),
        );
        if found.is_empty() {
            Judgement::skipped("")
        } else {
            Judgement::new(found, Default::default())
        }
    };
    Invariant::ALL.map(judge).into()
}

/// An event's arguments, told apart by their form.
#[derive(Default)]
struct Arguments<'a> {
    /// The last index, alone or of an entry.
    idx: Option<u64>,
    entries: Vec<Value>,
    names: Vec<&'a str>,
    fields: serde_json::Map<String, Value>,
}

impl Arguments<'_> {
    fn parse(text: &str) -> Arguments<'_> {
        let mut arguments = Arguments::default();
        for word in text.split_whitespace() {
            if let Some((key, value)) = word.split_once('=') {
                arguments.fields.insert(key.to_owned(), field(key, value));
            } else if let Some((idx, _)) = word.split_once('.') {
                arguments.idx = idx.parse().ok();
                arguments.entries.push(entry(word));
            } else if let Ok(idx) = word.parse() {
                arguments.idx = Some(idx);
            } else {
                arguments.names.push(word);
            }
        }
        arguments
    }

    fn sample(&self, node: &NodeId, incarnation: u32, term: u64) -> (Sample, RaftStatus) {
        let number = |field| self.fields.get(field).and_then(Value::as_u64).unwrap_or(0);
        let (commit, applied, leads) =
            (number("commit"), number("applied"), self.names == ["leader"]);

        let mut status = RaftStatus::default();
        (status.term, status.commit, status.last) = (term, Some(commit), self.idx);
        status.last_term = self.entries.last().and_then(|it| it[1].as_u64());
        status.synced = self.fields.contains_key("synced");
        (Sample { node: node.clone(), incarnation, leads, term, commit, applied }, status)
    }

    /// The fields that the positional arguments and the defaults give.
    fn event(&self, kind: &str, node: &NodeId, voters: &[NodeId]) -> Value {
        let Arguments { idx, entries, names, fields } = self;
        let number = |value: &Value| value.as_u64().unwrap_or(0);
        let end = entries.last().unwrap_or(&Value::Null);
        let (term, ch, name) = (&end[1], &end[3], names.first().copied());
        let (last, last_term) = (idx.unwrap_or(0), number(term));

        match kind {
            "start" => {
                let snap = fields.get("snap").unwrap_or(&Value::Null);
                let (snap_idx, snap_term) = (number(&snap[0]), number(&snap[1]));
                let first = entries.first().map_or(snap_idx + 1, |entry| number(&entry[0]));
                json!({
                    "vote": name, "first": first, "last": last, "last_term": last_term,
                    "tail": entries, "snap_idx": snap_idx, "snap_term": snap_term, "cfg": voters,
                })
            }
            "hard" => json!({"vote": name}),
            "vote" => json!({
                "cand": name, "granted": true, "cand_last_idx": last, "cand_last_term": last_term,
            }),
            "leader" => json!({"last": last, "last_term": last_term, "granted_by": names}),
            "step" => json!({"role": name}),
            "append" => json!({"ents": entries, "src": name.unwrap_or("n1")}),
            "trunc" => json!({"from_idx": idx}),
            "synced" | "fresh" => json!({"idx": idx}),
            "ack" => json!({"idx": idx, "to": "n1"}),
            "commit" | "apply" => json!({
                "idx": idx, "entry_term": term, "ch": ch, "src": name.unwrap_or(node.as_str()),
            }),
            "take" | "install" => json!({
                "ev": "snap", "op": kind, "idx": idx, "snap_term": term, "ch": ch, "cfg": names,
            }),
            "cfg" => json!({"idx": idx, "voters": names}),
            "read" => json!({"idx": idx, "mode": "index", "acks": names}),
            "assert" => json!({"kind": "always", "name": "a", "holds": true}),
            "garbled" => json!({"ev": name}),
            _ => panic!("unknown event {kind}"),
        }
    }
}

fn entry(word: &str) -> Value {
    let (word, hash) = word.split_once('#').unwrap_or((word, word));
    let position = word.trim_end_matches(|it: char| !it.is_ascii_digit());
    let (idx, term) = position.split_once('.').unwrap();
    let [idx, term] = [idx, term].map(|it| it.parse::<u64>().unwrap());
    match &word[position.len()..] {
        "c" => json!([idx, term, "cfg", hash]),
        "n" => json!([idx, term, "noop", hash]),
        "?" => json!([idx, term, "cmd", ""]),
        _ => json!([idx, term, "cmd", hash]),
    }
}

fn field(key: &str, value: &str) -> Value {
    let items = value.split_terminator(',');
    match key {
        "snap" => entry(value),
        "req" => json!({"client": "c1", "msg_id": field("msg_id", value)}),
        "cfg" | "voters" | "voters_old" | "prev_voters" => items.collect(),
        "match" => {
            let listed = (1..).zip(items).filter(|(_, idx)| *idx != "-");
            listed.map(|(node, idx)| (name(node).to_string(), field("idx", idx))).collect()
        }
        _ => serde_json::from_str(value).unwrap_or_else(|_| value.into()),
    }
}
