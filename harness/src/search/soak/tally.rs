//! Aggregates the runs of a soak. The result does not depend on the order in which they are added.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use results::Overall;
use results::code_coverage::CodeCoverage;
use results::coverage::Coverage;

use super::contrast::Contrast;
use super::effort::Effort;
use super::groups::{Accepted, FirstRun, Group, GroupKey, PATTERNS_MAX, RunSet, add_to};
use super::ineffective::Ineffective;
use super::known::{Acceptance, Day, Known};
use super::log::{Earlier, FaultTally, Faults, Record, ShrinkResult};
use super::observe::Thresholds;
use super::pattern;
use super::plan::Plan;
use super::versions::{Failure, Versions};
use crate::judge::Disruption;
use crate::judge::keep_unchecked;
use crate::judge::signature::Signature;
use crate::nemesis;
use crate::search::guide::Origin;
use crate::search::recurrence::Presence;
use crate::search::statistics::Counts;

/// The failures and the runs of each version; empty unless the soak tested several.
pub type Rates = BTreeMap<String, (u64, u64)>;

/// The totals of one cell.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CellTally {
    pub counts: Counts,
    /// The runs that no search steered.
    pub unsteered: Counts,
    /// The work of the runs without episodes, and of those with them.
    pub effort: [Effort; 2],
    /// By frequent failure and by fault: the runs that omitted it.
    pub omitted: BTreeMap<(Signature, String), u64>,
    /// Every check that appeared in its runs.
    pub checks: BTreeSet<String>,
    /// By check: the runs that violated it, and how many of them are known failures.
    pub violated: BTreeMap<String, (u64, u64)>,
    /// By check: the runs in which it was undecided.
    pub undecided: BTreeMap<String, u64>,
    /// The protocol properties that no run checked.
    pub unchecked: Option<BTreeSet<String>>,
    /// Runs in which a known failure left nearly nothing tested.
    pub untested: u64,
    /// Whether its scenario asks for faults.
    wants_faults: bool,
    /// `None` if no record has fault counts.
    pub faults: Option<Faults>,
    /// Whether a decided run had an effective fault, or has an older record without fault counts.
    may_have_had_fault: bool,
    /// Whether its scenario has scripted faults, which every run must test.
    has_script: bool,
    /// By the version of the system. Empty if the scenario has scripted faults.
    ineffective: BTreeMap<String, Ineffective>,
}

impl CellTally {
    /// Whether the cell requests faults and has decided runs, but none with an effective fault.
    pub fn lacks_faults(&self) -> bool {
        let Counts { runs, undecided, harness_failed, .. } = self.counts;
        self.wants_faults && !self.may_have_had_fault && runs > undecided + harness_failed
    }

    fn add_faults(&mut self, record: &Record) {
        if let Some(faults) = &record.faults {
            add_faults(self.faults.get_or_insert_default(), faults);
        }
        if !self.has_script {
            self.ineffective.entry(record.system.clone()).or_default().add(record);
        }
        let had_fault = record.faults.as_ref().is_none_or(|it| FaultTally::total(it).effective > 0);
        self.may_have_had_fault |=
            had_fault && matches!(record.verdict, Overall::Valid | Overall::Violation);
    }
}

/// Adds counts by kind.
pub fn add_faults(all: &mut Faults, more: &Faults) {
    for (kind, counts) in more {
        let sum = all.entry(kind.clone()).or_default();
        *sum = sum.and(*counts);
    }
}

