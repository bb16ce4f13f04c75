//! Parses JSON Lines chunks in parallel, and yields the batches in file order.
//!
//! The consumer reads the file and submits chunks to rayon's pool. If the consumer needs a chunk
//! that no worker has started, it parses that chunk itself. It therefore waits only for chunks that
//! are being parsed, and cannot deadlock, even if the pool is busy or has one thread, or if the
//! consumer itself runs on the pool. Read-ahead is bounded in bytes.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use super::batch::{self, Batch, BatchReader, End, EventBuffers, Purpose};
use super::chunks::{Chunk, Chunks};
use super::event_reader::EventReader;
use super::format::{Content, Format, Source};
use super::json_records::{self, JsonRecords, Layout};
use super::jsonl::HINT;
use super::limits::{CHUNKS_PER_THREAD, IN_FLIGHT_BYTES_MAX};

/// A queued chunk.
struct Slot {
    state: Mutex<State>,
    is_done: Condvar,
    purpose: Purpose,
    bytes: usize,
}

enum State {
    /// No thread has started on it.
    Waiting(Chunk, EventBuffers),
    Parsing,
    Done(Batch),
    /// The parser panicked.
    Failed,
}

impl Slot {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Parses the chunk, unless another thread has claimed it.
    fn try_parse(&self) {
        let mut state = self.lock();
        let State::Waiting(chunk, spare) = &mut *state else { return };
        let (chunk, spare) = (std::mem::take(chunk), std::mem::take(spare));
        *state = State::Parsing;
        drop(state);
        let parsed = std::panic::catch_unwind(|| batch::parse(chunk, spare, self.purpose));
        *self.lock() = parsed.map_or(State::Failed, State::Done);
        self.is_done.notify_all();
    }

    /// Parses the chunk, or waits for the thread that claimed it.
    fn batch(&self) -> Batch {
        self.try_parse();
        let mut state = self.lock();
        loop {
            match std::mem::replace(&mut *state, State::Failed) {
                State::Done(batch) => return batch,
                State::Failed => panic!("the history parser panicked"),
                other => *state = other,
            }
            state = self.is_done.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

pub(super) struct Pipeline<R> {
    chunks: Chunks<R>,
    purpose: Purpose,
    queue: VecDeque<Arc<Slot>>,
    queue_max: usize,
    in_flight_bytes: usize,
    /// A read error, which is reported after the chunks that precede it.
    error: Option<io::Error>,
    is_read: bool,
    /// The number of lines in the batches yielded so far.
    lines: u64,
    /// Recycled buffers. Faulting in fresh pages costs as much as parsing.
    buffers: Vec<Vec<u8>>,
    event_buffers: Vec<EventBuffers>,
}

impl<R: Read> Pipeline<R> {
    pub fn new(source: R, purpose: Purpose) -> Pipeline<R> {
        Pipeline {
            chunks: Chunks::new(source),
            purpose,
            queue: VecDeque::new(),
            queue_max: CHUNKS_PER_THREAD * rayon::current_num_threads() + 1,
            in_flight_bytes: 0,
            error: None,
            is_read: false,
            lines: 0,
            buffers: Vec::new(),
            event_buffers: Vec::new(),
        }
    }

    fn read_ahead(&mut self) {
        while !self.is_read
            && self.queue.len() < self.queue_max
            && (self.queue.is_empty() || self.in_flight_bytes < IN_FLIGHT_BYTES_MAX)
        {
            match self.chunks.next(self.buffers.pop().unwrap_or_default()) {
                Ok(Some(chunk)) => self.submit(chunk),
                Ok(None) => self.is_read = true,
                Err(error) => {
                    self.error = Some(error);
                    self.is_read = true;
                }
            }
        }
    }

    fn submit(&mut self, chunk: Chunk) {
        let bytes = chunk.bytes.capacity();
        let slot = Arc::new(Slot {
            state: Mutex::new(State::Waiting(chunk, self.event_buffers.pop().unwrap_or_default())),
            is_done: Condvar::new(),
            purpose: self.purpose,
            bytes,
        });
        self.in_flight_bytes += bytes;
        // The consumer parses the head of the queue itself, so only later chunks go to the pool.
        if !self.queue.is_empty() {
            let shared = Arc::clone(&slot);
            rayon::spawn_fifo(move || shared.try_parse());
        }
        self.queue.push_back(slot);
    }
}

impl<R: Read + Send> BatchReader for Pipeline<R> {
    fn next(&mut self) -> io::Result<Option<Batch>> {
        self.read_ahead();
        let Some(slot) = self.queue.pop_front() else {
            return self.error.take().map_or(Ok(None), Err);
        };
        let mut batch = slot.batch();
        self.in_flight_bytes -= slot.bytes;
        if self.buffers.len() < self.queue_max {
            self.buffers.push(std::mem::take(&mut batch.buffer));
        }
        // Converts chunk-relative line numbers to absolute ones.
        let before = self.lines;
        self.lines += batch.lines;
        batch.plain.shift(before);
        for timed in &mut batch.events {
            timed.event.line += before;
        }
        match &mut batch.end {
            End::Complete => {}
            End::Torn { line } => *line += before,
            End::Malformed { line, problem } => {
                *line += before;
                *problem = format!("{problem}; {HINT}");
            }
        }
        Ok(Some(batch))
    }

    fn give_back(&mut self, mut spare: EventBuffers) {
        if self.event_buffers.len() < self.queue_max {
            spare.events.clear();
            spare.plain.clear();
            self.event_buffers.push(spare);
        }
    }
}

/// One event per line.
pub(super) struct JsonLines;

/// Recognises JSON Lines by the layout of the first objects.
pub(super) fn recognise(start: &[u8]) -> Option<Box<dyn Format>> {
    if !json_records::is_json(start) {
        return None;
    }
    let (layout, first) = json_records::layout(start);
    let is_open = first.is_none() && layout.member.is_none();
    let is_lines = layout.is_lines || is_open && !start.trim_ascii_start().starts_with(b"[");
    is_lines.then(|| Box::new(JsonLines) as Box<dyn Format>)
}

impl Format for JsonLines {
    fn events(&self, source: Source) -> io::Result<Box<dyn EventReader>> {
        Ok(Box::new(JsonRecords::new(source, Layout::default())?))
    }

    fn batches(&self, source: Source, purpose: Purpose) -> io::Result<Box<dyn BatchReader>> {
        Ok(Box::new(Pipeline::new(source, purpose)))
    }

    fn content(&self, start: &[u8]) -> Content {
        json_records::content(start)
    }
}
