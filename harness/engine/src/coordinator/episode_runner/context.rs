//! The parts of the coordinator that the episode runner uses to force a race.
//!
//! The runner must start operations, inject faults and pick nodes under any workload. `Cluster`
//! gives it one interface for generated operations, test commands and the workload `api`.

use cluster::nemesis::episode::Victim;
use protocol::NodeId;
use workloads::generator::{Drawn, Generators};
use workloads::{Operation, random::Draw};

use crate::coordinator::compare::replicas::Versioned;
use crate::coordinator::event::{Action, Nanos};
use crate::coordinator::faults::Faults;
use crate::coordinator::nodes::Nodes;
use crate::coordinator::workload::Workload;
use crate::coordinator::workload::clients::Clients;

pub struct Cluster<'a> {
    pub now: Nanos,
    pub faults: &'a mut Faults,
    pub nodes: &'a Nodes,
    pub clients: &'a mut Clients,
    pub workload: &'a mut Workload,
    pub generators: &'a mut Generators,
    pub versioned: Option<&'a mut Versioned>,
    pub out: &'a mut Vec<Action>,
}

impl Cluster<'_> {
    /// The kinds of operation, or the names of the commands.
    pub fn kinds(&self) -> Vec<String> {
        let kinds = (0..self.generators.count()).flat_map(|client| self.generators.kinds(client));
        match &*self.workload {
            Workload::Operations => kinds.map(|it| (*it).to_owned()).collect(),
            Workload::Commands(commands) => commands.startable(),
            Workload::Bursts(bursts) => {
                bursts.plan.api.groups().into_iter().map(str::to_owned).collect()
            }
        }
    }

    /// The number of operations that have not completed.
    pub fn pending(&self) -> usize {
        match &*self.workload {
            Workload::Operations => self.clients.pending(),
            Workload::Commands(commands) => commands.pending(),
            Workload::Bursts(bursts) => bursts.is_busy(self.now).into(),
        }
    }

    /// Invokes the workload's next operation, or a read, if a client is idle.
    pub fn send_next(&mut self, node: Option<&NodeId>, is_read: bool) {
        match self.workload {
            Workload::Operations => {}
            Workload::Commands(commands) => {
                commands.direct(self.now, None, self.out);
                return;
            }
            // Bursts read the state by themselves.
            Workload::Bursts(_) => return,
        }

        let next = |workload: &mut Generators, client| {
            Some(Drawn::wanted(if is_read {
                workload.quiet(client)
            } else {
                workload.next(client)
            }))
        };
        self.clients.direct(self.now, node, self.generators, next, self.out);
    }

    /// Invokes an operation of this kind on the object of `near`, or one that prepares it.
    pub fn send(&mut self, kind: &str, node: &NodeId, near: Option<&Operation>) -> Option<Drawn> {
        let operation = Operation { f: "", key: None, value: kind.into() };
        if let Workload::Bursts(bursts) = self.workload {
            bursts.request(self.now, kind, false);
            return Some(Drawn::wanted(operation));
        }
        if let Workload::Commands(commands) = self.workload {
            return commands
                .direct(self.now, Some(kind), self.out)
                .then(|| Drawn::wanted(operation));
        }
        let draw = |workload: &mut Generators, client| {
            let has_kind = workload.kinds(client).contains(&kind);
            has_kind.then(|| workload.draw(client, kind, near)).flatten()
        };
        self.clients.direct(self.now, Some(node), self.generators, draw, self.out)
    }

    /// Whether no fault is in force, and all nodes are members that pass their health checks.
    pub fn is_healthy(&self) -> bool {
        self.faults.are_over() && self.nodes.are_serving()
    }

    /// Whether the nodes' states are being compared.
    pub fn is_comparing(&self) -> bool {
        self.versioned.as_ref().is_some_and(|it| it.is_requested)
            || matches!(&*self.workload, Workload::Bursts(it) if it.is_busy(self.now))
    }

    pub fn leader(&self) -> Option<NodeId> {
        let leader = self.nodes.likely_leader()?;
        self.nodes.iter().nth(leader).map(|it| it.id.clone())
    }

    /// The nodes that faults may hit, in random order.
    fn shuffled(&self, draw: &mut Draw) -> Vec<NodeId> {
        let mut all = Vec::from_iter(self.nodes.correct().map(|it| it.id.clone()));
        all.truncate(all.len().saturating_sub(self.nodes.spared).max(1));
        draw.shuffle(&mut all);
        all
    }

    pub fn other_node(&self, node: &NodeId, draw: &mut Draw) -> Option<NodeId> {
        self.shuffled(draw).into_iter().find(|it| it != node)
    }

    /// Draws a node that faults may hit. Without a known leader, every node counts as one.
    pub fn node(&self, victim: Victim, draw: &mut Draw) -> NodeId {
        let all = self.shuffled(draw);
        let leader = self.leader();
        let fits = |it: &&NodeId| {
            victim == Victim::Any || (victim == Victim::Leader) == (leader.as_ref() == Some(it))
        };
        all.iter().find(fits).unwrap_or(&all[0]).clone()
    }
}
