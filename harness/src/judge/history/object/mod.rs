//! The client history: judged while it is read.

pub(super) mod beginning;
mod earliest;
mod full_counterexample;
mod headline;
mod names;
mod nothing;
mod oddities;
mod reading;
mod second_opinion;
mod stale;
mod whole;

use std::sync::Arc;
use std::time::Duration;

use checker::budget::{Budget, Exhausted};
use checker::history::{Event, History, Operation};
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;
use checker::verdict::{Stats, Unknown, Verdict};
use results::history::HistorySource;
use results::{Check, CheckVerdict, HarnessFailure};
use serde_json::{Map, Value as Json};

use super::findings::{self, Entries, Extent};
use super::init::Init;
use super::model::{Model, renamed};
use super::tally::Tally;
use crate::judge::JudgeError;
use crate::judge::watch::Watch;
use full_counterexample::{FullCounterexample, full_counterexample};
use oddities::Oddities;
use reading::{Read, Sink, read};
use second_opinion::twice;
use whole::Rules;

/// Tells an order of a history's operations, by their indexes.
pub type Claim<'a> = &'a dyn Fn(&History) -> Vec<u32>;

/// What is asked of a history.
#[derive(Clone)]
pub struct Question<'a> {
    /// Where it is read from.
    pub source: &'a HistorySource,
    /// The model; `None`: guessed from the operations.
    pub model: Option<Model>,
    /// The initial state; `None`: the model's natural one.
    pub init: Option<Init>,
    /// When faults acted, if successes under them are counted.
    pub faults: Option<super::tally::FaultTimes>,
    /// Have the answer checked by the independent verifier. The history is then held as a whole.
    pub verify: bool,
    /// Where an order is claimed in which the operations took effect: indexes into the history,
    /// as [`checker::check_witnessed`] takes them. Models that are not judged on the way are then
    /// judged by it first.
    pub claim: Option<Claim<'a>>,
    /// Whether a run of whitewater wrote it. Then its operations are exactly those of the model.
    pub is_of_run: bool,
    /// How old the state may be that a read shows; `None`: it shows the latest.
    pub reads_within: Option<Duration>,
}

impl Question<'_> {
    /// The error that refuses the history.
    pub fn refused(&self, problem: &dyn std::fmt::Display) -> JudgeError {
        let path = self.source.name().to_owned();
        JudgeError::History { path, problem: problem.to_string() }
    }

    /// What operations that are held are judged by.
    pub fn rules<'b>(&'b self, model: Model, budget: Budget<'b>) -> Rules<'b> {
        Rules { model, init: self.init.as_ref(), budget }
    }
}

/// What was found.
pub struct Judged {
    /// The counts.
    pub tally: Tally,
    pub model: Model,
    /// The initial value of every key, if the keys are registers and it is known.
    initial: Option<Value>,
    /// The number of clients of a run, which maps processes to client names.
    pub clients: Option<i64>,
    /// The answer; `None` if the budget ended before there could be one, or the checker
    /// contradicts itself.
    pub verdict: Option<Verdict>,
    /// The first observation that the model may have ignored.
    pub ignored: Option<Event>,
    /// The servers added versions or the like to the values, and these were not compared.
    pub drops_versions: bool,
    /// A remark beside the verdict.
    pub note: Option<String>,
    /// Some operations have keys and some have none, or an answer may say in a word that nothing was
    /// there.
    pub is_ambiguous: bool,
    /// How far the history was read.
    pub extent: Extent,
    /// A second opinion, or a failure of ours: it contradicts the checker.
    pub second: Option<Result<Check, HarnessFailure>>,
}

impl Judged {
    /// A result without a verdict.
    fn new(question: &Question<'_>, model: Model, tally: Tally, extent: Extent) -> Judged {
        let initial = match &question.init {
            _ if model != Model::Standard(ModelKind::CasRegister) => None,
            None => Some(Value::Null),
            Some(Init::Same(it @ (Value::Null | Value::Int(_) | Value::Text(_)))) => {
                Some(it.clone())
            }
            Some(_) => None,
        };
        Judged {
            tally,
            model,
            initial,
            clients: None,
            verdict: None,
            ignored: None,
            drops_versions: false,
            note: None,
            is_ambiguous: false,
            extent,
            second: None,
        }
    }

