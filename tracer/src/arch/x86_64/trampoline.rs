//! Trampolines for patched syscall sites.

use nix::libc;
use seccompiler::sock_filter;

use crate::arch::registers::SYSCALL_BYTES;
use crate::arch::sites::Site;
use crate::clock::shared_page;

/// The trampoline page: below non-PIE executables, and within reach of a 32-bit jump.
pub(crate) const CODE: u64 = 0x10_0000;
pub(crate) const PAGE_BYTES: u64 = 4_096;
/// The bitmap of non-blocking descriptors.
pub(crate) const BITMAP: u64 = CODE + PAGE_BYTES;
pub(crate) const DESCRIPTORS: u64 = PAGE_BYTES * 8;
/// The space for one trampoline.
pub(crate) const SLOT_BYTES: usize = 128;
pub(crate) const JMP_REL32: u8 = 0xe9;
pub(crate) const JUMP_BYTES: usize = 5;
pub(crate) const NOP: u8 = 0x90;
/// The space for the relocated instruction that followed `syscall`.
pub(crate) const NEXT_BYTES: usize = 6;
/// The size of a read or write of an eventfd, by which runtimes wake their own threads.
pub(crate) const NOTIFICATION_BYTES: u64 = 8;

// `syscall` clobbers rcx and r11, so both are free as scratch registers.
std::arch::global_asm!(
    ".pushsection .text.whitewater_trampolines, \"ax\"",
    ".globl whitewater_trampoline",
    ".globl whitewater_trampoline_passed",
    ".globl whitewater_trampoline_end",
    ".globl whitewater_wake",
    ".globl whitewater_wake_end",
    ".balign 128",
    // Generic site: read, write and writev on marked descriptors bypass the tracer.
    "whitewater_trampoline:",
    "cmp eax, {writev}",
    "je 4f",
    "cmp eax, {write}",
    "ja 2f",
    "4: cmp edi, {descriptors}",
    "jae 2f",
    "bt dword ptr [{table}], edi",
    "jnc 2f",
    "movabs rcx, {budget}",
    "dec qword ptr [rcx]",
    "js 2f",
    "cmp eax, {write}",
    "jb 6f",
    "inc qword ptr [rcx + {writes} - {budget}]",
    "6: cmp rdx, {notification_bytes}",
    "jne 5f",
    "inc qword ptr [rcx + {notifications} - {budget}]",
    // Reset the clock-read limit, as a ptrace stop would.
    "5: mov r11, [rcx + {monotonic} - {budget}]",
    "add r11, [rcx + {reads} - {budget}]",
    "mov [rcx + {yield_at} - {budget}], r11",
    "syscall",
    "whitewater_trampoline_passed:",
    "jmp 3f",
    "2: syscall",
    "3: .skip {next}, {nop}",
    ".byte {jump}, 0, 0, 0, 0",
    "whitewater_trampoline_end:",
    ".balign 128",
    // FUTEX_WAKE_PRIVATE is deferred to the next stop and returns 0; Go ignores the count.
    "whitewater_wake:",
    "cmp esi, {wake}",
    "jne 2f",
    "movabs rcx, {woken}",
    "mov r11, [rcx]",
    "cmp r11, {wakes_max}",
    "jae 2f",
    "dec qword ptr [rcx + {budget} - {woken}]",
    "js 2f",
    "inc qword ptr [rcx]",
    "shl r11, 4",
    "mov [rcx + r11 + {wakes} - {woken}], rdi",
    "mov [rcx + r11 + {wakes} - {woken} + 8], rdx",
    "mov r11, [rcx + {monotonic} - {woken}]",
    "add r11, [rcx + {reads} - {woken}]",
    "mov [rcx + {yield_at} - {woken}], r11",
    "xor eax, eax",
    "jmp 3f",
    "2: syscall",
    "3: .skip {next}, {nop}",
    ".byte {jump}, 0, 0, 0, 0",
    "whitewater_wake_end:",
    ".popsection",
    write = const libc::SYS_write,
    writev = const libc::SYS_writev,
    descriptors = const DESCRIPTORS,
    table = const BITMAP,
    monotonic = const shared_page::MONOTONIC,
    yield_at = const shared_page::YIELD_AT,
    reads = const shared_page::READS_NS,
    notification_bytes = const NOTIFICATION_BYTES,
    notifications = const shared_page::NOTIFICATIONS,
    writes = const shared_page::WRITES,
    budget = const shared_page::BUDGET,
    woken = const shared_page::WOKEN,
    wakes = const shared_page::WAKES,
    wakes_max = const shared_page::WAKES_MAX,
    wake = const libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG,
    next = const NEXT_BYTES,
    nop = const NOP,
    jump = const JMP_REL32,
);

unsafe extern "C" {
    static whitewater_trampoline: [u8; 0];
    static whitewater_trampoline_passed: [u8; 0];
    static whitewater_trampoline_end: [u8; 0];
    static whitewater_wake: [u8; 0];
    static whitewater_wake_end: [u8; 0];
}

