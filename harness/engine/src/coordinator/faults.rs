//! Injects due faults, heals them, and records their effects ([`evidence`]).
//!
//! This is Jepsen's nemesis. `cluster::nemesis` defines the kinds of fault and their random
//! schedule, and this module holds the faults that are pending or active in a run. A fault counts
//! only with evidence of its effect, so one that has had none yet may be extended beyond its
//! duration.

mod agreement;
mod backoff;
mod directed;
mod evidence;
mod hangs;
mod injection;
mod majority;
pub(crate) mod pending_fault;
mod planning;
mod quiet;
mod records;
mod recovery_wait;
pub(crate) mod restarts;
mod slow_syncs;
mod source;
mod stages;
mod stalls;
mod starvation;
mod storage;
mod tolerance;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use cluster::nemesis::impact::Impact;
use cluster::nemesis::kinds::flap::Flap;
use cluster::nemesis::kinds::stall::{self, Stalls};
use cluster::nemesis::kinds::twins::Rounds;
use cluster::nemesis::schedule::Turn;
use cluster::nemesis::schedule::moments::{Condition, Seen};
use cluster::nemesis::{self, FaultKind};
use cluster::net::{Effect, FaultId, Link, LinkTable};
use protocol::NodeId;
use protocol::launch::Timing;
use results::fault_group::Group;
use results::fault_log::{FaultEvent, FaultOp, Healing, SkipReason};
use workloads::random::Stream;

use super::event::{Action, Armed, ClockSetting, Nanos, client_name, nanos};
use super::faults::pending_fault::{FaultQueue, PendingFault};
use super::faults::restarts::Restarts;
use super::limits;
use super::nodes::{Node, Nodes, Process};
use super::operator::{Actions, Operator};
use super::plan::{ClientPlan, FaultPlan, Schedule};
use records::{event_of, skip};
use source::Source;
use stalls::Traps;

/// Names of random streams.
const CHOICES: &str = "nemesis";
const RUSHES: &str = "nemesis-rush";

/// The faults of a run.
pub struct Faults {
    pub plan: FaultPlan,
    pub operator: Operator,
    pub restarts: Restarts,
    pub rejoining: majority::Rejoining,
    /// A node that is silent for no known reason, and whether a fault waits for its answer.
    pub silent: Option<NodeId>,
    /// Whether a node has not answered anything lately, and since when a restart has waited for that.
    pub has_unheard_node: bool,
    pub restart_due_at: Option<Nanos>,
    awaits_answer: bool,
    choices: Stream,
    /// Selects the faults that trigger a rush of the clients.
    rushes: Stream,
    /// Set when an injected fault triggers a rush, and cleared by [`Faults::take_rush`].
    triggers_rush: bool,
    /// Set by a heal, and cleared by [`Faults::take_heal`].
    has_healed: bool,
    queue: FaultQueue,
    traps: Traps,
    source: Source,
    clients: Vec<NodeId>,
    active: BTreeMap<FaultId, ActiveFault>,
    backoff: Option<backoff::Backoff>,
    /// The end of the quiet period that tests have asked for.
    quiet_until: Option<Nanos>,
    /// The length of one that has yet to begin, because TCP still backs off.
    owed_quiet: Option<Duration>,
    /// Whether a difference of states is being confirmed.
    is_suspended: bool,
    /// The fault phase is over.
    is_closed: bool,
    /// Recently healed faults, whose evidence may still arrive.
    healed: VecDeque<(FaultId, &'static FaultKind)>,
    /// The fault groups in which at least one fault has taken effect.
    effective: BTreeSet<&'static str>,
    starvation: starvation::Starvation,
    recovery_wait: recovery_wait::FaultDelay,
    /// The faults of `final_faults`, until the workload begins.
    fixed: Vec<(Nanos, PendingFault)>,
}

struct ActiveFault {
    kind: &'static FaultKind,
    /// When it was injected.
    since: Nanos,
    /// When it is healed, or checked again for an effect.
    until: Nanos,
    effect_state: EffectState,
    flap: Option<Flap>,
    rounds: Option<Rounds>,
    /// Its effect on the quorum, in a run with `availability`.
    impact: Option<Impact>,
    /// Its effect on the nodes that faults can hit.
    on_members: Impact,
    targets: Vec<NodeId>,
    links: Vec<(NodeId, NodeId, Effect)>,
    clocks: Vec<(NodeId, ClockSetting)>,
    /// The corruption to apply before its nodes restart.
    damage: Option<nemesis::Damage>,
    /// The event that heals it early.
    ends_with: Option<Condition>,
    /// The state that ends it early.
    ends_in: Option<agreement::Agreement>,
    /// Its scheduled end, if it is a stage of a script (see `stages`).
    stage_end: Option<Nanos>,
    /// Its position in a rolling crash.
    turn: Option<Turn>,
}

/// Whether an active fault has had an effect yet.
///
/// A link fault may affect no message (if both ends are down, say), and a membership change may be
/// refused. Such a fault is extended for a bounded time, until it takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EffectState {
    /// It has had an effect, or its kind always takes effect immediately.
    Observed,
    /// No message was affected, or no request granted, so far.
    Unobserved,
    /// No file operation was affected yet.
    NoDiskHit,
    /// It is being extended, and is healed at this time at the latest.
    ExtendedUntil(Nanos),
}

