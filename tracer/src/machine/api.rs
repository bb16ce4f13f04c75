//! The public interface and the main loop.

use std::collections::BTreeSet;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::clock::host::HostClock;
use crate::disk_fault::DiskFault;
use crate::error::TraceError;
use crate::fs::directory::{inode_of, open_path_in, root_of};
use crate::fs::disk::{Disk, mount_of};
use crate::fs::faults::DiskFaultHit;
use crate::fs::loss::PowerLoss;
use crate::fs::outside::{Layout, OutsideAccess};
use crate::fs::procfs::mounted_devices;
use crate::fs::watch::{FileEvent, FileFilter, Watch};
use crate::kernel::caveat::Caveat;
use crate::kernel::digest::hash;
use crate::kernel::journal::Journal;
use crate::kernel::state::{HostState, Kernel};
use crate::launch::helper::launch;
use crate::launch::spawn::block_spawns;
use crate::launch::{open_files, root};
use crate::machine::slice::run_thread;
use crate::namespaces::rootfs::{Access, Rootfs};
use crate::network::packet::{ConnectionId, Packet, PacketKind, Side};
use crate::network::udp::Datagram;
use crate::process::instance::Instance;
use crate::process::program::{Host, Output, ProcessId, Program};
use crate::process::table::Process;
use crate::random::Random;
use crate::skew::ClockError;
use crate::syscalls::{aio, observed, timers};
use crate::time::Nanos;

/// Simulated hosts and their programs. Tracees are attached to the calling thread, and are killed
/// when it exits.
pub struct Machine {
    pub(super) kernel: Kernel,
    seed: u64,
    pub(super) folder: PathBuf,
    /// Holds each host's root directory.
    roots: PathBuf,
    /// Files and directories that power loss does not affect.
    exempt: Vec<PathBuf>,
    is_posix: bool,
}

impl Machine {
    /// Creates a machine. `folder` holds its sockets and files, and must outlive it.
    ///
    /// # Errors
    /// The folder cannot be used.
    pub fn new(seed: u64, hosts: Vec<Host>, folder: &Path) -> std::io::Result<Machine> {
        crate::check_kernel().map_err(std::io::Error::other)?;
        open_files::raise();
        let lines = hosts.iter().map(|host| format!("{} {}\n", host.address, host.name));
        let lines: String =
            ["127.0.0.1 localhost\n::1 localhost\n".to_owned()].into_iter().chain(lines).collect();
        std::fs::write(folder.join(root::HOSTS), lines)?;
        Ok(Machine {
            kernel: Kernel::new(seed, hosts, folder, observed::observe)?,
            seed,
            folder: folder.to_owned(),
            roots: folder.join("roots"),
            exempt: Vec::new(),
            is_posix: false,
        })
    }

    /// Stores the files that programs create in `/` and `/tmp` below `folder`, instead of in the
    /// machine's folder. Call this before starting any program.
    pub fn keep_roots_in(&mut self, folder: PathBuf) {
        self.roots = folder;
    }

    /// Draws all further scheduling decisions, random bytes, sync times and outcomes of power loss
    /// from this seed. The scheduling strategy and the disk speeds do not change.
    pub fn reseed(&mut self, seed: u64) {
        // Mixing keeps random bytes fresh even if a seed is used twice.
        let mut random = Random::new(Random::new(self.seed).next() ^ seed);
        self.seed = random.next();
        self.kernel.scheduler.reseed(random.next());
        for program in &mut self.kernel.programs {
            *program.random() = Random::new(random.next());
        }
    }

    /// Keys each draw by its host, time and subject, and makes clock reads and logs free. A program
    /// then keeps its schedule if it logs, allocates or measures more. Time passes between any two
    /// clock reads of a loop, which MySQL awaits at its start. Call it before starting any program.
    pub fn key_draws(&mut self) {
        self.kernel.key_draws(self.seed);
    }

    /// The hosts and names of the Go programs whose runtime was not recognised. Its own draws are
    /// not keyed, so almost any change of such a program changes the run.
    pub fn unkeyed_programs(&self) -> impl Iterator<Item = (usize, &str)> {
        self.kernel.unkeyed_programs.iter().map(|(host, name)| (*host, name.as_str()))
    }

