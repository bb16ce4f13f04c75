//! Fault triggers: a fault can wait for a trace event, a message, or a thread that reaches a code
//! location (a *site*). A *moment* is a predefined trigger with a name, such as `leader-elected`.
//!
//! A fault at a random time rarely hits a short step of a protocol, so random schedules choose from
//! the moments of their protocol family. Scripts name a moment (`when = { moment = "…" }`) or give
//! a trigger in full. A [`Condition`] matches a trigger against events.

use std::time::Duration;

use checker::families::{self, When};
use protocol::NodeId;
use results::fault_group::Group;
use results::fault_log::{Cause, MatchedEvent};
use results::link::Link;
use results::script::{EventTrigger, Point};
use results::spelling;
use serde_json::{Map, Value as Json, json};
use tracer::SiteWatch;

pub use checker::families::Moment;

use crate::system::observer;

/// The moments of all families, without duplicates.
pub fn all() -> impl Iterator<Item = &'static Moment> {
    let mut names = std::collections::BTreeSet::new();
    families::ALL.iter().flat_map(|family| family.moments).filter(move |it| names.insert(it.name))
}

/// The moments that a fault of this group causes in a correct cluster. A second fault at one of
/// them interrupts the recovery from the first.
pub(crate) fn consequences_of(group: Option<Group>) -> &'static [&'static str] {
    let Some(group) = group else { return &[] };
    match group {
        Group::Membership => {
            &["members-changed", "members-changed", "leader-elected", "stepped-down"]
        }
        Group::Transfer => &["handed-over", "leader-elected", "stepped-down"],
        // An isolated node has missed entries, and may hold some that no other node has.
        Group::Partition | Group::Pause | Group::Drop => &[
            "catching-up",
            "snapshot-arrives",
            "snapshot-installed",
            "truncated",
            "leader-elected",
        ],
        Group::Kill => {
            &["catching-up", "snapshot-arrives", "snapshot-installed", "candidate", "vote-durable"]
        }
        _ => &[],
    }
}

/// The moment that a second fault waits for when it joins a fault of this group; `None` if it does
/// not wait. The second fault then hits the other endpoint of the triggering message, because a
/// leader that is isolated during a transfer still acts as leader.
pub(crate) fn joined_at(group: Option<Group>) -> Option<&'static str> {
    (group == Some(Group::Transfer)).then_some("handed-over")
}

/// The moments at which a fault of this group may heal early, so that its node returns just after
/// the others have elected a leader or taken a snapshot.
pub fn ended_by(group: Option<Group>) -> &'static [&'static str] {
    let Some(group) = group else { return &[] };
    match group {
        Group::Partition | Group::Pause | Group::Kill => &["leader-elected", "snapshot-taken"],
        _ => &[],
    }
}

/// The moments of a protocol family.
pub fn of_family(family: &str) -> Vec<&'static Moment> {
    families::by_name(family).map_or(Vec::new(), |family| family.moments.iter().collect())
}

/// The trigger that a moment stands for.
pub fn trigger_of(moment: &Moment) -> EventTrigger {
    match moment.when {
        When::Trace(ev, field) => {
            let value = |value: &str| match value {
                "" => json!({ "set": true }),
                value => json!(value),
            };
            let fields =
                field.map(|(name, expected)| (name.to_owned(), value(expected))).into_iter();
            EventTrigger {
                trace: Some(ev.into()),
                fields: fields.collect(),
                ..EventTrigger::default()
            }
        }
        When::TraceOfMany(ev, field, least) => EventTrigger {
            trace: Some(ev.into()),
            fields: Map::from_iter([(field.to_owned(), json!({ "min_length": least }))]),
            ..EventTrigger::default()
        },
        When::Arrives(kind) => EventTrigger {
            message: Some(kind.into()),
            point: Some(Point::Arriving),
            ..EventTrigger::default()
        },
        When::Sent(kind) => EventTrigger { message: Some(kind.into()), ..EventTrigger::default() },
    }
}

/// A thread has reached a site, and waits there.
#[derive(Clone, Debug)]
pub struct SiteVisit {
    pub node: NodeId,
    /// The full name.
    pub site: String,
    pub function: String,
    /// The source file. Without debug information it is empty, and `line` is 0.
    pub file: String,
    pub line: u32,
    /// The watch that selected the visit.
    pub watch: SiteWatch,
}

