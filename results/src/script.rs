//! Faults and operations that a scenario spells out, instead of leaving them to the seed.
//!
//! A [`FaultScript`] is a `[[fault]]` of a scenario file, an [`OpScript`] an `[[op]]`. Both are
//! whole in themselves: taking one away leaves the others as they were, which is what makes a
//! failing run shrink well. What a run drew is written down in `faults.jsonl` in the same terms
//! ([`fault_scripts`]), so that it can be done again.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use crate::fault_log::{FaultEvent, FaultOp};
use crate::link::Link;
use crate::{Error, Span};

/// Ids of scripted faults that bear none count from here, beyond those that are drawn.
pub const SCRIPT_IDS: u32 = 1_000;

/// A fault to inject at a given time or moment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FaultScript {
    /// Its number in the run; what it decides about single messages is keyed by it. Absent: its
    /// place in the file, counted from 1000, so that it meets no fault that was drawn.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<u32>,
    /// A kind that `whitewater list faults` names.
    pub kind: String,
    /// Since the workload began; with `when`, what comes before it does not count. Default: 0s.
    #[serde(default = "no_time", skip_serializing_if = "is_no_time")]
    pub at: Span,
    /// What the fault waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<Trigger>,
    /// It comes without what it waits for after so long. Absent: only with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub patience: Option<Span>,
    /// How long it stays in force; absent: until the end of the run's `time_limit`.
    #[serde(default, rename = "for", skip_serializing_if = "Option::is_none")]
    pub lasts: Option<Span>,
    /// Whom it hits: nodes, or `@node` (`@src`, `@dest`), those of the event that `when` waited
    /// for. Empty: drawn by the seed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<NodeId>,
    /// Which of the nodes above stand for a part that they played: the node that plays it when the
    /// fault comes takes their place.
    #[serde(default, skip_serializing_if = "Roles::is_empty")]
    pub roles: Roles,
    /// The kind's own choices, such as `links` or `probability`; those missing are drawn.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub params: Map<String, Json>,
}

/// Parts that nodes play when a fault comes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Roles {
    /// It leads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<NodeId>,
    /// The event that the fault waited for is its deed, as for the target `@node`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
}

impl Roles {
    /// Whether no node plays any.
    pub fn is_empty(&self) -> bool {
        self.leader.is_none() && self.node.is_none()
    }
}

fn no_time() -> Span {
    Span(std::time::Duration::ZERO)
}

fn is_no_time(span: &Span) -> bool {
    span.0.is_zero()
}

/// A condition over what nodes trace and what they send; it comes true at one of those events.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Trigger {
    /// A named moment, such as `leader-elected`, in place of `trace` or `message`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moment: Option<String>,
    /// A trace event with this `ev`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace: Option<String>,
    /// A message of this type; `*`: of any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The trace event's node; absent: any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The message's link, such as `n1->n3`; either end may be `*`. Absent: any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// Whether the message counts when it is sent or when it arrives.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<Point>,
    /// Fields that the trace event must have: a value that must be equal, or `{ min = 5 }`.
    #[serde(rename = "where", skip_serializing_if = "Map::is_empty")]
    pub fields: Map<String, Json>,
    /// The how-manieth such event it is. Default: the first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u32>,
    /// How long after the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<Span>,
}

/// Which moment of a message's life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Point {
    /// Its sender has handed it over.
    #[default]
    Sent,
    /// It is about to be handed to its receiver.
    Arriving,
}

/// An operation that a client is to begin.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "WrittenOp")]
pub struct OpScript {
    /// The client, from 0. Each client's operations stand in the order of time.
    pub client: u32,
    /// Since the workload began; later if the client's operation before it has not ended.
    pub at: Span,
    /// The function: `read`, `write`, `cas`, …
    pub f: String,
    /// The key, where the model has keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Json>,
    /// The argument; absent: null.
    #[serde(default, skip_serializing_if = "Json::is_null")]
    pub value: Json,
    /// Where it is tried first; absent: where the client's last operation was served.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
}

/// An operation as files have it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenOp {
    client: u32,
    at: Span,
    f: String,
    key: Option<Json>,
    value: Option<Json>,
    /// The argument as JSON text: TOML has no null.
    value_json: Option<String>,
    node: Option<NodeId>,
}

impl TryFrom<WrittenOp> for OpScript {
    type Error = String;

