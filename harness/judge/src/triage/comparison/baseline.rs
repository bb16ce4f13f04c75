//! Withdraws the acceptance of a known failure that the soak as a whole contradicts.
//!
//! A known failure (an entry) is matched run by run, so it can hide a new bug with the same
//! signature. The soak therefore still fails if the failure is significantly more frequent than its
//! usual rate (the baseline), is back after it was gone, or occurs at a source line to which it
//! cannot have moved.

use std::collections::BTreeSet;

use cluster::host::release::SCHEDULE;
use serde::Serialize;

use crate::signature::Signature;
use crate::triage::finding::Failure;
use crate::triage::memory::{Baseline, Track};
use crate::triage::night::{Night, Setting, Source};
use crate::triage::statistics::Rate;
use crate::triage::trial::Observation;

/// The chance that any accepted failure of a soak is called worse, although its rate is the same.
const SIGNIFICANCE: f64 = 0.005;
/// Any rebuild changes rates a little, which a long soak would detect. The odds must grow by this
/// factor.
const ODDS_MIN: f64 = 2.0;
/// A rise has ended once a soak's rate is lower at this significance.
const DECLINE: f64 = 0.05;
/// A baseline holds about this many soaks.
const SOAKS_MAX: u32 = 30;
const SEARCHES_MAX: usize = 4;
/// An entry's `rate` counts as if this many runs had measured it.
const STATED_RUNS: u32 = 1_000;

/// Why a failure is not accepted, although an entry matches each of its findings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Objection {
    Worse {
        usual: Rate,
        now: Rate,
        /// Whether `usual` is the `rate` of an entry.
        is_stated: bool,
        /// The rate that an entry must state to accept it, even once no other failure hides it.
        unmasked: Rate,
    },
    /// An earlier soak had called it gone.
    Back {
        /// The `returns` that an entry must state to accept it.
        returns: u32,
    },
    /// Its entry names another source line, which cannot have moved here.
    OtherLine,
}

impl Setting {
    /// See [`Baseline::search`].
    pub fn search(&self) -> BTreeSet<String> {
        let heuristics = self.cells.iter().flat_map(|it| it.heuristics.list());
        heuristics.map(|it| it.to_string()).chain(self.alarms.clone()).collect()
    }
}

fn has(run: &Observation, signature: &Signature) -> bool {
    run.failures.iter().any(|it| it.signature == *signature)
}

impl Night {
    pub fn objection(&self, signature: &Signature) -> Option<Objection> {
        self.objections(signature).into_iter().next()
    }

    pub fn objections(&self, signature: &Signature) -> Vec<Objection> {
        let is_other_line = signature.line().is_some() && self.is_other_line(signature);
        let all = [
            is_other_line.then_some(Objection::OtherLine),
            self.comeback(signature),
            self.rise(signature),
        ];
        all.into_iter().flatten().collect()
    }

    /// The entries that accept some of this soak's findings with a signature.
    fn entries_for(&self, signature: &Signature) -> BTreeSet<usize> {
        self.kinds().flat_map(|(it, _)| it.observation.entries_for(signature)).collect()
    }

    /// The objections that a rejected failure would meet if this soak were judged with an entry for it.
    pub fn objections_to_entry(&self, signature: &Signature) -> Vec<Objection> {
        let back = self.returns_of_row(signature, false).map(|returns| Objection::Back { returns });
        let now = self.random_rate(|run| Some(has(run, signature)));
        back.into_iter().chain(self.rise_to(now, signature)).collect()
    }

    fn comeback(&self, signature: &Signature) -> Option<Objection> {
        let returns = self.returns_of_row(signature, true)?;
        (returns > self.accepted_returns(signature)?).then_some(Objection::Back { returns })
    }

