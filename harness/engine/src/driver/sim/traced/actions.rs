//! Executes the coordinator's actions on nodes that run under ptrace.
//!
//! This is that driver's implementation of `event_loop::Driver`. It turns starts, kills, pauses,
//! clock faults and stalls into calls to the tracer, and link faults into rules of the router.

use std::collections::BTreeSet;

use cluster::host::guardian::{ExitStatus, NodeSignal};
use cluster::host::supervisor;
use cluster::net::{Effect, FaultCounters, FaultId, Link, LinkTable, TableError};
use protocol::NodeId;
use protocol::any::AnyRequest;
use protocol::launch::Disk;
use results::scenario::Mode;
use tracer::{Program, SiteWatch};

use super::client::Asked;
use super::limits::{self, FOLDER};
use super::machine::{Node, Timer, Traced, open_log, uses_udp};
use crate::coordinator::end_of_log;
use crate::coordinator::event::{ClockSetting, Event, HaltPoint, client_name};
use crate::driver::client_program::CLIENT_PROGRAM;
use crate::driver::node_files::log_tail;
use crate::driver::reply::Expected;
use crate::driver::sim::event_loop::Driver;
use crate::driver::sim::freeze::Stopped;
use crate::driver::sim::state::Sim;
use crate::driver::supervised::Control;

impl Driver for Traced {
    type Timer = Timer;
    const HOUSEKEEPING_TURNS: u32 = 1;

    fn sim(&mut self) -> &mut Sim<Timer> {
        &mut self.sim
    }

    fn turn(&mut self, is_overdue: &dyn Fn() -> bool) {
        self.sim.turns += 1;
        if let Err(error) = self.advance(is_overdue) {
            let event = self.explain_failure(&error);
            self.dispatch(event);
        }
        self.sim.stats.syscalls = self.machine.calls();
    }

    fn sample_stacks(&mut self) {
        self.record_stacks();
    }

    fn sample_senders(&mut self, storm: &mut cluster::manifest::Storm) -> bool {
        self.add_sender_stacks(storm)
    }

    fn dump_threads(&mut self) {
        self.request_thread_dumps();
    }

    fn listeners(&self, at: usize) -> std::collections::BTreeSet<std::net::SocketAddr> {
        self.machine.listening_addresses(at)
    }

    fn busy_loop(&self) -> Option<String> {
        super::caveats::sentences(std::slice::from_ref(self.machine.busy_loop()?)).pop()
    }

    fn reseed(&mut self, seed: u64) {
        self.router.reseed(seed);
        self.datagrams.reseed(seed);
        self.machine.reseed(seed);
        self.stdio.iter_mut().for_each(|it| it.router.reseed(seed));
    }

    fn on_timer(&mut self, due: Timer) {
        match due {
            Timer::Packet(segment) => self.arrive(segment),
            Timer::Piece(hosts, piece) => self.deliver_piece(hosts, &piece),
            Timer::Datagram(datagram) => {
                if let Err(error) = self.machine.deliver_datagram(&datagram) {
                    let why = format!("cannot deliver a datagram: {error}");
                    self.dispatch(Event::HarnessFailed(why));
                }
            }
            Timer::HealthPoll { node, incarnation } => self.poll_health(node, incarnation),
            Timer::HealthTimeout { node, msg_id } => {
                let Node { health, incarnation, .. } = &mut self.nodes[node];
                if let Some(events) = health.timeout(*incarnation, msg_id) {
                    if let Some(client) = &mut self.client {
                        client.forget(&self.harness, msg_id);
                    }
                    self.polled(node, events);
                }
            }
            Timer::CrashPoint { node, incarnation } => {
                let Node { has_crash_point, incarnation: current, .. } = self.nodes[node];
                if has_crash_point && current == incarnation {
                    self.kill(node);
                }
            }
        }
    }

    fn inspect(&mut self, at: usize, request: tracer::inspect::Request) {
        self.inspected = Some(at);
        self.machine.inspect(at, request);
    }

    fn freeze(&mut self) -> Result<Option<Stopped>, String> {
        if !self.machine.is_frozen() {
            return Ok(None);
        }
        let (processes, hit) = self.machine.release().map_err(|error| error.to_string())?;
        let main = self.main_family(&processes);
        Ok(Some(Stopped { processes, main, hit }))
    }

