//! The first pass over logs: finds the lines in which Raft nodes print their state (state lines).
//!
//! The bytes come from files, or from the output of a running command. Each line joins a segment,
//! the consecutive lines of one instance of a node, and is kept in the `spool`. The second pass,
//! `replay`, reads them back once the segments are sorted into clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher as _;
use std::path::Path;

use cluster::observe::library::recognise;
use cluster::observe::state_text::each_state;
use cluster::system::observer::Library;
use protocol::state::StateLine;
use rustc_hash::{FxBuildHasher, FxHashMap};
use serde::Deserialize as _;

use super::envelopes::{Envelopes, LINE_BYTES_MAX, Message};
use super::file::LogFile;
use super::library::Records;
use super::sections::Sections;
use super::segments::{Replica, Route, Segment, route};
use super::spool::Spool;

/// Each restart, gap and file begins a segment, which takes about 1 KB.
const SEGMENTS_MAX: usize = 500_000;

/// The state of the file that is being read.
#[derive(Default)]
struct Reading {
    /// The unterminated lines of standard output and standard error.
    partial: [Vec<u8>; 2],
    number: u64,
    /// Any further line is unterminated.
    has_ended: bool,
    envelopes: Envelopes,
    /// The first two containers that have printed state lines.
    containers: BTreeSet<String>,
    /// By Go package.
    sections: BTreeMap<Option<String>, Sections>,
    segments: FxHashMap<Replica, Vec<usize>>,
}

/// The state lines of some files, or of a command's output.
#[derive(Default)]
pub struct Collector {
    reading: Reading,
    pub(super) files: Vec<LogFile>,
    pub(super) segments: Vec<Segment>,
    pub(super) spool: Spool,
    /// The number of state lines, and of those that are not JSON.
    pub(super) count: u64,
    pub(super) torn_count: u64,
    pub(super) first_torn: Option<String>,
    /// The first reason why the verdict cannot be valid.
    pub(super) defect: Option<String>,
    /// Why no line can be judged.
    pub(super) failure: Option<String>,
    /// Takes the lines of a library instead.
    pub(super) records: Option<Records>,
    /// The library of a line that preceded all wanted lines.
    pub(super) recognised: Option<Library>,
}

impl Collector {
    /// Collects the standard lines of a library, or else state lines.
    pub fn of(library: Option<Library>) -> Collector {
        Collector { records: library.map(Records::new), ..Collector::default() }
    }

    /// Begins a file, which receives the following bytes.
    pub fn begin(&mut self, path: &Path) {
        self.end_file();
        self.files.push(LogFile::new(path));
    }

    pub(super) fn end_file(&mut self) {
        self.reading.has_ended = true;
        for partial in std::mem::take(&mut self.reading.partial) {
            self.line(&partial);
        }

        let read = std::mem::take(&mut self.reading);
        if let Some(file) = self.files.last_mut() {
            file.has_tests |= read.sections.values().any(|it| it.current.begins > 0);
            if read.envelopes.has_cri_lines {
                file.name_after_pod();
            }
        }
    }

    /// Adds bytes. The two streams of a command break their lines independently.
    pub fn write(&mut self, is_stderr: bool, mut bytes: &[u8]) {
        // libtest and pytest end the line that announces a test only with its result.
        if is_stderr && self.reading.partial[0].ends_with(b" ") {
            self.write(false, b"\n");
            self.reading.number -= 1;
        }

        let mut partial = std::mem::take(&mut self.reading.partial[usize::from(is_stderr)]);
        while let Some(end) = memchr::memchr(b'\n', bytes) {
            if partial.is_empty() {
                self.line(&bytes[..end]);
            } else {
                partial.extend_from_slice(&bytes[..end]);
                self.line(&std::mem::take(&mut partial));
            }
            bytes = &bytes[end + 1..];
        }

        if partial.len() < LINE_BYTES_MAX {
            partial.extend_from_slice(bytes);
        }
        self.reading.partial[usize::from(is_stderr)] = partial;
    }

    fn line(&mut self, bytes: &[u8]) {
        self.reading.number += 1;
        let text =
            str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Into::into);
        let Some(message) = self.reading.envelopes.open(&text) else { return };

        if message.is_omitted && self.defect.is_none() {
            self.defect = Some(format!(
                "{}: journalctl has omitted a long message: pass it --all",
                self.place()
            ));
        }

        if self.count == 0 && self.recognised.is_none() {
            self.recognised = recognise(&message.text);
        }
        if let Some(records) = &mut self.records {
            let Reading { number, has_ended, .. } = self.reading;
            match records.push(
                self.files.len().saturating_sub(1),
                number,
                has_ended,
                &message,
                &text,
            ) {
                Ok(count) => self.count = count,
                Err(why) => self.failure = Some(why),
            }
            return;
        }

        // The tests in one container do not end a cluster that runs in others.
        let container = message.container();
        let is_elsewhere =
            !container.is_empty() && self.reading.containers.iter().any(|it| it != container);
        let body = if is_elsewhere { "" } else { message.body() };
        let number = self.reading.number;
        let sections = self.reading.sections.entry(message.package.clone()).or_default();
        message.test.iter().for_each(|name| sections.switch(name, number));
        if sections.is_ended_by(body) {
            rejoin(sections, &mut self.segments);
        }
        sections.read(body, number);

