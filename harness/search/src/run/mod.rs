//! Executes one scenario: resolves its defaults, prepares the system, drives runs and judges them.
//!
//! The steps are in `defaults`, `prepared` (validation and build), `plan` and `setup` (the parts of
//! one seed's run), `drive` and `execute`. Most other modules add methods to `Prepared` for one
//! feature.

mod admission;
mod antithesis;
mod api;
mod availability;
mod built;
mod byzantine;
mod case;
mod defaults;
mod derived;
mod drive;
mod execute;
mod faults;
mod gst;
mod hooks;
mod identity;
pub mod inputs;
mod links;
mod maelstrom;
mod notes;
mod open_cases;
pub mod page;
mod plan;
mod prepared;
mod profile;
mod provenance;
mod recorded;
mod repetitions;
mod same_image;
mod service_names;
mod setup;
mod suite;
mod surroundings;
pub mod symptom;
#[cfg(test)]
mod tests;
mod triggers;
mod untested;
mod used_files;
mod vocabulary;
mod wall_limit;
mod workloads;

pub use cluster::system::Backend;
pub use defaults::{make_absolute, resolve, resolve_standalone};
pub use defaults::{resolve_for_search, resolve_with_origins};
pub use execute::{Finished, Repeated, RunResult, storage_problem};
pub use hooks::Hooks;
pub use identity::FileStamps;
pub use open_cases::OpenCases;
pub use prepared::Prepared;
pub use profile::{is_scripted, overlaid};
pub use provenance::Provenance;
pub use setup::begins_ns;
pub use suite::RUNS_PER_CASE;
pub use vocabulary::Vocabulary;

/// The scenario or its system is invalid; exit code 2.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UsageError(pub String);

/// Why a system could not be prepared. Only `conform` distinguishes the cases.
#[derive(Debug)]
pub enum SetupError {
    /// Its `describe` command failed, which breaks the node contract.
    Describe(String),
    Usage(UsageError),
}

impl From<UsageError> for SetupError {
    fn from(error: UsageError) -> SetupError {
        SetupError::Usage(error)
    }
}

impl From<SetupError> for UsageError {
    fn from(error: SetupError) -> UsageError {
        match error {
            SetupError::Describe(why) => UsageError(why),
            SetupError::Usage(error) => error,
        }
    }
}
