//! Print statements after the fact: gdb evaluates them during a replay, in `prints.py`.

use anyhow::Context as _;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::foreground;
use super::session::Attachment;
use super::statement::Statement;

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
    Survey(Survey),
    Complete(bool),
}

/// What gdb finds at its first stop.
#[derive(Default, Deserialize)]
pub struct Survey {
    /// For each statement, why this executable has no place for it.
    pub refusals: Vec<Option<String>>,
    /// The nodes that run this executable.
    pub nodes: Vec<String>,
    /// A refused place may be in a library that it loads later.
    pub loads_libraries: bool,
}

pub struct Printed {
    pub survey: Survey,
    pub hits: Vec<Hit>,
    /// False after Ctrl-C.
    pub is_complete: bool,
}

/// Runs gdb until the replay ends, or only for its survey.
pub fn collect(
    attachment: &Attachment,
    statements: &[Statement],
    continues: bool,
) -> anyhow::Result<Printed> {
    let to_json = |it: &Statement| json!({ "location": it.location, "expressions": it.expressions, "condition": it.condition });
    // A string of JSON is also a string literal of Python.
    let literal = json!(Json::from_iter(statements.iter().map(to_json)).to_string());
    let program = format!(
        "{}\nrun_prints(json.loads({literal}), bool({}))\n",
        include_str!("prints.py"),
        u8::from(continues)
    );
    let gdb = attachment.gdb(&[format!("source {}", attachment.write("prints.py", &program)?)]);

    let (_, output) = foreground::capture(gdb)?;

    let (mut hits, mut survey, mut is_complete) = (Vec::new(), Survey::default(), None);
    for line in output.lines().filter_map(|it| it.strip_prefix("whitewater ")) {
        match serde_json::from_str(line).context("gdb's output is damaged")? {
            Record::Hit(hit) => hits.push(hit),
            Record::Survey(it) => survey = it,
            Record::Complete(it) => is_complete = Some(it),
        }
    }

    let is_complete = if foreground::is_interrupted() { Some(false) } else { is_complete };
    let last_line = output.trim_end().lines().last().unwrap_or_default();
    let failure = || format!("gdb failed: {last_line}");
    Ok(Printed { survey, hits, is_complete: is_complete.with_context(failure)? })
}
