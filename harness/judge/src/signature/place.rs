//! The place in a crash's signature: `in FUNCTION`, `at line N`, or `in FILE at offset N`.

use cluster::host::crash_log::Place;
use cluster::manifest::Crash;

use super::text;

const FUNCTION: &str = "in ";
const LINE: &str = "at line ";
const OFFSET: &str = " at offset ";

/// A longer name is that of a template, and its end tells the most.
const NAME_BYTES_MAX: usize = 120;

/// Empty if the `cause` has the place already.
pub fn of_log(place: &Place, cause: &str) -> String {
    match place {
        _ if cause.contains(" [line ") => String::new(),
        Place::Line(line) => format!("{LINE}{line}"),
        Place::Function(name) => {
            let named = format!(" {FUNCTION}{}", text::of(name));
            let is_named =
                cause.split_once(&named).is_some_and(|(_, rest)| !rest.starts_with(is_word));
            if is_named { String::new() } else { function(name) }
        }
    }
}

/// Empty if the `cause` has the place already, as a failed assertion or contract of C and C++ does.
pub fn of_tracer(crash: &Crash, cause: &str) -> String {
    let name = text::of(crash.place.rsplit("::").next().unwrap_or_default());
    let is_checked = ["Assertion", "contract violation"].iter().any(|it| cause.contains(it));
    let is_named = cause.match_indices(&name).any(|(at, _)| {
        cause[..at].ends_with([' ', ':']) && cause[at + name.len()..].starts_with(['(', ':'])
    });

    match crash.offset {
        _ if crash.place.is_empty() || is_checked && is_named => String::new(),
        Some(offset) => format!("{}{OFFSET}{offset}", function(&crash.place)),
        None => function(&crash.place),
    }
}

fn is_word(char: char) -> bool {
    char.is_alphanumeric() || char == '_'
}

/// Wildcards and brackets have a meaning in a signature.
fn function(name: &str) -> String {
    let name = name.replace("[...]", "").replace(['*', '[', ']'], "");
    let start = name.ceil_char_boundary(name.len().saturating_sub(NAME_BYTES_MAX));
    format!("{FUNCTION}{}", &name[start..])
}

/// Splits the text of a cause from its place, which is in brackets.
pub fn split(cause: &str) -> (&str, &str) {
    let parts = cause.strip_suffix(']').and_then(|it| it.rsplit_once(" ["));
    parts.filter(|(_, it)| it.starts_with(FUNCTION) || it.starts_with(LINE)).unwrap_or((cause, ""))
}

/// Replaces a line or an offset with a wildcard.
pub fn in_any_build(place: &str) -> String {
    let start = place.trim_end_matches(|it: char| it.is_ascii_digit());
    match start == LINE || start.ends_with(OFFSET) {
        true if start != place => format!("{start}*"),
        _ => place.to_owned(),
    }
}