    /// Sets CLOCK_REALTIME at virtual time 0. Call this before starting any program.
    pub fn begin_at(&mut self, unix_ns: u64) {
        for host in &mut self.kernel.hosts {
            host.clock = HostClock::from(unix_ns);
        }
    }

    /// Keeps unsynced writes to a file or below a directory, named as programs see it.
    pub fn exempt_from_power_loss(&mut self, folder: PathBuf) {
        if !self.exempt.contains(&folder) {
            self.exempt.push(folder);
        }
    }

    /// Omits a file or directory, named without symbolic links, from [`Machine::outside_accesses`].
    pub fn allow_outside(&mut self, path: PathBuf) {
        self.kernel.outside.allowed.push(path);
    }

    /// The first accesses to state outside [`Program::folders`]. Only programs with a folder that
    /// [`Machine::allow_outside`] does not cover are tracked.
    pub fn outside_accesses(&self) -> &[OutsideAccess] {
        &self.kernel.outside.accesses
    }

    /// Starts a program on a host.
    ///
    /// # Errors
    /// It cannot be started or traced.
    pub fn start(&mut self, host: usize, program: Program) -> Result<ProcessId, TraceError> {
        self.start_in(host, program, None)
    }

    /// Replaces `/etc/hosts` for all hosts.
    #[doc(hidden)]
    pub fn set_hosts_file(&mut self, text: &str) -> std::io::Result<()> {
        std::fs::write(self.folder.join(root::HOSTS), text)
    }

    /// Like [`Machine::start`]. An image replaces the program's folders and directory.
    #[doc(hidden)]
    pub fn start_in(
        &mut self,
        host: usize,
        mut program: Program,
        image: Option<&Rootfs>,
    ) -> Result<ProcessId, TraceError> {
        self.kernel.unix_sockets.forget(host);
        if let Some(image) = image {
            self.fixed_sys()?;
            let stored = image
                .mounts
                .iter()
                .filter(|it| it.0 == Access::Storage)
                .map(|it| (it.1.clone(), it.2.clone()));
            program.folders = stored.chain([(image.layer.clone(), "/".into())]).collect();
        }

        let printed = program.printed.take();
        if let Some(printed) = &printed {
            let set = fcntl(printed, FcntlArg::F_SETFL(OFlag::O_NONBLOCK));
            set.map_err(|errno| TraceError::Own { what: "make a pipe non-blocking", errno })?;
        }

        let mut folders: Vec<PathBuf> = match program.forgets {
            true => program.folders.iter().map(|(_, seen)| seen.clone()).collect(),
            false => Vec::new(),
        };
        folders.retain(|folder| !self.exempt.contains(folder));
        let forgets = program.forgets;

        let own: Vec<PathBuf> = program.folders.iter().map(|(_, seen)| seen.clone()).collect();
        let hides_computer = image.is_none();
        if hides_computer && Path::new("/sys").is_dir() {
            program.folders.push((self.fixed_sys()?, "/sys".into()));
        }
        let mount_points = hides_computer.then(|| own.clone());
        program.folders.extend_from_slice(&self.kernel.view.mounts);
        let mounts = self.mounts_of(&program, image);
        let image = self.mount_copies(&mut program, image);
        let image = image.as_ref();

        let HostState { name: hostname, address, .. } = &self.kernel.hosts[host];
        let streams = program.descriptors.iter().filter_map(|it| inode_of(it).ok()).collect();
        let root = self.roots.join(host.to_string());
        let launched =
            launch(hostname, *address, &self.folder, &root, image, &self.kernel.view, program)?;
        let hostname = image.map_or(hostname, |it| &it.hostname).clone();

        let storage = image.map(|_| open_folders(launched.program, &own)).transpose()?;
        let inherited = mounted_devices("self");
        for device in mounted_devices(&launched.program.to_string()) {
            if !inherited.contains(&device) {
                self.kernel.inodes.mount(device);
            }
        }

        let disk = forgets.then(|| open_folders(launched.program, &folders)).transpose()?;
        let disk = disk.map(|folders| Disk::new(&folders, self.exempt.clone(), self.is_posix));

        let id = self.kernel.programs.len();
        if own.iter().any(|folder| !self.kernel.outside.allowed.contains(folder)) {
            let mount =
                |path: &str| mount_of(&open_folders(launched.program, &[path.into()]).ok()?[0]);
            let (root, shm) = (mount("/"), mount("/dev/shm"));
            let layout = Layout { host, folders: own, streams, root, shm };
            self.kernel.outside.layouts.insert(id, layout);
        }

        // Seeded by the host and its earlier starts, independently of other hosts.
        let is_start = |it: &&Process| it.parent.is_none() || !self.kernel.scheduler.is_keyed();
        let starts = self.kernel.processes.on_host(host).filter(is_start).count() as u64;
        let random =
            Random::new(self.seed ^ ((host as u64 + 1) << 32 | starts).wrapping_mul(0x9e37_79b9));
        self.kernel.programs.push(Instance::new(
            host,
            launched.init,
            launched.udp_injector,
            printed,
            disk,
            random,
        ));
        self.kernel.programs[id].image_mounts =
            storage.map(|it| it.iter().filter_map(mount_of).collect());
        self.kernel.view.lookups.mounts.push(mounts);
        self.kernel.programs[id].hostname = hostname;
        self.kernel.programs[id].mount_points = mount_points;
        self.kernel.programs[id].traces_mappings = forgets || self.kernel.watch.is_some();

        let process = self.kernel.processes.add(Process::new(launched.program, host, id, None));
        self.kernel.processes[process].limits =
            self.kernel.view.computer.as_ref().map_or_default(|it| it.limits);
        let at = self.kernel.add_thread(launched.program, process);
        self.kernel.on_exec(at)?;
        Ok(id)
    }

