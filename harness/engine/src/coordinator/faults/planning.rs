//! Plans a due fault: passes the state of the cluster and of the run to `FaultKind::resolve`.
//!
//! Targets are chosen when the fault is due, because they depend on which nodes are up and which
//! one leads. Nodes that are exempt from faults are left out here, so the fault kinds need not know
//! about them.

use cluster::nemesis::kinds::adversary::Aim;
use cluster::nemesis::{Context, NodeView, Plan, Skip, View};
use protocol::NodeId;
use results::scenario::heuristics::Heuristic;

use super::Faults;
use crate::coordinator::faults::pending_fault::PendingFault;
use crate::coordinator::nodes::Nodes;

impl Faults {
    /// The plan of a due fault. `views` is the current [`Nodes::view`].
    pub(super) fn resolve(
        &self,
        pending: &PendingFault,
        views: &[NodeView],
        nodes: &Nodes,
    ) -> Result<Plan, Skip> {
        let PendingFault { id, kind, targets, params, .. } = pending;
        let mut views = views[..views.len() - nodes.spared].to_vec();
        views.retain(|view| !nodes.iter().any(|it| it.id == view.id && it.has_completed));
        views.retain(|view| self.spared_switch() != Some(&view.id));
        let host = |id: &NodeId| NodeView {
            id: id.clone(),
            up: true,
            paused: false,
            applied: 0,
            processes: Vec::new(),
        };
        views.extend(self.plan.test_hosts.iter().filter(|_| kind.reaches_test_hosts()).map(host));
        if views.is_empty() {
            return Err(Skip("none of its nodes is up".into()));
        }
        let views = &views[..];

        // Positions among all nodes differ from those among the views.
        let position = |at: usize| {
            let id = &nodes.iter().nth(at)?.id;
            views.iter().position(|it| it.id == *id)
        };
        let (members, heuristics) = (nodes.byzantine.members(views), self.plan.heuristics);
        let is_target = |at: &usize| *at < members.len();
        // The events that name the leader also fire triggers, most of them on other nodes.
        let is_for_leader = kind.name == "partition-leader" && nodes.have_elections();
        let preferred = targets.first().or(pending.actor.as_ref().filter(|_| !is_for_leader));
        let mut trigger_node =
            preferred.and_then(|id| nodes.member(id)).and_then(position).filter(is_target);
        if !heuristics.has(Heuristic::LeaderBias) && !pending.is_scripted {
            let any = self.choices.at(!u64::from(id.0)).below(members.len() as u64);
            trigger_node.get_or_insert(any as usize);
        }

        // Scripted parameters are exempt from the limit on clock errors.
        let clock_error_max =
            self.plan.clock_errors_max.get(kind.name).filter(|_| params.is_empty());
        let view = View {
            nodes: members,
            byzantine: &nodes.byzantine,
            quorum: nodes.quorum,
            clients: &self.clients,
            // A fault that is triggered at a code site needs no crash point: the site already fixes
            // where the node is killed.
            can_halt: self.plan.can_halt && pending.cause.site().is_none(),
            leader: nodes
                .known_leader()
                .or(nodes.likely_leader().filter(|at| *at < members.len()))
                .and_then(position)
                .filter(is_target),
            previous_leader: nodes.previous_leader().and_then(position).filter(is_target),
            trigger_node,
            clock_error_max: clock_error_max.copied(),
            aim: Aim { may_spare: !pending.is_scripted, ..self.plan.aim },
        };

        let context = Context {
            nodes: views,
            targets,
            params,
            needs_all_targets: pending.is_scripted,
            lasts: pending.lasts,
            max_non_voters: self.operator.rejoin.as_ref().and_then(|it| it.rules.max_non_voters),
            keeps_connections: self.plan.schedule.confirmation().is_some(),
            lying: &self.operator.lie_requests.nodes(),
        };
        kind.resolve(&view, &context, &mut self.choices.at(u64::from(id.0)))
    }
}
