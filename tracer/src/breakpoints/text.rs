//! Finds the files with sites among the mappings of processes, and plants their breakpoints.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use nix::unistd::Pid;
use rustc_hash::FxHashMap;

use super::memory::Memory;
use super::table::{Census, Table};
use crate::arch::file_cache::FileCache;
use crate::arch::rdrand;
use crate::arch::registers::INT3;
use crate::fs::directory::{Inode, inode_of};
use crate::fs::file::{link_of, proc_path};
use crate::fs::mappings::Mapping;
use crate::process::table::ProcessIndex;
use crate::scheduler::thread::Thread;
use crate::symbols::{Image, NoSites, Scope};
use crate::tracee::Visit;

/// The number of cached analyses per file, one for each scope.
const SCOPES_MAX: usize = 4;

/// A file's sites, or the reason why it has none. Operating system files have no reason to report.
type Reading = Result<Arc<Image>, Option<String>>;

/// The breakpoints of a machine.
#[derive(Default)]
pub(crate) struct Breakpoints {
    pub(crate) table: Table,
    pub(crate) scope: Scope,
    /// Only hosts below this number have breakpoints.
    pub(crate) hosts: usize,
    /// Names the files whose operations are sites.
    pub(crate) file_namer: Option<fn(&Path) -> Option<String>>,
    /// Messages that explain why mapped files have no sites.
    pub(crate) unsupported: Vec<String>,
    /// The index of each file's image, keyed by the inode that `/proc/PID/maps` shows.
    images: FxHashMap<Inode, usize>,
    /// The open file of each image, by image index.
    files: Vec<File>,
    readings: Vec<Arc<Image>>,
    /// For each process, its cached executable mappings of files that have sites.
    mappings: FxHashMap<ProcessIndex, Vec<(Mapping, usize)>>,
    /// The mappings of the main executable of each process that has called `execve`. Unlike a
    /// library, the executable is never unmapped.
    executables: FxHashMap<ProcessIndex, Vec<(Mapping, usize)>>,
}

/// Reads a file's sites through a process-wide cache, which the runs of a soak share.
fn read(file: &File, path: &Path, scope: &Scope) -> Reading {
    // The caller's executable runs in hosts only as a supervisor or a wrapper.
    if File::open("/proc/self/exe").and_then(|own| inode_of(&own)).ok() == inode_of(file).ok()
        || path.starts_with(crate::rootfs::OWN_PROGRAMS)
    {
        return Err(None);
    }
    static CACHE: FileCache<Mutex<Vec<(Scope, Reading)>>> = FileCache::new();
    let known = CACHE.get(file, |_| Ok(Mutex::default())).map_err(|error| error.to_string())?;
    let mut known = known.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, reading)) = known.iter().find(|it| it.0 == *scope) {
        return reading.clone();
    }
    // Reopen the file: reading through a duplicate would move the tracee's file offset.
    let own = File::open(proc_path(file)).map_err(NoSites::Io);
    let reading = match own.and_then(|own| Image::read(&own, path, scope)) {
        Err(NoSites::Foreign) => Err(None),
        Err(why) => Err(Some(why.to_string())),
        Ok(_) if rdrand::sites_in(file).is_ok_and(|it| it.verifies_itself) => {
            Err(Some("verifies its own code, and would detect breakpoints".to_owned()))
        }
        Ok(image) => Ok(Arc::new(image)),
    };
    known.truncate(SCOPES_MAX - 1);
    known.insert(0, (scope.clone(), reading.clone()));
    reading
}

impl Breakpoints {
    /// Plants the breakpoints of a file that a thread has just mapped at `address`. `has_classes`
    /// says that it is a JVM whose methods are sites.
    pub(crate) fn on_map(&mut self, thread: &Thread, file: &File, address: u64, has_classes: bool) {
        if thread.host >= self.hosts {
            return;
        }
        let path = link_of(file).unwrap_or_default();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_included =
            self.scope.include.iter().chain(&self.scope.only).any(|it| name.starts_with(it));
        if has_classes && crate::jvm::is_common_jni(&name) && !is_included {
            return;
        }

        let planted = read(file, &path, &self.scope).and_then(|image| {
            let planted = self.add(image, file, thread, address);
            planted.map_err(|error| Some(format!("cannot be patched in memory: {error}")))
        });
        self.mappings.remove(&thread.process);
        if let Err(Some(why)) = planted {
            self.note_unsupported(&path, &why);
        }
    }

    fn note_unsupported(&mut self, path: &Path, why: &str) {
        let name = PathBuf::from(path.file_name().unwrap_or_default());
        let sentence = format!("{} {why}", name.to_string_lossy().escape_debug());
        // An interpreter's libraries lack sites for the same reason as its executable, so report
        // that reason once.
        let is_repeated = |it: &String| {
            *it == sentence || (it.ends_with(why) && why == NoSites::Interpreter.to_string())
        };
        if !self.unsupported.iter().any(is_repeated) {
            self.unsupported.push(sentence);
        }
    }

