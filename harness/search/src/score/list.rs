//! Reads the lists of known bugs on which `score` measures searches.
//!
//! An entry gives a bug's scenario, and says how to recognise the bug among a run's findings.
//! Without a list file, the bugs are the system's seeded ones (`--bug`).

use std::collections::BTreeSet;
use std::path::Path;

use judge::causes::findings;
use judge::signature::Signature;
use judge::triage::pattern::{FailurePattern, is_check};
use results::scenario::{Mode, parse_toml};
use results::{PartialSettings, RunVerdict, Settings};
use serde::{Deserialize, Serialize};

use crate::executor::frontend::Frontend;
use crate::run::Vocabulary;
use crate::run::resolve_for_search;

/// The reference node's list.
const REFERENCE: &str = include_str!("../../../../results/bugs/seeded.toml");
const FILE_BYTES_MAX: u64 = 1 << 20;
const NAME_BYTES_MAX: usize = 100;

/// A list file.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct List {
    /// Whether the system's seeded bugs that have no entry are included.
    seeded: bool,
    /// The default `ignore` of all entries.
    ignore: Vec<Signature>,
    /// The defaults of all entries.
    scenario: PartialSettings,
    bug: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: String,
    /// The checks or signatures that reveal it. By default, any do.
    #[serde(default)]
    shown_by: Vec<Signature>,
    /// The checks or signatures that never count.
    ignore: Option<Vec<Signature>>,
    /// Text that the finding's reason must contain.
    #[serde(default)]
    contains: String,
    #[serde(default)]
    scenario: PartialSettings,
}

/// A known bug, and how to recognise it.
#[derive(Clone, Debug, Serialize)]
pub struct Bug {
    pub name: String,
    pub scenario: Settings,
    /// The keys that the list or the flags set.
    #[serde(skip)]
    pub given: Vec<&'static str>,
    pattern: FailurePattern,
    /// The signatures of the system's other bugs.
    ignore: Vec<Signature>,
}

/// The name of a bug's directory.
pub(crate) fn folder_of(name: &str) -> String {
    name.replace(|it: char| !it.is_alphanumeric(), "-")
}

impl Bug {
    /// Whether its findings can be distinguished from those of other bugs in the same runs.
    pub fn is_distinct(&self) -> bool {
        !self.pattern.shown_by.is_empty() || !self.pattern.contains.is_empty()
    }

    /// The violated checks that count as finding it.
    pub fn shown_by(&self, verdict: &RunVerdict) -> Vec<String> {
        let mut found = findings(verdict);
        found.retain(|finding| {
            self.pattern.matches_finding(finding)
                && !self.ignore.iter().any(|it| finding.matches(it))
        });
        let mut names = Vec::from_iter(found.iter().map(|finding| finding.check.name.clone()));
        names.dedup();
        names
    }
}

impl List {
    /// Reads a file. Without one, the list is the seeded bugs of the system.
    ///
    /// # Errors
    /// The file is unreadable or invalid.
    pub fn read(path: Option<&Path>, flags: &PartialSettings) -> Result<List, String> {
        let is_reference = flags.system.as_ref().is_none_or(|it| *it == Settings::default().system);
        let text = match path {
            Some(path) if path.metadata().is_ok_and(|it| it.len() > FILE_BYTES_MAX) => {
                return Err(format!("{}: a list has at most 1 MiB", results::shown(path)));
            }
            Some(path) => std::fs::read_to_string(path)
                .map_err(|error| format!("cannot read {}: {error}", results::shown(path)))?,
            None if is_reference => REFERENCE.to_owned(),
            None => "seeded = true".to_owned(),
        };
        parse_toml(&text, path.unwrap_or(Path::new(""))).map_err(|error| error.to_string())
    }

