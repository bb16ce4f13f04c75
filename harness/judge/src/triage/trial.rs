//! Says what one run shows about a given failure: that it recurs, that it is absent, or nothing.
//!
//! "Fixed" must not follow from a run that had no chance to fail. Another crash may have ended the run
//! first, the check may be undecided, or no fault may have taken effect. Regression tests, soaks,
//! `replay --variants` and `--base` all count a run as a pass only by [`Wanted::classify`].

use std::collections::{BTreeMap, BTreeSet};

use super::finding::Failure;
use super::statistics::Rate;
use crate::REGRESSION;
use crate::signature::Signature;

/// What a run showed.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Observation {
    pub failures: BTreeSet<Failure>,
    /// What else a pattern may name: the violated checks, consequences, and signatures by the log.
    pub aliases: BTreeSet<Signature>,
    /// The signatures that only an entry's `may_violate` accepts, each with that entry.
    pub tolerated: BTreeMap<Signature, usize>,
    /// Whether some failure is not accepted.
    pub is_rejected: bool,
    /// The undecided checks, and the wanted ones that did not run.
    pub undecided: BTreeSet<String>,
    pub has_harness_failure: bool,
    /// Whether faults were injected, and none took effect.
    pub lacks_effect: bool,
}

impl Observation {
    /// The entries that accept some finding with this signature.
    pub(crate) fn entries_for(&self, signature: &Signature) -> impl Iterator<Item = usize> {
        let own = self.failures.iter().filter(move |it| it.signature == *signature);
        own.flat_map(|it| &it.entries).chain(self.tolerated.get(signature)).copied()
    }
}

/// How a run relates to the one that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// It has the same seed and scenario.
    OwnSeed,
    /// It had the same chance of failing as the runs that measured the earlier rate.
    Independent,
    /// It can show the failure, but not its absence, like a fork or a run without some fault.
    Biased,
}

/// Counts of runs.
pub type Runs = BTreeMap<(Role, Observation), u32>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trial<'a> {
    Recurrence,
    Pass,
    NoEvidence(Doubt<'a>),
}

/// Why a run without the failure is no pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Doubt<'a> {
    HarnessFailure,
    /// This failure may have cut the run short, or may stand in the place of the wanted one.
    HiddenBy(&'a Signature),
    Undecided(&'a str),
    NoEffect,
    NoRaceDetector,
}

#[derive(Clone, Debug)]
pub enum Target {
    /// Any finding that one of these patterns describes. Without patterns, any that is not accepted.
    Patterns(Vec<Signature>),
    Exactly(Failure),
}

/// The failure that runs are asked about.
#[derive(Clone, Debug)]
pub struct Wanted {
    pub target: Target,
    /// The signatures that the faulty build had too. They are no new form of the wanted failure.
    pub companions: BTreeSet<Signature>,
    /// Whether the runs follow a regression test's script, which is too short to decide every check.
    pub is_test: bool,
    /// Whether it is a data race, and the build cannot report one.
    pub lacks_detector: bool,
}

/// What many runs say about a failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sample {
    /// The recurrences, among them and the passes.
    pub decided: Rate,
    /// The runs with a new failure whose words resemble it.
    pub lookalikes: u32,
    /// The runs with another new failure that may have taken its place.
    pub suspects: u32,
}

impl Default for Wanted {
    fn default() -> Wanted {
        Wanted::any_of(&[])
    }
}

impl Wanted {
    pub fn any_of(patterns: &[Signature]) -> Wanted {
        Wanted {
            target: Target::Patterns(patterns.into()),
            companions: BTreeSet::new(),
            is_test: false,
            lacks_detector: false,
        }
    }

    pub fn exactly(failure: Failure) -> Wanted {
        Wanted { target: Target::Exactly(failure), ..Wanted::default() }
    }

    pub fn signatures(&self) -> &[Signature] {
        match &self.target {
            Target::Patterns(patterns) => patterns,
            Target::Exactly(failure) => std::slice::from_ref(&failure.signature),
        }
    }

