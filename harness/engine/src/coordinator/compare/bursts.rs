//! Drives the workload `api`, which sends a product's own commands and compares the nodes' states.
//!
//! The harness has no model of these commands, so it checks that replicas agree. Each *burst* is a
//! few commands, a barrier write of a new number (the *fence*), and a read of each node's
//! state. A node that returns the fence should have applied the whole burst.
//!
//! The nodes are read again after every restart, operator action and heal, until the next burst. A
//! script has only the commands, and the bursts fill its gaps. [`states`] judges the readings.

mod commands;
mod fields;
mod locality;
mod scanner;
mod states;
mod volatility;

use std::collections::BTreeMap;
use std::time::Duration;

use cluster::manifest::{FinalState, StateResults, record_attempt};
use cluster::programs::api::Completion;
use cluster::programs::runner::shows_fence;
use cluster::system::api::{FENCE, SETUP, is_scripted_fence};
use protocol::NodeId;
use serde::Deserialize as _;
use workloads::generator::{Drawn, Generators};
use workloads::random::Stream;
use workloads::{Operation, Outcome};

use super::continuity::Epoch;
use super::replicas::CONVERGENCE_TIMEOUT;
use crate::coordinator::event::{Action, Complete, Nanos, nanos};
use crate::coordinator::limits;
use crate::coordinator::nodes::{Node, Nodes, Process};
use crate::coordinator::plan::{BurstsPlan, Plan};
use crate::coordinator::progress::failure_detector::WaitLimit;
use crate::coordinator::workload::clients::Clients;
use commands::Burst;
use locality::Locality;
use scanner::{Reading, Scanner};
use states::States;

/// The bounds of the pause before a node is read again, which triples each time.
const PAUSES: [Duration; 2] = [Duration::from_millis(5), Duration::from_secs(3)];
/// The pause after a failed fence or setup command.
const WRITE_PAUSE: Duration = Duration::from_millis(300);
/// How long a burst waits for all nodes: briefly, or patiently.
const WAITS: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(10)];
/// Most differences that are only lag disappear within this time. Faults are healed after it.
const LAG: Duration = Duration::from_millis(300);
/// A script gets a burst in each gap of this length.
const GAP: Duration = Duration::from_millis(100);
/// The first and the last fence are written once more if a node lacks them for this long. An
/// earlier fence may have overwritten them.
const REWRITE_AFTER: Duration = Duration::from_secs(5);
/// If a command gets no answer, this many templates before it may also have wedged the node.
const SUSPECTS: usize = 2;
/// The extra time for a suspicion, and for the proof of locality, at the end of a run.
const OVERTIME: Duration = Duration::from_secs(90);

/// So many local reads must time out before a node counts as hung.
const UNFENCED_PASSES_MAX: u32 = 3;

/// The parts of the coordinator that bursts use.
pub struct Context<'a> {
    pub now: Nanos,
    /// Whether no fault or action is in force.
    pub is_healed: bool,
    pub epoch: Epoch,
    /// Present in the last comparison of a cluster that has recovered.
    pub wait_limit: Option<WaitLimit>,
    /// In the last comparison: whether crashes have made a last fence impossible.
    pub is_quorum_lost: bool,
    pub nodes: &'a mut Nodes,
    pub clients: &'a mut Clients,
    pub workload: &'a mut Generators,
    pub out: &'a mut Vec<Action>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Goal {
    /// Run the setup commands, and read the initial state of all nodes.
    Prepare,
    Work,
    /// Finish the current burst.
    Close,
    /// Compare all nodes at a last fence.
    Conclude,
}

pub struct Bursts {
    pub plan: BurstsPlan,
    /// `None` once it is reached.
    pub goal: Option<Goal>,
    goal_since: Nanos,
    draws: Stream,
    count: u64,
    burst: Burst,
    /// The group of the burst that an episode has asked for.
    requested: Option<String>,
    writes: Writes,
    timers: Timers,
    pub scanner: Scanner,
    states: States,
    locality: Option<Locality>,
    /// The passes that have read the nodes although the last fence could not be written.
    unfenced_passes: u32,
    /// Whether every running node has shown the current fence.
    is_complete: bool,
}

