//! The lines of a file of JSON lines whose times lie in a window.
//!
//! Such files grow with the run, and their times with them. So in a large file the window is found by
//! halving, and only what lies in it is read. A node's clock may be set back by a fault: then a large trace may
//! give fewer lines than there are, which is why nothing is judged by them.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use serde_json::Value as Json;

use crate::trace_file::traced_incarnations;
use crate::{RunDir, compressed};

/// Files up to this size are read from the beginning.
const SMALL_BYTES: u64 = 4 << 20;
/// The search ends when the window begins within so many bytes.
const NEAR_BYTES: u64 = 256 << 10;

/// The lines at which `field` is one of `times`, in nanoseconds. A file that cannot be read has none.
pub fn lines(path: &Path, field: &str, times: &RangeInclusive<u64>) -> Vec<Json> {
    let found = compressed::find(path);
    let read =
        if found == path { of_plain(path, field, times) } else { of_small(path, field, times) };
    read.unwrap_or_default()
}

fn of_small(path: &Path, field: &str, times: &RangeInclusive<u64>) -> io::Result<Vec<Json>> {
    let text = compressed::read(path).map_err(io::Error::other)?;
    let lines = text.split(|&byte| byte == b'\n');
    let is_in = |line: &&[u8]| time_of(line, field).is_some_and(|time| times.contains(&time));
    Ok(lines.filter(is_in).filter_map(|line| serde_json::from_slice(line).ok()).collect())
}

fn of_plain(path: &Path, field: &str, times: &RangeInclusive<u64>) -> io::Result<Vec<Json>> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    if length <= SMALL_BYTES {
        return of_small(path, field, times);
    }
    let mut file = BufReader::new(file);
    let (mut low, mut high) = (0, length);
    while high - low > NEAR_BYTES {
        let middle = low + (high - low) / 2;
        file.seek(SeekFrom::Start(middle))?;
        // The line in which the middle lies.
        file.skip_until(b'\n')?;
        match next_time(&mut file, field)? {
            Some(time) if time < *times.start() => low = middle,
            _ => high = middle,
        }
    }
    file.seek(SeekFrom::Start(low))?;
    if low > 0 {
        file.skip_until(b'\n')?;
    }
    let (mut found, mut line) = (Vec::new(), Vec::new());
    loop {
        line.clear();
        if file.read_until(b'\n', &mut line)? == 0 {
            return Ok(found);
        }
        let Some(time) = time_of(&line, field) else { continue };
        if time > *times.end() {
            return Ok(found);
        }
        if time >= *times.start() {
            found.extend(serde_json::from_slice::<Json>(&line).ok());
        }
    }
}

/// The time of the next line that has one.
fn next_time(file: &mut impl BufRead, field: &str) -> io::Result<Option<u64>> {
    let mut line = Vec::new();
    while file.read_until(b'\n', &mut line)? > 0 {
        if let Some(time) = time_of(&line, field) {
            return Ok(Some(time));
        }
        line.clear();
    }
    Ok(None)
}

/// The number behind the first `"field":` of a line. The formats that are read here have the time before any
/// text of users.
pub(crate) fn time_of(line: &[u8], field: &str) -> Option<u64> {
    let name = memchr::memmem::find(line, format!("\"{field}\":").as_bytes())?;
    let number = line[name + field.len() + 3..].trim_ascii_start();
    let digits = number.iter().take_while(|byte| byte.is_ascii_digit()).count();
    std::str::from_utf8(&number[..digits]).ok()?.parse().ok()
}

/// The trace events of these times, those of one node in its order.
pub fn traces_between(run: &RunDir, times: &RangeInclusive<u64>) -> Vec<Json> {
    trace_files(run).iter().flat_map(|path| lines(path, "t_ns", times)).collect()
}

/// The plain names of all traces, by node and incarnation.
pub(crate) fn trace_files(run: &RunDir) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let Ok(nodes) = std::fs::read_dir(run.nodes_dir()) else { return files };
    let mut nodes: Vec<_> =
        nodes.flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect();
    nodes.sort();
    for node in nodes {
        let node = node.as_str().into();
        let incarnations = traced_incarnations(&run.trace_dir(&node)).unwrap_or_default();
        files.extend(incarnations.into_iter().map(|it| run.node_trace(&node, it)));
    }
    files
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::*;

    #[test]
    fn a_window_of_a_large_file_has_the_lines_that_a_small_one_has() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("history.jsonl");
        let mut text = String::new();
        let mut time = 0;
        while (text.len() as u64) < 3 * SMALL_BYTES {
            // Several lines of one time, lines without one, and lines of different lengths.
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
            let wanted = of_small(&path, "time", &times).unwrap();
            assert_eq!(lines(&path, "time", &times), wanted, "{times:?}");
            assert_eq!(wanted.is_empty(), *times.start() > time, "{times:?}");
        }
    }
}