impl Faults {
    pub fn new(
        mut plan: FaultPlan,
        seed: u64,
        members: &[NodeId],
        clients: &ClientPlan,
        timing: &Timing,
    ) -> Self {
        if let Schedule::Episodes(_) = plan.schedule {
            plan.kinds.clear();
        }

        // Stalls have a schedule of their own, in which the other kinds are their rivals.
        let has_stalls = plan.kinds.extract_if(.., |kind| stall::is_stall(kind)).count() > 0;
        let stalls = has_stalls.then(|| Stalls {
            kinds: plan.kinds.iter().copied().filter(|kind| !plan.is_recovery(kind)).collect(),
            pace: plan.pace,
            election_timeout: Duration::from_millis(timing.election_timeout_ms_max),
            op_timeout: clients.op_timeout,
            is_named: plan.names_stalls,
        });

        let source = Source::new(&plan, seed);
        let script = (0..).zip(plan.script.clone());
        let scripted = script.map(|(at, (fault, kind))| PendingFault::scripted(fault, kind, at));
        let mut queue = FaultQueue::new(scripted, source.draw(&plan, seed));
        queue.follow_up(0, source.follow_ups(&plan, seed));

        Faults {
            operator: Operator::new(clients.count, members.to_vec(), timing)
                .with_membership(plan.membership.clone())
                .with_actions(Actions::new(plan.actions.clone())),
            restarts: Restarts::new(plan.upgrade_hook.clone()),
            choices: Stream::new(seed, CHOICES),
            rushes: Stream::new(seed, RUSHES),
            triggers_rush: false,
            has_healed: false,
            silent: None,
            has_unheard_node: false,
            restart_due_at: None,
            awaits_answer: false,
            rejoining: Default::default(),
            queue,
            traps: Traps::new(stalls, seed),
            recovery_wait: recovery_wait::FaultDelay::new(seed, plan.heuristics),
            fixed: source::fixed(&plan, seed),
            source,
            clients: (0..clients.count).map(client_name).collect(),
            active: BTreeMap::new(),
            backoff: None,
            quiet_until: None,
            owed_quiet: None,
            is_suspended: false,
            is_closed: false,
            healed: VecDeque::new(),
            effective: BTreeSet::new(),
            starvation: Default::default(),
            plan,
        }
    }

    /// Continues with the schedule of another seed. Scripted and active faults are kept.
    pub fn reseed(&mut self, now: Nanos, seed: u64) {
        (self.choices, self.rushes) = (Stream::new(seed, CHOICES), Stream::new(seed, RUSHES));
        self.queue.redraw(now, self.source.draw(&self.plan, seed));
        self.queue.follow_up(now, self.source.follow_ups(&self.plan, seed));
        self.traps.reseed(now, seed);
    }

