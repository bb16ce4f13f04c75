//! Translates nemesis events into faults, and guesses faults from timeouts and gaps.
//!
//! Jepsen records each nemesis operation twice, both times as `:info`: the request, then the result.
//! The shapes are those of `jepsen.nemesis`, `jepsen.nemesis.combined` and `jepsen.nemesis.time`.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::EventKind;
use protocol::NodeId;
use results::history::edn_to_json;
use results::script::Trigger;
use serde_json::{Map, Value as Json, json};

use super::recording::{NemesisEvent, Operation, Seconds};

/// A pause in successful operations is an outage if it is this many times the mean.
const GAP_FACTOR: f64 = 8.0;
/// Shorter gaps are no outages, and closer outages are merged.
const GAP_MIN: Seconds = 0.2;

/// A fault with the history's node names and times.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Fault {
    pub kind: String,
    pub start: Seconds,
    pub end: Option<Seconds>,
    /// Empty if the history does not name them.
    pub targets: Vec<String>,
    pub params: Map<String, Json>,
    pub leader: Option<String>,
    pub trigger: Option<Trigger>,
}

impl Fault {
    /// The nodes at the ends of its links.
    pub fn linked(&self) -> impl Iterator<Item = &str> {
        let links = self.params.get("links").and_then(Json::as_array).into_iter().flatten();
        let between_nodes = links.filter(|_| !self.kind.starts_with("client-links"));
        between_nodes.filter_map(Json::as_str).flat_map(|link| link.split("->"))
    }
}

/// What could not be translated, with the number of occurrences.
pub type Untranslated = BTreeMap<String, usize>;

#[derive(Default)]
pub struct Translation {
    pub faults: Vec<Fault>,
    /// Intervals in which a nemesis of unknown kind was active.
    pub unknown: Vec<(Seconds, Seconds)>,
    pub untranslated: Untranslated,
    /// Indices of Jepsen's faults that are in effect.
    active: Vec<usize>,
    /// Indices of our own faults.
    by_id: BTreeMap<u64, usize>,
}

pub fn translate(events: &[NemesisEvent]) -> Translation {
    let mut translation = Translation::default();
    let is_paired = events.chunks_exact(2).all(|pair| pair[0].f == pair[1].f);
    let mut events = events.iter().peekable();
    while let Some(event) = events.next() {
        if let (Some(id), Some(op)) = (event.value["id"].as_u64(), event.value["op"].as_str()) {
            translation.own(event, id, op);
            continue;
        }
        let is_request = is_paired || !event.value.is_object() && grudge(&event.value).is_none();
        let result = events.next_if(|next| is_request && next.f == event.f).unwrap_or(event);
        if translation.jepsen(&event.value, result).is_none() {
            let what = format!("nemesis operation {:?}: unknown effect", event.f);
            *translation.untranslated.entry(what).or_default() += 1;
            translation.unknown.push((event.at, events.peek().map_or(f64::MAX, |next| next.at)));
        }
    }
    translation
}

impl Translation {
    fn own(&mut self, event: &NemesisEvent, id: u64, op: &str) {
        let (value, trigger) = (&event.value, &event.value["trigger"]);
        if op == "inject" {
            self.by_id.insert(id, self.faults.len());
            self.faults.push(Fault {
                kind: event.f.clone(),
                start: event.at,
                end: value["lasts_ns"].as_f64().map(|ns| event.at + ns / 1e9),
                targets: names(&value["targets"]),
                params: value["params"].as_object().cloned().unwrap_or_default(),
                leader: value["leader"].as_str().map(str::to_owned),
                trigger: serde_json::from_value(trigger["when"].clone())
                    .ok()
                    .filter(|_| trigger["expired"].is_null()),
            });
        } else if let ("heal", Some(at)) = (op, self.by_id.get(&id)) {
            self.faults[*at].end = Some(event.at);
        }
    }

