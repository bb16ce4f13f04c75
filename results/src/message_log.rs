//! `messages.jsonl.zst`: every message visible to the harness, and its fate.
//!
//! Each flush ends a zstd block, so after a kill the file is readable up to the last flush.

use std::collections::VecDeque;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};

use crate::Error;
use crate::json_log::{JsonLog, read_json_log};
use crate::lines::{self, Lines};
use crate::time_scan::time_of;

/// The version of the `messages.jsonl.zst` format, recorded in `run.json`.
pub const MESSAGES_FORMAT: u32 = 1;

/// The fastest level, so that recording does not slow the system under test.
const COMPRESSION_LEVEL: i32 = 1;

/// The network's treatment of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fate {
    /// Delivered unchanged.
    Delivered,
    /// Dropped.
    Dropped,
    /// Delivered late.
    Delayed,
    /// Delivered more than once.
    Duplicated,
    /// Held while its link was blocked, and delivered afterwards.
    Held,
    /// Delivered after later messages.
    Reordered,
    /// A copy that was delivered some time after the original.
    Replayed,
    /// Still queued when its connection closed.
    Lost,
}

/// One line of `messages.jsonl.zst`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageRecord {
    /// Nanoseconds since the run began.
    pub time: u64,
    /// The sender: a node or a client.
    pub src: String,
    /// The receiver.
    pub dest: String,
    /// The message type, such as `append_entries`, or `frame` if it is unknown.
    pub kind: String,
    /// Its fate.
    pub fate: Fate,
    /// The id of the fault that caused its fate, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<u64>,
    /// Its size.
    #[serde(default)]
    pub bytes: u64,
    /// Its number on its link, from 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
}

/// Writes `messages.jsonl.zst`.
pub struct MessageLogWriter {
    encoder: zstd::stream::write::Encoder<'static, File>,
    path: PathBuf,
}

impl std::fmt::Debug for MessageLogWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MessageLogWriter").field("path", &self.path).finish_non_exhaustive()
    }
}

impl MessageLogWriter {
    /// Creates the file, which must not exist.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn create(path: &Path) -> Result<Self, Error> {
        let file = File::create_new(path).map_err(Error::io("create", path))?;
        let encoder = zstd::stream::write::Encoder::new(file, COMPRESSION_LEVEL)
            .map_err(Error::io("compress", path))?;
        Ok(MessageLogWriter { encoder, path: path.to_path_buf() })
    }

    /// Adds a message to the buffer.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn write(&mut self, message: &MessageRecord) -> Result<(), Error> {
        let mut line = serde_json::to_vec(message).expect("records have string keys");
        line.push(b'\n');
        self.encoder.write_all(&line).map_err(Error::io("write", &self.path))
    }

    /// Ends the current zstd block and writes it to the file.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn flush(&mut self) -> Result<(), Error> {
        self.encoder.flush().map_err(Error::io("write", &self.path))
    }

    /// Ends the zstd frame, so that other tools accept the file.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn finish(self) -> Result<(), Error> {
        self.encoder.finish().map(drop).map_err(Error::io("write", &self.path))
    }
}

/// Reads `messages.jsonl.zst`, which may be truncated.
///
/// # Errors
/// [`Error::Io`]; [`Error::Line`] for a malformed line.
pub fn read_message_log(path: &Path) -> Result<JsonLog<MessageRecord>, Error> {
    read_json_log(path, "a message record {time, src, dest, kind, fate}")
}

/// Streams every message to `take`, in order. Malformed lines are skipped.
///
/// # Errors
/// [`Error::Io`]; [`Error::Line`] for a line that is too long.
pub fn each(path: &Path, mut take: impl FnMut(MessageRecord)) -> Result<(), Error> {
    let mut lines = Lines::new(lines::open(path)?.source);
    while let Some(line) = lines.next(path)? {
        if let Ok(message) = serde_json::from_slice(line.bytes) {
            take(message);
        }
    }
    Ok(())
}

/// The last messages up to a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Last {
    /// The messages, in order.
    pub messages: Vec<MessageRecord>,
    /// Whether the file is truncated, so that messages before that time may be missing.
    pub is_cut: bool,
}

/// The last `count` messages up to `time`. Other lines are not parsed.
///
/// # Errors
/// [`Error::Io`]; [`Error::Line`] for a line that is too long.
pub fn last_until(path: &Path, time: u64, count: usize) -> Result<Last, Error> {
    let lines::Opened { source, cut } = lines::open(path)?;
    let mut lines = Lines::new(source);
    let mut last: VecDeque<Vec<u8>> = VecDeque::with_capacity(count + 1);
    while let Some(line) = lines.next(path)? {
        match time_of(line.bytes, "time") {
            Some(at) if at > time => break,
            Some(_) => last.push_back(line.bytes.to_vec()),
            None => {}
        }
        if last.len() > count {
            last.pop_front();
        }
    }
    let messages = last.iter().filter_map(|line| serde_json::from_slice(line).ok()).collect();
    Ok(Last { messages, is_cut: cut.load(Ordering::Relaxed) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(time: u64) -> MessageRecord {
        MessageRecord {
            time,
            src: "n1".into(),
            dest: "n2".into(),
            kind: "append_entries".into(),
            fate: Fate::Dropped,
            fault: Some(time % 7),
            bytes: time * 31,
            number: Some(time),
        }
    }

    #[test]
    fn a_golden_line() {
        assert_eq!(
            serde_json::to_string(&message(9)).unwrap(),
            r#"{"time":9,"src":"n1","dest":"n2","kind":"append_entries","fate":"dropped","fault":2,"bytes":279,"number":9}"#
        );
    }

    #[test]
    fn flushed_records_survive_and_a_truncated_file_yields_a_prefix() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("messages.jsonl.zst");
        let mut writer = MessageLogWriter::create(&path).unwrap();
        let messages: Vec<_> = (0..60).map(message).collect();
        for (at, message) in messages.iter().enumerate() {
            writer.write(message).unwrap();
            if at % 20 == 19 {
                writer.flush().unwrap();
            }
        }
        // The writer is unfinished, as after a kill.
        let bytes = std::fs::read(&path).unwrap();
        assert_eq!(read_message_log(&path).unwrap().records, messages);
        let last = |time, count| last_until(&path, time, count).unwrap();
        assert_eq!(last(40, 7), Last { messages: messages[34..=40].to_vec(), is_cut: false });
        assert_eq!(last(u64::MAX, 100), Last { messages: messages.clone(), is_cut: true });
        for cut in 0..bytes.len() {
            std::fs::write(&path, &bytes[..cut]).unwrap();
            let log = read_message_log(&path).unwrap();
            assert!(messages.starts_with(&log.records), "cut at {cut}");
        }
        std::fs::write(&path, &bytes).unwrap();
        writer.finish().unwrap();
        assert!(!last_until(&path, u64::MAX, 100).unwrap().is_cut);
    }
}
