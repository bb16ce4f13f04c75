//! Translates nemesis events into faults, and guesses faults from timeouts and gaps.
//!
//! Jepsen records each nemesis operation twice, both times as `:info`: the request, then the
//! result. The shapes are those of `jepsen.nemesis`, `jepsen.nemesis.combined` and
//! `jepsen.nemesis.time`. Anything else that is translated is a guess, and is listed as such.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use checker::history::EventKind;
use protocol::NodeId;
use results::script::EventTrigger;
use serde_json::{Map, Value as Json, json};

use super::recording::{NemesisEvent, Operation, Recording, Seconds};
use super::reports::{Cluster, Effect, grudge, names};

/// A gap between successful operations is an outage if it is this many times the mean gap.
const GAP_FACTOR: f64 = 8.0;
/// The minimum length of an outage. Outages closer than this are merged.
const GAP_MIN: Seconds = 0.2;

/// The words in a nemesis operation's name that indicate the end of a fault.
const ENDS: &[&str] = &["stop", "heal", "end", "recover"];
/// Words that do not restrict a kill, pause or restart to a part of a node.
const PLAIN_WORDS: &[&str] = &[
    "kill",
    "crash",
    "pause",
    "resume",
    "unpause",
    "start",
    "restart",
    "and",
    "node",
    "nodes",
    "process",
    "processes",
    "db",
    "server",
    "servers",
    "leader",
    "primary",
    "primaries",
    "follower",
    "one",
    "all",
    "minority",
    "majority",
    "random",
];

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
    pub trigger: Option<EventTrigger>,
}

impl Fault {
    /// The nodes at the ends of its links.
    pub fn linked(&self) -> impl Iterator<Item = &str> {
        let links = self.params.get("links").and_then(Json::as_array).into_iter().flatten();
        let between_nodes = links.filter(|_| !self.kind.starts_with("client-links"));
        between_nodes.filter_map(Json::as_str).flat_map(|link| link.split("->"))
    }
}

/// The nemesis operations that could not be translated, with their counts.
pub type Untranslated = BTreeMap<String, usize>;

#[derive(Default)]
pub struct Translation {
    pub faults: Vec<Fault>,
    /// Intervals in which a nemesis of unknown kind was active.
    pub unknown: Vec<Range<Seconds>>,
    pub untranslated: Untranslated,
    /// Indices of Jepsen's faults that are in effect.
    active: Vec<usize>,
    /// The last operation of unknown effect that may still be in force.
    unknown_start: Option<String>,
    /// The indices of the faults that whitewater itself recorded, by fault id.
    by_id: BTreeMap<u64, usize>,
}

/// A nemesis operation. If only one event was recorded, it is both request and result.
struct Call<'a> {
    request: &'a NemesisEvent,
    result: &'a NemesisEvent,
    cluster: &'a Cluster,
}

impl Call<'_> {
    fn aims_at_leader(&self) -> bool {
        const LEADERS: [&str; 3] = ["leader", "primary", "primaries"];
        self.has(&LEADERS) || LEADERS.iter().any(|it| self.request.value == *it)
    }

    fn words(&self) -> impl Iterator<Item = &str> {
        self.result.f.split(['-', '_'])
    }

    fn has(&self, words: &[&str]) -> bool {
        self.words().any(|word| words.contains(&word))
    }
}