    fn try_from(written: WrittenOp) -> Result<OpScript, String> {
        let WrittenOp { client, at, f, key, value, value_json, node } = written;
        let value = match (value, value_json) {
            (Some(_), Some(_)) => return Err("give `value` or `value_json`, not both".to_owned()),
            (value, None) => value.unwrap_or_default(),
            (None, Some(text)) => serde_json::from_str(&text)
                .map_err(|error| format!("`value_json` is no JSON: {error}: {text:.200}"))?,
        };
        Ok(OpScript { client, at, f, key, value, node })
    }
}

#[expect(deprecated, reason = "a released path")]
pub use crate::compat::Expect;

/// The `[expect]` table of a scenario file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Expectation {
    /// The check that the scenario violates.
    pub violation: String,
    /// The signature of that failure, such as `linearizable: stale-read`; `None`: any of the check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<String>,
}

impl Expectation {
    /// The table with these keys.
    pub fn new(violation: String, signature: Option<String>) -> Expectation {
        Expectation { violation, signature }
    }
}

impl FaultScript {
    /// Whether this can be a fault at all; that its kind exists is for the harness to know.
    ///
    /// # Errors
    /// [`Error::Setting`] names what is wrong and what would be right.
    pub fn validate(&self) -> Result<(), Error> {
        if self.lasts.is_some_and(|lasts| lasts.0.is_zero()) {
            let given = format!("for = \"0s\" of fault {}", self.kind);
            return Err(Error::setting(&given, "longer than nothing"));
        }
        if self.patience.is_some() && self.when.is_none() {
            let given = format!("patience of fault {}", self.kind);
            return Err(Error::setting(&given, "beside a `when`: there is nothing to wait for"));
        }
        match &self.when {
            Some(when) => when.validate(),
            None if self.targets.iter().any(|target| target.as_str().starts_with('@')) => {
                let given = format!("targets of fault {}", self.kind);
                Err(Error::setting(&given, "node ids: `@…` needs a `when`"))
            }
            None => Ok(()),
        }
    }
}

impl Trigger {
    /// Whether it names exactly one kind of event, and fields that go with it.
    ///
    /// # Errors
    /// [`Error::Setting`].
    pub fn validate(&self) -> Result<(), Error> {
        let given = || format!("when = {}", serde_json::json!(self));
        let kinds = [&self.moment, &self.trace, &self.message];
        if kinds.iter().filter(|kind| kind.is_some()).count() != 1 {
            let wanted = "a condition: it names one of `moment`, `trace`, `message`";
            return Err(Error::setting(&given(), wanted));
        }
        if let Some(link) = &self.link
            && Link::parse(link).is_none()
        {
            return Err(Error::setting(link, "a link such as `n1->n3`, `*->n3` or `c0->*`"));
        }
        if self.trace.is_some() && (self.link.is_some() || self.point.is_some()) {
            let wanted = "a condition: a trace event has a `node`, no `link` and no `point`";
            return Err(Error::setting(&given(), wanted));
        }
        if self.message.is_some() && (self.node.is_some() || !self.fields.is_empty()) {
            let wanted = "a condition: a message has a `link`, no `node` and no `where`";
            return Err(Error::setting(&given(), wanted));
        }
        if self.count == Some(0) {
            return Err(Error::setting(&given(), "a condition: `count` is from 1"));
        }
        Ok(())
    }
}

/// How much longer than in the recorded run a fault waits for its event.
const PATIENCE: Duration = Duration::from_millis(500);

/// How long before its event such a fault begins to wait, if the record does not say it.
const ARMED_BEFORE_NS: u64 = 1_000;

