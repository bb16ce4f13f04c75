//! Replaces known secrets in a finished report or other output.
//!
//! A search for the plain value would miss many: by then it may be escaped for JSON, HTML or a
//! shell, encoded, or truncated. A value that is short or common is masked only after its name,
//! because it also occurs in ordinary text.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use memchr::memmem;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use regex_lite::{Match, Regex};
use rustc_hash::FxHashSet;
use serde::de::IgnoredAny;

use super::Secret;
use crate::manifest::OMITTED;
use crate::words::without_numbers;

/// Shorter values occur in any log.
pub(super) const BYTES_MIN: usize = 6;

/// The shortest abbreviation of a digest that is masked.
const DIGITS_MIN: usize = 16;

/// Overwrites a secret in a file whose offsets must not change.
pub const FILLER: u8 = b'*';

/// A log's JSON, within a verdict's JSON, within HTML, is escaped three times.
const ESCAPE_DEPTH: usize = 3;
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const ELLIPSES: [&str; 3] = ["…", " …", "..."];
/// Signatures and log lines are cut without an ellipsis. This much of a secret is masked before one
/// of these ends, which include a report's full stop and the `&` of an escaped quote.
const CUT_BYTES_MIN: usize = 12;
const ENDS: &[u8] = b"\n\"'`]<.&";
/// What may stand between a name and its value.
const SEPARATORS: [&str; 13] =
    [" ", "\n", r"\x09", "\t", "=", ":", ",", "\"", "'", "\\", ">", "&quot;", "&apos;"];

/// The keys in whitewater's JSON whose values are its own words, except within evidence.
const OWN_KEYS: [&str; 8] =
    ["verdict", "outcome", "state", "name", "check", "kind", "mode", "digest"];
/// A path may begin this many bytes before a match, and its component may end as many after it.
const PATH_BYTES_MAX: usize = 512;
const PATH_SPACES_MAX: usize = 4;

const ESCAPES: [fn(&str) -> String; 9] = [
    |text| text.replace('\\', r"\\").replace('\'', r"\'"),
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
    /// The spellings that are masked everywhere, in order.
    values: Vec<String>,
    /// Their first bytes.
    starts: FxHashSet<[u8; BYTES_MIN]>,
    /// The spellings that are masked only after a name, in order, by the name's spelling.
    named: BTreeMap<String, Vec<String>>,
    /// The first digits of the digests that are masked too.
    digests: FxHashSet<[u8; DIGITS_MIN]>,
}

/// What a record needs to stay readable when a secret is replaced.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Quoting {
    None,
    /// JSON or TOML: a secret that is a number must become a string.
    Numbers,
}

/// The start of a text with which a spelling begins too.
struct Prefix {
    length: usize,
    is_whole: bool,
}

