//! The parts of the page that show records of the run as they are: faults, logs, lines of the history, the scenario.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};

use results::RunDir;

use crate::shown::plain;

/// Lines of the history around the finding that the page has as they are, and bytes of all of them.
const RECORDS_AROUND: u64 = 12;
const RECORDS_BYTES_MAX: usize = 512 << 10;
/// Lines from the end of a node's log, and the bytes in which they are looked for.
pub const LOG_LINES: usize = 40;
const LOG_BYTES: u64 = 32 << 10;

/// The lines of a run's history on which its findings rest, and some around them.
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

/// The last lines of a node's log.
pub fn log_tail(run: &RunDir, node: &protocol::NodeId) -> io::Result<String> {
    let mut file = File::open(run.node_log(node))?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_BYTES)))?;
    let mut bytes = Vec::new();
    file.take(LOG_BYTES).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    Ok(lines[lines.len().saturating_sub(LOG_LINES)..].join("\n"))
}
