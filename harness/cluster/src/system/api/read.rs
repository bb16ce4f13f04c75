//! A command that reads a node's own state, and how its reply is normalised for the comparison
//! between replicas.
//!
//! Correct replicas may differ in some fields, or in the order of a list. A system file names those
//! in `ignore` and `unordered`.

use std::sync::LazyLock;

use regex_lite::{Captures, Regex};
use serde_json::Value as Json;

use crate::difference::{ANY, field_of_line, pointer};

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
            Some((read, path)) => {
                let rest = label.strip_prefix(read)?;
                let splits_word = read.ends_with(char::is_alphanumeric)
                    && rest.starts_with(char::is_alphanumeric);
                (!splits_word).then_some(path)?
            }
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

/// The lines of a plain reply, including the blank ones, which may be empty strings. Its
/// [value](Read::value) lacks those, because pointers do not count them.
#[derive(Clone, Debug)]
pub struct Lines {
    all: Vec<String>,
    /// The positions of the ignored fields.
    ignored: Vec<usize>,
}

impl Lines {
    /// Both as lists, if they differ in their blank lines.
    pub fn difference(&self, other: &Lines) -> Option<[Json; 2]> {
        // An ignored field that only one node prints may come with a blank line.
        if self.ignored != other.ignored || self.blanks().eq(other.blanks()) {
            return None;
        }

        let both = [&self.all, &other.all];
        let are_terminated = both.iter().all(|it| it.last().is_some_and(String::is_empty));
        Some(both.map(|it| it[..it.len() - usize::from(are_terminated)].into()))
    }

    fn blanks(&self) -> impl Iterator<Item = (usize, &String)> {
        self.all.iter().enumerate().filter(|(_, line)| is_blank(line))
    }
}

fn is_blank(line: &str) -> bool {
    line.trim().is_empty()
}

impl Read {
    /// The value of a reply, without ignored fields, and with unordered lists sorted.
    pub fn value(&self, reply: &str) -> Json {
        let mut value = parse(reply);
        if self.normalise(&mut value, &mut Vec::new()) { value } else { Json::Null }
    }

    /// `None` if the reply is a JSON document, or all its lines are ignored.
    pub fn lines(&self, reply: &str) -> Option<Lines> {
        let is_document = reply.trim_start().starts_with(['{', '['])
            && serde_json::from_str::<serde::de::IgnoredAny>(reply).is_ok();
        if is_document || self.ignores(&[]) || self.ignores(&[ANY.to_owned()]) {
            return None;
        }

        let filled = reply.lines().filter(|it| !is_blank(it)).map(parse_line).enumerate();
        let is_ignored = |(position, line): &(usize, Json)| {
            field_of_line(line)
                .is_some_and(|name| self.ignores(&[position.to_string(), name.clone()]))
        };
        let ignored = match self.ignore.is_empty() {
            true => Vec::new(),
            false => filled.filter(is_ignored).map(|(position, _)| position).collect(),
        };

        let mut all =
            Vec::from_iter(reply.split('\n').map(|it| it.trim_end_matches('\r').to_owned()));
        if self.unordered.iter().any(|it| it.selects(&[])) {
            all.sort_by_cached_key(|it| (is_blank(it), it.clone()));
        }
        Some(Lines { all, ignored })
    }

    /// The entries of `ignore` and of `unordered`: a field as its name, and a path as `of_path` gives it.
    pub fn selectors(&self, of_path: fn(&str) -> Json) -> [Json; 2] {
        let encoded = |it: &Selector| match it {
            Selector::Field(name) => name.as_str().into(),
            Selector::Path(path) => of_path(path),
        };
        [&self.ignore, &self.unordered].map(|all| all.iter().map(encoded).collect())
    }

    fn ignores(&self, path: &[String]) -> bool {
        self.ignore.iter().any(|it| it.selects(path))
    }

