//! Injects due faults, heals them, and records their effects ([`evidence`]).

mod directed;
mod evidence;
mod planning;
mod quiet;
mod records;
mod respite;
mod source;
mod stages;
mod stalls;
mod starvation;
mod storage;
mod tolerance;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use checker::families::Confirmation;
use protocol::NodeId;
use results::fault_group::Group;
use results::fault_log::FaultOp;
use results::scenario::Branch;
use results::script::ScriptedFault;
use serde_json::{Value as Json, json};
use workloads::random::Stream;

use super::event::{Action, Armed, ClockSetting, Nanos, client_name, nanos};
use super::limits;
use super::nodes::{Node, Nodes, Process};
use super::operator::Operator;
use super::pending_fault::{FaultQueue, PendingFault};
use super::restarts::Restarts;
use crate::nemesis::adversary::Aim;
use crate::nemesis::availability::Terms;
use crate::nemesis::flap::Flap;
use crate::nemesis::heuristics::{Heuristic, Heuristics};
use crate::nemesis::impact::Impact;
use crate::nemesis::moments::{Condition, Moment, Seen};
use crate::nemesis::operators::request;
use crate::nemesis::schedule::{Pace, Turn};
use crate::nemesis::stall::{self, Stalls};
use crate::nemesis::twins::Rounds;
use crate::nemesis::{self, FaultAction, FaultKind, NodeView, Restart, Skip};
use crate::net::{Effect, FaultId, Link, LinkTable};
use records::{event_of, record, skip};
use source::Source;
use stalls::{Traps, unreached};

/// The share of faults that trigger a rush: all idle clients invoke an operation at the injection.
/// A write that a node accepts just as it is cut off ends up in no other node's log.
const RUSH_SHARE: f64 = 0.4;

/// Names of random streams.
const CHOICES: &str = "nemesis";
const RUSHES: &str = "nemesis-rush";

