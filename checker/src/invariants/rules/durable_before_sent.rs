//! Durable before sent: a node persists a vote or an entry before it grants or acknowledges it.
//!
//! Source: Figure 2 of the Raft paper (term, vote and log are "updated on stable storage before
//! responding to RPCs"); 3.8 and 10.2.1 of the dissertation (a leader may send entries before it
//! persists them, but must not count itself).
//!
//! A node traces an action after performing it, and before sending any message that depends on it.
//! Given that order, these rules are checked:
//!
//! 1. A granted `vote` follows a `hard` or `start` with that term and vote.
//! 2. A leader counts itself towards a quorum only up to its own `synced` index.
//! 3. A follower that a leader counts for an entry persists that entry at some time.
//! 4. The follower persists the entry before it learns of the commit that counted it, because its
//!    acknowledgement happened before that commit.
//! 5. A persisted, committed entry is present in the node's next incarnation.
//! 6. An `ack` follows the `synced` of its entries.
//!
//! Allowed: an uncommitted entry may be missing after a restart, since it may have been truncated
//! just before the crash. Entries in a snapshot are durable. A leader's own `match` beyond the
//! commit index is ignored. Rule 1 needs `hard` events, and the other rules need `synced` events.
//! Rule 3 also needs a trace of the follower without gaps. Only rule 4 orders events across nodes.
//!
//! State lines: rules 2, 3 and 5 apply. Rule 3 covers only committed entries, which a follower
//! cannot have removed between two lines, and needs a line of the follower from a later term. An
//! entry that arrives only in a later term is too late. Rule 5 also covers a truncation within the
//! entry's own term.
//!
//! Cost: amortised O(nodes) per commit. Memory is two bounded queues per term, leader and follower.

pub(super) mod early_requests;
mod messages;
pub(super) mod truncations;

use std::collections::{BTreeMap, VecDeque};

use protocol::NodeId;
use protocol::trace::{Commit, TraceEvent, TraceKind};
use rustc_hash::FxHashMap;

use crate::invariants::citation::SAVE_SNAPSHOT;
use crate::invariants::input::gaps::{Gaps, describe_place};
use crate::invariants::input::stream::Streams;
use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, ObservedFact, Traced};
use crate::invariants::state::cluster::{Cluster, Emitted, Lost};
use crate::invariants::state::entry_table::EntryRef;
use crate::invariants::state::leader_order::rank;
use crate::invariants::state::node_log::NodeLog;
use crate::invariants::table::{Invariant, Rule};

/// Maximum number of (term, leader, follower) records.
const PAIRS_MAX: usize = 1 << 16;

/// Maximum length of each queue of a [`Pair`].
const WAITING_MAX: usize = 1 << 16;

#[derive(Debug, Default)]
pub(crate) struct DurableBeforeSent {
    votes: Violations,
    /// Granted votes whose candidate differs from the durable vote of the same term.
    mismatched_votes: Violations,
    mismatched_count: u32,
    entries: Violations,
    messages: messages::Messages,
    /// Violations of rule 4, by term, leader and learned commit index. Each counts only if the
    /// leader's trace confirms that commit index.
    too_early: FxHashMap<(u64, NodeIndex), BTreeMap<u64, Violations>>,
    /// By term and leader, the highest index that it committed.
    committed: FxHashMap<(u64, NodeIndex), u64>,
    pairs: FxHashMap<(u64, NodeIndex, NodeIndex), Pair>,
    gaps: Gaps,
    is_full: bool,
}

/// Joins a leader's `match` for one follower with the commits that the follower learned from it.
#[derive(Debug, Default)]
struct Pair {
    /// From the leader's trace: (commit index, follower's match index), both ascending.
    claims: VecDeque<(u64, u64)>,
    /// From the follower's trace: (commit index that it learned, its durable index at that time,
    /// the event).
    learned: VecDeque<(u64, u64, Place)>,
    /// The entry at the highest match index, and the `commit` that reported it.
    highest: Option<(EntryRef, Place)>,
}

