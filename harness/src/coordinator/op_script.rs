//! Operations that a scenario spells out: which client begins which, when, and where.

use std::collections::{BTreeSet, VecDeque};

use protocol::NodeId;
use results::script::OpScript;
use workloads::Operation;
use workloads::behaviour::Behaviours;

use super::event::{ClientIndex, Nanos, nanos};

/// The operations still to come of each client.
pub struct Script {
    /// The next one first.
    queues: Vec<VecDeque<Scripted>>,
    /// What touched each key first, or did the same without one, and whose that was.
    touches: Vec<(ClientIndex, Operation)>,
    /// When the workload began.
    began: Nanos,
    /// After the last heal: reads are added, so that one sees whether the cluster serves.
    pub probing: bool,
    probes: usize,
}

/// An operation to come.
pub struct Scripted {
    /// Since the workload began.
    pub at: Nanos,
    pub operation: Operation,
    /// Where it is tried first.
    pub node: Option<usize>,
}

impl Script {
    /// The operations of `clients` clients on these nodes.
    pub fn new(list: Vec<(OpScript, Operation)>, clients: usize, nodes: &[NodeId]) -> Script {
        let mut queues: Vec<VecDeque<Scripted>> = (0..clients).map(|_| VecDeque::new()).collect();
        let mut seen = BTreeSet::new();
        let mut touches = Vec::new();
        for (script, operation) in list {
            let touched = match &operation.key {
                Some(key) => key.to_string(),
                None => format!("{} {}", operation.f, operation.value),
            };
            if seen.insert(touched) {
                touches.push((script.client as ClientIndex, operation.clone()));
            }
            let node = script.node.and_then(|node| nodes.iter().position(|id| *id == node));
            let at = nanos(script.at.0);
            if let Some(queue) = queues.get_mut(script.client as usize) {
                queue.push_back(Scripted { at, operation, node });
            }
        }
        for queue in &mut queues {
            queue.make_contiguous().sort_by_key(|scripted| scripted.at);
        }
        Script { queues, touches, began: 0, probing: false, probes: 0 }
    }

    /// The workload begins now.
    pub fn begin(&mut self, now: Nanos) {
        self.began = now;
    }

    /// Makes all remaining operations due earlier.
    pub fn fast_forward(&mut self, by: Nanos) {
        for scripted in self.queues.iter_mut().flatten() {
            scripted.at = scripted.at.saturating_sub(by);
        }
    }

    /// When the client's next operation is due; `None`: it has none left.
    pub fn due(&self, client: ClientIndex) -> Option<Nanos> {
        self.queues[client].front().map(|next| self.began.saturating_add(next.at))
    }

    /// The client's next operation, if its time has come.
    pub fn pop(&mut self, client: ClientIndex, now: Nanos) -> Option<Scripted> {
        self.due(client).filter(|due| now >= *due)?;
        self.queues[client].pop_front()
    }

    /// Whether the workload has operations that look at what the script touches.
    pub fn has_looks(&self, workload: &Behaviours) -> bool {
        self.touches.iter().any(|(client, touched)| workload.look(*client, touched).is_some())
    }

    /// An operation of the client's that shows whether the cluster serves.
    pub fn probe(&mut self, client: ClientIndex, workload: &Behaviours) -> Option<Operation> {
        let looks = self.looks(workload);
        let is_its = |(other, _): &&(ClientIndex, Operation)| {
            other % workload.count() == client % workload.count()
        };
        let its: Vec<&(ClientIndex, Operation)> = looks.iter().filter(is_its).collect();
        let at = self.probes;
        self.probes += 1;
        its.get(at % its.len().max(1)).map(|(_, operation)| operation.clone())
    }

    /// Operations that look at everything that the script touches, each with a client for it.
    pub fn looks(&self, workload: &Behaviours) -> Vec<(ClientIndex, Operation)> {
        let (parts, clients) = (workload.count(), self.queues.len());
        let looks = self.touches.iter().filter_map(|(client, touched)| {
            Some((client % parts, workload.look(*client, touched)?))
        });
        // Clients of the same workload take turns.
        let mut list: Vec<(ClientIndex, Operation)> = Vec::new();
        for (part, look) in looks {
            if !list.iter().any(|(_, other)| *other == look) {
                let turn = list.len() % (clients / parts).max(1);
                list.push((part + parts * turn, look));
            }
        }
        list
    }
}
