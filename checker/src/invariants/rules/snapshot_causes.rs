//! Blames the handling of a snapshot, if that is where a node removed entries or lowered an index.
//!
//! The rules notice the removal, and would cite AppendEntries or the node's volatile state.

use crate::invariants::citation::DISCARD_LOG;
use crate::invariants::outcome::finding::Witness;
use crate::invariants::outcome::violation::Violation;
use crate::invariants::place::Place;
use crate::invariants::state::cluster::Cluster;

const ADVICE: &str = "A node that already has a snapshot's last entry must keep the later entries, \
    its commit index and its state machine.";

pub(crate) fn explain(violation: &mut Violation, cluster: &Cluster) {
    let Some(step) = violation.step_events().last() else { return };
    let Some(node) = cluster.names.find(&step.node) else { return };
    let place = Place { node: node as u8, incarnation: step.incarnation, seq: step.seq };
    let Some(snapshot) = cluster.snapshot_effects.cause(place) else { return };

    let what = format!("replaces its log up to index {} with a snapshot", snapshot.idx);
    violation.why += &format!(". In the same step, {} {what}", step.node);
    (violation.citation, violation.advice) = (Some(DISCARD_LOG), Some(ADVICE));

    if snapshot.place < place {
        violation.step = violation.events.len()..violation.events.len() + 1;
    }
    violation.events.push(Witness::new(&cluster.names, snapshot.place, None, what));
}
