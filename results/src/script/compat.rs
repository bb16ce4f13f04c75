//! Superseded parts of [`Expectation`].

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::Expectation;
use crate::Error;
use crate::toml_file::parse_toml;

/// The `[expect]` table without its signature.
#[deprecated(note = "use `Expectation`")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expect {
    /// The check that the scenario violates.
    pub violation: String,
}

impl Expectation {
    /// Reads the table of a scenario file, if it has one.
    ///
    /// # Errors
    /// [`Error::Io`]; [`Error::Config`] with line and column.
    #[deprecated(note = "use `PartialSettings::expect`")]
    pub fn read(path: &Path) -> Result<Option<Expectation>, Error> {
        #[derive(Deserialize)]
        struct File {
            expect: Option<Expectation>,
        }
        let text = std::fs::read_to_string(path).map_err(Error::io("read", path))?;
        parse_toml(&text, path).map(|file: File| file.expect)
    }
}
