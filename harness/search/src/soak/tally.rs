//! Aggregates the runs of a soak. The result does not depend on the order in which they are added.
//!
//! The scheduler chooses runs from these totals, and the summary is computed from them.

pub(crate) mod cancelled;
pub mod cases;
mod cell;
pub(crate) mod contrast;
pub mod costs;
pub(crate) mod groups;
pub(crate) mod ineffective;
pub(crate) mod orders;
pub mod pattern;
pub(crate) mod suspect_runs;
pub(crate) mod suspicions;
pub(crate) mod texts;
pub(crate) mod unexamined;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::nemesis;
use judge::signature::Signature;
use judge::triage::comparison::Objection;
use judge::triage::finding::StoredFinding;
use judge::triage::known::{Acceptance, Day, Known, Part};
use judge::triage::memory::Memory;
use judge::triage::night::{CellSetting, Night, Run, RunKind, Source};
use judge::triage::recurrence::Presence;
use judge::triage::reruns::Occurrence;
use judge::triage::statistics::Counts;
use judge::triage::trial::Observation;
use judge::{Disruption, keep_unchecked};
use results::Overall;
use results::code_coverage::CodeCoverage;
use results::coverage::Coverage;

pub use self::cell::{CellTally, CheckTally, Omission, add_faults};
use super::plan::Plan;
use super::schedule::observe::Thresholds;
use super::store::log::{AttributionRecord, Experiment, FaultTally, Record, ShrinkResult, Work};
use super::tally::cancelled::Cancelled;
use super::tally::contrast::Contrast;
use super::tally::groups::{
    Accepted, FirstRun, Group, GroupKey, KeptRun, PATTERNS_MAX, RunSet, Undecided, add_to,
};
use super::tally::ineffective::Ineffective;
use super::tally::orders::{Followers, Orders};
use super::tally::suspect_runs::SuspectRuns;
use super::tally::suspicions::Suspicions;
use super::tally::unexamined::Unexamined;
use crate::files::stored::serde_as_array;
use crate::guide::Origin;

/// The checks that stay undecided if the script of a case misses its aim, or its cluster is too large.
const CHECKS_OF_SCRIPTS: [&str; 3] = ["vacuity", judge::AVAILABILITY, judge::signature::START];

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FailureRate {
    pub failed: u64,
    pub runs: u64,
}

serde_as_array!(FailureRate { failed, runs });

/// The failures and the runs of each version; empty unless the soak tested several.
pub type Rates = BTreeMap<String, FailureRate>;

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
    pub orders: Orders,
    pub undecided: BTreeMap<Undecided, RunSet>,
    pub suspect_runs: SuspectRuns,
    pub harness_failures: Option<RunSet>,
    pub cancelled: Cancelled,
    /// By the version of the system under test.
    pub systems: BTreeMap<String, Counts>,
    /// When the newest run ended.
    pub last_unix_ms: u64,
    /// Runs with a known failure in which another check is undecided.
    pub known_undecided: u64,
    pub unexamined: Unexamined,
    /// `None` if no run recorded what it exercised.
    pub exercised: Option<Coverage>,
    /// The functions reached. Summaries share the table, which is large.
    pub code_coverage: Arc<CodeCoverage>,
    pub contrast: Contrast,
    pub night: Night,
    /// `None` without `--base`.
    pub suspicions: Option<Suspicions>,
    /// The experiments that could show their failure, by run number.
    pub experiments: BTreeMap<u64, Experiment>,
    /// The runs that took each case.
    pub varied_cases: BTreeMap<String, u64>,
    /// Episodes and variations that were undecided only because they were vacuous. The search
    /// chose their length and their faults, so they do not count against the scenario.
    pub vacuous_branches: u64,
    /// The runs of cases that only their script left undecided. A case that is not reached fails nothing.
    pub missed_cases: u64,
    /// `None` if no record has a CPU time.
    pub cpu_ms: Option<u64>,
    pub costs: costs::Costs,
    /// The origins of failed steered runs by run number, which their reruns need.
    pub failed_branches: BTreeMap<u64, Origin>,
}

