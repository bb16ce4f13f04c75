//! `messages.jsonl.zst`: every message visible to the harness, and its fate.
//!
//! Each flush ends a zstd block, so after a kill the file is readable up to the last flush.

mod fields;
mod pairs;
mod reader;

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::Error;
use crate::json_log::{JsonLog, read_json_log};
use crate::lines::{self, Lines};

pub use fields::Fields;
pub use reader::{Head, LOOK_BACK_NS, Message, Messages, last_to};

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
    /// The microseconds until it arrives, if they were known when it was logged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_us: Option<u64>,
    /// The microseconds until a copy arrives.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeat_us: Option<u64>,
    /// What it said, abridged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fields: Option<Fields>,
}

impl MessageRecord {
    /// A record with only the required fields.
    pub fn new(time: u64, src: &str, dest: &str, kind: &str, fate: Fate) -> MessageRecord {
        MessageRecord {
            time,
            src: src.to_owned(),
            dest: dest.to_owned(),
            kind: kind.to_owned(),
            fate,
            fault: None,
            bytes: 0,
            number: None,
            delay_us: None,
            repeat_us: None,
            fields: None,
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn message(time: u64) -> MessageRecord {
        MessageRecord {
            fault: Some(time % 7),
            bytes: time * 31,
            number: Some(time),
            fields: Fields::of_object(r#"{"term": 2}"#),
            ..MessageRecord::new(time, "n1", "n2", "append_entries", Fate::Dropped)
        }
    }

    #[test]
    fn a_golden_line() {
        assert_eq!(
            serde_json::to_string(&message(9)).unwrap(),
            r#"{"time":9,"src":"n1","dest":"n2","kind":"append_entries","fate":"dropped","fault":2,"bytes":279,"number":9,"fields":{"term":2}}"#
        );
    }

    #[test]
    fn flushed_records_survive_and_a_truncated_file_yields_a_prefix() {
        let temp = tempfile::tempdir().unwrap();
        let run = crate::RunDir::create_unlinked(temp.path(), 0, || 0).unwrap();
        let path = run.messages();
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
        let is_cut = || {
            let mut all = Messages::read(&run, u64::MAX, |_| true);
            assert_eq!(all.by_ref().count(), messages.len());
            all.is_cut()
        };
        assert!(is_cut());
        for cut in 0..bytes.len() {
            std::fs::write(&path, &bytes[..cut]).unwrap();
            let log = read_message_log(&path).unwrap();
            assert!(messages.starts_with(&log.records), "cut at {cut}");
        }
        std::fs::write(&path, &bytes).unwrap();
        writer.finish().unwrap();
        assert!(!is_cut());
    }
}