/// The totals of a soak.
#[derive(Clone, Debug, PartialEq)]
pub struct Tally {
    pub counts: Counts,
    pub cells: Vec<CellTally>,
    /// Successful operations.
    pub ok: u64,
    /// Successful operations between a run's first effective fault and its last heal; `None` if no
    /// record has the count.
    pub ok_under_faults: Option<u64>,
    pub disruption: Option<Disruption>,
    /// The distinct caveats of the runs, up to a limit.
    pub caveats: BTreeSet<String>,
    /// By the index of the entry in the known failures.
    pub accepted: BTreeMap<usize, Accepted>,
    /// The failed runs, grouped by signature.
    pub groups: BTreeMap<GroupKey, Group>,
    /// The undecided runs, grouped by their undecided checks.
    pub undecided: BTreeMap<Vec<String>, RunSet>,
    pub harness_failures: Option<RunSet>,
    /// By the version of the system under test.
    pub systems: BTreeMap<String, Counts>,
    /// When the newest run ended.
    pub last_unix_ms: u64,
    /// Runs with a known failure in which another check is undecided.
    pub known_undecided: u64,
    /// `None` if no run recorded what it exercised.
    pub exercised: Option<Coverage>,
    /// The functions reached. Summaries share the table, which is large.
    pub code_coverage: Arc<CodeCoverage>,
    pub contrast: Contrast,
    /// `None` without an earlier soak.
    pub earlier: Option<Earlier>,
    /// The cell, origin and verdict of each retry of their failures, by run number.
    pub retries: BTreeMap<u64, (usize, Origin, Overall)>,
    pub versions: Versions,
    /// The number of new states in each second of Unix time; `None` outside the guided search.
    pub discoveries: Option<BTreeMap<u64, u64>>,
    /// Runs that were branches.
    pub branches: u64,
    /// Branches and runs of episodes that were undecided only because they were vacuous. The search
    /// chose their length and their faults, so they do not count against the scenario.
    pub vacuous_branches: u64,
    /// `None` if no record has a CPU time.
    pub cpu_ms: Option<u64>,
    /// The origins of failed branches by run number, which their reruns need.
    pub failed_branches: BTreeMap<u64, Origin>,
    known: Known,
}

impl Tally {
    /// An empty tally for a plan, whose known bugs are added to `known`.
    pub fn of(plan: &Plan, known: Known) -> Tally {
        let mut tally = Tally::new(plan.cells.len(), known.with_bugs(&plan.known_bugs));
        for (tally, cell) in tally.cells.iter_mut().zip(&plan.cells) {
            tally.wants_faults = nemesis::are_requested(&cell.scenario);
            tally.has_script = !cell.scenario.fault.is_empty();
        }
        tally
    }

    /// An empty tally with this number of cells.
    pub fn new(cells: usize, known: Known) -> Tally {
        Tally {
            counts: Counts::default(),
            cells: vec![CellTally::default(); cells],
            ok: 0,
            ok_under_faults: None,
            disruption: None,
            caveats: BTreeSet::new(),
            accepted: BTreeMap::new(),
            groups: BTreeMap::new(),
            undecided: BTreeMap::new(),
            harness_failures: None,
            systems: BTreeMap::new(),
            last_unix_ms: 0,
            known,
            known_undecided: 0,
            exercised: None,
            code_coverage: Arc::default(),
            contrast: Contrast::default(),
            earlier: None,
            retries: BTreeMap::new(),
            versions: Versions::default(),
            discoveries: None,
            branches: 0,
            vacuous_branches: 0,
            cpu_ms: None,
            failed_branches: BTreeMap::new(),
        }
    }

    /// The number of undecided runs that [`Ineffective`] exempts from `--max-undecided`.
    pub fn ineffective_runs(&self) -> u64 {
        self.cells.iter().flat_map(|cell| cell.ineffective.values()).map(Ineffective::exempt).sum()
    }

    pub fn known(&self) -> &Known {
        &self.known
    }

