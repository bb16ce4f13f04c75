//! Entry points: partition a history by key, check each key, and combine the verdicts.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use rayon::prelude::*;
use rustc_hash::FxHashMap;

use crate::budget::{Account, Budget, Exhausted, Meter};
use crate::counterexample::{self, explain};
use crate::direct::{self, Direct, Problem};
use crate::encode::encode;
use crate::history::{History, Operation, Outcome};
use crate::minimize::Reduction;
use crate::model::{Call, Model, ModelError, ModelKind, ModelSpec};
use crate::models::{self, Interferers, OwnOp, QueueOp, RegisterOp, Resumable, Standard, convert};
use crate::search::{Options, SearchResult, search};
use crate::unique::{self, Decision};
use crate::value::Value;
use crate::verdict::{
    KEYS_NAMED_MAX, Linearization, Method, Stats, Undecided, Unknown, Verdict, Violation,
};
use crate::{fifo, witness};

/// A model to check against: a built-in one ([`ModelSpec`], [`crate::UnorderedQueue`]) or any
/// [`Model`].
pub trait JudgedBy {
    /// Runs a check. Internal to this crate.
    #[doc(hidden)]
    fn judge(&self, job: Job<'_>) -> Result<Verdict, ModelError>;
}

impl JudgedBy for ModelSpec {
    fn judge(&self, job: Job<'_>) -> Result<Verdict, ModelError> {
        job.run_standard(self)
    }
}

impl<M: Model> JudgedBy for M {
    fn judge(&self, job: Job<'_>) -> Result<Verdict, ModelError> {
        job.judge_keys(self, judge_by_search)
    }
}

/// Checks a history for linearizability, deciding each key by the first applicable method.
///
/// # Errors
///
/// If the model does not know an operation, or a value is malformed. The error names the first such
/// line.
pub fn check(
    history: &History,
    model: &impl JudgedBy,
    budget: &Budget<'_>,
) -> Result<Verdict, ModelError> {
    check_with(history, model, &Method::ALL, budget)
}

/// Like [`check`], restricted to `methods`; for tests and benchmarks. A key that none of them
/// decides makes the verdict unknown.
///
/// # Errors
///
/// As [`check`].
pub fn check_with(
    history: &History,
    model: &impl JudgedBy,
    methods: &[Method],
    budget: &Budget<'_>,
) -> Result<Verdict, ModelError> {
    model.judge(Job { history, methods, budget, ranks: None, sink: None, prefilter: None })
}

/// Like [`check_with`], and passes each valid key's linearization to `sink` as soon as it is found,
/// so that they need not all be in memory.
///
/// # Errors
///
/// As [`check`].
pub fn linearize(
    history: &History,
    model: &impl JudgedBy,
    methods: &[Method],
    budget: &Budget<'_>,
    sink: &mut (dyn FnMut(Linearization) + Send),
) -> Result<Verdict, ModelError> {
    let sink = Mutex::new(sink);
    let give = |found| sink.lock().unwrap_or_else(PoisonError::into_inner)(found);
    model.judge(Job { history, methods, budget, ranks: None, sink: Some(&give), prefilter: None })
}

/// Like [`check`], but first replays an order that the caller proposes, such as the apply order
/// from a trace.
///
/// `claimed` lists indexes into the history, for all keys together; read-only operations may be
/// omitted. A key for which the order is legal is decided by [`Method::Witness`]. Other keys are
/// checked as usual, so a wrong claim costs only time.
///
/// # Errors
///
/// As [`check`].
pub fn check_witnessed(
    history: &History,
    model: &impl JudgedBy,
    claimed: &[u32],
    budget: &Budget<'_>,
) -> Result<Verdict, ModelError> {
    let mut ranks = vec![u32::MAX; history.operations().len()];
    for (rank, &index) in (0_u32..).zip(claimed) {
        // If an operation was applied twice, only its first occurrence is replayed.
        if let Some(known @ &mut u32::MAX) = ranks.get_mut(index as usize) {
            *known = rank;
        }
    }
    let ranks = Some(&ranks[..]);
    model.judge(Job { history, methods: &Method::ALL, budget, ranks, sink: None, prefilter: None })
}

/// The arguments of one check.
#[derive(Clone, Copy)]
pub struct Job<'a> {
    history: &'a History,
    methods: &'a [Method],
    budget: &'a Budget<'a>,
    /// Each operation's rank in the claimed order, or `u32::MAX` if it is not listed.
    ranks: Option<&'a [u32]>,
    /// Receives the linearizations.
    sink: Option<&'a (dyn Fn(Linearization) + Sync)>,
    prefilter: Option<&'a Prefilter<'a>>,
}

