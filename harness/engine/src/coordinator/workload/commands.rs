//! Schedules test commands: ordinary programs that replace the clients' operations as the workload.
//!
//! They come from the system file's `[commands]`, or from directories of Antithesis test commands.
//! As in Antithesis, a *driver* here is a command that makes the load. A helper process, the
//! *runner*, starts and kills the commands when this module asks it to.
//!
//! Each client runs one command at a time, and each invocation is an operation of the history. A
//! command counts as hung only while there are no faults: its timeout starts at the last heal at
//! the earliest.

use std::collections::VecDeque;
use std::time::Duration;

use cluster::host::crash_log;
use cluster::host::guardian::ExitStatus;
use cluster::manifest::{CommandFailure, CommandResults, STOPPED};
use cluster::programs::runner::{Exited, Lost, Request, Survey};
use cluster::system::test_commands::{ENTRYPOINT, Kind, TestCommand, Violation};
use nix::libc::{SIGALRM, SIGPIPE, SIGTERM};
use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::message::Reply;
use results::CheckVerdict;
use serde::de::DeserializeOwned;
use workloads::Outcome;
use workloads::random::Stream;

use super::command_service::{CommandService, Replies, Stage};
use crate::coordinator::event::{
    Action, ClientIndex, Complete, Ending, Invoke, Nanos, Note, Traffic, nanos,
};
use crate::coordinator::{Plan, Selection, Totals, end_of_log, limits};

/// The time between two starts if the rate is not limited.
const INTERVAL_MIN: Duration = Duration::from_millis(1);
/// Nodes that only listen on their ports get this many election timeouts to elect a leader.
const SETTLE_ELECTIONS: u64 = 5;

/// The recovery waits for this many command starts, in case a command tries a node or an operation
/// again.
const PATIENCE_STARTS: u64 = 20;
/// The minimum time between two surveys during the recovery. A survey asks the runner which nodes
/// listen on their ports, and for the outcomes in the commands' history.
const SURVEY_INTERVAL: Duration = Duration::from_millis(500);
/// How long to wait for a node to crash after a final command, or after a first command has failed.
const CRASH_GRACE: Duration = Duration::from_secs(1);
/// The request ids of surveys start above this value. A kill request uses the number of an
/// invocation as its id.
const SURVEY_IDS: u32 = 1 << 31;

/// A shell exits with this plus the signal's number if its child died of a signal.
const SHELL_SIGNAL_BASE: i32 = 128;
/// The last of the standard signals.
const SIGNAL_MAX: i32 = 31;
/// The signals of an ordinary failure: a broken connection, and a command's own timeout.
const ORDINARY_SIGNALS: [i32; 3] = [SIGPIPE, SIGALRM, SIGTERM];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kill {
    Hang,
    /// The command is stopped because an `eventually_` command follows, or because it is endless.
    Stop,
}

/// The state of the setup that containers do before any command runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Setup {
    Unasked,
    /// The nodes are ready, so the runner can be asked.
    Due,
    Awaited,
    Complete,
}

struct Running {
    command: TestCommand,
    invocation: u32,
    /// The deadline for the command to exit or, after a kill, for the kill to take effect.
    deadline: Option<Nanos>,
    kill: Option<Kill>,
    replies: Replies,
}

/// The requests to the runner other than commands. They share one sender.
struct Control {
    setup: Setup,
    /// The earliest time of the next survey. Outside the recovery, a survey also waits until the
    /// commands have ended.
    survey_due: Option<Nanos>,
    surveys: u32,
    /// The invocations to kill. They are queued until the sender is free.
    kills: Vec<u32>,
    /// Whether the sender waits for a reply.
    is_asking: bool,
    /// The nominal destination of requests to the runner, since every request must name a node.
    node: NodeId,
}

pub(crate) struct Scheduler {
    selection: Selection,
    control: Control,
    /// Whether a driver was killed with its node.
    has_lost_driver: bool,
    /// For each client: its process id in the history, and its running command.
    slots: Vec<(i64, Option<Running>)>,
    /// The commands that run next, one at a time.
    queue: VecDeque<TestCommand>,
    /// Whether drivers and `anytime_` commands are started.
    is_driving: bool,
    /// Whether they are started only through [`Scheduler::direct`], until the last heal.
    is_directed: bool,
    /// The earliest time of the next start.
    due: Nanos,
    interval: Nanos,
    settle: Nanos,
    draws: Stream,
    ticks: u64,
    /// The number of the latest invocation, which is also the id of that invocation's request.
    invocation: u32,
    healed_at: Nanos,
    /// Why a command failed before the faults. The failure ends the run at `due`.
    setup_failure: Option<String>,
    pub service: CommandService,
    pub totals: Totals,
    pub results: CommandResults,
    /// Why the run cannot continue.
    pub ending: Option<Ending>,
}