/// The fences and the setup commands.
#[derive(Default)]
struct Writes {
    /// The node that acknowledged the last one. Commands go there too.
    node: Option<NodeId>,
    /// The setup commands that have succeeded.
    set_up: usize,
    /// Whether a fence is pending, and no command has overlapped it.
    is_fencing: bool,
    was_rewritten: bool,
    /// The latest fence that was acknowledged, unless a later one may have taken effect.
    last_fence: Option<u64>,
    problem: String,
}

#[derive(Default)]
struct Timers {
    fenced_at: Nanos,
    /// The earliest next pass or write, and the pause after that pass.
    retry_at: Nanos,
    pause: Duration,
    /// When an idle cluster is read again.
    refresh_at: Nanos,
    /// When the current goal next needs attention.
    deadline: Nanos,
}

impl Bursts {
    /// `None` unless the workload is `api`.
    pub fn new(plan: &Plan) -> Option<Bursts> {
        let own = plan.bursts.clone()?;
        Some(Bursts {
            goal: None,
            goal_since: 0,
            draws: Stream::new(plan.seed, "rounds"),
            count: 0,
            burst: Burst::default(),
            requested: None,
            writes: Writes::default(),
            timers: Timers::default(),
            scanner: Scanner::new(own.api.clone(), plan.clients.count + 1, plan.clients.op_timeout),
            states: States::new(own.api.clone()),
            locality: None,
            unfenced_passes: 0,
            is_complete: false,
            plan: own,
        })
    }

    pub fn reseed(&mut self, seed: u64) {
        self.draws = Stream::new(seed, "rounds");
    }

    pub fn pursue(&mut self, now: Nanos, goal: Option<Goal>) {
        (self.goal, self.goal_since) = (goal.filter(|_| !self.has_diverged()), now);
        (self.burst.left, self.writes.was_rewritten) = (0, false);
        if matches!(goal, None | Some(Goal::Conclude)) {
            self.invalidate();
        }
    }

    fn invalidate(&mut self) {
        self.states.invalidate();
        self.scanner.cancel();
        (self.writes.is_fencing, self.is_complete, self.timers.retry_at) = (false, false, 0);
    }

    pub fn has_diverged(&self) -> bool {
        self.states.results.divergence.is_some()
    }

    /// Whether a difference has lasted long enough to heal the faults.
    pub fn needs_calm(&self, now: Nanos) -> bool {
        self.states.suspected_since().is_some_and(|since| now - since >= nanos(LAG))
    }

    pub fn is_suspicious(&self) -> bool {
        self.states.suspected_since().is_some()
    }

    /// Asks for a burst on behalf of an episode.
    pub fn request(&mut self, now: Nanos, group: &str, is_patient: bool) {
        if self.requested.is_none() && self.burst.left == 0 || !group.is_empty() {
            self.requested = Some(group.to_owned());
            (self.burst.ends_at, self.burst.is_patient) = (now, is_patient);
        }
    }

    /// Whether a requested burst has yet to read its settled state.
    pub fn is_busy(&self, now: Nanos) -> bool {
        let is_settling = self.timers.refresh_at
            <= self.timers.fenced_at.saturating_add(nanos(self.plan.api.settle));
        let is_late = now > self.timers.fenced_at.saturating_add(nanos(WAITS[1]));
        self.requested.is_some()
            || self.burst.left > 0
            || self.states.fence.is_none()
            || is_settling
            || !self.is_complete && !is_late
    }

    pub fn next_wakeup(&self, now: Nanos) -> Option<Nanos> {
        let Timers { retry_at, refresh_at, deadline, .. } = self.timers;
        let timers = [retry_at, refresh_at, deadline, self.burst.due, self.burst.ends_at];
        self.goal?;
        timers.into_iter().filter(|at| *at > now).chain(self.scanner.reader.deadline()).min()
    }

