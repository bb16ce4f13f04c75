//! The real-time driver: runs the nodes as ordinary processes, on the machine's clock.
//!
//! A tokio event loop passes events to the coordinator and executes its actions. Messages travel
//! through TCP proxies or a router for stdin and stdout, where link faults apply. The *guardian*, a
//! child process, starts and signals the nodes. Unlike in lockstep, a seed does not repeat a run
//! exactly.

pub(super) mod client_task;
mod guarded;
pub(super) mod node_pipes;
mod observing;
mod own_networks;
mod poller;
mod probe;
mod processor_supply;
mod stacks;
mod stdio_transport;
mod supervisors;
mod transport;
mod trigger_watch;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::host::guardian::{
    Guardian, GuardianCommand, GuardianError, GuardianEvent, NodeNetwork, StartNode,
};
use cluster::host::suspensions::SuspensionDetector;
use cluster::net::descriptors::Supply;
use cluster::net::{
    Delivery, Latency, Namespaces, Network, NetworkConfig, Placement, RouterConfig, Subnet,
};
use protocol::NodeId;
use results::scenario::{Draws, Mode};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{Interval, MissedTickBehavior, interval, sleep, timeout};

use self::guarded::is_helper;
use super::drive_error::DriveError;
use super::node_files::{Launcher, PrepareError, log_tail};
use super::record::records::Records;
use super::stdio::StdioRouter;
use super::supervised::Control;
use super::thread_dumps::ThreadDumps;
use super::{Recorder, Watcher, limits};
use crate::coordinator::event::{Action, BreachKind, Ending, Event, Nanos};
use crate::coordinator::{Coordinator, Plan, Snapshot};
use client_task::{Command, client_name};
use node_pipes::NodeOutput;
use observing::{Observing, Outlets};
use stdio_transport::StdioTransport;
use transport::{Connections, Transport};
use trigger_watch::Wanted;

/// The configuration of a real-time run.
pub struct Setup {
    /// The coordinator's plan.
    pub plan: Plan,
    /// The nodes' launch settings.
    pub launcher: Launcher,
    /// Writes the run's records.
    pub recorder: Recorder,
    /// The transport between the harness and the nodes.
    pub transport: RealTransport,
    /// The run's time zero.
    pub began: Instant,
}

/// The transport between the harness and the nodes.
pub enum RealTransport {
    /// TCP in the run's own loopback subnet.
    Tcp(Subnet),
    /// TCP, with a network namespace for each node.
    OwnNetworks,
    /// Pipes, with the peers' delivery guarantee.
    Stdio(Delivery),
}

/// The event loop's input channels.
struct Inbox {
    guardian: mpsc::Receiver<GuardianEvent>,
    events: mpsc::Receiver<Event>,
    /// The output of stdio nodes.
    outputs: mpsc::Receiver<NodeOutput>,
}

/// A run in real time.
pub struct RealTime {
    coordinator: Coordinator,
    launcher: Launcher,
    records: Records,
    guardian: Guardian,
    transport: Transport,
    observing: Option<Observing>,
    /// The armed triggers.
    wanted: Wanted,
    events: mpsc::Sender<Event>,
    /// The runtime for load probes.
    threads: Handle,
    /// The incarnation of each node that was started and has not been seen to exit.
    running: BTreeMap<NodeId, u32>,
    /// The first process of each node's latest incarnation.
    pids: BTreeMap<NodeId, i32>,
    thread_dumps: ThreadDumps,
    /// The supervisors of the nodes with several processes.
    controls: BTreeMap<NodeId, Control>,
    began: Instant,
    ending: Option<Ending>,
    /// Results of actions, queued until the current batch has been executed.
    follow_ups: VecDeque<Event>,
    descriptors: Supply,
    /// The latest argument of [`Launcher::mark_tcp_disrupted`].
    is_tcp_disrupted: bool,
}

