//! Invokes the operations that an event causes, rather than the clients' regular rate.
//!
//! They must fall into a narrow window. They are scripted operations with a trigger, the bursts
//! that clients send to a node with a stalled thread, and the operations of *episodes*, which are
//! experiments that force one race.

use cluster::nemesis::schedule::moments::{Condition, Seen};
use protocol::NodeId;
use workloads::generator::{Drawn, Generators};

use super::Clients;
use crate::coordinator::event::{Action, ClientIndex, Nanos};
use crate::coordinator::nodes::Nodes;
use crate::coordinator::progress::failure_detector::Retry;
use crate::coordinator::workload::client::TargetedOp;
use crate::coordinator::workload::op_script::Script;
use crate::coordinator::workload::op_source::NextOp;

impl Clients {
    /// Makes every idle client send its next operation to this node, now.
    pub fn burst(&mut self, node: &NodeId) {
        (0..self.clients.len()).for_each(|_| self.aim(node, TargetedOp::Any));
    }

    /// The number of operations in flight.
    pub fn pending(&self) -> usize {
        self.clients.iter().filter(|it| it.current.is_some()).count()
    }

    /// Invokes the first operation that `draw` yields for an idle client. The clients take turns.
    pub fn direct(
        &mut self,
        now: Nanos,
        node: Option<&NodeId>,
        workload: &mut Generators,
        mut draw: impl FnMut(&mut Generators, ClientIndex) -> Option<Drawn>,
        out: &mut Vec<Action>,
    ) -> Option<Drawn> {
        let (count, first) = (self.clients.len(), self.totals.all() as usize);
        let all = (first..first + count).map(|at| at % count);
        let mut idle = all.filter(|at| self.clients[*at].current.is_none() && !self.is_stopped);
        let (client, drawn) = idle.find_map(|at| Some((at, draw(workload, at)?)))?;
        workload.failure().is_none().then_some(())?;
        let node = self.plan.nodes.iter().position(|it| Some(it) == node);
        let next = NextOp::new(drawn.operation.clone(), self.source.since_begin(now), node);
        self.invoke(client, next, false, now, workload, out);
        Some(drawn)
    }

    /// Asks a node again, with a new operation.
    pub fn retry_unanswered(
        &mut self,
        now: Nanos,
        retry: &Retry,
        workload: &mut Generators,
        out: &mut Vec<Action>,
    ) {
        let mut source = std::mem::take(&mut self.source);
        let draw = |workload: &mut Generators, client| {
            if let Some(command) = &retry.command {
                return Some(Drawn::wanted(command.clone()));
            }
            // A drawn value could equal one of a script, so only reads follow that.
            let kind = retry
                .kind
                .filter(|it| !source.is_scripted() && workload.kinds(client).contains(it));
            let drawn = kind.and_then(|it| workload.draw(client, it, None));
            drawn.or_else(|| {
                Some(Drawn::wanted(source.next(client, now, false, workload)?.operation))
            })
        };
        self.direct(now, Some(&retry.node), workload, draw, out);
        self.source = source;
    }

    /// When the next scripted operation is due.
    pub fn next_scripted(&self) -> Option<Nanos> {
        let script = self.source.script.as_ref()?;
        (0..self.clients.len()).filter_map(|client| script.due(client)).min()
    }

    /// The armed triggers of scripted operations.
    pub fn conditions(&self) -> impl Iterator<Item = &Condition> {
        self.source.script.iter().flat_map(Script::conditions)
    }

    /// The time at which the next trigger of a scripted operation is armed.
    pub fn next_arming(&self) -> Option<Nanos> {
        self.source.script.as_ref()?.next_arming()
    }

    /// Arms the script's due triggers, and tells it which node leads.
    pub fn arm(&mut self, now: Nanos, nodes: &mut Nodes) {
        let Some(script) = &mut self.source.script else { return };
        let leader = nodes.known_leader().map(|at| &nodes.ids[at]);
        script.leader = self.plan.nodes.iter().position(|it| Some(it) == leader).or(script.leader);
        script.arm(now);
        if let Some((kept, leader)) = nodes.kept_roles() {
            script.keep_roles(now, &self.plan.nodes, kept, leader);
        }
    }

    /// Schedules the operations that wait for this event, which happened `late` nanoseconds ago.
    pub fn seen(&mut self, now: Nanos, seen: &Seen<'_>, late: Nanos) {
        let (time, node) =
            (now.saturating_sub(late), self.plan.nodes.iter().position(|it| it == seen.actor()));
        if self.source.script.as_mut().is_some_and(|script| script.seen(time, seen, node)) {
            self.follow_script(now);
        }
    }

    /// Drops the operations whose trigger has not fired, and returns a message about each.
    pub fn disarm(&mut self) -> impl Iterator<Item = String> {
        self.source.script.iter_mut().flat_map(Script::disarm)
    }
}
