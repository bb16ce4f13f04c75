//! Translates the operations of `revisioned-kv` and `stream`, whose values are whole requests.
//!
//! Revisions and sequence numbers stay as recorded. Each write carries the one that it returned as
//! its `position`, by which the run translates later references.

use std::collections::{BTreeSet, HashMap, HashSet};

use checker::value::Value;
use checker::{message_stream, revisioned};
use engine::coordinator::position_in;
use results::history::edn_to_json;
use results::script::ScriptedOp;
use serde_json::Value as Json;

use super::recording::Operation;

/// The operations on which later ones depend, or that are too rare to thin out.
pub const STRUCTURAL: [&str; 9] = [
    "create",
    "subscribe",
    "unsubscribe",
    "drop",
    "purge",
    "lease-grant",
    "lease-revoke",
    "compact",
    "defragment",
];

/// The objects that a script has created so far.
#[derive(Default)]
pub struct Requests {
    /// The new id of each recorded lease.
    leases: HashMap<Option<i64>, u64>,
    streams: HashSet<Value>,
    revisions: BTreeSet<u64>,
    last_id: u64,
}

fn as_json(value: &Value) -> Json {
    let text = value.to_string();
    serde_json::from_str(&text).ok().or_else(|| edn_to_json(&text)).unwrap_or_default()
}

/// Whether the operation is the whole life of a watch, as in etcd's reports, and not one poll.
pub fn is_whole_watch(op: &Operation) -> bool {
    &*op.invocation.f == "watch" && op.invocation.value.field("stream").is_none()
}

impl Requests {
    pub fn stream(&mut self, op: &Operation) -> Option<ScriptedOp> {
        let (f, key) = (&*op.invocation.f, op.invocation.key.as_ref()?);
        self.streams.extend((f == "create").then(|| key.clone()));
        if !self.streams.contains(key) || !message_stream::OPERATIONS.contains(&f) {
            return None;
        }

        let position =
            op.result.as_ref().filter(|_| f == "publish").and_then(|it| position_in(&as_json(it)));
        let (key, value) = (Some(as_json(key)), as_json(&op.invocation.value));
        Some(ScriptedOp { f: f.into(), key, value, position, ..ScriptedOp::default() })
    }

    pub fn revisioned(&mut self, op: &Operation) -> Option<ScriptedOp> {
        let f = revisioned::OPERATIONS.into_iter().find(|it| **it == *op.invocation.f)?;
        let (mut value, result) =
            (as_json(&op.invocation.value), op.result.as_ref().map_or_default(as_json));
        value.as_object_mut()?.retain(|name, _| name != "untimed" && name != revisioned::OMITTED);

        if f == "lease-grant" {
            self.last_id += 1;
            self.leases.insert(
                result["lease"].as_i64().or(value["lease"].as_i64()).filter(|it| *it != 0),
                self.last_id,
            );
            value["lease"] = self.last_id.into();
        } else {
            self.rename_leases(&mut value);
        }
        if is_whole_watch(op) {
            // The workload's own streams have small numbers.
            self.last_id += 1;
            (value["stream"], value["prev_kv"]) = ((100 + self.last_id).into(), true.into());
            value["progress"] =
                items(&result["responses"]).any(|it| it["progress"].is_number()).into();
        }

        let position = position_in(&result).filter(|_| has_written(f, &value, &result));
        self.revisions.extend(position);
        // One missing write would otherwise fail all later comparisons of its key.
        if position.is_some() && result["succeeded"] == true && value.get("compare").is_some() {
            value["failure"] = value["success"].clone();
        }
        if let Some(revision) = value["revision"]
            .as_u64()
            .filter(|it| *it > 0 && f != "watch" && result["error"] != "future-revision")
        {
            value["revision"] =
                self.revisions.range(..=revision).next_back().copied().unwrap_or(1).into();
        }

        let is_complete = f != "lease-revoke" || value.get("lease").is_some();
        is_complete.then(|| ScriptedOp { f: f.into(), value, position, ..ScriptedOp::default() })
    }

    /// A request loses a lease that the script does not grant, and a comparison takes none for it.
    fn rename_leases(&self, request: &mut Json) {
        let Some(fields) = request.as_object_mut() else { return };
        let renamed = |old: &Json| self.leases.get(&old.as_i64()).copied();
        let lease = fields.remove("lease").as_ref().and_then(renamed);
        fields.extend(lease.map(|it| ("lease".to_owned(), it.into())));

        for (name, list) in fields {
            for item in list.as_array_mut().into_iter().flatten() {
                match item.get_mut("lease").filter(|_| name == "compare") {
                    Some(lease) => *lease = renamed(lease).unwrap_or(0).into(),
                    None => self.rename_leases(item),
                }
            }
        }
    }
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

/// Whether a request created the revision of its response.
fn has_written(f: &str, request: &Json, result: &Json) -> bool {
    let branch = &request[if result["succeeded"] == false { "failure" } else { "success" }];
    let has_deleted = |result: &Json| result["deleted"].as_u64() > Some(0);
    f == "put"
        || items(branch).any(|it| it["f"] == "put")
        || items(&result["results"]).chain([result]).any(has_deleted)
}
