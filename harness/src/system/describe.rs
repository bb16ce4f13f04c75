//! Runs a system's `describe` command.

use std::process::Stdio;
use std::time::Duration;

use protocol::describe::Describe;

use super::{ElectionTimeouts, Places, System, SystemError};
use crate::host::command::run_within;

/// How long `describe` may take.
const DESCRIBE_LIMIT: Duration = Duration::from_mins(1);

/// What a system's `describe` command says.
#[derive(Clone, Debug)]
pub struct Description {
    /// What every version of the node contract has.
    pub describe: Describe,
    /// The election timeouts that nodes have whatever they are asked for.
    pub timing: Option<ElectionTimeouts>,
}

impl System {
    /// What the system says of itself; `None` if it has no `describe` command.
    ///
    /// # Errors
    /// The command cannot be run, fails, or prints something else.
    pub fn describe(&self, places: &Places) -> Result<Option<Describe>, SystemError> {
        Ok(self.description(places)?.map(|description| description.describe))
    }

    /// The same, with what is not part of [`Describe`].
    ///
    /// # Errors
    /// The command cannot be run, fails, or prints something else.
    pub fn description(&self, places: &Places) -> Result<Option<Description>, SystemError> {
        if self.describe.is_empty() {
            return Ok(None);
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
        let output = run_within(&argv, Stdio::null(), DESCRIBE_LIMIT).map_err(failed)?;
        if !output.status.success() {
            let stderr = String::from_utf8_lossy(&output.stderr);
            return Err(failed(format!("{}: {}", output.status, stderr.trim())));
        }
        let describe = serde_json::from_slice(&output.stdout)
            .map_err(|error| failed(format!("it did not print a describe object: {error}")))?;
        // A system may always have described something of its own under this name.
        let timing = serde_json::from_slice::<serde_json::Value>(&output.stdout)
            .ok()
            .and_then(|mut all| serde_json::from_value(all["timing"].take()).ok());
        Ok(Some(Description { describe, timing }))
    }
}
