//! The scenario table `[[branch]]`.

use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value as Json};

use super::{Mode, Settings};
use crate::{Error, Span};

/// The maximum number of forks in a scenario.
const FORKS_MAX: usize = 1_000;

/// A change of seed during a lockstep run. Times count from the start of the run, as in its
/// records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Fork {
    /// The run is unchanged before this time.
    pub at: Span,
    /// The seed of all later draws.
    pub seed: u64,
    /// Whether the fault schedule keeps its previous seed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_faults: bool,
    /// When the workload under faults ends, if that is before `time_limit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heal_at: Option<Span>,
}

impl Fork {
    /// A fork that reseeds all random choices, including the fault schedule.
    pub fn new(at: Span, seed: u64) -> Fork {
        Fork { at, seed, keep_faults: false, heal_at: None }
    }

    /// Reads the forks of a stored run or soak, without the keys that chose a fork's first fault.
    ///
    /// # Errors
    /// The value is no list of forks.
    pub fn read_stored<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Fork>, D::Error> {
        let current = |mut keys: Map<String, Json>| {
            keys.retain(|key, _| !["strike", "halt_after", "site"].contains(&key.as_str()));
            serde_json::from_value(keys.into()).map_err(serde::de::Error::custom)
        };
        Vec::deserialize(from)?.into_iter().map(current).collect()
    }
}

impl FromStr for Fork {
    type Err = Error;

    fn from_str(text: &str) -> Result<Fork, Error> {
        let invalid = || Error::setting(text, "TIME:SEED, such as `1.5s:7`");
        let (at, seed) = text.split_once(':').ok_or_else(invalid)?;
        Ok(Fork::new(at.parse()?, seed.parse().map_err(|_| invalid())?))
    }
}

impl Settings {
    /// These settings with `branch` added. Existing forks at or after `branch.at` are removed,
    /// unless `branch.keep_faults` is set.
    #[must_use]
    pub fn forked(&self, branch: Fork) -> Settings {
        let mut this = self.clone();
        this.branch.retain(|other| other.at < branch.at || branch.keep_faults);
        this.branch.push(branch);
        this.branch.sort_by_key(|branch| branch.at);
        this
    }

    /// These settings with one seed throughout.
    #[must_use]
    pub fn unforked(self) -> Settings {
        Settings { branch: Vec::new(), ..self }
    }

    pub(super) fn check_forks(&self) -> Result<(), Error> {
        let branches = &self.branch;
        let wanted = if branches.is_empty() {
            return Ok(());
        } else if self.mode != Mode::Lockstep {
            "possible without `mode = \"lockstep\"`".to_owned()
        } else if branches.len() > FORKS_MAX {
            format!("a list of 1 to {FORKS_MAX} tables with `at` and `seed`")
        } else if branches.iter().any(|it| it.heal_at.is_some_and(|heal_at| heal_at < it.at)) {
            "possible with `heal_at` before `at`".to_owned()
        } else {
            return Ok(());
        };
        Err(Error::setting("[[branch]]", wanted))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::scenario::{PartialSettings, parse_toml};

    fn read(text: &str) -> Result<Settings, Error> {
        parse_toml::<PartialSettings>(text, Path::new("s.toml"))?.resolve()
    }

    #[test]
    fn a_stored_fork_loses_its_first_fault_and_a_scenario_file_is_refused() {
        let stored = serde_json::json!({ "options": { "@branch": [{ "at": "1s", "seed": 5, "strike": 2 }] } });
        let stored: Settings = serde_json::from_value(stored).unwrap();
        assert_eq!(stored.branch, ["1s:5".parse().unwrap()]);

        let error = read("mode = 'lockstep'\nbranch = [{ at = '1s', seed = 5, strike = 2 }]");
        assert!(error.unwrap_err().to_string().contains("`strike`"));
    }

    #[test]
    fn branches_read_back_and_need_lockstep() {
        let text = "variants = 3\n[[branch]]\nat = \"2s\"\nseed = 5\nheal_at = \"3s\"\n";
        assert!(read(text).unwrap_err().to_string().contains("lockstep"));
        let scenario = read(&format!("mode = \"lockstep\"\n{text}")).unwrap();
        assert_eq!(scenario.variants, Some(3));
        let early: Fork = "1.000000001s:18446744073709551615".parse().unwrap();
        assert_eq!(scenario.forked(early).branch, [early]);
        let both = scenario.forked(Fork { keep_faults: true, ..early });
        assert_eq!(both.branch.iter().map(|it| it.seed).collect::<Vec<_>>(), [u64::MAX, 5]);
        assert_eq!(read(&both.to_toml(&[])).unwrap(), both);
    }
}
