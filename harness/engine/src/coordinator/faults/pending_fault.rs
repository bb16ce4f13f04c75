//! The queue of pending faults, each due at a time or waiting for a trigger.
//!
//! Random and scripted faults share this queue. A *trigger* is an event, such as an election or a
//! message, and aims a fault at a window that a random time would rarely hit. The predefined
//! triggers are called *moments*.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::time::Duration;

use cluster::nemesis::kinds::stall;
use cluster::nemesis::roles::{KeptRoles, RoleMap};
use cluster::nemesis::schedule::moments::{self, Condition, Moment, Seen};
use cluster::nemesis::schedule::stage;
use cluster::nemesis::schedule::{Due, Turn};
use cluster::nemesis::{FaultKind, NodeView};
use cluster::net::FaultId;
use protocol::NodeId;
use results::Span;
use results::fault_log::Cause;
use results::script::{EventTrigger, Roles, SCRIPT_IDS, ScriptedFault};
use serde_json::{Map, Value as Json};

use super::agreement::Agreement;
use crate::coordinator::event::{Nanos, nanos};

/// The first id for faults outside the schedule: follow-ups (`nemesis::follow_up`). All
/// drawn and scripted ids are lower.
const FOLLOW_UP_IDS: u32 = 1_000_000_000;

/// A fault that has not been injected yet.
#[derive(Clone, Debug)]
pub struct PendingFault {
    pub id: FaultId,
    pub kind: &'static FaultKind,
    /// Its duration; `None`: until the final heal.
    pub lasts: Option<Nanos>,
    /// The nodes that a script names as its targets.
    pub targets: Vec<NodeId>,
    /// The nodes that had a role, such as leader, when the fault was recorded.
    roles: Roles,
    /// Whether its targets are still the names of a script, and not yet nodes of this run.
    has_script_names: bool,
    /// The parameters that a script fixes.
    pub params: Map<String, Json>,
    pub cause: Cause,
    /// Whether its trigger has fired or timed out.
    is_triggered: bool,
    /// The fault's preferred target: the node that caused the triggering event.
    pub actor: Option<NodeId>,
    /// If a message triggers the fault, target the node at the message's other end instead.
    spares_actor: bool,
    /// Its position in a rolling crash, which selects its targets at injection.
    pub turn: Option<Turn>,
    /// How long it has waited for the victims of earlier faults to recover.
    pub postponed: Nanos,
    /// Whether it waits for a healthy cluster, in any seed.
    pub awaits_calm: bool,
    /// The length of a disk stall that precedes this kill.
    pub slow_sync: Option<Duration>,
    /// The event that heals it early.
    pub ends_with: Option<Condition>,
    /// The state that ends it early, in place of an event.
    pub ends_in: Option<Agreement>,
    /// Its scheduled end, if it is a stage of a script.
    pub stage_end: Option<Nanos>,
    /// The fault is due this long after the previous fault, or at its own time if that is earlier.
    joins_after: Option<Nanos>,
    pub is_scripted: bool,
    /// Whether it is a follow-up: a fault outside the schedule, which is dropped if its trigger
    /// does not fire.
    is_follow_up: bool,
    /// Its scheduled time, relative to the start of the workload.
    at: Nanos,
    /// The trigger that is armed at time `at`, and its timeout. At the timeout the fault is
    /// injected without its event, unless it is a follow-up.
    awaited: Option<(Condition, Option<Nanos>)>,
}

