//! Derives the trace events of a run, such as votes and commits, from one ordered stream of the
//! nodes' output.
//!
//! The system file selects the methods: regular expressions for log lines, the standard lines of a
//! Raft library, an external decoder program, or *state lines*, in which a node logs its Raft state
//! as JSON. The events are saved for the invariant checks, and can trigger faults.

mod library_lines;
mod recovery;
mod state_names;
mod states;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use protocol::NodeId;
use protocol::state::StateLine;
use results::message_log::Fields;
use results::observers::{Durability, Observed, PatternMatches};
use results::{Error, RunDir};
use serde_json::{Map, Value as Json, json};

use super::log_tail::LogTail;
use super::patterns::Line;
use super::record::{Base64, Direction, Output, Record, Timed};
use super::traces::{TraceId, Traces};
use super::{files, limits};
use crate::net::{MessageRecord, netns};
use crate::programs::Conversation;
use crate::system::Byzantine;
use crate::system::observer::{Decoder, LogPattern, Observers, check_event};
use crate::system::options::Values;

/// The observer configuration of a run.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The placeholders in the decoder's command are already expanded.
    pub observers: Observers,
    /// The nodes need not print state lines. If none does, the run is not observed.
    pub is_optional: bool,
    /// The names of the decoder's ports.
    pub ports: BTreeMap<u16, String>,
    pub version: Option<String>,
    pub options: Values,
    pub is_traced: bool,
    /// The product promises to survive power loss.
    pub power_loss: bool,
    pub byzantine: Byzantine,
}

/// The kinds and sizes of the messages that end in a segment. Set by the next [`Observer::sync`].
pub type Decoded = Arc<OnceLock<Vec<DecodedMessage>>>;

#[derive(Debug, PartialEq, Eq)]
pub struct DecodedMessage {
    pub kind: Arc<str>,
    pub bytes: usize,
    pub fields: Option<Fields>,
}

/// Input that waits for the next sync.
enum Pending {
    /// The decoder's answer to a record.
    Answer(Option<Decoded>),
    /// The event of a log pattern.
    Event(Map<String, Json>),
    /// A node's state line, or why it is malformed.
    State(NodeId, Result<Box<StateLine>, String>),
    Start(NodeId, u32),
}

/// The kinds of input and output that the decoder has not yet received or produced. If any kind is
/// still missing at the end of the run, the decoder has failed.
#[derive(Default)]
struct Missing {
    sends: bool,
    writes: bool,
    events: bool,
}

pub struct Observer {
    run: RunDir,
    nodes: Vec<NodeId>,
    patterns: Vec<LogPattern>,
    decoder: Option<(Decoder, Conversation)>,
    /// One per node; empty if nothing reads logs.
    logs: Vec<LogTail>,
    /// Records that were not sent yet.
    batch: Vec<u8>,
    /// Each entry has its time, and whether a trigger was armed at that time.
    pending: VecDeque<(u64, bool, Pending)>,
    now: u64,
    is_armed: bool,
    /// Whether some pending input arrived while a trigger was armed.
    is_awaited: bool,
    incarnations: BTreeMap<NodeId, u32>,
    groups: BTreeMap<String, usize>,
    /// The groups and nodes whose next trace begins with `fresh`.
    wiped: BTreeSet<(Option<usize>, NodeId)>,
    /// The nodes whose files were corrupted, so that their state can no longer be inferred from the
    /// files.
    damaged: BTreeSet<NodeId>,
    recoveries: recovery::Recoveries,
    states: states::States,
    library: Option<library_lines::LibraryLines>,
    traces: Traces,
    /// Events for triggers.
    seen: Vec<(NodeId, u64, Json)>,
    segments: VecDeque<(Decoded, MessageRecord)>,
    state: Observed,
    is_saved: bool,
    missing: Missing,
    cancelled: Arc<OnceLock<String>>,
}

