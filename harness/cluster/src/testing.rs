//! Helpers for the unit tests of all the harness's crates.

use std::sync::Arc;

use protocol::NodeId;
use protocol::trace::{Apply, ChainHash, Head, RequestId, TRACE_FORMAT, TraceEvent, TraceKind};
use results::manifest::{RunManifest, RunOutcome, WorkloadModel};
use serde_json::json;

use crate::manifest::Manifest;
use crate::nemesis::needs::{Need, Steps, is_fault};
use crate::system::api::Api;
use crate::system::{System, SystemError};

/// The manifest of a completed run with the default scenario, in which nothing happened.
pub fn manifest() -> Manifest {
    let model = WorkloadModel { name: "cas-register".into(), init: None };
    let promises =
        json!({ "family": "raft", "durable": true, "retry_safe": false, "peer_delivery": "lossy" });
    let promises = serde_json::from_value(promises).unwrap();
    Manifest::new(RunManifest {
        outcome: RunOutcome::Completed,
        seed: 1,
        nodes: ["n1", "n2", "n3"].map(NodeId::new).into(),
        ..RunManifest::new("test", Default::default(), model, promises)
    })
}

/// A trace line in which a node applies the entry `index`, created by `request` (client, `msg_id`).
pub fn applied(node: &NodeId, seq: u64, index: u64, request: Option<(&str, u64)>) -> String {
    let head = Head { v: TRACE_FORMAT, node: node.clone(), inc: 0, seq, t_ns: 0, term: 3 };
    let req = request.map(|(client, msg_id)| RequestId { client: client.into(), msg_id });
    let (ch, result) = (ChainHash(index), serde_json::Value::Null);
    let apply = Apply { idx: index, entry_term: 2, ch, req, result };
    TraceEvent { head, kind: TraceKind::Apply(apply) }.to_line()
}

/// Steps from a list with commas, in which each name that is no fault is an operation.
pub fn steps(names: &str) -> Steps {
    let names = names.split(", ").filter(|it| !it.is_empty());
    names.map(|it| if is_fault(it) { Need::Fault(it) } else { Need::Operation(it) }).collect()
}

/// The part of a system file that declares [`api`].
pub const API: &str = "ports.client = 1\n[api]\nfence = { write = 'PUT /f {value}', read = 'GET /f' }\n\
        values.key = 'a|a|b'\n[api.groups.kv]\nstate = 'GET /<key>'\ncommands = '''\nPUT /kv/<key> 1\n\
        PUT /kv/<key> 2\n'''\n[api.groups.ids]\nstate = 'GET /ids'\n\
        commands = ['POST /ids => id = /ID', 'DELETE /ids/<id>']";

pub fn api() -> Arc<Api> {
    system(API).unwrap().api.unwrap()
}

/// Parses a minimal system file with these additional keys.
pub fn system(keys: &str) -> Result<System, SystemError> {
    let model = "family = \"none\"\ndurable = true\nretry_safe = false\npeer_delivery = \"fifo\"";
    System::parse(&format!("name = \"x\"\ncommand = [\"x\"]\n{keys}\n[model]\n{model}\n"), "x.toml")
}
