//! The inferior's executable and libraries, and gdb's breakpoints in their code.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io::Read as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use nix::libc;
use nix::unistd::Pid;

use crate::arch::registers::INT3;
use crate::fs::mappings::Mapping;

/// This much of an ELF file includes its program headers and its build id.
pub(super) const HEAD_BYTES: u64 = 4_096;

/// Identifies a build. An inode would not, because each node mounts its image separately.
#[derive(PartialEq, Eq)]
pub(super) struct Executable {
    path: PathBuf,
    bytes: u64,
    pub(super) head: Vec<u8>,
}

impl Executable {
    pub(super) fn of(thread: Pid) -> Option<Executable> {
        let link = format!("/proc/{thread}/exe");
        let (file, mut head) = (File::open(&link).ok()?, Vec::new());
        let bytes = file.metadata().ok()?.len();
        file.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
        Some(Executable { path: std::fs::read_link(link).ok()?, bytes, head })
    }
}

fn code_mappings(thread: Pid) -> impl Iterator<Item = Mapping> {
    let all = Mapping::all_of(thread).into_iter();
    all.filter(|it| it.is_executable && !it.is_shared && it.path.is_absolute())
}

struct MappedFile {
    mapping: Mapping,
    file: File,
}

impl MappedFile {
    fn byte_at(&self, address: u64) -> Option<u8> {
        let offset = address - self.mapping.addresses.start + self.mapping.offset;
        read_byte(&self.file, offset)
    }
}

fn read_byte(file: &File, offset: u64) -> Option<u8> {
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).ok().map(|()| byte[0])
}

/// The files that gdb's addresses refer to.
#[derive(Default)]
pub(super) struct Code {
    pub(super) executable: Option<Executable>,
    /// The executable's entry point. When a process reaches it, ld.so has loaded the libraries.
    pub(super) entry: u64,
    files: Vec<MappedFile>,
}

impl Code {
    pub(super) fn of(thread: Pid) -> Code {
        let auxv = std::fs::read(format!("/proc/{thread}/auxv")).unwrap_or_default();
        let (words, _) = auxv.as_chunks::<8>();
        let (pairs, _) = words.as_chunks();
        let entry = pairs.iter().find(|[key, _]| u64::from_le_bytes(*key) == libc::AT_ENTRY);
        let entry = entry.map_or(0, |[_, value]| u64::from_le_bytes(*value));

        let mut code = Code { executable: Executable::of(thread), entry, files: Vec::new() };
        code.learn(thread);
        code
    }

    /// Adopts the layout of the process from which gdb reads its list of libraries.
    pub(super) fn learn(&mut self, thread: Pid) {
        let root = PathBuf::from(format!("/proc/{thread}/root"));
        let open = |mapping: Mapping| {
            let path = match &self.executable {
                // This works even if the file has been deleted.
                Some(it) if it.path == mapping.path => root.with_file_name("exe"),
                _ => root.join(mapping.path.strip_prefix("/").ok()?),
            };
            Some(MappedFile { file: File::open(path).ok()?, mapping })
        };
        self.files = code_mappings(thread).filter_map(open).collect();
    }

    /// Whether a process has mapped all known files. A restarted one has not, at first.
    pub(super) fn is_loaded_in(&self, thread: Pid) -> bool {
        let paths = BTreeSet::from_iter(code_mappings(thread).map(|it| it.path));
        self.files.iter().all(|it| paths.contains(&it.mapping.path))
    }

    fn file_at(&self, address: u64) -> Option<&MappedFile> {
        self.files.iter().find(|it| it.mapping.addresses.contains(&address))
    }

    pub(super) fn contains(&self, address: u64) -> bool {
        self.file_at(address).is_some()
    }

    /// Whether an address is in glibc's ld.so, where gdb sets breakpoints to follow `dlopen`.
    pub(super) fn is_in_loader(&self, address: u64) -> bool {
        let name = self.file_at(address).and_then(|it| it.mapping.path.file_name());
        let name = name.unwrap_or_default().as_bytes();
        name.starts_with(b"ld-linux") || name.starts_with(b"ld-2.")
    }

