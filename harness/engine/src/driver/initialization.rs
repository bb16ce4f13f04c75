//! Tracks whether a node has run the system file's `init` command, and its write-once files.
//!
//! Both belong to the node's data: when a fault replaces the data directory, they must match the
//! replacement.
//!
//! A marker file records whether a node is initialised. It is stored outside the data directory,
//! where products neither see nor delete it, so the harness saves and restores it along with that
//! directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use cluster::host::supervisor::{DIRECTORY, INITIALIZED};

use crate::coordinator::event::DataChange;

/// Contents by path; `None` for a missing file.
type Snapshot = BTreeMap<PathBuf, Option<Vec<u8>>>;

/// The initialisation state of one node.
#[derive(Default)]
pub struct InitState {
    /// The latest incarnation seen to begin `init`, and the latest seen to complete it.
    pub(super) begun: Option<u32>,
    pub(super) completed: Option<u32>,
    /// Snapshots that accompany the backup and the original directory of [`super::data_dir`].
    backup: Snapshot,
    original: Option<Snapshot>,
}

pub fn marker(node_dir: &Path) -> PathBuf {
    node_dir.join(DIRECTORY).join(INITIALIZED)
}

pub fn is_initialized(node_dir: &Path) -> bool {
    marker(node_dir).metadata().is_ok_and(|file| file.len() > 0)
}

impl InitState {
    /// Applies a change of the data directory to the marker file and to `files`, the write-once
    /// files outside that directory.
    pub fn apply(
        &mut self,
        change: DataChange,
        node_dir: &Path,
        files: &[PathBuf],
    ) -> io::Result<()> {
        let snapshot = || {
            let paths = files.iter().map(|it| node_dir.join(it)).chain([marker(node_dir)]);
            paths.map(|path| (path.clone(), fs::read(path).ok())).collect()
        };
        match change {
            DataChange::Backup => self.backup = snapshot(),
            DataChange::Empty => {
                self.original.get_or_insert_with(snapshot);
                restore(Snapshot::from([(marker(node_dir), None)]))?;
            }
            DataChange::Stale => {
                self.original.get_or_insert_with(snapshot);
                restore(std::mem::take(&mut self.backup))?;
            }
            DataChange::Restore => restore(self.original.take().unwrap_or_default())?,
            DataChange::Commit => self.original = None,
        }
        Ok(())
    }
}

fn restore(snapshot: Snapshot) -> io::Result<()> {
    snapshot.into_iter().try_for_each(|(path, content)| match content {
        Some(content) => {
            path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(path, content))
        }
        None if path.exists() => fs::remove_file(path),
        None => Ok(()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_marker_and_the_files_follow_the_data_directory() {
        let temp = tempfile::tempdir().unwrap();
        let (dir, mut saved) = (temp.path(), InitState::default());
        let mut after = |change| {
            saved.apply(change, dir, &["conf".into()]).unwrap();
            (is_initialized(dir), fs::read_to_string(dir.join("conf")).unwrap())
        };
        fs::write(dir.join("conf"), "template").unwrap();
        after(DataChange::Backup);
        fs::create_dir(dir.join(DIRECTORY)).unwrap();
        fs::write(marker(dir), "\n").unwrap();
        fs::write(dir.join("conf"), "rewritten").unwrap();
        assert_eq!(after(DataChange::Stale), (false, "template".to_owned()));
        assert_eq!(after(DataChange::Restore), (true, "rewritten".to_owned()));
        assert!(!after(DataChange::Empty).0);
        after(DataChange::Commit);
        assert!(!after(DataChange::Restore).0);
    }
}