    /// Notes the invocations and completions among these actions.
    pub fn follow(&mut self, now: Nanos, actions: &[Action]) {
        for action in actions {
            match action {
                Action::Invoke(it) if ![FENCE, SETUP].contains(&it.f) => self.invalidate(),
                Action::Invoke(it) if is_scripted_fence(it.f, &it.value) => self.invalidate(),
                Action::Complete(it) => self.completed(now, it),
                _ => {}
            }
        }
    }

    fn completed(&mut self, now: Nanos, operation: &Complete) {
        let Complete { f, outcome, node, value, .. } = operation;
        let is_fencing = *f == FENCE && std::mem::take(&mut self.writes.is_fencing);
        if let Outcome::Info(_) = outcome {
            self.states.doubt();
            self.writes.last_fence.take_if(|_| *f == FENCE);
        }

        match (*f, outcome) {
            (FENCE | SETUP, Outcome::Fail(why) | Outcome::Info(why)) => {
                self.writes.problem.clone_from(why);
                (self.writes.node, self.timers.retry_at) = (None, now + nanos(WRITE_PAUSE));
            }
            (FENCE | SETUP, Outcome::Ok(_)) => {
                self.writes.node.clone_from(node);
                if *f == FENCE {
                    self.writes.last_fence = value.as_u64();
                }
                self.writes.set_up += usize::from(*f == SETUP);
                if let Some(fence) = value.as_u64().filter(|_| is_fencing) {
                    self.states.fenced(now, fence);
                    let refresh_at = now.saturating_add(nanos(self.plan.api.settle));
                    self.timers = Timers { fenced_at: now, refresh_at, ..Timers::default() };
                }
            }
            _ => self.count_command(operation),
        }
    }

    fn count_command(&mut self, Complete { f, outcome, node, .. }: &Complete) {
        let results = &mut self.states.results;
        let error = match outcome {
            Outcome::Ok(value) => {
                self.writes.node.clone_from(node);
                let it = Completion::deserialize(value).unwrap_or_default();
                results.accepted += u64::from(!it.is_refused);
                it.is_refused.then_some(it.reply).or(it.unsaved)
            }
            // The fence finds another node.
            Outcome::Fail(why) | Outcome::Info(why) => {
                self.burst.left = 0;
                results.last_burst.drain(..results.last_burst.len().saturating_sub(SUSPECTS));
                Some(why.clone())
            }
        };

        let source =
            self.plan.api.commands.iter().find(|it| it.name == *f).map_or(*f, |it| &it.source);
        record_attempt(&mut results.templates, source, error);
        results.last_burst.retain(|it| it != f);
        results.last_burst.push((*f).to_owned());
    }

    /// Takes the steps that are due.
    pub fn advance(&mut self, context: &mut Context<'_>) {
        let now = context.now;
        let is_outdated = self.states.observe(now, context.is_healed, context.epoch);
        let Some(goal) = self.goal else { return };
        if self.locality.is_some() {
            return self.prove_locality(context);
        }
        if self.unfenced_passes > 0 {
            return self.read_without_fence(context);
        }

        if is_outdated {
            self.scanner.cancel();
            self.refresh();
        }
        if let Some(readings) = self.scanner.advance(now, context.out) {
            self.states.add(readings);
            self.timers.pause = (self.timers.pause * 3).clamp(PAUSES[0], PAUSES[1]);
            self.timers.retry_at = now + nanos(self.timers.pause);
        }
        self.is_complete = self.states.fence.is_some() && self.unread(context.nodes).is_empty();

        match goal {
            _ if self.has_diverged() => self.goal = None,
            _ if !self.scanner.is_idle() => {}
            Goal::Prepare if self.is_complete => self.goal = None,
            Goal::Prepare => self.rewrite_once(now),
            Goal::Conclude => self.conclude(context),
            _ if self.is_suspicious() => {}
            Goal::Work => self.work(context),
            Goal::Close => self.close(context),
        }

        if self.locality.is_some() {
            self.prove_locality(context);
        } else if self.goal.is_some() && self.unfenced_passes == 0 {
            self.send(context);
        }
        let is_script_free = matches!(goal, Goal::Work | Goal::Close) && !self.is_suspicious();
        context.clients.is_directed = !is_script_free || context.clients.next_scripted().is_none();
    }

