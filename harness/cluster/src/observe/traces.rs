//! Numbers observed events and appends them to the nodes' trace files.
//!
//! The files have the format of the traces that nodes can write themselves, so the same invariant
//! checks apply to unmodified products. There is one for each Raft group, node and incarnation (one
//! start of the node).

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;

use protocol::NodeId;
use protocol::trace::{Head, TRACE_FORMAT, TraceEvent, TraceKind};
use results::{Error, RunDir};
use serde_json::{Map, Value as Json};

/// A trace file: the index of the Raft group, the node and its incarnation.
pub(super) type TraceId = (Option<usize>, NodeId, u32);

#[derive(Default)]
struct Trace {
    next_seq: u64,
    term: u64,
    unwritten: Vec<u8>,
}

pub(super) struct Traces {
    run: RunDir,
    traces: BTreeMap<TraceId, Trace>,
    dirty: BTreeSet<TraceId>,
}

impl Traces {
    pub fn new(run: RunDir) -> Traces {
        Traces { run, traces: BTreeMap::new(), dirty: BTreeSet::new() }
    }

    /// The term of a trace's latest event; `None` if it has no event.
    pub fn term(&self, id: &TraceId) -> Option<u64> {
        self.traces.get(id).map(|trace| trace.term)
    }

    /// Adds the common fields to an event, and buffers it.
    pub fn push(&mut self, id: TraceId, time: u64, mut event: Map<String, Json>) -> Json {
        let trace = self.traces.entry(id.clone()).or_default();
        trace.term = event.get("term").and_then(Json::as_u64).unwrap_or(trace.term);
        let common = [
            ("v", 1),
            ("inc", id.2.into()),
            ("seq", trace.next_seq),
            ("t_ns", time),
            ("term", trace.term),
        ];
        event.extend(common.map(|(name, value)| (name.to_owned(), value.into())));
        event.insert("node".to_owned(), id.1.as_str().into());
        trace.next_seq += 1;
        serde_json::to_writer(&mut trace.unwritten, &event).expect("an event is JSON");
        trace.unwritten.push(b'\n');
        self.dirty.insert(id);
        event.into()
    }

    /// Like [`Traces::push`], without the cost of a JSON value. Returns the event's line, which
    /// names the state line that it came from.
    pub fn push_typed(
        &mut self,
        id: &TraceId,
        time: u64,
        (term, state_seq): (u64, u64),
        kind: TraceKind,
    ) -> String {
        let trace = self.traces.entry(id.clone()).or_default();
        let (node, inc, seq) = (id.1.clone(), id.2, trace.next_seq);
        let head = Head { v: TRACE_FORMAT, node, inc, seq, t_ns: time as i64, term };
        let line = TraceEvent { head, kind }.to_line();
        let line = format!("{},\"state_seq\":{state_seq}}}\n", &line[..line.len() - "}\n".len()]);

        (trace.next_seq, trace.term) = (seq + 1, term);
        trace.unwritten.extend_from_slice(line.as_bytes());
        self.dirty.insert(id.clone());
        line
    }

    /// Appends the buffered events. No file stays open, because there may be thousands.
    pub fn flush(&mut self) -> Result<(), Error> {
        for id in std::mem::take(&mut self.dirty) {
            let path = self.path(&id);
            let Some(trace) = self.traces.get_mut(&id) else { continue };
            let bytes = std::mem::take(&mut trace.unwritten);
            std::fs::create_dir_all(path.parent().unwrap_or(&path))
                .and_then(|()| File::options().create(true).append(true).open(&path))
                .and_then(|mut file| file.write_all(&bytes))
                .map_err(|source| Error::Io { doing: "write", path, source })?;
        }
        Ok(())
    }

    pub fn paths(&self) -> Vec<PathBuf> {
        self.traces.keys().map(|id| self.path(id)).collect()
    }

    fn path(&self, (group, node, incarnation): &TraceId) -> PathBuf {
        let run = group.map_or_else(|| self.run.clone(), |group| self.run.of_group(group));
        run.node_trace(node, *incarnation)
    }
}
