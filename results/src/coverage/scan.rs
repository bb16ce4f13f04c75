//! Reads a run's coverage and assertions from its traces and SDK output.
//!
//! The events of interest are rare, so other lines are skipped without being parsed.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use checker::families::{Family, raft};
use memchr::memmem::Finder;
use protocol::NodeId;
use serde_json::Value as Json;

use super::counter::Counter;
use super::{Coverage, DECISIONS, ELECTIONS, KINDS};
use crate::assertions::{
    Assertion, Assertions, CLIENT_PROGRAM, client_sdk_files, library_file, output_files, sdk_files,
};
use crate::checkpoints::name_within;
use crate::lines::{self, Lines};
use crate::marks::RunTimes;
use crate::observers::{Observed, PatternMatches};
use crate::run_dir::incarnation_of;
use crate::trace_file::{TRACE_LINE_BYTES_MAX, family_of};
use crate::{Error, RunDir, RunManifest, compressed};

const WANTED: [&[u8]; 5] = [b"leader\"", b"trunc\"", b"snap\"", b"cfg\"", b"assert\""];

/// The result of [`scan`].
#[derive(Debug, Default)]
pub struct Scanned {
    /// The run's coverage.
    pub coverage: Coverage,
    /// Its assertions.
    pub assertions: Assertions,
    /// Whether the run has a source of assertions.
    pub has_assertions: bool,
    /// The first reason why assertions may be missing.
    pub gap: Option<String>,
    /// The files that were read or expected.
    pub files: Vec<PathBuf>,
    /// Read at the first failure.
    clock: OnceLock<RunTimes>,
}

/// Reads the traces of all groups and the SDK output of all incarnations.
pub fn scan(run: &RunDir, manifest: &RunManifest) -> Scanned {
    let mut scanned = Scanned::default();
    match Observed::read(run, manifest) {
        Ok(Some(observed)) => {
            scanned.declare(&observed);
            scanned.read_group(run, manifest, None);
            for (at, name) in observed.groups.iter().enumerate() {
                scanned.read_group(&run.of_group(at), manifest, Some(name));
            }

            // In an observed run, every `assert` event comes from a log pattern or the decoder.
            for failure in &mut scanned.assertions.failures {
                let is_source = |pattern: &&PatternMatches| {
                    let name = pattern.fields.get("name");
                    pattern.event == "assert"
                        && name.is_none_or(|it| *it == failure.assertion.message)
                };
                let pattern = observed.patterns.iter().find(is_source);
                failure.observer = Some(pattern.map_or("decoder", |_| "log pattern"));
            }
        }
        Ok(None) if manifest.traces => {
            if scanned.read_group(run, manifest, None) {
                let events = manifest.trace_events.clone();
                let is_traced = |event: &str| {
                    events.as_ref().is_none_or(|all| all.iter().any(|it| it == event))
                };
                let kinds = KINDS.into_iter().filter(|kind| is_traced(kind.1));
                scanned.coverage.add_counts(&kinds.map(|kind| (kind.0.to_owned(), 0)).collect());
            }
        }
        Ok(None) => {}
        Err(error) => scanned.gap = Some(error.to_string()),
    }

    if let Some(family) = family_of(manifest).filter(|it| manifest.traces && **it != raft::FAMILY) {
        scanned.count_family(run, manifest, family);
    }
    if !scanned.has_assertions {
        // The run has no source of assertions, so a gap in its traces cannot hide an assertion.
        // Such gaps affect only the invariant checks.
        (scanned.gap, scanned.files) = (None, Vec::new());
    }

    if manifest.antithesis {
        scanned.has_assertions = true;
        manifest.correct_nodes().iter().for_each(|node| scanned.read_sdk(run, manifest, node));
    }
    for path in client_sdk_files(run) {
        scanned.has_assertions = true;
        scanned.read_sdk_file(run, path, (&CLIENT_PROGRAM.into(), 0), &[]);
    }

    scanned.assertions.failures.sort_by_key(|it| it.time.unwrap_or(u64::MAX));
    scanned.coverage.sometimes.clone_from(&scanned.assertions.sometimes);
    scanned.coverage.always.clone_from(&scanned.assertions.always);
    scanned
}

