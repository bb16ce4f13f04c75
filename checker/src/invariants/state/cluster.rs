//! The state of all nodes, reconstructed from their traces: log, term, role and durable state.
//!
//! All invariants share this state. It depends only on the order of each node's own events. Nodes
//! are linked through the [`EntryTable`], whose contents do not depend on the interleaving.

mod applied;
mod commits;
mod replay;

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use protocol::trace::TraceKind;

use crate::invariants::input::gaps::{Gaps, describe_place};
use crate::invariants::input::kind::Input;
use crate::invariants::input::supply::Supply;
use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::place::{Names, NodeIndex, Place};
use crate::invariants::state::campaigns::Campaigns;
use crate::invariants::state::claims::Claims;
use crate::invariants::state::committed::Committed;
use crate::invariants::state::configuration::{ConfigHistory, ConfigId, Configuration};
use crate::invariants::state::durable_marks::mark_dropped;
use crate::invariants::state::entry_table::EntryTable;
use crate::invariants::state::facts::Facts;
use crate::invariants::state::node_log::NodeLog;
use crate::invariants::state::snapshot_effects::SnapshotEffects;
use crate::invariants::state::term_starts::{Position, TermStart, TermStarts};
use crate::invariants::table::Clause;

pub(crate) use crate::invariants::state::node_state::{
    AppliedIndex, ElectedLog, Emitted, NodeState, Update,
};
pub(crate) use commits::Lost;

/// Maximum number of consecutive unapplied entries to scan for a command.
pub(crate) const SKIPPED_MAX: u64 = 1024;

#[derive(Debug, Default)]
pub(crate) struct Cluster {
    pub names: Names,
    pub table: EntryTable,
    pub configs: ConfigHistory,
    pub nodes: Vec<NodeState>,
    pub emitted: Emitted,
    pub supply: Supply,
    pub input: Input,
    pub facts: Facts,
    pub campaigns: Campaigns,
    pub snapshot_effects: SnapshotEffects,
    /// The committed entries, as of the last [`Cluster::find_commits`].
    pub committed: Committed,
    pub claims: Claims,
    pub lost: Vec<Lost>,
    /// For each node that rejoined with an empty disk, the highest term of its earlier identities.
    pub replaced: BTreeMap<NodeIndex, u64>,
    /// A term may have several leaders, ordered by their names.
    pub has_several_leaders: bool,
    /// The system promises that a request delivered twice is applied once.
    pub promises_exactly_once: bool,
    emitted_by: Vec<Emitted>,
    /// Errors of log replay.
    pub contradictions: Gaps,
    /// The leaders of each term that had one, as a bit set.
    led: BTreeMap<u64, u64>,
    /// With state lines, the terms of which some log has an entry.
    written: BTreeSet<u64>,
    /// By term, an `append` of its entry in an earlier term. It is a tracing fault if nobody led the term.
    ahead: BTreeMap<u64, (Place, String)>,
    term_starts: TermStarts,
    /// The first few events that lack a chain hash, with the entry's index and term.
    without_hash: Vec<(Place, u64, u64)>,
    /// The nodes whose log replay failed, as a bit set.
    replay_failed: u64,
}

impl Cluster {
    pub fn node(&mut self, node: NodeIndex) -> &mut NodeState {
        if self.nodes.len() <= node {
            self.nodes.resize_with(node + 1, NodeState::default);
        }
        &mut self.nodes[node]
    }

    /// Discards the node's reconstructed state, as after a gap.
    pub fn invalidate(&mut self, node: NodeIndex) {
        self.mark_changes_used(node);
        self.discard_log(node);
        let state = self.node(node);
        state.leading = None;
        state.hard = None;
        state.applied = None;
    }

    /// Makes the node's log unknown. Its unsynced entries are marked as dropped, because no event
    /// would show their loss.
    fn discard_log(&mut self, node: NodeIndex) {
        if let Some(log) = self.node(node).log.take() {
            mark_dropped(&log, self.nodes[node].snapshot, &mut self.table);
        }
    }

    /// Records that the node rejoined with an empty disk, under a new identity.
    pub fn replace(&mut self, place: Place) {
        self.invalidate(place.node());
        self.facts.note_fresh(place);
        let state = self.node(place.node());
        state.bootstrapped_to = 0;
        let term = state.highest_term;
        self.replaced.insert(place.node(), term);
    }

    /// Whether a crash of a sole voter may have undone this event of a partial trace.
    pub fn may_be_undone(&self, event: &str, place: Place, term: u64) -> bool {
        self.supply.is_early(event) && self.facts.may_be_undone(place, term)
    }