    /// Marks the start of the workload.
    pub fn begin(&mut self, now: Nanos, nodes: &Nodes) {
        // The workload may begin before every node has joined.
        self.rejoining.healed(now, nodes.ids.iter().filter(|_| self.plan.keeps_majority.is_some()));
        self.queue.begin(now);
        self.fixed.drain(..).for_each(|(at, it)| _ = self.queue.add(now.saturating_add(at), it));
        self.traps.begin(now);
    }

    /// The event types that triggers wait for.
    pub fn armed(&self) -> Armed {
        self.conditions().fold(Armed::default(), Armed::with)
    }

    /// The armed triggers that inject or heal a fault.
    fn conditions(&self) -> impl Iterator<Item = &Condition> {
        let ends = self.active.values().filter_map(|fault| fault.ends_with.as_ref());
        let states = self.active.values().filter_map(|fault| Some(&fault.ends_in.as_ref()?.events));
        self.queue.conditions().chain(ends).chain(states)
    }

    /// Passes an event to the triggers that inject or heal faults.
    pub fn seen(&mut self, now: Nanos, seen: &Seen<'_>, late: Nanos) {
        self.queue.seen(now, seen, late);
        if let Seen::Site(visit) = seen {
            self.on_trap_hit(now, visit);
        }
        for fault in self.active.values_mut() {
            fault.ends_in.iter_mut().for_each(|it| it.see(seen));
            if let Some(condition) = fault.ends_with.take_if(|condition| condition.sees(seen)) {
                fault.until = fault.until.min(now.saturating_add(nanos(condition.after)));
            }
        }
    }

    /// The names and targets of the active faults, for the progress display.
    pub fn active(&self) -> Vec<String> {
        let describe = |fault: &ActiveFault| match fault.targets.is_empty() {
            true => fault.kind.name.to_owned(),
            false => {
                let targets: Vec<&str> = fault.targets.iter().map(NodeId::as_str).collect();
                format!("{} {}", fault.kind.name, targets.join(","))
            }
        };
        self.active.values().map(describe).collect()
    }

    pub fn is_any_active(&self) -> bool {
        !self.active.is_empty()
    }

    pub fn next_wakeup(&self) -> Option<Nanos> {
        let heal = self.active.values().map(|fault| fault.until).min();
        let flap = self.active.values().filter_map(|fault| Some(fault.flap?.until)).min();
        let round = self.active.values().filter_map(|it| it.rounds.as_ref()?.next_wakeup()).min();
        let due = [self.queue.next_wakeup(), self.restarts.next_wakeup(), self.traps.next_wakeup()];
        let backoff = self.backoff.and_then(backoff::Backoff::end);
        [heal, flap, round, backoff].into_iter().chain(due).flatten().min()
    }

    /// Heals expired faults, and injects due ones.
    pub fn advance(&mut self, now: Nanos, nodes: &mut Nodes, out: &mut Vec<Action>) {
        self.expire_backoff(now);
        for id in Vec::from_iter(self.operator.actions.given_up.keys().copied()) {
            self.end(now, Some(id));
        }

        let over: Vec<FaultId> =
            self.active.iter().filter(|(_, f)| now >= f.until).map(|(id, _)| *id).collect();
        let ends_stage = over.iter().any(|id| self.active[id].stage_end.is_some());
        let first_action = out.len();
        for id in over {
            if !self.extend_if_needed(id, now, out) {
                self.heal(id, now, nodes, out);
            }
        }

        let flaps = self.active.values_mut().filter_map(|fault| fault.flap.as_mut());
        if flaps.fold(false, |changed, flap| flap.advance(now) | changed) {
            out.push(Action::PublishLinks(self.table()));
        }

        let next_round = |fault: &mut ActiveFault| {
            fault.rounds.as_mut()?.advance(now).map(|links| fault.links = links)
        };
        if self.active.values_mut().filter_map(next_round).count() > 0 {
            out.push(Action::PublishLinks(self.table()));
        }

        self.advance_traps(now, out);
        while let Some(pending) = self.queue.pop_due(now) {
            if let Some(why) = self.why_withheld(&pending, now, nodes) {
                out.push(skip(pending, now, SkipReason::Other(why.to_owned())));
                continue;
            }
            let may_wait = pending.postponed < nanos(limits::TURN_TIMEOUT);
            let awaits_turn = pending.turn.is_some() && may_wait && !nodes.are_serving();
            let awaits_node =
                may_wait && pending.is_independent() && self.awaited(nodes).next().is_some();
            self.awaits_answer = self.may_cure_hang(&pending);
            match awaits_turn
                || awaits_node
                || self.awaits_answer
                || self.must_wait(&pending, now, nodes)
                || self.awaits_health_probe(&pending, now)
            {
                true => self.postpone(pending, now),
                false => self.inject(pending, now, nodes, out),
            }
        }

        for id in self.restarts.advance(now, nodes, &mut self.operator, out) {
            self.heal(id, now, nodes, out);
        }
        if ends_stage {
            stages::merge_link_tables(out, first_action);
        }
    }