impl Monitor for DurableBeforeSent {
    const INVARIANT: Invariant = Invariant::DurableBeforeSent;
    const EVENTS: &'static [&'static str] = &["hard", "vote", "leader", "commit"];

    fn needs(emitted: &Emitted) -> Vec<(&'static str, bool)> {
        vec![
            ("`hard`", emitted.hard),
            ("`vote`", emitted.vote),
            ("`synced`", emitted.synced),
            ("`commit` with `match`", emitted.matched || emitted.ack),
        ]
    }

    fn fact(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
        self.messages.push(observed, coverage);
    }

    fn invalidate(&mut self, node: NodeIndex, incarnation: u32) {
        self.messages.invalidate(node, incarnation);
    }

    fn finish_facts(&mut self, all: AllTraces<'_>, _: &mut Coverage) -> Judgement {
        Judgement::of([&self.messages.violations], all.gaps.clone())
    }

    fn before(&mut self, Traced { node, event, cluster }: Traced<'_>) {
        let Some(state) = cluster.nodes.get(node) else { return };
        if matches!(event.kind, TraceKind::Append(_) | TraceKind::Trunc(_) | TraceKind::Snap(_))
            && let Some(idx) = state.durable_to()
        {
            self.messages.synced(Place::new(node, &event.head), idx);
        }

        match &event.kind {
            TraceKind::Synced(synced) if event.head.term < state.term => {
                self.messages.synced_late(
                    Place::new(node, &event.head),
                    event.head.term,
                    synced.idx,
                );
            }
            TraceKind::Vote(_) if cluster.supply.is_early("vote") => {}
            TraceKind::Vote(vote) if vote.granted && !vote.pre => {
                let term = event.head.term;
                let Some(hard) = &state.hard else { return };
                // If the durable state is newer than this vote, the event was traced late. The vote
                // may have been durable when it was granted.
                let is_greater = |durable: &NodeId| rank(durable) > rank(&vote.cand);
                let is_delayed = hard.term > term
                    || cluster.has_several_leaders
                        && hard.term == term
                        && hard.vote.as_ref().is_some_and(is_greater);
                if is_delayed || hard.term == term && hard.vote.as_ref() == Some(&vote.cand) {
                    return;
                }

                let place = Place::new(node, &event.head);
                let durable = hard.vote.as_ref().filter(|_| hard.term == term);
                if let Some(unknown) = cluster.unknown_name(durable.into_iter().chain([&vote.cand]))
                {
                    self.gaps.add_fault(&format!(
                        "{} grants a vote, but its candidate or the durable one is the unknown node \
                         {unknown:?}",
                        describe_place(place, &cluster.names)
                    ));
                    return;
                }

                // A mismatched candidate may be a tracing fault; `finish` decides.
                let (rule, votes) = match durable {
                    Some(_) => {
                        self.mismatched_count += 1;
                        (Rule::OtherVoteDurable, &mut self.mismatched_votes)
                    }
                    None => (Rule::VoteVolatile, &mut self.votes),
                };
                votes.offer(rule, term, place, || {
                    let why = volatile_vote(
                        &event.head.node,
                        term,
                        &vote.cand,
                        (hard.term, hard.vote.as_ref()),
                    );
                    let what = format!("grants its vote of term {term} to {}", vote.cand);
                    let events = vec![Witness::new(&cluster.names, place, Some(term), what)];
                    Violation::new(why, events, Focus::term(term))
                });
            }

            TraceKind::Commit(commit) if commit.src == event.head.node => {
                let term = event.head.term;
                if state.leading.is_some_and(|leading| leading.term == term)
                    && let Some(log) = cluster.log(node)
                {
                    let committed = self.committed.entry((term, node)).or_default();
                    *committed = (*committed).max(commit.idx);
                    self.count_itself(node, commit, log, event, cluster);
                    self.claim(node, commit, log, event, cluster);
                }
            }

            // The node rejoined with an empty disk, and the leader may have counted an
            // acknowledgement that the node sent before it lost its disk.
            TraceKind::Commit(_) if cluster.replaced.get(&node) >= Some(&event.head.term) => {}
            TraceKind::Commit(commit) => {
                let Some(leader) = cluster.names.find(&commit.src) else { return };
                let durable = cluster.log(node).map_or(u64::MAX, NodeLog::durable_to);
                let place = Place::new(node, &event.head);
                let key = (event.head.term, leader, node);
                let Some(pair) = self.pair(key) else { return };
                pair.learned.push_back((commit.idx, durable.max(state.snapshot), place));
                self.compare(key, cluster);
            }
            _ => {}
        }
    }

    /// Checks and drops the pairs whose nodes have both left the term.
    fn forget_below(&mut self, _: u64, AllTraces { cluster, streams, .. }: AllTraces<'_>) {
        let is_over = |node: NodeIndex, term: u64| {
            cluster.nodes.get(node).is_some_and(|state| state.has_ended || state.term > term)
        };
        let over: Vec<(u64, NodeIndex, NodeIndex)> = self
            .pairs
            .keys()
            .filter(|&&(term, leader, follower)| is_over(leader, term) && is_over(follower, term))
            .copied()
            .collect();
        for key in over {
            if let Some(pair) = self.pairs.remove(&key) {
                self.never_durable(key, &pair, cluster, streams);
            }
        }
    }

    fn finish(&mut self, AllTraces { cluster, streams, gaps }: AllTraces<'_>) -> Judgement {
        for (key, pair) in std::mem::take(&mut self.pairs) {
            self.never_durable(key, &pair, cluster, streams);
        }

        // The set of committed entries can be derived only if each term has one leader.
        for lost in cluster.lost.iter().filter(|it| it.is_committed && !cluster.has_several_leaders)
        {
            let rule = if lost.is_truncated { Rule::EntryTruncated } else { Rule::EntryLost };
            self.entries.offer(rule, lost.entry.idx, lost.place, || lost_entry(lost, cluster));
        }

        let mut gaps = gaps.clone();
        gaps.extend(&self.gaps);
        for (key, too_early) in &self.too_early {
            let committed = self.committed.get(key).copied().unwrap_or_default();
            for (learned, violations) in too_early {
                if *learned <= committed {
                    self.entries.extend(violations);
                } else {
                    let (leader, term) = (cluster.names.name(key.1), key.0);
                    gaps.add_fault(&format!(
                        "a node learns from {leader} in term {term} that index {learned} is \
                         committed, but {leader} committed only up to {committed} in that term"
                    ));
                }
            }
        }

        match self.mismatched_count {
            0 => {}
            // One event may be a tracing fault. `election-safety` detects a real double vote.
            1 => gaps.add_fault("one vote's candidate differs from the durable vote of its term"),
            _ => self.votes.extend(&self.mismatched_votes),
        }

        // If the observer declares that it supplies a kind of event, then the absence of such
        // events proves that none occurred.
        let is_declared = |event| cluster.input.declares_events() && cluster.supply.has(event);
        let votes = (cluster.emitted.hard || is_declared("hard")).then_some(&self.votes);
        let acks =
            (cluster.emitted.synced || is_declared("synced")).then_some(&self.messages.violations);
        let entries = cluster.emitted.synced.then_some(&self.entries);

        if self.is_full {
            gaps.add_limit("too many acknowledgements to keep in memory".to_string());
        }
        Judgement::of(votes.into_iter().chain(acks).chain(entries), gaps)
    }
}

