//! The main loop of the ptrace driver: runs the tracer between timers, and routes its output.
//!
//! The tracer executes unmodified programs in virtual time, until they produce output or the next
//! timer is due. Their packets go to the router, where link faults apply. Replies of the client
//! program and exits become events for the coordinator.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};

use cluster::host::guardian::ExitStatus;
use cluster::host::scratch::Scratch;
use cluster::host::stop_signal::StopSignal;
use cluster::net::{
    Arrival, Delivery, Endpoint, FaultCounters, FaultId, Link, MessageRecord, Piece, Router,
    RouterConfig,
};
use cluster::net::{Protocol, netns};
use cluster::observe::{Decoded, Direction, Settings};
use cluster::programs::runner::Owner;
use protocol::NodeId;
use protocol::launch::Disk;

use results::power_loss::DiskModel;
use results::script::Point;
use tokio::sync::mpsc;
use tracer::{
    ConnectionId, Datagram, Exit, Host, Machine, Output, Packet, PacketKind, Program, Side,
    TraceError,
};

use super::client::{Asked, ClientProgram};
use super::limits;
use super::pipes::Stdio;
use super::segment::{Hosts, Segment, Sent, Wire};
use super::site_requests::SiteRequests;
use super::tap::{Frame, Tap};
use super::{outside, power_loss};
use crate::coordinator::end_of_log;
use crate::coordinator::event::{BreachKind, Event, Nanos, TrafficKind, client_name};
use crate::driver::client_program::CLIENT_PROGRAM;
use crate::driver::drive_error::DriveError;
use crate::driver::node_files::log_tail;
use crate::driver::record::digest::Part;
use crate::driver::sim::event_loop::Driver;
use crate::driver::sim::health::{HealthPoller, Poll};
use crate::driver::sim::limits::LATENCY;
use crate::driver::sim::processor::CpuPin;
use crate::driver::sim::state::{Driven, LockstepSetup, Sim};
use crate::driver::supervised::Control;
use crate::driver::survey::Surveyor;
use crate::driver::thread_dumps::ThreadDumps;
use crate::driver::trace_tail::Tail;
use crate::driver::{Launcher, Watcher};

/// The state of a traced node.
pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) incarnation: u32,
    /// Its program, while it runs.
    pub(super) program: Option<usize>,
    /// Its supervisor, if it has several processes.
    pub(super) control: Option<Control>,
    /// The pid of its main process in its namespace, as the supervisor reported it.
    pub(super) main_pid: Option<i32>,
    /// A kill is pending at a file operation.
    pub(super) has_crash_point: bool,
    /// It was sent SIGTERM.
    pub(super) is_terminating: bool,
    /// The latest crash of a server among its children, whose exit a wrapper may pass on.
    pub(super) child_crash: Option<tracer::Crash>,
    /// What was stuck at every sample so far.
    pub(super) blocked: Option<Vec<tracer::hang::Task>>,
    pub(super) stop_signal: StopSignal,
    pub(super) health: HealthPoller,
    pub(super) surveyor: Option<Surveyor>,
    /// The incarnations that sent data. An incarnation that sent nothing, for example because it
    /// rejected a corrupt file, is not required to have a trace.
    senders: BTreeSet<u32>,
}

/// A connection of a test command.
#[derive(Clone, Copy)]
pub(super) struct CommandConnection {
    pub(super) owner: Owner,
    /// The kind of the response in progress, which its first segment determines.
    pub(super) response: Option<TrafficKind>,
}

/// The timers of this driver.
pub(in crate::driver::sim) enum Timer {
    Packet(Segment),
    /// The next part of a packet under a TCP fault arrives.
    Piece(Hosts, Piece),
    Datagram(Datagram),
    /// A health check is due.
    HealthPoll {
        node: usize,
        incarnation: u32,
    },
    /// A health check times out.
    HealthTimeout {
        node: usize,
        msg_id: u64,
    },
    /// The deadline of a node's crash point.
    CrashPoint {
        node: usize,
        incarnation: u32,
    },
}

