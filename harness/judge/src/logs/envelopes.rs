//! Recovers a program's lines from what log collectors have stored.
//!
//! The formats are those of Go's `test2json`, Docker's `json-file` driver, `journalctl`, the CRI,
//! `docker compose logs` and `kubectl logs --prefix`. The first four split long lines.

use std::borrow::Cow;
use std::collections::BTreeMap;

use cluster::host::ansi::without_colours;
use protocol::state::MARKER;
use serde::Deserialize;

/// Only this much of a line is read.
pub const LINE_BYTES_MAX: usize = 64 << 20;

/// Docker splits lines at this length.
const DOCKER_CHUNK_BYTES: usize = 16 << 10;

/// A line as its program printed it, without colours.
#[derive(Default)]
pub struct Message<'a> {
    pub text: Cow<'a, str>,
    /// The host, unit or container, if the envelope names it.
    sender: Option<String>,
    /// The Go package and test.
    pub package: Option<String>,
    pub test: Option<String>,
    /// The journal has printed `null` for it.
    pub is_omitted: bool,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Payload {
    Text(String),
    /// The journal's encoding of text with control characters.
    Bytes(Vec<u8>),
    Null(()),
}

#[derive(Deserialize)]
struct Record {
    #[serde(alias = "Output", alias = "MESSAGE")]
    log: Payload,
    #[serde(default)]
    stream: String,
    #[serde(rename = "Action")]
    action: Option<String>,
    #[serde(default, rename = "Package")]
    package: Option<String>,
    #[serde(rename = "Test")]
    test: Option<String>,
    #[serde(rename = "_HOSTNAME")]
    host: Option<String>,
    #[serde(rename = "_SYSTEMD_UNIT")]
    unit: Option<String>,
    #[serde(rename = "CONTAINER_NAME")]
    container: Option<String>,
    #[serde(rename = "_LINE_BREAK", alias = "CONTAINER_PARTIAL_MESSAGE")]
    line_break: Option<String>,
}

#[derive(Default)]
pub struct Envelopes {
    /// The beginnings of split lines, by their writer.
    begun: BTreeMap<String, String>,
    pub has_cri_lines: bool,
}

impl Envelopes {
    /// The message that ends in this line of a file; `None` if it continues in another.
    pub fn open<'a>(&mut self, line: &'a str) -> Option<Message<'a>> {
        let mut message = if let Some(record) = record(line) {
            self.open_record(record)?
        } else if let Some((stream, tag, text)) = cri_fields(line) {
            self.has_cri_lines = true;
            Message { text: self.join(stream, text.into(), tag == "P")?, ..Message::default() }
        } else {
            Message { text: without_inner_timestamps(line), ..Message::default() }
        };

        if let Cow::Owned(text) = without_colours(&message.text) {
            message.text = text.into();
        }
        Some(message)
    }

    fn open_record(&mut self, record: Record) -> Option<Message<'static>> {
        let text = match record.log {
            Payload::Text(text) => text,
            Payload::Null(()) => return Some(Message { is_omitted: true, ..Message::default() }),
            Payload::Bytes(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        };
        let is_chunk = record.action.is_some()
            || !record.stream.is_empty() && text.len() >= DOCKER_CHUNK_BYTES;
        let continues = is_chunk && !text.ends_with('\n')
            || matches!(record.line_break.as_deref(), Some("line-max" | "true"));

        let service = record.container.or(record.unit).unwrap_or_default();
        let sender = record.host.map(|host| format!("{host}/{service}"));
        let writer = format!("{sender:?} {:?} {}", record.package, record.stream);
        let text = self.join(&writer, text.into(), continues)?;
        Some(Message {
            text,
            sender,
            package: record.package,
            test: record.test,
            is_omitted: false,
        })
    }

    fn join<'a>(
        &mut self,
        writer: &str,
        text: Cow<'a, str>,
        continues: bool,
    ) -> Option<Cow<'a, str>> {
        let whole = match self.begun.remove(writer) {
            Some(begun) if begun.len() < LINE_BYTES_MAX => (begun + &text).into(),
            Some(begun) => begun.into(),
            None => text,
        };
        if continues {
            self.begun.insert(writer.to_owned(), whole.into_owned());
            return None;
        }
        Some(whole)
    }
}