    fn add(
        &mut self,
        image: Arc<Image>,
        file: &File,
        thread: &Thread,
        address: u64,
    ) -> io::Result<()> {
        let all = Mapping::all_of(thread.id).into_iter();
        let Some(mapping) = all.filter(is_private_code).find(|it| it.addresses.contains(&address))
        else {
            return Ok(());
        };
        let memory = Memory::of(thread.id)?;
        if !self.images.contains_key(&mapping.inode) {
            // A file in a container image has a different inode in each mount.
            let known = self.readings.iter().position(|it| Arc::ptr_eq(it, &image));
            if known.is_none() {
                // Reopen the file: a duplicate descriptor would keep the tracee's locks held.
                self.files.push(File::open(proc_path(file))?);
                self.readings.push(Arc::clone(&image));
            }
            self.images.insert(mapping.inode, known.unwrap_or_else(|| self.table.add(image)));
        }
        let image = self.images[&mapping.inode];
        let offsets = self.table.needed(image, Census::AfterStartup(thread.host));
        memory.patch((&mapping, &self.files[image]), &offsets, plant)
    }

    /// Forgets a process that has exited or called `execve`.
    pub(crate) fn forget(&mut self, process: ProcessIndex) {
        self.executables.remove(&process);
        self.mappings.remove(&process);
        self.table.forget(process);
    }

    /// Notes the mappings of a process at the end of its `execve`.
    pub(crate) fn on_exec(&mut self, thread: &Thread) {
        if thread.host < self.hosts && !self.images.is_empty() {
            self.executables.insert(thread.process, self.mappings_of(thread.id));
        }
    }

    /// The other processes whose executable has the instruction of a visit, and its address there.
    pub(crate) fn copies_of(&self, visit: Visit) -> impl Iterator<Item = (ProcessIndex, u64)> {
        let address = move |(mapping, image): &(Mapping, usize)| {
            let address = mapping.addresses.start + visit.offset.checked_sub(mapping.offset)?;
            (*image == visit.image && mapping.addresses.contains(&address)).then_some(address)
        };
        let others = self.executables.iter().filter(move |it| *it.0 != visit.process);
        others.filter_map(move |(process, code)| Some((*process, code.iter().find_map(address)?)))
    }

    fn mappings_of(&self, thread: Pid) -> Vec<(Mapping, usize)> {
        let all = Mapping::all_of(thread).into_iter().filter(is_private_code);
        all.filter_map(|it| self.images.get(&it.inode).map(|image| (it, *image))).collect()
    }

    /// Plants breakpoints in a running process.
    pub(crate) fn plant(&self, thread: Pid, census: Census) {
        self.patch(thread, |image| self.table.needed(image, census), plant);
    }

    /// Removes all breakpoints from a process.
    pub(crate) fn remove_all(&self, thread: Pid) {
        let remove = |byte, original| if byte == INT3 { original } else { byte };
        self.patch(thread, |image| self.table.offsets(image), remove);
    }

    /// Patches every image of a process. The mappings are read afresh, because a library may have
    /// been unloaded. Write errors are ignored: patching worked when the file was mapped, so an
    /// error means that the process has died.
    fn patch(&self, thread: Pid, offsets: impl Fn(usize) -> Vec<u64>, change: fn(u8, u8) -> u8) {
        let Ok(memory) = Memory::of(thread) else { return };
        for (mapping, image) in self.mappings_of(thread) {
            let _ = memory.patch((&mapping, &self.files[image]), &offsets(image), change);
        }
    }

    /// For a thread that has executed an `int3` at `address`, returns its visit and the original
    /// byte there. Returns `None` if the `int3` is the program's own.
    pub(crate) fn visit_at(
        &mut self,
        (process, thread): (ProcessIndex, Pid),
        address: u64,
        sp: u64,
    ) -> Option<(Visit, u8)> {
        if !self.mappings.contains_key(&process) && !self.images.is_empty() {
            self.mappings.insert(process, self.mappings_of(thread));
        }
        let mappings = self.mappings.get(&process)?;
        let &(ref mapping, image) = mappings.iter().find(|it| it.0.addresses.contains(&address))?;
        let offset = address - mapping.addresses.start + mapping.offset;
        let mut original = [0];
        self.files[image].read_exact_at(&mut original, offset).ok()?;
        (self.table.has_site_at(image, offset) && original != [INT3])
            .then_some((Visit { process, sp, image, offset }, original[0]))
    }
}

fn is_private_code(mapping: &Mapping) -> bool {
    mapping.is_executable && !mapping.is_shared
}

/// Leaves a byte alone if a relocation or another patch has changed it.
fn plant(byte: u8, original: u8) -> u8 {
    if byte == original { INT3 } else { byte }
}
