//! The snapshot file.
//!
//! ```text
//! magic "wwsnap" 0 0 | version u32 | length of the body u32 | crc u32 of the body | body
//! body  length u32, node's id | index u64, term u64, chain hash u64
//!       | the configuration's index u64 | length u32, configuration | state's hash u64
//!       | length u32, state
//! ```
//!
//! The file is replaced atomically: write a temporary file, fsync, rename. A file that fails its
//! checksum is rejected.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use protocol::NodeId;
use protocol::trace::ChainHash;

use crate::core::{Base, Draft, Finished, Index, Members, Snapshot, Term};

use super::error::WalError;
use super::format::{Reader, put_text};

/// Name of the file in the data directory.
pub const SNAPSHOT_FILE: &str = "raft.snap";

const MAGIC: [u8; 8] = *b"wwsnap\0\0";
const VERSION: u32 = 2;

pub fn encode(owner: &NodeId, snapshot: &Snapshot) -> Vec<u8> {
    let mut body = Vec::new();
    put_text(&mut body, owner.as_str());
    let Base { index, term, hash } = snapshot.last;
    for number in [index.0, term.0, hash.0, snapshot.configuration_index.0] {
        body.extend(number.to_le_bytes());
    }
    put_text(&mut body, Members::new((*snapshot.configuration).clone()).as_text());
    body.extend(snapshot.state_hash.to_le_bytes());
    put_text(&mut body, &snapshot.state);
    let length = u32::try_from(body.len()).expect("a snapshot is shorter than 4 GiB");
    let mut bytes = MAGIC.to_vec();
    bytes.extend(VERSION.to_le_bytes());
    bytes.extend(length.to_le_bytes());
    bytes.extend(crc32fast::hash(&body).to_le_bytes());
    bytes.extend(body);
    bytes
}

/// Decodes a snapshot file that must belong to `owner`.
///
/// # Errors
/// Describes the corruption or the wrong owner.
pub fn decode(bytes: &[u8], owner: &NodeId) -> Result<Snapshot, String> {
    let mut head = Reader { bytes };
    let is_ours = head.take(8) == Some(&MAGIC) && head.u32() == Some(VERSION);
    let (Some(length), Some(crc), true) = (head.u32(), head.u32(), is_ours) else {
        return Err("it does not begin as a snapshot of this program".to_owned());
    };
    let body = head.bytes;
    if body.len() as u64 != u64::from(length) || crc32fast::hash(body) != crc {
        return Err("its checksum does not fit".to_owned());
    }
    read_body(body, owner).ok_or_else(|| format!("it is not a snapshot of node {owner}"))
}

fn read_body(body: &[u8], owner: &NodeId) -> Option<Snapshot> {
    let mut reader = Reader { bytes: body };
    if reader.text()? != owner.as_str() {
        return None;
    }
    let index = Index(reader.u64()?);
    let last = Base { index, term: Term(reader.u64()?), hash: ChainHash(reader.u64()?) };
    let configuration_index = Index(reader.u64()?);
    let configuration = Members::parse(reader.text()?).ok()?.configuration;
    let state_hash = reader.u64()?;
    let state = reader.text()?.to_owned();
    Some(Snapshot { last, configuration, configuration_index, state, state_hash })
}

/// Reads the snapshot in `dir`, if there is one.
///
/// # Errors
/// An I/O error, or a corrupt file.
pub fn read(dir: &Path, owner: &NodeId) -> Result<Option<Arc<Snapshot>>, WalError> {
    let path = dir.join(SNAPSHOT_FILE);
    let bytes = match std::fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(WalError::Io { what: "read", path, source }),
    };
    match decode(&bytes, owner) {
        Ok(snapshot) => Ok(Some(Arc::new(snapshot))),
        Err(what) => Err(WalError::Snapshot { path, what }),
    }
}

/// Finishes a draft and replaces the snapshot in `dir`. Returns the snapshot and its file size.
///
/// # Errors
/// An I/O error, or a received state that cannot be parsed.
pub fn save(dir: &Path, owner: &NodeId, draft: Draft) -> Result<(Finished, u64), WalError> {
    let finished = draft.finish().map_err(|error| WalError::Snapshot {
        path: dir.join(SNAPSHOT_FILE),
        what: format!("the leader sent one that is {error}"),
    })?;
    let bytes = encode(owner, &finished.snapshot);
    replace(dir, SNAPSHOT_FILE, &bytes)?;
    Ok((finished, bytes.len() as u64))
}

/// Creates or replaces a file atomically and durably.
///
/// # Errors
/// A system call failed.
pub fn replace(dir: &Path, name: &str, bytes: &[u8]) -> Result<(), WalError> {
    let path = dir.join(name);
    let new = dir.join(format!("{name}.new"));
    let fail = |what, path: &Path| {
        let path = path.to_owned();
        move |source| WalError::Io { what, path, source }
    };
    let mut file = File::create(&new).map_err(fail("create", &new))?;
    file.write_all(bytes).map_err(fail("write to", &new))?;
    file.sync_all().map_err(fail("fsync", &new))?;
    std::fs::rename(&new, &path).map_err(fail("rename to", &path))?;
    let directory = File::open(dir).map_err(fail("open", dir))?;
    directory.sync_all().map_err(fail("fsync", dir))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Configuration;

    #[test]
    fn a_snapshot_round_trips_and_corruption_is_detected() {
        let snapshot = Snapshot {
            last: Base { index: Index(9), term: Term(2), hash: ChainHash(7) },
            configuration: Arc::new(Configuration::of_voters(["n1".into()])),
            configuration_index: Index(3),
            state: "{\"é\":1}".to_owned(),
            state_hash: 5,
        };
        let dir = tempfile::tempdir().unwrap();
        let id = NodeId::new("n1");
        assert_eq!(read(dir.path(), &id).unwrap(), None);
        let bytes = encode(&id, &snapshot);
        replace(dir.path(), SNAPSHOT_FILE, &bytes).unwrap();
        assert_eq!(*read(dir.path(), &id).unwrap().unwrap(), snapshot);
        assert!(read(dir.path(), &"n2".into()).is_err());
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 4;
            assert!(decode(&damaged, &id).is_err(), "byte {at}");
            assert!(decode(&bytes[..at], &id).is_err(), "cut to {at}");
        }
    }
}
