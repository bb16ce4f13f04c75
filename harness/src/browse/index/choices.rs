//! The values that the viewer's filters offer: those that some run has.

use std::collections::{BTreeMap, BTreeSet};

use results::fault_group::Group;
use rusqlite::params_from_iter;

use super::Index;
use super::selection::Selection;

/// The distinct values among a set of runs.
#[derive(Debug, Default)]
pub struct Choices {
    pub verdicts: BTreeSet<String>,
    pub systems: BTreeSet<String>,
    /// The injected faults, and their groups.
    pub faults: BTreeSet<String>,
    /// The signatures, and the checks that were violated or undecided.
    pub findings: BTreeSet<String>,
}

impl Choices {
    /// The values of several sets of runs together.
    pub fn union<'a>(parts: impl Iterator<Item = &'a Choices>) -> Choices {
        let mut all = Choices::default();
        for part in parts {
            all.verdicts.extend(part.verdicts.iter().cloned());
            all.systems.extend(part.systems.iter().cloned());
            all.faults.extend(part.faults.iter().cloned());
            all.findings.extend(part.findings.iter().cloned());
        }
        all
    }
}

impl Index {
    /// The values of the selected runs, by the path of their soak, if they have one.
    pub fn choices(
        &self,
        selection: &Selection<'_>,
    ) -> rusqlite::Result<BTreeMap<Option<String>, Choices>> {
        let (clause, values) = selection.clause();
        let mut statement = self.db.prepare(&format!(
            "SELECT verdict, system, injected, violated, undecided, signatures, \
             (SELECT sources.path FROM sources WHERE sources.number = runs.source AND soak NOT NULL) \
             FROM runs WHERE {clause}"
        ))?;
        let mut rows = statement.query(params_from_iter(values))?;

        let mut by_soak: BTreeMap<Option<String>, Choices> = BTreeMap::new();
        while let Some(row) = rows.next()? {
            let [verdict, system, injected, violated, undecided, signatures, soak] =
                std::array::from_fn(|at| row.get_ref_unwrap(at).as_str().ok());
            let checks = [violated, undecided].into_iter().flatten();

            let choices = by_soak.entry(soak.map(str::to_owned)).or_default();
            add(&mut choices.verdicts, verdict);
            add(&mut choices.systems, system);
            add(&mut choices.faults, injected.unwrap_or_default().split_terminator(','));
            add(&mut choices.findings, checks.flat_map(|it| it.split_terminator(',')));
            add(&mut choices.findings, signatures.unwrap_or_default().lines());
        }

        for Choices { faults, .. } in by_soak.values_mut() {
            let groups = Vec::from_iter(faults.iter().filter_map(|it| Group::of_fault(it)));
            add(faults, groups.into_iter().map(Group::name));
        }
        Ok(by_soak)
    }
}

/// Nearly every value is known already, and is then not copied.
fn add<'a>(known: &mut BTreeSet<String>, values: impl IntoIterator<Item = &'a str>) {
    for value in values {
        if !known.contains(value) {
            known.insert(value.to_owned());
        }
    }
}
