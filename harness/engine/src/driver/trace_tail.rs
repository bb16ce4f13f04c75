//! Follows a node's trace files, like `tail -F`.
//!
//! A trace is the node's record of events such as elections, with one file for each start. Drivers
//! follow it during the run while a fault or an operation waits for such an event.

use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::PathBuf;

use serde_json::Value as Json;

/// The maximum number of bytes of a trace that are read at once.
const READ_BYTES: u64 = 1 << 20;

/// A read position in a node's traces, which have one file per incarnation.
pub struct Tail {
    path: Box<dyn Fn(u32) -> PathBuf + Send>,
    incarnation: u32,
    /// The offset in the current file.
    read: u64,
    /// An incomplete line.
    torn: Vec<u8>,
}

impl Tail {
    pub fn new(path: Box<dyn Fn(u32) -> PathBuf + Send>) -> Tail {
        Tail { path, incarnation: 0, read: 0, torn: Vec::new() }
    }

    /// Skips all existing events.
    pub fn skip_to_end(&mut self) {
        while (self.path)(self.incarnation + 1).exists() {
            self.incarnation += 1;
        }
        let length = std::fs::metadata((self.path)(self.incarnation)).map_or(0, |data| data.len());
        self.read = length;
        self.torn.clear();
    }

    /// The events since the previous call. Invalid JSON, such as the rest of a skipped line, is
    /// ignored.
    pub fn read(&mut self) -> Vec<Json> {
        let mut events = Vec::new();
        loop {
            let is_last = !(self.path)(self.incarnation + 1).exists();
            let mut bytes = Vec::new();
            if let Ok(mut file) = std::fs::File::open((self.path)(self.incarnation))
                && file.seek(SeekFrom::Start(self.read)).is_ok()
            {
                // The next poll retries after an error.
                let _ = file.take(READ_BYTES).read_to_end(&mut bytes);
            }
            self.read += bytes.len() as u64;
            self.torn.extend_from_slice(&bytes);
            let whole = self.torn.iter().rposition(|&byte| byte == b'\n').map_or(0, |at| at + 1);
            let lines = self.torn.drain(..whole).collect::<Vec<u8>>();
            let lines = lines.split(|&byte| byte == b'\n').filter(|line| !line.is_empty());
            events.extend(lines.filter_map(|line| serde_json::from_slice(line).ok()));
            if is_last || !bytes.is_empty() {
                return events;
            }
            self.incarnation += 1;
            self.read = 0;
            self.torn.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn a_tail_gives_whole_lines_from_where_it_began_over_incarnations() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().to_path_buf();
        let path = move |incarnation: u32| root.join(format!("trace.{incarnation}.jsonl"));
        let append = |incarnation: u32, text: &str| {
            let name = folder.path().join(format!("trace.{incarnation}.jsonl"));
            let file = std::fs::File::options().create(true).append(true).open(name);
            file.unwrap().write_all(text.as_bytes()).unwrap();
        };
        let mut tail = Tail::new(Box::new(path));
        let mut read = || -> Vec<u64> {
            tail.read().iter().map(|event| event["n"].as_u64().unwrap()).collect()
        };
        assert!(read().is_empty());
        append(0, "{\"n\":1}\n{\"n\"");
        assert_eq!(read(), [1]);
        append(0, ":2}\n");
        append(1, "{\"n\":3}\n");
        assert_eq!(read(), [2]);
        assert_eq!(read(), [3]);
        append(1, "{\"n\":4}\n");
        append(2, "{\"n\":5}\n");
        tail.skip_to_end();
        append(2, "{\"n\":6}\n");
        assert_eq!(tail.read()[0]["n"], 6);
    }
}