/// The template for a site with this syscall number; `call` is `None` if the number is not
/// constant. Returns `None` if the syscall must always trap.
pub(crate) fn template(call: Option<u32>) -> Option<&'static [u8]> {
    let (from, to) = match call.map(i64::from) {
        None | Some(libc::SYS_read | libc::SYS_write) => {
            (&raw const whitewater_trampoline, &raw const whitewater_trampoline_end)
        }
        Some(libc::SYS_futex) => (&raw const whitewater_wake, &raw const whitewater_wake_end),
        Some(_) => return None,
    };
    // SAFETY: the symbols delimit the read-only code above.
    Some(unsafe { std::slice::from_raw_parts(from.cast::<u8>(), to.addr() - from.addr()) })
}

/// Whether an address is in a trampoline.
pub(crate) fn contains(address: u64) -> bool {
    (CODE..CODE + PAGE_BYTES).contains(&address)
}

/// For a thread at the traced syscall of a trampoline: the address in the program to which it will
/// return. An unwinder knows only that one.
pub(crate) fn return_address(ip: u64, read: impl FnOnce(u64) -> Option<[u8; 4]>) -> Option<u64> {
    let jump = contains(ip).then_some(ip + NEXT_BYTES as u64)?;
    let distance = i32::from_le_bytes(read(jump + 1)?);
    (jump + JUMP_BYTES as u64).checked_add_signed(distance.into())
}

/// BPF instructions that allow the trampolines' untraced syscall, and otherwise fall through.
pub(crate) fn seccomp_prefix() -> [sock_filter; 9] {
    const NUMBER: u32 = 0;
    const INSTRUCTION: u32 = 8;
    let step = |code: u32, k| sock_filter { code: code as u16, jt: 0, jf: 0, k };
    let load = |at| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, at);
    let jump = |comparison: u32, k, jt, jf| {
        let code = (libc::BPF_JMP | comparison | libc::BPF_K) as u16;
        sock_filter { code, jt, jf, k }
    };
    let start = (&raw const whitewater_trampoline).addr();
    let passed = CODE as usize + (&raw const whitewater_trampoline_passed).addr() - start;
    [
        load(NUMBER),
        jump(libc::BPF_JEQ, libc::SYS_writev as u32, 1, 0),
        jump(libc::BPF_JGT, libc::SYS_write as u32, 6, 0),
        load(INSTRUCTION),
        // Mask out the slot number.
        step(libc::BPF_ALU | libc::BPF_AND | libc::BPF_K, !(PAGE_BYTES as u32 - SLOT_BYTES as u32)),
        jump(libc::BPF_JEQ, passed as u32, 0, 3),
        load(INSTRUCTION + 4),
        jump(libc::BPF_JEQ, 0, 0, 1),
        step(libc::BPF_RET | libc::BPF_K, libc::SECCOMP_RET_ALLOW),
    ]
}

/// Encodes `jmp rel32`. The addresses must be less than 2 GiB apart.
pub(crate) fn jump(from: u64, to: u64) -> [u8; JUMP_BYTES] {
    let distance = to.wrapping_sub(from + JUMP_BYTES as u64) as u32;
    let mut jump = [JMP_REL32; JUMP_BYTES];
    jump[1..].copy_from_slice(&distance.to_le_bytes());
    jump
}

/// Instantiates a template with the relocated instruction and the jump back.
pub(crate) fn code_for(slot: u64, site: &Site, template: &[u8]) -> Vec<u8> {
    let back = template.len() - JUMP_BYTES;
    let next = back - NEXT_BYTES;
    let behind = site.address + SYSCALL_BYTES + site.next.len() as u64;
    let mut code = template.to_vec();
    code[next..next + site.next.len()].copy_from_slice(&site.next);
    code[back..].copy_from_slice(&jump(slot + back as u64, behind));
    code
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trampoline_ends_with_the_relocated_instruction() {
        let (address, next, slot) = (0x40_0000, vec![0x89, 0x44, 0x24, 0x20], CODE + 384);
        for call in [None, Some(libc::SYS_futex as u32)] {
            let site = Site { address, call, next: next.clone() };
            let code = code_for(slot, &site, template(call).unwrap());
            assert!(code.len() <= SLOT_BYTES);
            let (rest, jump) = code.split_at(code.len() - JUMP_BYTES);
            assert!(rest.ends_with(&[&next[..], &[NOP; 2]].concat()));
            let distance = i32::from_le_bytes(jump[1..].try_into().unwrap());
            assert_eq!((slot + code.len() as u64) as i64 + i64::from(distance), address as i64 + 6);

            let ip = slot + (rest.len() - NEXT_BYTES) as u64;
            let read = |at: u64| code[(at - slot) as usize..].try_into().ok();
            assert_eq!(return_address(ip, read), Some(address + 6));
        }
    }
}