impl RealTime {
    /// Executes a run, and returns its ending and the recorder, which is still open for the
    /// outcome. Requires a multi-threaded tokio runtime.
    ///
    /// # Errors
    /// [`DriveError`] if the run could not begin.
    pub async fn run(
        setup: Setup,
        interrupts: mpsc::Receiver<()>,
        watcher: &mut dyn Watcher,
    ) -> Result<(Ending, Recorder), DriveError> {
        let threads = Handle::current();
        if matches!(setup.transport, RealTransport::Stdio(_)) {
            let (this, inbox) = RealTime::begin(setup, &threads).await?;
            return this.event_loop(inbox, interrupts, watcher).await;
        }
        // The event loop and the client tasks share a thread, because a cross-thread wake-up costs
        // more than most of their steps. Proxies, pollers and probes stay on the worker threads.
        tokio::task::block_in_place(|| {
            let one_thread = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let one_thread = one_thread.map_err(DriveError::Thread)?;
            let (this, inbox) = threads.block_on(RealTime::begin(setup, one_thread.handle()))?;
            one_thread.block_on(this.event_loop(inbox, interrupts, watcher))
        })
    }

    async fn event_loop(
        mut self,
        mut inbox: Inbox,
        mut interrupts: mpsc::Receiver<()>,
        watcher: &mut dyn Watcher,
    ) -> Result<(Ending, Recorder), DriveError> {
        let now = self.now();
        let first = self.coordinator.begin(now);
        self.execute(now, first).await;
        self.follow_up().await;

        let mut flush = ticks(limits::FLUSH);
        let mut mark = ticks(limits::MARK);
        let mut show = ticks(limits::SHOW);
        let mut stalls = SuspensionDetector::begin();
        while self.ending.is_none() {
            stalls.tick(self.coordinator.is_healed());
            let wakeup = self.coordinator.next_wakeup(self.now());
            let until = wakeup.map(|at| Duration::from_nanos(at.saturating_sub(self.now())));
            let due = self
                .transport
                .next_due()
                .map(|at| Duration::from_nanos(at.saturating_sub(self.now())));

            let event = tokio::select! {
                // Poll rare sources first so that they cannot starve. Every event also runs the
                // coordinator's expired timers.
                biased;
                _ = flush.tick() => {
                    self.records.write(Recorder::flush); self.poll_init();
                    if let Some(why) = self.take_shortage() {
                        self.fail(why);
                    }
                    self.follow_up().await;
                    self.records.panic()
                }
                _ = mark.tick() => {
                    self.records.recorder.marks.poll(self.now());
                    self.launcher.poll_quiet()
                }
                _ = show.tick() => {
                    let snapshot = self.snapshot();
                    watcher.show(self.began.elapsed(), &snapshot);
                    None
                }
                Some(()) = interrupts.recv() => Some(Event::Interrupted),
                event = inbox.guardian.recv() => self.take_guardian_event(event),
                Some(event) = inbox.events.recv() => Some(event),
                Some(output) = inbox.outputs.recv() => {
                    self.on_node_output(output).await;
                    // Continuous output must not starve the coordinator's timers.
                    wakeup.filter(|at| *at <= self.now()).map(|_| Event::Wakeup)
                }
                () = sleep(due.unwrap_or_default()), if due.is_some() => {
                    self.on_node_output(NodeOutput::Nothing).await;
                    None
                }
                () = sleep(until.unwrap_or_default()), if until.is_some() => Some(Event::Wakeup),
            };

            if let Some(event) = event {
                self.dispatch(event).await;
                // Drain a batch before polling the other sources again.
                for _ in 1..limits::EVENTS_AT_ONCE {
                    let None = self.ending else { break };
                    let Ok(event) = inbox.events.try_recv() else { break };
                    self.dispatch(event).await;
                }
            }

            if let Some(failure) = self.records.take_failure() {
                self.dispatch(failure).await;
            }
        }

        if let Some(why) = self.take_shortage() {
            self.ending = Some(Ending::HarnessFailed(why));
        }

        if let Some(limit) = self.transport.network().and_then(Network::not_covered) {
            self.records.write(|it| it.update(|run| run.internal.untested_parts.push(limit)));
        }

        stalls.tick(true);
        if stalls.is_any() {
            self.records.write(|recorder| recorder.update(|manifest| stalls.note(manifest)));
        }
        self.end(inbox).await
    }

