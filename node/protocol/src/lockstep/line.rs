//! Parses the lines of an answer, only as deeply as routing requires.

use std::borrow::Cow;

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::breach::{Breach, quoted};
use crate::text::Text;

/// One line of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AnswerLine<'a> {
    /// An effect of the step.
    Effect(Effect<'a>),
    /// The step is over.
    Idle(Idle),
}

/// An effect of a step. Effects are numbered from 1, in output order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect<'a> {
    /// A message to another node, or a reply to a client.
    Message(Routed<'a>),
    /// A trace event, as JSON text in one line ([`crate::trace::TraceEvent::parse`] reads it).
    Trace(&'a str),
    /// A write that is not yet durable.
    Write {
        /// The number of bytes written.
        bytes: u64,
    },
    /// All earlier writes are durable. With [`crate::launch::Disk::LateSync`], the sync has only
    /// started, and a later step completes it.
    Fsync,
    /// A write or a sync has failed, as the step asked.
    DiskError,
    /// The entry at this index was applied.
    Apply {
        /// Its index in the log.
        index: u64,
    },
    /// An unknown effect. It counts towards `halt_after`, and is otherwise ignored.
    Other,
}

/// A message with its routing fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Routed<'a> {
    /// The sender; in an answer always the node itself.
    pub src: Cow<'a, str>,
    /// The recipient: a node or a client.
    pub dest: Cow<'a, str>,
    /// The body's `type`; empty if it has none that is a string.
    pub kind: Cow<'a, str>,
    /// The body's `msg_id`, if it is a number from 0 to 2^64-1.
    pub msg_id: Option<u64>,
    /// The body's `in_reply_to`, if it is a number from 0 to 2^64-1.
    pub in_reply_to: Option<u64>,
    /// The raw envelope, without its newline.
    pub text: &'a str,
}

/// The last line of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct Idle {
    /// The step that it ends.
    pub step: u64,
    /// When to wake the node if no message comes earlier, by its own clock.
    #[serde(default)]
    pub wake_ns: Option<u64>,
}

impl<'a> Routed<'a> {
    /// Reads an envelope; `None` if it is not an object with `src`, `dest` and `body`.
    pub fn parse(text: &'a str) -> Option<Routed<'a>> {
        match read_line(text)? {
            AnswerLine::Effect(Effect::Message(message)) => Some(message),
            _ => None,
        }
    }
}

impl<'a> AnswerLine<'a> {
    /// Reads a line, with or without its newline.
    ///
    /// # Errors
    /// [`Breach::NotALine`].
    pub fn parse(line: &'a [u8]) -> Result<AnswerLine<'a>, Breach> {
        let text = std::str::from_utf8(line.trim_ascii()).ok();
        text.and_then(read_line).ok_or_else(|| Breach::NotALine { line: quoted(line) })
    }
}

/// The union of all lines' fields. The fields present determine the line's kind.
#[derive(Deserialize)]
struct AnyLine<'a> {
    #[serde(borrow, default)]
    src: Option<Text<'a>>,
    #[serde(borrow, default)]
    dest: Option<Text<'a>>,
    #[serde(borrow, default)]
    body: Option<BodyHead<'a>>,
    #[serde(borrow, default)]
    trace: Option<&'a RawValue>,
    #[serde(default)]
    write: Option<WriteBody>,
    #[serde(default)]
    fsync: Option<IgnoredAny>,
    #[serde(default)]
    disk_error: Option<IgnoredAny>,
    #[serde(default)]
    apply: Option<ApplyBody>,
    #[serde(default)]
    idle: Option<Idle>,
}

#[derive(Deserialize)]
struct BodyHead<'a> {
    #[serde(borrow, default, rename = "type")]
    kind: Lenient<Text<'a>>,
    #[serde(default)]
    msg_id: Lenient<u64>,
    #[serde(default)]
    in_reply_to: Lenient<u64>,
}

#[derive(Deserialize)]
struct WriteBody {
    bytes: u64,
}

#[derive(Deserialize)]
struct ApplyBody {
    index: u64,
}

fn read_line(text: &str) -> Option<AnswerLine<'_>> {
    // serde would also accept an array for a struct.
    if !text.starts_with('{') {
        return None;
    }
    let line: AnyLine<'_> = serde_json::from_str(text).ok()?;
    if let Some(idle) = line.idle {
        return Some(AnswerLine::Idle(idle));
    }
    Some(AnswerLine::Effect(if let Some(event) = line.trace {
        Effect::Trace(event.get())
    } else if let Some(body) = line.body {
        Effect::Message(Routed {
            src: line.src?.0,
            dest: line.dest?.0,
            kind: body.kind.0.map_or(Cow::Borrowed(""), |kind| kind.0),
            msg_id: body.msg_id.0,
            in_reply_to: body.in_reply_to.0,
            text,
        })
    } else if let Some(WriteBody { bytes }) = line.write {
        Effect::Write { bytes }
    } else if line.fsync.is_some() {
        Effect::Fsync
    } else if line.disk_error.is_some() {
        Effect::DiskError
    } else if let Some(ApplyBody { index }) = line.apply {
        Effect::Apply { index }
    } else {
        Effect::Other
    }))
}

/// Deserialises to `None` on a type mismatch. Peer message bodies are system-specific, and may use
/// these field names differently.
struct Lenient<T>(Option<T>);

impl<T> Default for Lenient<T> {
    fn default() -> Self {
        Lenient(None)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Lenient<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let raw = <&RawValue>::deserialize(deserializer)?;
        Ok(Lenient(serde_json::from_str(raw.get()).ok()))
    }
}
