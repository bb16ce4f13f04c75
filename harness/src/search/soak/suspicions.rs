//! The tally of a soak with `--base`: the findings that the base lacked, and what became of them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::judge::signature::Signature;
use crate::search::change::inquiry::Conclusion;
use crate::triage::attribution::Attribution;
use crate::triage::pair::Symptom;

/// The directory of their scenarios, within the soak's.
pub const FOLDER: &str = "suspicions";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Suspicion {
    pub run: u64,
    pub symptom: Symptom,
}

impl Suspicion {
    /// The scenario of its run, relative to the soak's directory.
    pub fn scenario(&self) -> PathBuf {
        format!("{FOLDER}/{}.toml", self.run).into()
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Suspicions {
    /// `None` until an inquiry has ended.
    all: BTreeMap<Suspicion, Option<Conclusion>>,
    /// In a merge: the directory of each run's shard.
    pub shards: BTreeMap<u64, PathBuf>,
}

impl Suspicions {
    /// Adds a run's `suspects` with this signature. A run that was not compared is suspect as a whole.
    pub fn raise(&mut self, run: u64, signature: &Signature, suspects: Option<&[Symptom]>) {
        let whole = [Symptom { signature: signature.clone(), key: None }];
        for symptom in suspects.unwrap_or(&whole).iter().filter(|it| it.signature == *signature) {
            self.all.entry(Suspicion { run, symptom: symptom.clone() }).or_default();
        }
    }

    /// Of several conclusions, an introduced failure counts first, and an undecided one last.
    pub fn conclude(&mut self, run: u64, conclusion: Conclusion) {
        let rank = |it: &Conclusion| (it.attribution != Attribution::Undecided, it.attribution);
        if let Some(own) = self.all.get_mut(&Suspicion { run, symptom: conclusion.symptom.clone() })
            && own.as_ref().is_none_or(|it| rank(it) < rank(&conclusion))
        {
            *own = Some(conclusion);
        }
    }

    pub fn of(
        &self,
        signature: &Signature,
    ) -> impl Iterator<Item = (&Suspicion, Option<&Conclusion>)> {
        let own = self.all.iter().filter(move |(it, _)| it.symptom.signature == *signature);
        own.map(|(suspicion, conclusion)| (suspicion, conclusion.as_ref()))
    }

    /// The worst result for a signature. Without a suspicion, the base had all its findings.
    pub fn attribution(&self, signature: &Signature) -> Attribution {
        let all = self.of(signature).map(|(_, it)| it.map(|it| it.attribution).unwrap_or_default());
        all.max().unwrap_or(Attribution::InBase)
    }

    /// The suspicions without a conclusion.
    pub fn open(&self) -> impl Iterator<Item = &Suspicion> {
        self.all.iter().filter(|(_, it)| it.is_none()).map(|(suspicion, _)| suspicion)
    }

    pub fn concluded(&self) -> usize {
        self.all.values().flatten().count()
    }
}
