//! Selects the events around a violation, and puts them in a causal order.
//!
//! This is a second pass over the traces. [`NearbyEvents::push`] keeps the violation's witnesses, the
//! events of its term (votes, roles, hard states), and the events that affect its index (append,
//! sync, commit, apply, truncation, snapshot), each with the `start` of its incarnation. Per node,
//! it keeps the first few of these and the last few before each witness.
//!
//! [`NearbyEvents::finish`] sorts them topologically by happens-before. Across nodes, a leader's append
//! precedes its followers' appends, a candidate's own vote precedes the other votes, votes precede
//! the election, and a leader's commit precedes its followers' commits. Ties are broken by term,
//! node and sequence number; timestamps are ignored.
//!
//! Cost: linear in the traces, and quadratic in the few events that are kept.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use protocol::NodeId;
use protocol::state::UNNAMED_LEADER;
use protocol::trace::{Append, Entry, Fact, Start, TraceEvent, TraceKind};

use crate::invariants::outcome::finding::{Focus, Outcome, Witness, clause, hash_clause, list};

/// The number of relevant events kept per node in each window: at the start of its trace, before
/// each witness, and at the end.
const KEPT_MAX: usize = 12;

/// Events shown after the last witness.
const AFTER_MAX: usize = 4;

/// Collects the events around one violation.
#[derive(Debug)]
pub struct NearbyEvents {
    focus: Focus,
    /// The description of each witness.
    witnesses: BTreeMap<(NodeId, u32, u64), String>,
    nodes: BTreeMap<NodeId, Selection>,
    /// The descriptions of the facts that were kept.
    facts: BTreeMap<(NodeId, u32, u64), String>,
}

/// The selected events of one node.
#[derive(Debug, Default)]
struct Selection {
    /// The `start` of the current incarnation, held back until another of its events is kept.
    start: Option<TraceEvent>,
    /// The node's log has an entry at the focus index.
    has_entry: bool,
    is_durable: bool,
    is_committed: bool,
    /// The keys of the facts seen so far, by incarnation, to drop duplicates.
    fact_keys: BTreeSet<(u32, String)>,
    first: Vec<TraceEvent>,
    last: VecDeque<TraceEvent>,
    /// The witnesses, and the events just before each.
    witnessed: Vec<TraceEvent>,
}

impl NearbyEvents {
    /// An empty selection for a violation; `None` for any other outcome.
    pub fn of(outcome: &Outcome) -> Option<NearbyEvents> {
        let Outcome::Violation { events, focus, .. } = outcome else { return None };
        let place = |witness: &Witness| (witness.node.clone(), witness.incarnation, witness.seq);
        let witnesses = events.iter().map(|it| (place(it), it.what.clone())).collect();
        Some(NearbyEvents {
            focus: *focus,
            witnesses,
            nodes: BTreeMap::new(),
            facts: BTreeMap::new(),
        })
    }

    /// Adds a node's next event.
    pub fn push(&mut self, event: &TraceEvent) {
        let head = &event.head;
        let kept = match self.nodes.get_mut(&head.node) {
            Some(kept) => kept,
            None => self.nodes.entry(head.node.clone()).or_default(),
        };
        let is_witness = || self.witnesses.contains_key(&(head.node.clone(), head.inc, head.seq));
        let is_relevant = kept.track(event, self.focus);
        if matches!(event.kind, TraceKind::Start(_)) && !is_relevant {
            kept.start = Some(trimmed(event, self.focus));
            if !is_witness() {
                return;
            }
        }
        if is_relevant || is_witness() {
            let start = kept.start.take();
            start.into_iter().for_each(|start| kept.keep(start));
            if !matches!(event.kind, TraceKind::Start(_)) || is_relevant {
                kept.keep(trimmed(event, self.focus));
            }
            if is_witness() {
                let before = std::mem::take(&mut kept.last);
                kept.witnessed.extend(before);
            }
        }
    }

