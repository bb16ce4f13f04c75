//! Runs a system's `describe` command.
//!
//! The command prints the system's capabilities as JSON: its transports, optional features, options
//! and deliberate bugs. A system file then need not repeat what the program itself knows.

use std::process::Stdio;
use std::time::Duration;

use protocol::describe::Describe;

use crate::host::command::run_within;
use crate::system::{ElectionTimeouts, Places, System, SystemError};

/// How long `describe` may take.
const DESCRIBE_TIMEOUT: Duration = Duration::from_mins(1);

/// The output of a system's `describe` command.
#[derive(Clone, Debug)]
pub struct Description {
    /// The fields common to all versions of the node contract.
    pub describe: Describe,
    /// The nodes' fixed election timeouts, which override the requested ones.
    pub timing: Option<ElectionTimeouts>,
}

impl System {
    /// Runs the `describe` command. `None` if the system has none.
    ///
    /// # Errors
    /// The command cannot be run, fails, or prints invalid output.
    pub fn describe(&self, places: &Places) -> Result<Option<Describe>, SystemError> {
        Ok(self.description(places)?.map(|description| description.describe))
    }

    /// Like [`System::describe`], but includes `timing`.
    ///
    /// # Errors
    /// The command cannot be run, fails, or prints invalid output.
    pub fn description(&self, places: &Places) -> Result<Option<Description>, SystemError> {
        if self.describe.is_empty() {
            return Ok(None);
        }
        if let Some(pack) = &places.relocation.pack {
            let recorded = serde_json::from_value(pack.listing.description.clone()).ok();
            return Ok(recorded.map(|(describe, timing)| Description { describe, timing }));
        }

        let mut argv = places.fill_all(&self.describe)?;
        if let Some(program) = self.find_program(&argv[0], places).filter(|_| !self.path.is_empty())
        {
            argv[0] = program.display().to_string();
        }
        let failed = |why: String| SystemError::Command {
            role: "describe",
            system: self.name.clone(),
            command: argv.join(" "),
            why,
        };
        let output = run_within(&argv, Stdio::null(), DESCRIBE_TIMEOUT).map_err(failed)?;
        if !output.status.success() {
            let stderr = String::from_utf8_lossy(&output.stderr);
            return Err(failed(format!("{}: {}", output.status, stderr.trim())));
        }
        let describe = serde_json::from_slice(&output.stdout)
            .map_err(|error| failed(format!("it did not print a describe object: {error}")))?;
        // Ignore a `timing` of another shape: it may be a custom field of an older system.
        let timing = serde_json::from_slice::<serde_json::Value>(&output.stdout)
            .ok()
            .and_then(|mut all| serde_json::from_value(all["timing"].take()).ok());
        Ok(Some(Description { describe, timing }))
    }
}
