//! The generator that replaces the random streams of Go's runtime.
//!
//! A draw is a hash of the process's key, a tag and that tag's counter. The tag combines the names
//! of the drawing function and of its nearest caller outside the standard library. A counter never
//! repeats a value, but jumps to the start of each time slot, and so forgets earlier draws.

use crate::clock::shared_page;

/// The address of the process's key, and of the start and the size of its text.
pub(crate) const STATE: u64 = 0x5500_0020_0000;
const COUNTERS: u64 = STATE + 4_096;
const COUNTERS_MAX: u64 = 1 << 15;
/// The address of the tags: 16 bits for each [`FUNCTION_ALIGNMENT`] bytes of text. The lowest bit
/// is set outside the standard library.
pub(crate) const TAGS: u64 = COUNTERS + 8 * COUNTERS_MAX;
pub(crate) const FUNCTION_ALIGNMENT: u32 = 32;
const FRAMES_MAX: u32 = 16;

/// The code begins with one entry for each register, which sets it to 32 random bits.
pub(crate) const ENTRY_BYTES: u64 = 16;
/// The offset of the replacement of `runtime.rand`.
pub(crate) const RAND: u64 = 16 * ENTRY_BYTES;

// Go keeps the goroutine in r14 and a frame pointer in rbp. It has no red zone, and reserves more
// stack for leaf functions than this code needs.
std::arch::global_asm!(
    ".pushsection .text.whitewater_go, \"ax\"",
    ".globl whitewater_go",
    ".globl whitewater_go_end",
    ".balign 16",
    "whitewater_go:",
    ".irp target, rax, rcx, rdx, rbx, rsp, rbp, rsi, rdi, r8, r9, r10, r11, r12, r13, r14, r15",
    "push rax; call 7f; pop \\target; ret",
    ".balign 16",
    ".endr",
    "mov rax, [rsp]",
    // Replaces the return address in rax with a draw.
    "2: push rcx; push rdx; push rsi; push rdi; push r8",
    "movabs r8, {state}",
    "call 5f",
    "mov esi, eax; mov rdi, rbp; mov ecx, {frames}",
    // Unwind within the goroutine's stack, up to the first function outside the standard library.
    "3: test al, 1; jnz 4f",
    "cmp rdi, rsp; jb 4f",
    "mov rdx, [r14 + 8]; sub rdx, 16; cmp rdi, rdx; ja 4f",
    "mov rax, [rdi + 8]; mov rdi, [rdi]",
    "call 5f",
    "dec ecx; jnz 3b",
    // Advance the tag's counter.
    "4: lea eax, [rax + 2 * rsi]; shr eax, 1; and eax, {mask}",
    "movabs rdi, {draws}",
    "mov rsi, [r8 + 8 * rax + {counters}]; inc rsi",
    "cmp rsi, [rdi]; cmovb rsi, [rdi]",
    "mov [r8 + 8 * rax + {counters}], rsi",
    "add rax, [r8]; xor rax, [rdi + 8]; call 6f",
    "add rax, rsi; call 6f",
    "pop r8; pop rdi; pop rsi; pop rdx; pop rcx; ret",
    // Replaces the return address in rax with its tag, which is 0 outside the text.
    "5: lea rdx, [rax - 1]; sub rdx, [r8 + 8]; xor eax, eax",
    "cmp rdx, [r8 + 16]; jae 8f",
    "shr rdx, {shift}; movzx eax, word ptr [r8 + 2 * rdx + {tags}]",
    "8: ret",
    // Replaces rax with that output of SplitMix64.
    "6: movabs rdx, 0x9e3779b97f4a7c15; imul rax, rdx",
    "mov rdx, rax; shr rdx, 30; xor rax, rdx; movabs rdx, 0xbf58476d1ce4e5b9; imul rax, rdx",
    "mov rdx, rax; shr rdx, 27; xor rax, rdx; movabs rdx, 0x94d049bb133111eb; imul rax, rdx",
    "mov rdx, rax; shr rdx, 31; xor rax, rdx; ret",
    // Draws into the word that an entry has pushed. `pushf` would leak the flag of a single step.
    "7: push rax; lahf; seto al; push rax",
    "mov rax, [rsp + 32]; call 2b; mov eax, eax; mov [rsp + 24], rax",
    "pop rax; add al, 127; sahf; pop rax; ret",
    "whitewater_go_end:",
    ".popsection",
    state = const STATE,
    counters = const COUNTERS - STATE,
    mask = const COUNTERS_MAX - 1,
    tags = const TAGS - STATE,
    shift = const FUNCTION_ALIGNMENT.ilog2(),
    frames = const FRAMES_MAX,
    draws = const shared_page::GO_DRAWS,
);

unsafe extern "C" {
    static whitewater_go: [u8; 0];
    static whitewater_go_end: [u8; 0];
}

pub(crate) fn code() -> &'static [u8] {
    let (from, to) = (&raw const whitewater_go, &raw const whitewater_go_end);
    // SAFETY: the symbols delimit the read-only code above.
    unsafe { std::slice::from_raw_parts(from.cast::<u8>(), to.addr() - from.addr()) }
}