    /// Like [`NearbyEvents::push`], with the event's fact; see
    /// [`Invariants::push_with`](crate::invariants::Invariants::push_with).
    pub fn push_with(&mut self, event: &TraceEvent, fact: Option<&Fact>) {
        let (TraceKind::Other(_), Some(fact)) = (&event.kind, fact) else {
            return self.push(event);
        };
        let head = &event.head;
        let place = (head.node.clone(), head.inc, head.seq);
        let kept = self.nodes.entry(head.node.clone()).or_default();
        let is_witness = self.witnesses.contains_key(&place);
        let is_new = fact_key(fact, head.term, self.focus)
            .is_some_and(|it| kept.fact_keys.insert((head.inc, it)));
        if fact.ev == "start" {
            kept.start = Some(event.clone());
        } else if is_new || is_witness {
            kept.start.take().into_iter().chain([event.clone()]).for_each(|it| kept.keep(it));
        } else {
            return;
        }
        if is_witness {
            kept.witnessed.extend(std::mem::take(&mut kept.last));
        }
        self.facts.insert(place, fact.to_string());
    }

    /// Descriptions of the selected events, in causal order.
    pub fn finish(self) -> Vec<Witness> {
        let mut events: Vec<TraceEvent> = Vec::new();
        for kept in self.nodes.into_values() {
            events.extend(kept.first);
            events.extend(kept.witnessed);
            events.extend(kept.last);
        }
        let is_witness = |event: &TraceEvent| {
            self.witnesses.contains_key(&(event.head.node.clone(), event.head.inc, event.head.seq))
        };
        let mut ordered = order(&events);
        // Later events are only consequences.
        if let Some(last) = ordered.iter().rposition(|at| is_witness(&events[*at])) {
            ordered.truncate(last + 1 + AFTER_MAX);
        }

        // A suffix that a node keeps at an installation is traced as an `append`, which it is not.
        let is_install =
            |it: &TraceEvent| matches!(&it.kind, TraceKind::Snap(snap) if snap.op == "install");
        let is_about_install = events.iter().any(|it| is_witness(it) && is_install(it));
        let witness = |at: usize| {
            let witness = describe(&events[at], self.focus);
            let place = (witness.node.clone(), witness.incarnation, witness.seq);
            let may_be_kept = is_about_install && matches!(events[at].kind, TraceKind::Append(_));
            match self.facts.get(&place).or(self.witnesses.get(&place).filter(|_| may_be_kept)) {
                Some(what) => Witness { what: what.clone(), ..witness },
                None => witness,
            }
        };
        ordered.into_iter().map(witness).collect()
    }
}

impl Selection {
    fn keep(&mut self, event: TraceEvent) {
        if self.first.len() < KEPT_MAX {
            self.first.push(event);
            return;
        }
        if self.last.len() >= KEPT_MAX {
            self.last.pop_front();
        }
        self.last.push_back(event);
    }

    /// Tracks the entry at the focus index, and returns whether the event is relevant.
    fn track(&mut self, event: &TraceEvent, focus: Focus) -> bool {
        let is_term = focus.term == Some(event.head.term);
        let covers =
            |ents: &[Entry]| focus.idx.is_some_and(|idx| ents.iter().any(|entry| entry.0 == idx));
        let reaches = |at: u64| focus.idx.is_some_and(|idx| at >= idx);

        match &event.kind {
            TraceKind::Start(start) => {
                self.has_entry = covers(&start.tail);
                (self.is_durable, self.is_committed) = (self.has_entry, reaches(start.commit));
                false
            }
            TraceKind::HardState(_) | TraceKind::Vote(_) | TraceKind::Step(_) => is_term,
            TraceKind::Leader(_) => is_term || focus.idx.is_some() && self.has_entry,
            TraceKind::Append(append) => {
                let first = append.ents.first().map_or(u64::MAX, |entry| entry.0);
                let is_truncated = self.has_entry && focus.idx.is_some_and(|idx| first <= idx);
                if is_truncated {
                    (self.has_entry, self.is_durable) = (false, false);
                }
                let covers = covers(&append.ents);
                self.has_entry |= covers;
                covers || is_truncated
            }
            TraceKind::Trunc(trunc) => {
                let is_truncated =
                    self.has_entry && focus.idx.is_some_and(|idx| trunc.from_idx <= idx);
                if is_truncated {
                    (self.has_entry, self.is_durable) = (false, false);
                }
                is_truncated
            }
            TraceKind::Synced(synced) => {
                let is_first = self.has_entry && !self.is_durable && reaches(synced.idx);
                self.is_durable |= is_first;
                is_first
            }
            TraceKind::Commit(commit) => {
                let is_first = !self.is_committed && reaches(commit.idx);
                self.is_committed |= is_first;
                is_first || focus.idx.is_some() && self.is_committed && !reaches(commit.idx)
            }
            TraceKind::Apply(apply) => focus.idx == Some(apply.idx),
            TraceKind::Snap(snap) => focus.idx == Some(snap.idx),
            TraceKind::Cfg(cfg) => focus.idx == Some(cfg.idx),
            TraceKind::Read(_) | TraceKind::Other(_) => false,
        }
    }
}

