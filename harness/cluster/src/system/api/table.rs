//! The table `[api]` of a system file, as users write it: command templates, how to send them, and
//! the reads whose replies must be equal on all replicas.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::template::Domain;
use crate::system::Sign;

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(rename = "Api"))]
pub struct Table {
    /// How commands reach a node. By default, they are HTTP requests.
    #[serde(default)]
    pub send: Tool,
    /// The commands that write a number, and that read it from a node's own state.
    pub fence: Fence,
    /// Commands that precede the first fence. Each is repeated until a node accepts it.
    #[serde(default)]
    pub setup: Texts,
    /// How long after a burst the state may change by itself. Default: 1s.
    pub settle: Option<results::Span>,
    /// Further templates, by group. The keys outside a group belong to every run.
    #[serde(default)]
    pub groups: BTreeMap<String, GroupTable>,

    // The keys of a group, which here apply to all. `flatten` would accept unknown keys.
    /// The alternatives for each `<name>` in a template, as a list or separated by `|`.
    #[serde(default)]
    values: BTreeMap<String, Texts>,
    /// Command templates, as a list or one per line.
    #[serde(default)]
    commands: Texts,
    /// Local reads, whose replies are compared between nodes.
    #[serde(default)]
    state: Texts,
    /// The fields that are not compared: names, JSON pointers or `READ: /POINTER`.
    #[serde(default)]
    ignore: Vec<String>,
    /// The lists whose order is not compared, named as in `ignore`.
    #[serde(default)]
    unordered: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct GroupTable {
    /// The alternatives for each `<name>` in a template, as a list or separated by `|`.
    pub values: BTreeMap<String, Texts>,
    /// Command templates, as a list or one per line.
    pub commands: Texts,
    /// Local reads, whose replies are compared between nodes.
    pub state: Texts,
    /// The fields that are not compared: names, JSON pointers or `READ: /POINTER`.
    pub ignore: Vec<String>,
    /// The lists whose order is not compared, named as in `ignore`.
    pub unordered: Vec<String>,
}

/// The commands that write a number, and that read it from a node's own state.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Fence {
    /// Writes the integer `{value}` or `{value.base64}`.
    pub write: String,
    /// Reads that integer from the node's own state.
    pub read: String,
}

/// How commands reach a node. Without `run`, they are HTTP requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Tool {
    /// The server's command-line tool and its arguments.
    pub run: Vec<String>,
    /// The standard input of `run`.
    pub stdin: String,
    /// In a session: a command that prints `{mark}`, which ends a reply of several lines.
    pub end: Option<String>,
    /// Whether `run` runs in the node's namespaces and working directory.
    pub inside: bool,
    /// The headers of HTTP requests.
    pub headers: BTreeMap<String, String>,
    /// Codes and patterns that mean that the node has rejected the command.
    pub refused: Vec<Sign>,
    /// Codes and patterns that mean that the node cannot serve the command now.
    pub unavailable: Vec<Sign>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "expected a string, or a list of strings")]
pub enum Texts {
    One(String),
    List(Vec<String>),
}

impl Default for Texts {
    fn default() -> Texts {
        Texts::List(Vec::new())
    }
}

impl Texts {
    /// The items of a list, or the lines of a string other than comments.
    pub fn lines(&self) -> Vec<&str> {
        let is_command = |line: &&str| !line.is_empty() && !line.starts_with('#');
        match self {
            Texts::One(text) => text.lines().map(str::trim).filter(is_command).collect(),
            Texts::List(all) => all.iter().map(|it| it.trim()).collect(),
        }
    }

    pub fn domain(&self) -> Domain<'_> {
        match self {
            Texts::One(text) => Domain::Separated(text),
            Texts::List(all) => Domain::Listed(all),
        }
    }
}

impl Table {
    pub fn common(&self) -> GroupTable {
        let Table { values, commands, state, ignore, unordered, .. } = self.clone();
        GroupTable { values, commands, state, ignore, unordered }
    }
}

impl Tool {
    const COMMAND: &str = "{command}";
    const WORDS: &str = "{words}";
    pub const MARK: &str = "{mark}";

    fn mentions(&self, place: &str) -> bool {
        self.run.iter().chain([&self.stdin]).any(|it| it.contains(place))
    }

    /// Whether one process reads many commands from its stdin.
    pub fn is_session(&self) -> bool {
        !self.run.is_empty() && !self.mentions(Tool::COMMAND) && !self.mentions(Tool::WORDS)
    }

    /// The arguments and the input of a process that sends one command.
    ///
    /// # Errors
    /// The command cannot be split into words.
    pub fn invocation(&self, command: &str) -> Result<(Vec<String>, String), String> {
        let mut argv = Vec::new();
        for word in &self.run {
            match word == Tool::WORDS {
                true => argv.extend(crate::system::maelstrom::split(command)?),
                false => argv.push(word.replace(Tool::COMMAND, command)),
            }
        }

        let session = self.is_session().then(|| format!("{command}\n"));
        Ok((argv, session.unwrap_or_else(|| self.stdin.replace(Tool::COMMAND, command))))
    }

    /// The command as an HTTP request, if it is one. Beside a tool, it must name its port.
    pub fn request<'a>(&self, command: &'a str) -> Option<crate::system::Request<'a>> {
        let request = crate::system::Request::parse(command).filter(|it| !it.is_for_peer);
        request.filter(|it| self.run.is_empty() || it.port.is_some())
    }

    pub(super) fn mistake(&self) -> Option<&'static str> {
        let names_node = ["{node}", "{id}", "{ip}", "{number}"].iter().any(|it| self.mentions(it));
        let has_pattern = self.refused.iter().any(|it| matches!(it, Sign::Output(_)));
        let embeds_words = self.run.iter().any(|it| it.contains(Tool::WORDS) && it != Tool::WORDS);

        Some(match &self.end {
            _ if !self.run.is_empty() && !self.inside && !names_node => "`run` must use `{node}`",
            _ if embeds_words || self.stdin.contains(Tool::WORDS) => {
                "`{words}` must be a whole argument"
            }
            _ if !self.stdin.is_empty() && (self.is_session() || self.run.is_empty()) => {
                "`stdin` needs `run`, and `{command}` in one of them"
            }
            _ if self.is_session() && !has_pattern => {
                "a tool without `{command}` or `{words}` reads all commands from its stdin, so \
                 `refused` needs a pattern that marks its errors"
            }
            Some(end) if !self.is_session() || !end.contains(Tool::MARK) => {
                "`end` is for a tool that reads all commands from its stdin, and must print `{mark}`"
            }
            _ => return None,
        })
    }
}
