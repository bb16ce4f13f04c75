//! The clients: when they invoke operations, at which node, and with what outcome.
//!
//! Each client has at most one pending operation, which [`attempts`] tries to complete.

mod attempts;
mod sql;
mod triggers;

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::manifest::NodeAnswers;
use protocol::NodeId;
use workloads::Outcome;
use workloads::generator::Generators;

use super::client::{Client, PendingOp, Stage, TargetedOp};
use super::lulls::Lulls;
use super::op_source::{NextOp, OpSource};
use super::overdue::{Indeterminate, Overdue};
use super::pacing::Pacing;
use super::totals::Totals;
use super::unclear::Unclear;
use crate::coordinator::event::{Action, ClientIndex, Invoke, Nanos, Note, nanos};
use crate::coordinator::limits;
use crate::coordinator::plan::ClientPlan;
use crate::coordinator::progress::answers::{Answers, Completion};

/// The share of operations that bypass the client's home node. They expose nodes that serve when
/// they should not.
const STRAY_SHARE: f64 = 0.25;

/// The share of stray operations that go to the previous home, which may be a deposed leader that
/// does not know it yet. The others go to a random node.
const FORMER_HOME_SHARE: f64 = 0.5;

/// One in this many clients does not time out while its node is paused. The others keep up the
/// load.
const HOLD_ONE_IN: usize = 3;

pub struct Clients {
    plan: ClientPlan,
    clients: Vec<Client>,
    /// Operations that are pinned to one of these nodes may go to any node instead.
    excluded: Vec<usize>,
    /// By node: whether it has served an operation, and has not redirected one since.
    is_serving: Vec<bool>,
    /// Paused nodes at which some requests do not time out.
    held_at: Vec<usize>,
    /// Periods of reduced load. `None` after the last heal.
    lulls: Option<Lulls>,
    timeout: Nanos,
    /// What slow replies after the last heal add to the timeout.
    extension: Nanos,
    /// The end of [`ClientPlan::writing_time`].
    writes_until: Option<Nanos>,
    /// Time between two operations of one client, if the rate is limited.
    interval: Option<Nanos>,
    mode: Mode,
    /// Whether operations begin only through [`Clients::direct`], until the last heal.
    pub is_directed: bool,
    /// Whether an operator's action keeps all operations from beginning.
    pub is_stopped: bool,
    totals: Totals,
    source: OpSource,
    answers: Answers,
    /// The time of the last heal.
    healed_at: Nanos,
    /// When a script's stage last ended because the nodes agreed.
    pub agreed_at: Option<Nanos>,
    /// The node that acknowledged the latest write of a register, with `follows_writes`.
    pub writer: Option<NodeId>,
    pub overdue: Overdue,
    pub unclear: Unclear,
    pacing: Pacing,
    /// The deadline for repeating final reads that miss an acknowledged write.
    confirm_until: Option<Nanos>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// The workload has not begun.
    Idle,
    Working,
    /// Pending operations complete, and no new ones are invoked.
    Draining,
    /// Clients run the final operations.
    Finishing,
}

/// An operation that completed as `ok`, and so counts as progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Served {
    pub invoked_at: Nanos,
}

impl Clients {
    /// Creates idle clients.
    pub fn new(mut plan: ClientPlan, seed: u64) -> Self {
        let count = plan.count;
        let seconds = |rate: f64| Duration::try_from_secs_f64(count as f64 / rate);
        let interval = plan.rate.map(|rate| nanos(seconds(rate).unwrap_or(Duration::MAX)));
        let source = OpSource::of_script(std::mem::take(&mut plan.script), count, &plan.nodes);
        let lull_period = plan.lull_period.filter(|_| interval.is_some() && !source.is_scripted());

        Clients {
            clients: (0..count).map(|client| Client::new(seed, client, plan.nodes.len())).collect(),
            excluded: Vec::new(),
            is_serving: vec![false; plan.nodes.len()],
            held_at: Vec::new(),
            lulls: lull_period.map(|period| {
                Lulls::new(seed, nanos(period), plan.min_ok).trickling(plan.trickle.map(nanos))
            }),
            timeout: nanos(plan.op_timeout),
            extension: 0,
            writes_until: None,
            interval,
            mode: Mode::Idle,
            is_directed: false,
            is_stopped: false,
            totals: Totals::default(),
            source,
            answers: Answers::default(),
            healed_at: Nanos::MAX,
            agreed_at: None,
            writer: None,
            overdue: Overdue::default(),
            unclear: Unclear::default(),
            pacing: Pacing::default(),
            confirm_until: None,
            plan,
        }
    }

