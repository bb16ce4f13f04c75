//! The trace of one node, read from the files of its incarnations.

use std::collections::VecDeque;
use std::io::{BufRead, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use checker::invariants::TraceItem;
use protocol::NodeId;
use protocol::trace::{Fact, Head, TraceEvent, TraceKind, TraceParser};
use serde::Deserialize;
use serde_json::{Map, Value as Json};

use super::{TRACE_LINE_BYTES_MAX, traced_incarnations};
use crate::json_log::describe_json_error;
use crate::lines::{self, Lines};
use crate::manifest::Incarnation;
use crate::trace_ends::{TraceEnd, TraceEnds};
use crate::{Error, RunDir, compressed};

/// Streams a node's trace across all its incarnations.
pub(super) struct NodeTrace<'a> {
    run: &'a RunDir,
    node: &'a NodeId,
    /// For a twin, the id of its original, which the twin's events may carry.
    original: Option<&'a NodeId>,
    known: &'a [Incarnation],
    ends: &'a TraceEnds,
    /// Incarnations that are still to be read.
    rest: VecDeque<u32>,
    parser: TraceParser,
    is_partial: bool,
    mode: ParseMode,
    /// The event that was returned last, as a [`Fact`].
    pub(super) fact: Option<Box<Fact>>,
    /// That event's JSON object, if the trace is read [`untyped`](Self::untyped).
    pub(super) object: Option<Map<String, Json>>,
    file: Option<TraceFile>,
    /// The time of the last event, by the node's own clock.
    pub(super) t_ns: i64,
}

#[derive(Clone, Copy)]
enum ParseMode {
    /// As a Raft event with all its fields.
    Complete,
    /// As a [`Fact`].
    Partial,
    /// As a JSON object with the common fields.
    Untyped,
}

/// The trace file that is being read.
struct TraceFile {
    path: PathBuf,
    incarnation: u32,
    facts: Incarnation,
    /// `None` at the end, or without a file.
    lines: Option<Lines<Box<dyn BufRead + Send>>>,
    /// Set when the file is compressed and truncated.
    cut: Arc<AtomicBool>,
    /// Whether it has yielded an event or a gap.
    has_items: bool,
    /// Why events after its last line may be missing.
    missing: Option<String>,
    /// The state line of the last event that was derived from one.
    state_seq: Option<u64>,
}

impl<'a> NodeTrace<'a> {
    pub(super) fn open(
        run: &'a RunDir,
        node: &'a NodeId,
        known: &'a [Incarnation],
        ends: &'a TraceEnds,
        is_partial: bool,
    ) -> Result<Self, Error> {
        let mut numbers = traced_incarnations(&run.trace_dir(node))?;
        numbers.extend((0..).take(known.len()));
        numbers.extend(ends.incarnations(run, node));
        // Later incarnations started after the cut at which the run is judged.
        let last = numbers.iter().rev().find(|number| ends.has_begun(run, node, **number));
        let end = last.map_or(0, |last| last.saturating_add(1));
        numbers.retain(|number| *number < end);
        Ok(NodeTrace {
            run,
            node,
            original: None,
            known,
            ends,
            rest: numbers.into_iter().collect(),
            parser: TraceParser::default(),
            file: None,
            is_partial,
            mode: if is_partial { ParseMode::Partial } else { ParseMode::Complete },
            fact: None,
            object: None,
            t_ns: i64::MIN,
        })
    }

    /// Yields raw JSON objects instead of Raft events.
    pub(super) fn untyped(self) -> Self {
        NodeTrace { mode: ParseMode::Untyped, ..self }
    }

    /// Attributes events that carry the id of `original` to this twin.
    pub(super) fn twin_of(self, original: Option<&'a NodeId>) -> Self {
        NodeTrace { original, ..self }
    }

    /// The first incarnation with unread events; `None` at the end.
    pub(super) fn unread(&self) -> Option<u32> {
        self.file.as_ref().map(|file| file.incarnation).or(self.rest.front().copied())
    }

    pub(super) fn next(&mut self) -> Result<Option<TraceItem>, Error> {
        loop {
            if self.file.is_none() {
                let Some(incarnation) = self.rest.pop_front() else { return Ok(None) };
                self.file = Some(self.open_file(incarnation)?);
            }
            let Some(file) = &mut self.file else { return Ok(None) };

            let found = file.next(self.node, self.original, &mut self.parser, self.mode)?;
            let (node, incarnation) = (self.node.clone(), file.incarnation);
            match found {
                Some(ParsedLine::Event(event, fact, object)) => {
                    (self.fact, self.object) = (fact, object);
                    return Ok(Some(TraceItem::Event(event)));
                }
                Some(ParsedLine::Gap(what)) => {
                    return Ok(Some(TraceItem::Gap { node, incarnation, what }));
                }
                None => {}
            }

            let (has_items, facts) = (file.has_items, file.facts);
            let is_cut = file.cut.load(Ordering::Relaxed);
            let lost = || is_cut.then(|| "it is compressed and truncated".to_owned());
            let missing = file.missing.take().or_else(lost);
            self.file = None;

            if has_items {
                match missing {
                    Some(what) => return Ok(Some(TraceItem::Gap { node, incarnation, what })),
                    None => continue,
                }
            }
            if self.is_partial {
                return Ok(Some(match missing {
                    Some(what) => TraceItem::Gap { node, incarnation, what },
                    None => TraceItem::Silent { node, incarnation },
                }));
            }

            let gap = |what: &str| TraceItem::Gap {
                node: node.clone(),
                incarnation,
                what: what.to_string(),
            };
            return Ok(Some(match facts.sent {
                Some(false) => TraceItem::Silent { node, incarnation },
                Some(true) => gap("it sent messages but traced nothing"),
                None => gap("it traced nothing, and may have sent messages"),
            }));
        }
    }