impl DurableBeforeSent {
    fn pair(&mut self, key: (u64, NodeIndex, NodeIndex)) -> Option<&mut Pair> {
        if self.pairs.len() >= PAIRS_MAX && !self.pairs.contains_key(&key) {
            self.is_full = true;
            return None;
        }
        Some(self.pairs.entry(key).or_default())
    }

    /// Rule 2.
    fn count_itself(
        &mut self,
        node: NodeIndex,
        commit: &Commit,
        log: &NodeLog,
        event: &TraceEvent,
        cluster: &Cluster,
    ) {
        let (idx, durable) = (commit.idx, log.durable_to());
        let has_it = |at: Option<&u64>| at.is_some_and(|at| *at >= idx);
        if idx <= durable || !has_it(commit.matched.get(&commit.src)) {
            return;
        }
        let others = commit.matched.iter().filter(|(id, at)| **id != commit.src && **at >= idx);
        let others = cluster.set(others.map(|(id, _)| id));
        if cluster.in_force(node, idx).is_none_or(|it| cluster.can_commit(it, others)) {
            return;
        }
        let (place, term) = (Place::new(node, &event.head), event.head.term);
        self.entries.offer(Rule::LeaderEntry, idx, place, || {
            let why = format!(
                "{}, leader of term {term}, counts itself for index {idx}, though its log is \
                 durable only up to {durable}",
                commit.src
            );
            let what = format!("commits index {idx}");
            let events = vec![Witness::new(&cluster.names, place, Some(term), what)];
            Violation::new(why, events, Focus::idx(idx).and_term(term))
        });
    }