        let has_state = each_state(&message.text, |json| self.parse(json, &message));
        if has_state && self.reading.containers.len() < 2 {
            self.reading.containers.insert(container.to_owned());
        }
    }

    fn parse(&mut self, json: &str, message: &Message<'_>) {
        self.count += 1;
        match StateLine::parse(json) {
            Ok(_) if self.failure.is_some() => {}
            Ok(line) => self.state(line, json, message),
            Err(why) => self.malformed(json, &why),
        }
    }

    /// A line that is not JSON was cut or overwritten, and counts as lost.
    fn malformed(&mut self, json: &str, why: &str) {
        let is_torn =
            serde::de::IgnoredAny::deserialize(&mut serde_json::Deserializer::from_str(json))
                .is_err();
        let problem = format!("{}: a state line is malformed {why:.400}", self.place());

        self.torn_count += u64::from(is_torn);
        let first = if is_torn { &mut self.first_torn } else { &mut self.defect };
        first.get_or_insert(problem);
    }

    fn state(&mut self, mut line: StateLine, json: &str, message: &Message<'_>) {
        // Go indents the output of `t.Log`, and names its test.
        let Some(sections) = self.reading.sections.get_mut(&message.package) else { return };
        let is_attributed = line.cluster.is_none() && message.body().starts_with("    ");
        if sections.are_parallel() && line.cluster.is_none() && !is_attributed {
            let why = format!(
                "{}: tests run in parallel, so each line must name its `cluster`",
                self.place()
            );
            self.defect.get_or_insert(why);
            return;
        }

        let replica = Replica {
            origin: if line.node.is_none() { message.origin() } else { None },
            node: line.node.take(),
            package: message.package.clone(),
            test: is_attributed.then(|| sections.current.name.clone()).flatten(),
            cluster: line.cluster.take(),
            group: line.group.take(),
        };
        let hash = FxBuildHasher.hash_one(json);
        let own = self.reading.segments.get(&replica).map_or(&[][..], Vec::as_slice);

        // This may be a node that an earlier test left running, or a new one whose line 0 is lost.
        let is_anonymous =
            line.instance.is_none() && replica.cluster.is_none() && replica.test.is_none();
        if let Some(newest) =
            own.last().map(|it| &mut self.segments[*it]).filter(|_| is_anonymous && line.seq > 0)
        {
            newest.is_confused |= (1..sections.outermost.begins).contains(&newest.section.begins);
        }

        let id = match route(&mut self.segments, own, &line, hash) {
            Route::Continues(id) => {
                if sections.interrupted.as_ref() == Some(&self.segments[id].section) {
                    rejoin(sections, &mut self.segments);
                }
                id
            }
            Route::Begins => self.begin_segment(replica, &line),
            Route::Ignored => return,
        };

        self.segments[id].push(&line, hash, self.reading.number);
        if let Err(error) = self.spool.push(id, self.reading.number, json) {
            self.failure = Some(format!(
                "cannot write a temporary file in {}: {error}",
                results::shown(&std::env::temp_dir())
            ));
        }
    }

    fn begin_segment(&mut self, replica: Replica, line: &StateLine) -> usize {
        let (id, number) = (self.segments.len(), self.reading.number);
        if id == SEGMENTS_MAX {
            self.failure = Some(format!("the logs have more than {SEGMENTS_MAX} starts and gaps"));
        }

        let sections = self.reading.sections.entry(replica.package.clone()).or_default();
        let own = self.reading.segments.entry(replica.clone()).or_default();
        let is_in_test = |it: &usize| {
            sections.current.begins > 0 && self.segments[*it].section == sections.current
        };
        if line.seq > 0 && replica.cluster.is_none() && own.last().is_some_and(is_in_test) {
            sections.interrupt(number);
        }

        let section =
            if replica.cluster.is_some() { &sections.outermost } else { &sections.current };
        let mut segment =
            Segment::new(id, self.files.len() - 1, section.clone(), replica, line, number);

        segment.subtest =
            sections.current.name.clone().filter(|_| sections.current.is_subtest_of(section));

        // A subtest may restart a node of its parent's cluster.
        if let Some(before) = own.last().map(|it| &self.segments[*it])
            && section.is_subtest_of(&before.section)
            && before.section.begins >= sections.outermost.begins
            && line.seq == 0
            && !segment.starts_over(before)
        {
            segment.section = before.section.clone();
        }

        own.push(id);
        self.segments.push(segment);
        id
    }

    fn place(&self) -> String {
        self.files.last().map_or_default(|it| it.place(self.reading.number))
    }
}

/// Undoes the interruption of the current test, which has turned out to go on.
fn rejoin(sections: &mut Sections, segments: &mut [Segment]) {
    let Some(whole) = sections.interrupted.take_if(|it| it.name == sections.current.name) else {
        return;
    };
    let is_part =
        |it: &&mut Segment| it.section.name == whole.name && it.section.begins > whole.begins;
    segments.iter_mut().rev().take_while(is_part).for_each(|it| it.section.begins = whole.begins);
    sections.move_to(whole.begins);
}
