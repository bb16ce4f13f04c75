//! The clients: each has one operation under way at most, finds the leader, and knows what it may
//! claim about an operation's outcome.
//!
//! An operation is tried at a node; a definite refusal leads to another try, with a message id of
//! its own, until the operation's time is up. The first try that was sent and not answered ends
//! the operation with `info`, and the client goes on as a new process. Where the system promises
//! that a request is applied once however often it comes (`retry_safe`), half of such tries are
//! first sent once more, under the same id, as client libraries do: an answer then counts, a
//! refusal proves nothing any more. `fail` is claimed only when every try is proven to have had no
//! effect.

use std::time::Duration;

use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::message::Reply;
use results::script::OpScript;
use workloads::behaviour::Behaviours;
use workloads::{Meaning, Operation, Outcome};

use super::agenda::{Agenda, Next};
use super::answers::{Answers, Refusal};
use super::client::{Client, Current, Shot, Stage};
use super::event::{Action, ClientIndex, Complete, Invoke, Nanos, nanos};
use super::limits;
use super::lulls::Lulls;
use super::nodes::ms;
use super::pacing::Pacing;
use super::totals::Totals;

/// How often a client picks any node at random instead of the one that served it last. Nodes that
/// should not serve are found by asking them.
const STRAY: f64 = 0.25;

/// How often that is the one that served it before: a leader that was deposed and has not heard of it is
/// found by going back.
const BACK: f64 = 0.5;

/// How often a client goes on at a node that has left it without an answer.
const STAY: f64 = 0.5;

/// How often a client repeats a request that got no answer, if that is safe.
const ASK_AGAIN: f64 = 0.5;

/// One of so many clients keeps its request in flight across a pause; the others must go on.
const HOLDING: usize = 3;

pub struct Clients {
    clients: Vec<Client>,
    nodes: Vec<NodeId>,
    /// Nodes to which no operation is bound.
    excluded: Vec<usize>,
    /// Paused nodes at which some requests do not time out.
    held_at: Vec<usize>,
    /// Until the last heal.
    lulls: Option<Lulls>,
    timeout: Nanos,
    /// Whether a request may be sent again that was not answered.
    retry_safe: bool,
    /// Time between two operations of one client, if the rate is limited.
    interval: Option<Nanos>,
    /// What clients do now.
    mode: Mode,
    totals: Totals,
    /// What they begin next.
    agenda: Agenda,
    answers: Answers,
    pacing: Pacing,
    /// Until when final reads that lack an acknowledged write are repeated, if they are.
    confirm_until: Option<Nanos>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Not begun.
    Quiet,
    /// Operation after operation.
    Working,
    /// What is under way ends, nothing new begins.
    Draining,
    /// The last operations are done, again where they end without an answer.
    Finishing,
}

/// An operation that ended with `ok`: progress, for the phases that wait for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Served {
    /// When it was invoked.
    pub invoked_at: Nanos,
}

impl Clients {
    /// `count` clients that have not begun.
    pub fn new(
        seed: u64,
        count: usize,
        nodes: Vec<NodeId>,
        timeout: Duration,
        rate: Option<f64>,
    ) -> Self {
        let clients = (0..count).map(|client| Client::new(seed, client, nodes.len())).collect();
        let seconds = |rate: f64| Duration::try_from_secs_f64(count as f64 / rate);
        let interval = rate.map(|rate| nanos(seconds(rate).unwrap_or(Duration::MAX)));
        Clients {
            clients,
            nodes,
            excluded: Vec::new(),
            held_at: Vec::new(),
            lulls: None,
            timeout: nanos(timeout),
            retry_safe: false,
            interval,
            mode: Mode::Quiet,
            totals: Totals::default(),
            agenda: Agenda::default(),
            answers: Answers::default(),
            pacing: Pacing::default(),
            confirm_until: None,
        }
    }

    /// The same clients, which begin these operations and no others; if the list is empty, those
    /// of the workload.
    #[must_use]
    pub fn with_script(mut self, list: Vec<(OpScript, Operation)>) -> Self {
        self.agenda = Agenda::of_script(list, self.clients.len(), &self.nodes);
        self
    }

