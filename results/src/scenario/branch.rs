//! The scenario keys `[[branch]]`, `heuristics` and `variants`. Like [`Overrides`](super::Overrides), they are
//! stored in `options` under reserved names.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{Mode, Resolved, Scenario};
use crate::{Error, Span};

pub(super) const BRANCH: &str = "@branch";
pub(super) const HEURISTICS: &str = "@heuristics";
pub(super) const VARIANTS: &str = "@variants";
/// The maximum number of branches in a scenario.
const BRANCHES_MAX: usize = 1_000;

/// A change of seed during a lockstep run. Times count from the start of the run, as in its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Branch {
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
    /// The number of a node, from 1, that a drawn fault hits at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strike: Option<u32>,
    /// Makes that fault a kill after so many effects or file operations. To reach that point, the
    /// nodes and the network keep their seed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub halt_after: Option<u32>,
}

impl Branch {
    /// A branch that redraws everything.
    pub fn new(at: Span, seed: u64) -> Branch {
        Branch { at, seed, keep_faults: false, heal_at: None, strike: None, halt_after: None }
    }
}

impl FromStr for Branch {
    type Err = Error;

    fn from_str(text: &str) -> Result<Branch, Error> {
        let invalid = || Error::setting(text, "TIME:SEED, such as `1.5s:7`");
        let (at, seed) = text.split_once(':').ok_or_else(invalid)?;
        Ok(Branch::new(at.parse()?, seed.parse().map_err(|_| invalid())?))
    }
}

/// Adds the keys of a scenario file to its `options`.
pub(super) fn stored(
    mut options: BTreeMap<String, Json>,
    branches: &[Branch],
    variants: Option<u32>,
) -> BTreeMap<String, Json> {
    options.extend((!branches.is_empty()).then(|| (BRANCH.to_owned(), json!(branches))));
    options.extend(variants.map(|count| (VARIANTS.to_owned(), count.into())));
    options
}

impl Scenario {
    /// The same with the key `heuristics`, unless that is `None`.
    #[must_use]
    pub fn with_heuristics(mut self, names: Option<Vec<String>>) -> Scenario {
        self.options.extend(names.map(|names| (HEURISTICS.to_owned(), names.into())));
        self
    }
}

impl Resolved {
    /// Its `[[branch]]` tables.
    pub fn branches(&self) -> Vec<Branch> {
        self.options.get(BRANCH).and_then(|it| Vec::deserialize(it).ok()).unwrap_or_default()
    }

    /// The same scenario with another branch. That replaces later ones, unless it keeps the faults.
    #[must_use]
    pub fn branched(&self, branch: Branch) -> Resolved {
        let mut branches = self.branches();
        branches.retain(|other| other.at < branch.at || branch.keep_faults);
        branches.push(branch);
        branches.sort_by_key(|branch| branch.at);
        Resolved { options: stored(self.options.clone(), &branches, None), ..self.clone() }
    }

    /// The same scenario with one seed throughout.
    #[must_use]
    pub fn unbranched(mut self) -> Resolved {
        self.options.remove(BRANCH);
        self
    }

    /// Its changes to the default heuristics, in order: `NAME` or `no-NAME`.
    pub fn heuristics(&self) -> Vec<String> {
        self.options.get(HEURISTICS).and_then(|it| Vec::deserialize(it).ok()).unwrap_or_default()
    }

    /// The same with other `heuristics`.
    #[must_use]
    pub fn with_heuristics(mut self, names: Vec<String>) -> Resolved {
        self.options.insert(HEURISTICS.to_owned(), names.into());
        self
    }

    /// The same with these branches, which are in order of time.
    #[must_use]
    pub fn with_branches(self, branches: &[Branch]) -> Resolved {
        let this = self.unbranched();
        Resolved { options: stored(this.options, branches, None), ..this }
    }

    /// The number of variations that it runs as a regression test.
    pub fn variants(&self) -> Option<u32> {
        u32::deserialize(self.options.get(VARIANTS)?).ok()
    }

    pub(super) fn check_branches(&self) -> Result<(), Error> {
        let branches = self.branches();
        let wanted = if !self.options.contains_key(BRANCH) {
            return Ok(());
        } else if self.mode != Mode::Lockstep {
            "possible without `mode = \"lockstep\"`".to_owned()
        } else if !(1..=BRANCHES_MAX).contains(&branches.len()) {
            format!("a list of 1 to {BRANCHES_MAX} tables with `at` and `seed`")
        } else if branches.iter().any(|it| it.heal_at.is_some_and(|heal_at| heal_at < it.at)) {
            "possible with `heal_at` before `at`".to_owned()
        } else if branches.iter().any(|it| it.strike.is_none() && it.halt_after.is_some()) {
            "possible with `halt_after` and no `strike`".to_owned()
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
    use crate::scenario::{Scenario, parse_toml};
    use crate::scenario_text::to_toml;

    fn read(text: &str) -> Result<Resolved, Error> {
        parse_toml::<Scenario>(text, Path::new("s.toml"))?.resolve()
    }

    #[test]
    fn branches_read_back_and_need_lockstep() {
        let text = "variants = 3\n[[branch]]\nat = \"2s\"\nseed = 5\nheal_at = \"3s\"\n";
        assert!(read(text).unwrap_err().to_string().contains("lockstep"));
        let scenario = read(&format!("mode = \"lockstep\"\n{text}")).unwrap();
        assert_eq!(scenario.variants(), Some(3));
        let early: Branch = "1.000000001s:18446744073709551615".parse().unwrap();
        assert_eq!(scenario.branched(early).branches(), [early]);
        let both = scenario.branched(Branch { keep_faults: true, ..early });
        assert_eq!(both.branches().iter().map(|it| it.seed).collect::<Vec<_>>(), [u64::MAX, 5]);
        assert_eq!(read(&to_toml(&both, &[])).unwrap(), both);
    }
}