/// Reduces a key's operations, given by index, to a subset that is linearizable if and only if the
/// full set is.
type Prefilter<'a> = dyn Fn(&[Operation], Vec<u32>) -> Vec<u32> + Sync + 'a;

/// A callback that is generic over the built-in model type, which a closure cannot be.
pub(crate) trait WithModel {
    type Output;

    /// `judge` checks one key of `model`.
    fn run<M: Resumable + Direct>(self, model: M, judge: JudgeKey<M>) -> Self::Output;
}

/// Instantiates a built-in model and runs `work` with it.
///
/// # Errors
///
/// If the initial state is invalid for the model.
pub(crate) fn with_model<W: WithModel>(spec: &ModelSpec, work: W) -> Result<W::Output, ModelError> {
    let init = spec.init.as_ref();
    let (model, judge): (Standard, JudgeKey<Standard>) = match spec.kind {
        ModelKind::CasRegister => {
            let register = models::Register::new(init.unwrap_or(&Value::Null));
            return Ok(work.run(register, judge_register));
        }
        ModelKind::Counter => return Ok(work.run(models::Counter::new(init)?, judge_directly)),
        ModelKind::MultiRegister => {
            (Standard::MultiRegister(models::MultiRegister::new(init)?), judge_by_search)
        }
        ModelKind::KvAppend => (Standard::KvAppend(models::KvAppend::new(init)?), judge_directly),
        ModelKind::Mutex => (Standard::Mutex(models::Mutex::new(init)?), judge_directly),
        ModelKind::Set => (Standard::Set(models::Set::new(init)?), judge_set),
        ModelKind::Queue => (Standard::Queue(models::Queue::new(init)?), judge_queue),
        ModelKind::Log => (Standard::Log(models::Log::new(init)?), judge_directly),
    };
    Ok(work.run(model, judge))
}

impl WithModel for Job<'_> {
    type Output = Result<Verdict, ModelError>;

    fn run<M: Resumable + Direct>(self, model: M, judge: JudgeKey<M>) -> Self::Output {
        self.judge_keys(&model, judge)
    }
}

impl<'a> Job<'a> {
    pub(crate) fn history(&self) -> &'a History {
        self.history
    }

    pub(crate) fn budget(&self) -> &'a Budget<'a> {
        self.budget
    }
}

impl Job<'_> {
    fn run_standard(self, spec: &ModelSpec) -> Result<Verdict, ModelError> {
        let only_a_verdict = self.ranks.is_none() && self.sink.is_none();
        if spec.kind == ModelKind::CasRegister
            && self.methods.contains(&Method::UniqueValues)
            && only_a_verdict
        {
            let register = models::Register::new(spec.init.as_ref().unwrap_or(&Value::Null));
            let prefilter =
                |operations: &[_], indexes| unique::prefilter(&register, operations, indexes);
            return with_model(spec, Job { prefilter: Some(&prefilter), ..self })?;
        }
        with_model(spec, self)?
    }

    /// Checks the keys independently.
    fn judge_keys<M: Model>(self, model: &M, judge: JudgeKey<M>) -> Result<Verdict, ModelError> {
        let account = Account::default();
        let keys = split(self.history, model);
        let judge_one = |(key, indexes): (Option<Value>, Vec<u32>)| {
            let operations = self.history.operations();
            let count = indexes.len() as u64;
            let mut model = model.clone();
            let indexes = match self.prefilter {
                Some(prefilter) => prefilter(operations, indexes),
                None => indexes,
            };

            let mut verdict = encode(operations, &indexes, &mut model).map(|calls| {
                let mut meter = Meter::new(self.budget, &account);
                if let Err(exhausted) = meter.keep(bytes_of(&calls)) {
                    return KeyVerdict::Unknown(exhausted);
                }
                if let Some(order) = self.by_witness(&model, &calls) {
                    return KeyVerdict::Valid(Method::Witness, Some(order));
                }
                let with_order = self.sink.is_some();
                let key = Key { operations, model, calls, with_order, has_full_history: true };
                judge(key, self.methods, &mut meter).unwrap_or_else(KeyVerdict::Unknown)
            });

            if let (Some(sink), Ok(KeyVerdict::Valid(_, order))) = (self.sink, &mut verdict)
                && let Some(order) = order.take()
            {
                sink(Linearization { key: key.clone(), order });
            }

            let is_unknown =
                |index: &&u32| operations[**index as usize].outcome == Outcome::Unknown;
            let unknown = match verdict {
                Ok(KeyVerdict::Unknown(_)) => indexes.iter().filter(is_unknown).count() as u64,
                _ => 0,
            };
            (Undecided { key, operations: count, unknown }, verdict)
        };

        // A single key does not justify starting the thread pool.
        let judged: Vec<Judged> = if keys.len() == 1 {
            keys.into_iter().map(judge_one).collect()
        } else {
            keys.into_par_iter().map(judge_one).collect()
        };
        combine(self.history, judged)
    }
}

