//! Switches the user of an untraced process, by attaching to it briefly (see [`crate::users`]).

use std::collections::BTreeMap;

use nix::libc;
use nix::unistd::Pid;

use super::{Response, interrupt};
use crate::arch::registers::{SYSCALL_BYTES, SyscallAbi as _};
use crate::tracee;
use crate::users::{self, Ids};

/// The switches that wait for an exec, by process.
#[derive(Debug, Default)]
pub(super) struct DeferredSwitches(BTreeMap<u64, Ids>);

impl DeferredSwitches {
    /// Handles one of [`users::CALLS`].
    pub(super) fn set_id(&mut self, call: &libc::seccomp_notif) -> Response {
        let (thread, number) = (Pid::from_raw(call.pid.cast_signed()), call.data.nr.into());
        let process = users::status_field(thread, "Tgid", 10).unwrap_or_default();
        let deferred = self.0.get(&process).copied();
        let Some(ids) = users::requested(thread, number, call.data.args[0], deferred) else {
            return Response::Continue;
        };
        if !users::is_single_threaded(thread) {
            // Forget the processes that have exited, because their pids may be reused.
            self.0.retain(|pid, _| std::fs::exists(format!("/proc/{pid}")).unwrap_or(true));
            self.0.insert(process, ids);
        } else if !switch(thread, number, ids, Some(0)) {
            return Response::Continue;
        }
        Response::Done(0)
    }

    /// Handles the first syscall of a new program.
    pub(super) fn start_program(&mut self, call: &libc::seccomp_notif) {
        let process = Pid::from_raw(call.pid.cast_signed());
        if let Some(&ids) = self.0.get(&call.pid.into())
            && users::is_single_threaded(process)
            && switch(process, call.data.nr.into(), ids, None)
        {
            self.0.remove(&call.pid.into());
        }
    }
}

/// Interrupts a process that waits in this syscall, and switches its ids. The syscall then returns
/// `result`, or is restarted. Returns whether the ids were switched.
fn switch(process: Pid, number: i64, ids: Ids, result: Option<i64>) -> bool {
    let mut is_switched = false;
    interrupt::while_interrupted(process, |r| {
        let instruction = r.ip() - SYSCALL_BYTES;
        is_switched = r.number() == number && users::switch(process, instruction, ids).is_ok();
        let next = result.map_or(r.calling(instruction, number), |it| r.with_result(it));
        is_switched = is_switched && tracee::set_registers(process, next.with_number(-1)).is_ok();
    });
    is_switched
}
