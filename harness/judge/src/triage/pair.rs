//! Compares the findings of one scenario and seed on two builds: a change (the candidate) and its base.
//!
//! With `--base`, a failure that the base has too is not the change's fault. But an open bug and a new
//! one can share a signature, so findings are compared one by one, by their keys and the history around
//! them. And the base's run clears nothing if it ended early or skipped the check. A finding that the
//! base lacks is only a suspect: [`super::attribution`] decides on it, from further seeds.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::finding::Failure;
use super::trial::{Doubt, Observation, Trial, Wanted};
use crate::signature::Signature;

/// The findings of one run that have a signature and a key in common.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Symptom {
    pub signature: Signature,
    /// The JSON text of the key, if they concern exactly one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

impl Symptom {
    /// Whether both have the same signature, apart from its source line.
    fn is_kind_of(&self, other: &Symptom) -> bool {
        self.signature == other.signature
            || self.signature.in_any_build() == other.signature.in_any_build()
    }

    /// Whether one check has found the two on different keys, so that neither hides the other.
    fn is_beside(&self, other: &Symptom) -> bool {
        self.signature.check() == other.signature.check()
            && self.key.as_ref().zip(other.key.as_ref()).is_some_and(|(own, its)| own != its)
    }
}

/// One finding.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ComparedFinding {
    pub symptom: Symptom,
    /// The requests of the writes that it cites. They identify it in every script of its run.
    pub writes: BTreeSet<String>,
    /// A digest of its details and of the history around it, without times.
    pub context: [u8; 32],
    /// The number of unlisted findings for which it stands.
    pub repeats: usize,
    /// For a finding without keys and operations, such as a crash. Its details vary with the schedule.
    pub onset: Option<Onset>,
}

/// What preceded a finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Onset {
    /// The kinds of fault.
    pub faults: BTreeSet<String>,
    pub operations: usize,
}

impl ComparedFinding {
    /// Whether another run of its script can be seen to have this very finding.
    pub fn is_recognisable(&self, is_scripted: bool) -> bool {
        let signature = &self.symptom.signature;
        is_scripted && !self.writes.is_empty() || signature.is_message() && !signature.is_vague()
    }

    /// Whether the other is the same finding, perhaps under another schedule.
    fn recurs_as(&self, other: &ComparedFinding) -> bool {
        (&self.symptom.key, &self.writes) == (&other.symptom.key, &other.writes)
            && self.symptom.is_kind_of(&other.symptom)
    }

    /// Whether the other recurs without further kinds of fault, and not much later.
    fn recurs_as_early(&self, other: &ComparedFinding) -> bool {
        let Some((own, its)) = self.onset.as_ref().zip(other.onset.as_ref()) else { return false };
        self.recurs_as(other)
            && its.faults.is_subset(&own.faults)
            && its.operations <= 2 * own.operations
    }

    fn equals(&self, other: &ComparedFinding) -> bool {
        self.context == other.context && self.recurs_as(other)
    }
}

/// The run of one build.
#[derive(Clone, Debug, Default)]
pub struct Side {
    pub findings: Vec<ComparedFinding>,
    /// The checks that are valid, or that list all their kinds of violation.
    pub decided: BTreeSet<String>,
    /// The number of successful operations.
    pub ok: u64,
    /// The number of scripted triggers that the build cannot fire, such as a missing site.
    pub unsupported_triggers: usize,
    pub detects_races: bool,
    /// Why the run did not start, or did not end.
    pub problem: Option<String>,
}

impl Side {
    /// The number of findings with the symptom's signature, on any key.
    fn count(&self, symptom: &Symptom) -> usize {
        self.findings
            .iter()
            .filter(|it| it.symptom.is_kind_of(symptom))
            .map(|it| 1 + it.repeats)
            .sum()
    }

    pub fn has(&self, finding: &ComparedFinding) -> bool {
        self.findings.iter().any(|it| finding.recurs_as(it))
    }

