//! Decides one case of the Raft suite from several runs.
//!
//! A script may miss its situation, so a case passes only if a valid run has reached it. It fails
//! with the first violation. No later run outweighs an undecided one.

use std::path::PathBuf;

use cluster::manifest::{CaseOutcome, CaseResult};
use cluster::system::options::Values;
use judge::signature::{RAFT_SUITE, Signature};
use results::{CheckVerdict, Overall, RunDir};
use search::run::Backend;
use search::suite::cases::Case;

use super::options::{self, Coverage};
use super::suite::{Attempt, NeverServed, Suite};
use crate::conform::report::declared_impossible;
use crate::conform::{Row, Status};

/// What one run shows. A later kind takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Shown {
    Missed,
    Avoided,
    /// The situation occurred, but the run tested too little.
    Vacuous,
    Held,
    /// A failure that the user knows.
    Known,
    Undecided,
    /// No progress, and no repetition shows whether that was chance.
    Stalled,
    /// The nodes never served with other options than their defaults.
    Stuck,
    Failed,
}

impl Shown {
    fn is_conclusive(self) -> bool {
        matches!(self, Shown::Held | Shown::Avoided | Shown::Known)
    }
}

struct Attempts<'a> {
    case: &'a Case,
    suite: &'a Suite<'a>,
    coverage: &'a mut Coverage,
    runs: u64,
    /// The first run of the kind that takes precedence. Only its directory is kept.
    best: Option<(Shown, Row)>,
}

/// Runs both variations, further seeds until one run is conclusive, and then other options.
pub fn decide(case: &Case, suite: &Suite, coverage: &mut Coverage) -> anyhow::Result<Row> {
    let is_cheap = case.is_staged() && suite.prepared.backend() == Backend::ProtocolLockstep;
    let sets = options::sets(case, suite);
    // The variations 2 and 3 of a script block the links that the first two cut.
    let least = if is_cheap && sets.is_empty() { 4 } else { 2 };
    let mut attempts = Attempts { case, suite, coverage, runs: 0, best: None };

    let mut is_conclusive = false;
    for variation in 0..least + suite.prepared.repetitions(case) {
        if variation >= least && is_conclusive {
            break;
        }
        is_conclusive |=
            attempts.attempt(variation, &Values::new())?.is_some_and(Shown::is_conclusive);
    }
    for (variation, varied) in (if is_cheap { least } else { 0 }..).zip(sets) {
        attempts.attempt(variation, &varied)?;
    }

    let why_impossible = suite.prepared.declarations().0.impossible_cases.get(case.id);
    let row = match (attempts.best, why_impossible) {
        (Some((Shown::Missed, missed)), Some(why)) => {
            Row { status: Status::NotOffered, detail: declared_impossible(why), ..missed }
        }
        (Some((_, row)), _) => row,
        (None, _) => row(case, Status::NotReached, "interrupted".to_owned(), None),
    };
    Ok(row)
}

