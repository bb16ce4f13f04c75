//! Reads the raw records that the page quotes: history lines and node logs.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};

use results::RunDir;
use results::marks::RunTimes;

use crate::shown::{plain, seconds};

/// The lines of context around a cited line, and the limit on the bytes of all quoted lines.
const RECORDS_AROUND: u64 = 12;
const RECORDS_BYTES_MAX: usize = 512 << 10;
/// The number of lines shown from the end of a log, and the number of bytes read to find them.
pub const LOG_LINES: usize = 40;
const LOG_BYTES: u64 = 32 << 10;

/// The cited lines of a run's history with their context, by line number.
pub fn records(run: &RunDir, lines: &[Vec<u64>]) -> Vec<(u64, String)> {
    let around =
        |line: u64| line.saturating_sub(RECORDS_AROUND)..=line.saturating_add(RECORDS_AROUND);
    let named: BTreeSet<u64> = lines.iter().flatten().copied().flat_map(around).collect();
    let (Some(last), Ok(file)) = (named.last(), File::open(run.history())) else {
        return Vec::new();
    };
    let (mut file, mut line, mut records, mut bytes) =
        (BufReader::new(file), Vec::new(), Vec::new(), 0);
    for number in 1..=*last {
        line.clear();
        if !file.read_until(b'\n', &mut line).is_ok_and(|read| read > 0) {
            break;
        }
        if named.contains(&number) && bytes < RECORDS_BYTES_MAX {
            let text = String::from_utf8_lossy(line.trim_ascii_end());
            let text = plain(&text).into_owned();
            bytes += text.len();
            records.push((number, text));
        }
    }
    records
}

/// The last lines of a node's log, each after its run time if that is known.
pub fn log_tail(run: &RunDir, clock: &RunTimes, node: &protocol::NodeId) -> io::Result<String> {
    let mut file = File::open(run.node_log(node))?;
    let length = file.metadata()?.len();
    let mut offset = file.seek(SeekFrom::Start(length.saturating_sub(LOG_BYTES)))?;
    let mut bytes = Vec::new();
    file.take(LOG_BYTES).read_to_end(&mut bytes)?;

    let sign = if clock.is_estimated() { "~" } else { "" };
    let mut lines = Vec::new();
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        let text = String::from_utf8_lossy(line.trim_ascii_end());
        if !protocol::state::StateLine::is_in(&text) {
            let time = clock.of_log(node, offset).map(|ns| format!("{sign}{}", seconds(ns)));
            lines.push((time.unwrap_or_default(), text));
        }
        offset += line.len() as u64;
    }

    let lines = &lines[lines.len().saturating_sub(LOG_LINES)..];
    let width = lines.iter().map(|(time, _)| time.len()).max().unwrap_or(0);
    let gap = if width == 0 { "" } else { "  " };
    let lines = lines.iter().map(|(time, text)| format!("{time:>width$}{gap}{text}"));
    Ok(Vec::from_iter(lines).join("\n"))
}
