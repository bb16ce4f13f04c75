//! The shape of a command's result: what stays the same between requests with the same outcome.
//!
//! A shape is the exit code and the words of the output, with wildcards for changing numbers and
//! for echoes of the request. Shapes are learned from sample requests before the workload, so that
//! a tool's results can be classified without a pattern from the user.

use serde_json::Value as Json;

use crate::programs::request_loop::fill;
use crate::programs::runner::process::Printed;

/// In an output of at most this many words, a number is a status or a count, as in `200` or
/// `INSERT 0 1`. In a longer one it may be a term or a time, which changes only after the trial.
const TERSE_WORDS: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Word {
    Exact(String),
    /// Any word with a digit.
    Number,
    /// An echo of the request.
    Any,
}

#[derive(Debug)]
struct Shape {
    code: Option<i32>,
    words: Vec<Word>,
    error_lines: usize,
}

/// The shapes of the results with one outcome.
#[derive(Default)]
pub struct Shapes(Vec<Shape>);

pub fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !it.is_alphanumeric()).filter(|it| !it.is_empty())
}

/// The punctuation that directly precedes and follows the word at this position.
pub fn delimiters(text: &str, at: usize) -> [String; 2] {
    let Some(word) = words(text).nth(at) else { return Default::default() };
    let (before, rest) = text.split_at(word.as_ptr().addr() - text.as_ptr().addr());
    let is_mark = |it: &char| !it.is_alphanumeric() && !it.is_whitespace();
    [
        before.chars().rev().take_while(is_mark).collect(),
        rest[word.len()..].chars().take_while(is_mark).collect(),
    ]
}

/// A field of a request, as a command line has it.
pub fn text_of(field: &Json) -> String {
    field.as_str().map_or_else(|| field.to_string(), str::to_owned)
}

/// The words of a result and, if it has none, the number of lines on stderr. A warning there may be
/// normal, but one more line is an error.
fn content(printed: &Printed) -> (Vec<&str>, usize) {
    let errors = if printed.is_success() { "" } else { &printed.stderr };
    let all = Vec::from_iter(words(&printed.stdout).chain(words(errors)));
    let error_lines = if all.is_empty() { printed.stderr.lines().count() } else { 0 };
    (all, error_lines)
}

impl Word {
    fn admits(&self, word: &str) -> bool {
        match self {
            Word::Exact(exact) => exact == word,
            Word::Number => word.contains(char::is_numeric),
            Word::Any => true,
        }
    }

    /// The word that stands for both, if they differ at most in a number.
    fn merged(&self, other: &Word) -> Option<Word> {
        let is_number = |it: &Word| {
            *it == Word::Number || matches!(it, Word::Exact(word) if Word::Number.admits(word))
        };
        match self == other {
            true => Some(self.clone()),
            false => (is_number(self) && is_number(other)).then_some(Word::Number),
        }
    }
}

impl Shapes {
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Adds the result of a request whose key and values occur in no fixed text.
    pub fn learn(&mut self, request: &Json, printed: &Printed) {
        let fields = ["key", "value", "from", "to"].into_iter().filter(|it| !request[it].is_null());
        let mut echoes = String::from_iter(
            fields.map(|it| fill(&format!("{{{it}}} {{{it}.base64}} "), request)),
        );
        echoes += request["node"].as_str().unwrap_or_default();
        let (all, error_lines) = content(printed);
        let classify = |word: &&str| match *word {
            word if words(&echoes).any(|it| it == word) => Word::Any,
            word if word.chars().all(char::is_numeric) && all.len() <= TERSE_WORDS => {
                Word::Exact(word.into())
            }
            word if Word::Number.admits(word) => Word::Number,
            word => Word::Exact(word.into()),
        };
        let new =
            Shape { code: printed.code, words: all.iter().map(classify).collect(), error_lines };
        for old in &mut self.0 {
            let merged = old.words.iter().zip(&new.words).map(|(old, new)| old.merged(new));
            let outline = |it: &Shape| (it.code, it.words.len(), it.error_lines);
            if let Some(words) = Option::from_iter(merged).filter(|_| outline(old) == outline(&new))
            {
                old.words = words;
                return;
            }
        }
        self.0.push(new);
    }

    /// Whether a result has one of the shapes.
    pub fn admit(&self, printed: &Printed) -> bool {
        let (all, error_lines) = content(printed);
        self.0.iter().any(|it| {
            (it.code, it.words.len(), it.error_lines) == (printed.code, all.len(), error_lines)
                && it.words.iter().zip(&all).all(|(expected, word)| expected.admits(word))
        })
    }

    /// Whether the last words on stdout are those of a shape, whatever precedes them.
    pub fn admit_end_of(&self, printed: &Printed) -> bool {
        let all = Vec::from_iter(words(&printed.stdout));
        self.0.iter().any(|it| {
            let mut pairs = it.words.iter().rev().zip(all.iter().rev());
            // Every output ends with an empty one.
            it.words.is_empty() == all.is_empty()
                && it.words.len() <= all.len()
                && pairs.all(|(expected, word)| expected.admits(word))
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn echoes_and_numbers_that_varied_may_vary_again() {
        let printed =
            |stdout: &str| Printed { code: Some(0), stdout: stdout.into(), ..Printed::default() };
        for (examples, admitted, refused) in [
            (["INSERT 0 1", "INSERT 0 1"], "INSERT 0 1", "INSERT 0 0"),
            (["revision 5", "revision 6"], "revision 81", "revision none"),
            (["Created", "Updated"], "Updated", "Refused"),
            (["primary: k900 = OTk5", "primary: k900 = OTk5"], "standby: k1 = Mg", "standby: k1"),
            (
                ["ok in term 2 at index 7", "ok in term 2 at index 8"],
                "ok in term 3 at index 9",
                "no in term 3 at index 9",
            ),
        ] {
            let (mut shapes, request) =
                (Shapes::default(), json!({ "key": "k900", "value": 999, "node": "primary" }));
            examples.iter().for_each(|it| shapes.learn(&request, &printed(it)));
            assert!(
                shapes.admit(&printed(admitted)) && !shapes.admit(&printed(refused)),
                "{examples:?}"
            );
        }
    }
}
