//! The scheduler of protocol lockstep: starts the nodes' steps, and waits for their output.
//!
//! A *step* gives a node its due messages or a wake-up. No message arrives sooner than the minimum
//! network latency (the *lookahead*), so the steps within that window cannot affect each other, and
//! run concurrently unless a trigger is armed.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

use cluster::host::guardian::{Exited, Guardian, GuardianCommand, GuardianEvent, Options, Process};
use cluster::net::{MessageRecord, Router, RouterConfig};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use protocol::NodeId;
use protocol::lockstep::Breach;
use results::script::Point;
use tokio::sync::mpsc;
use tracer::inspect::{Follower, Request};

use super::disk::Disks;
use super::limits;
use super::node::{Message, Names, Node, StepEnd};
use super::trace_log::TraceLog;
use crate::coordinator::event::{Armed, ClientIndex, Event, Nanos, client_name};
use crate::driver::Watcher;
use crate::driver::drive_error::DriveError;
use crate::driver::services::{self, Services};
use crate::driver::sim::event_loop::Driver;
use crate::driver::sim::limits::LATENCY;
use crate::driver::sim::processor::{BatchPolicy, CpuPin};
use crate::driver::sim::state::{Driven, LockstepSetup, Sim};
use crate::driver::tries::Tries;
use crate::driver::twins::Twins;

/// The timers of this driver.
pub(in crate::driver::sim) enum Timer {
    /// An answer reaches a client.
    Reply {
        client: ClientIndex,
        /// The request that it answers.
        msg_id: u64,
        /// The node that sent it.
        node: usize,
        /// The answer.
        message: Rc<Message>,
    },
    /// A node's request reaches a service.
    Service {
        /// The service's number.
        service: usize,
        /// The request.
        message: Rc<Message>,
    },
    /// A node's exit becomes visible to the coordinator.
    Exit { node: usize, incarnation: u32 },
    /// A health check times out.
    HealthTimeout {
        node: usize,
        /// Its request.
        msg_id: u64,
    },
    /// A paused node becomes unresponsive.
    Silent { node: usize, stops: u64 },
}

/// A run in virtual time.
pub struct Lockstep {
    pub(super) sim: Sim<Timer>,
    pub(super) guardian: Guardian,
    pub(super) guardian_events: mpsc::Receiver<GuardianEvent>,
    pub(super) runtime: tokio::runtime::Handle,
    pub(super) router: Router<Rc<Message>>,
    pub(super) names: Names,
    pub(super) twins: Twins,
    pub(super) nodes: Vec<Node>,
    pub(super) services: Services,
    /// The endpoint of the first service; the others follow.
    pub(super) first_service: usize,
    pub(super) traces: Vec<Option<TraceLog>>,
    pub(super) tries: Tries,
    /// Message types whose sending a scripted trigger awaits. The sending of a client request is
    /// reported only for these types, because random triggers never wait for client requests.
    pub(super) awaited_sends: Vec<String>,
    pub(super) next_delivery: u64,
    pub(super) disks: Disks,
    pub(super) can_halt: bool,
    /// Exits that the guardian has reported and the driver has not yet handled.
    pub(super) exits: BTreeMap<(NodeId, u32), Exited>,
    pub(super) start_failures: BTreeMap<(NodeId, u32), String>,
    pub(super) host_pids: BTreeMap<(NodeId, u32), Option<i32>>,
    pub(super) inspection: Option<Inspection>,
}

/// A debugger's pending request.
pub(super) struct Inspection {
    pub(super) node: usize,
    pub(super) request: Request,
    /// Whether the run has nothing left to do before the requested time, and so can freeze.
    pub(super) is_due: bool,
    /// The syscall follower, with the incarnation and processes that it is attached to.
    pub(super) follower: Option<(u32, Vec<Process>, Follower)>,
    pub(super) failure: Option<String>,
}

impl Lockstep {
    /// Executes a run. Blocks the calling thread, so it requires a multi-threaded tokio runtime.
    ///
    /// # Errors
    /// [`DriveError`] if the run could not begin.
    pub async fn run(
        mut setup: LockstepSetup,
        mut interrupts: mpsc::Receiver<()>,
        watcher: &mut dyn Watcher,
    ) -> Result<Driven, DriveError> {
        // Spawn the recorder thread before pinning, so that it does not inherit the affinity.
        let messages = setup.recorder.start_messages()?;
        let (_cpu_pin, _policy) = (CpuPin::take(), BatchPolicy::take());
        let (guardian, guardian_events) = Guardian::spawn(Options::default()).await?;
        tokio::task::block_in_place(|| {
            let mut this = Lockstep::new(setup, messages, guardian, guardian_events)?;
            this.drive(&mut interrupts, watcher);
            Ok(this.finish())
        })
    }

