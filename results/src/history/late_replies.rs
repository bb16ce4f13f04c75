//! Completes timed-out operations with the outcomes of their late replies.
//!
//! The history is append-only, so it has both the `info` completion and the late reply. A checker
//! gets a copy in which the reply is the completion. Line numbers are preserved.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Seek as _, Write as _};
use std::ops::Range;
use std::path::Path;
use std::sync::LazyLock;

use memchr::memmem::{Finder, find};

/// A late reply is recorded under a process name that consists of this prefix and the number of the
/// process that timed out.
pub const LATE_PROCESS: &str = "late-";

/// The first bytes of every history that [`HistoryWriter`](super::HistoryWriter) writes.
const START: &[u8] = br#"{"index":0,"time":"#;

/// The line that replaces the `info` completion of a timed-out operation. It is a `nemesis` event,
/// because users' checkers already skip such events.
const TIMEOUT: &[u8] =
    b"{\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"timeout\",\"value\":null}\n";

/// Opens a `history.jsonl`. If it has late replies, opens an anonymous copy instead, in which each
/// late reply completes its operation.
///
/// # Errors
/// The file cannot be read, or the copy cannot be written.
pub fn open_with_late_replies(path: &Path) -> io::Result<File> {
    copy(path)?.map_or_else(|| File::open(path), Ok)
}

/// The copy, positioned at its start; `None` if the file has no late replies.
pub(super) fn copy(path: &Path) -> io::Result<Option<File>> {
    let (mut history, mut line) = (BufReader::new(File::open(path)?), Vec::new());
    if !history.fill_buf()?.starts_with(START) {
        return Ok(None);
    }
    let mut late = BTreeSet::new();
    while history.read_until(b'\n', &mut line)? > 0 {
        late.extend(late_process_of(&line).map(|process| process.to_string().into_bytes()));
        line.clear();
    }
    if late.is_empty() {
        return Ok(None);
    }
    history.rewind()?;
    line.clear();
    let mut copy = BufWriter::new(tempfile::tempfile()?);
    while history.read_until(b'\n', &mut line)? > 0 {
        rewrite(&mut line, &late);
        copy.write_all(&line)?;
        line.clear();
    }
    let mut copy = copy.into_inner()?;
    copy.rewind()?;
    Ok(Some(copy))
}

/// The process that gets a late reply in this line. A torn line has none.
pub(crate) fn late_process_of(line: &[u8]) -> Option<i64> {
    static PREFIX: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(LATE_PROCESS));
    PREFIX.find(line).filter(|_| line.ends_with(b"\n"))?;
    String::from_utf8(late_process(&line[process(line)?])?).ok()?.parse().ok()
}

/// Rewrites a line if it belongs to one of the `late` processes: a late reply becomes the process's
/// completion, and the `info` completion becomes `TIMEOUT`.
fn rewrite(line: &mut Vec<u8>, late: &BTreeSet<Vec<u8>>) {
    let Some(at) = process(line) else { return };
    if let Some(process) = late_process(&line[at.clone()]).filter(|it| late.contains(it)) {
        line.splice(at, process);
    } else if line[at.end..].starts_with(br#","type":"info""#) && late.contains(&line[at]) {
        TIMEOUT.clone_into(line);
    }
}

/// The byte range of the process id in a line. The first match is the right one, because the writer
/// puts the process before any workload data.
fn process(line: &[u8]) -> Option<Range<usize>> {
    const KEY: &[u8] = br#""process":"#;
    let start = find(line, KEY)? + KEY.len();
    Some(start..start + memchr::memchr(b',', &line[start..])?)
}

/// The digits of a process such as `"late-7"`.
fn late_process(json: &[u8]) -> Option<Vec<u8>> {
    number(json.strip_prefix(b"\"")?.strip_suffix(b"\"")?).map(<[u8]>::to_vec)
}

/// The digits of a name such as `late-7`.
pub(super) fn number(name: &[u8]) -> Option<&[u8]> {
    let digits = name.strip_prefix(LATE_PROCESS.as_bytes())?;
    (!digits.is_empty() && digits.iter().all(u8::is_ascii_digit)).then_some(digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_complete_late_reply_replaces_the_timeout_of_its_process_only() {
        let line = |process: &str, kind: &str| {
            format!(
                r#"{{"index":0,"time":1,"process":{process},"type":"{kind}","value":{{"process":1,"a":2}}}}"#
            ) + "\n"
        };
        let history =
            [("1", "ok"), ("1", "info"), ("11", "info"), ("2", "info"), ("\"late-1\"", "ok")];
        let history = history.map(|(process, kind)| line(process, kind));
        let torn = line("\"late-2\"", "ok");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, history.concat() + &torn[..45]).unwrap();
        let mut expected = history.clone().map(String::into_bytes);
        (expected[1], expected[4]) = (TIMEOUT.to_vec(), line("1", "ok").into_bytes());
        let copy = io::read_to_string(open_with_late_replies(file.path()).unwrap()).unwrap();
        assert_eq!(copy.as_bytes(), [&expected.concat(), &torn.as_bytes()[..45]].concat());
    }
}
