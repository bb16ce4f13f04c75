//! Parses one line of `history.jsonl`.

use std::borrow::Cow;
use std::fmt;

use protocol::NodeId;
use serde::Deserialize;
use serde::de::{self, Deserializer, Visitor};
use serde_json::Value as Json;

use super::cursor::Cursor;
use super::{Op, Outcome};
use crate::history::LATE_PROCESS;
use crate::script::ScriptedStatement;

/// An event of a client. Texts are borrowed from the line, because a completion repeats most of
/// its invocation.
#[derive(Debug, PartialEq, Deserialize)]
pub(super) struct Record<'a> {
    #[serde(default)]
    pub time: u64,
    pub process: Process,
    #[serde(rename = "type")]
    pub kind: Kind,
    #[serde(default, borrow)]
    f: Cow<'a, str>,
    #[serde(default)]
    key: Json,
    #[serde(default)]
    value: Json,
    #[serde(default)]
    error: Json,
    #[serde(default)]
    client: String,
    #[serde(default)]
    msg_ids: Vec<u64>,
    #[serde(default, borrow)]
    node: Cow<'a, str>,
    #[serde(default)]
    statements: Vec<ScriptedStatement>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Invoke,
    Ok,
    Fail,
    Info,
}

/// The process of a client, as `7` or `"late-7"`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Process {
    pub number: i64,
    pub is_late: bool,
}

impl Record<'_> {
    /// `None` for a malformed line, and for an event of the nemesis.
    pub fn parse(line: &[u8]) -> Option<Record<'_>> {
        let line = std::str::from_utf8(line).ok()?;
        Record::as_written(line).or_else(|| serde_json::from_str(line).ok())
    }

    /// Parses the usual line of [`HistoryWriter`](crate::history::HistoryWriter), much faster than
    /// serde does. The judge reads every line of every run.
    fn as_written(line: &str) -> Option<Record<'_>> {
        let mut at = Cursor(line);
        at.skip(r#"{"index":"#)?;
        at.number()?;
        at.skip(r#","time":"#)?;
        let time = at.number()?;
        at.skip(r#","process":"#)?;
        let process = Process { number: at.number()?.try_into().ok()?, is_late: false };
        at.skip(r#","type":"#)?;
        let kind = match at.text()? {
            "invoke" => Kind::Invoke,
            "ok" => Kind::Ok,
            "fail" => Kind::Fail,
            "info" => Kind::Info,
            _ => return None,
        };

        let record = Record {
            time,
            process,
            kind,
            f: at.optional(r#","f":"#, Cursor::text)?.into(),
            key: at.optional(r#","key":"#, Cursor::value)?,
            value: at.optional(r#","value":"#, Cursor::value)?,
            error: at.optional(r#","error":"#, Cursor::value)?,
            client: at.optional(r#","client":"#, Cursor::text)?.into(),
            msg_ids: at.optional(r#","msg_ids":"#, Cursor::numbers)?,
            node: at.optional(r#","node":"#, Cursor::text)?.into(),
            statements: Vec::new(),
        };
        (at.0 == "}\n").then_some(record)
    }

    /// The operation that this event invokes.
    pub fn invocation(self) -> Op {
        let node = (!self.node.is_empty()).then(|| NodeId::new(&self.node));
        Op {
            process: self.process.number,
            client: self.client,
            f: self.f.into_owned(),
            key: self.key,
            argument: self.value,
            invoked: self.time,
            first_node: node.clone(),
            node,
            msg_ids: self.msg_ids,
            statements: self.statements,
            ..Op::default()
        }
    }

    /// The operation that this event completes, as far as the event alone tells.
    pub fn without_invocation(self) -> Op {
        let mut op = Op {
            process: self.process.number,
            f: self.f.to_string(),
            key: self.key.clone(),
            argument: self.value.clone(),
            invoked: self.time,
            ..Op::default()
        };
        self.complete(&mut op);
        op
    }

    /// Makes this event the completion of an operation.
    pub fn complete(self, op: &mut Op) {
        let error = match self.error {
            Json::Null => String::new(),
            Json::String(error) => error,
            other => other.to_string(),
        };
        op.completed = Some(self.time);
        op.outcome = match self.kind {
            Kind::Ok => Outcome::Ok(self.value),
            Kind::Fail => Outcome::Failed(error),
            Kind::Info | Kind::Invoke => Outcome::Unknown(error),
        };

        if !self.msg_ids.is_empty() {
            op.msg_ids = self.msg_ids;
        }
        if !self.node.is_empty() && op.node.as_ref().is_none_or(|it| it.as_str() != self.node) {
            op.node = Some(NodeId::new(&self.node));
        }
    }
}

impl<'de> Deserialize<'de> for Process {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Process, D::Error> {
        from.deserialize_any(ProcessVisitor)
    }
}

struct ProcessVisitor;

impl Visitor<'_> for ProcessVisitor {
    type Value = Process;

    fn expecting(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str("the process of a client")
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Process, E> {
        Ok(Process { number, is_late: false })
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Process, E> {
        self.visit_i64(number.try_into().map_err(E::custom)?)
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<Process, E> {
        let number = name.strip_prefix(LATE_PROCESS).and_then(|it| it.parse().ok());
        let number = number.ok_or_else(|| E::invalid_value(de::Unexpected::Str(name), &self))?;
        Ok(Process { number, is_late: true })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fast_path_agrees_with_serde_or_declines() {
        let values =
            ["null", "7", "-7", "1.5", "1e3", "true", r#""é""#, r#""a\"b""#, r#"[1,{"a":[]}]"#];
        for value in values {
            let line = format!(
                r#"{{"index":0,"time":1,"process":2,"type":"fail","f":"cas","key":{value},"value":{value},"error":"no","client":"c1","msg_ids":[3,4],"node":"n1"}}"#
            ) + "\n";
            let expected: Record<'_> = serde_json::from_str(&line).unwrap();
            assert_eq!(Record::as_written(&line), Some(expected), "{value}");

            for (torn, _) in line.char_indices() {
                assert_eq!(Record::as_written(&line[..torn]), None, "{value}");
            }
        }
    }
}
