//! Decides the outcome of a soak, which is its exit code.
//!
//! A soak without failures does not pass by that alone: its runs may have been undecided, cut short by
//! a known crash, or free of faults. It passes only if it also meets the [`Criteria`], so that a green
//! night means that something was tested.

use cluster::words::plural;
use judge::triage::attribution::Standing;
use judge::triage::known::Day;
use judge::triage::recurrence::Presence;
use judge::triage::statistics::Counts;
use results::exit_code;

use super::tally::Tally;
use super::tally::groups::FirstRun;

/// The fraction of runs that known failures may leave untested, unless `--max-undecided` is higher.
/// A known crash leaves each run that it hits untested, so under the usual limit a soak could never
/// accept such a crash. The same fraction may be vacuous because the search chose their faults.
const UNTESTED_MAX: f64 = 0.5;

/// The overall result of a soak, which determines its exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Every failure is accepted or fixed, and the [`Criteria`] are met.
    Passed,
    /// A failure is neither accepted nor fixed. An expired entry accepts nothing.
    Failed,
    /// The nodes never served, or the configuration is invalid.
    NeverServed,
    /// Too little was tested, for example because too many runs are undecided.
    Undecided,
    HarnessFailed,
}

impl Outcome {
    pub fn exit_code(self) -> u8 {
        match self {
            Outcome::Passed => exit_code::VALID,
            Outcome::Failed => exit_code::VIOLATION,
            Outcome::NeverServed => exit_code::USAGE,
            Outcome::Undecided => exit_code::UNKNOWN,
            Outcome::HarnessFailed => exit_code::HARNESS_FAILURE,
        }
    }

    /// The outcome with this exit code.
    pub fn of(code: u8) -> Outcome {
        use Outcome::{Failed, NeverServed, Passed, Undecided};
        let all = [Passed, Failed, NeverServed, Undecided];
        all.into_iter().find(|it| it.exit_code() == code).unwrap_or(Outcome::HarnessFailed)
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Outcome::Passed => "passed",
            Outcome::Failed => "failed",
            Outcome::NeverServed => "never-served",
            Outcome::Undecided => "undecided",
            Outcome::HarnessFailed => "harness-failed",
        }
    }
}

/// How much of its plan a soak has carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// All of it, so every cell needs a decided run.
    Whole,
    /// All that was asked of it so far: it is a shard, is still running, or has no end.
    Part,
    /// It was stopped before its number of runs, or its time.
    Stopped,
}

/// `--max-undecided`, `--min-runs` and `--allow-doubts`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Criteria {
    /// Maximum fraction of runs that tested too little.
    pub undecided_max: f64,
    /// Minimum number of decided runs of the current version.
    pub runs_min: u64,
    pub allows_doubts: bool,
}

impl Criteria {
    /// The number of undecided runs that are exempt from `--max-undecided` because a fault group
    /// had no effect. `--max-undecided 0` exempts none.
    pub fn ineffective_runs(self, tally: &Tally) -> u64 {
        if self.undecided_max > 0.0 { tally.ineffective_runs() } else { 0 }
    }

    /// The number of vacuous episodes and cases that are exempt from `--max-undecided`.
    pub(crate) fn searched_runs(tally: &Tally) -> u64 {
        tally.vacuous_branches.min((UNTESTED_MAX * tally.counts.runs as f64) as u64)
            + tally.missed_cases
    }

    /// The number of undecided runs that are exempt from `--max-undecided` because of known failures.
    pub(crate) fn known_suspect_runs(tally: &Tally) -> u64 {
        tally.suspect_runs.accepted.min((UNTESTED_MAX * tally.counts.runs as f64).ceil() as u64)
    }

