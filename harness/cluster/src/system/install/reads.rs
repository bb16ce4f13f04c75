//! Finds the files that a build has read, so that an edit of any of them renews its cached output.
//!
//! A build may list them itself, in the file that [`DEPFILE`] names. Besides, inotify reports what
//! is read in the system file's directory meanwhile. That includes the reads of other processes,
//! which cost at most one more build.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::OsStr;
use std::fs;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

/// The variable with the path of the file in which a build may list its inputs, one on each line.
pub(super) const DEPFILE: &str = "WHITEWATER_DEPFILE";

/// The nearest directories are watched. The default of `fs.inotify.max_user_watches` is at least 8192.
const WATCHES_MAX: usize = 4_000;
/// A directory with one of these is a run, a soak or a compiler's cache, and has no sources.
const MARKS_OF_OUTPUT: [&str; 3] = ["run.json", "plan.json", "CACHEDIR.TAG"];

/// Paths of files, which need not exist. A last component `*SUFFIX` stands for all such files.
pub(super) type Reads = BTreeSet<PathBuf>;

/// The files that one of the [`Reads`] stands for now.
pub(super) fn files(read: &Path) -> Vec<PathBuf> {
    let suffix = read.file_name().and_then(|it| it.as_bytes().strip_prefix(b"*"));
    let Some(suffix) = suffix else { return vec![read.to_owned()] };

    // As in a shell, it skips hidden files, such as the swap files of editors.
    let mut all = entries(read.parent().unwrap_or(read));
    all.retain(|it| it.as_os_str().as_bytes().ends_with(suffix) && !is_hidden(it) && it.is_file());
    all
}

/// The paths in a build's depfile. Relative ones start at the build's working directory.
pub(super) fn listed(depfile: &Path, directory: &Path) -> Reads {
    let text = fs::read(depfile).unwrap_or_default();
    let lines = text.split(|it| *it == b'\n').filter(|it| !it.is_empty());
    lines.map(|it| directory.join(OsStr::from_bytes(it))).collect()
}

/// Records the reads in a tree.
pub(super) struct Watcher {
    inotify: OwnedFd,
    /// Directories, and symbolic links to files, by watch descriptor.
    watched: BTreeMap<i32, PathBuf>,
}

impl Watcher {
    /// # Errors
    /// A limit of inotify is reached.
    pub(super) fn start(top: &Path) -> std::io::Result<Watcher> {
        let inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
        let mut watched = BTreeMap::new();
        for path in places_to_watch(top) {
            match inotify::add_watch(&inotify, &path, WatchFlags::CLOSE_NOWRITE) {
                Ok(descriptor) => _ = watched.insert(descriptor, path),
                Err(error @ rustix::io::Errno::NOSPC) => return Err(error.into()),
                // The build cannot read it either.
                Err(_) => {}
            }
        }
        Ok(Watcher { inotify, watched })
    }

    pub(super) fn finish(self) -> Reads {
        let (mut reads, mut listings) = (Reads::new(), BTreeSet::new());
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut events = inotify::Reader::new(&self.inotify, &mut buffer);
        while let Ok(event) = events.next() {
            if event.events().contains(ReadFlags::QUEUE_OVERFLOW) {
                let all = |it: &PathBuf| if it.is_dir() { it.join("*") } else { it.clone() };
                reads.extend(self.watched.values().map(all));
            }
            let Some(place) = self.watched.get(&event.wd()) else { continue };
            let name = event.file_name().map(|it| OsStr::from_bytes(it.to_bytes()));
            let path = name.map_or(place.clone(), |it| place.join(it));

            if event.events().contains(ReadFlags::ISDIR) {
                listings.insert(path);
            } else if event.events().contains(ReadFlags::CLOSE_NOWRITE) {
                reads.insert(path);
            }
        }

        // A build that has listed a directory would also read a new file of the same type.
        let of_its_type = |file: PathBuf| match file.extension() {
            Some(ending)
                if file.parent().is_some_and(|it| listings.contains(it)) && !is_hidden(&file) =>
            {
                file.with_file_name("*").with_added_extension(ending)
            }
            _ => file,
        };
        reads.into_iter().map(of_its_type).collect()
    }
}

/// The directories of a tree, the nearest first, and its links to files, whose reads no directory reports.
fn places_to_watch(top: &Path) -> Vec<PathBuf> {
    let (mut all, mut seen, mut pending) =
        (Vec::new(), BTreeSet::new(), VecDeque::from([top.to_owned()]));
    while let Some(place) = pending.pop_front()
        && all.len() < WATCHES_MAX
    {
        let is_output = place != top && MARKS_OF_OUTPUT.iter().any(|it| place.join(it).exists());
        // Links may form cycles.
        if is_output || !place.canonicalize().is_ok_and(|real| seen.insert(real)) {
            continue;
        }
        let below = entries(&place).into_iter();
        pending.extend(below.filter(|it| it.is_symlink() || it.is_dir() && !it.ends_with(".git")));
        all.push(place);
    }
    all
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    let all = fs::read_dir(directory).into_iter().flatten().flatten();
    Vec::from_iter(BTreeSet::from_iter(all.map(|it| it.path())))
}

fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|it| it.as_bytes().starts_with(b"."))
}
