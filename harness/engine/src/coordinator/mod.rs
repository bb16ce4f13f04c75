//! The coordinator: a deterministic state machine that makes all decisions of a run.
//!
//! It consumes timestamped [`Event`]s and returns [`Action`]s, which a driver executes. It does no
//! I/O, reads no clock, and keys every random choice by the seed, so equal events produce equal
//! actions.
//!
//! A run has five stages: startup, until the cluster serves; the workload under faults; recovery,
//! with all faults healed and the workload still running; final reads; shutdown.

mod advance;
mod compare;
mod episode_runner;
pub mod event;
mod faults;
mod limits;
mod nodes;
mod operator;
mod phases;
mod plan;
mod progress;
mod startup;
#[cfg(test)]
mod tests;
mod workload;

use std::time::Duration;

use cluster::manifest::BreachKind::{self, Malformed};
use cluster::nemesis::schedule::moments::Seen;
use cluster::system::model;
use protocol::NodeId;
use protocol::any::AnyReply;
use results::fault_group::Group;
use results::fault_log::FaultEvidence;
use results::scenario::Fork;
use results::scenario::heuristics::Heuristic;
use tracer::SiteWatch;
use workloads::generator::Generators;

use compare::continuity::Continuity;
use compare::replicas::Replicas;
use episode_runner::{Cluster, EpisodeRunner};
use event::{Action, Armed, ClientIndex, Ending, Event, Invoke, Nanos, Note, Traffic, nanos};
use faults::Faults;
pub use limits::{ORDERLY_STOP, OVERDUE_MAX};
use nodes::Nodes;
use nodes::exits::Exits;
pub use nodes::exits::{ExitRule, end_of_log};
use phases::Phase;
pub use plan::{
    ActionPlan, BurstsPlan, ClientPlan, ExitPlan, FaultPlan, Plan, RecoveryPlan, Schedule, SqlPlan,
};
use progress::failure_detector::FailureDetector;
use progress::health_probe::HealthProbe;
use progress::host_load::HostLoad;
use startup::Startup;
use workload::Workload;
use workload::aim::Aim;
use workload::clients::Clients;
pub use workload::positions::position_in;
pub use workload::selection::Selection;
use workload::support::Support;
pub use workload::totals::Totals;

/// The state machine of one run.
pub struct Coordinator {
    phase: Phase,
    ending: Ending,
    /// The time at which a fork ends the workload early.
    heal_at: Nanos,

    nodes: Nodes,
    startup: Startup,
    exits: Exits,
    breaches: Breaches,

    workload: Workload,
    generators: Generators,
    clients: Clients,
    aim: Option<Aim>,
    /// Detects an unsupported workload. `None` after an unexpected exit, so that a configuration
    /// error cannot mask that finding.
    support: Option<Support>,

    faults: Faults,
    episode_runner: Option<EpisodeRunner>,
    /// The latest [`Action::WatchSites`].
    watches: Vec<SiteWatch>,

    recovery: RecoveryPlan,
    host_load: HostLoad,
    /// Present if nodes support `local-read`.
    replicas: Option<Replicas>,
    continuity: Continuity,
    detector: FailureDetector,
    health_probe: Option<HealthProbe>,
    /// Whether a wait after the last heal has reached its limit, so that stacks may be of use.
    seems_stuck: bool,
}

/// The nodes' breaches of the node contract.
#[derive(Default)]
struct Breaches {
    count: usize,
    first: Option<String>,
}

/// The state of a run, for the progress display.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Snapshot {
    /// The phase, in a word or two.
    pub phase: &'static str,
    /// The duration of the fault phase.
    pub time_limit: Duration,
    /// Outcomes so far.
    pub totals: Totals,
    /// The node that reports being the leader.
    pub leader: Option<NodeId>,
    /// Whether any node has answered `status`, which is optional.
    pub has_status: bool,
    /// Nodes that are running and not paused.
    pub nodes_awake: usize,
    /// The active faults.
    pub faults: Vec<String>,
    /// During startup: the nodes that keep the cluster from serving.
    pub unready: Vec<NodeId>,
    /// During startup: why the cluster does not serve yet. Empty afterwards.
    pub waits_for: String,
    /// The first breach of the node contract.
    pub breach: Option<String>,
    /// The first thread that slows a traced run by spinning. The driver sets it.
    pub busy_loop: Option<String>,
}