/// A run of unmodified programs in virtual time.
pub struct Traced {
    pub(super) sim: Sim<Timer>,
    /// The client name under which the harness sends health checks.
    pub(super) harness: NodeId,
    tap: Tap,
    pub(super) sites: SiteRequests,
    pub(super) thread_dumps: ThreadDumps,
    /// The open TCP streams that the decoder sees, by connection and receiving side.
    pub(super) tapped: BTreeSet<(u64, Side)>,
    pub(super) next_log_poll: Nanos,
    /// One per node while a trace trigger is armed, else empty.
    tails: Vec<Tail>,
    pub(super) machine: Machine,
    /// Each host's `/tmp`, and the run's umask. They are dropped after the machine.
    _guards: (Scratch, Option<super::view::Umask>),
    pub(super) command_connections: BTreeMap<ConnectionId, CommandConnection>,
    /// Absent for stdio nodes.
    pub(super) client: Option<ClientProgram>,
    pub(super) stdio: Option<Stdio>,
    pub(super) nodes: Vec<Node>,
    /// The node that a debugger asked for.
    pub(super) inspected: Option<usize>,
    pub(super) router: Router<Segment>,
    /// Routes UDP datagrams, under the same link rules.
    pub(super) datagrams: Router<Datagram>,
    /// The links that are cut, each with the fault that cuts it.
    pub(super) cuts: BTreeSet<(FaultId, Link)>,
    /// The effects of each fault on connections and streams.
    pub(super) evidence: BTreeMap<FaultId, FaultCounters>,
    pub(super) wires: BTreeMap<Hosts, Wire>,
    /// The connections of each half-open rule in force.
    pub(super) half_open: BTreeMap<(FaultId, Hosts), Vec<ConnectionId>>,
}

impl Traced {
    /// Executes a run. Blocks the calling thread, so it requires a multi-threaded tokio runtime.
    ///
    /// # Errors
    /// [`DriveError`] if the run could not begin.
    pub async fn run(
        mut setup: LockstepSetup,
        mut interrupts: mpsc::Receiver<()>,
        watcher: &mut dyn Watcher,
    ) -> Result<Driven, DriveError> {
        let messages = setup.recorder.start_messages()?;
        // ptrace binds all tracees to this thread.
        tokio::task::block_in_place(|| {
            let _cpu_pin = CpuPin::take();
            let mut this = Traced::new(setup, messages)?;
            this.drive(&mut interrupts, watcher);
            Ok(this.finish())
        })
    }

