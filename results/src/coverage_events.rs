//! `sightings.jsonl`: file operations and traffic patterns of traced nodes, which no other record
//! shows. The guided search uses them as coverage feedback.

use protocol::NodeId;
use serde::{Deserialize, Serialize};

use crate::json_log::read_json_log;
use crate::{Error, RunDir, write_atomically};

const TEMPLATE_CHARS_MAX: usize = 160;

/// One line of `sightings.jsonl`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoverageEvent {
    /// Nanoseconds since the run began.
    pub time: u64,
    /// The node.
    pub node: NodeId,
    /// A file operation with the [`template`] of its path, or a site.
    pub what: String,
    /// For a file operation: the number of other file operations that the node made between `time`
    /// and this operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub halt_after: Option<u32>,
    /// Whether `what` is the name of a site that the workload reached for the first time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_site: bool,
}

impl CoverageEvent {
    /// A line with these fields.
    pub fn new(time: u64, node: NodeId, what: String, halt_after: Option<u32>) -> CoverageEvent {
        CoverageEvent { time, node, what, halt_after, is_site: false }
    }
}

/// Writes the file.
///
/// # Errors
/// [`Error::Io`].
pub fn write(run: &RunDir, events: &[CoverageEvent]) -> Result<(), Error> {
    let mut text = Vec::new();
    for event in events {
        serde_json::to_writer(&mut text, event).expect("an event has string keys");
        text.push(b'\n');
    }
    write_atomically(&run.sightings(), &text)
}

/// Reads the file. A missing or unreadable one yields no events.
pub fn read(run: &RunDir) -> Vec<CoverageEvent> {
    read_json_log(&run.sightings(), "a coverage event").map(|log| log.records).unwrap_or_default()
}

/// The constant part of a log line or a path. Words that contain a digit or look like an identifier
/// are variable, and each sequence of such words is replaced by one `#`.
pub fn template(text: &str) -> String {
    let is_variable = |word: &str| {
        let changes_case = word
            .as_bytes()
            .windows(2)
            .filter(|pair| pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase());
        let is_hex = word.len() >= 8 && word.bytes().all(|it| it.is_ascii_hexdigit());
        word.bytes().any(|it| it.is_ascii_digit())
            || is_hex
            || changes_case.count() * 4 > word.len()
    };
    let mut out = String::new();
    // The offset in `out` just after the last `#`, if only punctuation has followed it.
    let mut variable_end = None;
    for piece in text.trim().split_inclusive(|it: char| !it.is_alphanumeric()) {
        let word = piece.trim_end_matches(|it: char| !it.is_alphanumeric());
        if is_variable(word) {
            match variable_end {
                Some(end) => out.truncate(end),
                None => out.push('#'),
            }
            variable_end = Some(out.len());
        } else if !word.is_empty() {
            out += word;
            variable_end = None;
        }
        out += &piece[word.len()..];
        if out.len() > 4 * TEMPLATE_CHARS_MAX {
            break;
        }
    }
    out.chars().take(TEMPLATE_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_hides_numbers_identifiers_and_the_length_of_their_lists() {
        for (text, expected) in [
            ("2023-11-14T22:13:20.5Z n1 became leader at term 12\n", "# became leader at term #"),
            ("voters=(8e9e05c52164694d, deadbeef, 3) ok", "voters=(#) ok"),
            ("voters=(7) ok", "voters=(#) ok"),
            ("cast MsgVote for aXbYcZdW", "cast MsgVote for #"),
            ("member/snap/0000000000000002-000000000000001f.snap", "member/snap/#.snap"),
            ("größe 5 ✓", "größe # ✓"),
        ] {
            assert_eq!(template(text), expected);
        }
        assert_eq!(template(&"ä ".repeat(10_000)).chars().count(), TEMPLATE_CHARS_MAX);
    }
}