    /// Describes the first criterion that is unmet on this day.
    pub fn unmet(self, tally: &Tally, extent: Extent, today: Day) -> Option<String> {
        let Counts { runs, undecided, harness_failed, .. } = tally.counts;
        let cancelled = tally.suspect_cancelled_run().map(|it| {
            format!(
                "the deadline cancelled run {}, with seed {}: {}",
                it.run,
                it.seed_text(),
                it.reason
            )
        });
        if runs == 0 {
            let cancelled = cancelled.map_or(String::new(), |it| format!("; {it}"));
            return Some(format!(
                "no run finished (the soak must last longer than --time-limit){cancelled}"
            ));
        }
        if cancelled.is_some() {
            return cancelled;
        }

        if let Some(problem) = tally.suspicions.as_ref().and_then(|it| it.base_problem()) {
            return Some(problem);
        }

        if let Some((signature, _, suspect)) =
            tally.suspect_runs.unaccepted(tally.known(), today).next()
        {
            return Some(format!(
                "{} of {runs} may have shown a bug, first with seed {}: {}. To accept that, give `{signature}` \
                 an entry in --known",
                plural(suspect.count, "run"),
                suspect.first.seed_text(),
                suspect.first.reason
            ));
        }
        if extent == Extent::Stopped {
            return Some(format!(
                "it was stopped after {}, before the end of its plan",
                plural(runs, "run")
            ));
        }

        // Some runs test too little by chance, or because a search chose their faults. Those with a
        // known hang have a limit of their own.
        let known = Criteria::known_suspect_runs(tally);
        let exempt = Criteria::searched_runs(tally) + self.ineffective_runs(tally);
        let open = undecided + tally.known_undecided - exempt - known;
        if open as f64 > self.undecided_max * (runs - exempt) as f64 {
            // The exempt runs are vacuous ones.
            let (kind, set) = tally.undecided.iter().max_by_key(|(kind, set)| {
                let is_vacuous = kind.checks.iter().any(|it| it == "vacuity");
                set.count.saturating_sub(if is_vacuous { exempt } else { 0 })
            })?;
            return Some(format!(
                "{open} of {runs} runs are undecided, more than --max-undecided allows; most often {}, \
                 first with seed {}: {}",
                results::Check::labels_of(&kind.checks),
                set.first.seed_text(),
                set.first.reason
            ));
        }

        // An accepted crash early in a run leaves the rest of it untested.
        let untested = tally.untested_runs();
        if untested as f64 > self.undecided_max.max(UNTESTED_MAX) * runs as f64 {
            let failures = if tally.suspicions.is_some() { "failures" } else { "known failures" };
            return Some(format!(
                "{failures} left nearly nothing tested in {untested} of {runs} runs: fix them, \
                 or avoid the faults and operations that trigger them"
            ));
        }

        // Runs of an earlier build say nothing about this one.
        let decided = runs - undecided - harness_failed - untested;
        let decided = tally.night.decided_current().unwrap_or(decided);
        if decided < self.runs_min {
            return Some(format!(
                "--min-runs requires {} decided runs, and this version of the system has {decided}",
                self.runs_min
            ));
        }
        if let Some(version) = tally.night.untested() {
            return Some(format!("the system changed, and version {version} has no decided run"));
        }

        let faultless = tally.cells.iter().filter(|cell| cell.lacks_faults()).count();
        if faultless > 0 {
            let place = match tally.cells.len() {
                1 => String::new(),
                cells => format!(" in {faultless} of {cells} combinations"),
            };
            return Some(format!(
                "faults were asked for, but none took effect{place}: soak longer, lower \
                 --fault-interval, select faults that apply to this system, or say --faults none"
            ));
        }

        let (empty, cells) = (tally.cells_undecided(), tally.cells.len());
        if extent == Extent::Whole && self.undecided_max < 1.0 && empty > 0 {
            return Some(format!("{empty} of {cells} combinations have no decided run"));
        }
        None
    }
}

impl Tally {
    /// The outcome on the given day.
    pub fn outcome(&self, today: Day, criteria: Criteria, extent: Extent) -> Outcome {
        let change = self.suspicions.as_ref();

        // A failure is reported even if the soak has tested too little.
        let is_blamed = change.is_some_and(|change| change.has(Standing::Introduced));
        if is_blamed || self.has_failure(Presence::Present, today) {
            return Outcome::Failed;
        }
        if self.counts.harness_failed > 0 {
            return Outcome::HarnessFailed;
        }

        // A failure of an earlier build, or one that the base lacked, must be cleared by evidence.
        let is_cleared = change.is_none_or(|change| {
            change.signatures().all(|signature| change.passes(signature, criteria.allows_doubts))
        });
        if !is_cleared || self.has_failure(Presence::Undecided, today) {
            return Outcome::Undecided;
        }

        match criteria.unmet(self, extent, today) {
            Some(_) => Outcome::Undecided,
            None => Outcome::Passed,
        }
    }

    /// The cancelled run that keeps the soak from passing.
    pub(crate) fn suspect_cancelled_run(&self) -> Option<FirstRun> {
        if self.counts.runs == 0 { self.cancelled.first() } else { self.cancelled.runaway() }
    }

