//! Makes a loop that polls sockets without progress wait for its next input.
//!
//! The network moves only while no thread is runnable, so such a loop would spin for its whole
//! time slice. The thread is merely delayed at syscall entry, as a native scheduler could delay it.

use std::os::fd::{AsRawFd as _, OwnedFd};
use std::sync::Arc;

use nix::libc;
use nix::poll::PollFlags;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::kernel::state::Kernel;
use crate::limits;
use crate::patching::patcher::is_patchable;
use crate::scheduler::keys::Role;
use crate::scheduler::thread::Condition;
use crate::scheduler::wakeups::any_ready;
use crate::syscalls::poll::{WaitLimit, is_epoll, poll_timeout, polled_descriptors};

/// Counts a new syscall. Returns whether the thread was delayed.
pub(crate) fn delays(kernel: &mut Kernel, at: usize, r: &Registers) -> bool {
    let is_receive = matches!(
        r.number(),
        libc::SYS_read
            | libc::SYS_recvfrom
            | libc::SYS_recvmsg
            | libc::SYS_accept
            | libc::SYS_accept4
    );
    let weight = match r.number() {
        libc::SYS_poll | libc::SYS_ppoll | libc::SYS_select | libc::SYS_pselect6 => {
            match poll_timeout(kernel, at, r) {
                WaitLimit::None => 1,
                _ => limits::WAITING_POLL_WEIGHT,
            }
        }
        // The schedule must not depend on which syscalls bypass the tracer.
        libc::SYS_read if kernel.scheduler[at].idling.until_sample() == 0 => {
            limits::READ_SAMPLE_CALLS
        }
        _ if is_patchable(r) || kernel.scheduler[at].role == Some(Role::Aside) => return false,
        call if is_receive || is_epoll(call) => 1,
        libc::SYS_getsockopt | libc::SYS_clock_gettime | libc::SYS_gettimeofday => return false,
        _ => return reset(kernel, at),
    };
    if !kernel.scheduler[at].idling.count(weight) {
        return false;
    }

    let polled = match is_receive {
        true => kernel.process(at).dup_fd(r.arg(0)).map(|it| vec![(it.into(), PollFlags::POLLIN)]),
        false => polled_descriptors(kernel, at, r),
    };
    let Some(polled) = polled else { return reset(kernel, at) };
    let mut inputs = Vec::from_iter(polled.iter().map(|it| (Arc::clone(&it.0), PollFlags::POLLIN)));
    match any_ready(&inputs) {
        // An epoll set does not show whether its event is input.
        true if is_epoll(r.number()) => inputs.clear(),
        true => return reset(kernel, at),
        false => {}
    }

    let has_written =
        polled.iter().any(|it| it.1.contains(PollFlags::POLLOUT) && !is_drained(&it.0));
    let until = kernel.scheduler.now() + kernel.scheduler[at].idling.back_off(has_written);
    kernel.scheduler[at].absolute_timeout = None;
    kernel.scheduler.block(at, Some(until), Condition::Idle(inputs));
    true
}

fn reset(kernel: &mut Kernel, at: usize) -> bool {
    kernel.scheduler[at].idling = Default::default();
    false
}

/// Whether this is a socket with an empty send queue.
fn is_drained(descriptor: &OwnedFd) -> bool {
    let mut bytes: libc::c_int = 0;
    // SAFETY: SIOCOUTQ writes one int.
    unsafe {
        libc::ioctl(descriptor.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) == 0 && bytes == 0
    }
}
