//! Finds the assertions of the Antithesis SDK in Python source.
//!
//! The Python SDK does not declare its assertions, so one that is not reached would otherwise be
//! unknown. As in Antithesis, an assertion's message must be a literal.

use std::sync::LazyLock;

use cluster::manifest::Declaration;
use regex_lite::Regex;

/// The message must be within this many tokens of the function's name.
const CALL_TOKENS_MAX: usize = 500;

/// Comments, strings, words and single characters.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(
        r##"(?s)#[^\n]*|"{3}.*?"{3}|'{3}.*?'{3}|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|\w+|\S"##,
    )
    .expect("a constant pattern")
});

pub fn assertions(source: &str) -> Vec<(String, Declaration)> {
    if !source.contains("antithesis") {
        return Vec::new();
    }

    let tokens = Vec::from_iter(
        TOKEN.find_iter(source).map(|it| it.as_str()).filter(|it| !it.starts_with('#')),
    );
    let call = |at: usize| {
        let (declaration, position) = function(tokens[at])?;
        let arguments = arguments(tokens[at + 1..].strip_prefix(&["("])?);
        let named = arguments
            .iter()
            .find_map(|it| it.strip_prefix(&["message", "="]).filter(|it| !it.starts_with(&["="])));
        let parts = named.or(arguments.get(position).copied()).filter(|it| !it.is_empty())?;
        Some((parts.iter().map(|it| literal(it)).collect::<Option<String>>()?, declaration))
    };
    (0..tokens.len()).filter_map(call).collect()
}

/// What a function declares, and the position of its message.
fn function(name: &str) -> Option<(Declaration, usize)> {
    Some(match name.trim_end_matches("_or_equal_to") {
        "unreachable" => (Declaration::Optional, 0),
        "always_or_unreachable" => (Declaration::Optional, 1),
        "always" | "always_some" => (Declaration::Always, 1),
        "always_greater_than" | "always_less_than" => (Declaration::Always, 2),
        "reachable" => (Declaration::Sometimes, 0),
        "sometimes" | "sometimes_all" => (Declaration::Sometimes, 1),
        "sometimes_greater_than" | "sometimes_less_than" => (Declaration::Sometimes, 2),
        _ => return None,
    })
}

fn arguments<'a>(tokens: &'a [&'a str]) -> Vec<&'a [&'a str]> {
    let (mut all, mut start, mut depth) = (Vec::new(), 0, 0);
    for (at, &token) in tokens.iter().enumerate().take(CALL_TOKENS_MAX) {
        depth += i32::from("([{".contains(token)) - i32::from(")]}".contains(token));
        if depth < 0 || depth == 0 && token == "," {
            all.push(&tokens[start..at]);
            start = at + 1;
        }
        if depth < 0 {
            break;
        }
    }
    all
}

/// The value of a string whose only escapes are those of its quotation mark.
fn literal(token: &str) -> Option<String> {
    let inner = ["\"\"\"", "'''", "\"", "'"]
        .iter()
        .find_map(|it| token.strip_prefix(it)?.strip_suffix(it))?;
    Some(inner.replace("\\\"", "\"").replace("\\'", "'")).filter(|it| !it.contains('\\'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_calls_with_a_literal_message_are_declared() {
        let source = r#"
            from antithesis.assertions import always, unreachable
            '''unreachable("in a docstring")'''
            # unreachable("in a comment")
            unreachable(f"no {literal}"); unreachable()
            always(message == f(a, "b"), "two "
                   'parts', {"c": 1})
            sdk.sometimes_less_than(1, 2, details={}, message='it\'s named')
            unreachable("a # b")"#;
        let expected = [
            ("two parts", Declaration::Always),
            ("it's named", Declaration::Sometimes),
            ("a # b", Declaration::Optional),
        ];
        assert_eq!(assertions(source), expected.map(|(message, it)| (message.to_owned(), it)));
    }
}
