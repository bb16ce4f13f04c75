//! Raft's safety properties, checked against the nodes' traces.
//!
//! "The Raft paper" is D. Ongaro and J. Ousterhout, "In Search of an Understandable Consensus
//! Algorithm" (extended version, 2014). "The dissertation" is D. Ongaro, "Consensus: Bridging
//! Theory and Practice" (2014). Each invariant has a module, which gives its definition, source and
//! cost, and explains how it avoids false alarms. Most implement the private trait `Rule`.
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
//! **Rules.** An invariant has one or more rules, each named by an [`Anomaly`]. Checking goes on
//! after a violation, and a [`Judgement`] lists the first violation of each rule. `steps.rs` has the
//! rules for single steps.
//!
//! **Tracing faults** are events that no system, correct or not, can produce, and so indicate a bug
//! in the instrumentation. They count as gaps. An event that contradicts others is *distrusted*: a
//! violation that depends on it is reported as unknown.
//!
//! **Observed traces** are derived by an observer instead of being written by the node. Their
//! [`Supply`] lists the available events. Without `start` events the traces are *partial*: each
//! event is an independent [`Fact`], no log is reconstructed, and the [`Coverage`] lists the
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

pub mod commit_safety;
pub mod durable_before_sent;
pub mod election_restriction;
pub mod election_safety;
pub mod exactly_once;
pub mod leader_append_only;
pub mod leader_completeness;
pub mod log_matching;
pub mod membership_safety;
pub mod monotonicity;
pub mod read_safety;
pub mod snapshot_matching;
pub mod state_machine_safety;

mod anomaly;
mod chronology;
mod citation;
mod cluster;
mod committed;
mod configuration;
mod coverage;
mod durable_marks;
mod entry_table;
mod facts;
mod finding;
mod gaps;
mod judgement;
mod leader_order;
mod log_samples;
mod node_log;
mod node_state;
mod place;
mod rule;
mod samples;
mod steps;
mod story;
mod stream;
mod supply;
mod term_starts;
#[cfg(test)]
mod tests;
mod timing;
mod unreadable;
mod violation;

pub use anomaly::Anomaly;
pub use coverage::Coverage;
pub(crate) use finding::list;
pub use finding::{Finding, Focus, Invariant, Outcome, Witness, with_restart};
pub use gaps::TracingFault;
pub use judgement::{Extent, Judgement};
pub use log_samples::{LogSamples, SampledResult};
pub use samples::{Sample, Samples};
pub use story::Story;
pub use supply::Supply;
pub use timing::{Timing, TimingMeter};
pub use violation::Violation;

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use protocol::trace::{Fact, TraceEvent, TraceKind};

#[cfg(test)]
use tests::{correct_runs, generate, testing, trace_dialects};

use chronology::Chronology;
use cluster::{Cluster, Emitted, Update};
use durable_before_sent::DurableBeforeSent;
use election_restriction::ElectionRestriction;
use gaps::{Gaps, describe_place};
use leader_completeness::LeaderCompleteness;
use monotonicity::Monotonicity;
use place::Place;
use rule::{AllTraces, ObservedFact, Rule, Traced};
use state_machine_safety::StateMachineSafety;
use steps::Steps;
use stream::Streams;
use unreadable::Unreadable;

/// Maximum number of log entries in memory, at about 100 bytes each.
pub const ENTRIES_MAX: u64 = 4_000_000;

/// Maximum number of other records (votes, elections, requests) per invariant. Beyond this limit,
/// the outcome is unknown unless a violation is found.
const RECORDS_MAX: usize = 4_000_000;

/// The limit on facts, as a multiple of the limit on entries ([`ENTRIES_MAX`]). The limit on facts
/// is higher because several nodes usually report the same entry.
const FACTS_PER_ENTRY: u64 = 4;

/// Maximum number of nodes whose traces are checked.
pub const NODES_MAX: usize = 64;

/// Entries that every node's snapshot covers are *settled*, and are evicted in batches of at least
/// this size.
const SETTLE_EVERY: u64 = 1 << 14;

