//! Reads the lines of a time-ordered file that fall in an interval.
//!
//! A large file is searched by bisection on byte offsets. If its times are not monotonic, lines may
//! be missed, so no verdict may depend on this module.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::ops::RangeInclusive;
use std::path::Path;

use serde_json::Value as Json;

use crate::{LINE_BYTES_MAX, compressed};

/// The whole run.
pub const ALWAYS: RangeInclusive<u64> = 0..=u64::MAX;

/// Files up to this size are read from the beginning.
const SMALL_BYTES: u64 = 4 << 20;
/// Bisection stops when the range is this small.
const NEAR_BYTES: u64 = 256 << 10;

/// The JSON lines whose `field` is in `times`, in nanoseconds. An unreadable file yields none.
pub fn lines(path: &Path, field: &str, times: &RangeInclusive<u64>) -> Vec<Json> {
    let lines = scan(path, times.clone(), |_, line| time_of(line, field));
    lines.filter_map(|(_, line)| serde_json::from_slice(&line).ok()).collect()
}

/// Streams the lines of an interval with their times. `time` gets a line's offset and bytes.
pub(crate) fn scan<F: Fn(u64, &[u8]) -> Option<u64>>(
    path: &Path,
    times: RangeInclusive<u64>,
    time: F,
) -> impl Iterator<Item = (u64, Vec<u8>)> + use<F> {
    let is_large = path.metadata().is_ok_and(|file| file.len() > SMALL_BYTES);
    let mut cursor = match is_large {
        true => bisect(path, *times.start(), &time).ok(),
        false => crate::lines::open(&compressed::find(path)).ok().map(|opened| Cursor {
            source: opened.source,
            offset: 0,
            line: Vec::new(),
        }),
    };
    std::iter::from_fn(move || {
        let cursor = cursor.as_mut()?;
        loop {
            match cursor.next_time(&time)? {
                at if times.contains(&at) => return Some((at, cursor.line.clone())),
                at if is_large && at > *times.end() => return None,
                _ => {}
            }
        }
    })
}

struct Cursor {
    source: Box<dyn BufRead + Send>,
    offset: u64,
    line: Vec<u8>,
}

impl Cursor {
    /// Opens a file at its start, or after the line that contains `offset`.
    fn open(path: &Path, mut offset: u64) -> io::Result<Cursor> {
        let mut file = BufReader::new(File::open(path)?);
        if offset > 0 {
            file.seek(SeekFrom::Start(offset))?;
            offset += file.skip_until(b'\n')? as u64;
        }
        Ok(Cursor { source: Box::new(file), offset, line: Vec::new() })
    }

    /// Reads the next line that has a time. Lines above [`LINE_BYTES_MAX`] are split.
    fn next_time(&mut self, time: &impl Fn(u64, &[u8]) -> Option<u64>) -> Option<u64> {
        loop {
            self.line.clear();
            let mut source = (&mut self.source).take(LINE_BYTES_MAX as u64);
            let read = source.read_until(b'\n', &mut self.line).ok().filter(|read| *read > 0)?;
            let found = time(self.offset, &self.line);
            self.offset += read as u64;
            if found.is_some() {
                return found;
            }
        }
    }
}

/// Opens a file shortly before its first line at `from` or later.
fn bisect(path: &Path, from: u64, time: &impl Fn(u64, &[u8]) -> Option<u64>) -> io::Result<Cursor> {
    let (mut low, mut high) = (0, path.metadata()?.len());
    while high - low > NEAR_BYTES {
        let middle = low + (high - low) / 2;
        match Cursor::open(path, middle)?.next_time(time) {
            Some(at) if at < from => low = middle,
            _ => high = middle,
        }
    }
    Cursor::open(path, low)
}

/// The integer after the first `"field":` in a line. Our formats put the time before any user data.
pub(crate) fn time_of(line: &[u8], field: &str) -> Option<u64> {
    let is_name = |colon: &usize| {
        let name =
            line[..*colon].strip_suffix(b"\"").and_then(|it| it.strip_suffix(field.as_bytes()));
        name.is_some_and(|before| before.ends_with(b"\""))
    };
    let number = line[memchr::memchr_iter(b':', line).find(is_name)? + 1..].trim_ascii_start();
    let digits = number.iter().take_while(|byte| byte.is_ascii_digit()).count();
    std::str::from_utf8(&number[..digits]).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::*;

    #[test]
    fn bisection_finds_the_same_lines_as_a_full_scan() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("history.jsonl");
        let mut text = String::new();
        let mut time = 0;
        while (text.len() as u64) < 3 * SMALL_BYTES {
            // Covers equal times, lines without a time, and varying line lengths.
            time += u64::from(text.len().is_multiple_of(3)) * 7;
            writeln!(
                text,
                r#"{{"index":1,"time":{time},"value":"{}"}}"#,
                "x".repeat(text.len() % 211)
            )
            .unwrap();
            if text.len().is_multiple_of(17) {
                text.push_str("\n{\"other\":1}\n");
            }
        }
        std::fs::write(&path, &text).unwrap();
        for times in [7..=7, 0..=700, 7_000..=7_700, time - 70..=time, time + 1..=u64::MAX] {
            let is_in = |line: &&str| {
                time_of(line.as_bytes(), "time").is_some_and(|at| times.contains(&at))
            };
            let wanted: Vec<Json> =
                text.lines().filter(is_in).map(|it| it.parse().unwrap()).collect();
            assert_eq!(lines(&path, "time", &times), wanted, "{times:?}");
            assert_eq!(wanted.is_empty(), *times.start() > time, "{times:?}");
        }
    }
}
