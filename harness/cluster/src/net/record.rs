//! The records of the message log: one for each visible message on a link, with its times, its fate
//! (such as dropped or delayed) and the fault that caused it.

use std::sync::Arc;

use protocol::NodeId;
use results::message_log::Fields;

use super::effect::FaultId;
use super::limits;

/// A complete message on a link, and its fate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageRecord {
    /// When it reached the link, in nanoseconds of run time.
    pub time_ns: u64,
    /// When it was forwarded to its receiver; `None`: never.
    pub delivered_ns: Option<u64>,
    /// When a copy arrives, if that is known.
    pub repeated_ns: Option<u64>,
    pub src: NodeId,
    pub dest: NodeId,
    /// Its number on this link, from 0; random decisions are keyed by it.
    pub number: u64,
    /// Its length in bytes, delimiter or prefix included.
    pub bytes: usize,
    /// The `"type"` of a JSON message, if it has one.
    pub kind: Option<Arc<str>>,
    pub fields: Option<Fields>,
    pub fate: MessageFate,
    /// The fault that caused this fate.
    pub fault: Option<FaultId>,
}

/// The fate of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageFate {
    /// Delivered at once.
    Passed,
    /// Dropped by a fault.
    Dropped,
    /// Delivered after a random delay.
    Delayed,
    /// Delivered after a block was lifted.
    Held,
    /// Delivered twice.
    Duplicated,
    /// Delivered late, possibly after later messages.
    Reordered,
    /// A copy of a message that was delivered earlier.
    Replayed,
    /// Still queued when its connection ended.
    Lost,
}

impl MessageFate {
    /// Its name in the message log.
    pub fn name(self) -> &'static str {
        match self {
            MessageFate::Passed => "passed",
            MessageFate::Dropped => "dropped",
            MessageFate::Delayed => "delayed",
            MessageFate::Held => "held",
            MessageFate::Duplicated => "duplicated",
            MessageFate::Reordered => "reordered",
            MessageFate::Replayed => "replayed",
            MessageFate::Lost => "lost",
        }
    }
}

/// Finds the `"type"` of a JSON message without parsing the rest.
///
/// Searches the top-level object and its direct children, where an envelope has its body. Deeper
/// fields belong to payloads. Returns `None` for a message that is not JSON.
pub fn message_kind(message: &[u8]) -> Option<&str> {
    let start = message.iter().position(|&byte| byte == b'{')?;
    if message[..start].iter().any(|byte| !byte.is_ascii_whitespace()) {
        return None;
    }
    let text = &message[start..message.len().min(start + limits::KIND_SCAN_BYTES_MAX)];
    let mut depth = 0usize;
    let mut at = 0;
    while at < text.len() {
        match text[at] {
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            b'"' => {
                let end = string_end(text, at + 1)?;
                let inside = &text[at + 1..end];
                at = end;
                if depth <= 2 && inside == b"type" {
                    let after = skip_space(text, end + 1);
                    if text.get(after) == Some(&b':') {
                        let value = skip_space(text, after + 1);
                        if text.get(value) == Some(&b'"') {
                            let end = string_end(text, value + 1)?;
                            let kind = &text[value + 1..end];
                            let plain =
                                kind.len() <= limits::KIND_BYTES_MAX && !kind.contains(&b'\\');
                            return std::str::from_utf8(kind).ok().filter(|_| plain);
                        }
                    }
                }
            }
            _ => {}
        }
        at += 1;
    }
    None
}

/// The index of the quote that ends the string whose first character is at `at`.
fn string_end(text: &[u8], mut at: usize) -> Option<usize> {
    loop {
        match text.get(at)? {
            b'"' => return Some(at),
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
}

fn skip_space(text: &[u8], mut at: usize) -> usize {
    while text.get(at).is_some_and(u8::is_ascii_whitespace) {
        at += 1;
    }
    at
}

/// The router's decision about a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The message's number on its link, counted from 0.
    pub number: u64,
    pub fate: MessageFate,
    /// The fault that caused this fate, if any.
    pub fault: Option<FaultId>,
    /// The number of deliveries.
    pub copies: usize,
    /// The time of the first delivery; `None` if it is dropped or held.
    pub arrives_ns: Option<u64>,
    /// The time of the last copy's delivery.
    pub repeats_ns: Option<u64>,
}

impl Decision {
    /// The log record of a message with this fate, without its content and size.
    pub fn record(&self, time_ns: u64, src: NodeId, dest: NodeId) -> MessageRecord {
        let Decision { number, fate, fault, arrives_ns: delivered_ns, .. } = *self;
        MessageRecord {
            time_ns,
            delivered_ns,
            repeated_ns: self.repeats_ns,
            src,
            dest,
            number,
            bytes: 0,
            kind: None,
            fields: None,
            fate,
            fault,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kind_ignores_type_fields_in_payloads() {
        let cases: &[(&str, Option<&str>)] = &[
            (r#"{"src":"c1","dest":"n1","body":{"type":"read","msg_id":1}}"#, Some("read")),
            (r#"{"body":{"value":{"type":"trap"},"type" : "write"}}"#, Some("write")),
            (r#"{"body":{"value":"\"type\":\"trap\"","type":"cas"}}"#, Some("cas")),
            (r#"{"body":{"key":"type","type":"read"}}"#, Some("read")),
            (r#"  {"type":"append_entries","term":3}"#, Some("append_entries")),
            (r#"{"type":7}"#, None),
            (r#"{"type":"un"#, None),
            (r#"{"type":"a\"b"}"#, None),
            ("no json {\"type\":\"x\"}", None),
            ("", None),
            ("{\"", None),
            ("{\"\\", None),
        ];
        for (text, expected) in cases {
            assert_eq!(message_kind(text.as_bytes()), *expected, "{text}");
        }
    }

    #[test]
    fn arbitrary_bytes_cause_no_panic() {
        proptest::proptest!(|(bytes: Vec<u8>)| {
            let mut framed = b"{\"type\":".to_vec();
            framed.extend(&bytes);
            let _ = message_kind(&bytes);
            let _ = message_kind(&framed);
        });
    }
}
