//! Syscall handlers. They are stateless, and act on the subsystems of the kernel.

mod action;
pub(crate) mod aio;
mod disk_faults;
pub(crate) mod dispatch;
mod files;
mod futex;
mod io;
mod paths;
mod poll;
mod signals;
pub(crate) mod sync;
mod system;
mod tcp;
pub(crate) mod time;
mod udp;
mod watch;