/// An event that conditions are matched against.
#[derive(Clone, Copy, Debug)]
pub enum Seen<'a> {
    /// A node emitted a trace event.
    Trace {
        node: &'a NodeId,
        event: &'a Json,
    },
    /// A message was sent, or is about to arrive.
    Message {
        src: &'a NodeId,
        dest: &'a NodeId,
        kind: &'a str,
        point: Point,
    },
    Site(&'a SiteVisit),
}

impl Seen<'_> {
    /// The event as it appears in a fault's record.
    pub fn describe(&self) -> MatchedEvent {
        match *self {
            Seen::Trace { node, event } => {
                let [trace, seq] = ["ev", "seq"].map(|key| event.get(key).cloned());
                MatchedEvent::Trace { trace, node: node.clone(), seq }
            }
            Seen::Message { src, dest, kind, point } => {
                let link = Link { from: src.clone(), to: dest.clone() }.to_string();
                MatchedEvent::Message { message: kind.to_owned(), link, point }
            }
            Seen::Site(visit) => {
                let SiteVisit { node, site, function, file, line, .. } = visit.clone();
                MatchedEvent::Site { node, site, function, file, line }
            }
        }
    }

    /// The cause of a fault whose trigger this event fired.
    pub fn fired(&self, when: EventTrigger, armed_ns: u64, late_ns: u64) -> Cause {
        let (armed_ns, late_ns) = (Some(armed_ns), Some(late_ns));
        Cause::Fired { when: when.into(), armed_ns, event: self.describe(), late_ns, episode: None }
    }

    /// The node at which the event happened: for a message, its sender or, on arrival, its
    /// receiver.
    pub fn actor(&self) -> &NodeId {
        match self {
            Seen::Trace { node, .. } => node,
            Seen::Site(visit) => &visit.node,
            Seen::Message { src, point: Point::Sent, .. } => src,
            Seen::Message { dest, point: Point::Arriving, .. } => dest,
        }
    }

    /// For a message, the endpoint that is not the actor.
    pub fn other(&self) -> Option<&NodeId> {
        match self {
            Seen::Trace { .. } | Seen::Site(_) => None,
            Seen::Message { dest, point: Point::Sent, .. } => Some(dest),
            Seen::Message { src, point: Point::Arriving, .. } => Some(src),
        }
    }

    /// The node that a script's `@node`, `@src` or `@dest` stands for.
    pub fn named(&self, name: &str) -> Option<&NodeId> {
        match (name, self) {
            ("@node", _) => Some(self.actor()),
            ("@src", Seen::Message { src, .. }) => Some(src),
            ("@dest", Seen::Message { dest, .. }) => Some(dest),
            _ => None,
        }
    }
}

/// A compiled trigger, which counts matching events.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition {
    /// The original trigger.
    pub trigger: EventTrigger,
    event: Pattern,
    /// The number of matching events left until the trigger fires, including the event that fires
    /// it.
    pub left: u32,
    /// The delay from that event to the injection.
    pub after: Duration,
}

#[derive(Clone, Debug, PartialEq)]
enum Pattern {
    Trace { ev: String, node: Option<NodeId>, fields: Map<String, Json> },
    Message { kind: Option<String>, src: Option<String>, dest: Option<String>, point: Point },
    Site { name: String, node: Option<NodeId> },
}

impl Condition {
    /// Resolves the trigger's moment, and compiles it.
    ///
    /// # Errors
    /// A name is unknown or misspelt, or the trigger names no event.
    pub fn new(trigger: &EventTrigger) -> Result<Condition, String> {
        let base = match &trigger.moment {
            None => trigger.clone(),
            Some(name) => {
                let moment = all().find(|moment| moment.name == name);
                let hint =
                    || spelling::hint(name, all().map(|it| it.name), "`whitewater list moments`");
                let moment = moment.ok_or_else(|| format!("no moment `{name}`: {}", hint()))?;
                let named = trigger_of(moment);
                let mut fields = named.fields;
                fields.extend(trigger.fields.clone());
                // The script's `point` overrides the moment's.
                let point = trigger.point.or(named.point);
                let (trace, message) = (named.trace, named.message);
                EventTrigger { trace, message, fields, point, ..trigger.clone() }
            }
        };
        let event = match (base.trace, base.message) {
            (Some(ev), _) => {
                check_names(&ev, &base.fields)?;
                Pattern::Trace { ev, node: base.node, fields: base.fields }
            }
            (None, Some(kind)) => {
                let end = |end: &str| (end != "*").then(|| end.to_owned());
                let link = base.link.as_deref().and_then(Link::parse);
                let src = link.as_ref().and_then(|link| end(link.from.as_str()));
                let dest = link.as_ref().and_then(|link| end(link.to.as_str()));
                let point = base.point.unwrap_or_default();
                Pattern::Message { kind: end(&kind), src, dest, point }
            }
            (None, None) => {
                let why = "a condition names a moment, a trace event, a message or a site";
                Pattern::Site { name: base.site.ok_or(why)?, node: base.node }
            }
        };
        Ok(Condition {
            trigger: trigger.clone(),
            event,
            left: trigger.count.unwrap_or(1),
            after: trigger.after.map_or(Duration::ZERO, |after| after.0),
        })
    }