    /// Kills a program and its descendants.
    ///
    /// # Errors
    /// Unsynced writes cannot be rolled back.
    pub fn kill(&mut self, program: ProcessId) -> Result<(), TraceError> {
        let _guard = block_spawns();
        self.kernel.kill_program(program)
    }

    /// Makes syncs take virtual time, at a speed drawn per host. A sync takes effect when it
    /// returns.
    pub fn delay_syncs(&mut self) {
        self.kernel.in_flight.speed_seed = Some(self.seed);
    }

    /// Lets a thread that loops on `poll` or `select` with a zero timeout sleep until a descriptor
    /// is ready, for at most 10 ms at a time. Such a loop otherwise runs far slower than real time.
    pub fn throttle_busy_polling(&mut self) {
        self.kernel.scheduler.throttles_polling = true;
    }

    /// Allows power-loss outcomes that ext4 and XFS exclude, for programs that start from now on.
    pub fn assume_only_posix(&mut self) {
        self.is_posix = true;
    }

    /// Takes the report of the power loss that ended a program.
    pub fn take_power_loss(&mut self, program: ProcessId) -> Option<PowerLoss> {
        self.kernel.programs[program].take_power_loss()
    }

    /// Reports operations on the files below `dir` that `filter` selects, and all renames there.
    /// Call this before starting the programs to watch.
    pub fn watch_files(&mut self, dir: PathBuf, filter: FileFilter) {
        self.kernel.watch = Some(Watch::new(dir, filter));
    }

    /// The file events of the latest [`Machine::run`]. Take them before the next run.
    pub fn take_file_events(&mut self) -> Vec<FileEvent> {
        self.kernel.watch.as_mut().map_or_default(|it| std::mem::take(&mut it.events))
    }

