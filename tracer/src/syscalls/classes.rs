//! Leads a JVM from the product's jars and class files to their [rewritten copies](crate::jvm).
//!
//! The path of each `open` and `stat` is replaced. That works wherever the class path comes from: a
//! wrapper script, a manifest, a class loader of the product, an image or a pack.

use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use nix::libc;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::computer::Use;
use crate::error::TraceError;
use crate::fs::directory::{inode_of, open_dir_in, open_path_in, root_of};
use crate::fs::file::proc_path;
use crate::fs::inodes::Times;
use crate::jvm::class_archive::{Header, Layer};
use crate::jvm::copies::{COPIES, Copy, root_of_class};
use crate::jvm::is_jar;
use crate::kernel::state::Kernel;
use crate::origin::Runtime;
use crate::syscalls::paths::{AT_FDCWD, absolute_path, open_arguments};
use crate::tracee;

/// The directory of the JDK's own class data sharing archives, below its home.
const JDK_ARCHIVES: &str = "lib/server";
/// The scratch memory of a tracee has room for this.
const PATH_BYTES_MAX: usize = 1_024;

/// The index of a syscall's path argument, and the address of the path to use instead.
pub(super) fn substitute(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Option<(usize, u64)>, TraceError> {
    let (dir, index) = match r.number() {
        libc::SYS_open | libc::SYS_stat | libc::SYS_lstat => (AT_FDCWD, 0),
        libc::SYS_openat | libc::SYS_newfstatat | libc::SYS_statx => (r.arg(0), 1),
        _ => return Ok(None),
    };
    let process = kernel.process(at);
    let is_tested = process.runtime == Runtime::Jvm && process.host < kernel.breakpoints.hosts;
    let writes = open_arguments(r)
        .is_some_and(|(_, _, flags)| flags & (libc::O_ACCMODE | libc::O_CREAT) != 0);
    if kernel.view.classes.is_none() || !is_tested || writes {
        return Ok(None);
    }

    let id = kernel.scheduler[at].id;
    let is_of_descriptor = tracee::read::<1>(id, r.arg(index)).is_none_or(|it| it == [0]);
    let path = absolute_path(kernel, at, dir, r.arg(index)).ok().filter(|_| !is_of_descriptor);
    let found = path.map_or(Ok(None), |path| replacement(kernel, at, &path));
    let found = found
        .map_err(|error| TraceError::own("write a copy of the classes to the cache", &error))?;

    let Some(path) = found.filter(|it| it.as_os_str().len() < PATH_BYTES_MAX) else {
        return Ok(None);
    };
    let bytes = [path.as_os_str().as_bytes(), b"\0"].concat();
    let address = kernel.scratch(at, r, bytes.len());
    Ok(tracee::write(id, address, &bytes).then_some((index, address)))
}

fn replacement(kernel: &mut Kernel, at: usize, path: &Path) -> io::Result<Option<PathBuf>> {
    if is_data(kernel, at, path) {
        return Ok(None);
    }

    let copy = if path.extension().is_some_and(|it| it == "class") {
        copy_of_class(kernel, at, path)?.inspect(|copy| _ = keep_time(kernel, at, path, copy))
    } else if is_jar(path) {
        copy_of_jar(kernel, at, path)?
    } else {
        return Ok(jdk_archive(kernel, at, path));
    };
    Ok(copy.map(|it| Path::new(COPIES).join(it)))
}

/// A product that stores a jar must read back what it wrote.
fn is_data(kernel: &Kernel, at: usize, path: &Path) -> bool {
    let inode = open_file(kernel, at, path).and_then(|it| inode_of(&it).ok());
    inode.is_some_and(|it| kernel.inodes.is_written(it))
}

/// The product's archive has the original classes. A JVM would refuse it, and then use none at all.
fn jdk_archive(kernel: &mut Kernel, at: usize, path: &Path) -> Option<PathBuf> {
    let header = Header::read(open_file(kernel, at, path)?)?;
    let process = kernel.scheduler[at].process;
    let with_base = &mut kernel.view.classes.as_mut()?.with_base_archive;
    match header.layer {
        Layer::Base => _ = with_base.insert(process),
        // In `BASE:TOP`, only a dynamic archive may come second. A JVM that refuses it keeps the base.
        Layer::Top if with_base.contains(&process) => return None,
        Layer::Top => {}
    }

    let executable = std::fs::read_link(format!("/proc/{}/exe", kernel.scheduler[at].id)).ok()?;
    let home = executable.ancestors().nth(2).filter(|it| !path.starts_with(it))?;
    let archives = home.join(JDK_ARCHIVES);
    let read = |name: &str| Header::read(open_file(kernel, at, &archives.join(name))?);
    let choice = header.jdk_archive(read)?;

    for name in choice.inputs.iter().chain([&choice.name]) {
        record(kernel, at, archives.join(name));
    }
    Some(archives.join(choice.name))
}

fn copy_of_jar(kernel: &mut Kernel, at: usize, path: &Path) -> io::Result<Option<PathBuf>> {
    let (Some(file), Some(classes)) = (open_file(kernel, at, path), &mut kernel.view.classes)
    else {
        return Ok(None);
    };
    let version = (inode_of(&file)?, file.metadata()?.len());
    if let Some(known) = classes.jars.get(&version) {
        return Ok(known.clone());
    }

    let copy = classes.copies.of_jar(&name_of(path), file)?;
    classes.jars.insert(version, copy.path.clone());
    note(kernel, &copy);
    // A pack needs the content even if the JVM only examines the file.
    record(kernel, at, path.to_owned());
    Ok(copy.path)
}

/// The first class that a process finds in a directory shows the root of its packages.
fn copy_of_class(kernel: &mut Kernel, at: usize, path: &Path) -> io::Result<Option<PathBuf>> {
    if let Some(found) = known_class(kernel, at, path) {
        return Ok(Some(found));
    }
    let Some(root) = open_file(kernel, at, path).and_then(|file| root_of_class(path, file)) else {
        return Ok(None);
    };
    let (process, thread) = (kernel.scheduler[at].process, kernel.scheduler[at].id);
    let key = (process, root.clone());
    let Some(classes) = kernel.view.classes.as_mut().filter(|it| !it.roots.contains_key(&key))
    else {
        return Ok(None);
    };

    let directory = open_dir_in(&root_of(thread)?, &root)?;
    let copy = classes.copies.of_directory(&name_of(&root), proc_path(&directory).as_ref())?;
    classes.roots.insert(key, copy.path.clone());
    note(kernel, &copy);
    copy.sources.iter().for_each(|it| record(kernel, at, root.join(it)));
    Ok(known_class(kernel, at, path))
}

/// Gives the copy of a class file the mtime of its original. Clojure, for one, ignores a class that
/// is older than its source.
fn keep_time(kernel: &mut Kernel, at: usize, original: &Path, copy: &Path) -> Option<()> {
    let about = open_file(kernel, at, original)?.metadata().ok()?;
    let copy = File::open(kernel.view.classes.as_ref()?.copies.cache.join(copy)).ok()?;

    let modified = (about.mtime(), about.mtime_nsec() as u32);
    let now = kernel.file_time(at);
    *kernel.inodes.times(inode_of(&copy).ok()?, None, now) = Times::all(modified);
    Some(())
}

fn known_class(kernel: &Kernel, at: usize, path: &Path) -> Option<PathBuf> {
    let (classes, process) = (kernel.view.classes.as_ref()?, kernel.scheduler[at].process);
    path.ancestors().find_map(|root| {
        let copy = classes.roots.get(&(process, root.to_owned()))?.as_ref()?;
        let class = copy.join(path.strip_prefix(root).ok()?);
        classes.copies.cache.join(&class).exists().then_some(class)
    })
}

fn open_file(kernel: &Kernel, at: usize, path: &Path) -> Option<File> {
    let found = File::from(open_path_in(&root_of(kernel.scheduler[at].id).ok()?, path, true).ok()?);
    found.metadata().ok()?.is_file().then(|| File::open(proc_path(&found)).ok())?
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or("classes".as_ref()).to_string_lossy().into_owned()
}

fn note(kernel: &mut Kernel, copy: &Copy) {
    let notes = &mut kernel.breakpoints.unsupported;
    let new = copy.note.clone().filter(|it| !notes.contains(it));
    notes.extend(new);
}

/// Records that the run depends on a file.
fn record(kernel: &mut Kernel, at: usize, path: PathBuf) {
    let (id, by) = (kernel.scheduler[at].id, kernel.actor(at));
    kernel.view.lookups.add((id, by.program, by.host), path, Use::Content);
}