    pub fn add(&mut self, record: &Record, cell_name: &str) {
        self.counts.add(record.verdict);
        self.branches +=
            u64::from(record.origin.as_ref().is_some_and(|it| !it.branches.is_empty()));
        self.add_cpu_time(record);
        self.ok = self.ok.saturating_add(record.ok);
        if let Some(ok) = record.ok_under_faults {
            self.ok_under_faults = Some(self.ok_under_faults.unwrap_or(0).saturating_add(ok));
        }

        if let Some(new) = record.new_states {
            let discoveries = self.discoveries.get_or_insert_default();
            if new > 0 {
                let sum = discoveries.entry(record.ended_unix_ms / 1_000).or_default();
                *sum = sum.saturating_add(new);
            }
        }

        Disruption::add(&mut self.disruption, record.disruption);
        if let Some(counts) = &record.exercised {
            self.exercised.get_or_insert_default().add_counts(counts);
        }
        self.systems.entry(record.system.clone()).or_default().add(record.verdict);
        self.last_unix_ms = self.last_unix_ms.max(record.ended_unix_ms);

        if let Some(cell) = self.cells.get_mut(record.cell) {
            cell.counts.add(record.verdict);
            if !record.is_steered && record.origin.is_none() {
                cell.unsteered.add(record.verdict);
            }
            cell.add_faults(record);
            if let Some((syscalls, has_episodes)) = record.work {
                cell.effort[usize::from(has_episodes)].add(syscalls);
            }
            for omitted in record.omitted.clone() {
                *cell.omitted.entry(omitted).or_default() += 1;
            }
            for check in &record.undecided {
                *cell.undecided.entry(check.clone()).or_default() += 1;
            }
        }

        match record.verdict {
            Overall::Valid => self.versions.add(record),
            Overall::Violation => {
                let acceptance = self.known.accept(record, cell_name);
                self.add_failure(record, &acceptance, false);
                if !is_untested(record, &acceptance) {
                    self.versions.add(record);
                } else if let Some(cell) = self.cells.get_mut(record.cell) {
                    cell.untested += 1;
                }
                if acceptance.entry.is_some() && has_unexplained_undecided(record) {
                    self.known_undecided += 1;
                    let reason = "undecided in a run with a known failure".to_owned();
                    let open = Record { reason, masked_reason: None, ..record.clone() };
                    add_to(&mut self.undecided, record.undecided.clone(), &open);
                }
            }
            Overall::Unknown => {
                self.vacuous_branches +=
                    u64::from(record.origin.is_some() && record.undecided == ["vacuity"]);
                add_to(&mut self.undecided, record.undecided.clone(), record);
            }
            Overall::HarnessFailure => match &mut self.harness_failures {
                Some(failures) => failures.add(record),
                None => {
                    self.harness_failures = Some(RunSet { count: 1, first: FirstRun::of(record) });
                }
            },
        }
    }

    /// Adds a rerun of a failed seed. It does not count as a run of the plan.
    pub fn add_rerun(&mut self, record: &Record, cell_name: &str) {
        let acceptance = self.known.accept(record, cell_name);
        let is_known = acceptance.entry.is_some() && !record.cut_short;
        // A retry must not help a soak to meet its criteria.
        if !record.is_retry() || self.failed_in(record.run) {
            self.versions.add_rerun(record, is_known);
        }
        self.add_cpu_time(record);
        self.systems.entry(record.system.clone()).or_default().add(record.verdict);
        self.last_unix_ms = self.last_unix_ms.max(record.ended_unix_ms);
        self.add_failure(record, &acceptance, true);

        if record.is_retry() {
            let origin = record.origin.clone().unwrap_or(Origin::fresh(record.seed));
            self.retries.insert(record.run, (record.cell, origin.clone(), record.verdict));
            self.failed_branches.insert(record.run, origin);
        }
    }

    /// Adds a second result of a run that is already counted. Only its new signatures are added.
    pub fn add_duplicate(&mut self, record: &Record, cell_name: &str) {
        self.add_failure(record, &self.known.accept(record, cell_name), false);
    }

    fn add_cpu_time(&mut self, record: &Record) {
        if let Some(cpu_ms) = record.cpu_ms {
            self.cpu_ms = Some(self.cpu_ms.unwrap_or(0).saturating_add(cpu_ms));
        }
    }

