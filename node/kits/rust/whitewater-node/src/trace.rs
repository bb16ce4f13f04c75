//! Trace events and chain hashes.

use std::fs::File;
use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::UNIX_EPOCH;

use crate::{Json, Launch, OrExit};

/// The trace file of a real-time node. Clones share it.
#[derive(Clone)]
pub struct Trace(Option<Arc<Mutex<(File, Events)>>>);

impl Trace {
    /// Opens the trace; call it once. If tracing is disabled, events are discarded.
    pub fn open(launch: &Launch) -> Trace {
        Trace(launch.trace.as_ref().map(|path| {
            let file = File::options().append(true).create(true).open(path);
            Arc::new(Mutex::new((file.or_exit("open the trace"), Events::new(launch))))
        }))
    }

    /// Writes an event, unbuffered. `fields` is an object with the fields specific to `event`.
    pub fn event(&self, term: u64, event: &str, fields: Json) {
        let Some(shared) = &self.0 else { return };
        let (file, events) = &mut *shared.lock().or_exit("lock the trace");
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as u64;
        let event = events.next(now.saturating_sub(events.launch.epoch_ns), term, event, fields);
        file.write_all(format!("{event}\n").as_bytes()).or_exit("write the trace");
    }
}

/// Adds the fields that all events have.
pub(crate) struct Events {
    launch: Launch,
    seq: u64,
}

impl Events {
    pub(crate) fn new(launch: &Launch) -> Events {
        Events { launch: launch.clone(), seq: 0 }
    }

    pub(crate) fn next(&mut self, t_ns: u64, term: u64, event: &str, mut fields: Json) -> Json {
        fields["v"] = 1.into();
        fields["node"] = self.launch.id.as_str().into();
        fields["inc"] = self.launch.incarnation.into();
        fields["seq"] = self.seq.into();
        fields["t_ns"] = t_ns.into();
        fields["term"] = term.into();
        fields["ev"] = event.into();
        self.seq += 1;
        fields
    }
}

/// An entry's `ch`, given that of the previous entry in this node's log (empty for the first).
pub fn chain_hash(previous: &str, term: u64, kind: &str, payload: &[u8]) -> String {
    hash(&[format!("{previous} {term} {kind} ").as_bytes(), payload].concat())
}

/// A stable 64-bit hash in hexadecimal, for example for `sm_hash`.
pub fn hash(bytes: &[u8]) -> String {
    format!("{:016x}", fnv1a(bytes))
}

pub(crate) fn fnv1a(bytes: &[u8]) -> u64 {
    let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, mix)
}
