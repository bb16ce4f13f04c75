//! Writes `marks.jsonl`: polls the lengths of node logs and, under clock faults, of traces.
//!
//! Timestamps in those files come from the node's clock, which faults skew. A *mark* records when a
//! file grew by the harness's clock, so that reports can place its lines on the run's timeline.

use std::fs::File;
use std::io::{Seek as _, SeekFrom};
use std::path::PathBuf;

use protocol::NodeId;
use results::assertions::output_files;
use results::json_log::JsonLogWriter;
use results::marks::{Line, Mark};
use results::{Error, RunDir};

use crate::coordinator::event::Nanos;

/// A file that a node appends to. It may not exist yet.
#[derive(Default)]
struct Growing {
    path: PathBuf,
    file: Option<File>,
    /// Its greatest length so far.
    length: u64,
    /// Its length at the latest poll, which is smaller after a truncation.
    polled: u64,
}

impl Growing {
    fn new(path: PathBuf) -> Growing {
        Growing { path, file: None, length: 0, polled: 0 }
    }

    /// The previous and the current length, if the file has grown. Costs one `lseek`.
    fn poll(&mut self) -> Option<(u64, u64)> {
        if self.file.is_none() {
            self.file = File::open(&self.path).ok();
        }
        let length = self.file.as_mut()?.seek(SeekFrom::End(0)).ok()?;
        self.polled = length;
        (length > self.length).then(|| (std::mem::replace(&mut self.length, length), length))
    }
}

struct Node {
    id: NodeId,
    log: Growing,
    trace: Growing,
    /// The output files of an assertion SDK, whose records have no timestamps.
    sdk: Vec<Growing>,
    /// Whether the node's clock has been set, so that the timestamps in its trace need bounds.
    is_skewed: bool,
}

/// Records marks. A write error stops the recording, and the next flush returns the error.
pub struct Marker {
    run: RunDir,
    out: Option<JsonLogWriter<Line>>,
    error: Option<Error>,
    nodes: Vec<Node>,
    /// The time of the latest poll of all nodes.
    polled: Nanos,
    /// A log has changed its length since [`Marker::take_has_logged`].
    has_logged: bool,
    has_sdk: bool,
}

impl Marker {
    pub fn create(run: &RunDir, nodes: &[NodeId], has_sdk: bool) -> Result<Marker, Error> {
        let node = |id: &NodeId| Node {
            id: id.clone(),
            log: Growing::new(run.node_log(id)),
            trace: Growing::default(),
            sdk: Vec::new(),
            is_skewed: false,
        };
        Ok(Marker {
            run: run.clone(),
            out: Some(JsonLogWriter::create(&run.marks())?),
            error: None,
            nodes: nodes.iter().map(node).collect(),
            polled: 0,
            has_logged: false,
            has_sdk,
        })
    }

    fn index(&self, node: &NodeId) -> Option<usize> {
        self.nodes.iter().position(|it| it.id == *node)
    }

    fn write(&mut self, now: Nanos, at: usize, mark: Mark) {
        if let Some(out) = &mut self.out
            && let Err(error) = out.write(&(now, self.nodes[at].id.clone(), mark))
        {
            (self.out, self.error) = (None, Some(error));
        }
    }

    pub fn start(&mut self, now: Nanos, node: &NodeId, incarnation: u32) {
        let Some(at) = self.index(node) else { return };
        self.poll_log(now, at);
        self.nodes[at].trace = Growing::new(self.run.node_trace(node, incarnation));
        let sdk = output_files(&self.run.node_dir(node), incarnation).filter(|_| self.has_sdk);
        self.nodes[at].sdk = sdk.map(Growing::new).collect();
        self.write(now, at, Mark::Start(incarnation));
    }

    pub fn exit(&mut self, now: Nanos, node: &NodeId, incarnation: u32) {
        let Some(at) = self.index(node) else { return };
        self.poll_node(self.polled, now, at);
        self.write(now, at, Mark::Exit(incarnation));
    }

    /// Starts polling a node's trace file, if the node writes that file itself.
    pub fn clock_set(&mut self, node: &NodeId) {
        if let Some(node) = self.nodes.iter_mut().find(|it| it.id == *node && !it.is_skewed) {
            node.is_skewed = true;
            node.trace.poll();
        }
    }

    /// Accounts for bytes that the harness appends to a trace.
    pub fn traced(&mut self, now: Nanos, at: usize, bytes: u64, is_skewed: bool) {
        let from = self.nodes[at].trace.length;
        self.nodes[at].trace.length += bytes;
        if is_skewed {
            self.write(now, at, Mark::Trace(from, from + bytes, 0));
        }
    }

    /// Marks a node's log, and the output of its SDK.
    pub fn poll_log(&mut self, now: Nanos, at: usize) {
        let before = self.nodes[at].log.polled;
        if let Some((_, length)) = self.nodes[at].log.poll() {
            self.write(now, at, Mark::Log(length));
        }
        self.has_logged |= self.nodes[at].log.polled != before;

        for file in 0..self.nodes[at].sdk.len() {
            if let Some((_, length)) = self.nodes[at].sdk[file].poll() {
                self.write(now, at, Mark::Sdk(file, length));
            }
        }
    }

    fn poll_node(&mut self, since: Nanos, now: Nanos, at: usize) {
        self.poll_log(now, at);
        if self.nodes[at].is_skewed
            && let Some((from, to)) = self.nodes[at].trace.poll()
        {
            self.write(now, at, Mark::Trace(from, to, now.saturating_sub(since)));
        }
    }

    /// Marks the output of all nodes since the previous poll.
    pub fn poll(&mut self, now: Nanos) {
        let since = std::mem::replace(&mut self.polled, now);
        (0..self.nodes.len()).for_each(|at| self.poll_node(since, now, at));
    }

    /// Marks the output of the nodes that ran after `since`. The other nodes cannot have new
    /// output.
    pub fn poll_active(&mut self, since: Nanos, now: Nanos, has_run: &[bool]) {
        self.polled = now;
        for at in (0..self.nodes.len()).filter(|at| has_run[*at]) {
            self.poll_node(since, now, at);
        }
    }

    /// Whether a poll has found a log longer or truncated since the previous call.
    pub fn take_has_logged(&mut self) -> bool {
        std::mem::take(&mut self.has_logged)
    }

    pub fn flush(&mut self) -> Result<(), Error> {
        self.error.take().map_or(Ok(()), Err)?;
        self.out.as_mut().map_or(Ok(()), JsonLogWriter::flush)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_log_counts_as_output_of_a_node_that_ran() {
        let out = tempfile::tempdir().unwrap();
        let (run, node) = (RunDir::create(out.path(), 0, || 7).unwrap(), NodeId::new("n1"));
        run.create_node_dir(&node).unwrap();
        let mut marker = Marker::create(&run, std::slice::from_ref(&node), false).unwrap();
        let mut has_logged = |text: &str, has_run: bool| {
            std::fs::write(run.node_log(&node), text).unwrap();
            marker.poll_active(0, 0, &[has_run]);
            marker.take_has_logged()
        };
        assert!(!has_logged("a long line", false) && has_logged("a long line", true));
        assert!(!has_logged("a long line", true) && has_logged("short", true));
    }
}
