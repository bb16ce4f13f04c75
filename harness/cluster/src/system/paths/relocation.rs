//! Translates between the paths of this host and those that the programs of a replay see.
//!
//! A deterministic replay must show its programs the recorded paths. The files may be elsewhere on
//! this host, for example in a *pack*, which holds copies of the files that a run used.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::system::Unpacked;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Relocation {
    /// The pack that provides the system.
    pub pack: Option<Arc<Unpacked>>,
    /// Paths of this host, and where programs see them. The first match applies.
    pub moved: Vec<(PathBuf, PathBuf)>,
    /// Replaces the inherited `PATH`.
    pub search_path: Option<String>,
}

/// Replaces the first of the prefixes that a path has.
pub fn rebased<'a>(
    path: &Path,
    prefixes: impl IntoIterator<Item = (&'a PathBuf, &'a PathBuf)>,
) -> PathBuf {
    let replace =
        |(from, to): (_, &PathBuf)| Some(to.iter().chain(path.strip_prefix(from).ok()?).collect());
    prefixes.into_iter().find_map(replace).unwrap_or_else(|| path.to_owned())
}

impl Relocation {
    pub fn seen(&self, own: impl AsRef<Path>) -> PathBuf {
        rebased(own.as_ref(), self.moved.iter().map(|it| (&it.0, &it.1)))
    }

    pub fn own(&self, seen: impl AsRef<Path>) -> PathBuf {
        rebased(seen.as_ref(), self.moved.iter().map(|it| (&it.1, &it.0)))
    }

    /// The pack's copy of a recorded path, or without a pack, the path itself.
    pub fn packed(&self, path: impl AsRef<Path>) -> PathBuf {
        self.pack.as_ref().map_or_else(|| path.as_ref().to_owned(), |it| it.copy_of(&path))
    }

    /// The pack, if it has everything that the programs use.
    pub fn traced_pack(&self) -> Option<&Unpacked> {
        self.pack.as_deref().filter(|it| it.host.is_some())
    }

    /// Like [`crate::system::cache::folder`].
    pub fn cache_folder(&self, system: &str, version: &str) -> PathBuf {
        let local = crate::system::cache::folder(system, version);
        let packed = self.pack.as_ref().zip(local.file_name());
        packed.map(|(pack, name)| pack.copy_of(pack.listing.cache.join(name))).unwrap_or(local)
    }

    /// Makes a relative program path absolute, because the command runs in another directory.
    pub fn anchored(&self, mut argv: Vec<String>) -> Vec<String> {
        if let Some(path) = self.absolute(argv[0].as_ref()).filter(|_| argv[0].contains('/')) {
            argv[0] = self.seen(path).display().to_string();
        }
        argv
    }

    pub(crate) fn absolute(&self, path: &Path) -> Option<PathBuf> {
        std::path::absolute(self.packed("").join(path)).ok()
    }
}
