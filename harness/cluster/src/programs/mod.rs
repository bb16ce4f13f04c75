//! User-defined workloads and checkers as external programs, and the built-in client programs.
//!
//! A workload file names a `generator` program, which produces the operations, and either a
//! `checker` program or a `model` to judge the history. docs/reference/workloads.md specifies the
//! protocols.

pub mod api;
mod checker;
mod conversation;
mod generator;
mod history_tally;
pub mod http_client;
pub mod line_client;
pub mod packed;
pub mod request_loop;
pub mod runner;

use std::path::Path;

use results::ops::Reads;
use serde::Deserialize;

pub use checker::{Answer, ask};
pub(crate) use conversation::Conversation;
pub use generator::{ProgramGenerator, interned};

/// The model name of a history that a checker program judges.
pub const MODEL: &str = "program";

/// A workload file.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OwnWorkload {
    /// The workload's name in run records.
    pub name: String,
    /// The generator's argv. `{dir}` is the directory of the workload file.
    pub generator: Vec<String>,
    /// The checker's argv.
    #[serde(default)]
    pub checker: Vec<String>,
    /// The alternative to `checker`: a value of `--model`.
    #[serde(default)]
    pub model: Option<String>,
    /// The operations that change nothing, each by its `f`. All others count as writes.
    #[serde(default)]
    pub reads: Reads,
}

impl OwnWorkload {
    /// Whether `name` is a path, as opposed to the name of a built-in workload.
    pub fn is_path(name: &str) -> bool {
        name.contains('/') || Path::new(name).extension().is_some_and(|ending| ending == "toml")
    }

    /// Reads and validates a workload file.
    ///
    /// # Errors
    /// The file is unreadable or invalid. A parse error includes the line number.
    pub fn load(path: &str) -> Result<OwnWorkload, String> {
        let file = Path::new(path);
        let text = std::fs::read_to_string(file)
            .map_err(|error| format!("cannot read the workload file {path}: {error}"))?;
        let own: OwnWorkload =
            results::scenario::parse_toml(&text, file).map_err(|error| error.to_string())?;
        let wrong = |what: &str| Err(format!("{path}: {what}"));
        if own.name.is_empty() || own.name.contains([',', '/']) {
            return wrong("`name` must be a word");
        }
        if own.generator.is_empty() {
            return wrong("`generator` is empty: give the program and its arguments");
        }
        if own.checker.is_empty() == own.model.is_none() {
            return wrong(
                "give either a `checker`, a program, or a `model` that judges the history",
            );
        }
        let folder = file.canonicalize().ok();
        let folder = folder.as_deref().and_then(Path::parent).unwrap_or(Path::new("."));
        let folder = folder.display().to_string();
        let filled =
            |argv: &[String]| argv.iter().map(|part| part.replace("{dir}", &folder)).collect();
        let (generator, checker) = (filled(&own.generator), filled(&own.checker));
        Ok(OwnWorkload { generator, checker, ..own })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workload_files_are_loaded_and_validated() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("own.toml");
        let load = |text: &str| {
            std::fs::write(&path, text).unwrap();
            OwnWorkload::load(&path.display().to_string())
        };
        let fine = "name = \"own\"\ngenerator = [\"{dir}/g\"]\nmodel = \"set\"\n";
        let own = load(fine).unwrap();
        assert!(own.generator[0].ends_with("/g") && own.generator[0].starts_with('/'));
        for (text, expected) in [
            ("name = \"own\"\n", "missing field `generator`"),
            ("name = \"own\"\ngenerator = [\"g\"]\n", "give either a `checker`"),
            ("name = \"a,b\"\ngenerator = [\"g\"]\nmodel = \"set\"\n", "must be a word"),
            ("name = \"own\"\ngenerator = []\nmodel = \"set\"\n", "`generator` is empty"),
            ("name = \"own\"\nfly = 1\n", "own.toml:2:1: unknown field `fly`"),
        ] {
            let error = load(text).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        assert!(OwnWorkload::load("/no/such.toml").unwrap_err().contains("cannot read"));
        assert!(OwnWorkload::is_path("./own.toml") && !OwnWorkload::is_path("register"));
    }
}
