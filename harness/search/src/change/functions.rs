//! The functions that a change touched, and the runs that reached them.
//!
//! A soak with `--base` says little about code that it did not execute. The functions that differ
//! between the two binaries are therefore looked up in its code coverage.

use std::collections::{BTreeMap, BTreeSet};

use cluster::words::plural;
use results::code_coverage::CodeCoverage;
use serde::{Deserialize, Serialize};

use crate::run::Prepared;

/// The difference between the binaries of two builds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Functions {
    /// The candidate's new and changed functions.
    pub changed: BTreeSet<String>,
    /// Whether the binaries differ, although no function does.
    pub has_other_data: bool,
    /// Why the binaries cannot be compared.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Reach {
    pub name: String,
    /// Null if coverage does not watch the function.
    pub runs: Option<u64>,
}

impl Functions {
    pub fn add(&mut self, base: &Prepared, candidate: &Prepared) {
        let [old, new] = [base, candidate].map(Prepared::class_path);
        let compared = match base.product().zip(candidate.product()) {
            _ if !old.is_empty() && !new.is_empty() => {
                let selection = candidate.declarations().0.sites.of_classes();
                tracer::jvm::changes(&old, &new, &selection).map_err(|it| it.to_string())
            }
            Some((old, new)) => tracer::symbols::changes(&old, &new).map_err(|it| it.to_string()),
            None => Err("the nodes run in an interpreter or an image".to_owned()),
        };

        match compared {
            Ok(changes) => {
                self.changed.extend(changes.functions.into_iter().map(|it| it.name));
                self.has_other_data |= changes.has_other_data || changes.removed > 0;
            }
            Err(why) => self.problem = Some(why),
        }
    }

    /// The changed functions: first those that no run reached, and last the unwatched ones.
    pub fn reach(&self, coverage: &CodeCoverage) -> Vec<Reach> {
        // Of several functions with one name, the changed one may be the rarest.
        let mut fewest = BTreeMap::new();
        for (name, runs) in coverage.runs_by_function().filter(|(it, _)| self.changed.contains(*it))
        {
            fewest.entry(name).and_modify(|it| *it = runs.min(*it)).or_insert(runs);
        }

        let reach =
            |name: &String| Reach { name: name.clone(), runs: fewest.get(&**name).copied() };
        let mut all = Vec::from_iter(self.changed.iter().map(reach));
        all.sort_by_key(|it| it.runs.unwrap_or(u64::MAX));
        all
    }

    /// What the runs were worth, as a clause.
    pub fn headline(&self, reach: &[Reach]) -> String {
        let count = |runs| reach.iter().filter(|it| it.runs == runs).count();
        let (unwatched, all) = (count(None), plural(reach.len() as u64, "changed function"));
        let reached = reach.len() - unwatched - count(Some(0));

        match &self.problem {
            Some(why) => format!("the changed functions are unknown: {why}"),
            None if reach.is_empty() && self.has_other_data => {
                "the two executables differ, but in no function".to_owned()
            }
            None if reach.is_empty() => "the two executables have the same code".to_owned(),
            None if unwatched == reach.len() => format!("coverage does not watch the {all}"),
            None if unwatched > 0 => {
                format!("runs reached {reached} of {all}, and coverage does not watch {unwatched}")
            }
            None => format!("runs reached {reached} of {all}"),
        }
    }
}
