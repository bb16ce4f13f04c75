//! The subsystems of a machine, and the ptrace operations that involve several of them.

mod clocks;
mod debugger;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use nix::libc;
use nix::unistd::Pid;

use crate::arch::registers::{Registers, SyscallAbi as _, below_stack};
use crate::arch::{trampoline, vdso_stubs};
use crate::breakpoints::text::Breakpoints;
use crate::clock::host::{ClockKind, HostClock};
use crate::clock::readings::Readings;
use crate::clock::shared_page::SharedPage;
use crate::clock::timers::Timer;
use crate::error::TraceError;
use crate::fs::disk::Disk;
use crate::fs::faults::DiskFaults;
use crate::fs::in_flight::InFlight;
use crate::fs::inodes::{Inodes, Timestamp, timestamp};
use crate::fs::outside::{Actor, Outside};
use crate::fs::watch::{FileEvent, FileOp, Watch};
use crate::gdb::Stub;
use crate::kernel::caveat::Caveat;
use crate::kernel::digest::{Digest, hash};
use crate::kernel::send_samples::SendSamples;
use crate::kernel::view::View;
use crate::limits;
use crate::network::tcp::Network;
use crate::network::unix::UnixSockets;
use crate::patching::patcher::Patcher;
use crate::process::instance::Instance;
use crate::process::pipes::Pipes;
use crate::process::program::{Host, Output};
use crate::process::table::{Process, ProcessTable};
use crate::random::Random;
use crate::scheduler::run_queue::Scheduler;
use crate::scheduler::thread::Thread;
use crate::scheduler::watchdog::{INTERRUPT, Watchdog};
use crate::strace::log::SyscallLog;
use crate::tracee;
use crate::tracee::{Phase, Stop, Until};

pub(crate) struct HostState {
    pub(crate) address: IpAddr,
    pub(crate) name: String,
    pub(crate) clock: HostClock,
    readings: Readings,
    /// Its writes to sockets since the threads last began to run. Those that bypass the tracer also
    /// count if they go to a pipe or an eventfd.
    pub(crate) writes: u64,
}

type Observer = fn(&mut Kernel, usize) -> Result<bool, TraceError>;

/// The context of syscall handlers.
pub(crate) struct Kernel {
    pub(crate) scheduler: Scheduler,
    pub(crate) processes: ProcessTable,
    pub(crate) programs: Vec<Instance>,
    pub(crate) hosts: Vec<HostState>,
    pub(crate) disk_faults: DiskFaults,
    pub(crate) network: Network,
    pub(crate) unix_sockets: UnixSockets,
    pub(crate) patcher: Patcher,
    pub(crate) breakpoints: Breakpoints,
    pub(crate) digest: Digest,
    pub(crate) watchdog: Watchdog,
    pub(crate) outputs: Vec<Output>,
    pub(crate) pipes: Pipes,
    pub(crate) watch: Option<Watch>,
    pub(crate) in_flight: InFlight,
    /// The timers, in creation order.
    pub(crate) timers: Vec<Timer>,
    pub(crate) inodes: Inodes,
    pub(crate) outside: Outside,
    /// Directories, and prefixes of the names that their listings omit.
    pub(crate) hidden: Vec<(PathBuf, String)>,
    /// The latest read from `/proc`: the thread's number, the path, and the normalized text.
    pub(crate) proc_text: Option<(u32, PathBuf, String)>,
    /// A tracee has made a FIFO, so an `open` may block.
    pub(crate) has_fifos: bool,
    pub(crate) view: View,
    pub(crate) send_samples: SendSamples,
    /// Handles a seccomp stop first, and returns whether that completes it.
    observe: Observer,
    pub(crate) caveats: Vec<Caveat>,
    /// The first caveat about a busy loop.
    pub(crate) busy_loop: Option<Caveat>,
    /// The Go programs whose draws could not be keyed, with their hosts.
    pub(crate) unkeyed_programs: BTreeSet<(usize, String)>,
    /// The host under a debugger, and its syscall log.
    pub(crate) inspected: Option<(usize, SyscallLog)>,
    pub(crate) stub: Option<Stub>,
    /// Stops that waitpid reported while another thread was awaited.
    pub(super) pending_stops: BTreeMap<Pid, Stop>,
    page: SharedPage,
    /// The shared page may hold clock reads that have not yet been added to virtual time.
    is_page_ahead: bool,
    patched_calls: u64,
    /// The ptrace stops of all kinds so far.
    pub(crate) stops: u64,
}

