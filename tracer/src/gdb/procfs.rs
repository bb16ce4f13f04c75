//! Answers from `/proc`, for `info threads`, `info proc` and `gcore`.

use std::convert::Infallible;
use std::os::unix::ffi::OsStrExt as _;

use gdbstub::common::Tid;
use gdbstub::target::TargetResult;
use gdbstub::target::ext::host_io::{self, HostIoOpenFlags, HostIoOpenMode, HostIoResult};
use gdbstub::target::ext::{auxv, thread_extra_info};

use super::inferior::Task;
use super::target::Target;
use crate::tracee;

/// The entries that gdb reads. It has no access to other files.
const ENTRIES: [&str; 8] =
    ["cmdline", "coredump_filter", "cwd", "exe", "maps", "smaps", "stat", "status"];

/// Copies at most `most` bytes from an offset on, and returns their number.
fn copy(bytes: &[u8], offset: u64, most: usize, buffer: &mut [u8]) -> usize {
    let rest = bytes.get(offset as usize..).unwrap_or_default();
    let length = rest.len().min(most).min(buffer.len());
    buffer[..length].copy_from_slice(&rest[..length]);
    length
}

impl Target {
    /// gdb knows one process, which stands for that of the selected thread.
    fn proc_path(&self, path: &[u8]) -> std::io::Result<String> {
        let name = path.strip_prefix(b"/proc/").and_then(|it| it.rsplit(|it| *it == b'/').next());
        let entry = ENTRIES.iter().find(|it| Some(it.as_bytes()) == name);
        Ok(format!("/proc/{}/{}", self.selected().tid, entry.ok_or(std::io::ErrorKind::NotFound)?))
    }
}

impl host_io::HostIo for Target {
    fn support_open(&mut self) -> Option<host_io::HostIoOpenOps<'_, Self>> {
        Some(self)
    }

    fn support_pread(&mut self) -> Option<host_io::HostIoPreadOps<'_, Self>> {
        Some(self)
    }

    fn support_readlink(&mut self) -> Option<host_io::HostIoReadlinkOps<'_, Self>> {
        Some(self)
    }
}

impl host_io::HostIoOpen for Target {
    fn open(
        &mut self,
        path: &[u8],
        _: HostIoOpenFlags,
        _: HostIoOpenMode,
    ) -> HostIoResult<u32, Self> {
        self.open_file = std::fs::read(self.proc_path(path)?)?;
        Ok(0)
    }
}

impl host_io::HostIoPread for Target {
    fn pread(
        &mut self,
        _: u32,
        most: usize,
        offset: u64,
        buffer: &mut [u8],
    ) -> HostIoResult<usize, Self> {
        Ok(copy(&self.open_file, offset, most, buffer))
    }
}

impl host_io::HostIoReadlink for Target {
    fn readlink(&mut self, path: &[u8], buffer: &mut [u8]) -> HostIoResult<usize, Self> {
        let target = std::fs::read_link(self.proc_path(path)?)?;
        Ok(copy(target.as_os_str().as_bytes(), 0, usize::MAX, buffer))
    }
}

impl auxv::Auxv for Target {
    fn get_auxv(&self, offset: u64, length: usize, buffer: &mut [u8]) -> TargetResult<usize, Self> {
        let auxv = std::fs::read(format!("/proc/{}/auxv", self.selected().tid))?;
        Ok(copy(&auxv, offset, length, buffer))
    }
}

impl thread_extra_info::ThreadExtraInfo for Target {
    fn thread_extra_info(&self, id: Tid, buffer: &mut [u8]) -> Result<usize, Infallible> {
        let Some(Task { tid, host, .. }) = self.inferior.task(id) else { return Ok(0) };
        let name = std::fs::read_to_string(format!("/proc/{tid}/comm")).unwrap_or_default();
        let (node, tid) = (&self.nodes[host], tracee::inner_tid(tid).unwrap_or(0));
        let text = format!("{node} {} {tid}", name.trim_end().escape_debug());
        Ok(copy(text.as_bytes(), 0, usize::MAX, buffer))
    }
}
