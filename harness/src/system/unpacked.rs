//! A pack in the cache. A system whose file lies in one takes its builds, programs and images from it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{cache, image};
use crate::manifest::{Host, Listing};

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

    /// The copy of a path of the recording host.
    pub fn copy_of(&self, path: impl AsRef<Path>) -> PathBuf {
        let path = self.listing.directory.join(path);
        image::resolve(&self.root, path.strip_prefix(&self.root).unwrap_or(&path))
            .unwrap_or_default()
    }
}
