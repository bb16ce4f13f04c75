//! Pairs syscall entries and exits into lines, and matches the breakpoint.

use nix::unistd::Pid;
use rustc_hash::FxHashMap;

use super::format::{self, Call};
use crate::arch::registers::{SYSCALL_BYTES, SyscallAbi as _};
use crate::inspect::request::{Hit, Line, Request};
use crate::time::Nanos;
use crate::tracee::{self, Phase};

/// A syscall log. Logging never modifies a tracee, but can read one only during a ptrace stop.
pub(crate) struct SyscallLog {
    pub(crate) request: Request,
    pub(crate) hit: Option<Hit>,
    /// The syscalls in progress.
    pending: FxHashMap<Pid, Call>,
    /// The latest entry, held back in case its exit comes next.
    open: Option<(Pid, Line)>,
    inner_tids: FxHashMap<Pid, i32>,
}

impl SyscallLog {
    pub(crate) fn new(request: Request) -> SyscallLog {
        let (pending, inner_tids) = Default::default();
        SyscallLog { request, hit: None, pending, open: None, inner_tids }
    }

    /// Handles a syscall-stop or seccomp stop.
    pub(crate) fn on_syscall(&mut self, thread: Pid, now: Nanos) {
        match tracee::phase(thread) {
            Some(Phase::Entry) => self.enter(thread, now),
            Some(Phase::Exit) => self.exit(thread, now),
            None => {}
        }
    }

    /// Notes a syscall that blocked before the log began, to report its exit.
    pub(crate) fn adopt(&mut self, thread: Pid) {
        if let Ok(registers) = tracee::registers(thread) {
            self.pending.entry(thread).or_insert(Call { thread, registers });
        }
    }

    pub(crate) fn on_signal(&mut self, thread: Pid, now: Nanos, signal: i32) {
        self.flush();
        let line = self.line(thread, now, format!("--- {} ---", format::signal(signal)));
        self.check(thread, &line);
        self.emit(line);
    }

    fn enter(&mut self, thread: Pid, now: Nanos) {
        let Ok(registers) = tracee::registers(thread) else { return };
        let call = Call { thread, registers };
        let line = self.line(thread, now, call.entry());
        self.check(thread, &line);
        // A syscall is entered again at its seccomp stop, and when the tracer restarts it.
        let place = |it: Call| (it.registers.ip(), it.registers.number());
        if self.pending.insert(thread, call).map(place) != Some(place(call)) {
            self.flush();
        } else if self.open.as_ref().is_none_or(|(open, _)| *open != thread) {
            return;
        }
        self.open = Some((thread, line));
    }

    pub(crate) fn exit(&mut self, thread: Pid, now: Nanos) {
        let (Some(&call), Ok(r)) = (self.pending.get(&thread), tracee::registers(thread)) else {
            return;
        };
        if r.ip() + SYSCALL_BYTES == call.registers.ip() {
            return;
        }
        self.pending.remove(&thread);
        let mut line = match self.open.take_if(|(open, line)| *open == thread && line.time == now) {
            Some((_, line)) => line,
            None => self.line(thread, now, format!("<... {} resumed>", call.name())),
        };
        line.text += &call.exit(r.result());
        self.flush();
        self.emit(line);
    }

    pub(crate) fn flush(&mut self) {
        if let Some((_, mut line)) = self.open.take() {
            line.text += " <unfinished ...>";
            self.emit(line);
        }
    }

    /// Records a hit that is neither a syscall nor a signal.
    pub(crate) fn stop(&mut self, thread: Pid, now: Nanos, text: String) {
        self.hit = Some(Hit { tid: thread.as_raw(), line: self.line(thread, now, text) });
    }

    fn check(&mut self, thread: Pid, line: &Line) {
        let Request { at, before, .. } = &self.request;
        if line.time >= *at && before.as_ref().is_some_and(|text| line.text.contains(text)) {
            self.hit = Some(Hit { tid: thread.as_raw(), line: line.clone() });
        }
    }

    fn emit(&self, line: Line) {
        if let Some((times, sink)) = &self.request.log
            && times.contains(&line.time)
        {
            sink(line);
        }
    }

    fn line(&mut self, thread: Pid, time: Nanos, text: String) -> Line {
        let read = || tracee::inner_tid(thread).map_or(thread.as_raw(), u32::cast_signed);
        Line { time, thread: *self.inner_tids.entry(thread).or_insert_with(read), text }
    }
}

impl Drop for SyscallLog {
    fn drop(&mut self) {
        self.flush();
    }
}