impl PendingFault {
    /// A fault of the random schedule.
    pub fn drawn(due: Due, kinds: &[&'static FaultKind]) -> PendingFault {
        let awaited = due.moment.map(|wait| {
            let condition = condition(wait.moment, wait.count, wait.after);
            (condition, Some(nanos(wait.patience)))
        });
        PendingFault {
            id: FaultId(due.id as u32),
            kind: kinds[due.kind],
            lasts: Some(nanos(due.lasts)),
            targets: Vec::new(),
            roles: Roles::default(),
            has_script_names: false,
            params: Map::new(),
            cause: Cause::Schedule,
            is_triggered: false,
            actor: None,
            spares_actor: due.moment.is_some_and(|wait| wait.spares_actor),
            turn: due.turn,
            postponed: 0,
            awaits_calm: false,
            slow_sync: None,
            ends_with: due.ends_with.map(|(moment, after)| condition(moment, 1, after)),
            ends_in: None,
            stage_end: None,
            joins_after: due.joins_after.map(nanos),
            is_scripted: false,
            is_follow_up: false,
            at: nanos(due.at),
            awaited,
        }
    }

    /// The fault at index `place` of a script.
    ///
    /// # Panics
    /// If the script's trigger is invalid. Scenarios are validated when they are loaded.
    pub fn scripted(
        mut script: ScriptedFault,
        kind: &'static FaultKind,
        place: usize,
    ) -> PendingFault {
        let awaited = script.when.as_ref().map(|trigger| {
            let patience = script.patience.map(|patience| nanos(patience.0));
            (Condition::new(trigger).expect("the scenario's conditions were checked"), patience)
        });
        if stall::is_stall(kind) {
            // A stall holds the thread that fired its trigger, so roles do not apply.
            (script.targets, script.roles) = (vec!["@node".into()], Roles::default());
        }
        let mut ends_with = stage::end(&script).and_then(|trigger| Condition::new(&trigger).ok());
        // Remove the stage's parameters, because the fault's record holds the actual times instead.
        let ends_in = script
            .params
            .remove(stage::AGREE)
            .and_then(|field| Some(Agreement::new(ends_with.take()?, field.as_str()?.to_owned())));
        let stage = script.params.remove(stage::STAGE).and(script.lasts);
        PendingFault {
            id: FaultId(script.id.unwrap_or(SCRIPT_IDS + place as u32)),
            kind,
            lasts: script.lasts.map(|lasts| nanos(lasts.0)),
            targets: script.targets,
            roles: script.roles,
            has_script_names: true,
            params: script.params,
            cause: Cause::Schedule,
            is_triggered: false,
            actor: None,
            spares_actor: false,
            turn: None,
            postponed: 0,
            awaits_calm: false,
            slow_sync: None,
            ends_with,
            ends_in,
            stage_end: stage.map(|lasts| nanos(script.at.0).saturating_add(nanos(lasts.0))),
            joins_after: None,
            is_scripted: true,
            is_follow_up: false,
            at: nanos(script.at.0),
            awaited,
        }
    }

    /// A fault outside the schedule and the scenario's script.
    pub fn unscripted(script: ScriptedFault, kind: &'static FaultKind) -> PendingFault {
        PendingFault { is_scripted: false, ..PendingFault::scripted(script, kind, 0) }
    }

    /// Whether only the random schedule determines its time, and no script, trigger or other fault.
    pub fn is_independent(&self) -> bool {
        !(self.is_scripted || self.is_follow_up)
            && self.turn.is_none()
            && self.cause == Cause::Schedule
    }

    /// The name of the site that its trigger still waits for.
    pub fn awaited_site(&self) -> Option<&str> {
        self.awaited.as_ref()?.0.trigger.site.as_deref()
    }

    /// Binds its leader, and renames its nodes as the rest of the script does.
    pub fn keep_roles(&mut self, kept: &mut KeptRoles, leader: Option<&NodeId>) {
        if !(self.is_scripted && std::mem::take(&mut self.has_script_names)) {
            return;
        }
        if let Some((name, leader)) = self.roles.leader.take().zip(leader) {
            kept.bind(&name, leader);
        }

        let map = kept.map();
        self.roles.node = self.roles.node.as_ref().map(|node| map.of(node));
        self.targets = self.targets.iter().map(|node| map.of(node)).collect();
        self.params = map.of_params(&self.params);
    }

    /// Replaces the nodes that had a role in the recording with the current holders of those roles.
    pub fn recast(&mut self, nodes: &[NodeView], leader: Option<&NodeId>) {
        if self.roles.is_empty() {
            return;
        }
        let ids: Vec<NodeId> = nodes.iter().map(|node| node.id.clone()).collect();
        let now = Roles { leader: leader.cloned(), node: self.actor.clone() };
        let role_map = RoleMap::new(&ids, &self.roles, &now);
        self.targets = self.targets.iter().map(|node| role_map.of(node)).collect();
        self.params = role_map.of_params(&self.params);
    }

    /// Resolves targets such as `@node` against the triggering event.
    pub fn resolve_targets(&mut self, seen: &Seen<'_>) {
        for target in &mut self.targets {
            if let Some(node) = seen.named(target.as_str()) {
                *target = node.clone();
                self.has_script_names = false;
            }
        }
    }
}

/// The condition that holds `after` the `count`-th occurrence of a moment.
fn condition(moment: &Moment, count: u32, after: Duration) -> Condition {
    let trigger = EventTrigger {
        count: Some(count).filter(|count| *count > 1),
        after: Some(Span(after)).filter(|after| !after.0.is_zero()),
        ..moments::trigger_of(moment)
    };
    Condition::new(&trigger).expect("a moment's trigger names an event")
}

/// All pending faults.
pub struct FaultQueue {
    /// The origin of scheduled times: the start of the workload, plus all postponements.
    began: Nanos,
    /// Keyed by the run time at which a fault is due, or its trigger is armed.
    timed: BTreeMap<(Nanos, FaultId), PendingFault>,
    /// Faults with an armed trigger, each with its deadline.
    waiting: Vec<(Option<Nanos>, PendingFault)>,
    /// The rest of the random schedule, in order of time. Its next fault is already in `timed`.
    drawn: Box<dyn Iterator<Item = PendingFault> + Send>,
    /// The lowest id above those of all faults drawn so far.
    next_id: u32,
    /// The follow-ups that are not armed yet, in order of time.
    follow_ups: Peekable<Box<dyn Iterator<Item = PendingFault> + Send>>,
    /// The time of the first of `follow_ups`, relative to the start of the workload.
    next_follow_up: Option<Nanos>,
    /// The id of the next follow-up that is triggered.
    follow_up_id: u32,
}

impl FaultQueue {
    /// A queue of scripted faults, and of drawn ones in order of time. Times count from 0 until
    /// [`FaultQueue::begin`].
    pub fn new(
        scripted: impl IntoIterator<Item = PendingFault>,
        drawn: impl Iterator<Item = PendingFault> + Send + 'static,
    ) -> FaultQueue {
        let timed = scripted.into_iter().map(|fault| ((fault.at, fault.id), fault)).collect();
        let none: Box<dyn Iterator<Item = PendingFault> + Send> = Box::new(std::iter::empty());
        let mut queue = FaultQueue {
            began: 0,
            timed,
            waiting: Vec::new(),
            drawn: Box::new(drawn),
            next_id: 0,
            follow_ups: none.peekable(),
            next_follow_up: None,
            follow_up_id: FOLLOW_UP_IDS,
        };
        queue.draw();
        queue
    }

