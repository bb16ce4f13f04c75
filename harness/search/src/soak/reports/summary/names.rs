//! The entries of a summary for one run, one group of failures, or one cell.

use std::collections::BTreeSet;

use judge::triage::comparison::Objection;
use judge::triage::known::{Day, PlannedBug};
use judge::triage::pattern::FailurePattern;
use judge::triage::statistics::wilson;

use super::{
    CellSummary, CheckSummary, Example, GroupSummary, LISTED_MAX, PatternSummary, scenario_of,
};
use crate::soak::plan::Plan;
use crate::soak::reports::acceptance;
use crate::soak::tally::groups::{Group, GroupKey, RunSet};
use crate::soak::tally::{CheckTally, FailureRate, Tally};

/// Builds the parts of a summary that need the plan's cell names and scenarios.
pub(super) struct Names<'a> {
    pub plan: &'a Plan,
}

impl Names<'_> {
    fn name(&self, cell: usize) -> String {
        self.plan.cells.get(cell).map_or_default(|cell| cell.name.clone())
    }

    pub fn example(&self, set: &RunSet) -> Example {
        let first = &set.first;
        let origin = first.origin.as_ref().filter(|_| first.cell < self.plan.cells.len());
        Example {
            run: first.run,
            seed: first.seed,
            cell: self.name(first.cell),
            reason: first.reason.clone(),
            wording: first.wording.clone(),
            experiment: first.experiment.clone(),
            scenario: first.scenario(),
            seed_text: first.seed_text(),
            branch: origin.map(|it| it.of(&self.plan.scenario(first.cell))),
        }
    }

    pub fn group(&self, key: &GroupKey, group: &Group, tally: &Tally, today: Day) -> GroupSummary {
        let counts = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
        let runs = tally.counts.runs.max(group.all.count);
        let mut patterns: Vec<PatternSummary> = group
            .patterns
            .iter()
            .map(|(pattern, set)| PatternSummary {
                pattern: pattern.clone(),
                count: set.count,
                first: self.example(set),
            })
            .collect();
        patterns.sort_by_key(|pattern| u64::MAX - pattern.count);
        patterns.truncate(LISTED_MAX);

        let entries = tally.known().failure.iter().enumerate();
        let known = entries.filter(|(entry, _)| group.known.contains(entry));
        let (unaccepted, night) = (tally.unaccepted(group, today), &tally.night);
        let is_candidate = |planned @ PlannedBug { bug, cells, .. }: &&PlannedBug| {
            let shows = |it| FailurePattern::from(bug).matches_logged(it, &group.all.first.reason);
            !planned.is_accepted()
                && shows(&key.signature)
                && group.cells.keys().any(|it| cells.contains(&self.name(*it)))
        };
        let candidates = Vec::from_iter(self.plan.known_bugs.iter().filter(is_candidate));

        // A higher rate or a return needs a change to the existing entry, and no new one.
        let objection = tally.objection(group);
        let suggestions = match objection {
            Some(Objection::Worse { .. } | Objection::Back { .. }) => Vec::new(),
            _ => acceptance::suggestions(key, group, tally, &candidates),
        };
        let mut needs = BTreeSet::from_iter(group.shrink_result().map(|it| &it.steps));
        let splits =
            group.shrunk.values().filter(|it| it.shrunk.is_some() && needs.insert(&it.steps));

        let planned = group.failures.range(..crate::soak::store::log::Record::FIRST_RETRY);
        let clues = tally.contrast.clues(&key.signature).into_iter();

        GroupSummary {
            splits: splits.cloned().collect(),
            objection,
            remarks: acceptance::remarks(key, group, tally),
            edits: acceptance::edits(key, group, tally, &suggestions, today),
            suggestions,
            candidates: candidates.iter().map(|it| it.bug.name()).collect(),
            signature: key.signature.clone(),
            signatures: group.signatures.clone(),
            title: key.title(),
            checks: group.checks.iter().cloned().collect(),
            is_known: key.is_known,
            count: group.all.count,
            unsteered: FailureRate {
                failed: group.unsteered,
                runs: tally.cells.iter().map(|it| it.unsteered.runs).sum(),
            },
            counting: tally.counting(group, today),
            recurrence: night.after_reruns(&unaccepted),
            reruns_passed: unaccepted.iter().filter(|it| night.has_passed(it)).count() as u64,
            reruns_pending: unaccepted.iter().filter(|it| night.needs_rerun(it)).count() as u64,
            rate: group.all.count as f64 / runs.max(1) as f64,
            interval_95: wilson(counts(group.all.count), counts(runs)),
            first: self.example(&group.all),
            seeds: planned.take(LISTED_MAX).map(|(run, _)| self.plan.seed_of(*run)).collect(),
            cells: group.cells.keys().map(|cell| self.name(*cell)).collect(),
            systems: group.systems.clone(),
            clues: clues.filter(|it| it.fault().is_none_or(|it| group.may_need(it))).collect(),
            follows: None,
            rates: tally.rates(group),
            omitted: tally.omitted_for(key),
            patterns,
            known: known.map(|(_, known)| known.reason.clone()).collect(),
            kept: group.kept.as_ref().map(|it| it.folder.clone()),
            shrunk: group.shrink_result().cloned(),
        }
    }

    pub fn cell(&self, cell: usize, tally: &Tally) -> CellSummary {
        let of = &tally.cells[cell];
        let names = tally.night.setting.cells[cell]
            .checks
            .iter()
            .chain(of.violated.keys())
            .chain(of.undecided.keys());
        let mut names: Vec<&String> = names.collect();
        names.sort();
        names.dedup();

        let check = |name: &String| {
            let CheckTally { violations, known } =
                of.violated.get(name).copied().unwrap_or_default();
            let undecided = of.undecided.get(name).copied().unwrap_or_default();
            // A run and its rerun may both have violated the check.
            let (violations, known) = (violations.min(of.counts.runs), known.min(of.counts.runs));
            CheckSummary { name: name.clone(), violations, known, undecided }
        };

        CellSummary {
            name: self.name(cell),
            scenario: scenario_of(cell),
            runs: of.counts.runs,
            violations: of.counts.failed,
            undecided: of.counts.undecided,
            checks: names.into_iter().map(check).collect(),
            unchecked_properties: of.unchecked.clone().unwrap_or_default(),
            faults: of.faults.clone(),
        }
    }
}