pub fn translate(recording: &Recording) -> Translation {
    let mut translation = Translation::default();
    let cluster = &Cluster::of(recording);
    // In whitewater's own histories, such an event keeps the line of a timeout whose reply came late.
    let is_placeholder = |it: &&NemesisEvent| it.f == "timeout" && it.value.is_null();
    let mut events = recording.nemesis.iter().filter(|it| !is_placeholder(it)).peekable();

    while let Some(request) = events.next() {
        if let (Some(id), Some(op)) = (request.value["id"].as_u64(), request.value["op"].as_str()) {
            translation.own(request, id, op);
            continue;
        }
        let completes = |next: &&NemesisEvent| {
            next.f == request.f && cluster.may_pair(&request.value, &next.value)
        };
        let call = Call { request, result: events.next_if(completes).unwrap_or(request), cluster };
        let before = translation.faults.len();
        if !call.result.has_failed && translation.jepsen(&call).is_some() {
            if let [fault] = &mut translation.faults[before..]
                && let [target] = &fault.targets[..]
                && call.aims_at_leader()
            {
                fault.leader = Some(target.clone());
            }
            continue;
        }
        translation
            .list(&call, if call.result.has_failed { "it failed" } else { "unknown effect" });
        let is_ended_by =
            |start: &mut String| *start != request.f && start.replace("start", "stop") == request.f;
        let ended = translation.unknown_start.take_if(is_ended_by);
        if ended.is_none() {
            translation.unknown_start = Some(request.f.clone());
            translation.unknown.push(request.at..events.peek().map_or(f64::MAX, |next| next.at));
        }
    }
    translation
}