    /// Records the match index of each follower in a leader's `commit`.
    fn claim(
        &mut self,
        node: NodeIndex,
        commit: &Commit,
        log: &NodeLog,
        event: &TraceEvent,
        cluster: &Cluster,
    ) {
        let term = event.head.term;
        let place = Place::new(node, &event.head);
        // A follower that learns a commit index of at least `visible_at` must have heard from the
        // leader after this event.
        let before = cluster.nodes.get(node).map_or(0, |state| state.commit);
        let visible_at = commit.idx.max(before.saturating_add(1));
        for (voter, &matched) in commit.matched.iter().filter(|(voter, _)| **voter != commit.src) {
            let Some(follower) = cluster.names.find(voter) else { continue };
            let matched =
                if cluster.input.skips_states() { matched.min(commit.idx) } else { matched };
            let Some(entry) = log.at(matched) else { continue };
            let key = (term, node, follower);
            let Some(pair) = self.pair(key) else { return };
            if pair.highest.is_some_and(|(highest, _)| highest.idx >= matched) {
                continue;
            }
            pair.highest = Some((entry, place));
            if !cluster.input.skips_states() {
                pair.claims.push_back((visible_at, matched));
                self.compare(key, cluster);
            }
        }
    }

    /// Rule 4: compares each match index in `claims` with the follower's durable index when it
    /// first learned a commit index at least as high as the claim's.
    fn compare(&mut self, key: (u64, NodeIndex, NodeIndex), cluster: &Cluster) {
        let (term, leader, follower) = key;
        let Some(pair) = self.pairs.get_mut(&key) else { return };
        while let (Some(&(commit, matched)), Some(&(learned, durable, place))) =
            (pair.claims.front(), pair.learned.front())
        {
            if learned < commit {
                pair.learned.pop_front();
                continue;
            }
            pair.claims.pop_front();
            if durable >= matched {
                continue;
            }

            let violations = self.too_early.entry((term, leader)).or_default();
            let violations = violations.entry(learned).or_default();
            violations.offer(Rule::CountedEarly, matched, place, || {
                let names = &cluster.names;
                let (leader, follower) = (names.name(leader), names.name(follower));
                let why = format!(
                    "{leader}, leader of term {term}, counted {follower} for index {matched} before \
                     {follower} had persisted it: the follower learns of commit index {learned} \
                     while its log is durable only up to {durable}"
                );
                let what = format!("learns from {leader} that index {learned} is committed");
                let mut events = vec![Witness::new(names, place, Some(term), what)];
                events.extend(pair.highest.map(|(_, claimed)| {
                    let what = format!("counts {follower} as matched");
                    Witness::new(names, claimed, Some(term), what)
                }));
                Violation::new(why, events, Focus::idx(matched).and_term(term)).blaming(0)
            });
        }

        for queue_is_long in [pair.claims.len() > WAITING_MAX, pair.learned.len() > WAITING_MAX] {
            self.is_full |= queue_is_long;
        }
        if pair.claims.len() > WAITING_MAX {
            pair.claims.pop_front();
        }
        if pair.learned.len() > WAITING_MAX {
            pair.learned.pop_front();
        }
    }