impl Tally {
    /// An empty tally for a plan, whose known bugs are added to `known`.
    pub fn of(plan: &Plan, known: Known) -> Tally {
        let mut tally = Tally::new(plan.cells.len(), known.with_bugs(&plan.known_bugs));
        tally.night.setting = plan.setting();
        tally.suspicions = plan.base.as_ref().map(|_| Suspicions::default());
        for (tally, cell) in tally.cells.iter_mut().zip(&plan.cells) {
            tally.wants_faults = nemesis::are_requested(&cell.scenario);
            tally.has_script = !cell.scenario.fault.is_empty();
        }
        tally
    }

    /// An empty tally with this number of cells.
    pub fn new(cells: usize, known: Known) -> Tally {
        let mut night = Night::default();
        (night.known, night.setting.cells) = (known, vec![CellSetting::default(); cells]);
        Tally {
            counts: Counts::default(),
            cells: vec![CellTally::default(); cells],
            ok: 0,
            ok_under_faults: None,
            disruption: None,
            caveats: BTreeSet::new(),
            accepted: BTreeMap::new(),
            groups: BTreeMap::new(),
            orders: Orders::default(),
            undecided: BTreeMap::new(),
            suspect_runs: SuspectRuns::default(),
            harness_failures: None,
            cancelled: Cancelled::default(),
            systems: BTreeMap::new(),
            last_unix_ms: 0,
            known_undecided: 0,
            unexamined: Unexamined::default(),
            exercised: None,
            code_coverage: Arc::default(),
            contrast: Contrast::default(),
            night,
            suspicions: None,
            experiments: BTreeMap::new(),
            varied_cases: BTreeMap::new(),
            vacuous_branches: 0,
            missed_cases: 0,
            cpu_ms: None,
            costs: costs::Costs::default(),
            failed_branches: BTreeMap::new(),
        }
    }

    /// The number of undecided runs that `Ineffective` exempts from `--max-undecided`.
    pub fn ineffective_runs(&self) -> u64 {
        self.cells.iter().flat_map(|cell| cell.ineffective.values()).map(Ineffective::exempt).sum()
    }

    pub fn known(&self) -> &Known {
        &self.night.known
    }

