//! Decides one case of the Raft suite from several runs.
//!
//! A script may miss its situation, so a case passes only if a valid run has reached it. It fails
//! with the first violation, or if a lack of progress recurs. No later run outweighs an undecided
//! one, and only repetitions that all make progress excuse a stall.

use cluster::system::options::Values;
use judge::signature::{RAFT_SUITE, Signature};
use judge::triage::finding::StoredFinding;
use results::{CheckVerdict, Overall, RunDir};
use search::run::Backend;
use search::situations::cases::Case;
use search::situations::reached::{self, Outcome, Reached, Situation};
use search::situations::record::Record;

use super::options::{self, Coverage};
use super::suite::{Attempt, NeverServed, Suite};
use crate::conform::report::declared_impossible;
use crate::conform::{Row, Status};

/// The distance between the seeds that repeat a stall, which keeps them apart from the other seeds.
const REPETITION_STRIDE: u64 = 100;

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
    /// No progress within the script's patience, which unlucky election timeouts may explain.
    Stalled,
    /// A lack of progress that chance cannot explain: the run is also undecided, or never served.
    Stuck,
    Failed,
}

impl Shown {
    fn is_conclusive(self) -> bool {
        matches!(self, Shown::Held | Shown::Avoided | Shown::Known)
    }

    fn lacks_progress(self) -> bool {
        matches!(self, Shown::Stalled | Shown::Stuck)
    }

    /// Whether this is a stall that its repetitions show to be chance: one of them went through
    /// the situation, and none went wrong.
    fn is_chance(self, repetitions: &[Shown]) -> bool {
        self == Shown::Stalled
            && repetitions.iter().any(|it| it.is_conclusive())
            && repetitions.iter().all(|it| *it <= Shown::Held)
    }
}

struct Attempts<'a> {
    case: &'a Case,
    suite: &'a Suite<'a>,
    coverage: &'a mut Coverage,
    runs: u64,
    /// The first run of the kind that takes precedence.
    best: Option<(Shown, Row)>,
}

/// Runs both variations, further seeds until one run is conclusive, and then other options.
pub fn decide(case: &Case, suite: &Suite, coverage: &mut Coverage) -> anyhow::Result<Row> {
    let (least, most) = match (case.is_staged(), suite.prepared.backend()) {
        // Such a run is long, and its one fault rarely misses.
        (false, _) => (2, 4),
        (true, Backend::ProtocolLockstep) => (4, 16),
        (true, _) => (2, 8),
    };
    let mut attempts = Attempts { case, suite, coverage, runs: 0, best: None };

    let mut is_conclusive = false;
    for variation in 0..most {
        if variation >= least && is_conclusive {
            break;
        }
        let shown = attempts.confirm(variation, &Values::new(), most - least)?;
        is_conclusive |= shown.is_some_and(Shown::is_conclusive);
    }
    for (variation, varied) in (0..).zip(options::sets(case, suite)) {
        attempts.confirm(variation, &varied, most - least)?;
    }

    let why_impossible = suite.prepared.declarations().0.impossible_cases.get(case.id);
    Ok(match (attempts.best, why_impossible) {
        (Some((Shown::Missed, _)), Some(why)) => {
            row(case, Status::NotOffered, declared_impossible(why), None)
        }
        (Some((_, row)), _) => row,
        (None, _) => row(case, Status::NotReached, "interrupted".to_owned(), None),
    })
}

