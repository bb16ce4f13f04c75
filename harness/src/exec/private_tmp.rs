//! Notices changes to the private `/tmp` of a command under `whitewater exec`. That directory is
//! discarded at the end, so a warning names output that would silently be lost.
//!
//! It begins with a link or a mount point for each entry of the real `/tmp`.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;

pub(super) struct PrivateTmp {
    path: PathBuf,
    at_start: BTreeSet<(OsString, bool)>,
}

impl PrivateTmp {
    /// Call this before the command runs.
    pub(super) fn at(path: PathBuf) -> PrivateTmp {
        let tmp = PrivateTmp { path, at_start: BTreeSet::new() };
        PrivateTmp { at_start: tmp.entries(), ..tmp }
    }

    /// Each name, and whether it is a link. The JVM's own directory is left out.
    fn entries(&self) -> BTreeSet<(OsString, bool)> {
        let entries = std::fs::read_dir(&self.path).into_iter().flatten().flatten();
        let entries =
            entries.map(|it| (it.file_name(), it.file_type().is_ok_and(|kind| kind.is_symlink())));
        entries.filter(|it| !it.0.as_encoded_bytes().starts_with(b"hsperfdata_")).collect()
    }

    /// A note that names a replaced or removed entry, or else a new one.
    pub(super) fn discarded(&self) -> Option<String> {
        let now = self.entries();
        let (name, _) =
            self.at_start.difference(&now).chain(now.difference(&self.at_start)).next()?;
        let path = std::path::Path::new("/tmp").join(name);
        Some(format!("the command has a private /tmp, so its change to {path:?} is discarded"))
    }
}