impl Observer {
    /// Starts the decoder. If that fails, the failure is recorded and the run continues.
    ///
    /// # Errors
    /// The run directory cannot be written.
    pub fn start(settings: &Settings, run: &RunDir, nodes: &[NodeId]) -> Result<Observer, Error> {
        let Observers { state_lines, library, log, decoder } = &settings.observers;
        let mut this = Observer {
            run: run.clone(),
            nodes: nodes.to_vec(),
            patterns: Vec::new(),
            decoder: None,
            logs: Vec::new(),
            batch: Vec::new(),
            pending: VecDeque::new(),
            now: 0,
            is_armed: false,
            is_awaited: false,
            incarnations: BTreeMap::new(),
            groups: BTreeMap::new(),
            wiped: BTreeSet::new(),
            damaged: BTreeSet::new(),
            recoveries: Default::default(),
            states: states::States::new(settings.is_optional),
            library: None,
            traces: Traces::new(run.clone()),
            seen: Vec::new(),
            segments: VecDeque::new(),
            state: Observed::default(),
            is_saved: false,
            missing: Missing::default(),
            cancelled: Arc::default(),
        };

        if let Some(decoder) = decoder {
            let path = run.decoder_log();
            let log = File::create(&path).map_err(|source| Error::Io {
                doing: "create",
                path,
                source,
            })?;
            if let Err(why) = this.start_decoder(decoder, settings, log) {
                this.fail_decoder(&why);
            }
        }

        if *state_lines {
            this.declare_states();
        }
        if let Some(library) = library {
            this.declare_library(*library);
        }
        this.add_patterns(log);
        let decodes_logs = decoder.as_ref().is_some_and(|it| it.logs.is_some());
        if *state_lines || library.is_some() || !this.patterns.is_empty() || decodes_logs {
            let max = if *state_lines {
                limits::STATE_LINE_BYTES_MAX
            } else {
                limits::LOG_LINE_BYTES_MAX
            };
            this.logs = nodes.iter().map(|node| LogTail::new(run.node_log(node), max)).collect();
        }
        this.flush()?;
        Ok(this)
    }

    fn start_decoder(
        &mut self,
        decoder: &Decoder,
        settings: &Settings,
        log: File,
    ) -> Result<(), String> {
        let mut program = Conversation::start_logged(&decoder.command, log)?;
        let node = |(number, id)| {
            let identity = settings.byzantine.identity(id);
            json!({ "id": id, "ip": netns::address(number), "identity": identity })
        };
        let init = json!({
            "protocol": 1,
            "nodes": (1..).zip(&self.nodes).map(node).collect::<Vec<_>>(),
            "version": settings.version,
            "options": settings.options,
            "traced": settings.is_traced,
            "power_loss": settings.power_loss,
        });
        program.send(&json!(Timed { record: &Record::Init(&init), time: 0 }))?;
        match outputs(&mut program, decoder)?.as_mut_slice() {
            [Output::Supplies { events, not_covered }] => {
                events.keys().try_for_each(|event| check_event(event))?;
                self.missing = Missing {
                    sends: !decoder.ports.is_empty() && self.nodes.len() > 1,
                    writes: decoder.files.is_some() && settings.is_traced,
                    events: events.keys().any(|event| event != "assert"),
                };
                self.state.supplies = std::mem::take(events);
                self.state.not_covered = not_covered.take().unwrap_or_default();
            }
            [.., Output::Error { what }] => return Err(what.clone()),
            _ => return Err("it must answer `init` with one `supplies`".to_owned()),
        }
        self.state.ordered = settings.is_traced;
        self.decoder = Some((decoder.clone(), program));
        Ok(())
    }

    fn add_patterns(&mut self, patterns: &[LogPattern]) {
        let is_needed = |it: &&LogPattern| match self.state.from_states {
            _ if it.event == "assert" => true,
            true => it.event.starts_with("x-"),
            false => !self.state.supplies.contains_key(&it.event),
        };
        self.patterns = patterns.iter().filter(is_needed).cloned().collect();
        let is_partial = self.is_partial();
        for pattern in &self.patterns {
            let mut matches = PatternMatches::default();
            matches.event.clone_from(&pattern.event);
            matches.pattern = pattern.text();
            matches.fields.clone_from(&pattern.fields);
            matches.required = pattern.required.unwrap_or(pattern.event == "leader");
            self.state.patterns.push(matches);
            // Log lines are read with a delay, so their events must not be used by invariants that
            // rely on the order of events.
            let needs_order = matches!(&*pattern.event, "snap" | "synced" | "hard" | "fresh");
            if is_partial && !(needs_order && self.state.ordered) {
                let own = if pattern.durable { Durability::Durable } else { Durability::Early };
                let all = self.state.supplies.entry(pattern.event.clone()).or_insert(own);
                *all = own.min(*all);
            }
        }
    }