    fn jepsen(&mut self, request: &Json, result: &NemesisEvent) -> Option<()> {
        let NemesisEvent { at, f, value } = result;
        let has = |words: &[&str]| f.split(['-', '_']).any(|word| words.contains(&word));
        // `node-start-stopper` reports `{node [:paused process]}`.
        let reports = |word: &str| {
            let mut results = value.as_object().into_iter().flat_map(Map::values);
            results.any(|result| result == word || result[0] == word)
        };
        let (at, nodes, ends) = (*at, names(value), has(&["stop", "heal"]));
        if let Some(grudge) = grudge(value).filter(|_| !ends) {
            // A node drops the packets from those that it has a grudge against.
            let inbound = |(to, from): (&String, &Json)| -> Vec<String> {
                names(from).iter().map(|from| format!("{from}->{to}")).collect()
            };
            let links: Vec<String> = grudge.iter().flat_map(inbound).collect();
            let most = grudge.values().map(|from| names(from).len()).max();
            let cut_off = grudge.iter().filter(|(_, from)| Some(names(from).len()) == most);
            let targets = cut_off.map(|(node, _)| node.clone()).collect();
            if !links.is_empty() {
                let params = json!({ "effect": "block", "links": links });
                self.inject("partition-halves", at, targets, &params);
            }
        } else if value == "network-healed"
            || value == "fully connected"
            || ends && has(&["partition"])
        {
            self.heal("partition", at, &[]);
        } else if has(&["partition"]) {
            let kind = match request.as_str() {
                Some("one") => "partition-one",
                Some("primaries") => "partition-leader",
                Some("majorities-ring") => "partition-ring",
                _ => "partition-halves",
            };
            self.inject(kind, at, Vec::new(), &Json::Null);
        } else if reports("resumed") || has(&["resume"]) || ends && has(&["pause"]) {
            self.heal("pause", at, &nodes);
        } else if reports("paused") || has(&["pause"]) {
            self.stop_nodes("pause", at, nodes, request);
        } else if reports("restarted") || reports("started") || ends && has(&["kill"]) {
            self.heal("kill", at, &nodes);
        } else if reports("killed") || has(&["kill", "crash"]) {
            self.stop_nodes("kill", at, nodes, request);
        } else if has(&["bump"]) {
            for (node, ms) in value.as_object()? {
                let params = json!({ "offset_ns": (ms.as_f64()? * 1e6) as i64 });
                self.inject("clock-jump", at, vec![node.clone()], &params);
            }
        } else if has(&["strobe"]) {
            // One jump stands for the oscillation.
            for (node, strobe) in value.as_object()? {
                let params = json!({ "offset_ns": (strobe["delta"].as_f64()? * 1e6) as i64 });
                let end = at + strobe["duration"].as_f64()?;
                self.inject("clock-jump", at, vec![node.clone()], &params);
                self.faults[self.active.pop()?].end = Some(end);
            }
        } else if f == "reset" || f == "reset-clock" {
            self.heal("clock", at, &nodes);
        } else if has(&["start", "restart"]) && !nodes.is_empty() && !has(&["packet"]) {
            let restarted = self.heal("kill", at, &nodes);
            return (restarted || request == "all").then_some(());
        } else if f == "stop" || f == "heal" {
            self.heal("", at, &[]);
        } else if !has(&["offsets"]) {
            return None;
        }
        Some(())
    }

    /// One fault per node, because nodes may return separately.
    fn stop_nodes(&mut self, group: &str, at: Seconds, nodes: Vec<String>, request: &Json) {
        if nodes.is_empty() {
            let extent = match request.as_str() {
                Some("all") if group == "kill" => "all",
                Some("all" | "majority") => "majority",
                Some("minority" | "minority-third") => "minority",
                _ => "one",
            };
            self.inject(&format!("{group}-{extent}"), at, Vec::new(), &Json::Null);
        }
        for node in nodes {
            self.inject(&format!("{group}-one"), at, vec![node], &Json::Null);
        }
    }

    fn inject(&mut self, kind: &str, start: Seconds, targets: Vec<String>, params: &Json) {
        let (kind, params) = (kind.to_owned(), params.as_object().cloned().unwrap_or_default());
        self.active.push(self.faults.len());
        self.faults.push(Fault { kind, start, targets, params, ..Fault::default() });
    }

