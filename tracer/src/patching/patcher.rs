//! The patch state of each process, and its bitmap of non-blocking descriptors.

use std::ffi::CString;
use std::os::fd::OwnedFd;

use nix::libc;
use nix::sys::ptrace;
use nix::sys::stat::SFlag;
use nix::unistd::Pid;
use rustc_hash::FxHashMap;
use rustix::net::SocketType;
use rustix::net::sockopt::socket_type;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::arch::sites::sites_of;
use crate::arch::trampoline::{BITMAP, CODE, DESCRIPTORS, JUMP_BYTES, SLOT_BYTES, code_for};
use crate::arch::trampoline::{PAGE_BYTES, jump, template};
use crate::error::TraceError;
use crate::patching::vdso;
use crate::patching::vdso::Injector;
use crate::process::table::ProcessIndex;
use crate::scheduler::thread::Thread;
use crate::tracee;
use crate::tracee::CloneKind;

/// The environment variable that disables syscall patching, unless it is empty or `0`.
const DISABLE: &str = "WHITEWATER_NO_SYSCALL_PATCHING";

/// Whether a trampoline could have handled this syscall.
pub(crate) fn is_patchable(r: &Registers) -> bool {
    match r.number() {
        libc::SYS_read | libc::SYS_write | libc::SYS_writev => true,
        libc::SYS_futex => r.arg(1) as i32 == libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG,
        _ => false,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Patches {
    VdsoOnly,
    /// The process has trampolines, but no further descriptor may be marked non-blocking, because
    /// processes with different descriptor tables share the bitmap.
    Frozen,
    Active,
}

pub(crate) struct Patcher {
    patches_syscalls: bool,
    processes: FxHashMap<ProcessIndex, Patches>,
    /// The file behind the shared page.
    page_path: CString,
}

impl Patcher {
    pub(crate) fn new(page_path: CString) -> Patcher {
        let patches_syscalls =
            std::env::var_os(DISABLE).is_none_or(|it| it.is_empty() || it == "0");
        Patcher { patches_syscalls, processes: FxHashMap::default(), page_path }
    }

    /// Patches a process after `execve`. Returns false if its vDSO cannot be redirected.
    pub(crate) fn install(
        &mut self,
        process: ProcessIndex,
        id: Pid,
        vdso_base: u64,
    ) -> Result<bool, TraceError> {
        let Some(injector) = vdso::replace(id, vdso_base, &self.page_path)? else {
            return Ok(false);
        };
        let is_active = self.patches_syscalls && install_trampolines(&injector)?;
        self.processes.insert(process, if is_active { Patches::Active } else { Patches::VdsoOnly });
        Ok(true)
    }

    /// Leaves the syscall sites of later programs unpatched.
    pub(crate) fn disable(&mut self) {
        self.patches_syscalls = false;
    }

    pub(crate) fn reset(&mut self, process: ProcessIndex) {
        self.processes.remove(&process);
    }

    /// A child copies its parent's address space, or shares it after `vfork`.
    pub(crate) fn inherit(&mut self, parent: ProcessIndex, child: ProcessIndex, kind: CloneKind) {
        if let Some(&patches) = self.processes.get(&parent) {
            self.processes.insert(child, patches);
        }
        if kind == CloneKind::Vfork {
            self.freeze(child);
        }
    }

    pub(crate) fn freeze(&mut self, process: ProcessIndex) {
        if self.has_trampolines(process) {
            self.processes.insert(process, Patches::Frozen);
        }
    }

    pub(crate) fn has_pages(&self, process: ProcessIndex) -> bool {
        self.processes.contains_key(&process)
    }

    pub(crate) fn has_trampolines(&self, process: ProcessIndex) -> bool {
        matches!(self.processes.get(&process), Some(Patches::Active | Patches::Frozen))
    }

    /// Lets later reads and writes of a non-blocking descriptor bypass the tracer.
    pub(crate) fn mark_nonblocking(
        &self,
        thread: &Thread,
        r: &Registers,
        descriptor: &OwnedFd,
        kind: SFlag,
    ) {
        if !is_patchable(r) || self.processes.get(&thread.process) != Some(&Patches::Active) {
            return;
        }
        // A trampoline would count a write to a log.
        if thread.role.is_some() && matches!(r.arg(0), 1 | 2) {
            return;
        }
        // Datagrams must be intercepted. Anonymous inodes such as eventfd have no file type.
        let is_plain = match kind {
            SFlag::S_IFSOCK => socket_type(descriptor) == Ok(SocketType::STREAM),
            SFlag::S_IFIFO => true,
            kind => kind.is_empty(),
        };
        if is_plain {
            set_bit(thread.id, r.arg(0), true);
        }
    }

    /// Removes one descriptor from the bitmap, or all.
    pub(crate) fn forget(&self, thread: &Thread, descriptor: Option<u64>) {
        match descriptor {
            _ if !self.has_trampolines(thread.process) => {}
            Some(descriptor) => set_bit(thread.id, descriptor, false),
            None => _ = tracee::write(thread.id, BITMAP, &[0; PAGE_BYTES as usize]),
        }
    }
}

fn set_bit(thread: Pid, descriptor: u64, value: bool) {
    let descriptor = u64::from(descriptor as u32);
    let (address, bit) = (BITMAP + descriptor / 8, 1 << (descriptor % 8));
    if descriptor < DESCRIPTORS
        && let Some([bits]) = tracee::read(thread, address)
        && (bits & bit != 0) != value
    {
        tracee::write(thread, address, &[bits ^ bit]);
    }
}

/// Patches the syscall sites of a new image. Returns whether trampolines were mapped.
fn install_trampolines(injector: &Injector) -> Result<bool, TraceError> {
    let process = injector.process;
    // If the process has died, the next resume reports it.
    let sites = sites_of(process).unwrap_or_default();
    let slots = (0..PAGE_BYTES).step_by(SLOT_BYTES).map(|offset| CODE + offset);
    let known = sites.iter().filter_map(|site| Some((site, template(site.call)?)));
    let filled: Vec<_> = known.zip(slots).collect();
    let access = libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC;
    if filled.is_empty() || !injector.map(CODE, 2 * PAGE_BYTES, access)? {
        return Ok(false);
    }
    for ((site, template), slot) in filled {
        let there = site.address as ptrace::AddressType;
        let Ok(word) = ptrace::read(process, there) else { break };
        let mut word = word.to_le_bytes();
        word[..JUMP_BYTES].copy_from_slice(&jump(site.address, slot));
        if !tracee::write(process, slot, &code_for(slot, site, template))
            || ptrace::write(process, there, i64::from_le_bytes(word)).is_err()
        {
            break;
        }
    }
    Ok(true)
}
