//! Episodes: short experiments that a run performs one after the other.

use serde::{Deserialize, Serialize};

use super::Settings;
use crate::Error;

/// The maximum number of episodes in a run.
const EPISODES_MAX: usize = 10_000;

/// An `[[episode]]` of a scenario file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Episode {
    /// A kind of operation, a test command, an operator action or a recovery.
    pub subject: String,
    /// The site or message inside the subject at which the rivals begin. Without one, the subject
    /// runs undisturbed, and the run records the points that it reaches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point: Option<String>,
    /// Kinds of operation, and at most one fault.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rivals: Vec<String>,
    /// The step that follows, to expose damage.
    #[serde(default)]
    pub aftermath: Aftermath,
}

/// What happens to the node of an episode's point once the cluster has recovered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Aftermath {
    /// Clients read from it.
    #[default]
    Read,
    /// Its replica is compared with the others.
    Compare,
    /// It is restarted.
    Restart,
    /// It becomes the leader.
    Lead,
}

impl Settings {
    /// The episodes; empty if `episode` is not set.
    pub fn episodes(&self) -> &[Episode] {
        self.episode.as_deref().unwrap_or_default()
    }

    pub(super) fn check_episodes(&self) -> Result<(), Error> {
        let all = self.episodes();
        let wanted = if all.len() > EPISODES_MAX {
            format!("a list of at most {EPISODES_MAX} tables")
        } else if !all.is_empty() && (!self.op.is_empty() || !self.fault.is_empty()) {
            "possible together with `[[op]]` or `[[fault]]`".to_owned()
        } else if all.iter().any(|it| it.point.is_none() && !it.rivals.is_empty()) {
            "possible with `rivals` and no `point`".to_owned()
        } else {
            return Ok(());
        };
        Err(Error::setting("[[episode]]", wanted))
    }
}