    fn new(
        setup: LockstepSetup,
        messages: mpsc::Sender<MessageRecord>,
        guardian: Guardian,
        guardian_events: mpsc::Receiver<GuardianEvent>,
    ) -> Result<Self, DriveError> {
        let LockstepSetup { ref plan, ref launcher, peers, draws, can_halt, .. } = setup;
        let clients = (0..plan.senders()).map(client_name);
        let clients: Vec<NodeId> = clients.chain(services::NAMES.map(NodeId::new)).collect();
        let router = Router::new(RouterConfig {
            nodes: plan.nodes.clone(),
            clients: clients.clone(),
            peers,
            latency: LATENCY,
            seed: plan.seed,
            draws: draws.into(),
        });
        let names = Names::new(plan.nodes.iter().chain(&clients), client_name(plan.senders()));

        let read = plan.probe();
        let node = |id: &NodeId| {
            let identity = launcher.byzantine.identity(id).clone();
            Node::new(id.clone(), identity, launcher.health_check(id, &read))
        };
        let triggers = plan
            .faults
            .script
            .iter()
            .flat_map(|(script, _)| cluster::nemesis::schedule::stage::triggers(script));
        let sends = triggers.filter(|when| when.point != Some(Point::Arriving));

        let this = Lockstep {
            awaited_sends: sends.filter_map(|when| when.message.clone()).collect(),
            disks: Disks::new(plan.seed, plan.nodes.len(), draws),
            router,
            names,
            twins: Twins::new(&plan.nodes, &launcher.byzantine),
            nodes: plan.nodes.iter().map(node).collect(),
            services: Services::new(plan.seed),
            first_service: plan.nodes.len() + plan.senders(),
            traces: plan.nodes.iter().map(|_| None).collect(),
            tries: Tries::new(plan.senders()),
            guardian,
            guardian_events,
            runtime: tokio::runtime::Handle::current(),
            next_delivery: 0,
            can_halt,
            exits: BTreeMap::new(),
            start_failures: BTreeMap::new(),
            host_pids: BTreeMap::new(),
            inspection: None,
            sim: Sim::new(setup, messages, "lockstep")?,
        };

        let directory = this.sim.scratch.path().to_path_buf();
        this.guardian.send(GuardianCommand::RemoveAtEnd { directory })?;
        Ok(this)
    }

    /// Runs one turn of the scheduler.
    pub(super) fn advance(&mut self) {
        if self.sim.is_ending {
            self.end_nodes();
            return;
        }

        self.begin_steps();
        match self.earliest_step() {
            Some(node) => match self.nodes[node].in_flight.as_ref().map(|step| &step.end) {
                Some(Some(_)) => {
                    self.sim.turns += 1;
                    self.commit(node);
                    let is_observed = self.sim.launcher.system.observer.state_lines;
                    if self.nodes[node].in_flight.is_none() && !is_observed {
                        self.observe_log(node);
                    }
                }
                _ => self.wait(),
            },

            None if self
                .freezes_at()
                .is_some_and(|at| self.sim.next_deadline().is_none_or(|next| next >= at)) =>
            {
                if let Some(inspection) = &mut self.inspection {
                    inspection.is_due = true;
                }
            }

            None => match self.sim.next_deadline() {
                Some(at) => {
                    self.sim.turns += 1;
                    self.sim.now = at;
                    self.fire_timers();
                }
                None => {
                    let why = "the simulation is deadlocked: no node timers, no messages in \
                               flight and no coordinator deadlines";
                    self.dispatch(Event::HarnessFailed(why.to_owned()));
                }
            },
        }
    }

    fn freezes_at(&self) -> Option<Nanos> {
        self.inspection.as_ref()?.request.deadline()
    }

    /// The node whose in-flight step is earliest in virtual time.
    fn earliest_step(&self) -> Option<usize> {
        let steps = self.nodes.iter().enumerate();
        let steps = steps.filter_map(|(at, node)| Some((node.in_flight.as_ref()?.at, at)));
        steps.min().map(|(_, node)| node)
    }

