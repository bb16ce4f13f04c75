//! Replacements for the vDSO functions that read virtual time from the shared page.

use nix::libc;

use crate::clock::shared_page;

/// The address of the stubs in every tracee.
pub(crate) const PAGE: u64 = shared_page::ADDRESS - PAGE_BYTES;
pub(crate) const PAGE_BYTES: u64 = 4_096;
/// Scratch space for syscall arguments. One buffer suffices: one thread runs at a time.
pub(crate) const ARGUMENTS: u64 = PAGE + 2_048;
/// The alignment of the stubs.
pub(crate) const FUNCTION_BYTES: u64 = 128;

/// The replaced vDSO functions, in the order of their stubs.
pub(crate) const REPLACED: [&str; 5] = [
    "__vdso_clock_gettime",
    "__vdso_gettimeofday",
    "__vdso_time",
    "__vdso_getcpu",
    "__vdso_getrandom",
];

// The stubs follow the C ABI and clobber only caller-saved registers.
std::arch::global_asm!(
    ".pushsection .text.whitewater_tracer, \"ax\"",
    ".globl whitewater_tracer_clocks",
    ".globl whitewater_tracer_clocks_end",
    ".balign 128",
    "whitewater_tracer_clocks:",
    // clock_gettime(clock, time)
    "cmp edi, {tai}",
    "je 11f",
    "cmp edi, {boottime_alarm}",
    "jg 18f",
    "11: movabs r8, {clock}",
    "12: mov rax, [r8 + 16]",
    "xadd [r8], rax",
    "cmp rax, [r8 + 24]",
    "jae 13f",
    "mov rcx, [r8 + 32]",
    "cmp edi, 0",
    "je 2f",
    "cmp edi, {coarse}",
    "je 2f",
    "cmp edi, {tai}",
    "jne 3f",
    "2: add rax, [r8 + 8]",
    "mov rcx, [r8 + 40]",
    "3: add [r8 + 8], rcx",
    "xor edx, edx",
    "mov ecx, 1000000000",
    "div rcx",
    "mov [rsi], rax",
    "mov [rsi + 8], rdx",
    "xor eax, eax",
    "ret",
    // Too many consecutive reads: yield.
    "13: mov eax, {sched_yield}",
    "syscall",
    "jmp 12b",
    // The syscall decides on any other clock.
    "18: mov eax, {clock_gettime}",
    "syscall",
    "ret",
    ".balign 128",
    // gettimeofday(time, zone)
    "test rdi, rdi",
    "jz 4f",
    "movabs r8, {clock}",
    "14: mov rax, [r8 + 16]",
    "xadd [r8], rax",
    "cmp rax, [r8 + 24]",
    "jae 15f",
    "mov rcx, [r8 + 40]",
    "xadd [r8 + 8], rcx",
    "add rax, rcx",
    "xor edx, edx",
    "mov ecx, 1000000000",
    "div rcx",
    "mov [rdi], rax",
    "mov rax, rdx",
    "xor edx, edx",
    "mov ecx, 1000",
    "div rcx",
    "mov [rdi + 8], rax",
    "4: xor eax, eax",
    "ret",
    "15: mov eax, {sched_yield}",
    "syscall",
    "jmp 14b",
    ".balign 128",
    // time(time)
    "movabs r8, {clock}",
    "16: mov rax, [r8 + 16]",
    "xadd [r8], rax",
    "cmp rax, [r8 + 24]",
    "jae 17f",
    "mov rcx, [r8 + 32]",
    "xadd [r8 + 8], rcx",
    "add rax, rcx",
    "xor edx, edx",
    "mov ecx, 1000000000",
    "div rcx",
    "test rdi, rdi",
    "jz 5f",
    "mov [rdi], rax",
    "5: ret",
    "17: mov eax, {sched_yield}",
    "syscall",
    "jmp 16b",
    ".balign 128",
    // getcpu(processor, node)
    "test rdi, rdi",
    "jz 6f",
    "mov dword ptr [rdi], 0",
    "6: test rsi, rsi",
    "jz 7f",
    "mov dword ptr [rsi], 0",
    "7: xor eax, eax",
    "ret",
    ".balign 128",
    // getrandom: ENOSYS makes the caller fall back to the syscall.
    "mov rax, {enosys}",
    "ret",
    "whitewater_tracer_clocks_end:",
    ".popsection",
    clock = const shared_page::ADDRESS,
    sched_yield = const libc::SYS_sched_yield,
    clock_gettime = const libc::SYS_clock_gettime,
    boottime_alarm = const libc::CLOCK_BOOTTIME_ALARM,
    coarse = const libc::CLOCK_REALTIME_COARSE,
    tai = const libc::CLOCK_TAI,
    enosys = const -(libc::ENOSYS as i64),
);

unsafe extern "C" {
    static whitewater_tracer_clocks: [u8; 0];
    static whitewater_tracer_clocks_end: [u8; 0];
}

pub(crate) fn code() -> &'static [u8] {
    let (from, to) = (&raw const whitewater_tracer_clocks, &raw const whitewater_tracer_clocks_end);
    // SAFETY: the symbols delimit the read-only code above.
    unsafe { std::slice::from_raw_parts(from.cast::<u8>(), to.addr() - from.addr()) }
}

/// The offset of the first `syscall` instruction.
pub(crate) fn find_syscall(code: &[u8]) -> Option<u64> {
    code.windows(2).position(|instruction| instruction == [0x0f, 0x05]).map(|at| at as u64)
}

pub(crate) fn absolute_jump(target: u64) -> [u8; 16] {
    // movabs rax, ADDRESS; jmp rax
    let mut jump = [0x90; 16];
    jump[..2].copy_from_slice(&[0x48, 0xb8]);
    jump[2..10].copy_from_slice(&target.to_le_bytes());
    jump[10..12].copy_from_slice(&[0xff, 0xe0]);
    jump
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stubs_fit_their_slots() {
        assert!(code().len() as u64 <= ARGUMENTS - PAGE);
        let others = FUNCTION_BYTES * (REPLACED.len() as u64 - 1);
        assert!((others..others + FUNCTION_BYTES).contains(&(code().len() as u64)));
    }
}
