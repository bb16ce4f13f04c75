//! The emulated kernel: combines the subsystems for the syscall handlers.

pub(crate) mod caveat;
pub(crate) mod crash;
pub(crate) mod digest;
pub(crate) mod journal;
pub(crate) mod lifecycle;
pub(crate) mod send_samples;
mod signals;
pub(crate) mod state;
pub(crate) mod unwinder;
pub(crate) mod view;