    /// The same clients, which may send a request again that was not answered, if `retry_safe`.
    #[must_use]
    pub fn with_retries(mut self, retry_safe: bool) -> Self {
        self.retry_safe = retry_safe;
        self
    }

    /// The same clients, with lulls if their rate is limited and no script sets their times.
    #[must_use]
    pub fn with_lulls(mut self, lulls: Option<Lulls>) -> Self {
        self.lulls = lulls.filter(|_| self.interval.is_some() && !self.agenda.is_scripted());
        self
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

    /// What is answered since [`Clients::hasten`].
    pub fn answers(&self) -> &Answers {
        &self.answers
    }

    /// Whether no operation is under way and none is queued.
    pub fn is_idle(&self) -> bool {
        let is_finishing = self.mode == Mode::Finishing;
        self.clients.iter().all(|client| {
            client.current.is_none()
                && client.queued.is_empty()
                && (client.is_through || !is_finishing)
        })
    }

    /// Begins to work.
    pub fn begin(&mut self, now: Nanos) {
        self.mode = Mode::Working;
        self.agenda.begin(now);
        self.take_turns(now, self.interval);
        self.follow_script(now);
    }

    /// Makes scripted operations due earlier.
    pub fn fast_forward(&mut self, now: Nanos, by: Nanos) {
        self.agenda.fast_forward(by);
        self.follow_script(now);
    }

    fn follow_script(&mut self, now: Nanos) {
        let count = self.clients.len();
        for (at, client) in self.clients.iter_mut().enumerate() {
            client.due = self.agenda.due(at, count, now).unwrap_or(client.due);
        }
    }

    /// Clients of a limited rate take turns instead of coming all at once.
    fn take_turns(&mut self, now: Nanos, interval: Option<Nanos>) {
        let count = self.clients.len() as u128;
        for (at, client) in self.clients.iter_mut().enumerate() {
            let wait = u128::from(interval.unwrap_or(0)) * at as u128 / count;
            client.due = now.saturating_add(wait as Nanos);
        }
    }

    /// Lets every client of the workload that has nothing under way do something now.
    pub fn rush(&mut self) {
        if self.mode == Mode::Working && !self.agenda.is_scripted() {
            for client in self.clients.iter_mut().filter(|client| client.current.is_none()) {
                client.rushes = true;
            }
        }
    }

    /// Lets an idle client send its next operation to this node, now. Reads prefer the clients that
    /// outwait a pause.
    pub fn aim(&mut self, node: &NodeId, shot: Shot) {
        if self.mode != Mode::Working || self.agenda.is_scripted() || self.agenda.is_reading() {
            return;
        }
        let is_idle = |(_, it): &(usize, &mut Client)| it.current.is_none() && it.target.is_none();
        let idle = self.clients.iter_mut().enumerate().filter(is_idle);
        let best = idle
            .min_by_key(|(at, it)| (at.is_multiple_of(HOLDING) != (shot == Shot::Read), it.due));
        if let Some(((_, client), node)) = best.zip(self.nodes.iter().position(|it| it == node)) {
            (client.rushes, client.target) = (true, Some((node, shot)));
        }
    }

    /// Sets whether some requests to this node wait beyond their timeout.
    pub fn hold_requests(&mut self, node: &NodeId, are_held: bool) {
        self.held_at.retain(|&at| self.nodes[at] != *node);
        self.held_at.extend(self.nodes.iter().position(|it| it == node && are_held));
    }

    /// Everything is healed: from now on operations begin at least as often as it takes to see whether
    /// the cluster serves, whatever the rate.
    pub fn hasten(&mut self, now: Nanos) {
        self.answers.begin(now);
        self.lulls = None;
        // To be slow is no fault: a node that is asked whether it serves gets its time.
        self.timeout = self.timeout.max(nanos(limits::HEALED_OP_TIMEOUT));
        let most = nanos(limits::RECOVERY_INTERVAL).saturating_mul(self.clients.len() as u64);
        if self.agenda.is_scripted() {
            self.agenda.probe();
            self.take_turns(now, Some(most));
        } else if self.interval.is_some_and(|interval| interval > most) {
            self.interval = Some(most);
            self.take_turns(now, self.interval);
        } else {
            // Each rush took a later turn, so a client may have none left within the recovery limit.
            let latest = now.saturating_add(most).saturating_add(nanos(limits::BORROWED_TURNS));
            self.clients.iter_mut().for_each(|client| client.due = client.due.min(latest));
        }
    }

    /// Once some operations have been answered, clients of the workload only read, until
    /// [`Clients::end_calm`]. Returns whether they will: those of a script do as it says.
    pub fn begin_calm(&mut self) -> bool {
        self.agenda.only_read(true)
    }

    /// Whether they only read now.
    pub fn is_quiet(&self) -> bool {
        self.agenda.is_reading() && self.answers.count() >= limits::BEFORE_CALM
    }

    /// They go on as before.
    pub fn end_calm(&mut self) {
        self.agenda.only_read(false);
    }

    /// Lets operations under way end, for as long as `patience`, and begins no new ones.
    pub fn drain(&mut self, now: Nanos, patience: Duration) {
        self.mode = Mode::Draining;
        let last = now.saturating_add(nanos(patience));
        for current in self.clients.iter_mut().filter_map(|client| client.current.as_mut()) {
            current.deadline = current.deadline.min(last);
        }
    }

    /// Lets clients look once more at everything that was touched, until there is nothing left to look at
    /// or [`Clients::forget_queued`]. What ends without an answer is done again. So is a read that lacks
    /// an acknowledged write, until one that was invoked at `confirm_until` or later.
    pub fn finish(&mut self, now: Nanos, workload: &Behaviours, confirm_until: Option<Nanos>) {
        self.confirm_until = confirm_until;
        self.mode = Mode::Finishing;
        self.pacing = Pacing::after(self.totals.all());
        let looks = self.agenda.last_looks(workload);
        for client in &mut self.clients {
            client.due = now;
            client.is_through = looks.is_some();
        }
        for (client, operation) in looks.into_iter().flatten() {
            self.clients[client].queued.push(operation);
        }
    }

    /// Lets any node serve the operations that are bound to these.
    pub fn exclude(&mut self, is_excluded: impl Fn(&NodeId) -> bool) {
        self.excluded = (0..self.nodes.len()).filter(|&at| is_excluded(&self.nodes[at])).collect();
    }

    /// Drops queued operations and lets no other begin, so that [`Clients::is_idle`] comes true.
    pub fn forget_queued(&mut self) {
        self.mode = Mode::Draining;
        for client in &mut self.clients {
            client.queued.clear();
        }
    }

    /// When something is due next.
    pub fn next_wakeup(&self) -> Option<Nanos> {
        let begins = |client: &Client| match self.mode {
            Mode::Working => true,
            Mode::Finishing => !client.is_through,
            Mode::Quiet | Mode::Draining => false,
        };
        self.clients.iter().filter_map(|client| client.next_wakeup(begins(client))).min()
    }

    /// A client that was asked to give up its try and has not confirmed it for too long: an
    /// error of the harness.
    pub fn stuck(&self, now: Nanos) -> Option<ClientIndex> {
        self.clients.iter().position(|client| client.is_stuck(now))
    }

    /// Does what is due.
    pub fn advance(&mut self, now: Nanos, workload: &mut Behaviours, out: &mut Vec<Action>) {
        for at in 0..self.clients.len() {
            self.advance_one(at, now, workload, out);
        }
    }

    fn advance_one(
        &mut self,
        at: ClientIndex,
        now: Nanos,
        workload: &mut Behaviours,
        out: &mut Vec<Action>,
    ) {
        let client = &mut self.clients[at];
        let Some(current) = &mut client.current else {
            if now < client.due && !client.rushes {
                return;
            }
            if let Some((next, is_final)) = self.next(at, now, workload) {
                self.invoke(at, next, is_final, now, workload, out);
            }
            return;
        };
        match &mut current.stage {
            Stage::Trying { abandoned } => {
                let is_held = at.is_multiple_of(HOLDING) && self.held_at.contains(&current.node);
                if now >= current.deadline && is_held && self.mode == Mode::Working {
                    current.deadline = now.saturating_add(self.timeout);
                }
                if now >= current.deadline && abandoned.is_none() {
                    *abandoned = Some(now);
                    let msg_id = *current.msg_ids.last().expect("a try has an id");
                    out.push(Action::Abandon { client: at, msg_id });
                }
            }
            Stage::Pausing { until, why } => {
                if now >= current.deadline {
                    let why = std::mem::take(why);
                    let outcome = current.refused(why);
                    self.complete(at, outcome, now, workload, out);
                } else if now >= *until {
                    self.next_try(at, workload, out);
                }
            }
        }
    }

    /// What a client whose turn it is begins now, if anything, and whether that is one of the last
    /// operations.
    fn next(
        &mut self,
        at: ClientIndex,
        now: Nanos,
        workload: &mut Behaviours,
    ) -> Option<(Next, bool)> {
        if let Some(operation) = self.clients[at].queued.pop() {
            self.clients[at].take_turn(now, None);
            return Some((Next { operation, at: self.agenda.since_begin(now), node: None }, true));
        }
        if self.mode == Mode::Finishing && !self.clients[at].is_through {
            let last = workload.last(at);
            self.clients[at].is_through = last.is_none();
            self.clients[at].take_turn(now, None);
            let at = self.agenda.since_begin(now);
            return last.map(|operation| (Next { operation, at, node: None }, true));
        }
        if self.mode != Mode::Working {
            return None;
        }
        let is_quiet = self.is_quiet();
        let is_lull = self.lulls.as_ref().is_some_and(|it| it.skips(now, self.totals.ok));
        let target = self.clients[at].target.take();
        let node = target.map(|(node, _)| node);
        let next = match target {
            Some((_, Shot::Read)) => {
                Some(Next { operation: workload.quiet(at), at: self.agenda.since_begin(now), node })
            }
            _ if is_lull && !self.clients[at].rushes => None,
            _ => self.agenda.next(at, now, is_quiet, workload),
        };
        let next = next.map(|next| Next { node: node.or(next.node), ..next });
        match self.agenda.due(at, self.clients.len(), now) {
            Some(due) => self.clients[at].due = due,
            None => self.clients[at].take_turn(now, self.interval),
        }
        next.filter(|_| workload.failure().is_none()).map(|next| (next, false))
    }

    fn invoke(
        &mut self,
        at: ClientIndex,
        next: Next,
        is_final: bool,
        now: Nanos,
        workload: &mut Behaviours,
        out: &mut Vec<Action>,
    ) {
        let Next { operation, at: due, node } = next;
        let nodes = self.nodes.len() as u64;
        let home = self.home(at, &operation, workload);
        let client = &mut self.clients[at];
        client.begin_draws(due);
        let mut draw = client.next_draw();
        let stray = draw.chance(STRAY);
        let any = draw.below(nodes) as usize;
        let elsewhere = if draw.chance(BACK) { client.former_home } else { any };
        let usual = if stray { elsewhere } else { client.home };
        let node = home.or(node).unwrap_or(usual);
        self.answers.invoked(operation.f);
        out.push(Action::Invoke(Invoke {
            client: at,
            process: client.process,
            f: operation.f,
            key: operation.key.clone(),
            value: operation.value.clone(),
            msg_id: client.next_msg_id,
            node: self.nodes[node].clone(),
        }));
        client.current = Some(Current {
            operation,
            deadline: now.saturating_add(self.timeout),
            msg_ids: Vec::new(),
            node,
            hints: 0,
            invoked_at: now,
            is_final,
            asks_again: false,
            stage: Stage::Trying { abandoned: None },
        });
        self.next_try(at, workload, out);
    }

    fn next_try(&mut self, at: ClientIndex, workload: &Behaviours, out: &mut Vec<Action>) {
        let client = &mut self.clients[at];
        let Some(current) = &mut client.current else { return };
        let msg_id = match current.msg_ids.last() {
            Some(&asked) if current.asks_again => asked,
            _ => {
                current.msg_ids.push(client.next_msg_id);
                client.next_msg_id += 1;
                client.next_msg_id - 1
            }
        };
        current.stage = Stage::Trying { abandoned: None };
        out.push(Action::Try {
            client: at,
            node: self.nodes[current.node].clone(),
            msg_id,
            request: workload.request(at, &current.operation),
        });
    }

    /// A node answered a try. Returns what it served, if anything, and what it did against the
    /// contract, if anything.
    pub fn answered(
        &mut self,
        at: ClientIndex,
        msg_id: u64,
        reply: &AnyReply,
        now: Nanos,
        workload: &mut Behaviours,
        out: &mut Vec<Action>,
    ) -> (Option<Served>, Option<(NodeId, String)>) {
        let Some(current) = self.current_try(at, msg_id) else { return (None, None) };
        let invoked_at = current.invoked_at;
        let node = current.node;
        match workload.interpret(at, &current.operation, reply) {
            Meaning::Done(outcome) => {
                let outcome = match outcome {
                    Outcome::Fail(why) => current.refused(why),
                    other => other,
                };
                self.answers.answered(current.operation.f, invoked_at);
                let served = matches!(outcome, Outcome::Ok(_)).then_some(Served { invoked_at });
                let client = &mut self.clients[at];
                if served.is_some() && client.home != node {
                    (client.home, client.former_home) = (node, client.home);
                }
                self.complete(at, outcome, now, workload, out);
                (served, None)
            }
            Meaning::Retry(why) => {
                let leader = match reply {
                    AnyReply::Known(Reply::Error { leader, .. }) => leader.clone(),
                    _ => None,
                };
                let hint = self.nodes.iter().position(|id| Some(id) == leader.as_ref());
                let hint = hint.filter(|&hint| hint != node);
                self.answers.refusal = Some(Refusal { leader });
                self.try_again(at, hint, why, now, workload, out);
                (None, None)
            }
            Meaning::Breach(what) => {
                let node = self.nodes[node].clone();
                let outcome = Outcome::Info(format!("node-contract: {what}"));
                self.complete(at, outcome, now, workload, out);
                (None, Some((node, what)))
            }
        }
    }

    /// A try ended without an answer.
    #[expect(clippy::too_many_arguments, reason = "the parts of one event, and the context")]
    pub fn try_ended(
        &mut self,
        at: ClientIndex,
        msg_id: u64,
        sent: bool,
        why: &str,
        now: Nanos,
        workload: &mut Behaviours,
        out: &mut Vec<Action>,
    ) {
        if self.current_try(at, msg_id).is_none() {
            return;
        }
        if sent {
            // Its outcome is unknown. Another node may serve the next operation better; one
            // that is cut off gets more that its peers do not know, if some stay.
            let tried = self.clients[at].current.as_ref().map(|current| current.node);
            let mut draw = self.clients[at].next_draw();
            let (stays, any) = (draw.chance(STAY), draw.below(self.nodes.len() as u64) as usize);
            self.clients[at].home = tried.filter(|_| stays).unwrap_or(any);
            if !self.ask_again(at, now, workload, out) {
                self.complete(at, Outcome::Info(why.to_owned()), now, workload, out);
            }
        } else {
            self.try_again(at, None, why.to_owned(), now, workload, out);
        }
    }

    /// The node to which the operation or its client is bound, if any.
    fn home(&self, at: ClientIndex, operation: &Operation, workload: &Behaviours) -> Option<usize> {
        let position = |name| self.nodes.iter().position(|id| id.as_str() == name);
        let named = workload.node(at, operation).and_then(position);
        named
            .or_else(|| workload.home(at, self.nodes.len(), self.mode == Mode::Finishing))
            .filter(|node| !self.excluded.contains(node))
    }

    fn current_home(&self, at: ClientIndex, workload: &Behaviours) -> Option<usize> {
        self.home(at, &self.clients[at].current.as_ref()?.operation, workload)
    }

    /// Repeats the request that got no answer, if the client is to do that now.
    fn ask_again(
        &mut self,
        at: ClientIndex,
        now: Nanos,
        workload: &Behaviours,
        out: &mut Vec<Action>,
    ) -> bool {
        let may = self.retry_safe && self.mode == Mode::Working;
        let home = self.current_home(at, workload);
        let client = &mut self.clients[at];
        let wants = client.next_draw().chance(ASK_AGAIN);
        let Some(current) = client.current.as_mut().filter(|current| !current.asks_again) else {
            return false;
        };
        if !may || !wants {
            return false;
        }
        current.asks_again = true;
        if home.is_none() {
            current.node = client.home;
        }
        current.deadline = now.saturating_add(self.timeout);
        self.next_try(at, workload, out);
        true
    }

    /// The operation under way, if this is its try.
    fn current_try(&self, at: ClientIndex, msg_id: u64) -> Option<&Current> {
        self.clients.get(at)?.current.as_ref().filter(|current| {
            matches!(current.stage, Stage::Trying { .. }) && current.msg_ids.last() == Some(&msg_id)
        })
    }

    /// The last try certainly had no effect: the operation goes elsewhere, at once to a leader
    /// just named, else to any other node after a pause; or it fails if its time is up.
    fn try_again(
        &mut self,
        at: ClientIndex,
        hint: Option<usize>,
        why: String,
        now: Nanos,
        workload: &mut Behaviours,
        out: &mut Vec<Action>,
    ) {
        let nodes = self.nodes.len() as u64;
        let home = self.current_home(at, workload);
        let client = &mut self.clients[at];
        let mut draw = client.next_draw();
        let Some(current) = &mut client.current else { return };
        if now >= current.deadline {
            let outcome = current.refused(why);
            self.complete(at, outcome, now, workload, out);
            return;
        }
        if home.is_some() {
            // Another node has another copy.
        } else if let Some(leader) = hint {
            current.node = leader;
            current.hints += 1;
            if current.hints <= limits::HINTS_FOLLOWED_AT_ONCE {
                self.next_try(at, workload, out);
                return;
            }
        } else if nodes > 1 {
            let step = 1 + draw.below(nodes - 1);
            current.node = ((current.node as u64 + step) % nodes) as usize;
        }
        let until = now.saturating_add(ms(draw.range(limits::RETRY_PAUSE_MS)));
        current.stage = Stage::Pausing { until, why };
    }

    fn complete(
        &mut self,
        at: ClientIndex,
        outcome: Outcome,
        now: Nanos,
        workload: &mut Behaviours,
        out: &mut Vec<Action>,
    ) {
        let count = self.clients.len() as i64;
        let client = &mut self.clients[at];
        let Some(current) = client.current.take() else { return };
        self.answers.ended(current.operation.f, current.invoked_at);
        workload.completed(at, &current.operation, &outcome);
        let process = client.process;
        match outcome {
            Outcome::Ok(_) => self.totals.ok += 1,
            Outcome::Fail(_) => self.totals.fail += 1,
            Outcome::Info(_) => {
                self.totals.info += 1;
                client.process += count;
            }
        }
        let is_answered = matches!(outcome, Outcome::Ok(_));
        if current.is_final && self.mode == Mode::Finishing {
            let is_early = |until| !is_answered || current.invoked_at < until;
            if !is_answered && self.agenda.is_scripted()
                || self.confirm_until.is_some_and(is_early) && workload.is_unconfirmed(at, &outcome)
            {
                client.queued.push(current.operation.clone());
            }
            if self.pacing.pauses(at, &current.operation, &outcome) {
                client.due = now.saturating_add(nanos(limits::LOOK_PAUSE));
            }
        }
        out.push(Action::Complete(Complete {
            process,
            f: current.operation.f,
            key: current.operation.key,
            value: current.operation.value,
            outcome,
            msg_ids: current.msg_ids,
            node: Some(self.nodes[current.node].clone()),
        }));
        self.advance_one(at, now, workload, out);
    }
}
