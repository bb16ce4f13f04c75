//! Writes to a tracee's code, which is mapped read-only.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;

use nix::unistd::Pid;

use crate::fs::mappings::Mapping;

const PAGE_BYTES: u64 = 4_096;
/// The largest single write.
const CHUNK_BYTES: u64 = 1 << 20;

/// `/proc/PID/mem`. Unlike process_vm_writev(2), it ignores the protection of pages.
pub(super) struct Memory(File);

impl Memory {
    pub(super) fn of(thread: Pid) -> io::Result<Memory> {
        OpenOptions::new().read(true).write(true).open(format!("/proc/{thread}/mem")).map(Memory)
    }

    /// Replaces the bytes at these sorted offsets of the mapped file. `change` receives the byte in
    /// memory and the original byte in the file. Adjacent pages are patched with a single write.
    pub(super) fn patch(
        &self,
        (mapping, file): (&Mapping, &File),
        offsets: &[u64],
        change: impl Fn(u8, u8) -> u8,
    ) -> io::Result<()> {
        let Some(mapped) = mapping.bytes_at(&mapping.addresses) else { return Ok(()) };
        let [from, to] =
            [mapped.start, mapped.end].map(|it| offsets.partition_point(|at| *at < it));
        let is_near = |a: &u64, b: &u64| {
            b / PAGE_BYTES - a / PAGE_BYTES < 2 && a / CHUNK_BYTES == b / CHUNK_BYTES
        };
        for run in offsets[from..to].chunk_by(is_near) {
            let (first, address) = (run[0], mapping.addresses.start + run[0] - mapped.start);
            let mut code = vec![0; (run[run.len() - 1] - first + 1) as usize];
            let mut original = code.clone();
            self.0.read_exact_at(&mut code, address)?;
            file.read_exact_at(&mut original, first)?;
            for at in run.iter().map(|offset| (offset - first) as usize) {
                code[at] = change(code[at], original[at]);
            }
            self.0.write_all_at(&code, address)?;
        }
        Ok(())
    }
}