/// An item from a trace reader.
#[derive(Clone, Debug, PartialEq)]
pub enum TraceItem {
    /// The node's next event. The checker, not the reader, validates sequence numbers and
    /// incarnations.
    Event(TraceEvent),
    /// Part of the node's trace is missing or unreadable at this position.
    Gap {
        /// The node.
        node: NodeId,
        /// The incarnation whose trace has the gap.
        incarnation: u32,
        /// A description of the gap.
        what: String,
    },
    /// An incarnation that wrote no trace and sent no message. Its missing trace is not a gap.
    Silent {
        /// The node.
        node: NodeId,
        /// Its incarnation.
        incarnation: u32,
    },
    /// The end of the node's trace. This item is optional, and allows entries to be evicted
    /// earlier.
    End {
        /// The node.
        node: NodeId,
    },
}

/// Generates the dispatch to each [`Rule`]. A new invariant needs one line in the invocation below,
/// and one in the table of [`Invariant`].
macro_rules! rules {
    ($($module:ident: $Rule:ident,)*) => {
        #[derive(Debug, Default)]
        struct Rules {
            $($module: $module::$Rule,)*
        }

        impl Rules {
            fn before(&mut self, traced: Traced<'_>) {
                $(self.$module.before(traced);)*
            }

            fn after(&mut self, traced: Traced<'_>, update: &Update) {
                $(self.$module.after(traced, update);)*
            }

            fn fact(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
                $(self.$module.fact(observed, coverage);)*
            }

            fn forget_below(&mut self, floor: u64, cluster: &Cluster) {
                $(self.$module.forget_below(floor, cluster);)*
            }

            /// The invariant's result, or `None` if it is not a [`Rule`]. `log_gaps` is `all.gaps`
            /// plus the errors of log replay.
            fn finish(
                &mut self,
                invariant: Invariant,
                all: AllTraces<'_>,
                log_gaps: &Gaps,
                coverage: &mut Coverage,
            ) -> Option<Judgement> {
                $(if invariant == $module::$Rule::INVARIANT {
                    if all.cluster.supply.is_partial() {
                        return Some(self.$module.finish_facts(all, coverage));
                    }
                    let gaps = if $module::$Rule::NEEDS_LOGS { log_gaps } else { all.gaps };
                    let judgement = self.$module.finish(AllTraces { gaps, ..all });
                    self.$module.unchecked().into_iter().for_each(|it| coverage.remove(it));
                    return Some(judgement);
                })*
                None
            }
        }

        /// The events that the invariant requires, and whether any node emitted each.
        fn needs(invariant: Invariant, emitted: &Emitted) -> Vec<(&'static str, bool)> {
            $(if invariant == $module::$Rule::INVARIANT {
                return $module::$Rule::needs(emitted);
            })*
            match invariant {
                Invariant::LeaderCompleteness => leader_completeness::needs(emitted),
                Invariant::DurableBeforeSent => durable_before_sent::needs(emitted),
                // The other invariants report missing events themselves.
                _ => Vec::new(),
            }
        }

        /// The trace events that the invariant reads.
        fn events_of(invariant: Invariant) -> &'static [&'static str] {
            $(if invariant == $module::$Rule::INVARIANT {
                return $module::$Rule::EVENTS;
            })*
            match invariant {
                Invariant::LeaderCompleteness => leader_completeness::EVENTS,
                Invariant::StateMachineSafety => state_machine_safety::EVENTS,
                Invariant::Monotonicity => monotonicity::EVENTS,
                Invariant::DurableBeforeSent => durable_before_sent::EVENTS,
                _ => unreachable!("every other invariant is a rule"),
            }
        }
    };
}

rules! {
    election_safety: ElectionSafety,
    leader_append_only: LeaderAppendOnly,
    commit_safety: CommitSafety,
    snapshot_matching: SnapshotMatching,
    read_safety: ReadSafety,
    exactly_once: ExactlyOnce,
    log_matching: LogMatching,
    membership_safety: MembershipSafety,
}

