//! A scenario's scripted operations: their clients, times, triggers and nodes.
//!
//! A script replaces the workload's generator, so that a scenario can spell out the operations that
//! show a bug. This module also derives the reads that follow the last heal from the keys that the
//! script accesses.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cluster::nemesis::roles::KeptRoles;
use cluster::nemesis::schedule::moments::{Condition, Seen};
use protocol::NodeId;
use results::script::{ScriptedOp, ScriptedStatement};
use workloads::generator::Generators;
use workloads::{Operation, Outcome};

use super::positions::Positions;
use crate::coordinator::event::{ClientIndex, Nanos, nanos};

/// The remaining operations of each client.
pub struct Script {
    /// In order of time.
    queues: Vec<VecDeque<Scripted>>,
    /// The operations that join a queue when their trigger fires.
    triggered: Vec<Triggered>,
    /// The first operation on each key, and each distinct keyless operation, with its client.
    first_accesses: Vec<(ClientIndex, Operation)>,
    /// When the workload began.
    began: Nanos,
    /// Set after the last heal, when reads are added to probe for progress.
    pub probing: bool,
    /// The current leader, if it serves clients.
    pub leader: Option<usize>,
    probes: usize,
    /// By key; empty unless an operation on that key has a `position`.
    positions: BTreeMap<String, Positions>,
    /// The key and `position` of each client's operation in progress.
    awaited: BTreeMap<ClientIndex, (String, u64)>,
}

fn key_of(operation: &Operation) -> String {
    operation.key.as_ref().map_or_default(ToString::to_string)
}

pub struct Scripted {
    /// Relative to the start of the workload.
    pub at: Nanos,
    pub operation: Operation,
    /// The node of the first attempt.
    pub node: Option<usize>,
    /// See [`ScriptedOp::leader`].
    leader: Option<usize>,
    /// Whether `node` is still a name of the script, and not yet a node of this run.
    has_script_name: bool,
    position: Option<u64>,
    pub statements: Vec<ScriptedStatement>,
}

struct Triggered {
    client: ClientIndex,
    condition: Condition,
    is_armed: bool,
    /// Whether the operation goes to the node at which the triggering event occurred.
    follows_event: bool,
    /// The operation. Its `at` is the time at which the trigger is armed.
    scripted: Scripted,
}

impl Script {
    /// Distributes the operations to `clients` clients.
    pub fn new(list: Vec<(ScriptedOp, Operation)>, clients: usize, nodes: &[NodeId]) -> Script {
        let mut queues: Vec<VecDeque<Scripted>> = (0..clients).map(|_| VecDeque::new()).collect();
        let mut seen = BTreeSet::new();
        let (mut first_accesses, mut triggered) = (Vec::new(), Vec::new());
        let mut positions = BTreeMap::new();

        for (script, operation) in list {
            positions.extend(script.position.map(|_| (key_of(&operation), Positions::default())));
            let accessed = match &operation.key {
                Some(key) => key.to_string(),
                None => format!("{} {}", operation.f, operation.value),
            };
            if seen.insert(accessed) {
                first_accesses.push((script.client as ClientIndex, operation.clone()));
            }

            let follows_event = script.node.as_ref().is_some_and(|it| it.as_str() == "@node");
            let index =
                |node: Option<NodeId>| nodes.iter().position(|id| Some(id) == node.as_ref());
            let (node, leader) =
                (index(script.node), index(script.leader).filter(|_| !follows_event));
            let scripted = Scripted {
                at: nanos(script.at.0),
                operation,
                node,
                leader,
                has_script_name: !follows_event,
                position: script.position,
                statements: script.statements,
            };
            let client = script.client as ClientIndex;
            if let Some(when) = &script.when {
                let condition =
                    Condition::new(when).expect("the scenario's conditions were checked");
                let is_armed = false;
                triggered.push(Triggered { client, condition, is_armed, follows_event, scripted });
            } else if let Some(queue) = queues.get_mut(client) {
                queue.push_back(scripted);
            }
        }

        for queue in &mut queues {
            queue.make_contiguous().sort_by_key(|scripted| scripted.at);
        }
        let awaited = BTreeMap::new();
        Script {
            queues,
            triggered,
            first_accesses,
            began: 0,
            probing: false,
            leader: None,
            probes: 0,
            positions,
            awaited,
        }
    }

    /// Marks the start of the workload.
    pub fn begin(&mut self, now: Nanos) {
        self.began = now;
    }

    /// Makes all remaining operations due earlier.
    pub fn fast_forward(&mut self, by: Nanos) {
        let triggered = self.triggered.iter_mut().map(|it| &mut it.scripted);
        for scripted in self.queues.iter_mut().flatten().chain(triggered) {
            scripted.at = scripted.at.saturating_sub(by);
        }
    }

    pub fn conditions(&self) -> impl Iterator<Item = &Condition> {
        self.triggered.iter().filter(|it| it.is_armed).map(|it| &it.condition)
    }

    pub fn next_arming(&self) -> Option<Nanos> {
        let times = self.triggered.iter().filter(|it| !it.is_armed).map(|it| it.scripted.at);
        times.min().map(|at| self.began.saturating_add(at))
    }

