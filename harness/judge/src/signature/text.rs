//! Normalises a message, so that occurrences of one failure compare equal.
//!
//! Numbers, identifiers and lists of them become `#`, and absolute paths their last component.
//! Quoted words stay: two groups for one cause are a nuisance, but one group for two causes hides a
//! bug.

use std::sync::LazyLock;

use cluster::host::crash_log::{MUTEX_MISUSE, RACE};
use cluster::manifest::OMITTED;
use cluster::words::without_numbers;
use regex_lite::Regex;

/// A cause is truncated to this length, which suffices to distinguish failures.
const CHARS_MAX: usize = 240;
/// Only this many bytes of a message are read.
pub(super) const INPUT_BYTES_MAX: usize = 4_096;
/// In a pattern, matches any text. It is removed from messages.
const WILDCARD: char = '*';

/// The number or the line that tells an anonymous function in a race from its siblings.
static ANONYMOUS: LazyLock<Regex> = LazyLock::new(|| regex(r"@[0-9][0-9.]*"));

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a constant pattern")
}

/// Normalises a message of the system under test into the cause of a signature.
pub fn of(message: &str) -> String {
    of_pattern(&message.replace(WILDCARD, ""))
}

/// Normalises the reason that a user's checker gave into the cause of a signature.
pub fn of_verdict(reason: &str) -> String {
    static VALUES: LazyLock<Regex> = LazyLock::new(|| regex(r#""(?:[^"\\]|\\.)*""#));
    of(&VALUES.replace_all(&reason[..reason.floor_char_boundary(INPUT_BYTES_MAX)], "#"))
}

/// Replaces the source line or the offset in a cause with a wildcard.
pub fn with_any_line(cause: &str) -> String {
    static LINE: LazyLock<Regex> = LazyLock::new(|| regex(r" \[(line|offset) [0-9]+\]$"));
    if is_of_race_detector(cause) {
        ANONYMOUS.replace_all(cause, "@*").into_owned()
    } else if cause.ends_with(']') {
        LINE.replace(cause, " [$1 *]").into_owned()
    } else {
        cause.to_owned()
    }
}

/// The same as [`of`], but keeps wildcards. It is idempotent.
pub fn of_pattern(message: &str) -> String {
    // `crash_log` appends these suffixes. Their numbers identify the crash, and are kept.
    static PLACE: LazyLock<Regex> =
        LazyLock::new(|| regex(r"^ \[(?:(?:line|offset|signal) [0-9]{1,9}|last line)\]$"));
    let start =
        message.rfind(" [").filter(|start| *start > 0 && PLACE.is_match(&message[*start..]));
    let (message, place) = message.split_at(start.unwrap_or(message.len()));
    let mut text = message[..message.floor_char_boundary(INPUT_BYTES_MAX)].to_owned();
    // Iterate to a fixed point, because one step can expose work for another, as in
    // `panic: panic: 1`. Each round shortens the text or removes digits. Real messages need two
    // rounds.
    for _ in 0..CHARS_MAX {
        let next = truncated(without_role(&without_values(&without_envelope(&text))));
        if next == text {
            break;
        }
        text = next;
    }
    text + place
}

pub fn is_of_race_detector(cause: &str) -> bool {
    cause.starts_with(RACE) || cause.starts_with(MUTEX_MISUSE)
}

/// Removes all numbers but those of [`ANONYMOUS`] functions.
fn without_values(text: &str) -> String {
    if !is_of_race_detector(text) || !ANONYMOUS.is_match(text) {
        return without_numbers(text);
    }

    let words = text.split_whitespace().map(|word| {
        let (name, number) =
            word.split_at(ANONYMOUS.find(word).map_or(word.len(), |it| it.start()));
        without_numbers(name) + number
    });
    Vec::from_iter(words).join(" ")
}

/// Extracts the message from a structured log record, or strips a runtime's prefix such as
/// `panic: `.
fn without_envelope(line: &str) -> String {
    static FIELD: LazyLock<Regex> =
        LazyLock::new(|| regex(r#""(msg|message|error|panic)": ?"((?:[^"\\]|\\.)*)"#));
    let field = |names: &[&str]| {
        let found = FIELD.captures_iter(line).find(|it| names.contains(&&it[1]))?;
        // Keep only the first line, to match the runtime's own `panic: ` line.
        let first = found[2].split("\\n").next().unwrap_or_default();
        Some(first.replace("\\\"", "\"").replace("\\t", " ").replace("\\\\", "\\"))
    };
    if line.trim_start().starts_with('{')
        // Prefer the field `panic`: a handler logs the same `msg` for every panic that it recovers.
        && let Some(message) = field(&["panic"]).or_else(|| field(&["msg", "message"]))
    {
        // A record of level `panic` is followed by a panic that repeats the message but not the
        // error. Omit the error then, so that both get the same signature.
        return match field(&["error"]).filter(|_| !line.contains("\"panic\"")) {
            Some(error) => format!("{message}: {error}"),
            None => message,
        };
    }
    let line = &line.replace(" [recovered]", "").replace(" [recovered, repanicked]", "");
    match (line.split_once("panic: "), line.find("panicked at ")) {
        // Drop the thread name that precedes `panicked at`.
        (_, Some(at)) => line[at..].to_owned(),
        (Some((before, message)), None) if !before.ends_with(char::is_alphanumeric) => {
            let is_prefix = !before.contains(|it: char| it.is_ascii_lowercase());
            if is_prefix { message } else { line }.to_owned()
        }
        _ => line.to_owned(),
    }
}

/// Redis and its forks begin a line with `PID:ROLE`. Every role becomes that of a primary.
fn without_role(text: &str) -> String {
    static ROLE: LazyLock<Regex> = LazyLock::new(|| regex("#:[CSX] #"));
    ROLE.replace_all(text, "#:M #").into_owned()
}

fn truncated(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(CHARS_MAX) {
        text.truncate(end);
    }
    text
}

/// Whether `text` equals `pattern`, in which a wildcard or a masked secret stands for any text.
pub fn matches(pattern: &str, text: &str) -> bool {
    if pattern.contains(OMITTED) {
        return matches(&pattern.replace(OMITTED, "*"), text);
    }

    let Some((head, rest)) = pattern.split_once(WILDCARD) else { return pattern == text };
    let (middle, tail) = rest.rsplit_once(WILDCARD).unwrap_or(("", rest));
    let inner = text.strip_prefix(head).and_then(|text| text.strip_suffix(tail));
    let after = |text, part| str::split_once(text, part).map(|(_, after)| after);
    inner.and_then(|inner| middle.split(WILDCARD).try_fold(inner, after)).is_some()
}
