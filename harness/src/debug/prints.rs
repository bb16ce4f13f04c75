//! Print statements after the fact: gdb evaluates them during a replay, in `prints.py`.

use std::str::FromStr;

use anyhow::Context as _;
use serde::{Deserialize, Serialize};

use super::foreground;
use super::session::Attachment;
use crate::search::frontend::usage;

/// `LOCATION[, EXPRESSION...] [if CONDITION]`.
#[derive(Clone, Debug, Serialize)]
pub struct Statement {
    pub location: String,
    expressions: Vec<String>,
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

#[derive(Deserialize)]
pub struct Hit {
    /// The index of the statement.
    pub statement: usize,
    pub time: u64,
    /// The node's number, from 1.
    pub node: usize,
    pub values: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Record {
    Hit(Hit),
    Note(String),
    Refused(String),
    Complete(bool),
}

pub struct Printed {
    pub hits: Vec<Hit>,
    pub notes: Vec<String>,
    /// False after Ctrl-C.
    pub is_complete: bool,
}

/// Runs gdb until the replay ends.
pub fn collect(attachment: &Attachment, statements: &[Statement]) -> anyhow::Result<Printed> {
    // A string of JSON is also a string literal of Python.
    let literal = serde_json::to_string(&serde_json::to_string(statements)?)?;
    let program = format!("{}\nrun_prints(json.loads({literal}))\n", include_str!("prints.py"));
    let mut gdb = attachment.gdb(&[format!("source {}", attachment.write("prints.py", &program)?)]);
    gdb.arg("-nx");
    let (_, output) = foreground::capture(gdb)?;

    let (mut hits, mut notes, mut is_complete) = (Vec::new(), Vec::new(), None);
    for line in output.lines().filter_map(|it| it.strip_prefix("whitewater ")) {
        match serde_json::from_str(line).context("gdb's output is damaged")? {
            Record::Hit(hit) => hits.push(hit),
            Record::Note(note) => notes.push(note),
            Record::Refused(why) => return Err(usage(why).into()),
            Record::Complete(it) => is_complete = Some(it),
        }
    }

    let is_complete = if foreground::is_interrupted() { Some(false) } else { is_complete };
    let last_line = output.trim_end().lines().last().unwrap_or_default();
    let failure = || format!("gdb failed, or was built without Python: {last_line}");
    Ok(Printed { hits, notes, is_complete: is_complete.with_context(failure)? })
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