    fn is_partial(&self) -> bool {
        !self.state.supplies.contains_key("start")
    }

    /// Sets the time of the following input, and whether a trace trigger is waiting for the events
    /// of that input.
    pub fn at(&mut self, now: u64, is_armed: bool) -> &mut Observer {
        (self.now, self.is_armed) = (now.max(self.now), is_armed);
        self
    }

    /// Stops observing. Pending input is dropped, so all traces end at the same point.
    fn fail(&mut self, why: String) {
        tracing::warn!(why, "observation stopped");
        self.state.failure.get_or_insert(why);
        self.is_saved = false;
        self.decoder = None;
        self.logs.clear();
        self.pending.clear();
        self.segments.retain(|(decoded, _)| decoded.get().is_some());
    }

    /// Lets another thread stop the observation, by setting the reason.
    pub fn canceller(&self) -> Arc<OnceLock<String>> {
        Arc::clone(&self.cancelled)
    }

    fn fail_decoder(&mut self, why: &str) {
        self.fail(format!("the decoder failed: {why:.500} (see decoder.log)"));
    }

    fn queue(&mut self, pending: Pending) {
        if self.state.failure.is_none() && !self.recoveries.is_active {
            self.is_awaited |= self.is_armed;
            self.pending.push_back((self.now, self.is_armed, pending));
        }
    }

    /// Passes a record to the decoder, if there is one.
    pub fn record(&mut self, record: &Record<'_>) {
        self.ask(record, None);
    }

    /// Passes a segment of a stream to the decoder.
    pub fn send(&mut self, direction: &Direction, data: &[u8]) -> Decoded {
        let decoded = Decoded::default();
        self.ask(&Record::Send { direction, data: Base64(data) }, Some(Arc::clone(&decoded)));
        decoded
    }

    fn ask(&mut self, record: &Record<'_>, decoded: Option<Decoded>) {
        if self.decoder.is_none() || self.recoveries.is_active {
            return;
        }
        self.missing.sends &= !matches!(record, Record::Send { .. });
        self.missing.writes &= !matches!(record, Record::Write { .. });
        let record = Timed { record, time: self.now };
        serde_json::to_writer(&mut self.batch, &record).expect("a record is JSON");
        self.batch.push(b'\n');
        self.queue(Pending::Answer(decoded));
        if self.batch.len() >= limits::BATCH_BYTES {
            self.sync();
        }
    }

    /// Records how a segment was routed. The outcome applies to all its messages.
    pub fn routed(&mut self, decoded: Decoded, segment: MessageRecord) {
        if self.decoder.is_some() && !self.recoveries.is_active {
            self.segments.push_back((decoded, segment));
        }
    }

    /// Sends the contents of a stopped node's watched files to the decoder.
    pub fn read_files(&mut self, node: &NodeId, dir: &Path) {
        let Some(watched) = self.decoder.as_ref().and_then(|(it, _)| it.files.clone()) else {
            return;
        };
        let mut read = || -> io::Result<()> {
            for file in files::list(dir)? {
                let path = file.to_string_lossy();
                if watched.0.is_match(&path) {
                    files::chunks(&dir.join(&file), |size, offset, data| {
                        let (path, data) = (path.clone(), Base64(data));
                        self.record(&Record::File { node, path, size, offset, data });
                    })?;
                }
            }
            Ok(())
        };
        if let Err(error) = read() {
            self.sync();
            self.fail(format!("cannot read the files of {node}: {error}"));
        }
    }