    /// Starts all steps within the lookahead window. No other event can precede these steps.
    fn begin_steps(&mut self) {
        let first = |node: &Node| node.in_flight.as_ref().map(|step| step.at).or(node.due());
        let Some(earliest) = self.nodes.iter().filter_map(first).min() else { return };
        let horizon = earliest.saturating_add(self.lookahead());
        let horizon = self.sim.next_deadline().map_or(horizon, |at| at.min(horizon));
        let horizon = self.freezes_at().map_or(horizon, |at| at.min(horizon));
        if self.sim.coordinator.armed() != Armed::default() {
            self.begin_one_step(earliest, horizon);
            return;
        }
        for node in 0..self.nodes.len() {
            if let Some(at) = self.nodes[node].due()
                && at < horizon
            {
                self.begin_step(node, at);
            }
        }
    }

    /// Steps are serialised while a trigger is armed, because its fault may hit any node.
    fn begin_one_step(&mut self, earliest: Nanos, horizon: Nanos) {
        if earliest >= horizon || self.nodes.iter().any(|node| node.in_flight.is_some()) {
            return;
        }
        let Some(at) = (0..self.nodes.len()).find(|&at| self.nodes[at].due() == Some(earliest))
        else {
            return;
        };
        self.sim.now = self.sim.now.max(earliest);
        self.report_arrivals(at, earliest);
        // A trigger may have fired.
        let is_due = self.nodes[at].due() == Some(earliest);
        if is_due && !self.sim.is_ending && self.sim.ending.is_none() {
            self.begin_step(at, earliest);
        }
    }

    pub(super) fn lookahead(&self) -> Nanos {
        LATENCY.min_ns
    }

    fn begin_step(&mut self, node: usize, at: Nanos) {
        self.follow_step(node, at);
        let question = self.question(node, at);
        self.nodes[node].step(at, question.as_deref(), &self.sim.budget);
        if self.nodes[node].hung_up
            && let Some(step) = &self.nodes[node].in_flight
            && step.end.is_none()
        {
            self.output_ended(node);
        }
    }

    /// Polls the nodes' pipes and reads the available output.
    fn wait(&mut self) {
        let mut fds = Vec::with_capacity(self.nodes.len() + 1);
        let mut whose = Vec::with_capacity(self.nodes.len() + 1);
        for (at, node) in self.nodes.iter().enumerate() {
            let Some(pipe) = &node.pipe else { continue };
            if node.hung_up || node.in_flight.as_ref().is_some_and(|step| step.end.is_some()) {
                continue;
            }
            fds.push(PollFd::new(pipe.output(), PollFlags::POLLIN));
            whose.push((at, false));
            if pipe.has_unsent() {
                fds.push(PollFd::new(pipe.input(), PollFlags::POLLOUT));
                whose.push((at, true));
            }
        }

        let limit = PollTimeout::try_from(limits::POLL_INTERVAL).unwrap_or(PollTimeout::ZERO);
        let began = Instant::now();
        let polled = poll(&mut fds, limit);
        self.sim.stats.waiting += began.elapsed();
        let ready: Vec<(usize, bool)> = fds
            .iter()
            .zip(whose)
            .filter(|(fd, _)| fd.any().unwrap_or(true))
            .map(|(_, whose)| whose)
            .collect();

        match polled {
            Ok(_) | Err(nix::errno::Errno::EINTR) => {}
            Err(errno) => {
                let why = format!("cannot wait for nodes: {errno}");
                self.dispatch(Event::HarnessFailed(why));
                return;
            }
        }

        for (node, writes) in ready {
            if writes {
                if let Some(pipe) = &mut self.nodes[node].pipe {
                    pipe.send();
                }
            } else if self.nodes[node].read(&mut self.names) {
                self.output_ended(node);
            }
        }
        self.check_step_timeouts(began);
    }

    /// Fails steps that exceeded their timeout, whether silent or still writing.
    fn check_step_timeouts(&mut self, now: Instant) {
        for node in &mut self.nodes {
            let Some(step) = node.in_flight.as_mut().filter(|step| step.end.is_none()) else {
                continue;
            };
            let limit = if step.number == 0 { limits::INIT_TIMEOUT } else { limits::STEP_TIMEOUT };
            if now.duration_since(step.sent) >= limit {
                step.end = Some(StepEnd::Broke(Breach::NoAnswer {
                    node: node.id.clone(),
                    step: step.number,
                    limit_ms: limit.as_millis() as u64,
                    carried: step.carried(),
                }));
            }
        }
    }
}
