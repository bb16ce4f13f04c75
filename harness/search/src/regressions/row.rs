//! The result of one regression test.

use std::collections::{BTreeMap, BTreeSet};

use cluster::words::plural;
use judge::signature::Signature;
use judge::triage::recurrence::Recurrence;
use judge::triage::statistics::Rate;
use results::exit_code;
use results::scenario::Mark;
use serde::Serialize;

use crate::regressions::undecided::Problem;
use crate::regressions::variants::FailedRun;

/// The result of a regression test.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Row {
    /// The stem of the scenario's file name.
    pub name: String,
    /// The expected result; null if the scenario has no mark.
    pub mark: Option<Mark>,
    /// The check that the scenario is known to violate.
    pub expected: String,
    /// The signature of the expected failure, or only the name of its check.
    pub signature: Signature,
    /// The violated checks.
    pub found: Vec<String>,
    /// The signatures of its failures.
    pub signatures: BTreeSet<Signature>,
    /// The checks violated without its seeded bugs; null if it has no seeded bug, or has a mark.
    pub without_bug: Option<Vec<String>>,
    /// The failure rate of its variations, if it has `variants`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variants: Option<Rate>,
    /// What other seeds showed, if the recorded one did not fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recurrence: Option<Recurrence>,
    /// The number of runs with each other failure, known or not.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub other_failures: BTreeMap<Signature, u32>,
    /// The other failures that fail the test, because they are not known.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unexpected: BTreeSet<Signature>,
    /// The kept run that made the test fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<FailedRun>,
    /// Whether the expected failure occurred.
    pub is_found: bool,
    /// Whether [`super::WEAK_EVIDENCE`] applies.
    pub lacks_evidence: bool,
    /// Whether the test passed.
    pub ok: bool,
    /// Why the test is undecided, if it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<Problem>,
}

impl Row {
    /// Decides from the findings whether the test passed.
    pub(super) fn concluded(self) -> Row {
        let is_as_marked = match self.mark {
            Some(Mark::MustStayFixed) => !self.is_found && self.problem.is_none(),
            _ => self.is_found && self.without_bug.as_ref().is_none_or(Vec::is_empty),
        };
        let ok = is_as_marked && self.unexpected.is_empty();

        let has_passed = !self.is_found && self.unexpected.is_empty() && self.problem.is_none();
        let lacks_evidence =
            has_passed && self.recurrence.is_none_or(|it| it.known_rate().is_none());
        Row { ok, lacks_evidence, problem: self.problem.filter(|_| !ok), ..self }
    }

    /// A false positive or a regression is a violation. An expected failure that did not occur is
    /// only undecided.
    pub fn exit_code(&self) -> u8 {
        if self.ok {
            return exit_code::VALID;
        }
        let has_regressed =
            self.mark == Some(Mark::MustStayFixed) && self.is_found || !self.unexpected.is_empty();
        let is_false_positive =
            self.without_bug.as_ref().is_some_and(|violated| !violated.is_empty());
        match &self.problem {
            _ if has_regressed || is_false_positive => exit_code::VIOLATION,
            Some(problem) if self.mark.is_some() => problem.code,
            _ => exit_code::UNKNOWN,
        }
    }