    pub fn add(&mut self, record: &Record, cell_name: &str) {
        self.counts.add(record.verdict);
        self.cancelled.add_finished(record);
        if let Some(id) = record.origin.as_ref().and_then(|it| it.case.clone()) {
            *self.varied_cases.entry(id).or_default() += 1;
        }
        self.add_cpu_time(record.cpu_ms);
        self.costs.add(record);
        self.ok = self.ok.saturating_add(record.ok);
        if let Some(ok) = record.ok_under_faults {
            self.ok_under_faults = Some(self.ok_under_faults.unwrap_or(0).saturating_add(ok));
        }

        if let Some((suspicions, base)) = self.suspicions.as_mut().zip(record.base.clone()) {
            suspicions.add(record.run, record.cell, base);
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
            cell.refusals.add(record);
            cell.cases.add(record);
            if let Some(Work { syscalls, has_episodes }) = record.work {
                cell.work_limit[usize::from(has_episodes)].add(syscalls);
            }
            for (signature, fault) in record.omitted.clone() {
                *cell.omitted.entry(Omission { signature, fault }).or_default() += 1;
            }
            for check in &record.undecided {
                *cell.undecided.entry(check.clone()).or_default() += 1;
            }
        }

        let source = match record.is_steered || record.origin.is_some() {
            _ if !record.omitted.is_empty() => Source::Suppressed,
            true => Source::Steered,
            false => Source::Random,
        };
        let acceptance = record.acceptance(self.known(), cell_name);
        self.observe(record, &acceptance, source, cell_name);

        match record.verdict {
            Overall::Valid => {}
            Overall::Violation => {
                self.add_failure(record, &acceptance, cell_name, false);
                if acceptance.entry.is_some() || record.suspects.is_some() {
                    self.unexamined.add(record);
                }
                if is_untested(record, &acceptance)
                    && let Some(cell) = self.cells.get_mut(record.cell)
                {
                    cell.untested += 1;
                }
                if acceptance.entry.is_some() && has_unexplained_undecided(record) {
                    self.known_undecided += 1;
                    let reason = "beside a known failure, this check could not decide; repeat the run to see why".to_owned();
                    let open = Record { reason, masked_reason: None, ..record.clone() };
                    add_to(&mut self.undecided, Undecided::of(record), &open);
                    self.add_suspicions(record, cell_name);
                }
            }
            Overall::Unknown => {
                let is_of_script = |check: &String| CHECKS_OF_SCRIPTS.contains(&check.as_str());
                let is_harmless =
                    record.suspicions.is_empty() && record.undecided.iter().all(is_of_script);
                if record.case_missed.is_some() && is_harmless {
                    self.missed_cases += 1;
                } else if record.origin.is_some() && record.undecided == ["vacuity"] {
                    self.vacuous_branches += 1;
                }
                add_to(&mut self.undecided, Undecided::of(record), record);
                self.add_suspicions(record, cell_name);
            }
            Overall::HarnessFailure => match &mut self.harness_failures {
                Some(failures) => failures.add(record),
                None => {
                    self.harness_failures = Some(RunSet { count: 1, first: FirstRun::of(record) });
                }
            },
        }
    }

    /// Adds a rerun of a failed seed, a retry or an experiment. It does not count as a run of the plan.
    pub(crate) fn add_rerun(&mut self, record: &Record, cell_name: &str) {
        self.cancelled.add_finished(record);
        let mut acceptance = record.acceptance(self.known(), cell_name);
        let source = match &record.experiment {
            Some(_) => Source::Experiment,
            None if record.is_retry() && !self.failed_in(record.run) => Source::Retry,
            None => Source::Rerun,
        };

        if let Some(experiment) = &record.experiment {
            let is_open =
                |check: &String| check == "completed" || experiment.signature.is_of(check);
            let is_decided = record.ok > 0
                && record.verdict != Overall::HarnessFailure
                && !record.undecided.iter().any(is_open);
            if is_decided || experiment.has_stayed {
                self.experiments.insert(record.run, experiment.clone());
            }
            acceptance.parts.retain(|it| it.entry.is_none());
        } else {
            self.systems.entry(record.system.clone()).or_default().add(record.verdict);
        }

        self.observe(record, &acceptance, source, cell_name);
        self.add_cpu_time(record.cpu_ms);
        self.costs.add(record);
        self.last_unix_ms = self.last_unix_ms.max(record.ended_unix_ms);
        self.add_failure(record, &acceptance, cell_name, true);
        if record.is_retry() {
            self.failed_branches.insert(record.run, record.origin());
        }
    }

    /// Adds a run that the deadline cancelled. It does not count as a run of the plan.
    pub(crate) fn add_cancelled(&mut self, record: Record) {
        self.add_cpu_time(record.cpu_ms);
        self.costs.add(&record);
        self.cancelled.add(record);
    }

    /// Adds a second result of a run that is already counted. Only its new signatures are added.
    pub(crate) fn add_duplicate(&mut self, record: &Record, cell_name: &str) {
        self.add_failure(record, &record.acceptance(self.known(), cell_name), cell_name, false);
    }

    /// The number of a cell's next retry or experiment.
    pub(crate) fn next_extra(&self, plan: &Plan, cell: usize) -> Option<u64> {
        let free = self.failed_branches.keys().next_back().map_or(0, |it| it + 1);
        let mut numbers = free.max(Record::FIRST_RETRY)..2 * Record::FIRST_RETRY;
        numbers.find(|it| plan.cell_of(*it) == cell && plan.is_in_shard(*it))
    }