    /// Draws one more fault.
    fn draw(&mut self) {
        if let Some(fault) = self.drawn.next() {
            self.next_id = fault.id.0 + 1;
            self.timed.insert((self.began.saturating_add(fault.at), fault.id), fault);
        }
    }

    /// Replaces the pending random faults with the rest of another schedule.
    pub fn redraw(
        &mut self,
        now: Nanos,
        drawn: impl Iterator<Item = PendingFault> + Send + 'static,
    ) {
        self.timed.retain(|_, fault| fault.is_scripted);
        self.waiting.retain(|(_, fault)| fault.is_scripted);
        let elapsed = now.saturating_sub(self.began);
        let rest = drawn.skip_while(move |fault| fault.at < elapsed).zip(self.next_id..);
        self.drawn = Box::new(rest.map(|(fault, id)| PendingFault { id: FaultId(id), ..fault }));
        self.draw();
    }

    /// Replaces the follow-ups that are not armed yet. Each waits for its trigger during one time
    /// slot, and is skipped if that slot is over.
    pub fn follow_up(
        &mut self,
        now: Nanos,
        all: impl Iterator<Item = PendingFault> + Send + 'static,
    ) {
        let elapsed = now.saturating_sub(self.began);
        let rest = all.filter_map(move |mut fault| {
            let patience = fault.awaited.as_mut()?.1.as_mut()?;
            *patience = patience.checked_sub(elapsed.saturating_sub(fault.at))?;
            Some(PendingFault { at: fault.at.max(elapsed), is_follow_up: true, ..fault })
        });
        self.follow_ups = Iterator::peekable(Box::new(rest));
        self.next_follow_up = self.follow_ups.peek().map(|fault| fault.at);
    }

