//! In-memory patching of tracees: the vDSO, `rdrand`, and the draws and syscall sites of Go binaries.
//!
//! Many Go syscalls need no ptrace stop: I/O on non-blocking descriptors and futex wakeups.
//! Trampolines issue the former from an address that the seccomp filter allows, and queue the
//! latter for the next stop. A budget from the scheduler makes the thread trap at the syscall where
//! it would be preempted anyway, so patching does not change the schedule.

pub(crate) mod go_draws;
pub(crate) mod patcher;
pub(crate) mod rdrand;
pub(crate) mod vdso;
pub(crate) mod vdso_image;
