//! The timed reads and writes of single keys, on which `durability` and `staleness` rest.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Split};
use std::path::Path;
use std::sync::Arc;

use checker::history::{Event, EventKind};
use checker::value::Value;
use results::evidence::Call;
use results::history::{HistoryReader, HistorySource};
use results::{Check, CheckVerdict};
use serde::Deserialize;

use crate::JudgeError;
use crate::watch::{Ended, Watch};

/// An operation, or one of its micro-operations.
#[derive(Clone)]
pub struct Access {
    pub value: Value,
    /// The lines of its invocation and completion.
    pub lines: [u64; 2],
    pub invoked_ns: u64,
    pub completed_ns: u64,
}

/// An entry of `Evidence::of_calls`.
pub type Citation = (String, Vec<u64>, Call);

impl Access {
    pub fn with(&self, value: &Value) -> Access {
        Access { value: value.clone(), ..*self }
    }

    /// Cites a `write` or `append`.
    pub fn cite_write(&self, f: &str, key: &Value, outcome: &str) -> Citation {
        let mut call = Call::new(f, Some(key), &self.value);
        call.outcome = Some(outcome.to_owned());
        self.cite(&format!("{f} {} to {key} -> {outcome}", self.value), call)
    }

    pub fn cite_read(&self, key: &Value, node: Option<&str>) -> Citation {
        let mut call = Call::new("read", Some(key), &self.value);
        (call.outcome, call.note) = (Some("ok".to_owned()), node.map(|it| format!("at {it}")));
        self.cite(&format!("read of {key}{} -> {}", at(node), self.value), call)
    }

    /// Cites the read of a list, of which only one element matters.
    pub fn cite_element(&self, key: &Value, node: Option<&str>, element: &Value) -> Citation {
        let verb = if self.elements().contains(element) { "has" } else { "lacks" };
        let note = format!("{verb} {element}{}", at(node));
        let text = format!("read of {key} {note}");
        let mut call = Call::new("read", Some(key), &Value::Null);
        call.note = Some(note);
        self.cite(&text, call)
    }

    fn cite(&self, text: &str, call: Call) -> Citation {
        let [invoked, completed] = self.lines;
        (format!("line {invoked}-{completed}: {text}"), self.lines.into(), call)
    }

    /// The elements of a list that was read.
    pub fn elements(&self) -> &[Value] {
        self.value.as_list().unwrap_or_default()
    }
}

/// The words ` at NODE`, if the node is known.
pub fn at(node: Option<&str>) -> String {
    node.map_or_default(|it| format!(" at {it}"))
}

/// A key as a headline names it.
pub fn key_name(key: &Value) -> String {
    key.as_text().map_or_else(|| format!("key {key}"), |it| it.escape_debug().to_string())
}

/// A micro-operation.
pub struct Step<'a> {
    pub is_write: bool,
    pub key: &'a Value,
    pub value: &'a Value,
}

pub fn steps(transaction: &Value) -> impl Iterator<Item = Step<'_>> {
    transaction.as_list().unwrap_or_default().iter().filter_map(|step| {
        let [name, key, value] = step.as_list()? else { return None };
        Some(Step { is_write: !matches!(name.as_name(), Some("r" | "read")), key, value })
    })
}

/// Passes each event to `observe`, with the argument, lines and times of its operation so far.
/// Returns the undecided check `name` if the budget ran out first.
///
/// # Errors
/// The history cannot be read.
pub fn scan(
    name: &str,
    source: &HistorySource,
    watch: &Arc<Watch>,
    mut observe: impl FnMut(&Event, &Access),
) -> Result<Option<Check>, JudgeError> {
    let mut open = HashMap::new();
    let mut read = || {
        let mut reader = HistoryReader::open_source(source, &watch.for_reader())?;
        while let Some(event) = reader.next().transpose()? {
            let time_ns = reader.time_ns().unwrap_or(0);
            if event.kind == EventKind::Invoke {
                let (value, lines) = (event.value.clone(), [event.line; 2]);
                let operation = Access { value, lines, invoked_ns: time_ns, completed_ns: time_ns };
                observe(&event, &operation);
                open.insert(event.process, operation);
            } else if let Some(mut operation) = open.remove(&event.process) {
                (operation.lines[1], operation.completed_ns) = (event.line, time_ns);
                observe(&event, &operation);
            }
        }
        Ok(())
    };

    match read() {
        Ok(()) => Ok(None),
        Err(results::Error::Stopped { .. }) => {
            let check = Check::new(name, CheckVerdict::Unknown, "while the history was read");
            Ok(Some(watch.ended().unwrap_or(Ended::Time).explain(check)))
        }
        Err(error) => Err(error.into()),
    }
}

/// Looks up the nodes that served a run's operations, which an [`Event`] does not keep.
pub struct Servers {
    lines: Option<Split<BufReader<File>>>,
    /// The last line that was read, and its node.
    line: u64,
    node: Option<String>,
}

impl Servers {
    pub fn open(history: &Path) -> Servers {
        let lines = File::open(history).ok().map(|it| BufReader::new(it).split(b'\n'));
        Servers { lines, line: 0, node: None }
    }

    /// Operations must be looked up in the order of their completion.
    pub fn of(&mut self, operation: &Access) -> Option<String> {
        #[derive(Deserialize)]
        struct Completion {
            node: String,
        }

        let [_, line] = operation.lines;
        if line > self.line {
            let text = self.lines.as_mut()?.nth((line - self.line - 1) as usize)?.ok()?;
            let completion = serde_json::from_slice::<Completion>(&text).ok();
            (self.line, self.node) = (line, completion.map(|it| it.node));
        }
        self.node.clone()
    }
}

#[cfg(test)]
pub mod written {
    use serde_json::{Value as Json, json};

    use super::{Arc, HistorySource, Watch};

    pub const SECOND: u64 = 1_000_000_000;

    /// A history of instant operations at whole seconds. One whose name ends in `?` is indeterminate.
    #[derive(Default)]
    pub struct History(Vec<Json>);

    impl History {
        pub fn operate(
            &mut self,
            second: u64,
            node: &str,
            f: &str,
            key: Option<&str>,
            values: [Json; 2],
        ) {
            let (process, outcome) = (self.0.len(), if f.ends_with('?') { "info" } else { "ok" });
            for (kind, value) in ["invoke", outcome].into_iter().zip(values) {
                self.0.push(json!({
                    "time": second * SECOND, "process": process, "type": kind,
                    "f": f.trim_end_matches('?'), "key": key, "value": value, "node": node,
                }));
            }
        }

        pub fn transact(&mut self, second: u64, node: &str, f: &str, key: &str, value: &Json) {
            let argument = if f == "r" { &Json::Null } else { value };
            let values = [argument, value].map(|it| json!([[f.trim_end_matches('?'), key, it]]));
            self.operate(second, node, if f.ends_with('?') { "txn?" } else { "txn" }, None, values);
        }

        pub fn judged<T>(mut self, judge: impl FnOnce(&HistorySource, &Arc<Watch>) -> T) -> T {
            self.0.sort_by_key(|it| it["time"].as_u64());
            let file = tempfile::NamedTempFile::new().unwrap();
            let text = String::from_iter(self.0.iter().map(|it| it.to_string() + "\n"));
            std::fs::write(&file, text).unwrap();
            judge(&HistorySource::path(file.path()), &Watch::start(Default::default(), 1))
        }
    }
}