    pub fn arm(&mut self, now: Nanos) {
        let elapsed = now.saturating_sub(self.began);
        self.triggered.iter_mut().for_each(|it| it.is_armed |= it.scripted.at <= elapsed);
    }

    /// Binds the leaders of the operations that are due, and renames their nodes as the rest of the
    /// script does. `nodes` are those that serve clients.
    pub fn keep_roles(
        &mut self,
        now: Nanos,
        nodes: &[NodeId],
        kept: &mut KeptRoles,
        leader: Option<&NodeId>,
    ) {
        let elapsed = now.saturating_sub(self.began);
        for queue in &mut self.queues {
            let due = queue.partition_point(|it| it.at <= elapsed);
            for scripted in queue.range_mut(..due).rev().take_while(|it| it.has_script_name) {
                if let Some((name, leader)) = scripted.leader.take().zip(leader) {
                    kept.bind_successor(&nodes[name], leader);
                }

                let node = scripted.node.map(|at| kept.map().of(&nodes[at]));
                scripted.node = nodes.iter().position(|it| Some(it) == node.as_ref());
                scripted.has_script_name = false;

                // A watch or a local read names its node in the request.
                if let Some(serde_json::Value::String(name)) =
                    scripted.operation.value.get_mut("node")
                {
                    *name = kept.map().of(&NodeId::new(name.as_str())).to_string();
                }
            }
        }
    }

    /// Queues the operations that an event of `node` at `time` triggers. Returns whether there are any.
    pub fn seen(&mut self, time: Nanos, seen: &Seen<'_>, node: Option<usize>) -> bool {
        let before = self.triggered.len();
        for fired in self.triggered.extract_if(.., |it| it.is_armed && it.condition.sees(seen)) {
            let at = time.saturating_sub(self.began).saturating_add(nanos(fired.condition.after));
            let node = if fired.follows_event { node } else { fired.scripted.node };
            let queue = &mut self.queues[fired.client];
            let place = queue.partition_point(|it| it.at <= at);
            queue.insert(place, Scripted { at, node, ..fired.scripted });
        }
        self.triggered.len() < before
    }

    /// Drops the operations that still wait for their trigger, and returns a message about each.
    pub fn disarm(&mut self) -> impl Iterator<Item = String> {
        self.triggered.drain(..).map(|Triggered { client, condition, scripted, .. }| {
            let (f, when) = (scripted.operation.f, serde_json::json!(condition.trigger));
            format!("the {f} of client {client} was never invoked: its trigger {when} did not fire")
        })
    }

    /// When the client's next operation is due; `None`: it has none left.
    pub fn due(&self, client: ClientIndex) -> Option<Nanos> {
        self.queues[client].front().map(|next| self.began.saturating_add(next.at))
    }

    /// The client's next operation, if it is due.
    pub fn pop(&mut self, client: ClientIndex, now: Nanos) -> Option<Scripted> {
        self.due(client).filter(|due| now >= *due)?;
        let mut next = self.queues[client].pop_front()?;
        next.node = match (next.node, next.leader, self.leader) {
            (Some(node), Some(then), Some(now)) if node == then => Some(now),
            (Some(node), Some(then), Some(now)) if node == now => Some(then),
            (node, ..) => node,
        };

        let key = key_of(&next.operation);
        self.positions.entry(key.clone()).and_modify(|it| it.translate(&mut next.operation.value));
        self.awaited.extend(next.position.map(|position| (client, (key, position))));
        Some(next)
    }

    /// Notes the outcome of the client's operation.
    pub fn completed(&mut self, client: ClientIndex, outcome: &Outcome) {
        if let (Some((key, position)), Outcome::Ok(reply)) = (self.awaited.remove(&client), outcome)
        {
            self.positions.entry(key).or_default().learn(position, reply);
        }
    }

    /// Whether the workload can read back anything that the script accesses.
    pub fn has_final_reads(&self, workload: &Generators) -> bool {
        self.first_accesses
            .iter()
            .any(|(client, accessed)| workload.look(*client, accessed).is_some())
    }

    /// A read with which the client probes for progress.
    pub fn probe(&mut self, client: ClientIndex, workload: &Generators) -> Option<Operation> {
        let final_reads = self.final_reads(workload);
        let is_own = |(other, _): &&(ClientIndex, Operation)| {
            other % workload.count() == client % workload.count()
        };
        let own: Vec<&(ClientIndex, Operation)> = final_reads.iter().filter(is_own).collect();
        let at = self.probes;
        self.probes += 1;
        own.get(at % own.len().max(1)).map(|(_, operation)| operation.clone())
    }

    /// Reads of everything that the script accesses. Each is assigned to a client of the workload
    /// that made the access.
    pub fn final_reads(&self, workload: &Generators) -> Vec<(ClientIndex, Operation)> {
        let (parts, clients) = (workload.count(), self.queues.len());
        let final_reads = self.first_accesses.iter().filter_map(|(client, accessed)| {
            Some((client % parts, workload.look(*client, accessed)?))
        });
        // Round-robin over the clients of each workload.
        let mut list: Vec<(ClientIndex, Operation)> = Vec::new();
        for (part, look) in final_reads {
            if !list.iter().any(|(_, other)| *other == look) {
                let turn = list.len() % (clients / parts).max(1);
                list.push((part + parts * turn, look));
            }
        }
        list
    }
}