    /// The checks, with what the log says of operations, and the failures.
    pub fn checks(&self, watch: &Watch, entries: &Entries) -> (Vec<Check>, Vec<HarnessFailure>) {
        let mut first = match &self.verdict {
            Some(Verdict::Violation(_)) if self.tally.lacks_causes => findings::of_open_question(
                "the operations are not linearizable, but the file is truncated, and the \
                 missing events may explain them",
            ),
            Some(Verdict::Valid(_)) if self.tally.invoked == 0 && self.tally.passed_over > 0 => {
                findings::of_other_processes(self.tally.passed_over)
            }
            Some(verdict) => findings::of_verdict(verdict, self.extent, watch.ended(), entries),
            None if matches!(self.second, Some(Err(_))) => findings::of_doubt(),
            None => findings::of_nothing(watch.ended(), "the history was read"),
        };
        if let (Some(Verdict::Violation(found)), CheckVerdict::Violation) =
            (&self.verdict, first.verdict)
        {
            first = first.with_headline(&headline::of(found, self.initial.as_ref(), self.clients));
        }
        if let Some(note) = &self.note {
            first.reason += &format!("; {note}");
        }
        match &self.second {
            None => (vec![first], Vec::new()),
            Some(Ok(second)) => (vec![first, second.clone()], Vec::new()),
            Some(Err(failure)) => (vec![first], vec![failure.clone()]),
        }
    }

    /// Observations that the model takes no notice of.
    pub fn not_covered(&self) -> Vec<String> {
        let checks_results = self.model == Model::Standard(ModelKind::Log);
        let results = self.ignored.iter().filter(|_| !checks_results).map(|event| {
            if &*event.f == "dequeue" {
                return format!("dequeues that failed as empty, such as on line {}", event.line);
            }
            format!(
                "the values that {} returns, such as {} on line {}",
                event.f, event.value, event.line
            )
        });
        let versions = "the versions that the servers added to the values";
        results.chain(self.drops_versions.then(|| versions.to_owned())).collect()
    }

    /// As a verdict's stats show it.
    pub fn stats(&self) -> Map<String, Json> {
        let mut stats = self.tally.stats();
        if let Some(verdict) = &self.verdict {
            stats.extend(findings::stats(verdict));
        }
        stats
    }
}

/// Reads a history and judges it.
///
/// # Errors
/// A line that is no event, events that contradict each other, operations that the model does not
/// know or that do not tell the model; all with file and line.
pub fn judge(question: &Question<'_>, watch: &Arc<Watch>) -> Result<Judged, JudgeError> {
    let is_register =
        question.model.is_none_or(|model| model == Model::Standard(ModelKind::CasRegister));
    let holds_whole = question.verify || (question.claim.is_some() && !is_register);
    let is_held = question.init == Some(Init::Unknown)
        || question.model == Some(Model::UnorderedQueue)
        || question.reads_within.is_some();
    let should_stop = || watch.should_stop();
    let budget = Budget { should_stop: &should_stop, bytes_max: watch.bytes_max() };
    if is_held {
        return judge_held(question, watch, budget);
    }
    let mut judged = match pass(question, watch, budget, holds_whole)? {
        Some(judged) => judged,
        None => return judge_held(question, watch, budget),
    };
    let is_lasting = question.source.is_lasting();
    match &judged.verdict {
        // What turns on something forgotten is decided by what the file still has.
        Some(Verdict::Unknown(Unknown { exhausted: Exhausted::Forgotten, .. })) if is_lasting => {
            if let Some(whole) = pass(question, watch, budget, true)? {
                judged = whole;
            }
        }
        Some(Verdict::Violation(_)) if question.second_is_due(&judged) => {
            judged = judge_held(question, watch, budget)?;
        }
        Some(Verdict::Violation(_)) if !question.verify => tell_first(question, watch, &mut judged),
        _ => {}
    }
    Ok(judged)
}

