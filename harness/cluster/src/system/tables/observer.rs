//! The table `[observer]` of a system file.
//!
//! An unmodified product writes no trace of its votes and commits, which the invariant checks and
//! fault triggers need. This table says how to derive one from its output, and `observe` does so.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::trace;
use regex_lite::Regex;
use results::{Span, spelling};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use crate::net::{Ports, Protocol};

/// The events of Raft that `trace::EVENTS` lacks, with their fields.
const OTHER_EVENTS: [(&str, &[&str]); 5] = [
    ("ack", &["idx", "to"]),
    ("assert", &["kind", "name", "holds", "location", "details", "hit"]),
    ("ballot", &["voter"]),
    ("current", &["vote"]),
    ("fresh", &[]),
];

/// The state lines, log patterns and decoder that turn a server's output into trace events.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Observers {
    /// Whether nodes print their Raft state as state lines, from which events are derived.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub state_lines: bool,
    /// The Raft library whose standard log lines the nodes print. Unless the lines name their group, each node must run only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub library: Option<Library>,
    /// Patterns that map log lines to trace events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub log: Vec<LogPattern>,
    /// A program that derives trace events from TCP streams, files and log lines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decoder: Option<Decoder>,
}

/// A Raft library whose standard log lines whitewater can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Library {
    EtcdRaft,
    RaftRs,
    HashicorpRaft,
    Ratis,
    Kraft,
}

impl Library {
    pub fn name(self) -> &'static str {
        match self {
            Library::EtcdRaft => "etcd-raft",
            Library::RaftRs => "raft-rs",
            Library::HashicorpRaft => "hashicorp-raft",
            Library::Ratis => "ratis",
            Library::Kraft => "kraft",
        }
    }

    /// Whether the line of this event may precede the fsync. hashicorp/raft counts only a stored vote,
    /// and Ratis and KRaft log a vote after they have stored it.
    pub fn is_early(self, event: &str) -> bool {
        match self {
            Library::EtcdRaft | Library::RaftRs => true,
            Library::HashicorpRaft => event != "leader",
            Library::Ratis | Library::Kraft => event != "leader" && event != "vote",
        }
    }

    /// The trace events that its lines give.
    pub fn events(self) -> &'static [&'static str] {
        match self {
            Library::EtcdRaft | Library::RaftRs => {
                &["leader", "step", "current", "trunc", "vote", "ballot", "commit"]
            }
            Library::HashicorpRaft => &["leader", "step", "current", "trunc"],
            Library::Ratis => &["leader", "step", "current", "vote"],
            Library::Kraft => &["leader", "step", "current", "trunc", "vote"],
        }
    }
}

/// Maps log lines to an event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LogPattern {
    /// The type of the event, such as `leader`. Custom types, for triggers only, start with `x-`.
    pub event: String,
    /// A regular expression that is searched in each log line. Named groups become fields.
    pub regex: Option<Expression>,
    /// In place of `regex`, for JSON logs: a regular expression for each JSON pointer.
    #[serde(default)]
    pub json: BTreeMap<String, Expression>,
    /// Constant fields of the event.
    #[serde(default)]
    pub fields: Map<String, Json>,
    /// The named groups that are hexadecimal.
    #[serde(default)]
    pub hex: Vec<String>,
    /// Whether the node logs the line only after it has synced the change.
    #[serde(default)]
    pub durable: bool,
    /// Whether a run without this event is `unknown`. Default: true only for `leader`.
    pub required: Option<bool>,
    /// Whether the event takes the term of the node's previous event.
    #[serde(default)]
    pub inherits_term: bool,
}

/// A program that decodes streams and files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Decoder {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// A command that builds the program before a run.
    #[serde(default)]
    pub build: Vec<String>,
    /// The names of the TCP ports to tap.
    #[serde(default)]
    pub ports: Vec<String>,
    /// A regular expression that selects files, by their paths below the data directory.
    pub files: Option<Expression>,
    /// A regular expression that selects log lines.
    pub logs: Option<Expression>,
    /// The timeout for each batch of 256 KiB.
    #[serde(default = "half_a_minute")]
    pub timeout: Span,
}

/// Refuses a misspelt event type, which no invariant would judge.
pub fn check_event(event: &str) -> Result<(), String> {
    if event.starts_with("x-") {
        return Ok(());
    }
    let source =
        "node/protocol/PROTOCOL.md and `whitewater list families`; a custom event is `x-NAME`";
    spelling::require("event", event, events(), source)
}

/// The events of all families.
pub fn events() -> impl Iterator<Item = &'static str> {
    let others = checker::families::ALL.iter().flat_map(|family| family.event_kinds());
    let raft = trace::EVENTS.iter().chain(&OTHER_EVENTS).map(|(name, _)| *name);
    raft.chain(others.map(|it| it.name))
}

/// Refuses a misspelt field of an event of Raft, or a misspelt value of it. Events may have further ones.
pub fn check_field(event: &str, field: &str, value: &Json) -> Result<(), String> {
    let Some((_, fields)) =
        trace::EVENTS.iter().chain(&OTHER_EVENTS).find(|(name, _)| *name == event)
    else {
        return Ok(());
    };
    let stored = fields.iter().map(|it| if *it == "matched" { "match" } else { it });
    spelling::refuse_typo(&format!("field of `{event}`"), field, stored.chain(["term", "group"]))?;

    let values: &[&str] = match (event, field) {
        ("step", "role") => &["leader", "follower", "candidate"],
        ("snap", "op") => &["take", "send", "install"],
        ("read", "mode") => &["index", "lease", "log"],
        ("assert", "kind") => &["always", "sometimes", "unreachable"],
        _ => &[],
    };
    let what = format!("`{field}` of `{event}`");
    value.as_str().map_or(Ok(()), |it| spelling::refuse_typo(&what, it, values.iter().copied()))
}

