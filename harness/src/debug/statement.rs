//! Parses the argument of `logs --print`: `LOCATION[, EXPRESSION...] [if CONDITION]`. It splits the
//! text, and leaves the parts for gdb to interpret.

use std::str::FromStr;

/// `LOCATION[, EXPRESSION...] [if CONDITION]`.
#[derive(Clone, Debug)]
pub struct Statement {
    pub location: String,
    pub expressions: Vec<String>,
    pub condition: Option<String>,
}

impl FromStr for Statement {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Statement, Self::Err> {
        let (mut parts, mut condition) = (vec![String::new()], None);
        let (mut depth, mut quote, mut is_escaped) = (0_usize, None, false);
        for (at, char) in text.char_indices() {
            match (quote, char) {
                _ if std::mem::take(&mut is_escaped) => {}
                (Some(_), '\\') => is_escaped = true,
                (Some(open), _) => quote = (open != char).then_some(open),
                (None, '"' | '\'') => quote = Some(char),
                (None, '(' | '[' | '{') => depth += 1,
                (None, ')' | ']' | '}') => depth = depth.saturating_sub(1),
                (None, ',') if depth == 0 => {
                    parts.push(String::new());
                    continue;
                }
                _ if depth == 0
                    && let Some(rest) = text[at..].strip_prefix(" if ") =>
                {
                    condition = Some(rest.trim().to_owned());
                    break;
                }
                _ => {}
            }
            parts.last_mut().expect("there is a first part").push(char);
        }

        let mut parts = Vec::from_iter(parts.iter().map(|it| it.trim().to_owned()));
        if quote.is_some() || depth > 0 {
            return Err("a quote or bracket is not closed");
        }
        if parts.iter().chain(&condition).any(String::is_empty) || text.contains(char::is_control) {
            return Err("expected one line: LOCATION[, EXPRESSION...] [if CONDITION]");
        }
        Ok(Statement { location: parts.remove(0), expressions: parts, condition })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_is_split_only_outside_quotes_and_brackets() {
        let text = r#"kv.(*store).put, m[1, 2] ,$_streq(k, "a\", if ") if f(a, b) && é"#;
        let statement: Statement = text.parse().unwrap();
        assert_eq!(statement.location, "kv.(*store).put");
        assert_eq!(statement.expressions, ["m[1, 2]", r#"$_streq(k, "a\", if ")"#]);
        assert_eq!(statement.condition.unwrap(), "f(a, b) && é");

        for bad in ["", "f,", "f,, x", "f if ", "f, (x", "f, \"x", "f\nshell true"] {
            assert!(bad.parse::<Statement>().is_err(), "{bad:?}");
        }
    }
}
