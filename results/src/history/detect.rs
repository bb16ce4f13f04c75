//! Detects the format of a history from its first bytes.

use super::format::{Content, Format};
use super::pipeline::{self, JsonLines};
use super::{edn_event, json_records, operations, printed};

/// Says whether a file that begins so is of a format.
type Recognise = fn(&[u8]) -> Option<Box<dyn Format>>;

/// All formats. The first that recognises a file reads it.
const FORMATS: [Recognise; 6] = [
    printed::recognise_json,
    operations::recognise,
    pipeline::recognise,
    json_records::recognise,
    edn_event::recognise,
    printed::recognise,
];

/// The format of a file, by its first bytes as UTF-8.
///
/// # Errors
/// What the file is instead of a history, and what to do with it.
pub(super) fn of(start: &[u8]) -> Result<Box<dyn Format>, String> {
    if let Some((_, what)) = BINARY.iter().find(|(magic, _)| start.starts_with(magic)) {
        return Err(format!("this is {what}"));
    }
    if is_tar(start) {
        return Err(
            "this is a tar archive from a pipe or in another archive: unpack it first".to_owned()
        );
    }
    let is_control = |byte: &&u8| **byte < b' ' && !b"\t\n\r\x0c\x1b".contains(byte);
    if start.iter().filter(is_control).count() > start.len() / CONTROL_SHARE {
        let problem = "this is not a text file: in a Jepsen store, check history.edn \
                       (test.fressian and test.jepsen are binary)";
        return Err(problem.to_owned());
    }
    let format = FORMATS.iter().find_map(|recognise| recognise(start));
    // Their reader says what an event looks like.
    Ok(format.unwrap_or_else(|| Box::new(JsonLines)))
}

/// Files that hold no text, by how they begin, and what to do with them.
const BINARY: [(&[u8], &str); 8] = [
    (
        b"JEPSEN",
        "Jepsen's binary store of a test: check the history.edn beside it, which Jepsen writes as well",
    ),
    (b"PK\x03\x04", "a zip archive from a pipe or in another archive: unpack it first"),
    (b"\xfd7zXZ\0", "compressed with xz: unpack it first (unxz)"),
    (b"BZh", "compressed with bzip2: unpack it first (bunzip2)"),
    (b"7z\xbc\xaf", "a 7z archive: unpack it first"),
    (b"Rar!", "a rar archive: unpack it first"),
    (b"\x04\x22\x4d\x18", "compressed with lz4: unpack it first (unlz4)"),
    (b"SQLite format 3\0", "a database: export the operations as JSON Lines"),
];

/// Where a tar archive names itself.
const TAR_NAME_AT: usize = 257;

/// Share of a file's beginning that text never has of bytes that stand for nothing: one in so many.
const CONTROL_SHARE: usize = 20;

/// Whether a file that begins so is a tar archive.
pub(super) fn is_tar(start: &[u8]) -> bool {
    start.get(TAR_NAME_AT..).is_some_and(|name| name.starts_with(b"ustar"))
}

/// What a file is by its beginning.
pub(super) fn content(start: &[u8]) -> Content {
    of(start).map_or(Content::Unclear, |format| format.content(start))
}
