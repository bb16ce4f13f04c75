//! Syscall handlers. They are stateless, and act on the subsystems of the kernel.

mod action;
pub(crate) mod aio;
mod buffers;
mod disk_faults;
pub(crate) mod dispatch;
mod file_sites;
mod files;
mod futex;
mod ipc;
mod mmap;
mod open_file;
mod paths;
mod poll;
mod read;
mod signals;
mod socket_io;
mod stat;
pub(crate) mod sync;
mod system;
mod tcp;
pub(crate) mod time;
pub(crate) mod timers;
mod udp;
mod users;
mod watch;
mod write;