fn half_a_minute() -> Span {
    Span(Duration::from_secs(30))
}

/// A compiled regular expression.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(try_from = "String", into = "String")]
#[cfg_attr(feature = "schema", schemars(with = "String"))]
pub struct Expression(pub Regex);

impl TryFrom<String> for Expression {
    type Error = String;

    fn try_from(text: String) -> Result<Expression, String> {
        Regex::new(&text)
            .map(Expression)
            .map_err(|why| format!("invalid regular expression: {why}"))
    }
}

impl From<Expression> for String {
    fn from(expression: Expression) -> String {
        expression.0.as_str().to_owned()
    }
}

impl PartialEq for Expression {
    fn eq(&self, other: &Expression) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

impl Observers {
    pub fn is_empty(&self) -> bool {
        !self.state_lines && self.library.is_none() && self.log.is_empty() && self.decoder.is_none()
    }

    /// Whether a trigger can expect this event. A library logs its commit index only at a start.
    pub fn has_event(&self, event: &str) -> bool {
        let is_logged =
            |it: Library| event == "start" || event != "commit" && it.events().contains(&event);
        self.decoder.is_some()
            || self.state_lines && event != "read"
            || self.library.is_some_and(is_logged)
            || self.log.iter().any(|pattern| pattern.event == event || event == "start")
    }

    /// Checks the constraints that deserialisation cannot enforce.
    pub(crate) fn validate(&self, ports: &Ports) -> Result<(), String> {
        for (number, pattern) in (1..).zip(&self.log) {
            let event = &pattern.event;
            check_event(event)?;
            pattern.fields.iter().try_for_each(|(name, value)| check_field(event, name, value))?;
            pattern.validate().map_err(|why| format!("log pattern {number} (`{event}`) {why}"))?;
        }
        if self.library.is_some() && (self.state_lines || self.decoder.is_some()) {
            return Err(
                "`observer.library` adds nothing to `state_lines` or a `decoder`: remove it"
                    .to_owned(),
            );
        }
        let Some(decoder) = &self.decoder else { return Ok(()) };
        if self.state_lines {
            return Err("`observer` has either `state_lines` or a `decoder`".to_owned());
        }
        if decoder.command.is_empty() {
            return Err("`observer.decoder.command` is empty".to_owned());
        }
        let is_tcp = |name: &String| {
            ports.of(Protocol::Tcp).any(|number| Some(number) == ports.number(name))
        };
        match decoder.ports.iter().find(|name| !is_tcp(name)) {
            Some(name) => Err(format!("the decoder's port `{name}` is not a TCP port in `ports`")),
            None => Ok(()),
        }
    }
}

impl LogPattern {
    fn expressions(&self) -> impl Iterator<Item = &Regex> {
        self.regex.iter().chain(self.json.values()).map(|expression| &expression.0)
    }

    /// Its regular expressions, for reports.
    pub fn text(&self) -> String {
        self.expressions().map(Regex::as_str).collect::<Vec<_>>().join(" and ")
    }

    /// Whether the pattern must capture the term, because a wrong term would cause a false
    /// violation.
    pub fn needs_term(&self) -> bool {
        matches!(&*self.event, "leader" | "vote" | "hard" | "commit" | "ballot" | "current")
            && !self.inherits_term
    }

    fn validate(&self) -> Result<(), String> {
        let captures = |field: &str| {
            self.expressions().flat_map(Regex::capture_names).any(|name| name == Some(field))
        };
        let has = |field: &str| captures(field) || self.fields.contains_key(field);
        let needed: &[&str] = match &*self.event {
            "vote" => &["cand", "granted"],
            "commit" | "synced" | "ack" => &["idx"],
            "snap" => &["op"],
            "ballot" => &["voter"],
            "step" => &["role"],
            "assert" => &["kind", "name"],
            _ => &[],
        };
        if self.regex.is_some() != self.json.is_empty() {
            Err("needs either `regex` or `json`".to_owned())
        } else if self.event == "start" {
            Err("names an event that the harness writes itself".to_owned())
        } else if let Some(key) = self.json.keys().find(|key| !key.starts_with('/')) {
            Err(format!("has the key `{key}` in `json`; a JSON pointer starts with `/`"))
        } else if let Some(name) = self.hex.iter().find(|name| !captures(name)) {
            Err(format!("lists `{name}` in `hex`, but has no such group"))
        } else if let Some(name) =
            ["v", "node", "inc", "seq", "t_ns", "ev"].iter().find(|it| has(it))
        {
            Err(format!("sets `{name}`, a field that the harness fills in"))
        } else if self.needs_term() && !captures("term") {
            Err(r"must capture the term, as in (?<term>\d+), or set `inherits_term`".to_owned())
        } else if let Some(name) = needed.iter().find(|name| !has(name)) {
            Err(format!("needs `{name}`, as a named group or in `fields`"))
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_event_of_the_protocol_is_known() {
        let protocol = include_str!("../../../../../node/protocol/PROTOCOL.md");
        let tables = protocol.split("\n| `ev` | further fields").skip(1);
        let rows = tables.flat_map(|it| it.lines().skip(2).take_while(|it| it.starts_with('|')));
        let documented = Vec::from_iter(rows.filter_map(|row| row.split('`').nth(1)));

        assert!(documented.len() >= trace::EVENTS.len());
        documented.into_iter().try_for_each(check_event).unwrap();
    }
}