impl Coordinator {
    /// Creates the coordinator of a run. [`Coordinator::begin`] starts it.
    pub fn new(plan: Plan) -> Self {
        let (seed, members) = (plan.seed, plan.byzantine.members(&plan.nodes));
        let aims = plan.faults.heuristics.has(Heuristic::Aim);
        let support = Support::new(&plan.workload, plan.clients.count, plan.clients.nodes.len());

        Coordinator {
            phase: Phase::Finished,
            ending: Ending::Completed,
            heal_at: Nanos::MAX,
            startup: Startup {
                limit: plan.start_limit,
                until: 0,
                suspect: None,
                is_early: plan.starts_early,
            },
            breaches: Breaches::default(),
            workload: Workload::new(&plan),
            continuity: Continuity::new(&plan),
            detector: FailureDetector::new(&plan),
            health_probe: HealthProbe::new(&plan),
            seems_stuck: false,
            aim: aims.then(|| Aim::new(seed, &plan.faults.moments)),
            support: Some(support),
            episode_runner: EpisodeRunner::new(&plan),
            watches: Vec::new(),
            host_load: HostLoad::new(&plan),
            replicas: Replicas::new(&plan.clients, plan.faults.pace.length),
            nodes: Nodes::new(&plan.nodes)
                .with_byzantine(plan.byzantine, model::byzantine_quorum(plan.family, members.len()))
                .with_spared(plan.spared)
                .with_disk_recovery(plan.exits.recovers_from_disk_errors)
                .with_kept_roles(plan.faults.keeps_roles)
                .with_clients_at(&plan.clients.nodes)
                .with_processes(plan.processes),
            exits: Exits::new(plan.exits),
            faults: Faults::new(plan.faults, seed, members, &plan.clients, &plan.timing),
            clients: Clients::new(plan.clients, seed),
            recovery: plan.recovery,
            generators: plan.workload,
        }
    }

    /// Starts all nodes.
    pub fn begin(&mut self, now: Nanos) -> Vec<Action> {
        let mut out = Vec::new();
        self.startup.until = now.saturating_add(nanos(self.startup.limit));
        self.phase = Phase::Starting { until: self.startup.until };
        self.nodes.start_missing(&mut out);
        out
    }

    /// Takes all further draws from the fork's seed.
    pub fn fork(&mut self, now: Nanos, fork: Fork) {
        self.clients.reseed(fork.seed);
        self.generators.reseed(fork.seed);
        self.workload.reseed(fork.seed);
        self.heal_at = fork.heal_at.map_or(self.heal_at, |at| nanos(at.0));
        let now = match &mut self.phase {
            // The schedule's clock is at 0 until the workload begins.
            Phase::Starting { .. } | Phase::Preparing => 0,
            Phase::Running { until } => {
                *until = self.heal_at.min(*until);
                now
            }
            _ => return,
        };
        if !fork.keep_faults {
            self.faults.reseed(now, fork.seed);
            self.episode_runner.iter_mut().for_each(|it| it.reseed(fork.seed));
        }
    }

    /// Whether [`Action::Finish`] has been emitted.
    pub fn is_finished(&self) -> bool {
        matches!(self.phase, Phase::Finished)
    }

    /// The event types that triggers wait for. Changes only in [`Coordinator::handle`].
    pub fn armed(&self) -> Armed {
        let mut armed = Armed::default();
        if self.is_under_faults() {
            armed = self.clients.conditions().fold(self.faults.armed(), Armed::with);
            armed.traces |= self.aim.as_ref().is_some_and(Aim::needs_traces);
        }
        armed.traces |=
            self.faults.plan.follows_elections && !self.is_healed() && !self.is_stopping();
        armed
    }

