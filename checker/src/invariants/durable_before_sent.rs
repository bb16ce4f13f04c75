//! Durable before sent: votes and acknowledgements are given only for what is durable.
//!
//! Source: "In Search of an Understandable Consensus Algorithm" (extended version, 2014), Figure 2:
//! term, vote and log are "updated on stable storage before responding to RPCs"; Ongaro's
//! dissertation (2014), 3.8 and 10.2.1 (a leader may send entries before they are durable on itself, but not
//! count itself). Traces are written after what they claim and before what depends on it, so:
//!
//! 1. a granted `vote` comes after a `hard` (or a `start`) with that term and vote;
//! 2. a leader's `commit` needs itself for a quorum only up to its own `synced`;
//! 3. a follower that a leader counts has the entry durable at some time;
//! 4. and it has it before it learns from that leader of a commit that counted it: the leader
//!    counted before it sent the commit index, so the acknowledgement lies further back still;
//! 5. an entry that a node had durable and that is committed is found again by its next
//!    incarnation;
//! 6. an `ack` comes after its entries are durable.
//!
//! False alarms: only the order of one node's own events is used, and in rule 4 what a message
//! proves. A restart that lacks an uncommitted entry may have removed it just before it was
//! killed. What a snapshot covers is durable with it. What a leader lists in `match` beyond the index
//! that it commits says nothing. Rule 3 asks for a whole trace of the follower, with some `synced`
//! in it. Without `hard` rule 1 is not judged, without `synced` the others are not.

mod messages;

use std::collections::{BTreeMap, VecDeque};

use protocol::NodeId;
use protocol::trace::{Commit, TraceEvent, TraceKind};
use rustc_hash::FxHashMap;

use super::cluster::{Cluster, Offered};
use super::coverage::Coverage;
use super::facts::Stated;
use super::finding::{Earliest, Focus, Outcome, Witness};
use super::gaps::{Gaps, describe_place};
use super::grid::EntryRef;
use super::leader_completeness::LeaderCompleteness;
use super::leader_order::rank;
use super::node_log::NodeLog;
use super::place::{NodeIndex, Place};
use super::stream::Streams;

/// Most pairs of a leader in a term and a follower that are remembered.
const PAIRS_MAX: usize = 1 << 16;

/// Most claims, or commits learned of, that wait for their counterpart in another trace.
const WAITING_MAX: usize = 1 << 16;

/// Names of the trace events that this invariant looks at.
pub(super) const EVENTS: &[&str] = &["hard", "vote", "leader", "commit"];

/// What some node must trace, and whether one does.
pub(super) fn needs(offered: &Offered) -> Vec<(&'static str, bool)> {
    vec![
        ("`hard`", offered.hard),
        ("`vote`", offered.vote),
        ("`synced`", offered.synced),
        ("`commit` with `match`", offered.matched || offered.ack),
    ]
}

#[derive(Debug, Default)]
pub(super) struct DurableBeforeSent {
    votes: Earliest,
    /// Votes for another candidate than the durable one of the same term.
    for_others: Earliest,
    other_votes: u32,
    entries: Earliest,
    messages: messages::Messages,
    /// Breaches of rule 4, by the term, the leader, and the commit index learned. They hold if the
    /// leader committed that far at all.
    too_early: FxHashMap<(u64, NodeIndex), BTreeMap<u64, Earliest>>,
    /// By term and leader, the highest index that it committed.
    committed: FxHashMap<(u64, NodeIndex), u64>,
    pairs: FxHashMap<(u64, NodeIndex, NodeIndex), Pair>,
    gaps: Gaps,
    is_full: bool,
}

/// What a leader claims of a follower, and what that follower learned from it.
#[derive(Debug, Default)]
struct Pair {
    /// Commit index and matched index, both rising.
    claims: VecDeque<(u64, u64)>,
    /// Commit index and what was durable when the follower learned of it.
    learned: VecDeque<(u64, u64, Place)>,
    /// The highest claim: the entry, and where it was made.
    highest: Option<(EntryRef, Place)>,
}

impl DurableBeforeSent {
    pub fn fact(&mut self, stated: Stated<'_>, coverage: &mut Coverage) {
        self.messages.push(stated, coverage);
    }

