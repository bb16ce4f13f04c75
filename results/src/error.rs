//! The crate's error type.

use std::path::{Path, PathBuf};

use crate::shown;

/// An error in a run's files or in user input. Each message is a lower-case fragment that names the
/// file and, if known, the line.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file operation failed.
    #[error("{}: cannot {doing}: {source}", shown(path))]
    Io {
        /// The operation, as in "cannot …".
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A line of a file is malformed.
    #[error("{}:{line}: {problem}", shown(path))]
    Line {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: u64,
        /// The problem, and the expected form.
        problem: String,
    },
    /// A scenario or another configuration file is invalid.
    #[error("{}:{line}:{column}: {problem}", shown(path))]
    Config {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: u64,
        /// The column in characters, from 1.
        column: u64,
        /// The problem, and the expected form.
        problem: String,
    },
    /// Reading was cancelled before the end of the file.
    #[error("{}: reading was interrupted", shown(path))]
    Stopped {
        /// The file.
        path: PathBuf,
    },
    /// A setting has an invalid value.
    #[error("`{text}` is not {wanted}")]
    Setting {
        /// The value.
        text: String,
        /// The expected form, as in "is not …".
        wanted: String,
    },
    /// A path is not a run directory.
    #[error("{}: not a run directory: {problem}", shown(path))]
    NotARun {
        /// The directory.
        path: PathBuf,
        /// The reason.
        problem: String,
    },
    /// A file of a run has a format version that this program does not read.
    #[error(
        "{}: {what} format {found}, but this program reads format {supported}; use a newer one",
        shown(path)
    )]
    Format {
        /// The file.
        path: PathBuf,
        /// The name of the format.
        what: &'static str,
        /// The version found.
        found: u32,
        /// The newest supported version.
        supported: u32,
    },
}

impl Error {
    /// Returns a `map_err` adapter for an operation on `path`. `doing` completes the phrase "cannot
    /// …".
    pub(crate) fn io(doing: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Error {
        let path = path.to_path_buf();
        move |source| Error::Io { doing, path, source }
    }

    pub(crate) fn line(path: &Path, line: u64, problem: impl Into<String>) -> Error {
        Error::Line { path: path.to_path_buf(), line, problem: problem.into() }
    }

    pub(crate) fn setting(text: &str, wanted: impl Into<String>) -> Error {
        Error::Setting { text: text.to_string(), wanted: wanted.into() }
    }
}
