//! The `jepsen.log` of `--logging-json`: one Logstash JSON object per line, with the text in
//! `message`.

use serde::Deserialize;

#[derive(Deserialize)]
struct Entry {
    message: String,
    #[serde(rename = "@timestamp", default)]
    time: serde_json::Value,
}

/// Recognises such a log by its first bytes.
pub(super) fn is_log(start: &[u8]) -> bool {
    let first = start.trim_ascii_start().split(|byte| *byte == b'\n').next().unwrap_or_default();
    let has = |text: &[u8], word: &str| memchr::memmem::find(text, word.as_bytes()).is_some();
    // The first entry may be longer than `start`.
    let is_entry = match serde_json::from_slice::<serde_json::Value>(first) {
        Ok(entry) => entry["logger_name"].is_string() && entry.get("process").is_none(),
        Err(error) => error.is_eof() && first.starts_with(b"{\"@timestamp\""),
    };
    is_entry && has(first, "\"message\"") && has(start, "jepsen")
}

/// The message of a line, and its time; `None` if the line is not a log entry.
pub(super) fn message(line: &[u8]) -> Option<(Vec<u8>, Option<u64>)> {
    let Entry { message, time } = serde_json::from_slice(line).ok()?;
    Some((
        message.into_bytes(),
        time.as_str().and_then(|it| super::timestamp::in_log(it.as_bytes())),
    ))
}

/// The beginning of a log in either format, as plain text.
pub(super) fn as_text(start: Vec<u8>) -> Vec<u8> {
    if !is_log(&start) {
        return start;
    }
    start
        .split(|byte| *byte == b'\n')
        .filter_map(message)
        .map(|it| it.0)
        .collect::<Vec<_>>()
        .join(&b'\n')
}