    /// Whether it matches trace events.
    pub fn is_about_traces(&self) -> bool {
        matches!(self.event, Pattern::Trace { .. })
    }

    /// The watch that reports the awaited site. `nodes` are in the order of their hosts.
    pub fn watch(&self, nodes: &[NodeId]) -> Option<SiteWatch> {
        let Pattern::Site { name, node } = &self.event else { return None };
        let host = node.as_ref().and_then(|node| nodes.iter().position(|it| it == node));
        Some(SiteWatch::Named(name.clone(), host))
    }

    /// The type, sender and receiver of the awaited message; `None` matches any.
    pub fn message_pattern(&self) -> Option<[Option<&str>; 3]> {
        let Pattern::Message { kind, src, dest, .. } = &self.event else { return None };
        Some([kind, src, dest].map(Option::as_deref))
    }

    /// Counts the event if it matches. Returns whether the trigger fires.
    pub fn sees(&mut self, seen: &Seen<'_>) -> bool {
        if !self.matches(seen) {
            return false;
        }
        self.left = self.left.saturating_sub(1);
        self.left == 0
    }

    fn matches(&self, seen: &Seen<'_>) -> bool {
        match (&self.event, seen) {
            (Pattern::Trace { ev, node, fields }, Seen::Trace { node: at, event }) => {
                event.get("ev").and_then(Json::as_str) == Some(ev)
                    && node.as_ref().is_none_or(|node| node == *at)
                    && fields.iter().all(|(name, expected)| {
                        satisfies(event.get(name).unwrap_or(&Json::Null), expected)
                    })
            }
            (
                Pattern::Message { kind, src, dest, point },
                Seen::Message { src: from, dest: to, kind: given, point: at },
            ) => {
                point == at
                    && kind.as_ref().is_none_or(|kind| kind == given)
                    && src.as_ref().is_none_or(|src| src == from.as_str())
                    && dest.as_ref().is_none_or(|dest| dest == to.as_str())
            }
            // A visit is reported once for each watch, so match only the report for this
            // condition's own watch.
            (Pattern::Site { name, node }, Seen::Site(visit)) => {
                matches!(&visit.watch, SiteWatch::Named(watched, host)
                    if watched == name && host.is_some() == node.is_some())
                    && node.as_ref().is_none_or(|node| *node == visit.node)
            }
            _ => false,
        }
    }
}

/// Refuses misspellings in a trigger on a trace event. Nodes may write further events and fields.
fn check_names(event: &str, fields: &Map<String, Json>) -> Result<(), String> {
    const PREDICATES: [&str; 5] = ["min", "max", "min_length", "not", "set"];

    spelling::refuse_typo("event", event, observer::events())?;
    for (field, expected) in fields {
        observer::check_field(event, field, expected.get("not").unwrap_or(expected))?;
        let mut predicates = expected.as_object().into_iter().flat_map(Map::keys);
        predicates.try_for_each(|it| spelling::require("predicate", it, PREDICATES, ""))?;
    }
    Ok(())
}