impl Scanned {
    /// Records which events the observers can supply.
    fn declare(&mut self, observed: &Observed) {
        self.gap = observed.gap();
        self.has_assertions = observed.supplies.contains_key("assert");
        for pattern in observed.patterns.iter().filter(|_| observed.complete) {
            let name = format!("{} /{}/", pattern.event, pattern.pattern);
            *self.coverage.patterns.entry(name).or_default() |= pattern.matches > 0;
        }
        // After an observer failure, the absence of an event does not prove that the event never
        // happened.
        for (name, event, op) in KINDS.into_iter().filter(|_| self.gap.is_none()) {
            let mut patterns = observed.patterns.iter().filter(|it| it.event == event).peekable();
            let is_observable = match patterns.peek() {
                Some(_) => {
                    patterns.any(|it| it.fields.get("op").zip(op).is_none_or(|(own, op)| own == op))
                }
                None => {
                    observed.supplies.contains_key(event) || observed.supplies.contains_key("start")
                }
            };
            self.coverage.counts.extend(is_observable.then(|| (name.to_owned(), 0)));
        }
    }

    /// For a protocol family other than Raft, replaces Raft's counts by the counts of decided slots
    /// and of the family's rare events. Events with the same term and slot count once. The counts
    /// of `trunc` and `snap` are kept if the family has these events too.
    fn count_family(&mut self, run: &RunDir, manifest: &RunManifest, family: &Family) {
        let kinds = family.event_kinds().filter_map(|kind| Some((kind.name, kind.counted_as?)));
        let kinds: BTreeMap<&str, &str> = kinds.chain([("decide", DECISIONS)]).collect();
        let mut seen = BTreeSet::new();
        for node in &manifest.correct_nodes() {
            for incarnation in self.traced(&run.trace_dir(node)) {
                let count = |_: &mut Scanned, event: &Json, _| {
                    if let Some(kind) = event["ev"].as_str().and_then(|ev| kinds.get(ev)) {
                        let term = event["term"].as_u64().filter(|_| *kind != DECISIONS);
                        seen.insert((*kind, term, event["slot"].as_u64()));
                    }
                    Ok(())
                };
                self.read(run, &run.node_trace(node, incarnation), |_| true, count);
            }
        }
        // If the traces have elections but no `decide` events, the nodes may be emitting Raft's
        // events instead of the family's. In that case, keep Raft's counts.
        let has_leaders = self.coverage.counts.get(ELECTIONS) > Some(&0);
        if !has_leaders || seen.iter().any(|it| it.0 == DECISIONS) {
            // Reverts are not a coverage goal: they occur only if a chain's confirmation depth is
            // too small, or because of a bug.
            let kinds = kinds.iter().filter(|kind| *kind.0 != "revert").map(|kind| *kind.1);
            let count = |kind| seen.iter().filter(|it| it.0 == kind).count() as u64;
            let own = kinds.map(|it| (it.replace(' ', "_"), count(it))).collect();
            let mut of_raft = std::mem::replace(&mut self.coverage.counts, own);
            let is_kept = |ev| ev != "leader" && family.events.iter().any(|it| it.name == ev);
            let kept = KINDS.into_iter().filter(|kind| is_kept(kind.1));
            self.coverage.counts.extend(kept.filter_map(|kind| of_raft.remove_entry(kind.0)));
        }
    }

