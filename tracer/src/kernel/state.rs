//! The subsystems of a machine, and the ptrace operations that involve several of them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use nix::unistd::Pid;

use crate::arch::registers::{Registers, SYSCALL_BYTES, SyscallAbi as _, below_stack};
use crate::arch::vdso_stubs;
use crate::clock::host::{ClockKind, HostClock};
use crate::clock::shared_page::SharedPage;
use crate::error::TraceError;
use crate::fs::disk::Disk;
use crate::fs::faults::DiskFaults;
use crate::fs::in_flight::InFlight;
use crate::fs::watch::{FileEvent, FileOp, Watch};
use crate::kernel::journal::Digest;
use crate::network::tcp::Network;
use crate::patching::patcher::Patcher;
use crate::process::instance::Instance;
use crate::process::program::{Host, Output};
use crate::process::table::{Process, ProcessTable};
use crate::random::Random;
use crate::scheduler::run_queue::Scheduler;
use crate::scheduler::thread::{Sink, Thread};
use crate::scheduler::watchdog::Watchdog;
use crate::strace::log::SyscallLog;
use crate::tracee;
use crate::tracee::{Phase, Stop, Until};

pub(crate) struct HostState {
    pub(crate) address: IpAddr,
    pub(crate) name: String,
    pub(crate) clock: HostClock,
}

/// The context of syscall handlers.
pub(crate) struct Kernel {
    pub(crate) scheduler: Scheduler,
    pub(crate) processes: ProcessTable,
    pub(crate) programs: Vec<Instance>,
    pub(crate) hosts: Vec<HostState>,
    pub(crate) disk_faults: DiskFaults,
    pub(crate) network: Network,
    pub(crate) patcher: Patcher,
    pub(crate) digest: Digest,
    pub(crate) watchdog: Watchdog,
    pub(crate) outputs: Vec<Output>,
    pub(crate) watch: Option<Watch>,
    pub(crate) in_flight: InFlight,
    /// The host under a debugger, and its syscall log.
    pub(crate) inspected: Option<(usize, SyscallLog)>,
    /// Stops that waitpid reported while another thread was awaited.
    pub(super) pending_stops: BTreeMap<Pid, Stop>,
    page: SharedPage,
    patched_calls: u64,
}

