//! Scripted faults and operations, which a scenario lists instead of drawing them from the seed.
//!
//! A [`ScriptedFault`] is a `[[fault]]` of a scenario file, and a [`ScriptedOp`] is an `[[op]]`.
//! Each is self-contained: removing one does not change the others, so failing runs shrink well.
//! [`scripted_faults`] converts a run's `faults.jsonl` to scripts for replay.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use crate::fault_log::{Cause, FaultEvent, FaultOp};
pub use crate::trigger::{EventTrigger, Point};
use crate::{Error, Span};

/// The first default id of scripted faults, above the ids of random faults.
pub const SCRIPT_IDS: u32 = 1_000;

/// A fault to inject at a given time or trigger.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ScriptedFault {
    /// Its id, which also seeds its random decisions about individual messages. Default: 1000 plus
    /// its position in the file, which avoids the ids of random faults. Scripts that whitewater
    /// writes set it, and a run may skip only the faults that have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<u32>,
    /// A kind that `whitewater list faults` names.
    pub kind: String,
    /// The injection time, since the start of the workload. With `when`, the trigger is armed at
    /// this time instead. Default: 0s.
    #[serde(default, skip_serializing_if = "is_zero_span")]
    pub at: Span,
    /// The trigger that the fault waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<EventTrigger>,
    /// The trigger's timeout, after which the fault is injected anyway. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub patience: Option<Span>,
    /// Its duration. Default: until the run's `time_limit`.
    #[serde(default, rename = "for", skip_serializing_if = "Option::is_none")]
    pub lasts: Option<Span>,
    /// The target nodes. `@node`, `@src` and `@dest` refer to the event that matched `when`. If
    /// empty, they are drawn from the seed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<NodeId>,
    /// Targets that stand for a role. Each is replaced by the node that has the role at injection
    /// time.
    #[serde(default, skip_serializing_if = "Roles::is_empty")]
    pub roles: Roles,
    /// Parameters of the kind, such as `links` or `probability`. Missing ones are drawn from the
    /// seed.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub params: Map<String, Json>,
}

/// The roles of nodes when a fault is injected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Roles {
    /// The leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<NodeId>,
    /// The node of the triggering event, as for the target `@node`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
}

impl Roles {
    /// Whether no role is assigned.
    pub fn is_empty(&self) -> bool {
        self.leader.is_none() && self.node.is_none()
    }
}

fn is_zero_span(span: &Span) -> bool {
    span.0.is_zero()
}

/// An operation for a client to invoke.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(try_from = "RawOp")]
#[cfg_attr(feature = "schema", schemars(!try_from, deny_unknown_fields))]
#[cfg_attr(feature = "schema", schemars(transform = as_raw_op))]
pub struct ScriptedOp {
    /// The client, from 0. Each client's operations must be in time order.
    pub client: u32,
    /// The invocation time, since the start of the workload. The invocation also waits for the
    /// client's previous operation to complete. With `when`, the trigger is armed at this time.
    pub at: Span,
    /// The trigger that the operation waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<EventTrigger>,
    /// The function: `read`, `write`, `cas`, …
    pub f: String,
    /// The key, where the model has keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Json>,
    /// The argument; absent: null.
    #[serde(default, skip_serializing_if = "Json::is_null")]
    pub value: Json,
    /// The node to try first, or `@node` for the node of the triggering event. Default: the node
    /// that served the client's last operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The node that stands for the leader. If another node leads at the invocation, the two change
    /// places in `node`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<NodeId>,
    /// The number by which later operations refer to the revision or sequence number that this one
    /// returns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<u64>,
    /// For the SQL client: one entry for each micro-operation, and one for the commit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub statements: Vec<ScriptedStatement>,
}

/// When and how the SQL client executes a step of a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ScriptedStatement {
    /// Its earliest time, since the invocation of the transaction.
    pub at: Span,
    /// How it finds its row. By default a read uses the key, and a write is an upsert.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<Access>,
}

