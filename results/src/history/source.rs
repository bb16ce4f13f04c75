//! The sources of a history: files, pipes, archive entries, and concatenations of these.

use std::collections::HashSet;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::decoded::{Unsupported, decoded};
use super::file_part::Part;
use super::format::Content;
use super::{detect, etcd, late_replies, printed, probe};
use crate::Error;
use crate::lines::{self, Opened, ShouldStop, Stoppable};

/// The number of bytes that are read ahead from a pipe. If the pipe's whole content fits, it can be
/// read repeatedly, like a file.
const PEEKED_BYTES: u64 = 16 << 20;

/// The number of lines by which a damaged history is recognised.
const SAMPLED_LINES: u64 = 200;

/// The bytes of a history, and its name in messages.
#[derive(Clone, Debug)]
pub struct HistorySource {
    name: PathBuf,
    backing: Backing,
    /// Whether it is the copy of a source that ends within a compressed frame.
    is_cut: bool,
    unread: Vec<String>,
    log: Option<Arc<HistorySource>>,
    pub(super) processes: Option<Arc<HashSet<i64>>>,
}

#[derive(Clone, Debug)]
enum Backing {
    /// A file or a pipe by its path.
    Path,
    /// A pipe whose first bytes were already read.
    Peeked { start: Arc<[u8]>, rest: Arc<File> },
    /// The whole content of a pipe.
    Memory(Arc<[u8]>),
    /// A byte range of a file, such as an unpacked archive entry.
    Part { file: Arc<File>, start: u64, length: u64 },
    /// Files that form one history when concatenated.
    Concatenation(Arc<[HistorySource]>),
}

impl HistorySource {
    /// A file or a pipe.
    pub fn path(path: &Path) -> HistorySource {
        HistorySource::new(path, Backing::Path)
    }

    /// `length` bytes of a file from offset `start`. `name` is used in messages.
    pub fn part(name: &Path, file: Arc<File>, start: u64, length: u64) -> HistorySource {
        HistorySource::new(name, Backing::Part { file, start, length })
    }

    /// Concatenates files into one history, such as the per-client files of etcd's robustness
    /// suite. Lines are numbered across all of them.
    pub fn several(name: &Path, files: Vec<PathBuf>) -> HistorySource {
        HistorySource::joined(name, files.iter().map(|file| HistorySource::path(file)).collect())
    }

    /// Like [`HistorySource::several`], for sources without a path, such as archive entries.
    pub fn joined(name: &Path, parts: Vec<HistorySource>) -> HistorySource {
        HistorySource::new(name, Backing::Concatenation(parts.into()))
    }

    fn new(name: &Path, backing: Backing) -> HistorySource {
        HistorySource {
            name: name.to_path_buf(),
            backing,
            is_cut: false,
            unread: Vec::new(),
            log: None,
            processes: None,
        }
    }