    /// Returns whether the group has a trace.
    fn read_group(&mut self, run: &RunDir, manifest: &RunManifest, group: Option<&str>) -> bool {
        let (mut counter, mut has_trace) = (Counter::default(), false);
        let key = Finder::new(b"\"ev\"");
        for node in &manifest.correct_nodes() {
            self.files.extend((0..started(manifest, node)).map(|it| run.node_trace(node, it)));
            for incarnation in self.traced(&run.trace_dir(node)) {
                has_trace = true;
                let path = run.node_trace(node, incarnation);
                self.read(
                    run,
                    &path,
                    |line| is_wanted(&key, line),
                    |scanned, event, offset| {
                        counter.push(event);
                        if event["ev"] == "assert" {
                            scanned.has_assertions = true;
                            let clock = || scanned.clock.get_or_init(|| RunTimes::read(run));
                            let time = || {
                                Some(clock().of_trace(
                                    node,
                                    incarnation,
                                    offset,
                                    event["t_ns"].as_u64()?,
                                ))
                            };
                            let assertion = Assertion::of_event(event)?;
                            scanned.assertions.push(node, incarnation, group, assertion, time);
                        }
                        Ok(())
                    },
                );
            }
        }
        let voters = group.is_none().then(|| manifest.members().len());
        self.coverage.add_counts(&counter.finish(manifest.times.ready.unwrap_or(u64::MAX), voters));
        has_trace
    }

    /// The incarnations with a trace in a directory.
    fn traced(&mut self, dir: &Path) -> BTreeSet<u32> {
        let entries = std::fs::read_dir(dir).inspect_err(|error| {
            if error.kind() != ErrorKind::NotFound {
                self.gap.get_or_insert(format!("{}: {error}", crate::shown(dir)));
            }
        });
        entries
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|it| incarnation_of(it.file_name().to_str()?))
            .collect()
    }

    fn read_sdk(&mut self, run: &RunDir, manifest: &RunManifest, node: &NodeId) {
        let suppressed = manifest.suppressed_output.clone();
        for incarnation in 0..u32::MAX {
            let files = sdk_files(&run.node_dir(node), incarnation);
            // The manifest of a killed run lacks the latest incarnations.
            if incarnation >= started(manifest, node) && !files[0].exists() {
                return;
            }
            let suppressed = |file: usize| {
                let own = suppressed
                    .iter()
                    .filter(|it| it.node == *node && it.incarnation == incarnation);
                Vec::from_iter(own.map(|it| it.records(file)))
            };
            let library = files.len();
            for (file, path) in files.into_iter().enumerate() {
                self.read_sdk_file(run, path, (node, incarnation), &suppressed(file));
            }
            let path = library_file(&run.node_dir(node), incarnation);
            if compressed::find(&path).exists() {
                self.read_sdk_file(run, path, (node, incarnation), &suppressed(library));
            } else {
                // The checkpoints tell whether the file was lost.
                self.files.push(path);
            }
        }
    }

    /// Reads the assertions in an SDK output file. Failures in the `suppressed` records are ignored.
    fn read_sdk_file(
        &mut self,
        run: &RunDir,
        path: PathBuf,
        (node, incarnation): (&NodeId, u32),
        suppressed: &[std::ops::Range<usize>],
    ) {
        let mut records = 0;
        let file = output_files(&run.node_dir(node), incarnation).position(|it| it == path);
        let take = |scanned: &mut Scanned, record: &Json, offset| {
            records += 1;
            if let Some(mut assertion) = Assertion::of_sdk(record)? {
                assertion.holds.take_if(|holds| {
                    !*holds && suppressed.iter().any(|it| it.contains(&(records - 1)))
                });
                let clock = || scanned.clock.get_or_init(|| RunTimes::read(run));
                let time = || clock().of_sdk(node, incarnation, file?, offset);
                scanned.assertions.push(node, incarnation, None, assertion, time);
            }
            Ok(())
        };
        self.read(run, &path, |line| !line.trim_ascii().is_empty(), take);
        self.files.push(path);
    }

    /// Passes the wanted lines of a file, and their offsets, to `take`. Any
    /// error becomes a gap, except for a torn last line.
    fn read(
        &mut self,
        run: &RunDir,
        path: &Path,
        is_wanted: impl Fn(&[u8]) -> bool,
        mut take: impl FnMut(&mut Scanned, &Json, u64) -> Result<(), String>,
    ) {
        let mut read = || -> Result<(), Error> {
            let source = lines::open(&compressed::find(path))?.source;
            let mut lines = Lines::with_limit(source, TRACE_LINE_BYTES_MAX);
            let mut offset = 0;
            while let Some(line) = lines.next(path)? {
                let taken = match is_wanted(line.bytes).then(|| serde_json::from_slice(line.bytes))
                {
                    None => Ok(()),
                    Some(Ok(json)) => take(self, &json, offset),
                    Some(Err(error)) if error.is_eof() && !line.is_complete => Ok(()),
                    Some(Err(_)) => Err("invalid JSON".to_owned()),
                };
                offset += line.bytes.len() as u64 + 1;
                if let Err(why) = taken {
                    self.gap.get_or_insert_with(|| {
                        format!("{}:{}: {why}", name_within(run, path), line.number)
                    });
                }
            }
            Ok(())
        };
        if let Err(error) = read() {
            self.gap.get_or_insert(error.to_string());
        }
    }
}

