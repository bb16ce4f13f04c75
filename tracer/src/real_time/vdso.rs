//! vDSO wrappers that apply clock skew in real time.
//!
//! Code and data are written to the padding of the process's vDSO, and the symbol table is
//! redirected. The wrappers call the original functions, and change nothing before the first fault.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use nix::libc;
use nix::time::{ClockId, clock_gettime};

use crate::patching::vdso_image::entry_of;
use crate::patching::vdso_image::{function, padding};
use crate::real_time::adjustments::Adjustments;
use crate::skew::Skew;

/// Marks a patched vDSO.
const MAGIC: u64 = u64::from_le_bytes(*b"ww clock");
/// Bit mask of the skewed clock IDs.
const SKEWED: u32 = 1 << libc::CLOCK_REALTIME
    | 1 << libc::CLOCK_MONOTONIC
    | 1 << libc::CLOCK_MONOTONIC_RAW
    | 1 << libc::CLOCK_REALTIME_COARSE
    | 1 << libc::CLOCK_MONOTONIC_COARSE
    | 1 << libc::CLOCK_BOOTTIME
    | 1 << libc::CLOCK_TAI;
/// The clocks that also step.
const WALL_CLOCKS: u32 =
    1 << libc::CLOCK_REALTIME | 1 << libc::CLOCK_REALTIME_COARSE | 1 << libc::CLOCK_TAI;
/// Exclusive upper bound of the clock IDs.
const CLOCKS: usize = 12;

/// The data that precedes the wrappers, including the addresses of the original functions.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
struct VdsoData {
    magic: u64,
    clock_gettime: u64,
    gettimeofday: u64,
    time: u64,
    /// The real offset of each clock from CLOCK_MONOTONIC.
    base_offset: [i64; CLOCKS],
    changes: u64,
    ring: [SkewWords; Adjustments::KEPT],
}

type SkewWords = [u64; 6];

fn encode(skew: &Skew) -> Vec<u8> {
    skew.to_words().map(u64::to_le_bytes).concat()
}

const BASE_OFFSETS: usize = std::mem::offset_of!(VdsoData, base_offset);
const CHANGES: usize = std::mem::offset_of!(VdsoData, changes);
const RING: usize = std::mem::offset_of!(VdsoData, ring);
const DATA_BYTES: usize = size_of::<VdsoData>();