/// A streaming checker of all invariants, for the traces of one run.
#[derive(Debug)]
pub struct Invariants {
    /// Upcoming incarnations that start on a replaced data directory.
    replaced_data: BTreeMap<NodeId, BTreeSet<u32>>,
    streams: Streams,
    gaps: Gaps,
    cluster: Cluster,
    unreadable: Unreadable,
    chronology: Chronology,
    /// A state line had a commit index beyond its log. A violation can cause this defect.
    has_commit_beyond_log: bool,
    entries_max: u64,
    settle_every: u64,
    events: u64,
    /// The number of stored facts of partial traces.
    facts: u64,
    coverage: Coverage,
    rules: Rules,
    steps: Steps,
    // These checks do not implement `Rule`, because they mutate the cluster, or depend on each
    // other's results.
    election_restriction: ElectionRestriction,
    leader_completeness: LeaderCompleteness,
    state_machine_safety: StateMachineSafety,
    monotonicity: Monotonicity,
    durable_before_sent: DurableBeforeSent,
}

impl Invariants {
    /// A checker that expects a trace from each of these nodes. A missing trace is a gap.
    pub fn expecting(nodes: impl IntoIterator<Item = NodeId>) -> Invariants {
        let mut cluster = Cluster::default();
        Invariants {
            streams: Streams::expecting(nodes, &mut cluster.names),
            gaps: Gaps::default(),
            replaced_data: BTreeMap::new(),
            cluster,
            unreadable: Unreadable::default(),
            chronology: Chronology::default(),
            has_commit_beyond_log: false,
            entries_max: ENTRIES_MAX,
            settle_every: SETTLE_EVERY,
            events: 0,
            facts: 0,
            coverage: Coverage::default(),
            rules: Rules::default(),
            steps: Steps::default(),
            election_restriction: ElectionRestriction::default(),
            leader_completeness: LeaderCompleteness::default(),
            state_machine_safety: StateMachineSafety::default(),
            monotonicity: Monotonicity::default(),
            durable_before_sent: DurableBeforeSent::default(),
        }
    }

    /// Whether the system promises that a request delivered twice is applied once (`retry_safe`).
    /// If not, `exactly-once` is skipped.
    pub fn promising_exactly_once(mut self, promises: bool) -> Invariants {
        self.cluster.promises_exactly_once = promises;
        self
    }

    /// Declares that a term may have several leaders, as in openraft by default, and that the
    /// traced terms do not distinguish them. The leaders are ordered by the numbers in their names.
    /// If set, `log-matching` and `leader-completeness` are skipped.
    pub fn with_several_leaders_a_term(mut self, several: bool) -> Invariants {
        self.cluster.has_several_leaders = several;
        self
    }

    /// Declares that observers wrote the traces, and which events they supply.
    pub fn supplied(mut self, supply: Supply) -> Invariants {
        self.streams.are_partial = supply.is_partial();
        self.streams.are_prefixes = supply.lacks_events();
        self.streams.may_reopen = supply.from_states;
        match &supply.gap {
            // The defect of a state line explains the other gaps, so it is reported first.
            Some(defect) if supply.from_states => self.gaps.add_cause(defect.clone()),
            Some(gap) => self.gaps.add(gap.clone()),
            None => {}
        }
        self.cluster.supply = supply;
        self
    }

    /// Keeps at most this many log entries (but at least 1,024) instead of [`ENTRIES_MAX`].
    #[cfg(test)]
    fn remembering(mut self, entries_max: u64) -> Invariants {
        self.entries_max = entries_max.max(1024);
        self.settle_every = SETTLE_EVERY.min(self.entries_max / 4);
        self
    }

    /// Declares incarnations that started on a replaced data directory. They are not expected to
    /// recover the durable state of earlier incarnations.
    #[must_use]
    pub fn with_replaced_data(mut self, starts: impl IntoIterator<Item = (NodeId, u32)>) -> Self {
        for (node, incarnation) in starts {
            self.replaced_data.entry(node).or_default().insert(incarnation);
        }
        self
    }

    /// The number of log entries for which memory is currently allocated.
    pub fn remembered_entries(&self) -> u64 {
        self.cluster.table.capacity()
    }

    /// Adds the next item. Each node's items must be in order.
    pub fn push(&mut self, item: TraceItem) {
        self.push_with(item, None);
    }

