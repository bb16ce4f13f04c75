//! Syscall handlers. They are stateless, and act on the subsystems of the kernel.

mod action;
pub(crate) mod dispatch;
mod futex;
mod io;
mod paths;
mod poll;
mod signals;
mod system;
mod tcp;
pub(crate) mod time;
mod udp;
mod watch;
