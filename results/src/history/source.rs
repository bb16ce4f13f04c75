//! Where a history is read from, more than once if need be.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::decoded::decoded;
use super::file_part::Part;
use super::format::Content;
use super::{detect, etcd, survey};
use crate::Error;
use crate::lines::{self, Opened, ShouldStop, Stoppable};

/// Bytes of a pipe that are read ahead. A shorter pipe can then be read repeatedly, like a file.
const PEEKED_BYTES: u64 = 16 << 20;

/// A history's bytes, and what they are called.
#[derive(Clone, Debug)]
pub struct HistorySource {
    name: PathBuf,
    place: Place,
    unread: Vec<String>,
    log: Option<Arc<HistorySource>>,
}

#[derive(Clone, Debug)]
enum Place {
    /// A file or a pipe by its path.
    Path,
    /// A pipe whose first bytes were already read.
    Peeked { start: Arc<[u8]>, rest: Arc<File> },
    /// The whole content of a pipe.
    Memory(Arc<[u8]>),
    /// A part of a file, such as one that was unpacked.
    Part { file: Arc<File>, start: u64, length: u64 },
    /// What is one history together, one behind the other.
    Several(Arc<[HistorySource]>),
}

impl HistorySource {
    /// A file or a pipe.
    pub fn path(path: &Path) -> HistorySource {
        HistorySource::new(path, Place::Path)
    }

    /// `length` bytes of a file from `start` on, under a name for messages.
    pub fn part(name: &Path, file: Arc<File>, start: u64, length: u64) -> HistorySource {
        HistorySource::new(name, Place::Part { file, start, length })
    }

    /// Files that hold one history together, such as those of etcd's robustness suite, which has one
    /// for each client. Lines are counted through all of them.
    pub fn several(name: &Path, files: Vec<PathBuf>) -> HistorySource {
        HistorySource::joined(name, files.iter().map(|file| HistorySource::path(file)).collect())
    }

    /// The same of files that need not have a path of their own, such as those of an archive.
    pub fn joined(name: &Path, parts: Vec<HistorySource>) -> HistorySource {
        HistorySource::new(name, Place::Several(parts.into()))
    }

    fn new(name: &Path, place: Place) -> HistorySource {
        HistorySource { name: name.to_path_buf(), place, unread: Vec::new(), log: None }
    }

    /// Adds descriptions of evidence that accompanies the history but is not read.
    pub fn with_unread(self, unread: Vec<String>) -> HistorySource {
        HistorySource { unread, ..self }
    }

    /// The descriptions given to [`HistorySource::with_unread`].
    pub fn unread(&self) -> &[String] {
        &self.unread
    }

    /// Attaches the `jepsen.log` of the history's test, which may be compressed or in an archive.
    pub fn with_jepsen_log(self, log: Option<HistorySource>) -> HistorySource {
        HistorySource { log: log.map(Arc::new), ..self }
    }

    /// The first bytes of the attached `jepsen.log`, or else of the one beside the history. Of a
    /// log in JSON, only the messages.
    pub fn jepsen_log(&self, bytes_max: u64) -> Option<Vec<u8>> {
        let beside = HistorySource::path(&self.name.with_file_name("jepsen.log"));
        let log = Some(self.log.as_deref().unwrap_or(&beside)).filter(|log| log.is_lasting())?;
        let mut start = Vec::new();
        log.open_packed().ok()?.source.take(bytes_max).read_to_end(&mut start).ok()?;
        Some(super::json_log::as_text(start))
    }

    /// For a line of joined files: the file, relative to the history's name, and the line in it.
    pub fn locate(&self, mut line: u64) -> Option<(&Path, u64)> {
        let Place::Several(parts) = &self.place else { return None };
        for part in parts.iter() {
            // Joining adds a newline to each file.
            let lines = count_newlines(part.open_packed().ok()?.source).ok()? + 1;
            if line <= lines {
                return Some((part.name.strip_prefix(&self.name).unwrap_or(&part.name), line));
            }
            line -= lines;
        }
        None
    }