impl Job<'_> {
    /// A key's linearization, if the claimed order yields one.
    fn by_witness<M: Model>(&self, model: &M, calls: &[Call<M::Op>]) -> Option<Vec<u32>> {
        let ranks = self.ranks.filter(|_| self.methods.contains(&Method::Witness))?;
        let rank = |call: u32| ranks[calls[call as usize].source as usize];
        let mut claimed: Vec<u32> =
            (0..calls.len() as u32).filter(|&call| rank(call) != u32::MAX).collect();
        claimed.sort_unstable_by_key(|&call| rank(call));
        witness::order(model, calls, &claimed).map(|order| sources(calls, &order))
    }
}

/// The encoded history of one key.
pub(crate) struct Key<'a, M: Model> {
    pub(crate) operations: &'a [Operation],
    pub(crate) model: M,
    pub(crate) calls: Vec<Call<M::Op>>,
    pub(crate) with_order: bool,
    /// Whether no earlier operation of the key was discarded.
    pub(crate) has_full_history: bool,
}

pub(crate) type JudgeKey<M> =
    fn(Key<'_, M>, &[Method], &mut Meter<'_>) -> Result<KeyVerdict, Exhausted>;

pub(crate) enum KeyVerdict {
    /// The deciding method, and the linearization if it was requested.
    Valid(Method, Option<Vec<u32>>),
    Violation(Box<Violation>),
    Unknown(Exhausted),
}

/// The operation indexes of each key, with keys in order of first appearance.
fn split<M: Model>(history: &History, model: &M) -> Vec<(Option<Value>, Vec<u32>)> {
    let operations = history.operations();
    if !model.splits_by_key() || !history.has_keys() {
        return vec![(None, (0..operations.len() as u32).collect())];
    }
    let mut places: FxHashMap<&Option<Value>, usize> = FxHashMap::default();
    let mut keys: Vec<(Option<Value>, Vec<u32>)> = Vec::new();
    for (index, operation) in operations.iter().enumerate() {
        let place = *places.entry(&operation.key).or_insert_with(|| {
            keys.push((operation.key.clone(), Vec::new()));
            keys.len() - 1
        });
        keys[place].1.push(index as u32);
    }
    keys
}

/// Estimates the memory of a key's calls and of the tables that the fast algorithms build from
/// them.
pub(crate) fn bytes_of<Op>(calls: &[Call<Op>]) -> u64 {
    const TABLE_BYTES_PER_CALL: u64 = 64;
    size_of_val(calls) as u64 + calls.len() as u64 * TABLE_BYTES_PER_CALL
}

