//! Detects a workload that the system does not implement: a configuration error, not a finding.
//!
//! An operation type is unsupported if nodes reject it and no node has ever executed it. Rejections
//! of a type that has succeeded are ordinary failures, which `liveness` judges.

use std::collections::{BTreeMap, BTreeSet};

use cluster::manifest::REJECTIONS;
use protocol::NodeId;
use workloads::Outcome;
use workloads::generator::Generators;

use crate::coordinator::event::Complete;
use crate::coordinator::limits::{REJECTIONS_BY_ALL, REJECTIONS_BY_SOME};

/// The one optional operation type: registers without compare-and-set are tested with reads and
/// writes alone.
const OPTIONAL: &str = "cas";

/// The outcomes of each operation type so far.
pub struct Support {
    workloads: Vec<String>,
    clients: usize,
    nodes: usize,
    probe_rejected_by: BTreeSet<NodeId>,
    /// Keyed by workload, `f`, and whether the operation is a transaction that writes.
    types: BTreeMap<(usize, &'static str, bool), Outcomes>,
}

#[derive(Default)]
struct Outcomes {
    was_executed: bool,
    rejections: u64,
    rejected_by: BTreeSet<NodeId>,
    error: String,
}

impl Support {
    pub fn new(workloads: &Generators, clients: usize, nodes: usize) -> Support {
        let workloads = workloads.judged_by().map(|(name, _)| name.to_owned()).collect();
        Support {
            workloads,
            clients,
            nodes,
            probe_rejected_by: BTreeSet::new(),
            types: BTreeMap::new(),
        }
    }

    /// Counts a completed operation.
    pub fn completed(&mut self, operation: &Complete) {
        let workload = operation.process as usize % self.clients % self.workloads.len();
        let mut steps = operation.value.as_array().into_iter().flatten();
        let writes = operation.f == "txn" && steps.any(|step| step[0] != "r");
        let outcomes = self.types.entry((workload, operation.f, writes)).or_default();
        match &operation.outcome {
            Outcome::Fail(error) if REJECTIONS.contains(&error.as_str()) => {
                outcomes.rejections += 1;
                outcomes.rejected_by.extend(operation.node.clone());
                outcomes.error.clone_from(error);
            }
            Outcome::Fail(error) => outcomes.was_executed |= error == "precondition-failed",
            Outcome::Ok(_) => outcomes.was_executed = true,
            Outcome::Info(_) => {}
        }
    }

    /// The configuration error, once it is established. At the end of a run (`is_final`) one
    /// rejection is enough.
    pub fn error(&self, is_final: bool) -> Option<String> {
        let (workload, f, outcomes) = self.rejected().find(|(_, f, outcomes)| {
            let is_unanimous = outcomes.rejected_by.len() == self.nodes;
            let needed = if is_unanimous { REJECTIONS_BY_ALL } else { REJECTIONS_BY_SOME };
            *f != OPTIONAL && (is_final || outcomes.rejections >= needed)
        })?;
        Some(message(workload, f, &outcomes.error))
    }

    /// Counts a rejection of the first workload's readiness probe. Returns the configuration error
    /// once all nodes have rejected it.
    pub fn probe_rejected(&mut self, node: NodeId, request: &str) -> Option<String> {
        self.probe_rejected_by.insert(node);
        let is_unanimous = self.probe_rejected_by.len() == self.nodes;
        is_unanimous.then(|| message(&self.workloads[0], request, "not-supported"))
    }

    /// The optional operation type, if the system lacks it.
    pub fn untested(&self) -> Option<&'static str> {
        self.rejected().map(|(_, f, _)| f).find(|f| *f == OPTIONAL)
    }

    fn rejected(&self) -> impl Iterator<Item = (&str, &'static str, &Outcomes)> {
        let rejected = self.types.iter().filter(|(_, it)| it.rejections > 0 && !it.was_executed);
        rejected.map(|((workload, f, _), it)| (self.workloads[*workload].as_str(), *f, it))
    }
}

fn message(workload: &str, request: &str, error: &str) -> String {
    format!(
        "the system does not support the workload `{workload}`: it answers `{request}` with \
         {error}; choose another --workload, or implement the request in the node or its client \
         program"
    )
}