    /// Whether the run has at least `count` findings with the symptom's signature.
    ///
    /// # Errors
    /// It has fewer, but it had less of a chance than the `other` run.
    pub fn fails(&self, symptom: &Symptom, count: usize, other: &Side) -> Result<bool, String> {
        if self.count(symptom) >= count {
            return Ok(true);
        }

        if let Some(problem) = &self.problem {
            return Err(problem.clone());
        }

        // A failure that both runs have did not keep the other one from showing the symptom.
        let mut others = Vec::new();
        for ComparedFinding { symptom: own, .. } in &self.findings {
            if other.count(own) == 0 && !own.is_kind_of(symptom) && !own.is_beside(symptom) {
                others.push(&own.signature);
            }
        }

        // A reworded message gives the same bug another signature.
        let signature = &symptom.signature;
        if let Some(reworded) = others.iter().find(|own| own.resembles(signature)) {
            return Err(format!("it fails with `{}`", reworded.masked()));
        }

        // Whether the run is a pass for this signature follows the rule of regression tests.
        let mut run = Observation::default();
        run.failures.extend(others.into_iter().map(Failure::rejected));
        if !signature.is_race() && !self.decided.contains(signature.check()) {
            run.undecided.insert(signature.check().to_owned());
        }
        let lacks_detector = signature.is_race() && !self.detects_races;
        let wanted = Wanted { lacks_detector, ..Wanted::exactly(Failure::rejected(signature)) };

        match wanted.classify(&run) {
            Trial::Pass => self.handicap(other).map_or(Ok(false), Err),
            Trial::NoEvidence(Doubt::HiddenBy(hiding)) => {
                Err(format!("it fails with `{}`", hiding.masked()))
            }
            _ => Err(format!("it was not checked for `{}`", signature.masked())),
        }
    }

    /// Why this run has tested far less than the other.
    pub fn handicap(&self, other: &Side) -> Option<String> {
        if self.problem.is_some() {
            self.problem.clone()
        } else if self.unsupported_triggers > other.unsupported_triggers {
            Some("it lacks the site or the trigger of a scripted fault".to_owned())
        } else if self.ok * 4 < other.ok {
            Some(format!("only {} of its operations succeeded, against {}", self.ok, other.ok))
        } else {
            None
        }
    }

    /// Its signatures for which the other run is a pass, without their source lines.
    pub fn alone(&self, other: &Side) -> BTreeSet<Signature> {
        let mut seen = BTreeSet::new();
        let kinds =
            self.findings.iter().map(|it| &it.symptom).filter(|it| seen.insert(&it.signature));
        kinds
            .filter(|it| other.fails(it, 1, self) == Ok(false))
            .map(|it| it.signature.in_any_build())
            .collect()
    }
}

/// How clearly the base lacks a symptom of the candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gap {
    /// The base's run shows nothing about it.
    Unclear,
    /// The base has as many findings with that signature, but other ones.
    Different,
    Fewer,
    Absent,
}

/// What shrinking does with a smaller scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Keep,
    Reject,
    /// Both builds have the finding that the base lacked.
    Shared,
}

/// The runs of one scenario and seed on both builds.
#[derive(Clone, Debug, Default)]
pub struct Pair {
    pub candidate: Side,
    pub base: Side,
}

impl Pair {
    /// The candidate's findings that have no equal on the base. Each of the base's excuses only one.
    fn unmatched(&self) -> impl Iterator<Item = &ComparedFinding> {
        let mut free = Vec::from_iter(&self.base.findings);
        self.candidate.findings.iter().filter(move |own| {
            let equal = free.iter().position(|it| own.equals(it));
            equal.map(|at| free.swap_remove(at)).is_none()
        })
    }

    /// The symptoms of those findings, the clearest differences first.
    pub fn suspects(&self) -> Vec<Symptom> {
        let mut seen = BTreeSet::new();
        let all = self.unmatched().map(|it| &it.symptom).filter(|it| seen.insert(*it));
        let mut all = Vec::from_iter(all.cloned());
        all.sort_by_cached_key(|it| self.base.count(it) > 0);
        all
    }