/// Tries the unique-values algorithm, then the search.
pub(crate) fn judge_register(
    key: Key<'_, models::Register>,
    methods: &[Method],
    meter: &mut Meter<'_>,
) -> Result<KeyVerdict, Exhausted> {
    if methods.contains(&Method::UniqueValues) {
        meter.step()?;
        let Key { operations, ref model, ref calls, with_order, .. } = key;
        match unique::judge(calls, model.values(), model.initial_number(), with_order) {
            Decision::Valid(order) => {
                let order = order.map(|order| sources(calls, &order));
                return Ok(KeyVerdict::Valid(Method::UniqueValues, order));
            }
            Decision::Violation(evidence) => {
                let violation = counterexample::of_evidence(operations, calls, &evidence, model);
                return Ok(KeyVerdict::Violation(Box::new(violation)));
            }
            Decision::Undecided => {}
        }
    }
    if methods.contains(&Method::Search)
        && key.calls.iter().any(|call| !call.required)
        && key.calls.iter().any(|call| matches!(call.op, RegisterOp::NotEqual(_)))
    {
        // Some indeterminate calls can only serve to explain a failed cas. They slow the search, and
        // few histories need them, so try without them first. A linearization may always omit an
        // indeterminate call.
        for interferers in [Interferers::Omitted, Interferers::Unobserved] {
            let mut calls = key.calls.clone();
            models::Register::refine_for(&mut calls, key.model.initial_number(), interferers);
            let options = Options::decide(key.with_order);
            if let SearchResult::Valid(order) = search(&key.model, &calls, options, meter)? {
                let order = order.map(|order| sources(&calls, &order));
                return Ok(KeyVerdict::Valid(Method::Search, order));
            }
        }
    }
    search_key(key, methods, &Reduction::values(), meter)
}

/// Tries the unique-values algorithm, then the queue's own search.
fn judge_queue(
    key: Key<'_, Standard>,
    methods: &[Method],
    meter: &mut Meter<'_>,
) -> Result<KeyVerdict, Exhausted> {
    let Key { operations, model, calls, with_order, .. } = key;
    let Standard::Queue(model) = &model else { unreachable!("only queues are judged as queues") };
    let calls: &[Call<QueueOp>] = &convert(calls, OwnOp::of);
    let (values, initial) = (model.values(), model.initial_numbers());
    if methods.contains(&Method::UniqueValues) {
        meter.step()?;
        match fifo::judge(calls, values, initial) {
            fifo::Decision::Valid(order) => {
                let order = with_order.then(|| sources(calls, &order));
                return Ok(KeyVerdict::Valid(Method::UniqueValues, order));
            }
            fifo::Decision::Violation(evidence) => {
                let violation = counterexample::of_queue(operations, calls, &evidence, model);
                return Ok(KeyVerdict::Violation(Box::new(violation)));
            }
            fifo::Decision::Undecided => {}
        }
    }
    if !methods.contains(&Method::Search) {
        return Err(Exhausted::Methods);
    }
    if let Some(order) = fifo::search(calls, values, initial, meter)? {
        assert!(fifo::replays(calls, initial, &order), "the search gave a wrong order of a queue");
        let order = with_order.then(|| sources(calls, &order));
        return Ok(KeyVerdict::Valid(Method::Search, order));
    }
    let violation = match fifo::shrink(calls, values, initial, meter) {
        Ok(part) => counterexample::of_queue_part(operations, calls, &part),
        Err(_) => counterexample::of_all(operations, calls),
    };
    Ok(KeyVerdict::Violation(Box::new(violation)))
}

fn judge_set(
    key: Key<'_, Standard>,
    methods: &[Method],
    meter: &mut Meter<'_>,
) -> Result<KeyVerdict, Exhausted> {
    decide_or_search(key, methods, &Reduction::members(), meter)
}

fn judge_directly<M: Direct>(
    key: Key<'_, M>,
    methods: &[Method],
    meter: &mut Meter<'_>,
) -> Result<KeyVerdict, Exhausted> {
    decide_or_search(key, methods, &Reduction::none(), meter)
}

/// Tries the model's own algorithm, then the search.
fn decide_or_search<M: Direct>(
    key: Key<'_, M>,
    methods: &[Method],
    reduction: &Reduction<M::Op>,
    meter: &mut Meter<'_>,
) -> Result<KeyVerdict, Exhausted> {
    if methods.contains(&Method::UniqueValues) {
        meter.step()?;
        let Key { operations, ref model, ref calls, with_order, has_full_history } = key;
        let problem = Problem { operations, calls, has_full_history, violations_only: false };
        match model.decide(&model.initial(), problem, meter)? {
            direct::Decision::Valid(method, order) => {
                return Ok(KeyVerdict::Valid(method, with_order.then(|| sources(calls, &order))));
            }
            direct::Decision::Violation(violation) => return Ok(KeyVerdict::Violation(violation)),
            direct::Decision::Undecided => {}
        }
    }
    search_key(key, methods, reduction, meter)
}

fn judge_by_search<M: Model>(
    key: Key<'_, M>,
    methods: &[Method],
    meter: &mut Meter<'_>,
) -> Result<KeyVerdict, Exhausted> {
    search_key(key, methods, &Reduction::none(), meter)
}