std::arch::global_asm!(
    ".pushsection .text.whitewater_real_time, \"ax\"",
    ".globl whitewater_real_time",
    ".globl whitewater_real_time_gettimeofday",
    ".globl whitewater_real_time_time",
    ".globl whitewater_real_time_end",
    ".balign 64",
    "20: .skip {data}",
    // clock_gettime(clock, time)
    "whitewater_real_time:",
    "lea r8, [rip + 20b]",
    "cmp qword ptr [r8 + {changes}], 0",
    "je 2f",
    "cmp edi, {clocks}",
    "jae 2f",
    "mov eax, {skewed}",
    "bt eax, edi",
    "jnc 2f",
    "push rsi",
    "call 30f",
    "pop rsi",
    "xor edx, edx",
    "mov ecx, 1000000000",
    "div rcx",
    "mov [rsi], rax",
    "mov [rsi + 8], rdx",
    "xor eax, eax",
    "ret",
    "2: jmp [r8 + 8]",
    // gettimeofday(time, zone)
    "whitewater_real_time_gettimeofday:",
    "lea r8, [rip + 20b]",
    "cmp qword ptr [r8 + {changes}], 0",
    "je 3f",
    "push rdi",
    "call [r8 + 16]",
    "cmp qword ptr [rsp], 0",
    "je 4f",
    "xor edi, edi",
    "call 30f",
    "mov rsi, [rsp]",
    "xor edx, edx",
    "mov ecx, 1000000000",
    "div rcx",
    "mov [rsi], rax",
    "mov rax, rdx",
    "xor edx, edx",
    "mov ecx, 1000",
    "div rcx",
    "mov [rsi + 8], rax",
    "4: pop rdi",
    "xor eax, eax",
    "ret",
    "3: jmp [r8 + 16]",
    // time(time)
    "whitewater_real_time_time:",
    "lea r8, [rip + 20b]",
    "cmp qword ptr [r8 + {changes}], 0",
    "je 5f",
    "push rdi",
    "xor edi, edi",
    "call 30f",
    "pop rsi",
    "xor edx, edx",
    "mov ecx, 1000000000",
    "div rcx",
    "test rsi, rsi",
    "jz 6f",
    "mov [rsi], rax",
    "6: ret",
    "5: jmp [r8 + 24]",
    // Reads clock edi in nanoseconds, as `Skew::read` does. Needs an aligned stack.
    "30: push rbx",
    "push rbp",
    "push r12",
    "sub rsp, 16",
    "mov ebx, edi",
    "lea rbp, [rip + 20b]",
    "31: mov r12, [rbp + {changes}]",
    "mov edi, {monotonic}",
    "mov rsi, rsp",
    "call [rbp + 8]",
    "imul r9, [rsp], 1000000000",
    "add r9, [rsp + 8]",
    // Find the latest adjustment in effect.
    "mov ecx, r12d",
    "mov edx, {kept}",
    "33: mov eax, ecx",
    "and eax, {kept} - 1",
    "imul eax, eax, {skew}",
    "lea r8, [rbp + rax + {adjustments}]",
    "mov rax, r9",
    "sub rax, [r8]",
    "jae 34f",
    "xor eax, eax",
    "dec ecx",
    "dec edx",
    "jnz 33b",
    "34:",
    "mul qword ptr [r8 + 16]",
    "shrd rax, rdx, 32",
    "add rax, [r8 + 8]",
    "sub rax, r9",
    "cmp rax, [r8 + 24]",
    "cmovl rax, [r8 + 24]",
    "cmp rax, [r8 + 32]",
    "cmovg rax, [r8 + 32]",
    "add rax, r9",
    "add rax, [rbp + 8*rbx + {base_offset}]",
    "mov ecx, {wall_clocks}",
    "bt ecx, ebx",
    "jnc 32f",
    "add rax, [r8 + 40]",
    "32: cmp r12, [rbp + {changes}]",
    "jne 31b",
    "add rsp, 16",
    "pop r12",
    "pop rbp",
    "pop rbx",
    "ret",
    "whitewater_real_time_end:",
    ".popsection",
    data = const DATA_BYTES,
    changes = const CHANGES,
    adjustments = const RING,
    skew = const size_of::<SkewWords>(),
    kept = const Adjustments::KEPT,
    base_offset = const BASE_OFFSETS,
    clocks = const CLOCKS,
    skewed = const SKEWED,
    wall_clocks = const WALL_CLOCKS,
    monotonic = const libc::CLOCK_MONOTONIC,
);

unsafe extern "C" {
    static whitewater_real_time: [u8; 0];
    static whitewater_real_time_gettimeofday: [u8; 0];
    static whitewater_real_time_time: [u8; 0];
    static whitewater_real_time_end: [u8; 0];
}

fn code() -> &'static [u8] {
    let (from, to) = (&raw const whitewater_real_time, &raw const whitewater_real_time_end);
    // SAFETY: the symbols delimit the read-only code above.
    unsafe { std::slice::from_raw_parts(from.cast::<u8>(), to.addr() - from.addr()) }
}