    /// Marks the configuration changes that the node's previous event added to its log as used,
    /// because the node kept running after that event.
    fn mark_changes_used(&mut self, node: NodeIndex) {
        for config in std::mem::take(&mut self.node(node).new_changes) {
            self.configs.mark_used(config);
        }
    }

    /// A node's replayed log. If the node has traced no `append`, the log from its `start` may be
    /// out of date, and is returned only if it has no entries.
    pub fn log(&self, node: NodeIndex) -> Option<&NodeLog> {
        let log = self.nodes.get(node)?.log.as_ref()?;
        let is_current = self.emitted_by(node).append
            || self.input.shows_log_after_steps() && self.supply.has("append");
        (log.base().idx == log.last() || is_current).then_some(log)
    }

    /// The term of an entry in a log, or of its base.
    pub fn term_at(&self, log: &NodeLog, idx: u64) -> Option<u64> {
        let base = log.base();
        if idx == base.idx { base.term } else { Some(self.table.get(log.at(idx)?)?.term) }
    }

    /// The latest configuration in the node's log, if the replayed log reaches `idx`. The node must
    /// have traced that configuration itself, because some systems activate a change only on apply.
    pub fn in_force(&self, node: NodeIndex, idx: u64) -> Option<Configuration> {
        let state = self.nodes.get(node)?;
        // A first state line may show an election or a commit from before its log's last change.
        let is_followed = |log: &&NodeLog| {
            log.base().idx == log.last()
                || self.emitted_by(node).append
                || log.config(&self.table) == ConfigId::ROOT
        };
        let config =
            self.log(node).filter(is_followed).filter(|log| idx <= log.last())?.config(&self.table);
        let is_traced = config == ConfigId::ROOT || state.traced_configs.contains(&config);
        // A snapshot in a state line may hide any number of changes.
        let is_hidden = self.input.skips_states() && config == ConfigId::UNKNOWN;
        if !is_traced && !is_hidden && self.configs.get(config).idx <= state.bootstrapped_to {
            return state.active_config;
        }
        self.configs.in_force(config).filter(|_| is_traced)
    }

    /// [`Cluster::in_force`], and the earlier configurations that the node still used after its
    /// commit index had reached `idx`.
    pub(crate) fn in_force_since(
        &self,
        node: NodeIndex,
        idx: u64,
    ) -> impl Iterator<Item = Configuration> {
        let past = self.nodes.get(node).into_iter().flat_map(|state| &state.past_configs);
        let past = past.filter(move |(commit, _)| *commit >= idx).map(|(_, past)| *past);
        self.in_force(node, idx).into_iter().chain(past)
    }

    /// Whether these replicas commit an entry.
    pub(crate) fn can_commit(&self, configuration: Configuration, nodes: u64) -> bool {
        configuration.has_quorum(nodes, |voters| Some(self.supply.quorums.get(&voters)?.commit))
    }

    /// Whether the votes of these nodes elect a leader.
    pub(crate) fn can_elect(&self, configuration: Configuration, nodes: u64) -> bool {
        configuration.has_quorum(nodes, |voters| Some(self.supply.quorums.get(&voters)?.election))
    }

    /// Notes that the node's present state is that of a state line.
    pub(crate) fn note_printed(&mut self, node: NodeIndex) {
        self.snapshot_effects.end_step(node);
        if let Some(place) = self.node(node).entered_term_at.take()
            && let Some(end) = self.log(node).and_then(|log| log.end(&self.table))
        {
            self.term_starts.push(TermStart { term: self.nodes[node].term, end, place });
        }
    }

    /// Whether the node's commit index exceeds its log and its snapshot.
    pub(crate) fn commits_beyond_log(&self, node: NodeIndex) -> bool {
        self.log(node).is_some_and(|log| self.nodes[node].commit > log.last())
    }

    /// The state line which shows that the node left the entry's term without it.
    pub(crate) fn moves_on_without(&self, node: NodeIndex, entry: Position) -> Option<TermStart> {
        let is_exempt = self.replaced.contains_key(&node) || self.has_several_leaders;
        self.term_starts.without(node, entry).filter(|_| !is_exempt)
    }

    /// Converts node ids to a bit set, ignoring unknown nodes.
    pub fn set<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> u64 {
        nodes.into_iter().filter_map(|node| self.names.find(node)).fold(0, |set, at| set | 1 << at)
    }

    /// Records that the node emits this kind of event. Call this method before any rule sees the
    /// event.
    pub(crate) fn note_kind(&mut self, node: NodeIndex, kind: &TraceKind) {
        if self.emitted_by.len() <= node {
            self.emitted_by.resize_with(node + 1, Emitted::default);
        }
        self.emitted_by[node].note(kind);
        self.emitted.note(kind);
    }

