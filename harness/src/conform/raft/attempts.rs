//! Decides one case of the Raft suite from several runs.
//!
//! A script may miss its situation, so a case passes only if a valid run has reached it. It fails
//! with the first violation, or if a lack of progress recurs.

use cluster::system::options::Values;
use results::{CheckVerdict, Overall, RunDir};
use search::run::Backend;
use search::situations::cases::Case;
use search::situations::reached::{self, Outcome};

use super::options::{self, Coverage};
use super::suite::{Attempt, NeverServed, Suite};
use crate::conform::{Row, Status};

/// The distance between the seeds that repeat a stall, which keeps them apart from the other seeds.
const REPETITION_STRIDE: u64 = 100;

/// What one run shows. A later kind takes precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Shown {
    Missed,
    Avoided,
    Undecided,
    Stalled,
    Held,
    Failed,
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
        is_conclusive |= matches!(shown, Some(Shown::Held | Shown::Avoided));
    }
    for (variation, varied) in (0..).zip(options::sets(case, suite)) {
        attempts.confirm(variation, &varied, most - least)?;
    }

    let interrupted = || row(case, Status::NotReached, "interrupted".to_owned(), None);
    Ok(attempts.best.map_or_else(interrupted, |(_, row)| row))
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

        // Other options must not hide what the system does with its defaults.
        let is_reported = !varied.is_empty() && self.has(Shown::Avoided);
        if first == Shown::Failed || !is_reported {
            self.keep(first, result);
        }

        // In real time, a busy machine explains any number of stalls.
        if first != Shown::Stalled || !self.suite.prepared.backend().is_deterministic() {
            return Ok(Some(first));
        }
        for nth in 1..=repetitions {
            let (shown, result) = self.run(variation, varied, offset + nth * REPETITION_STRIDE)?;
            if matches!(shown, Shown::Stalled | Shown::Failed) {
                let Row { detail, run_dir, .. } = result;
                let detail =
                    if shown == Shown::Stalled { format!("reached: {detail}") } else { detail };
                self.keep(
                    Shown::Failed,
                    Row { run_dir, ..row(self.case, Status::Fail, detail, None) },
                );
                break;
            }
            self.keep(shown, result);
        }
        Ok(Some(first))
    }

    fn has(&self, kind: Shown) -> bool {
        self.best.as_ref().is_some_and(|(shown, _)| *shown == kind)
    }

    fn keep(&mut self, shown: Shown, row: Row) {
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

        let attempt = match varied.is_empty() {
            true => self.suite.run(scenario, offset)?,
            false => match self.suite.try_run(scenario, offset) {
                Ok(attempt) => attempt,
                // The same nodes have served with the default options.
                Err(error) => {
                    let NeverServed { why, dir } = error.downcast()?;
                    let detail = format!("the nodes never served{changed}: {why}");
                    return Ok((
                        Shown::Stalled,
                        row(self.case, Status::NotReached, detail, Some(&dir)),
                    ));
                }
            },
        };

        let (shown, status, detail) = self.judge(&attempt);
        if shown == Shown::Held {
            self.coverage.add(&values);
        }
        let detail = if shown == Shown::Missed { detail } else { detail + &changed };
        Ok((shown, row(self.case, status, detail, Some(&attempt.dir))))
    }

    fn judge(&self, attempt: &Attempt) -> (Shown, Status, String) {
        let Attempt { record, verdict, .. } = attempt;

        // With a fixed number of replicas, a minority of the nodes may be a majority of those.
        let is_large = record.nodes.len() as u32 > self.suite.base().nodes;
        if let Some(node) = record.node_without_replica().filter(|_| is_large) {
            return (Shown::Avoided, Status::NotOffered, format!("needs a replica on {node}"));
        }

        let stall = reached::stall(record, self.suite.terms.patience);
        let situation = stall.map_or_else(|| (self.case.reached)(record), Ok);
        if let Some(violation) = attempt.finding(CheckVerdict::Violation) {
            let context = match situation {
                Ok(situation) => format!("reached: {}", situation.evidence),
                Err(_) => "failed without reaching the situation".to_owned(),
            };
            return (Shown::Failed, Status::Fail, format!("{context}; {violation}"));
        }

        let (evidence, outcome) = match situation {
            Ok(situation) => (situation.evidence, situation.outcome),
            Err(why) => {
                return (
                    Shown::Missed,
                    Status::NotReached,
                    format!("in {} runs, {why}", self.runs),
                );
            }
        };
        match outcome {
            Outcome::Violated => (Shown::Failed, Status::Fail, format!("reached: {evidence}")),
            Outcome::Stalled => (Shown::Stalled, Status::NotReached, evidence),
            Outcome::Avoided => (Shown::Avoided, Status::NotOffered, evidence),
            Outcome::Held if verdict.verdict == Overall::Valid => (
                Shown::Held,
                Status::Pass,
                format!("it occurred, and every check held: {evidence}"),
            ),
            Outcome::Held => {
                let why = attempt.finding(CheckVerdict::Unknown).unwrap_or_default();
                let detail = format!("no verdict, although {evidence}; {why}");
                (Shown::Undecided, Status::NotReached, detail)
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
        fix: (status == Status::Fail)
            .then(|| format!("See the run's report. The rule under test: {}", case.rule)),
        run_dir: dir.map(|dir| dir.path().to_owned()),
    }
}
