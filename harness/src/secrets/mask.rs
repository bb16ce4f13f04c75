//! Finds secrets in a finished page, where they may be escaped, quoted or truncated.

use std::collections::BTreeSet;
use std::ops::Range;

use base64::Engine as _;
use memchr::memmem;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustc_hash::FxHashMap;

use super::Secret;
use crate::manifest::OMITTED;
use crate::words::without_numbers;

/// Shorter values occur in any log.
pub(super) const BYTES_MIN: usize = 6;

/// A log's JSON, within a verdict's JSON, within HTML, is escaped three times.
const ESCAPE_DEPTH: usize = 3;
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const ELLIPSES: [&str; 3] = ["…", " …", "..."];
/// What may stand between a name and its value.
const SEPARATORS: [&str; 11] = [" ", "\t", "=", ":", ",", "\"", "'", "\\", ">", "&quot;", "&apos;"];

const ESCAPES: [fn(&str) -> String; 8] = [
    |text| unquoted(&serde_json::Value::from(text).to_string()),
    |text| unquoted(&format!("{text:?}")),
    |text| text.replace('<', r"\u003c"),
    // Go's encoding/json.
    |text| text.replace('<', r"\u003c").replace('>', r"\u003e").replace('&', r"\u0026"),
    |text| text.replace('\'', r"'\''"),
    html,
    |text| html(text).replace('\'', "&apos;"),
    crate::words::markdown::escaped,
];

#[derive(Debug, Default)]
pub struct Mask {
    /// The spellings that are masked everywhere, by their first bytes.
    values: FxHashMap<[u8; BYTES_MIN], BTreeSet<String>>,
    named: Vec<Named>,
}

/// The spellings of a value that is masked only after its name.
#[derive(Debug)]
struct Named {
    names: BTreeSet<String>,
    values: BTreeSet<String>,
}

impl Mask {
    pub(super) fn new<'a>(secrets: impl IntoIterator<Item = &'a Secret>) -> Mask {
        let mut mask = Mask::default();
        for Secret { name, value, needs_name } in secrets {
            if *needs_name {
                let (names, values) = (escapes([name.clone()]), escapes([value.clone()]));
                mask.named.push(Named { names, values });
                continue;
            }

            for spelling in escapes(encodings(value)) {
                if let Some(start) = spelling.as_bytes().first_chunk() {
                    mask.values.entry(*start).or_default().insert(spelling);
                }
            }
        }
        mask
    }

    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.named.is_empty()
    }

    pub fn text(&self, text: &str) -> String {
        report::masking::replaced(text, self.find(text.as_bytes()), OMITTED)
    }

    pub fn html(&self, page: String) -> String {
        match self.is_empty() {
            true => page,
            false => report::masking::masked(&page, &|it| self.find(it), OMITTED),
        }
    }

    /// The secrets in a text, in order and without overlaps.
    pub fn find(&self, text: &[u8]) -> Vec<Range<usize>> {
        let mut found = Vec::from_iter(self.named.iter().flat_map(|it| it.find(text)));
        if !self.values.is_empty() {
            found.extend((0..text.len()).filter_map(|at| Some(at..at + self.length_at(text, at)?)));
        }

        found.sort_by_key(|it| it.start);
        found.dedup_by(|next, last| {
            let overlaps = next.start <= last.end;
            if overlaps {
                last.end = last.end.max(next.end);
            }
            overlaps
        });
        found
    }

    fn length_at(&self, text: &[u8], at: usize) -> Option<usize> {
        let rest = &text[at..];
        let matched = |value: &String| {
            let common = value.bytes().zip(rest).take_while(|(own, seen)| own == *seen).count();
            let length = value.floor_char_boundary(common);
            let is_truncated = ELLIPSES.iter().any(|it| rest[length..].starts_with(it.as_bytes()));

            let mut neighbours = text[..at].last().into_iter().chain(rest.get(length));
            let is_part_of_number =
                value.bytes().all(|it| it.is_ascii_digit()) && neighbours.any(u8::is_ascii_digit);
            ((length == value.len() || is_truncated) && !is_part_of_number).then_some(length)
        };
        self.values.get(rest.first_chunk::<BYTES_MIN>()?)?.iter().filter_map(matched).max()
    }
}

impl Named {
    fn find(&self, text: &[u8]) -> impl Iterator<Item = Range<usize>> {
        let ends = self.names.iter().flat_map(move |name| {
            memmem::find_iter(text, name.as_bytes()).map(|at| at + name.len())
        });
        ends.filter_map(move |at| self.value_after(text, at))
    }

    fn value_after(&self, text: &[u8], mut at: usize) -> Option<Range<usize>> {
        loop {
            let is_whole = |value: &&String| {
                let after = text[at..].strip_prefix(value.as_bytes());
                after.is_some_and(|it| !it.first().is_some_and(u8::is_ascii_alphanumeric))
            };
            if let Some(length) = self.values.iter().filter(is_whole).map(String::len).max() {
                return Some(at..at + length);
            }
            at += SEPARATORS.iter().find(|it| text[at..].starts_with(it.as_bytes()))?.len();
        }
    }
}

/// A value as it is, and as a URL, a header and a signature have it.
fn encodings(value: &str) -> impl Iterator<Item = String> {
    let in_url = utf8_percent_encode(value, RESERVED).to_string();
    let in_base64 = base64::engine::general_purpose::STANDARD_NO_PAD.encode(value);
    let in_signature = Some(without_numbers(&value.replace('*', "")))
        .filter(|it| it.chars().filter(|it| it.is_alphabetic()).count() >= BYTES_MIN);
    [value.to_owned(), in_url, in_base64].into_iter().chain(in_signature)
}

fn escapes(texts: impl IntoIterator<Item = String>) -> BTreeSet<String> {
    let mut all = BTreeSet::from_iter(texts);
    for _ in 0..ESCAPE_DEPTH {
        let escaped = Vec::from_iter(all.iter().flat_map(|it| ESCAPES.map(|escape| escape(it))));
        all.extend(escaped);
    }
    all
}

fn html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

fn unquoted(text: &str) -> String {
    text[1..text.len() - 1].to_owned()
}