    /// Passes a run on to triage.
    fn observe(
        &mut self,
        record: &Record,
        acceptance: &Acceptance<'_>,
        source: Source,
        cell_name: &str,
    ) {
        let failures = Vec::from_iter(
            acceptance.parts.iter().map(|it| self.known().identify(it.cause, cell_name)),
        );
        let unnamed = failures.iter().zip(&acceptance.parts).filter(|(it, _)| !it.is_known());
        let is_incomplete = record.cut_short || record.verdict == Overall::Unknown;
        let faults = record.faults.as_ref().map_or_default(FaultTally::total);
        let observation = Observation {
            failures: failures.iter().cloned().collect(),
            tolerated: unnamed
                .filter_map(|(it, part)| Some((it.signature.clone(), part.entry?)))
                .collect(),
            aliases: BTreeSet::new(),
            is_rejected: acceptance.parts.iter().any(|it| it.entry.is_none()),
            undecided: record
                .undecided
                .iter()
                .cloned()
                .chain(is_incomplete.then(|| "completed".to_owned()))
                .collect(),
            has_harness_failure: record.verdict == Overall::HarnessFailure,
            lacks_effect: faults.injected > 0 && faults.effective == 0,
        };

        let is_decided = matches!(record.verdict, Overall::Valid | Overall::Violation)
            && (source == Source::Rerun || !is_untested(record, acceptance));
        let kind = RunKind {
            cell: record.cell,
            build: record.system.clone(),
            source,
            is_decided,
            observation,
        };
        let findings =
            failures.into_iter().zip(&acceptance.parts).map(|(it, part)| (it, part.cause));
        self.night.add(Run { number: record.run, origin: record.origin(), kind }, findings);
    }

    fn add_cpu_time(&mut self, cpu_ms: Option<u64>) {
        if let Some(cpu_ms) = cpu_ms {
            self.cpu_ms = Some(self.cpu_ms.unwrap_or(0).saturating_add(cpu_ms));
        }
    }