/// How a statement finds its row. A write that finds none inserts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Access {
    /// By the primary key.
    Key,
    /// By a secondary index.
    Index,
}

/// The steps `[FUNCTION, KEY, VALUE]` of an operation's value, if it is a transaction.
pub fn micro_operations(value: &Json) -> Option<&[Json]> {
    let is_step = |it: &Json| it[0].is_string() && it.as_array().is_some_and(|it| it.len() == 3);
    value.as_array().map(Vec::as_slice).filter(|all| !all.is_empty() && all.iter().all(is_step))
}

/// The file representation of a [`ScriptedOp`].
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawOp {
    client: u32,
    at: Option<Span>,
    when: Option<EventTrigger>,
    f: String,
    key: Option<Json>,
    value: Option<Json>,
    /// The argument as JSON text: TOML has no null.
    value_json: Option<String>,
    node: Option<NodeId>,
    leader: Option<NodeId>,
    position: Option<u64>,
    #[serde(default)]
    statements: Vec<ScriptedStatement>,
}

/// Adds the differences of [`RawOp`] to the schema of [`ScriptedOp`], which documents the keys.
#[cfg(feature = "schema")]
fn as_raw_op(schema: &mut schemars::Schema) {
    schema.insert("required".to_owned(), ["client", "f"].into());
    schema.ensure_object()["properties"]["value_json"] = serde_json::json!({
        "type": "string",
        "description": "In place of `value`, the argument as JSON text: TOML has no null.",
    });
}

impl TryFrom<RawOp> for ScriptedOp {
    type Error = String;

    fn try_from(raw: RawOp) -> Result<ScriptedOp, String> {
        let RawOp {
            client,
            at,
            when,
            f,
            key,
            value,
            value_json,
            node,
            leader,
            position,
            statements,
        } = raw;
        let at = at.or(when.as_ref().map(|_| Span::default())).ok_or("missing field `at`")?;
        let value = match (value, value_json) {
            (Some(_), Some(_)) => return Err("give `value` or `value_json`, not both".to_owned()),
            (value, None) => value.unwrap_or_default(),
            (None, Some(text)) => serde_json::from_str(&text)
                .map_err(|error| format!("`value_json` is not JSON: {error}: {text:.200}"))?,
        };

        let needed = micro_operations(&value).map(|it| it.len() + 1);
        if let Some(needed) = needed.filter(|it| !statements.is_empty() && statements.len() != *it)
        {
            return Err(format!(
                "`statements` needs {needed} entries: one for each micro-operation, and one for the commit"
            ));
        }
        Ok(ScriptedOp { client, at, when, f, key, value, node, leader, position, statements })
    }
}

/// The `[expect]` table of a scenario file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Expectation {
    /// The check that the scenario violates.
    pub violation: String,
    /// The signature of that failure, such as `linearizable: stale-read`. Default: any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<String>,
    /// What `shrink` measured. Old and handwritten files have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evidence: Option<FailureEvidence>,
}

/// The table `[expect.evidence]`: on which build a scenario failed, and how often.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct FailureEvidence {
    /// How many of the `runs` had the failure.
    pub failed: u32,
    /// The runs under other seeds, or in real time.
    pub runs: u32,
    /// The version of whitewater's schedule.
    pub schedule: Option<u32>,
    /// The abbreviated digests of the system's programs and files, by name.
    #[serde(default)]
    pub binaries: BTreeMap<String, String>,
}

impl Expectation {
    /// The table with these keys.
    pub fn new(violation: String, signature: Option<String>) -> Expectation {
        Expectation { violation, signature, evidence: None }
    }
}

