//! The public interface for running commands to completion: streams, delays, crashes and deadlocks.

use std::collections::BTreeSet;
use std::io::{self, PipeReader, PipeWriter};

use super::api::Machine;
use crate::process::program::{ChildCrash, Crash, ProcessId};
use crate::time::Nanos;

impl Machine {
    /// Takes the latest crash among a program's processes.
    pub fn take_crash(&mut self, program: ProcessId) -> Option<Crash> {
        self.kernel.programs[program].crash.take()
    }

    /// Takes the crashes of a program's child processes since the last call, up to 64.
    pub fn take_child_crashes(&mut self, program: ProcessId) -> Vec<ChildCrash> {
        std::mem::take(&mut self.kernel.programs[program].child_crashes)
    }

    /// The TCP ports on which a host listens. Its programs do not notice the call.
    pub fn listening_ports(&self, host: usize) -> BTreeSet<u16> {
        self.kernel.network.listeners(host).map(|(address, _)| address.port()).collect()
    }

    /// The addresses of [`Self::listening_ports`].
    #[doc(hidden)]
    pub fn listening_addresses(&self, host: usize) -> BTreeSet<std::net::SocketAddr> {
        self.kernel.network.listeners(host).map(|(address, _)| address).collect()
    }

    /// Creates a pipe for a program's stdout or stderr. The sinks of all such pipes receive their
    /// data in the order of the writes, and may block without affecting the run.
    ///
    /// # Errors
    /// As for pipe(2).
    pub fn output_pipe(
        &mut self,
        sink: impl FnMut(&[u8]) + Send + Sync + 'static,
    ) -> io::Result<PipeWriter> {
        self.kernel.pipes.add_output(Box::new(sink))
    }

    /// Creates a pipe for a program's stdin. The first read calls `source` for all of its data,
    /// while virtual time stands still.
    ///
    /// # Errors
    /// As for pipe(2).
    pub fn input_pipe(
        &mut self,
        source: impl FnOnce() -> Vec<u8> + Send + Sync + 'static,
    ) -> io::Result<PipeReader> {
        self.kernel.pipes.add_input(Box::new(source))
    }

    /// Keeps the scheduler's random delays below `most`, or below 100 µs if that is greater. Use
    /// this for programs with short timeouts.
    pub fn limit_delays(&mut self, most: Nanos) {
        self.kernel.scheduler.limit_delays(most);
    }

    /// Whether the latest [`Machine::run`] ended with no runnable thread and no timer. That is a
    /// deadlock, unless the caller holds a packet, a stall or a pause.
    pub fn is_quiescent(&self) -> bool {
        self.kernel.scheduler.is_quiescent
    }
}
