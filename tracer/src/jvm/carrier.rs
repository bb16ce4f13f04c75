//! Lets other virtual threads run while one is stalled.
//!
//! A stalled virtual thread is in native code, so it is pinned to its carrier thread, which may be the
//! only one. The JDK surrounds its own blocking native calls with `Blocker.begin` and `Blocker.end`,
//! which make the scheduler compensate with a spare carrier. A stalled thread makes the same calls,
//! through JNI, which ignores the encapsulation of modules. They do nothing on a platform thread.

#[cfg(target_arch = "x86_64")]
use {
    crate::arch::registers::{Registers, SyscallAbi as _},
    crate::tracee,
    nix::unistd::Pid,
};

const BLOCKER: &str = "jdk/internal/misc/Blocker";

/// The indices of `CallStatic…Method` in the JNI function table.
const CALL_BOOLEAN: u16 = 117;
const CALL_LONG: u16 = 132;
const CALL_VOID: u16 = 141;

/// Each method as in JDK 21, and as from JDK 24 on. A row of the table has 16 bytes.
const METHODS: [(u16, &str, &str); 4] = [
    (CALL_LONG, "begin", "()J"),
    (CALL_BOOLEAN, "begin", "()Z"),
    (CALL_VOID, "end", "(J)V"),
    (CALL_VOID, "end", "(Z)V"),
];
/// The offsets of each method's first row.
const BEGIN: u64 = 0;
const END: u64 = 32;

/// Calls the method whose row has the offset `rsi`, with the argument `rax`, and returns its result in
/// `rax`. `rdi` is the `JNIEnv`, and is preserved. The table and the class name follow the code.
#[rustfmt::skip]
const CODE: &[&[u8]] = &[
    &[0x53, 0x55, 0x41, 0x54, 0x41, 0x55],       // push rbx, rbp, r12, r13
    &[0x48, 0x89, 0xfb, 0x49, 0x89, 0xc4],       // mov rbx, rdi; mov r12, rax
    &[0x48, 0x8d, 0x2d, 0x85, 0, 0, 0],          // lea rbp, [table]
    &[0x48, 0x01, 0xf5],                         // add rbp, rsi

    &[0x48, 0x8b, 0x03, 0xff, 0x50, 0x20],       // call GetVersion
    &[0x3d, 0, 0, 0x15, 0, 0x72, 0x5c],          // cmp eax, JNI_VERSION_21; jb done
    &[0x3d, 0, 0, 0x18, 0, 0x72, 0x04],          // cmp eax, JNI_VERSION_24; jb find
    &[0x48, 0x83, 0xc5, 0x10],                   // add rbp, 16

    &[0x48, 0x89, 0xdf],                         // find: mov rdi, rbx
    &[0x48, 0x8d, 0x35, 0xa0, 0, 0, 0],          // lea rsi, [class name]
    &[0x48, 0x8b, 0x03, 0xff, 0x50, 0x30],       // call FindClass
    &[0x49, 0x89, 0xc5],                         // mov r13, rax
    &[0x48, 0x85, 0xc0, 0x74, 0x39],             // test rax, rax; jz done

    &[0x48, 0x89, 0xdf, 0x4c, 0x89, 0xee],       // mov rdi, rbx; mov rsi, r13
    &[0x48, 0x8d, 0x55, 0x02],                   // lea rdx, [rbp + 2]
    &[0x48, 0x8d, 0x4d, 0x0a],                   // lea rcx, [rbp + 10]
    &[0x48, 0x8b, 0x03, 0xff, 0x90, 0x88, 3, 0, 0], // call GetStaticMethodID
    &[0x48, 0x85, 0xc0, 0x74, 0x1d],             // test rax, rax; jz done

    &[0x48, 0x89, 0xdf, 0x4c, 0x89, 0xee],       // mov rdi, rbx; mov rsi, r13
    &[0x48, 0x89, 0xc2, 0x4c, 0x89, 0xe1],       // mov rdx, rax; mov rcx, r12
    &[0x44, 0x0f, 0xb7, 0x55, 0x00],             // movzx r10d, word [rbp]
    &[0x4c, 0x8b, 0x1b, 0x31, 0xc0],             // mov r11, [rbx]; xor eax, eax
    &[0x43, 0xff, 0x14, 0xd3],                   // call [r11 + 8 * r10]
    &[0x49, 0x89, 0xc4],                         // mov r12, rax

    &[0x48, 0x89, 0xdf],                         // done: mov rdi, rbx
    &[0x48, 0x8b, 0x03, 0xff, 0x90, 0x88, 0, 0, 0], // call ExceptionClear
    &[0x48, 0x89, 0xdf, 0x4c, 0x89, 0xe0],       // mov rdi, rbx; mov rax, r12
    &[0x41, 0x5d, 0x41, 0x5c, 0x5d, 0x5b, 0xc3], // pop r13, r12, rbp, rbx; ret
];

/// The position-independent routine that each library of sites has.
pub(super) fn routine() -> Vec<u8> {
    let mut bytes = CODE.concat();
    for (function, name, descriptor) in METHODS {
        bytes.extend(function.to_le_bytes());
        bytes.extend(format!("{name:\0<8}{descriptor:\0<6}").bytes());
    }
    bytes.extend(BLOCKER.bytes().chain([0]));
    bytes
}

/// Returns the registers that make a thread at a site call the routine at this address, and return to
/// the site. The result of `begin` stays in `rax` until it is the argument of `end`.
#[cfg(target_arch = "x86_64")]
pub(crate) fn call(thread: Pid, r: Registers, routine: u64, is_stalled: bool) -> Option<Registers> {
    let (rsp, rsi) = (r.sp() - 8, if is_stalled { BEGIN } else { END });
    let is_pushed = tracee::write(thread, rsp, &r.ip().to_le_bytes());
    is_pushed.then_some(Registers { rip: routine, rsp, rsi, ..r })
}