    pub fn break_off(&mut self, node: NodeIndex, incarnation: u32) {
        self.messages.break_off(node, incarnation);
    }

    pub fn finish_facts(&self, gaps: &Gaps) -> Outcome {
        self.messages.found.outcome(gaps)
    }

    /// `cluster` is as it was before the event.
    pub fn push(&mut self, node: NodeIndex, event: &TraceEvent, cluster: &Cluster) {
        let Some(state) = cluster.nodes.get(node) else { return };
        if matches!(event.kind, TraceKind::Append(_) | TraceKind::Trunc(_) | TraceKind::Snap(_))
            && let Some(idx) = state.durable_to()
        {
            self.messages.synced(Place::new(node, &event.head), idx);
        }
        match &event.kind {
            TraceKind::Vote(_) if cluster.supply.is_early("vote") => {}
            TraceKind::Vote(vote) if vote.granted && !vote.pre => {
                let term = event.head.term;
                let Some(hard) = &state.hard else { return };
                // What is traced when more is durable already was durable, too, if it ever was.
                let is_greater = |durable: &NodeId| rank(durable) > rank(&vote.cand);
                let is_late = hard.term > term
                    || cluster.has_several_leaders
                        && hard.term == term
                        && hard.vote.as_ref().is_some_and(is_greater);
                if is_late || hard.term == term && hard.vote.as_ref() == Some(&vote.cand) {
                    return;
                }
                let place = Place::new(node, &event.head);
                let durable = hard.vote.as_ref().filter(|_| hard.term == term);
                if let Some(unknown) = cluster.unknown_name(durable.into_iter().chain([&vote.cand]))
                {
                    self.gaps.add_fault(&format!(
                        "{} grants a vote, and {unknown:?}, which it or the durable vote names, is \
                         no node",
                        describe_place(place, &cluster.names)
                    ));
                    return;
                }
                // A node that repeats its vote has a vote of this term in its trace already.
                let votes = match durable {
                    Some(_) => {
                        self.other_votes += 1;
                        &mut self.for_others
                    }
                    None => &mut self.votes,
                };
                votes.offer(term, place, || {
                    let why = volatile_vote(
                        &event.head.node,
                        term,
                        &vote.cand,
                        (hard.term, hard.vote.as_ref()),
                    );
                    let what = format!("grants its vote of term {term} to {}", vote.cand);
                    let events = vec![Witness::new(&cluster.names, place, Some(term), what)];
                    Outcome::Violation { why, events, focus: Focus::term(term) }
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
            // The leader may have counted the node's earlier identity.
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
        if cluster.in_force(node, idx).is_none_or(|configuration| configuration.is_quorum(others)) {
            return;
        }
        let (place, term) = (Place::new(node, &event.head), event.head.term);
        self.entries.offer(idx, place, || {
            let why = format!(
                "{}, leader of term {term}, counts itself for index {idx}, though its log is \
                 durable only up to {durable}",
                commit.src
            );
            let what = format!("commits index {idx}");
            let events = vec![Witness::new(&cluster.names, place, Some(term), what)];
            Outcome::Violation { why, events, focus: Focus::idx(idx).and_term(term) }
        });
    }

    /// A leader says what is matched.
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
        // A node that learns of a later commit index than the one before hears from the leader after this.
        let before = cluster.nodes.get(node).map_or(0, |state| state.commit);
        let told_with = commit.idx.max(before.saturating_add(1));
        for (voter, &matched) in commit.matched.iter().filter(|(voter, _)| **voter != commit.src) {
            let Some(follower) = cluster.names.find(voter) else { continue };
            let Some(entry) = log.at(matched) else { continue };
            let key = (term, node, follower);
            let Some(pair) = self.pair(key) else { return };
            if pair.highest.is_some_and(|(highest, _)| highest.idx >= matched) {
                continue;
            }
            pair.highest = Some((entry, place));
            pair.claims.push_back((told_with, matched));
            self.compare(key, cluster);
        }
    }

    /// Rule 4: pairs each claim with the first commit learned of that is not below it.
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
            let found = self.too_early.entry((term, leader)).or_default();
            let found = found.entry(learned).or_default();
            found.offer(matched, place, || {
                let names = &cluster.names;
                let (leader, follower) = (names.name(leader), names.name(follower));
                let why = format!(
                    "{leader}, leader of term {term}, counted {follower} for index {matched} before \
                     {follower} had it durable: it learns of commit index {learned} with its log \
                     durable only up to {durable}"
                );
                let what = format!("learns from {leader} that index {learned} is committed");
                let mut events = vec![Witness::new(names, place, Some(term), what)];
                events.extend(pair.highest.map(|(_, claimed)| {
                    let what = format!("counts {follower} as matched");
                    Witness::new(names, claimed, Some(term), what)
                }));
                let focus = Focus::idx(matched).and_term(term);
                Outcome::Violation { why, events, focus }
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

    /// What lies below `floor` is about to be forgotten: pairs of terms that both have left are
    /// judged and dropped.
    pub fn settle(&mut self, cluster: &Cluster, streams: &Streams) {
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

    /// Rule 3.
    fn never_durable(
        &mut self,
        (term, leader, follower): (u64, NodeIndex, NodeIndex),
        pair: &Pair,
        cluster: &Cluster,
        streams: &Streams,
    ) {
        let Some((entry, place)) = pair.highest else { return };
        let Some(variant) = cluster.grid.get(entry) else { return };
        let covered = cluster.nodes.get(follower).map_or(0, |state| state.snapshot_ever);
        let is_stored = variant.stored & (1 << follower) != 0 || covered >= entry.idx;
        let is_told = streams.is_whole(follower) && cluster.has_followed(follower);
        if is_stored || !is_told || !cluster.offered.synced {
            return;
        }
        if !cluster.offered_by(follower).synced {
            self.gaps.add(format!("{}: it traced no `synced`", cluster.names.name(follower)));
            return;
        }
        self.entries.offer(entry.idx, place, || {
            let names = &cluster.names;
            let (leader, follower) = (names.name(leader), names.name(follower));
            let why = format!(
                "{leader}, leader of term {term}, counted {follower} for index {}, which {follower} \
                 never had durable",
                entry.idx
            );
            let what = format!("counts {follower} as matched up to {}", entry.idx);
            let events = vec![Witness::new(names, place, Some(term), what)];
            Outcome::Violation { why, events, focus: Focus::idx(entry.idx).and_term(term) }
        });
    }

    /// Rule 5 rests on what `completeness` found to be committed.
    pub fn finish(
        &mut self,
        cluster: &Cluster,
        streams: &Streams,
        completeness: &LeaderCompleteness,
        gaps: &Gaps,
    ) -> Outcome {
        for (key, pair) in std::mem::take(&mut self.pairs) {
            self.never_durable(key, &pair, cluster, streams);
        }
        let lost = completeness.lost_and_committed(&cluster.grid);
        // Which entries are committed shows only where each has its leader.
        for (node, incarnation, entry, variant) in lost.filter(|_| !cluster.has_several_leaders) {
            let node_place = Place { node: node as u8, incarnation, seq: 0 };
            self.entries.offer(entry.idx, node_place, || {
                let names = &cluster.names;
                let why = format!(
                    "{} had the committed entry at index {} (term {}) durable, and its incarnation \
                     {incarnation} did not find it again",
                    names.name(node),
                    entry.idx,
                    variant.term
                );
                let what = format!("begins without index {}", entry.idx);
                let events = vec![Witness::new(names, node_place, None, what)];
                Outcome::Violation { why, events, focus: Focus::idx(entry.idx) }
            });
        }
        let mut gaps = gaps.clone();
        gaps.extend(&self.gaps);
        for (key, too_early) in &self.too_early {
            let committed = self.committed.get(key).copied().unwrap_or_default();
            for (learned, found) in too_early {
                if *learned <= committed {
                    self.entries.extend(found);
                } else {
                    let (leader, term) = (cluster.names.name(key.1), key.0);
                    gaps.add_fault(&format!(
                        "a node learns from {leader} in term {term} that index {learned} is \
                         committed, but {leader} committed only up to {committed} in that term"
                    ));
                }
            }
        }
        match self.other_votes {
            0 => {}
            // One event may name the wrong candidate. If the node did vote twice, `election-safety` says so.
            1 => {
                gaps.add_fault("one vote names another candidate than the durable one of its term")
            }
            _ => self.votes.extend(&self.for_others),
        }
        // An observer that supplies an event and never sees it shows that it never happened.
        let is_declared = |event| cluster.supply.is_observed() && cluster.supply.has(event);
        let votes = (cluster.offered.hard || is_declared("hard")).then_some(&self.votes);
        let acks =
            (cluster.offered.synced || is_declared("synced")).then_some(&self.messages.found);
        let entries = cluster.offered.synced.then_some(&self.entries);
        let found = votes.into_iter().chain(acks).chain(entries);
        if let Some(found) = found.filter_map(|found| found.found(&mut gaps)).next() {
            return found;
        }
        if self.is_full {
            gaps.add("there are too many acknowledgements to remember".to_string());
        }
        gaps.into_outcome()
    }
}

fn volatile_vote(
    voter: &NodeId,
    term: u64,
    candidate: &NodeId,
    (durable_term, durable_vote): (u64, Option<&NodeId>),
) -> String {
    format!(
        "{voter} grants its vote of term {term} to {candidate}, but what is durable is term \
         {durable_term} with a vote for {}",
        durable_vote.map_or("nobody", NodeId::as_str)
    )
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Nodes, outcome};
    use super::super::{Invariant::DurableBeforeSent, Outcome};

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
    fn what_is_counted_is_durable() {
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
            "n3 grants its vote of term 1 to n1, but what is durable is term 0 with a vote for \
             nobody"
        );
        // For another candidate than the durable one; a single one may be a mistake of the trace.
        let mut nodes = leading();
        nodes.hard(3, 1, Some(2)).vote(3, 1, 1, true);
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
        assert!(why(nodes.hard(3, 2, Some(2)).vote(3, 2, 1, true)).contains("a vote for n2"));
        // A vote that a restart found; a pre-vote; a refusal.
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
    fn a_follower_is_not_counted_for_what_it_never_had_durable() {
        let mut nodes = leading();
        nodes.commit(1, 1, 2, &[(1, 2), (2, 2), (3, 0)]);
        assert_eq!(
            why(&nodes),
            "n1, leader of term 1, counted n2 for index 2, which n2 never had durable"
        );
        // In a trace with a gap it is unknown.
        nodes.skip_seq(2).step(2, 1, "follower");
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
    }

    #[test]
    fn a_follower_is_not_counted_before_it_has_it_durable() {
        let mut nodes = leading();
        nodes.commit(1, 1, 2, &[(1, 2), (2, 2), (3, 0)]).commit_from(2, 1, 1, 2).synced(2, 1);
        assert!(
            why(&nodes).contains("counted n2 for index 2 before n2 had it durable"),
            "{}",
            why(&nodes)
        );
        // The commit index that it learns of may be one for which it was not counted.
        let mut nodes = leading();
        nodes.commit(1, 1, 2, &[(1, 2), (2, 1), (3, 2)]).commit_from(2, 1, 1, 2).synced(2, 1);
        nodes.append(3, 1, &[1, 1]).synced(3, 1);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn what_is_durable_and_committed_is_found_again() {
        let mut nodes = leading();
        nodes.lose(2, 1).restart(2);
        assert!(why(&nodes).contains("n2 had the committed entry at index 1 (term 1) durable"));
        // An uncommitted one may have been removed just before the end.
        let mut nodes = leading();
        nodes.commit(1, 1, 1, &[(1, 2), (2, 1)]).lose(1, 2).restart(1);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn what_is_not_traced_is_not_judged() {
        let mut nodes = Nodes::new(3);
        nodes.start_all().vote(1, 1, 1, true).leader(1, 1).append(1, 1, &[1]);
        nodes.commit(1, 1, 1, &[(1, 1), (2, 1), (3, 1)]);
        assert!(matches!(judge(&nodes), Outcome::Skipped { .. }));
    }
}
