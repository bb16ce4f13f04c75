//! A pack that has been extracted into the cache.
//!
//! A pack holds a run and copies of the files that it used, so that it replays on another machine.
//! A system whose file lies in one takes its builds, programs and images from it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::manifest::{Host, Listing};
use crate::system::{cache, image};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Unpacked {
    /// The copy of the recording host's `/`.
    #[serde(skip)]
    pub root: PathBuf,
    pub listing: Listing,
    /// Absent for an untraced run, whose programs need this host's libraries.
    pub host: Option<Box<Host>>,
    /// The digests of the run's programs and images.
    pub programs: BTreeMap<String, Option<String>>,
}

impl Unpacked {
    /// The file beside `root` that holds the other fields.
    pub const FILE: &str = "unpacked.json";
    /// A file beside it, which says that a run has written to the root.
    pub const CHANGED: &str = "changed";
    /// A file beside it, which lists the extracted paths, separated by NUL.
    pub const INDEX: &str = "index";

    /// Whether something was deleted from an entry of the store, as a cleaner of caches may do.
    pub fn has_lost_files(folder: &Path) -> bool {
        let index = std::fs::read_to_string(folder.join(Unpacked::INDEX)).unwrap_or_default();
        index.split_terminator('\0').any(|it| folder.join(it).symlink_metadata().is_err())
    }

    pub fn store() -> PathBuf {
        cache::folder("packs", "1")
    }

    /// The pack that contains a path.
    pub fn of(path: &Path) -> Option<Arc<Unpacked>> {
        let store = Unpacked::store().canonicalize().ok()?;
        let folder = store.join(path.strip_prefix(&store).ok()?.iter().next()?);
        Unpacked::at(&folder.join("root")).map(Arc::new)
    }

    pub fn at(root: &Path) -> Option<Unpacked> {
        let read =
            serde_json::from_slice(&std::fs::read(root.with_file_name(Unpacked::FILE)).ok()?)
                .ok()?;
        Some(Unpacked { root: root.to_owned(), ..read })
    }

    /// A file of the user's project that differs from its packed copy, as after a fix.
    pub fn changed_file(&self) -> Option<PathBuf> {
        let Listing { files, directory, places, cache, .. } = &self.listing;
        let own = ["system_dir", "binary"].map(|it| places.get(it));
        let is_of_project = |path: &Path| {
            let is_ours =
                path.starts_with(cache) || places.get("whitewater").is_some_and(|it| it == path);
            let checkout = directory.parent().map(|_| directory);
            !is_ours && own.into_iter().chain([checkout]).flatten().any(|it| path.starts_with(it))
        };

        files.iter().filter(|(path, _)| is_of_project(path)).find_map(|(path, entry)| {
            // The checkout may be elsewhere, or the user in one of its subdirectories.
            let is_file = |it: &&Path| it.metadata().is_ok_and(|it| it.is_file() && it.len() > 0);
            let local = path.strip_prefix(directory).into_iter().chain([&**path]).find(is_file)?;
            (entry.digest()? != results::manifest::file_digest(local).ok()?)
                .then(|| local.to_owned())
        })
    }

    /// The copy of a path of the recording host.
    pub fn copy_of(&self, path: impl AsRef<Path>) -> PathBuf {
        let path = self.listing.directory.join(path);
        image::resolve(&self.root, path.strip_prefix(&self.root).unwrap_or(&path))
            .unwrap_or_default()
    }
}
