//! Draws the settings of streams, and the requests of the main phase.

use std::sync::LazyLock;

use protocol::NodeId;
use serde_json::{Value as Json, json};

use super::view::{Request, Stage, StreamView};
use crate::Settings;
use crate::random::Draw;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Publish,
    Conditional,
    Deduplicated,
    Rollup,
    Expiring,
    Delete,
    Purge,
    Read,
    Scan,
    Consume,
    Nak,
    Refilter,
    Unsubscribe,
    Drop,
}

impl Kind {
    fn is_of_consumer(self) -> bool {
        matches!(self, Kind::Consume | Kind::Nak | Kind::Refilter | Kind::Unsubscribe)
    }
}

/// Each run draws one weight for each kind of request. Most kinds can draw 0, as in swarm testing,
/// because a run that purges often cannot reveal a lost message.
const WEIGHTS: [(Kind, [usize; 4]); 14] = [
    (Kind::Publish, [60, 100, 100, 200]),
    (Kind::Conditional, [0, 0, 30, 100]),
    (Kind::Deduplicated, [0, 0, 40, 150]),
    (Kind::Rollup, [0, 0, 0, 8]),
    (Kind::Expiring, [0, 0, 0, 20]),
    (Kind::Delete, [0, 0, 10, 50]),
    (Kind::Purge, [0, 0, 5, 25]),
    (Kind::Read, [20, 40, 40, 100]),
    (Kind::Scan, [5, 5, 5, 10]),
    (Kind::Consume, [0, 80, 150, 250]),
    (Kind::Nak, [0, 0, 10, 30]),
    (Kind::Refilter, [0, 0, 4, 10]),
    (Kind::Unsubscribe, [0, 0, 0, 5]),
    (Kind::Drop, [0, 0, 0, 2]),
];

/// The kinds that episodes tell apart, each with the operation that it leads to.
const NAMED: [(&str, Kind, &str); 15] = [
    ("publish", Kind::Publish, "publish"),
    ("conditional-publish", Kind::Conditional, "publish"),
    ("deduplicated-publish", Kind::Deduplicated, "publish"),
    ("rollup", Kind::Rollup, "publish"),
    ("expiring-publish", Kind::Expiring, "publish"),
    ("delete", Kind::Delete, "delete"),
    ("purge", Kind::Purge, "purge"),
    ("read", Kind::Read, "read"),
    ("scan", Kind::Scan, "scan"),
    ("fetch", Kind::Consume, "fetch"),
    ("ack", Kind::Consume, "ack"),
    ("nak", Kind::Nak, "nak"),
    ("subscribe", Kind::Refilter, "subscribe"),
    ("unsubscribe", Kind::Unsubscribe, "unsubscribe"),
    ("drop", Kind::Drop, "drop"),
];

pub(super) fn kinds() -> &'static [&'static str] {
    static NAMES: LazyLock<[&str; NAMED.len()]> = LazyLock::new(|| NAMED.map(|it| it.0));
    &*NAMES
}

/// The lifetime of an expiring message, in seconds.
const TTL_S: u64 = 3;

/// The features and weights of one run.
pub(super) struct Mix {
    /// Each kind, repeated by its weight.
    kinds: Vec<Kind>,
    subjects: Vec<String>,
    /// Consumers per stream.
    consumers: usize,
    age_max: u64,
}

fn one_of<T: Clone>(all: &[T], draw: &mut Draw) -> T {
    draw.pick(all).expect("there is a choice").clone()
}

/// A sequence number up to `last`, mostly near it.
fn recent(last: u64, draw: &mut Draw) -> u64 {
    let span = one_of(&[2, 8, 30, u64::MAX], draw).min(last).max(1);
    (last - draw.below(span)).max(1)
}