    /// Records the start of an incarnation. The previous incarnation's log must have been read.
    pub fn started(&mut self, at: usize, inc: u32) {
        self.discard_partial(at);
        let node = self.nodes[at].clone();
        self.recoveries.started(&node, inc);
        self.library.iter_mut().for_each(|it| it.started(&node));
        self.queue(Pending::Start(node.clone(), inc));
        self.record(&Record::Start { node: &node, inc });
    }

    /// Records the exit of a node, whose log is at most `log_end` bytes long.
    pub fn exited(&mut self, at: usize, log_end: u64) {
        self.read_log(at, log_end);
        self.record(&Record::Exit { node: &self.nodes[at].clone() });
    }

    /// The data directory of a stopped node was emptied.
    pub fn wiped(&mut self, node: &NodeId) {
        self.record(&Record::Wipe { node });
        if self.decoder.is_none() {
            self.sync();
            let groups = (0..self.groups.len()).map(Some).chain([None]);
            self.wiped.extend(groups.map(|group| (group, node.clone())));
        }
    }

    /// Records that a file of a stopped node was corrupted. The traces of all its later
    /// incarnations begin with a `fresh` event.
    pub fn damaged(&mut self, node: &NodeId) {
        self.record(&Record::Damage { node });
        self.sync();
        self.damaged.insert(node.clone());
    }

    pub fn reads_logs(&self) -> bool {
        !self.logs.is_empty()
    }

    /// Reads a node's new log lines, up to offset `end` at most.
    pub fn read_log(&mut self, at: usize, end: u64) {
        let mut read = || -> io::Result<()> {
            let end = self.logs.get_mut(at).map_or(Ok(0), LogTail::length)?.min(end);
            while let Some(lines) = self.logs.get_mut(at).map_or(Ok(None), |log| log.read(end))? {
                lines.iter().for_each(|line| self.log_line(at, line));
            }
            Ok(())
        };
        if let Err(error) = read() {
            self.sync();
            self.fail(format!("cannot read the log of {}: {error}", self.nodes[at]));
        }
    }

    fn log_line(&mut self, at: usize, line: &str) {
        let (node, parsed) = (self.nodes[at].clone(), Line::new(line));
        let has_state = self.state.from_states
            && super::state_text::each_state(line, |json| {
                let state = StateLine::parse(json)
                    .map_err(|why| format!("a state line is malformed {why:.400}"));
                self.queue(Pending::State(node.clone(), state.map(Box::new)));
            });
        if has_state {
            return;
        }

        self.library_line(&node, line);
        for index in 0..self.patterns.len() {
            let Some(mut event) = parsed.event(&self.patterns[index]) else { continue };
            self.state.patterns[index].matches += 1;
            for field in ["cand", "voter", "vote", "src", "to"] {
                if let Some(Json::String(name)) = event.get_mut(field)
                    && let Some(id) = self.node_at(name)
                {
                    *name = id.to_string();
                }
            }
            event.insert("node".to_owned(), node.as_str().into());
            event.insert("line".to_owned(), format!("{line:.500}").into());
            self.queue(Pending::Event(event));
        }
        let wanted = self.decoder.as_ref().and_then(|(decoder, _)| decoder.logs.as_ref());
        if wanted.is_some_and(|wanted| wanted.0.is_match(line)) {
            self.record(&Record::Log { node: &node, line });
        }
    }

    /// The node that has this IP address.
    fn node_at(&self, address: &str) -> Option<&NodeId> {
        (1..).zip(&self.nodes).find(|it| address.parse() == Ok(netns::address(it.0))).map(|it| it.1)
    }

