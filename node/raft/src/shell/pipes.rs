//! Line-based stdin and stdout, and the ways in which a lockstep node exits.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::AsFd;
use std::thread;

use nix::sys::signal::{SigSet, Signal};

use super::error::NodeError;

/// The size of the stdin buffer.
const CHUNK_BYTES: usize = 64 << 10;

/// Lines of standard input.
#[derive(Debug)]
pub struct Lines {
    input: BufReader<File>,
    line: Vec<u8>,
}

impl Lines {
    /// Opens stdin.
    ///
    /// # Errors
    /// The descriptor cannot be duplicated.
    pub fn of_stdin() -> Result<Lines, NodeError> {
        let input = duplicate("read standard input", io::stdin())?;
        Ok(Lines { input: BufReader::with_capacity(CHUNK_BYTES, input), line: Vec::new() })
    }

    /// The next line that is not blank, `None` at the end of input.
    ///
    /// # Errors
    /// A system call failed.
    pub fn next_line(&mut self) -> Result<Option<&[u8]>, NodeError> {
        loop {
            self.line.clear();
            let count = self
                .input
                .read_until(b'\n', &mut self.line)
                .map_err(|source| NodeError::Pipe { what: "read standard input", source })?;
            if count == 0 {
                return Ok(None);
            }
            if !self.line.trim_ascii().is_empty() {
                return Ok(Some(self.line.trim_ascii()));
            }
        }
    }
}

/// Buffered stdout. Each flush is a single write(2).
#[derive(Debug)]
pub struct Output {
    file: File,
    /// The unflushed lines.
    pub lines: Vec<u8>,
}

impl Output {
    /// Opens stdout.
    ///
    /// # Errors
    /// The descriptor cannot be duplicated.
    pub fn of_stdout() -> Result<Output, NodeError> {
        Ok(Output { file: duplicate("write standard output", io::stdout())?, lines: Vec::new() })
    }

    /// Writes the buffered lines.
    ///
    /// # Errors
    /// The write failed, for example with EPIPE.
    pub fn flush(&mut self) -> Result<(), NodeError> {
        if !self.lines.is_empty() {
            self.file
                .write_all(&self.lines)
                .map_err(|source| NodeError::Pipe { what: "write standard output", source })?;
            self.lines.clear();
        }
        Ok(())
    }
}

/// Duplicates a standard stream, to bypass the standard library's buffer and lock.
fn duplicate(what: &'static str, stream: impl AsFd) -> Result<File, NodeError> {
    let duplicated = stream.as_fd().try_clone_to_owned();
    Ok(File::from(duplicated.map_err(|source| NodeError::Pipe { what, source })?))
}

/// Makes SIGTERM and SIGINT exit the process with code 0. Call this before spawning other threads,
/// so that they inherit the signal mask. A dedicated thread calls sigwait, because a handler must
/// be async-signal-safe and the main thread may block indefinitely.
///
/// # Errors
/// The signals cannot be blocked, or the thread cannot be spawned.
pub fn exit_on_signal() -> Result<(), NodeError> {
    let system = |what| move |source| NodeError::System { what, source };
    let mut signals = SigSet::empty();
    signals.add(Signal::SIGTERM);
    signals.add(Signal::SIGINT);
    signals.thread_block().map_err(io::Error::from).map_err(system("block SIGTERM"))?;
    thread::Builder::new()
        .name("signals".to_owned())
        .spawn(move || {
            let _ = signals.wait();
            std::process::exit(0);
        })
        .map_err(system("start a thread"))?;
    Ok(())
}

/// Halts between two effects and waits to be killed. Exits at EOF on stdin, so that it cannot
/// outlive the harness.
pub fn halt() -> ! {
    let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
    std::process::exit(0);
}
