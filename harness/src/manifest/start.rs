//! `starts.jsonl`: the command line, variables and files with which each node was started.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use protocol::NodeId;
use results::json_log::{FormatOne, read_json_log};
use results::{Error, RunDir};
use serde::{Deserialize, Serialize};

const FILE: &str = "starts.jsonl";
const OMITTED: &str = "OMITTED";
/// Shorter values, such as `1` and `true`, occur in any log.
pub const SECRET_BYTES_MIN: usize = 6;

/// The values that this process has omitted, longest first. No file may hold them.
static SECRETS: Mutex<BTreeSet<(Reverse<usize>, String)>> = Mutex::new(BTreeSet::new());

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
    /// The variables that the system file and the scenario set.
    pub env: BTreeMap<String, String>,
    pub files: BTreeMap<PathBuf, String>,
}

/// Whether the name of a file, a variable or a flag suggests credentials.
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

fn omit(text: &mut String) {
    let values = text.lines().flat_map(|it| [it, it.split_once('=').unwrap_or_default().1]);
    let values = values
        .map(|it| it.trim_matches([' ', '"', '\'']))
        .filter(|it| it.len() >= SECRET_BYTES_MIN);
    let mut secrets = SECRETS.lock().unwrap_or_else(PoisonError::into_inner);
    secrets.extend(values.map(|it| (Reverse(it.len()), it.to_owned())));

    OMITTED.clone_into(text);
}

impl Start {
    /// A node's output, without the values that this process has omitted from any start.
    pub fn masked(text: &str) -> String {
        Start::omitted().iter().fold(text.to_owned(), |text, it| text.replace(it, OMITTED))
    }

    /// The values that this process has omitted, longest first.
    pub fn omitted() -> Vec<String> {
        let secrets = SECRETS.lock().unwrap_or_else(PoisonError::into_inner);
        secrets.iter().map(|it| it.1.clone()).collect()
    }

    /// Replaces what may be a secret. An image's variables and arguments may come from the user's
    /// `.env` file, so it loses all of the former, and the values of flags such as `--requirepass`.
    #[must_use]
    pub fn without_secrets(mut self, has_image: bool) -> Start {
        self.env.extract_if(.., |_, _| has_image).for_each(|(_, mut text)| omit(&mut text));
        let files = self.files.iter_mut().map(|(path, text)| (path.to_string_lossy(), text));
        for (name, text) in self.env.iter_mut().map(|(name, text)| (name.into(), text)).chain(files)
        {
            if name.split('/').any(suggests_secret) || text.contains("PRIVATE KEY") {
                omit(text);
            }
        }
        let mut is_value = false;
        for word in self.command.iter_mut().filter(|_| has_image) {
            let name = word.split('=').next().unwrap_or_default().to_owned();
            let is_flag = name.starts_with('-')
                && (suggests_secret(&name) || name.ends_with("pass") || name.ends_with("auth"));
            if std::mem::replace(&mut is_value, is_flag && name == *word) {
                omit(word);
            } else if is_flag && name != *word {
                omit(&mut word.split_off(name.len() + 1));
                *word += OMITTED;
            }
        }
        self
    }

    /// # Errors
    /// The file cannot be written.
    pub fn append_to(&self, run: &RunDir) -> Result<(), Error> {
        let path = run.path().join(FILE);
        let line = serde_json::to_string(self).unwrap_or_default() + "\n";
        let file = std::fs::File::options().append(true).create(true).open(&path);
        let written = file.and_then(|mut it| it.write_all(line.as_bytes()));
        written.map_err(|source| Error::Io { doing: "write", path, source })
    }

    /// The starts of a run, in order. Old runs have none.
    pub fn all(run: &RunDir) -> Result<Vec<Start>, String> {
        let path = run.path().join(FILE);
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
        let text = |has_image| {
            let start = serde_json::json!({
                "node": "n1", "incarnation": 0, "address": "", "has_empty_data": true, "init": [],
                "command": ["db", "--requirepass", "s1", "--password=s2", "--port", "70"],
                "env": { "TLS": "-----BEGIN PRIVATE KEY-----s3", "API_TOKEN": "s4", "MODE": "fast" },
                "files": { "secrets/a": "s5", "db.conf": "size 9" },
            });
            let start: Start = serde_json::from_value(start).unwrap();
            serde_json::to_string(&start.without_secrets(has_image)).unwrap()
        };
        let kept = |text: String| {
            ["s1", "s2", "s3", "s4", "s5", "70", "fast", "size 9"].map(|it| text.contains(it))
        };
        assert_eq!(kept(text(true)), [false, false, false, false, false, true, false, true]);
        assert_eq!(kept(text(false)), [true, true, false, false, false, true, true, true]);
    }
}
