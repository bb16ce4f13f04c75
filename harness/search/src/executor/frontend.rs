//! The interface through which a search reports progress and errors, and builds a system.
//!
//! The calling command supplies the implementation.

use results::Settings;

use crate::run::{Prepared, SetupError, UsageError};

/// Receives the diagnostics of a search.
pub trait Frontend: Sync {
    /// Announces a slow step.
    fn step(&self, text: &str);
    fn note(&self, text: &str);
    fn error(&self, text: &str);
    /// Loads and builds a system, showing the build output.
    fn set_up(&self, scenario: Settings) -> Result<Prepared, SetupError>;

    /// [`Frontend::set_up`], with every failure as a usage error.
    fn prepare(&self, scenario: Settings) -> Result<Prepared, UsageError> {
        Ok(self.set_up(scenario)?)
    }
}

/// Discards all diagnostics.
pub struct Silent;

impl Frontend for Silent {
    fn step(&self, _: &str) {}
    fn note(&self, _: &str) {}
    fn error(&self, _: &str) {}
    fn set_up(&self, scenario: Settings) -> Result<Prepared, SetupError> {
        Prepared::new_watched(scenario, &mut |_| ())
    }
}

/// Classifies an error as a usage or configuration error.
pub fn usage(error: impl ToString) -> UsageError {
    UsageError(error.to_string())
}