    fn new(
        setup: LockstepSetup,
        messages: mpsc::Sender<MessageRecord>,
    ) -> Result<Self, DriveError> {
        let (seed, draws, read) = (setup.plan.seed, setup.traced_draws(), setup.plan.probe());
        let disk_model = setup.disk_model;
        let sites = SiteRequests::new(&setup.plan, &setup.launcher);
        let stdio = Stdio::of(&setup);
        let sim = Sim::new(setup, messages, "programs")?;
        let Sim { launcher, scratch, transcript, .. } = &sim;

        let client = NodeId::new(CLIENT_PROGRAM);
        let names: Vec<NodeId> = launcher.nodes.iter().cloned().chain([client.clone()]).collect();
        let address = |at: usize| match at < launcher.nodes.len() {
            true => netns::address(at + 1),
            false => netns::CLIENTS,
        };
        let host = |(at, name): (usize, &NodeId)| {
            let name = if *name == client { "clients".to_owned() } else { name.to_string() };
            Host { name, address: address(at).into() }
        };
        let hosts = names.iter().enumerate().map(host).collect();

        let folder = scratch.path().join("machine");
        std::fs::create_dir_all(&folder).map_err(DriveError::Scratch)?;
        let mut machine = Machine::new(seed, hosts, &folder).map_err(DriveError::Scratch)?;
        // Avoid /dev/shm, which containers mount noexec: JVMs load libraries from /tmp.
        let roots = Scratch::new_unless("roots", |_| true).map_err(DriveError::Scratch)?;
        machine.keep_roots_in(roots.path().to_owned());

        machine.begin_at(launcher.begins_ns);
        let umask = super::view::show(&mut machine, launcher).map_err(DriveError::Scratch)?;
        machine
            .set_hosts_file(&launcher.system.hosts_file(&launcher.nodes))
            .map_err(DriveError::Scratch)?;

        sites.apply(&mut machine, launcher).map_err(DriveError::Scratch)?;
        for path in launcher.outside_paths() {
            outside::spellings(&path).for_each(|path| machine.allow_outside(path));
        }
        if stdio.is_some() {
            machine.throttle_busy_polling();
        }
        if transcript.is_some() {
            machine.keep_journal();
        }

        let client =
            stdio.is_none().then(|| start_client(&mut machine, launcher, launcher.nodes.len()));
        let client = client.transpose()?;

        if disk_model == DiskModel::Posix {
            machine.assume_only_posix();
        }
        if launcher.system.observer.decoder.is_some() || sim.disk == Disk::ForgetUnsynced {
            machine.delay_syncs();
        }
        if let Some(settings) = &launcher.observe {
            watch_files(&mut machine, settings, launcher.decoded_dir(&launcher.nodes[0]).1);
        }

        let links = RouterConfig {
            nodes: names,
            clients: Vec::new(),
            peers: Delivery::Stream,
            latency: LATENCY,
            seed,
            draws,
        };
        let datagrams = Router::new(RouterConfig { peers: Delivery::Lossy, ..links.clone() });

        let harness = client_name(launcher.nodes.len() + limits::CLIENTS_MAX);
        let node = |id: &NodeId| Node {
            id: id.clone(),
            incarnation: 0,
            program: None,
            control: None,
            main_pid: None,
            has_crash_point: false,
            is_terminating: false,
            child_crash: None,
            blocked: None,
            stop_signal: StopSignal::default(),
            senders: BTreeSet::new(),
            health: HealthPoller::new(launcher.health_check(id, &read).with_status()),
            surveyor: launcher.surveyor(id),
        };

        Ok(Traced {
            nodes: launcher.nodes.iter().map(node).collect(),
            inspected: None,
            machine,
            _guards: (roots, umask),
            client,
            stdio,
            router: Router::new(links),
            datagrams,
            cuts: BTreeSet::new(),
            evidence: BTreeMap::new(),
            wires: BTreeMap::new(),
            half_open: BTreeMap::new(),
            command_connections: BTreeMap::new(),
            tap: Tap::new(&launcher.system, launcher.nodes.clone(), harness.clone()),
            harness,
            sites,
            thread_dumps: ThreadDumps::default(),
            tails: Vec::new(),
            tapped: BTreeSet::new(),
            next_log_poll: 0,
            sim,
        })
    }

    /// Runs the tracees until they produce output or a timer expires.
    pub(super) fn advance(&mut self, is_overdue: &dyn Fn() -> bool) -> Result<(), TraceError> {
        // Retry buffered requests.
        self.client.iter_mut().for_each(ClientProgram::send);

        let before = self.sim.now;
        let mut until =
            self.sim.next_deadline().unwrap_or(before.saturating_add(limits::HEALTH_INTERVAL));
        if let Some(due) = self.stdio.as_mut().and_then(|it| it.send(before)) {
            until = until.min(due);
        }
        if self.follow_traces() {
            until = until.min(before + limits::TRACE_POLL);
        }

        let marks = &mut self.sim.records.recorder.marks;
        let mut mark = |since, now, has_run: &[bool]| marks.poll_active(since, now, has_run);
        let outputs = self.machine.run_unless(until, &mut mark, is_overdue)?;
        if self.machine.is_frozen() {
            return Ok(());
        }
        self.sim.now = self.machine.now().max(before);

        let sent = self.sent(&outputs);
        let mut decoded = self.observe(&outputs).into_iter();
        self.report_disk_hits();
        self.report_commands();
        self.report_traces(before);
        self.report_observed();
        self.record_child_crashes();
        if self.sim.coordinator.awaits_survey() {
            (0..self.nodes.len()).for_each(|at| self.survey(at));
        }

        for output in outputs {
            let decoded = decoded.next().flatten();
            match output {
                Output::Packet(packet) => self.route(sent[packet.from_host], packet, decoded),
                Output::Datagram(datagram) => self.route_datagram(datagram),
                Output::Printed(id, bytes) if self.is_client(id) => self.take_answers(&bytes),
                Output::Printed(id, bytes) if self.stdio_node(id).is_some() => {
                    self.take_lines(id, &bytes)
                }
                Output::Printed(program, bytes) => self.take_reports(program, &bytes),
                Output::Exited(program, exit) => self.program_ended(program, exit),
            }
        }

        self.report_site_hit();
        self.deliver_lines();
        self.fire_timers();
        Ok(())
    }

