//! Patches the `rdrand` instructions of a file mapping.

use std::fs::File;
use std::ops::Range;

use nix::unistd::Pid;

use crate::arch::rdrand::{UD0, sites_in};

/// Patches the `bytes` of `file` that are mapped privately at `address`. Returns false if an
/// instruction remains.
pub(crate) fn patch(thread: Pid, file: &File, bytes: Range<u64>, address: u64) -> bool {
    let Ok(sites) = sites_in(file) else { return false };
    let mut mapped = sites.offsets.iter().filter(|it| bytes.contains(it)).peekable();
    if mapped.peek().is_none() {
        return true;
    }
    // Unlike process_vm_writev(2), this can write to read-only pages.
    let poke = |at: u64| {
        let word = (at & !7) as nix::sys::ptrace::AddressType;
        let mut content = nix::sys::ptrace::read(thread, word)?.to_le_bytes();
        content[(at & 7) as usize] = UD0;
        nix::sys::ptrace::write(thread, word, i64::from_le_bytes(content))
    };
    !sites.verifies_itself && mapped.all(|offset| poke(address + offset - bytes.start).is_ok())
}