    /// Like [`Invariants::push`], with the event's fact: from [`Fact::parse`] for partial traces,
    /// from [`Fact::supplementing`] for complete ones.
    pub fn push_with(&mut self, item: TraceItem, fact: Option<&Fact>) {
        let accepted = self.streams.accept(item, &mut self.cluster.names, &mut self.gaps);
        let Some(node) = accepted.node else { return };
        let incarnation = self.streams.incarnation(node);
        let is_partial = self.streams.are_partial;
        if is_partial {
            // If the trace may be truncated, assume that its missing end contains a restart.
            let unseen = u32::from(self.streams.are_prefixes);
            self.cluster.facts.note_incarnation(node, incarnation.saturating_add(unseen));
        }

        if accepted.invalidates {
            self.durable_before_sent.invalidate(node, incarnation);
            self.cluster.invalidate(node);
            self.state_machine_safety.invalidate(node);
        }
        let begins_line = fact.is_some_and(|it| it.begins_line);
        let has_gap = self.cluster.supply.gap.is_some();
        if begins_line || accepted.is_end && !has_gap {
            self.cluster.note_printed(node);
        }
        if has_gap && self.cluster.supply.from_states && (begins_line || accepted.is_end) {
            self.has_commit_beyond_log |= self.cluster.commits_beyond_log(node);
        }
        if accepted.is_end {
            self.cluster.node(node).has_ended = true;
        }

        let Some(event) = accepted.event else { return };
        let event = &event;
        let (place, name) = (Place::new(node, &event.head), event.kind.name());
        let mut is_fresh = fact.is_some_and(Fact::is_fresh);
        if let Some(starts) = self.replaced_data.get_mut(&event.head.node) {
            while starts.first().is_some_and(|first| *first <= incarnation) {
                starts.pop_first();
                is_fresh = true;
            }
        }
        if is_fresh {
            self.cluster.replace(place);
            self.monotonicity.forget(node);
            self.election_restriction.forget(node);
        }

        if name == "assert" || !self.cluster.supply.has(name) {
            return;
        }
        self.chronology.push(place, event.head.term);
        if is_partial || name == "ack" {
            return self.push_fact(place, event, fact);
        }

        let (cluster, applied) = (&mut self.cluster, &mut self.state_machine_safety);
        if self.unreadable.push(node, event, cluster, applied) {
            self.streams.note_unreadable(node);
        }
        self.cluster.note_kind(node, &event.kind);

        // These checks read the cluster's state from before the event.
        let cluster = &self.cluster;
        self.rules.before(Traced { node, event, cluster });
        self.steps.push(Traced { node, event, cluster });
        self.election_restriction.push(node, event, cluster);
        self.monotonicity.push(node, event, cluster, &mut self.gaps);
        self.durable_before_sent.push(node, event, cluster);
        self.state_machine_safety.push(node, event, &mut self.cluster);

        // Apply the event, and run the checks that need its effect.
        let update = self.cluster.observe(node, event);
        let cluster = &self.cluster;
        if let Some((place, fault)) = &update.refuted {
            self.gaps.distrust(*place, &cluster.names, fault.clone());
        }
        self.rules.after(Traced { node, event, cluster }, &update);
        self.leader_completeness.push(node, event, &update, cluster);

        self.events += 1;
        if self.events.is_multiple_of(1024) {
            self.forget();
        }
    }

