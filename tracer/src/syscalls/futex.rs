//! Futex emulation.

use nix::errno::Errno;
use nix::libc;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::fs::mappings::Mapping;
use crate::kernel::state::Kernel;
use crate::limits;
use crate::scheduler::thread::{Condition, FutexKey};
use crate::syscalls::action::Action;
use crate::syscalls::flags::FUTEX_OPERATION;
use crate::syscalls::time::{absolute_deadline, read_duration, relative_deadline};
use crate::time::Nanos;
use crate::tracee;

pub(super) fn sys_futex(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    operate(kernel, at, r).unwrap_or_else(Action::error)
}

fn operate(kernel: &mut Kernel, at: usize, r: &Registers) -> Result<Action, Errno> {
    let (operation, id) = (r.arg(1) as i32 & FUTEX_OPERATION, kernel.scheduler[at].id);
    let (address, count) = (r.arg(0), r.arg(2) as u32);
    let value = || tracee::read_u32(id, address).ok_or(Errno::EFAULT);
    let has_bits = matches!(operation, libc::FUTEX_WAIT_BITSET | libc::FUTEX_WAKE_BITSET);
    let bits = if has_bits { r.arg(5) as u32 } else { u32::MAX };
    if bits == 0 || address % 4 != 0 {
        return Err(Errno::EINVAL);
    }
    let has_choice_of_clock = matches!(
        operation,
        libc::FUTEX_WAIT_BITSET | libc::FUTEX_WAIT_REQUEUE_PI | libc::FUTEX_LOCK_PI2
    );
    if r.arg(1) as i32 & libc::FUTEX_CLOCK_REALTIME != 0 && !has_choice_of_clock {
        return Err(Errno::ENOSYS);
    }

    let result = match operation {
        libc::FUTEX_WAIT | libc::FUTEX_WAIT_BITSET => {
            let (deadline, expected) = (deadline(kernel, at, r)?, value()?);
            if expected != count {
                return Err(Errno::EAGAIN);
            }
            let key = key(kernel, at, r, address);
            return Ok(Action::Block(deadline, Condition::Futex { key, address, expected, bits }));
        }

        libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET => {
            let woken = kernel.scheduler.futex_wake(at, key(kernel, at, r, address), count, bits);
            if kernel.scheduler[at].starvation.must_yield() {
                kernel.scheduler[at].result = Some(woken);
                let until = kernel.scheduler.now() + limits::YIELD_NS;
                return Ok(Action::Block(Some(until), Condition::Descheduled));
            }
            woken
        }

        libc::FUTEX_REQUEUE | libc::FUTEX_CMP_REQUEUE => {
            let is_compared = operation == libc::FUTEX_CMP_REQUEUE;
            if is_compared && value()? != r.arg(5) as u32 {
                return Err(Errno::EAGAIN);
            }
            let [from, to] = [address, r.arg(4)].map(|it| key(kernel, at, r, it));
            let woken = kernel.scheduler.wake(from, count, bits);
            let moved = kernel.scheduler.requeue(from, to, r.arg(3) as u32);
            woken + if is_compared { moved } else { 0 }
        }

        libc::FUTEX_WAKE_OP => {
            let [first, second] = [address, r.arg(4)].map(|it| key(kernel, at, r, it));
            let is_met = change(id, r.arg(4), r.arg(5) as u32)?;
            let woken = kernel.scheduler.wake(first, count, bits);
            woken + if is_met { kernel.scheduler.wake(second, r.arg(3) as u32, bits) } else { 0 }
        }

        libc::FUTEX_LOCK_PI | libc::FUTEX_LOCK_PI2 | libc::FUTEX_TRYLOCK_PI => {
            return lock_pi(kernel, at, r, value()?);
        }
        libc::FUTEX_UNLOCK_PI => unlock_pi(kernel, at, r, value()?)?,
        _ => {
            let what = format!("called futex operation {operation}, which is unsupported (ENOSYS)");
            kernel.caveat(at, what, false);
            return Err(Errno::ENOSYS);
        }
    };
    Ok(Action::Return(result))
}

/// The key of a futex. An address is not enough, because processes may map a shared futex at
/// different addresses.
fn key(kernel: &Kernel, at: usize, r: &Registers, address: u64) -> FutexKey {
    let thread = &kernel.scheduler[at];
    let is_private = r.arg(1) as i32 & libc::FUTEX_PRIVATE_FLAG != 0;
    let mappings = if is_private { Vec::new() } else { Mapping::shared_of(thread.id) };
    match mappings.into_iter().find(|it| it.addresses.contains(&address)) {
        Some(it) => {
            FutexKey::Shared(thread.host, it.inode, it.offset + address - it.addresses.start)
        }
        None => FutexKey::Private(thread.process, address),
    }
}