    /// If this is a `history.jsonl` with late replies, returns a copy in which each late reply
    /// completes its operation.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn with_late_replies(&self) -> Result<HistorySource, Error> {
        let is_file = matches!(self.backing, Backing::Path) && self.name.is_file();
        let copied = || -> io::Result<Option<Backing>> {
            let Some(file) = late_replies::copy(&self.name)? else { return Ok(None) };
            Ok(Some(Backing::Part { length: file.metadata()?.len(), file: file.into(), start: 0 }))
        };
        let backing = if is_file { copied().map_err(Error::io("read", &self.name))? } else { None };
        Ok(HistorySource { backing: backing.unwrap_or(self.backing.clone()), ..self.clone() })
    }

    /// Restricts the events of a [`HistoryReader`](super::HistoryReader) to these processes.
    pub fn of_processes(&self, processes: HashSet<i64>) -> HistorySource {
        HistorySource { processes: Some(processes.into()), ..self.clone() }
    }

    /// Attaches descriptions of accompanying data that the reader ignores.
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

    /// The first bytes of the attached `jepsen.log`, or else of the `jepsen.log` in the history's
    /// directory. For a JSON log, only the message texts are returned.
    pub fn jepsen_log(&self, bytes_max: u64) -> Option<Vec<u8>> {
        let beside = HistorySource::path(&self.name.with_file_name("jepsen.log"));
        let log = Some(self.log.as_deref().unwrap_or(&beside)).filter(|log| log.is_lasting())?;
        let mut start = Vec::new();
        log.open_undecoded().ok()?.source.take(bytes_max).read_to_end(&mut start).ok()?;
        Some(super::json_log::as_text(start))
    }

    /// Maps a line number in concatenated files to a file and a line number within that file. The
    /// file's path is relative to the history's name.
    pub fn locate(&self, mut line: u64) -> Option<(&Path, u64)> {
        let Backing::Concatenation(parts) = &self.backing else { return None };
        for part in parts.iter() {
            // Joining adds a newline to each file.
            let lines = count_newlines(part.open_undecoded().ok()?.source).ok()? + 1;
            if line <= lines {
                return Some((part.name.strip_prefix(&self.name).unwrap_or(&part.name), line));
            }
            line -= lines;
        }
        None
    }

    /// Buffers the first bytes of a pipe, so that its format can be detected. Other sources are
    /// returned unchanged.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn peeked(&self, should_stop: &ShouldStop) -> Result<HistorySource, Error> {
        if self.is_lasting() || matches!(self.backing, Backing::Peeked { .. }) {
            return Ok(self.clone());
        }
        let (rest, mut start) = (Arc::new(lines::open_raw(&self.name)?), Vec::new());
        let pipe = Stoppable { inner: &*rest, should_stop: Arc::clone(should_stop) };
        match pipe.take(PEEKED_BYTES).read_to_end(&mut start) {
            Err(error) if !lines::is_stopped(&error) => Err(Error::io("read", &self.name)(error)),
            Ok(length) if (length as u64) < PEEKED_BYTES => {
                Ok(HistorySource { backing: Backing::Memory(start.into()), ..self.clone() })
            }
            // If the read was cancelled, the next read reports the cancellation.
            _ => Ok(HistorySource {
                backing: Backing::Peeked { start: start.into(), rest },
                ..self.clone()
            }),
        }
    }

    /// The raw bytes of a pipe.
    pub(super) fn open_pipe(&self) -> Result<Box<dyn Read + Send>, Error> {
        Ok(match &self.backing {
            Backing::Peeked { start, rest } => {
                Box::new(io::Cursor::new(Arc::clone(start)).chain(Arc::clone(rest)))
            }
            _ => Box::new(lines::open_raw(&self.name)?),
        })
    }

    /// Whether the source has no content.
    pub fn is_empty(&self) -> bool {
        self.start(&(Arc::new(|| false) as ShouldStop)).is_some_and(|start| start.is_empty())
    }

    /// Whether the source starts with a record of etcd's robustness suite. A pipe must have been
    /// [peeked](HistorySource::peeked) first.
    pub fn is_etcd_report(&self, should_stop: &ShouldStop) -> bool {
        self.start(should_stop).is_some_and(|start| etcd::is_report(&start))
    }

    /// Whether the format must be read completely and sorted before it yields an event.
    pub fn is_sorted_by_time(&self, should_stop: &ShouldStop) -> bool {
        let format = self.start(should_stop).and_then(|start| detect::format(&start).ok());
        format.is_some_and(|format| format.is_sorted_by_time())
    }

    /// Whether the first `bytes_max` bytes contain a word. Of a pipe, only the
    /// [peeked](HistorySource::peeked) part is searched.
    pub fn contains(&self, word: &str, bytes_max: u64, should_stop: &ShouldStop) -> bool {
        let Some(opened) = self.open_ahead(should_stop) else { return false };
        let (mut source, mut window) = (opened.source.take(bytes_max), Vec::new());
        loop {
            let read = source.by_ref().take(1 << 16).read_to_end(&mut window);
            let is_found = memchr::memmem::find(&window, word.as_bytes()).is_some();
            if is_found || !matches!(read, Ok(1..)) {
                return is_found;
            }
            window.drain(..window.len().saturating_sub(word.len()));
        }
    }

    /// Whether any line, with its newline, passes a test. Of a pipe, only the
    /// [peeked](HistorySource::peeked) part is searched.
    pub fn any_line(&self, should_stop: &ShouldStop, mut test: impl FnMut(&[u8]) -> bool) -> bool {
        let Some(mut opened) = self.open_ahead(should_stop) else { return false };
        let mut line = Vec::new();
        while next_line(&mut opened.source, &mut line).unwrap_or(false) {
            if test(&line) {
                return true;
            }
        }
        false
    }

    /// Whether the source has operations anywhere, even if it is damaged or has other lines too.
    pub fn has_operations(&self, should_stop: &ShouldStop) -> bool {
        let mut number = 0;
        self.is_sorted_by_time(should_stop)
            || self.any_line(should_stop, |line| {
                number += 1;
                detect::shows_operation(line, number)
            })
    }

    /// Whether at least half of the first lines look like operations, in any format.
    pub fn is_mostly_operations(&self, should_stop: &ShouldStop) -> bool {
        let (mut lines, mut operations) = (0, 0);
        self.any_line(should_stop, |line| {
            lines += u64::from(!line.trim_ascii().is_empty());
            let is_completion = memchr::memmem::find(line, b"\t:ok\t").is_some();
            operations += u64::from(is_completion || detect::shows_operation(line, lines));
            lines == SAMPLED_LINES
        });
        operations > 0 && 2 * operations >= lines
    }

    /// Whether the source is an archive, or has a compression that the readers lack.
    pub fn is_packed(&self, should_stop: &ShouldStop) -> bool {
        self.start(should_stop).is_some_and(|start| detect::is_packed(&start))
    }

    /// Whether the source begins like JSON or EDN records, among which no other lines may stand.
    pub fn is_structured(&self, should_stop: &ShouldStop) -> bool {
        self.start(should_stop).is_some_and(|start| detect::is_structured(&start))
    }

    /// Whether the source ends with a printed operation that may be cut within its last word.
    pub fn may_end_within_a_value(&self, should_stop: &ShouldStop) -> bool {
        self.is_lasting()
            && !self.is_structured(should_stop)
            && self.any_line(should_stop, printed::may_be_cut)
    }

    /// A temporary copy, in which each line that is not kept is blank. A pipe is consumed.
    ///
    /// # Errors
    /// [`Error::Io`], also once `should_stop` holds.
    pub fn filtered(
        &self,
        should_stop: &ShouldStop,
        is_kept: impl Fn(&[u8]) -> bool,
    ) -> Result<HistorySource, Error> {
        let Opened { mut source, cut } = self.open(should_stop)?;
        let mut copy = || -> io::Result<Backing> {
            let (mut file, mut line) = (BufWriter::new(tempfile::tempfile()?), Vec::new());
            while next_line(&mut source, &mut line)? {
                file.write_all(if is_kept(&line) { &line } else { b"\n" })?;
            }
            let file = file.into_inner()?;
            Ok(Backing::Part { length: file.metadata()?.len(), file: file.into(), start: 0 })
        };

        let backing = copy().map_err(Error::io("make a temporary copy of", &self.name))?;
        Ok(HistorySource { backing, is_cut: cut.load(Ordering::Relaxed), ..self.clone() })
    }

    /// Whether the source can be read, and is not binary.
    pub fn is_text(&self, should_stop: &ShouldStop) -> bool {
        self.start(should_stop).is_some_and(|start| detect::format(&start).is_ok())
    }

    /// Whether the source is text with an unsupported encoding or line ending. Its content is then
    /// unknown, so a search of a directory must not skip it.
    pub fn is_unsupported_text(&self) -> bool {
        let opened = self.is_lasting().then(|| self.open_undecoded().ok()).flatten();
        let error = opened.and_then(|it| decoded(it).err());
        error.is_some_and(|it| it.get_ref().is_some_and(|cause| cause.is::<Unsupported>()))
    }

    /// Streams the source to `take`, decompressed and decoded to UTF-8. Returns false if it ends
    /// within a compressed frame.
    ///
    /// # Errors
    /// [`Error::Io`], also once `should_stop` holds.
    pub fn read_text(
        &self,
        should_stop: &ShouldStop,
        take: &mut dyn FnMut(&[u8]),
    ) -> Result<bool, Error> {
        let Opened { mut source, cut } = self.open(should_stop)?;
        loop {
            let bytes = source.fill_buf().map_err(Error::io("read", &self.name))?;
            let length = bytes.len();
            if length == 0 {
                return Ok(!cut.load(Ordering::Relaxed));
            }
            take(bytes);
            source.consume(length);
        }
    }

    fn start(&self, should_stop: &ShouldStop) -> Option<Vec<u8>> {
        Some(probe::peek(self.open_ahead(should_stop)?.source).ok()?.0)
    }

    /// Opens the source without consuming a peeked pipe.
    fn open_ahead(&self, should_stop: &ShouldStop) -> Option<Opened> {
        match &self.backing {
            Backing::Peeked { start, .. } => {
                lines::decompressed(io::Cursor::new(Arc::clone(start)), None).and_then(decoded).ok()
            }
            _ => self.open(should_stop).ok(),
        }
    }

    /// The path, or the name that replaces it in messages.
    pub fn name(&self) -> &Path {
        &self.name
    }

    /// Whether the source can be read more than once, unlike a pipe.
    pub fn is_lasting(&self) -> bool {
        match &self.backing {
            Backing::Path => std::fs::metadata(&self.name).is_ok_and(|file| file.is_file()),
            Backing::Peeked { .. } => false,
            Backing::Memory(_) | Backing::Part { .. } | Backing::Concatenation(_) => true,
        }
    }

    /// Classifies the source by its first bytes.
    pub fn content(&self) -> Content {
        let never: ShouldStop = Arc::new(|| false);
        self.start(&never).map_or(Content::Unclear, |start| detect::content(&start))
    }

    /// Whether both have the same bytes after decompression; `false` if either is unreadable.
    pub fn is_same_as(&self, other: &HistorySource) -> bool {
        let (Ok(one), Ok(other)) = (self.open_undecoded(), other.open_undecoded()) else {
            return false;
        };
        has_same_bytes(one.source, other.source).unwrap_or(false)
    }

    /// Opens the source at its start, decompressed and decoded to UTF-8.
    pub(super) fn open(&self, should_stop: &ShouldStop) -> Result<Opened, Error> {
        decoded(self.open_undecoded()?.until(Arc::clone(should_stop))).map_err(|error| {
            if lines::is_stopped(&error) {
                return Error::Stopped { path: self.name.clone() };
            }
            Error::io("read", &self.name)(error)
        })
    }

    /// Opens the source decompressed, but in its original encoding.
    fn open_undecoded(&self) -> Result<Opened, Error> {
        match &self.backing {
            Backing::Path => lines::open(&self.name),
            Backing::Peeked { .. } => {
                lines::decompressed(self.open_pipe()?, None).map_err(Error::io("read", &self.name))
            }
            Backing::Memory(bytes) => lines::decompressed(io::Cursor::new(Arc::clone(bytes)), None)
                .map_err(Error::io("read", &self.name)),
            Backing::Part { file, start, length } => {
                let part = Part { file: Arc::clone(file), at: *start, end: start + length };
                let opened =
                    lines::decompressed(part, None).map_err(Error::io("read", &self.name))?;
                opened.cut.fetch_or(self.is_cut, Ordering::Relaxed);
                Ok(opened)
            }
            Backing::Concatenation(parts) => {
                let cut = Arc::<AtomicBool>::default();
                let rest = parts.iter().cloned().collect();
                let all = Concatenated { rest, current: None, cut: Arc::clone(&cut) };
                Ok(Opened { source: Box::new(BufReader::with_capacity(1 << 16, all)), cut })
            }
        }
    }
}

/// Reads a line, or a part of an overlong one. Returns false at the end.
fn next_line(source: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<bool> {
    line.clear();
    Ok(source.take(lines::LINE_BYTES_MAX as u64).read_until(b'\n', line)? > 0)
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

/// Concatenates sources. Each is opened lazily, because their number may exceed `RLIMIT_NOFILE`.
struct Concatenated {
    rest: VecDeque<HistorySource>,
    current: Option<Opened>,
    /// Set if any source is truncated.
    cut: Arc<AtomicBool>,
}

impl Read for Concatenated {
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
                // Add a newline, so that an unterminated last line does not merge with the next
                // file.
                buffer[0] = b'\n';
                return Ok(1);
            }
            let Some(next) = self.rest.pop_front() else { return Ok(0) };
            self.current = Some(next.open_undecoded().map_err(io::Error::other)?);
        }
    }
}