    /// Follows the trace files from their current ends while a trace trigger is armed.
    fn follow_traces(&mut self) -> bool {
        let is_opaque = self.stdio.is_some() && self.sim.launcher.system.is_opaque_maelstrom();
        if is_opaque || !self.sim.coordinator.armed().traces {
            self.tails.clear();
            return false;
        }
        if let Some(observer) = self.sim.observer() {
            return observer.reads_logs();
        }
        for node in &self.nodes[self.tails.len()..] {
            let (run_dir, id) = (self.sim.launcher.run_dir.clone(), node.id.clone());
            let mut tail =
                Tail::new(Box::new(move |incarnation| run_dir.node_trace(&id, incarnation)));
            tail.skip_to_end();
            self.tails.push(tail);
        }
        true
    }

    /// Reports the trace events that nodes wrote after `since`.
    fn report_traces(&mut self, since: Nanos) {
        for at in 0..self.tails.len() {
            for event in self.tails[at].read() {
                // `t_ns` is read from the node's clock, which may be skewed.
                let time = event["t_ns"].as_u64().unwrap_or(since).clamp(since, self.sim.now);
                let node = self.nodes[at].id.clone();
                self.dispatch(Event::Traced { node, event, late: self.sim.now - time });
            }
        }
    }

    /// Reports messages to the coordinator while a message trigger is armed.
    pub(super) fn report_messages(&mut self, segment: &Segment, point: Point) {
        if let Some(decoded) = &segment.decoded {
            for event in self.decoded_messages(&segment.packet, decoded, point) {
                self.dispatch(event);
            }
        }
        for frame in &segment.frames {
            if self.sim.coordinator.armed().messages {
                let Frame { src, dest, kind, .. } = frame.clone();
                let kind = if kind.is_empty() { "frame" } else { &kind }.to_owned();
                self.dispatch(Event::Message { src, dest, kind, point, late: 0 });
            }
        }
    }

    pub(super) fn health_interval(&self, at: usize) -> Nanos {
        match self.sim.launcher.system.client.is_none() && self.nodes[at].health.check.has_status()
        {
            true => limits::SHORT_HEALTH_INTERVAL,
            false => limits::HEALTH_INTERVAL,
        }
    }

    /// Starts a health check.
    pub(super) fn poll_health(&mut self, at: usize, incarnation: u32) {
        let node = &mut self.nodes[at];
        if node.program.is_none()
            || node.incarnation != incarnation
            || node.health.pending.is_some()
        {
            return;
        }
        if let Some(event) = self.sim.launcher.poll_init(&node.id, incarnation) {
            self.sim.post(self.sim.now, event);
        }
        match node.health.poll(incarnation, &mut self.sim.last_msg_id) {
            Poll::Ready(event) => self.polled(at, vec![event]),
            Poll::Send(msg_id, request) => {
                let from = self.harness.clone();
                let Some(client) = &mut self.client else { return };
                client.ask(from, &node.id, msg_id, request, Asked::Status { node: at });
                self.sim.schedule(
                    self.sim.now + limits::HEALTH_TIMEOUT,
                    Timer::HealthTimeout { node: at, msg_id },
                );
            }
        }
    }

    /// Dispatches a health check's result and schedules the next one, at once if it is incomplete.
    pub(super) fn polled(&mut self, node: usize, events: Vec<Event>) {
        let is_over = events.iter().any(|event| matches!(event, Event::Polled { .. }));
        let next = if is_over { self.sim.now + self.health_interval(node) } else { self.sim.now };
        let incarnation = self.nodes[node].incarnation;
        self.sim.schedule(next, Timer::HealthPoll { node, incarnation });
        for event in events {
            self.dispatch(event);
        }
        self.survey(node);
    }

    pub(super) fn survey(&mut self, at: usize) {
        if let Node { surveyor: Some(surveyor), program: Some(_), incarnation, .. } =
            &mut self.nodes[at]
            && let Some(event) = surveyor.survey(*incarnation, &self.machine.listening_ports(at))
        {
            self.dispatch(event);
        }
    }

