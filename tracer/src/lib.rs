//! Deterministic execution of unmodified Linux programs. `docs/internals/tracer.md` describes the design.
//!
//! A [`Machine`] runs programs on simulated hosts. It traces every thread with ptrace and schedules
//! one at a time. Sources of nondeterminism are emulated: clocks, sleeps, futexes and randomness.
//! When all threads are blocked, virtual time advances to the next deadline.
//!
//! Outgoing traffic is returned as [`Packet`]s and [`Datagram`]s; the caller decides when, and
//! whether, each is delivered.
//!
//! Every syscall is emulated, native or unsupported (see the table in the crate's README);
//! [`Machine::caveats`] names the unsupported ones that a program called.
//!
//! [`real_time`] only skews the clocks of programs that the kernel schedules.
//!
//! A thread that blocks in the real kernel is killed after [`limits::SLICE_MAX`] and reported.
//!
//! The tracer is implemented for x86-64 only; see [`check_architecture`].
//!
//! # Example
//!
//! This sleeps for a virtual hour, and prints the same date and random bytes in every run.
//!
//! ```no_run
//! # #[cfg(not(target_arch = "x86_64"))] fn main() {}
//! # #[cfg(target_arch = "x86_64")]
//! fn main() -> Result<std::process::ExitCode, Box<dyn std::error::Error>> {
//!     use whitewater_tracer::{Courier, Exit, Host, Machine, Output, Program};
//!
//!     // The tracer starts programs through this executable.
//!     if let Some(code) = whitewater_tracer::run_if_asked() {
//!         return Ok(code);
//!     }
//!     let (seed, folder) = (7, tempfile::tempdir()?);
//!     let host = Host { name: "n1".into(), address: [10, 0, 0, 1].into() };
//!     let mut machine = Machine::new(seed, vec![host], folder.path())?;
//!     let program = Program::builder(["sh", "-c", "sleep 3600; date; od -N8 /dev/urandom"])?
//!         .envs([("PATH", "/usr/bin:/bin")])
//!         .stdout(machine.output_pipe(|bytes| print!("{}", String::from_utf8_lossy(bytes)))?)
//!         .build();
//!     let id = machine.start(0, program)?;
//!
//!     // A courier delivers all packets, including those on the loopback interface.
//!     let outputs = Courier::new(0).run(&mut machine, 7_200_000_000_000)?;
//!     assert_eq!(outputs, [Output::Exited(id, Exit::Code(0))]);
//!     Ok(std::process::ExitCode::SUCCESS)
//! }
//! ```

mod changes;
#[doc(hidden)]
pub mod computer;
mod disk_fault;
#[doc(hidden)]
pub mod hang;
pub mod inspect;
#[doc(hidden)]
#[cfg_attr(not(target_arch = "x86_64"), expect(dead_code, reason = "only the tracer makes copies"))]
pub mod jvm;
pub mod limits;
mod namespaces;
#[doc(hidden)]
pub mod origin;
mod sections;
mod site_watch;
mod skew;
mod time;

#[cfg_attr(target_arch = "x86_64", path = "arch/x86_64/mod.rs")]
#[cfg_attr(not(target_arch = "x86_64"), path = "arch/unsupported.rs")]
mod arch;

#[cfg(target_arch = "x86_64")]
mod breakpoints;
#[cfg(target_arch = "x86_64")]
mod clock;
#[cfg(target_arch = "x86_64")]
mod error;
#[cfg(target_arch = "x86_64")]
mod fs;
#[cfg(target_arch = "x86_64")]
mod gdb;
#[cfg(target_arch = "x86_64")]
mod kernel;
#[cfg(target_arch = "x86_64")]
mod launch;
#[cfg(target_arch = "x86_64")]
mod machine;
#[cfg(target_arch = "x86_64")]
mod network;
#[cfg(target_arch = "x86_64")]
mod patching;
#[cfg(target_arch = "x86_64")]
mod process;
#[cfg(target_arch = "x86_64")]
mod random;
#[cfg(target_arch = "x86_64")]
pub mod real_time;
#[cfg(target_arch = "x86_64")]
mod scheduler;
#[cfg(target_arch = "x86_64")]
mod strace;
#[cfg(target_arch = "x86_64")]
pub mod symbols;
#[cfg(target_arch = "x86_64")]
mod syscalls;
#[cfg(all(test, target_arch = "x86_64"))]
mod testing;
#[cfg(target_arch = "x86_64")]
mod tracee;
#[cfg(target_arch = "x86_64")]
mod users;

#[cfg(not(target_arch = "x86_64"))]
pub use arch::*;
pub use disk_fault::{DiskEffect, DiskFault};
pub use namespaces::unshare_as_allowed;
// Shared with the harness, which isolates untraced nodes.
#[doc(hidden)]
pub use namespaces::{mounts, netlink, rootfs};
pub use site_watch::{SiteWatch, is_file_site};
pub use skew::{ClockError, Skew};
pub use time::{EPOCH_NS, Nanos};
#[cfg(target_arch = "x86_64")]
pub use {
    breakpoints::table::SiteHit,
    clock::host::HostClock,
    error::TraceError,
    fs::faults::DiskFaultHit,
    fs::loss::{FileLoss, PowerLoss},
    fs::outside::{AccessKind, OutsideAccess},
    fs::watch::{FileEvent, FileFilter, FileOp},
    kernel::{caveat::Caveat, journal::Journal},
    launch::{helper::run_if_asked, spawn::spawn},
    machine::{api::Machine, courier::Courier},
    network::packet::{ConnectionId, Packet, PacketKind, Side},
    network::udp::Datagram,
    process::builder::ProgramBuilder,
    process::program::{ChildCrash, Crash, Exit, Host, Output, ProcessId, Program},
};

/// This build has no tracer.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the tracer supports only x86-64, and this build is for {}", std::env::consts::ARCH)]
pub struct Unsupported;

/// Checks that this build can trace programs and set their clocks.
///
/// # Errors
/// [`Unsupported`] on every architecture but x86-64.
pub fn check_architecture() -> Result<(), Unsupported> {
    if cfg!(target_arch = "x86_64") { Ok(()) } else { Err(Unsupported) }
}

/// Checks that the kernel has the syscalls with which the tracer examines a program's files.
#[doc(hidden)]
pub fn check_kernel() -> Result<(), &'static str> {
    use nix::errno::Errno;
    use nix::libc::{SYS_openat2, SYS_pidfd_getfd, syscall};

    // SAFETY: the kernel rejects these arguments without touching memory.
    let probe = |call| Errno::result(unsafe { syscall(call, -1_i64, 0_i64, 0_i64, 0_i64) });
    match [SYS_openat2, SYS_pidfd_getfd].map(probe) {
        [Err(Errno::ENOSYS | Errno::EPERM), _] | [_, Err(Errno::ENOSYS | Errno::EPERM)] => Err(
            "the tracer needs openat2(2) and pidfd_getfd(2): use Linux 5.6 or later, and a seccomp profile that allows them",
        ),
        _ => Ok(()),
    }
}
