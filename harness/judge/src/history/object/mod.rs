//! Checks a history for linearizability.
//!
//! A history is normally checked while it streams in. It is buffered instead if it must be
//! verified, checked against a claimed order, or normalised first (see `buffered`).

mod absent_values;
mod buffered;
mod dialect;
mod earliest;
mod extended;
mod full_counterexample;
mod headline;
pub(super) mod initial_value;
mod names;
mod other_keys;
mod reading;
mod rules;
mod stale;
mod verification;

use std::sync::Arc;
use std::time::Duration;

use checker::budget::{Budget, Exhausted};
use checker::history::{Event, History, Operation};
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;
use checker::verdict::{Stats, Unknown, Verdict, Violation};
use results::evidence::Wording;
use results::history::HistorySource;
use results::{Check, CheckVerdict, HarnessFailure};
use serde_json::{Map, Value as Json};

use super::findings::{self, Entries, Extent};
use super::init::Init;
use super::model::{Model, renamed};
use super::tally::Tally;
use crate::JudgeError;
use crate::finding::{Checked, Finding, Findings};
use crate::watch::Watch;
use dialect::Dialect;
use full_counterexample::{FullCounterexample, full_counterexample};
use reading::{PassResult, Sink, read};
use rules::Rules;
use verification::check_and_verify;

/// Proposes a linearization order, as indexes into the history's operations.
pub type Claim<'a> = &'a dyn Fn(&History) -> Vec<u32>;

/// A history, and the settings for checking it.
#[derive(Clone)]
pub struct CheckRequest<'a> {
    pub source: &'a HistorySource,
    /// `None` infers the model from the operations.
    pub model: Option<Model>,
    /// `None` selects the model's default initial state.
    pub init: Option<Init>,
    /// When faults were active, if successes under faults are to be counted.
    pub faults: Option<super::tally::FaultTimes>,
    /// Recheck the verdict with the independent verifier. The history is then buffered.
    pub verify: bool,
    /// A candidate order for [`checker::check_witnessed`]. Unless the model is a register, the
    /// history is then buffered, and this order is tried first.
    pub claim: Option<Claim<'a>>,
    /// Whether a run of whitewater wrote the history, so that it needs no normalisation.
    pub is_of_run: bool,
    /// The staleness bound for reads; `None` if they must be linearizable.
    pub reads_within: Option<Duration>,
}

impl CheckRequest<'_> {
    /// The error for an ill-formed history.
    pub fn refused(&self, problem: &dyn std::fmt::Display) -> JudgeError {
        let path = self.source.name().to_owned();
        JudgeError::History { path, problem: problem.to_string() }
    }

    /// The settings for checking buffered operations.
    pub fn rules<'b>(&'b self, model: Model, budget: Budget<'b>) -> Rules<'b> {
        Rules { model, init: self.init.as_ref(), budget }
    }
}

/// The result of a linearizability check.
pub struct Judged {
    pub tally: Tally,
    pub model: Model,
    /// The initial value of every key, if the keys are registers and it is known.
    initial: Option<Value>,
    /// The number of clients of a run, which maps processes to client names.
    pub clients: Option<i64>,
    /// `None` if the budget ran out before any verdict, if two checkers disagree, or with a doubt.
    pub verdict: Option<Verdict>,
    /// `None` unless the history was read again after a violation.
    other_keys: Option<other_keys::OtherKeys>,
    /// The first observation that the model may have ignored.
    pub ignored: Option<Event>,
    /// The servers added metadata, such as versions, to the values, and it was not compared.
    pub drops_versions: bool,
    /// Updates return more than an acknowledgement, and the check took that into account.
    pub has_other_results: bool,
    /// Why there is no verdict, if results are not understood.
    doubt: Option<String>,
    /// A remark to append to the check's reason.
    pub note: Option<String>,
    /// Only some operations have keys, a result may be a sentinel for an absent value, or an update
    /// returns something other than its argument.
    pub is_ambiguous: bool,
    /// How far the history was read.
    pub extent: Extent,
    /// The verifier's check, or a harness failure if it contradicts the checker.
    pub verification: Option<Result<Check, HarnessFailure>>,
}