    /// The kinds of events that the node has emitted so far.
    pub(crate) fn emitted_by(&self, node: NodeIndex) -> Emitted {
        self.emitted_by.get(node).copied().unwrap_or_default()
    }

    /// Whether a node led this term.
    pub fn is_led(&self, term: u64) -> bool {
        self.led.contains_key(&term)
    }

    /// The nodes that led this term, as a bit set.
    pub fn leaders_of(&self, term: u64) -> u64 {
        self.led.get(&term).copied().unwrap_or(0)
    }

    /// Whether a printed vote for this candidate may never have been granted. Some libraries store
    /// the winner of a term as their vote once they hear from it.
    pub(crate) fn may_be_adopted(&self, term: u64, candidate: NodeIndex) -> bool {
        let may_lack_winner = self.supply.is_excerpt || self.written.contains(&term);
        self.input.shows_only_stored_votes()
            && self.led.get(&term).map_or(may_lack_winner, |it| it & 1 << candidate != 0)
    }

    /// The clauses that complete traces cover: those that their kind can show, given their events.
    pub fn coverage(&self) -> Coverage {
        use Clause::*;

        let Cluster { supply, emitted, .. } = self;
        let has_evidence = |clause: &Clause| match clause {
            VoteSurvives | VoteDurable => !supply.is_early("vote"),
            HardState | TermSurvives => emitted.hard,
            Indexes | ChangeOrder => emitted.commit,
            Restriction => emitted.vote,
            ReadApplied => emitted.apply,
            _ => true,
        };
        let is_shown = |clause: &Clause| supply.can_show(*clause);
        Coverage::of(Clause::ALL.iter().copied().filter(is_shown).filter(has_evidence))
    }

    /// Completes the analyses that need all traces.
    pub fn finish(&mut self, gaps: &mut Gaps) {
        let led = &self.led;
        self.configs.forget_bootstrap(|term| led.contains_key(&term));
        for (_, (place, what)) in self.ahead.iter().filter(|(term, _)| !led.contains_key(term)) {
            let fault = format!("{}: {what}", describe_place(*place, &self.names));
            self.contradictions.add_fault(&fault);
            gaps.distrust(*place, &self.names, fault);
            self.replay_failed |= 1 << place.node();
        }

        for (place, idx, term) in std::mem::take(&mut self.without_hash) {
            let at = describe_place(place, &self.names);
            let mut others = self.table.at(idx).filter(|(_, entry)| entry.term == term);
            let other =
                others.find_map(|(_, entry)| Some((entry.ch, entry.logged.or(entry.applied)?)));
            let other = other.map_or(String::new(), |(ch, other)| {
                format!("; {} gives {ch}", describe_place(other, &self.names))
            });
            self.contradictions.add_fault(&format!(
                "{at} has no chain hash for index {idx} of term {term}{other}"
            ));
        }
    }

    /// The first of these nodes that has no trace and is in no configuration.
    pub(crate) fn unknown_name<'a>(
        &self,
        mut nodes: impl Iterator<Item = &'a NodeId>,
    ) -> Option<&'a NodeId> {
        nodes.find(|node| self.names.find(node).is_none())
    }

    /// The lowest snapshot index among the nodes whose traces have not ended.
    pub(crate) fn settled_to(&self, expected: impl Iterator<Item = NodeIndex>) -> u64 {
        let floor = |node: NodeIndex| match self.nodes.get(node) {
            Some(state) if state.has_ended => u64::MAX,
            Some(state) => state.snapshot,
            None => 0,
        };
        match expected.map(floor).min() {
            // All traces have ended, so eviction would gain nothing.
            None | Some(u64::MAX) => 0,
            Some(floor) => floor,
        }
    }

    /// Drops the log prefixes below `floor`. A log that ends below `floor` becomes unknown.
    pub(crate) fn forget_below(&mut self, floor: u64) {
        for (node, state) in self.nodes.iter_mut().enumerate() {
            if let Some(log) = &mut state.log
                && !log.forget_below(floor, &self.table)
            {
                self.contradictions.add_limit(format!(
                    "{}: its log ends at {}, below the entries that are kept in memory",
                    self.names.name(node),
                    log.last()
                ));
                state.log = None;
                self.replay_failed |= 1 << node;
            }
        }
    }

    /// Whether the node's log was replayed without an error.
    pub(crate) fn is_replayed(&self, node: NodeIndex) -> bool {
        self.replay_failed & (1 << node) == 0
    }
}
