//! The digest of a run, which is equal for identical executions.
//!
//! Each [`Part`] has its own BLAKE3 hash, which localises a divergence. It covers these fields, in
//! recording order:
//!
//! - `faults`: each line of `faults.jsonl`.
//! - `history`: time, type, process, function, key and argument; then an invocation's client and
//!   message id, or a completion's result or error, message ids and node.
//! - `messages`: time, source, destination, sequence number, fate, fault and the whole message.
//! - `traces`: node index, incarnation and event.
//! - `events`: the path and events of each trace from an observer or traced node, without log
//!   lines, and of each Antithesis file.
//!
//! Each field is prefixed with its length as a little-endian `u64`, so that the encoding is
//! injective. The hash `run` covers the format, as a little-endian `u32`, and then the parts in
//! this order. Host-dependent values are excluded: pids, paths, addresses, wall-clock time,
//! versions and the run id.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;

use cluster::manifest::Manifest;
use results::assertions::Assertion;
use results::fault_log::FaultEvent;
use serde_json::{Value as Json, json};

use crate::coordinator::event::{Complete, Invoke, Nanos, client_name};

/// The latest version of the digest's definition. Format 2 adds `Part::Events`; a run without
/// event files has format 1.
pub const DIGEST_FORMAT: u32 = 2;

/// The format of a recorded run's digest.
pub fn digest_format(manifest: &Manifest) -> u32 {
    manifest.internal.digest_format.unwrap_or(1)
}

/// A part of the digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The fault log.
    Faults,
    /// The client history.
    History,
    /// Messages and their routing outcomes.
    Messages,
    /// In-band trace events.
    Traces,
    /// Events in files: the traces of observers and of traced nodes, and SDK assertions.
    Events,
}

impl Part {
    /// Its name in `run.json`.
    pub fn name(self) -> &'static str {
        match self {
            Part::Faults => "faults",
            Part::History => "history",
            Part::Messages => "messages",
            Part::Traces => "traces",
            Part::Events => "events",
        }
    }
}

/// BLAKE3 hashes 16 chunks of 1 KiB in parallel, but only if it gets them in one update.
const BATCH_BYTES: usize = 16 << 10;

/// A hasher that batches short updates.
#[derive(Clone, Debug, Default)]
struct Batched {
    hasher: blake3::Hasher,
    pending: Vec<u8>,
}

impl Batched {
    fn update(&mut self, bytes: &[u8]) {
        self.pending.extend_from_slice(bytes);
        let whole = self.pending.len() / BATCH_BYTES * BATCH_BYTES;
        if whole > 0 {
            self.hasher.update(self.pending.drain(..whole).as_slice());
        }
    }

    fn finalize(&self) -> blake3::Hash {
        self.hasher.clone().update(&self.pending).finalize()
    }
}

/// Hashes a run as it is recorded.
#[derive(Clone, Debug, Default)]
pub struct Digest {
    parts: [Batched; 5],
    has_events: bool,
}

impl Digest {
    /// Adds one field.
    pub fn add(&mut self, part: Part, field: &[u8]) {
        let hasher = &mut self.parts[part as usize];
        hasher.update(&(field.len() as u64).to_le_bytes());
        hasher.update(field);
    }

    /// Adds the invocation of an operation.
    pub fn invoke(&mut self, now: Nanos, invoke: &Invoke) {
        let field = serde_json::to_vec(&(
            (now, "invoke", invoke.process, invoke.f),
            (&invoke.key, &invoke.value, client_name(invoke.client), invoke.msg_id),
        ));
        self.add(Part::History, &field.expect("a record is JSON"));
    }

    /// Adds the completion of an operation.
    pub fn complete(&mut self, now: Nanos, complete: &Complete) {
        let (kind, value) = match &complete.outcome {
            workloads::Outcome::Ok(value) => ("ok", value.clone()),
            workloads::Outcome::Fail(why) => ("fail", why.as_str().into()),
            workloads::Outcome::Info(why) => ("info", why.as_str().into()),
        };
        let field = serde_json::to_vec(&(
            (now, kind, complete.process, complete.f, &complete.key),
            (&complete.value, value, &complete.msg_ids, &complete.node),
        ));
        self.add(Part::History, &field.expect("a record is JSON"));
    }

    /// Adds a fault event.
    pub fn fault(&mut self, event: &FaultEvent) {
        let field = serde_json::to_string(event).expect("a fault event is JSON");
        self.add(Part::Faults, field.as_bytes());
    }

    /// Adds a number.
    pub fn add_number(&mut self, part: Part, number: u64) {
        self.add(part, &number.to_le_bytes());
    }

