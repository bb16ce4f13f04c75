//! Addresses and flags in the send and receive calls of TCP sockets, where Unix sockets differ.

use nix::errno::Errno;
use nix::libc;

use super::socket_of;
use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::kernel::state::Kernel;
use crate::syscalls::action::Action;
use crate::tracee;

/// The offset of `msg_namelen` in `struct msghdr`.
const NAME_LENGTH: u64 = 8;

/// Calls `handler` for a send or receive with flags. TCP ignores a destination and reports no source.
pub(in crate::syscalls) fn without_address(
    kernel: &mut Kernel,
    at: usize,
    r: Registers,
    handler: fn(&mut Kernel, usize, Registers) -> Result<Action, TraceError>,
) -> Result<Action, TraceError> {
    let id = kernel.scheduler[at].id;
    let has_header = matches!(r.number(), libc::SYS_sendmsg | libc::SYS_recvmsg);
    let (name, flags) = match r.number() {
        _ if has_header => (tracee::read_u64(id, r.arg(1)).unwrap_or(0), r.arg(2) as i32),
        libc::SYS_sendmmsg | libc::SYS_recvmmsg => (0, r.arg(3) as i32),
        _ => (r.arg(4), r.arg(3) as i32),
    };
    let receives =
        matches!(r.number(), libc::SYS_recvfrom | libc::SYS_recvmsg | libc::SYS_recvmmsg);
    let refusal = match receives {
        true => (flags & libc::MSG_ERRQUEUE != 0).then_some(Errno::EAGAIN),
        // Reject TCP Fast Open, as Linux does with `net.ipv4.tcp_fastopen=0`.
        false => (flags & libc::MSG_FASTOPEN != 0).then_some(Errno::EOPNOTSUPP),
    };
    if name == 0 && refusal.is_none() || socket_of(kernel, at, r.arg(0)).is_none() {
        return handler(kernel, at, r);
    }
    if let Some(errno) = refusal {
        return Ok(Action::error(errno));
    }

    let set_name = |name: u64| has_header && tracee::write(id, r.arg(1), &name.to_le_bytes());
    let nameless = if has_header { r } else { r.with_arg(4, 0).with_arg(5, 0) };
    set_name(0);
    let next = match handler(kernel, at, nameless)? {
        Action::Passthrough => {
            kernel.execute(at, &r, nameless)?.map_or(Action::Exited, |_| Action::Done)
        }
        next => next,
    };
    set_name(name);
    if matches!(next, Action::Exited) {
        return Ok(next);
    }

    let after = kernel.scheduler[at].registers()?;
    kernel.scheduler[at].set_registers(after.with_arg(4, r.arg(4)).with_arg(5, r.arg(5)))?;
    let has_succeeded = match next {
        Action::Done => after.result() >= 0,
        Action::Return(result) => result >= 0,
        _ => false,
    };
    if receives && has_succeeded {
        tracee::write(id, if has_header { r.arg(1) + NAME_LENGTH } else { r.arg(5) }, &[0; 4]);
    }
    Ok(next)
}