    /// Adds a fault outside the schedule.
    pub fn add(&mut self, due: Nanos, fault: PendingFault) -> FaultId {
        let id = self.take_id();
        self.timed.insert((due, id), PendingFault { id, is_follow_up: true, ..fault });
        id
    }

    /// The id of a fault outside the schedule.
    pub fn take_id(&mut self) -> FaultId {
        self.follow_up_id += 1;
        FaultId(self.follow_up_id - 1)
    }

    /// Arms the follow-ups of the current slot, and drops those of earlier slots.
    fn renew_follow_ups(&mut self, now: Nanos) {
        let elapsed = now.saturating_sub(self.began);
        while let Some(fault) = self.follow_ups.next_if(|fault| fault.at <= elapsed) {
            let patience = fault.awaited.as_ref().and_then(|(_, patience)| *patience);
            self.waiting.push((patience.map(|it| now.saturating_add(it)), fault));
        }
        self.next_follow_up = self.follow_ups.peek().map(|fault| fault.at);
        self.waiting.retain(|(until, fault)| !fault.is_follow_up || *until > Some(now));
    }

    /// Marks the start of the workload.
    pub fn begin(&mut self, now: Nanos) {
        self.began = now;
        self.timed = std::mem::take(&mut self.timed)
            .into_iter()
            .map(|((at, id), fault)| ((at.saturating_add(now), id), fault))
            .collect();
        for end in self.timed.values_mut().filter_map(|fault| fault.stage_end.as_mut()) {
            *end = end.saturating_add(now);
        }
    }

    /// Makes scripted faults due earlier, and drops the stages that are then over.
    pub fn fast_forward(&mut self, now: Nanos, by: Nanos) {
        for ((mut at, id), mut fault) in std::mem::take(&mut self.timed) {
            if fault.is_scripted && !fault.is_triggered {
                let earlier = by.min(at.saturating_sub(now));
                at -= earlier;
                fault.at = fault.at.saturating_sub(earlier);
                fault.stage_end = fault.stage_end.map(|end| end.saturating_sub(by));
            }
            if fault.stage_end.is_none_or(|end| end > now) {
                self.timed.insert((at, id), fault);
            }
        }
    }

    pub fn next_wakeup(&self) -> Option<Nanos> {
        let timed = self.timed.keys().next().map(|(at, _)| *at);
        let expires = self.waiting.iter().filter_map(|(until, _)| *until).min();
        let follow_up = self.next_follow_up.map(|at| self.began.saturating_add(at));
        [timed, expires, follow_up].into_iter().flatten().min()
    }

    /// The armed triggers.
    pub fn conditions(&self) -> impl Iterator<Item = &Condition> {
        self.waiting.iter().filter_map(|(_, fault)| Some(&fault.awaited.as_ref()?.0))
    }

    /// Takes the next due fault, if any, and arms the triggers whose time has come.
    pub fn pop_due(&mut self, now: Nanos) -> Option<PendingFault> {
        self.renew_follow_ups(now);
        if let Some(at) =
            self.waiting.iter().position(|(until, _)| until.is_some_and(|until| now >= until))
        {
            let (_, mut fault) = self.waiting.remove(at);
            if let Some((condition, _)) = fault.awaited.take() {
                let (when, armed_ns) = (condition.trigger.into(), Some(fault.at));
                fault.is_triggered = true;
                fault.cause = Cause::Expired { when, armed_ns, expired: true };
            }
            return Some(fault);
        }
        while self.timed.first_key_value().is_some_and(|((at, _), _)| now >= *at) {
            let (_, fault) = self.timed.pop_first()?;
            let has_drawn_next = fault.postponed > 0 && fault.turn.is_none();
            if !fault.is_scripted && !fault.is_follow_up && !has_drawn_next {
                self.draw();
            }
            match &fault.awaited {
                None => return Some(fault),
                Some((_, patience)) => {
                    let until = patience.map(|patience| now.saturating_add(patience));
                    self.waiting.push((until, fault));
                    if until.is_some_and(|until| now >= until) {
                        return self.pop_due(now);
                    }
                }
            }
        }
        None
    }

