//! Preempts a stalled goroutine when Go's runtime asks for it.
//!
//! A stalled thread keeps its P (Go's logical processor), so the garbage collector could not stop
//! the world, and with one CPU no other goroutine would run. The runtime normally reclaims a P with
//! SIGURG, which the tracer disables. This module emulates the SIGURG handler (`doSigPreempt` in
//! `runtime/signal_unix.go`). The goroutine later resumes at its breakpoint, on any thread, and
//! stalls again.

use nix::unistd::Pid;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::symbols::GoRuntime;
use crate::tracee;

/// The offsets of `stackguard0` and `m` in `runtime.g`, which begins with the bounds of the stack.
const STACK_GUARD: u64 = 16;
const M: u64 = 48;
/// The value of `stackguard0` while the runtime wants the goroutine to yield.
const STACK_PREEMPT: u64 = 0xffff_ffff_ffff_fade;
/// `StackNosplitBase`, which bounds the stack that `asyncPreempt` needs.
const STACK_NOSPLIT: u64 = 800;

/// Pushes a return address for a goroutine at a safe point, and returns the registers that make it
/// call `asyncPreempt`. Returns `None` if the goroutine need not or must not yield. `base` is the
/// address that corresponds to file offset 0.
pub(crate) fn preempt(thread: Pid, r: Registers, go: GoRuntime, base: u64) -> Option<Registers> {
    // Go's internal ABI reserves R14 for the current goroutine.
    let (g, sp) = (r.r14, r.sp());
    tracee::read_u64(thread, g.wrapping_add(STACK_GUARD)).filter(|it| *it == STACK_PREEMPT)?;
    let [low, high] = tracee::read_pair(thread, g)?;
    let m = tracee::read_u64(thread, g + M)?;
    let locks = go.locks.map_or(Some(0), |offset| tracee::read_u32(thread, m + u64::from(offset)));
    let is_safe = locks == Some(0) && (low + STACK_NOSPLIT..high).contains(&sp);
    (is_safe && tracee::write(thread, sp - 8, &r.ip().to_le_bytes())).then_some(Registers {
        rip: base.wrapping_add(go.async_preempt),
        rsp: sp - 8,
        ..r
    })
}
