//! One configuration of a soak (a *cell*): a combination of the values that `--vary` lists.
//!
//! A soak resumes an earlier one, uses its corpus or compares failures with it only if their cells
//! match. Defaults change between releases, so cells are compared by what the user gave.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cluster::secrets::{Quoting, seen};
use cluster::system::{System, built_in_names, split_version};
use results::{PartialSettings, Settings};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::run::inputs::normalized;

/// The keys whose defaults changed while plans did not record [`Given`].
const MOVED_DEFAULTS: [&str; 6] =
    ["heuristics", "rate", "time_limit", "fault_interval", "fault_duration", "recovery_limit"];

/// The keys whose values may be paths, or lists of them.
const PATHS: [&str; 3] = ["system", "workload", "upgrade_to"];

/// One combination of the varied values.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Cell {
    /// The varied values, such as `nodes=3 faults=kill`; `default` if nothing is varied.
    pub name: String,
    /// The scenario of its runs, without a seed.
    pub scenario: Settings,
    /// Absent in old plans.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given: Option<Given>,
    /// The directory to which its paths are relative; absent in old plans.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory: Option<String>,
    /// The list `heuristics` as a stored plan has it. Earlier versions kept the order of its items, on
    /// which the name of the cell's corpus depends.
    #[serde(skip)]
    pub stored_heuristics: Option<Json>,
}

/// The settings that do not come from whitewater's defaults.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Given {
    /// The keys of the scenario file and the flags, except `binary` and `seed`.
    keys: Json,
    /// The defaults in the user's own system file.
    system: Json,
}

impl Given {
    /// Without the paths, which the scenarios have too.
    fn pathless(&self) -> Given {
        let mut given = self.clone();
        given
            .keys
            .as_object_mut()
            .into_iter()
            .for_each(|it| it.retain(|key, _| !PATHS.contains(&key.as_str())));
        given
    }

    pub fn of(scenario: &PartialSettings) -> Given {
        let set = |it: &PartialSettings| -> Json {
            let (all, keys) = (json!(it), it.keys().into_iter());
            let keys = keys.filter(|key| !["binary", "seed"].contains(key));
            keys.map(|key| (key, without_empty_fields(all[key].clone()))).collect()
        };

        let is_own = |name: &&String| {
            let (system, _version) = split_version(name);
            !built_in_names().contains(&system)
        };
        let system = scenario.system.as_ref().filter(is_own).and_then(|it| System::load(it).ok());
        let tables = system.into_iter().flat_map(|it| [it.defaults, it.search_defaults]).flatten();
        Given { keys: set(scenario), system: tables.map(|it| set(&it)).collect() }
    }
}

/// Shards may reach the same scenario with different flags.
impl PartialEq for Cell {
    fn eq(&self, other: &Cell) -> bool {
        (&self.name, &self.scenario) == (&other.name, &other.scenario)
    }
}

impl Cell {
    /// The keys in which the two scenarios differ, except `binary`, secrets and the spelling of paths.
    pub fn differences(&self, other: &Cell) -> BTreeSet<String> {
        [self, other].iter().for_each(|it| seen::add(&it.scenario));

        // A stored scenario has some keys among the options, with the prefix `@`.
        let fields = |cell: &Cell| {
            let mut all = without_secrets(json!(cell.scenario));
            let options = all["options"].take();
            let all = [all, options].into_iter().flat_map(|it| it.as_object().cloned()).flatten();
            BTreeSet::from_iter(all.map(|(key, value)| (key.replace('@', ""), value.to_string())))
        };

        let keys = (&fields(self) ^ &fields(other)).into_iter().map(|(key, _)| key);
        keys.filter(|key| key != "binary" && !self.names_same_files(other, key)).collect()
    }

    fn names_same_files(&self, other: &Cell, key: &str) -> bool {
        let [own, its] = [self, other].map(|cell| {
            let Settings { system, workload, upgrade_to, .. } = &cell.scenario;
            let values = [Some(system), Some(workload), upgrade_to.as_ref()];
            let list = values[PATHS.iter().position(|it| *it == key)?]?;
            Some(Vec::from_iter(list.split(',').map(|it| cell.spellings(it.trim()))))
        });
        let Some((own, its)) = own.zip(its) else { return false };
        own.len() == its.len()
            && own.iter().zip(&its).all(|(own, its)| own.iter().any(|it| its.contains(it)))
    }