    /// Rule 3.
    fn never_durable(
        &mut self,
        (term, leader, follower): (u64, NodeIndex, NodeIndex),
        pair: &Pair,
        cluster: &Cluster,
        streams: &Streams,
    ) {
        let Some((entry, place)) = pair.highest else { return };
        let Some(info) = cluster.table.get(entry) else { return };
        let covered = cluster.nodes.get(follower).map_or(0, |state| state.snapshot_ever);
        let later =
            cluster.moves_on_without(follower, (term, entry.idx)).filter(|_| info.term == term);
        let is_ever_stored = info.stored & (1 << follower) != 0;
        let is_late = later.is_some() && info.durable & (1 << follower) == 0;
        let is_stored = is_ever_stored && !is_late || covered >= entry.idx;
        let is_traced = streams.is_complete(follower) && cluster.is_replayed(follower);
        let has_moved_on = cluster.nodes.get(follower).is_some_and(|it| it.highest_term > term)
            && !cluster.replaced.contains_key(&follower);
        let may_be_unprinted = cluster.input.skips_states() && !has_moved_on;
        if is_stored || !is_traced || may_be_unprinted || !cluster.emitted.synced {
            return;
        }
        if !cluster.emitted_by(follower).synced {
            self.gaps.add(format!("{}: it traced no `synced`", cluster.names.name(follower)));
            return;
        }
        self.entries.offer(Rule::NeverPersisted, entry.idx, place, || {
            let names = &cluster.names;
            let (leader, follower) = (names.name(leader), names.name(follower));
            let why = format!(
                "{leader}, leader of term {term}, counted {follower} for index {}, which {follower} \
                 never persisted{}",
                entry.idx, if is_ever_stored { " in that term" } else { "" }
            );
            let what = format!("counts {follower} as matched up to {}", entry.idx);
            let mut events = vec![Witness::new(names, place, Some(term), what)];
            events.extend(later.map(|it| it.witness(names)));
            Violation::new(why, events, Focus::idx(entry.idx).and_term(term)).blaming(0).involving(follower)
        });
    }
}

/// A violation of rule 5.
fn lost_entry(lost: &Lost, cluster: &Cluster) -> Violation {
    let (&Lost { place, term, .. }, idx, names) = (lost, lost.entry.idx, &cluster.names);
    let (how, what) = match lost.is_truncated {
        true => ("removes it within that term".to_owned(), "removes"),
        false => (format!("it is missing after restart {}", place.incarnation), "begins without"),
    };

    let why = format!(
        "lost durable entry: {} had persisted the committed entry at index {idx} (term {term}), but {how}",
        names.name(place.node())
    );
    let mut events = vec![Witness::new(names, place, None, format!("{what} index {idx}"))];
    events.extend(
        lost.claim
            .map(|it| Witness::new(names, it, Some(term), format!("has committed index {idx}"))),
    );
    let violation = Violation::new(why, events, Focus::idx(idx)).blaming(0);
    if lost.was_in_snapshot { violation.citing(SAVE_SNAPSHOT) } else { violation }
}