    fn push_fact(&mut self, place: Place, event: &TraceEvent, fact: Option<&Fact>) {
        // A node's own trace may use the name `ack` for a custom event.
        if !self.cluster.supply.is_observed()
            && fact.is_none_or(|it| it.to.is_none() || it.idx.is_none())
        {
            return;
        }
        let fact = match self.validate(event, fact) {
            Ok(fact) => fact,
            Err(problem) => {
                self.gaps.add_fault(&format!(
                    "{} {problem}",
                    describe_place(place, &self.cluster.names)
                ));
                return self.durable_before_sent.invalidate(place.node(), place.incarnation);
            }
        };
        let term = event.head.term;
        self.cluster.emitted.ack |= fact.ev == "ack";
        let observed = ObservedFact { place, term, fact, cluster: &self.cluster };
        self.durable_before_sent.fact(observed, &mut self.coverage);
        let facts_max = self.entries_max.saturating_mul(FACTS_PER_ENTRY);
        if !self.streams.are_partial || self.facts > facts_max {
            return;
        }
        self.rules.fact(observed, &mut self.coverage);
        self.election_restriction.fact(observed, &mut self.coverage);
        self.leader_completeness.fact(observed);
        self.state_machine_safety.fact(observed, &mut self.coverage);
        self.monotonicity.fact(observed, &mut self.coverage);
        self.cluster.facts.push(place, term, fact, &self.cluster.names);
        if !matches!(fact.ev.as_str(), "ack" | "synced") {
            self.facts += fact.ents.len().max(1) as u64;
        }
        if self.facts > facts_max {
            self.gaps.add(format!("more than {facts_max} facts to keep in memory"));
        }
    }

