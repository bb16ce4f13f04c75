//! Writes `status.jsonl`, and marks the first sample after state was discarded by design.
//!
//! The samples are the nodes' replies to `status`, and the checker compares their terms and log
//! positions over time. That assumes stable storage. Without the mark `fresh`, a restore or a wiped
//! node would look like a violation.

use std::collections::BTreeSet;

use cluster::manifest::Manifest;
use protocol::NodeId;
use protocol::message::{RaftStatus, Status};
use results::fault_log::{FaultEvent, FaultOp};
use results::json_log::JsonLogWriter;
use results::status_log::{STATUS_FORMAT, StatusLine, StatusRecord};
use results::{Error, RunDir};

use crate::coordinator::event::{Change, Nanos};

pub struct Statuses {
    log: JsonLogWriter<StatusLine>,
    /// Byzantine nodes: their `status` is untrusted, so it is not recorded.
    byzantine: Vec<NodeId>,
    /// The nodes that may lose state in any restart.
    forgetful: BTreeSet<NodeId>,
    is_fresh: bool,
}

impl Statuses {
    pub(super) fn create(run: &RunDir, manifest: &Manifest) -> Result<Statuses, Error> {
        let forgetful = manifest.nodes.iter().filter(|_| manifest.internal.kills_discard_state);
        Ok(Statuses {
            log: JsonLogWriter::create(&run.statuses())?,
            byzantine: manifest.byzantine.clone(),
            forgetful: forgetful.cloned().collect(),
            is_fresh: false,
        })
    }

    pub(super) fn write(
        &mut self,
        time: Nanos,
        (node, incarnation): (&NodeId, u32),
        status: &Status,
        mut raft: Option<RaftStatus>,
    ) -> Result<(), Error> {
        if self.byzantine.contains(node) {
            return Ok(());
        }
        if let Some(raft) = &mut raft {
            raft.fresh |= std::mem::take(&mut self.is_fresh);
        }
        let (v, node) = (STATUS_FORMAT, node.clone());
        let Status { role, term, commit, applied, .. } = status.clone();
        let record = StatusRecord { v, time, node, incarnation, role, term, commit, applied };
        self.log.write(&StatusLine::new(record, raft))
    }

    pub(super) fn flush(&mut self) -> Result<(), Error> {
        self.log.flush()
    }

    pub(super) fn fault(&mut self, event: &FaultEvent) {
        if event.op == FaultOp::Skip {
            return;
        }
        // A node may notice its corruption only in a later restart.
        if event.fault.starts_with("damage-") {
            self.forgetful.extend(event.targets.iter().cloned());
        }
        // The process loses its volatile state within one incarnation.
        self.is_fresh |= event.fault == "process-kill";
    }

    pub(super) fn started(&mut self, node: &NodeId, incarnation: u32) {
        self.is_fresh |= incarnation > 0 && self.forgetful.contains(node);
    }

    /// Records that a stopped node gets different data or a different command.
    pub fn changed(&mut self, change: &Change) {
        self.is_fresh |= !matches!(change, Change::Version { .. });
    }
}

#[cfg(test)]
mod tests {
    use results::status_log::read_status_lines;

    use super::*;

    #[test]
    fn only_discarded_state_makes_the_next_sample_fresh() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut statuses = Statuses::create(&run, &cluster::testing::manifest()).unwrap();
        let [n1, n2] = ["n1", "n2"].map(NodeId::new);
        let damage = FaultEvent::new(0, 0, FaultOp::Inject, "damage-flip");
        statuses.fault(&FaultEvent { targets: vec![n2.clone()], ..damage });
        let status = Status { role: String::new(), term: 1, leader: None, commit: 0, applied: 0 };
        let mut is_fresh_after = |step: &dyn Fn(&mut Statuses)| {
            step(&mut statuses);
            for raft in [None, Some(RaftStatus::default())] {
                statuses.write(0, (&n1, 0), &status, raft).unwrap();
            }
            statuses.flush().unwrap();
            read_status_lines(&run.statuses()).unwrap().pop().unwrap().raft.unwrap().fresh
        };
        assert!(is_fresh_after(&|it| it.started(&n2, 1)));
        assert!(!is_fresh_after(&|it| it.started(&n1, 1)));
        assert!(is_fresh_after(&|it| it.changed(&Change::Named("join".into()))));
        assert!(!is_fresh_after(&|it| it.changed(&Change::Version { upgraded: true })));
    }
}