impl Judged {
    /// A result without a verdict.
    fn new(request: &CheckRequest<'_>, model: Model, tally: Tally, extent: Extent) -> Judged {
        let initial = match &request.init {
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
            other_keys: None,
            ignored: None,
            drops_versions: false,
            has_other_results: false,
            doubt: None,
            note: None,
            is_ambiguous: false,
            extent,
            verification: None,
        }
    }

    /// The checks and harness failures. `entries` annotates operations with their log entries.
    pub fn checks(&self, watch: &Watch, entries: &Entries) -> (Vec<Checked>, Vec<HarnessFailure>) {
        let mut first = match &self.verdict {
            Some(Verdict::Violation(_)) if self.tally.lacks_causes => findings::of_open_question(
                "the operations are not linearizable, but the file is truncated, and the \
                 missing events may explain them",
            )
            .into(),
            Some(Verdict::Valid(_)) if self.tally.invoked == 0 && self.tally.skipped > 0 => {
                findings::of_other_processes(self.tally.skipped).into()
            }
            // Linearizability is prefix-closed, so a violation in a prefix is final.
            Some(Verdict::Violation(_)) => {
                self.findings(entries).violated().expect("it has that violation")
            }
            Some(Verdict::Valid(stats)) => {
                findings::of_valid(stats, self.extent, watch.ended()).into()
            }
            Some(Verdict::Unknown(it)) => {
                findings::of_unknown(it, self.extent, watch.ended()).into()
            }
            None if let Some(doubt) = &self.doubt => findings::of_open_question(doubt).into(),
            None if matches!(self.verification, Some(Err(_))) => {
                findings::of_contradiction().into()
            }
            None => findings::of_no_verdict(watch.ended(), "the history was read").into(),
        };
        if let Some(note) = &self.note {
            first.add_note(note);
        }
        match &self.verification {
            None => (vec![first], Vec::new()),
            Some(Ok(verified)) => (vec![first, verified.clone().into()], Vec::new()),
            Some(Err(failure)) => (vec![first], vec![failure.clone()]),
        }
    }

    fn findings(&self, entries: &Entries) -> Findings {
        let finding = |violation: &Violation| {
            let (name, headline) = headline::of(violation, self.initial.as_ref(), self.clients);
            let found = findings::of_violation(violation, name, entries);

            // The proof is a chain of orderings. The headline of a stale read needs none.
            let is_evident = name == headline::STALE_READ_NAME;
            let detail = if is_evident { String::new() } else { found.check.reason.clone() };
            let wording = Some(Wording { detail, ..Wording::new(&headline) });
            Finding { wording, ..found.with_headline(&headline) }
        };
        Findings {
            all: self.violations().into_iter().map(finding).collect(),
            examined: self.examined(),
        }
    }

    /// The observations that the model ignores.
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

    /// The entries for a verdict's `stats`.
    pub fn stats(&self) -> Map<String, Json> {
        let mut stats = self.tally.stats();
        if let Some(verdict) = &self.verdict {
            stats.extend(findings::stats(verdict));
        }
        stats
    }
}

