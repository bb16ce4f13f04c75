//! Proves that reads are local: a node must show its state while all others are stopped.
//!
//! The workload `api` compares the states of nodes. If they forwarded the reads to one node, their
//! agreement would prove nothing.
//!
//! A partition would not expose a tool that follows a redirect. Two nodes are tried, because one of
//! them may be the leader.

use cluster::manifest::FinalState;
use cluster::net::FaultId;
use cluster::system::api::Api;
use protocol::NodeId;

use super::fields::differing;
use super::scanner::{Reading, Sample, Scanner};
use crate::coordinator::event::{Action, Nanos};
use crate::coordinator::nodes::{Nodes, Process};

/// Holds the stopped nodes. No fault has this id.
const HOLD: FaultId = FaultId(u32::MAX);

pub struct Locality {
    /// The states of the nodes that have yet to be tried, the current one last.
    untried: Vec<Sample>,
    is_holding: bool,
}

impl Locality {
    pub fn new(mut samples: Vec<Sample>) -> Locality {
        samples.truncate(if samples.len() > 1 { 2 } else { 0 });
        Locality { untried: samples, is_holding: false }
    }

    pub fn release(&mut self, nodes: &mut Nodes, out: &mut Vec<Action>) {
        self.is_holding = false;
        nodes.release(HOLD, out);
    }

    /// Takes the next step, and returns the result once it is known.
    pub fn advance(
        &mut self,
        now: Nanos,
        (api, scanner): (&Api, &mut Scanner),
        nodes: &mut Nodes,
        out: &mut Vec<Action>,
    ) -> Option<FinalState> {
        if let Some((node, reading)) = scanner.advance(now, out).and_then(|mut it| it.pop()) {
            self.release(nodes, out);
            if let Some(why) = failure(api, &self.untried.pop()?, reading) {
                return Some(FinalState::NotLocal(format!(
                    "{node} does not show its state while the other nodes are stopped ({why})"
                )));
            }
        }

        let Some(Sample { node, fence, .. }) = self.untried.last() else {
            return Some(FinalState::Compared);
        };
        let running = nodes
            .iter()
            .filter(|it| it.id != *node && it.process == Process::Running && !it.paused);
        let running: Vec<NodeId> = running.map(|it| it.id.clone()).collect();
        if !self.is_holding && nodes.unsettled().is_empty() {
            self.is_holding = true;
            running.iter().for_each(|other| nodes.pause(other, HOLD, out));
        }
        if self.is_holding && running.is_empty() && scanner.is_idle() {
            scanner.begin(now, *fence, vec![node.clone()], out);
        }
        None
    }
}

/// A value may have changed by itself, but a read that worked must still work.
fn failure(api: &Api, before: &Sample, reading: Reading) -> Option<String> {
    match reading {
        Reading::Behind(why) | Reading::Failed(why) => Some(why),
        Reading::Shown(sample) => {
            let field =
                differing(api, [before, &sample]).into_iter().find(|it| it.pointer.is_empty())?;
            Some(format!("`{}` gives {}", field.read, field.values[1]))
        }
    }
}