    fn refresh(&mut self) {
        self.states.readings.clear();
        self.is_complete = false;
        if self.states.fence.is_some() {
            (self.timers.retry_at, self.timers.pause) = (0, Duration::ZERO);
        }
    }

    /// The running nodes that have not shown the fence. Without durability, a restart may have
    /// emptied a node for good.
    fn unread(&self, nodes: &Nodes) -> Vec<NodeId> {
        let is_awake = |it: &&Node| it.process != Process::None && it.paused_by.is_empty();
        let counts = |it: &&Node| {
            it.has_clients
                && !nodes.has_failed(&it.id)
                && (self.plan.is_durable || it.incarnation == 0)
        };
        let ids = nodes.correct().filter(is_awake).filter(counts).map(|it| it.id.clone());
        ids.filter(|it| self.states.sample(it).is_none()).collect()
    }

    /// Sends the next command, write or pass.
    fn send(&mut self, context: &mut Context<'_>) {
        let Context { now, nodes, clients, workload, out, .. } = context;
        let (now, node, burst) = (*now, self.writes.node.as_ref(), &mut self.burst);
        while burst.left > 0 && now >= burst.due {
            let draw =
                |workload: &mut Generators, client| workload.draw(client, &burst.group, None);
            if clients.direct(now, node, workload, draw, out).is_none() {
                break;
            }
            (burst.left, burst.due) = (burst.left - 1, now.saturating_add(burst.interval));
        }
        if burst.left > 0 || clients.pending() > 0 || !self.scanner.is_idle() {
            return;
        }

        let Some(fence) = self.states.fence else {
            let is_scripted = clients.next_scripted().is_some_and(|at| at < now + nanos(GAP));
            if now < self.timers.retry_at || is_scripted && self.goal == Some(Goal::Work) {
                return;
            }

            let setup = self.plan.api.setup.get(self.writes.set_up);
            let setup =
                setup.map(|it| Operation { f: SETUP, key: None, value: it.as_str().into() });
            let next = |workload: &mut Generators, client| {
                Some(Drawn::wanted(setup.clone().unwrap_or_else(|| workload.next(client))))
            };
            self.writes.is_fencing = clients.direct(now, node, workload, next, out).is_some();
            return;
        };

        if now >= self.timers.refresh_at && !self.is_suspicious() {
            self.timers.refresh_at = now + (2 * (now - self.timers.fenced_at)).max(nanos(LAG));
            self.refresh();
        }
        if now >= self.timers.retry_at {
            if self.is_suspicious() {
                self.states.readings.clear();
            }
            self.scanner.begin(now, fence, self.unread(nodes), out);
        }
    }

    /// Whether the burst has compared what it can, or has waited for that since this time.
    fn is_round_over(&mut self, context: &Context<'_>, since: Nanos, is_patient: bool) -> bool {
        let wait = WAITS[usize::from(is_patient)];
        self.timers.deadline = since.max(self.timers.fenced_at).saturating_add(nanos(wait));
        let is_late = context.now >= self.timers.deadline;

        self.is_complete && (context.is_healed || !is_patient)
            || is_late
                && self.states.fence.is_some()
                && !(is_patient && self.states.renew_lost_fence())
    }

    fn work(&mut self, context: &mut Context<'_>) {
        let is_wanted =
            !self.plan.is_scripted && (!self.plan.is_directed || self.requested.is_some());
        if self.burst.is_patient && !self.plan.is_directed && self.states.needs_commands() {
            self.burst.is_patient = false;
            self.burst.ends_at = self.burst.ends_at.min(context.now + nanos(WRITE_PAUSE));
        }

        let Burst { left, ends_at, is_patient, .. } = self.burst;
        // Later commands would only obscure the one that crashed a node.
        let has_crashed = context.is_healed
            && context.nodes.iter().any(|it| {
                it.process == Process::None
                    && it.has_clients
                    && !it.is_damaged()
                    && self.plan.is_durable
            });

        if is_wanted
            && !has_crashed
            && left == 0
            && context.now >= ends_at
            && self.is_round_over(context, ends_at, is_patient)
        {
            self.count += 1;
            let group = self.requested.take().unwrap_or_default();
            self.burst =
                Burst::draw(context.now, &self.plan, group, &mut self.draws.at(self.count));
            self.states.results.last_burst.clear();
        }
    }