    /// Adds a file of events, by its path below `run`. A missing file is empty.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn events(&mut self, run: &Path, path: &Path) -> io::Result<()> {
        self.has_events = true;
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            file => BufReader::new(file?),
        };
        let name = path.strip_prefix(run).unwrap_or(path);
        self.add(Part::Events, name.as_os_str().as_encoded_bytes());
        for line in file.split(b'\n') {
            let line = line?;
            self.add(Part::Events, portable(&line).as_ref().map_or(&line, String::as_bytes));
        }
        Ok(())
    }

    pub fn format(&self) -> u32 {
        if self.has_events { DIGEST_FORMAT } else { 1 }
    }

    /// The hexadecimal digest of each part by name, and the overall digest as `run`.
    pub fn finish(&self) -> BTreeMap<String, String> {
        let mut whole = blake3::Hasher::new();
        whole.update(&self.format().to_le_bytes());
        let mut digests = BTreeMap::new();
        let parts = [Part::Faults, Part::History, Part::Messages, Part::Traces];
        for part in parts.into_iter().chain(self.has_events.then_some(Part::Events)) {
            let hash = self.parts[part as usize].finalize();
            whole.update(hash.as_bytes());
            digests.insert(part.name().to_owned(), hash.to_hex().to_string());
        }
        digests.insert("run".to_owned(), whole.finalize().to_hex().to_string());
        digests
    }
}

/// Strips the parts of an event that may contain paths, pids or wall-clock time: a pattern's log
/// line, and all fields of an SDK record except the assertion's kind, message and outcome. `None`
/// if there is nothing to strip.
fn portable(line: &[u8]) -> Option<String> {
    let text = str::from_utf8(line).ok()?;
    let is_sdk = text.contains("\"antithesis_");
    let event = (is_sdk || text.contains("\"line\":")).then(|| serde_json::from_str(text));
    let mut event: Json = event?.ok()?;
    if is_sdk && event.get("ev").is_none() {
        let assertion = Assertion::of_sdk(&event).ok()?;
        return Some(json!(assertion.map(|it| (it.kind, it.message, it.holds))).to_string());
    }
    event.as_object_mut()?.remove("line");
    Some(event.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_count_without_log_lines_and_locations() {
        let digest = |event: Json| {
            let run = tempfile::tempdir().unwrap();
            let (path, mut digest) = (run.path().join("events"), Digest::default());
            std::fs::write(&path, format!("{event}\n")).unwrap();
            digest.events(run.path(), &path).unwrap();
            digest.finish().remove("run")
        };
        let logged = |term, line| digest(json!({ "ev": "leader", "term": term, "line": line }));
        assert_eq!(logged(1, "pid 7"), logged(1, "pid 8"));
        assert_ne!(logged(1, "pid 7"), logged(2, "pid 7"));
        let asserted = |holds, file| {
            digest(json!({ "antithesis_assert": {
                "assert_type": "always", "message": "m", "hit": true, "condition": holds,
                "location": { "file": file },
            } }))
        };
        assert_eq!(asserted(true, "/a/x.py"), asserted(true, "/b/x.py"));
        assert_ne!(asserted(true, "/a/x.py"), asserted(false, "/a/x.py"));
    }

    #[test]
    fn batching_does_not_change_a_hash() {
        let (mut batched, mut plain) = (Batched::default(), blake3::Hasher::new());
        for length in [0, 8, BATCH_BYTES - 8, 1, 3 * BATCH_BYTES, 700] {
            let bytes = Vec::from_iter((0..length).map(|it| (it % 251) as u8));
            batched.update(&bytes);
            assert_eq!(batched.finalize(), plain.update(&bytes).finalize());
        }
    }

    #[test]
    fn fields_and_parts_do_not_run_into_each_other() {
        let digest = |fields: &[(Part, &str)]| {
            let mut digest = Digest::default();
            for (part, field) in fields {
                digest.add(*part, field.as_bytes());
            }
            digest.finish()
        };
        let base = digest(&[(Part::Traces, "ab"), (Part::Traces, "c")]);
        assert_eq!(base, digest(&[(Part::Traces, "ab"), (Part::Traces, "c")]));
        assert_ne!(base, digest(&[(Part::Traces, "a"), (Part::Traces, "bc")]));
        let moved = digest(&[(Part::Traces, "ab"), (Part::Faults, "c")]);
        assert_ne!(base["run"], moved["run"]);
        assert_eq!(base["history"], moved["history"]);
    }

    /// Recorded runs depend on this value.
    #[test]
    fn the_digest_of_nothing() {
        let digests = Digest::default().finish();
        assert_eq!(digests.len(), 5);
        assert_eq!(digests["run"], GOLDEN);
    }

    const GOLDEN: &str = "627e54a9b9dc19a72599bf38b6f41374fcd9c58843ac1d56ffaab840fa6aa2cc";
}
