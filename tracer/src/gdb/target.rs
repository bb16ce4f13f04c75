//! Answers gdb's requests, and records its breakpoints and its order to resume.

use std::collections::BTreeSet;
use std::convert::Infallible;

use gdbstub::common::{Signal, Tid};
use gdbstub::target::ext::base::{BaseOps, multithread, reverse_exec};
use gdbstub::target::ext::breakpoints::{self, WatchKind};
use gdbstub::target::ext::{auxv, host_io, thread_extra_info};
use gdbstub::target::{TargetError, TargetResult};
use nix::libc;

use super::inferior::{Inferior, Task};
use super::registers::{Amd64, RegisterFile};
use super::tls;
use super::watchpoints::{SLOTS, Watch};
use crate::fs::mappings::Mapping;

/// The kernel refuses watchpoints from `TASK_SIZE_MAX` on.
const USER_ADDRESSES: u64 = 0x7fff_ffff_f000;

type Done = Result<(), Infallible>;

#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Points {
    pub(super) breakpoints: BTreeSet<u64>,
    pub(super) watches: Vec<Watch>,
}

/// How gdb has resumed the inferior.
#[derive(Clone, Copy, Default)]
pub(super) struct Resume {
    /// The thread that gdb named.
    pub(super) task: Option<Task>,
    pub(super) is_step: bool,
    /// gdb expects no stop of another thread. The others run nevertheless.
    pub(super) is_locked: bool,
    pub(super) is_reverse: bool,
}

pub(super) struct Target {
    pub(super) inferior: Inferior,
    pub(super) points: Points,
    pub(super) resume: Resume,
    /// The breakpoint that gdb removed last, at this stop.
    pub(super) removed: Option<u64>,
    /// The thread whose memory gdb read last. A new watchpoint belongs to its node.
    pub(super) selected: Option<Task>,
    /// The file of `/proc` that gdb has opened.
    pub(super) open_file: Vec<u8>,
    pub(super) nodes: Vec<String>,
    note: fn(&str),
}

impl Target {
    pub(super) fn new(nodes: Vec<String>, note: fn(&str)) -> Target {
        let (inferior, points, resume, open_file) = Default::default();
        Target { inferior, points, resume, removed: None, selected: None, open_file, nodes, note }
    }

    fn refuse<T>(&self, reason: &str) -> TargetResult<T, Self> {
        (self.note)(reason);
        Err(TargetError::Errno(libc::EPERM as u8))
    }

    fn refuse_write(&self) -> TargetResult<(), Self> {
        self.refuse("a replay is read-only: a write or a function call would change the run")
    }

    pub(super) fn selected(&self) -> Task {
        self.selected.unwrap_or(self.inferior.tasks[0])
    }

    /// Answers `qGetTLSAddr:pPID.TID,OFFSET,LINK_MAP`.
    pub(super) fn tls_address(&self, arguments: &str) -> Option<u64> {
        let mut numbers = arguments.rsplit([',', '.']).map(|it| u64::from_str_radix(it, 16).ok());
        let (link_map, offset, id) = (numbers.next()??, numbers.next()??, numbers.next()??);
        let task = self.inferior.task(Tid::new(id as usize)?)?;
        tls::block(task.tid, link_map, &self.inferior.code)?.checked_add(offset)
    }

    fn watches(&self, alias: u64, bytes: u64, kind: WatchKind) -> Vec<Watch> {
        let Task { tid, host, process, .. } = self.selected();
        let address = self.inferior.stacks.resolve(tid, alias);
        let is_shared = Mapping::shared_of(tid).iter().any(|it| it.addresses.contains(&address));
        let owner = (!is_shared).then_some(process);

        // x86 cannot watch reads alone. gdb tells them from writes by the value.
        let includes_reads = kind != WatchKind::Write;
        Watch { host, owner, address, alias, bytes, includes_reads }
            .aligned_parts()
            .take(SLOTS + 1)
            .collect()
    }
}

impl gdbstub::target::Target for Target {
    type Arch = Amd64;
    type Error = Infallible;

    fn base_ops(&mut self) -> BaseOps<'_, Amd64, Infallible> {
        BaseOps::MultiThread(self)
    }

    /// gdb would probe for this packet with an empty write.
    fn use_x_upcase_packet(&self) -> bool {
        false
    }

    /// A child is only more threads of the inferior.
    fn use_fork_stop_reason(&self) -> bool {
        false
    }

    fn use_vfork_stop_reason(&self) -> bool {
        false
    }

    fn support_breakpoints(&mut self) -> Option<breakpoints::BreakpointsOps<'_, Self>> {
        Some(self)
    }

    fn support_host_io(&mut self) -> Option<host_io::HostIoOps<'_, Self>> {
        Some(self)
    }

    fn support_auxv(&mut self) -> Option<auxv::AuxvOps<'_, Self>> {
        Some(self)
    }
}

impl multithread::MultiThreadBase for Target {
    fn read_registers(&mut self, registers: &mut RegisterFile, id: Tid) -> TargetResult<(), Self> {
        *registers = self.inferior.registers(id).ok_or(())?;
        Ok(())
    }

    fn write_registers(&mut self, _: &RegisterFile, _: Tid) -> TargetResult<(), Self> {
        self.refuse_write()
    }

