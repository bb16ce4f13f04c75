//! An append-only file of JSON records, one per line after a checksum. It is never compacted.

use std::fs::File;
use std::io::{self, Read, Write};

use crate::{Json, Launch, OrExit, hash};

/// The file `journal` in the data directory. One thread may sync while another writes.
pub struct Journal(File);

impl Journal {
    /// Opens the journal and returns its records. It is truncated at the first torn record.
    pub fn open(launch: &Launch) -> (Journal, Vec<Json>) {
        let open = || -> io::Result<_> {
            let path = launch.data_dir.join("journal");
            let mut file = File::options().read(true).append(true).create(true).open(path)?;
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes)?;
            let (records, length) = decode(&bytes);
            file.set_len(length as u64)?;
            // After SIGKILL, recovered records may be only in the page cache.
            file.sync_all()?;
            File::open(&launch.data_dir)?.sync_all()?;
            Ok((Journal(file), records))
        };
        open().or_exit("open the journal")
    }

    /// Appends a record. A crash keeps all of it or none.
    pub fn write(&self, record: &Json) {
        self.write_encoded(&encode(record));
    }

    /// Makes all earlier records durable.
    pub fn sync(&self) {
        self.0.sync_data().or_exit("sync the journal");
    }

    pub(crate) fn write_encoded(&self, lines: &str) {
        (&self.0).write_all(lines.as_bytes()).or_exit("write the journal");
    }
}

pub(crate) fn encode(record: &Json) -> String {
    let text = record.to_string();
    format!("{} {text}\n", hash(text.as_bytes()))
}

/// The records of the longest valid prefix, and its length.
fn decode(bytes: &[u8]) -> (Vec<Json>, usize) {
    let mut length = 0;
    let record = |line: &[u8]| {
        let (checksum, text) = str::from_utf8(line).ok()?.strip_suffix('\n')?.split_once(' ')?;
        (checksum == hash(text.as_bytes())).then(|| {
            length += line.len();
            serde_json::from_str(text).or_exit("parse the journal")
        })
    };
    let records = bytes.split_inclusive(|byte| *byte == b'\n').map_while(record).collect();
    (records, length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json;

    #[test]
    fn a_record_torn_at_any_byte_is_dropped() {
        let records = [json!({"term": 1}), json!(["é\n", 2])];
        let first = encode(&records[0]).len();
        let whole = records.iter().map(encode).collect::<String>().into_bytes();
        assert_eq!(decode(&whole), (records.to_vec(), whole.len()));
        for at in first..whole.len() {
            let mut with_hole = whole.clone();
            with_hole[at] = 0;
            for torn in [&whole[..at], &with_hole] {
                assert_eq!(decode(torn), (records[..1].to_vec(), first));
            }
        }
    }
}