fn volatile_vote(
    voter: &NodeId,
    term: u64,
    candidate: &NodeId,
    (durable_term, durable_vote): (u64, Option<&NodeId>),
) -> String {
    format!(
        "{voter} grants its vote of term {term} to {candidate}, but its durable state is term \
         {durable_term} with a vote for {}",
        durable_vote.map_or("nobody", NodeId::as_str)
    )
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::testing::{Nodes, outcome};
    use crate::invariants::{Invariant::DurableBeforeSent, Outcome};

    fn judge(nodes: &Nodes) -> Outcome {
        outcome(nodes, DurableBeforeSent)
    }

    fn why(nodes: &Nodes) -> String {
        match judge(nodes) {
            Outcome::Violation { why, .. } => why,
            other => panic!("{other:?}"),
        }
    }

    /// n1 is elected and leads; n2 has two entries, the first of them durable.
    fn leading() -> Nodes {
        let mut nodes = Nodes::new(3);
        nodes.start_all().hard(1, 1, Some(1)).vote(1, 1, 1, true).leader(1, 1);
        nodes.hard(2, 1, Some(1)).vote(2, 1, 1, true);
        nodes.append(1, 1, &[1, 1]).synced(1, 1);
        nodes.append(2, 1, &[1]).synced(2, 1).append(2, 1, &[1]);
        nodes
    }

    #[test]
    fn counting_durable_entries_is_valid() {
        let mut nodes = leading();
        nodes.commit(1, 1, 1, &[(1, 2), (2, 1), (3, 0)]).commit_from(2, 1, 1, 1).synced(2, 1);
        nodes.commit(1, 1, 2, &[(1, 2), (2, 2), (3, 0)]).commit_from(2, 1, 1, 2);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn a_vote_comes_after_its_hard_state() {
        let mut nodes = leading();
        nodes.vote(3, 1, 1, true);
        assert_eq!(
            why(&nodes),
            "n3 grants its vote of term 1 to n1, but its durable state is term 0 with a vote for \
             nobody"
        );
        // The candidate differs from the durable vote. One such event may be a tracing fault.
        let mut nodes = leading();
        nodes.hard(3, 1, Some(2)).vote(3, 1, 1, true);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
        assert!(why(nodes.hard(3, 2, Some(2)).vote(3, 2, 1, true)).contains("a vote for n2"));
        // These are allowed: a vote recovered at a restart, a pre-vote, and a refusal.
        let mut nodes = leading();
        nodes.commit(1, 1, 1, &[(1, 2), (2, 1)]);
        nodes
            .restart_hard(2, 1, Some(1))
            .vote(2, 1, 1, true)
            .pre_vote(3, 2, 1)
            .vote(3, 2, 1, false);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn a_leader_does_not_count_itself_too_early() {
        let mut nodes = leading();
        nodes.append(1, 1, &[1]).commit(1, 1, 3, &[(1, 3), (2, 3), (3, 0)]);
        assert!(
            why(&nodes)
                .contains("counts itself for index 3, though its log is durable only up to 2")
        );
    }

    #[test]
    fn a_follower_is_not_counted_for_an_entry_that_it_never_persists() {
        let mut nodes = leading();
        nodes.commit(1, 1, 2, &[(1, 2), (2, 2), (3, 0)]);
        assert_eq!(
            why(&nodes),
            "n1, leader of term 1, counted n2 for index 2, which n2 never persisted"
        );
        // A gap may hide the `synced`.
        nodes.skip_seq(2).step(2, 1, "follower");
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
    }

    #[test]
    fn a_follower_is_not_counted_before_it_persists_the_entry() {
        let mut nodes = leading();
        nodes.commit(1, 1, 2, &[(1, 2), (2, 2), (3, 0)]).commit_from(2, 1, 1, 2).synced(2, 1);
        assert!(
            why(&nodes).contains("counted n2 for index 2 before n2 had persisted it"),
            "{}",
            why(&nodes)
        );
        // A follower may learn of a commit before its own fsync, if the leader did not count that
        // follower.
        let mut nodes = leading();
        nodes.commit(1, 1, 2, &[(1, 2), (2, 1), (3, 2)]).commit_from(2, 1, 1, 2).synced(2, 1);
        nodes.append(3, 1, &[1, 1]).synced(3, 1);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn a_durable_committed_entry_survives_a_restart() {
        let mut nodes = leading();
        nodes.lose(2, 1).restart(2);
        assert!(why(&nodes).contains("n2 had persisted the committed entry at index 1 (term 1)"));
        // An uncommitted entry may have been truncated just before the crash.
        let mut nodes = leading();
        nodes.commit(1, 1, 1, &[(1, 2), (2, 1)]).lose(1, 2).restart(1);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn the_check_is_skipped_without_hard_and_synced() {
        let mut nodes = Nodes::new(3);
        nodes.start_all().vote(1, 1, 1, true).leader(1, 1).append(1, 1, &[1]);
        nodes.commit(1, 1, 1, &[(1, 1), (2, 1), (3, 1)]);
        std::assert_matches!(judge(&nodes), Outcome::Skipped { .. });
    }
}
