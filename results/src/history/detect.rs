//! Detects the format of a history from its first bytes.

use super::format::{Content, Format};
use super::pipeline::{self, JsonLines};
use super::{edn_event, json_log, json_records, operations, printed, roles};

/// The detector of one format. Returns the format if the first bytes of a file match.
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

/// Detects the format from the first bytes, which must be decoded to UTF-8.
///
/// # Errors
/// The file is binary. The message names its type and suggests a remedy.
pub(super) fn format(start: &[u8]) -> Result<Box<dyn Format>, String> {
    if let Some((_, what)) = BINARY.iter().find(|(magic, _)| start.starts_with(magic)) {
        return Err(format!("this is {what}"));
    }
    if is_tar(start) {
        return Err(
            "this is a tar archive from a pipe or in another archive: unpack it first".to_owned()
        );
    }
    let is_control = |byte: &&u8| **byte < b' ' && !b"\t\n\r\x0c\x1b".contains(byte);
    if start.iter().filter(is_control).count() > start.len() / CONTROL_ONE_IN {
        let problem = "this is not a text file: in a Jepsen store, check history.edn \
                       (test.fressian and test.jepsen are binary)";
        return Err(problem.to_owned());
    }
    let format = FORMATS.iter().find_map(|recognise| recognise(start));
    // The JSON Lines reader gives the most helpful error for unrecognised text.
    Ok(format.unwrap_or_else(|| Box::new(JsonLines)))
}

/// Magic numbers of binary formats, with advice for the user.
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

/// The offset of the `ustar` magic.
const TAR_MAGIC_OFFSET: usize = 257;

/// A file is binary if more than one byte in this many is a control character.
const CONTROL_ONE_IN: usize = 20;

/// Whether a file is in one of the binary formats that may hold a history.
pub(super) fn is_packed(start: &[u8]) -> bool {
    is_tar(start) || BINARY.iter().any(|(magic, _)| start.starts_with(magic))
}

pub(super) fn is_tar(start: &[u8]) -> bool {
    start.get(TAR_MAGIC_OFFSET..).is_some_and(|name| name.starts_with(b"ustar"))
}

/// Classifies a file by its first bytes.
pub(super) fn content(start: &[u8]) -> Content {
    format(start).map_or(Content::Unclear, |format| format.content(start))
}

pub(super) fn is_structured(start: &[u8]) -> bool {
    start.trim_ascii_start().first().is_some_and(|it| b"{[(".contains(it))
        && !json_log::is_log(start)
}

/// Whether the line with this number looks like an operation in any format.
pub(super) fn shows_operation(line: &[u8], number: u64) -> bool {
    /// Timed operations have no fixed word, and parsing a whole log for them would be slow.
    const PARSED_LINES: u64 = 1_000;

    // etcd logs a slow request with `operation`, `start` and `end`.
    let is_logged =
        |it: &serde_json::Value| ["level", "caller", "msg"].iter().all(|key| it.get(key).is_some());
    let text = str::from_utf8(line).unwrap_or_default().trim();
    if number <= PARSED_LINES
        && let Ok(record) = serde_json::from_str(text.trim_matches(['[', ']', ',']))
        && (roles::is_operation(&record) && !is_logged(&record)
            || roles::is_event(&record) && record.get("f").is_some())
    {
        return true;
    }

    if text.contains("\"invoke\"") && text.contains("\"type\"") {
        // Indented JSON has one field on each line.
        return text.contains("\"process\"") || text.starts_with("\"type\"");
    }
    let is_edn = text.contains(":type :") && text.contains(":process ");
    is_edn
        || text.contains(":invoke")
            && printed::start_of(text.replace("\\t", "\t").replace('"', " ").as_bytes(), true)
                .is_some()
}
