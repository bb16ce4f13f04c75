//! The scenario table `[[branch]]`.

use std::collections::BTreeSet;
use std::str::FromStr;
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Deserializer, Serialize};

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
    /// The node, numbered from 1, on which a random fault is injected at the fork time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strike: Option<u32>,
    /// Turns the `strike` fault into a kill after this many step effects (protocol lockstep) or
    /// file operations (traced lockstep). The nodes and the network keep their previous seed, so
    /// that the run still reaches that crash point.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub halt_after: Option<u32>,
    /// Turns the `strike` fault into a stall at this site, with rivals (events that are injected
    /// during the stall). As with `halt_after`, the nodes and the network keep their previous seed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<SiteName>,
}

/// The name of a site. It is interned, because a [`Fork`] is `Copy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline))]
pub struct SiteName(&'static str);

impl SiteName {
    /// Interns a name. Each distinct name stays allocated until the process exits.
    pub fn new(name: &str) -> SiteName {
        static NAMES: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
        let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
        let name = names.get(name).copied().unwrap_or_else(|| Box::leak(name.into()));
        names.insert(name);
        SiteName(name)
    }

    /// The name.
    pub fn as_str(self) -> &'static str {
        self.0
    }
}

impl<'de> Deserialize<'de> for SiteName {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<SiteName, D::Error> {
        String::deserialize(from).map(|name| SiteName::new(&name))
    }
}

impl Fork {
    /// A fork that reseeds all random choices, including the fault schedule.
    pub fn new(at: Span, seed: u64) -> Fork {
        let (heal_at, strike, halt_after, site) = (None, None, None, None);
        Fork { at, seed, keep_faults: false, heal_at, strike, halt_after, site }
    }

    /// Whether the fork injects its fault at a crash point or a site. The run must then still
    /// reach that point after the fork time.
    pub fn has_point(&self) -> bool {
        self.halt_after.is_some() || self.site.is_some()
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
        } else if branches.iter().any(|it| it.strike.is_none() && it.has_point()) {
            "possible with `halt_after` or `site`, and no `strike`".to_owned()
        } else if branches.iter().any(|it| it.halt_after.is_some() && it.site.is_some()) {
            "possible with both `halt_after` and `site`".to_owned()
        } else if branches.iter().any(|it| it.strike == Some(0)) {
            "possible with `strike = 0`: nodes count from 1".to_owned()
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