impl Mask {
    pub(super) fn new<'a>(secrets: impl IntoIterator<Item = &'a Secret>) -> Mask {
        let mut mask = Mask::default();
        for Secret { name, value, needs_name } in secrets {
            if !needs_name {
                mask.values.extend(escapes(encodings(value)));
                continue;
            }
            for name in escapes([name.clone()]) {
                mask.named.entry(name).or_default().extend(escapes([value.clone()]));
            }
        }

        mask.named.values_mut().chain([&mut mask.values]).for_each(|it| it.sort());
        mask.starts.extend(mask.values.iter().filter_map(|it| it.as_bytes().first_chunk()));
        mask
    }

    /// Also masks these hexadecimal digests, and their abbreviations.
    #[must_use]
    pub fn with_digests<'a>(mut self, digests: impl Iterator<Item = &'a str>) -> Mask {
        self.digests.extend(digests.filter_map(|it| it.as_bytes().first_chunk()));
        self
    }

    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.named.is_empty() && self.digests.is_empty()
    }

    pub fn text(&self, text: &str) -> String {
        report::masking::replaced(text, self.find(text.as_bytes()), OMITTED)
    }

    /// Masks only within the strings of a JSON text that may have come from a product or its user.
    pub fn json(&self, text: &str) -> String {
        let mut found = self.find(text.as_bytes());
        if !found.is_empty() {
            let strings = foreign_strings(text);
            found.retain(|secret| {
                strings
                    .get(strings.partition_point(|it| it.end < secret.end))
                    .is_some_and(|it| it.start <= secret.start)
            });
        }
        report::masking::replaced(text, found, OMITTED)
    }

    /// Masks every secret of a record, unlike [`Mask::json`], which spares whitewater's own words.
    pub fn record(&self, text: &str, quoting: Quoting) -> String {
        let (mut out, mut end) = (String::with_capacity(text.len()), 0);
        for secret in self.find(text.as_bytes()) {
            let is_bare = quoting == Quoting::Numbers && is_bare_number(text.as_bytes(), &secret);
            let quote = if is_bare { "\"" } else { "" };
            out.extend([&text[end..secret.start], quote, OMITTED, quote]);
            end = secret.end;
        }
        out + &text[end..]
    }

    /// Like [`Mask::record`], but keeps every offset. Returns whether there was a secret.
    pub fn overwrite(&self, bytes: &mut [u8], quoting: Quoting) -> bool {
        let found = self.find(bytes);
        for secret in &found {
            let is_bare = quoting == Quoting::Numbers && is_bare_number(bytes, secret);
            bytes[secret.clone()].fill(FILLER);
            if is_bare {
                (bytes[secret.start], bytes[secret.end - 1]) = (b'"', b'"');
            }
        }
        !found.is_empty()
    }

    pub fn html(&self, page: String) -> String {
        match self.is_empty() {
            true => page,
            false => report::masking::masked(&page, &|it| self.find(it), OMITTED),
        }
    }

    /// The secrets in a text, in order and without overlaps.
    pub fn find(&self, text: &[u8]) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        for (name, values) in &self.named {
            let ends = memmem::find_iter(text, name.as_bytes()).map(|at| at + name.len());
            found.extend(ends.filter_map(|at| value_after_name(values, text, at)));
        }
        for start in &self.starts {
            // Occurrences may overlap, which `find_iter` would skip.
            let (finder, mut from) = (memmem::Finder::new(start), 0);
            while let Some(at) = finder.find(&text[from..]).map(|it| from + it) {
                found.extend(self.length_of(&text[at..]).map(|length| at..at + length));
                from = at + 1;
            }
        }

        found.retain(|it| !is_in_path(text, it));
        if !self.digests.is_empty() {
            found.extend(self.digests_in(text));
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

    fn digests_in(&self, text: &[u8]) -> Vec<Range<usize>> {
        let is_digit = |it: &&u8| it.is_ascii_hexdigit();
        let (mut found, mut at) = (Vec::new(), 0);
        while at < text.len() {
            if text[at].is_ascii_hexdigit() {
                let start = at - text[..at].iter().rev().take_while(is_digit).count();
                at += text[at..].iter().take_while(is_digit).count();
                let first = text[start..at].first_chunk::<DIGITS_MIN>();
                found.extend(first.filter(|it| self.digests.contains(*it)).map(|_| start..at));
            }
            // No digest fits between two probes.
            at += DIGITS_MIN;
        }
        found
    }

    /// The length of the secret with which a text begins.
    fn length_of(&self, text: &[u8]) -> Option<usize> {
        let is_secret = |prefix: &Prefix| {
            let (value, after) = text.split_at(prefix.length);
            if prefix.is_whole {
                // A password that is a word may also begin another word, or be a key in JSON.
                let is_other_use =
                    after.first().is_some_and(u8::is_ascii_lowercase) || after.starts_with(b"\":");
                let is_word =
                    value.len() < CUT_BYTES_MIN && value.iter().all(u8::is_ascii_lowercase);
                return !(is_word && is_other_use);
            }
            ELLIPSES.iter().any(|it| after.starts_with(it.as_bytes()))
                || value.len() >= CUT_BYTES_MIN && after.first().is_none_or(|it| ENDS.contains(it))
        };
        prefixes(&self.values, text)
            .skip(BYTES_MIN - 1)
            .filter(is_secret)
            .last()
            .map(|it| it.length)
    }
}

/// Whether a match is a number that follows its key in JSON or TOML, outside any string.
fn is_bare_number(text: &[u8], found: &Range<usize>) -> bool {
    let before = &text[..found.start];
    let is_after_key = [&b"\":"[..], b"\": ", b" = "].iter().any(|it| before.ends_with(it));
    if !is_after_key
        || !text[found.clone()].iter().all(|it| it.is_ascii_digit() || b"-.".contains(it))
    {
        return false;
    }

    let line = before.rsplit(|it| *it == b'\n').next().unwrap_or_default();
    let (mut is_in_string, mut bytes) = (false, line.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            _ => {}
        }
    }
    !is_in_string
}

