//! Helpers shared by unit tests.

use protocol::NodeId;
use protocol::trace::{Apply, ChainHash, Head, RequestId, TRACE_FORMAT, TraceEvent, TraceKind};
use results::manifest::{RunManifest, RunOutcome, WorkloadModel};
use serde_json::json;

use crate::manifest::Manifest;

/// The manifest of a completed run with the default scenario, in which nothing happened.
pub(crate) fn manifest() -> Manifest {
    let model = WorkloadModel { name: "cas-register".into(), init: None };
    let promises =
        json!({ "family": "raft", "durable": true, "retry_safe": false, "peer_delivery": "lossy" });
    let promises = serde_json::from_value(promises).unwrap();
    Manifest::new(update!(RunManifest {
        outcome: RunOutcome::Completed,
        seed: 1,
        nodes: ["n1", "n2", "n3"].map(NodeId::new).into(),
        ..RunManifest::new("test", Default::default(), model, promises)
    }))
}

/// A trace line in which a node applies the entry `index`, created by `request` (client, `msg_id`).
pub(crate) fn applied(node: &NodeId, seq: u64, index: u64, request: Option<(&str, u64)>) -> String {
    let head = Head { v: TRACE_FORMAT, node: node.clone(), inc: 0, seq, t_ns: 0, term: 3 };
    let req = request.map(|(client, msg_id)| RequestId { client: client.into(), msg_id });
    let (ch, result) = (ChainHash(index), serde_json::Value::Null);
    let apply = Apply { idx: index, entry_term: 2, ch, req, result };
    TraceEvent { head, kind: TraceKind::Apply(apply) }.to_line()
}