    /// Processes all input so far. Blocks until the decoder has answered it, or has timed out.
    pub fn sync(&mut self) {
        if let Some(why) = self.cancelled.get().filter(|_| self.state.failure.is_none()) {
            return self.fail(why.clone());
        }
        let began = Instant::now();
        if let Some((_, program)) = self.decoder.as_mut().filter(|_| !self.batch.is_empty()) {
            // If the decoder has exited, the following read reports it.
            let _ = program.write(std::mem::take(&mut self.batch));
        }
        while let Some((time, is_armed, pending)) = self.pending.pop_front() {
            match pending {
                Pending::Answer(decoded) => {
                    if let Err(why) = self.take_answer(time, is_armed, decoded, began) {
                        self.fail_decoder(&format!("at {:.3} s: {why}", time as f64 / 1e9));
                    }
                }
                Pending::Event(event) => {
                    if let Err(why) = self.emit(time, is_armed, event) {
                        self.fail(format!("a log pattern gave {why}"));
                    }
                }
                Pending::State(node, line) => self.state_line(time, is_armed, node, line),
                Pending::Start(node, inc) => {
                    self.incarnations.insert(node.clone(), inc);
                    if self.is_partial() {
                        let event = self.begin_trace((None, node.clone(), inc), time);
                        self.seen.extend(is_armed.then_some((node, time, event)));
                    }
                }
            }
        }
    }

    fn take_answer(
        &mut self,
        time: u64,
        is_armed: bool,
        decoded: Option<Decoded>,
        began: Instant,
    ) -> Result<(), String> {
        let Some((decoder, program)) = &mut self.decoder else { return Ok(()) };
        if began.elapsed() > decoder.timeout.0 {
            return Err(format!("it did not answer a batch of records within {}", decoder.timeout));
        }

        let outputs = outputs(program, decoder)?;
        // An answer that contains an error is discarded entirely.
        if let Some(Output::Error { what }) =
            outputs.iter().find(|it| matches!(it, Output::Error { .. }))
        {
            return Err(what.clone());
        }

        let mut messages = Vec::new();
        for output in outputs {
            match output {
                Output::Event(event) => {
                    let name = event.get("ev").and_then(Json::as_str).unwrap_or_default();
                    self.missing.events &= !self.state.supplies.contains_key(name);
                    self.emit(time, is_armed, event)?;
                }
                Output::Message { kind, bytes, fields } if decoded.is_some() => {
                    let fields =
                        fields.and_then(|it| Fields::of_object(&Json::from(it).to_string()));
                    messages.push(DecodedMessage { kind: kind.into(), bytes, fields })
                }
                _ => {
                    return Err(
                        "only `init` has `supplies`, and only `send` a `message`".to_owned()
                    );
                }
            }
        }

        if let Some(decoded) = decoded {
            decoded.get_or_init(|| messages);
        }
        Ok(())
    }

    fn emit(
        &mut self,
        time: u64,
        is_armed: bool,
        mut event: Map<String, Json>,
    ) -> Result<(), String> {
        let invalid = |what: &str| format!("an event {what}: {:.700}", json!(event).to_string());
        let node = NodeId::new(event.get("node").and_then(Json::as_str).unwrap_or_default());
        let inc = *self.incarnations.get(&node).ok_or_else(|| invalid("of no started node"))?;
        let name = event.get("ev").and_then(Json::as_str).ok_or_else(|| invalid("without `ev`"))?;
        check_event(name)?;

        let group = match event.get("group") {
            None | Some(Json::Null) => None,
            Some(Json::String(name)) => Some(name.as_str()),
            Some(_) => return Err(invalid("whose `group` is not a string")),
        };
        let group = self.recoveries.group(group).map(|name| self.group(&name)).transpose()?;

        let id = (group, node.clone(), inc);
        let previous = self.traces.term(&id);
        match event.get("term") {
            Some(term) if !term.is_u64() => return Err(invalid("whose `term` is not a number")),
            None if matches!(name, "leader" | "vote") && previous.unwrap_or(0) == 0 => {
                return Err(invalid("without a `term`, and with none to inherit"));
            }
            _ => {}
        }

        if self.damaged.contains(&node) {
            match name {
                "assert" => return Ok(()),
                "ack" if self.is_partial() => return Ok(()),
                "start" => _ = event.insert("fresh".to_owned(), true.into()),
                _ => {}
            }
        }

        // A complete trace must begin with `start`, which only assertions may precede. Only
        // triggers read custom events.
        if self.state.from_states && !self.states.has_begun(&id) && event["ev"] != "assert" {
            self.seen.extend(is_armed.then_some((node, time, event.into())));
            return Ok(());
        }
        if previous.is_none() && self.is_partial() {
            self.begin_trace(id.clone(), time);
        }
        let event = self.traces.push(id, time, event);
        self.seen.extend(is_armed.then_some((node, time, event)));
        Ok(())
    }

