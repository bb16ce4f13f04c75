//! Writes the trace file of one incarnation (one start of a node).
//!
//! In protocol lockstep, a node sends its trace events, such as votes and commits, to the driver
//! along with its messages. The driver writes them here for the judge's invariant checks.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::PathBuf;

use results::Error;

/// A trace file, created lazily: nodes that emit no events are judged by the history alone.
#[derive(Debug)]
pub(super) struct TraceLog {
    path: PathBuf,
    file: Option<BufWriter<File>>,
}

impl TraceLog {
    /// Does not create the file yet.
    pub(super) fn new(path: PathBuf) -> TraceLog {
        TraceLog { path, file: None }
    }

    /// Adds an event, without a newline. It is in the file after the next [`TraceLog::flush`].
    pub(super) fn add(&mut self, event: &[u8]) -> Result<(), Error> {
        self.try_add(event).map_err(|source| self.failed(source))
    }

    pub(super) fn flush(&mut self) -> Result<(), Error> {
        let flushed = self.file.as_mut().map_or(Ok(()), BufWriter::flush);
        flushed.map_err(|source| self.failed(source))
    }

    fn try_add(&mut self, event: &[u8]) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            file => file.insert(BufWriter::new(File::create(&self.path)?)),
        };
        file.write_all(event)?;
        file.write_all(b"\n")
    }

    fn failed(&self, source: io::Error) -> Error {
        Error::Io { doing: "write", path: self.path.clone(), source }
    }
}