impl Kernel {
    pub(crate) fn new(seed: u64, hosts: Vec<Host>, folder: &Path) -> std::io::Result<Kernel> {
        let network = Network::new(folder, hosts.iter().map(|host| host.address).collect())?;
        let state =
            |Host { name, address }: Host| HostState { address, name, clock: HostClock::default() };
        let page = SharedPage::new(folder)?;
        Ok(Kernel {
            scheduler: Scheduler::new(seed, hosts.len()),
            processes: ProcessTable::default(),
            programs: Vec::new(),
            hosts: hosts.into_iter().map(state).collect(),
            network,
            disk_faults: DiskFaults::default(),
            patcher: Patcher::new(page.path.clone()),
            digest: Digest::new(),
            watchdog: Watchdog::new()?,
            outputs: Vec::new(),
            watch: None,
            in_flight: InFlight::default(),
            inspected: None,
            pending_stops: BTreeMap::new(),
            page,
            patched_calls: 0,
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

    /// Calls `write` with the TID and the time, if the thread's syscalls are being logged.
    pub(crate) fn log<T>(
        &mut self,
        at: usize,
        write: impl FnOnce(&mut SyscallLog, Pid, u64) -> T,
    ) -> Option<T> {
        let (host, log) = self.inspected.as_mut()?;
        let (thread, now) = (&self.scheduler[at], self.scheduler.now());
        (thread.host == *host && log.request.follows(now)).then(|| write(log, thread.id, now))
    }

    /// Whether the debugger's time or breakpoint has been reached.
    pub(crate) fn is_frozen(&self) -> bool {
        self.inspected.as_ref().is_some_and(|(_, log)| {
            log.hit.is_some() || log.request.deadline().is_some_and(|at| self.scheduler.now() >= at)
        })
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
        self.scheduler[at]
            .resume(logged.map_or(Until::Seccomp, |()| Until::SyscallExit), signal)?;
        self.wait_logging(at, logged.is_some())
    }

    /// Waits for the next ptrace stop of the running thread.
    pub(crate) fn wait(&mut self, at: usize) -> Result<Stop, TraceError> {
        self.wait_logging(at, false)
    }

    /// With `logs`, syscall-stops only go to the log: the scheduler and the clocks must not see them.
    fn wait_logging(&mut self, at: usize, logs: bool) -> Result<Stop, TraceError> {
        let Thread { id, process, .. } = self.scheduler[at];
        self.watchdog.slice(Some((id, self.processes[process].id)));
        let sink = self.scheduler[at].writes_to.take();
        let is_leader = id == self.processes[process].id;
        let stop = loop {
            if let Some(stop) = self.pending_stops.remove(&id) {
                break stop;
            }
            let stop = match sink {
                Some(_) => tracee::try_wait(id)?,
                // A leader's exit is reported only after all other threads are reaped.
                None if is_leader => self.wait_with_others(id)?,
                None => tracee::wait(id)?,
            };
            match (stop, sink) {
                (Some(Stop::SyscallExit), _) if logs => {
                    self.log(at, SyscallLog::on_syscall);
                    if self.is_frozen() {
                        break Stop::SyscallExit;
                    }
                    tracee::resume(id, Until::SyscallExit, 0)?;
                }
                (Some(stop), _) => break stop,
                // Drain only once the write blocks; otherwise real timing would leak in.
                (None, Some(sink)) if tracee::is_sleeping(id) => self.drain_blocked_write(at, sink),
                (None, Some(_)) => std::thread::yield_now(),
                (None, None) => {}
            }
        };
        self.watchdog.slice(None);
        self.account_patched_calls(at);
        if let Stop::Exited(_) = stop {
            if let Some(state) = self.watchdog.killed_in() {
                return Err(self.stuck(at, state));
            }
        } else {
            self.account_clock_reads(at);
        }
        Ok(stop)
    }

    /// Publishes the host's clocks and the syscall budget in the shared page.
    pub(crate) fn prepare_resume(&mut self, at: usize) {
        let clock = self.host(at).clock;
        let [monotonic, real] = [ClockKind::Monotonic, ClockKind::Real]
            .map(|kind| clock.read(kind, self.scheduler.now()));
        self.page.set_time(monotonic, real);
        if self.patcher.has_trampolines(self.scheduler[at].process) {
            self.page.allow(self.scheduler.budget());
        }
    }

    pub(crate) fn stuck(&self, at: usize, state: String) -> TraceError {
        let Thread { process, number, .. } = self.scheduler[at];
        TraceError::Stuck {
            program: self.programs[self.processes[process].program].name().to_owned(),
            thread: number,
            state,
        }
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
        self.scheduler[at].set_registers(changed)?;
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
        self.scheduler[at].set_registers(after.with_args(args))?;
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

    /// At syscall exit, rewinds to the `syscall` instruction.
    pub(crate) fn restart_syscall(
        &mut self,
        at: usize,
        original: &Registers,
    ) -> Result<(), TraceError> {
        let r = self.scheduler[at].registers()?;
        self.scheduler[at].set_registers(r.calling(r.ip() - SYSCALL_BYTES, original.number()))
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

    fn drain_blocked_write(&mut self, at: usize, sink: Sink) {
        match sink {
            Sink::Connection(connection, side) => {
                self.network.drain_blocked_write(connection, side)
            }
            Sink::Stdout => {
                let program = self.process(at).program;
                self.programs[program].read_stdout();
            }
        }
    }

    /// Advances virtual time by the cost of the thread's vDSO clock reads.
    fn account_clock_reads(&mut self, at: usize) {
        let passed = self.page.take_elapsed();
        if passed > 0 {
            let clock = self.host(at).clock;
            let reading = clock.read(ClockKind::Monotonic, self.scheduler.now()) + passed;
            self.scheduler.advance_to(clock.after(self.scheduler.now(), passed));
            // Rounding must not make the clock go backwards.
            while clock.read(ClockKind::Monotonic, self.scheduler.now()) < reading {
                self.scheduler.advance_to(self.scheduler.now() + 1);
            }
        }
    }

    /// Counts the syscalls that bypassed the tracer, and applies their futex wakeups.
    fn account_patched_calls(&mut self, at: usize) {
        let made = self.page.take_spent();
        if made == 0 {
            return;
        }
        for (address, count) in self.page.take_wakes() {
            self.scheduler.futex_wake_private(at, address, count);
        }
        self.scheduler.spend_budget(at, made);
        self.patched_calls += made;
    }
}
