//! The digests of files. A large file is hashed once, until it changes.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use cluster::system::cache;
use results::manifest::file_digest;

use super::FILE_BYTES_MAX;

/// One content of one file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Version {
    device: u64,
    inode: u64,
    bytes: u64,
    ctime: (i64, i64),
}

impl Version {
    fn of(file: &fs::Metadata) -> Version {
        let ctime = (file.ctime(), file.ctime_nsec());
        Version { device: file.dev(), inode: file.ino(), bytes: file.len(), ctime }
    }
}

/// The digest of a regular file. Devices, FIFOs and procfs files are not read, because they may
/// never reach EOF.
pub fn digest(path: &Path) -> Option<String> {
    /// The runs of a search share these.
    static KNOWN: Mutex<BTreeMap<Version, Option<String>>> = Mutex::new(BTreeMap::new());

    let version = Version::of(&path.metadata().ok().filter(fs::Metadata::is_file)?);
    match version.bytes {
        0 => return Some(blake3::hash(&[]).to_hex().to_string()),
        1..=FILE_BYTES_MAX => return file_digest(path).ok(),
        _ => {}
    }

    // Hashing whitewater itself would take a third of a short command. Other files are read by each
    // command, because their digests also detect damage.
    let is_own = || fs::metadata("/proc/self/exe").is_ok_and(|it| Version::of(&it) == version);
    let compute = || match is_own() {
        true => cached(&cache::folder("digests", "1"), path, version),
        false => file_digest(path).ok(),
    };
    KNOWN
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .entry(version)
        .or_insert_with(compute)
        .clone()
}

/// Keeps one digest per inode in a folder. A record that is stale or damaged is replaced.
fn cached(folder: &Path, path: &Path, version: Version) -> Option<String> {
    let Version { device, inode, bytes, ctime: (seconds, nanos) } = version;
    let (record, prefix) =
        (folder.join(format!("{device}-{inode}")), format!("{bytes} {seconds}.{nanos:09} "));

    let stored = fs::read_to_string(&record).unwrap_or_default();
    if let Some(digest) = stored.strip_prefix(&prefix)
        && blake3::Hash::from_hex(digest).is_ok()
    {
        return Some(digest.to_owned());
    }

    let digest = file_digest(path).ok()?;
    // After a failure, the next command only hashes the file again.
    let _ = fs::create_dir_all(folder);
    let _ = results::write_atomically(&record, (prefix + &digest).as_bytes());
    Some(digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_serves_only_if_it_is_whole_and_of_the_same_version() {
        let root = tempfile::tempdir().unwrap();
        let (folder, file) = (root.path().join("cache"), root.path().join("program"));
        let write = |text: &str| {
            fs::write(&file, text).unwrap();
            file_digest(&file).ok()
        };
        let old = Version { device: 1, inode: 2, bytes: 3, ctime: (4, 5) };
        let new = Version { ctime: (4, 6), ..old };

        let first = write("one");
        assert_eq!(cached(&folder, &file, old), first);
        let second = write("two");
        assert_eq!(cached(&folder, &file, old), first, "the file is not read again");
        assert_eq!(cached(&folder, &file, new), second);

        let record = fs::read(folder.join("1-2")).unwrap();
        for length in 0..record.len() {
            fs::write(folder.join("1-2"), &record[..length]).unwrap();
            assert_eq!(cached(&folder, &file, new), second, "{length}");
        }
        assert_eq!(cached(&file.join("unwritable"), &file, new), second);
    }
}
