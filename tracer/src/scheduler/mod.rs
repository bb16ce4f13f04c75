//! The deterministic scheduler: threads, virtual time, and the choice of the next thread.

pub(crate) mod keys;
pub(crate) mod looping;
pub(crate) mod policy;
pub(crate) mod spin;
pub(crate) mod thread;
pub(crate) mod wakeups;
pub(crate) mod watchdog;

pub(crate) mod run_queue;
