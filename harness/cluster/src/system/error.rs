//! Errors in loading, building and describing a system.

use std::path::{Path, PathBuf};

/// For a relative path, a note that names the working directory. The user may expect the path to be
/// relative to the scenario file.
fn relative_path_note(path: &Path) -> String {
    let here = std::env::current_dir().ok().filter(|_| path.is_relative());
    here.map_or_else(String::new, |here| {
        format!("; the path was resolved relative to {}", here.display())
    })
}

/// A configuration error (exit code 2).
#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    /// The name is neither a built-in system nor a file.
    #[error("no system called `{name}`: {hint}")]
    Unknown { name: String, hint: String },
    #[error("cannot read the system file {}: {source}{}", path.display(), relative_path_note(path))]
    Unreadable { path: PathBuf, source: std::io::Error },
    /// The cache directory is not writable.
    #[error(
        "cannot write to {}: {source}; set WHITEWATER_CACHE to use another directory",
        path.display()
    )]
    Cache { path: PathBuf, source: std::io::Error },
    /// The system file is invalid. A parse error names the file, line and column.
    #[error("{0}")]
    Malformed(String),
    /// Programs of `requires` are not installed. The text has one line for each.
    #[error("{0}")]
    Missing(String),
    /// An unknown placeholder.
    #[error("unknown placeholder `{{{name}}}` in `{text}`: there are {known}")]
    Placeholder {
        name: String,
        /// The string that contains it.
        text: String,
        /// The defined placeholders.
        known: String,
    },
    /// A command of the system file could not be run, or failed.
    #[error("the `{role}` command of system `{system}` failed: `{command}`: {why}")]
    Command {
        /// `build`, `describe`, `command`.
        role: &'static str,
        system: String,
        command: String,
        why: String,
    },
}