    /// How often a row's failure has returned, with this soak; `None` if it never has.
    fn returns_of_row(&self, signature: &Signature, is_known: bool) -> Option<u32> {
        // Matching all tracks against the entries is slow, and rarely needed.
        let former = self.former_names()(signature);
        let mut own =
            self.earlier.as_ref()?.failures.iter().filter(|it| it.finding.signature == *former);
        own.find(|it| it.course.is_gone || it.course.returns > 0)?;

        let course = self.tracks().remove(&self.of_row(signature, is_known)?)?.course;
        Some(course.returns.saturating_add(course.is_gone.into())).filter(|it| *it > 0)
    }

    /// `None` if no entry accepts the signature.
    fn accepted_returns(&self, signature: &Signature) -> Option<u32> {
        self.entries_for(signature).into_iter().map(|it| self.known.failure[it].returns).max()
    }

    /// The returns to remember for a failure of this soak. One without an entry does not count,
    /// because it fails the soak anyway. No entry accepts a return in advance.
    pub(super) fn next_returns(&self, failure: &Failure, earlier: Option<&Track>) -> u32 {
        let accepted = self.accepted_returns(&failure.signature);
        let has_entry = failure.is_known() || accepted.is_some();
        let counted = earlier
            .map(|it| it.course.returns.saturating_add((it.course.is_gone && has_entry).into()));
        counted.max(accepted).unwrap_or(0)
    }

    /// Whether some build has failed on too many lines, in this soak and in earlier ones.
    fn is_other_line(&self, signature: &Signature) -> bool {
        let kinds = self.kinds().map(|(it, _)| it).filter(|it| self.is_current(it.cell, &it.build));
        let failing = kinds.clone().filter(|it| has(&it.observation, signature));
        let tracks = self.tracks();

        BTreeSet::from_iter(failing.map(|it| &it.build)).into_iter().any(|build| {
            let own = kinds
                .clone()
                .filter(|it| it.build == *build)
                .flat_map(|it| &it.observation.failures);
            let earlier =
                tracks.iter().filter(|(_, it)| it.seen.systems.contains(build)).map(|(it, _)| it);
            self.known.is_other_line(signature, &own.chain(earlier).collect())
        })
    }

    /// Tonight's rate is among all runs, and the usual one among those that could show the failure. It
    /// is therefore no rise if a crash that hid the failure has been fixed.
    fn rise(&self, signature: &Signature) -> Option<Objection> {
        let now = self.random_rate(|run| Some(run.entries_for(signature).next().is_some()));
        self.rise_to(now, signature)
    }

    fn rise_to(&self, now: Rate, signature: &Signature) -> Option<Objection> {
        let entries = self.entries_for(signature).into_iter();
        let stated = entries.filter_map(|it| self.known.failure[it].rate).reduce(f64::max);
        let stated = stated.map(|it| Rate {
            failed: (it * f64::from(STATED_RUNS)).round() as u32,
            runs: STATED_RUNS,
        });
        let measured = self.usual(self.former_names()(signature));
        let usual =
            measured.into_iter().chain(stated).max_by(|a, b| a.share().total_cmp(&b.share()))?;

        let tests = self.examples.len().max(self.known.failure.len());
        let odds = |it: Rate| it.share() / (1.0 - it.share());
        let is_stated = stated == Some(usual);
        let persists = !is_stated && self.earlier_rise(signature).is_some();
        let is_significant = persists || now.chance_above(usual) <= SIGNIFICANCE / tests as f64;
        let is_clear = is_significant && odds(now) > ODDS_MIN * odds(usual);
        is_clear.then(|| Objection::Worse {
            usual,
            now,
            is_stated,
            unmasked: self.unmasked(signature),
        })
    }

    /// The rate at which an earlier soak called it worse, unless this one shows a decline. A soak that
    /// is too short to prove the rise again must not make it the usual rate.
    fn earlier_rise(&self, signature: &Signature) -> Option<Rate> {
        let risen = *self.baseline()?.risen.get(self.former_names()(signature))?;
        let tonight = self.unmasked(signature);
        (tonight.runs == 0 || risen.chance_above(tonight) > DECLINE).then_some(risen)
    }

    fn next_risen(&self, signature: &Signature) -> Option<Rate> {
        self.earlier_rise(signature)
            .or_else(|| self.rise(signature).map(|_| self.unmasked(signature)))
    }