    /// Writes the first events of a partial trace, and returns its `start` event.
    fn begin_trace(&mut self, id: TraceId, time: u64) -> Json {
        let bare = |name: &str| Map::from_iter([("ev".to_owned(), name.into())]);
        let start = self.traces.push(id.clone(), time, bare("start"));
        if self.wiped.remove(&(id.0, id.1.clone())) || self.damaged.contains(&id.1) {
            self.traces.push(id, time, bare("fresh"));
        }
        start
    }

    fn group(&mut self, name: &str) -> Result<usize, String> {
        if !self.groups.contains_key(name) {
            if self.groups.len() == limits::GROUPS_MAX {
                return Err(format!("more than {} Raft groups", limits::GROUPS_MAX));
            }
            self.groups.insert(name.to_owned(), self.groups.len());
            self.state.groups.push(name.to_owned());
            self.is_saved = false;
        }
        Ok(self.groups[name])
    }

    /// The node, time and content of the events whose input arrived while a trigger was armed.
    pub fn take_events(&mut self) -> Vec<(NodeId, u64, Json)> {
        if std::mem::take(&mut self.is_awaited) {
            self.sync();
        }
        std::mem::take(&mut self.seen)
    }

    /// The decoded messages so far, for the message log.
    pub fn take_messages(&mut self) -> Vec<MessageRecord> {
        let mut records = Vec::new();
        while let Some((decoded, segment)) = self.segments.front()
            && let Some(messages) = decoded.get()
        {
            records.extend(messages.iter().map(|it| MessageRecord {
                kind: Some(Arc::clone(&it.kind)),
                bytes: it.bytes,
                fields: it.fields.clone(),
                ..segment.clone()
            }));
            self.segments.pop_front();
        }
        records
    }

    /// Processes all input and writes the results.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn flush(&mut self) -> Result<(), Error> {
        self.sync();
        if !self.states.is_dormant() && !std::mem::replace(&mut self.is_saved, true) {
            self.state.write(&self.run)?;
        }
        self.traces.flush()
    }

    /// Ends the observation after all nodes have exited, and returns the trace files.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn finish(&mut self) -> Result<Vec<PathBuf>, Error> {
        (0..self.nodes.len()).for_each(|at| self.read_log(at, u64::MAX));
        self.record(&Record::End);
        self.sync();
        if self.states.is_dormant() {
            return Ok(Vec::new());
        }

        self.finish_states();
        self.finish_library();
        let cpu = self.decoder.as_ref().and_then(|(_, program)| program.cpu_time());
        tracing::debug!(decoder_cpu_ms = cpu.unwrap_or_default().as_millis());
        if self.decoder.take().is_some_and(|(_, program)| program.has_surplus_output()) {
            self.fail_decoder("it printed more lines than it read");
        }
        match self.missing {
            Missing { sends: true, .. } => self.fail_decoder("its `ports` carried no data"),
            Missing { writes: true, .. } => {
                // Without the file writes, every acknowledgement would seem to precede its fsync.
                self.state.ordered = false;
                self.fail_decoder("no written file matched `files`");
            }
            Missing { events: true, .. } => {
                self.fail_decoder("it emitted no event that it supplies")
            }
            _ => {}
        }

        self.flush()?;
        self.note_absent();
        self.state.complete = true;
        self.state.write(&self.run)?;
        Ok(self.traces.paths())
    }
}

/// Reads the decoder's next answer.
fn outputs(program: &mut Conversation, decoder: &Decoder) -> Result<Vec<Output>, String> {
    let line = program.read(&"a record", decoder.timeout.0)?;
    serde_json::from_str(&line)
        .map_err(|error| format!("invalid answer ({error}): {:.200}", line.trim_end()))
}
