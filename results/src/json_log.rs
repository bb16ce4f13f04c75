//! Append-only JSON Lines files. Flushed records survive a kill, and a torn last line is ignored.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::lines::{self, Lines};

/// Writes records of one type, one per line.
#[derive(Debug)]
pub struct JsonLogWriter<T> {
    out: BufWriter<File>,
    path: PathBuf,
    records: PhantomData<fn(&T)>,
}

impl<T: Serialize> JsonLogWriter<T> {
    /// Creates the file, which must not exist.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn create(path: &Path) -> Result<Self, Error> {
        let file = File::create_new(path).map_err(Error::io("create", path))?;
        Ok(JsonLogWriter {
            out: BufWriter::new(file),
            path: path.to_path_buf(),
            records: PhantomData,
        })
    }

    /// Adds a record to the buffer.
    ///
    /// # Errors
    /// [`Error::Io`]. Records that were flushed earlier stay readable.
    pub fn write(&mut self, record: &T) -> Result<(), Error> {
        let mut line = serde_json::to_vec(record).expect("records have string keys");
        line.push(b'\n');
        self.out.write_all(&line).map_err(Error::io("write", &self.path))
    }

    /// Flushes to the kernel, so that the records survive a kill of the process.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn flush(&mut self) -> Result<(), Error> {
        self.out.flush().map_err(Error::io("write", &self.path))
    }
}

/// The version field of a file that has only format 1. Any other version is rejected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct FormatOne;

impl TryFrom<u32> for FormatOne {
    type Error = String;

    fn try_from(found: u32) -> Result<FormatOne, String> {
        let other = || format!("it has format {found}, but this version reads format 1");
        (found == 1).then_some(FormatOne).ok_or_else(other)
    }
}

impl From<FormatOne> for u32 {
    fn from(_: FormatOne) -> u32 {
        1
    }
}

/// The content of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonLog<T> {
    /// The complete records.
    pub records: Vec<T>,
    /// The number of a torn last line, which was omitted.
    pub torn_line: Option<u64>,
}

/// Reads a file of JSON lines, compressed or not. Empty lines are skipped.
///
/// # Errors
/// [`Error::Io`]; [`Error::Line`] for a malformed line, with `what` as the expected form. An
/// incomplete last line without a newline is omitted instead.
pub fn read_json_log<T: DeserializeOwned>(path: &Path, what: &str) -> Result<JsonLog<T>, Error> {
    let mut lines = Lines::new(lines::open(path)?.source);
    let mut log = JsonLog { records: Vec::new(), torn_line: None };
    while let Some(line) = lines.next(path)? {
        if line.bytes.iter().all(u8::is_ascii_whitespace) {
            continue;
        }
        match serde_json::from_slice(line.bytes) {
            Ok(record) => log.records.push(record),
            Err(error) if !line.is_complete && error.is_eof() => log.torn_line = Some(line.number),
            Err(error) => {
                let problem = format!("not {what}: {}", describe_json_error(&error));
                return Err(Error::line(path, line.number, problem));
            }
        }
    }
    Ok(log)
}

/// Formats the error for a single line, without serde_json's line number, which is always 1.
pub(crate) fn describe_json_error(error: &serde_json::Error) -> String {
    let text = error.to_string();
    match text.rfind(" at line ") {
        Some(at) => format!("{} at column {}", &text[..at], error.column()),
        None => text,
    }
}
