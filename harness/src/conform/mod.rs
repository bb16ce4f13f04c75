//! `whitewater conform`: checks a system against the node contract, rule by rule.

mod contract;
pub mod raft;
mod report;

use std::path::Path;

use results::PartialSettings;
use tokio::runtime::Handle;

use crate::search::frontend::Frontend;
use crate::search::interrupts::Interrupts;
pub use contract::check;
pub use report::{Report, Row, Status};

/// The system to check, and the means to run it.
pub struct Request<'a> {
    /// The user's flags: system, mode, bugs, options and overrides. The seed is always set.
    pub scenario: PartialSettings,
    /// Parent directory for run directories.
    pub out: &'a Path,
    pub frontend: &'a dyn Frontend,
    pub runtime: &'a Handle,
    pub interrupts: &'a Interrupts,
}