    /// Matches an event against the armed triggers, and schedules the faults that it fires. The
    /// event was reported `late` nanoseconds after it happened.
    pub fn seen(&mut self, now: Nanos, seen: &Seen<'_>, late: Nanos) {
        let hit = |(_, fault): &mut (Option<Nanos>, PendingFault)| {
            fault.awaited.as_mut().is_some_and(|(condition, _)| condition.sees(seen))
        };
        for (_, mut fault) in Vec::from_iter(self.waiting.extract_if(.., hit)) {
            let Some((condition, _)) = fault.awaited.take() else { continue };
            fault.is_triggered = true;
            fault.cause = seen.fired(condition.trigger, fault.at, late);
            fault.actor = match fault.spares_actor {
                true => seen.other().cloned(),
                false => Some(seen.actor().clone()),
            };
            fault.resolve_targets(seen);
            let due = now.saturating_sub(late).saturating_add(nanos(condition.after)).max(now);
            match fault.is_follow_up {
                true => _ = self.add(due, fault),
                false => drop(self.timed.insert((due, fault.id), fault)),
            }
        }
    }

    /// Notes the injection of a fault on a node. If the next fault has `joins_after`, it is
    /// rescheduled relative to this injection, and targets the same node.
    pub fn injected(&mut self, now: Nanos, fault: FaultId, node: Option<NodeId>) {
        let joins = |(_, next): &(&(Nanos, FaultId), &PendingFault)| {
            next.id.0 == fault.0.wrapping_add(1) && next.joins_after.is_some()
        };
        let Some(key) = self.timed.iter().find(joins).map(|(key, _)| *key) else { return };
        if let Some(mut next) = self.timed.remove(&key) {
            let due = now.saturating_add(next.joins_after.take().unwrap_or(0));
            next.actor = node;
            self.timed.insert((due.min(key.0), next.id), next);
        }
    }

    /// Postpones a fault to `until`, and all later drawn faults by the same amount. Returns the
    /// amount.
    pub fn postpone(&mut self, mut fault: PendingFault, until: Nanos) -> Nanos {
        let by = until.saturating_sub(self.began.saturating_add(fault.at));
        fault.postponed += by;
        self.began += by;
        self.timed = std::mem::take(&mut self.timed)
            .into_iter()
            .map(|((at, id), fault)| match fault.is_scripted {
                true => ((at, id), fault),
                false => ((at.saturating_add(by), id), fault),
            })
            .collect();
        self.timed.insert((until, fault.id), fault);
        by
    }

    /// Empties the queue, and returns the scripted faults that were never injected.
    pub fn clear(&mut self) -> Vec<PendingFault> {
        self.drawn = Box::new(std::iter::empty());
        self.follow_up(0, std::iter::empty());
        let timed = std::mem::take(&mut self.timed).into_values();
        let waiting = std::mem::take(&mut self.waiting).into_iter().map(|(_, fault)| fault);
        timed.chain(waiting).filter(|fault| fault.is_scripted).collect()
    }
}

#[cfg(test)]
mod tests {
    use cluster::nemesis;
    use serde_json::json;

    use super::*;
    use crate::coordinator::event::Armed;

    impl FaultQueue {
        fn armed(&self) -> Armed {
            self.conditions().fold(Armed::default(), Armed::with)
        }
    }

