//! The scenario keys `binary`, `[env]`, `upgrade_to`, `rollback`, `disk_model`, `availability`,
//! `gst`, `init`, `byzantine` and `twins`.
//!
//! [`Scenario`](super::Scenario) and [`Resolved`](super::Resolved) are exhaustive, so they keep
//! these keys in `options`, under reserved names such as `@binary` and `@env.NAME`.

use std::collections::BTreeMap;

use serde::Deserialize as _;
use serde_json::{Value as Json, json};

use super::ByzantineNodes;
use super::branch::{BRANCH, HEURISTICS, VARIANTS};
use crate::power_loss::DiskModel;
use crate::{Error, Span};

const AVAILABILITY: &str = "@availability";
const BINARY: &str = "@binary";
const BYZANTINE: &str = "@byzantine";
const TWINS: &str = "@twins";
const DISK_MODEL: &str = "@disk_model";
const GST: &str = "@gst";
const INIT: &str = "@init";
const UPGRADE_TO: &str = "@upgrade_to";
const ROLLBACK: &str = "@rollback";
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
    /// The version or path to which the nodes switch during the run.
    pub upgrade_to: Option<String>,
    /// Whether they then switch back.
    pub rollback: bool,
    /// Whether faults stay within `model.tolerates`, and the majority must make progress.
    pub availability: Option<bool>,
    /// The nodes that are not held to the protocol.
    pub byzantine: Option<ByzantineNodes>,
    /// Whether they have twins even if no fault `twins` is selected.
    pub twins: bool,
    /// The initial state of the workload's objects, as `check --init` takes it.
    pub init: Option<String>,
    /// Whether a replay may execute files from the run directory. Never stored or read from a file.
    pub trust_embedded: bool,
}

impl Overrides {
    /// Overrides without an upgrade.
    pub fn new(binary: Option<String>, env: BTreeMap<String, String>) -> Overrides {
        Overrides { binary, env, ..Overrides::default() }
    }

    /// Sets `disk_model`.
    #[must_use]
    pub fn with_disk_model(self, disk_model: Option<DiskModel>) -> Overrides {
        Overrides { disk_model, ..self }
    }

    /// Sets `init`.
    #[must_use]
    pub fn with_init(self, init: Option<String>) -> Overrides {
        Overrides { init, ..self }
    }

    /// Sets `trust_embedded`.
    #[must_use]
    pub fn with_trust_embedded(self, trust_embedded: bool) -> Overrides {
        Overrides { trust_embedded, ..self }
    }

    /// The same with a rolling upgrade.
    #[must_use]
    pub fn with_upgrade(self, upgrade_to: Option<String>, rollback: bool) -> Overrides {
        Overrides { upgrade_to, rollback, ..self }
    }

    /// Whether a value of `upgrade_to` is a path rather than a version.
    pub fn is_path(target: &str) -> bool {
        target.contains('/')
    }

    /// The same with the key `availability`.
    #[must_use]
    pub fn with_availability(self, availability: Option<bool>) -> Overrides {
        Overrides { availability, ..self }
    }

    /// A scenario's `options` with the key `gst`, the global stabilisation time.
    pub fn with_gst(
        mut options: BTreeMap<String, Json>,
        gst: Option<Span>,
    ) -> BTreeMap<String, Json> {
        options.extend(gst.map(|gst| (GST.to_owned(), gst.to_string().into())));
        options
    }

    /// Removes the key `gst`. It abbreviates a `[[fault]]`, so a resolved scenario has that instead.
    pub fn take_gst(options: &mut BTreeMap<String, Json>) -> Option<Span> {
        options.remove(GST)?.as_str()?.parse().ok()
    }

    /// The same with the keys `byzantine` and `twins`.
    #[must_use]
    pub fn with_byzantine(self, byzantine: Option<ByzantineNodes>, twins: bool) -> Overrides {
        Overrides { byzantine, twins, ..self }
    }

    /// Reads the overrides from a scenario's `options`.
    pub fn of(options: &BTreeMap<String, Json>) -> Overrides {
        let text = |value: &Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let variable = |(name, value): (&String, &Json)| {
            Some((name.strip_prefix(ENV)?.to_owned(), text(value)))
        };
        Overrides::new(options.get(BINARY).map(text), options.iter().filter_map(variable).collect())
            .with_disk_model(options.get(DISK_MODEL).and_then(|it| it.as_str()?.parse().ok()))
            .with_upgrade(options.get(UPGRADE_TO).map(text), options.contains_key(ROLLBACK))
            .with_init(options.get(INIT).map(text))
            .with_availability(options.get(AVAILABILITY).and_then(Json::as_bool))
            .with_byzantine(
                options.get(BYZANTINE).and_then(|it| ByzantineNodes::deserialize(it).ok()),
                options.contains_key(TWINS),
            )
    }

    /// A scenario's `options` with these overrides, which win over those that it has.
    pub fn over(&self, mut options: BTreeMap<String, Json>) -> BTreeMap<String, Json> {
        options.extend(self.availability.map(|is_on| (AVAILABILITY.to_owned(), is_on.into())));
        options.extend(self.byzantine.as_ref().map(|it| (BYZANTINE.to_owned(), json!(it))));
        options.extend(self.init.as_deref().map(|init| (INIT.to_owned(), init.into())));
        options.extend(self.twins.then(|| (TWINS.to_owned(), true.into())));
        options.extend(self.binary.as_deref().map(|path| (BINARY.to_owned(), path.into())));
        options.extend(self.upgrade_to.as_deref().map(|to| (UPGRADE_TO.to_owned(), to.into())));
        options.extend(self.rollback.then(|| (ROLLBACK.to_owned(), true.into())));
        for (name, value) in &self.env {
            options.insert(format!("{ENV}{name}"), value.as_str().into());
        }
        options.extend(self.disk_model.map(|it| (DISK_MODEL.to_owned(), it.to_string().into())));
        options
    }

    /// Whether an entry of `options` is a scenario key rather than a node option.
    pub fn is_reserved(name: &str) -> bool {
        [AVAILABILITY, BINARY, DISK_MODEL, UPGRADE_TO, ROLLBACK, BRANCH, VARIANTS].contains(&name)
            || name == GST
            || [BYZANTINE, TWINS, HEURISTICS, INIT].contains(&name)
            || name.starts_with(ENV)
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