/// The step limit of the second search, which runs without lookahead to locate a violation that the
/// first search proved.
const EXPLAIN_STEPS_MAX: u64 = 5_000_000;

fn search_key<M: Model>(
    key: Key<'_, M>,
    methods: &[Method],
    reduction: &Reduction<M::Op>,
    meter: &mut Meter<'_>,
) -> Result<KeyVerdict, Exhausted> {
    if !methods.contains(&Method::Search) {
        return Err(Exhausted::Methods);
    }

    let Key { operations, model: unrefined, calls: all, with_order, has_full_history } = key;
    let (mut model, mut calls) = (unrefined.clone(), all.clone());
    model.refine(&mut calls);
    let options = Options::decide(with_order);
    let mut stuck = match search(&model, &calls, options, meter)? {
        SearchResult::Valid(order) => {
            let order = order.map(|order| sources(&calls, &order));
            return Ok(KeyVerdict::Valid(Method::Search, order));
        }
        SearchResult::Stuck(stuck) => stuck,
    };

    if stuck.used_lookahead {
        stuck = match search(&model, &calls, Options::explain(EXPLAIN_STEPS_MAX), meter) {
            Ok(SearchResult::Stuck(stuck)) => stuck,
            Ok(SearchResult::Valid(_)) => panic!("lookahead rejected a linearizable history"),
            Err(_) => {
                let violation = counterexample::of_all(operations, &all);
                return Ok(KeyVerdict::Violation(Box::new(violation)));
            }
        };
    }

    Ok(KeyVerdict::Violation(explain(
        operations,
        &unrefined,
        &all,
        stuck,
        reduction,
        has_full_history,
        meter,
    )))
}

/// Maps call indexes to operation indexes.
fn sources<Op>(calls: &[Call<Op>], order: &[u32]) -> Vec<u32> {
    order.iter().map(|&call| calls[call as usize].source).collect()
}

/// A key's description, for reporting it as undecided, and its verdict.
type Judged = (Undecided, Result<KeyVerdict, ModelError>);

/// Across keys, a violation outranks unknown, which outranks valid.
fn combine(history: &History, judged: Vec<Judged>) -> Result<Verdict, ModelError> {
    let mut stats = Stats {
        operations: history.operations().len() as u64,
        keys: judged.len() as u64,
        methods: BTreeMap::new(),
    };
    let mut violation: Option<Box<Violation>> = None;
    let mut exhausted = None;
    let mut undecided = Vec::new();
    let mut decided_keys = Vec::new();
    let (mut undecided_keys, mut undecided_operations) = (0, 0);
    let mut error: Option<ModelError> = None;

    for (about, verdict) in judged {
        match verdict {
            Ok(KeyVerdict::Valid(method, _)) => {
                *stats.methods.entry(method).or_default() += 1;
                if decided_keys.len() < KEYS_NAMED_MAX {
                    decided_keys.push((about.key, method));
                }
            }
            Ok(KeyVerdict::Violation(mut found)) => {
                *stats.methods.entry(found.method).or_default() += 1;
                found.key = about.key;
                violation = Some(match violation {
                    Some(known) => earlier_of(known, found),
                    None => found,
                });
            }
            Ok(KeyVerdict::Unknown(why)) => {
                exhausted.get_or_insert(why);
                undecided_keys += 1;
                undecided_operations += about.operations;
                if undecided.len() < KEYS_NAMED_MAX {
                    undecided.push(about);
                }
            }
            Err(found) => {
                if error.as_ref().is_none_or(|known| found.line() < known.line()) {
                    error = Some(found);
                }
            }
        }
    }

    if let Some(error) = error {
        return Err(error);
    }
    if let Some(mut violation) = violation {
        violation.stats = stats;
        return Ok(Verdict::Violation(violation));
    }

    Ok(match exhausted {
        Some(exhausted) => {
            stats.keys -= undecided_keys;
            stats.operations -= undecided_operations;
            Verdict::Unknown(Unknown {
                exhausted,
                decided: stats,
                decided_keys,
                undecided,
                undecided_keys,
            })
        }
        None => Verdict::Valid(stats),
    })
}

/// The violation that appears in the shorter prefix of the history.
pub(crate) fn earlier_of(one: Box<Violation>, two: Box<Violation>) -> Box<Violation> {
    if two.cut.line < one.cut.line { two } else { one }
}