/// Reads a history and checks it.
///
/// # Errors
/// A line is malformed, the history is ill-formed, the model lacks one of its operations, or no
/// model can be inferred.
pub fn judge(request: &CheckRequest<'_>, watch: &Arc<Watch>) -> Result<Judged, JudgeError> {
    let is_register =
        request.model.is_none_or(|model| model == Model::Standard(ModelKind::CasRegister));
    let buffers = request.verify || (request.claim.is_some() && !is_register);
    let needs_normalising = request.init == Some(Init::Unknown)
        || request.model == Some(Model::UnorderedQueue)
        || request.reads_within.is_some();
    let should_stop = || watch.should_stop();
    let budget = Budget { should_stop: &should_stop, bytes_max: watch.bytes_max() };
    if needs_normalising {
        return judge_normalised(request, watch, budget);
    }
    let mut judged = match pass(request, watch, budget, buffers)? {
        Some(judged) => judged,
        None => return judge_normalised(request, watch, budget),
    };
    let is_lasting = request.source.is_lasting();
    match &judged.verdict {
        // The streaming checker discarded operations that it later needed, so reread the file and
        // buffer it.
        Some(Verdict::Unknown(Unknown { exhausted: Exhausted::Forgotten, .. })) if is_lasting => {
            if let Some(in_memory) = pass(request, watch, budget, true)? {
                judged = in_memory;
            }
        }
        Some(Verdict::Violation(_)) if request.may_be_artefact(&judged) => {
            judged = judge_normalised(request, watch, budget)?;
        }
        Some(Verdict::Violation(_)) if !request.verify => {
            use_earliest_violation(request, watch, &mut judged)
        }
        _ => {}
    }
    Ok(judged)
}

impl CheckRequest<'_> {
    /// Whether a violation may be an artefact that normalisation removes: a log whose appends do
    /// not return 0-based indexes, a mix of keyed and keyless operations, sentinels for absent
    /// values, or values that the server extended.
    fn may_be_artefact(&self, judged: &Judged) -> bool {
        let is_log = judged.model == Model::Standard(ModelKind::Log);
        is_log && !self.is_of_run && self.source.is_lasting()
            || judged.is_ambiguous && !self.is_of_run
    }
}

/// Replaces a streamed violation by the earliest one on its key.
fn use_earliest_violation(request: &CheckRequest<'_>, watch: &Arc<Watch>, judged: &mut Judged) {
    let Some(Verdict::Violation(found)) = &mut judged.verdict else { return };
    match full_counterexample(request, judged.model, found, watch) {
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
            judged.verification = Some(Err(failure));
        }
    }
}

/// Buffers a run's history and checks it, trying the claimed order if there is one.
///
/// # Errors
/// As for [`judge`].
pub fn judge_buffered(
    request: &CheckRequest<'_>,
    watch: &Arc<Watch>,
) -> Result<Judged, JudgeError> {
    let should_stop = || watch.should_stop();
    let budget = Budget { should_stop: &should_stop, bytes_max: watch.bytes_max() };
    let judged = pass(request, watch, budget, true)?;
    judged.ok_or_else(|| request.refused(&"the history was not written by a run"))
}

/// Buffers the history, normalises its operations and checks them.
fn judge_normalised(
    request: &CheckRequest<'_>,
    watch: &Arc<Watch>,
    budget: Budget<'_>,
) -> Result<Judged, JudgeError> {
    if !request.source.is_lasting() {
        let problem = "this history must be read twice, which is impossible with a pipe: check \
                       a file";
        return Err(request.refused(&problem));
    }

    let read = read(request, watch, budget, true, true)?;
    let (mut model, builder) = match (read.reading.model, read.reading.sink) {
        (model, Sink::Buffer(builder)) => {
            let guessed = || read.reading.guess.finish().map(Model::Standard);
            let model = model.map_or_else(guessed, Ok);
            (model.map_err(|problem| request.refused(&problem))?, builder)
        }
        _ => unreachable!("the whole history is held"),
    };

    let mut operations = builder.finish().operations().to_vec();
    let only_puts = operations.iter().all(|operation| matches!(&*operation.f, "get" | "put"));
    if (model, &request.init, only_puts)
        == (Model::Standard(ModelKind::KvAppend), &Some(Init::Unknown), true)
    {
        // Without appends, each key is a plain register.
        model = Model::Standard(ModelKind::CasRegister);
    }
    let sentinel = prepare(request, model, &mut operations, watch)?;

    let rules = request.rules(model, budget);
    let checked =
        buffered::judge(operations, &rules).map_err(|problem| request.refused(&problem))?;
    let mut judged = Judged {
        verdict: checked.doubt.is_none().then_some(checked.verdict),
        doubt: checked.doubt,
        has_other_results: checked.has_other_results,
        ignored: read.reading.dialect.ignored,
        note: match sentinel {
            Some((line, sentinel)) => {
                let note =
                    format!("{sentinel} (line {line}) is treated as null: no operation wrote it");
                Some(checked.note.map_or(note.clone(), |other| format!("{other}; {note}")))
            }
            None => checked.note,
        },
        drops_versions: checked.drops_versions,
        ..Judged::new(request, model, read.tally, read.extent)
    };

    if let Some(Verdict::Violation(found)) = &mut judged.verdict {
        let splits = model != Model::Standard(ModelKind::MultiRegister);
        let of_key: Vec<Operation> = checked
            .operations
            .into_iter()
            .filter(|operation| !splits || operation.key == found.key)
            .collect();
        let judge = |history| rules.judge_history(&history).ok();
        if let Some(first) = earliest::earliest(&of_key, found.cut.position, &judge) {
            let stats = found.stats.clone();
            **found = Violation { stats, key: found.key.clone(), ..*first };
        }
    }

    if request.verify {
        let reason = "the operations were normalised before the check";
        judged.verification = Some(Ok(Check::new("verified", CheckVerdict::Skipped, reason)));
    }
    Ok(judged)
}