    /// Outcomes so far.
    pub fn totals(&self) -> Totals {
        self.totals
    }

    /// Draws all further routing from this seed.
    pub fn reseed(&mut self, seed: u64) {
        self.lulls.iter_mut().for_each(|it| it.reseed(seed));
        for (number, client) in self.clients.iter_mut().enumerate() {
            client.reseed(seed, number);
        }
    }

    pub fn answers(&self) -> &Answers {
        &self.answers
    }

    /// Whether a kind of operation has yet to succeed again, or a node has yet to answer. Scripted
    /// operations are not repeated, so their success is not awaited.
    pub fn await_service(&self, now: Nanos, workload: &Generators) -> bool {
        // An operation that is about to time out has not been counted as a failure yet.
        let is_slow = |it: &PendingOp| {
            it.invoked_at >= self.healed_at
                && now - it.invoked_at > nanos(limits::RECOVERY_INTERVAL)
                && self.answers.is_untried(&it.operation)
        };
        let reusing = self
            .clients
            .iter()
            .enumerate()
            .filter(|it| workload.reuses_keys(it.0 % workload.count()));
        let mut pending = reusing.flat_map(|it| &it.1.current);
        !self.source.is_scripted() && self.answers.is_success_awaited()
            || self.plan.trickle.is_some() && self.totals.ok < self.plan.min_ok
            || !self.missing_nodes().is_empty()
            || self.answers.nodes.is_some() && pending.any(is_slow)
    }

    /// Requires each node that answers before the last heal to answer after it.
    pub fn watch_nodes(&mut self) {
        self.answers.nodes = (!self.source.is_scripted()).then(NodeAnswers::default);
    }

    pub fn watch_only(&mut self, must_answer: impl Fn(&NodeId) -> bool) {
        self.answers.nodes.iter_mut().for_each(|it| it.retain(&must_answer));
        self.answers.refusals.heal(must_answer);
    }

    pub fn is_a_bound_node_missing(&self) -> bool {
        self.answers.nodes.iter().flat_map(NodeAnswers::missing).any(|(_, it)| it.is_bound)
    }

    /// During the recovery: the nodes that have yet to answer, or to serve like the others.
    fn missing_nodes(&self) -> BTreeSet<&NodeId> {
        if self.healed_at == Nanos::MAX || self.mode != Mode::Working {
            return BTreeSet::new();
        }
        let mut missing = self.answers.refusals.awaited();
        missing
            .extend(self.answers.nodes.iter().flat_map(NodeAnswers::missing).map(|(node, _)| node));
        missing
    }

    /// Whether no operation is pending or queued.
    pub fn is_idle(&self) -> bool {
        let is_finishing = self.mode == Mode::Finishing;
        self.clients.iter().all(|client| {
            client.current.is_none()
                && client.queued.is_empty()
                && (client.is_done || !is_finishing)
        })
    }

    /// Starts the workload.
    pub fn begin(&mut self, now: Nanos) {
        self.mode = Mode::Working;
        self.writes_until = self.plan.writing_time.map(|it| now.saturating_add(nanos(it)));
        self.source.begin(now);
        self.stagger(now, self.interval);
        self.follow_script(now);
    }

    /// Makes the clients only read, once their writing time is over.
    pub fn limit_writes(&mut self, now: Nanos) {
        if self.writes_until.take_if(|until| now >= *until).is_some() {
            self.begin_read_only();
        }
    }

    /// Makes scripted operations due earlier.
    pub fn fast_forward(&mut self, now: Nanos, by: Nanos) {
        self.source.fast_forward(by);
        self.follow_script(now);
    }

    fn follow_script(&mut self, now: Nanos) {
        let count = self.clients.len();
        for (at, client) in self.clients.iter_mut().enumerate() {
            client.due = self.source.due(at, count, now).unwrap_or(client.due);
        }
    }

    /// Spreads the clients' due times evenly over one interval.
    fn stagger(&mut self, now: Nanos, interval: Option<Nanos>) {
        let count = self.clients.len() as u128;
        for (at, client) in self.clients.iter_mut().enumerate() {
            let wait = u128::from(interval.unwrap_or(0)) * at as u128 / count;
            client.due = now.saturating_add(wait as Nanos);
        }
    }