    fn is_client(&self, program: usize) -> bool {
        self.client.as_ref().is_some_and(|it| it.id == program)
    }

    fn take_answers(&mut self, bytes: &[u8]) {
        let Some((answers, odd)) = self.client.as_mut().map(|it| it.printed(bytes)) else { return };
        for (asked, msg_id, line) in answers {
            match asked {
                Asked::Status { node } => {
                    let Node { health, incarnation, .. } = &mut self.nodes[node];
                    if let Some(events) = health.reply(*incarnation, msg_id, &line) {
                        self.polled(node, events);
                    }
                }
                Asked::Overdue { client, expected } => {
                    self.dispatch(expected.late(client, msg_id, &CLIENT_PROGRAM.into(), &line));
                }
                Asked::Try { client, expected } => match expected.parse(&line) {
                    Ok(answer) => {
                        self.dispatch(Event::Answered { client, msg_id, reply: answer.reply });
                    }
                    Err(error) => {
                        let line = String::from_utf8_lossy(&line);
                        self.breach(&format!("a line that is no reply ({error}): {line}"));
                        let why = "node-contract".to_owned();
                        self.dispatch(Event::AttemptEnded { client, msg_id, sent: true, why });
                    }
                },
            }
        }
        if let Some(odd) = odd {
            self.breach(&format!("a line that is no answer ({odd})"));
        }
    }

    fn breach(&mut self, what: &str) {
        let what = format!("the {CLIENT_PROGRAM} printed {what}");
        let node = CLIENT_PROGRAM.into();
        self.dispatch(Event::Breached { node, kind: BreachKind::Malformed, what });
    }

    /// Passes a packet to the router.
    fn route(&mut self, sent: Sent, packet: Packet, decoded: Option<Decoded>) {
        let (from, to) = (packet.from_host, packet.to_host);
        let bytes = match &packet.kind {
            PacketKind::Data(bytes) => bytes.len(),
            _ => 0,
        };
        for number in [self.sim.now, from as u64, to as u64, packet.connection, bytes as u64] {
            self.sim.records.digest.add_number(Part::Messages, number);
        }
        if let PacketKind::Data(bytes) = &packet.kind
            && !bytes.is_empty()
        {
            self.record_payload(from, bytes);
        }
        self.report_packet(&packet);

        if from == to {
            self.sim.schedule(
                self.sim.now + limits::LOOPBACK,
                Timer::Packet(Segment { packet, frames: Vec::new(), decoded }),
            );
            return;
        }

        let frames = self.tap.frames(&packet).unwrap_or_else(|error| {
            let node = self.router.name(from as Endpoint).clone();
            let what = format!("{node}: {error} (does `peer_framing` in the system file match, and `[ports]` list every port?)");
            self.dispatch(Event::Breached { node, kind: BreachKind::Framing, what });
            Vec::new()
        });
        self.charge_packet(&packet, !frames.is_empty(), decoded.as_ref(), sent);
        if bytes > 0 && from.max(to) < self.nodes.len() {
            self.report_send_point(from, bytes);
        }

        let tapped = decoded.clone().map(|decoded| (decoded, self.direction(&packet)));
        let (mut arrivals, segment) =
            (Vec::new(), Segment { packet, frames: frames.clone(), decoded });
        // Report the messages before routing them, so that a fault that they trigger also applies
        // to the messages themselves.
        self.report_messages(&segment, Point::Sent);
        let (from, to) = (from as Endpoint, to as Endpoint);
        let decision = self.router.send(self.sim.now, from, to, bytes, segment, &mut arrivals);

        for Frame { src, dest, kind, bytes, fields } in &frames {
            self.sim.log_message(src, dest, kind, *bytes, fields.clone(), &decision);
        }
        if let Some((decoded, Direction { from, to, .. })) = tapped {
            let record = decision.record(self.sim.now, from, to);
            if let Some(observer) = self.sim.observer() {
                observer.routed(decoded, record);
            }
        }
        self.schedule_arrivals(arrivals, Timer::Packet);
    }