    /// The first finding with this symptom that the base lacks. If the base lacks its signature
    /// altogether, one on another key will do: a generated workload draws other keys in each run.
    pub fn suspect(&self, symptom: &Symptom) -> Option<&ComparedFinding> {
        let is_absent = self.base.count(symptom) == 0;
        let elsewhere =
            || self.unmatched().find(|it| is_absent && it.symptom.signature == symptom.signature);
        self.unmatched().find(|it| it.symptom == *symptom).or_else(elsewhere)
    }

    /// `None` without such a finding.
    pub fn gap(&self, symptom: &Symptom) -> Option<Gap> {
        let symptom = &self.suspect(symptom)?.symptom;
        Some(match self.base.fails(symptom, self.candidate.count(symptom), &self.candidate) {
            Err(_) => Gap::Unclear,
            Ok(true) => Gap::Different,
            Ok(false) if self.base.count(symptom) > 0 => Gap::Fewer,
            Ok(false) => Gap::Absent,
        })
    }

    /// Judges the step from `smallest` to `next`, in shrinking this pair's `finding`. It may widen the
    /// gap but never narrow it, or the scenario could slide into an open bug with the same signature.
    pub fn step(&self, finding: &ComparedFinding, smallest: &Pair, next: &Pair) -> Step {
        let gap = next.gap(&finding.symptom);
        let is_as_wide = gap >= smallest.gap(&finding.symptom).max(Some(Gap::Different));

        // While both builds fail as often, only the finding itself tells two bugs apart.
        let is_followed = gap < Some(Gap::Fewer) && !self.base.has(finding);
        if is_followed && !next.candidate.has(finding) {
            Step::Reject
        } else if is_followed && next.base.has(finding) {
            Step::Shared
        } else if is_as_wide {
            Step::Keep
        } else {
            Step::Reject
        }
    }

    /// Whether a `later` run has what this pair's base lacked.
    pub fn is_closed_by(&self, symptom: &Symptom, later: &Side) -> bool {
        let Some(finding) = self.suspect(symptom) else { return false };
        if !self.base.has(finding) {
            return later.has(finding);
        }

        // The base had it too, but less often, later, or after another history.
        if self.gap(symptom) == Some(Gap::Fewer) {
            later.count(symptom) >= self.threshold(symptom)
        } else if finding.onset.is_some() {
            later.findings.iter().any(|other| finding.recurs_as_early(other))
        } else {
            Pair { candidate: self.candidate.clone(), base: later.clone() }.gap(symptom).is_none()
        }
    }