    /// Makes the next operation of every idle client due now. Scripts are not affected.
    pub fn rush(&mut self) {
        if self.mode == Mode::Working && !self.source.is_scripted() {
            for client in self.clients.iter_mut().filter(|client| client.current.is_none()) {
                client.rushes = true;
            }
        }
    }

    /// Makes an idle client send its next operation to this node, now. A read is preferably given
    /// to a client that does not time out while its node is paused.
    pub fn aim(&mut self, node: &NodeId, kind: TargetedOp) {
        if self.mode != Mode::Working || self.source.is_scripted() || self.source.reads_only() {
            return;
        }
        let is_idle = |(_, it): &(usize, &mut Client)| it.current.is_none() && it.target.is_none();
        let idle = self.clients.iter_mut().enumerate().filter(is_idle);
        let best = idle.min_by_key(|(at, it)| {
            (at.is_multiple_of(HOLD_ONE_IN) != (kind == TargetedOp::Read), it.due)
        });
        if let Some(((_, client), node)) =
            best.zip(self.plan.nodes.iter().position(|it| it == node))
        {
            (client.rushes, client.target) = (true, Some((node, kind)));
        }
    }

    /// Sets whether some clients wait for this node beyond their timeout (see `HOLD_ONE_IN`).
    pub fn hold_requests(&mut self, node: &NodeId, are_held: bool) {
        self.held_at.retain(|&at| self.plan.nodes[at] != *node);
        self.held_at.extend(self.plan.nodes.iter().position(|it| it == node && are_held));
    }

    /// Sets whether a fault needs the full load to take effect.
    pub fn need_load(&mut self, is_needed: bool) {
        self.lulls.iter_mut().for_each(|it| it.needs_load = is_needed);
    }

    /// After the last heal: raises a low rate enough to detect progress within the recovery limit.
    pub fn begin_recovery(&mut self, now: Nanos) {
        self.answers.heal(now);
        self.healed_at = now;
        self.lulls = None;
        self.clients.iter_mut().for_each(|it| it.sessions.part = None);
        if std::mem::take(&mut self.is_directed) {
            self.stagger(now, self.interval);
        }
        // A short timeout must not turn a slow cluster into a liveness violation.
        self.timeout = self.timeout.max(nanos(limits::HEALED_OP_TIMEOUT));
        let most = nanos(limits::RECOVERY_INTERVAL).saturating_mul(self.clients.len() as u64);
        if self.source.is_scripted() {
            // Nodes that have just caught up with each other need no time to recover.
            let is_recent = |at| now.saturating_sub(at) < nanos(limits::RECOVERY_INTERVAL);
            let has_recovered = self.agreed_at.is_some_and(is_recent);
            self.source.start_probing();
            self.stagger(
                now,
                Some(if has_recovered { most / limits::PROMPT_PROBES } else { most }),
            );
        } else if self.interval.is_some_and(|interval| interval > most) {
            self.interval = Some(most);
            self.stagger(now, self.interval);
        } else {
            // Each rushed operation used up a future slot, so a client's next slot may lie beyond
            // the recovery limit.
            let latest = now.saturating_add(most).saturating_add(nanos(limits::RUSH_DELAY_MAX));
            self.clients.iter_mut().for_each(|client| client.due = client.due.min(latest));
        }
    }

    /// After the last heal, a late reply lengthens the timeout. Each timeout adds a request to the
    /// queue of a slow node, which would then never answer in time again.
    pub fn answered_late(&mut self, client: ClientIndex, msg_id: u64, now: Nanos) {
        let invoked_at = self.overdue.invoked_at(client, msg_id).filter(|it| *it >= self.healed_at);
        let Some(latency) = invoked_at.map(|it| now.saturating_sub(it)) else { return };

        let added = self.extension_for(latency).saturating_sub(self.extension);
        self.extension += added;

        // Final operations are not paced, so the pending ones wait in the same queue.
        if self.mode == Mode::Finishing {
            let pending = self.clients.iter_mut().filter_map(|client| client.current.as_mut());
            pending.for_each(|it| it.deadline = it.deadline.saturating_add(added));
        }
    }

    /// What the timeout lacks for a reply that takes twice as long as this one.
    fn extension_for(&self, latency: Nanos) -> Nanos {
        let needed = latency.saturating_mul(2).min(nanos(limits::SLOW_OP_TIMEOUT_MAX));
        needed.saturating_sub(self.timeout)
    }