/// The parameters of a run's faults.
pub struct Setup {
    pub seed: u64,
    /// Kinds to draw from.
    pub kinds: Vec<&'static FaultKind>,
    /// Present if the run draws stalls, which are not among `kinds`.
    pub stalls: Option<Stalls>,
    /// The frequency and duration of faults.
    pub pace: Pace,
    /// Moments that drawn faults may wait for.
    pub moments: Vec<&'static Moment>,
    /// Whether the run uses only a few kinds and moments.
    pub is_focused: bool,
    pub has_rolling_crashes: bool,
    pub heuristics: Heuristics,
    /// If set, faults last longer and stay within the system's tolerance.
    pub availability: Option<Terms>,
    /// If set, faults leave time for blocks to be confirmed, and their extension is bounded.
    pub confirmation: Option<Confirmation>,
    /// Scripted faults, with their kinds.
    pub script: Vec<(ScriptedFault, &'static FaultKind)>,
    /// The maximum clock offset of each fault kind that has a limit.
    pub clock_errors_max: BTreeMap<&'static str, Nanos>,
    /// Number of nodes.
    pub nodes: usize,
    /// Number of clients.
    pub clients: usize,
    /// Whether nodes can be killed between two effects of a step.
    pub can_halt: bool,
    /// Whether the seed determines the whole run. If so, a replay has the same leaders, and fault
    /// records need not name them.
    pub is_deterministic: bool,
    pub operator: Operator,
}

/// The faults of a run.
pub struct Faults {
    pub operator: Operator,
    pub restarts: Restarts,
    choices: Stream,
    /// Selects the faults that trigger a rush of the clients.
    rushes: Stream,
    /// Set when an injected fault triggers a rush, and cleared by [`Faults::take_rush`].
    triggers_rush: bool,
    queue: FaultQueue,
    traps: Traps,
    source: Source,
    availability: Option<Terms>,
    clients: Vec<NodeId>,
    can_halt: bool,
    is_deterministic: bool,
    clock_errors_max: BTreeMap<&'static str, Nanos>,
    aim: Aim,
    active: BTreeMap<FaultId, ActiveFault>,
    /// The end of the quiet period that tests have asked for.
    quiet_until: Nanos,
    test_hosts: Vec<NodeId>,
    /// The fault phase is over.
    is_closed: bool,
    /// Recently healed faults, whose evidence may still arrive.
    healed: VecDeque<(FaultId, &'static FaultKind)>,
    /// The fault groups in which at least one fault has taken effect.
    effective: BTreeSet<&'static str>,
    starvation: starvation::Starvation,
    respite: Option<respite::Respite>,
    /// The faults of `nemesis::finale`, until the workload begins.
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
    targets: Vec<NodeId>,
    links: Vec<(NodeId, NodeId, Effect)>,
    clocks: Vec<(NodeId, ClockSetting)>,
    /// The corruption to apply before its nodes restart.
    damage: Option<nemesis::Damage>,
    /// The event that heals it early.
    ends_with: Option<Condition>,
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
    pub fn new(setup: Setup) -> Self {
        let (source, fixed) = (Source::new(&setup), source::fixed(&setup));
        let Setup { seed, script, clients, operator, can_halt, is_deterministic, .. } = setup;
        let scripted =
            (0..).zip(script).map(|(at, (script, kind))| PendingFault::scripted(script, kind, at));
        let mut queue = FaultQueue::new(scripted, source.draw(seed));
        queue.follow_up(0, source.follow_ups(seed));
        Faults {
            operator,
            restarts: Restarts::default(),
            choices: Stream::new(seed, CHOICES),
            rushes: Stream::new(seed, RUSHES),
            triggers_rush: false,
            queue,
            traps: Traps::new(setup.stalls, seed),
            respite: respite::Respite::new(seed, source.heuristics),
            fixed,
            source,
            availability: setup.availability,
            clients: (0..clients).map(client_name).collect(),
            can_halt,
            is_deterministic,
            clock_errors_max: setup.clock_errors_max,
            aim: Aim::default(),
            active: BTreeMap::new(),
            quiet_until: 0,
            test_hosts: Vec::new(),
            is_closed: false,
            healed: VecDeque::new(),
            effective: BTreeSet::new(),
            starvation: Default::default(),
        }
    }

    /// Sets the versions for `prepare_upgrade`.
    pub fn with_upgrade_hook(mut self, versions: Option<[Option<String>; 2]>) -> Self {
        self.restarts.hook = versions;
        self
    }

    /// Sets the protocol knowledge of the `adversary` fault.
    pub fn with_aim(self, aim: Aim) -> Self {
        Faults { aim, ..self }
    }

    /// Continues with the schedule of another seed. Scripted and active faults are kept.
    pub fn reseed(&mut self, now: Nanos, seed: u64) {
        (self.choices, self.rushes) = (Stream::new(seed, CHOICES), Stream::new(seed, RUSHES));
        self.queue.redraw(now, self.source.draw(seed));
        self.queue.follow_up(now, self.source.follow_ups(seed));
        self.traps.reseed(now, seed);
    }

    /// Schedules random faults on the node that a branch's `strike` selects.
    pub fn strike(&mut self, now: Nanos, branch: Branch, host: usize, node: &NodeId) {
        if let Some(site) = branch.site {
            let watch = tracer::SiteWatch::Named(site.as_str().to_owned(), Some(host));
            return self.traps.strike(now, branch.seed, watch);
        }
        for (after, fault) in self.source.strikes(branch, node) {
            self.queue.add(now.saturating_add(after), fault);
        }
    }

    /// Marks the start of the workload.
    pub fn begin(&mut self, now: Nanos) {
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
        self.queue.conditions().chain(ends)
    }

    /// Passes an event to the triggers that inject or heal faults.
    pub fn seen(&mut self, now: Nanos, seen: &Seen<'_>, late: Nanos) {
        self.queue.seen(now, seen, late);
        if let Seen::Site(visit) = seen {
            self.on_trap_hit(now, visit);
        }
        for fault in self.active.values_mut() {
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

    pub fn next_wakeup(&self) -> Option<Nanos> {
        let heal = self.active.values().map(|fault| fault.until).min();
        let flap = self.active.values().filter_map(|fault| Some(fault.flap?.until)).min();
        let round = self.active.values().filter_map(|it| it.rounds.as_ref()?.next_wakeup()).min();
        let due = [self.queue.next_wakeup(), self.restarts.next_wakeup(), self.traps.next_wakeup()];
        [heal, flap, round].into_iter().chain(due).flatten().min()
    }

    /// Heals expired faults, and injects due ones.
    pub fn advance(&mut self, now: Nanos, nodes: &mut Nodes, out: &mut Vec<Action>) {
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
            if let Some(why) = self.why_withheld(&pending, now) {
                skip(&pending, now, why, out);
                continue;
            }
            let may_wait = pending.postponed < nanos(limits::TURN_TIMEOUT);
            let awaits_turn = pending.turn.is_some() && may_wait && !nodes.are_serving();
            match awaits_turn || self.must_wait(&pending, now, nodes) {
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
        let longest = self.source.confirmation.map(nemesis::confirmation::extended_max);
        let last = longest.map_or(last, |it| last.min(fault.since.saturating_add(nanos(it))));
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
            out.extend(unreached(pending.kind, pending.awaited_site()));
            skip(&pending, now, Skip::TOO_LATE, out);
        }
        self.close_traps(now, stall::UNREACHED, out);
        self.is_closed = true;
        self.restarts.close(now);
        for fault in self.active.values_mut() {
            fault.until = fault.until.min(now);
        }
    }

    /// Whether a fault injected since the last call triggers a rush of the clients.
    pub fn take_rush(&mut self) -> bool {
        std::mem::take(&mut self.triggers_rush)
    }

    pub fn is_healed(&self) -> bool {
        self.active.is_empty()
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
            let evidence = json!({ "ended": "with the run" });
            let targets = fault.targets;
            out.push(record(id, now, FaultOp::Heal, fault.kind, targets, Json::Null, evidence));
            self.keep_healed(id, fault.kind);
        }
    }

    /// Remembers a bounded number of healed faults, since late evidence arrives soon or never.
    fn keep_healed(&mut self, id: FaultId, kind: &'static FaultKind) {
        self.healed.push_back((id, kind));
        if self.healed.len() > limits::HEALED_KEPT {
            self.healed.pop_front();
        }
    }

    fn inject(
        &mut self,
        mut pending: PendingFault,
        now: Nanos,
        nodes: &mut Nodes,
        out: &mut Vec<Action>,
    ) {
        let (id, kind) = (pending.id, pending.kind);
        let expired = pending.cause.get("expired").and(pending.cause["when"]["site"].as_str());
        out.extend(unreached(kind, expired));
        let view = nodes.view();
        let leader = nodes.leader().map(|at| view[at].id.clone());
        // Remapping roles could swap a correct node with a Byzantine one.
        if nodes.byzantine.originals.is_empty() {
            pending.recast(&view, leader.as_ref());
        }
        if let Some(turn) = pending.turn {
            let mut draw = self.choices.at(u64::from(id.0));
            pending.targets = nodes.next_in_turn(turn, &mut draw);
        }
        let plan = self.plan(&pending, &view, nodes);
        let plan = plan.and_then(|plan| self.admit_restart(plan, &pending, nodes));
        let plan = match plan.and_then(|plan| self.limit_corruption(plan, &pending, nodes)) {
            Ok(plan) => plan,
            Err(Skip(why)) => return skip(&pending, now, &why, out),
        };
        let impact = match self.admit(kind, &plan, nodes) {
            Ok(impact) => impact,
            Err(Skip(why)) => return skip(&pending, now, &why, out),
        };
        storage::mark_corrupt(&plan, nodes);
        let flap = Flap::begin(kind, &plan.params, now);
        let rounds = Rounds::begin(kind, &plan.params, now);
        // Write-ahead: the record is flushed before the fault is applied, so that it survives a
        // crash that the fault causes.
        let targets = plan.targets.clone();
        let is_rival = nemesis::stall::is_rival(&pending.cause)
            && self.active.values().any(|it| nemesis::stall::is_stall(it.kind));
        let (params, cause) = (Json::Object(plan.params), pending.cause);
        let mut event = event_of(id, now, FaultOp::Inject, kind, targets, params, Json::Null);
        event.trigger = cause;
        // If an event may end the fault early, its duration is not known yet, and is recorded only
        // when the fault is healed.
        let ends_early = pending.ends_with.is_some()
            || pending.stage_end.is_some()
            || pending.turn == Some(Turn::First);
        event.lasts_ns = pending.lasts.filter(|_| !ends_early);
        // A replay must upgrade or erase the same nodes, even if a different node is the leader in
        // the replay.
        let has_fixed_targets = matches!(
            plan.action,
            FaultAction::Restart(_, Restart::Switch { .. } | Restart::Empty | Restart::Stale)
        );
        event.leader = leader.filter(|_| !self.is_deterministic && !has_fixed_targets);
        out.push(Action::Fault(event));
        out.push(Action::Flush);
        let mut links = Vec::new();
        let mut clocks = Vec::new();
        let mut damage = None;
        self.queue.injected(
            now,
            id,
            main_target(&plan.action, &plan.targets, &view, nodes.leader()),
        );
        self.triggers_rush |= self.source.heuristics.has(Heuristic::Rush)
            && self.rushes.at(u64::from(id.0)).chance(RUSH_SHARE);
        let needs_request = matches!(
            plan.action,
            FaultAction::Transfer(_)
                | FaultAction::Members(_)
                | FaultAction::Act(_)
                | FaultAction::Lie(..)
        );
        match plan.action {
            FaultAction::Kill(targets) => {
                for node in &targets {
                    nodes.kill(node, id, out);
                }
            }
            FaultAction::Damage(targets, place) => {
                damage = Some(place);
                for node in &targets {
                    nodes.kill(node, id, out);
                }
            }
            FaultAction::Disk(targets, fault) => {
                out.extend(targets.into_iter().map(|node| Action::FailDisk { node, id, fault }));
            }
            FaultAction::Halt(targets, point) => {
                for node in &targets {
                    nodes.halt(node, point, id, out);
                }
            }
            FaultAction::Pause(targets) => {
                for node in &targets {
                    nodes.pause(node, id, out);
                }
            }
            FaultAction::Stall(node, bursts) => {
                let times = bursts.iter().map(|after| now.saturating_add(nanos(after.0)));
                self.traps.bursts.extend(times.map(|at| (at, node.clone())));
                out.push(Action::Stall { node, fault: id });
            }
            FaultAction::Process(targets, process, hit) => {
                for node in &targets {
                    nodes.hit_process(node, &process, (id, hit), out);
                }
            }
            FaultAction::Clock(targets, setting) => {
                clocks = targets.into_iter().map(|node| (node, setting)).collect();
                for (node, clock) in clocks.iter().cloned() {
                    out.push(Action::SetClock { node, clock });
                }
            }
            FaultAction::Restart(targets, how) => {
                for node in targets {
                    self.restarts.begin(id, kind.name, node, how, now);
                }
            }
            FaultAction::Lie(targets, seed) => {
                targets
                    .into_iter()
                    .for_each(|node| self.operator.lie_requests.begin(id, node, seed));
            }
            FaultAction::Links(changes) => links = changes,
            FaultAction::Transfer(to) => self.operator.transfer(id, to),
            FaultAction::Members(steps) => {
                self.operator.change_members(id, steps);
                if let Some(node) = nemesis::stage::asked(&pending.params) {
                    self.operator.direct(now, id, &node);
                }
            }
            FaultAction::Act(node) => self.operator.act(id, request(kind), Json::Null, node),
        }
        let has_links = !links.is_empty();
        if is_rival {
            self.operator.prefer(id);
        }
        let (ends_with, turn) = (pending.ends_with, pending.turn);
        let until = pending.lasts.map_or(Nanos::MAX, |lasts| now.saturating_add(lasts));
        let effect_state = if has_links || needs_request {
            EffectState::Unobserved
        } else {
            EffectState::Observed
        };
        let effect_state = match kind.group {
            Some(Group::Disk) => EffectState::NoDiskHit,
            // A request injected during a stall matters only within that stall. Bound its
            // extension, so that it does not delay later requests.
            _ if is_rival && needs_request => {
                EffectState::ExtendedUntil(until.saturating_add(nanos(limits::OPERATOR_TIMEOUT)))
            }
            _ => effect_state,
        };
        let targets = plan.targets;
        let fault = ActiveFault {
            kind,
            since: now,
            until: pending.stage_end.unwrap_or(until),
            stage_end: pending.stage_end,
            effect_state,
            flap,
            rounds,
            impact,
            targets,
            links,
            clocks,
            damage,
            ends_with,
            turn,
        };
        self.active.insert(id, fault);
        if has_links {
            out.push(Action::PublishLinks(self.table()));
        }
        if turn == Some(Turn::Leader) {
            // The first victim of the rolling crash restarts now.
            let is_first = |fault: &ActiveFault| fault.turn == Some(Turn::First);
            let first = self.active.iter().find(|(_, fault)| is_first(fault)).map(|(id, _)| *id);
            if let Some(first) = first {
                self.heal(first, now, nodes, out);
            }
        }
    }

    fn heal(&mut self, id: FaultId, now: Nanos, nodes: &mut Nodes, out: &mut Vec<Action>) {
        let Some(fault) = self.active.remove(&id) else { return };
        self.respite.iter_mut().for_each(|it| it.healed(now));
        let end = fault.ends_with.as_ref().and_then(|it| it.trigger.site.as_deref());
        out.extend(unreached(fault.kind, end));
        if !fault.links.is_empty() {
            out.push(Action::PublishLinks(self.table()));
            out.push(Action::Count(id));
        }
        for (node, _) in fault.clocks {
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
        let mut evidence = json!({});
        if let Some(why) = self.operator.cancel(id) {
            evidence["in_vain"] = json!(why);
        }
        if let Some(flap) = fault.flap {
            evidence["outages"] = json!(flap.outages);
        }
        if !continued.is_empty() {
            evidence["continued"] = json!(continued);
        }
        if !restarted.is_empty() {
            evidence["restarted"] = json!(restarted);
        }
        out.push(record(id, now, FaultOp::Heal, fault.kind, fault.targets, Json::Null, evidence));
        self.keep_healed(id, fault.kind);
    }

    /// The link rules of all active faults.
    fn table(&self) -> LinkTable {
        let mut table = LinkTable::default();
        for (id, fault) in &self.active {
            if fault.flap.is_some_and(|flap| flap.is_up) {
                continue;
            }
            for (from, to, effect) in &fault.links {
                table.add(Link::new(from.clone(), to.clone()), *id, *effect);
            }
        }
        table
    }
}

/// A fault's main target: the leader if the fault affects it, else the first target.
fn main_target(
    action: &FaultAction,
    targets: &[NodeId],
    nodes: &[NodeView],
    leader: Option<usize>,
) -> Option<NodeId> {
    let leader = leader.map(|at| &nodes[at].id);
    let is_leaders = matches!(action, FaultAction::Transfer(_) | FaultAction::Members(_));
    let led = leader.filter(|leader| is_leaders || targets.contains(leader));
    led.or(targets.first()).cloned()
}
