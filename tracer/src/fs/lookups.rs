//! Records the files of the computer that programs look up.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use nix::unistd::Pid;
use object::LittleEndian;
use object::elf::FileHeader64;
use object::read::elf::{FileHeader as _, ProgramHeader as _};
use rustc_hash::FxHashSet;

use crate::computer::{Use, resolve};

/// The sources and targets of a program's mounts, beginning with its root.
pub(crate) type Mounts = Vec<(PathBuf, PathBuf)>;

#[derive(Default)]
pub(crate) struct Lookups {
    /// By program.
    pub(crate) mounts: Vec<Mounts>,
    /// By the path on the computer. Files that only a program's own root has do not exist there.
    pub(crate) files: BTreeMap<PathBuf, Use>,
    /// The lookups that have succeeded on each host.
    done: FxHashSet<(usize, PathBuf, Use)>,
}

/// A thread, its program and its host.
pub(crate) type Caller = (Pid, usize, usize);

impl Lookups {
    /// Records an absolute path. If that is new, returns where the tracer can open the file.
    pub(crate) fn add(
        &mut self,
        (thread, program, host): Caller,
        path: PathBuf,
        used: Use,
    ) -> Option<PathBuf> {
        let key = (host, path, used);
        let mounts = self.mounts.get(program).filter(|_| !self.done.contains(&key))?;
        let mut record = |seen: &Path, used: Use| {
            let below =
                mounts.iter().rev().filter_map(|it| Some((&it.0, seen.strip_prefix(&it.1).ok()?)));
            if let Some((source, rest)) = below.min_by_key(|it| it.1.as_os_str().len()) {
                let known = self.files.entry(source.iter().chain(rest).collect()).or_insert(used);
                *known = used.max(*known);
            }
        };

        let root = PathBuf::from(format!("/proc/{thread}/root"));
        let found = resolve(&root, &key.1, &mut |link| record(link, Use::Status))?;
        record(&found, used);
        self.done.insert(key);
        Some(root.join(found.strip_prefix("/").ok()?))
    }

    /// Records the file of an execve(2), and the interpreters that the kernel has opened for it.
    pub(crate) fn add_program(&mut self, caller: Caller, path: &Path) -> Option<()> {
        let directory = std::fs::read_link(format!("/proc/{}/cwd", caller.0)).ok()?;
        self.add(caller, directory.clone(), Use::Status);

        // The program may have been read before, which did not record its interpreter.
        let mut path = directory.join(path);
        for _ in 0..INTERPRETERS_MAX {
            self.done.remove(&(caller.2, path.clone(), Use::Content));
            path = directory.join(interpreter(&self.add(caller, path, Use::Content)?)?);
        }
        None
    }
}

/// A script, four levels of interpreters, and the dynamic loader.
const INTERPRETERS_MAX: usize = 7;

/// The program after `#!`, or in `PT_INTERP`.
fn interpreter(program: &Path) -> Option<PathBuf> {
    let (file, mut head) = (File::open(program).ok()?, Vec::new());
    (&file).take(256).read_to_end(&mut head).ok()?;

    let data = &object::ReadCache::new(file);
    let name = match head.strip_prefix(b"#!") {
        Some(line) => line.split(u8::is_ascii_whitespace).find(|it| !it.is_empty())?,
        None => {
            let headers =
                FileHeader64::parse(data).ok()?.program_headers(LittleEndian, data).ok()?;
            headers.iter().find_map(|it| it.interpreter(LittleEndian, data).ok()?)?
        }
    };
    Some(OsStr::from_bytes(name).into())
}