    /// Resolves the entries. `flags` override their scenarios, and `flags.bug` selects entries by
    /// name.
    ///
    /// # Errors
    /// A name or a setting is wrong, or no bug is left.
    pub fn bugs(
        mut self,
        mut flags: PartialSettings,
        frontend: &dyn Frontend,
    ) -> Result<Vec<Bug>, String> {
        let wanted = flags.bug.take();
        let defaults = PartialSettings { mode: Some(Mode::Lockstep), ..PartialSettings::default() };
        let defaults = defaults.overlaid_by(self.scenario);
        let resolved = |own: PartialSettings| {
            let scenario = defaults.clone().overlaid_by(own).overlaid_by(flags.clone());
            resolve_for_search(PartialSettings { seed: None, ..scenario })
                .map_err(|error| error.to_string())
        };

        if self.seeded {
            let system =
                frontend.prepare(resolved(PartialSettings::default())?).map_err(|it| it.0)?;
            let listed = std::mem::take(&mut self.bug);
            let unlisted =
                system.seeded_bugs().filter(|it| listed.iter().all(|own| own.name != *it));
            self.bug.extend(unlisted.map(|name| Entry {
                name: name.to_owned(),
                shown_by: Vec::new(),
                ignore: None,
                contains: String::new(),
                scenario: PartialSettings::default(),
            }));
            self.bug.extend(listed);
        }

        let mut folders = BTreeSet::new();
        for Entry { name, .. } in &self.bug {
            if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.contains(',') {
                return Err(format!(
                    "`{name:.100}`: a name has 1 to {NAME_BYTES_MAX} bytes, and no comma"
                ));
            }
            if !folders.insert(folder_of(name)) {
                return Err(format!("the bug `{name}` is listed twice, apart from punctuation"));
            }
        }

        if let Some(unknown) =
            wanted.iter().flatten().find(|name| self.bug.iter().all(|it| it.name != **name))
        {
            return Err(format!("the list has no bug called `{unknown}`"));
        }
        self.bug.retain(|it| wanted.as_ref().is_none_or(|names| names.contains(&it.name)));
        if self.bug.is_empty() {
            return Err(
                "no bugs to score: the list has none, or the system no seeded ones".to_owned()
            );
        }

        let bug = |Entry { name, shown_by, ignore, contains, scenario }: Entry| {
            let given = [defaults.keys(), scenario.keys(), flags.keys()].concat();
            let scenario = resolved(scenario).map_err(|why| format!("{name}: {why}"))?;
            let ignore = ignore.unwrap_or_else(|| self.ignore.clone());
            let own = Vocabulary::of([&scenario]).checks;
            let pattern = FailurePattern { shown_by, may_violate: Vec::new(), contains };
            let ignored = ignore.iter().map(Signature::check);
            if let Some(unknown) = pattern.checks().chain(ignored).find(|it| !is_check(it, &own)) {
                return Err(format!("{name}: no check is called `{unknown}`"));
            }
            Ok(Bug { name, given, scenario, pattern, ignore })
        };
        self.bug.into_iter().map(bug).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::{Prepared, SetupError, UsageError};

    struct NoSystems;

    impl Frontend for NoSystems {
        fn step(&self, _: &str) {}
        fn note(&self, _: &str) {}
        fn error(&self, _: &str) {}
        fn set_up(&self, _: Settings) -> Result<Prepared, SetupError> {
            Err(UsageError("this list needs no build".to_owned()).into())
        }
    }

    fn names(file: &str) -> Vec<String> {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../results/bugs").join(file);
        let list = List::read(Some(&path), &PartialSettings::default()).unwrap();
        let bugs = list.bugs(PartialSettings::default(), &NoSystems).unwrap();
        bugs.into_iter().map(|it| it.name).collect()
    }

    #[test]
    fn the_shipped_lists_load_and_name_documented_bugs() {
        let found = include_str!("../../../../docs/evidence/bugs.md");
        let tests = include_str!("../../../../results/bugs/bugs.tsv");
        for name in names("published.toml") {
            assert!(tests.contains(&format!("\n{name}\t")), "{name} has no test");
        }
        for row in tests.lines().filter(|it| !it.starts_with('#')) {
            let columns: Vec<&str> = row.split('\t').collect();
            assert_eq!(columns.len(), 6, "{row}");
            assert!(found.contains(columns[0]), "bugs.md lacks {}", columns[0]);
        }
        assert!(names("real.toml").len() >= 20);
        let planted = include_str!("../../../../results/bugs/etcd-mutants/mutate.py");
        for name in names("etcd-mutants.toml") {
            assert!(planted.contains(&name), "{name}");
        }
    }
}