    /// Returns whether the value is compared.
    fn normalise(&self, value: &mut Json, path: &mut Vec<String>) -> bool {
        if self.ignores(path) {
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
                let mut positions = 0_usize..;
                items.retain_mut(|item| {
                    let was_line = field_of_line(item).is_some();
                    if !is_kept(positions.next().unwrap_or_default().to_string(), item) {
                        item.take();
                    }
                    !was_line || item.as_object().is_none_or(|it| !it.is_empty())
                });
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
    let lines = || reply.lines().filter(|it| !is_blank(it)).map(parse_line).collect();
    parse_json(reply).unwrap_or_else(lines)
}

/// A number with more digits than a double has becomes a string, so that it is compared exactly.
fn parse_json(text: &str) -> Option<Json> {
    const EXACT_DIGITS: usize = 15;
    static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#""(?:[^"\\]|\\.)*"|(-?\d[\d.eE+-]*)"#).expect("a constant pattern")
    });

    let value = serde_json::from_str(text).ok()?;
    let is_inexact = |it: &str| {
        it.len() > EXACT_DIGITS
            && it.parse::<serde_json::Number>().is_ok_and(|number| number.to_string() != it)
    };
    if !text.split(|it: char| !it.is_ascii_digit() && !"-.".contains(it)).any(is_inexact) {
        return Some(value);
    }

    let quote = |found: &Captures<'_>| match found.get(1).filter(|it| is_inexact(it.as_str())) {
        Some(number) => format!("\"{}\"", number.as_str()),
        None => found[0].to_owned(),
    };
    serde_json::from_str(&TOKEN.replace_all(text, quote)).ok()
}

fn parse_line(line: &str) -> Json {
    static FIELD: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"^[ -]*([A-Za-z_][\w .-]{0,60}?) *[:=] ?").expect("a constant pattern")
    });

    parse_json(line).unwrap_or_else(|| match FIELD.captures(line) {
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
            ("/a/#/t", "-", r#"{"a":[{"t":1,"u":2}],"t":3}"#, r#"{"a":[{"u":2}],"t":3}"#),
            ("/a~1b", "-", r#"{"a/b":1,"c":2}"#, r#"{"c":2}"#),
            ("LIST: /t", "LIST: /a", r#"{"a":[2,1],"t":3}"#, r#"{"a":[2,1],"t":3}"#),
            ("/#/0", "GET: /", "1\ty\n2\tx\n", r#"[[null,"x"],[null,"y"]]"#),
            ("Last Seen", "-", "Name = a\r\nLast Seen: 1\n\nend", r#"[{"Name":"a"},"end"]"#),
            (
                "GE: /0",
                "-",
                r#"[100000000000000000001,"\"1",2]"#,
                r#"["100000000000000000001","\"1",2]"#,
            ),
        ] {
            let [ignore, unordered] =
                [ignore, unordered].map(|it| Vec::from_iter(Selector::of(it, "GET <key>")));
            assert_eq!(
                Read { ignore, unordered, ..Read::default() }.value(reply).to_string(),
                expected
            );
        }
    }

    #[test]
    fn a_blank_line_is_an_element_unless_it_is_layout() {
        for (ignore, unordered, replies, differ) in [
            ("-", "-", ["x\n\ny\n", "x\ny\n"], true),
            ("-", "-", ["\n1\n", "1\n"], true),
            ("-", "-", ["x\n", "x"], true),
            ("-", "-", ["\n", ""], true),
            ("-", "-", [" \n", "\n"], true),
            ("-", "-", ["\nx\n", "x\n\n"], true),
            ("t", "/", ["t: 1\n\nx\n", "t: 2\nx\n"], true),
            ("-", "/", ["\nx\n", "x\n\n"], false),
            ("-", "-", ["x\r\n\r\n", "x\n\n"], false),
            ("-", "-", ["[\n\n1]\n", "[1]"], false),
            ("t", "-", ["x\n\nt: 1\n", "x\n"], false),
            ("/", "-", ["\n", ""], false),
        ] {
            let [ignore, unordered] =
                [ignore, unordered].map(|it| Vec::from_iter(Selector::of(it, "GET")));
            let read = Read { ignore, unordered, ..Read::default() };
            let [one, other] = replies.map(|it| read.lines(it));
            let found = one.zip(other).and_then(|(one, other)| one.difference(&other));
            assert_eq!(found.is_some(), differ, "{replies:?}");
        }
    }
}
