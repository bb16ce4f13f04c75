//! A minimal non-PIE executable with the syscall sites of a Go binary, which the tracer patches.

use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use nix::libc;

const ADDRESS: u64 = 0x40_0000;
/// The ELF header, and the program header of the only segment.
const HEADER_BYTES: u64 = 64 + 56;
/// The address of the tracer's bitmap of non-blocking descriptors.
const BITMAP: u64 = 0x10_1000;

// On success it exits with code 7 after 2 s. r12 points to a pipe's descriptors, r13 to a futex.
std::arch::global_asm!(
    ".globl whitewater_like_go",
    ".globl whitewater_like_go_end",
    "whitewater_like_go:",
    "sub rsp, 1024",
    "mov r12, rsp",
    "lea r13, [rsp + 64]",
    "mov dword ptr [r13], 0",
    "mov qword ptr [rsp + 80], 1",
    "mov qword ptr [rsp + 88], 0",
    "mov rdi, r12",
    "mov esi, {nonblocking}",
    "mov eax, {pipe2}",
    "syscall",
    // Write and read 100 bytes, one at a time. The next read fails with EAGAIN.
    "mov ebx, 100",
    "2: mov edi, [r12 + 4]",
    "mov eax, {write}",
    "call 50f",
    "cmp rax, 1",
    "jne 41f",
    "mov edi, [r12]",
    "mov eax, {read}",
    "call 50f",
    "cmp rax, 1",
    "jne 41f",
    "dec ebx",
    "jnz 2b",
    "mov edi, [r12]",
    "mov eax, {read}",
    "call 50f",
    "cmp rax, -{again}",
    "jne 41f",
    // The tracer has marked the descriptor as non-blocking.
    "mov ecx, [r12]",
    "bt dword ptr [{bitmap}], ecx",
    "jnc 42f",
    // A second thread waits on the futex, which is woken after 1 s.
    "mov edi, {thread}",
    "lea rsi, [rsp + 1024]",
    "xor edx, edx",
    "xor r10d, r10d",
    "xor r8d, r8d",
    "mov eax, {clone}",
    "syscall",
    "test eax, eax",
    "jz 3f",
    "call 70f",
    "mov dword ptr [r13], 1",
    "mov rdi, r13",
    "mov esi, {wake}",
    "mov edx, 1",
    "call 60f",
    // Clear O_NONBLOCK: the read blocks until the other thread calls exit_group.
    "mov edi, [r12]",
    "mov esi, {set_flags}",
    "xor edx, edx",
    "mov eax, {fcntl}",
    "syscall",
    "mov edi, [r12]",
    "mov eax, {read}",
    "call 50f",
    "jmp 41f",
    "3: mov rdi, r13",
    "mov esi, {wait}",
    "xor edx, edx",
    "xor r10d, r10d",
    "mov eax, {futex}",
    "syscall",
    "call 70f",
    "mov edi, 7",
    "jmp 43f",
    "41: mov edi, 1",
    "jmp 43f",
    "42: mov edi, 2",
    "43: mov eax, {exit}",
    "syscall",
    // A generic syscall site, for one byte on the descriptor in edi.
    "50: lea rsi, [r12 + 128]",
    "mov edx, 1",
    "syscall",
    "cmp rax, -4095",
    "jbe 51f",
    "nop",
    "51: ret",
    // A futex call, whose result is returned on the stack.
    "60: mov eax, {futex}",
    "syscall",
    "mov dword ptr [rsp + 32], eax",
    "ret",
    // Sleeps for a second.
    "70: lea rdi, [r12 + 80]",
    "xor esi, esi",
    "mov eax, {nanosleep}",
    "syscall",
    "ret",
    "whitewater_like_go_end:",
    nonblocking = const libc::O_NONBLOCK,
    pipe2 = const libc::SYS_pipe2,
    write = const libc::SYS_write,
    read = const libc::SYS_read,
    again = const libc::EAGAIN,
    bitmap = const BITMAP,
    thread = const libc::CLONE_VM | libc::CLONE_FS | libc::CLONE_FILES | libc::CLONE_SIGHAND | libc::CLONE_THREAD | libc::CLONE_SYSVSEM,
    clone = const libc::SYS_clone,
    wake = const libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG,
    wait = const libc::FUTEX_WAIT | libc::FUTEX_PRIVATE_FLAG,
    futex = const libc::SYS_futex,
    set_flags = const libc::F_SETFL,
    fcntl = const libc::SYS_fcntl,
    exit = const libc::SYS_exit_group,
    nanosleep = const libc::SYS_nanosleep,
);

unsafe extern "C" {
    static whitewater_like_go: [u8; 0];
    static whitewater_like_go_end: [u8; 0];
}

/// The program as an ELF file.
fn file() -> Vec<u8> {
    let (from, to) = (&raw const whitewater_like_go, &raw const whitewater_like_go_end);
    // SAFETY: the symbols delimit the read-only code above.
    let code = unsafe { std::slice::from_raw_parts(from.cast::<u8>(), to.addr() - from.addr()) };
    let size = HEADER_BYTES + code.len() as u64 + 4;
    let mut file = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0".to_vec();
    // ET_EXEC, EM_X86_64, EV_CURRENT.
    file.extend([2, 0, 62, 0, 1, 0, 0, 0]);
    for number in [ADDRESS + HEADER_BYTES, 64, 0] {
        file.extend(number.to_le_bytes());
    }
    for number in [0_u16, 0, 64, 56, 1, 64, 0, 0] {
        file.extend(number.to_le_bytes());
    }
    // PT_LOAD, PF_R | PF_X.
    file.extend([1, 0, 0, 0, 5, 0, 0, 0]);
    for number in [0, ADDRESS, ADDRESS, size, size, 4_096] {
        file.extend(number.to_le_bytes());
    }
    file.extend(code);
    file.extend(b"Go\0\0");
    file
}

/// Writes the executable, and execs it.
pub fn run() {
    let path = Path::new("like-go");
    std::fs::write(path, file()).unwrap();
    std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
    panic!("{}", Command::new("./like-go").exec());
}
