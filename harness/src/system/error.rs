//! Why a system cannot be used.

use std::path::{Path, PathBuf};

/// Where a relative path counts from, in words: a scenario may lie elsewhere.
fn counted_from(path: &Path) -> String {
    let here = std::env::current_dir().ok().filter(|_| path.is_relative());
    here.map_or_else(String::new, |here| {
        format!("; the path was resolved relative to {}", here.display())
    })
}

/// Why a system cannot be used. All of these are configuration errors (exit code 2).
#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    /// Neither built in nor a file.
    #[error(
        "no system called `{name}`: the built-in ones are {built_in}; \
         for one of your own give the path of its system file, such as `./{name}.toml`"
    )]
    Unknown {
        /// What was asked for.
        name: String,
        /// Names of the built-in systems.
        built_in: String,
    },
    /// The file cannot be read.
    #[error("cannot read the system file {}: {source}{}", path.display(), counted_from(path))]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// The folder for what is built cannot be written.
    #[error(
        "cannot write to {}: {source}; set WHITEWATER_CACHE to use another directory",
        path.display()
    )]
    Cache { path: PathBuf, source: std::io::Error },
    /// The file's content is wrong. The text names file, line and column.
    #[error("{0}")]
    Malformed(String),
    /// Programs of `requires` are not installed; a line for each.
    #[error("{0}")]
    Missing(String),
    /// A placeholder that does not exist.
    #[error("unknown placeholder `{{{name}}}` in `{text}`: there are {known}")]
    Placeholder {
        name: String,
        /// Where it stands.
        text: String,
        /// Those that exist.
        known: String,
    },
    /// A command of the system file could not be run, or failed.
    #[error("the `{role}` command of system `{system}` failed: `{command}`: {why}")]
    Command {
        /// `build`, `describe`, `command`.
        role: &'static str,
        system: String,
        /// The command line.
        command: String,
        /// What happened.
        why: String,
    },
}
