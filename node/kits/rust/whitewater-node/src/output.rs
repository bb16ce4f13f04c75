//! Standard output. In lockstep a step's lines are written at once, because each write wakes the
//! harness.

use std::io::{self, Write};
use std::sync::Mutex;

use crate::{Json, OrExit};

/// The harness must see a step that sends without end.
const BUFFERED_MAX: usize = 64 << 10;

static BUFFER: Mutex<Vec<u8>> = Mutex::new(Vec::new());

/// Adds a line, which [`flush`] writes at the latest.
pub(crate) fn buffer_line(line: &Json) {
    let mut buffer = BUFFER.lock().or_exit("lock standard output");
    serde_json::to_writer(&mut *buffer, line).or_exit("encode a line");
    buffer.push(b'\n');

    if buffer.len() > BUFFERED_MAX {
        drop(buffer);
        flush();
    }
}

pub(crate) fn print_line(line: &Json) {
    buffer_line(line);
    flush();
}

pub(crate) fn flush() {
    try_flush().or_exit("write standard output");
}

/// Also runs at an exit, so that the harness sees the effects that precede a panic.
pub(crate) fn try_flush() -> io::Result<()> {
    // The exit may come from a thread that holds the lock.
    let Ok(mut buffer) = BUFFER.try_lock() else { return Ok(()) };
    let written = io::stdout().write_all(&buffer);
    buffer.clear();
    written
}
