//! Collects the different messages that a known failure accepted under one signature.
//!
//! A signature has no numbers, so a known failure for errno 28 also accepts errno 5. A number that
//! takes only a few values may be such a code, whereas one that takes many is a counter or an id. A
//! summary quotes a text for each value of the former.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex_lite::Regex;

/// A number with more values than this is no code.
const VALUES_MAX: usize = 12;
const QUOTES_MAX: usize = 2 * VALUES_MAX;

/// The result does not depend on the order in which texts are added.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Texts {
    /// For the n-th number of the texts: a text with each of its lowest values.
    by_position: Vec<BTreeMap<String, String>>,
}

/// The words with digits, except for timestamps and the ids of nodes.
fn numbers(text: &str) -> impl Iterator<Item = &str> {
    static PATTERNS: LazyLock<[Regex; 2]> = LazyLock::new(|| {
        [r"\w*\d\w*(?:[-+:./]\d\w*)*", r"\d:\d\d|^n\d+$"]
            .map(|it| Regex::new(it).expect("a constant pattern"))
    });
    let [number, incidental] = &*PATTERNS;
    number.find_iter(text).map(|it| it.as_str()).filter(|it| !incidental.is_match(it))
}

impl Texts {
    pub fn add(&mut self, text: &str) {
        for (at, value) in numbers(text).enumerate() {
            if at == self.by_position.len() {
                self.by_position.push(BTreeMap::new());
            }

            let values = &mut self.by_position[at];
            if values.get(value).is_none_or(|known| text < known.as_str()) {
                values.insert(value.to_owned(), text.to_owned());
            }
            if values.len() > VALUES_MAX + 1 {
                values.pop_last();
            }
        }
    }

    /// Texts that together show each value of each code; empty if no code varies.
    pub fn quotes(&self) -> Vec<String> {
        let codes = self.by_position.iter().enumerate();
        let mut codes =
            Vec::from_iter(codes.filter(|(_, it)| (2..=VALUES_MAX).contains(&it.len())));
        codes.sort_by_key(|(_, values)| values.len());

        let (mut quotes, mut shown) = (Vec::new(), BTreeSet::new());
        for (at, values) in codes {
            for (value, text) in values {
                if !shown.contains(&(at, value.as_str())) {
                    shown.extend(numbers(text).enumerate());
                    quotes.push(text.clone());
                }
            }
        }
        quotes.truncate(QUOTES_MAX);
        quotes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quotes(lines: impl Iterator<Item = String>) -> Vec<String> {
        let mut texts = Texts::default();
        lines.for_each(|it| texts.add(&it));
        texts.quotes()
    }

    #[test]
    fn a_rare_code_is_quoted_among_any_number_of_times_and_counters() {
        let line = |at: u32| {
            let errno = if at == 777 { 5 } else { 28 };
            format!("22:13:0{}.5 n{} cannot write entry {at}: errno {errno}", at % 4, at % 3)
        };
        let expected = [line(0), line(777)];

        assert_eq!(quotes((0..1_000).map(line)), expected);
        assert_eq!(quotes((0..1_000).rev().map(line)), expected);
        assert!(quotes((0..700).map(line)).is_empty());
    }
}
