//! The streaming reader for all history formats.

use std::collections::HashSet;
use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use checker::history::Event;
use checker::transactions::PlainEvents;

use super::batch::{Batch, BatchReader, End, EventBuffers, Purpose, SkippedEvents};
use super::decoded::decoded;
use super::fields::{ANONYMOUS, ParsedEvent, Timed};
use super::intern::Interner;
use super::jsonl::{self, LineError};
use super::keys::KeyLayout;
use super::limits::PIPE_BYTES_HELD;
use super::source::HistorySource;
use super::{completions, detect, probe};
use crate::Error;
use crate::lines::{self, Opened, ShouldStop, Stoppable};

/// An incomplete last line, which is omitted from the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Torn {
    /// Its number, from 1.
    pub line: u64,
}

/// Reads the events of a history in order.
///
/// The format is detected from the content:
///
/// - JSON Lines, or another sequence of JSON objects, such as an array;
/// - Jepsen's EDN, with one map per line or all events in one vector;
/// - Jepsen's `history.txt`, also interleaved with the lines of a log;
/// - operations with call and return times (Porcupine, etcd's robustness suite), which are sorted
///   by time.
///
/// Input may be compressed with zstd or gzip, and encoded in UTF-16 with a byte-order mark. Events
/// of non-integer processes are skipped. An incomplete last line without a newline is omitted, and
/// reported by [`HistoryReader::torn`].
///
/// Keys may be embedded in values, as the `[key value]` tuples of `jepsen.independent` or as
/// `{"key": "x", "value": 1}`. This is assumed if one invocation is unambiguous, such as a read of
/// `[key, null]` or `{"key": "x"}`, and in EDN also if all invocations are pairs. Detection takes
/// an extra pass over a prefix of the file. For a pipe, up to [`PIPE_BYTES_HELD`] bytes are
/// buffered.
///
/// Events are available one at a time, from the iterator, or in batches, from
/// [`HistoryReader::next_piece`]. JSON Lines are parsed on rayon's pool and the calling thread.
pub struct HistoryReader {
    path: PathBuf,
    batches: Box<dyn BatchReader>,
    /// An error to report after the events that precede it.
    problem: Option<Error>,
    torn: Option<Torn>,
    cut: Arc<AtomicBool>,
    skipped: SkippedEvents,
    lacks_invocations: bool,
    piece: std::vec::IntoIter<Timed>,
    plain: PlainEvents,
    time_ns: Option<u64>,
    is_done: bool,
    is_sorted_by_time: bool,
    processes: Option<Arc<HashSet<i64>>>,
}

impl std::fmt::Debug for HistoryReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HistoryReader").field("path", &self.path).finish_non_exhaustive()
    }
}

impl HistoryReader {
    /// Opens a file or a pipe.
    ///
    /// # Errors
    /// [`Error::Io`]; [`Error::Line`] if the content is binary, or if the key layout of a long pipe
    /// cannot be detected.
    pub fn open(path: &Path) -> Result<HistoryReader, Error> {
        HistoryReader::open_until(path, &(Arc::new(|| false) as ShouldStop))
    }

    /// Opens a file or a pipe, and polls `should_stop` while reading. Once that returns true, the
    /// reader yields the events read so far and then [`Error::Stopped`].
    ///
    /// # Errors
    /// As for [`HistoryReader::open`]; [`Error::Stopped`].
    pub fn open_until(path: &Path, should_stop: &ShouldStop) -> Result<HistoryReader, Error> {
        HistoryReader::open_verbatim(&HistorySource::path(path), should_stop)
    }

    /// Like [`HistoryReader::open_until`], for any source. If the history has no invocations, they
    /// are inferred: see [`HistoryReader::lacks_invocations`].
    ///
    /// # Errors
    /// As for [`HistoryReader::open_until`].
    pub fn open_source(
        source: &HistorySource,
        should_stop: &ShouldStop,
    ) -> Result<HistoryReader, Error> {
        let reader = HistoryReader::open_verbatim(source, should_stop)?.with_invocations();
        Ok(HistoryReader { processes: source.processes.clone(), ..reader })
    }

    fn with_invocations(self) -> HistoryReader {
        let (batches, lacks_invocations) = completions::with_invocations(self.batches);
        HistoryReader { batches, lacks_invocations, ..self }
    }

    fn open_verbatim(
        source: &HistorySource,
        should_stop: &ShouldStop,
    ) -> Result<HistoryReader, Error> {
        let path = source.name();
        if source.is_lasting() {
            return HistoryReader::open_with_key_detection(path, &|| source.open(should_stop));
        }
        std::fs::metadata(path).map_err(Error::io("open", path))?;
        HistoryReader::of_pipe(path, source.open_pipe()?, should_stop)
    }