impl ScriptedFault {
    /// Validates everything but the kind, which only the harness knows.
    ///
    /// # Errors
    /// [`Error::Setting`].
    pub fn validate(&self) -> Result<(), Error> {
        if self.lasts.is_some_and(|lasts| lasts.0.is_zero()) {
            let given = format!("for = \"0s\" of fault {}", self.kind);
            return Err(Error::setting(&given, "a positive duration"));
        }
        if self.patience.is_some() && self.when.is_none() {
            let given = format!("patience of fault {}", self.kind);
            return Err(Error::setting(&given, "allowed without a `when`"));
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

/// The extra time for which a replayed fault waits for its trigger.
const TRIGGER_SLACK: Duration = Duration::from_millis(500);

/// How long before its event a trigger is armed, if the arming time was not recorded.
const ARMED_BEFORE_NS: u64 = 1_000;

/// Converts a fault log to scripts with the same ids, kinds, targets and parameters. Skipped faults
/// are omitted.
///
/// `ready_ns` is the start of the workload (`times.ready` in `run.json`). A triggered fault is
/// armed at its original time, and times out shortly after its original delay, because a real-time
/// replay may diverge.
pub fn scripted_faults(events: &[FaultEvent], ready_ns: u64) -> Vec<ScriptedFault> {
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
            let (mut when, mut armed_ns, actor) = match event.cause() {
                Cause::Fired { when, armed_ns, event, .. } => {
                    (Some(*when), armed_ns, event.actor())
                }
                _ => (None, None, None),
            };

            let injected_ns = event.time.saturating_sub(ready_ns);
            if let (Some(when), Some(armed)) = (&mut when, &mut armed_ns)
                && *armed > injected_ns
            {
                // The fault was injected before `armed_ns`: it was chained to the previous fault
                // and armed early, at an unrecorded time. Only the event that fired the trigger is
                // known, so arm the trigger just before that event.
                let after = when.after.map_or(0, |after| after.0.as_nanos() as u64);
                *armed = injected_ns.saturating_sub(after + ARMED_BEFORE_NS);
                when.count = None;
            }

            // Sites exist only in deterministic runs, whose triggers need no timeout.
            let is_site = when.as_ref().is_some_and(|it| it.site.is_some());
            let waited = armed_ns.map(|armed| event.time.saturating_sub(ready_ns + armed));
            let waited = waited.filter(|_| !is_site);

            // Use the measured duration only if no planned duration was recorded, because an
            // aborted run heals its faults early.
            let lasted = healed.get(&event.id).map(|end| end.saturating_sub(event.time));
            // These faults destroy data. They keep their recorded targets, whichever node fires the
            // trigger in a replay, so that data loss stays confined to the same minority of nodes.
            let loses_data = matches!(event.fault.as_str(), "restart-empty" | "restart-stale");
            let node = actor.filter(|_| !loses_data);

            // A stall holds the thread that fires its trigger, which may be any node's.
            let is_on_any_node = event.fault == "stall"
                && when.as_ref().is_some_and(|it| it.site.is_some() && it.node.is_none());

            ScriptedFault {
                id: u32::try_from(event.id).ok(),
                kind: event.fault.clone(),
                at: span(armed_ns.unwrap_or_else(|| event.time.saturating_sub(ready_ns))),
                when,
                patience: waited.map(|ns| Span(Duration::from_nanos(ns) + TRIGGER_SLACK)),
                lasts: event.lasts_ns.or(lasted).filter(|ns| *ns > 0).map(span),
                targets: if is_on_any_node { Vec::new() } else { event.targets.clone() },
                roles: Roles { leader: event.leader.clone(), node },
                params: event.params.clone(),
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use serde_json::json;

    use super::*;
    use crate::scenario::{PartialSettings, parse_toml};

    fn parse(text: &str) -> Result<PartialSettings, Error> {
        parse_toml(text, Path::new("s.toml"))
    }

    #[test]
    fn a_script_parses_from_toml_and_round_trips_through_json() {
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
        let again: crate::Settings = serde_json::from_value(json).unwrap();
        assert_eq!(again, resolved);
    }

    #[test]
    fn invalid_scripts_are_rejected() {
        for (text, expected) in [
            ("kind = \"kill-one\"\nfor = \"0s\"", "a positive duration"),
            ("kind = \"kill-one\"\ntargets = [\"@node\"]", "needs a `when`"),
            ("kind = \"kill-one\"\nwhen = {}", "names one of `moment`"),
            ("kind = \"kill-one\"\npatience = \"1s\"", "without a `when`"),
            ("kind = \"a\"\nwhen = { trace = \"x\", message = \"y\" }", "names one of `moment`"),
            ("kind = \"a\"\nwhen = { message = \"x\", link = \"n1\" }", "a link such as"),
            ("kind = \"a\"\nwhen = { trace = \"x\", link = \"n1->n2\" }", "no `link`"),
            ("kind = \"a\"\nwhen = { message = \"x\", node = \"n2\" }", "no `node`"),
            ("kind = \"a\"\nwhen = { trace = \"x\", count = 0 }", "at least 1"),
            ("kind = \"a\"\nwhen = { site = \"x\", trace = \"y\" }", "names one of `moment`"),
            ("kind = \"a\"\nwhen = { site = \"x\", link = \"n1->n2\" }", "a site has a name"),
            ("kind = \"a\"\nwhen = { site = \"\" }", "a site has a name"),
            ("kind = \"a\"\n[[op]]\nclient = 0\nf = \"read\"\nwhen = {}", "names one of"),
        ] {
            let error = parse(&format!("[[fault]]\n{text}\n")).unwrap().resolve().unwrap_err();
            assert!(error.to_string().contains(expected), "{text:?} gives {error}");
        }
        let error = parse("[[fault]]\nkind = \"kill-one\"\nfro = \"1s\"\n").unwrap_err();
        assert!(error.to_string().contains("unknown field `fro`"), "{error}");
    }

    #[test]
    fn a_fault_log_converts_to_scripts() {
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
        let scripts = scripted_faults(&events, 1_000);
        let ids: Vec<_> = scripts.iter().map(|script| script.id.unwrap()).collect();
        assert_eq!(ids, [0, 2, 3]);
        let at: Vec<_> = scripts.iter().map(|script| script.at.0.as_nanos()).collect();
        assert_eq!(at, [100, 300, 1_500], "an event that never came is no condition");
        assert_eq!(scripts[1].when.as_ref().unwrap().trace.as_deref(), Some("leader"));
        assert_eq!(scripts[1].patience, Some(Span(Duration::from_nanos(600) + TRIGGER_SLACK)));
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
    fn a_stall_has_a_target_only_if_its_trigger_names_that_node() {
        let targets = |when: Json| {
            let stall = FaultEvent {
                targets: vec!["n1".into()],
                trigger: json!({
                    "when": when, "armed_ns": 0, "late_ns": 0, "event": { "node": "n1" },
                }),
                ..FaultEvent::new(0, 9, FaultOp::Inject, "stall")
            };
            scripted_faults(&[stall], 0)[0].targets.len()
        };
        assert_eq!(targets(json!({ "site": "apply" })), 0);
        assert_eq!(targets(json!({ "site": "apply", "node": "n1" })), 1);
    }

    #[test]
    fn a_chained_fault_is_armed_just_before_its_event() {
        let mut joined = FaultEvent::new(1, 9_000_000, FaultOp::Inject, "kill-one");
        joined.trigger = json!({
            "when": { "message": "timeout_now", "count": 2, "after": "3ms" },
            "armed_ns": 50_000_000, "late_ns": 0, "event": { "node": "n1" },
        });
        let scripts = scripted_faults(&[joined], 1_000_000);
        assert_eq!(scripts[0].at.0, Duration::from_nanos(5_000_000 - ARMED_BEFORE_NS));
        assert_eq!(scripts[0].when.as_ref().unwrap().count, None);
    }
}