    /// The fences of the recovery phase end the comparison with the reference, so that comes first.
    fn close(&mut self, context: &mut Context<'_>) {
        let is_scripted = context.clients.next_scripted().is_some_and(|at| at <= context.now);
        let is_quiet = context.is_healed && !is_scripted && context.clients.pending() == 0;
        if is_quiet
            && (!self.states.has_reference() || self.is_round_over(context, self.goal_since, true))
        {
            self.goal = None;
        }
    }

    fn rewrite_once(&mut self, now: Nanos) {
        let is_late =
            self.states.fence.is_some() && now - self.timers.fenced_at >= nanos(REWRITE_AFTER);
        if is_late
            && !self.is_suspicious()
            && !std::mem::replace(&mut self.writes.was_rewritten, true)
        {
            self.invalidate();
        }
    }

    fn conclude(&mut self, context: &mut Context<'_>) {
        let limit = self.plan.recovery_limit.max(CONVERGENCE_TIMEOUT);
        let (unread, wait_limit) =
            (self.unread(context.nodes), context.wait_limit.clone().unwrap_or_default());
        let has_time = (context.now - self.goal_since) / 2 < wait_limit.longest;
        let is_awaited = has_time
            && self.states.fence.is_some()
            && unread.iter().any(|it| wait_limit.awaited.contains(it));
        self.scanner.silent = if is_awaited { wait_limit.awaited } else { Vec::new() };

        // A fence rises only once in each burst, so a node may catch up for long without a sign.
        let may_catch_up = unread.iter().any(|node| {
            let is_behind = matches!(self.states.readings.get(node), Some(Reading::Behind(_)));
            is_behind && wait_limit.is_cheap || self.has_progressed(node, self.goal_since)
        });
        let wait = nanos(limit).max(if may_catch_up { wait_limit.longest } else { 0 });

        self.timers.deadline = match self.states.fence {
            _ if self.is_suspicious() => {
                self.goal_since.saturating_add(nanos(limit.saturating_add(OVERTIME)))
            }
            _ if context.is_quorum_lost => self.goal_since + nanos(limits::READS_WITHOUT_QUORUM),
            Some(_) => self.timers.fenced_at.saturating_add(wait),
            None => self.goal_since + nanos(CONVERGENCE_TIMEOUT),
        };

        let is_alone = self.states.results.across_nodes > 0 && self.states.samples().count() < 2;
        if self.is_complete && !self.is_suspicious() && is_alone {
            let why = "too few nodes kept their state to show that the reads are local";
            (self.states.results.end, self.goal) = (Some(FinalState::Unread(why.into())), None);
        } else if self.is_complete && !self.is_suspicious() {
            self.timers.deadline = context.now + nanos(OVERTIME);
            self.locality = Some(Locality::new(self.states.samples().cloned().collect()));
        } else if context.now >= self.timers.deadline && !is_awaited {
            let recently = context.now.saturating_sub(wait / 2);
            let is_slow =
                |node: &NodeId| context.wait_limit.is_some() && self.has_progressed(node, recently);
            let is_shown = self.states.samples().next().is_some() && !context.is_quorum_lost;
            let end = |node: NodeId| match self.states.readings.get(&node) {
                Some(Reading::Behind(reply)) if is_shown && !is_slow(&node) => {
                    FinalState::Lagging { node, waited_ns: wait, reply: reply.clone() }
                }
                _ => FinalState::Unread(self.problem_of(&node).unwrap_or_else(|| self.problem())),
            };

            // If no node shows the fence, the problem is the cluster's.
            let ends = unread.into_iter().filter(|_| is_shown).map(|it| (it.clone(), end(it)));
            let ends = BTreeMap::from_iter(ends);
            let lagging =
                ends.values().find(|it| matches!(it, FinalState::Lagging { .. })).cloned();
            self.states.results.end = lagging.or(Some(FinalState::Unread(self.problem())));
            self.states.results.unread = ends;

            match self.states.fence.is_none() {
                true => self.begin_unfenced_pass(self.unread(context.nodes), context),
                false => self.goal = None,
            }
        } else {
            self.rewrite_once(context.now);
        }
    }