    /// A path in its canonical form, and relative to the working directory, which moves with a checkout.
    fn spellings(&self, name: &str) -> [PathBuf; 2] {
        let directory =
            std::path::absolute(self.directory.as_deref().unwrap_or(".")).unwrap_or_default();
        let (path, plain) = (directory.join(name), normalized(&directory.join(name)));
        let relative = plain.strip_prefix(&directory).map_or(name.into(), Path::to_owned);
        [path.canonicalize().unwrap_or(plain), relative]
    }

    /// The settings that end the comparison with an earlier cell. Heuristics that whitewater chose do not.
    pub fn changes_since(&self, earlier: &Cell) -> BTreeSet<String> {
        let mut keys = self.differences(earlier);
        let given = |it: &Given| without_secrets(json!(it.pathless()));
        let [own, its] = [self, earlier].map(|it| it.given.as_ref().map(given));
        if own.is_some() && own == its {
            keys.remove("heuristics");
        }
        keys
    }

    /// Whether this cell can use the corpus of an earlier one.
    pub fn inherits(&self, earlier: &Cell) -> bool {
        let differences = self.differences(earlier);
        let Some(now) = self.given.as_ref().filter(|_| !differences.is_empty()) else {
            return differences.is_empty();
        };

        differences.iter().map(String::as_str).all(|key| match &earlier.given {
            Some(then) => {
                without_secrets(then.keys.clone()) == without_secrets(now.keys.clone())
                    && !["mode", "nodes", "workload"].contains(&key)
            }
            None => MOVED_DEFAULTS.contains(&key) && now.keys.get(key).is_none(),
        })
    }

    /// Whether an interrupted soak of the earlier cell does what this one asks for.
    pub fn resumes(&self, earlier: &Cell) -> bool {
        let tables = self.given.iter().flat_map(|it| it.system.as_array()).flatten();
        let is_default = |key: &String| tables.clone().all(|it| it.get(key).is_none());
        match &earlier.given {
            Some(_) => self == earlier || self.given == earlier.given,
            None => self.inherits(earlier) && self.differences(earlier).iter().all(is_default),
        }
    }
}

/// The earlier soak may be a masked copy.
fn without_secrets(value: Json) -> Json {
    serde_json::from_str(&seen::mask().record(&value.to_string(), Quoting::Numbers))
        .unwrap_or(value)
}

/// Removes the fields that are null or empty, so that those which a version adds change nothing.
fn without_empty_fields(json: Json) -> Json {
    let Json::Object(fields) = json else { return json };
    let fields = fields.into_iter().map(|(key, value)| (key, without_empty_fields(value)));
    fields.filter(|(_, it)| ![json!(null), json!([]), json!({})].contains(it)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cell(given: Option<&str>, resolved: &str) -> Cell {
        let keys = |text| toml::from_str::<PartialSettings>(text).unwrap();
        let given = given.map(|it| Given::of(&keys(it)));
        Cell {
            name: "default".into(),
            scenario: keys(resolved).resolve().unwrap(),
            given,
            directory: None,
            stored_heuristics: None,
        }
    }

    #[test]
    fn a_changed_default_continues_a_cell_but_a_changed_request_does_not() {
        let (recover, slow, calm) = ("heuristics = ['recover']", "rate = 1.0", "faults = []");
        for (earlier, now, continues) in [
            (cell(Some(""), ""), cell(Some(""), "clients = 2"), true),
            (cell(None, ""), cell(Some(""), recover), true),
            (cell(Some(""), slow), cell(Some(slow), slow), true),
            (cell(Some(calm), calm), cell(Some(""), ""), false),
            (cell(None, calm), cell(Some(""), ""), false),
            (cell(None, ""), cell(Some(slow), slow), false),
        ] {
            assert_eq!([now.inherits(&earlier), now.resumes(&earlier)], [continues; 2], "{now:?}");
        }
    }

    #[test]
    fn another_spelling_of_a_path_is_no_change() {
        let at = |directory: &str, system: &str| Cell {
            directory: Some(directory.to_owned()),
            ..cell(None, &format!("system = '{system}'"))
        };
        for (directory, system, changes) in [
            ("/a/b", "./x.toml", 0),
            ("/a", "b/x.toml", 0),
            ("/a/b/c", "../x.toml", 0),
            ("/moved", "/moved/x.toml", 0),
            ("/a/b", "c/x.toml", 1),
        ] {
            assert_eq!(
                at(directory, system).changes_since(&at("/a/b", "x.toml")).len(),
                changes,
                "{system}"
            );
        }
    }
}
