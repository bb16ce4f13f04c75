//! Skips of unit tests that this machine cannot run.

use std::io::Write as _;

use nix::unistd::Pid;

/// Bypasses the print macros, because libtest hides their output if the test passes.
pub fn report_skip(reason: &str) {
    let thread = std::thread::current();
    let line = format!("\nSKIPPED {}: {reason}\n", thread.name().unwrap_or("a test"));
    let _ = std::io::stderr().write_all(line.as_bytes());
}

/// Whether the syscalls that access another process are forbidden, as in many containers. If so,
/// reports the skip.
pub fn is_confined() -> bool {
    let can_read = crate::tracee::read_into(Pid::this(), c"".as_ptr() as u64, &mut [0]);
    let is_confined = !can_read || crate::check_kernel().is_err();
    if is_confined {
        report_skip("it needs pidfd_getfd(2) and process_vm_readv(2)");
    }
    is_confined
}