    /// Adds a run to the group of each of its failures.
    fn add_failure(
        &mut self,
        record: &Record,
        acceptance: &Acceptance<'_>,
        cell_name: &str,
        is_rerun: bool,
    ) {
        let is_new = |check: &String| {
            let mut open = acceptance.parts.iter().filter(|part| part.entry.is_none());
            open.clone().count() == acceptance.parts.len() || open.any(|part| part.is_of(check))
        };

        self.orders.add(record, &acceptance.parts);

        let (run, cell) = (record.run, record.cell);
        let mut by_group: BTreeMap<GroupKey, Vec<Part<'_>>> = BTreeMap::new();
        for &part in &acceptance.parts {
            by_group.entry(GroupKey::of(part)).or_default().push(part);
        }

        if let Some(suspicions) = &mut self.suspicions {
            for GroupKey { signature, is_known } in by_group.keys() {
                suspicions.raise(run, signature, record.suspects.as_deref(), *is_known);
            }
        }

        let mut added = Vec::new();
        for (key, parts) in by_group {
            // The run is accepted until the first of its entries expires.
            let expiry =
                |it: &&Part<'_>| it.entry.map(|entry| self.known().failure[entry].expiry());
            let part = *parts.iter().min_by_key(expiry).unwrap_or(&parts[0]);
            let failure = self.known().identify(part.cause, cell_name);

            // The group is described by its own finding, which may not be the run's first.
            let reason = part.cause.shown_reason().clone();
            let record = &Record { reason, masked_reason: None, ..record.clone() };
            let group = self.groups.entry(key).or_insert_with(|| Group::new(record));
            for cause in parts.iter().map(|it| it.cause) {
                *group.steps.entry(cause.common_steps().clone()).or_default() += 1;
            }
            if let Some(kept) = &record.kept
                && group.kept.as_ref().is_none_or(|first| (run, kept) < (first.run, &first.folder))
            {
                group.kept = Some(KeptRun { run, folder: kept.clone() });
            }

            // An experiment can start a group, but is no sample of its rate.
            if record.experiment.is_some() && group.all.count > 0 {
                continue;
            }

            let is_repeated = group.failures.contains_key(&run);
            if is_rerun || !is_repeated {
                *group.systems.entry(record.system.clone()).or_default() += 1;
            }
            if is_repeated {
                continue;
            }

            added.extend(parts.iter().copied());
            group.all.add(record);
            for fault in record.omitted.values() {
                *group.despite.entry(fault.clone()).or_default() += 1;
            }
            for name in &record.last_burst {
                *group.last_bursts.entry(name.clone()).or_default() += 1;
            }
            group.unsteered +=
                u64::from(!record.is_steered && record.origin.is_none() && !is_rerun);
            let (build, is_of_experiment) = (record.system.clone(), record.experiment.is_some());
            group.failures.insert(
                run,
                Occurrence { run, cell, build, failure, entry: part.entry, is_of_experiment },
            );
            add_to(&mut group.patterns, pattern::of(&record.reason), record);
            if group.patterns.len() > PATTERNS_MAX {
                group.patterns.pop_last();
            }

            *group.cells.entry(cell).or_default() += 1;
            group.known.extend(parts.iter().filter_map(|it| it.entry));
            let has_same_status =
                |check: &&String| part.is_of(check) || is_new(check) == part.entry.is_none();
            group.checks.extend(record.violated.iter().filter(has_same_status).cloned());
            let same_status =
                acceptance.parts.iter().filter(|it| it.entry.is_some() == part.entry.is_some());
            group.signatures.extend(same_status.map(|it| it.signature().clone()));
        }

        if added.is_empty() {
            return;
        }

        self.failed_branches.extend(record.origin.clone().map(|it| (run, it)));
        self.count_entries(&added, cell_name);

        if let Some(cell) = self.cells.get_mut(cell) {
            for check in &record.violated {
                let tally = cell.violated.entry(check.clone()).or_default();
                tally.violations += 1;
                tally.known += u64::from(!is_new(check));
            }
        }
    }