impl Mix {
    pub fn new(settings: &Settings, draw: &mut Draw) -> Mix {
        let kinds = WEIGHTS.map(|(kind, weights)| vec![kind; one_of(&weights, draw)]).concat();
        Mix {
            consumers: if kinds.contains(&Kind::Consume) { one_of(&[1, 2], draw) } else { 0 },
            kinds,
            subjects: (0..settings.keys.max(1)).map(|at| format!("k{at}")).collect(),
            age_max: settings.ops_per_key,
        }
    }

    /// The value of a `create`.
    pub fn config(&self, draw: &mut Draw) -> Json {
        let mut config = match draw.below(if self.consumers == 0 { 3 } else { 7 }) {
            0 => json!({}),
            1 => json!({ "mirror": true }),
            2 => json!({ "bucket": true, "max_per_subject": one_of(&[1, 5], draw) }),
            3 | 4 => json!({ "retention": "interest" }),
            _ => json!({ "retention": "work-queue" }),
        };
        match draw.below(10) {
            _ if config["bucket"] == true => {}
            0 | 1 => config["max_messages"] = one_of(&[5, 40], draw).into(),
            2 => config["max_per_subject"] = one_of(&[1, 8], draw).into(),
            // Do not combine a TTL with a mirror: the mirror may miss an expired message, and so
            // never catch up with the final `fence` message.
            3 if config["mirror"].is_null() => config["ttl"] = TTL_S.into(),
            _ => {}
        }
        config["variant"] = draw.below(256).into();
        config
    }

    pub fn request(
        &self,
        view: &mut StreamView,
        nodes: &[NodeId],
        fresh: u64,
        draw: &mut Draw,
    ) -> Request {
        self.request_of(one_of(&self.kinds, draw), None, view, nodes, fresh, draw)
    }

    /// A request for one of [`kinds`] on `subject`, and whether it is of that kind.
    pub(crate) fn named_request(
        &self,
        (name, subject): (&str, Option<&str>),
        view: &mut StreamView,
        nodes: &[NodeId],
        fresh: u64,
        draw: &mut Draw,
    ) -> Option<(Request, bool)> {
        let (_, kind, f) = NAMED.into_iter().find(|it| it.0 == name)?;
        if kind.is_of_consumer() && self.consumers == 0 {
            return None;
        }
        let request = self.request_of(kind, subject, view, nodes, fresh, draw);
        let is_wanted = request.0 == f;
        Some((request, is_wanted))
    }

    fn request_of(
        &self,
        kind: Kind,
        subject: Option<&str>,
        view: &mut StreamView,
        nodes: &[NodeId],
        fresh: u64,
        draw: &mut Draw,
    ) -> Request {
        if view.stage == Stage::Creating {
            return ("create", view.config.clone());
        }
        if kind == Kind::Drop || view.age >= self.age_max || view.parting_scans.is_some() {
            // Scan the replicas first, because dropping the stream would hide any lost messages.
            if let Some(node) =
                draw.pick(view.parting_scans.get_or_insert_with(|| [nodes; 3].concat()))
            {
                return ("scan", json!({ "node": node }));
            }
            view.stage = Stage::Deleting;
            return ("drop", json!({}));
        }

        if let Some(request) = self.of_consumer(kind, view, draw) {
            return request;
        }

        let subject = subject.map_or_else(|| one_of(&self.subjects, draw), str::to_owned);
        let mut publish = json!({ "subject": subject, "value": fresh });
        match kind {
            Kind::Conditional if draw.chance(0.3) => publish["after"] = view.last.into(),
            Kind::Conditional => {
                let last = view.last_of.get(&subject).filter(|_| draw.chance(0.9));
                publish["subject_after"] = last.copied().unwrap_or(0).into();
            }
            Kind::Deduplicated => {
                publish["deduplicate"] = true.into();
                let retry = draw.pick(&view.retries).or(view.deduplicated.as_ref());
                publish = retry.filter(|_| draw.chance(0.4)).cloned().unwrap_or(publish);
            }
            Kind::Rollup => publish["rollup"] = true.into(),
            Kind::Expiring => publish["ttl"] = TTL_S.into(),
            Kind::Delete if view.last > 0 => {
                return ("delete", json!({ "sequence": recent(view.last, draw) }));
            }
            Kind::Purge => return ("purge", purge(view, subject, draw)),
            Kind::Read => return ("read", read(view, subject, draw)),
            Kind::Scan => return ("scan", json!({ "node": draw.pick(nodes) })),
            _ => {}
        }
        ("publish", publish)
    }