    /// Postpones a fault, and the rest of the schedule, while earlier victims recover.
    fn postpone(&mut self, pending: PendingFault, now: Nanos) {
        let by = self.queue.postpone(pending, now.saturating_add(nanos(limits::TURN_POLL)));
        for first in self.active.values_mut().filter(|fault| fault.turn == Some(Turn::First)) {
            first.until = first.until.saturating_add(by);
        }
    }

    /// Extends an expired fault that has steps left or no effect yet. Returns whether it did.
    fn extend_if_needed(&mut self, id: FaultId, now: Nanos, out: &mut Vec<Action>) -> bool {
        let Some(fault) = self.active.get_mut(&id) else { return false };
        if self.restarts.expire(id) {
            fault.until = Nanos::MAX;
            return true;
        }
        self.operator.lie_requests.request_counts(id);

        // The run is vacuous if no fault of a group takes effect. Until a fault of this group has
        // taken effect, extend for long enough that the cluster can recover.
        let extension = match self.effective.contains(fault.kind.group_name()) {
            true => 0,
            false => self.operator.timeout.saturating_mul(limits::FIRST_EFFECT_FACTOR),
        };
        let extension = extension.max(nanos(limits::EFFECT_TIMEOUT));
        let last = match fault.effect_state {
            EffectState::Observed => return false,
            _ if fault.stage_end.is_some() => return false,
            // A pending operator request does not disturb other faults, so it may be extended
            // without limit until the fault phase ends.
            EffectState::Unobserved if fault.links.is_empty() && !self.is_closed => {
                fault.until = now.saturating_add(nanos(limits::EFFECT_POLL));
                return true;
            }
            EffectState::Unobserved | EffectState::NoDiskHit => now.saturating_add(extension),
            EffectState::ExtendedUntil(last) => last,
        };

        let longest =
            self.plan.schedule.confirmation().map(nemesis::schedule::confirmation::extended_max);
        let last = longest.map_or(last, |max| last.min(fault.since.saturating_add(nanos(max))));
        if now >= last {
            return false;
        }

        fault.effect_state = EffectState::ExtendedUntil(last);
        fault.until = now.saturating_add(nanos(limits::EFFECT_POLL)).min(last);
        if !fault.links.is_empty() {
            out.push(Action::Count(id));
        }
        true
    }

    /// Ends the fault phase. The next [`Faults::advance`] heals the active faults, except those
    /// that it extends.
    pub fn close(&mut self, now: Nanos, out: &mut Vec<Action>) {
        for pending in self.queue.clear() {
            out.extend(self.unreached(pending.kind, pending.awaited_site()));
            out.push(skip(pending, now, SkipReason::TooLate));
        }
        self.close_traps(now, stall::UNREACHED, out);
        self.is_closed = true;
        self.restarts.close(now);
        for fault in self.active.values_mut() {
            fault.until = fault.until.min(now);
        }
    }

    /// Whether a fault has been healed since the last call.
    pub fn take_heal(&mut self) -> bool {
        std::mem::take(&mut self.has_healed)
    }

    /// Whether a fault injected since the last call triggers a rush of the clients.
    pub fn take_rush(&mut self) -> bool {
        std::mem::take(&mut self.triggers_rush)
    }

    /// Whether a fault is being extended, because it has had no effect yet.
    pub fn awaits_effect(&self) -> bool {
        self.active.values().any(|it| matches!(it.effect_state, EffectState::ExtendedUntil(_)))
    }