    /// Counts a run for every entry that matches one of these findings.
    fn count_entries(&mut self, parts: &[Part<'_>], cell_name: &str) {
        let mut matched: BTreeMap<usize, BTreeSet<&Signature>> = BTreeMap::new();
        for &part in parts {
            for entry in
                self.known().identify(part.cause, cell_name).entries.into_iter().chain(part.entry)
            {
                matched.entry(entry).or_default().insert(part.signature());
            }

            if let Part {
                entry: Some(entry),
                cause: StoredFinding { signature, text: Some(text), .. },
            } = part
            {
                self.accepted
                    .entry(entry)
                    .or_default()
                    .texts
                    .entry(signature.clone())
                    .or_default()
                    .add(text);
            }
        }

        for (entry, signatures) in matched {
            let accepted = self.accepted.entry(entry).or_default();
            accepted.runs += 1;
            signatures
                .into_iter()
                .for_each(|it| *accepted.signatures.entry(it.clone()).or_default() += 1);
        }
    }

    /// Adds `sometimes` assertions and log patterns.
    pub(crate) fn add_exercised(&mut self, exercised: Coverage) {
        self.exercised.get_or_insert_default().add(exercised);
    }

    pub(crate) fn add_earlier(&mut self, memory: Memory) {
        self.night.earlier.get_or_insert_default().absorb(memory);
    }

    pub fn rates(&self, group: &Group) -> Rates {
        let failed = |name| group.systems.get(name).copied().unwrap_or(0);
        let versions = self.systems.iter().filter(|_| self.systems.len() > 1);
        versions
            .map(|(name, all)| (name.clone(), FailureRate { failed: failed(name), runs: all.runs }))
            .collect()
    }

    /// The runs that omitted each fault because of this group's failures.
    pub(crate) fn omitted_for(&self, key: &GroupKey) -> BTreeMap<String, u64> {
        let mut all = BTreeMap::new();
        for (Omission { signature, fault }, runs) in self.cells.iter().flat_map(|it| &it.omitted) {
            if key.signature == *signature {
                *all.entry(fault.clone()).or_default() += runs;
            }
        }
        all
    }

    pub(crate) fn failed_in(&self, run: u64) -> bool {
        self.groups.values().any(|group| group.failures.contains_key(&run))
    }

    pub(crate) fn code_coverage_mut(&mut self) -> &mut CodeCoverage {
        Arc::make_mut(&mut self.code_coverage)
    }

    pub(crate) fn add_checks(&mut self, cell: usize, checks: impl IntoIterator<Item = String>) {
        if let Some(cell) = self.night.setting.cells.get_mut(cell) {
            cell.checks.extend(checks);
        }
    }

    /// Intersects a cell's unchecked properties with those of a run. Returns whether they changed.
    pub(crate) fn add_unchecked(&mut self, cell: usize, properties: BTreeSet<String>) -> bool {
        let Some(CellTally { unchecked, .. }) = self.cells.get_mut(cell) else { return false };
        let before = unchecked.as_ref().map(BTreeSet::len);
        keep_unchecked(unchecked, Some(properties));
        before != unchecked.as_ref().map(BTreeSet::len)
    }

    /// Adds the result of shrinking a failure, whose run must have been added.
    pub(crate) fn add_shrink_result(&mut self, shrink_result: ShrinkResult) {
        // Find the group by run number, not by key: the failure may have become a known failure
        // since it was shrunk.
        let is_of_experiment = self.experiments.contains_key(&shrink_result.run);
        let mut groups = self
            .groups
            .iter_mut()
            .filter(|(_, it)| is_of_experiment || it.failures.contains_key(&shrink_result.run));
        let is_own = |key: &GroupKey| key.signature == shrink_result.signature;
        let Some((_, group)) = groups.find(|(key, _)| is_own(key)) else { return };
        if group
            .shrunk
            .get(&shrink_result.run)
            .is_none_or(|other| shrink_result.size() < other.size())
        {
            group.shrunk.insert(shrink_result.run, shrink_result);
        }
    }

    pub(crate) fn add_attribution(
        &mut self,
        AttributionRecord { run, cpu_ms, conclusion }: AttributionRecord,
    ) {
        self.add_cpu_time(Some(cpu_ms));
        if let Some(suspicions) = &mut self.suspicions {
            suspicions.conclude(run, conclusion);
        }
    }

    /// Whether only the comparison with a base decides on a group's failures.
    pub(crate) fn is_left_to_base(&self, group: &Group) -> bool {
        let first = group.failures.values().next();
        self.suspicions.is_some() && first.is_some_and(|it| it.entry.is_none())
    }

    /// Whether an entry of the known failures has expired.
    pub fn is_expired(&self, entry: usize, today: Day) -> bool {
        self.known().failure.get(entry).is_some_and(|it| it.is_expired(today))
    }

    /// Failures of a group that the known failures do not accept today.
    pub fn unaccepted<'a>(&self, group: &'a Group, today: Day) -> Vec<&'a Occurrence> {
        let is_unaccepted =
            |it: &&Occurrence| it.entry.is_none_or(|entry| self.is_expired(entry, today));
        group.failures.values().filter(is_unaccepted).collect()
    }

    /// Why a group of known failures is not accepted as a whole, if it is not.
    pub fn objection(&self, group: &Group) -> Option<Objection> {
        let first = group.failures.values().next().filter(|it| it.entry.is_some())?;
        self.night.objection(&first.failure.signature)
    }

    /// How many failures of a group are neither accepted nor fixed.
    pub fn counting(&self, group: &Group, today: Day) -> u64 {
        match self.presence(group, today) {
            Presence::Gone => 0,
            _ if self.objection(group).is_some() => group.all.count,
            Presence::Present | Presence::Undecided => self.unaccepted(group, today).len() as u64,
        }
    }

    /// The failures that have no row of their own.
    pub(crate) fn followers(&self, today: Day) -> Followers<'_> {
        let counting = self.groups.iter().filter(|(_, it)| self.counting(it, today) > 0);
        let counting = BTreeSet::from_iter(counting.map(|(key, _)| key));
        let mut all = self.orders.followers(|it| counting.contains(it));
        // A threshold has no time, and the failures that are left to the base have no rows.
        all.retain(|key, rows| {
            rows.retain(|it| !self.is_left_to_base(&self.groups[*it]));
            !rows.is_empty() && !key.is_threshold()
        });
        all
    }

    /// The groups that would have a row if all failures counted alike.
    pub fn earliest(&self) -> impl Iterator<Item = (&GroupKey, &Group)> {
        let followers = self.orders.followers(|it| !it.is_known);
        self.groups
            .iter()
            .filter(move |(key, _)| key.is_threshold() || !followers.contains_key(key))
    }

    /// Whether a group has failures that are not accepted, on the current version.
    pub fn presence(&self, group: &Group, today: Day) -> Presence {
        match &self.unaccepted(group, today)[..] {
            _ if self.is_left_to_base(group) => Presence::Gone,
            _ if self.objection(group).is_some() => Presence::Present,
            [] => Presence::Gone,
            failures => {
                self.night.after_reruns(failures).map_or(Presence::Present, |it| it.presence)
            }
        }
    }

    /// Failed runs that must be repeated on the current version.
    pub(crate) fn pending_reruns(&self, today: Day) -> BTreeSet<u64> {
        let failures = self.groups.values().flat_map(|group| self.unaccepted(group, today));
        failures.filter(|it| self.night.needs_rerun(it)).map(|it| it.run).collect()
    }

    /// The number of cells without a decided run.
    pub(crate) fn cells_undecided(&self) -> usize {
        let is_undecided = |CellTally { counts, untested, .. }: &&CellTally| {
            counts.runs == counts.undecided + counts.harness_failed + untested
        };
        self.cells.iter().filter(is_undecided).count()
    }

    /// Runs in which a known failure left nearly nothing tested. They are not decided runs.
    pub fn untested_runs(&self) -> u64 {
        self.cells.iter().map(|cell| cell.untested).sum()
    }

    /// The runs of the plan with an accepted failure. Retries are not among a soak's runs.
    pub(crate) fn accepted_runs(&self, today: Day) -> u64 {
        let groups =
            self.groups.iter().filter(|(key, it)| key.is_known && self.counting(it, today) == 0);
        let failed = groups.flat_map(|(_, group)| group.failures.range(..Record::FIRST_RETRY));
        BTreeSet::from_iter(failed.map(|(run, _)| run)).len() as u64
    }

    /// The number of distinct runs in the groups that `is_wanted` selects.
    pub fn runs_in(&self, is_wanted: impl Fn(&GroupKey, &Group) -> bool) -> u64 {
        let groups = self.groups.iter().filter(|(key, group)| is_wanted(key, group));
        BTreeSet::from_iter(groups.flat_map(|(_, group)| group.failures.keys())).len() as u64
    }
}

/// Whether the soak may pass despite the failures of a run, which was vacuous, incomplete or cut
/// short by a crash. A bug of the base may also leave any other check undecided.
fn is_untested(record: &Record, acceptance: &Acceptance<'_>) -> bool {
    match acceptance.entry {
        Some(_) => record.cut_short || record.undecided.iter().any(|it| is_about_extent(it)),
        None => record.suspects.is_some() && (record.cut_short || !record.undecided.is_empty()),
    }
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
mod tests;
