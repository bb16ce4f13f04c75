//! The tally of a soak with `--base`: the findings that the base lacked, and what became of them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use crate::judge::signature::Signature;
use crate::search::change::inquiry::Conclusion;
use crate::triage::attribution::Attribution;
use crate::triage::pair::Symptom;

/// The most open suspicions of a signature that get a scenario file, and that reports list.
pub const LISTED_MAX: usize = 100;

/// The scenario of a run with suspicions, relative to the soak's directory.
pub fn scenario_of(run: u64) -> PathBuf {
    format!("suspicions/{run}.toml").into()
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Suspicion {
    pub run: u64,
    pub symptom: Symptom,
}

/// The suspicions of one signature.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Case {
    pub open: BTreeSet<Suspicion>,
    pub concluded: BTreeMap<Suspicion, Conclusion>,
}

impl Case {
    /// The number of conclusions with this result.
    pub fn count(&self, wanted: Attribution) -> usize {
        self.concluded.values().filter(|it| it.attribution == wanted).count()
    }

    /// The worst result. Without a suspicion, the base had all the findings.
    pub fn attribution(&self) -> Attribution {
        let open = self.open.first().map(|_| Attribution::Undecided);
        let all = self.concluded.values().map(|it| it.attribution).chain(open);
        all.max().unwrap_or(Attribution::InBase)
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Suspicions {
    cases: BTreeMap<Signature, Case>,
    /// In a merge: the directory of each run's shard.
    pub shards: BTreeMap<u64, PathBuf>,
}

impl Suspicions {
    /// Adds a run's `suspects` with this signature. A run that was not compared is suspect as a whole.
    pub fn raise(&mut self, run: u64, signature: &Signature, suspects: Option<&[Symptom]>) {
        let whole = [Symptom { signature: signature.clone(), key: None }];
        for symptom in suspects.unwrap_or(&whole).iter().filter(|it| it.signature == *signature) {
            let case = self.cases.entry(signature.clone()).or_default();
            case.open.insert(Suspicion { run, symptom: symptom.clone() });
        }
    }

    /// Of several conclusions, an introduced failure counts first, and an undecided one last.
    pub fn conclude(&mut self, run: u64, conclusion: Conclusion) {
        let Some(case) = self.cases.get_mut(&conclusion.symptom.signature) else { return };
        let suspicion = Suspicion { run, symptom: conclusion.symptom.clone() };

        let rank = |it: &Conclusion| (it.attribution != Attribution::Undecided, it.attribution);
        let supersedes =
            case.concluded.get(&suspicion).is_some_and(|it| rank(it) < rank(&conclusion));
        if case.open.remove(&suspicion) || supersedes {
            case.concluded.insert(suspicion, conclusion);
        }
    }

    pub fn of(&self, signature: &Signature) -> &Case {
        static NONE: Case = Case { open: BTreeSet::new(), concluded: BTreeMap::new() };
        self.cases.get(signature).unwrap_or(&NONE)
    }

    pub fn cases(&self) -> impl Iterator<Item = &Case> {
        self.cases.values()
    }
}