/// The wrapped symbols with their aliases, and the offsets of the wrappers in [`code`].
fn replaced() -> [([&'static str; 2], u64); 3] {
    let start = (&raw const whitewater_real_time).addr();
    let at = |function: *const [u8; 0]| (function.addr() - start) as u64;
    [
        (["__vdso_clock_gettime", "clock_gettime"], 0),
        (["__vdso_gettimeofday", "gettimeofday"], at(&raw const whitewater_real_time_gettimeofday)),
        (["__vdso_time", "time"], at(&raw const whitewater_real_time_time)),
    ]
}

/// The real offset of a clock from CLOCK_MONOTONIC.
pub(super) fn base_offset(clock: libc::clockid_t) -> i64 {
    let read = |clock| {
        let now = clock_gettime(ClockId::from_raw(clock)).ok()?;
        Some(now.tv_sec() * 1_000_000_000 + now.tv_nsec())
    };
    let is_skewed = u32::try_from(clock).is_ok_and(|clock| SKEWED >> clock & 1 == 1);
    // Coarse clocks get full resolution.
    let clock = match clock {
        libc::CLOCK_REALTIME_COARSE => libc::CLOCK_REALTIME,
        libc::CLOCK_MONOTONIC_COARSE => libc::CLOCK_MONOTONIC,
        clock => clock,
    };
    match (is_skewed, read(clock), read(libc::CLOCK_MONOTONIC)) {
        _ if clock == libc::CLOCK_MONOTONIC => 0,
        (true, Some(reading), Some(monotonic)) => reading - monotonic,
        _ => 0,
    }
}

pub(super) fn is_wall_clock(clock: libc::clockid_t) -> bool {
    u32::try_from(clock).is_ok_and(|clock| clock < 32 && WALL_CLOCKS >> clock & 1 == 1)
}

/// The vDSO in the memory of a process.
pub(super) struct Vdso {
    memory: File,
    base: u64,
    image: Vec<u8>,
    /// The offset of the padding.
    padding: u64,
}

impl Vdso {
    /// `None` if the process has exited, or has no vDSO with enough padding.
    pub(super) fn of(process: i32) -> Option<Vdso> {
        const PAGE_BYTES: usize = 4_096;
        let auxiliary = std::fs::read(format!("/proc/{process}/auxv")).ok()?;
        let (pairs, _) = auxiliary.as_chunks::<16>();
        let word = |bytes: &[u8]| u64::from_le_bytes(bytes.try_into().unwrap_or_default());
        let is_it = |pair: &&[u8; 16]| word(&pair[..8]) == libc::AT_SYSINFO_EHDR;
        let base = word(&pairs.iter().find(is_it)?[8..]);
        let memory = File::options().read(true).write(true).open(format!("/proc/{process}/mem"));
        let memory = memory.ok()?;
        let mut image = Vec::new();
        let mut page = [0; PAGE_BYTES];
        while image.len() < 16 * PAGE_BYTES
            && memory.read_exact_at(&mut page, base + image.len() as u64).is_ok()
        {
            image.extend(page);
        }
        let padding = padding(&image)?;
        let needed = (DATA_BYTES + code().len()) as u64;
        let is_large = padding.end.saturating_sub(padding.start) >= needed;
        let is_free =
            image[padding.start as usize..padding.end as usize].iter().all(|byte| *byte == 0);
        let vdso = Vdso { memory, base, image, padding: padding.start };
        (is_large && (is_free || vdso.is_patched())).then_some(vdso)
    }

    fn word(&self, offset: usize) -> u64 {
        let at = self.padding as usize + offset;
        let bytes = self.image.get(at..at + 8).and_then(|bytes| bytes.try_into().ok());
        bytes.map_or(0, u64::from_le_bytes)
    }

    fn is_patched(&self) -> bool {
        self.word(0) == MAGIC
    }

    /// Whether an address is in the vDSO.
    pub(super) fn contains(&self, address: u64) -> bool {
        (self.base..self.base + self.image.len() as u64).contains(&address)
    }

    /// Installs the wrappers, idempotently. Must precede the process's symbol lookup.
    pub(super) fn patch(&self, adjustments: &Adjustments) -> std::io::Result<()> {
        if self.is_patched() {
            return Ok(());
        }
        let missing = || std::io::Error::other("the kernel's vDSO lacks a function");
        let mut data = MAGIC.to_le_bytes().to_vec();
        for ([name, _], _) in replaced() {
            let at = function(&self.image, name).ok_or_else(missing)?;
            data.extend((self.base + at).to_le_bytes());
        }
        data.extend((0..CLOCKS as i32).flat_map(|clock| base_offset(clock).to_le_bytes()));
        data.extend(adjustments.changes.to_le_bytes());
        data.extend(adjustments.ring.iter().flat_map(encode));
        let start = self.padding + data.len() as u64;
        self.memory.write_all_at(code(), self.base + start)?;
        self.memory.write_all_at(&data, self.base + self.padding)?;
        for (names, at) in replaced() {
            for name in names {
                if let Some(entry) = entry_of(&self.image, name) {
                    self.memory.write_all_at(&(start + at).to_le_bytes(), self.base + entry)?;
                }
            }
        }
        Ok(())
    }

    /// Publishes the latest adjustment. Returns false if the process is not patched.
    pub(super) fn set(&self, adjustments: &Adjustments) -> bool {
        if !self.is_patched() {
            return false;
        }
        let at = self.base + self.padding;
        let slot = adjustments.changes as usize % Adjustments::KEPT;
        let address = (RING + slot * size_of::<SkewWords>()) as u64;
        let changes = adjustments.changes.to_le_bytes();
        self.memory.write_all_at(&encode(&adjustments.ring[slot]), at + address).is_ok()
            && self.memory.write_all_at(&changes, at + CHANGES as u64).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_layout_matches_the_assembly() {
        assert_eq!(size_of::<SkewWords>(), encode(&Skew::default()).len());
        assert_eq!(DATA_BYTES, 8 * (4 + CLOCKS + 1 + Adjustments::KEPT * 6));
        assert_eq!((BASE_OFFSETS, CHANGES, RING), (32, 128, 136));
    }
}
