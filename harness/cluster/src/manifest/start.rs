//! `starts.jsonl`: the command line, variables and files with which each node was started.
//!
//! Bug reports are written from it, so that they can show how to start the same cluster by hand.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;

use protocol::NodeId;
use results::json_log::{FormatOne, read_json_log};
use results::{Error, RunDir};
use serde::{Deserialize, Serialize};

const FILE: &str = "starts.jsonl";
/// Stands for a secret.
pub const OMITTED: &str = "OMITTED";

/// The start of one incarnation.
#[derive(Debug, Serialize, Deserialize)]
pub struct Start {
    #[serde(default)]
    pub v: FormatOne,
    pub node: NodeId,
    pub incarnation: u32,
    /// Where clients connect; empty for a stdio node.
    pub address: String,
    pub has_empty_data: bool,
    /// The commands that ran first.
    pub init: Vec<Vec<String>>,
    pub command: Vec<String>,
    /// The node's other processes. One with its own variables begins with `env`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub processes: Vec<Vec<String>>,
    /// The variables that the system file and the scenario set.
    pub env: BTreeMap<String, String>,
    pub files: BTreeMap<PathBuf, String>,
}

/// Whether the name of a file suggests credentials.
pub fn suggests_secret(name: &str) -> bool {
    const SUFFIXES: [&str; 9] =
        ["key", "keyfile", "token", ".env", ".p12", ".pfx", ".jks", ".creds", ".keytab"];
    const PARTS: [&str; 8] =
        ["secret", "passw", "credential", "_key.", "-key.", "apikey", "token.", "kubeconfig"];
    let name = name.to_lowercase();
    name.starts_with('.')
        || SUFFIXES.iter().any(|it| name.ends_with(it))
        || PARTS.iter().any(|it| name.contains(it))
}

impl Start {
    pub fn path(run: &RunDir) -> PathBuf {
        run.path().join(FILE)
    }

    /// Its commands in the order of a shell script, each with the operator that ends it.
    pub fn commands(&self) -> impl Iterator<Item = (&Vec<String>, &'static str)> {
        let others = self.processes.iter().map(|it| (it, " &"));
        self.init.iter().map(|it| (it, "")).chain(others).chain([(&self.command, "")])
    }

    /// Masks its secrets. An image's variables may come from the user's `.env` file under any name,
    /// so it loses them all.
    #[must_use]
    pub fn without_secrets(mut self, has_image: bool, masked: impl Fn(&str) -> String) -> Start {
        // A short value is recognised only after its name.
        let after = |name: &str, value: &str| {
            let text = masked(&format!("{name} {value}"));
            text.strip_prefix(&format!("{name} ")).map_or_else(|| masked(value), str::to_owned)
        };

        self.env.retain(|_, _| !has_image);
        for (name, value) in &mut self.env {
            *value = after(name, value);
        }

        for (path, text) in &mut self.files {
            let is_private = path.iter().any(|it| suggests_secret(&it.to_string_lossy()));
            *text = if is_private { OMITTED.to_owned() } else { masked(text) };
        }

        for command in self.init.iter_mut().chain(&mut self.processes).chain([&mut self.command]) {
            for at in 1..command.len() {
                command[at] = after(&command[at - 1], &command[at]);
            }
        }
        self
    }

    /// # Errors
    /// The file cannot be written.
    pub fn append_to(&self, run: &RunDir) -> Result<(), Error> {
        let path = Start::path(run);
        let line = serde_json::to_string(self).unwrap_or_default() + "\n";
        let file = std::fs::File::options().append(true).create(true).open(&path);
        let written = file.and_then(|mut it| it.write_all(line.as_bytes()));
        written.map_err(|source| Error::Io { doing: "write", path, source })
    }

    /// The starts of a run, in order.
    pub fn all(run: &RunDir) -> Result<Vec<Start>, String> {
        let path = Start::path(run);
        if !path.exists() {
            return Ok(Vec::new());
        }

        let log = read_json_log(&path, "a start").map_err(|error| error.to_string())?;
        log.torn_line.map_or(Ok(log.records), |line| Err(format!("line {line} is incomplete")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn possible_secrets_are_omitted() {
        let masked = |it: &str| it.replace("pass s1", "pass X").replace("TOKEN s4", "TOKEN X");
        let text = |has_image| {
            let start = serde_json::json!({
                "node": "n1", "incarnation": 0, "address": "", "has_empty_data": true, "init": [],
                "command": ["db", "--requirepass", "s1", "--port", "70"],
                "env": { "API_TOKEN": "s4", "MODE": "fast" },
                "files": { "secrets/a": "s5", "db.conf": "size 9" },
            });
            let start: Start = serde_json::from_value(start).unwrap();
            serde_json::to_string(&start.without_secrets(has_image, masked)).unwrap()
        };
        let kept =
            |text: String| ["s1", "s4", "s5", "70", "fast", "size 9"].map(|it| text.contains(it));
        assert_eq!(kept(text(true)), [false, false, false, true, false, true]);
        assert_eq!(kept(text(false)), [false, false, false, true, true, true]);
    }
}
