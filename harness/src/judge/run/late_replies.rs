//! Gives operations that timed out the outcomes of their late replies.
//!
//! The history is append-only, so it has both the `info` completion and the late reply. A checker
//! gets a copy in which the reply is the completion. Line numbers are preserved.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::ops::Range;
use std::path::Path;

use memchr::memmem::find;

use crate::manifest::{LATE_PROCESS, Manifest};

/// Replaces an `info` completion. Users' checkers already skip the events of `nemesis`.
const TIMEOUT: &[u8] =
    b"{\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"timeout\",\"value\":null}\n";

/// The processes whose last operation got a late reply.
#[derive(Default)]
pub struct LateReplies(BTreeSet<Vec<u8>>);

impl LateReplies {
    pub fn of(history: &Path, manifest: &Manifest) -> io::Result<LateReplies> {
        let mut late = LateReplies::default();
        if manifest.internal.has_late_replies {
            let (mut history, mut line) = (BufReader::new(File::open(history)?), Vec::new());
            while history.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
                late.0.extend(process(&line).and_then(|at| late_process(&line[at])));
                line.clear();
            }
        }
        Ok(late)
    }

    /// Rewrites one line of the history, if a late reply concerns it.
    pub fn apply(&self, line: &mut Vec<u8>) {
        let Some(at) = process(line) else { return };
        if let Some(process) = late_process(&line[at.clone()]) {
            line.splice(at, process);
        } else if line[at.end..].starts_with(br#","type":"info""#) && self.0.contains(&line[at]) {
            TIMEOUT.clone_into(line);
        }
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
    let name = json.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
    name.strip_prefix(LATE_PROCESS.as_bytes()).map(<[u8]>::to_vec)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_complete_late_reply_replaces_the_timeout_of_its_process_only() {
        let line = |process: &str, kind: &str| {
            format!(
                r#"{{"index":0,"process":{process},"type":"{kind}","value":{{"process":1,"a":2}}}}"#
            ) + "\n"
        };
        let history =
            [("1", "ok"), ("1", "info"), ("11", "info"), ("2", "info"), ("\"late-1\"", "ok")];
        let history = history.map(|(process, kind)| line(process, kind));
        let torn = line("\"late-2\"", "ok");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, history.concat() + &torn[..45]).unwrap();
        let mut manifest = crate::testing::manifest();
        manifest.internal.has_late_replies = true;
        let late = LateReplies::of(file.path(), &manifest).unwrap();
        let mut expected = history.clone().map(String::into_bytes);
        (expected[1], expected[4]) = (TIMEOUT.to_vec(), line("1", "ok").into_bytes());
        let mut lines = history.map(String::into_bytes);
        lines.iter_mut().for_each(|line| late.apply(line));
        assert_eq!(lines, expected);
    }
}
