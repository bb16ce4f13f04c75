//! Schedules test commands, which replace the clients' operations.
//!
//! Each client runs one command at a time, and each invocation is an operation of the history. A
//! command can hang only while there are no faults: its timeout starts at the last heal at the
//! earliest.

use std::collections::VecDeque;
use std::time::Duration;

use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::message::Reply;
use results::CheckVerdict;
use serde::Deserialize as _;
use workloads::Outcome;
use workloads::random::Stream;

use super::event::{Action, ClientIndex, Complete, Ending, Invoke, Nanos, Note, nanos};
use super::{Plan, Totals, end_of_log, limits};
use crate::host::guardian::ExitStatus;
use crate::manifest::{CommandFailure, CommandResults};
use crate::programs::runner::{Exited, Request};
use crate::system::test_commands::{Kind, TestCommand, TestCommands, Violation};

/// The time between two starts if the rate is not limited.
const INTERVAL_MIN: Duration = Duration::from_millis(1);
/// Nodes that only listen on their ports get this many election timeouts to elect a leader.
const SETTLE_ELECTIONS: u64 = 5;

/// The commands of one run.
#[derive(Clone, Debug)]
pub struct Selection {
    pub commands: Vec<TestCommand>,
    timeout: Duration,
    /// Whether a ready node is known to serve.
    has_ready: bool,
}

impl Selection {
    /// Draws a template, and in it a first command, a final one, and a singleton or all other
    /// drivers.
    pub fn draw(all: &TestCommands, seed: u64) -> Selection {
        let mut draw = Stream::new(seed, "test-template").at(0);
        let template = draw.pick(&all.templates).cloned().unwrap_or_default();
        let mut one = |is_candidate: fn(Kind) -> bool| {
            draw.pick(&Vec::from_iter(template.iter().filter(|it| is_candidate(it.kind)))).copied()
        };
        let first = one(|kind| kind == Kind::First);
        let last = one(|kind| matches!(kind, Kind::Eventually | Kind::Finally));
        let singleton = one(Kind::is_driver).filter(|it| it.kind == Kind::Singleton);
        let is_selected = |it: &&TestCommand| match it.kind {
            Kind::Before | Kind::Anytime | Kind::After => true,
            Kind::Parallel | Kind::Serial => singleton.is_none(),
            _ => [first, last, singleton].contains(&Some(*it)),
        };
        let commands = template.iter().filter(is_selected).cloned().collect();
        Selection { commands, timeout: all.timeout(), has_ready: !all.ready.is_empty() }
    }