    /// Starts everything except the nodes. Client tasks run on `clients`.
    async fn begin(setup: Setup, clients: &Handle) -> Result<(Self, Inbox), DriveError> {
        let descriptors = Supply::raise();
        let (events, events_inbox) = mpsc::channel(limits::EVENTS_MAX);
        let (outputs, outputs_inbox) = mpsc::channel(limits::EVENTS_MAX);
        let Setup { plan, launcher, recorder, transport, began } = setup;
        let mut records = Records::new(recorder);
        let (guardian, guardian_events) = Guardian::spawn(Default::default()).await?;
        let messages = records.recorder.start_messages()?;

        let names: Vec<NodeId> = (0..plan.senders()).map(client_name).collect();
        let read = plan.probe();
        let has_program = launcher.system.client.is_some();
        let check = |node: &NodeId| {
            let check = launcher.health_check(node, &read);
            if has_program { check.with_status() } else { check }
        };

        let wanted = Wanted::default();
        let has_triggers = plan.has_triggers();
        for node in plan.nodes.iter().filter(|_| has_triggers && launcher.observe.is_none()) {
            let run_dir = launcher.run_dir.clone();
            trigger_watch::watch_traces(run_dir, node.clone(), &wanted, events.clone(), began);
        }
        // The stdio router reports its messages itself.
        let messages = match has_triggers && !matches!(transport, RealTransport::Stdio(_)) {
            true => trigger_watch::watch_messages(messages, &wanted, events.clone(), began)
                .map_err(DriveError::Scratch)?,
            false => messages,
        };

        let observing = launcher.observe.as_ref().map(|settings| {
            let (wanted, events, messages) = (wanted.clone(), events.clone(), messages.clone());
            Observing::start(settings, &launcher, Outlets { wanted, events, messages }, began)
        });
        let observing = observing.transpose()?;

        let placement = match &transport {
            RealTransport::OwnNetworks => {
                let namespaces = own_networks::open(&guardian, &launcher, &plan.nodes).await?;
                Some(Placement::Namespaces(namespaces))
            }
            _ => None,
        };
        let transport = match transport {
            RealTransport::Tcp(_) | RealTransport::OwnNetworks => {
                let placement = match (transport, placement) {
                    (RealTransport::Tcp(subnet), _) => Placement::Loopback(subnet),
                    (_, placement) => placement.expect("the networks were made"),
                };
                let program = match &placement {
                    Placement::Namespaces(Namespaces { clients: Some((_, netns)), .. }) => {
                        Some(own_networks::start_program(&guardian, &launcher, netns, &events)?)
                    }
                    _ => None,
                };

                let config = NetworkConfig {
                    nodes: plan.nodes.clone(),
                    clients: names,
                    framing: launcher.system.peer_framing,
                    lossy: launcher.system.is_lossy(Mode::Tcp),
                    seed: plan.seed,
                    placement,
                };
                let checks = |node: &NodeId| (check(node), launcher.surveyor(node));
                let connections =
                    Connections::begin(config, checks, began, messages, program, &events, clients)?;
                connections.network.open_udp_ports().await;

                if let Some(observing) = &observing {
                    connections.network.tap(observing.feed.clone());
                }
                if let Some(rewrite) = &launcher.rewrite {
                    connections.network.rewrite(Arc::clone(rewrite));
                }
                Transport::Tcp(connections)
            }
            RealTransport::Stdio(peers) => {
                let config = RouterConfig {
                    nodes: plan.nodes.clone(),
                    clients: names,
                    peers,
                    latency: Latency::NONE,
                    seed: plan.seed,
                    draws: Draws::ByNumber.into(),
                };
                let router =
                    StdioRouter::new(config, &launcher.byzantine, check, 0, plan.latency.clone());
                Transport::Stdio(Box::new(StdioTransport { router, messages, outputs }))
            }
        };

        let this = RealTime {
            coordinator: Coordinator::new(plan),
            launcher,
            records,
            guardian,
            transport,
            observing,
            wanted,
            events,
            threads: Handle::current(),
            running: BTreeMap::new(),
            pids: BTreeMap::new(),
            thread_dumps: ThreadDumps::default(),
            controls: BTreeMap::new(),
            began,
            ending: None,
            follow_ups: VecDeque::new(),
            descriptors,
            is_tcp_disrupted: false,
        };
        let inbox =
            Inbox { guardian: guardian_events, events: events_inbox, outputs: outputs_inbox };
        Ok((this, inbox))
    }