    /// The same source; of a pipe, the first bytes are kept so that its format can be examined.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn peeked(&self, should_stop: &ShouldStop) -> Result<HistorySource, Error> {
        if self.is_lasting() || matches!(self.place, Place::Peeked { .. }) {
            return Ok(self.clone());
        }
        let (rest, mut start) = (Arc::new(lines::open_raw(&self.name)?), Vec::new());
        let pipe = Stoppable { inner: &*rest, should_stop: Arc::clone(should_stop) };
        match pipe.take(PEEKED_BYTES).read_to_end(&mut start) {
            Err(error) if !lines::is_stopped(&error) => Err(Error::io("read", &self.name)(error)),
            Ok(length) if (length as u64) < PEEKED_BYTES => {
                Ok(HistorySource { place: Place::Memory(start.into()), ..self.clone() })
            }
            // A stop is reported by the next read.
            _ => Ok(HistorySource {
                place: Place::Peeked { start: start.into(), rest },
                ..self.clone()
            }),
        }
    }

    /// The raw bytes of a pipe.
    pub(super) fn open_pipe(&self) -> Result<Box<dyn Read + Send>, Error> {
        Ok(match &self.place {
            Place::Peeked { start, rest } => {
                Box::new(io::Cursor::new(Arc::clone(start)).chain(Arc::clone(rest)))
            }
            _ => Box::new(lines::open_raw(&self.name)?),
        })
    }

    /// Whether it has no content.
    pub fn is_empty(&self) -> bool {
        self.start(&(Arc::new(|| false) as ShouldStop)).is_some_and(|start| start.is_empty())
    }

    /// Whether it starts with a record of etcd's robustness suite. A pipe must have been
    /// [peeked](HistorySource::peeked) first.
    pub fn is_etcd_report(&self, should_stop: &ShouldStop) -> bool {
        self.start(should_stop).is_some_and(|start| etcd::is_report(&start))
    }

    /// Whether all of it must be read and sorted before its first event is known.
    pub fn is_sorted_by_time(&self, should_stop: &ShouldStop) -> bool {
        let format = self.start(should_stop).and_then(|start| detect::of(&start).ok());
        format.is_some_and(|format| format.is_sorted_by_time())
    }

    fn start(&self, should_stop: &ShouldStop) -> Option<Vec<u8>> {
        let opened = match &self.place {
            Place::Peeked { start, .. } => {
                lines::decompressed(io::Cursor::new(Arc::clone(start)), None).and_then(decoded).ok()
            }
            _ => self.open(should_stop).ok(),
        };
        Some(survey::peek(opened?.source).ok()?.0)
    }

    /// The path, or the name that stands for it.
    pub fn name(&self) -> &Path {
        &self.name
    }

    /// Whether it can be read more than once: a pipe cannot.
    pub fn is_lasting(&self) -> bool {
        match &self.place {
            Place::Path => std::fs::metadata(&self.name).is_ok_and(|file| file.is_file()),
            Place::Peeked { .. } => false,
            Place::Memory(_) | Place::Part { .. } | Place::Several(_) => true,
        }
    }

    /// What it is, as its beginning shows.
    pub fn content(&self) -> Content {
        let never: ShouldStop = Arc::new(|| false);
        self.start(&never).map_or(Content::Unclear, |start| detect::content(&start))
    }

    /// Whether both hold the same bytes. What cannot be read is like nothing else.
    pub fn is_same_as(&self, other: &HistorySource) -> bool {
        let (Ok(one), Ok(other)) = (self.open_packed(), other.open_packed()) else { return false };
        has_same_bytes(one.source, other.source).unwrap_or(false)
    }

    /// Opens it from its beginning, decompressed and as UTF-8.
    pub(super) fn open(&self, should_stop: &ShouldStop) -> Result<Opened, Error> {
        decoded(self.open_packed()?.until(Arc::clone(should_stop))).map_err(|error| {
            if lines::is_stopped(&error) {
                return Error::Stopped { path: self.name.clone() };
            }
            Error::io("read", &self.name)(error)
        })
    }

    /// Opens it decompressed, in whatever encoding it has.
    fn open_packed(&self) -> Result<Opened, Error> {
        match &self.place {
            Place::Path => lines::open(&self.name),
            Place::Peeked { .. } => {
                lines::decompressed(self.open_pipe()?, None).map_err(Error::io("read", &self.name))
            }
            Place::Memory(bytes) => lines::decompressed(io::Cursor::new(Arc::clone(bytes)), None)
                .map_err(Error::io("read", &self.name)),
            Place::Part { file, start, length } => {
                let part = Part { file: Arc::clone(file), at: *start, end: start + length };
                lines::decompressed(part, None).map_err(Error::io("read", &self.name))
            }
            Place::Several(parts) => {
                let cut = Arc::<AtomicBool>::default();
                let rest = parts.iter().cloned().collect();
                let all = OneByOne { rest, current: None, cut: Arc::clone(&cut) };
                Ok(Opened { source: Box::new(BufReader::with_capacity(1 << 16, all)), cut })
            }
        }
    }
}

fn count_newlines(mut source: impl BufRead) -> io::Result<u64> {
    let mut count = 0;
    loop {
        let buffer = source.fill_buf()?;
        let length = buffer.len();
        if length == 0 {
            return Ok(count);
        }
        count += memchr::memchr_iter(b'\n', buffer).count() as u64;
        source.consume(length);
    }
}

fn has_same_bytes(mut one: impl BufRead, mut other: impl BufRead) -> io::Result<bool> {
    loop {
        let (left, right) = (one.fill_buf()?, other.fill_buf()?);
        let length = left.len().min(right.len());
        if length == 0 {
            return Ok(left.len() == right.len());
        }
        if left[..length] != right[..length] {
            return Ok(false);
        }
        one.consume(length);
        other.consume(length);
    }
}

/// Reads sources one behind the other, each opened when it is its turn: there may be more of them
/// than a process may have open files.
struct OneByOne {
    rest: VecDeque<HistorySource>,
    current: Option<Opened>,
    /// Set when one of them turned out to be cut.
    cut: Arc<AtomicBool>,
}

impl Read for OneByOne {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }
        loop {
            if let Some(opened) = &mut self.current {
                let length = opened.source.read(buffer)?;
                if length > 0 {
                    return Ok(length);
                }
                self.cut.fetch_or(opened.cut.load(Ordering::Relaxed), Ordering::Relaxed);
                self.current = None;
                // A last line without an end would run into the next file.
                buffer[0] = b'\n';
                return Ok(1);
            }
            let Some(next) = self.rest.pop_front() else { return Ok(0) };
            self.current = Some(next.open_packed().map_err(io::Error::other)?);
        }
    }
}

/// Whether a file is plainly no history, though its name might be one's. The same as
/// [`HistorySource::content`] being [`Content::SomethingElse`].
pub fn is_something_else(path: &Path) -> bool {
    HistorySource::path(path).content() == Content::SomethingElse
}