    /// The hosts that have connected to a Unix socket of another host since the previous call.
    /// Sockets are identified by their file names alone.
    pub fn take_unix_connections(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.kernel.unix_sockets.callers).into_iter().collect()
    }

    /// The initial environment of the process that opened a connection, as in `/proc/PID/environ`.
    pub fn caller_environ(&self, connection: ConnectionId) -> Option<Vec<u8>> {
        let process = self.kernel.network.holder((connection, Side::Caller))?.process;
        std::fs::read(format!("/proc/{process}/environ")).ok()
    }

    /// The first busy loop that was found. It is also among the caveats, but a caller may want to
    /// report it at once, because the run may take very long.
    pub fn busy_loop(&self) -> Option<&Caveat> {
        self.kernel.busy_loop.as_ref()
    }

    /// The destination port of a connection's SYN; `None` once the connection is closed.
    pub fn dialled_port(&self, connection: ConnectionId) -> Option<u16> {
        Some(self.kernel.network.address(connection, Side::Listener)?.port())
    }

    /// Whether this end of a connection can still produce data.
    pub fn may_send(&self, connection: ConnectionId, side: Side) -> bool {
        self.kernel.network.may_send(connection, side)
    }

    /// Virtual time.
    pub fn now(&self) -> Nanos {
        self.kernel.scheduler.now()
    }

    /// The number of intercepted syscalls so far.
    pub fn calls(&self) -> u64 {
        self.kernel.scheduler.calls()
    }

    /// The real CPU time of all programs so far. getrusage(2) of the caller does not include it.
    pub fn cpu_time(&mut self) -> std::time::Duration {
        self.kernel.processes.cpu_time()
    }

    /// The part of [`Machine::cpu_time`] that the programs of one host have used.
    pub fn cpu_time_on(&mut self, host: usize) -> std::time::Duration {
        self.kernel.processes.measure_cpu_time_on(host)
    }

    /// A hash of the schedule and of all delivered data.
    pub fn digest(&self) -> u64 {
        self.kernel.digest.value()
    }

    /// The unsupported syscalls and the sources of nondeterminism that programs have met.
    pub fn caveats(&self) -> &[Caveat] {
        &self.kernel.caveats
    }

    /// Records a [`Journal`]. Call this before starting any program.
    pub fn keep_journal(&mut self) {
        self.kernel.digest.journal().get_or_insert_default();
    }

    /// Takes the journal, if one was recorded.
    pub fn take_journal(&mut self) -> Option<Journal> {
        self.kernel.digest.journal().take()
    }

    /// [`Machine::skew_clock`] without a bound.
    pub fn set_clock(&mut self, host: usize, rate_ppb: i64, ahead_ns: i64) {
        self.skew_clock(host, ClockError { ahead_ns, rate_ppb, most_ns: None });
    }

    /// Applies a clock fault to a host, and recomputes the timeouts of its threads.
    pub fn skew_clock(&mut self, host: usize, error: ClockError) {
        let previous = self.kernel.hosts[host].clock;
        self.kernel.hosts[host].clock.adjust(self.kernel.scheduler.now(), error);
        self.kernel.scheduler.recompute_deadlines(host, &previous, &self.kernel.hosts[host].clock);
    }

    /// Lets a program complete `changes` more file operations, and kills it before the next.
    pub fn kill_after(&mut self, program: ProcessId, changes: u64) {
        self.kernel.programs[program].crash_after(changes);
    }

    /// Sends SIGTERM to all processes of a program. Its exit loses no unsynced writes.
    pub fn terminate(&mut self, program: ProcessId) {
        self.signal(program, Signal::SIGTERM as i32);
    }

    /// Like [`Machine::terminate`], but sends the standard signal `number`, which the program
    /// should handle. Nothing is sent if `number` is not a standard signal.
    pub fn signal(&mut self, program: ProcessId, number: i32) {
        let _guard = block_spawns();
        for process in self.kernel.processes.live(program) {
            // The process may have exited already.
            let _ = kill(self.kernel.processes[process].id, Signal::try_from(number).ok());
        }
        // A ptrace request fails only for a tracee that is gone, which the next run notices.
        let _ = self.kernel.notice_signals(program);
    }

    /// From now on, a program ends with its last process instead of its first, so that a daemon can
    /// finish its shutdown. Its exit is still that of the first.
    pub fn await_all_processes(&mut self, program: ProcessId) {
        self.kernel.programs[program].awaits_all = true;
    }

    /// Whether a process of the program that has listened on a TCP port is alive. On a host without
    /// any listener, its first process counts.
    pub fn has_server(&self, program: ProcessId) -> bool {
        let processes = &self.kernel.processes;
        processes.live(program).into_iter().map(|it| &processes[it]).any(|process| {
            let has_listener = || processes.on_host(process.host).any(|it| it.has_listened);
            process.has_listened || process.parent.is_none() && !has_listener()
        })
    }

    /// Applies a fault to a host's files below `dir`, as its programs see it.
    pub fn add_disk_fault(&mut self, id: u32, host: usize, dir: PathBuf, fault: DiskFault) {
        self.kernel.disk_faults.add(id, host, dir, fault);
    }

    /// Removes a disk fault from all hosts.
    pub fn remove_disk_fault(&mut self, id: u32) {
        self.kernel.disk_faults.remove(id);
    }

    /// Takes the disk fault hits since the previous call.
    pub fn take_disk_fault_hits(&mut self) -> Vec<DiskFaultHit> {
        std::mem::take(&mut self.kernel.disk_faults.hits)
    }

    /// Pauses or resumes all threads of a host.
    pub fn pause(&mut self, host: usize, is_paused: bool) {
        self.kernel.scheduler.pause(host, is_paused);
    }

    /// Delivers a TCP packet.
    pub fn deliver(&mut self, packet: Packet) {
        let _guard = block_spawns();
        self.kernel.digest.mix(packet.connection ^ (packet.to as u64) << 32);
        if let PacketKind::Data(bytes) = &packet.kind {
            self.kernel.digest.mix_bytes(bytes);
        }
        self.kernel.network.advance_to(self.now());
        self.kernel.network.deliver(packet);
        self.notify_sockets();
    }

    /// Names the blocked links, by source and destination host. ACKs are not packets, so the caller
    /// cannot hold them back itself.
    pub fn block_acks(&mut self, links: std::collections::BTreeSet<(usize, usize)>) {
        self.kernel.network.block_acks(links, self.now());
    }

    /// Delivers a UDP datagram.
    ///
    /// # Errors
    /// The raw socket rejects it.
    pub fn deliver_datagram(&mut self, datagram: &Datagram) -> std::io::Result<()> {
        let _guard = block_spawns();
        self.kernel.digest.mix(u64::from(datagram.from.port()) << 32 | datagram.to_host as u64);
        self.kernel.digest.mix_bytes(&datagram.bytes);
        for process in
            self.kernel.processes.on_host(datagram.to_host).filter(|it| it.parent.is_none())
        {
            if let Some(udp_injector) = self.kernel.programs[process.program].udp_injector() {
                udp_injector.deliver(datagram)?;
            }
        }
        Ok(())
    }

    /// Resets all connections between two hosts, and returns their number.
    pub fn reset_between(&mut self, one: usize, other: usize) -> usize {
        let _guard = block_spawns();
        let count = self.kernel.network.reset_between(one, other);
        self.notify_sockets();
        count
    }

    /// Resets both ends of a connection.
    pub fn reset_connection(&mut self, connection: ConnectionId) {
        let _guard = block_spawns();
        self.kernel.network.reset_connection(connection);
        self.notify_sockets();
    }

    /// Resets `host`'s end of its established connections with `peer`, and returns them. `peer` is
    /// not notified, and its segments are dropped until [`Machine::heal_half_open`].
    pub fn make_half_open(&mut self, host: usize, peer: usize) -> Vec<ConnectionId> {
        let _guard = block_spawns();
        let connections = self.kernel.network.make_half_open(host, peer);
        self.notify_sockets();
        connections
    }

    /// From now on, a segment or keepalive probe on this half-open connection gets an RST.
    pub fn heal_half_open(&mut self, connection: ConnectionId) {
        self.kernel.network.heal_half_open(connection);
    }

    /// Runs until there is output or virtual time reaches `until`. The last time slice may
    /// overshoot.
    ///
    /// # Errors
    /// A ptrace request fails, or a thread is stuck.
    pub fn run(&mut self, until: Nanos) -> Result<Vec<Output>, TraceError> {
        self.run_with(until, &mut |_, _| {})
    }

    /// Like [`Machine::run`], and calls `ran` after each interval of virtual time in which threads ran.
    ///
    /// # Errors
    /// As for [`Machine::run`].
    pub fn run_with(
        &mut self,
        until: Nanos,
        ran: &mut dyn FnMut(Nanos, Nanos),
    ) -> Result<Vec<Output>, TraceError> {
        self.run_by_host(until, &mut |since, now, _| ran(since, now))
    }

    /// Like [`Machine::run_with`], but also passes `ran` a flag per host: whether any of its
    /// threads ran.
    ///
    /// # Errors
    /// As for [`Machine::run`].
    pub fn run_by_host(
        &mut self,
        until: Nanos,
        ran: &mut dyn FnMut(Nanos, Nanos, &[bool]),
    ) -> Result<Vec<Output>, TraceError> {
        self.run_unless(until, ran, &|| false)
    }

    /// Like [`Machine::run_by_host`]. While `is_overdue` holds, each running thread is descheduled
    /// for long, so that the call returns even beside a busy one. The run then does not repeat.
    #[doc(hidden)]
    pub fn run_unless(
        &mut self,
        until: Nanos,
        ran: &mut dyn FnMut(Nanos, Nanos, &[bool]),
        is_overdue: &dyn Fn() -> bool,
    ) -> Result<Vec<Output>, TraceError> {
        let _guard = block_spawns();
        let mut has_run = vec![false; self.kernel.hosts.len()];
        self.kernel.scheduler.is_quiescent = false;
        loop {
            if self.kernel.pause() {
                return Ok(Vec::new());
            }

            aio::complete_due(&mut self.kernel)?;
            timers::fire_due(&mut self.kernel)?;
            self.kernel.network.advance_to(self.now());
            self.notify_sockets();

            let since = self.now();
            let mut is_busy = false;
            self.kernel.hosts.iter_mut().for_each(|it| it.writes = 0);
            while let Some(at) = self.kernel.scheduler.next_thread() {
                has_run[self.kernel.scheduler[at].host] = true;
                match run_thread(&mut self.kernel, at, is_overdue) {
                    Err(error) if error.is_tracee_gone() => {
                        self.kernel.account_clock_reads(at);
                        self.kernel.on_thread_exit(at, libc::SIGKILL)?;
                    }
                    done => done?,
                }
                self.kernel.gdb(|gdb, _| gdb.tick());
                is_busy = self.kernel.scheduler.charge_if_busy();
                let is_over = self.kernel.pause() || self.kernel.breakpoints.table.hit.is_some();
                if is_busy || is_over || self.kernel.scheduler.now() >= until {
                    break;
                }
            }

            if is_busy {
                self.kernel.scheduler.wake_by_time();
                self.kernel.scheduler.wake_by_descriptors();
            }
            self.kernel.scheduler.remove_exited();

            let packets = self.kernel.network.drain();
            if let Some(journal) = self.kernel.digest.journal() {
                for Packet { kind, from_host, .. } in &packets {
                    if let PacketKind::Data(bytes) = kind {
                        journal.send(*from_host, hash(bytes));
                    }
                }
            }
            self.kernel.outputs.extend(packets.into_iter().map(Output::Packet));

            // Only a thread that ran can have written output.
            if has_run.contains(&true) {
                ran(since, self.now(), &has_run);
                self.read_stdout(&has_run);
                has_run.fill(false);
            }

            let has_file_events =
                self.kernel.watch.as_ref().is_some_and(|it| !it.events.is_empty());
            if has_file_events
                || self.kernel.breakpoints.table.hit.is_some()
                || !self.kernel.outputs.is_empty()
                || self.kernel.scheduler.now() >= until
                || is_overdue()
            {
                return Ok(std::mem::take(&mut self.kernel.outputs));
            }
            if is_busy || self.kernel.scheduler.wake_by_descriptors() {
                continue;
            }

            let deadlines = [
                self.kernel.scheduler.next_deadline(),
                self.kernel.in_flight.next_completion(),
                self.kernel.network.next_deadline(),
                timers::next_deadline(&self.kernel),
            ];
            let next = deadlines.into_iter().flatten().min();
            let tick =
                next.and_then(|it| it.checked_next_multiple_of(self.kernel.scheduler.tick()));
            match tick.filter(|at| *at < until) {
                Some(at) => self.kernel.scheduler.idle_until(at),
                None => {
                    self.kernel.scheduler.is_quiescent = deadlines.iter().all(Option::is_none);
                    self.kernel.scheduler.idle_until(until);
                    self.kernel.pause();
                    return Ok(Vec::new());
                }
            }
        }
    }

    fn read_stdout(&mut self, has_run: &[bool]) {
        self.kernel.pipes.drain();
        self.kernel.pipes.fill();
        let programs = self.kernel.programs.iter_mut().enumerate();
        for (id, program) in programs.filter(|(_, it)| has_run[it.host]) {
            let bytes = program.take_stdout();
            if !bytes.is_empty() {
                self.kernel.outputs.push(Output::Printed(id, bytes));
            }
        }
    }

    /// Passes connection errors on to the tracees.
    fn notify_sockets(&mut self) {
        let hosts = self.kernel.network.take_failed_hosts();
        let Kernel { processes, scheduler, patcher, .. } = &mut self.kernel;
        // A patched read or write would miss the pending error.
        for host in hosts {
            let programs = BTreeSet::from_iter(processes.on_host(host).map(|it| it.program));
            let live = programs.into_iter().flat_map(|it| processes.live(it));
            for process in live.filter(|it| patcher.has_trampolines(*it)) {
                if let Some(thread) = scheduler.threads_of(process).next() {
                    patcher.forget(thread, None);
                }
            }
        }
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let Kernel { processes, hosts, stops, .. } = &self.kernel;
        let cpu_ms = (0..hosts.len()).map(|host| processes.cpu_time_on(host).as_millis());
        tracing::debug!(stops, hosts_cpu_ms = ?Vec::from_iter(cpu_ms), "{} syscalls, {} without a ptrace stop", self.calls(), self.kernel.patched_calls());
        for program in 0..self.kernel.programs.len() {
            // PTRACE_O_EXITKILL covers any failure here.
            let _ = self.kill(program);
        }
    }
}

