//! The structural difference of two JSON states: a list of paths, each with its two values.
//!
//! When replicas diverge, a finding can thus name the field that differs instead of quoting both
//! states.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};

use crate::words::{plural, truncate};

/// In a path, stands for any position or id.
pub const ANY: &str = "#";
/// Longer values are abridged.
const CHARS_MAX: usize = 100;
/// The characters that are shown before the first differing one.
const CONTEXT_CHARS: usize = 20;

/// A place at which two states differ.
#[derive(Clone, Debug, PartialEq)]
pub struct Difference<'a> {
    /// Field names and positions.
    pub path: Vec<String>,
    /// `None` if a state lacks the field.
    pub values: [Option<&'a Json>; 2],
}

/// All differences, the shallowest first. Lists of different lengths differ as a whole, because
/// their positions do not correspond.
pub fn between<'a>(one: &'a Json, other: &'a Json) -> Vec<Difference<'a>> {
    let mut all = Vec::new();
    descend([Some(one), Some(other)], &mut Vec::new(), &mut all);
    all.sort_by_key(|it| it.path.len());
    all
}

fn descend<'a>(
    values: [Option<&'a Json>; 2],
    path: &mut Vec<String>,
    all: &mut Vec<Difference<'a>>,
) {
    let children: Vec<(String, [Option<&Json>; 2])> = match values {
        [one, other] if one == other => return,
        [Some(Json::Object(one)), Some(Json::Object(other))] => {
            let names = BTreeSet::from_iter(one.keys().chain(other.keys()));
            names.into_iter().map(|it| (it.clone(), [one.get(it), other.get(it)])).collect()
        }
        [Some(Json::Array(one)), Some(Json::Array(other))]
            if one.len() == other.len() && !is_reordered(one, other) =>
        {
            (0..one.len()).map(|at| (at.to_string(), [one.get(at), other.get(at)])).collect()
        }
        _ => return all.push(Difference { path: path.clone(), values }),
    };

    for (name, values) in children {
        path.push(name);
        descend(values, path, all);
        path.pop();
    }
}

fn is_reordered(one: &[Json], other: &[Json]) -> bool {
    one.len() == other.len() && surplus(one, other).is_empty()
}

/// The elements of one list that have no counterpart in the other.
fn surplus<'a>(one: &'a [Json], other: &[Json]) -> Vec<&'a Json> {
    let mut unmatched = BTreeMap::<String, isize>::new();
    other.iter().for_each(|it| *unmatched.entry(it.to_string()).or_default() += 1);

    let lacks_counterpart = |item: &&Json| {
        let count = unmatched.entry(item.to_string()).or_default();
        *count -= 1;
        *count < 0
    };
    one.iter().filter(lacks_counterpart).collect()
}

/// The name in an element such as the line `name: value` gives.
pub(crate) fn field_of_line(item: &Json) -> Option<&String> {
    item.as_object().filter(|it| it.len() == 1)?.keys().next()
}

/// A JSON pointer (RFC 6901).
pub fn pointer<'a>(path: impl IntoIterator<Item = &'a str>) -> String {
    let escaped = |name: &str| ["/".to_owned(), name.replace('~', "~0").replace('/', "~1")];
    path.into_iter().flat_map(escaped).collect()
}

impl Difference<'_> {
    pub fn pointer(&self) -> String {
        pointer(self.path.iter().map(String::as_str))
    }

    /// The path without what varies between runs: positions, ids, and names that `is_drawn`. If
    /// a list has surplus lines, the path leads to the first.
    pub fn general_path(&self, is_drawn: impl Fn(&str) -> bool) -> Vec<&str> {
        let varies = |name: &str| is_id(name) || is_drawn(name);
        let line = self.surpluses().and_then(|it| field_of_line(it.concat().first()?));

        let names =
            self.path.iter().map(String::as_str).chain(line.into_iter().flat_map(|it| [ANY, it]));
        names.map(|name| if varies(name) { ANY } else { name }).collect()
    }

    /// For lists of different lengths: the elements that only each of them has.
    pub fn surpluses(&self) -> Option<[Vec<&Json>; 2]> {
        let [one, other] = [self.values[0]?.as_array()?, self.values[1]?.as_array()?];
        (one.len() != other.len()).then(|| [surplus(one, other), surplus(other, one)])
    }

    /// Whether two lists have the same elements.
    pub fn is_of_order(&self) -> bool {
        matches!(self.values, [Some(Json::Array(one)), Some(Json::Array(other))] if is_reordered(one, other))
    }

    /// Both values as text. Long lists omit their common elements, and other long values begin
    /// shortly before their first difference.
    pub fn shown(&self) -> [String; 2] {
        let texts = self.values.map(|it| it.map_or("no such field".to_owned(), Json::to_string));
        let [one, other] = &texts;
        let common = one.chars().zip(other.chars()).take_while(|(a, b)| a == b).count();
        let is_long = texts.iter().any(|it| it.chars().count() > CHARS_MAX);

        let length = self.values[0].and_then(Json::as_array).map_or(0, Vec::len);
        if let Some(own) = self.surpluses().filter(|[first, _]| is_long && first.len() < length) {
            let shared = plural((length - own[0].len()) as u64, "common element");
            return own
                .map(|it| format!("{} and {shared}", truncate(&json!(it).to_string(), CHARS_MAX)));
        }

        let skipped = if is_long { common.saturating_sub(CONTEXT_CHARS) } else { 0 };
        let mark = if skipped > 0 { "…" } else { "" };
        texts.map(|it| {
            truncate(&String::from_iter(mark.chars().chain(it.chars().skip(skipped))), CHARS_MAX)
        })
    }
}