    /// Restricts clients to reads. The restriction starts once a few operations have been answered,
    /// and lasts until [`Clients::end_read_only`]. Returns `false` for a script, which is never
    /// restricted.
    pub fn begin_read_only(&mut self) -> bool {
        self.source.set_reads_only(true)
    }

    /// Whether the restriction to reads has taken effect.
    pub fn is_read_only(&self) -> bool {
        self.source.reads_only() && self.answers.count() >= limits::ANSWERS_BEFORE_READ_ONLY
    }

    /// Lifts the restriction to reads.
    pub fn end_read_only(&mut self) {
        self.source.set_reads_only(false);
    }

    /// Stops invoking operations, and gives the pending ones at most `timeout` to complete.
    pub fn drain(&mut self, now: Nanos, timeout: Duration) {
        self.mode = Mode::Draining;
        let last = now.saturating_add(nanos(timeout));
        for current in self.clients.iter_mut().filter_map(|client| client.current.as_mut()) {
            current.deadline = current.deadline.min(last);
        }
    }

    /// Starts the final operations, which run until none is left or [`Clients::cancel_queued`] is
    /// called. Unanswered operations are repeated. A read that misses an acknowledged write is
    /// repeated until a repetition is invoked at or after `confirm_until`.
    pub fn finish(&mut self, now: Nanos, workload: &Generators, confirm_until: Option<Nanos>) {
        self.confirm_until = confirm_until;
        self.mode = Mode::Finishing;
        // Ignore late replies from now on: the final reads would not wait for a write that such a
        // reply acknowledges.
        self.overdue.clear();
        self.pacing = Pacing::after(self.totals.all());
        let final_reads = self.source.final_reads(workload);
        for (at, client) in self.clients.iter_mut().enumerate() {
            client.due = now;
            client.is_done = final_reads.is_some() && !workload.finishes_scripts(at);
        }
        for (client, operation) in final_reads.into_iter().flatten() {
            self.clients[client].queued.push(operation);
        }
        // Read the failing keys again. The workload may have retired them, which would hide that
        // they are unreadable.
        for (client, operation) in self.answers.failing().filter(|_| self.answers.nodes.is_some()) {
            self.clients[client].queued.extend(workload.look(client, operation));
        }
    }

    /// After the final operations: makes the clients of these workloads read each node that is not
    /// excluded.
    pub fn read_each_node(
        &mut self,
        now: Nanos,
        parts: &[usize],
        workload: &mut Generators,
        out: &mut Vec<Action>,
    ) {
        let (mut nodes, mut awaited) = (Vec::new(), Vec::new());
        for (at, node) in self.plan.nodes.iter().enumerate() {
            nodes.extend((!self.excluded.contains(&at)).then(|| node.clone()));
            awaited.extend(self.is_serving[at].then(|| node.clone()));
        }
        parts.iter().for_each(|&part| workload.read_each_node(part, &nodes, &awaited));
        out.push(Action::Note(Note::ReadsEachNode(self.plan.nodes.clone())));

        self.mode = Mode::Finishing;
        for (at, client) in self.clients.iter_mut().enumerate() {
            client.due = now;
            client.is_done = !parts.contains(&(at % workload.count()));
        }
    }

    /// Lets any node serve the operations that are pinned to the excluded nodes.
    pub fn exclude(&mut self, is_excluded: impl Fn(&NodeId) -> bool) {
        self.excluded =
            (0..self.plan.nodes.len()).filter(|&at| is_excluded(&self.plan.nodes[at])).collect();
    }

    /// Drops queued operations and invokes no new ones, so that the clients become idle.
    pub fn cancel_queued(&mut self) {
        self.mode = Mode::Draining;
        for client in &mut self.clients {
            client.queued.clear();
        }
    }

    pub fn next_wakeup(&self) -> Option<Nanos> {
        let begins = |client: &Client| match self.mode {
            Mode::Working => !self.is_directed && !self.is_stopped,
            Mode::Finishing => !client.is_done,
            Mode::Idle | Mode::Draining => false,
        };
        self.clients.iter().filter_map(|client| client.next_wakeup(begins(client))).min()
    }

    /// A client whose abandoned attempt is overdue, which indicates a bug in the harness.
    pub fn stuck(&self, now: Nanos) -> Option<ClientIndex> {
        self.clients.iter().position(|client| client.is_stuck(now))
    }