    /// An upper bound of the time that the commands take outside the faults.
    pub fn extra_time(&self) -> Duration {
        let alone = self.commands.iter().filter(|it| !it.kind.runs_under_faults()).count();
        self.timeout.saturating_mul(alone as u32 + 1)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kill {
    Hang,
    /// An `eventually_` command follows.
    Stop,
}

struct Running {
    command: TestCommand,
    invocation: u32,
    /// For its exit, or for the effect of its kill.
    deadline: Option<Nanos>,
    kill: Option<Kill>,
}

pub(super) struct Scheduler {
    selection: Selection,
    /// By client: its process in the history, and its command.
    slots: Vec<(i64, Option<Running>)>,
    /// The commands that run next, one at a time.
    queue: VecDeque<TestCommand>,
    /// Whether drivers and `anytime_` commands are started.
    is_driving: bool,
    /// The earliest time of the next start.
    due: Nanos,
    interval: Nanos,
    settle: Nanos,
    draws: Stream,
    ticks: u64,
    /// The latest invocation. It is also the id of its request.
    invocation: u32,
    /// The last invocation before the last heal.
    last_under_faults: u32,
    /// Kills that wait for the reply to the previous ones.
    kills: Vec<u32>,
    is_killing: bool,
    /// Requests need a destination.
    node: NodeId,
    pub totals: Totals,
    pub results: CommandResults,
    /// Why the run cannot continue.
    pub ending: Option<Ending>,
}

impl Scheduler {
    pub fn new(plan: &Plan) -> Option<Scheduler> {
        let seconds = |rate: f64| Duration::try_from_secs_f64(1.0 / rate).unwrap_or(Duration::MAX);
        let election = nanos(Duration::from_millis(plan.timing.election_timeout_ms_max));
        Some(Scheduler {
            selection: plan.commands.clone()?,
            slots: (0..plan.clients as i64).map(|process| (process, None)).collect(),
            queue: VecDeque::new(),
            is_driving: false,
            due: 0,
            interval: nanos(plan.rate.map_or(INTERVAL_MIN, seconds).max(INTERVAL_MIN)),
            settle: election.saturating_mul(SETTLE_ELECTIONS),
            draws: Stream::new(plan.seed, "test-commands"),
            ticks: 0,
            invocation: 0,
            last_under_faults: u32::MAX,
            kills: Vec::new(),
            is_killing: false,
            node: plan.client_nodes.first()?.clone(),
            totals: Totals::default(),
            results: CommandResults::default(),
            ending: None,
        })
    }

    pub fn reseed(&mut self, seed: u64) {
        self.draws = Stream::new(seed, "test-commands");
    }

    fn of(&self, is_wanted: impl Fn(Kind) -> bool) -> Vec<TestCommand> {
        self.selection.commands.iter().filter(|it| is_wanted(it.kind)).cloned().collect()
    }

    fn running(&self) -> impl Iterator<Item = &Running> {
        self.slots.iter().filter_map(|slot| slot.1.as_ref())
    }

    /// Queues the commands that precede the faults.
    pub fn prepare(&mut self, now: Nanos, has_status: bool) {
        let serves = has_status || self.selection.has_ready;
        self.due = now.saturating_add(if serves { 0 } else { self.settle });
        self.queue = self.of(|kind| matches!(kind, Kind::Before | Kind::First)).into();
    }

    /// Begins with a driver, which the final commands may rely on.
    pub fn drive(&mut self, now: Nanos) {
        self.queue.extend(self.draws.at(0).pick(&self.of(Kind::is_driver)).cloned());
        (self.is_driving, self.due) = (true, now);
    }

    /// Drivers continue during the recovery, because replicas may catch up only with a write.
    pub fn healed(&mut self) {
        self.last_under_faults = self.invocation;
    }

    /// Queues the final commands, once the nodes are ready again.
    pub fn finish(&mut self, now: Nanos) {
        self.is_driving = false;
        self.queue = self.of(|kind| kind.phase() == Kind::After.phase()).into();
        self.due = now.saturating_add(if self.queue.is_empty() { 0 } else { self.settle });
        let stops = self.queue.iter().any(|it| it.kind == Kind::Eventually);
        for running in self.slots.iter_mut().filter_map(|slot| slot.1.as_mut()) {
            running.deadline = Some(now.saturating_add(nanos(self.selection.timeout)));
            if stops && running.command.kind.is_driver() {
                self.kills.push(running.kill(now, Kill::Stop));
            }
        }
    }

    pub fn is_idle(&self, now: Nanos) -> bool {
        now >= self.due && self.queue.is_empty() && self.running().next().is_none()
    }

    pub fn next_wakeup(&self, now: Nanos) -> Option<Nanos> {
        let due = Some(self.due).filter(|due| *due > now);
        self.running().filter_map(|it| it.deadline).chain(due).min()
    }

    pub fn advance(&mut self, now: Nanos, out: &mut Vec<Action>) {
        for running in self.slots.iter_mut().filter_map(|slot| slot.1.as_mut()) {
            match (running.deadline.is_some_and(|it| now >= it), running.kill) {
                (false, _) => {}
                (true, None) => self.kills.push(running.kill(now, Kill::Hang)),
                (true, Some(_)) => {
                    let why = format!("command {} survived SIGKILL", running.command.name);
                    self.ending = Some(Ending::HarnessFailed(why));
                }
            }
        }
        if let Some(&first) = self.kills.first().filter(|_| !self.is_killing) {
            self.is_killing = true;
            let request = Request::KillCommands { invocations: std::mem::take(&mut self.kills) };
            // The sender after the operator.
            out.push(self.attempt(self.slots.len() + 1, first, request));
        }
        if self.ending.is_none()
            && now >= self.due
            && let Some(client) = self.slots.iter().position(|slot| slot.1.is_none())
            && let Some(command) = self.next(now)
        {
            self.start(now, client, command, out);
        }
    }

    fn next(&mut self, now: Nanos) -> Option<TestCommand> {
        let running = Vec::from_iter(self.running().map(|it| it.command.kind));
        if !self.is_driving {
            return running.is_empty().then(|| self.queue.pop_front()).flatten();
        }
        (self.ticks, self.due) = (self.ticks + 1, now.saturating_add(self.interval));
        let drivers = running.iter().filter(|it| it.is_driver()).count();
        if drivers == 0 && !self.queue.is_empty() {
            return self.queue.pop_front();
        }
        let is_exclusive = running.contains(&Kind::Serial) || !self.queue.is_empty();
        let candidates = self.of(|kind| match kind {
            Kind::Parallel | Kind::Serial => !is_exclusive,
            // They must leave clients for the drivers.
            Kind::Anytime => running.len() - drivers < (self.slots.len() / 2).max(1),
            _ => false,
        });
        let command = self.draws.at(self.ticks).pick(&candidates)?.clone();
        if command.kind == Kind::Serial && drivers > 0 {
            self.queue.push_back(command);
            return None;
        }
        Some(command)
    }

    fn attempt(&self, client: ClientIndex, id: u32, request: Request) -> Action {
        let (node, msg_id) = (self.node.clone(), id.into());
        Action::Attempt { client, node, msg_id, request: request.into() }
    }

    fn start(
        &mut self,
        now: Nanos,
        client: ClientIndex,
        command: TestCommand,
        out: &mut Vec<Action>,
    ) {
        self.invocation += 1;
        let (name, invocation) = (command.name.clone(), self.invocation);
        out.push(Action::Invoke(Invoke {
            client,
            process: self.slots[client].0,
            f: command.kind.phase(),
            key: Some(name.as_str().into()),
            value: invocation.into(),
            msg_id: invocation.into(),
            node: results::assertions::CLIENT_PROGRAM.into(),
        }));
        *self.results.invocations.entry(name.clone()).or_default() += 1;
        self.results.can_fail |= !command.violations.is_empty();
        out.push(self.attempt(client, invocation, Request::RunCommand { name, invocation }));
        let deadline =
            (!self.is_driving).then(|| now.saturating_add(nanos(self.selection.timeout)));
        self.slots[client].1 = Some(Running { command, invocation, deadline, kill: None });
    }

    /// Handles the runner's reply.
    pub fn answered(
        &mut self,
        now: Nanos,
        client: ClientIndex,
        reply: &AnyReply,

        out: &mut Vec<Action>,
    ) {
        let clients = self.slots.len() as i64;
        let Some((process, slot)) = self.slots.get_mut(client) else {
            self.is_killing = false;
            return;
        };
        let Some(Running { command, invocation, kill, .. }) = slot.take() else { return };
        let Exited { status, tail } = match exited(reply) {
            Ok(exited) => exited,
            Err(why) => {
                // A configuration error must not replace the findings of a run.
                let ending = if self.results.worked > 0 {
                    Ending::HarnessFailed
                } else {
                    Ending::Unsupported
                };
                self.ending = Some(ending(format!("command {}: {why}", command.name)));
                return;
            }
        };
        let kill = kill.filter(|_| matches!(status, ExitStatus::Signal { signal: 9, .. }));
        let is_ok = status == ExitStatus::Code { code: 0 };
        let described = match kill {
            Some(Kill::Hang) => format!("hung for {}", results::Span(self.selection.timeout)),
            Some(Kill::Stop) => "stopped".to_owned(),
            None => status.to_string(),
        };
        out.push(Action::Complete(Complete {
            process: *process,
            f: command.kind.phase(),
            key: Some(command.name.as_str().into()),
            value: invocation.into(),
            outcome: if is_ok {
                Outcome::Ok(invocation.into())
            } else {
                Outcome::Info(described.clone())
            },
            msg_ids: vec![invocation.into()],
            node: Some(results::assertions::CLIENT_PROGRAM.into()),
        }));
        *(if is_ok { &mut self.totals.ok } else { &mut self.totals.info }) += 1;
        *process += if is_ok { 0 } else { clients };
        self.results.killed += u64::from(matches!(status, ExitStatus::Signal { .. }));
        if is_ok || kill == Some(Kill::Stop) {
            let is_load = command.kind.is_driver()
                || command.kind == Kind::Anytime && self.of(Kind::is_driver).is_empty();
            if is_load && invocation <= self.last_under_faults {
                self.results.worked += 1;
                self.results.worked_until = now;
            }
            return;
        }
        let verdict = verdict(&command, status, kill.is_some());
        if matches!(command.kind, Kind::Before | Kind::First) && verdict != CheckVerdict::Violation
        {
            let (name, output) = (&command.name, end_of_log(&tail));
            let why = format!("command {name} failed before the faults ({described}); {output}");
            self.ending = Some(Ending::NeverServed(why));
        }
        self.results.tolerated += u64::from(verdict == CheckVerdict::Valid);
        if kill.is_some() && command.kind.is_driver() {
            // Only these are written for drivers that did not complete.
            self.queue.retain(|it| it.kind == Kind::Eventually);
        }
        let failures = &mut self.results.failures;
        if !failures.iter().any(|it| it.name == command.name && it.status == described) {
            let (name, status) = (command.name, described);
            failures.push(CommandFailure {
                time: now,
                name,
                invocation,
                status,
                verdict,
                log_tail: tail,
            });
            out.push(Action::Note(Note::Commands(self.results.clone())));
        }
    }
}

impl Running {
    fn kill(&mut self, now: Nanos, why: Kill) -> u32 {
        self.deadline = Some(now.saturating_add(nanos(limits::KILL_TIMEOUT)));
        self.kill = Some(why);
        self.invocation
    }
}

fn exited(reply: &AnyReply) -> Result<Exited, String> {
    let exited = match reply {
        AnyReply::Known(Reply::Error { text, .. }) => return Err(text.clone()),
        AnyReply::Known(_) => None,
        AnyReply::Other(body) => body.get("exited").and_then(|it| Exited::deserialize(it).ok()),
    };
    exited.ok_or_else(|| "the runner's reply is invalid".to_owned())
}

/// What an unsuccessful command says about the system; `Valid` if the failure is tolerated.
fn verdict(command: &TestCommand, status: ExitStatus, has_hung: bool) -> CheckVerdict {
    let is_listed = |violation| command.violations.contains(&violation);
    let code = match status {
        ExitStatus::Code { code } => code,
        ExitStatus::Signal { signal, .. } => 128 + signal,
    };
    match code {
        _ if has_hung && is_listed(Violation::Hang) => CheckVerdict::Violation,
        _ if !has_hung && is_listed(Violation::Code(code)) => CheckVerdict::Violation,
        // A shell cannot execute a program, or SIGKILL came from the harness or the OOM killer.
        126 | 127 | 137 => CheckVerdict::Unknown,
        _ if is_listed(Violation::Nonzero) => CheckVerdict::Violation,
        _ => CheckVerdict::Valid,
    }
}
