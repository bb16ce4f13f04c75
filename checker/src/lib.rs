//! Checkers for linearizability, transactional isolation and the invariants of consensus protocols.
//!
//! A history is *linearizable* if each operation can be given one instant between its invocation
//! and its completion such that the resulting sequence is legal for a sequential model (M. Herlihy
//! and J. Wing, *Linearizability*, 1990). The crate is deterministic and does no I/O. Its only use
//! of threads is a parallel loop over keys.
//!
//! # Checking your own model
//!
//! Implement [`typed::Specification`] and call [`typed::check_operations`]:
//!
//! ```
//! use checker::budget::Budget;
//! use checker::typed::{Operation, Specification, Verdict, check_operations};
//!
//! /// A counter. Each operation adds its input and returns the previous value.
//! struct FetchAdd;
//!
//! impl Specification for FetchAdd {
//!     type State = i64;
//!     type Input = i64;
//!     type Output = i64;
//!
//!     fn initial(&self) -> i64 {
//!         0
//!     }
//!
//!     fn step(&self, state: &i64, amount: &i64, previous: Option<&i64>) -> Option<i64> {
//!         // An indeterminate operation has no output to validate.
//!         previous.is_none_or(|previous| previous == state).then_some(state + amount)
//!     }
//! }
//!
//! let mut history = vec![
//!     // Input, output, call time, return time.
//!     Operation::completed(1, 0, 0, 10),
//!     // Timed out: it may take effect at any time after 5, or never.
//!     Operation::indeterminate(100, 5),
//!     Operation::completed(1, 101, 20, 30),
//! ];
//! let verdict = check_operations(&FetchAdd, &history, &Budget::unlimited()).unwrap();
//! assert_eq!(verdict, Verdict::Linearizable);
//!
//! // A lost update: 101 is returned a second time.
//! history.push(Operation::completed(1, 101, 40, 50));
//! match check_operations(&FetchAdd, &history, &Budget::unlimited()).unwrap() {
//!     Verdict::NotLinearizable(counterexample) => assert_eq!(counterexample.culprit, 3),
//!     other => panic!("{other:?}"),
//! }
//! ```
//!
//! # Checking with a built-in model
//!
//! Built-in models ([`model::ModelKind`]) take Jepsen-style events and have faster algorithms:
//!
//! ```
//! use checker::budget::Budget;
//! use checker::history::{Event, EventKind, HistoryBuilder};
//! use checker::model::{ModelKind, ModelSpec};
//! use checker::value::Value;
//! use checker::verdict::Verdict;
//!
//! let mut builder = HistoryBuilder::new();
//! for (line, process, kind, f, value) in [
//!     (1, 0, EventKind::Invoke, "write", Value::Int(1)),
//!     (2, 0, EventKind::Ok, "write", Value::Int(1)),
//!     (3, 1, EventKind::Invoke, "read", Value::Null),
//!     (4, 1, EventKind::Ok, "read", Value::Null),
//! ] {
//!     builder.push(Event { line, process, kind, f: f.into(), key: None, value, failure: None })?;
//! }
//! let spec = ModelSpec::natural(ModelKind::CasRegister);
//! match checker::check(&builder.finish(), &spec, &Budget::unlimited())? {
//!     Verdict::Violation(violation) => assert_eq!(violation.operations.len(), 2),
//!     other => panic!("the read is stale: {other:?}"),
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! | entry point | purpose |
//! |---|---|
//! | [`check()`] | checks a [`history::History`] against a [`model::ModelSpec`] or a custom [`model::Model`] |
//! | [`linearize`] | also yields the linearization of each key |
//! | [`stream::StreamChecker`] | checks events online, and discards settled operations |
//! | [`verify`] | re-checks linearizations and counterexamples independently |
//! | [`transactions`] | checks isolation levels |
//! | [`message_stream`] | checks message streams with retention rules and consumers |
//! | [`revisioned`] | checks a key-value store with revisions and watches, such as etcd |
//! | [`invariants`], [`families`] | check the nodes' traces against the invariants of a protocol |
//!
//! # Outcomes
//!
//! | outcome | meaning |
//! |---|---|
//! | `ok` | took effect between its invocation and its completion, with this result |
//! | `fail` | had no effect, and reveals nothing about the state |
//! | `fail` of a `cas` with `precondition-failed` | had no effect; at some instant of it, the value differed from the expected one |
//! | `fail` of a `cas` with `key-does-not-exist` | had no effect; at some instant of it, the key was absent |
//! | `info`, or no completion | *indeterminate*: takes effect at any time after its invocation, or never |
//!
//! # Verdicts
//!
//! [`verdict::Verdict::Valid`] and [`verdict::Verdict::Violation`] are exact: heuristics affect
//! only the running time. A violation holds a counterexample, its explanation, and the argument
//! that it refutes the whole history. [`verdict::Verdict::Unknown`] gives its cause as a
//! [`budget::Exhausted`], normally an exhausted [`budget::Budget`].
//!
//! # Algorithms
//!
//! Linearizability is local (Herlihy and Wing, theorem 1), so keys are checked separately and in
//! parallel. The first applicable method decides each key:
//!
//! | method | applies to | cost | source |
//! |---|---|---|---|
//! | [`verdict::Method::Witness`] | any model, given a correct order ([`check_witnessed`]) | n log n | replay |
//! | [`verdict::Method::UniqueValues`] | registers on which no value is written twice | n log n | Gibbons and Korach 1997 |
//! | [`verdict::Method::UniqueValues`] | queues in which no value is enqueued twice | n log n | Henzinger, Sezgin and Vafeiadis 2013; Bouajjani, Emmi, Enea and Hamza 2015 |
//! | [`verdict::Method::UniqueValues`] | grow-only sets, logs, strings of distinct appends | n log n | the module `direct` |
//! | [`verdict::Method::Search`] | counters: bounds, then a beam search; sets: by element; locks: greedy | near-linear where it decides | the module `direct` |
//! | [`verdict::Method::Search`] | queues | near-linear unless many equal values are concurrent | the module `fifo` |
//! | [`verdict::Method::Search`] | everything else | linear in the length; exponential in the concurrency at worst | Lowe 2017; Wing and Gong 1993 |
//!
//! Failed `cas` operations make registers hard even with unique values. The register algorithm then
//! decides only if it finds an order that explains every failed `cas`, or a failed `cas` that no
//! order can explain; otherwise the search takes over. The modules `unique`, `fifo` and `search`
//! give the correctness arguments.

#![forbid(unsafe_code)]

pub mod budget;
mod check;
mod counterexample;
mod direct;
mod encode;
pub mod families;
mod fifo;
pub mod history;
pub mod invariants;
pub mod message_stream;
mod minimize;
pub mod model;
mod models;
mod name;
pub mod revisioned;
mod search;
pub mod stream;
pub mod transactions;
pub mod typed;
mod unique;
mod unordered;
pub mod value;
pub mod verdict;
pub mod verify;
mod witness;
pub mod workload_checkers;

pub use check::{JudgedBy, check, check_with, check_witnessed, linearize};
pub use unordered::UnorderedQueue;

/// Runs the README's example as a doctest.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