    /// Opens a list-append history. Most transactions are delivered through
    /// [`HistoryReader::plain`], and the rest as ordinary events.
    ///
    /// # Errors
    /// As for [`HistoryReader::open_until`].
    pub fn open_transactions(
        source: &HistorySource,
        should_stop: &ShouldStop,
    ) -> Result<HistoryReader, Error> {
        if source.processes.is_some() {
            return HistoryReader::open_source(source, should_stop);
        }
        HistoryReader::from_opened(source.name(), source.open(should_stop)?, Purpose::Transactions)
            .map(HistoryReader::with_invocations)
    }

    /// Reads a history from memory. `label` replaces the path in errors.
    ///
    /// # Errors
    /// As for [`HistoryReader::open`].
    pub fn from_bytes(label: &Path, bytes: Vec<u8>) -> Result<HistoryReader, Error> {
        let bytes: Arc<[u8]> = bytes.into();
        HistoryReader::open_with_key_detection(label, &|| {
            lines::decompressed(Cursor::new(Arc::clone(&bytes)), None)
                .and_then(decoded)
                .map_err(Error::io("read", label))
        })
    }

    fn of_pipe(
        path: &Path,
        pipe: Box<dyn Read + Send>,
        should_stop: &ShouldStop,
    ) -> Result<HistoryReader, Error> {
        let mut pipe = Stoppable { inner: pipe, should_stop: Arc::clone(should_stop) };
        let mut start = Vec::new();
        let limit = PIPE_BYTES_HELD as u64;
        let read = pipe.by_ref().take(limit).read_to_end(&mut start);
        let is_complete = read.map_err(|error| read_error(path, error))? < PIPE_BYTES_HELD;
        let start: Arc<[u8]> = start.into();
        let open_start = || {
            lines::decompressed(Cursor::new(Arc::clone(&start)), None)
                .and_then(|opened| decoded(opened.until(Arc::clone(should_stop))))
                .map_err(|error| read_error(path, error))
        };
        if is_complete {
            return HistoryReader::open_with_key_detection(path, &open_start);
        }
        let detected =
            probe::keys(open_start()?.source).map_err(|problem| Error::line(path, 1, problem))?;
        if !detected.is_settled {
            let problem = format!(
                "cannot detect from the first {PIPE_BYTES_HELD} bytes of a pipe whether values \
                 are [key, value] tuples: check a file"
            );
            return Err(Error::line(path, 1, problem));
        }
        let whole = Cursor::new(start).chain(pipe);
        let opened = lines::decompressed(whole, None).and_then(decoded);
        let purpose = Purpose::Events { keys: detected.keys };
        HistoryReader::from_opened(path, opened.map_err(|error| read_error(path, error))?, purpose)
    }

    fn open_with_key_detection(
        path: &Path,
        open: &dyn Fn() -> Result<Opened, Error>,
    ) -> Result<HistoryReader, Error> {
        // Ignore errors in this pass, because the main pass reports them.
        let keys = probe::keys(open()?.source).map_or(KeyLayout::Fields, |detected| detected.keys);
        HistoryReader::from_opened(path, open()?, Purpose::Events { keys })
    }

    fn from_opened(path: &Path, opened: Opened, purpose: Purpose) -> Result<HistoryReader, Error> {
        let Opened { source, cut } = opened;
        let (start, source) = probe::peek(source).map_err(|error| read_error(path, error))?;
        let format = detect::format(&start).map_err(|problem| Error::line(path, 1, problem))?;
        let batches = format.batches(source, purpose);
        Ok(HistoryReader {
            path: path.to_path_buf(),
            batches: batches.map_err(|error| read_error(path, error))?,
            problem: None,
            torn: None,
            cut,
            skipped: SkippedEvents::default(),
            lacks_invocations: false,
            piece: Vec::new().into_iter(),
            plain: PlainEvents::default(),
            time_ns: None,
            is_done: false,
            is_sorted_by_time: format.is_sorted_by_time(),
            processes: None,
        })
    }

    /// Whether events are yielded in line order. False if they are sorted by time, or if
    /// invocations are inferred.
    pub fn is_in_line_order(&self) -> bool {
        !self.is_sorted_by_time && !self.lacks_invocations
    }

    /// Whether the file has only completions. Each operation is then assumed to start right after
    /// the previous completion of its process, and its inferred invocation has the line number of
    /// its completion.
    pub fn lacks_invocations(&self) -> bool {
        self.lacks_invocations
    }