    fn read_addrs(&mut self, start: u64, bytes: &mut [u8], id: Tid) -> TargetResult<usize, Self> {
        self.selected = self.inferior.task(id);
        self.inferior.read(self.selected.ok_or(())?, start, bytes).ok_or(())?;
        Ok(bytes.len())
    }

    fn write_addrs(&mut self, _: u64, _: &[u8], _: Tid) -> TargetResult<(), Self> {
        self.refuse_write()
    }

    fn list_active_threads(&mut self, list: &mut dyn FnMut(Tid)) -> Done {
        self.inferior.tasks.iter().for_each(|it| list(it.id));
        Ok(())
    }

    fn is_thread_alive(&mut self, id: Tid) -> Result<bool, Infallible> {
        Ok(self.inferior.is_alive(id))
    }

    fn support_resume(&mut self) -> Option<multithread::MultiThreadResumeOps<'_, Self>> {
        Some(self)
    }

    fn support_thread_extra_info(
        &mut self,
    ) -> Option<thread_extra_info::ThreadExtraInfoOps<'_, Self>> {
        Some(self)
    }
}

/// A thread gets the signals of the recorded run, whichever gdb passes.
impl multithread::MultiThreadResume for Target {
    fn resume(&mut self) -> Done {
        Ok(())
    }

    fn clear_resume_actions(&mut self) -> Done {
        self.resume = Resume::default();
        Ok(())
    }

    fn set_resume_action_continue(&mut self, id: Tid, _: Option<Signal>) -> Done {
        self.resume.task = self.resume.task.or(self.inferior.task(id));
        Ok(())
    }

    fn support_single_step(&mut self) -> Option<multithread::MultiThreadSingleStepOps<'_, Self>> {
        Some(self)
    }

    fn support_scheduler_locking(
        &mut self,
    ) -> Option<multithread::MultiThreadSchedulerLockingOps<'_, Self>> {
        Some(self)
    }

    fn support_reverse_cont(&mut self) -> Option<reverse_exec::ReverseContOps<'_, Tid, Self>> {
        Some(self)
    }

    fn support_reverse_step(&mut self) -> Option<reverse_exec::ReverseStepOps<'_, Tid, Self>> {
        Some(self)
    }
}

impl multithread::MultiThreadSingleStep for Target {
    fn set_resume_action_step(&mut self, id: Tid, _: Option<Signal>) -> Done {
        (self.resume.task, self.resume.is_step) = (self.inferior.task(id), true);
        Ok(())
    }
}

impl multithread::MultiThreadSchedulerLocking for Target {
    fn set_resume_action_scheduler_lock(&mut self) -> Done {
        self.resume.is_locked = true;
        Ok(())
    }
}

impl reverse_exec::ReverseCont<Tid> for Target {
    fn reverse_cont(&mut self) -> Done {
        self.resume = Resume { is_reverse: true, ..Resume::default() };
        Ok(())
    }
}

impl reverse_exec::ReverseStep<Tid> for Target {
    fn reverse_step(&mut self, id: Tid) -> Done {
        let task = self.inferior.task(id);
        self.resume = Resume { task, is_step: true, is_locked: true, is_reverse: true };
        Ok(())
    }
}

impl breakpoints::Breakpoints for Target {
    fn support_sw_breakpoint(&mut self) -> Option<breakpoints::SwBreakpointOps<'_, Self>> {
        Some(self)
    }

    fn support_hw_watchpoint(&mut self) -> Option<breakpoints::HwWatchpointOps<'_, Self>> {
        Some(self)
    }
}

impl breakpoints::SwBreakpoint for Target {
    fn add_sw_breakpoint(&mut self, address: u64, _: usize) -> TargetResult<bool, Self> {
        let (thread, code) = (self.selected().tid, &mut self.inferior.code);
        if !code.contains(address) && code.is_loaded_in(thread) {
            code.learn(thread);
        }
        if !code.contains(address) {
            return self
                .refuse("a breakpoint must be in the code of the executable or of a library");
        }
        self.points.breakpoints.insert(address);
        Ok(true)
    }

    fn remove_sw_breakpoint(&mut self, address: u64, _: usize) -> TargetResult<bool, Self> {
        self.removed = Some(address);
        self.points.breakpoints.remove(&address);
        Ok(true)
    }
}

impl breakpoints::HwWatchpoint for Target {
    fn add_hw_watchpoint(
        &mut self,
        address: u64,
        bytes: u64,
        kind: WatchKind,
    ) -> TargetResult<bool, Self> {
        let parts = self.watches(address, bytes, kind);
        if self.points.watches.len() + parts.len() > SLOTS {
            return self.refuse("the CPU watches at most four aligned ranges of 8 bytes");
        }
        if parts.iter().any(|it| it.address >= USER_ADDRESSES) {
            return self.refuse("that address is outside the process");
        }
        self.points.watches.extend(parts);
        Ok(true)
    }

    fn remove_hw_watchpoint(
        &mut self,
        address: u64,
        bytes: u64,
        kind: WatchKind,
    ) -> TargetResult<bool, Self> {
        for part in self.watches(address, bytes, kind) {
            let watches = &mut self.points.watches;
            if let Some(at) = watches.iter().position(|it| {
                *it == Watch { host: it.host, owner: it.owner, address: it.address, ..part }
            }) {
                watches.remove(at);
            }
        }
        Ok(true)
    }
}