/// A key to deduplicate the facts about the focus; `None` if the fact is irrelevant.
fn fact_key(fact: &Fact, term: u64, focus: Focus) -> Option<String> {
    match fact.ev.as_str() {
        "fresh" => Some(fact.to_string()),
        "hard" | "vote" | "step" | "leader" => (focus.term == Some(term)).then(|| fact.to_string()),
        "append" => fact.ents.iter().find(|it| Some(it.0) == focus.idx).map(|it| format!("{it:?}")),
        "trunc" => (fact.from_idx? <= focus.idx?).then(|| fact.to_string()),
        "synced" | "ack" | "commit" | "apply" => (fact.idx? >= focus.idx?).then(|| fact.ev.clone()),
        _ => None,
    }
}

/// A copy of the event without the entries that are irrelevant to the focus.
fn trimmed(event: &TraceEvent, focus: Focus) -> TraceEvent {
    let head = event.head.clone();
    let kind = match &event.kind {
        TraceKind::Start(start) => {
            let is_relevant = |entry: &&Entry| focus.idx == Some(entry.0);
            let tail = start.tail.iter().filter(is_relevant).cloned().collect();
            TraceKind::Start(Start { tail, ..start.clone() })
        }
        TraceKind::Append(append) => {
            let is_relevant = |entry: &&Entry| focus.idx.is_none_or(|idx| idx == entry.0);
            let ents = append.ents.iter().filter(is_relevant).take(4).cloned().collect();
            TraceKind::Append(Append { src: append.src.clone(), ents, ..*append })
        }
        other => other.clone(),
    };
    TraceEvent { head, kind }
}

/// Indexes into `events` in a topological order of [`is_before`] (Kahn's algorithm).
fn order(events: &[TraceEvent]) -> Vec<usize> {
    let mut in_degree: Vec<usize> = vec![0; events.len()];
    let mut successors: Vec<Vec<usize>> = vec![Vec::new(); events.len()];
    for (at, event) in events.iter().enumerate() {
        for (earlier, other) in events.iter().enumerate() {
            if earlier != at && is_before(other, event) {
                in_degree[at] += 1;
                successors[earlier].push(at);
            }
        }
    }
    let key = |at: usize| {
        let head = &events[at].head;
        (head.term, head.node.clone(), head.inc, head.seq, at)
    };
    let mut rest: BTreeSet<usize> = (0..events.len()).collect();
    let mut ordered = Vec::new();
    while !rest.is_empty() {
        let ready = rest.iter().copied().filter(|at| in_degree[*at] == 0).min_by_key(|at| key(*at));
        // Contradictory traces may form a cycle.
        let next = ready.or_else(|| rest.iter().copied().min_by_key(|at| key(*at)));
        let Some(next) = next else { break };
        rest.remove(&next);
        for &successor in &successors[next] {
            in_degree[successor] = in_degree[successor].saturating_sub(1);
        }
        ordered.push(next);
    }
    ordered
}

/// Whether traces prove that `a` happened before `b`.
fn is_before(a: &TraceEvent, b: &TraceEvent) -> bool {
    if a.head.node == b.head.node {
        return (a.head.inc, a.head.seq) < (b.head.inc, b.head.seq);
    }
    let same_term = a.head.term == b.head.term;
    match (&a.kind, &b.kind) {
        (TraceKind::Append(sent), TraceKind::Append(got)) => {
            is_from(&got.src, a)
                && sent.src == a.head.node
                && got.ents.iter().any(|entry| sent.ents.contains(entry))
        }
        (TraceKind::Vote(own), TraceKind::Vote(given)) => {
            same_term && own.cand == a.head.node && given.cand == a.head.node
        }
        (TraceKind::Vote(given), TraceKind::Leader(leader)) => {
            same_term
                && given.granted
                && !given.pre
                && given.cand == b.head.node
                && leader.granted_by.contains(&a.head.node)
        }
        (TraceKind::Leader(_), TraceKind::Append(got)) => same_term && is_from(&got.src, a),
        // A node truncates its log only at the request of its term's leader, so the election
        // precedes the truncation.
        (TraceKind::Leader(_), TraceKind::Trunc(_)) => same_term,
        (TraceKind::Commit(own), TraceKind::Commit(learned)) => {
            same_term
                && own.src == a.head.node
                && is_from(&learned.src, a)
                && own.idx <= learned.idx
        }
        _ => false,
    }
}