    /// The torn last line, if any. Known once the reader has ended.
    pub fn torn(&self) -> Option<Torn> {
        self.torn
    }

    /// Whether a compressed file is truncated, so that more than one line may be missing. Known
    /// once the reader has ended.
    pub fn is_cut(&self) -> bool {
        self.cut.load(Ordering::Relaxed)
    }

    /// The number of operations skipped so far because their process is not an integer, including
    /// those with only a completion. The nemesis is not counted.
    pub fn invocations_not_judged(&self) -> u64 {
        self.skipped.invocations.max(self.skipped.outcomes)
    }

    /// The time of the event that the iterator yielded last, in nanoseconds, if it had one.
    pub fn time_ns(&self) -> Option<u64> {
        self.time_ns
    }

    /// The next batch of events, which may be empty; `None` at the end and after an error.
    ///
    /// # Errors
    /// [`Error::Line`] for a malformed event; [`Error::Io`]; [`Error::Stopped`].
    pub fn next_piece(&mut self) -> Result<Option<Vec<Timed>>, Error> {
        if self.is_done {
            return Ok(None);
        }
        let piece = self.read_piece();
        self.is_done = !matches!(piece, Ok(Some(_)));
        piece
    }

    /// Recycles the allocation of a drained batch.
    pub fn give_back(&mut self, piece: Vec<Timed>) {
        let plain = std::mem::take(&mut self.plain);
        self.batches.give_back(EventBuffers { events: piece, plain });
    }

    /// The compact transactions of the last batch. If there are any, the batch had no other events.
    pub fn plain(&self) -> &PlainEvents {
        &self.plain
    }

    fn read_piece(&mut self) -> Result<Option<Vec<Timed>>, Error> {
        if let Some(problem) = self.problem.take() {
            return Err(problem);
        }
        let piece = self.batches.next().map_err(|error| read_error(&self.path, error))?;
        let Some(Batch { mut events, plain, skipped, end, .. }) = piece else { return Ok(None) };
        self.plain = plain;
        self.skipped.invocations += skipped.invocations;
        self.skipped.outcomes += skipped.outcomes;
        events.iter_mut().for_each(default_process);
        if let Some(processes) = &self.processes {
            events.retain(|it| processes.contains(&it.event.process));
        }

        match end {
            End::Complete => {}
            End::Torn { line } => self.torn = Some(Torn { line }),
            End::Malformed { line, problem } => {
                self.problem = Some(Error::line(&self.path, line, problem));
            }
        }
        Ok(Some(events))
    }

    fn next_event(&mut self) -> Result<Option<Event>, Error> {
        loop {
            if let Some(Timed { event, time_ns }) = self.piece.next() {
                self.time_ns = time_ns;
                return Ok(Some(event));
            }
            match self.next_piece()? {
                Some(piece) => self.piece = piece.into_iter(),
                None => return Ok(None),
            }
        }
    }
}

impl Iterator for HistoryReader {
    type Item = Result<Event, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_event().transpose()
    }
}

/// Parses one JSON line, without its newline. Returns `None` for an event that no checker sees,
/// such as the nemesis's.
///
/// # Errors
/// The line is not a valid event.
pub fn parse_line(line: &[u8]) -> Result<Option<Timed>, String> {
    let mut intern = Interner::new();
    let event = jsonl::event(line, &mut intern);
    one_event(event, intern)
}

/// Like [`parse_line`], but without the fast path: the reference for tests and fuzzing.
///
/// # Errors
/// The line is not a valid event.
pub fn parse_line_plainly(line: &[u8]) -> Result<Option<Timed>, String> {
    one_event(jsonl::event_with_serde(line), Interner::new())
}

fn one_event(
    event: Result<ParsedEvent<'_>, LineError>,
    mut intern: Interner,
) -> Result<Option<Timed>, String> {
    match event {
        Ok(event) => {
            let mut timed =
                event.client().map(|it| it.into_event(1, KeyLayout::Fields, &mut intern));
            timed.iter_mut().for_each(default_process);
            Ok(timed)
        }
        Err(LineError::Eof(problem) | LineError::Malformed(problem)) => Err(problem),
    }
}

fn default_process(timed: &mut Timed) {
    if timed.event.process == ANONYMOUS {
        timed.event.process = 0;
    }
}

fn read_error(path: &Path, error: io::Error) -> Error {
    if lines::is_stopped(&error) {
        return Error::Stopped { path: path.to_path_buf() };
    }
    Error::io("read", path)(error)
}