    fn has_failure(&self, presence: Presence, today: Day) -> bool {
        self.groups.values().any(|group| self.presence(group, today) == presence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::soak::testing::DEFAULTS;

    #[test]
    fn a_cell_that_asks_for_faults_needs_an_effective_one() {
        use super::super::plan::{Shard, tests::plan};
        use crate::soak::store::log::{FaultTally, Record};
        use crate::soak::testing::record;
        use results::Overall::{Unknown, Valid};

        let passes = |faults: &str, runs: &[(_, Option<u64>)]| {
            let mut plan = plan(1, None, Shard::WHOLE);
            plan.cells[0].scenario.faults = vec![faults.to_owned()];
            let mut tally = Tally::of(&plan, Default::default());
            for (run, (verdict, effective)) in (0..).zip(runs) {
                let counts =
                    |effective| ("kill-one".to_owned(), FaultTally { injected: 1, effective });
                let faults = effective.map(|it| [counts(it)].into());
                tally.add(&Record { faults, ..record(run, *verdict, &[]) }, "");
            }
            Criteria { undecided_max: 1.0, ..DEFAULTS }
                .unmet(&tally, Extent::Part, Day::of(0))
                .is_none()
        };
        assert!(passes("all", &[(Valid, Some(0)), (Valid, Some(1))]));
        assert!(!passes("all", &[(Valid, Some(0)), (Valid, Some(0))]));
        assert!(!passes("all", &[(Valid, Some(0)), (Unknown, Some(1))]));
        assert!(passes("none", &[(Valid, Some(0))]));
        assert!(passes("all", &[(Valid, None)]), "saved without fault counts");
    }

    #[test]
    fn vacuous_branches_are_exempt_from_the_limit_up_to_half_of_the_runs() {
        use crate::guide::Origin;
        use crate::soak::testing::record;
        use results::Overall::{Unknown, Valid};

        let passes = |origin: Option<Origin>, check: &str, runs| {
            let mut tally = Tally::new(1, Default::default());
            tally.add(&record(0, Valid, &[]), "");
            for run in 1..=runs {
                let mut open = record(run, Unknown, &[]);
                (open.origin, open.undecided) = (origin.clone(), vec![check.to_owned()]);
                tally.add(&open, "");
            }
            DEFAULTS.unmet(&tally, Extent::Whole, Day::of(0)).is_none()
        };
        assert!(passes(Some(Origin::fresh(1)), "vacuity", 1));
        assert!(!passes(Some(Origin::fresh(1)), "vacuity", 2));
        assert!(!passes(None, "vacuity", 1));
        assert!(!passes(Some(Origin::fresh(1)), "liveness", 1));
    }

    #[test]
    fn a_case_that_is_not_reached_fails_nothing_unless_more_is_undecided() {
        use crate::soak::testing::record;
        use results::Overall::{Unknown, Valid};

        let passes = |check: &str| {
            let mut tally = Tally::new(1, Default::default());
            tally.add(&record(0, Valid, &[]), "");
            for run in 1..4 {
                let mut open = record(run, Unknown, &[]);
                (open.case_missed, open.undecided) = (Some("no vote".into()), vec![check.into()]);
                tally.add(&open, "");
            }
            DEFAULTS.unmet(&tally, Extent::Whole, Day::of(0)).is_none()
        };
        assert_eq!(["vacuity", "availability", "linearizable"].map(passes), [true, true, false]);
    }

    #[test]
    fn a_suspected_hang_needs_a_known_failure_however_rare_it_is() {
        use crate::soak::testing::record;
        use results::Overall::{Unknown, Valid};

        let unmet = |known: &str, is_suspect: bool, extent| {
            let mut tally = Tally::new(1, judge::testing::known(known).unwrap());
            (1..200).for_each(|run| tally.add(&record(run, Valid, &[]), ""));
            let mut open = record(0, Unknown, &[]);
            open.undecided = vec!["completed".to_owned()];
            open.suspicions.extend(
                is_suspect
                    .then(|| judge::Suspicion::new("completed", Some("in spin"), "a loop").into()),
            );
            tally.add(&open, "");
            DEFAULTS.unmet(&tally, extent, Day::of(1 << 40))
        };
        let entry = |function: &str, year: u32| {
            format!(
                "[[failure]]\nsignature = 'completed: undecided (in {function})'\nreason = 'a'\nuntil = {year}-01-01"
            )
        };

        assert_eq!(unmet("", false, Extent::Whole), None);
        assert!(unmet("", false, Extent::Stopped).unwrap().contains("stopped after 200 runs"));
        assert_eq!(unmet(&entry("spin", 2999), true, Extent::Whole), None);
        for known in [String::new(), entry("other", 2999), entry("spin", 1999)] {
            assert!(unmet(&known, true, Extent::Whole).unwrap().contains("(in spin)"), "{known}");
        }
    }
}
