//! A local read, and how its reply becomes a part of the state.

use std::sync::LazyLock;

use regex_lite::Regex;
use serde_json::Value as Json;

use crate::difference::{ANY, pointer};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Read {
    pub group: String,
    pub text: String,
    /// The text, with `<name>` in place of each named value.
    pub label: String,
    pub(super) ignore: Vec<Selector>,
    pub(super) unordered: Vec<Selector>,
}

/// An entry of `ignore` or `unordered`.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Selector {
    /// A field at any depth.
    Field(String),
    /// A JSON pointer in which [`ANY`] is a wildcard.
    Path(String),
}

impl Selector {
    /// Parses `FIELD`, `/PATH` or `READ: /PATH`. `None` if the entry is for other reads.
    pub fn of(entry: &str, label: &str) -> Option<Selector> {
        let path = match entry.rsplit_once(": /") {
            Some((read, path)) => label.starts_with(read).then_some(path)?,
            None if entry.starts_with('/') => &entry[1..],
            None => return Some(Selector::Field(entry.to_owned())),
        };
        Some(Selector::Path(if path.is_empty() { String::new() } else { format!("/{path}") }))
    }

    fn selects(&self, path: &[String]) -> bool {
        match self {
            Selector::Field(name) => path.last() == Some(name),
            Selector::Path(pattern) => {
                let matches =
                    |(part, name): (&str, &String)| part == ANY || pointer([&**name])[1..] == *part;
                let parts = pattern.split('/').skip(1);
                parts.clone().count() == path.len() && parts.zip(path).all(matches)
            }
        }
    }
}

impl Read {
    /// The value of a reply, without ignored fields, and with unordered lists sorted.
    pub fn value(&self, reply: &str) -> Json {
        let mut value = parse(reply);
        if self.normalise(&mut value, &mut Vec::new()) { value } else { Json::Null }
    }

    /// Returns whether the value is compared.
    fn normalise(&self, value: &mut Json, path: &mut Vec<String>) -> bool {
        if self.ignore.iter().any(|it| it.selects(path)) {
            return false;
        }

        let is_unordered = self.unordered.iter().any(|it| it.selects(path));
        let mut is_kept = |name: String, child: &mut Json| {
            path.push(name);
            let is_kept = self.normalise(child, path);
            path.pop();
            is_kept
        };
        match value {
            Json::Object(fields) => fields.retain(|name, child| is_kept(name.clone(), child)),
            Json::Array(items) => {
                for (at, item) in items.iter_mut().enumerate() {
                    if !is_kept(at.to_string(), item) {
                        item.take();
                    }
                }
                if is_unordered {
                    items.sort_by_cached_key(Json::to_string);
                }
            }
            _ => {}
        }
        true
    }
}

/// A reply as JSON. Any other text is a list of its lines.
pub fn parse(reply: &str) -> Json {
    let lines = || reply.lines().filter(|it| !it.trim().is_empty()).map(parse_line).collect();
    serde_json::from_str(reply).unwrap_or_else(|_| lines())
}

fn parse_line(line: &str) -> Json {
    static FIELD: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"^[ -]*([A-Za-z_][\w .-]{0,60}?) *[:=] ?").expect("a constant pattern")
    });

    serde_json::from_str(line).unwrap_or_else(|_| match FIELD.captures(line) {
        Some(found) => Json::from_iter([(&found[1], &line[found[0].len()..])]),
        None if line.contains('\t') => line.split('\t').collect(),
        None => line.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_selected_parts_are_ignored_or_sorted() {
        for (ignore, unordered, reply, expected) in [
            ("t", "-", r#"{"a":[{"t":1,"u":2}],"t":3}"#, r#"{"a":[{"u":2}]}"#),
            ("/a/#/t", "-", r#"{"a":[{"t":1}],"t":3}"#, r#"{"a":[{}],"t":3}"#),
            ("/a~1b", "-", r#"{"a/b":1,"c":2}"#, r#"{"c":2}"#),
            ("LIST: /t", "LIST: /a", r#"{"a":[2,1],"t":3}"#, r#"{"a":[2,1],"t":3}"#),
            ("/#/0", "GET: /", "1\ty\n2\tx\n", r#"[[null,"x"],[null,"y"]]"#),
            ("Last Seen", "-", "Name = a\r\nLast Seen: 1\n\nend", r#"[{"Name":"a"},{},"end"]"#),
        ] {
            let [ignore, unordered] =
                [ignore, unordered].map(|it| Vec::from_iter(Selector::of(it, "GET <key>")));
            assert_eq!(
                Read { ignore, unordered, ..Read::default() }.value(reply).to_string(),
                expected
            );
        }
    }
}
