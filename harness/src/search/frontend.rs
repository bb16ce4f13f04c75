//! The interface from a search to its user.

use results::Settings;

use crate::run::{Prepared, UsageError};

/// Receives the diagnostics of a search.
pub trait Frontend: Sync {
    /// Announces a slow step.
    fn step(&self, text: &str);
    fn note(&self, text: &str);
    fn error(&self, text: &str);
    /// Loads and builds a system, showing the build output.
    fn prepare(&self, scenario: Settings) -> Result<Prepared, UsageError>;
}

/// Classifies an error as a usage or configuration error.
pub fn usage(error: impl ToString) -> UsageError {
    UsageError(error.to_string())
}