/// Applies the staleness bound, and replaces sentinels and aliases. Returns the line and the value of
/// the first sentinel.
fn prepare(
    request: &CheckRequest<'_>,
    model: Model,
    operations: &mut [Operation],
    watch: &Arc<Watch>,
) -> Result<Option<(u64, Value)>, JudgeError> {
    if let Some(within) = request.reads_within {
        stale::relax(operations, within, request.source, watch)?;
    }
    let sentinel =
        if request.is_of_run { None } else { absent_values::replace_sentinels(operations) };

    if let Model::Standard(kind) = model {
        rename(kind, operations);
    }
    Ok(sentinel)
}

/// Reads and checks the history in one pass, streaming unless `buffers` is set. Returns `None` if
/// the history turns out to need normalisation.
fn pass<'a>(
    request: &'a CheckRequest<'a>,
    watch: &Arc<Watch>,
    budget: Budget<'a>,
    buffers: bool,
) -> Result<Option<Judged>, JudgeError> {
    let read = read(request, watch, budget, buffers, false)?;
    if read.needs_normalising {
        return Ok(None);
    }
    conclude(read).map(Some)
}

fn conclude(read: PassResult<'_>) -> Result<Judged, JudgeError> {
    let PassResult { mut reading, tally, extent, .. } = read;
    let request = reading.request;
    let kind = match (reading.model, extent) {
        (Some(Model::Standard(kind)), _) => kind,
        // Unreachable in practice: this model always takes `judge_normalised`.
        (Some(Model::UnorderedQueue), _) => ModelKind::Queue,
        (None, Extent::Whole) => {
            reading.guess.finish().map_err(|problem| request.refused(&problem))?
        }
        // The unread events could change the inferred model.
        (None, Extent::UpTo { .. }) => {
            return Ok(Judged::new(
                request,
                Model::Standard(ModelKind::CasRegister),
                tally,
                extent,
            ));
        }
    };
    let model = Model::Standard(kind);
    reading.model = Some(model);
    reading.open_stream(kind, None)?;

    let Dialect { puts_scalar, puts_collection, collection_read, has_key, has_keyless, .. } =
        reading.dialect;
    let has_mixed_keys = has_key && has_keyless && kind != ModelKind::MultiRegister;
    let mut is_ambiguous = has_mixed_keys || reading.dialect.has_sentinel;
    if let (ModelKind::CasRegister, None, Some(line), true, false) =
        (kind, request.model, collection_read, puts_scalar, puts_collection)
    {
        let problem = format!(
            "line {line}: a read returns several values that were written separately, which no \
             register does; if writes add to a set, call them add, and if they append to a log, \
             call them append; --model causal-reverse checks that writes become visible in order"
        );
        return Err(request.refused(&problem));
    }

    let refused = |error: &dyn std::fmt::Display| request.refused(error);
    let (verdict, verification) = match reading.sink {
        Sink::Stream(stream) => {
            is_ambiguous |= stream.other_answer().is_some();
            (stream.finish().map_err(|error| refused(&error))?, None)
        }
        Sink::Buffer(builder) => {
            let history = with_canonical_names(kind, builder.finish());
            is_ambiguous |= history.operations().iter().any(extended::result_differs);
            let budget = &reading.budget;
            let sample_key = rules::sample_key(history.operations());
            let natural = (ModelSpec::natural(kind), Vec::new());
            let (spec, overrides) = request
                .init
                .as_ref()
                .map_or(natural, |init| init.resolve(kind, sample_key.as_ref()));

            let judged = match (request.verify, request.claim) {
                _ if !overrides.is_empty() => {
                    let found = request.rules(model, *budget).judge_history(&history);
                    let found = found.map_err(|error| refused(&error))?;
                    let reason = "keys with individual initial values are not re-checked";
                    let verified = Check::new("verified", CheckVerdict::Skipped, reason);
                    Ok((found, request.verify.then_some(Ok(verified))))
                }
                (true, _) => check_and_verify(&history, &spec, budget),
                (false, Some(claim)) => {
                    let claimed = claim(&history);
                    let found = checker::check_witnessed(&history, &spec, &claimed, budget);
                    found.map(|found| (found, None))
                }
                (false, None) => checker::check(&history, &spec, budget).map(|found| (found, None)),
            };
            judged.map_err(|error| refused(&error))?
        }
        // Unreachable in practice: `open_stream` has replaced this sink.
        Sink::Held(_) => (valid_without_operations(), None),
    };

    let (verdict, ignored) = (Some(verdict), reading.dialect.ignored);
    let undecided = Judged::new(request, model, tally, extent);
    Ok(Judged { verdict, ignored, is_ambiguous, verification, ..undecided })
}

