//! The trace events in a story: those that a finding cites, and the history of its log entry.

use results::entry_ops::EntryOps;
use results::evidence::cited_events;
use results::window::traces_between;
use serde_json::Value as Json;

use super::{CLOSE_NS, Records, Scope, Step};

/// The first cited event is always told, because it is what the later ones contradict.
const LATER_EVENTS_MAX: usize = 3;
/// The most appends of different entries at one index that a story includes.
const ORIGINS_MAX: usize = 2;
/// Only this much of the traces before a finding is read, so that a long run costs no more.
const LOOK_BACK_NS: u64 = 10_000_000_000;

/// A trace event that a finding cites.
struct Witness {
    time: u64,
    node: String,
    summary: String,
    event: Json,
}

/// The cited events, and those just before them.
pub(super) struct Cited {
    witnesses: Vec<Witness>,
    /// In time order.
    before: Vec<Json>,
}

fn number(event: &Json, field: &str) -> u64 {
    event[field].as_u64().unwrap_or(0)
}

fn node(event: &Json) -> &str {
    event["node"].as_str().unwrap_or_default()
}

fn time(event: &Json) -> u64 {
    number(event, "t_ns")
}

impl Cited {
    pub fn read(records: &Records<'_>) -> Cited {
        let Records { run, evidence, subject, .. } = records;
        let events = cited_events(run, &evidence.places);
        let witnesses =
            evidence.places.iter().zip(&evidence.summaries).filter_map(|(place, text)| {
                let (time, line) = events.get(place)?;
                let event = serde_json::from_slice(line).unwrap_or_default();
                Some(Witness {
                    time: *time,
                    node: place.node.to_string(),
                    summary: text.clone(),
                    event,
                })
            });
        let mut witnesses = Vec::from_iter(witnesses);
        witnesses.sort_by_key(|it| it.time);

        // The results of operations speak for themselves.
        let mut before = match subject.cited.is_empty() && subject.onset != u64::MAX {
            true => {
                traces_between(run, &(subject.onset.saturating_sub(LOOK_BACK_NS)..=subject.onset))
            }
            false => Vec::new(),
        };
        before.sort_by_key(time);
        Cited { witnesses, before }
    }

    /// The cited events. One that applies an entry also names the entry's operation.
    pub fn steps(&self, records: &Records<'_>) -> Vec<Step> {
        let Some((first, later)) = self.witnesses.split_first() else { return Vec::new() };
        let later = &later[later.len().saturating_sub(LATER_EVENTS_MAX)..];

        let end = records.subject.time.min(records.manifest.times.end.unwrap_or(u64::MAX));
        let carried = std::cell::LazyCell::new(|| {
            EntryOps::of_run(records.run, &(first.time.saturating_sub(LOOK_BACK_NS)..=end))
        });
        let step = |Witness { time, node, summary, event }: &Witness| {
            let operation = (event["ev"] == "apply").then(|| carried.by_hash(&event["ch"]));
            let operation = operation.flatten().map(|it| format!(", which is {it}"));
            Step::new(*time, [node], &(summary.clone() + &operation.unwrap_or_default())).evidence()
        };
        [first].into_iter().chain(later).map(step).collect()
    }

    /// The term of the last cited event.
    pub fn last_term(&self) -> Option<u64> {
        self.witnesses.last()?.event["term"].as_u64()
    }

    /// Whether this election is itself a cited event.
    pub fn has_election(&self, node: &str, term: &str) -> bool {
        let own = self.witnesses.iter().filter(|it| it.node == node && it.event["ev"] == "leader");
        own.map(|it| format!("term {}", it.event["term"])).any(|it| it == term)
    }

    /// Whether a node's configuration changed from this time on.
    pub fn has_reconfiguration(&self, since: u64) -> bool {
        self.before.iter().any(|it| it["ev"] == "cfg" && time(it) >= since)
    }

    /// Whether a cited event is a node's start, or two of them have a restart in between.
    pub fn spans_restart(&self, of: &str) -> bool {
        let own = Vec::from_iter(self.witnesses.iter().filter(|it| it.node == of));
        let has_two = own.windows(2).any(|pair| pair[0].event["inc"] != pair[1].event["inc"]);
        has_two || own.iter().any(|it| it.event["ev"] == "start")
    }

    /// Where the finding's entry came from, its commit, and the truncation and the snapshot that
    /// last changed the logs of its nodes.
    pub fn lead_up(&self, records: &Records<'_>, scope: &Scope) -> Vec<Step> {
        let mut told: Vec<(&Json, String)> = Vec::new();
        if let Some(index) = records.evidence.index {
            told.extend(self.origins(index));
            told.extend(self.commit(index));
        }

        let since = told.iter().map(|(event, _)| time(event)).fold(scope.begin, u64::min);
        let recent = self.before.iter().rev().filter(|it| scope.nodes.contains(node(it)));
        let mut recent = recent.take_while(|it| time(it) >= since.saturating_sub(CLOSE_NS));
        let is_removal = |it: &&Json| {
            let from = it["from_idx"].as_u64().filter(|_| it["ev"] == "trunc" && time(it) >= since);
            from.zip(records.evidence.index).is_some_and(|(from, index)| from <= index)
        };
        told.extend(
            recent
                .clone()
                .find(is_removal)
                .map(|it| (it, format!("truncates its log from index {}", number(it, "from_idx")))),
        );
        told.extend(
            recent
                .find(|it| it["ev"] == "snap" && it["op"] == "install")
                .map(|it| (it, format!("installs a snapshot up to index {}", number(it, "idx")))),
        );

        let is_cited = |event: &Json| {
            let is_same = |it: &Witness| ["inc", "seq"].iter().all(|f| it.event[f] == event[f]);
            self.witnesses.iter().any(|it| it.node == node(event) && is_same(it))
        };
        let told = told.into_iter().filter(|(event, _)| !is_cited(event));
        told.map(|(it, text)| Step::new(time(it), [node(it)], &format!("{} {text}", node(it))))
            .collect()
    }

    /// The leaders' appends of the last different entries at an index.
    fn origins(&self, index: u64) -> Vec<(&Json, String)> {
        let appends = self.before.iter().filter(|it| it["ev"] == "append" && it["src"] == node(it));
        let origins = appends.filter_map(|event| {
            let entry = event["ents"].as_array()?.iter().find(|it| it[0] == index)?;
            let is_own = entry[1] == event["term"];
            is_own.then(|| {
                (event, format!("appends index {index}, as the leader of term {}", entry[1]))
            })
        });
        let mut origins = Vec::from_iter(origins);
        origins.split_off(origins.len().saturating_sub(ORIGINS_MAX))
    }

    /// The first commit of an index, if the traces that were read have it.
    fn commit(&self, index: u64) -> Option<(&Json, String)> {
        let mut commits = self.before.iter().filter(|it| it["ev"] == "commit");
        let appended = self.origins(index).first().map(|(event, _)| time(event))?;
        let first = commits.find(|it| number(it, "idx") >= index && time(it) >= appended)?;
        let (term, last) = (number(first, "term"), number(first, "idx"));
        Some((first, format!("commits up to index {last}, in term {term}")))
    }
}