    /// Rejects a fact that is unreadable, or whose quorum includes an unknown node.
    fn validate<'a>(&self, event: &TraceEvent, fact: Option<&'a Fact>) -> Result<&'a Fact, String> {
        let fact = fact.ok_or_else(|| match &event.kind {
            TraceKind::Other(problem) => format!("{}{problem}", TracingFault::UNREADABLE),
            _ => "has no fact".to_owned(),
        })?;
        let named = [&fact.voters, &fact.voters_old, &fact.granted_by, &fact.acks];
        let is_counted = !fact.voters.is_empty() && fact.ev != "cfg";
        match self.cluster.unknown_name(named.into_iter().flatten().chain(fact.matched.keys())) {
            Some(unknown) if is_counted => Err(format!("lists the unknown node {unknown:?}")),
            _ => Ok(fact),
        }
    }

    /// Evicts settled entries, and then enforces the memory cap.
    fn forget(&mut self) {
        let settled = self.cluster.settled_to(self.streams.expected());
        let is_due = settled >= self.cluster.table.floor().saturating_add(self.settle_every);
        if !is_due && self.cluster.table.capacity() <= self.entries_max {
            return;
        }
        if is_due {
            self.forget_below(settled);
        }
        // This evicts live entries. A later event that refers to an evicted entry is reported as a
        // gap.
        while self.cluster.table.capacity() > self.entries_max {
            let middle = self.cluster.table.median();
            self.forget_below(middle);
        }
    }

    fn forget_below(&mut self, floor: u64) {
        self.leader_completeness.settle(floor, &mut self.cluster);
        self.rules.forget_below(floor, &self.cluster);
        self.state_machine_safety.settle(floor, &self.cluster);
        self.durable_before_sent.settle(&self.cluster, &self.streams);
        self.cluster.table.raise_floor(floor);
        self.cluster.forget_below(floor);
    }

    /// The outcomes, one for each of [`Invariant::ALL`].
    pub fn finish(self) -> Vec<Finding> {
        let (judgements, _) = self.judge();
        let all = Invariant::ALL.into_iter().zip(judgements);
        all.map(|(invariant, it)| Finding { invariant, outcome: it.outcome }).collect()
    }

    /// The full results, one for each of [`Invariant::ALL`], and the clauses that they cover.
    pub fn judge(mut self) -> (Vec<Judgement>, Coverage) {
        let is_partial = self.streams.are_partial;
        let mut coverage = if is_partial {
            self.coverage
        } else {
            Coverage::of_complete(&self.cluster.supply, &self.cluster.emitted)
        };
        self.cluster.facts.finish(self.cluster.supply.is_early("commit"));
        self.streams.finish(&self.cluster.names, &mut self.gaps);
        self.cluster.finish(&mut self.gaps);

        let monotonicity = self.monotonicity.finish(&self.cluster, &mut self.gaps, &mut coverage);
        let mut gaps = self.gaps.clone();
        self.election_restriction.distrust_votes(&self.cluster, &mut gaps);
        self.election_restriction.judge_blind_votes(&self.cluster, &mut coverage, &mut gaps);
        let votes = self.election_restriction.violations();

        let completeness = match is_partial {
            true => {
                self.leader_completeness.finish_facts(&self.cluster, &votes, gaps, &mut coverage)
            }
            false => self.leader_completeness.finish(&mut self.cluster, &votes, gaps),
        };

        // A failed replay makes only the log-based invariants unknown.
        let mut log_gaps = self.gaps.clone();
        log_gaps.extend(&self.cluster.contradictions);
        let (cluster, streams) = (&self.cluster, &self.streams);
        let (gaps, log_gaps) = (&self.gaps, &log_gaps);
        let all = AllTraces { cluster, streams, gaps };
        self.steps.finish(all);

        let judge = |invariant: Invariant| {
            let of_rule = self.rules.finish(invariant, all, log_gaps, &mut coverage);
            let mut judgement = of_rule.unwrap_or_else(|| match invariant {
                Invariant::LeaderCompleteness if cluster.has_several_leaders => {
                    Judgement::skipped(leader_order::ENTRIES_HAVE_NO_LEADER)
                }
                Invariant::LeaderCompleteness => completeness.clone(),
                Invariant::StateMachineSafety if is_partial => {
                    self.state_machine_safety.finish_facts(cluster, gaps)
                }
                Invariant::DurableBeforeSent if is_partial => {
                    self.durable_before_sent.finish_facts(gaps)
                }
                Invariant::StateMachineSafety => self.state_machine_safety.finish(cluster, gaps),
                Invariant::Monotonicity => monotonicity.clone(),
                Invariant::DurableBeforeSent => self.durable_before_sent.finish(
                    cluster,
                    streams,
                    &self.leader_completeness,
                    log_gaps,
                ),
                _ => unreachable!("every other invariant is a rule"),
            });

            judgement.add_causes(self.steps.violations(invariant, all));

            let outcome = self.unreadable.downgrade(invariant, judgement.outcome);
            judgement.outcome = match is_partial {
                true => coverage.qualify(invariant, outcome, &cluster.supply),
                false => or_not_emitted(invariant, outcome, cluster),
            };
            self.chronology.sort(&mut judgement.violations, &cluster.names);
            judgement
        };
        let mut judgements = Invariant::ALL.map(judge);

        // A violation of any invariant can explain contradictory events, but not missing ones.
        let is_violated = judgements.iter().any(|it| !it.violations.is_empty());
        let lacks_events = gaps.count() > u64::from(self.has_commit_beyond_log);
        for (invariant, judgement) in Invariant::ALL.into_iter().zip(&mut judgements) {
            judgement.extent = match judgement.outcome {
                Outcome::Valid | Outcome::Skipped { .. } => Extent::Whole,
                _ if lacks_events || self.unreadable.affects(invariant) => Extent::Partial,
                _ if is_violated => judgement.extent,
                _ => Extent::Partial,
            };
        }
        (judgements.into(), coverage)
    }

    /// Findings that skip every invariant for this reason, such as disabled tracing.
    pub fn skipped(why: &str) -> Vec<Finding> {
        let skipped =
            |invariant| Finding { invariant, outcome: Outcome::Skipped { why: why.to_string() } };
        Invariant::ALL.into_iter().map(skipped).collect()
    }
}

/// Downgrades a valid outcome to skipped or unknown if the invariant requires an event that no node
/// emitted. A violation is left unchanged.
fn or_not_emitted(invariant: Invariant, outcome: Outcome, cluster: &Cluster) -> Outcome {
    let emitted = &cluster.emitted;
    let missing: Vec<&str> = needs(invariant, emitted)
        .into_iter()
        .filter(|(_, is_there)| !is_there)
        .map(|(name, _)| name)
        .collect();
    if missing.is_empty() {
        return outcome;
    }
    let says = format!("no node traced {}", finding::list(&missing));
    match outcome {
        Outcome::Valid => {
            // Skip the invariant only if the cluster was active. An idle cluster does not show
            // whether the system supports the event.
            match emitted.leader || emitted.append || emitted.apply || cluster.supply.may_be_idle {
                true => Outcome::Skipped { why: says },
                false => Outcome::Unknown { gaps: vec![says] },
            }
        }
        Outcome::Unknown { mut gaps } => {
            gaps.push(says);
            Outcome::Unknown { gaps }
        }
        other => other,
    }
}