    fn begin_unfenced_pass(&mut self, nodes: Vec<NodeId>, context: &mut Context<'_>) {
        if nodes.is_empty() || self.unfenced_passes == UNFENCED_PASSES_MAX {
            self.goal = None;
            return;
        }
        self.unfenced_passes += 1;
        self.scanner.begin(
            context.now,
            self.writes.last_fence.unwrap_or(u64::MAX),
            nodes,
            context.out,
        );
    }

    /// An outage must not hide that a node hangs, or had stopped applying writes. States are not
    /// compared, because commands have followed the latest fence.
    fn read_without_fence(&mut self, context: &mut Context<'_>) {
        let Some(readings) = self.scanner.advance(context.now, context.out) else { return };
        let is_shown = readings.iter().any(|(_, it)| matches!(it, Reading::Shown(_)));
        let fence = self.writes.last_fence.filter(|_| is_shown && !context.is_quorum_lost);
        let waited_ns = context.now - self.timers.fenced_at;

        let mut failed = Vec::new();
        for (node, reading) in readings {
            match reading {
                Reading::Behind(reply) if fence.is_some_and(|it| !shows_fence(&reply, it)) => {
                    let end = FinalState::Lagging { node: node.clone(), waited_ns, reply };
                    self.states.results.unread.insert(node, end);
                }
                Reading::Failed(_) => failed.push(node),
                _ => {}
            }
        }
        self.begin_unfenced_pass(failed, context);
    }

    fn has_progressed(&self, node: &NodeId, since: Nanos) -> bool {
        self.scanner.progressed_at.get(node).is_some_and(|at| *at >= since)
    }

    fn prove_locality(&mut self, Context { now, nodes, out, .. }: &mut Context<'_>) {
        let Some(locality) = &mut self.locality else { return };
        let mut end = locality.advance(*now, (&self.plan.api, &mut self.scanner), nodes, out);
        if end.is_none() && *now >= self.timers.deadline {
            locality.release(nodes, out);
            end = Some(FinalState::NotLocal("a node could not be read alone in time".into()));
        }

        self.goal.take_if(|_| end.is_some());
        self.states.results.end = end;
    }

    /// Why the nodes cannot be compared now.
    pub fn problem(&self) -> String {
        let api = &self.plan.api;
        if self.states.fence.is_none() {
            let command = api.setup.get(self.writes.set_up).unwrap_or(&api.fence.write);
            return format!("no node accepts `{command}`: {}", self.writes.problem);
        }

        let first = self.states.readings.keys().find_map(|node| self.problem_of(node));
        first.unwrap_or("the nodes did not answer in time".into())
    }

    fn problem_of(&self, node: &NodeId) -> Option<String> {
        let (fence, read) = (self.states.fence?, &self.plan.api.fence.read);
        match self.states.readings.get(node)? {
            Reading::Behind(reply) if shows_fence(reply, fence) => {
                Some(format!("{node} shows the barrier write, but not its state in time"))
            }
            Reading::Behind(reply) => {
                Some(format!("`{read}` at {node} does not show {fence}, but `{reply}`"))
            }
            Reading::Failed(why) => Some(format!("the state of {node} cannot be read: {why}")),
            Reading::Shown(_) => None,
        }
    }

    pub fn results(&mut self) -> StateResults {
        self.states.abandon();
        self.states.results.clone()
    }
}