    /// The rate of a signature, accepted or not, among the random runs in which nothing could hide it. If
    /// it comes with such failures, its rate among all runs is higher, and counts instead.
    fn unmasked(&self, signature: &Signature) -> Rate {
        let among_all = self.random_rate(|run| Some(has(run, signature)));
        let among_clear = self.random_rate(|run| {
            let is_hidden = run
                .failures
                .iter()
                .any(|it| it.signature != *signature && it.signature.may_hide(signature));
            (!is_hidden && run.undecided.is_empty() && !run.has_harness_failure)
                .then(|| has(run, signature))
        });
        if among_clear.share() > among_all.share() { among_clear } else { among_all }
    }

    /// A rate among those random runs of the current builds that `has_failed` decides.
    fn random_rate(&self, has_failed: impl Fn(&Observation) -> Option<bool>) -> Rate {
        let random = self
            .counts
            .iter()
            .filter(|(it, _)| it.source == Source::Random && self.is_current(it.cell, &it.build));
        let rates = random.filter_map(|(it, &runs)| {
            Some(Rate { failed: runs * u32::from(has_failed(&it.observation)?), runs })
        });
        rates.fold(Rate::default(), Rate::and)
    }

    fn baseline(&self) -> Option<&Baseline> {
        let search = self.setting.search();
        self.earlier.as_ref()?.baselines.iter().find(|it| it.is_comparable(&search, Some(SCHEDULE)))
    }

    fn usual(&self, signature: &Signature) -> Option<Rate> {
        let Rate { failed, runs } =
            self.baseline().map(|it| *it.rates.get(signature).unwrap_or(&it.unseen))?;
        Some(Rate { failed: failed.min(runs), runs })
    }

    /// The baselines of the next soak, for these signatures.
    pub(super) fn baselines(&self, signatures: &BTreeSet<&Signature>) -> Vec<Baseline> {
        let formerly = self.former_names();
        let rates = signatures.iter().map(|&it| (it.clone(), self.next_usual(it, formerly(it))));
        let risen = signatures.iter().filter_map(|&it| Some((it.clone(), self.next_risen(it)?)));
        let clean = self.random_rate(|run| (*run == Observation::default()).then_some(false));
        let unseen = aged(self.baseline().map_or_default(|it| it.unseen), clean);

        let search = self.setting.search();
        let others =
            self.earlier.iter().flat_map(|it| &it.baselines).filter(|it| it.search != search);
        let own = Baseline {
            search: search.clone(),
            schedule: Some(SCHEDULE),
            unseen,
            rates: rates.collect(),
            risen: risen.collect(),
        };
        [own].into_iter().chain(others.cloned()).take(SEARCHES_MAX).collect()
    }

    fn next_usual(&self, signature: &Signature, formerly: &Signature) -> Rate {
        let usual = self.usual(formerly).unwrap_or_default();
        let tonight = self.unmasked(signature);

        // Whoever adds an entry accepts the rate of the red night that prompted it.
        let is_rejected = self.kinds().any(|(it, _)| {
            let mut own = it.observation.failures.iter().filter(|it| it.signature == *signature);
            own.any(|it| !it.is_known()) && !it.observation.tolerated.contains_key(signature)
        });
        // If only an experiment found it, the runs from before it existed must not count either.
        let is_above = usual.failed == 0 || tonight.share() > ODDS_MIN * usual.share();
        match self.rise(signature) {
            Some(_) => usual,
            None if is_rejected && is_above => tonight,
            None if self.earlier_rise(signature).is_some() => usual,
            None => aged(usual, tonight),
        }
    }
}

/// Adds a soak to a baseline, whose older soaks fade.
fn aged(usual: Rate, tonight: Rate) -> Rate {
    let is_full = tonight.runs > 0 && usual.runs / SOAKS_MAX > tonight.runs.max(SOAKS_MAX);
    let halved = Rate { failed: usual.failed.div_ceil(2), runs: usual.runs.div_ceil(2) };
    tonight.and(if is_full { halved } else { usual })
}