    /// The result in one sentence.
    pub fn words(&self) -> String {
        let listed = |all: &BTreeSet<Signature>| {
            Vec::from_iter(all.iter().map(Signature::to_string)).join("; ")
        };
        let found = match self.found.is_empty() {
            true => "nothing".to_owned(),
            false if self.signatures.is_empty() => self.found.join(", "),
            false => listed(&self.signatures),
        };

        let (signature, must_pass) = (&self.signature, self.mark == Some(Mark::MustStayFixed));
        let mut text = match &self.problem {
            _ if self.ok && must_pass && self.lacks_evidence => "did not recur".to_owned(),
            _ if self.ok && must_pass => "stays fixed".to_owned(),
            _ if self.ok => format!("fails as expected ({signature})"),
            _ if must_pass && self.is_found => {
                format!("was fixed and fails again: it violates {found}")
            }
            _ if !self.unexpected.is_empty() => {
                let own = if self.is_found {
                    "fails as expected"
                } else {
                    "its own failure did not recur"
                };
                format!("{own}, but it violates {}", listed(&self.unexpected))
            }
            Some(problem) if must_pass => format!("inconclusive: {}", problem.reason),
            Some(problem) => format!(
                "must violate {signature} (it violates {found}), but is inconclusive: {}",
                problem.reason
            ),
            None if self.mark.is_some() => {
                format!("does not violate {signature} any more (it violates {found})")
            }
            None => format!("must violate {signature}, and violates {found}"),
        };

        match self.recurrence.filter(|_| self.problem.is_none() && self.unexpected.is_empty()) {
            Some(it @ Recurrence { before: Some(_), .. }) => text += &format!("; {it}"),
            Some(it) if it.now.failed == 0 => text += &format!("; {}", it.bound()),
            Some(Recurrence { now, .. }) => {
                text += &format!("; {} of {} seeds fail", now.failed, now.runs)
            }
            None => {}
        }

        for (failure, count) in
            self.other_failures.iter().filter(|(it, _)| !self.signatures.contains(it))
        {
            text += &format!("; a known failure in {}: {failure}", plural((*count).into(), "run"));
        }
        if let Some(Rate { failed, runs }) = self.variants {
            text += &format!("; {failed} of {runs} reruns fail");
        }

        match &self.without_bug {
            Some(violated) if !violated.is_empty() => {
                format!(
                    "{text}. Without its seeded bug the system violates {}",
                    violated.join(", ")
                )
            }
            _ if self.mark == Some(Mark::MustFail)
                && self.exit_code() == exit_code::UNKNOWN
                && self.problem.is_none() =>
            {
                format!(
                    "{text}. If the bug is fixed, write mark = \"must-stay-fixed\" into the file"
                )
            }
            _ => text,
        }
    }
}

#[cfg(test)]
mod tests {
    use exit_code::{HARNESS_FAILURE, UNKNOWN, VALID, VIOLATION};
    use judge::triage::recurrence::Measurement;
    use judge::triage::trial::Sample;

    use super::*;

    #[test]
    fn an_unmarked_scenario_must_fail_only_with_its_bug() {
        for (is_found, without, code) in [
            (true, Some(0), VALID),
            (true, None, VALID),
            (false, Some(0), UNKNOWN),
            (false, None, UNKNOWN),
            (true, Some(1), VIOLATION),
        ] {
            let without_bug = without.map(|count| vec!["a".to_owned(); count]);
            let row = Row { is_found, without_bug, ..Row::default() }.concluded();
            assert_eq!((row.ok, row.exit_code()), (code == VALID, code), "{row:?}");
        }
    }

    #[test]
    fn a_rate_of_another_schedule_does_not_show_that_it_stays_fixed() {
        let words = |before: Measurement| {
            let sample = Sample { decided: Rate { failed: 0, runs: 20 }, ..Sample::default() };
            let recurrence = Some(Recurrence::of_sample(Some(before), sample, 1));
            Row { mark: Some(Mark::MustStayFixed), recurrence, ..Row::default() }
                .concluded()
                .words()
        };
        let current = Measurement::current(Rate { failed: 12, runs: 12 });
        assert!(words(current).starts_with("stays fixed"));

        let outdated = words(Measurement { schedule: Some(4), ..current });
        assert!(
            outdated.starts_with("did not recur") && outdated.contains("schedule 4"),
            "{outdated}"
        );
    }

    #[test]
    fn a_mark_sets_the_expected_result_and_any_other_failure_counts() {
        use Mark::{MustFail, MustStayFixed};
        let open = || Some(Problem { code: HARNESS_FAILURE, reason: "w".to_owned() });
        for (mark, is_found, other, problem, code) in [
            (MustFail, true, None, None, VALID),
            (MustFail, true, None, open(), VALID),
            (MustFail, true, Some("crash: b"), None, VIOLATION),
            (MustFail, false, Some("crash: b"), None, VIOLATION),
            (MustFail, false, None, None, UNKNOWN),
            (MustFail, false, None, open(), HARNESS_FAILURE),
            (MustStayFixed, false, None, None, VALID),
            (MustStayFixed, true, None, None, VIOLATION),
            (MustStayFixed, false, Some("crash: b"), open(), VIOLATION),
            (MustStayFixed, false, None, open(), HARNESS_FAILURE),
        ] {
            let unexpected = BTreeSet::from_iter(other.map(Signature::from));
            let row = Row { mark: Some(mark), is_found, unexpected, problem, ..Row::default() }
                .concluded();

            assert_eq!((row.ok, row.exit_code()), (code == VALID, code), "{row:?}");
            assert_eq!(row.words().contains("crash: b"), other.is_some());
        }
    }
}
