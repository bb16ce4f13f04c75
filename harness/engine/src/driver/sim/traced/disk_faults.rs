//! Passes disk faults to the tracer, and their effects to the coordinator.
//!
//! The tracer intercepts a node's file operations with ptrace, and makes them fail or block. An
//! affected operation is the evidence that the fault took effect, and explains a later exit of the
//! node.

use std::path::Path;

use cluster::net::FaultId;
use protocol::NodeId;
use tracer::{DiskEffect, DiskFault};

use super::limits::FOLDER;
use super::machine::Traced;
use crate::coordinator::event::{DiskHit, Event};
use crate::driver::sim::event_loop::Driver as _;

impl Traced {
    pub(super) fn add_disk_fault(&mut self, node: &NodeId, id: FaultId, fault: DiskFault) {
        let Some(at) = self.sim.index(node) else { return };
        self.sim.mark_output(node, self.nodes[at].incarnation);
        let dir = if self.sim.launcher.container(node).is_some() {
            "/".into()
        } else {
            Path::new(FOLDER).join("data")
        };
        self.machine.add_disk_fault(id.0, at, dir, fault);
    }

    /// Reports the effects of disk faults. Call this before reporting the other events of a time
    /// slice, because those events may heal the fault.
    pub(super) fn report_disk_hits(&mut self) {
        let hits = self.machine.take_disk_fault_hits().into_iter().map(|hit| DiskHit {
            node: self.nodes[hit.host].id.clone(),
            incarnation: self.nodes[hit.host].incarnation,
            fault: FaultId(hit.id),
            file: hit.path.to_string_lossy().into_owned(),
            is_error: hit.effect != DiskEffect::Stall,
        });
        let hits: Vec<DiskHit> = hits.collect();
        if !hits.is_empty() {
            self.dispatch(Event::DiskHits(hits));
        }
    }
}