/// The contents of the strings in a JSON text, except field names and the values of [`OWN_KEYS`].
fn foreign_strings(text: &str) -> Vec<Range<usize>> {
    static STRING: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#""(?:[^"\\]|\\.)*""#).expect("a constant pattern"));
    let mut evidence_end = 0;
    let is_foreign = |string: &Match<'_>| {
        if string.start() >= evidence_end && text[string.start()..].starts_with("\"evidence\": ") {
            let mut values = serde_json::Deserializer::from_str(&text[string.end() + 1..])
                .into_iter::<IgnoredAny>();
            values.next();
            evidence_end = string.end() + 1 + values.byte_offset();
        }

        let is_field = text[string.end()..].starts_with(':')
            && string.as_str().bytes().all(|it| it.is_ascii_lowercase() || b"\"_".contains(&it));
        let key = text[..string.start()].strip_suffix("\": ").and_then(|it| it.rsplit('"').next());
        let is_own =
            key.is_some_and(|it| OWN_KEYS.contains(&it)) && !string.as_str().contains([' ', '=']);
        !is_field && (!is_own || string.start() < evidence_end)
    };
    STRING.find_iter(text).filter(is_foreign).map(|it| it.start() + 1..it.end() - 1).collect()
}

/// Whether a match lies in the name of a file on this host. Projects are often named like their
/// throwaway passwords, and a masked path would be useless.
fn is_in_path(text: &[u8], found: &Range<usize>) -> bool {
    let is_in_name = |it: &&u8| !it.is_ascii_control() && !b"\"'`<>()[]=:;,\\".contains(it);
    let first = found.start
        - text[..found.start].iter().rev().take(PATH_BYTES_MAX).take_while(is_in_name).count();
    let last = found.end
        + text[found.end..]
            .iter()
            .take(PATH_BYTES_MAX)
            .take_while(|it| is_in_name(it) && **it != b'/')
            .count();

    let starts = (first..=found.start).rev().filter(|at| *at == first || text[at - 1] == b' ');
    let ends =
        (found.end..=last).filter(|at| *at == last || text[*at] == b' ').take(PATH_SPACES_MAX);
    let mut paths =
        starts.take(PATH_SPACES_MAX).flat_map(|start| ends.clone().map(move |end| start..end));
    paths.any(|path| {
        let has_slash =
            text[path.start..found.start].contains(&b'/') || text.get(path.end) == Some(&b'/');
        let is_more_than_secret = has_slash || path.len() > found.len();
        is_more_than_secret && str::from_utf8(&text[path]).is_ok_and(|it| Path::new(it).exists())
    })
}

fn value_after_name(values: &[String], text: &[u8], mut at: usize) -> Option<Range<usize>> {
    loop {
        let is_value = |it: &Prefix| {
            it.is_whole && !text.get(at + it.length).is_some_and(u8::is_ascii_alphanumeric)
        };
        if let Some(value) = prefixes(values, &text[at..]).filter(is_value).last() {
            return Some(at..at + value.length);
        }
        at += SEPARATORS.iter().find(|it| text[at..].starts_with(it.as_bytes()))?.len();
    }
}

/// Walks sorted spellings like a trie, and yields the shortest prefix first.
fn prefixes(mut sorted: &[String], text: &[u8]) -> impl Iterator<Item = Prefix> {
    text.iter().enumerate().map_while(move |(at, byte)| {
        sorted = &sorted[sorted.partition_point(|it| it.as_bytes().get(at) < Some(byte))..];
        sorted = &sorted[..sorted.partition_point(|it| it.as_bytes().get(at) == Some(byte))];
        Some(Prefix { length: at + 1, is_whole: sorted.first()?.len() == at + 1 })
    })
}

/// A value as it is, and as a URL, a header and a signature have it.
fn encodings(value: &str) -> impl Iterator<Item = String> {
    let in_url = utf8_percent_encode(value, RESERVED).to_string();
    let in_base64 = STANDARD_NO_PAD.encode(value);
    let in_signature = Some(without_numbers(&value.replace('*', "")))
        .filter(|it| it.len() >= BYTES_MIN && it.contains(char::is_alphabetic));
    [value.to_owned(), in_url, in_base64]
        .into_iter()
        .chain(within_base64(value))
        .chain(in_signature)
}

/// The characters that a value alone decides in the Base64 of a longer text, such as `user:password`.
/// They depend on its offset in a group of three bytes.
fn within_base64(value: &str) -> impl Iterator<Item = String> {
    let at_offset = move |offset: usize| {
        let encoded = STANDARD_NO_PAD.encode([&[0; 2][..offset], value.as_bytes()].concat());
        let (first_bit, end_bit) = (8 * offset, 8 * (offset + value.len()));
        encoded.get(first_bit.div_ceil(6)..end_bit / 6).unwrap_or_default().to_owned()
    };
    (0..3).map(at_offset).filter(|it| it.len() >= BYTES_MIN)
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