impl Scheduler {
    pub fn new(plan: &Plan) -> Option<Scheduler> {
        let seconds = |rate: f64| Duration::try_from_secs_f64(1.0 / rate).unwrap_or(Duration::MAX);
        let election = nanos(Duration::from_millis(plan.timing.election_timeout_ms_max));
        let selection = plan.commands.clone()?;
        // Other traffic can be mistaken for that of the commands only in real time. In lockstep,
        // the tracer attributes each connection to its process.
        let has_shared_links =
            selection.shares_links && !plan.is_deterministic || selection.is_embedded;

        let control = Control {
            setup: if selection.has_setup { Setup::Unasked } else { Setup::Complete },
            survey_due: None,
            surveys: SURVEY_IDS,
            kills: Vec::new(),
            is_asking: false,
            node: plan.clients.nodes.first()?.clone(),
        };

        Some(Scheduler {
            control,
            has_lost_driver: false,
            service: CommandService::new(&selection.commands, has_shared_links),
            selection,
            slots: (0..plan.clients.count as i64).map(|process| (process, None)).collect(),
            queue: VecDeque::new(),
            is_driving: false,
            is_directed: false,
            due: 0,
            interval: nanos(plan.clients.rate.map_or(INTERVAL_MIN, seconds).max(INTERVAL_MIN)),
            settle: election.saturating_mul(SETTLE_ELECTIONS),
            draws: Stream::new(plan.seed, "test-commands"),
            ticks: 0,
            invocation: 0,
            healed_at: Nanos::MAX,
            setup_failure: None,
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
        self.service.evidence.nodes_ready_ns = Some(now);
        let serves = has_status || self.selection.has_ready;
        self.due = now.saturating_add(if serves { 0 } else { self.settle });
        self.queue = self.of(|kind| matches!(kind, Kind::Before | Kind::First)).into();
        self.survey_at(self.due);
        if self.control.setup == Setup::Unasked {
            self.control.setup = Setup::Due;
        }
    }

    /// Undoes [`Scheduler::prepare`], because a node restarts before any command has run.
    pub fn postpone(&mut self) {
        self.queue.clear();
        self.control.survey_due = None;
    }

    fn survey_at(&mut self, due: Nanos) {
        self.control.survey_due = Some(due);
    }

    /// Starts the drivers. One driver is queued first, because the final commands may rely on a
    /// driver having run.
    pub fn drive(&mut self, now: Nanos, is_directed: bool) {
        self.is_directed = is_directed && !self.startable().is_empty();
        self.queue.extend(self.draws.at(0).pick(&self.of(Kind::is_driver)).cloned());
        (self.is_driving, self.service.stage, self.due) = (true, Stage::Running, now);
    }

    /// The commands that an episode can start. There are none beside a singleton driver, which is a
    /// whole test.
    pub fn startable(&self) -> Vec<String> {
        let mut all = self.of(Kind::runs_under_faults);
        if self.selection.is_endless || all.iter().any(|it| it.kind == Kind::Singleton) {
            all.clear();
        }
        all.into_iter().map(|it| it.name).collect()
    }

    pub fn pending(&self) -> usize {
        self.running().count()
    }

    /// Starts the command of this name, or else the next one. Returns whether it could start.
    pub fn direct(&mut self, now: Nanos, name: Option<&str>, out: &mut Vec<Action>) -> bool {
        let free = self.slots.iter().position(|slot| slot.1.is_none());
        let Some(client) = free.filter(|_| self.is_directed && self.ending.is_none()) else {
            return false;
        };
        let may_join = |new: Kind, old: Kind| {
            !(new.is_driver() && old.is_driver() && [new, old].contains(&Kind::Serial))
        };
        let mut fitting = self.of(|new| self.running().all(|it| may_join(new, it.command.kind)));
        fitting.retain(|it| Some(it.name.as_str()) == name);
        let command = if name.is_some() { fitting.pop() } else { self.next(now) };
        command.map(|it| self.start(now, client, it, out)).is_some()
    }

    /// Drivers continue during the recovery, until they have succeeded again.
    pub fn healed(&mut self, now: Nanos, must_answer: impl Fn(&NodeId) -> bool) {
        self.healed_at = now;
        self.survey_at(now);
        self.is_directed = false;
        self.service.healed(must_answer);
    }

    fn patient_until(&self) -> Nanos {
        let starts = self.interval.saturating_mul(PATIENCE_STARTS);
        self.healed_at.saturating_add(self.settle).saturating_add(starts)
    }

    /// Whether the recovery must continue.
    pub fn await_service(&self, now: Nanos) -> bool {
        let mut drivers = self.running().filter(|it| it.command.kind.is_driver());
        self.service.is_awaited(now < self.patient_until())
            || self.control.is_asking
            || self.control.survey_due.is_some_and(|due| due <= now)
            || drivers.any(|it| self.service.awaits_reply(&it.command.name, it.replies))
    }

    /// Whether a command has been started.
    pub fn has_begun(&self) -> bool {
        self.invocation > 0
    }

    /// Attributes traffic to its invocation. If that invocation is unknown or has ended, attributes
    /// the traffic to all running invocations.
    pub fn traffic(&mut self, now: Nanos, traffic: &Traffic) {
        let owner =
            traffic.invocation.filter(|it| self.running().any(|running| running.invocation == *it));
        let running = self.slots.iter_mut().filter_map(|slot| slot.1.as_mut());
        let receivers = running.filter(|it| owner.is_none_or(|owner| it.invocation == owner));
        self.service.traffic(now, traffic, receivers.map(|it| &mut it.replies));
    }

    /// Records the results at the end of the run, which kills the commands that still run.
    pub fn note_results(&self, out: &mut Vec<Action>) {
        let mut results = self.results.clone();
        if let running @ 1.. = self.running().count() as u64 {
            (results.killed, results.history_bytes_before_kill) =
                (results.killed + running, Some(0));
        }
        out.push(Action::Note(Note::Commands(results)));
        out.push(Action::Note(Note::Service(self.service.evidence.clone())));
    }

    /// Adds a caveat to the verdict.
    pub fn note(&mut self, text: String) {
        self.results.notes.insert(text);
    }

    /// Queues the final commands, once the nodes are ready again.
    pub fn finish(&mut self, now: Nanos) {
        self.is_driving = false;
        let running = self.slots.iter().filter_map(|slot| slot.1.as_ref());
        self.service.finish(running.map(|it| (it.command.name.as_str(), it.replies)));
        self.survey_at(now);
        self.queue = self.of(|kind| kind.phase() == Kind::After.phase()).into();
        // As in Antithesis, `finally_` commands may rely on drivers that have completed.
        if self.has_lost_driver
            && let Some(at) = self.queue.iter().position(|it| it.kind == Kind::Finally)
        {
            self.results.left_out = self.queue.remove(at).map(|it| it.name);
        }
        self.due = now.saturating_add(if self.queue.is_empty() { 0 } else { self.settle });
        let stops =
            self.selection.is_endless || self.queue.iter().any(|it| it.kind == Kind::Eventually);
        for running in self.slots.iter_mut().filter_map(|slot| slot.1.as_mut()) {
            running.deadline = Some(now.saturating_add(nanos(self.selection.timeout)));
            if stops {
                self.control.kills.push(running.kill(now, Kill::Stop));
            }
        }
    }

    pub fn is_idle(&self, now: Nanos) -> bool {
        let is_surveying = self.control.survey_due.is_some() || self.control.is_asking;
        self.have_commands_ended(now) && !is_surveying
    }

    fn have_commands_ended(&self, now: Nanos) -> bool {
        self.control.setup == Setup::Complete
            && now >= self.due
            && self.queue.is_empty()
            && self.running().next().is_none()
    }

    pub fn next_wakeup(&self, now: Nanos) -> Option<Nanos> {
        let due = self
            .control
            .survey_due
            .into_iter()
            .chain([self.due])
            .chain((self.service.stage == Stage::Recovering).then(|| self.patient_until()))
            .filter(|due| *due > now);
        self.running().filter_map(|it| it.deadline).chain(due).min()
    }

    pub fn advance(&mut self, now: Nanos, out: &mut Vec<Action>) {
        for running in self.slots.iter_mut().filter_map(|slot| slot.1.as_mut()) {
            match (running.deadline.is_some_and(|it| now >= it), running.kill) {
                (false, _) => {}
                (true, None) => self.control.kills.push(running.kill(now, Kill::Hang)),
                (true, Some(_)) => {
                    let why = format!("command {} survived SIGKILL", running.command.name);
                    self.ending = Some(Ending::HarnessFailed(why));
                }
            }
        }
        if let Some(why) = self.setup_failure.take_if(|_| now >= self.due) {
            self.ending = Some(Ending::NeverServed(why));
        }
        if let Some((id, request)) = self.next_request(now) {
            self.control.is_asking = true;
            // Kills and surveys use the client index after the operator's.
            out.push(self.attempt(self.slots.len() + 1, id, request));
        }
        if self.ending.is_none()
            && self.control.setup == Setup::Complete
            && !self.is_directed
            && now >= self.due
            && let Some(client) = self.slots.iter().position(|slot| slot.1.is_none())
            && let Some(command) = self.next(now)
        {
            self.start(now, client, command, out);
        }
    }

    /// The kill or survey that is due, and its id.
    fn next_request(&mut self, now: Nanos) -> Option<(u32, Request)> {
        if self.control.is_asking {
            return None;
        }
        if self.control.setup == Setup::Due {
            self.control.setup = Setup::Awaited;
            return Some((SURVEY_IDS, Request::AwaitSetup));
        }
        if let Some(&first) = self.control.kills.first() {
            return Some((
                first,
                Request::KillCommands { invocations: std::mem::take(&mut self.control.kills) },
            ));
        }
        let may_survey = self.service.stage == Stage::Recovering || self.have_commands_ended(now);
        self.control.survey_due.take_if(|due| may_survey && now >= *due)?;
        self.control.surveys += 1;
        Some((self.control.surveys, Request::Survey))
    }

    fn surveyed(&mut self, now: Nanos, survey: Survey, out: &mut Vec<Action>) {
        if self.service.stage != Stage::Finishing {
            self.service.listening(&survey.listening);
        }
        self.service.history(survey.history);
        if self.service.stage == Stage::Recovering
            && self.service.awaits_survey(now < self.patient_until())
        {
            // Each survey reads the whole history, so the interval grows with the length of the
            // recovery.
            let interval = nanos(SURVEY_INTERVAL).max(now.saturating_sub(self.healed_at) / 8);
            self.control.survey_due = Some(now.saturating_add(interval));
        }
        if let Some((time, Exited { status, tail, .. })) = survey.entrypoint_failure {
            let failure = CommandFailure {
                time,
                name: ENTRYPOINT.to_owned(),
                invocation: 0,
                status: status.to_string(),
                verdict: verdict(&[Violation::Nonzero], status, false, &[]),
                log_tail: tail,
            };
            self.note_failure(failure, out);
        }
    }

    /// Records the first failure of each command and status.
    fn note_failure(&mut self, failure: CommandFailure, out: &mut Vec<Action>) {
        let failures = &mut self.results.failures;
        // An ordinary failure must not hide a later crash with the same exit code.
        let is_alike = |it: &CommandFailure| {
            it.name == failure.name && it.status == failure.status && it.verdict == failure.verdict
        };
        if !failures.iter().any(is_alike) {
            failures.push(failure);
            out.push(Action::Note(Note::Commands(self.results.clone())));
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
        let mut candidates = self.of(|kind| match kind {
            Kind::Parallel | Kind::Serial => !is_exclusive,
            // `anytime_` commands must leave some clients free for the drivers.
            Kind::Anytime => running.len() - drivers < (self.slots.len() / 2).max(1),
            _ => false,
        });
        // Prefer awaited commands only on every second turn, because they may depend on the other
        // commands.
        let is_awaited = |it: &TestCommand| self.service.awaits(&it.name);
        if self.ticks.is_multiple_of(2) && candidates.iter().any(is_awaited) {
            candidates.retain(is_awaited);
        }
        let command = self.draws.at(self.ticks).pick(&candidates)?.clone();
        if command.kind == Kind::Serial && drivers > 0 {
            self.queue.push_back(command);
            return None;
        }
        Some(command)
    }

    fn attempt(&self, client: ClientIndex, id: u32, request: Request) -> Action {
        let (node, msg_id) = (self.control.node.clone(), id.into());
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
            statements: Vec::new(),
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
        let mut replies = Replies::default();
        self.service.assume_reply(now, &mut replies);
        self.slots[client].1 = Some(Running { command, invocation, deadline, kill: None, replies });
    }

    /// Handles the runner's reply.
    pub fn answered(
        &mut self,
        now: Nanos,
        client: ClientIndex,
        reply: &AnyReply,
        out: &mut Vec<Action>,
    ) {
        let Some((_, slot)) = self.slots.get_mut(client) else {
            self.control.is_asking = false;
            let notes = field::<Vec<String>>(reply, "notes");
            if self.control.setup == Setup::Awaited {
                self.control.setup = Setup::Complete;
                self.ending = notes.clone().err().map(Ending::NeverServed);
            }
            self.results.notes.extend(notes.unwrap_or_default());
            if let Ok(survey) = field(reply, "survey") {
                self.surveyed(now, survey, out);
            }
            return;
        };
        let Some(running) = slot.take() else { return };
        match field(reply, "exited") {
            Ok(exited) => self.exited(now, client, running, exited, out),
            Err(why) => {
                // A configuration error must not replace the findings of a run.
                let ending = if self.results.worked > 0 {
                    Ending::HarnessFailed
                } else {
                    Ending::Unsupported
                };
                self.ending = Some(ending(format!("command {}: {why}", running.command.name)));
            }
        }
    }

    fn exited(
        &mut self,
        now: Nanos,
        client: ClientIndex,
        Running { command, invocation, kill, mut replies, .. }: Running,
        Exited { status, tail, history_bytes, lost }: Exited,
        out: &mut Vec<Action>,
    ) {
        if lost == Some(Lost::BeforeItsStart) && command.kind.runs_under_faults() {
            return self.complete(
                client,
                &command,
                invocation,
                Outcome::Fail("its node is down".into()),
                out,
            );
        }

        let kill = kill.filter(|_| matches!(status, ExitStatus::Signal { signal: 9, .. }));
        let is_ok = status == ExitStatus::Code { code: 0 };
        self.service.assume_reply(now, &mut replies);
        let described = match kill {
            Some(Kill::Hang) => format!("hung for {}", results::Span(self.selection.timeout)),
            Some(Kill::Stop) => STOPPED.to_owned(),
            None if lost.is_some() => "killed with its node".to_owned(),
            None => status.to_string(),
        };

        let is_idle = command.kind.runs_under_faults() && replies.are_none();
        self.results.idle += u64::from(is_ok && is_idle);
        let outcome = match is_ok {
            true if is_idle && replies.has_server_error => {
                Outcome::Fail("the nodes sent it only HTTP 5xx responses".to_owned())
            }
            true if is_idle => Outcome::Fail("no node sent data to it".to_owned()),
            true => Outcome::Ok(invocation.into()),
            false if kill == Some(Kill::Stop) && self.selection.is_endless && !is_idle => {
                Outcome::Ok(invocation.into())
            }
            false => Outcome::Info(described.clone()),
        };
        self.complete(client, &command, invocation, outcome, out);

        if command.kind.phase() == Kind::After.phase() && self.queue.is_empty() {
            self.due = now.saturating_add(nanos(CRASH_GRACE));
        }
        if matches!(status, ExitStatus::Signal { .. }) {
            self.results.killed += 1;
            let earliest = self.results.history_bytes_before_kill.get_or_insert(history_bytes);
            *earliest = history_bytes.min(*earliest);
        }

        let is_lost = lost.is_some() && command.kind.runs_under_faults();
        self.has_lost_driver |= is_lost && command.kind.is_driver();
        if is_ok || is_lost || kill == Some(Kill::Stop) {
            self.service.succeeded(&command.name, replies, !is_ok);
            let is_load = command.kind.is_driver()
                || command.kind == Kind::Anytime && self.of(Kind::is_driver).is_empty();
            if let Some(time) = replies.before_heal.filter(|_| is_load) {
                self.results.worked += 1;
                self.results.worked_until = self.results.worked_until.max(time);
            }
            return;
        }

        self.service.failed(&command.name);
        let verdict = verdict(&command.violations, status, kill.is_some(), &tail);
        if matches!(command.kind, Kind::Before | Kind::First) && verdict != CheckVerdict::Violation
        {
            let (name, output) = (&command.name, end_of_log(&tail));
            let why = format!("command {name} failed before the faults ({described}); {output}");
            (self.setup_failure, self.due) = (Some(why), now.saturating_add(nanos(CRASH_GRACE)));
        }
        self.results.tolerated += u64::from(verdict == CheckVerdict::Valid);
        if kill.is_some() && command.kind.is_driver() {
            // Only `eventually_` commands are designed to run after a driver that did not complete.
            self.queue.retain(|it| it.kind == Kind::Eventually);
        }

        let (name, status) = (command.name, described);
        let failure =
            CommandFailure { time: now, name, invocation, status, verdict, log_tail: tail };
        self.note_failure(failure, out);
    }

    /// Writes the end of an invocation to the history.
    fn complete(
        &mut self,
        client: ClientIndex,
        command: &TestCommand,
        invocation: u32,
        outcome: Outcome,
        out: &mut Vec<Action>,
    ) {
        let process = self.slots[client].0;
        match outcome {
            Outcome::Ok(_) => self.totals.ok += 1,
            Outcome::Fail(_) => self.totals.fail += 1,
            Outcome::Info(_) => {
                self.totals.info += 1;
                self.slots[client].0 += self.slots.len() as i64;
            }
        }
        out.push(Action::Complete(Complete {
            process,
            f: command.kind.phase(),
            key: Some(command.name.as_str().into()),
            value: invocation.into(),
            outcome,
            msg_ids: vec![invocation.into()],
            node: Some(results::assertions::CLIENT_PROGRAM.into()),
        }));
    }
}

impl Running {
    fn kill(&mut self, now: Nanos, why: Kill) -> u32 {
        self.deadline = Some(now.saturating_add(nanos(limits::KILL_TIMEOUT)));
        self.kill = Some(why);
        self.invocation
    }
}

/// A field of the runner's reply.
fn field<T: DeserializeOwned>(reply: &AnyReply, name: &str) -> Result<T, String> {
    let value = match reply {
        AnyReply::Known(Reply::Error { text, .. }) => return Err(text.clone()),
        AnyReply::Known(_) => None,
        AnyReply::Other(body) => body.get(name).and_then(|it| T::deserialize(it).ok()),
    };
    value.ok_or_else(|| "the runner's reply is invalid".to_owned())
}

/// The verdict for an unsuccessful command; `Valid` if the failure is tolerated.
fn verdict(
    violations: &[Violation],
    status: ExitStatus,
    has_hung: bool,
    tail: &[String],
) -> CheckVerdict {
    let is_listed = |violation| violations.contains(&violation);
    let code = match status {
        ExitStatus::Code { code } => code,
        ExitStatus::Signal { signal, .. } => SHELL_SIGNAL_BASE + signal,
    };
    match code {
        _ if has_hung && is_listed(Violation::Hang) => CheckVerdict::Violation,
        _ if !has_hung && is_listed(Violation::Code(code)) => CheckVerdict::Violation,
        // Codes 126 and 127 mean that a shell could not execute a program. Code 137 means SIGKILL,
        // from the harness or the OOM killer.
        126 | 127 | 137 => CheckVerdict::Unknown,
        _ if is_listed(Violation::Nonzero) => CheckVerdict::Violation,
        _ if has_crashed(code, tail) => CheckVerdict::Unknown,
        _ => CheckVerdict::Valid,
    }
}

/// Whether a command with this exit code, as a shell shows it, crashed instead of reporting an
/// error. Any other uncaught exception is how a script reports that a node is down.
fn has_crashed(code: i32, tail: &[String]) -> bool {
    let signal = code - SHELL_SIGNAL_BASE;
    let is_fatal_signal = (1..=SIGNAL_MAX).contains(&signal) && !ORDINARY_SIGNALS.contains(&signal);

    // The exit code must fit the panic, because a client may only quote that of a server.
    let has_panicked = tail.iter().any(|line| crash_log::is_panic(line))
        && crash_log::is_crash(code, &tail.join("\n"), Duration::MAX);
    let has_asserted = crash_log::cause(tail).is_some_and(|it| it.contains("AssertionError"));

    is_fatal_signal
        || has_panicked
        || has_asserted
        || crash_log::is_memory_fault(ExitStatus::Code { code }, tail, false)
}

#[cfg(test)]
mod tests;