    /// Invokes due operations, and handles expired timers.
    pub fn advance(&mut self, now: Nanos, workload: &mut Generators, out: &mut Vec<Action>) {
        for at in 0..self.clients.len() {
            self.advance_one(at, now, workload, out);
        }
    }

    fn advance_one(
        &mut self,
        at: ClientIndex,
        now: Nanos,
        workload: &mut Generators,
        out: &mut Vec<Action>,
    ) {
        let client = &mut self.clients[at];
        let Some(current) = &mut client.current else {
            if now < client.due && !client.rushes || self.is_directed || self.is_stopped {
                return;
            }
            if let Some((next, is_final)) = self.next(at, now, workload) {
                self.invoke(at, next, is_final, now, workload, out);
            }
            return;
        };

        match &mut current.stage {
            Stage::InFlight { abandoned } => {
                let is_held =
                    at.is_multiple_of(HOLD_ONE_IN) && self.held_at.contains(&current.node);
                if now >= current.deadline && is_held && self.mode == Mode::Working {
                    current.deadline = now.saturating_add(self.timeout);
                }
                if now >= current.deadline && abandoned.is_none() {
                    *abandoned = Some(now);
                    let msg_id = *current.msg_ids.last().expect("an attempt has an id");
                    out.push(Action::Abandon { client: at, msg_id });
                }
            }

            Stage::BackingOff { until, why } => {
                if now >= current.deadline {
                    let why = std::mem::take(why);
                    let outcome = current.refused(why);
                    self.complete(at, outcome, now, workload, out);
                } else if now >= *until {
                    self.send_attempt(at, workload, out);
                }
            }
        }
    }

    /// The next operation of a client that is due, and whether it is a final one.
    fn next(
        &mut self,
        at: ClientIndex,
        now: Nanos,
        workload: &mut Generators,
    ) -> Option<(NextOp, bool)> {
        if let Some(operation) = self.clients[at].queued.pop() {
            self.clients[at].schedule_next(now, None);
            return Some((NextOp::new(operation, self.source.since_begin(now), None), true));
        }

        if self.mode == Mode::Finishing && !self.clients[at].is_done {
            let last = workload.last(at);
            self.clients[at].is_done = last.is_none();
            self.clients[at].schedule_next(now, None);
            let at = self.source.since_begin(now);
            return last.map(|operation| (NextOp::new(operation, at, None), true));
        }

        if self.mode != Mode::Working {
            return None;
        }

        if let Some(next) = self.take_part(at, now) {
            return Some((next, false));
        }

        let is_read_only = self.is_read_only();
        let is_lull = !is_read_only
            && self
                .lulls
                .as_ref()
                .is_some_and(|it| it.skips(now, self.source.since_begin(now), self.totals.ok));
        let target = self.clients[at].target.take();
        let node = target.map(|(node, _)| node);
        let next = match target {
            Some((_, TargetedOp::Read)) => {
                Some(NextOp::new(workload.quiet(at), self.source.since_begin(now), node))
            }
            _ if is_lull && !self.clients[at].rushes => None,
            None if self.arrange_round(at, now, workload) => return None,
            _ => self.source.next(at, now, is_read_only, workload),
        };
        let next = next.map(|next| NextOp { node: node.or(next.node), ..next });

        match self.source.due(at, self.clients.len(), now) {
            Some(due) => self.clients[at].due = due,
            None => self.clients[at].schedule_next(now, self.interval),
        }
        next.filter(|_| workload.failure().is_none()).map(|next| (next, false))
    }

