//! YAML as Compose reads it, with anchors and merge keys.
//!
//! Like Compose's parser, ours derives from libyaml. Strict YAML 1.2 parsers reject common files,
//! such as those with a closing `]` at the indentation of its key.

use std::collections::BTreeMap;

use libyaml_safer::{EventData as Event, Mark, Parser, ScalarStyle::Plain};
use serde_json::{Map, Value as Json};

use crate::host::panics;

pub const MAX_DEPTH: usize = 64;
/// Limits the expansion of aliases and, separately, of variables.
pub const MAX_EXPANDED_BYTES: usize = 16 << 20;

/// The document, and its services in file order. An error begins with `LINE:COLUMN:`.
pub fn parse(text: &str) -> Result<(Json, Vec<String>), String> {
    // The parser panics if a block scalar lacks the final newline.
    let padded = format!("{}\n", text.trim_suffix('\n'));
    let mut reader = Reader { newlines: text.matches('\n').count() as u64, ..Reader::default() };
    reader.events.set_input(padded.as_bytes());
    let document = reader.node(0, "").and_then(|first| match reader.node(0, "")? {
        None | Some(Json::Null) if reader.node(0, "")?.is_none() => Ok(first.unwrap_or_default()),
        _ => Err("several YAML documents are not supported".to_owned()),
    });
    let (line, column) = (reader.at.line + 1, reader.at.column + 1);
    Ok((document.map_err(|error| format!("{line}:{column}: {error}"))?, reader.order))
}

#[derive(Default)]
struct Reader<'a> {
    events: Parser<&'a [u8]>,
    /// Values with their sizes.
    anchors: BTreeMap<String, (Json, usize)>,
    at: Mark,
    newlines: u64,
    bytes: usize,
    order: Vec<String>,
}

impl Reader<'_> {
    /// The next value, or `None` at the end of a collection or of the file.
    fn node(&mut self, depth: usize, key: &str) -> Result<Option<Json>, String> {
        // The parser panics on a tag before a comma.
        let next = panics::catch_quietly(|| self.events.next()).ok_or("invalid YAML")?;
        let Some(next) = next else { return Ok(None) };
        let next = next.inspect_err(|error| self.at = error.problem_mark().unwrap_or(self.at));
        let (event, before) = (next.map_err(|error| error.problem())?, self.bytes);
        self.at = event.start_mark;
        self.charge(size_of::<Json>(), depth)?;
        let (value, anchor, tag) = match event.data {
            Event::Scalar { mut value, style, anchor, tag, .. } => {
                self.charge(value.len(), depth)?;
                let is_padded = event.end_mark.line > self.newlines && value.ends_with('\n');
                value.truncate(value.len() - usize::from(is_padded));
                let is_typed = tag.as_ref().map_or(style == Plain, |tag| !tag.ends_with(":str"));
                (typed(&value).filter(|_| is_typed).unwrap_or(value.into()), anchor, tag)
            }
            Event::SequenceStart { anchor, tag, .. } => {
                let items = std::iter::from_fn(|| self.node(depth + 1, "").transpose());
                (items.collect::<Result<_, _>>()?, anchor, tag)
            }
            Event::MappingStart { anchor, tag, .. } => (self.mapping(depth + 1, key)?, anchor, tag),
            Event::Alias { anchor } => {
                let (value, bytes) = self.anchors.get(&anchor).ok_or("undefined anchor")?.clone();
                return self.charge(bytes, depth + height(&value)).map(|()| Some(value));
            }
            Event::SequenceEnd | Event::MappingEnd | Event::StreamEnd => return Ok(None),
            _ => return self.node(depth, key),
        };
        let tag = tag.unwrap_or_default();
        ensure!(!tag.starts_with('!') && !tag.ends_with(":binary"), "unsupported tag `{tag}`");
        if let Some(anchor) = anchor {
            self.anchors.insert(anchor, (value.clone(), self.bytes - before));
            self.charge(self.bytes - before, depth)?;
        }
        Ok(Some(value))
    }

    fn mapping(&mut self, depth: usize, parent: &str) -> Result<Json, String> {
        let mut map = Map::new();
        while let Some(key) = self.node(depth, "")? {
            let key = text(&key)?;
            ensure!(!map.contains_key(&key), "duplicate key `{key}`");
            self.order.extend((depth == 2 && parent == "services").then(|| key.clone()));
            map.insert(key.clone(), self.node(depth, &key)?.unwrap_or_default());
        }
        for merged in items(&map.remove("<<").unwrap_or_default()) {
            for (key, value) in merged.as_object().ok_or("`<<` needs mappings")? {
                map.entry(key).or_insert_with(|| value.clone());
            }
        }
        Ok(map.into())
    }

    fn charge(&mut self, bytes: usize, depth: usize) -> Result<(), String> {
        self.bytes += bytes;
        ensure!(depth <= MAX_DEPTH, "nested deeper than {MAX_DEPTH} levels");
        ensure!(self.bytes <= MAX_EXPANDED_BYTES, "aliases expand to more than 16 MiB");
        Ok(())
    }
}