impl Kernel {
    pub(crate) fn new(
        seed: u64,
        hosts: Vec<Host>,
        folder: &Path,
        observe: Observer,
    ) -> std::io::Result<Kernel> {
        let network = Network::new(folder, hosts.iter().map(|host| host.address).collect())?;
        let state = |Host { name, address }: Host| HostState {
            address,
            name,
            clock: HostClock::default(),
            readings: Readings::default(),
            writes: 0,
        };
        let page = SharedPage::new(folder)?;

        Ok(Kernel {
            scheduler: Scheduler::new(seed, hosts.len()),
            processes: ProcessTable::default(),
            programs: Vec::new(),
            hosts: hosts.into_iter().map(state).collect(),
            network,
            unix_sockets: UnixSockets::default(),
            disk_faults: DiskFaults::default(),
            patcher: Patcher::new(page.path.clone()),
            breakpoints: Breakpoints::default(),
            digest: Digest::new(),
            watchdog: Watchdog::new()?,
            outputs: Vec::new(),
            pipes: Pipes::default(),
            watch: None,
            in_flight: InFlight::default(),
            timers: Vec::new(),
            inodes: Inodes::new()?,
            outside: Outside::default(),
            hidden: Vec::new(),
            proc_text: None,
            has_fifos: false,
            view: View::default(),
            send_samples: SendSamples::default(),
            observe,
            caveats: Vec::new(),
            busy_loop: None,
            unkeyed_programs: BTreeSet::new(),
            is_page_ahead: false,
            inspected: None,
            stub: None,
            pending_stops: BTreeMap::new(),
            page,
            patched_calls: 0,
            stops: 0,
        })
    }

    /// The number of syscalls that trampolines handled without a ptrace stop.
    pub(crate) fn patched_calls(&self) -> u64 {
        self.patched_calls
    }

    pub(crate) fn process(&self, at: usize) -> &Process {
        &self.processes[self.scheduler[at].process]
    }

    pub(crate) fn host(&self, thread: usize) -> &HostState {
        &self.hosts[self.scheduler[thread].host]
    }

    pub(crate) fn actor(&self, at: usize) -> Actor {
        let Process { host, program, .. } = *self.process(at);
        Actor { host, program, process: self.scheduler[at].process }
    }

    /// The power-loss model of the thread's program, if enabled.
    pub(crate) fn disk_of(&mut self, at: usize) -> Option<&mut Disk> {
        let program = self.process(at).program;
        self.programs[program].disk()
    }

    /// Reports a file event, after all packets that were sent before it.
    pub(crate) fn report_file(&mut self, at: usize, path: PathBuf, op: FileOp) {
        self.report_file_of(self.scheduler[at].host, path, op);
    }

    pub(crate) fn report_file_of(&mut self, host: usize, path: PathBuf, op: FileOp) {
        let Some(watch) = &mut self.watch else { return };
        self.outputs.extend(self.network.drain().into_iter().map(Output::Packet));
        let position = self.outputs.len();
        watch.events.push(FileEvent { position, host, path, op });
    }

    pub(crate) fn random_of(&mut self, at: usize) -> &mut Random {
        let program = self.process(at).program;
        self.programs[program].random()
    }

    /// The timestamp of a change that a thread makes to a file now.
    pub(crate) fn file_time(&self, at: usize) -> Timestamp {
        timestamp(self.host(at).clock.read(ClockKind::Real, self.scheduler.now()))
    }

    pub(crate) fn keeps_journal(&mut self) -> bool {
        self.digest.journal().is_some()
    }