/// Opens these directories of a new process.
fn open_folders(process: Pid, folders: &[PathBuf]) -> Result<Vec<OwnedFd>, TraceError> {
    let folders = root_of(process).and_then(|root| {
        folders
            .iter()
            .map(|folder| open_path_in(&root, folder, true))
            .collect::<std::io::Result<Vec<_>>>()
    });
    folders.map_err(|error| TraceError::own("open the program's directories", &error))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;

    use super::*;
    use crate::launch::spawn::lock_for_spawn;

    #[test]
    fn a_machine_closes_nothing_while_a_process_is_started() {
        if crate::testing::is_confined() {
            return;
        }
        let changes: [fn(&mut Machine); 3] = [
            |machine| assert_eq!(machine.reset_between(0, 1), 0),
            |machine| {
                let kind = PacketKind::Reset;
                let packet =
                    Packet { connection: 0, to: Side::Caller, from_host: 0, to_host: 1, kind };
                machine.deliver(packet);
            },
            |machine| drop(machine.run(1)),
        ];
        for change in changes {
            let folder = tempfile::tempdir().unwrap();
            let mut machine = Machine::new(1, Vec::new(), folder.path()).unwrap();
            let is_started = AtomicBool::new(false);
            std::thread::scope(|scope| {
                let alone = lock_for_spawn();
                let is_started = &is_started;
                let changed = scope.spawn(move || {
                    change(&mut machine);
                    is_started.load(Ordering::SeqCst)
                });
                std::thread::sleep(Duration::from_millis(50));
                is_started.store(true, Ordering::SeqCst);
                drop(alone);
                assert!(changed.join().unwrap());
            });
        }
    }
}
