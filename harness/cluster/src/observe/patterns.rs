//! Turns log lines into trace events, by the regular expressions of a system file's
//! `[[observer.log]]`. Named capture groups become the fields of the event.

use std::cell::OnceCell;

use serde_json::{Map, Value as Json};

use crate::system::observer::{Expression, LogPattern};

/// Fields of trace events whose values are kept as strings, even if they look like numbers.
const TEXT_FIELDS: [&str; 9] =
    ["cand", "voter", "vote", "src", "to", "group", "name", "ch", "reason"];

/// A log line, parsed as JSON on demand.
pub(super) struct Line<'a> {
    text: &'a str,
    json: OnceCell<Json>,
}

impl Line<'_> {
    pub fn new(text: &str) -> Line<'_> {
        Line { text, json: OnceCell::new() }
    }

    /// The event that a pattern extracts from this line.
    pub fn event(&self, pattern: &LogPattern) -> Option<Map<String, Json>> {
        let mut event = Map::new();
        if let Some(regex) = &pattern.regex {
            capture(pattern, regex, self.text, &mut event)?;
        }
        for (pointer, regex) in &pattern.json {
            let json =
                self.json.get_or_init(|| serde_json::from_str(self.text).unwrap_or_default());
            match json.pointer(pointer)? {
                Json::String(text) => capture(pattern, regex, text, &mut event)?,
                other => capture(pattern, regex, &other.to_string(), &mut event)?,
            }
        }
        for (name, value) in &pattern.fields {
            event.entry(name).or_insert_with(|| value.clone());
        }
        if pattern.needs_term() {
            // If an optional capture group for the term did not match, the event must not inherit
            // the term of the previous event.
            event.entry("term").or_insert(Json::Null);
        }
        event.insert("ev".to_owned(), pattern.event.clone().into());
        Some(event)
    }
}

fn capture(
    pattern: &LogPattern,
    Expression(regex): &Expression,
    text: &str,
    event: &mut Map<String, Json>,
) -> Option<()> {
    // Matching without captures is faster, and most lines do not match.
    let captures = regex.is_match(text).then(|| regex.captures(text))??;
    for name in regex.capture_names().flatten() {
        let Some(text) = captures.name(name).map(|found| found.as_str()) else { continue };
        let value = if pattern.hex.iter().any(|hex| hex == name) {
            u64::from_str_radix(text.trim_start_matches("0x"), 16).ok().map(Json::from)
        } else if TEXT_FIELDS.contains(&name) {
            None
        } else {
            let flag = || text.to_ascii_lowercase().parse::<bool>().ok().map(Json::from);
            text.parse::<u64>().ok().map(Json::from).or_else(flag)
        };
        event.insert(name.to_owned(), value.unwrap_or_else(|| text.into()));
    }
    Some(())
}