    fn set_clock(&mut self, at: usize, clock: ClockSetting) {
        self.sim.records.recorder.marks.clock_set(&self.nodes[at].id);
        self.machine.skew_clock(at, clock.into());
    }

    fn fail_disk(&mut self, node: &NodeId, id: FaultId, fault: tracer::DiskFault) {
        self.add_disk_fault(node, id, fault);
    }

    fn request(&mut self, node: &NodeId, request: &supervisor::Request) {
        let control = self.sim.index(node).and_then(|at| self.nodes[at].control.as_mut());
        if let Some(Err(why)) = control.map(|it| it.send(request)) {
            self.sim.records.fail(why);
        }
    }

    fn cpu_time(&mut self, at: usize) -> std::time::Duration {
        self.machine.cpu_time_on(at)
    }

    fn heal_disks(&mut self, id: FaultId) {
        self.machine.remove_disk_fault(id.0);
    }

    /// Restarts the census of sites, because sites that the workload reaches matter more than those
    /// reached during startup.
    fn begin_workload(&mut self) {
        if self.sites.draws_stalls {
            self.machine.restart_census();
        }
    }

    fn watch_sites(&mut self, watches: &[SiteWatch]) -> Option<Event> {
        self.machine.watch_sites(watches);
        self.sites.watches = watches.to_vec();

        // A JVM loads its classes only after its start.
        let may_get_sites = self.sites.rewrites_classes && self.machine.has_jvm();
        self.why_no_sites().filter(|_| !may_get_sites).map(Event::NoSites)
    }

    fn survey(&mut self, is_on: bool) -> Option<Event> {
        if is_on {
            self.machine.begin_survey();
            self.sites.sent = Some(BTreeSet::new());
            return None;
        }
        let sent = self.sites.sent.take().unwrap_or_default();
        Some(Event::Surveyed(&self.machine.end_survey() | &sent))
    }

    fn stall(&mut self, at: usize, fault: FaultId) -> bool {
        self.machine.stall(fault.0, at)
    }

    fn end_stall(&mut self, fault: FaultId) {
        self.machine.end_stall(fault.0);
    }

    fn begin_try(&mut self, client: usize, node: &NodeId, msg_id: u64, request: AnyRequest) {
        let Some(program) = &mut self.client else {
            let armed = self.sim.coordinator.armed();
            return self.with_router(|router, now, events| {
                *events = router.request(client, node, msg_id, &request, now, armed);
            });
        };
        let asked = Asked::Try { client, expected: Expected::of(&request) };
        program.ask(client_name(client), node, msg_id, request, asked);
    }

    fn abandon(&mut self, client: usize, msg_id: u64) -> Option<Event> {
        if let Some(stdio) = &mut self.stdio {
            return stdio.router.abandon(client, msg_id);
        }
        let was_pending = self.client.as_mut()?.forget(&client_name(client), msg_id);
        was_pending.then(|| Event::AttemptEnded {
            client,
            msg_id,
            sent: true,
            why: "timeout".into(),
        })
    }

    fn publish_links(&mut self, table: &LinkTable) -> Result<(), TableError> {
        if let Some(stdio) = &mut self.stdio {
            return stdio.router.publish(table, self.sim.now);
        }
        let table =
            &table.through_program(&CLIENT_PROGRAM.into(), |id| self.sim.index(id).is_some());
        let (mut packets, mut datagrams) = (Vec::new(), Vec::new());
        let has_datagrams = self.sim.launcher.system.loses_only_datagrams(Mode::Lockstep);
        let streams = has_datagrams.then(|| table.for_streams());
        self.router.publish(streams.as_ref().unwrap_or(table), self.sim.now, &mut packets)?;
        self.datagrams.publish(table, self.sim.now, &mut datagrams)?;
        self.schedule_arrivals(packets, Timer::Packet);
        self.schedule_arrivals(datagrams, Timer::Datagram);
        self.cut(table);
        self.update_half_open(table);
        self.block_acks(table);
        Ok(())
    }