    /// Aims leader faults at this node while no node reports being the leader. Checks ignore this.
    pub(crate) fn presume_leader(&mut self, at: usize) {
        self.nodes.presumed_leader = Some(at);
        self.nodes.have_leader_messages = true;
    }

    /// Whether the driver must report [`Coordinator::traffic`].
    pub fn has_commands(&self) -> bool {
        self.workload.is_commands()
    }

    /// Records data between the test commands and a node. It must be reported before the exit of
    /// the command.
    pub fn traffic(&mut self, now: Nanos, traffic: Traffic) {
        self.faults.plan.switch.take_if(|it| Some(&*it) == traffic.node.as_ref());
        if let Workload::Commands(commands) = &mut self.workload {
            commands.traffic(now, &traffic);
        }
    }

    /// Whether the workload runs, and faults may be injected.
    pub(crate) fn is_under_faults(&self) -> bool {
        matches!(self.phase, Phase::Running { .. })
    }

    pub(crate) fn has_active_fault(&self) -> bool {
        self.faults.is_any_active()
    }

    /// Whether all faults are healed and the nodes are not yet being stopped.
    pub fn is_healed(&self) -> bool {
        matches!(
            self.phase,
            Phase::Recovering(_)
                | Phase::Draining
                | Phase::FinalReads { .. }
                | Phase::Comparing
                | Phase::Concluding
                | Phase::Sampling { .. }
        )
    }

    /// Whether the run may be long only because a node is silent, or catches up.
    pub(crate) fn awaits_silent_node(&self) -> bool {
        let is_last = matches!(
            self.phase,
            Phase::Comparing | Phase::Concluding | Phase::Sampling { .. } | Phase::Stopping { .. }
        );
        self.detector.has_waited || is_last
    }

    /// The manifest note whose emission makes a real-time driver start its load probes.
    pub(crate) fn probes_from(&self) -> &Note {
        if self.host_load.is_probed_early { &Note::WorkloadBegan } else { &Note::Healed }
    }

    /// Whether the nodes are being stopped. From then on they are not judged.
    pub(crate) fn is_stopping(&self) -> bool {
        matches!(self.phase, Phase::Stopping { .. } | Phase::Finished)
    }

    fn totals(&self) -> Totals {
        self.workload.totals(&self.clients)
    }

    /// The current state, for the progress display.
    pub fn snapshot(&self) -> Snapshot {
        let view = self.nodes.view();
        let is_starting = matches!(self.phase, Phase::Starting { .. });
        Snapshot {
            phase: self.phase.name(),
            time_limit: self.faults.plan.pace.length,
            totals: self.totals(),
            leader: self.nodes.known_leader().map(|at| view[at].id.clone()),
            has_status: self.nodes.have_status(),
            nodes_awake: view.iter().filter(|node| node.up && !node.paused).count(),
            faults: self.faults.active(),
            unready: if is_starting { self.unready() } else { Vec::new() },
            waits_for: if is_starting { self.why_not_serving() } else { String::new() },
            breach: self.breaches.first.clone(),
            busy_loop: None,
        }
    }

    /// Processes an event, and returns the actions to execute.
    pub fn handle(&mut self, now: Nanos, event: Event) -> Vec<Action> {
        let mut out = Vec::new();
        if self.is_finished() {
            // Fault counters may arrive after the last node has exited.
            if let Event::Counted { fault, counters } = event {
                self.faults.counted(fault, &counters, now, &mut out);
            }
            return out;
        }

        let is_late_reply = matches!(event, Event::AnsweredLate { .. });
        self.detector.observe(now, &event, &self.nodes);
        self.dispatch(now, event, &mut out);
        if is_late_reply {
            return out;
        }

        self.check_support(now, &mut out);
        if self.is_contract_unusable() {
            self.stop(now, Ending::ContractBroken, &mut out);
        }

        let followed = out.len();
        self.episode_runner.iter_mut().for_each(|it| it.follow(&out));
        self.advance(now, &mut out);
        self.episode_runner.iter_mut().for_each(|it| it.follow(&out[followed..]));
        self.publish_watches(&mut out);
        // The exit of a test command says nothing about any one node.
        if !self.workload.is_commands() {
            self.detector.follow(now, &out, self.faults.disturbance(&self.nodes));
            self.health_probe.iter_mut().for_each(|it| it.follow(&out));
        }

        if let Some(aim) = &mut self.aim {
            aim.follow(&out, &mut self.clients);
        }
        if let Some(replicas) = &mut self.replicas {
            for action in &out {
                if let Action::Invoke(Invoke { key: Some(key), .. }) = action {
                    replicas.used(key);
                }
            }
        }
        out
    }