    /// Notes data that a thread got from the real kernel: some aspect of a file.
    pub(crate) fn note_input(
        &mut self,
        at: usize,
        data: &[u8],
        source: impl FnOnce() -> (&'static str, PathBuf),
    ) {
        if let Some(journal) = self.digest.journal() {
            journal.input(self.scheduler[at].number, source(), hash(data));
        }
    }

    /// Resumes a thread until its next intercepted syscall or ptrace event.
    pub(crate) fn run_to_stop(&mut self, at: usize, signal: i32) -> Result<Stop, TraceError> {
        let logged = self.log(at, |log, id, now| {
            // A handler has executed the syscall, and its result is final now.
            if tracee::phase(id) == Some(Phase::Exit) {
                log.exit(id, now);
            }
        });
        self.prepare_resume(at);
        self.resume(at, logged.map_or(Until::Seccomp, |()| Until::SyscallExit), signal)?;
        self.wait_logging(at, logged.is_some())
    }

    /// Waits for the next ptrace stop of the running thread.
    pub(crate) fn wait(&mut self, at: usize) -> Result<Stop, TraceError> {
        self.wait_logging(at, false)
    }

    /// Waits for the next ptrace stop. If `logs` is set, syscall-stops are only logged, because the
    /// scheduler and the clocks must not see them.
    fn wait_logging(&mut self, at: usize, logs: bool) -> Result<Stop, TraceError> {
        let Thread { id, process, .. } = self.scheduler[at];
        self.watchdog.slice(Some((id, self.processes[process].id)));
        let is_leader = id == self.processes[process].id;

        let mut stop = loop {
            if let Some(stop) = self.pending_stops.remove(&id) {
                break stop;
            }
            // A leader's exit is reported only after all other threads are reaped.
            let next = if is_leader { self.wait_with_others(id)? } else { tracee::wait(id)? };
            match next {
                Some(stop) if self.is_gdbs_stop(at, stop) => {}
                Some(Stop::SyscallExit) if logs => {
                    self.log(at, SyscallLog::on_syscall);
                    if self.pause() {
                        break Stop::SyscallExit;
                    }
                }
                Some(Stop::Seccomp) if (self.observe)(self, at)? => {}
                Some(stop) => break stop,
                None => continue,
            }

            // The watchdog's slice goes on, so that it still finds a loop of such stops.
            let until = match self.scheduler[at].is_stepping {
                true => Until::Step,
                false if logs && self.inspected.is_some() => Until::SyscallExit,
                false => Until::Seccomp,
            };
            self.resume(at, until, 0)?;
        };

        self.stops += 1;
        let thread = &mut self.scheduler[at];
        thread.has_interrupt |= self.watchdog.slice(None);
        if stop == Stop::Signal(INTERRUPT) && std::mem::take(&mut thread.has_interrupt) {
            stop = Stop::Interrupt;
        }

        let is_step = thread.is_stepping && stop == Stop::Signal(libc::SIGTRAP);
        // Inside a trampoline, the counters and the queue of wakeups may be half updated.
        let is_anywhere = is_step || stop == Stop::Interrupt;
        if !(is_anywhere && trampoline::contains(thread.registers()?.ip())) {
            self.account_patched_calls(at);
        }
        if stop == Stop::Seccomp && self.record_mapping(at)? {
            return Ok(Stop::Mapping);
        }
        if stop == Stop::Signal(libc::SIGTRAP) && tracee::is_int3(id) {
            let r = self.scheduler[at].registers()?;
            let visit = self.breakpoints.visit_at((process, id), r.ip() - 1, r.sp());
            if let Some((visit, original)) = visit {
                return Ok(Stop::Breakpoint(visit, original));
            }
        }

        match stop {
            Stop::Exited(_) if let Some(state) = self.watchdog.killed_in() => {
                return Err(self.stuck(at, state));
            }
            // These stops occur at nondeterministic points, so they must not advance the clocks.
            Stop::Interrupt | Stop::Group => {}
            _ if is_step => {}
            _ => self.account_clock_reads(at),
        }
        Ok(stop)
    }

    /// Records a pending `mmap` of a file, so that reads of outside files are seen. Returns whether
    /// it needs no handler.
    fn record_mapping(&mut self, at: usize) -> Result<bool, TraceError> {
        let r = self.scheduler[at].registers()?;
        let (protection, flags) = (r.arg(2) as i32, r.arg(3) as i32);
        if r.number() != libc::SYS_mmap || flags & libc::MAP_ANONYMOUS != 0 {
            return Ok(false);
        }
        if let Some(file) = self.process(at).dup_fd(r.arg(4)) {
            self.outside.map(self.actor(at), &file, protection, flags);
        }
        let is_modelled = self.programs[self.process(at).program].traces_mappings;
        Ok(protection & libc::PROT_EXEC == 0 && !(is_modelled && flags & libc::MAP_SHARED != 0))
    }

    pub(crate) fn stuck(&self, at: usize, state: String) -> TraceError {
        let Thread { process, number, .. } = self.scheduler[at];
        TraceError::Stuck { program: self.processes[process].name.clone(), thread: number, state }
    }

    /// At syscall entry, skips the syscall and sets its return value.
    pub(crate) fn skip_syscall(&mut self, at: usize, result: i64) -> Result<(), TraceError> {
        let r = self.scheduler[at].registers()?;
        self.scheduler[at].set_registers(r.with_number(-1).with_result(result))
    }

    /// Executes the pending syscall with modified arguments, then restores the original ones.
    /// Returns its result, or `None` if the thread exited.
    pub(crate) fn execute(
        &mut self,
        at: usize,
        original: &Registers,
        changed: Registers,
    ) -> Result<Option<i64>, TraceError> {
        if changed != self.scheduler[at].registers()? {
            self.scheduler[at].set_registers(changed)?;
        }
        self.scheduler[at].resume(Until::SyscallExit, 0)?;
        match self.wait(at)? {
            Stop::Exited(status) => {
                self.on_thread_exit(at, status)?;
                return Ok(None);
            }
            Stop::Signal(signal) => self.scheduler[at].signal = signal,
            _ => {}
        }
        let after = self.scheduler[at].registers()?;
        let args = std::array::from_fn(|index| original.arg(index));
        let restored = after.with_args(args).with_number(original.number());
        if restored != after {
            self.scheduler[at].set_registers(restored)?;
        }
        Ok(Some(after.result()))
    }

    /// The address of scratch memory in the tracee for a syscall argument.
    pub(crate) fn scratch(&self, at: usize, registers: &Registers, bytes: usize) -> u64 {
        match self.patcher.has_pages(self.scheduler[at].process) {
            true => vdso_stubs::ARGUMENTS,
            false => below_stack(registers, bytes),
        }
    }

    /// Overrides the return value at syscall exit.
    pub(crate) fn override_result(&mut self, at: usize, result: i64) -> Result<(), TraceError> {
        let r = self.scheduler[at].registers()?;
        self.scheduler[at].set_registers(r.with_result(result))
    }

    /// Waits for any tracee, reaping other threads and queueing their stops.
    fn wait_with_others(&mut self, id: Pid) -> Result<Option<Stop>, TraceError> {
        match tracee::wait_for_any()? {
            Some((thread, stop)) if thread == id => Ok(Some(stop)),
            Some((_, Stop::Exited(_))) | None => Ok(None),
            Some((thread, stop)) => {
                self.pending_stops.insert(thread, stop);
                Ok(None)
            }
        }
    }

    /// Records a caveat about a thread's program, once per host.
    pub(crate) fn caveat(&mut self, at: usize, what: String, may_diverge: bool) {
        let (program, host) = (self.process(at).name.clone(), self.host(at).name.clone());
        let caveat = Caveat { program, host, what, may_diverge };
        let has_room = self.caveats.iter().filter(|it| it.may_diverge == may_diverge).count()
            < limits::CAVEATS_MAX;
        if has_room && !self.caveats.contains(&caveat) {
            if let Some(journal) = self.digest.journal() {
                journal.caveat(caveat.clone());
            }
            self.caveats.push(caveat);
        }
    }

    /// Counts the syscalls that bypassed the tracer, and applies their futex wakeups.
    fn account_patched_calls(&mut self, at: usize) {
        let made = self.page.take_spent();
        if made == 0 {
            return;
        }
        let wakes = self.page.take_wakes();
        let wakeups = wakes.len() as u64 + self.page.take_notifications();
        for (address, count) in wakes {
            self.scheduler.futex_wake_private(at, address, count);
        }
        self.scheduler.spend_budget(at, made, wakeups);
        self.hosts[self.scheduler[at].host].writes += self.page.take_writes();
        self.patched_calls += made;
    }
}