impl Question<'_> {
    /// Whether an accusation may be wrong for a reason that only the whole history shows: a log
    /// whose appends answer something else than indexes from 0,
    /// operations without a key beside others, or answers that say in a word that nothing was there.
    fn second_is_due(&self, judged: &Judged) -> bool {
        let is_log = judged.model == Model::Standard(ModelKind::Log);
        is_log && !self.is_of_run && self.source.is_lasting()
            || judged.is_ambiguous && !self.is_of_run
    }
}

/// Puts the first violation of the key in the place of the one that was found.
fn tell_first(question: &Question<'_>, watch: &Arc<Watch>, judged: &mut Judged) {
    let Some(Verdict::Violation(found)) = &mut judged.verdict else { return };
    match full_counterexample(question, judged.model, found, watch) {
        FullCounterexample::Found(violation) => *found = violation,
        FullCounterexample::NotFound => {}
        FullCounterexample::Contradiction => {
            let failure = HarnessFailure {
                during: "judging the history".to_owned(),
                reason: format!(
                    "the streaming check found a violation up to line {}, but the in-memory \
                     check finds that prefix valid",
                    found.cut.line
                ),
            };
            judged.verdict = None;
            judged.second = Some(Err(failure));
        }
    }
}

/// Judges a history as a whole, by the order that is claimed if there is one.
///
/// # Errors
/// As for [`judge`].
pub fn judge_whole(question: &Question<'_>, watch: &Arc<Watch>) -> Result<Judged, JudgeError> {
    let should_stop = || watch.should_stop();
    let budget = Budget { should_stop: &should_stop, bytes_max: watch.bytes_max() };
    let judged = pass(question, watch, budget, true)?;
    judged.ok_or_else(|| question.refused(&"the history was not written by a run"))
}

/// Judges operations whose ends tell what they were.
fn judge_held(
    question: &Question<'_>,
    watch: &Arc<Watch>,
    budget: Budget<'_>,
) -> Result<Judged, JudgeError> {
    if !question.source.is_lasting() {
        let problem = "this history must be read twice, which is impossible with a pipe: check \
                       a file";
        return Err(question.refused(&problem));
    }
    let read = read(question, watch, budget, true, true)?;
    let (mut model, builder) = match (read.reading.model, read.reading.sink) {
        (model, Sink::Whole(builder)) => {
            let guessed = || read.reading.guess.at_the_end().map(Model::Standard);
            let model = model.map_or_else(guessed, Ok);
            (model.map_err(|problem| question.refused(&problem))?, builder)
        }
        _ => unreachable!("the whole history is held"),
    };
    let mut operations = builder.finish().operations().to_vec();
    if let Some(within) = question.reads_within {
        stale::relax(&mut operations, within, question.source, watch)?;
    }
    let word = if question.is_of_run { None } else { nothing::as_null(&mut operations) };
    let only_puts = operations.iter().all(|operation| matches!(&*operation.f, "get" | "put"));
    if (model, &question.init, only_puts)
        == (Model::Standard(ModelKind::KvAppend), &Some(Init::Unknown), true)
    {
        // Strings that nothing is appended to are a register's.
        model = Model::Standard(ModelKind::CasRegister);
    }
    if let Model::Standard(kind) = model {
        rename(kind, &mut operations);
    }
    let rules = question.rules(model, budget);
    let outcomes =
        whole::judge(operations, &rules).map_err(|problem| question.refused(&problem))?;
    let mut judged = Judged {
        verdict: Some(outcomes.verdict),
        ignored: read.reading.oddities.ignored,
        note: match word {
            Some((line, word)) => {
                let note =
                    format!("{word} (line {line}) counts as nothing there: nobody put it there");
                Some(outcomes.note.map_or(note.clone(), |other| format!("{other}; {note}")))
            }
            None => outcomes.note,
        },
        drops_versions: outcomes.drops_versions,
        ..Judged::new(question, model, read.tally, read.extent)
    };
    if let Some(Verdict::Violation(found)) = &mut judged.verdict {
        let splits = model != Model::Standard(ModelKind::MultiRegister);
        let of_key: Vec<Operation> = outcomes
            .operations
            .into_iter()
            .filter(|operation| !splits || operation.key == found.key)
            .collect();
        let judge = |history| rules.judge_history(&history).ok();
        if let Some(first) = earliest::earliest(&of_key, found.cut.position, &judge) {
            let stats = found.stats.clone();
            **found = checker::verdict::Violation { stats, key: found.key.clone(), ..*first };
        }
    }
    if question.verify {
        let reason = "the operations were normalised before the check";
        judged.second = Some(Ok(Check::new("verified", CheckVerdict::Skipped, reason)));
    }
    Ok(judged)
}

