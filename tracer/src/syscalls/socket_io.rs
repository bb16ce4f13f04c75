//! Pending errors and timeouts, which reads, writes, `accept` and `connect` share.

use std::os::fd::OwnedFd;
use std::time::Duration;

use nix::errno::Errno;
use rustix::net::sockopt::{Timeout, socket_error, socket_timeout};

use crate::kernel::state::Kernel;
use crate::network::socket::socket_cookie;
use crate::scheduler::thread::{Condition, Descriptors};
use crate::syscalls::action::Action;
use crate::syscalls::time::relative_deadline;
use crate::time::Nanos;

/// Handles a read or write on a socket with a pending error. As on Linux, the error is reported
/// once, and a read first returns the data that was received before it.
pub(super) fn pending_error(
    kernel: &mut Kernel,
    at: usize,
    descriptor: &OwnedFd,
    direction: Timeout,
) -> Option<Action> {
    let Some(end) = kernel.network.socket(socket_cookie(descriptor)?)?.connection else {
        let errno = if direction == Timeout::Recv { Errno::ENOTCONN } else { Errno::EPIPE };
        return Some(Action::error(errno));
    };
    if !kernel.network.has_error(end) {
        return None;
    }
    // The Unix socket may have an ECONNRESET of its own.
    let _ = socket_error(descriptor);
    // An incomplete MSG_WAITALL returns its data first.
    if direction == Timeout::Recv && kernel.scheduler[at].transferred > 0 {
        return None;
    }
    if direction == Timeout::Recv && rustix::io::ioctl_fionread(descriptor).is_ok_and(|it| it > 0) {
        return Some(Action::Passthrough);
    }
    kernel.network.take_error(end).map(Action::error)
}

/// Blocks on one descriptor, and fails with `EAGAIN` after its `SO_RCVTIMEO` or `SO_SNDTIMEO`.
pub(super) fn block_until_timeout(
    kernel: &mut Kernel,
    at: usize,
    descriptors: Descriptors,
    direction: Timeout,
) -> Action {
    let known = socket_cookie(&descriptors[0].0).and_then(|cookie| kernel.network.socket(cookie));
    let timeout = match (known, direction) {
        (Some(socket), Timeout::Recv) => socket.recv_timeout,
        (Some(socket), Timeout::Send) => socket.send_timeout,
        // Not a simulated socket.
        (None, _) => socket_timeout(&descriptors[0].0, direction).ok().flatten(),
    };
    match kernel.scheduler[at].deadline {
        Some(deadline) if deadline <= kernel.scheduler.now() => {
            let received = &mut kernel.scheduler[at].transferred;
            match direction {
                Timeout::Recv if *received > 0 => {
                    Action::Return(std::mem::take(received).cast_signed())
                }
                _ => Action::error(Errno::EAGAIN),
            }
        }
        kept => {
            let deadline = kept.or_else(|| deadline_after(kernel, at, timeout));
            Action::Block(deadline, Condition::Descriptors(descriptors))
        }
    }
}

fn deadline_after(kernel: &Kernel, at: usize, timeout: Option<Duration>) -> Option<Nanos> {
    let nanos = i64::try_from(timeout?.as_nanos()).ok()?;
    Some(relative_deadline(kernel, at, nanos.cast_unsigned()))
}
