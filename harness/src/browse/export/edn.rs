//! Exports the history as EDN, one map per line, like the `history.edn` that Jepsen writes and
//! Knossos and Elle read.
//!
//! Names become keywords. An operation on a key has the value `[key value]`, as in
//! `jepsen.independent`; transactions have micro-operations such as `[:append "x" 1]`. Fault
//! injections carry their parameters, for `reproduce`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, BufRead, BufReader, Write};

use results::RunDir;
use results::fault_log::{FaultOp, read_fault_log};
use results::history::{is_transaction, json_to_value, open_with_late_replies};
use serde_json::{Value as Json, json};

/// The numeric fields that are copied to the Jepsen event unchanged, in Jepsen's order.
const PLAIN: [&str; 2] = ["index", "time"];

pub fn write(run: &RunDir, out: &mut dyn Write) -> io::Result<()> {
    let mut file = BufReader::new(open_with_late_replies(&run.history())?);
    let faults = match run.faults().exists() {
        true => read_fault_log(&run.faults()).map_err(io::Error::other)?.records,
        false => Vec::new(),
    };
    let injected = faults.iter().filter(|fault| fault.op == FaultOp::Inject);
    let injected: BTreeMap<u64, _> = injected.map(|fault| (fault.id, fault)).collect();
    let mut line = Vec::new();
    loop {
        line.clear();
        if file.read_until(b'\n', &mut line)? == 0 {
            return Ok(());
        }
        // The last line may be torn.
        let Ok(mut event) = serde_json::from_slice::<Json>(&line) else { continue };
        if event["process"] == "nemesis"
            && event["value"]["op"] == "inject"
            && let Some(fault) = event["value"]["id"].as_u64().and_then(|id| injected.get(&id))
        {
            let value = &mut event["value"];
            value["params"] = json!(fault.params);
            value["trigger"] = json!(fault.trigger);
            value["lasts_ns"] = json!(fault.lasts_ns);
            value["leader"] = json!(fault.leader);
        }
        writeln!(out, "{}", of_event(&event))?;
    }
}

fn of_event(event: &Json) -> String {
    let name = |field: &str| event.get(field).and_then(Json::as_str).unwrap_or_default();
    let mut text = format!("{{:type {}, :f {}, :value ", keyword(name("type")), keyword(name("f")));
    let value = &event["value"];
    match event.get("key").filter(|key| !key.is_null()) {
        Some(key) => {
            text.push('[');
            write_value(key, &mut text);
            text.push(' ');
            write_value(value, &mut text);
            text.push(']');
        }
        None if is_transaction(&json_to_value(value)) => write_transaction(value, &mut text),
        None => write_value(value, &mut text),
    }
    text += ", :process ";
    match &event["process"] {
        Json::String(name) => text += &keyword(name),
        number => text += &number.to_string(),
    }
    for field in PLAIN {
        if let Some(number) = event.get(field) {
            let _ = write!(text, ", :{field} {number}");
        }
    }
    if let Some(node) = event["node"].as_str() {
        text += ", :node ";
        write_string(node, &mut text);
    }
    if let Some(error) = event.get("error").filter(|error| !error.is_null()) {
        text += ", :error ";
        match error.as_str().filter(|error| is_name(error)) {
            Some(error) => text += &keyword(error),
            None => write_value(error, &mut text),
        }
    }
    text.push('}');
    text
}

/// Whether a name is valid as a keyword.
fn is_name(text: &str) -> bool {
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "-_*+!?<>=.".contains(char);
    text.starts_with(|char: char| char.is_ascii_alphabetic()) && text.chars().all(is_plain)
}

fn keyword(name: &str) -> String {
    let plain: String =
        name.chars().map(|char| if is_name(&format!("a{char}")) { char } else { '-' }).collect();
    format!(":{plain}")
}

fn write_transaction(steps: &Json, text: &mut String) {
    text.push('[');
    for (at, step) in steps.as_array().into_iter().flatten().enumerate() {
        text.push_str(if at == 0 { "[" } else { " [" });
        for (at, part) in step.as_array().into_iter().flatten().enumerate() {
            if at > 0 {
                text.push(' ');
            }
            match (at, part.as_str()) {
                (0, Some(name)) => *text += &keyword(name),
                _ => write_value(part, text),
            }
        }
        text.push(']');
    }
    text.push(']');
}

fn write_value(value: &Json, text: &mut String) {
    match value {
        Json::Null => text.push_str("nil"),
        Json::Bool(_) | Json::Number(_) => *text += &value.to_string(),
        Json::String(plain) => write_string(plain, text),
        Json::Array(items) => {
            text.push('[');
            for (at, item) in items.iter().enumerate() {
                if at > 0 {
                    text.push(' ');
                }
                write_value(item, text);
            }
            text.push(']');
        }
        Json::Object(fields) => {
            text.push('{');
            for (at, (name, value)) in fields.iter().enumerate() {
                if at > 0 {
                    text.push_str(", ");
                }
                write_string(name, text);
                text.push(' ');
                write_value(value, text);
            }
            text.push('}');
        }
    }
}

/// EDN has fewer string escapes than JSON: `\t`, `\r`, `\n`, `\\`, `\"` and `\uXXXX`.
fn write_string(plain: &str, text: &mut String) {
    text.push('"');
    for char in plain.chars() {
        match char {
            '"' => text.push_str("\\\""),
            '\\' => text.push_str("\\\\"),
            '\n' => text.push_str("\\n"),
            '\r' => text.push_str("\\r"),
            '\t' => text.push_str("\\t"),
            control if control.is_control() => {
                let _ = write!(text, "\\u{:04x}", control as u32);
            }
            other => text.push(other),
        }
    }
    text.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_as_jepsen_writes_them() {
        let read = json!({"index": 3, "time": 12, "process": 4, "type": "ok", "f": "read", "key": "k0", "value": null});
        assert_eq!(
            of_event(&read),
            r#"{:type :ok, :f :read, :value ["k0" nil], :process 4, :index 3, :time 12}"#
        );
        let transaction = json!({"process": 1, "type": "info", "f": "txn", "value": [["append", "x", 1], ["r", "y", [1, 2]]], "error": "timeout"});
        assert_eq!(
            of_event(&transaction),
            r#"{:type :info, :f :txn, :value [[:append "x" 1] [:r "y" [1 2]]], :process 1, :error :timeout}"#
        );
        let fault = json!({"process": "nemesis", "type": "info", "f": "kill one", "value": {"a\"\u{1}": true}});
        assert_eq!(
            of_event(&fault),
            "{:type :info, :f :kill-one, :value {\"a\\\"\\u0001\" true}, :process :nemesis}"
        );
    }
}
