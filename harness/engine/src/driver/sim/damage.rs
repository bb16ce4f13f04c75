//! Corruption of a crashed node's files, and its repair.
//!
//! A `damage-*` fault flips one bit or truncates one file, at a position that the seed determines.
//! The original bytes are kept: a node may rightly refuse to start on a corrupt file, and the
//! repair lets it rejoin.

use std::fs::OpenOptions;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use cluster::nemesis::{Damage, DamageKind};
use cluster::observe::files;
use serde_json::{Value as Json, json};
use workloads::random::{Draw, Stream};

/// [`DamageKind::EarlyFlip`] skips smaller files: they may consist of a single write.
const BYTES_MIN: usize = 256;

/// The data needed to restore a damaged file.
#[derive(Debug)]
pub(super) struct Undo {
    path: PathBuf,
    /// The file's digest after the damage.
    digest: u64,
    size: u64,
    offset: u64,
    original: Vec<u8>,
}

/// A file with data.
struct Used {
    name: PathBuf,
    /// Without holes and preallocated zeros.
    extents: Vec<Range<u64>>,
    end: u64,
}

/// Damages a file under `dir`. Also returns the fault log's evidence; `None` if no file has enough
/// data.
pub(super) fn apply(dir: &Path, damage: Damage) -> io::Result<Option<(Undo, Json)>> {
    let mut files = list(dir)?;
    let mut draw = Stream::new(damage.place, "damage").at(0);
    let chosen = if damage.kind == DamageKind::EarlyFlip {
        files.retain(|file| file.end >= BYTES_MIN as u64);
        draw.pick(&files).map(|file| (file, draw.below(file.end / 2)))
    } else if draw.chance(0.5) {
        pick_byte(&files, &mut draw)
    } else {
        // Pick the file first. Small files, such as the one that holds the term and vote, would
        // rarely be hit otherwise.
        draw.pick(&files).and_then(|file| pick_byte(std::slice::from_ref(file), &mut draw))
    };
    let Some((Used { name, end, .. }, offset)) = chosen else { return Ok(None) };
    let (path, name) = (dir.join(name), name.to_string_lossy());
    let file = OpenOptions::new().read(true).write(true).open(&path)?;
    let (size, truncates) = (file.metadata()?.len(), damage.kind == DamageKind::Truncate);
    let mut original = vec![0; if truncates { (end - offset) as usize } else { 1 }];
    file.read_exact_at(&mut original, offset)?;
    let record = if truncates {
        file.set_len(offset)?;
        json!({ "file": name, "size": offset, "lost_bytes": original.len() })
    } else {
        let bit = draw.below(8);
        file.write_all_at(&[original[0] ^ (1 << bit)], offset)?;
        json!({ "file": name, "offset": offset, "bit": bit })
    };
    Ok(Some((Undo { digest: digest(&path)?, path, size, offset, original }, record)))
}

/// Undoes the damage, unless the file has been changed or removed meanwhile.
pub(super) fn repair(undo: &Undo) -> io::Result<()> {
    if digest(&undo.path).is_ok_and(|found| found == undo.digest) {
        let file = OpenOptions::new().write(true).open(&undo.path)?;
        file.set_len(undo.size)?;
        file.write_all_at(&undo.original, undo.offset)?;
    }
    Ok(())
}

/// Draws uniformly from all used bytes.
fn pick_byte<'a>(files: &'a [Used], draw: &mut Draw) -> Option<(&'a Used, u64)> {
    let extents = || files.iter().flat_map(|file| file.extents.iter().map(move |it| (file, it)));
    let total: u64 = extents().map(|(_, it)| it.end - it.start).sum();
    let mut left = draw.below(total.max(1));
    for (file, extent) in extents() {
        match left.checked_sub(extent.end - extent.start) {
            Some(rest) => left = rest,
            None => return Some((file, extent.start + left)),
        }
    }
    None
}

/// The digest of all files below `dir`.
pub(super) fn digest_all(dir: &Path) -> io::Result<u64> {
    let mut hasher = DefaultHasher::new();
    for name in files::list(dir)? {
        (digest(&dir.join(&name))?, name).hash(&mut hasher);
    }
    Ok(hasher.finish())
}

fn digest(path: &Path) -> io::Result<u64> {
    let mut hasher = DefaultHasher::new();
    files::chunks(path, |size, offset, data| (size, offset, data).hash(&mut hasher))?;
    Ok(hasher.finish())
}

/// The files below `dir` that hold data, by name.
fn list(dir: &Path) -> io::Result<Vec<Used>> {
    let mut used = Vec::new();
    for name in files::list(dir)? {
        let (mut extents, mut end) = (Vec::new(), 0);
        files::chunks(&dir.join(&name), |_, offset, data| {
            end = offset + data.len() as u64;
            extents.push(offset..end);
        })?;
        if end > 0 {
            used.push(Used { name, extents, end });
        }
    }
    Ok(used)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flip(dir: &Path, place: u64) -> io::Result<Option<(Undo, Json)>> {
        apply(dir, Damage { kind: DamageKind::EarlyFlip, place })
    }

    #[test]
    fn every_used_byte_and_no_other_is_damaged_and_restored() {
        let dir = tempfile::tempdir().unwrap();
        let (path, content) = (dir.path().join("log"), [1, 0, 2, 3, 0, 0]);
        std::fs::write(&path, content).unwrap();
        for kind in [DamageKind::Flip, DamageKind::Truncate] {
            let mut hit = std::collections::BTreeSet::new();
            for place in 0..60 {
                let (undo, _) = apply(dir.path(), Damage { kind, place }).unwrap().unwrap();
                let found = std::fs::read(&path).unwrap();
                hit.insert(found.iter().zip(&content).take_while(|(a, b)| a == b).count());
                repair(&undo).unwrap();
                assert_eq!(std::fs::read(&path).unwrap(), content);
            }
            assert_eq!(hit, (0..4).collect());
        }
    }

    #[test]
    fn a_bit_of_the_older_half_flips_and_is_put_right() {
        let dir = tempfile::tempdir().unwrap();
        let (log, small) = (dir.path().join("node/log"), dir.path().join("small"));
        std::fs::create_dir(dir.path().join("node")).unwrap();
        assert!(flip(dir.path(), 1).unwrap().is_none());
        let mut content = vec![7; 2 * BYTES_MIN];
        content.extend([0; 4 * BYTES_MIN]);
        std::fs::write(&log, &content).unwrap();
        std::fs::write(&small, [7; BYTES_MIN - 1]).unwrap();
        for place in 0..50 {
            let (flipped, record) = flip(dir.path(), place).unwrap().unwrap();
            assert_eq!(record["file"], "node/log");
            let found = std::fs::read(&log).unwrap();
            let differ: Vec<usize> =
                (0..found.len()).filter(|&at| found[at] != content[at]).collect();
            assert!(differ.len() == 1 && differ[0] < BYTES_MIN, "{differ:?}");
            assert_eq!((found[differ[0]] ^ 7).count_ones(), 1);
            repair(&flipped).unwrap();
            assert_eq!(std::fs::read(&log).unwrap(), content);
        }
        let (flipped, _) = flip(dir.path(), 3).unwrap().unwrap();
        std::fs::write(&log, "written anew").unwrap();
        repair(&flipped).unwrap();
        assert_eq!(std::fs::read(&log).unwrap(), b"written anew");
    }
}
