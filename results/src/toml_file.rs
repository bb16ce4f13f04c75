//! Parses TOML, with the position of an error.

use std::path::Path;

use crate::Error;
use crate::spelling::with_suggestion;

/// Parses a scenario, system file or other configuration. `T` should deny unknown fields.
///
/// # Errors
/// [`Error::Config`] with `path`, line and column.
pub fn parse_toml<T: serde::de::DeserializeOwned>(text: &str, path: &Path) -> Result<T, Error> {
    toml::from_str(text).map_err(|error| {
        let start = error.span().map_or(0, |span| span.start).min(text.len());
        let before = text.get(..start).unwrap_or(text);
        let line_start = before.rfind('\n').map_or(0, |at| at + 1);
        Error::Config {
            path: path.to_path_buf(),
            line: before.matches('\n').count() as u64 + 1,
            column: before[line_start..].chars().count() as u64 + 1,
            problem: with_suggestion(error.message()).trim_end().replace('\n', "; "),
        }
    })
}