    fn scripted(id: u32, at_ms: u64, when: Option<Json>) -> PendingFault {
        let kind = nemesis::by_name("kill-one").unwrap();
        let script = ScriptedFault {
            id: Some(id),
            kind: kind.name.into(),
            at: Span(Duration::from_millis(at_ms)),
            when: when.map(|when| serde_json::from_value(when).unwrap()),
            patience: None,
            lasts: None,
            targets: vec!["@node".into()],
            roles: Roles::default(),
            params: Map::new(),
        };
        PendingFault::scripted(script, kind, 0)
    }

    const MS: Nanos = 1_000_000;

    fn leader(queue: &mut FaultQueue, now: Nanos, late: Nanos) {
        let event = json!({ "ev": "leader" });
        queue.seen(now, &Seen::Trace { node: &"n2".into(), event: &event }, late);
    }

    #[test]
    fn a_trigger_ignores_events_before_it_is_armed() {
        let when = json!({ "trace": "leader", "after": "3ms" });
        let mut queue = FaultQueue::new([scripted(7, 10, Some(when))], std::iter::empty());
        queue.begin(100 * MS);
        leader(&mut queue, 105 * MS, 0);
        assert_eq!((queue.next_wakeup(), queue.armed().traces), (Some(110 * MS), false));
        assert!(queue.pop_due(110 * MS).is_none());
        assert_eq!((queue.next_wakeup(), queue.armed().traces), (None, true));
        leader(&mut queue, 150 * MS, MS);
        assert_eq!((queue.next_wakeup(), queue.armed().traces), (Some(152 * MS), false));
        let fault = queue.pop_due(152 * MS).unwrap();
        assert_eq!(fault.targets, [NodeId::new("n2")]);
        let Cause::Fired { armed_ns, late_ns, .. } = fault.cause else { panic!("{fault:?}") };
        assert_eq!((armed_ns, late_ns), (Some(10 * MS), Some(MS)));
        assert_eq!(fault.actor, Some("n2".into()));
        assert!(queue.pop_due(Nanos::MAX).is_none());
    }

    #[test]
    fn a_fault_joins_the_one_before_it_and_hits_the_same_node() {
        let joining = |id, at_ms| PendingFault {
            is_scripted: false,
            joins_after: Some(2 * MS),
            ..scripted(id, at_ms, None)
        };
        let mut queue = FaultQueue::new([joining(4, 10), joining(6, 10)], std::iter::empty());
        queue.begin(0);
        queue.injected(3 * MS, FaultId(3), Some("n5".into()));
        assert_eq!(queue.next_wakeup(), Some(5 * MS));
        let joined = queue.pop_due(5 * MS).unwrap();
        assert_eq!((joined.id, joined.actor), (FaultId(4), Some("n5".into())));
        // The other fault has no predecessor to join, and keeps its own time.
        assert_eq!(queue.next_wakeup(), Some(10 * MS));
        assert_eq!(queue.pop_due(10 * MS).unwrap().actor, None);
    }

    #[test]
    fn a_recorded_fault_on_the_leader_targets_the_current_leader() {
        let kind = nemesis::by_name("partition-leader").unwrap();
        let script = serde_json::from_value(json!({
            "kind": kind.name, "targets": ["n1"], "roles": { "leader": "n1" },
            "params": { "links": ["n1->n2", "n2->n1"], "effect": "block" },
        }));
        let mut fault = PendingFault::scripted(script.unwrap(), kind, 0);
        let node = |id: &str| NodeView {
            id: id.into(),
            up: true,
            paused: false,
            applied: 0,
            processes: Vec::new(),
        };
        let nodes = ["n1", "n2", "n3"].map(node);
        fault.recast(&nodes, Some(&"n3".into()));
        assert_eq!(fault.targets, [NodeId::new("n3")]);
        assert_eq!(fault.params["links"], json!(["n3->n2", "n2->n3"]));
    }