/// Replaces aliases by the model's operation names.
fn rename(kind: ModelKind, operations: &mut [Operation]) {
    for operation in operations {
        if let Some(name) = renamed(kind, &operation.f) {
            operation.f = name;
        }
    }
}

/// The history with the model's operation names.
fn with_canonical_names(kind: ModelKind, history: History) -> History {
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

    /// Clients take turns to write and read `keys` registers. With `is_stale`, the last read misses
    /// its write.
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
    fn streaming_and_buffered_checks_agree() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (operations, keys, is_stale) in
            [(0, 1, false), (2, 1, false), (2, 1, true), (9_000, 3, false), (9_000, 3, true)]
        {
            std::fs::write(file.path(), history(operations, keys, is_stale)).unwrap();
            let request = CheckRequest {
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
            let in_memory = pass(&request, &watch, budget, true).unwrap().unwrap();
            let streamed = judge(&request, &watch).unwrap();
            assert_eq!(in_memory.tally, streamed.tally);
            assert_eq!((in_memory.extent, streamed.extent), (Extent::Whole, Extent::Whole));
            match (in_memory.verdict.unwrap(), streamed.verdict.unwrap()) {
                (Verdict::Valid(in_memory), Verdict::Valid(streamed)) => {
                    assert!(!is_stale);
                    assert_eq!(in_memory.operations, streamed.operations);
                }
                (Verdict::Violation(in_memory), Verdict::Violation(streamed)) => {
                    assert!(is_stale && !streamed.forgotten);
                    let lines = |violation: &checker::verdict::Violation| -> Vec<u64> {
                        violation.operations.iter().map(|op| op.invoked.line).collect()
                    };
                    assert_eq!(lines(&in_memory), lines(&streamed));
                }
                other => panic!("{operations} {is_stale}: {other:?}"),
            }
        }
    }
}
