//! Syscall handlers. They are stateless, and act on the subsystems of the kernel.

mod action;
mod disk_faults;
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