impl Translation {
    fn own(&mut self, event: &NemesisEvent, id: u64, op: &str) {
        let (value, trigger) = (&event.value, &event.value["trigger"]);
        if op == "inject" {
            if event.f.starts_with("partition-") && value["params"].is_null() {
                let what = format!("fault {:?}: its links are chosen at random", event.f);
                *self.untranslated.entry(what).or_default() += 1;
            }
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

    fn list(&mut self, call: &Call<'_>, problem: &str) {
        let what = format!("nemesis operation {:?}: {problem}", call.result.f);
        *self.untranslated.entry(what).or_default() += 1;
    }

    /// `None` if the effect is unknown.
    fn jepsen(&mut self, call: &Call<'_>) -> Option<()> {
        let NemesisEvent { at, f, value, .. } = call.result;
        let is_healed = value == "network-healed" || value == "fully connected";
        if Effect::of(value) == Effect::Spared || call.has(&["offsets"]) {
            // Nothing was changed.
        } else if is_healed || call.has(ENDS) && call.has(&["partition"]) {
            self.heal("partition", *at, &[]);
        } else if call.has(&["partition"]) || grudge(value).is_some() && !call.has(ENDS) {
            self.partition(call)?;
        } else if call.has(&["bump", "strobe"]) {
            self.shift_clocks(call)?;
        } else if f == "reset" || f == "reset-clock" {
            let reports = call.cluster.reports(value).unwrap_or_default();
            self.heal("clock", *at, &reports.into_keys().collect::<Vec<_>>());
        } else {
            self.processes(call)?;
        }
        Some(())
    }

    fn partition(&mut self, call: &Call<'_>) -> Option<()> {
        let (at, request) = (call.result.at, &call.request.value);
        let requested = || call.cluster.bare_grudge(request);
        let Some(grudge) = grudge(&call.result.value).or_else(requested) else {
            let kind = match request.as_str() {
                Some("one") => "partition-one",
                Some("primaries") => "partition-leader",
                Some("majorities-ring") => "partition-ring",
                _ => "partition-halves",
            };
            self.list(call, "its sides are chosen at random");
            self.inject(kind, at, Vec::new(), &Json::Null);
            return Some(());
        };
        if !call.cluster.may_have(grudge.keys().chain(grudge.values().flatten())) {
            return None;
        }

        // A node drops the packets from each peer in its grudge.
        let inbound = grudge.iter().flat_map(|(to, all)| all.iter().map(move |from| (from, to)));
        let links: Vec<String> = inbound.map(|(from, to)| format!("{from}->{to}")).collect();
        let most = grudge.values().map(Vec::len).max();
        let cut_off = grudge.iter().filter(|(_, from)| Some(from.len()) == most);
        let targets = cut_off.map(|(node, _)| node.clone()).collect();
        if !links.is_empty() {
            let params = json!({ "effect": "block", "links": links });
            self.inject("partition-halves", at, targets, &params);
        }
        Some(())
    }

    fn shift_clocks(&mut self, call: &Call<'_>) -> Option<()> {
        let (at, is_strobe) = (call.result.at, call.has(&["strobe"]));
        let planned = call.request.value.as_object().or(call.result.value.as_object())?;
        let shift = |(node, plan): (&String, &Json)| match is_strobe {
            true => Some((node.clone(), plan["delta"].as_f64()?, Some(plan["duration"].as_f64()?))),
            false => Some((node.clone(), plan.as_f64()?, None)),
        };
        let shifts: Vec<_> = planned.iter().map(shift).collect::<Option<_>>()?;
        if !call.cluster.are_nodes(planned.keys()) {
            return None;
        }
        for (node, ms, duration) in shifts {
            self.inject("clock-jump", at, vec![node], &json!({ "offset_ns": (ms * 1e6) as i64 }));
            if let Some(duration) = duration {
                self.faults[self.active.pop()?].end = Some(at + duration);
            }
        }
        if is_strobe {
            self.list(call, "one jump stands for the oscillation");
        }
        Some(())
    }

    /// Translates operations that kill, pause, restart or resume processes.
    fn processes(&mut self, call: &Call<'_>) -> Option<()> {
        let (at, f) = (call.result.at, &*call.result.f);
        let is_bare_end = ENDS.contains(&f);
        let named = match (call.has(&["kill", "crash"]), call.has(&["pause"]), call.has(ENDS)) {
            _ if call.has(&["restart"]) => Effect::Restarted,
            _ if call.has(&["resume", "unpause"]) => Effect::Resumed,
            (_, true, true) => Effect::Resumed,
            (_, true, false) => Effect::Paused,
            (true, _, true) => Effect::Started,
            (true, _, false) => Effect::Killed,
            _ if call.has(&["start"]) && !call.has(&["packet"]) => Effect::Started,
            _ => Effect::Unknown,
        };

        let Some(reports) = call.cluster.outcome(&call.request.value, &call.result.value)? else {
            return self.unnamed_nodes(call, named);
        };

        let is_whole = |word: &str| PLAIN_WORDS.contains(&word) || ENDS.contains(&word);
        let before = (self.faults.len(), self.active.len());
        let any_is_down = reports.keys().any(|node| self.is_under("kill", Some(node)));
        // `jepsen.nemesis.combined` starts all nodes, whether or not they run.
        let starts_all = call.request.value == "all" && named == Effect::Started;

        let mut is_clear = true;
        for (node, reported) in &reports {
            let is_down = self.is_under("kill", Some(node));
            let nodes = std::slice::from_ref(node);
            // `node-start-stopper` names every fault `start`, so take the effect from the result,
            // not from the name.
            let effect = match (*reported, named) {
                (Effect::Done, _) => named,
                (Effect::Unknown, Effect::Started | Effect::Restarted) if is_down => named,
                (Effect::Unknown, Effect::Resumed) => named,
                (Effect::Started, Effect::Restarted) if !any_is_down => named,
                (reported, _) => reported,
            };
            is_clear &= *reported != Effect::Unknown;

            match effect {
                Effect::Killed if !is_down => {
                    self.heal("pause", at, nodes);
                    self.inject("kill-one", at, nodes.into(), &Json::Null);
                }
                Effect::Paused if !is_down && !self.is_under("pause", Some(node)) => {
                    self.inject("pause-one", at, nodes.into(), &Json::Null);
                }
                Effect::Resumed => self.heal("pause", at, nodes),
                Effect::Started | Effect::Restarted if is_down => self.heal("kill", at, nodes),
                Effect::Restarted if *reported == Effect::Restarted || !any_is_down => {
                    self.heal("pause", call.request.at, nodes);
                    self.inject("kill-one", call.request.at, nodes.into(), &Json::Null);
                    self.faults[self.active.pop()?].end = Some(at);
                }
                Effect::Started => is_clear &= starts_all || any_is_down,
                Effect::Unknown if is_bare_end && self.is_under("", Some(node)) => {
                    self.heal("", at, nodes);
                }
                Effect::Restarted | Effect::Unknown => is_clear = false,
                Effect::Killed | Effect::Paused | Effect::Spared | Effect::Done => {}
            }
        }

        let has_changed = before != (self.faults.len(), self.active.len());
        if has_changed && !is_clear {
            self.list(call, "unknown effect on some nodes");
        } else if has_changed && !call.words().all(is_whole) {
            self.list(call, "applied to whole nodes");
        }
        (is_clear || has_changed).then_some(())
    }

    /// Translates an operation that succeeded, but whose request and result name no nodes.
    fn unnamed_nodes(&mut self, call: &Call<'_>, effect: Effect) -> Option<()> {
        let (at, request) = (call.result.at, call.request.value.as_str());
        let group = match effect {
            Effect::Killed => "kill",
            Effect::Paused | Effect::Resumed => "pause",
            Effect::Started | Effect::Restarted if self.is_under("kill", None) => "kill",
            Effect::Started if request == Some("all") => "kill",
            Effect::Unknown if ENDS.contains(&&*call.result.f) => "",
            _ => return None,
        };
        if !matches!(effect, Effect::Killed | Effect::Paused) {
            self.heal(group, at, &[]);
            return Some(());
        }

        let extent = match request {
            Some("all") if group == "kill" => "all",
            Some("all" | "majority") => "majority",
            Some("minority" | "minority-third") => "minority",
            _ => "one",
        };
        if extent != "all" {
            self.list(call, "its targets are chosen at random");
        }
        self.inject(&format!("{group}-{extent}"), at, Vec::new(), &Json::Null);
        Some(())
    }

    /// Whether a fault of this group may be in effect on `node`, or on any node if that is `None`.
    fn is_under(&self, group: &str, node: Option<&String>) -> bool {
        self.active.iter().map(|index| &self.faults[*index]).any(|fault| {
            fault.kind.starts_with(group)
                && node.is_none_or(|it| fault.targets.is_empty() || fault.targets.contains(it))
        })
    }

    fn inject(&mut self, kind: &str, start: Seconds, targets: Vec<String>, params: &Json) {
        let (kind, params) = (kind.to_owned(), params.as_object().cloned().unwrap_or_default());
        self.active.push(self.faults.len());
        self.faults.push(Fault { kind, start, targets, params, ..Fault::default() });
    }

    /// Ends a group's faults on `nodes`, or on all nodes if `nodes` is empty.
    fn heal(&mut self, group: &str, at: Seconds, nodes: &[String]) {
        self.active.retain(|index| {
            let fault = &mut self.faults[*index];
            let is_named = nodes.is_empty() || fault.targets.iter().all(|it| nodes.contains(it));
            fault.end = (is_named && fault.kind.starts_with(group)).then_some(at);
            fault.end.is_none()
        });
    }
}

/// Numbers the nodes from 0. If all names have the form `n0`, `n1` and so on, the number in the
/// name decides. Otherwise the names are numbered in natural sort order.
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

/// The periods without a success that are much longer than usual. `successes` are in order.
pub fn gaps(successes: &[Seconds]) -> Vec<Range<Seconds>> {
    let mean = successes.last().map_or(0.0, |last| last / successes.len() as f64);
    let gaps = successes.windows(2).map(|pair| pair[0]..pair[1]);
    gaps.filter(|gap| gap.end - gap.start > GAP_MIN.max(mean * GAP_FACTOR)).collect()
}

/// Merges the timeouts of operations with other periods that suggest a fault.
pub fn outages(operations: &[Operation], periods: &[Range<Seconds>]) -> Vec<Outage> {
    let mut hints: Vec<_> = periods.iter().map(|it| (it.clone(), None)).collect();
    let timeouts = operations.iter().filter(|op| op.outcome == EventKind::Info);
    hints.extend(timeouts.map(|op| (op.start..op.end, Some(op.client))));
    hints.sort_by(|(a, _), (b, _)| a.start.total_cmp(&b.start));
    let mut outages: Vec<Outage> = Vec::new();
    for (Range { start, end }, client) in hints {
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
