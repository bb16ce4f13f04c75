//! The cases of the Raft suite that a cell has run, and those that it has reached.

use std::collections::BTreeMap;

use crate::guide::Origin;
use crate::soak::store::log::Record;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cases(pub BTreeMap<String, CaseTally>);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct CaseTally {
    pub runs: u64,
    pub is_reached: bool,
    /// The first run that missed the situation, and why.
    pub miss: Option<(u64, String)>,
}

impl Cases {
    pub(super) fn add(&mut self, record: &Record) {
        let Some(Origin { case: Some(id), attempt: Some(_), .. }) = &record.origin else {
            return;
        };
        let case = self.0.entry(id.clone()).or_default();
        case.runs += 1;
        case.is_reached |=
            record.case_missed.is_none() && record.verdict != results::Overall::HarnessFailure;

        let miss = record.case_missed.clone().map(|why| (record.run, why));
        case.miss = case.miss.take().into_iter().chain(miss).min();
    }

    pub fn runs(&self) -> BTreeMap<String, u64> {
        self.0.iter().map(|(id, it)| (id.clone(), it.runs)).collect()
    }
}
