//! Finds the files that a build has read, so that an edit of any of them renews its cached output.
//!
//! A build may list them itself, in the file that [`DEPFILE`] names. Besides, inotify reports what
//! is read in the project meanwhile. That includes the reads of other processes,
//! which cost at most one more build.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::OsStr;
use std::fs;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::libc;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

use super::cache;

/// The variable with the path of the file in which a build may list its inputs, one on each line.
pub(super) const DEPFILE: &str = "WHITEWATER_DEPFILE";

/// The nearest directories are watched. The default of `fs.inotify.max_user_watches` is at least 8192.
const WATCHES_MAX: usize = 4_000;
/// A directory with both entries of a pair is a run, a soak or a compiler's cache, and has no sources.
const MARKS_OF_OUTPUT: [[&str; 2]; 3] =
    [["run.json", "nodes"], ["plan.json", "runs.jsonl"], ["CACHEDIR.TAG", "."]];

/// The last component of a read that stands for the names of a directory's subdirectories.
const SUBDIRECTORIES: &str = "**";

/// Paths of files, which need not exist. Relative ones start at the system file's directory, so that
/// another checkout compares its own. A last component `*SUFFIX` stands for all such files.
pub(super) type Reads = BTreeSet<PathBuf>;

/// The files that one of the [`Reads`] stands for now.
pub(super) fn files(read: &Path) -> Vec<PathBuf> {
    if read.ends_with(SUBDIRECTORIES) {
        return Vec::new();
    }
    let suffix = read.file_name().and_then(|it| it.as_bytes().strip_prefix(b"*"));
    let Some(suffix) = suffix else { return vec![read.to_owned()] };

    // As in a shell, it skips hidden files, such as the swap files of editors.
    let mut all = entries(read.parent().unwrap_or(read));
    all.retain(|it| it.as_os_str().as_bytes().ends_with(suffix) && !is_hidden(it) && it.is_file());
    all
}

/// The subdirectories that one of the [`Reads`] stands for now.
pub(super) fn subdirectories(read: &Path) -> Vec<PathBuf> {
    let parent = read.parent().filter(|_| read.ends_with(SUBDIRECTORIES));
    let mut all = parent.map_or_default(entries);
    all.retain(|it| it.is_dir() && !is_hidden(it) && !is_output(it));
    all
}

fn is_output(directory: &Path) -> bool {
    MARKS_OF_OUTPUT.iter().any(|both| both.iter().all(|it| directory.join(it).exists()))
}

/// The paths in a build's depfile. Relative ones start at the build's working directory.
pub(super) fn listed(depfile: &Path, directory: &Path) -> Reads {
    let text = fs::read(depfile).unwrap_or_default();
    let lines = text.split(|it| *it == b'\n').filter(|it| !it.is_empty());
    lines.map(|it| directory.join(OsStr::from_bytes(it))).collect()
}

/// What happened in the project during a build.
#[derive(Default)]
pub(super) struct Seen {
    pub reads: Reads,
    /// The files that were written before any read, as a build does with those that it generates.
    pub written: BTreeSet<PathBuf>,
    /// Whether another file was changed after a read.
    pub is_outdated: bool,
}

/// Records the reads in a tree.
pub(super) struct Watcher {
    inotify: OwnedFd,
    /// Directories, and symbolic links to files, by watch descriptor.
    watched: BTreeMap<i32, PathBuf>,
}

impl Watcher {
    /// Watches the project around the directory of a system file.
    ///
    /// # Errors
    /// A limit of inotify is reached.
    pub(super) fn start(system_dir: &Path) -> std::io::Result<Watcher> {
        let inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
        let mut watched = BTreeMap::new();
        for path in places_to_watch(system_dir) {
            match inotify::add_watch(
                &inotify,
                &path,
                WatchFlags::CLOSE_NOWRITE | WatchFlags::CLOSE_WRITE | WatchFlags::MOVED_TO,
            ) {
                Ok(descriptor) => _ = watched.insert(descriptor, path),
                Err(error @ rustix::io::Errno::NOSPC) => return Err(error.into()),
                // The build cannot read it either.
                Err(_) => {}
            }
        }
        Ok(Watcher { inotify, watched })
    }

    pub(super) fn finish(self) -> Seen {
        let (mut reads, mut listings) = (Reads::new(), BTreeSet::new());
        let (mut written, mut changed) = (BTreeSet::new(), BTreeSet::new());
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
            } else if reads.contains(&path) && !written.contains(&path) {
                changed.insert(path);
            } else {
                written.insert(path);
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
        let subdirectories = listings.iter().map(|it| it.join(SUBDIRECTORIES));
        let reads = reads.into_iter().map(of_its_type).chain(subdirectories).collect();
        Seen { reads, written, is_outdated: !changed.is_empty() }
    }
}

/// The directory of the system file, and those above it up to the root of its project: its Git checkout,
/// or else the working directory, but at least its parent. Their paths begin with `system_dir`.
fn roots(system_dir: &Path) -> Vec<PathBuf> {
    let (home, current) = (std::env::home_dir(), std::env::current_dir().ok());
    let is_project = |it: &&Path| Some(*it) != home.as_deref() && it.parent().is_some();
    let above = || system_dir.ancestors().take_while(is_project);

    let checkout = above().position(|it| it.join(".git").exists());
    let levels = checkout.or_else(|| above().position(|it| Some(it) == current.as_deref()));
    // A library's checkout often lies beside the project. A shared directory such as /tmp is sticky.
    let is_private = |it: &Path| it.metadata().is_ok_and(|it| it.mode() & libc::S_ISVTX == 0);
    let least = usize::from(above().nth(1).is_some_and(is_private));
    let all = std::iter::successors(Some(system_dir.to_owned()), |it| Some(it.join("..")));
    all.take(levels.unwrap_or(0).max(least) + 1).collect()
}

/// The project's directories, the nearest first, and its links to files, whose reads no directory reports.
fn places_to_watch(system_dir: &Path) -> Vec<PathBuf> {
    let (roots, cache) = (roots(system_dir), cache::root());
    let cache = cache.canonicalize().unwrap_or(cache);
    let (mut all, mut seen, mut pending) =
        (Vec::new(), BTreeSet::new(), VecDeque::from(roots.clone()));
    while let Some(place) = pending.pop_front()
        && all.len() < WATCHES_MAX
    {
        let is_skipped = !roots.contains(&place) && is_output(&place);
        // Links may form cycles.
        if is_skipped
            || !place
                .canonicalize()
                .is_ok_and(|real| !real.starts_with(&cache) && seen.insert(real))
        {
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
