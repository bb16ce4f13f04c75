//! vDSO patching and syscall injection.
//!
//! The vDSO reads clocks without a syscall. Its functions are overwritten with jumps to stubs that
//! read and advance virtual time in the shared page.

use std::ffi::CStr;

use nix::libc;
use nix::sys::ptrace;
use nix::unistd::Pid;

use crate::arch::registers::SyscallAbi as _;
use crate::arch::vdso_stubs::{ARGUMENTS, PAGE_BYTES, code};
use crate::arch::vdso_stubs::{FUNCTION_BYTES, PAGE, REPLACED, absolute_jump, find_syscall};
use crate::clock::shared_page;
use crate::error::TraceError;
use crate::patching::vdso_image::function;
use crate::patching::vdso_image::read_image;
use crate::tracee;
use crate::tracee::{Stop, Until};

/// Whether an instruction is in the code that replaces the vDSO.
pub(crate) fn is_in_stubs(address: u64) -> bool {
    (PAGE..PAGE + code().len() as u64).contains(&address)
}

/// Injects syscalls into a tracee that is stopped after exec.
pub(crate) struct Injector {
    pub(crate) process: Pid,
    /// The address of a `syscall` instruction.
    instruction: u64,
}

impl Injector {
    /// For a process in which the stubs are mapped.
    pub(crate) fn with_stubs(process: Pid) -> Injector {
        let call = find_syscall(code()).expect("the stubs call sched_yield");
        Injector { process, instruction: PAGE + call }
    }

    fn call(&self, number: i64, arguments: [u64; 6]) -> Result<i64, TraceError> {
        inject_syscall(self.process, self.instruction, number, arguments)
    }

    /// Maps anonymous memory at a fixed address. Returns whether that succeeded.
    pub(crate) fn map(&self, at: u64, bytes: u64, access: i32) -> Result<bool, TraceError> {
        self.map_file(at, bytes, access, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS, u64::MAX)
    }

    fn map_file(
        &self,
        at: u64,
        bytes: u64,
        access: i32,
        how: i32,
        file: u64,
    ) -> Result<bool, TraceError> {
        let how = how | libc::MAP_FIXED_NOREPLACE;
        let mapped = self.call(libc::SYS_mmap, [at, bytes, access as u64, how as u64, file, 0])?;
        Ok(mapped == at as i64)
    }
}

/// Maps the stubs and the shared page (the file `clocks`), and redirects the vDSO. `None` if that
/// is impossible.
pub(crate) fn replace(
    process: Pid,
    image_at: u64,
    clocks: &CStr,
) -> Result<Option<Injector>, TraceError> {
    let Some(image) = read_image(process, image_at) else { return Ok(None) };
    let Some(call) = find_syscall(&image) else { return Ok(None) };
    let injector = Injector { process, instruction: image_at + call };
    let access = libc::PROT_READ | libc::PROT_WRITE;
    if !injector.map(PAGE, PAGE_BYTES, access | libc::PROT_EXEC)?
        || !tracee::write(process, PAGE, code())
        || !tracee::write(process, ARGUMENTS, clocks.to_bytes_with_nul())
    {
        return Ok(None);
    }
    let Ok(file) =
        u64::try_from(injector.call(libc::SYS_open, [ARGUMENTS, libc::O_RDWR as u64, 0, 0, 0, 0])?)
    else {
        return Ok(None);
    };
    let is_mapped =
        injector.map_file(shared_page::ADDRESS, PAGE_BYTES, access, libc::MAP_SHARED, file)?;
    injector.call(libc::SYS_close, [file, 0, 0, 0, 0, 0])?;
    if !is_mapped {
        return Ok(None);
    }
    for (number, name) in (0..).zip(REPLACED) {
        let Some(at) = function(&image, name) else { continue };
        let jump = absolute_jump(PAGE + FUNCTION_BYTES * number);
        for (word, offset) in jump.as_chunks::<8>().0.iter().zip([0, 8]) {
            let address = (image_at + at + offset) as ptrace::AddressType;
            if ptrace::write(process, address, i64::from_le_bytes(*word)).is_err() {
                return Ok(None);
            }
        }
    }
    // The vDSO's own `syscall` instruction may have been overwritten.
    Ok(Some(Injector::with_stubs(process)))
}

/// Executes a syscall in the tracee, and restores its registers.
pub(crate) fn inject_syscall(
    process: Pid,
    instruction: u64,
    number: i64,
    args: [u64; 6],
) -> Result<i64, TraceError> {
    let before = tracee::registers(process)?;
    let call = before.calling(instruction, number).with_number(-1).with_args(args);
    tracee::set_registers(process, call)?;
    // Wait for the entry and exit stops; a seccomp stop may come between them.
    let mut ends = 0;
    while ends < 2 {
        tracee::resume(process, Until::SyscallExit, 0)?;
        let stop = loop {
            if let Some(stop) = tracee::wait(process)? {
                break stop;
            }
        };
        ends += u32::from(stop == Stop::SyscallExit);
    }
    let returned = tracee::registers(process)?.result();
    tracee::set_registers(process, before)?;
    Ok(returned)
}