    /// Adds a run to the group of each of its failures.
    fn add_failure(&mut self, record: &Record, acceptance: &Acceptance<'_>, is_rerun: bool) {
        let is_new = |check: &String| {
            let mut open = acceptance.parts.iter().filter(|part| part.entry.is_none());
            open.clone().count() == acceptance.parts.len() || open.any(|part| part.is_of(check))
        };

        let (run, cell) = (record.run, record.cell);
        let mut added = Vec::new();
        for &part in &acceptance.parts {
            // The group is described by its own finding, which may not be the run's first.
            let reason = part.cause.map_or(record.shown_reason(), |it| it.shown_reason()).clone();
            let record = &Record { reason, masked_reason: None, ..record.clone() };
            let group = self.groups.entry(GroupKey::of(record, part));
            let group = group.or_insert_with(|| Group::new(record));
            if let Some(kept) = &record.kept
                && group.kept.as_ref().is_none_or(|first| (run, kept) < (first.0, &first.1))
            {
                group.kept = Some((run, kept.clone()));
            }

            let is_repeated = group.failures.contains_key(&run);
            if is_rerun || !is_repeated {
                *group.systems.entry(record.system.clone()).or_default() += 1;
            }
            if is_repeated {
                continue;
            }

            added.push(part);
            group.all.add(record);
            for fault in record.omitted.values() {
                *group.despite.entry(fault.clone()).or_default() += 1;
            }
            group.unsteered +=
                u64::from(!record.is_steered && record.origin.is_none() && !is_rerun);
            let version = record.system.clone();
            group.failures.insert(run, Failure { run, cell, version, known: part.entry });
            add_to(&mut group.patterns, pattern::of(&record.reason), record);
            if group.patterns.len() > PATTERNS_MAX {
                group.patterns.pop_last();
            }

            *group.cells.entry(cell).or_default() += 1;
            group.known.extend(part.entry);
            let has_same_status =
                |check: &&String| part.is_of(check) || is_new(check) == part.entry.is_none();
            group.checks.extend(record.violated.iter().filter(has_same_status).cloned());
            let same_status =
                acceptance.parts.iter().filter(|it| it.entry.is_some() == part.entry.is_some());
            group.signatures.extend(same_status.filter_map(|it| it.signature().cloned()));
        }

        if added.is_empty() {
            return;
        }

        self.failed_branches.extend(record.origin.clone().map(|it| (run, it)));
        for entry in BTreeSet::from_iter(added.iter().filter_map(|part| part.entry)) {
            let accepted = self.accepted.entry(entry).or_default();
            accepted.runs += 1;
            let own = added.iter().filter(|part| part.entry == Some(entry));
            for signature in own.filter_map(|part| part.signature()) {
                *accepted.signatures.entry(signature.clone()).or_default() += 1;
            }
        }

        if let Some(cell) = self.cells.get_mut(cell) {
            for check in &record.violated {
                let (all, are_known) = cell.violated.entry(check.clone()).or_default();
                *all += 1;
                *are_known += u64::from(!is_new(check));
            }
        }
    }

    /// Adds `sometimes` assertions and log patterns.
    pub fn add_exercised(&mut self, exercised: Coverage) {
        self.exercised.get_or_insert_default().add(exercised);
    }

    /// Adds failures of earlier soaks. Each keeps its latest sighting.
    pub fn add_earlier(&mut self, mut failures: Earlier) {
        let all = self.earlier.get_or_insert_default();
        failures.retain(|signature, seen| {
            all.get(signature).is_none_or(|it| it.began_unix_ms < seen.began_unix_ms)
        });
        all.extend(failures);
    }

    pub fn rates(&self, group: &Group) -> Rates {
        let failed = |name| group.systems.get(name).copied().unwrap_or(0);
        let versions = self.systems.iter().filter(|_| self.systems.len() > 1);
        versions.map(|(name, all)| (name.clone(), (failed(name), all.runs))).collect()
    }

