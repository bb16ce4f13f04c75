//! Decides which of the nodes' data stays in the run directory.
//!
//! The data helps to debug a failure, but a long series of runs would fill the disk with it. So a
//! lockstep run copies a node's data from scratch space only up to a size limit, and large
//! container layers are removed after a valid run.

use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use cluster::host::supervisor::container::READY;
use cluster::programs::runner;
use protocol::NodeId;
use results::RunDir;
use walkdir::WalkDir;

/// Data directories larger than this, in bytes, are not kept with the run.
const DATA_KEPT_BYTES_MAX: u64 = 4 << 20;

/// Copies a node's data into the run's directory, if it is small enough to be kept.
pub fn keep_data(from: &Path, to: &Path) -> std::io::Result<()> {
    if !from.is_dir() {
        return Ok(());
    }
    let mut left = DATA_KEPT_BYTES_MAX;
    copy_tree(from, to, &mut left)
}

/// Removes the files of containers that a finished run does not need: the runner's sockets and
/// script, and, if its data `is_dispensable`, layers and volumes that are too large to be kept.
pub fn tidy_containers(run: &RunDir, nodes: &[NodeId], is_dispensable: bool) {
    let entries = std::fs::read_dir(run.path().join(READY)).into_iter().flatten().flatten();
    for entry in entries.filter(|it| it.file_name().as_encoded_bytes().starts_with(b".")) {
        let _ = std::fs::remove_file(entry.path());
    }
    let storages =
        nodes.iter().map(|it| run.node_data(it)).chain([run.path().join(runner::DIRECTORY)]);
    for storage in storages.filter(|it| is_dispensable && it.join("layer").exists()) {
        let parts = [storage.join("layer"), storage.join("volumes"), storage.with_extension("ro")];
        if parts.iter().map(|it| size_of_tree(it)).sum::<u64>() > DATA_KEPT_BYTES_MAX {
            parts.iter().for_each(|it| drop(std::fs::remove_dir_all(it)));
        }
    }
}

/// The bytes below a directory. Also makes its subdirectories removable.
fn size_of_tree(dir: &Path) -> u64 {
    let _ = dir
        .metadata()
        .and_then(|it| std::fs::set_permissions(dir, Permissions::from_mode(it.mode() | 0o700)));
    let size = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(file) if file.is_dir() => size_of_tree(&entry.path()),
        file => file.map_or(0, |it| it.len()),
    };
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(size).sum()
}

/// Copies the directories and regular files below `from`, and subtracts their bytes from `left`.
///
/// # Errors
/// A file cannot be copied, or exceeds what is left.
pub fn copy_tree(from: &Path, to: &Path, left: &mut u64) -> std::io::Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in WalkDir::new(from).min_depth(1) {
        let entry = entry?;
        let target = to.join(entry.path().strip_prefix(from).map_err(std::io::Error::other)?);
        if entry.file_type().is_dir() {
            std::fs::create_dir_all(target)?;
        } else if entry.file_type().is_file() {
            let length = entry.metadata()?.len();
            *left = left.checked_sub(length).ok_or_else(|| {
                std::io::Error::other(format!("it is larger than {} bytes", DATA_KEPT_BYTES_MAX))
            })?;
            std::fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