/// What a run's faults were, as a script that injects them again: the same kinds, targets and
/// choices under the same numbers. Faults that could do nothing are left out.
///
/// `ready_ns` is when the workload began (`run.json`'s `times.ready`). A fault that an event set
/// off waits for that event again, from the time at which it began to wait, and not much longer
/// than it did: in real time another run may go another way.
pub fn fault_scripts(events: &[FaultEvent], ready_ns: u64) -> Vec<FaultScript> {
    let healed: BTreeMap<u64, u64> = events
        .iter()
        .filter(|event| event.op == FaultOp::Heal)
        .map(|event| (event.id, event.time))
        .collect();
    let span = |ns: u64| Span(std::time::Duration::from_nanos(ns));
    events
        .iter()
        .filter(|event| event.op == FaultOp::Inject)
        .map(|event| {
            let mut when: Option<Trigger> = event
                .trigger
                .get("when")
                .filter(|_| event.trigger.get("expired").is_none())
                .and_then(|when| serde_json::from_value(when.clone()).ok());
            let mut armed_ns =
                when.as_ref().and(event.trigger.get("armed_ns")).and_then(Json::as_u64);
            let came_ns = event.time.saturating_sub(ready_ns);
            if let (Some(when), Some(armed)) = (&mut when, &mut armed_ns)
                && *armed > came_ns
            {
                // It joined the fault before it, and waited before its own time: from when on is not
                // recorded. The event that it came with was the last that it waited for.
                let after = when.after.map_or(0, |after| after.0.as_nanos() as u64);
                *armed = came_ns.saturating_sub(after + ARMED_BEFORE_NS);
                when.count = None;
            }
            let waited = armed_ns.map(|armed| event.time.saturating_sub(ready_ns + armed));
            // Planned where that is known: a run that was cut short healed it earlier.
            let lasted = healed.get(&event.id).map(|end| end.saturating_sub(event.time));
            // Data loss must stay on the same minority, whichever node triggers it.
            let loses_data = matches!(event.fault.as_str(), "restart-empty" | "restart-stale");
            let node = actor(&event.trigger).filter(|_| !loses_data);
            FaultScript {
                id: u32::try_from(event.id).ok(),
                kind: event.fault.clone(),
                at: span(armed_ns.unwrap_or_else(|| event.time.saturating_sub(ready_ns))),
                when,
                patience: waited.map(|ns| Span(Duration::from_nanos(ns) + PATIENCE)),
                lasts: event.lasts_ns.or(lasted).filter(|ns| *ns > 0).map(span),
                targets: event.targets.clone(),
                roles: Roles { leader: event.leader.clone(), node },
                params: event.params.clone(),
            }
        })
        .collect()
}