    pub(super) fn record_payload(&mut self, host: usize, bytes: &[u8]) {
        self.sim.records.digest.add(Part::Messages, bytes);
        if let Some(node) = self.nodes.get_mut(host) {
            node.senders.insert(node.incarnation);
        }
    }

    fn route_datagram(&mut self, datagram: Datagram) {
        let (from, to) = (datagram.from_host, datagram.to_host);
        let ports = u64::from(datagram.from.port()) << 16 | u64::from(datagram.to.port());
        for number in [self.sim.now, from as u64, to as u64, ports] {
            self.sim.records.digest.add_number(Part::Messages, number);
        }
        self.record_payload(from, &datagram.bytes);
        self.report_datagram((from, to));
        self.charge_datagram(&datagram);
        let (mut arrivals, bytes) = (Vec::new(), datagram.bytes.len());
        let ends = (from as Endpoint, to as Endpoint);
        self.datagrams.send(self.sim.now, ends.0, ends.1, bytes, datagram, &mut arrivals);
        self.schedule_arrivals(arrivals, Timer::Datagram);
    }

    pub(super) fn schedule_arrivals<M>(&mut self, arrivals: Vec<Arrival<M>>, due: fn(M) -> Timer) {
        for Arrival { at_ns, message, .. } in arrivals {
            self.sim.stats.deliveries += 1;
            self.sim.schedule(at_ns, due(message));
        }
    }

    fn program_ended(&mut self, program: usize, exit: Exit) {
        let status = match exit {
            Exit::Code(code) => ExitStatus::Code { code },
            Exit::Signal(signal) => ExitStatus::Signal { signal, core: false },
        };
        match self.nodes.iter().position(|node| node.program == Some(program)) {
            Some(at) => {
                let by_us = std::mem::take(&mut self.nodes[at].has_crash_point)
                    && exit == Exit::Signal(nix::libc::SIGKILL);
                // Unpause the host: a pause may have been injected in the same time slice as the
                // exit.
                self.machine.pause(at, false);
                self.ended(at, status, by_us || self.nodes[at].is_terminating);
            }
            None if self.is_client(program) && !self.sim.coordinator.is_stopping() => {
                let said = end_of_log(&log_tail(&self.sim.launcher.run_dir.client_log()));
                let why = format!("the {CLIENT_PROGRAM} ended: {status}; {said}");
                let failure = self.sim.records.helper_failed(CLIENT_PROGRAM, why);
                self.dispatch(failure);
            }
            None => {}
        }
    }

    /// Records a node's exit and reports it one network latency later.
    pub(super) fn ended(&mut self, at: usize, status: ExitStatus, by_us: bool) {
        let Node { id, incarnation, program, senders, child_crash, .. } = &mut self.nodes[at];
        let located = program.and_then(|it| self.machine.take_crash(it));
        let unlocated = child_crash.take().filter(|it| it.place.is_empty());
        match program.take().and_then(|program| self.machine.take_power_loss(program)) {
            Some(loss) => self.sim.power_losses.insert(id.clone(), power_loss::evidence(&loss)),
            None => self.sim.power_losses.remove(id),
        };
        let event =
            self.sim.exited(id.clone(), *incarnation, status, by_us, senders.contains(incarnation));
        let (id, incarnation) = (id.clone(), *incarnation);
        self.attribute_crash(&event, located);
        self.attribute_crash(&event, unlocated);

        let hung_up = self.stdio.iter_mut().flat_map(|it| it.router.ended(&id, incarnation));
        for event in hung_up.chain([event]) {
            self.sim.post(self.sim.now + LATENCY.min_ns, event);
        }
    }