    /// Ends a group's faults on `nodes`, or on all if there are none. Returns whether any ended.
    fn heal(&mut self, group: &str, at: Seconds, nodes: &[String]) -> bool {
        let before = self.active.len();
        self.active.retain(|index| {
            let fault = &mut self.faults[*index];
            let is_named = nodes.is_empty() || fault.targets.iter().all(|it| nodes.contains(it));
            fault.end = (is_named && fault.kind.starts_with(group)).then_some(at);
            fault.end.is_none()
        });
        self.active.len() < before
    }
}

/// The map of `[:isolated grudge]` or `"Cut off grudge"`.
fn grudge(value: &Json) -> Option<Map<String, Json>> {
    match value.as_str() {
        Some(text) => edn_to_json(text.strip_prefix("Cut off ")?)?.as_object().cloned(),
        None => value[1].as_object().filter(|_| value[0] == "isolated").cloned(),
    }
}

/// The strings of a list, or the keys of a map.
fn names(value: &Json) -> Vec<String> {
    match value {
        Json::Object(fields) => fields.keys().cloned().collect(),
        _ => serde_json::from_value(value.clone()).unwrap_or_default(),
    }
}

/// Numbers nodes from 0: `n0` or `n1` onwards by their names, other names in natural order.
pub fn number_nodes(names: BTreeSet<&str>) -> BTreeMap<String, usize> {
    let first = u8::from(!names.contains("n0"));
    let numbered = |name: &&str| {
        let number = name.strip_prefix('n')?.parse::<u8>().ok()?.checked_sub(first)?;
        Some(((*name).to_owned(), usize::from(number)))
    };
    let by_name: Option<_> = names.iter().map(numbered).collect();
    by_name.unwrap_or_else(|| {
        let mut names: Vec<&str> = names.into_iter().collect();
        names.sort_by_key(|name| name.len());
        names.into_iter().map(str::to_owned).zip(0..).collect()
    })
}

/// Renames the nodes in a parameter, alone or in links.
pub fn rename(value: &mut Json, nodes: &BTreeMap<String, NodeId>) {
    match value {
        Json::String(text) => {
            let ends = text.split("->").map(|end| nodes.get(end).map_or(end, NodeId::as_str));
            *text = ends.collect::<Vec<_>>().join("->");
        }
        Json::Array(items) => items.iter_mut().for_each(|item| rename(item, nodes)),
        Json::Object(fields) => fields.values_mut().for_each(|item| rename(item, nodes)),
        _ => {}
    }
}

/// An interval that suggests a fault.
#[derive(Debug, PartialEq)]
pub struct Outage {
    pub start: Seconds,
    pub end: Seconds,
    /// The clients that timed out.
    pub clients: BTreeSet<u32>,
}

/// Merges timeouts, gaps between successes and the intervals of unknown nemeses.
pub fn outages(operations: &[Operation], unknown: &[(Seconds, Seconds)]) -> Vec<Outage> {
    let with = |outcome| operations.iter().filter(move |op| op.outcome == outcome);
    let mut successes: Vec<Seconds> = with(EventKind::Ok).map(|op| op.end).collect();
    successes.sort_by(f64::total_cmp);
    let mean = successes.last().map_or(0.0, |last| last / successes.len() as f64);
    let gaps = successes.windows(2).map(|pair| (pair[0], pair[1]));
    let gaps = gaps.filter(|(start, end)| end - start > GAP_MIN.max(mean * GAP_FACTOR));
    let mut hints: Vec<_> = gaps.chain(unknown.iter().copied()).map(|it| (it, None)).collect();
    hints.extend(with(EventKind::Info).map(|op| ((op.start, op.end), Some(op.client))));
    hints.sort_by(|a, b| a.0.0.total_cmp(&b.0.0));
    let mut outages: Vec<Outage> = Vec::new();
    for ((start, end), client) in hints {
        match outages.last_mut().filter(|last| start < last.end + GAP_MIN) {
            Some(last) => {
                last.end = last.end.max(end);
                last.clients.extend(client);
            }
            None => outages.push(Outage { start, end, clients: client.into_iter().collect() }),
        }
    }
    outages
}