/// Whether a name looks like that of an object, such as `k7` or `cn=x`, and unlike a field such as
/// `sha256` or `lan_ipv4`.
fn is_id(name: &str) -> bool {
    let stem = name.trim_end_matches(|it: char| it.is_ascii_digit());
    let is_word =
        stem.len() > 2 && stem.ends_with(char::is_alphabetic) && name.len() - stem.len() < 4;
    stem.contains(|it: char| it.is_ascii_digit() || "=,/".contains(it)) || stem != name && !is_word
}

#[cfg(test)]
mod tests {
    use workloads::random::{Draw, Stream};

    use super::*;

    fn random(draw: &mut Draw, depth: u32) -> Json {
        let names = ["a", "b/c", "~"].into_iter().take(2 + draw.below(2) as usize);
        match if depth == 0 { 0 } else { draw.below(5) } {
            0 => draw.below(2).into(),
            1 => names.map(|_| random(draw, depth - 1)).collect(),
            _ => names.map(|name| (name, random(draw, depth - 1))).collect(),
        }
    }

    #[test]
    fn applying_the_differences_turns_one_state_into_the_other() {
        for seed in 0..500 {
            let mut draw = Stream::new(seed, "states").at(0);
            let (one, other) = (random(&mut draw, 3), random(&mut draw, 3));

            let mut patched = one.clone();
            for found in between(&one, &other) {
                assert_ne!(found.values[0], found.values[1]);
                assert_eq!(found.values, [&one, &other].map(|it| it.pointer(&found.pointer())));
                if let [Some(_), Some(new)] = found.values {
                    *patched.pointer_mut(&found.pointer()).unwrap() = new.clone();
                    continue;
                }

                let (name, parent) = found.path.split_last().unwrap();
                let parent = patched.pointer_mut(&pointer(parent.iter().map(String::as_str)));
                let fields = parent.unwrap().as_object_mut().unwrap();
                fields.remove(name);
                fields.extend(found.values[1].map(|it| (name.clone(), it.clone())));
            }
            assert_eq!(patched, other, "seed {seed}");
        }
    }

    #[test]
    fn a_general_path_has_no_positions_ids_or_drawn_names() {
        let [one, other] =
            [1, 2].map(|it| json!({ "web": [{ "cn=x": { "9f3a": { "sha256": it } } }] }));
        let found = between(&one, &other);
        assert_eq!(pointer(found[0].general_path(|it| it == "web")), "/#/#/#/#/sha256");
    }

    #[test]
    fn a_surplus_line_is_named_and_shown_alone() {
        let common = json!({ "dn": "x".repeat(200) });
        let (one, other) = (json!([common, common]), json!([common, { "member": "a" }, common]));
        let found = &between(&one, &other)[0];

        assert_eq!(pointer(found.general_path(|_| false)), "/#/member");
        assert_eq!(found.shown()[1], r#"[{"member":"a"}] and 2 common elements"#);
    }

    #[test]
    fn long_values_are_shown_where_they_differ() {
        let [one, other] = ["x", "y"].map(|end| json!("ä".repeat(500) + end));
        let [one, other] = between(&one, &other)[0].shown();
        assert!(one.ends_with("äx\"") && other.ends_with("äy\""), "{one} {other}");
    }
}
