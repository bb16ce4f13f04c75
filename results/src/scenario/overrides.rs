//! The scenario keys `binary` and `[env]`, which override the system file.
//!
//! [`Scenario`](super::Scenario) and [`Resolved`](super::Resolved) are exhaustive, so they keep
//! these keys in `options`, under the reserved names `@binary` and `@env.NAME`.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use crate::Error;
use crate::power_loss::DiskModel;

const BINARY: &str = "@binary";
const DISK_MODEL: &str = "@disk_model";
const ENV: &str = "@env.";

/// A scenario's overrides of its system file.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Overrides {
    /// The path of the user's own build of the system.
    pub binary: Option<String>,
    /// Additional environment variables of the nodes.
    pub env: BTreeMap<String, String>,
    /// The states that power loss can leave in traced lockstep.
    pub disk_model: Option<DiskModel>,
}

impl Overrides {
    /// The values of both keys.
    pub fn new(binary: Option<String>, env: BTreeMap<String, String>) -> Overrides {
        Overrides { binary, env, ..Overrides::default() }
    }

    /// Sets `disk_model`.
    #[must_use]
    pub fn with_disk_model(self, disk_model: Option<DiskModel>) -> Overrides {
        Overrides { disk_model, ..self }
    }

    /// Reads the overrides from a scenario's `options`.
    pub fn of(options: &BTreeMap<String, Json>) -> Overrides {
        let text = |value: &Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let variable = |(name, value): (&String, &Json)| {
            Some((name.strip_prefix(ENV)?.to_owned(), text(value)))
        };
        Overrides::new(options.get(BINARY).map(text), options.iter().filter_map(variable).collect())
            .with_disk_model(options.get(DISK_MODEL).and_then(|it| it.as_str()?.parse().ok()))
    }

    /// A scenario's `options` with these overrides, which win over those that it has.
    pub fn over(&self, mut options: BTreeMap<String, Json>) -> BTreeMap<String, Json> {
        options.extend(self.binary.as_deref().map(|path| (BINARY.to_owned(), path.into())));
        for (name, value) in &self.env {
            options.insert(format!("{ENV}{name}"), value.as_str().into());
        }
        options.extend(self.disk_model.map(|it| (DISK_MODEL.to_owned(), it.to_string().into())));
        options
    }

    /// Whether an entry of `options` is an override rather than a node option.
    pub fn is_reserved(name: &str) -> bool {
        name == BINARY || name == DISK_MODEL || name.starts_with(ENV)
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