    /// Removes the breakpoints of gdb and of the tracer from memory that was read at `start`. gdb
    /// would take one for the program's own `int3`, and try to skip it.
    pub(super) fn hide_breakpoints(&self, start: u64, bytes: &mut [u8]) {
        for (byte, address) in bytes.iter_mut().zip(start..).filter(|(byte, _)| **byte == INT3) {
            *byte = self.file_at(address).and_then(|it| it.byte_at(address)).unwrap_or(INT3);
        }
    }
}

/// The breakpoints in one address space. Dropping it removes them.
pub(super) struct Planted {
    /// `/proc/PID/mem`, which stays bound to the address space across an `execve`.
    memory: File,
    mappings: Vec<Mapping>,
    /// The byte that each breakpoint replaced. `None` if the code is not mapped, or if the tracer's
    /// breakpoint is there. That one is hit first, so that a stalled thread has only one hit in gdb.
    replaced: BTreeMap<u64, Option<u8>>,
}

impl Planted {
    pub(super) fn new(thread: Pid) -> Option<Planted> {
        let memory = OpenOptions::new().read(true).write(true).open(format!("/proc/{thread}/mem"));
        let mappings = code_mappings(thread).collect();
        Some(Planted { memory: memory.ok()?, mappings, replaced: BTreeMap::new() })
    }

    /// Plants exactly these breakpoints, which are sorted. Returns a library whose breakpoints
    /// cannot be planted, because this process maps it at another address.
    pub(super) fn update<'a>(
        &mut self,
        wanted: impl Iterator<Item = u64> + Clone,
        code: &'a Code,
    ) -> Option<&'a Path> {
        if self.replaced.keys().copied().eq(wanted.clone()) {
            return None;
        }

        let (mut old, mut displaced) = (std::mem::take(&mut self.replaced), None);
        for address in wanted {
            let plant = || {
                let known = code.file_at(address)?;
                let base = |it: &Mapping| it.addresses.start.wrapping_sub(it.offset);
                let own = self.mappings.iter().find(|it| it.path == known.mapping.path)?;
                if base(own) != base(&known.mapping) {
                    displaced = Some(known.mapping.path.as_path());
                    return None;
                }
                self.plant(address, known)
            };
            let byte = old.remove(&address).unwrap_or_else(plant);
            self.replaced.insert(address, byte);
        }

        old.into_iter().for_each(|(address, byte)| self.restore(address, byte));
        displaced
    }

    fn plant(&self, address: u64, known: &MappedFile) -> Option<u8> {
        let byte = read_byte(&self.memory, address).filter(|it| *it != INT3)?;
        // After a `dlclose`, the address may hold data.
        known.byte_at(address).filter(|it| *it == byte)?;
        self.memory.write_all_at(&[INT3], address).ok().map(|()| byte)
    }

    fn restore(&self, address: u64, byte: Option<u8>) {
        if let Some(byte) = byte.filter(|_| read_byte(&self.memory, address) == Some(INT3)) {
            // This fails only if the process has died.
            let _ = self.memory.write_all_at(&[byte], address);
        }
    }

    pub(super) fn owns(&self, address: u64) -> bool {
        matches!(self.replaced.get(&address), Some(Some(_)))
    }

    /// Removes a breakpoint until the next [`Planted::update`].
    pub(super) fn lift(&mut self, address: u64) {
        let byte = self.replaced.remove(&address).flatten();
        self.restore(address, byte);
    }

    /// Removes the copies of the breakpoints from the child of a `fork`.
    pub(super) fn lift_from(&self, child: Pid) {
        if let Some(child) = Planted::new(child) {
            self.replaced.iter().for_each(|(address, byte)| child.restore(*address, *byte));
        }
    }
}

impl Drop for Planted {
    fn drop(&mut self) {
        self.replaced.iter().for_each(|(address, byte)| self.restore(*address, *byte));
    }
}
