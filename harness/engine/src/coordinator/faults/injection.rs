//! Injects one due fault: plans it, records it, and applies it.
//!
//! Planning chooses the targets and parameters, within the limits of the system's fault model. The
//! record is flushed before the fault is applied, so that it survives a crash that the fault
//! causes.

use cluster::nemesis::impact::Impact;
use cluster::nemesis::kinds::flap::Flap;
use cluster::nemesis::kinds::operators::request;
use cluster::nemesis::kinds::stall;
use cluster::nemesis::kinds::twins::Rounds;
use cluster::nemesis::schedule::Turn;
use cluster::nemesis::schedule::stage;
use cluster::nemesis::{FaultAction, Plan, Restart, Skip};
use protocol::NodeId;
use results::fault_log::{Cause, FaultEvent, FaultOp, SkipReason};
use results::scenario::heuristics::Heuristic;
use serde_json::Value as Json;

use super::records::{event_of, skip};
use super::{ActiveFault, EffectState, Faults, storage};
use crate::coordinator::event::{Action, Nanos, Note, nanos};
use crate::coordinator::faults::pending_fault::PendingFault;
use crate::coordinator::limits;
use crate::coordinator::nodes::Nodes;

/// The share of faults that trigger a rush: all idle clients invoke an operation at the injection.
/// A write that a node accepts just as it is cut off ends up in no other node's log.
const RUSH_SHARE: f64 = 0.4;

impl Faults {
    pub(super) fn inject(
        &mut self,
        mut pending: PendingFault,
        now: Nanos,
        nodes: &mut Nodes,
        out: &mut Vec<Action>,
    ) {
        if let Some(lasts) = pending.slow_sync.take() {
            return self.stall_before(pending, lasts, now, nodes, out);
        }
        if let Cause::Expired { when, .. } = &pending.cause {
            out.extend(self.unreached(pending.kind, when.site.as_deref()));
        }

        out.extend(self.spared_switch().cloned().map(Note::SparedSwitch).map(Action::Note));
        let has_target = pending.is_scripted && !pending.targets.is_empty();
        if pending.kind.name == "partition-leader"
            && !has_target
            && nodes.is_leader_guessed()
            && nodes.ids.len() > 1
        {
            out.push(Action::Note(Note::GuessedLeader));
        }

        if let Some((kept, leader)) = nodes.kept_roles() {
            pending.keep_roles(kept, leader);
        }

        let leader =
            nodes.known_leader().and_then(|at| nodes.iter().nth(at)).map(|it| it.id.clone());
        let (plan, impact) = match self.admitted_plan(&mut pending, leader.as_ref(), nodes) {
            Ok(admitted) => admitted,
            Err(Skip(why)) => return out.push(skip(pending, now, SkipReason::Other(why))),
        };
        let on_members = Faults::impact_on_members(&pending, &plan, nodes);
        if let Err(Skip(why)) = self.keep_majority(&pending, &on_members, nodes, out) {
            return out.push(skip(pending, now, SkipReason::Other(why)));
        }
        storage::mark_corrupt(&plan, nodes);

        // Write-ahead: the record is flushed before the fault is applied, so that it survives a
        // crash that the fault causes.
        out.push(Action::Fault(self.injection_record(&pending, &plan, leader.clone(), now)));
        out.push(Action::Flush);

        self.queue.injected(now, pending.id, main_target(&plan, leader));
        self.triggers_rush |= self.plan.heuristics.has(Heuristic::Rush)
            && self.rushes.at(pending.id.0.into()).chance(RUSH_SHARE);

        let is_rival = stall::is_rival(&pending.cause)
            && self.active.values().any(|it| stall::is_stall(it.kind));
        let mut fault = ActiveFault::new(&pending, &plan, impact, on_members, is_rival, now);
        self.apply(plan.action, &pending, &mut fault, nodes, out);
        if is_rival || pending.awaits_calm {
            self.operator.prefer(pending.id);
        }
        if pending.awaits_calm {
            self.recovery_wait.acts(pending.id, now);
        }

        let has_links = !fault.links.is_empty();
        self.active.insert(pending.id, fault);
        if has_links {
            out.push(Action::PublishLinks(self.table()));
        }

        // The first victim of a rolling crash restarts when the leader is killed.
        if pending.turn == Some(Turn::Leader)
            && let Some((&first, _)) = self.active.iter().find(|it| it.1.turn == Some(Turn::First))
        {
            self.heal(first, now, nodes, out);
        }
    }

    /// Chooses the fault's targets and parameters, within the limits of the system's fault model.
    fn admitted_plan(
        &self,
        pending: &mut PendingFault,
        leader: Option<&NodeId>,
        nodes: &Nodes,
    ) -> Result<(Plan, Option<Impact>), Skip> {
        let view = nodes.view();
        // Remapping roles could swap a correct node with a Byzantine one.
        if nodes.byzantine.originals.is_empty() {
            pending.recast(&view, leader);
        }
        if let Some(turn) = pending.turn {
            pending.targets = nodes.next_in_turn(turn, &mut self.choices.at(pending.id.0.into()));
        }

        let plan = self.resolve(pending, &view, nodes)?;
        let plan = self.aim_action(plan, pending);
        let plan = self.admit_restart(plan, pending, nodes)?;
        let plan = self.limit_corruption(plan, pending, nodes)?;
        self.admit(pending.kind, &plan, nodes).map(|impact| (plan, impact))
    }