/// Reads the file once. If it is not to be held as a whole, it is judged on the way. `None` if that
/// does not do.
fn pass<'a>(
    question: &'a Question<'a>,
    watch: &Arc<Watch>,
    budget: Budget<'a>,
    holds_whole: bool,
) -> Result<Option<Judged>, JudgeError> {
    let read = read(question, watch, budget, holds_whole, false)?;
    if read.needs_whole {
        return Ok(None);
    }
    conclude(read).map(Some)
}

fn conclude(read: Read<'_>) -> Result<Judged, JudgeError> {
    let Read { mut reading, tally, extent, .. } = read;
    let question = reading.question;
    let kind = match (reading.model, extent) {
        (Some(Model::Standard(kind)), _) => kind,
        // It is judged as a whole.
        (Some(Model::UnorderedQueue), _) => ModelKind::Queue,
        (None, Extent::Whole) => {
            reading.guess.at_the_end().map_err(|problem| question.refused(&problem))?
        }
        // What would have followed is unknown.
        (None, Extent::UpTo { .. }) => {
            return Ok(Judged::new(
                question,
                Model::Standard(ModelKind::CasRegister),
                tally,
                extent,
            ));
        }
    };
    let model = Model::Standard(kind);
    reading.model = Some(model);
    reading.open_stream(kind, None)?;
    let Oddities { puts_scalar, puts_collection, collection_read, has_key, has_none, .. } =
        reading.oddities;
    let has_mixed_keys = has_key && has_none && kind != ModelKind::MultiRegister;
    let is_ambiguous = has_mixed_keys || reading.oddities.has_word_for_nothing;
    if let (ModelKind::CasRegister, None, Some(line), true, false) =
        (kind, question.model, collection_read, puts_scalar, puts_collection)
    {
        let problem = format!(
            "line {line}: a read returns several values that were written separately, which no \
             register does; if writes add to a set, call them add, and if they append to a log, \
             call them append; --model causal-reverse checks that writes become visible in order"
        );
        return Err(question.refused(&problem));
    }
    let refused = |error: &dyn std::fmt::Display| question.refused(error);
    let (verdict, second) = match reading.sink {
        Sink::Stream(stream) => (stream.finish().map_err(|error| refused(&error))?, None),
        Sink::Whole(builder) => {
            let history = in_terms_of(kind, builder.finish());
            let budget = &reading.budget;
            let named = whole::named(history.operations());
            let natural = (ModelSpec::natural(kind), Vec::new());
            let (spec, own) =
                question.init.as_ref().map_or(natural, |init| init.resolve(kind, named.as_ref()));
            let judged = match (question.verify, question.claim) {
                _ if !own.is_empty() => {
                    let found = question.rules(model, *budget).judge_history(&history);
                    let found = found.map_err(|error| refused(&error))?;
                    let reason = "keys with individual initial values are not re-checked";
                    let second = Check::new("verified", CheckVerdict::Skipped, reason);
                    Ok((found, question.verify.then_some(Ok(second))))
                }
                (true, _) => twice(&history, &spec, budget),
                (false, Some(claim)) => {
                    let claimed = claim(&history);
                    let found = checker::check_witnessed(&history, &spec, &claimed, budget);
                    found.map(|found| (found, None))
                }
                (false, None) => checker::check(&history, &spec, budget).map(|found| (found, None)),
            };
            judged.map_err(|error| refused(&error))?
        }
        // The model is settled.
        Sink::Held(_) => (valid_without_operations(), None),
    };
    let (verdict, ignored) = (Some(verdict), reading.oddities.ignored);
    let undecided = Judged::new(question, model, tally, extent);
    Ok(Judged { verdict, ignored, is_ambiguous, second, ..undecided })
}