    /// Describes a limit of the proxies that has cost data since the last call.
    fn take_shortage(&mut self) -> Option<String> {
        let overflow = self.transport.network().and_then(Network::take_overflow);
        self.descriptors.take_shortage().or(overflow)
    }

    fn now(&self) -> Nanos {
        self.began.elapsed().as_nanos() as Nanos
    }

    /// The current state; during startup, with the last log line of a node that is not ready.
    fn snapshot(&self) -> Snapshot {
        let mut snapshot = self.coordinator.snapshot();
        if let Some(node) = snapshot.unready.first() {
            let tail = log_tail(&self.launcher.run_dir.node_log(node));
            let said = match tail.iter().rfind(|it| !it.trim().is_empty()) {
                Some(line) => format!("the last line of its log: {line}"),
                None => "it printed nothing".to_owned(),
            };
            snapshot.waits_for += &format!(
                "{}; {said}",
                self.expectation(node, self.coordinator.have_all_answered())
            );
        }
        snapshot
    }

    /// A clause that says where this node or its peers should answer; empty with a client program.
    fn expectation(&self, node: &NodeId, all_answer: bool) -> String {
        let address = match &self.transport {
            Transport::Tcp(connections) => connections.network.addresses().node(node),
            Transport::Stdio(_) => None,
        };
        match address {
            _ if self.launcher.system.client.is_some() => String::new(),
            Some(_) if all_answer && self.launcher.system.ports.is_empty() => {
                "; if the peers use UDP, or advertise their own addresses, declare `ports`"
                    .to_owned()
            }
            _ if all_answer => String::new(),
            Some(address) => {
                format!(
                    "; {node} must listen on {} (`client_addr` in its node.json)",
                    address.client
                )
            }
            None => {
                format!("; {node} must reply to `init`, and then to clients, on standard output")
            }
        }
    }

    /// Passes an event to the coordinator and executes its actions.
    async fn dispatch(&mut self, event: Event) {
        self.follow_ups.push_back(event);
        self.follow_up().await;
    }

    /// Dispatches queued events until none is left.
    async fn follow_up(&mut self) {
        while let Some(event) = self.follow_ups.pop_front() {
            let now = self.now();
            self.records.status(now, &event);
            if let (true, Transport::Tcp(tcp)) =
                (self.coordinator.has_commands(), &mut self.transport)
            {
                tcp.take_traffic().into_iter().for_each(|it| self.coordinator.traffic(now, it));
            }
            let actions = self.coordinator.handle(now, event);
            self.execute(now, actions).await;
            self.show_tcp_disruption();
        }
        self.wanted.update(self.coordinator.armed());
    }