    /// The runs that omitted each fault because of this group's failures.
    pub fn omitted_for(&self, key: &GroupKey) -> BTreeMap<String, u64> {
        let mut all = BTreeMap::new();
        for ((signature, fault), runs) in self.cells.iter().flat_map(|it| &it.omitted) {
            if key.signature.as_ref() == Some(signature) {
                *all.entry(fault.clone()).or_default() += runs;
            }
        }
        all
    }

    pub fn failed_in(&self, run: u64) -> bool {
        self.groups.values().any(|group| group.failures.contains_key(&run))
    }

    pub fn code_coverage_mut(&mut self) -> &mut CodeCoverage {
        Arc::make_mut(&mut self.code_coverage)
    }

    pub fn add_checks(&mut self, cell: usize, checks: impl IntoIterator<Item = String>) {
        if let Some(cell) = self.cells.get_mut(cell) {
            cell.checks.extend(checks);
        }
    }

    /// Intersects a cell's unchecked properties with those of a run. Returns whether they changed.
    pub fn add_unchecked(&mut self, cell: usize, properties: BTreeSet<String>) -> bool {
        let Some(CellTally { unchecked, .. }) = self.cells.get_mut(cell) else { return false };
        let before = unchecked.as_ref().map(BTreeSet::len);
        keep_unchecked(unchecked, Some(properties));
        before != unchecked.as_ref().map(BTreeSet::len)
    }

    /// Adds the result of shrinking a failure, whose run must have been added. A group keeps its
    /// smallest result.
    pub fn add_shrink_result(&mut self, shrink_result: ShrinkResult) {
        // Find the group by run number, not by key: the failure may have become a known failure
        // since it was shrunk.
        let mut groups =
            self.groups.iter_mut().filter(|(_, it)| it.failures.contains_key(&shrink_result.run));
        let is_own = |key: &GroupKey| match &key.signature {
            Some(signature) => shrink_result.signature.as_ref() == Some(signature),
            None => key.violated == shrink_result.violated,
        };
        let Some((_, group)) = groups.find(|(key, _)| is_own(key)) else { return };
        let size = |it: &ShrinkResult| {
            (
                it.shrunk.is_none(),
                it.episodes,
                it.fault_events + it.operations,
                it.run,
                it.shrunk.clone(),
            )
        };
        if group.shrink_result.as_ref().is_none_or(|other| size(&shrink_result) < size(other)) {
            group.shrink_result = Some(shrink_result);
        }
    }

    /// Whether an entry of the known failures has expired.
    pub fn is_expired(&self, entry: usize, today: Day) -> bool {
        self.known
            .failure
            .get(entry)
            .and_then(|known| known.until)
            .is_some_and(|until| until < today)
    }

    /// Failures of a group that the known failures do not accept today.
    pub fn unaccepted<'a>(&self, group: &'a Group, today: Day) -> Vec<&'a Failure> {
        let is_unaccepted =
            |it: &&Failure| it.known.is_none_or(|entry| self.is_expired(entry, today));
        group.failures.values().filter(is_unaccepted).collect()
    }

    /// How many failures of a group are neither accepted nor fixed.
    pub fn counting(&self, group: &Group, today: Day) -> u64 {
        match self.presence(group, today) {
            Presence::Gone => 0,
            Presence::Present | Presence::Undecided => self.unaccepted(group, today).len() as u64,
        }
    }

    /// Whether a group has failures that are not accepted, on the current version.
    pub fn presence(&self, group: &Group, today: Day) -> Presence {
        match &self.unaccepted(group, today)[..] {
            [] => Presence::Gone,
            failures => {
                self.versions.recurrence(failures).map_or(Presence::Present, |it| it.presence)
            }
        }
    }

    /// Failed runs that must be repeated on the current version.
    pub fn pending_reruns(&self, today: Day) -> BTreeSet<u64> {
        let failures = self.groups.values().flat_map(|group| self.unaccepted(group, today));
        failures.filter(|it| self.versions.needs_rerun(it)).map(|it| it.run).collect()
    }

    /// The number of cells without a decided run.
    pub fn cells_undecided(&self) -> usize {
        let is_undecided = |CellTally { counts, untested, .. }: &&CellTally| {
            counts.runs == counts.undecided + counts.harness_failed + untested
        };
        self.cells.iter().filter(is_undecided).count()
    }

    /// Runs in which a known failure left nearly nothing tested. They are not decided runs.
    pub fn untested_runs(&self) -> u64 {
        self.cells.iter().map(|cell| cell.untested).sum()
    }

    /// The number of distinct runs in the groups that `is_wanted` selects.
    pub fn runs_in(&self, is_wanted: impl Fn(&GroupKey, &Group) -> bool) -> u64 {
        let groups = self.groups.iter().filter(|(key, group)| is_wanted(key, group));
        BTreeSet::from_iter(groups.flat_map(|(_, group)| group.failures.keys())).len() as u64
    }
}

