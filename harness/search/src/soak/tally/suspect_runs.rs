//! The undecided runs that saw something suspect, such as an endless loop or a node that never serves.
//!
//! `--max-undecided` allows runs that tested too little, and none of these. Each needs a known failure,
//! as a violation does.

use std::collections::BTreeMap;

use judge::signature::Signature;
use judge::triage::known::{Day, Known};

use super::Tally;
use super::groups::{RunSet, add_to};
use crate::soak::store::log::Record;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SuspectRuns {
    /// By signature, and by the index of the known failure that names it.
    all: BTreeMap<(Signature, Option<usize>), RunSet>,
    /// The runs that are undecided, and whose every suspicion has a known failure.
    pub accepted: u64,
}

impl Tally {
    pub(super) fn add_suspicions(&mut self, record: &Record, cell_name: &str) {
        for (entry, signature) in self.suspect_runs.add(record, &self.night.known, cell_name) {
            let accepted = self.accepted.entry(entry).or_default();
            accepted.runs += 1;
            *accepted.signatures.entry(signature).or_default() += 1;
        }
    }
}

impl SuspectRuns {
    /// Adds a run, and returns the known failures that name its suspicions.
    fn add(&mut self, record: &Record, known: &Known, cell_name: &str) -> Vec<(usize, Signature)> {
        let mut named = Vec::new();
        // The entry of one of the run's failures may list the check in `may_violate`.
        let findings = Vec::from_iter(record.suspicions.iter().chain(&record.causes));
        let parts = known.accept(&findings, &[], "", cell_name).parts;
        for (suspicion, part) in record.suspicions.iter().zip(parts) {
            let entry = part.entry.filter(|it| !known.failure[*it].pattern.shown_by.is_empty());
            let reason = suspicion.shown_reason().clone();
            let described = Record { reason, masked_reason: None, ..record.clone() };

            add_to(&mut self.all, (suspicion.signature.clone(), entry), &described);
            named.extend(entry.map(|it| (it, suspicion.signature.clone())));
        }
        self.accepted += u64::from(!named.is_empty() && named.len() == record.suspicions.len());
        named
    }

    /// Those that no known failure accepts today, each with the entry that has expired.
    pub fn unaccepted(
        &self,
        known: &Known,
        today: Day,
    ) -> impl Iterator<Item = (&Signature, Option<usize>, &RunSet)> {
        let all = self.all.iter().map(|((signature, entry), runs)| (signature, *entry, runs));
        all.filter(move |(_, entry, _)| entry.is_none_or(|it| known.failure[it].is_expired(today)))
    }
}