    fn open_file(&self, incarnation: u32) -> Result<TraceFile, Error> {
        let path = self.run.node_trace(self.node, incarnation);
        let TraceEnd { bytes, gap: missing } = self.ends.end(self.run, &path);
        let path = compressed::find(&path);
        let opened = match bytes {
            Some(bytes) => lines::open_start(&path, bytes),
            None => lines::open(&path),
        };
        let (lines, cut) = match opened {
            Ok(opened) => {
                (Some(Lines::with_limit(opened.source, TRACE_LINE_BYTES_MAX)), opened.cut)
            }
            Err(Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
                (None, Arc::default())
            }
            Err(error) => return Err(error),
        };
        let facts = usize::try_from(incarnation).ok().and_then(|at| self.known.get(at)).copied();
        let facts = facts.unwrap_or_default();
        Ok(TraceFile {
            path,
            incarnation,
            facts,
            lines,
            cut,
            has_items: false,
            missing,
            state_seq: None,
        })
    }
}

enum ParsedLine {
    Event(TraceEvent, Option<Box<Fact>>, Option<Map<String, Json>>),
    Gap(String),
}

impl TraceFile {
    fn next(
        &mut self,
        node: &NodeId,
        original: Option<&NodeId>,
        parser: &mut TraceParser,
        mode: ParseMode,
    ) -> Result<Option<ParsedLine>, Error> {
        let Some(lines) = &mut self.lines else { return Ok(None) };
        let line = match lines.next(&self.path) {
            Ok(Some(line)) => line,
            Ok(None) => {
                self.lines = None;
                return Ok(None);
            }
            Err(Error::Line { line, problem, .. }) => {
                self.lines = None;
                self.has_items = true;
                return Ok(Some(ParsedLine::Gap(format!("line {line} is {problem}"))));
            }
            Err(error) => return Err(error),
        };

        let number = line.number;
        let (mut fact, mut object) = (None, None);
        let parsed = match mode {
            ParseMode::Untyped => parse_untyped(line.bytes).map(|(event, fields)| {
                object = Some(fields);
                event
            }),
            ParseMode::Partial => Fact::parse(line.bytes).map(|(event, stated)| {
                fact = Some(Box::new(stated));
                event
            }),
            ParseMode::Complete => parser
                .parse(line.bytes)
                .inspect(|event| fact = Fact::supplementing(event, line.bytes).map(Box::new)),
        };

        if let Some(seq) = state_seq(line.bytes)
            && self.state_seq.replace(seq) != Some(seq)
        {
            fact.get_or_insert_default().begins_line = true;
        }

        // If only an event-specific field is invalid, the gap affects only the checks that need
        // this event.
        let mut parsed = parsed.or_else(|error| {
            let problem = format!("line {number}: {}", describe_json_error(&error));
            let head = TraceEvent::parse_head(line.bytes, &problem);
            head.filter(|_| !matches!(mode, ParseMode::Untyped)).ok_or(error)
        });
        if let Ok(event) = &mut parsed
            && Some(&event.head.node) == original
        {
            event.head.node.clone_from(node);
        }

        let found = match parsed {
            Ok(event) if event.head.node != *node => {
                ParsedLine::Gap(format!("line {number} is from another node, {}", event.head.node))
            }
            Ok(event) if event.head.inc != self.incarnation => {
                ParsedLine::Gap(format!("line {number} belongs to incarnation {}", event.head.inc))
            }
            Ok(event) => ParsedLine::Event(event, fact, object),
            Err(error) if !line.is_complete && error.is_eof() => {
                if self.facts.killed != Some(false) {
                    return Ok(None);
                }
                ParsedLine::Gap(format!(
                    "line {number}, the last one, is truncated, but the node was not killed"
                ))
            }
            Err(error) => ParsedLine::Gap(format!(
                "line {number} is not a trace event: {}",
                describe_json_error(&error)
            )),
        };
        self.has_items = true;
        Ok(Some(found))
    }
}

/// The field `state_seq`, which the observer of state lines writes last.
fn state_seq(line: &[u8]) -> Option<u64> {
    let fields = line.strip_suffix(b"}")?;
    let (before, digits) = fields.split_at(fields.iter().rposition(|it| !it.is_ascii_digit())? + 1);
    before.ends_with(b",\"state_seq\":").then(|| str::from_utf8(digits).ok()?.parse().ok())?
}

fn parse_untyped(line: &[u8]) -> Result<(TraceEvent, Map<String, Json>), serde_json::Error> {
    let object: Map<String, Json> = serde_json::from_slice(line)?;
    let ev = object.get("ev").and_then(Json::as_str);
    let ev = ev.ok_or_else(|| serde::de::Error::missing_field("ev"))?;
    let kind = TraceKind::Other(ev.to_owned());
    Ok((TraceEvent { head: Head::deserialize(&object)?, kind }, object))
}