/// Whether a follower's `src` may be the node of a leader's event.
fn is_from(src: &protocol::NodeId, leader: &TraceEvent) -> bool {
    *src == leader.head.node || src.as_str() == UNNAMED_LEADER
}

fn describe(event: &TraceEvent, focus: Focus) -> Witness {
    let entries = |ents: &[Entry]| {
        let entry = |Entry(idx, term, kind, ch): &Entry| {
            format!("index {idx} of term {term} ({kind}, chain hash {ch})")
        };
        list(ents.iter().map(entry))
    };

    let reason = |it: &str| if it.is_empty() { String::new() } else { format!(": {it}") };

    let what = match &event.kind {
        TraceKind::Start(start) => {
            let vote = start.vote.as_ref().map_or("nobody".to_string(), ToString::to_string);
            let held = match (focus.idx, start.tail.as_slice()) {
                (None, _) => String::new(),
                (Some(idx), []) => format!(", without index {idx}"),
                (_, held) => format!(", with {}", entries(held)),
            };
            format!(
                "starts with a vote for {vote} and a log up to index {} (term {}){held}",
                start.last.max(start.snap_idx),
                start.last_term
            )
        }
        TraceKind::HardState(hard) => match &hard.vote {
            Some(vote) => format!("persists its vote for {vote} and its term"),
            None => "persists its term, without a vote".to_string(),
        },
        TraceKind::Vote(vote) => {
            let pre = if vote.pre { "pre-vote" } else { "vote" };
            let grants = if vote.granted { "grants" } else { "refuses" };
            let end = match (vote.cand_last_idx, vote.cand_last_term) {
                (0, 0) => String::new(),
                (idx, term) => format!(", whose log ends at index {idx} (term {term})"),
            };
            format!("{grants} its {pre} to {}{end}", vote.cand)
        }
        TraceKind::Leader(leader) => format!(
            "leads the term{}; its log ends at index {} (term {})",
            clause(", granted by", &leader.granted_by),
            leader.last,
            leader.last_term
        ),
        TraceKind::Step(step) => format!("becomes {}{}", step.role, reason(&step.reason)),
        TraceKind::Append(append) => match append.ents.is_empty() {
            true => format!("appends other entries, from {}", append.src),
            false => format!("appends {}, from {}", entries(&append.ents), append.src),
        },
        TraceKind::Trunc(trunc) => {
            format!("truncates its log from index {} on{}", trunc.from_idx, reason(&trunc.reason))
        }
        TraceKind::Synced(synced) => format!("persists its log up to index {}", synced.idx),
        TraceKind::Commit(commit) if commit.matched.is_empty() => {
            format!("commits up to index {}, learned from {}", commit.idx, commit.src)
        }
        TraceKind::Commit(commit) => {
            let matched = commit.matched.iter().map(|(node, idx)| format!("{node} {idx}"));
            format!("commits up to index {}; matched: {}", commit.idx, list(matched))
        }
        TraceKind::Apply(apply) => {
            let request = apply
                .req
                .as_ref()
                .map_or(String::new(), |req| format!(", request {} of {}", req.msg_id, req.client));
            format!(
                "applies index {} of term {} (chain hash {}){request}",
                apply.idx, apply.entry_term, apply.ch
            )
        }
        TraceKind::Snap(snap) => format!(
            "{} a snapshot up to index {} of term {}{}",
            match snap.op.as_str() {
                "take" => "takes",
                "send" => "sends",
                "install" => "installs",
                other => other,
            },
            snap.idx,
            snap.snap_term,
            hash_clause(snap.ch)
        ),
        TraceKind::Cfg(cfg) => {
            format!("uses the configuration {} from index {}", list(&cfg.voters), cfg.idx)
        }
        TraceKind::Read(read) => {
            format!("releases a read at index {}{}", read.idx, clause(", confirmed by", &read.acks))
        }
        TraceKind::Other(ev) => format!("traces `{ev}`"),
    };

    Witness {
        node: event.head.node.clone(),
        incarnation: event.head.inc,
        seq: event.head.seq,
        term: Some(event.head.term),
        what,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::tests::testing::{Nodes, outcome};
    use crate::invariants::{Invariant, TraceItem};

    fn story(nodes: &Nodes, invariant: Invariant, backwards: bool) -> Vec<String> {
        let mut story = NearbyEvents::of(&outcome(nodes, invariant)).unwrap();
        let mut streams: Vec<Vec<TraceItem>> =
            nodes.nodes.iter().map(|node| node.items.clone()).collect();
        if backwards {
            streams.reverse();
        }
        for item in streams.into_iter().flatten() {
            if let TraceItem::Event(event) = item {
                story.push(&event);
            }
        }
        story.finish().iter().map(|event| format!("{}: {}", event.node, event.what)).collect()
    }

    #[test]
    fn a_lost_entry_is_followed_from_its_append_to_the_leader_that_lacks_it() {
        let mut nodes = Nodes::new(3);
        nodes.start_all();
        nodes.vote(1, 1, 1, true).vote(2, 1, 1, true).elected(1, 1, &[1, 2]);
        nodes.append(1, 1, &[1]).synced(1, 1).append(2, 1, &[1]).synced(2, 1);
        nodes.vote(3, 2, 3, true).vote(2, 2, 3, true).elected(3, 2, &[2, 3]).append(3, 2, &[2]);
        nodes.trunc(2, 2, 1).append(2, 2, &[2]);
        let lines = story(&nodes, Invariant::LeaderCompleteness, false);
        assert_eq!(lines, story(&nodes, Invariant::LeaderCompleteness, true));
        let at = |what: &str| {
            lines
                .iter()
                .position(|line| line.contains(what))
                .unwrap_or_else(|| panic!("{what}: {lines:#?}"))
        };
        // The leader's append precedes the follower's, the votes precede the election, and the
        // election precedes the truncation.
        assert!(at("n1: appends index 1 of term 1") < at("n2: appends index 1 of term 1"));
        assert!(at("n2: appends index 1 of term 1") < at("n2: persists its log"));
        assert!(at("n2: grants its vote to n3") < at("n3: leads the term, granted by n2 and n3"));
        assert!(at("n3: grants its vote to n3") < at("n2: grants its vote to n3"));
        assert!(at("n3: leads the term") < at("n2: truncates its log from index 1 on"));
    }

    #[test]
    fn only_the_first_and_last_events_of_a_node_are_kept() {
        let mut nodes = Nodes::new(3);
        nodes.start_all().leader(1, 1).leader(2, 1);
        nodes.vote(3, 1, 1, true);
        for _ in 0..200 {
            nodes.step(3, 1, "candidate");
        }
        nodes.vote(3, 1, 2, true);
        let lines = story(&nodes, Invariant::ElectionSafety, false);
        assert_eq!(lines.iter().filter(|line| line.starts_with("n3")).count(), 2 * KEPT_MAX);
        assert!(lines.iter().any(|line| line.starts_with("n3: grants its vote to n2")));
        assert!(lines.iter().any(|line| line.starts_with("n2: leads the term")));
    }

    #[test]
    fn a_kept_suffix_is_not_told_as_an_append() {
        let mut nodes = Nodes::new(1);
        nodes.start_all().append(1, 1, &[1, 1, 1]);
        let ch = nodes.nodes[0].log[2].1;
        nodes.hard(1, 2, None).install_raw(1, 2, 2, 99).append_raw(1, 2, 3, 1, ch);
        let lines = story(&nodes, Invariant::LogMatching, false);
        assert_eq!(lines.last().unwrap(), "n1: keeps index 3 of term 1", "{lines:#?}");
    }

    #[test]
    fn a_causal_cycle_terminates() {
        let mut nodes = Nodes::new(2);
        nodes.start_all().payload(4);
        // Each node claims to have received its entry from the other.
        nodes.append(1, 1, &[1]).append(2, 1, &[1]).apply(1, 1, 4).apply(2, 1, 5);
        for (node, other) in nodes.nodes.iter_mut().zip(["n2", "n1"]) {
            for item in &mut node.items {
                let TraceItem::Event(event) = item else { continue };
                if let TraceKind::Append(append) = &mut event.kind {
                    append.src = NodeId::new(other);
                }
            }
        }
        assert!(!story(&nodes, Invariant::StateMachineSafety, false).is_empty());
    }
}