/// Whether all failures of a run are known, and it was vacuous, incomplete or cut short by a crash.
fn is_untested(record: &Record, acceptance: &Acceptance<'_>) -> bool {
    acceptance.entry.is_some()
        && (record.cut_short || record.undecided.iter().any(|it| is_about_extent(it)))
}

/// Whether a check is about how much a run tested, rather than about the system's correctness.
fn is_about_extent(check: &str) -> bool {
    matches!(check, "vacuity" | "completed")
}

/// Whether a failed run has an undecided check that its failure does not explain. A violation
/// explains a vacuous or incomplete run; a crossed threshold does not.
fn has_unexplained_undecided(record: &Record) -> bool {
    let is_explained =
        |check: &String| is_about_extent(check) && !Thresholds::are_all(&record.violated);
    !record.undecided.iter().all(is_explained)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::criteria::tests::DEFAULTS;
    use super::super::criteria::{Criteria, Outcome};
    use super::super::known::tests::known;
    use super::super::log::tests::{failed, record};
    use super::*;

    const KNOWN: &str = "[[failure]]\nchecks = [\"a\"]\nreason = \"bug 7\"\nuntil = 2027-01-31\n";

    fn tally(records: &[Record]) -> Tally {
        let mut tally = Tally::new(3, known(KNOWN).unwrap());
        records.iter().for_each(|record| tally.add(record, "default"));
        tally
    }

    #[test]
    fn the_outcome_follows_from_verdicts_and_known_failures() {
        use Overall::{HarnessFailure, Unknown, Valid, Violation};
        let (before, after) = (Day::of(1_801_396_800_000), Day::of(1_801_483_200_000));
        let valid: Vec<Record> = (0..99).map(|run| record(run, Valid, &[])).collect();
        let with = |more: &[Record]| tally(&[&valid[..], more].concat());
        let outcome = |more: &[Record]| with(more).outcome(before, DEFAULTS, false);
        assert_eq!(outcome(&[]), Outcome::Passed);
        assert_eq!(outcome(&[record(99, Unknown, &[])]), Outcome::Passed, "1 of 100");
        let two = [record(99, Unknown, &[]), record(100, Unknown, &[])];
        assert_eq!(outcome(&two), Outcome::Undecided);
        assert_eq!(outcome(&[record(99, HarnessFailure, &[])]), Outcome::HarnessFailed);
        let known = record(99, Violation, &["a"]);
        assert_eq!(outcome(std::slice::from_ref(&known)), Outcome::Passed);
        assert_eq!(
            with(std::slice::from_ref(&known)).outcome(after, DEFAULTS, false),
            Outcome::Failed,
            "for too long"
        );
        let new = record(100, Violation, &["a", "b"]);
        assert_eq!(outcome(&[known, new]), Outcome::Failed);
        assert_eq!(
            tally(&[]).outcome(before, DEFAULTS, false),
            Outcome::Undecided,
            "nothing was run"
        );
        assert_eq!(
            with(&[]).outcome(before, DEFAULTS, true),
            Outcome::Undecided,
            "two cells of three"
        );
    }

    fn on(version: &str, run: u64, verdict: Overall, violated: &[&str]) -> Record {
        Record { system: version.to_owned(), ..record(run, verdict, violated) }
    }

    fn outcome_on(tally: &mut Tally, version: &str) -> Outcome {
        tally.versions.set_current(vec![version.to_owned()]);
        tally.outcome(Day::of(0), DEFAULTS, false)
    }

    #[test]
    fn a_failure_counts_until_its_seed_passes_on_the_current_version() {
        use Overall::{HarnessFailure, Unknown, Valid, Violation};
        for (verdict, violated, expected, pending) in [
            (Valid, &[][..], Outcome::Passed, 0),
            (Violation, &["a"], Outcome::Passed, 0),
            (Violation, &["b"], Outcome::Failed, 0),
            (Violation, &["c"], Outcome::Failed, 0),
            (Unknown, &[], Outcome::Failed, 1),
            (HarnessFailure, &[], Outcome::Failed, 1),
        ] {
            let mut tally = tally(&[on("old", 0, Violation, &["b"]), on("new", 1, Valid, &[])]);
            (2..50).for_each(|run| tally.add(&on("new", run, Valid, &[]), "default"));
            assert_eq!(outcome_on(&mut tally, "new"), Outcome::Failed);
            tally.add_rerun(&on("new", 0, verdict, violated), "default");
            assert_eq!(outcome_on(&mut tally, "new"), expected, "{verdict:?} {violated:?}");
            assert_eq!(tally.pending_reruns(Day::of(0)).len(), pending);
            assert_eq!(tally.counts.runs, 50);
            assert_eq!(outcome_on(&mut tally, "old"), Outcome::Failed, "a revert");
            assert_eq!(outcome_on(&mut tally, "newer"), Outcome::Failed);
        }
    }

    #[test]
    fn one_lucky_rerun_is_no_fix() {
        use Overall::{Valid, Violation};
        let mut tally = tally(&[on("old", 0, Violation, &["b"]), on("old", 1, Valid, &[])]);
        tally.add_rerun(&on("new", 0, Valid, &[]), "default");
        assert_eq!(outcome_on(&mut tally, "new"), Outcome::Undecided);
        (2..82).for_each(|run| tally.add(&on("new", run, Valid, &[]), "default"));
        assert_eq!(outcome_on(&mut tally, "new"), Outcome::Passed);
    }

    #[test]
    fn runs_of_an_earlier_version_do_not_pass_the_current_one() {
        let mut tally = tally(&[on("old", 0, Overall::Valid, &[])]);
        assert_eq!(outcome_on(&mut tally, "new"), Outcome::Undecided);
        tally.add(&on("new", 1, Overall::Valid, &[]), "default");
        let with_min =
            |runs_min| tally.outcome(Day::of(0), Criteria { runs_min, ..DEFAULTS }, false);
        assert_eq!([1, 2].map(with_min), [Outcome::Passed, Outcome::Undecided]);
    }

    #[test]
    fn a_known_failure_hides_no_undecided_check() {
        for (check, expected) in
            [("linearizable", Outcome::Undecided), ("vacuity", Outcome::Passed)]
        {
            let run = Record {
                undecided: vec![check.to_owned()],
                ..record(0, Overall::Violation, &["a"])
            };
            let runs = [run, record(1, Overall::Valid, &[])];
            assert_eq!(tally(&runs).outcome(Day::of(0), DEFAULTS, false), expected);
        }
    }

    #[test]
    fn a_soak_is_undecided_if_known_failures_left_most_runs_untested() {
        let known = |run| record(run, Overall::Violation, &["a"]);
        let open = |run, check: &str| Record { undecided: vec![check.to_owned()], ..known(run) };
        let cut = |run| Record { cut_short: true, ..known(run) };
        let passes = |criteria: Criteria, runs: &[Record]| {
            tally(runs).outcome(Day::of(0), criteria, false) == Outcome::Passed
        };
        for untested in [cut(0), open(0, "vacuity"), open(0, "completed")] {
            assert!(passes(DEFAULTS, &[untested.clone(), known(1)]));
            assert!(!passes(Criteria { runs_min: 2, ..DEFAULTS }, &[untested.clone(), known(1)]));
            let most = [untested, known(1), cut(2)];
            assert!(!passes(DEFAULTS, &most));
            assert!(passes(Criteria { undecided_max: 1.0, ..DEFAULTS }, &most));
        }
        let cells = [known(0), Record { cell: 1, ..known(1) }, Record { cell: 2, ..cut(2) }];
        assert_eq!(tally(&cells).outcome(Day::of(0), DEFAULTS, true), Outcome::Undecided);
    }

    #[test]
    fn a_run_counts_for_each_of_its_signatures() {
        let text = "[[failure]]\nsignature = 'crash: gap'\nreason = 'r'\nuntil = 2999-01-31\n\
                    [[failure]]\nchecks = ['assertions']\nreason = 'r'\nuntil = 2999-01-31\n";
        let mut tally = Tally::new(1, known(text).unwrap());
        for (run, causes) in (0..).zip([
            &["crash: nil"][..],
            &["crash: nil", "replicas"],
            &["crash: range"],
            &["crash: gap"],
            &["crash: gap", "replicas"],
            &["assertions: one"],
            &["assertions: other"],
        ]) {
            tally.add(&failed(run, causes), "default");
        }
        let new = tally.groups.iter().filter(|(key, _)| !key.is_known);
        let new = Vec::from_iter(new.map(|(key, it)| (key.title(), it.all.count, it.checks.len())));
        let expected = [("crash: nil", 2, 2), ("crash: range", 1, 1), ("replicas", 2, 2)];
        assert_eq!(new, expected.map(|(title, runs, checks)| (title.to_owned(), runs, checks)));
        let known = tally.groups.iter().find(|(key, _)| key.title() == "crash: gap").unwrap();
        assert_eq!((known.0.is_known, known.1.all.count, known.1.checks.len()), (true, 2, 1));
        assert_eq!(tally.runs_in(|key, _| !key.is_known), 4);
        let accepted = tally.accepted.values().map(|it| (it.runs, it.signatures.len()));
        assert_eq!(Vec::from_iter(accepted), [(2, 1), (2, 2)]);
    }

    proptest! {
        #[test]
        fn the_order_of_runs_makes_no_difference(
            runs in proptest::collection::vec((0..4_u8, 0..3_usize, 0..3_u8, 0..3_u8), 0..40),
            swaps in proptest::collection::vec((0..40_usize, 0..40_usize), 0..40),
        ) {
            let verdicts =
                [Overall::Valid, Overall::Violation, Overall::Unknown, Overall::HarnessFailure];
            let mut records: Vec<Record> = (0..).zip(&runs).map(|(run, (verdict, cell, checks, text))| {
                let violated = [&["a"][..], &["b"], &["a", "b"]][usize::from(*checks)];
                let verdict = verdicts[usize::from(*verdict)];
                let is_failure = verdict == Overall::Violation;
                Record {
                    cell: *cell,
                    system: format!("{}", checks % 2),
                    reason: format!("reason {}", ["x", "y", "5"][usize::from(*text)]),
                    kept: (text % 2 == 0).then(|| format!("{run}").into()),
                    ..record(run, verdict, if is_failure { violated } else { &[] })
                }
            }).collect();
            let one = tally(&records);
            for (from, to) in swaps {
                if !records.is_empty() {
                    let count = records.len();
                    records.swap(from % count, to % count);
                }
            }
            prop_assert_eq!(tally(&records), one);
        }
    }
}
