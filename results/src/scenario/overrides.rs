//! Overrides of a system file.

use std::collections::BTreeMap;

use super::{ByzantineNodes, Settings};
use crate::Error;
use crate::power_loss::DiskModel;

/// The keys of [`Settings`] that override the system file, or that a replay's flags override.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Overrides {
    /// The path of the user's own build of the system.
    pub binary: Option<String>,
    /// Arguments that are appended to the nodes' command.
    pub args: Option<Vec<String>>,
    /// Additional environment variables of the nodes.
    pub env: BTreeMap<String, String>,
    /// The states that power loss can leave in lockstep under ptrace.
    pub disk_model: Option<DiskModel>,
    /// The version or path to which the nodes switch during the run.
    pub upgrade_to: Option<String>,
    /// Whether the nodes switch back after the upgrade.
    pub rollback: bool,
    /// Whether faults stay within `model.tolerates`, and the majority must make progress.
    pub availability: Option<bool>,
    /// The nodes that need not follow the protocol.
    pub byzantine: Option<ByzantineNodes>,
    /// Whether the Byzantine nodes have twins even if the `twins` fault is not selected.
    pub twins: bool,
    /// The initial state of the workload's objects, as `check --init` takes it.
    pub init: Option<String>,
    /// Whether a replay may execute files from the run directory. Never stored or read from a file.
    pub trust_embedded: bool,
}

impl Overrides {
    /// Overrides of `binary` and `[env]`.
    pub fn new(binary: Option<String>, env: BTreeMap<String, String>) -> Overrides {
        Overrides { binary, env, ..Overrides::default() }
    }

    /// Whether a value of `upgrade_to` is a path rather than a version.
    pub fn is_path(target: &str) -> bool {
        target.contains('/')
    }

    /// Checks that execve(2) can pass the variables.
    ///
    /// # Errors
    /// [`Error::Setting`] names the first invalid one.
    pub fn check(&self) -> Result<(), Error> {
        for (name, value) in &self.env {
            if name.is_empty() || name.contains(['=', '\0']) || value.contains('\0') {
                let wanted = "an environment variable: a name without `=`, and no NUL byte";
                return Err(Error::setting(&format!("{name:?} = {value:?}"), wanted));
            }
        }
        Ok(())
    }
}

impl Settings {
    /// The keys that override the system file.
    pub fn overrides(&self) -> Overrides {
        Overrides {
            binary: self.binary.clone(),
            args: self.args.clone(),
            env: self.env.clone(),
            disk_model: self.disk_model,
            upgrade_to: self.upgrade_to.clone(),
            rollback: self.rollback,
            availability: self.availability,
            byzantine: self.byzantine.clone(),
            twins: self.twins,
            init: self.init.clone(),
            trust_embedded: false,
        }
    }

    /// Replaces the keys that `overrides` sets, and adds to `[env]`.
    pub fn apply(&mut self, overrides: &Overrides) {
        let over = overrides.clone();
        self.binary = over.binary.or(self.binary.take());
        self.args = over.args.or(self.args.take());
        self.env.extend(over.env);
        self.disk_model = over.disk_model.or(self.disk_model);
        self.upgrade_to = over.upgrade_to.or(self.upgrade_to.take());
        self.rollback |= over.rollback;
        self.availability = over.availability.or(self.availability);
        self.byzantine = over.byzantine.or(self.byzantine.take());
        self.twins |= over.twins;
        self.init = over.init.or(self.init.take());
    }
}