    fn of_consumer(&self, kind: Kind, view: &mut StreamView, draw: &mut Draw) -> Option<Request> {
        if !kind.is_of_consumer() {
            return None;
        }

        // The consumers of a work queue must not share a subject.
        let is_exclusive = view.config["retention"] == "work-queue";
        let wanted = if is_exclusive { 1 } else { self.consumers };
        let existing = view.consumers.iter().filter(|(_, it)| !it.config.is_null());
        let mut names: Vec<String> = existing.map(|(name, _)| name.clone()).collect();
        if names.len() < wanted {
            let name = format!("c{}", view.consumers.len());
            view.consumers.entry(name.clone()).or_default().config = json!({
                "consumer": name,
                "subjects": self.filter(draw),
                "max_pending": one_of(&[3, 10, 1000], draw),
                "variant": draw.below(256),
            });
            names = vec![name];
        }

        let name = draw.pick(&names)?;
        let consumer = view.consumers.get_mut(name)?;
        let mut config = consumer.config.clone();
        Some(match (consumer.stage, kind) {
            (Stage::Creating, _) => ("subscribe", config),
            (Stage::Deleting, _) | (_, Kind::Unsubscribe) => {
                consumer.stage = Stage::Deleting;
                ("unsubscribe", json!({ "consumer": name }))
            }
            (_, Kind::Refilter) if !is_exclusive => {
                config["subjects"] = self.filter(draw);
                ("subscribe", config)
            }
            _ if consumer.held.is_empty() || draw.chance(0.25) => {
                ("fetch", json!({ "consumer": name, "limit": one_of(&[1, 4, 16], draw) }))
            }
            _ => {
                // Leave some messages unacknowledged, so that acks are out of order and deliveries
                // time out.
                let mut sequences = Vec::from_iter(consumer.held.iter().copied());
                draw.shuffle(&mut sequences);
                sequences.truncate(one_of(&[1, 4, 16], draw));
                consumer.held.retain(|it| !sequences.contains(it));
                let f = if kind == Kind::Nak { "nak" } else { "ack" };
                (f, json!({ "consumer": name, "sequences": sequences }))
            }
        })
    }

    /// A subject filter. An empty one matches all subjects.
    fn filter(&self, draw: &mut Draw) -> Json {
        let share = one_of(&[0.0, 0.3, 0.7], draw);
        self.subjects.iter().filter(|_| draw.chance(share)).cloned().collect()
    }
}

fn purge(view: &StreamView, subject: String, draw: &mut Draw) -> Json {
    let mut request = match draw.below(4) {
        0 if view.last > 0 => json!({ "before": recent(view.last, draw) + 1 }),
        1 => json!({ "keep": draw.range(1..6) }),
        _ => json!({}),
    };
    if draw.chance(0.4) {
        request["subject"] = subject.into();
    }
    request
}

fn read(view: &StreamView, subject: String, draw: &mut Draw) -> Json {
    let via = match draw.below(8) {
        0 | 1 if view.config["mirror"] == true => "mirror",
        // Under other retention rules, a temporary consumer would change what is retained.
        2 if view.config["retention"].is_null() => "consumer",
        3 | 4 => "leader",
        _ => "replica",
    };
    let (from, limit) = (recent(view.last, draw), if via == "leader" { 2 } else { 10 });
    match draw.below(3) {
        0 => json!({ "via": via, "subject": subject }),
        1 => json!({ "via": via, "subject": subject, "from": from, "limit": limit }),
        _ => json!({ "via": via, "from": from, "limit": limit }),
    }
}