    /// Executes actions. Records carry the decision time `now`, which keeps them monotonic.
    async fn execute(&mut self, now: Nanos, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Start { node, incarnation } => {
                    self.start(node, incarnation);
                    self.poll_init();
                }
                Action::Supervise { node, request } => {
                    if let Some(Err(why)) = self.controls.get_mut(&node).map(|it| it.send(&request))
                    {
                        self.fail(why);
                    }
                }
                Action::Signal { node, incarnation, signal } => {
                    self.command(GuardianCommand::Signal { node, incarnation, signal });
                }
                Action::SetClock { node, clock } => {
                    self.records.recorder.marks.clock_set(&node);
                    self.command(GuardianCommand::SetClock { node, clock });
                }

                Action::PrepareRestart { node, change } => {
                    self.records.recorder.statuses.changed(&change);
                    let data = self.launcher.run_dir.node_data(&node);
                    match (self.launcher.prepare_restart(&node, &change, &data), &self.observing) {
                        (Err(why), _) => self.fail(why),
                        (Ok(is_wiped), Some(it)) => it.feed.changed(node, &change, is_wiped),
                        _ => {}
                    }
                }

                Action::DumpThreads => self.request_thread_dumps(),
                Action::SampleStacks => self.record_stacks(),
                Action::HealDisks(_) | Action::EndStall(_) | Action::EndExcuse { .. } => {}
                Action::Survey(_) | Action::WatchSites(_) | Action::Stall { .. } => {
                    self.fail("code locations need an unmodified binary in lockstep".to_owned());
                }
                Action::Excuse { node, incarnation } => {
                    self.records.write(|r| r.excuse_exited(node, incarnation));
                }
                Action::Damage { node, .. }
                | Action::Repair(node)
                | Action::FailDisk { node, .. } => {
                    self.fail(format!("the files of {node} cannot be damaged in real time"));
                }

                Action::Attempt { client, node, msg_id, request } => {
                    self.send_command(client, Command::Try { node, msg_id, request }, now).await;
                }
                Action::Abandon { client, msg_id } => {
                    self.records.recorder.timed_out(now);
                    self.send_command(client, Command::Abandon { msg_id }, now).await;
                }
                Action::Halt { node, .. } => {
                    self.fail(format!("{node} cannot come to a halt within a step in real time"));
                }

                Action::PublishLinks(table) => {
                    if let Err(error) = self.transport.publish(&table, now) {
                        self.fail(format!("cannot apply link rules: {error}"));
                    }
                }
                Action::Count(fault) => {
                    let counters = self.transport.counters(fault);
                    self.follow_ups.push_back(Event::Counted { fault, counters });
                }
                Action::MeasureBackoff => self.measure_backoff(),

                Action::Invoke(invoke) => self.records.write(|r| r.invoke(now, &invoke)),
                Action::Complete(complete) => self.records.write(|r| r.complete(now, &complete)),
                Action::CompleteLate(late) => self.records.write(|r| r.complete_late(now, &late)),
                Action::Fault(event) => self.records.write(|r| r.fault(&event)),
                Action::Flush => self.records.write(Recorder::flush),
                Action::Note(mut note) => {
                    if let (
                        crate::coordinator::event::Note::Unready(unready),
                        Transport::Tcp(connections),
                    ) = (&mut note, &self.transport)
                        && let Some(route) = unready
                            .node
                            .as_ref()
                            .and_then(|it| connections.network.direct_route(it))
                    {
                        unready.listeners = route.listeners();
                    }
                    if note == *self.coordinator.probes_from() {
                        self.start_probing();
                    }
                    self.records.write(|r| r.note(now, note));
                }
                Action::Finish(ending) => self.ending = Some(ending),
            }
        }
    }

    fn start(&mut self, node: NodeId, incarnation: u32) {
        self.records.recorder.marks.start(self.now(), &node, incarnation);
        self.records.recorder.begin_incarnation(&node, incarnation);
        if let Some(observing) = &self.observing {
            observing.feed.started(&node, incarnation);
        }

        let prepared = match &mut self.transport {
            Transport::Tcp(connections) => {
                connections.begin_incarnation(&node, incarnation);
                let addresses = connections.network.addresses();
                self.launcher.prepare(&node, incarnation, addresses).map(|start| (start, None))
            }
            Transport::Stdio(_) => {
                let data_dir = self.launcher.run_dir.node_data(&node);
                let prepared = self.launcher.prepare_piped(&node, incarnation, data_dir, None);
                prepared.map(|(start, config)| (start, Some(config)))
            }
        };

        match prepared {
            Ok((start, None)) => {
                self.running.insert(node.clone(), incarnation);
                let netns = match &self.transport {
                    Transport::Tcp(connections) => connections.network.namespace(&node),
                    Transport::Stdio(_) => None,
                };
                let namespace = netns.map(|netns| netns.fd()).transpose();
                let started = match (self.connect_supervisor(&node), namespace) {
                    (Ok(mut descriptors), Ok(namespace)) => {
                        let hosts = self.launcher.run_dir.hosts();
                        let network = namespace.is_some().then_some(NodeNetwork { hosts });
                        let is_piped = !descriptors.is_empty();
                        descriptors.extend(namespace);
                        self.guardian
                            .start_with(StartNode { network, is_piped, ..start }, descriptors)
                    }
                    (Err(error), _) | (_, Err(error)) => Err(GuardianError::Prepare(error)),
                };
                if let Err(error) = started {
                    self.fail(error.to_string());
                }
            }

            Ok((start, Some(config))) => {
                self.running.insert(node.clone(), incarnation);
                let begun = match (&mut self.transport, self.guardian.start_piped(start)) {
                    (Transport::Stdio(stdio), Ok(pipes)) => {
                        let launch = (!self.launcher.system.maelstrom).then(|| Box::new(config));
                        stdio.begin(&node, incarnation, launch, pipes).map_err(|e| e.to_string())
                    }
                    (_, Err(error)) => Err(error.to_string()),
                    (Transport::Tcp(_), Ok(_)) => Ok(()),
                };
                if let Err(why) = begun {
                    self.fail(format!("cannot communicate with node {node}: {why}"));
                }
            }

            Err(error) => {
                if matches!(error, PrepareError::Results(_)) {
                    self.fail(format!("cannot prepare node {node}: {error}"));
                }
                // Report the failure here, because the guardian never received this start request.
                let why = error.to_string();
                self.follow_ups.push_back(Event::StartFailed { node, incarnation, why });
            }
        }
    }

    fn show_tcp_disruption(&mut self) {
        let is_disrupted = self.coordinator.has_commands() && self.coordinator.disrupts_tcp();
        if is_disrupted != std::mem::replace(&mut self.is_tcp_disrupted, is_disrupted)
            && let Err(error) = self.launcher.mark_tcp_disrupted(is_disrupted)
        {
            self.fail(format!("cannot tell the test commands about a partition: {error}"));
        }
    }

    fn measure_backoff(&self) {
        let Some(backoff) = self.transport.network().map(Network::backoff) else { return };
        let events = self.events.clone();
        self.threads.spawn(async move {
            let event = match backoff.await {
                Ok(length) => Event::Backoff(length),
                Err(error) => Event::HarnessFailed(format!("cannot list TCP's timers: {error}")),
            };
            let _ = events.send(event).await;
        });
    }

    fn command(&mut self, command: GuardianCommand) {
        if let Err(error) = self.guardian.send(command) {
            self.fail(error.to_string());
        }
    }

    async fn send_command(&mut self, client: usize, command: Command, now: Nanos) {
        let armed = self.coordinator.armed();
        match &mut self.transport {
            Transport::Tcp(connections) => {
                if connections.clients[client].0.send(command).await.is_err() {
                    self.fail(format!("client {client} has ended"));
                }
            }
            Transport::Stdio(stdio) => {
                let events = stdio.execute(client, command, now, armed);
                self.follow_ups.extend(events);
            }
        }
    }

    /// Handles node output or an expired timer of the stdio transport.
    async fn on_node_output(&mut self, mut output: NodeOutput) {
        if let (Some(rewrite), NodeOutput::Line { node, line, .. }) =
            (&self.launcher.rewrite, &mut output)
        {
            rewrite(&self.launcher.nodes[*node], line);
        }
        let (now, armed) = (self.now(), self.coordinator.armed());
        if let Transport::Stdio(stdio) = &mut self.transport {
            let events = stdio.take(output, now, armed);
            self.follow_ups.extend(events);
        }
        self.follow_up().await;
    }

    fn fail(&mut self, why: String) {
        tracing::error!(why, "the harness failed");
        self.follow_ups.push_back(Event::HarnessFailed(why));
    }

    fn start_probing(&mut self) {
        match tempfile::tempfile_in(self.launcher.run_dir.path()) {
            Ok(scratch) => probe::spawn(scratch, self.events.clone(), &self.threads),
            // Continue without probes. A failure to recover is then judged `unknown`.
            Err(error) => tracing::warn!(%error, "cannot probe the disk"),
        }
    }

    /// Shuts down all processes and tasks, and waits for them.
    async fn end(mut self, inbox: Inbox) -> Result<(Ending, Recorder), DriveError> {
        let Inbox { guardian: mut guardian_events, events, outputs } = inbox;
        drop((events, outputs));
        // Nodes that still run after a failure die with the guardian. The channel closes when the
        // guardian has been reaped.
        let _ = self.guardian.send(GuardianCommand::Shutdown);
        loop {
            match timeout(limits::GUARDIAN_END, guardian_events.recv()).await {
                Ok(Some(GuardianEvent::Exited(exited))) if !is_helper(&exited.node) => {
                    drop(self.exited(exited));
                }
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(_) => self.kill_guardian(),
            }
        }
        self.close_incarnations();

        if let Transport::Tcp(connections) = &mut self.transport {
            for (commands, task) in std::mem::take(&mut connections.clients) {
                drop(commands);
                // A panic in a client task is a harness failure.
                if let Err(error) = task.await {
                    let why = format!("a client's task failed: {error}");
                    self.ending = Some(Ending::HarnessFailed(why));
                }
            }
        }

        // Update which incarnations sent data: bytes may have arrived after their sender exited.
        self.records
            .recorder
            .add_senders(|node, incarnation| self.transport.has_sent(node, incarnation));

        let now = self.now();
        let mut ending = self.ending.take().expect("the loop ends with an ending");
        let unready = self.records.recorder.manifest().internal.unready.as_ref();
        if let (Ending::NeverServed(why), Some(node)) =
            (&mut ending, unready.and_then(|it| it.node.as_ref()))
        {
            *why += &self.expectation(node, unready.is_some_and(|it| it.all_answer));
        }

        for breach in self.transport.breaches() {
            let what = format!(
                "{} on the link {} (does `peer_framing` in the system file match, and `[ports]` list every port?)",
                breach.problem, breach.link
            );
            // Add the breach to the startup error: a wrong `peer_framing` only shows as a failed
            // start.
            if let Ending::NeverServed(why) = &mut ending {
                why.push_str(&format!("; {what}"));
            }
            self.records.recorder.breach(now, breach.link.from, BreachKind::Framing, what);
        }

        let RealTime { transport, mut records, observing, .. } = self;
        match transport {
            Transport::Tcp(connections) => {
                if let Some(network) = Arc::into_inner(connections.network) {
                    network.shutdown().await;
                }
            }
            // Closes the message log's channel.
            Transport::Stdio(stdio) => drop(stdio),
        }

        match observing.map(Observing::finish) {
            Some(Ok(traces)) => records.recorder.add_traces(traces),
            Some(Err(why)) => records.fail(why),
            None => {}
        }
        Ok(records.finish(Some(ending)))
    }
}

fn ticks(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