fn started(manifest: &RunManifest, node: &NodeId) -> u32 {
    manifest.incarnations.get(node).map_or(0, |all| all.len() as u32)
}

/// A cheap prefilter. Returns false only if the line is certainly an event of an unwanted type.
fn is_wanted(key: &Finder<'_>, line: &[u8]) -> bool {
    let event = key.find(line).and_then(|at| {
        // Ignore the match if it may be a key of a nested object.
        let is_outermost = memchr::memrchr(b'{', &line[..at]) == Some(0);
        let value = line[at + key.needle().len()..].strip_prefix(b":").filter(|_| is_outermost)?;
        value.trim_ascii_start().strip_prefix(b"\"")
    });
    event.is_none_or(|event| WANTED.iter().any(|name| event.starts_with(name)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn scanned(
        observed: Option<&Observed>,
        path: impl Fn(&RunDir, &NodeId) -> PathBuf,
        text: &[u8],
    ) -> Scanned {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut manifest = RunManifest { traces: true, ..crate::manifest::tests::sample() };
        if let Some(observed) = observed {
            manifest.observed = true;
            observed.write(&run).unwrap();
        }
        let path = path(&run, &manifest.nodes[0]);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
        scan(&run, &manifest)
    }

    const FAILS: &str =
        r#"{"details":{"ev":"é"}, "ev" : "assert","kind":"always","name":"x","holds":false}"#;

    #[test]
    fn a_torn_line_is_a_gap_unless_it_is_the_last() {
        let own = |parts: &[&[u8]]| {
            scanned(None, |run, node| run.node_trace(node, 0), &parts.join(&b'\n'))
        };
        let line = FAILS.as_bytes();
        for cut in 1..line.len() {
            let (last, first) = (own(&[line, &line[..cut]]), own(&[&line[..cut], line]));
            assert_eq!((last.gap, last.assertions.failures.len()), (None, 1), "{cut}");
            assert!(first.gap.is_some() && first.assertions.failures.len() == 1, "{cut}");
        }
    }

    #[test]
    fn groups_are_read_and_patterns_limit_the_observable_kinds() {
        let observed = serde_json::from_value(json!({
            "format": 1, "complete": true, "ordered": false, "not_covered": {}, "groups": ["meta"],
            "supplies": { "leader": "early", "snap": "early" },
            "patterns": [{ "event": "snap", "pattern": "saved", "fields": { "op": "take" }, "required": false, "matches": 0 }],
        }));
        let text = format!("{FAILS}\n{}\n", json!({ "ev": "leader", "term": 3 }));
        let found = scanned(
            Some(&observed.unwrap()),
            |run, node| run.of_group(0).node_trace(node, 2),
            text.as_bytes(),
        );
        let report = found.coverage.report();
        assert_eq!(
            report.headline(),
            "elections 1; never: snapshots taken; not observable: truncations, snapshots installed, membership changes"
        );
        assert_eq!(report.patterns_never, ["snap /saved/"]);
        assert_eq!(found.assertions.failures[0].group.as_deref(), Some("meta"));
        assert_eq!(found.assertions.failures[0].observer, Some("decoder"));
    }
}