/// Whether a field equals `expected`, or satisfies its predicates: `min`, `max`, `min_length`,
/// `not` and `set` (not null).
fn satisfies(value: &Json, expected: &Json) -> bool {
    let Json::Object(bounds) = expected else { return value == expected };
    bounds.iter().all(|(name, bound)| match name.as_str() {
        "min" => value.as_f64() >= bound.as_f64() && value.is_number(),
        "max" => value.as_f64() <= bound.as_f64() && value.is_number(),
        "min_length" => {
            value.as_array().is_some_and(|list| Some(list.len() as u64) >= bound.as_u64())
                && bound.is_u64()
        }
        "not" => value != bound,
        "set" => value.is_null() != (bound == &json!(true)),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn related_moments_exist() {
        for kind in crate::nemesis::all() {
            let names = [super::consequences_of(kind.group), super::ended_by(kind.group)].concat();
            let names = names.into_iter().chain(super::joined_at(kind.group));
            for name in names {
                assert!(super::all().any(|moment| moment.name == name), "{name}");
            }
        }
    }

    use super::*;

    fn trigger(text: Json) -> Condition {
        Condition::new(&serde_json::from_value(text).unwrap()).unwrap()
    }

    fn traced(condition: &mut Condition, node: &str, event: Json) -> bool {
        condition.sees(&Seen::Trace { node: &NodeId::new(node), event: &event })
    }

    fn sent(condition: &mut Condition, src: &str, dest: &str, kind: &str, point: Point) -> bool {
        let (src, dest) = (&NodeId::new(src), &NodeId::new(dest));
        condition.sees(&Seen::Message { src, dest, kind, point })
    }

    #[test]
    fn the_third_message_on_a_link() {
        let mut third = trigger(json!({ "message": "append", "link": "n1->n3", "count": 3 }));
        let mut hits = Vec::new();
        for (at, (src, dest, kind)) in [
            ("n1", "n3", "append"),
            ("n1", "n2", "append"),
            ("n3", "n1", "append"),
            ("n1", "n3", "vote"),
            ("n1", "n3", "append"),
            ("n1", "n3", "append"),
            ("n1", "n3", "append"),
        ]
        .into_iter()
        .enumerate()
        {
            assert!(!sent(&mut third.clone(), src, dest, kind, Point::Arriving));
            if sent(&mut third, src, dest, kind, Point::Sent) {
                hits.push(at);
                break;
            }
        }
        assert_eq!(hits, [5]);
    }

    #[test]
    fn trace_events_by_node_and_fields() {
        let commit = |idx: u64| json!({ "ev": "commit", "idx": idx });
        let mut reached = trigger(json!({ "trace": "commit", "where": { "idx": { "min": 5 } } }));
        assert!(!traced(&mut reached, "n1", commit(4)));
        assert!(!traced(&mut reached, "n1", json!({ "ev": "commit" })), "no such field");
        assert!(!traced(&mut reached, "n1", json!({ "ev": "apply", "idx": 6 })));
        assert!(traced(&mut reached, "n1", commit(6)));

        let mut behind = trigger(json!({ "moment": "catching-up" }));
        assert!(!traced(&mut behind, "n1", json!({ "ev": "append", "ents": [1, 2] })));
        assert!(traced(&mut behind, "n1", json!({ "ev": "append", "ents": [1, 2, 3] })));

        let mut vote = trigger(json!({ "moment": "vote-durable", "node": "n2" }));
        assert!(!traced(&mut vote, "n2", json!({ "ev": "hard", "vote": null })));
        assert!(!traced(&mut vote, "n1", json!({ "ev": "hard", "vote": "n3" })));
        assert!(traced(&mut vote, "n2", json!({ "ev": "hard", "vote": "n3" })));
    }

    #[test]
    fn wildcards_match_any_type_and_endpoint() {
        let to = trigger(json!({ "message": "*", "link": "*->n2", "point": "arriving" }));
        assert!(sent(&mut to.clone(), "c0", "n2", "write", Point::Arriving));
        assert!(!sent(&mut to.clone(), "c0", "n1", "write", Point::Arriving));
        assert!(!sent(&mut to.clone(), "c0", "n2", "write", Point::Sent));
    }

    #[test]
    fn a_moment_name_resolves_to_its_trigger() {
        for moment in all() {
            trigger_of(moment).validate().unwrap();
            let by_name = Condition::new(&EventTrigger {
                moment: Some(moment.name.into()),
                ..EventTrigger::default()
            })
            .unwrap();
            let explicit = Condition::new(&trigger_of(moment)).unwrap();
            assert_eq!(by_name.event, explicit.event, "{}", moment.name);
        }
        let unknown =
            EventTrigger { moment: Some("leader-electd".into()), ..EventTrigger::default() };
        assert!(Condition::new(&unknown).unwrap_err().contains("leader-elected"));
    }

    #[test]
    fn the_actor_of_a_message_depends_on_the_point() {
        let (src, dest) = (&NodeId::new("c0"), &NodeId::new("n2"));
        let message = |point| Seen::Message { src, dest, kind: "write", point };
        assert_eq!(message(Point::Sent).actor(), src);
        assert_eq!(message(Point::Arriving).named("@node"), Some(dest));
        assert_eq!(message(Point::Arriving).named("@src"), Some(src));
        assert_eq!(message(Point::Arriving).other(), Some(src));
        assert_eq!(message(Point::Sent).other(), Some(dest));
        assert_eq!(message(Point::Sent).named("@else"), None);
    }
}