    #[test]
    fn postponing_a_fault_shifts_later_drawn_faults_but_not_scripted_ones() {
        let drawn = |id, at_ms| PendingFault { is_scripted: false, ..scripted(id, at_ms, None) };
        let all = [drawn(0, 10), drawn(1, 14), drawn(2, 30)];
        let mut queue = FaultQueue::new([scripted(7, 14, None)], all.into_iter());
        queue.begin(100 * MS);
        for (now, until) in [(111, 113), (114, 118)] {
            let fault = queue.pop_due(now * MS).unwrap();
            assert_eq!(fault.id, FaultId(0));
            queue.postpone(fault, until * MS);
        }
        let mut times = Vec::new();
        while let Some(at) = queue.next_wakeup() {
            times.push((at / MS, queue.pop_due(at).unwrap().id.0));
        }
        assert_eq!(times, [(114, 7), (118, 0), (122, 1), (138, 2)]);
    }

    #[test]
    fn a_scripted_fault_waits_no_longer_than_its_patience() {
        let kind = nemesis::by_name("kill-one").unwrap();
        let script = serde_json::from_value(json!({
            "id": 7, "kind": "kill-one", "at": "10ms", "when": { "trace": "leader" },
            "patience": "5ms", "targets": ["n1"],
        }));
        let mut queue =
            FaultQueue::new([PendingFault::scripted(script.unwrap(), kind, 0)], std::iter::empty());
        queue.begin(0);
        assert!(queue.pop_due(10 * MS).is_none());
        assert_eq!(queue.next_wakeup(), Some(15 * MS));
        std::assert_matches!(queue.pop_due(15 * MS).unwrap().cause, Cause::Expired { .. });
    }

    #[test]
    fn simultaneous_faults_are_ordered_by_id() {
        let drawn = |id, at_ms| PendingFault { is_scripted: false, ..scripted(id, at_ms, None) };
        let mut queue = FaultQueue::new(
            [scripted(9, 1, None), scripted(3, 1, None)],
            [drawn(1, 1), drawn(4, 1), drawn(5, 2)].into_iter(),
        );
        queue.begin(MS);
        let mut due = |at| -> Vec<u32> {
            std::iter::from_fn(|| queue.pop_due(at)).map(|fault| fault.id.0).collect()
        };
        assert_eq!((due(2 * MS), due(3 * MS)), (vec![1, 3, 4, 9], vec![5]));
    }

    #[test]
    fn a_follow_up_hits_the_node_of_its_event_or_lapses() {
        let waiting = |at_ms| {
            let mut fault = scripted(0, at_ms, Some(json!({ "trace": "leader" })));
            fault.awaited.as_mut().unwrap().1 = Some(10 * MS);
            PendingFault { is_scripted: false, ..fault }
        };
        let mut queue = FaultQueue::new([], std::iter::empty());
        // The run forks at 15 ms, within the second follow-up's slot.
        queue.follow_up(15 * MS, [waiting(0), waiting(10), waiting(20)].into_iter());
        for now in [15, 20] {
            assert_eq!(queue.next_wakeup(), Some(now * MS));
            assert!(queue.pop_due(now * MS).is_none());
        }
        leader(&mut queue, 22 * MS, 0);
        let fault = queue.pop_due(22 * MS).unwrap();
        assert_eq!((fault.id, fault.actor), (FaultId(FOLLOW_UP_IDS), Some("n2".into())));
        assert!(queue.pop_due(Nanos::MAX).is_none() && queue.next_wakeup().is_none());
    }

    #[test]
    fn clearing_returns_only_scripted_faults() {
        let when = json!({ "message": "vote" });
        let mut queue = FaultQueue::new(
            [
                scripted(SCRIPT_IDS, 1, Some(when.clone())),
                PendingFault { is_scripted: false, ..scripted(3, 1, Some(when)) },
                scripted(SCRIPT_IDS + 1, 5, None),
            ],
            std::iter::empty(),
        );
        queue.begin(0);
        assert!(queue.pop_due(MS).is_none() && queue.armed().messages);
        let ids: Vec<u32> = queue.clear().iter().map(|fault| fault.id.0).collect();
        assert_eq!(ids, [SCRIPT_IDS + 1, SCRIPT_IDS]);
        assert_eq!(queue.next_wakeup(), None);
    }
}