    /// Whether no fault is active, and no connection still backs off from one.
    pub fn is_healed(&self) -> bool {
        self.active.is_empty() && self.backoff.is_none()
    }

    /// At shutdown: discards pending faults, and records the active ones as ended with the run.
    pub fn end_all(&mut self, now: Nanos, out: &mut Vec<Action>) {
        self.queue.clear();
        let active = std::mem::take(&mut self.active);
        if active.values().any(|fault| !fault.links.is_empty()) {
            out.push(Action::PublishLinks(self.table()));
        }
        for (id, fault) in active {
            if !fault.links.is_empty() {
                out.push(Action::Count(id));
            }
            let ended = Some("with the run".to_owned());
            self.record_heal(id, fault, now, &Healing { ended, ..Healing::default() }, out);
        }
    }

    fn record_heal(
        &mut self,
        id: FaultId,
        fault: ActiveFault,
        now: Nanos,
        healing: &Healing,
        out: &mut Vec<Action>,
    ) {
        let event = event_of(id, now, FaultOp::Heal, fault.kind).with_healing(healing);
        out.push(Action::Fault(FaultEvent { targets: fault.targets, ..event }));

        // Only a few are remembered, since late evidence arrives soon or never.
        self.healed.push_back((id, fault.kind));
        if self.healed.len() > limits::HEALED_KEPT {
            self.healed.pop_front();
        }
    }

    fn heal(&mut self, id: FaultId, now: Nanos, nodes: &mut Nodes, out: &mut Vec<Action>) {
        let Some(fault) = self.active.remove(&id) else { return };
        self.has_healed = true;
        self.recovery_wait.healed(now);
        let kept = fault.on_members.majority();
        self.rejoining.healed(
            now,
            (0..)
                .zip(&nodes.ids[..nodes.ids.len() - nodes.spared])
                .filter(|it| kept >> it.0 & 1 == 0)
                .map(|it| it.1),
        );

        let end = fault.ends_with.as_ref().and_then(|it| it.trigger.site.as_deref());
        out.extend(self.unreached(fault.kind, end));
        if !fault.links.is_empty() {
            out.push(Action::PublishLinks(self.table()));
            out.push(Action::Count(id));
            self.begin_backoff(&fault, now, out);
        }
        for (node, _) in fault.clocks.iter().cloned() {
            // Another clock fault may still be active on this node.
            let others = self.active.values().flat_map(|fault| &fault.clocks);
            let mut setting =
                others.filter(|(other, _)| *other == node).map(|(_, setting)| *setting);
            let clock = setting.next_back().unwrap_or_default();
            out.push(Action::SetClock { node, clock });
        }
        match fault.kind.group {
            Some(Group::Disk) => out.push(Action::HealDisks(id)),
            Some(Group::Stall) => out.push(Action::EndStall(id)),
            _ => {}
        }
        if let Some(damage) = fault.damage {
            // Skip nodes that have not exited yet: they may still write to their files.
            let has_ended = |node: &&Node| node.process == Process::None;
            for node in nodes.iter().filter(has_ended).filter(|it| fault.targets.contains(&it.id)) {
                out.push(Action::Damage { node: node.id.clone(), fault: id, damage });
            }
        }

        let (continued, restarted) = nodes.release(id, out);
        let healing = Healing {
            in_vain: self.operator.cancel(id),
            outages: fault.flap.map(|flap| flap.outages),
            continued: Some(continued).filter(|it| !it.is_empty()),
            restarted: Some(restarted).filter(|it| !it.is_empty()),
            ..Healing::default()
        };
        self.record_heal(id, fault, now, &healing, out);
    }

    /// The link rules of all active faults.
    fn table(&self) -> LinkTable {
        let mut table = LinkTable::default();
        for (id, fault) in &self.active {
            if fault.flap.is_some_and(|flap| flap.is_up) {
                continue;
            }
            if self.plan.has_backoff && fault.is_exact() {
                table.keep_acknowledging(*id);
            }
            for (from, to, effect) in &fault.links {
                table.add(Link::new(from.clone(), to.clone()), *id, *effect);
            }
        }
        table
    }
}