    /// What the episodes did, if the run has any.
    pub fn episodes(&self) -> Option<&cluster::nemesis::episode::Log> {
        self.episode_runner.as_ref().map(|it| &it.log)
    }

    /// Lets the episode runner act, if there is one.
    fn direct<T>(
        &mut self,
        now: Nanos,
        out: &mut Vec<Action>,
        act: impl FnOnce(&mut EpisodeRunner, &mut Cluster<'_>) -> T,
    ) -> Option<T> {
        let Coordinator { episode_runner, faults, nodes, clients, workload, generators, .. } = self;
        let versioned = self.replicas.as_mut().and_then(|it| it.versioned.as_mut());
        let mut cluster =
            Cluster { now, faults, nodes, clients, workload, generators, versioned, out };
        episode_runner.as_mut().map(|it| act(it, &mut cluster))
    }

    /// Sends the driver the sites that the triggers wait for, whenever they change.
    fn publish_watches(&mut self, out: &mut Vec<Action>) {
        let others = self
            .clients
            .conditions()
            .chain(self.episode_runner.iter().flat_map(EpisodeRunner::condition));
        let others = others.filter_map(|it| it.watch(&self.nodes.ids));
        let watches = self.faults.watches(&self.nodes.ids).chain(others);
        let watches: Vec<SiteWatch> = watches.filter(|_| self.is_under_faults()).collect();
        if watches != self.watches {
            self.watches.clone_from(&watches);
            out.push(Action::WatchSites(watches));
        }
    }

    fn dispatch(&mut self, now: Nanos, event: Event, out: &mut Vec<Action>) {
        match event {
            Event::Wakeup => {}
            Event::Started { node, incarnation, .. } => {
                self.nodes.started(&node, incarnation);
            }
            Event::Init { node, incarnation, is_done } => {
                self.nodes.initializing(&node, incarnation, is_done);
            }
            Event::Supervised { node, request } => {
                self.faults.supervised(&node, &request, now, out)
            }
            Event::StartFailed { node, incarnation, why } => {
                self.start_failed(now, node, incarnation, why, out);
            }
            Event::Stopped { node, incarnation, state } => {
                let by = self.nodes.stopped(&node, incarnation);
                self.faults.stopped(&node, &by, state, now, out);
            }
            Event::Continued { node, incarnation } => {
                self.nodes.continued(&node, incarnation, out);
            }
            Event::Exited { node, incarnation, status, by_us, excuse, culprit, log_tail } => {
                self.clients.end_sessions(&node);
                self.exited(now, node, incarnation, status, by_us, excuse, culprit, log_tail, out);
            }

            Event::Answered { client, msg_id, reply } if Replicas::is_own(msg_id) => {
                self.local_read_ended(now, client, msg_id, Ok(&reply));
            }
            Event::AttemptEnded { client, msg_id, why, .. } if Replicas::is_own(msg_id) => {
                self.local_read_ended(now, client, msg_id, Err(&why));
            }

            Event::Answered { client, msg_id, reply }
                if client == self.faults.operator.client() =>
            {
                let evidence = match reply {
                    AnyReply::Known(reply) => self.faults.operator.answered(now, msg_id, &reply),
                    AnyReply::Other(body) => {
                        self.faults.operator.answered_other(now, msg_id, &body)
                    }
                };
                self.faults.record_evidence(evidence, now, out);
            }
            Event::AttemptEnded { client, msg_id, sent, why }
                if client == self.faults.operator.client() =>
            {
                self.faults.operator.attempt_ended(now, msg_id, sent, &why);
            }

            Event::Answered { client, msg_id, reply } => {
                let is_stopping = self.is_stopping();
                if let Workload::Commands(commands) = &mut self.workload
                    && !is_stopping
                {
                    return commands.answered(now, client, &reply, out);
                }
                if let Some((node, invoked_at)) = self.clients.attempt(client, msg_id) {
                    self.count_if_unclear(&reply, &node, invoked_at);
                }

                let workload = &mut self.generators;
                let (served, breach) =
                    self.clients.answered(client, msg_id, &reply, now, workload, out);
                if let (Some(served), Phase::Recovering(wait)) = (served, &mut self.phase) {
                    wait.served(served);
                }
                if let Some(served) = served
                    && let Some(Action::Complete(operation)) =
                        out.iter().rfind(|it| matches!(it, Action::Complete(_)))
                {
                    let is_write = self.clients.is_write(operation.f, &operation.value);
                    self.faults.rejoining.completed(operation, is_write, served.invoked_at);
                }
                if let Some(writer) = self.clients.writer.take() {
                    self.nodes.presumed_leader = self.nodes.ids.iter().position(|it| *it == writer);
                }
                if let Some((node, what)) = breach {
                    self.breached(node, Malformed, what, out);
                }
            }
            Event::AnsweredLate { client, msg_id, reply } => {
                self.clients.answered_late(client, msg_id, now);
                let workload = &mut self.generators;
                match self.clients.overdue.answered(client, msg_id, &reply, workload) {
                    Some(Ok(completion)) => out.push(Action::CompleteLate(completion)),
                    Some(Err((node, what))) => self.breached(node, Malformed, what, out),
                    None => {}
                }
            }
            Event::Breached { node, kind, what } => self.breached(node, kind, what, out),
            Event::AttemptEnded { client, msg_id, sent, why } => {
                let workload = &mut self.generators;
                self.clients.attempt_ended(client, msg_id, sent, &why, now, workload, out);
            }

            Event::Polled { node, incarnation, report, .. } => {
                let former_leader = self.nodes.leader();
                if self.nodes.polled(&node, incarnation, &report)
                    && let Phase::Recovering(wait) = &mut self.phase
                {
                    wait.polled(now, &node, &report);
                }
                self.nodes.note_survival(&node, now, out);
                if self.nodes.leader().is_some_and(|it| Some(it) != former_leader) {
                    self.clients.retry_promptly(now);
                }
                self.faults.restarts.lost_data.polled(now, &self.nodes, out);
                if let Some(aim) = &mut self.aim
                    && let Some(leader) =
                        self.nodes.leader().and_then(|at| self.nodes.iter().nth(at))
                {
                    aim.polled(&leader.id, &mut self.clients);
                }
            }
            Event::ProbeRejected { node, request } => {
                if let (Phase::Starting { .. }, Some(support)) = (&self.phase, &mut self.support)
                    && let Some(why) = support.probe_rejected(node, &request)
                {
                    self.stop(now, Ending::Unsupported(why), out);
                }
            }
            Event::Misconfigured(why) if matches!(self.phase, Phase::Starting { .. }) => {
                self.stop(now, Ending::Unsupported(why), out)
            }
            Event::Misconfigured(_) => {}
            Event::NodeSurveyed { node, survey } => self.nodes.surveyed(now, &node, survey),
            Event::Problem { node, problem, suspect } => {
                if let Phase::Starting { .. } = self.phase {
                    self.clients.unclear.seen_at_startup(&problem);
                }
                self.startup.suspect = suspect.or(self.startup.suspect);
                self.nodes.set_problem(&node, problem);
            }

            Event::Quiet(period) => self.faults.keep_quiet(now, period),
            Event::Counted { fault, counters } => self.faults.counted(fault, &counters, now, out),
            Event::Backoff(length) => self.faults.backoff_measured(now, length, out),
            Event::Traced { node, event, late } => {
                if self.faults.plan.follows_elections {
                    self.nodes.traced(&node, &event);
                }
                self.seen(now, &Seen::Trace { node: &node, event: &event }, late);
            }
            Event::Message { src, dest, kind, point, late } => {
                let seen = Seen::Message { src: &src, dest: &dest, kind: &kind, point };
                self.seen(now, &seen, late);
            }
            Event::Reached(visits) => {
                visits.iter().for_each(|visit| self.seen(now, &Seen::Site(visit), 0));
            }
            Event::Surveyed(points) => {
                self.episode_runner.iter_mut().for_each(|it| it.surveyed(&points))
            }
            Event::NoSites(why) => self.faults.close_traps(now, &why, out),
            Event::Stalled { node, fault, is_held } => {
                let evidence = FaultEvidence::Stalled { thread_of: node, effective: is_held };
                self.faults.record_evidence(Some((fault, evidence)), now, out);
            }
            Event::ClockSet { node, clock } => self.faults.clock_set(&node, clock, now, out),
            Event::DiskHits(hits) => {
                for hit in &hits {
                    self.faults.disk_hit(hit, now, &mut self.nodes, out);
                }
            }
            Event::Damaged { node, fault, evidence } => {
                if evidence.proves(Some(Group::Damage)) {
                    self.nodes.damaged(&node, fault);
                }
                self.faults.evidence(fault, now, &evidence, out);
            }

            Event::Probed { late } => {
                self.host_load.probed(now, late);
                if let Phase::Recovering(wait) = &mut self.phase {
                    wait.probed(late);
                }
            }
            Event::Interrupted => self.stop(now, Ending::Interrupted, out),
            Event::Unusable => self.stop(now, Ending::ContractBroken, out),
            Event::HarnessFailed(why) => self.stop(now, Ending::HarnessFailed(why), out),
        }
    }

    /// Passes the result of a read of a node's own state to all that send such reads.
    fn local_read_ended(
        &mut self,
        now: Nanos,
        client: ClientIndex,
        msg_id: u64,
        result: Result<&AnyReply, &str>,
    ) {
        if let Some(probe) = &mut self.health_probe {
            probe.reader.end(client, msg_id);
        }
        if let Some(replicas) = &mut self.replicas {
            replicas.ended(now, client, msg_id, result);
        }
        if let Workload::Bursts(bursts) = &mut self.workload {
            bursts.scanner.ended(now, client, msg_id, result);
        }
    }

    /// Passes a trace event, a message or a site to the triggers.
    fn seen(&mut self, now: Nanos, seen: &Seen<'_>, late: Nanos) {
        if self.is_under_faults() {
            self.faults.seen(now, seen, late);
            self.clients.seen(now, seen, late);
            self.episode_runner.iter_mut().for_each(|it| it.seen(seen));
            self.aim.iter_mut().for_each(|aim| aim.seen(now, seen, &mut self.clients));
        }
    }

    /// Counts the completions in `out`, and ends the run if the workload is unsupported.
    fn check_support(&mut self, now: Nanos, out: &mut Vec<Action>) {
        let Some(support) = &mut self.support else { return };
        let mut error = None;
        for action in out.iter() {
            if let Action::Complete(operation) = action {
                support.completed(operation);
                error = support.error(false);
            }
        }
        if let Some(why) = error {
            self.stop(now, Ending::Unsupported(why), out);
        }
    }

    /// Whether nodes breach the contract and several operations have ended, none with a definite
    /// outcome. Such a run is not worth continuing.
    fn is_contract_unusable(&self) -> bool {
        let Totals { ok, fail, info } = self.clients.totals();
        ok + fail == 0 && info >= limits::INDETERMINATE_AFTER_BREACH_MAX && self.breaches.count > 0
    }

    fn breached(&mut self, node: NodeId, kind: BreachKind, what: String, out: &mut Vec<Action>) {
        self.breaches.count += 1;
        self.breaches.first.get_or_insert_with(|| what.clone());
        if self.breaches.count <= limits::BREACHES_NOTED {
            out.push(Action::Note(Note::Breach { node, kind, what }));
        }
    }
}
