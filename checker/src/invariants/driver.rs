//! Streams the traces through the replayed state and the rules, and combines their results.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use protocol::trace::{Fact, TraceEvent, TraceKind};

use super::input::gaps::{Gaps, TracingFault, describe_place};
use super::input::kind::Input;
use super::input::stream::{Streams, TraceItem};
use super::input::supply::Supply;
use super::limits::ENTRIES_MAX;
use super::outcome::chronology::Chronology;
use super::outcome::coverage::Coverage;
use super::outcome::finding::{Finding, Outcome, list};
use super::outcome::judgement::{Extent, Judgement};
use super::place::Place;
use super::rules::monitor::{AllTraces, ObservedFact, Traced};
use super::rules::{Monitors, snapshot_causes};
use super::state::cluster::Cluster;
use super::state::unreadable::Unreadable;
use super::table::{Invariant, Rule};

/// The limit on facts, as a multiple of the limit on entries ([`ENTRIES_MAX`]). The limit on facts
/// is higher because several nodes usually report the same entry.
const FACTS_PER_ENTRY: u64 = 4;

/// Entries that every node's snapshot covers are *settled*, and are evicted in batches of at least
/// this size.
const SETTLE_EVERY: u64 = 1 << 14;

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
    monitors: Monitors,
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
            monitors: Monitors::default(),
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
        self.cluster.input = supply.input();
        self.cluster.supply = supply;
        self
    }

    /// Keeps at most this many log entries (but at least 1,024) instead of [`ENTRIES_MAX`].
    #[cfg(test)]
    pub(super) fn remembering(mut self, entries_max: u64) -> Invariants {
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
            self.monitors.invalidate(node, incarnation);
            self.cluster.invalidate(node);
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
            self.monitors.replace(node);
        }

        if name == "assert" || !self.cluster.supply.has(name) {
            return;
        }
        self.chronology.push(place, event.head.term);
        if is_partial || name == "ack" {
            return self.push_fact(place, event, fact);
        }

        if self.unreadable.push(node, event, &mut self.cluster) {
            self.streams.note_unreadable(node);
        }
        self.cluster.note_kind(node, &event.kind);

        self.monitors.before(Traced { node, event, cluster: &self.cluster });
        let update = self.cluster.observe(node, event);
        let cluster = &self.cluster;
        if let Some((place, fault)) = &update.refuted {
            self.gaps.distrust(*place, &cluster.names, fault.clone());
        }
        self.monitors.after(Traced { node, event, cluster }, &update);

        self.events += 1;
        if self.events.is_multiple_of(1024) {
            self.forget();
        }
    }

    fn push_fact(&mut self, place: Place, event: &TraceEvent, fact: Option<&Fact>) {
        // A node's own trace may use the name `ack` for a custom event.
        if !self.cluster.input.declares_events()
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
                return self.monitors.invalidate(place.node(), place.incarnation);
            }
        };
        let term = event.head.term;
        self.cluster.emitted.ack |= fact.ev == "ack";
        let observed = ObservedFact { place, term, fact, cluster: &self.cluster };
        let facts_max = self.entries_max.saturating_mul(FACTS_PER_ENTRY);
        if self.facts > facts_max {
            return;
        }
        self.monitors.fact(observed, &mut self.coverage);
        if !self.streams.are_partial {
            return;
        }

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

    pub(super) fn forget_below(&mut self, floor: u64) {
        self.cluster.find_commits();
        let (cluster, streams, gaps) = (&self.cluster, &self.streams, &self.gaps);
        self.monitors.forget_below(floor, AllTraces { cluster, streams, gaps });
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
        let mut coverage = if is_partial { self.coverage } else { self.cluster.coverage() };
        self.cluster.facts.finish(self.cluster.supply.is_early("commit"));
        self.streams.finish(&self.cluster.names, &mut self.gaps);
        self.cluster.finish(&mut self.gaps);

        self.cluster.find_commits();
        self.monitors.distrust(&self.cluster, &mut self.gaps);

        // A failed replay makes only the log-based invariants unknown.
        let mut log_gaps = self.gaps.clone();
        log_gaps.extend(&self.cluster.contradictions);
        let (cluster, streams) = (&self.cluster, &self.streams);
        let (gaps, log_gaps) = (&self.gaps, &log_gaps);
        let all = AllTraces { cluster, streams, gaps };

        let judge = |invariant: Invariant| {
            let mut rules = Rule::ALL.iter().filter(|it| it.invariant() == invariant);
            let mut judgement = if !is_partial {
                self.monitors.finish(invariant, all, log_gaps, &mut coverage)
            } else if rules.any(|it| it.inputs().contains(&Input::Facts)) {
                self.monitors.finish_facts(invariant, all, &mut coverage)
            } else {
                Judgement::skipped("it needs complete traces")
            };
            judgement.revise(|violation| snapshot_causes::explain(violation, cluster));

            let outcome =
                self.unreadable.downgrade(&Monitors::events(invariant), judgement.outcome);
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
                _ if lacks_events || self.unreadable.affects(&Monitors::events(invariant)) => {
                    Extent::Partial
                }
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
    let missing: Vec<&str> = Monitors::needs(invariant, emitted)
        .into_iter()
        .filter(|(_, is_there)| !is_there)
        .map(|(name, _)| name)
        .collect();
    if missing.is_empty() {
        return outcome;
    }
    let says = format!("no node traced {}", list(&missing));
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