impl Attempts<'_> {
    /// Makes one run, unless the case is over.
    fn attempt(&mut self, variation: u64, varied: &Values) -> anyhow::Result<Option<Shown>> {
        if self.has(Shown::Failed) || self.suite.is_interrupted() {
            return Ok(None);
        }

        let (mut shown, mut row) = self.run(variation, varied)?;
        // In real time, a busy machine may explain any number of failed starts.
        if shown == Shown::Stuck && self.suite.prepared.backend().is_deterministic() {
            let (again, second) = self.run(variation, varied)?;
            if again == Shown::Stuck {
                (shown, row.status) = (Shown::Failed, Status::Fail);
            }
            self.keep(again, second, varied);
        }
        self.keep(shown, row, varied);
        Ok(Some(shown))
    }

    fn has(&self, kind: Shown) -> bool {
        self.best.as_ref().is_some_and(|(shown, _)| *shown == kind)
    }

    fn keep(&mut self, shown: Shown, mut row: Row, varied: &Values) {
        row.fix.take_if(|_| row.status != Status::Fail);

        // A pass with other options must not hide what the system does with its defaults.
        let hides = shown <= Shown::Held && !varied.is_empty() && self.has(Shown::Avoided);
        // The last miss has the number of runs.
        let takes_precedence = |best: Shown| shown > best || shown == best && best == Shown::Missed;

        let is_best = !hides && self.best.as_ref().is_none_or(|(best, _)| takes_precedence(*best));
        let dropped =
            if is_best { self.best.replace((shown, row)).map(|it| it.1) } else { Some(row) };
        let dropped: Option<PathBuf> = dropped.and_then(|it| it.run_dir);
        dropped.into_iter().for_each(|it| _ = std::fs::remove_dir_all(it));
    }

    fn run(&mut self, variation: u64, varied: &Values) -> anyhow::Result<(Shown, Row)> {
        let Suite { prepared, group, .. } = self.suite;
        let scenario = prepared.script_of(self.case, variation, group.clone(), varied)?;
        let (values, changed) = (scenario.options.clone(), options::describe(varied, &scenario));

        self.runs += 1;
        let attempt = match self.suite.try_run(scenario, self.runs - 1) {
            Ok(attempt) => attempt,
            Err(error) => {
                let NeverServed { why, dir } = error.downcast()?;
                let detail = format!("the nodes never served{changed}: {why}");
                // Only other options are to blame for certain: the case's own settings, such as
                // its number of nodes, may be too much for the host.
                let shown = if varied.is_empty() { Shown::Undecided } else { Shown::Stuck };
                return Ok((shown, row(self.case, Status::NotReached, detail, Some(&dir))));
            }
        };

        let (shown, status, detail) = self.judge(&attempt);
        if shown == Shown::Held {
            self.coverage.add(&values);
        }
        let detail = if shown == Shown::Missed { detail } else { detail + &changed };
        let fix = match self.breaks_rule(&attempt) {
            true => format!("See the run's report. It breaks this rule: {}", self.case.rule),
            false => "See the run's report.".to_owned(),
        };
        let row = row(self.case, status, detail, Some(&attempt.dir));
        Ok((shown, Row { fix: Some(fix), signatures: attempt.signatures(), ..row }))
    }

    /// Whether the case's situation has led to a failure that its rule prevents.
    fn breaks_rule(&self, attempt: &Attempt) -> bool {
        let has_occurred =
            |it: &CaseResult| it.outcome != CaseOutcome::Missed && it.cause == self.case.id;
        let findings = judge::causes::findings(&attempt.verdict);
        let is_found =
            |pattern: &&str| findings.iter().any(|it| it.matches(&Signature::from(*pattern)));

        attempt.case.as_ref().is_some_and(has_occurred)
            && self.case.breaches.iter().chain([&RAFT_SUITE]).any(is_found)
    }

    fn judge(&self, attempt: &Attempt) -> (Shown, Status, String) {
        let (outcome, evidence) = match &attempt.case {
            Some(CaseResult { outcome, evidence, .. }) => (*outcome, evidence.as_str()),
            None => (CaseOutcome::Missed, "the run has no records"),
        };

        if let Some(violation) = attempt.finding(CheckVerdict::Violation) {
            let detail = match outcome {
                CaseOutcome::Missed => {
                    format!("failed without reaching the situation; {violation}")
                }
                _ if violation.contains(evidence) => format!("reached: {evidence}"),
                _ => format!("reached: {evidence}; {violation}"),
            };
            return match attempt.is_known {
                true => (Shown::Known, Status::Known, detail),
                false => (Shown::Failed, Status::Fail, detail),
            };
        }

        let unknown = attempt.finding(CheckVerdict::Unknown).unwrap_or_default();
        let undecided = format!("no verdict, although {evidence}; {unknown}");
        match outcome {
            CaseOutcome::LacksReplica => (Shown::Avoided, Status::NotOffered, evidence.into()),
            CaseOutcome::Missed if attempt.is_doubtful() => {
                (Shown::Undecided, Status::NotReached, format!("no verdict; {unknown}"))
            }
            _ if attempt.is_doubtful() => (Shown::Undecided, Status::NotReached, undecided),
            CaseOutcome::Missed | CaseOutcome::StalledByChance => {
                (Shown::Missed, Status::NotReached, format!("in {} runs, {evidence}", self.runs))
            }
            CaseOutcome::Avoided => (Shown::Avoided, Status::NotOffered, evidence.into()),
            CaseOutcome::Held if attempt.verdict.verdict == Overall::Valid => (
                Shown::Held,
                Status::Pass,
                format!("it occurred, and every check held: {evidence}"),
            ),
            CaseOutcome::Held => (Shown::Vacuous, Status::NotReached, undecided),
            CaseOutcome::Stalled | CaseOutcome::StalledAgain | CaseOutcome::Violated => {
                (Shown::Stalled, Status::NotReached, evidence.into())
            }
        }
    }
}

pub fn row(case: &Case, status: Status, detail: String, dir: Option<&RunDir>) -> Row {
    Row {
        id: case.id.to_owned(),
        title: case.title.to_owned(),
        status,
        detail,
        fix: None,
        signatures: Vec::new(),
        run_dir: dir.map(|dir| dir.path().to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::Shown::*;

    #[test]
    fn no_pass_outweighs_a_run_that_went_wrong() {
        assert!([Undecided, Stalled, Stuck, Failed].iter().all(|it| *it > Held));
    }
}
