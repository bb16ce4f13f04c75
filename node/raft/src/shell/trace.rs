//! Trace serialisation, and the trace file of the real-time shells.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

use protocol::NodeId;
use protocol::trace::{Head, TRACE_FORMAT, TraceEvent, TraceKind};

use crate::core::Term;

/// Numbers and serialises an incarnation's events.
#[derive(Debug)]
pub struct TraceLines {
    node: NodeId,
    incarnation: u32,
    sequence: u64,
}

impl TraceLines {
    /// Sequence numbers start at 0.
    pub fn new(node: NodeId, incarnation: u32) -> TraceLines {
        TraceLines { node, incarnation, sequence: 0 }
    }

    /// The next event's line, newline included.
    pub fn line(&mut self, t_ns: i64, term: Term, kind: TraceKind) -> String {
        let head = Head {
            v: TRACE_FORMAT,
            node: self.node.clone(),
            inc: self.incarnation,
            seq: self.sequence,
            t_ns,
            term: term.0,
        };
        self.sequence += 1;
        TraceEvent { head, kind }.to_line()
    }
}

/// An incarnation's trace file.
#[derive(Debug)]
pub struct TraceFile {
    file: File,
    lines: TraceLines,
    buffer: String,
}

impl TraceFile {
    /// Creates the trace file.
    ///
    /// # Errors
    /// The file cannot be created, or holds another incarnation's trace.
    pub fn create(path: &Path, node: NodeId, incarnation: u32) -> io::Result<TraceFile> {
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        if file.metadata()?.len() > 0 {
            return Err(io::Error::other("it is not empty, and each incarnation needs its own"));
        }
        let lines = TraceLines::new(node, incarnation);
        Ok(TraceFile { file, lines, buffer: String::new() })
    }

    /// Buffers an event until the next [`TraceFile::flush`].
    pub fn add(&mut self, t_ns: i64, term: Term, kind: TraceKind) {
        self.buffer.push_str(&self.lines.line(t_ns, term, kind));
    }

    /// Writes the buffered events to the page cache, where they survive SIGKILL.
    ///
    /// # Errors
    /// The write failed.
    pub fn flush(&mut self) -> io::Result<()> {
        if !self.buffer.is_empty() {
            self.file.write_all(self.buffer.as_bytes())?;
            self.buffer.clear();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use protocol::trace::Synced;

    use super::*;

    #[test]
    fn flushed_events_are_in_the_file_and_numbered() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("trace.0.jsonl");
        let mut trace = TraceFile::create(&path, "n1".into(), 0).unwrap();
        for idx in [4, 5] {
            trace.add(-1, Term(2), Synced { idx }.into());
            trace.flush().unwrap();
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let sequence: Vec<u64> =
            text.lines().map(|line| TraceEvent::parse(line.as_bytes()).unwrap().head.seq).collect();
        assert_eq!(sequence, [0, 1]);
        assert!(TraceFile::create(&path, "n1".into(), 1).is_err());
    }
}
