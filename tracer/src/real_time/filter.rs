//! The seccomp filter for clock faults and user switches in real time.

use std::io;
use std::os::fd::{FromRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::libc::{self, sock_filter};

const ARCH_SET_FS: u32 = 0x1002;
/// Offsets in `struct seccomp_data`.
const NUMBER: u32 = 0;
const ARCHITECTURE: u32 = 4;
const ARGUMENTS: u32 = 16;
const AUDIT_ARCH_X86_64: u32 = 0xc000_003e;
/// Masks the flags of a futex operation.
const FUTEX_COMMAND: u32 = 0x7f;

const fn instruction(code: u32, jt: u8, jf: u8, k: u32) -> sock_filter {
    sock_filter { code: code as u16, jt, jf, k }
}

const fn load(address: u32) -> sock_filter {
    instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0, address)
}

/// Skips `further` instructions unless the accumulator equals `k`.
const fn skip_unless(k: u32, further: u8) -> sock_filter {
    instruction(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 0, further, k)
}

const fn ret(action: u32) -> sock_filter {
    instruction(libc::BPF_RET | libc::BPF_K, 0, 0, action)
}

const NOTIFY: sock_filter = ret(libc::SECCOMP_RET_USER_NOTIF);
const ALLOW: sock_filter = ret(libc::SECCOMP_RET_ALLOW);

/// Notifies for a syscall if the low 32 bits of an argument equal `value`.
const fn call_with(number: i64, argument: u32, value: u32) -> [sock_filter; 5] {
    [
        skip_unless(number as u32, 4),
        load(ARGUMENTS + 8 * argument),
        skip_unless(value, 1),
        NOTIFY,
        ALLOW,
    ]
}

/// The BPF program. It intercepts `brk(0)` and `arch_prctl(ARCH_SET_FS)`, one of which precedes a
/// new program's vDSO lookup, and the syscalls that switch the user. With `has_clocks`, it also
/// intercepts the syscalls that read a clock or take an absolute timeout.
fn instructions(has_clocks: bool) -> Vec<sock_filter> {
    const fn number(number: i64, others: u8) -> sock_filter {
        skip_unless(number as u32, others)
    }

    let mut instructions = vec![
        load(ARCHITECTURE),
        instruction(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 1, 0, AUDIT_ARCH_X86_64),
        ALLOW,
        load(NUMBER),
    ];
    instructions.extend(call_with(libc::SYS_brk, 0, 0));
    instructions.extend(call_with(libc::SYS_arch_prctl, 0, ARCH_SET_FS));
    instructions.extend(crate::users::CALLS.into_iter().flat_map(|it| [number(it, 1), NOTIFY]));
    if !has_clocks {
        instructions.push(ALLOW);
        return instructions;
    }

    instructions.extend(call_with(libc::SYS_clock_nanosleep, 1, libc::TIMER_ABSTIME as u32));
    instructions.extend([
        number(libc::SYS_gettimeofday, 1),
        NOTIFY,
        number(libc::SYS_time, 1),
        NOTIFY,
    ]);

    instructions.extend([
        number(libc::SYS_clock_gettime, 6),
        load(ARGUMENTS),
        // CPU-time clocks are not skewed.
        instruction(libc::BPF_JMP | libc::BPF_JGT | libc::BPF_K, 3, 0, libc::CLOCK_TAI as u32),
        instruction(
            libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K,
            2,
            0,
            libc::CLOCK_PROCESS_CPUTIME_ID as u32,
        ),
        instruction(
            libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K,
            1,
            0,
            libc::CLOCK_THREAD_CPUTIME_ID as u32,
        ),
        NOTIFY,
        ALLOW,
    ]);

    instructions.extend([
        number(libc::SYS_futex, 7),
        load(ARGUMENTS + 8),
        instruction(libc::BPF_ALU | libc::BPF_AND | libc::BPF_K, 0, 0, FUTEX_COMMAND),
        skip_unless(libc::FUTEX_WAIT_BITSET as u32, 3),
        // The timeout pointer.
        load(ARGUMENTS + 24),
        instruction(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 1, 0, 0),
        NOTIFY,
        ALLOW,
    ]);
    instructions.push(ALLOW);
    instructions
}

/// Installs the filter for this thread and its descendants. Returns the notification descriptor.
///
/// # Errors
/// As seccomp(2): `EBUSY` if such a filter is there already, `EACCES` where it is forbidden.
pub fn install() -> io::Result<OwnedFd> {
    install_program(instructions(true))
}

/// Like [`install`], for programs that get no clock faults.
///
/// # Errors
/// As for [`install`].
pub fn install_for_users() -> io::Result<OwnedFd> {
    install_program(instructions(false))
}

fn install_program(mut instructions: Vec<sock_filter>) -> io::Result<OwnedFd> {
    let program =
        libc::sock_fprog { len: instructions.len() as u16, filter: instructions.as_mut_ptr() };
    let install = || {
        // SAFETY: the BPF program outlives the call, which copies it.
        let made = unsafe {
            libc::syscall(
                libc::SYS_seccomp,
                libc::SECCOMP_SET_MODE_FILTER,
                libc::SECCOMP_FILTER_FLAG_NEW_LISTENER,
                &raw const program,
            )
        };
        Errno::result(made)
    };
    let made = match install() {
        // Unprivileged processes need no_new_privs.
        Err(Errno::EACCES) => {
            nix::sys::prctl::set_no_new_privs()?;
            install()?
        }
        made => made?,
    };
    // SAFETY: the kernel has just made this descriptor, and nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(made as i32) })
}