    /// Moves an action to one of the nodes to which it applies.
    fn aim_action(&self, plan: Plan, pending: &PendingFault) -> Plan {
        let own = self.operator.actions.plan(request(pending.kind)).map_or(&[][..], |it| &it.nodes);
        match (&plan.action, self.choices.at(pending.id.0.into()).pick(own)) {
            (FaultAction::Act(node), Some(other)) if !own.contains(node) => {
                Plan::new(vec![other.clone()], FaultAction::Act(other.clone()))
            }
            _ => plan,
        }
    }

    fn injection_record(
        &self,
        pending: &PendingFault,
        plan: &Plan,
        leader: Option<NodeId>,
        now: Nanos,
    ) -> FaultEvent {
        // If an event may end the fault early, only the record of its heal gives its duration.
        let ends_early = pending.ends_with.is_some()
            || pending.stage_end.is_some()
            || pending.turn == Some(Turn::First);
        // A replay must upgrade or erase the same nodes, even if it elects another leader.
        let has_fixed_targets = matches!(
            plan.action,
            FaultAction::Restart(_, Restart::Switch { .. } | Restart::Empty | Restart::Stale)
        );

        FaultEvent {
            targets: plan.targets.clone(),
            params: plan.params.clone(),
            lasts_ns: pending.lasts.filter(|_| !ends_early),
            leader: leader.filter(|_| self.plan.records_leaders && !has_fixed_targets),
            ..event_of(pending.id, now, FaultOp::Inject, pending.kind).with_cause(&pending.cause)
        }
    }

    /// Starts the action, and notes in `fault` what its heal must undo.
    fn apply(
        &mut self,
        action: FaultAction,
        pending: &PendingFault,
        fault: &mut ActiveFault,
        nodes: &mut Nodes,
        out: &mut Vec<Action>,
    ) {
        use FaultAction::*;
        let (id, kind, now) = (pending.id, pending.kind, fault.since);

        match action {
            Kill(targets) => targets.iter().for_each(|node| nodes.kill(node, id, out)),
            Halt(targets, at) => targets.iter().for_each(|node| nodes.halt(node, at, id, out)),
            Pause(targets) => targets.iter().for_each(|node| nodes.pause(node, id, out)),
            Process(targets, process, hit) => {
                targets.iter().for_each(|node| nodes.hit_process(node, &process, (id, hit), out));
            }
            Restart(targets, how) => {
                targets.into_iter().for_each(|it| self.restarts.begin(id, kind.name, it, how, now));
            }
            Stall(node, bursts) => {
                let times = bursts.iter().map(|after| now.saturating_add(nanos(after.0)));
                self.traps.bursts.extend(times.map(|at| (at, node.clone())));
                out.push(Action::Stall { node, fault: id });
            }

            Damage(targets, damage) => {
                fault.damage = Some(damage);
                targets.iter().for_each(|node| nodes.kill(node, id, out));
            }
            Disk(targets, fault) => {
                out.extend(targets.into_iter().map(|node| Action::FailDisk { node, id, fault }));
            }
            Clock(targets, clock) => {
                fault.clocks = targets.iter().map(|node| (node.clone(), clock)).collect();
                out.extend(targets.into_iter().map(|node| Action::SetClock { node, clock }));
            }
            Links(links) => fault.links = links,

            Lie(targets, seed) => {
                targets.into_iter().for_each(|it| self.operator.lie_requests.begin(id, it, seed));
            }
            Transfer(to) => self.operator.transfer(id, to),
            Members(steps) => {
                self.operator.change_members(id, steps);
                if let Some(node) = stage::asked(&pending.params) {
                    self.operator.direct(now, id, &node);
                }
            }
            Act(node) => self.operator.act(id, request(kind), Json::Null, node),
        }
    }
}

impl ActiveFault {
    fn new(
        pending: &PendingFault,
        plan: &Plan,
        impact: Option<Impact>,
        on_members: Impact,
        is_rival: bool,
        now: Nanos,
    ) -> ActiveFault {
        use FaultAction::*;
        let until = pending.lasts.map_or(Nanos::MAX, |lasts| now.saturating_add(lasts));
        let effect_state = match &plan.action {
            // A request injected during a stall matters only within that stall. Bound its
            // extension, so that it does not delay later requests.
            Transfer(_) | Members(_) | Act(_) | Lie(..) if is_rival => {
                EffectState::ExtendedUntil(until.saturating_add(nanos(limits::OPERATOR_TIMEOUT)))
            }
            Transfer(_) | Members(_) | Act(_) | Lie(..) => EffectState::Unobserved,
            Links(links) if !links.is_empty() => EffectState::Unobserved,
            Disk(..) => EffectState::NoDiskHit,
            Kill(_) | Halt(..) | Damage(..) | Pause(_) | Stall(..) | Process(..) | Restart(..)
            | Clock(..) | Links(_) => EffectState::Observed,
        };

        ActiveFault {
            kind: pending.kind,
            since: now,
            until: pending.stage_end.unwrap_or(until),
            stage_end: pending.stage_end,
            effect_state,
            flap: Flap::begin(pending.kind, &plan.params, now),
            rounds: Rounds::begin(pending.kind, &plan.params, now),
            impact,
            on_members,
            targets: plan.targets.clone(),
            links: Vec::new(),
            clocks: Vec::new(),
            damage: None,
            ends_with: pending.ends_with.clone(),
            ends_in: pending.ends_in.clone(),
            turn: pending.turn,
        }
    }
}

/// A fault's main target: the leader if the fault affects it, else the first target.
fn main_target(plan: &Plan, leader: Option<NodeId>) -> Option<NodeId> {
    let is_leaders = matches!(plan.action, FaultAction::Transfer(_) | FaultAction::Members(_));
    let led = leader.filter(|leader| is_leaders || plan.targets.contains(leader));
    led.or_else(|| plan.targets.first().cloned())
}