    fn counters(&self, fault: FaultId) -> FaultCounters {
        if let Some(stdio) = &self.stdio {
            return stdio.router.counters(fault);
        }
        let mut counters = self.router.counters(fault);
        counters += self.datagrams.counters(fault);
        counters += self.evidence.get(&fault).cloned().unwrap_or_default();
        counters
    }

    fn start(&mut self, at: usize, incarnation: u32) -> Result<Option<Event>, String> {
        let id = &self.nodes[at].id.clone();
        let data = self.sim.create_data_dir(id)?;
        let start = self.sim.launcher.prepare_on_host(
            id,
            incarnation,
            FOLDER.as_ref(),
            &data,
            self.stdio.is_some(),
        );
        let (start, config) = start.map_err(|error| error.to_string())?;

        let run_dir = &self.sim.launcher.run_dir;
        let (mut control, mut printed, mut stdin) = (None, None, None);
        let mut open = || {
            let log = open_log(&start.log_path)?;
            if self.sim.launcher.has_processes(id) {
                let (requests, reports, [input, output]) = Control::open()?;
                (control, printed) = (Some(requests), Some(reports));
                return Ok([input, output, log.into()]);
            }
            if self.stdio.is_some() {
                let ((input, writer), (reader, output)) = (std::io::pipe()?, std::io::pipe()?);
                (stdin, printed) = (Some(writer), Some(reader));
                return Ok([input.into(), output.into(), log.into()]);
            }
            let input = std::fs::File::open("/dev/null")?;
            Ok([input.into(), log.try_clone()?.into(), log.into()])
        };
        let descriptors =
            open().map_err(|error: std::io::Error| format!("cannot open its log: {error}"))?;

        let folder = std::path::Path::new(FOLDER);
        let node_dir = run_dir.node_dir(id);
        for record in [run_dir.node_log(id), run_dir.node_trace(id, incarnation)] {
            if let Ok(inside) = record.strip_prefix(&node_dir) {
                self.machine.exempt_from_power_loss(folder.join(inside));
            }
        }
        if node_dir.join(supervisor::DIRECTORY).join(supervisor::SPEC).exists() {
            self.machine.exempt_from_power_loss(folder.join(supervisor::DIRECTORY));
        }

        let rootfs = self.sim.launcher.node_rootfs(id).map_err(|error| error.to_string())?;
        let (decoded, _) = self.sim.launcher.decoded_dir(id);
        if let Some(observer) = self.sim.observer() {
            observer.read_files(id, &decoded);
        }

        let mut folders = vec![(node_dir, folder.to_owned()), (data, folder.join("data"))];
        if self.sim.launcher.system.antithesis {
            let name = results::assertions::SDK_DIR;
            folders.push((self.sim.launcher.run_dir.node_dir(id).join(name), folder.join(name)));
            self.machine.exempt_from_power_loss(folder.join(name));
        }
        if rootfs.is_none() && self.sim.launcher.has_agent(id) {
            let name = cluster::host::supervisor::container::READY;
            folders.push((
                self.sim.launcher.run_dir.path().join(name),
                std::path::Path::new("/").join(name),
            ));
        }
        folders.extend(self.sim.launcher.mounts());
        folders.extend(start.sdk_library.map(|it| (it, tracer::mounts::SDK_LIBRARY.into())));

        let program = start.program.to_string_lossy().into_owned();
        let program = Program {
            command: [program].into_iter().chain(start.args).collect(),
            environment: if rootfs.is_some() {
                start.env
            } else {
                self.sim.launcher.traced_env(start.env)
            },
            directory: start.cwd,
            folders,
            descriptors,
            forgets: self.sim.disk == Disk::ForgetUnsynced,
            datagrams: uses_udp(&self.sim.launcher),
            printed,
        };
        let program = self
            .machine
            .start_in(at, program, rootfs.as_ref())
            .map_err(|error| format!("{error}; {}", end_of_log(&log_tail(&start.log_path))))?;

        let node = &mut self.nodes[at];
        node.incarnation = incarnation;
        node.program = Some(program);
        node.control = control;
        node.has_crash_point = false;
        node.is_terminating = false;
        node.stop_signal = start.stop_signal;
        node.health.pending = None;

        if let Some((stdio, stdin)) = self.stdio.as_mut().zip(stdin) {
            let launch = (!self.sim.launcher.system.maelstrom).then(|| Box::new(config));
            let begun = stdio.begin(at, incarnation, program, stdin, launch);
            begun.map_err(|error| format!("cannot use its pipes: {error}"))?;
        } else {
            self.sim.schedule(
                self.sim.now + self.health_interval(at),
                Timer::HealthPoll { node: at, incarnation },
            );
        }

        if let Some(event) = self.sim.launcher.poll_init(id, incarnation) {
            self.sim.post(self.sim.now, event);
        }
        Ok(Some(Event::Started { node: id.clone(), incarnation, pid: None }))
    }

