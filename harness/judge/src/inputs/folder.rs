//! A common view of directories on disk and in archives.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use results::history::{Folder, HistorySource};
use results::{RunDir, RunId, ShouldStop};
use serde_json::{Map, Value as Json};
use walkdir::{DirEntry, WalkDir};

use super::{content, until_interrupted};

/// Keys of `run.json` that every version wrote.
const MANIFEST_KEYS: [&str; 2] = ["format", "scenario"];

/// The location of a directory.
#[derive(Clone, Copy)]
pub enum Location<'a> {
    Disk,
    /// In an archive, with this content.
    Archive(&'a Folder),
}

/// A directory entry.
pub enum Entry<'a> {
    /// A regular file; `None` if it is in an archive and was not unpacked.
    File(Option<HistorySource>),
    Folder(Location<'a>),
    Link,
    /// A pipe, device or socket.
    Special,
    /// Its type could not be determined.
    Failed(io::Error),
}

impl Entry<'static> {
    /// The target of a symbolic link, under the link's name.
    pub fn behind(link: &Path) -> Entry<'static> {
        Entry::on_disk(link, link.metadata().map(|it| it.file_type()))
    }

    fn on_disk(path: &Path, kind: io::Result<fs::FileType>) -> Entry<'static> {
        match kind {
            Ok(kind) if kind.is_dir() => Entry::Folder(Location::Disk),
            Ok(kind) if kind.is_file() => Entry::File(Some(HistorySource::path(path))),
            Ok(kind) if kind.is_symlink() => Entry::Link,
            Ok(_) => Entry::Special,
            Err(error) => Entry::Failed(error),
        }
    }
}

/// The entries of a directory, sorted by path.
pub type Entries<'a> = BTreeMap<PathBuf, Entry<'a>>;

impl<'a> Location<'a> {
    /// Lists the directory at `path`.
    pub fn entries(self, path: &Path) -> io::Result<Entries<'a>> {
        let folder = match self {
            Location::Disk => return on_disk(path),
            Location::Archive(folder) => folder,
        };
        let files = folder.files.iter();
        let files = files.map(|(name, file)| (path.join(name), Entry::File(file.clone())));
        let folders = folder.folders.iter();
        let folders = folders
            .map(|(name, folder)| (path.join(name), Entry::Folder(Location::Archive(folder))));
        Ok(files.chain(folders).collect())
    }

    /// The file `name` in the directory at `path`, if it exists.
    pub fn file(self, path: &Path, name: &str) -> Option<HistorySource> {
        match self {
            Location::Disk => {
                let file = path.join(name);
                file.is_file().then(|| HistorySource::path(&file))
            }
            Location::Archive(folder) => {
                folder.files.get(name.as_ref() as &std::ffi::OsStr)?.clone()
            }
        }
    }

    /// Whether `path` is a run directory.
    pub fn is_run(self, path: &Path) -> bool {
        match self {
            Location::Disk => is_run(path),
            Location::Archive(folder) => has_file(folder, "run.json"),
        }
    }

    /// Whether `path` has the compressed programs of a soak's runs, which are slow to search.
    pub fn holds_programs_of_soak(path: &Path) -> bool {
        let is_beside = |name| path.with_file_name(name).is_file();
        path.ends_with("packed") && is_beside("plan.json") && is_beside("runs.jsonl")
    }

    /// Whether `path` is a run directory that lacks its manifest. Its other files must not be
    /// mistaken for histories.
    pub fn is_run_without_manifest(self, path: &Path) -> bool {
        let (path, has_nodes, has_faults) = match self {
            Location::Disk => (
                fs::canonicalize(path).unwrap_or_default(),
                path.join("nodes").is_dir(),
                path.join("faults.jsonl").is_file(),
            ),
            Location::Archive(folder) => (
                path.to_path_buf(),
                folder.folders.keys().any(|name| name == "nodes"),
                has_file(folder, "faults.jsonl"),
            ),
        };
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        has_nodes && (name.parse::<RunId>().is_ok() || has_faults)
    }
}

/// Whether a directory has a run's manifest, however damaged. A user's file may have that name too.
pub fn is_run(path: &Path) -> bool {
    let manifest = path.join("run.json");
    if !manifest.is_file() || path.join("nodes").is_dir() {
        return manifest.exists();
    }

    let has_own_keys =
        |json: &Map<String, Json>| MANIFEST_KEYS.iter().any(|it| json.contains_key(*it));
    match serde_json::from_slice(&fs::read(&manifest).unwrap_or_default()) {
        Ok(json) => has_own_keys(&json),
        Err(_) => !content::is_history(&HistorySource::path(&manifest), &until_interrupted()),
    }
}

/// The files of operations in a run's directory that the run did not record.
pub fn histories_added_to(run: &RunDir, should_stop: &ShouldStop) -> Vec<PathBuf> {
    let is_recorded = |path: &Path| {
        let files = [run.history(), run.faults(), run.messages(), run.manifest(), run.verdict()];
        let has_name = |it: &PathBuf| it == path;
        files.iter().chain(&[run.nodes_dir(), run.path().join("commands")]).any(has_name)
    };
    // Commands such as `shrink` store further runs below a run.
    let is_searched = |it: &DirEntry| !is_recorded(it.path()) && !is_run(it.path());
    let entries = WalkDir::new(run.path()).min_depth(1).sort_by_file_name().into_iter();
    let paths = entries.filter_entry(is_searched).flatten().map(DirEntry::into_path);
    let is_history =
        |it: &PathBuf| it.is_file() && HistorySource::path(it).is_mostly_operations(should_stop);
    paths.filter(is_history).collect()
}

fn has_file(folder: &Folder, name: &str) -> bool {
    folder.files.keys().any(|file| file == name)
}

fn on_disk(path: &Path) -> io::Result<Entries<'static>> {
    let mut entries = Entries::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        entries.insert(entry.path(), Entry::on_disk(&entry.path(), entry.file_type()));
    }
    Ok(entries)
}