    /// The number of findings with which a run of this scenario counts as failed. An open bug that
    /// fires in every run must not count.
    pub fn threshold(&self, symptom: &Symptom) -> usize {
        if self.gap(symptom) == Some(Gap::Fewer) { self.base.count(symptom) + 1 } else { 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each finding is `SIGNATURE/KEY/CONTEXT`.
    fn side(findings: &[&str]) -> Side {
        let instance = |text: &&str| {
            let [signature, key, context] = Vec::from_iter(text.split('/'))[..] else { panic!() };
            let key = Some(key.to_owned()).filter(|it| !it.is_empty());
            ComparedFinding {
                symptom: Symptom { signature: signature.into(), key },
                context: blake3::hash(context.as_bytes()).into(),
                ..ComparedFinding::default()
            }
        };
        Side {
            findings: findings.iter().map(instance).collect(),
            decided: ["stream", "log-alarms", "unexpected-exit"].map(str::to_owned).into(),
            ok: 100,
            ..Side::default()
        }
    }

    fn gap(candidate: &[&str], base: Side) -> Option<Gap> {
        let pair = Pair { candidate: side(candidate), base };
        pair.gap(pair.suspects().first()?)
    }

    const LOSS: &str = "stream: lost/s1/5";

    #[test]
    fn only_an_equal_finding_of_the_base_excuses_one_of_the_candidate() {
        use Gap::*;
        let alarm = "log-alarms: bad page in index//";
        for (candidate, base, expected) in [
            (&[LOSS][..], &[LOSS][..], None),
            (&[LOSS], &[], Some(Absent)),
            (&[LOSS], &["stream: lost/s1/7"], Some(Different)),
            (&[LOSS], &["stream: lost/s2/5"], Some(Different)),
            (&[LOSS, "stream: lost/s2/5"], &[LOSS], Some(Fewer)),
            (&[alarm, alarm], &[alarm], Some(Fewer)),
            (&["crash: in f [line 7]//"], &["crash: in f [line 9]//"], None),
            (&[LOSS], &["stream: stuck/s2/"], Some(Absent)),
            (&[LOSS], &["stream: stuck/s1/"], Some(Unclear)),
            (&[LOSS], &["crash: nil//"], Some(Unclear)),
            (&[LOSS, "crash: nil//"], &["crash: nil//"], Some(Absent)),
            (&[alarm], &["log-alarms: torn page in index//"], Some(Unclear)),
            (&["log-alarms: data race between f and g//"], &[], Some(Unclear)),
        ] {
            assert_eq!(gap(candidate, side(base)), expected, "{candidate:?} {base:?}");
        }
    }

    #[test]
    fn a_step_never_narrows_the_gap() {
        let pair = |base: &[&str]| Pair { candidate: side(&[LOSS]), base: side(base) };
        let elsewhere = &["stream: lost/s2/5"][..];
        for (before, after, expected) in [
            (elsewhere, &[][..], Step::Keep),
            (elsewhere, elsewhere, Step::Keep),
            (&[], elsewhere, Step::Reject),
            (&["crash: nil//"], &["crash: nil//"], Step::Reject),
            (&["stream: lost/s1/7"], &[LOSS], Step::Reject),
            (&[], &[LOSS], Step::Shared),
        ] {
            let first = pair(before);
            assert_eq!(
                first.step(&first.candidate.findings[0], &first, &pair(after)),
                expected,
                "{before:?} {after:?}"
            );
        }
    }

    #[test]
    fn a_finding_may_move_to_another_key_only_if_the_base_has_none() {
        let symptom = &side(&["stream: lost/s0/"]).findings[0].symptom;
        let gap = |base| Pair { candidate: side(&[LOSS]), base: side(base) }.gap(symptom);
        assert_eq!([gap(&[]), gap(&["stream: lost/s2/"])], [Some(Gap::Absent), None]);
    }

    #[test]
    fn a_crash_is_not_explained_by_one_that_takes_more_to_provoke() {
        let crash = |faults: &str, operations| {
            let mut run = side(&[&format!("crash: nil//{operations}")]);
            run.findings[0].onset =
                Some(Onset { faults: faults.split(' ').map(str::to_owned).collect(), operations });
            run
        };
        let pair = Pair { candidate: crash("stall", 10), base: crash("stall", 50) };
        let later = [crash("stall", 12), crash("stall", 50), crash("stall kill-one", 10)];
        assert_eq!(
            later.map(|it| pair.is_closed_by(&pair.suspects()[0], &it)),
            [true, false, false]
        );
    }

    #[test]
    fn more_of_the_open_bug_does_not_explain_a_finding_behind_it() {
        let open = ["stream: lost/s1/7"];
        let pair = Pair { candidate: side(&[LOSS]), base: side(&open) };
        assert_eq!(
            [open, [LOSS]].map(|it| pair.is_closed_by(&pair.suspects()[0], &side(&it))),
            [false, true]
        );
    }

    #[test]
    fn a_base_that_tested_less_shows_nothing() {
        for base in [
            Side { ok: 10, ..side(&[]) },
            Side { decided: BTreeSet::new(), ..side(&[]) },
            Side { unsupported_triggers: 1, ..side(&[]) },
            Side { problem: Some("it did not start".into()), ..side(&[]) },
        ] {
            assert_eq!(gap(&[LOSS], base), Some(Gap::Unclear));
        }
    }
}