fn height(value: &Json) -> usize {
    let values = value.as_object().into_iter().flat_map(Map::values);
    values.chain(value.as_array().into_iter().flatten()).map(height).max().map_or(0, |it| it + 1)
}

/// Parses a plain scalar as null, a boolean or a number. As in Go, `010` is octal and `yes` is a
/// string.
fn typed(text: &str) -> Option<Json> {
    let number = text.replace('_', "");
    let (digits, radix) = match (text, number.split_at_checked(2)) {
        ("" | "~" | "null" | "Null" | "NULL", _) => return Some(Json::Null),
        ("true" | "True" | "TRUE", _) => return Some(true.into()),
        ("false" | "False" | "FALSE", _) => return Some(false.into()),
        _ if text.starts_with('_') => return None,
        (_, Some(("0x", digits))) => (digits, 16),
        (_, Some(("0o", digits))) => (digits, 8),
        (_, Some(("0b", digits))) => (digits, 2),
        _ => {
            (&*number, if number.trim_start_matches(['+', '-']).starts_with('0') { 8 } else { 10 })
        }
    };
    let float = || number.parse().ok().filter(|it: &f64| it.abs() < 1e15).map(Json::from);
    i64::from_str_radix(digits, radix).ok().map(Json::from).or_else(float)
}

/// A scalar as text. Null is empty.
pub fn text(value: &Json) -> Result<String, String> {
    match value {
        Json::Null => Ok(String::new()),
        Json::String(text) => Ok(text.clone()),
        Json::Array(_) | Json::Object(_) => Err(format!("expected a string, found {value}")),
        _ => Ok(value.to_string().trim_end_matches(".0").to_owned()),
    }
}

/// The items of a list. Any other value counts as a single item, and null as none.
pub fn items(value: &Json) -> &[Json] {
    let single = if value.is_null() { &[] } else { std::slice::from_ref(value) };
    value.as_array().map_or(single, Vec::as_slice)
}

pub fn texts(value: &Json) -> Result<Vec<String>, String> {
    items(value).iter().map(text).collect()
}

/// The entries of a mapping. Null is empty.
pub fn entries(value: &Json) -> Result<impl Iterator<Item = (&String, &Json)>, String> {
    ensure!(value.is_object() || value.is_null(), "expected a mapping, found {value}");
    Ok(value.as_object().into_iter().flatten())
}

pub fn flag(value: &Json, default: bool) -> Result<bool, String> {
    match &*text(value)?.to_lowercase() {
        "" => Ok(default),
        "true" | "yes" | "y" | "on" => Ok(true),
        "false" | "no" | "n" | "off" => Ok(false),
        _ => Err(format!("expected true or false, found {value}")),
    }
}

/// Applies `change` to every string value, recursively. Keys are unchanged.
pub fn map_strings<F>(value: &mut Json, change: &mut F) -> Result<(), String>
where
    F: FnMut(&str) -> Result<String, String>,
{
    match value {
        Json::String(text) => change(text).map(|changed| *text = changed),
        Json::Array(list) => list.iter_mut().try_for_each(|item| map_strings(item, change)),
        Json::Object(map) => map.iter_mut().try_for_each(|(key, item)| {
            map_strings(item, change).map_err(|error| format!("{key}: {error}"))
        }),
        _ => Ok(()),
    }
}

/// Merges mappings by key. With `append`, lists other than commands are concatenated.
pub fn merge(base: &mut Json, over: Json, append: bool) {
    match (base, over) {
        (Json::Object(base), Json::Object(over)) => {
            for (key, value) in over {
                let append = append && !["command", "entrypoint", "test"].contains(&&*key);
                merge(base.entry(key).or_insert(Json::Null), value, append);
            }
        }
        (Json::Array(base), Json::Array(over)) if append => base.extend(over),
        (Json::Object(_), Json::Null) => {}
        (base, over) => *base = over,
    }
}