fn record(line: &str) -> Option<Record> {
    let is_record = line.starts_with('{')
        && ["\"Output\"", "\"log\"", "\"MESSAGE\""].iter().any(|it| line.contains(it));
    let record: Record = is_record.then(|| serde_json::from_str(line).ok())??;

    // The program's own logger may use one of these fields for something else.
    let is_own = matches!(&record.log, Payload::Text(text) if !text.contains(MARKER))
        && line.contains(MARKER);
    let is_own_null = matches!(record.log, Payload::Null(()))
        && (line.contains(MARKER) || !line.contains("\"MESSAGE\""));
    (!is_own && !is_own_null).then_some(record)
}

/// The stream, tag and text of a line such as `2026-01-02T03:04:05Z stderr F text`.
fn cri_fields(line: &str) -> Option<(&str, &str, &str)> {
    let mut fields = line.splitn(4, ' ').skip(1);
    let stream = fields.next().filter(|it| matches!(*it, "stdout" | "stderr"))?;
    let tag = fields.next().filter(|it| matches!(*it, "P" | "F"))?;
    Some((stream, tag, fields.next().unwrap_or_default()))
}

/// The rest of a line after the prefix of `docker compose logs` or `kubectl logs --prefix`.
fn after_sender(line: &str) -> &str {
    let Some(space) = memchr::memchr(b' ', line.as_bytes()) else { return line };
    let (first, rest) = (&line[..space], &line[space + 1..]);
    if first.starts_with("[pod/") {
        return rest;
    }
    rest.trim_ascii_start().strip_prefix("| ").filter(|_| !first.is_empty()).unwrap_or(line)
}

/// The rest of a text that begins with an RFC 3339 timestamp and a space.
fn after_timestamp(text: &str) -> Option<&str> {
    const SHAPE: &[u8] = b"0000-00-00T00:00:00";
    let shape = text.bytes().map(|it| if it.is_ascii_digit() { b'0' } else { it });
    if !shape.take(SHAPE.len()).eq(SHAPE.iter().copied()) {
        return None;
    }

    let is_part = |it: char| it.is_ascii_digit() || ".Z+-:".contains(it);
    text[SHAPE.len()..].trim_start_matches(is_part).strip_prefix(' ')
}

/// `docker logs --timestamps` puts one before each chunk of a long line (moby/moby#37681).
fn without_inner_timestamps(line: &str) -> Cow<'_, str> {
    let long = Some(line).filter(|it| it.len() > DOCKER_CHUNK_BYTES);
    let Some(mut rest) = long.and_then(|it| after_timestamp(after_sender(it))) else {
        return line.into();
    };

    let mut whole = line[..line.len() - rest.len()].to_owned();
    while let Some((chunk, next)) = rest.split_at_checked(DOCKER_CHUNK_BYTES)
        && let Some(next) = after_timestamp(next)
    {
        whole += chunk;
        rest = next;
    }
    (whole + rest).into()
}

impl Message<'_> {
    /// The prefix that names its container, if any.
    pub fn container(&self) -> &str {
        let text = after_timestamp(&self.text).unwrap_or(&self.text);
        &text[..text.len() - after_sender(text).len()]
    }

    /// The text without a collector's prefix and timestamp.
    pub fn body(&self) -> &str {
        let rest = after_sender(&self.text);
        after_timestamp(rest).map_or(rest, after_sender)
    }

    /// The name that a collector gives to the line's writer.
    pub fn origin(&self) -> Option<String> {
        if self.sender.is_some() {
            return self.sender.clone();
        }
        if let Some(rest) = self.text.strip_prefix("[pod/") {
            return rest.split('/').next().map(str::to_owned);
        }

        let mut words = self.text.split_ascii_whitespace();
        let (first, second) = (words.next()?.trim_matches(['[', ']', ':']), words.next()?);
        let is_name = first.starts_with(|it: char| it.is_ascii_lowercase())
            && first.ends_with(|it: char| it.is_ascii_digit())
            && !first.contains([':', '=']);
        if is_name && (second == "|" || second == MARKER) {
            return Some(first.to_owned());
        }

        // The journal prints a time of up to three words, and then `host unit[pid]:`.
        let mut host = second;
        for word in words.take_while(|it| !it.starts_with('{')).take(3) {
            if let Some((unit, _)) = word.strip_suffix("]:").and_then(|it| it.split_once('[')) {
                return (!unit.is_empty() && !host.contains(':')).then(|| format!("{host}/{unit}"));
            }
            host = word;
        }
        None
    }
}
