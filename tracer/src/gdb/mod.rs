//! A read-only gdb stub, which presents all processes of one executable as one inferior.
//!
//! ASLR is off, so an address means the same instruction in each of them. The stub handles its own
//! traps inside the tracer's wait loop, and answers gdb there. The scheduler and the clocks never
//! see those traps, so a run under gdb has the schedule of a run without it.

mod cluster;
mod code;
mod connection;
mod goroutines;
mod history;
mod inferior;
mod procfs;
mod registers;
mod session;
mod target;
mod tls;
mod traps;
mod watchpoints;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) use self::cluster::Cluster;
pub(crate) use self::session::{Due, Session};
use crate::inspect::stub::StubOptions;

/// A session with gdb. It outlives its machines, because it goes back in time by replaying.
#[derive(Clone)]
pub struct Stub(Arc<Mutex<Session>>);

impl Stub {
    /// Creates a stub, for the `Request` of each replay.
    pub fn new(options: StubOptions) -> Stub {
        Stub(Arc::new(Mutex::new(Session::new(options))))
    }

    /// Whether the stub froze its machine because it needs the run again from the start.
    pub fn wants_replay(&self) -> bool {
        self.session().wants_replay()
    }

    /// Tells gdb that the replay has ended. Unless gdb then goes back, the inferior exits with this code.
    pub fn finish(&self, code: u8) {
        self.session().finish(code);
    }

    pub(crate) fn session(&self) -> MutexGuard<'_, Session> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