    /// Shuts down all processes and returns the records.
    fn finish(mut self) -> Driven {
        self.flush();
        for at in 0..self.nodes.len() {
            if let Some(program) = self.nodes[at].program.take() {
                if let Err(error) = self.machine.kill(program) {
                    tracing::warn!(%error, "a node is left to the kernel");
                }
                let Node { id, incarnation, .. } = &self.nodes[at];
                self.sim.records.recorder.incarnation(id, *incarnation, true, true);
            }
        }

        if let (Some(transcript), Some(journal)) =
            (&mut self.sim.transcript, self.machine.take_journal())
        {
            transcript.take_journal(journal);
        }
        self.record_sites();

        let caveats = super::caveats::sentences(self.machine.caveats());
        let outside = outside::records(self.machine.outside_accesses(), &self.sim.launcher.nodes);
        let unkeyed = self.machine.unkeyed_programs().filter(|(host, _)| *host < self.nodes.len());
        let unkeyed = unkeyed.map(|(_, name)| name.to_owned()).collect();
        let cpu_ms = self.machine.cpu_time().as_millis() as u64;
        cluster::host::cpu_meter::add_traced_ms(cpu_ms);
        cluster::host::cpu_meter::add_nodes_ms(cpu_ms);
        self.sim.records.write(|recorder| {
            recorder.update(|manifest| {
                manifest.traced_cpu_ms = Some(cpu_ms);
                manifest.internal.unkeyed_programs = unkeyed;
                if !caveats.is_empty() {
                    manifest.caveats = caveats;
                }
                if !outside.is_empty() {
                    manifest.internal.outside_files = outside;
                }
            })
        });

        // Update which incarnations sent data: packets may be drained after their sender's exit.
        self.sim.records.recorder.add_senders(|id, incarnation| {
            self.nodes.iter().any(|node| node.id == *id && node.senders.contains(&incarnation))
        });

        self.sim.stats.steps = self.machine.calls();
        let writes_traces = self.sim.launcher.trace;
        Driven {
            used: super::view::record(&self.machine, &mut self.sim),
            ..self.sim.finish(writes_traces)
        }
    }
}

/// Whether the system file declares UDP ports. Images need not declare theirs.
pub(super) fn uses_udp(launcher: &Launcher) -> bool {
    launcher.system.ports.of(Protocol::Udp).next().is_some() || launcher.system.has_images()
}

/// Starts the client program on the last host.
fn start_client(
    machine: &mut Machine,
    launcher: &Launcher,
    host: usize,
) -> Result<ClientProgram, DriveError> {
    let failed = |why: &dyn std::fmt::Display| DriveError::Client(why.to_string());
    let start = launcher.prepare_client("/".as_ref()).map_err(|error| failed(&error))?;
    let (input, ours) = std::io::pipe().map_err(|error| failed(&error))?;
    let (printed, output) = std::io::pipe().map_err(|error| failed(&error))?;
    let log = open_log(&launcher.run_dir.client_log()).map_err(|error| failed(&error))?;
    let mut folders = launcher.mounts();
    for name in start.directories {
        let seen_as = Path::new("/").join(name);
        machine.allow_outside(seen_as.clone());
        folders.push((launcher.run_dir.path().join(name), seen_as));
    }
    folders.extend(start.sdk_library.map(|it| (it, tracer::mounts::SDK_LIBRARY.into())));
    let program = Program {
        command: start.argv,
        environment: if start.rootfs.is_some() {
            start.env
        } else {
            launcher.traced_env(start.env)
        },
        directory: "/".into(),
        folders,
        descriptors: [input.into(), output.into(), log.into()],
        forgets: false,
        datagrams: uses_udp(launcher),
        printed: Some(printed),
    };
    let id = machine.start_in(host, program, start.rootfs.as_ref()).map_err(|error| {
        let log = log_tail(&launcher.run_dir.client_log());
        failed(&format!("{error}; {}", end_of_log(&log)))
    })?;
    ClientProgram::new(id, ours).map_err(|error| failed(&error))
}

pub(super) fn open_log(path: &Path) -> std::io::Result<File> {
    OpenOptions::new().append(true).create(true).open(path)
}

/// Watches the decoder's files in programs that start from now on, and hides the observers' traces,
/// which appear in a node's directory whenever they are flushed.
fn watch_files(machine: &mut Machine, settings: &Settings, dir: PathBuf) {
    for prefix in ["trace.", "groups"] {
        machine.hide_entries(limits::FOLDER.into(), prefix);
    }
    let Some(files) = settings.observers.decoder.as_ref().and_then(|it| it.files.clone()) else {
        return;
    };
    let mut known = HashMap::<PathBuf, bool>::new();
    let filter = move |path: &Path| {
        *known.entry(path.to_owned()).or_insert_with(|| files.0.is_match(&path.to_string_lossy()))
    };
    machine.watch_files(dir, Box::new(filter));
}