    pub fn classify<'a>(&self, run: &'a Observation) -> Trial<'a> {
        if self.recurs_in(run) {
            return Trial::Recurrence;
        }

        if run.has_harness_failure {
            return Trial::NoEvidence(Doubt::HarnessFailure);
        }
        if self.lacks_detector {
            return Trial::NoEvidence(Doubt::NoRaceDetector);
        }
        if let Some(other) = run.failures.iter().find(|other| self.is_hidden_by(&other.signature)) {
            return Trial::NoEvidence(Doubt::HiddenBy(&other.signature));
        }
        if let Some(check) = run.undecided.iter().find(|check| self.depends_on(check)) {
            return Trial::NoEvidence(Doubt::Undecided(check));
        }
        if run.lacks_effect {
            return Trial::NoEvidence(Doubt::NoEffect);
        }
        Trial::Pass
    }

    fn recurs_in(&self, run: &Observation) -> bool {
        let shows = |pattern: &Signature| {
            let mut all = run.failures.iter().map(|it| &it.signature).chain(&run.aliases);
            all.any(|it| if pattern.is_check() { pattern == it } else { pattern.matches(it) })
        };
        match &self.target {
            Target::Patterns(patterns) if patterns.is_empty() => run.is_rejected,
            Target::Patterns(patterns) => patterns.iter().any(shows),
            Target::Exactly(failure) => run.failures.contains(failure),
        }
    }

    fn is_hidden_by(&self, other: &Signature) -> bool {
        match self.signatures() {
            [] => other.may_hide(&Signature::default()),
            wanted => wanted.iter().any(|it| other == it || other.may_hide(it)),
        }
    }

    /// Whether a pass needs this check to be decided.
    fn depends_on(&self, check: &str) -> bool {
        match (check, self.signatures()) {
            (REGRESSION, _) => self.is_test,
            ("vacuity", _) => !self.is_test,
            ("completed" | "outside-files", _) | (_, []) => true,
            (_, wanted) => !self.is_test || wanted.iter().any(|it| it.check() == check),
        }
    }

    /// Whether another failure may be the wanted one with a reworded message.
    fn resembles(&self, other: &Failure) -> bool {
        // A test has no record of its build's other failures, but an entry declares one to be distinct.
        if self.is_test && other.is_known() {
            return false;
        }
        self.signatures().iter().any(|wanted| wanted.resembles(&other.signature))
    }

    /// Whether another failure may have taken the place of the wanted one.
    fn may_be_replaced_by(&self, other: &Failure, of_own_seed: &[&Observation]) -> bool {
        // A new crash may precede the wanted failure in just those runs that would have it. If so, it
        // does that under the failure's own seed too.
        if !of_own_seed.is_empty() && of_own_seed.iter().all(|run| !run.failures.contains(other)) {
            return false;
        }

        let check = other.signature.check();
        let shares_check = self.signatures().iter().any(|wanted| wanted.check() == check);
        self.is_hidden_by(&other.signature) || shares_check && !other.is_known()
    }

    /// Counts the recurrences and the passes of many runs.
    pub fn sample(&self, runs: &Runs) -> Sample {
        let of_own_seed = runs.keys().filter(|(role, _)| *role == Role::OwnSeed);
        let of_own_seed = Vec::from_iter(of_own_seed.map(|(_, run)| run));

        let mut sample = Sample::default();
        for ((role, run), &count) in runs {
            let trial = self.classify(run);
            if trial == Trial::Recurrence {
                sample.decided = sample.decided.and(Rate { failed: count, runs: count });
                continue;
            }

            let mut new = run.failures.iter().filter(|it| !self.companions.contains(&it.signature));
            if new.clone().any(|other| self.resembles(other)) {
                sample.lookalikes += count;
            } else if new.any(|other| self.may_be_replaced_by(other, &of_own_seed)) {
                sample.suspects += count;
            } else if trial == Trial::Pass && *role != Role::Biased {
                sample.decided.runs += count;
            }
        }
        sample
    }
}

#[cfg(test)]
mod tests {
    use super::super::recurrence::{Measurement, Presence, Recurrence};
    use super::*;

    const GAP: &str = "crash: gap in the log";

    fn failure(signature: &str) -> Failure {
        Failure { signature: signature.into(), entries: Vec::new() }
    }

    fn failing(signatures: &[&str]) -> Observation {
        Observation {
            failures: signatures.iter().map(|it| failure(it)).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn soaks_variations_and_tests_classify_a_run_alike() {
        let open =
            |check: &str| Observation { undecided: [check.to_owned()].into(), ..failing(&[]) };
        let variations = Wanted::any_of(&[GAP.into()]);
        let soak = Wanted { target: Target::Exactly(failure(GAP)), ..variations.clone() };
        let test = Wanted { is_test: true, ..variations.clone() };

        for (run, expected) in [
            (failing(&[]), "PPP"),
            (failing(&["crash: nil", GAP]), "RRR"),
            (failing(&["log-alarms: slow disk"]), "PPP"),
            (failing(&["linearizable: stale-read"]), "PPP"),
            (failing(&["crash: nil"]), "---"),
            (failing(&["liveness: no-progress"]), "---"),
            (open("completed"), "---"),
            (open("unexpected-exit"), "---"),
            (open("vacuity"), "--P"),
            (open(REGRESSION), "PP-"),
            (Observation { lacks_effect: true, ..failing(&[]) }, "---"),
            (Observation { has_harness_failure: true, ..failing(&[]) }, "---"),
        ] {
            let letters = [&soak, &variations, &test].map(|it| match it.classify(&run) {
                Trial::Recurrence => 'R',
                Trial::Pass => 'P',
                Trial::NoEvidence(_) => '-',
            });
            assert_eq!(String::from_iter(letters), expected, "{run:?}");
        }
    }

    #[test]
    fn only_a_failure_that_may_have_taken_its_place_keeps_one_from_being_gone() {
        use Presence::{Gone, Undecided};
        let old = "crash: gap in the index";
        let wanted = Wanted { companions: [old.into()].into(), ..Wanted::any_of(&[GAP.into()]) };

        for (other, own_seed_has_it, presence) in [
            ("log-alarms: slow disk", Some(true), Gone),
            (old, Some(true), Gone),
            ("crash: nil", Some(false), Gone),
            ("crash: nil", Some(true), Undecided),
            ("crash: nil", None, Undecided),
            ("crash: hole in the log", Some(false), Undecided),
        ] {
            let (passed, failed) = (failing(&[]), failing(&[other]));
            let own = own_seed_has_it.map(|it| if it { failed.clone() } else { passed.clone() });
            let mut runs = Runs::from([passed, failed].map(|it| ((Role::Independent, it), 30)));
            runs.extend(own.map(|it| ((Role::OwnSeed, it), 1)));

            let found = Recurrence::of_sample(
                Some(Measurement::current(Rate { failed: 9, runs: 20 })),
                wanted.sample(&runs),
                1,
            );
            assert_eq!(found.presence, presence, "{other} {own_seed_has_it:?}");
        }
    }
}
