//! Gives operations that timed out the outcomes of their late replies.
//!
//! The history is append-only, so it has both the `info` completion and the late reply. A checker
//! gets a copy in which the reply is the completion. Line numbers are preserved.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Seek as _, Write as _};
use std::ops::Range;
use std::path::Path;

use memchr::memmem::{Finder, find};

/// The process of a late reply is this prefix and the number of the process that timed out.
pub const LATE_PROCESS: &str = "late-";

/// How every history begins that [`HistoryWriter`](super::HistoryWriter) wrote.
const START: &[u8] = br#"{"index":0,"time":"#;

/// Replaces an `info` completion. Users' checkers already skip the events of `nemesis`.
const TIMEOUT: &[u8] =
    b"{\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"timeout\",\"value\":null}\n";

/// Opens a `history.jsonl`, or if it has late replies, an anonymous copy in which they are the
/// completions.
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
    let (mut late, prefix) = (BTreeSet::new(), Finder::new(LATE_PROCESS));
    while history.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
        if prefix.find(&line).is_some() {
            late.extend(process(&line).and_then(|at| late_process(&line[at])));
        }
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

/// Rewrites one line, if it ends the last operation of one of the `late` processes.
fn rewrite(line: &mut Vec<u8>, late: &BTreeSet<Vec<u8>>) {
    let Some(at) = process(line) else { return };
    if let Some(process) = late_process(&line[at.clone()]).filter(|it| late.contains(it)) {
        line.splice(at, process);
    } else if line[at.end..].starts_with(br#","type":"info""#) && late.contains(&line[at]) {
        TIMEOUT.clone_into(line);
    }
}

/// The position of the process in a line. The writer puts it before all data of the workload.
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
