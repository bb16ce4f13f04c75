//! The trace events in a story: those that a finding cites, and the history of its log entry.

use std::collections::BTreeSet;

use protocol::trace::{Entry, Fact, Head};
use results::entry_ops::EntryOps;
use results::evidence::cited_events;
use results::window::traces_between;
use serde::Deserialize as _;
use serde_json::Value as Json;

use super::{CLOSE_NS, Records, Scope, Step};

/// The first cited event is always told, because it is what the later ones contradict.
const LATER_EVENTS_MAX: usize = 3;
/// The most appends of different entries at one index that a story includes.
const ORIGINS_MAX: usize = 2;
/// Only this much of the traces before a finding is read, so that a long run costs no more.
const LOOK_BACK_NS: u64 = 10_000_000_000;

/// An event of a complete or a partial trace.
#[derive(Default)]
struct Event {
    /// In nanoseconds of the run.
    time: u64,
    node: String,
    /// Its incarnation, and its number in that.
    position: (u32, u64),
    term: Option<u64>,
    fact: Fact,
    /// Whether the node is the source of its entries.
    is_source: bool,
    /// The hash of its entry, as the node wrote it.
    hash: Json,
}

impl Event {
    fn of(json: &Json) -> Option<Event> {
        let (head, fact) = (Head::deserialize(json).ok()?, Fact::deserialize(json).ok()?);
        Some(Event {
            time: head.t_ns.try_into().unwrap_or(0),
            node: head.node.to_string(),
            position: (head.inc, head.seq),
            term: Some(head.term),
            fact,
            is_source: json["src"] == head.node.as_str(),
            hash: json["ch"].clone(),
        })
    }

    fn is(&self, kind: &str) -> bool {
        self.fact.ev == kind
    }
}

/// A trace event that a finding cites.
struct Witness {
    event: Event,
    summary: String,
}

/// The cited events, and those just before them.
pub(super) struct Cited {
    witnesses: Vec<Witness>,
    /// In time order.
    before: Vec<Event>,
}

impl Cited {
    pub fn read(records: &Records<'_>) -> Cited {
        let Records { run, evidence, subject, .. } = records;
        let events = cited_events(run, &evidence.places);
        let witnesses =
            evidence.places.iter().zip(&evidence.summaries).filter_map(|(place, text)| {
                let (time, line) = events.get(place)?;
                let event = Event::of(&serde_json::from_slice(line).unwrap_or_default());
                let event = Event {
                    time: *time,
                    node: place.node.to_string(),
                    ..event.unwrap_or_default()
                };
                Some(Witness { event, summary: text.clone() })
            });
        let mut witnesses = Vec::from_iter(witnesses);
        witnesses.sort_by_key(|it| it.event.time);

        // The results of operations speak for themselves.
        let before = match subject.cited.is_empty() && subject.onset != u64::MAX {
            true => {
                traces_between(run, &(subject.onset.saturating_sub(LOOK_BACK_NS)..=subject.onset))
            }
            false => Vec::new(),
        };
        let mut before = Vec::from_iter(before.iter().filter_map(Event::of));
        before.sort_by_key(|it| it.time);
        Cited { witnesses, before }
    }

    /// The cited events. One that applies an entry also names the entry's operation.
    pub fn steps(&self, records: &Records<'_>) -> Vec<Step> {
        let Some((first, later)) = self.witnesses.split_first() else { return Vec::new() };
        let later = &later[later.len().saturating_sub(LATER_EVENTS_MAX)..];

        let end = records.subject.time.min(records.manifest.times.end.unwrap_or(u64::MAX));
        let carried = std::cell::LazyCell::new(|| {
            EntryOps::of_run(records.run, &(first.event.time.saturating_sub(LOOK_BACK_NS)..=end))
        });
        let step = |Witness { event, summary }: &Witness| {
            let operation = event.is("apply").then(|| carried.by_hash(&event.hash));
            let operation = operation.flatten().map_or_default(|it| format!(", which is {it}"));
            Step::new(event.time, [&event.node], &format!("{summary}{operation}")).evidence()
        };
        [first].into_iter().chain(later).map(step).collect()
    }

    fn of_node(&self, node: &str) -> impl Iterator<Item = &Event> {
        self.witnesses.iter().map(|it| &it.event).filter(move |it| it.node == node)
    }

    /// Whether this election is itself a cited event.
    pub fn has_election(&self, node: &str, term: u64) -> bool {
        self.of_node(node).any(|it| it.is("leader") && it.term == Some(term))
    }

    /// Whether a node's configuration changed from this time on.
    pub fn has_reconfiguration(&self, since: u64) -> bool {
        self.before.iter().any(|it| it.is("cfg") && it.time >= since)
    }

    /// Whether a cited event is a node's start, or two of them have a restart in between.
    pub fn spans_restart(&self, of: &str) -> bool {
        let incarnations = BTreeSet::from_iter(self.of_node(of).map(|it| it.position.0));
        incarnations.len() > 1 || self.of_node(of).any(|it| it.is("start"))
    }

    /// Where the finding's entry came from, its commit, and the truncation and the snapshot that
    /// last changed the logs of its nodes.
    pub fn lead_up(&self, records: &Records<'_>, scope: &Scope) -> Vec<Step> {
        let mut told: Vec<(&Event, String)> = Vec::new();
        if let Some(index) = records.evidence.index {
            told.extend(self.origins(index));
            told.extend(self.commit(index));
        }

        let since = told.iter().map(|(event, _)| event.time).fold(scope.begin, u64::min);
        let recent = self.before.iter().rev().filter(|it| scope.nodes.contains(&it.node));
        let mut recent = recent.take_while(|it| it.time >= since.saturating_sub(CLOSE_NS));
        told.extend(recent.clone().filter(|it| it.is("trunc") && it.time >= since).find_map(
            |it| {
                let from = it.fact.from_idx.filter(|from| Some(*from) <= records.evidence.index)?;
                Some((it, format!("truncates its log from index {from}")))
            },
        ));
        told.extend(recent.find_map(|it| {
            let last = it
                .fact
                .idx
                .filter(|_| it.is("snap") && it.fact.op.as_deref() == Some("install"))?;
            Some((it, format!("installs a snapshot up to index {last}")))
        }));

        let is_cited =
            |event: &Event| self.of_node(&event.node).any(|it| it.position == event.position);
        let told = told.into_iter().filter(|(event, _)| !is_cited(event));
        told.map(|(it, text)| Step::new(it.time, [&it.node], &format!("{} {text}", it.node)))
            .collect()
    }

    /// The leaders' appends of the last different entries at an index.
    fn origins(&self, index: u64) -> Vec<(&Event, String)> {
        let appends = self.before.iter().filter(|it| it.is("append") && it.is_source);
        let origins = appends.filter_map(|event| {
            let &Entry(_, term, ..) = event.fact.ents.iter().find(|it| it.0 == index)?;
            let is_own = event.term == Some(term);
            is_own.then(|| (event, format!("appends index {index}, as the leader of term {term}")))
        });
        let mut origins = Vec::from_iter(origins);
        origins.split_off(origins.len().saturating_sub(ORIGINS_MAX))
    }

    /// The first commit of an index, if the traces that were read have it.
    fn commit(&self, index: u64) -> Option<(&Event, String)> {
        let appended = self.origins(index).first()?.0.time;
        let mut commits = self.before.iter().filter(|it| it.is("commit") && it.time >= appended);
        let first = commits.find(|it| it.fact.idx >= Some(index))?;
        Some((first, format!("commits up to index {}, in term {}", first.fact.idx?, first.term?)))
    }
}