impl Attempts<'_> {
    /// Makes one run, unless the case is over. After a stall, which may be chance, repeats it with
    /// other seeds.
    fn confirm(
        &mut self,
        variation: u64,
        varied: &Values,
        repetitions: u64,
    ) -> anyhow::Result<Option<Shown>> {
        if self.has(Shown::Failed) || self.suite.is_interrupted() {
            return Ok(None);
        }

        let offset = self.runs;
        self.runs += 1;
        let (first, result) = self.run(variation, varied, offset)?;
        let mut repeated = Vec::new();
        for nth in (1..=repetitions).take_while(|_| first.lacks_progress()) {
            let (shown, result) = self.run(variation, varied, offset + nth * REPETITION_STRIDE)?;
            repeated.push(shown);

            // In real time, a busy machine may explain any number of stalls.
            if shown.lacks_progress() && self.suite.prepared.backend().is_deterministic() {
                let detail = format!("reached: {}", result.detail);
                self.keep(Shown::Failed, Row { status: Status::Fail, detail, ..result }, varied);
            } else {
                self.keep(shown, result, varied);
            }
            if shown >= Shown::Stalled || self.suite.is_interrupted() {
                break;
            }
        }

        if !first.is_chance(&repeated) {
            self.keep(first, result, varied);
        }
        Ok(Some(first))
    }

    fn has(&self, kind: Shown) -> bool {
        self.best.as_ref().is_some_and(|(shown, _)| *shown == kind)
    }

    fn keep(&mut self, shown: Shown, mut row: Row, varied: &Values) {
        row.fix.take_if(|_| row.status != Status::Fail);

        // A pass with other options must not hide what the system does with its defaults.
        if shown <= Shown::Held && !varied.is_empty() && self.has(Shown::Avoided) {
            return;
        }

        // The last miss has the number of runs.
        let takes_precedence = |best: Shown| shown > best || shown == best && best == Shown::Missed;
        if self.best.as_ref().is_none_or(|(best, _)| takes_precedence(*best)) {
            self.best = Some((shown, row));
        }
    }

    fn run(
        &mut self,
        variation: u64,
        varied: &Values,
        offset: u64,
    ) -> anyhow::Result<(Shown, Row)> {
        let scenario = self.suite.scenario(self.case, variation, varied)?;
        let (values, changed) = (scenario.options.clone(), options::describe(varied, &scenario));

        let attempt = match self.suite.try_run(scenario, offset) {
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

        let (mut shown, mut status, detail) = self.judge(&attempt);
        let unmet = self.unmet_expectation(&attempt);
        if matches!(shown, Shown::Failed | Shown::Stalled) && self.is_known(&attempt, &unmet) {
            (shown, status) = (Shown::Known, Status::Known);
        }
        if shown == Shown::Held {
            self.coverage.add(&values);
        }
        let detail = if shown == Shown::Missed { detail } else { detail + &changed };
        let fix = match self.breaks_rule(&attempt) {
            true => format!("See the run's report. It breaks this rule: {}", self.case.rule),
            false => "See the run's report.".to_owned(),
        };
        let mut signatures = attempt.signatures();
        signatures.extend(unmet.map(|it| it.signature));
        let row = row(self.case, status, detail, Some(&attempt.dir));
        Ok((shown, Row { fix: Some(fix), signatures, ..row }))
    }

    fn situation(&self, record: &Record) -> Reached {
        self.stall(record).map_or_else(|| (self.case.reached)(record), Ok)
    }

    /// A lack of progress, unless the run also violates the case's own expectation.
    fn stall(&self, record: &Record) -> Option<Situation> {
        let is_violated =
            || (self.case.reached)(record).is_ok_and(|it| it.outcome == Outcome::Violated);
        reached::stall(record, self.suite.terms.patience).filter(|_| !is_violated())
    }

    /// The failure of the case's own expectation. A violation explains a lack of progress.
    fn unmet_expectation(&self, attempt: &Attempt) -> Option<StoredFinding> {
        let Situation { evidence: reason, outcome } = self.situation(&attempt.record).ok()?;
        let is_violation = attempt.verdict.verdict == Overall::Violation;
        let signature = match self.stall(&attempt.record) {
            Some(_) => Signature::new(RAFT_SUITE, format!("stall in {}", self.case.id)),
            None => Signature::new(RAFT_SUITE, self.case.id),
        };
        (outcome == Outcome::Violated || outcome == Outcome::Stalled && !is_violation)
            .then(|| StoredFinding { signature, reason, ..StoredFinding::default() })
    }

    /// Whether the user knows every failure of a run.
    fn is_known(&self, attempt: &Attempt, unmet: &Option<StoredFinding>) -> bool {
        let has_other = match attempt.verdict.verdict {
            Overall::Violation => !attempt.is_known,
            _ => attempt.is_doubtful(),
        };
        let known = self.suite.request.known;
        !has_other && unmet.iter().all(|it| known.identify(it, "").is_known())
    }

    /// Whether the case's situation has led to a failure that its rule prevents.
    fn breaks_rule(&self, attempt: &Attempt) -> bool {
        let Ok(Situation { outcome, .. }) = (self.case.reached)(&attempt.record) else {
            return false;
        };
        let is_violation = attempt.verdict.verdict == Overall::Violation;

        let findings = judge::causes::findings(&attempt.verdict);
        let is_found =
            |pattern: &&str| findings.iter().any(|it| it.matches(&Signature::from(*pattern)));
        outcome == Outcome::Violated
            || outcome == Outcome::Stalled && !is_violation
            || self.case.breaches.iter().any(is_found)
    }

    fn judge(&self, attempt: &Attempt) -> (Shown, Status, String) {
        let Attempt { record, verdict, .. } = attempt;

        // With a fixed number of replicas, a minority of the nodes may be a majority of those. Its
        // loss explains an outage, and no other violation.
        let is_large = record.nodes.len() as u32 > self.suite.base().nodes;
        let mut violated = verdict.checks.iter().filter(|it| it.verdict == CheckVerdict::Violation);
        if let Some(node) = record.node_without_replica()
            && is_large
            && violated.all(|it| it.name == judge::AVAILABILITY)
        {
            return (Shown::Avoided, Status::NotOffered, format!("needs a replica on {node}"));
        }

        let situation = self.situation(record);
        if let Some(violation) = attempt.finding(CheckVerdict::Violation) {
            let context = match situation {
                Ok(situation) => format!("reached: {}", situation.evidence),
                Err(_) => "failed without reaching the situation".to_owned(),
            };
            return (Shown::Failed, Status::Fail, format!("{context}; {violation}"));
        }

        let unknown = attempt.finding(CheckVerdict::Unknown).unwrap_or_default();
        let (evidence, outcome) = match situation {
            Ok(situation) => (situation.evidence, situation.outcome),
            Err(_) if attempt.is_doubtful() => {
                return (Shown::Undecided, Status::NotReached, format!("no verdict; {unknown}"));
            }
            Err(why) => {
                let detail = format!("in {} runs, {why}", self.runs);
                return (Shown::Missed, Status::NotReached, detail);
            }
        };

        let undecided = format!("no verdict, although {evidence}; {unknown}");
        match outcome {
            Outcome::Violated => (Shown::Failed, Status::Fail, format!("reached: {evidence}")),
            Outcome::Stalled if attempt.is_doubtful() => {
                (Shown::Stuck, Status::NotReached, format!("{evidence}; {unknown}"))
            }
            Outcome::Stalled => (Shown::Stalled, Status::NotReached, evidence),
            _ if attempt.is_doubtful() => (Shown::Undecided, Status::NotReached, undecided),
            Outcome::Avoided => (Shown::Avoided, Status::NotOffered, evidence),
            Outcome::Held if verdict.verdict == Overall::Valid => (
                Shown::Held,
                Status::Pass,
                format!("it occurred, and every check held: {evidence}"),
            ),
            Outcome::Held => (Shown::Vacuous, Status::NotReached, undecided),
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

    #[test]
    fn a_stall_is_chance_only_if_its_repetitions_make_progress() {
        assert!(Stalled.is_chance(&[Missed, Held]));

        for repetitions in [&[][..], &[Missed, Vacuous], &[Held, Stalled], &[Held, Undecided]] {
            assert!(!Stalled.is_chance(repetitions), "{repetitions:?}");
        }
        assert!(!Stuck.is_chance(&[Held, Held]));
    }
}