    fn signal(&mut self, id: &NodeId, incarnation: u32, signal: NodeSignal) {
        let Some(at) = self.sim.index(id) else { return };
        if self.nodes[at].incarnation != incarnation || self.nodes[at].program.is_none() {
            return;
        }
        match signal {
            NodeSignal::Terminate if !self.sim.coordinator.is_stopping() => {
                self.nodes[at].is_terminating = true;
                if let Some(program) = self.nodes[at].program {
                    self.machine.await_all_processes(program);
                    self.machine.signal(program, self.nodes[at].stop_signal.number());
                }
            }
            NodeSignal::Kill | NodeSignal::Terminate => self.kill(at),
            NodeSignal::Stop | NodeSignal::Continue => {
                self.machine.pause(at, signal == NodeSignal::Stop);
                self.sim.confirm_pause(id, incarnation, signal == NodeSignal::Stop);
            }
        }
    }

    /// Sets a crash point just before a file operation.
    fn halt(&mut self, id: &NodeId, incarnation: u32, point: HaltPoint) {
        let Some(at) = self.sim.index(id) else { return };
        let node = &mut self.nodes[at];
        let Some(program) = node.program.filter(|_| node.incarnation == incarnation) else {
            return;
        };
        let changes = match point {
            HaltPoint::Effects(changes) => changes.into(),
            HaltPoint::BetweenSyncs => 1,
        };
        node.has_crash_point = true;
        self.machine.kill_after(program, changes);
        self.sim.schedule(
            self.sim.now + limits::CRASH_POINT_TIMEOUT,
            Timer::CrashPoint { node: at, incarnation },
        );
    }
}

impl Traced {
    /// Kills a node.
    pub(super) fn kill(&mut self, at: usize) {
        let Some(program) = self.nodes[at].program else { return };
        if self.nodes[at].is_terminating && self.machine.has_server(program) {
            self.sim.records.killed_server(self.sim.now, &self.nodes[at].id);
        }
        self.nodes[at].has_crash_point = false;
        self.machine.pause(at, false);
        if let Err(error) = self.machine.kill(program) {
            self.sim.records.fail(error.to_string());
        }
        let status = ExitStatus::Signal { signal: nix::libc::SIGKILL, core: false };
        self.ended(at, status, true);
    }

    fn hosts(&self, link: &Link) -> Option<(usize, usize)> {
        let host = |id: &NodeId| {
            self.sim.index(id).or((id.as_str() == CLIENT_PROGRAM).then_some(self.nodes.len()))
        };
        host(&link.from).zip(host(&link.to))
    }

    fn block_acks(&mut self, table: &LinkTable) {
        let blocked =
            table.iter().filter(|(_, all)| all.iter().any(|it| it.effect == Effect::Block));
        self.machine.block_acks(blocked.filter_map(|(link, _)| self.hosts(link)).collect());
    }

    /// Breaks the connections on newly cut links.
    fn cut(&mut self, table: &LinkTable) {
        let mut cuts = BTreeSet::new();
        for (link, rules) in table.iter() {
            let by = rules.iter().filter(|rule| rule.effect == Effect::Cut).map(|rule| rule.fault);
            cuts.extend(by.map(|fault| (fault, link.clone())));
        }
        let fresh: Vec<(FaultId, Link)> = cuts.difference(&self.cuts).cloned().collect();
        self.cuts = cuts;
        for (fault, link) in fresh {
            if let Some((from, to)) = self.hosts(&link) {
                let count = self.machine.reset_between(from, to) as u64;
                self.evidence.entry(fault).or_default().connections_cut += count;
            }
        }
    }
}