/// The node whose deed set a recorded fault off.
fn actor(trigger: &Json) -> Option<NodeId> {
    let event = trigger.get("event")?;
    let text = |field: &str| event.get(field).and_then(Json::as_str);
    let Some(Link { from, to }) = text("link").and_then(Link::parse) else {
        return text("node").map(NodeId::new);
    };
    Some(if text("point") == Some("arriving") { to } else { from })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use serde_json::json;

    use super::*;
    use crate::scenario::{Scenario, parse_toml};

    fn parse(text: &str) -> Result<Scenario, Error> {
        parse_toml(text, Path::new("s.toml"))
    }

    #[test]
    fn a_script_reads_as_people_write_it_and_keeps_through_json() {
        let scenario = parse(
            "faults = []\n\
             [[fault]]\nkind = \"kill-one\"\nat = \"1.25s\"\nfor = \"400ms\"\ntargets = [\"n1\"]\n\
             [[fault]]\nkind = \"pause-one\"\ntargets = [\"@node\"]\n\
             when = { trace = \"commit\", where = { idx = { min = 5 } }, count = 2, after = \"3ms\" }\n\
             [[fault]]\nid = 7\nkind = \"drop-all\"\nparams = { probability = 0.5 }\n\
             when = { message = \"append_entries\", link = \"n1->n3\", point = \"arriving\" }\n\
             [[op]]\nclient = 1\nat = \"20ms\"\nf = \"write\"\nkey = \"k0\"\nvalue = 3\n",
        )
        .unwrap();
        let resolved = scenario.resolve().unwrap();
        let [kill, pause, drop] = resolved.fault.as_slice() else { panic!("{resolved:?}") };
        assert_eq!((kill.at.0.as_millis(), kill.lasts.unwrap().0.as_millis()), (1250, 400));
        let when = pause.when.as_ref().unwrap();
        assert_eq!((when.count, &when.fields["idx"]), (Some(2), &json!({ "min": 5 })));
        assert_eq!(drop.when.as_ref().unwrap().point, Some(Point::Arriving));
        assert_eq!(resolved.op[0].value, json!(3));
        let json = serde_json::to_value(&resolved).unwrap();
        let again: crate::Resolved = serde_json::from_value(json).unwrap();
        assert_eq!(again, resolved);
    }

    #[test]
    fn scripts_that_make_no_sense_are_named() {
        for (text, expected) in [
            ("kind = \"kill-one\"\nfor = \"0s\"", "longer than nothing"),
            ("kind = \"kill-one\"\ntargets = [\"@node\"]", "needs a `when`"),
            ("kind = \"kill-one\"\nwhen = {}", "names one of `moment`"),
            ("kind = \"kill-one\"\npatience = \"1s\"", "nothing to wait for"),
            ("kind = \"a\"\nwhen = { trace = \"x\", message = \"y\" }", "names one of `moment`"),
            ("kind = \"a\"\nwhen = { message = \"x\", link = \"n1\" }", "a link such as"),
            ("kind = \"a\"\nwhen = { trace = \"x\", link = \"n1->n2\" }", "no `link`"),
            ("kind = \"a\"\nwhen = { message = \"x\", node = \"n2\" }", "no `node`"),
            ("kind = \"a\"\nwhen = { trace = \"x\", count = 0 }", "from 1"),
        ] {
            let error = parse(&format!("[[fault]]\n{text}\n")).unwrap().resolve().unwrap_err();
            assert!(error.to_string().contains(expected), "{text:?} gives {error}");
        }
        let error = parse("[[fault]]\nkind = \"kill-one\"\nfro = \"1s\"\n").unwrap_err();
        assert!(error.to_string().contains("unknown field `fro`"), "{error}");
    }

    #[test]
    fn what_a_run_recorded_becomes_a_script() {
        let inject = |id, time, trigger: Json| FaultEvent {
            targets: vec!["n1".into()],
            params: Map::from_iter([("halt_after".to_owned(), json!(2))]),
            trigger,
            lasts_ns: Some(500),
            leader: Some("n5".into()),
            ..FaultEvent::new(id, time, FaultOp::Inject, "kill-one")
        };
        let when = json!({ "trace": "leader" });
        let events = [
            inject(0, 1_100, json!("schedule")),
            FaultEvent::new(1, 1_200, FaultOp::Skip, "pause-one"),
            inject(
                2,
                1_900,
                json!({
                    "when": when, "armed_ns": 300, "late_ns": 0,
                    "event": { "message": "vote", "link": "n2->n3", "point": "arriving" },
                }),
            ),
            inject(3, 2_500, json!({ "when": when, "armed_ns": 700, "expired": true })),
            FaultEvent::new(0, 1_700, FaultOp::Heal, "kill-one"),
        ];
        let scripts = fault_scripts(&events, 1_000);
        let ids: Vec<_> = scripts.iter().map(|script| script.id.unwrap()).collect();
        assert_eq!(ids, [0, 2, 3]);
        let at: Vec<_> = scripts.iter().map(|script| script.at.0.as_nanos()).collect();
        assert_eq!(at, [100, 300, 1_500], "an event that never came is no condition");
        assert_eq!(scripts[1].when.as_ref().unwrap().trace.as_deref(), Some("leader"));
        assert_eq!(scripts[1].patience, Some(Span(Duration::from_nanos(600) + PATIENCE)));
        assert!(scripts[2].when.is_none() && scripts[2].patience.is_none());
        let roles = |leader: Option<&str>, node: Option<&str>| Roles {
            leader: leader.map(NodeId::new),
            node: node.map(NodeId::new),
        };
        assert_eq!(scripts[0].roles, roles(Some("n5"), None));
        assert_eq!(scripts[1].roles, roles(Some("n5"), Some("n3")));
        assert_eq!(scripts[0].lasts.unwrap().0.as_nanos(), 500);
        assert_eq!(scripts[0].params["halt_after"], json!(2));
    }

    #[test]
    fn a_fault_that_came_before_its_own_time_waits_from_just_before_its_event() {
        let mut joined = FaultEvent::new(1, 9_000_000, FaultOp::Inject, "kill-one");
        joined.trigger = json!({
            "when": { "message": "timeout_now", "count": 2, "after": "3ms" },
            "armed_ns": 50_000_000, "late_ns": 0, "event": {},
        });
        let scripts = fault_scripts(&[joined], 1_000_000);
        assert_eq!(scripts[0].at.0, Duration::from_nanos(5_000_000 - ARMED_BEFORE_NS));
        assert_eq!(scripts[0].when.as_ref().unwrap().count, None);
    }
}