    fn invoke(
        &mut self,
        at: ClientIndex,
        next: NextOp,
        is_final: bool,
        now: Nanos,
        workload: &mut Generators,
        out: &mut Vec<Action>,
    ) {
        let nodes = self.plan.nodes.len() as u64;
        let home = self.home(at, &next.operation, workload);
        let missing = self
            .missing_nodes()
            .into_iter()
            .map(|id| self.plan.nodes.iter().position(|it| it == id));
        let missing = Vec::from_iter(missing.flatten());

        let client = &mut self.clients[at];
        client.begin_draws(next.at);
        let mut draw = client.next_draw();
        let stray = draw.chance(STRAY_SHARE);
        let any = draw.below(nodes) as usize;
        let elsewhere = if draw.chance(FORMER_HOME_SHARE) { client.former_home } else { any };
        // During the recovery, stray operations go to the nodes that have yet to answer.
        let elsewhere = missing.get(any % missing.len().max(1)).copied().unwrap_or(elsewhere);
        let usual = if stray { elsewhere } else { client.home };
        let node = match (home, next.node) {
            (Some(pinned), _) => pinned,
            (None, Some(named)) if self.source.is_scripted() => named,
            (None, aimed) => self.plan.rerouted(
                &next.operation,
                aimed.unwrap_or(usual),
                false,
                &self.excluded,
                &mut draw,
            ),
        };
        let turn = self.begin_transaction(at, &next, node, is_final, workload);
        let (client, operation) = (&mut self.clients[at], next.operation);

        self.answers.invoked(at % workload.count(), &operation);
        out.push(Action::Invoke(Invoke {
            client: at,
            process: client.process,
            f: operation.f,
            key: operation.key.clone(),
            value: operation.value.clone(),
            msg_id: client.next_msg_id,
            statements: turn.iter().flat_map(|it| it.statements.clone()).collect(),
            node: self.plan.nodes[node].clone(),
        }));

        client.current = Some(PendingOp {
            operation,
            deadline: now.saturating_add(self.timeout).saturating_add(self.extension),
            msg_ids: Vec::new(),
            node,
            hints: 0,
            back_offs: 0,
            invoked_at: now,
            is_final,
            is_resend: false,
            turn,
            stage: Stage::InFlight { abandoned: None },
        });
        self.send_attempt(at, workload, out);
    }

    fn complete(
        &mut self,
        at: ClientIndex,
        outcome: Outcome,
        now: Nanos,
        workload: &mut Generators,
        out: &mut Vec<Action>,
    ) {
        let count = self.clients.len() as i64;
        let Some(current) = self.clients[at].current.take() else { return };
        let extension = self.extension_for(now.saturating_sub(current.invoked_at));
        let client = &mut self.clients[at];

        if self.confirm_until.is_some_and(|until| current.invoked_at >= until) {
            workload.expire(at);
        }
        workload.completed(at, &current.operation, &outcome);
        self.source.script.iter_mut().for_each(|it| it.completed(at, &outcome));

        let part = at % workload.count();
        self.answers.completed(&Completion {
            workload: part,
            operation: &current.operation,
            outcome: &outcome,
            invoked_at: current.invoked_at,
            is_key_reused: workload.reuses_keys(part),
            is_read_only: self.source.reads_only(),
        });

        let process = client.process;
        client.sessions.completed(&current, process, &outcome);
        match outcome {
            Outcome::Ok(_) => self.totals.ok += 1,
            Outcome::Fail(_) => self.totals.fail += 1,
            Outcome::Info(_) => {
                self.totals.info += 1;
                client.process += count;
                if self.plan.backs_off && self.mode == Mode::Working && now > self.healed_at {
                    let elapsed = Duration::from_nanos(now - self.healed_at);
                    client.due =
                        client.due.max(now + nanos(super::pacing::recovery_pause(elapsed)));
                }
            }
        }

        let is_answered = matches!(outcome, Outcome::Ok(_));
        if is_answered {
            self.extension = self.extension.min(extension);
        }
        if current.is_final && self.mode == Mode::Finishing {
            let is_early = |until| !is_answered || current.invoked_at < until;
            if !is_answered && self.source.is_scripted() && client.is_done
                || self.answers.nodes.is_some() && self.answers.is_failing(&current.operation)
                || self.confirm_until.is_some_and(is_early) && workload.is_unconfirmed(at, &outcome)
            {
                client.queued.push(current.operation.clone());
            }
            if self.pacing.pauses(at, &current.operation, &outcome) {
                let pause = if self.plan.has_command_lines {
                    limits::FINAL_COMMAND_PAUSE
                } else {
                    limits::FINAL_OP_PAUSE
                };
                let pause =
                    if self.plan.backs_off { self.pacing.backed_off(at, pause) } else { pause };
                client.due = now.saturating_add(nanos(pause));
            }
        }

        let node = self.plan.nodes[current.node].clone();
        if matches!(outcome, Outcome::Info(_)) {
            let (node, pending) = (node.clone(), current.clone());
            self.overdue.push(Indeterminate { client: at, process, node, pending });
        }
        out.push(Action::Complete(current.completion(process, outcome, node)));
        self.advance_one(at, now, workload, out);
    }
}