fn deadline(kernel: &mut Kernel, at: usize, r: &Registers) -> Result<Option<Nanos>, Errno> {
    if r.arg(3) == 0 {
        return Ok(None);
    }
    let timeout = read_duration(kernel.scheduler[at].id, r.arg(3), 1)?;
    let is_real = r.arg(1) as i32 & libc::FUTEX_CLOCK_REALTIME != 0;
    Ok(Some(match r.arg(1) as i32 & FUTEX_OPERATION {
        libc::FUTEX_WAIT => relative_deadline(kernel, at, timeout),
        operation => {
            absolute_deadline(kernel, at, is_real || operation == libc::FUTEX_LOCK_PI, timeout)
        }
    }))
}

/// The word of a priority-inheritance futex holds its owner's TID. Priorities play no role here.
fn lock_pi(kernel: &mut Kernel, at: usize, r: &Registers, value: u32) -> Result<Action, Errno> {
    let (id, address) = (kernel.scheduler[at].id, r.arg(0));
    let (own, key) = (tracee::inner_tid(id).ok_or(Errno::ESRCH)?, key(kernel, at, r, address));
    let store = |value: u32| tracee::write(id, address, &value.to_le_bytes());
    match value & libc::FUTEX_TID_MASK {
        0 => {
            let is_contended = !kernel.scheduler.waiting(key, u32::MAX).is_empty();
            let waiters = if is_contended { libc::FUTEX_WAITERS } else { 0 };
            store(own | value & libc::FUTEX_OWNER_DIED | waiters);
            Ok(Action::Return(0))
        }
        owner if owner == own => Err(Errno::EDEADLK),
        _ if r.arg(1) as i32 & FUTEX_OPERATION == libc::FUTEX_TRYLOCK_PI => Err(Errno::EAGAIN),
        _ => {
            let (deadline, expected) = (deadline(kernel, at, r)?, value | libc::FUTEX_WAITERS);
            store(expected);
            Ok(Action::Block(deadline, Condition::Futex { key, address, expected, bits: u32::MAX }))
        }
    }
}

/// Hands the lock to the first waiter.
fn unlock_pi(kernel: &mut Kernel, at: usize, r: &Registers, value: u32) -> Result<i64, Errno> {
    let (id, key) = (kernel.scheduler[at].id, key(kernel, at, r, r.arg(0)));
    if tracee::inner_tid(id) != Some(value & libc::FUTEX_TID_MASK) {
        return Err(Errno::EPERM);
    }
    let next = kernel.scheduler.waiting(key, u32::MAX).first().map(|it| kernel.scheduler[*it].id);
    let word = next.and_then(tracee::inner_tid).map_or(0, |owner| owner | libc::FUTEX_WAITERS);
    tracee::write(id, r.arg(0), &word.to_le_bytes());
    kernel.scheduler.wake(key, 1, u32::MAX);
    Ok(0)
}

/// Applies the operation of `FUTEX_WAKE_OP`, and evaluates its comparison on the old value.
fn change(thread: nix::unistd::Pid, address: u64, code: u32) -> Result<bool, Errno> {
    let old = tracee::read_u32(thread, address).ok_or(Errno::EFAULT)?.cast_signed();
    let signed = |bits: u32| (bits << 20).cast_signed() >> 20;
    let (mut operand, compared) = (signed(code >> 12 & 0xfff), signed(code & 0xfff));
    if code >> 28 & 8 != 0 {
        operand = 1 << (operand & 31);
    }
    let new = match code >> 28 & 7 {
        0 => operand,
        1 => old.wrapping_add(operand),
        2 => old | operand,
        3 => old & !operand,
        4 => old ^ operand,
        _ => return Err(Errno::ENOSYS),
    };
    let is_met = match code >> 24 & 0xf {
        0 => old == compared,
        1 => old != compared,
        2 => old < compared,
        3 => old <= compared,
        4 => old > compared,
        5 => old >= compared,
        _ => return Err(Errno::ENOSYS),
    };
    tracee::write(thread, address, &new.to_le_bytes()).then_some(is_met).ok_or(Errno::EFAULT)
}
