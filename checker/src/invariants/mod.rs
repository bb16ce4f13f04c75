//! Raft's safety properties, checked against the nodes' traces.
//!
//! "The Raft paper" is D. Ongaro and J. Ousterhout, "In Search of an Understandable Consensus
//! Algorithm" (extended version, 2014). "The dissertation" is D. Ongaro, "Consensus: Bridging
//! Theory and Practice" (2014).
//!
//! | part | contents |
//! |---|---|
//! | `table.rs` | each [`Invariant`] and [`Rule`], with its signature, its citation and its inputs |
//! | `input/` | the kinds of [`Input`], what each can show, and its gaps |
//! | `state/` | the logs, terms and votes, replayed from the traces |
//! | `rules/` | the code of the rules. Each file gives its cost, and says how it avoids false alarms |
//! | `outcome/` | violations, outcomes and coverage |
//!
//! [`Invariants`] streams the traces. Each node's items must be in order, but nodes may be
//! interleaved arbitrarily: timestamps are ignored, and violations do not depend on the
//! interleaving.
//!
//! **Outcomes.** An [`Outcome::Violation`] follows from events that are present, whatever else is
//! missing. Except in observed traces, a commit index is evidence only against the node that
//! reported it. [`Outcome::Valid`] requires traces without gaps. [`Outcome::Skipped`] means that no
//! node traces the required events. Otherwise the outcome is [`Outcome::Unknown`], and lists the
//! gaps: missing, repeated or contradictory events.
//!
//! **Rules.** Checking goes on after a violation, and a [`Judgement`] lists the first violation of
//! each rule. A wrong step breaks a property of Raft only after several further accidents, so most
//! rules report the step itself. They are the guards of Raft's TLA+ specification (appendix B of
//! the dissertation) whose breach can lose or contradict committed entries. Pre-votes and
//! leadership transfers have no rules: apart from leases, safety depends on neither.
//!
//! **Tracing faults** are events that no system, correct or not, can produce, and so indicate a bug
//! in the instrumentation. They count as gaps. An event that contradicts others is *distrusted*: a
//! violation that depends on it is reported as unknown.
//!
//! **Observed traces** are derived by an observer instead of being written by the node. Their
//! [`Supply`] lists the available events. Without `start` events the traces are *partial*: each
//! event is an independent [`Fact`](protocol::trace::Fact), no log is reconstructed, and the [`Coverage`] lists the
//! clauses that were checked.
//!
//! **State lines** give complete traces of the states that a node printed. Only a printed state is
//! evidence, and each invariant's module says what that changes.
//!
//! **Memory** is proportional to the live log, from the oldest of the nodes' latest snapshots to
//! the newest entry, and is capped at [`ENTRIES_MAX`] entries. To keep the live log short,
//! interleave the nodes, and push [`TraceItem::End`] when a trace ends. If an event refers to an
//! evicted entry, the invariants that need the entry are unknown.
//!
//! **Not checked:** that an applied entry was committed (a premature apply is detected once another
//! entry is applied at its index), and that a read began before the heartbeat round that released
//! it. Systems that may lose stored state, such as in-memory nodes, are checked like any other; the
//! caller decides whether the loss is a bug.

mod citation;
mod driver;
mod input;
mod limits;
mod nearby_events;
mod outcome;
mod place;
mod rules;
mod state;
mod table;
#[cfg(test)]
mod tests;
mod timing;

pub use driver::Invariants;
pub use input::gaps::TracingFault;
pub use input::kind::Input;
pub use input::stream::TraceItem;
pub use input::supply::Supply;
pub use limits::{ENTRIES_MAX, NODES_MAX};
pub use nearby_events::NearbyEvents;
pub use outcome::anomaly::Anomaly;
pub use outcome::coverage::Coverage;
pub(crate) use outcome::finding::list;
pub use outcome::finding::{Finding, Focus, Outcome, Witness, with_restart};
pub use outcome::judgement::{Extent, Judgement};
pub use outcome::violation::Violation;
pub use rules::log_samples::{LogSamples, SampledResult};
pub use rules::samples::{Sample, Samples};
pub use table::{Invariant, Rule};
pub use timing::{Timing, TimingMeter};