/// Calls operations what the model calls them.
fn rename(kind: ModelKind, operations: &mut [Operation]) {
    for operation in operations {
        if let Some(name) = renamed(kind, &operation.f) {
            operation.f = name;
        }
    }
}

/// The same history with the names that the model has for its operations.
fn in_terms_of(kind: ModelKind, history: History) -> History {
    if history.operations().iter().all(|operation| renamed(kind, &operation.f).is_none()) {
        return history;
    }
    let mut operations = history.operations().to_vec();
    rename(kind, &mut operations);
    History::from_operations(operations)
}

fn valid_without_operations() -> Verdict {
    Verdict::Valid(Stats { operations: 0, keys: 0, methods: Default::default() })
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::*;

    /// Clients in turn write and read `keys` registers; the last read may miss its write.
    fn history(operations: u64, keys: u64, is_stale: bool) -> String {
        let mut text = String::new();
        for number in 0..operations {
            let (process, key) = (number % 5, number / 2 % keys);
            let (f, value) = if number % 2 == 0 { ("write", number) } else { ("read", number - 1) };
            let is_last = number + 1 == operations;
            let answer = if is_last && is_stale { "null".to_owned() } else { value.to_string() };
            let given = if f == "read" { "null".to_owned() } else { value.to_string() };
            for (kind, value) in [("invoke", given), ("ok", answer)] {
                writeln!(
                    text,
                    r#"{{"process":{process},"type":"{kind}","f":"{f}","key":{key},"value":{value}}}"#
                )
                .unwrap();
            }
        }
        text
    }

    #[test]
    fn judged_on_the_way_or_as_a_whole_a_history_is_the_same() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (operations, keys, is_stale) in
            [(0, 1, false), (2, 1, false), (2, 1, true), (9_000, 3, false), (9_000, 3, true)]
        {
            std::fs::write(file.path(), history(operations, keys, is_stale)).unwrap();
            let question = Question {
                source: &HistorySource::path(file.path()),
                model: Some(Model::Standard(ModelKind::CasRegister)),
                init: None,
                faults: None,
                verify: false,
                claim: None,
                is_of_run: false,
                reads_within: None,
            };
            let watch = Watch::start(Default::default(), 1);
            let should_stop = || watch.should_stop();
            let budget = Budget { should_stop: &should_stop, bytes_max: watch.bytes_max() };
            let whole = pass(&question, &watch, budget, true).unwrap().unwrap();
            let streamed = judge(&question, &watch).unwrap();
            assert_eq!(whole.tally, streamed.tally);
            assert_eq!((whole.extent, streamed.extent), (Extent::Whole, Extent::Whole));
            match (whole.verdict.unwrap(), streamed.verdict.unwrap()) {
                (Verdict::Valid(whole), Verdict::Valid(streamed)) => {
                    assert!(!is_stale);
                    assert_eq!(whole.operations, streamed.operations);
                }
                (Verdict::Violation(whole), Verdict::Violation(streamed)) => {
                    assert!(is_stale && !streamed.forgotten);
                    let lines = |violation: &checker::verdict::Violation| -> Vec<u64> {
                        violation.operations.iter().map(|op| op.invoked.line).collect()
                    };
                    assert_eq!(lines(&whole), lines(&streamed));
                }
                other => panic!("{operations} {is_stale}: {other:?}"),
            }
        }
    }
}
