//! The syscall ABI.

use nix::libc;

/// The general registers of a thread.
pub(crate) type Registers = libc::user_regs_struct;

/// The length of the `syscall` instruction.
pub(crate) const SYSCALL_BYTES: u64 = 2;
/// The one-byte breakpoint instruction.
pub(crate) const INT3: u8 = 0xcc;
/// The ABI's red zone, with a margin.
const RED_ZONE_BYTES: u64 = 1_024;

/// The registers that identify an iteration of a spin loop: instruction and stack pointer first.
pub(crate) type Snapshot = [u64; 18];

/// Register access by role.
pub(crate) trait SyscallAbi: Sized {
    fn number(&self) -> i64;
    /// A syscall argument, numbered from 0.
    fn arg(&self, index: usize) -> u64;
    fn result(&self) -> i64;
    fn ip(&self) -> u64;
    fn sp(&self) -> u64;
    fn snapshot(&self) -> Snapshot;
    /// Sets the syscall number. A number of -1 makes the kernel skip the syscall.
    fn with_number(self, number: i64) -> Self;
    fn with_arg(self, index: usize, value: u64) -> Self;
    fn with_result(self, result: i64) -> Self;
    fn with_sp(self, sp: u64) -> Self;
    /// Prepares to execute the `syscall` instruction at `ip`.
    fn calling(self, ip: u64, number: i64) -> Self;

    fn with_args(self, args: [u64; 6]) -> Self {
        (0..6).fold(self, |registers, index| registers.with_arg(index, args[index]))
    }
}

impl SyscallAbi for Registers {
    fn number(&self) -> i64 {
        self.orig_rax as i64
    }

    fn arg(&self, index: usize) -> u64 {
        [self.rdi, self.rsi, self.rdx, self.r10, self.r8, self.r9][index]
    }

    fn result(&self) -> i64 {
        self.rax as i64
    }

    fn ip(&self) -> u64 {
        self.rip
    }

    fn sp(&self) -> u64 {
        self.rsp
    }

    fn snapshot(&self) -> Snapshot {
        [
            self.rip,
            self.rsp,
            self.rax,
            self.rbx,
            self.rcx,
            self.rdx,
            self.rsi,
            self.rdi,
            self.rbp,
            self.r8,
            self.r9,
            self.r10,
            self.r11,
            self.r12,
            self.r13,
            self.r14,
            self.r15,
            self.eflags,
        ]
    }

    fn with_number(self, number: i64) -> Self {
        Registers { orig_rax: number as u64, ..self }
    }

    fn with_arg(mut self, index: usize, value: u64) -> Self {
        let Registers { rdi, rsi, rdx, r10, r8, r9, .. } = &mut self;
        *[rdi, rsi, rdx, r10, r8, r9][index] = value;
        self
    }

    fn with_result(self, result: i64) -> Self {
        Registers { rax: result as u64, ..self }
    }

    fn with_sp(self, sp: u64) -> Self {
        Registers { rsp: sp, ..self }
    }

    fn calling(self, ip: u64, number: i64) -> Self {
        Registers { rip: ip, rax: number as u64, ..self }
    }
}

/// The registers after `code`, if it is `rdtsc` or `rdtscp`.
pub(crate) fn after_rdtsc(
    r: Registers,
    code: [u8; 3],
    counter: impl FnOnce() -> u64,
) -> Option<Registers> {
    let (rip, rcx) = match code {
        [0x0f, 0x31, _] => (r.rip + 2, r.rcx),
        [0x0f, 0x01, 0xf9] => (r.rip + 3, 0),
        _ => return None,
    };
    let counter = counter();
    Some(Registers { rax: counter & 0xffff_ffff, rdx: counter >> 32, rcx, rip, ..r })
}

/// Scratch space below the red zone. Only a fallback: some runtimes have small stacks.
pub(crate) fn below_stack(registers: &Registers, bytes: usize) -> u64 {
    (registers.rsp - RED_ZONE_BYTES - bytes as u64) & !15
}
