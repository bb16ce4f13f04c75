//! A builder for scripted traces, and helpers to check them.

use std::collections::BTreeMap;

use proptest::prelude::*;
use protocol::NodeId;
use protocol::trace::{
    Append, Apply, Cfg, ChainHash, Commit, Entry, HardState, Head, Leader, Read, RequestId, Snap,
    Start, Step, Synced, TRACE_FORMAT, TraceEvent, TraceKind, Trunc, Vote,
};

use super::{Invariant, Invariants, Outcome, TraceItem};

/// Nodes `n1`, `n2`, …; each method appends an event to a node's trace. Nodes are named by number.
#[derive(Clone, Debug)]
pub(in crate::invariants) struct Nodes {
    pub nodes: Vec<Node>,
    payload: u64,
    voters: Vec<NodeId>,
}

#[derive(Clone, Debug, Default)]
pub(in crate::invariants) struct Node {
    pub items: Vec<TraceItem>,
    incarnation: u32,
    seq: u64,
    pub term: u64,
    applied: u64,
    base: (u64, u64),
    /// The durable vote and its term.
    vote: (u64, Option<usize>),
    /// The kinds of the entries that are not commands, by index.
    kinds: BTreeMap<u64, String>,
    pub log: Vec<(u64, ChainHash)>,
}

impl Node {
    pub fn last(&self) -> u64 {
        self.base.0 + self.log.len() as u64
    }
}

/// A chain hash over the previous hash, the term and the payload.
pub(in crate::invariants) fn chain(previous: ChainHash, term: u64, payload: u64) -> ChainHash {
    ChainHash(
        (previous.0 ^ term.wrapping_mul(31) ^ payload.wrapping_mul(0x1000_0000_01b3))
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .rotate_left(23),
    )
}

pub(in crate::invariants) fn name(node: usize) -> NodeId {
    NodeId::new(format!("n{node}"))
}

impl Nodes {
    pub fn new(count: usize) -> Nodes {
        let voters = (1..=count).map(name).collect();
        Nodes { nodes: vec![Node::default(); count], payload: 0, voters }
    }

    pub fn voters(&mut self, voters: &[usize]) -> &mut Nodes {
        self.voters = voters.iter().copied().map(name).collect();
        self
    }

    pub(crate) fn without_voters(&mut self) -> &mut Nodes {
        self.voters.clear();
        self
    }

    /// Sets the payload of later entries.
    pub fn payload(&mut self, payload: u64) -> &mut Nodes {
        self.payload = payload;
        self
    }

    pub fn event(&mut self, node: usize, term: u64, kind: impl Into<TraceKind>) -> &mut Nodes {
        let state = &mut self.nodes[node - 1];
        state.term = term;
        let head = Head {
            v: TRACE_FORMAT,
            node: name(node),
            inc: state.incarnation,
            seq: state.seq,
            t_ns: 0,
            term,
        };
        state.seq += 1;
        state.items.push(TraceItem::Event(TraceEvent { head, kind: kind.into() }));
        self
    }

    fn start(&mut self, node: usize) -> &mut Nodes {
        let state = &self.nodes[node - 1];
        let (base_idx, base_term) = state.base;
        let tail: Vec<Entry> = (base_idx + 1..)
            .zip(&state.log)
            .map(|(idx, &(term, ch))| {
                let kind = state.kinds.get(&idx).map_or("cmd", String::as_str);
                Entry(idx, term, kind.into(), ch)
            })
            .collect();
        let (vote_term, vote) = state.vote;
        let start = Start {
            vote: vote.filter(|_| vote_term == state.term).map(name),
            first: base_idx + 1,
            last: tail.last().map_or(0, |entry| entry.0),
            last_term: tail.last().map_or(0, |entry| entry.1),
            commit: 0,
            applied: state.applied,
            snap_idx: base_idx,
            snap_term: base_term,
            tail,
            cfg: self.voters.clone(),
        };
        let term = state.term;
        self.event(node, term, start)
    }

    pub(crate) fn start_all(&mut self) -> &mut Nodes {
        for node in 1..=self.nodes.len() {
            self.start(node);
        }
        self
    }

    pub fn restart(&mut self, node: usize) -> &mut Nodes {
        self.restart_applied(node, 0)
    }

    pub(crate) fn restart_applied(&mut self, node: usize, applied: u64) -> &mut Nodes {
        let state = &mut self.nodes[node - 1];
        state.incarnation += 1;
        state.seq = 0;
        state.applied = applied.max(state.base.0);
        // Extend the log to the applied index.
        while state.last() < state.applied {
            let before = state.log.last().map_or(ChainHash(0), |&(_, ch)| ch);
            state.log.push((0, chain(before, 0, 0)));
        }
        self.start(node)
    }

    /// A restart that recovers this term and vote.
    pub(crate) fn restart_hard(
        &mut self,
        node: usize,
        term: u64,
        vote: Option<usize>,
    ) -> &mut Nodes {
        let state = &mut self.nodes[node - 1];
        (state.term, state.vote) = (term, (term, vote));
        self.restart(node)
    }

    /// A restart that recovers the whole log, and a snapshot with this last index and term.
    pub(crate) fn restart_beside_snapshot(
        &mut self,
        node: usize,
        idx: u64,
        snap_term: u64,
    ) -> &mut Nodes {
        self.restart(node);
        let Some(TraceItem::Event(event)) = self.nodes[node - 1].items.last_mut() else { panic!() };
        let TraceKind::Start(start) = &mut event.kind else { panic!() };
        (start.snap_idx, start.snap_term) = (idx, snap_term);
        self
    }

    /// Skips a sequence number, so that the trace has a gap.
    pub(crate) fn skip_seq(&mut self, node: usize) -> &mut Nodes {
        self.nodes[node - 1].seq += 1;
        self
    }

    pub fn vote(&mut self, node: usize, term: u64, cand: usize, granted: bool) -> &mut Nodes {
        let vote =
            Vote { cand: name(cand), granted, pre: false, cand_last_term: 0, cand_last_idx: 0 };
        self.event(node, term, vote)
    }

    pub fn pre_vote(&mut self, node: usize, term: u64, cand: usize) -> &mut Nodes {
        let vote = Vote {
            cand: name(cand),
            granted: true,
            pre: true,
            cand_last_term: 0,
            cand_last_idx: 0,
        };
        self.event(node, term, vote)
    }

    pub fn leader(&mut self, node: usize, term: u64) -> &mut Nodes {
        let state = &self.nodes[node - 1];
        let leader = Leader {
            last: state.last(),
            last_term: state.log.last().map_or(state.base.1, |&(term, _)| term),
            granted_by: Vec::new(),
        };
        self.event(node, term, leader)
    }

    /// A `leader` event with `granted_by`.
    pub fn elected(&mut self, node: usize, term: u64, voters: &[usize]) -> &mut Nodes {
        self.leader(node, term);
        let Some(TraceItem::Event(event)) = self.nodes[node - 1].items.last_mut() else { panic!() };
        let TraceKind::Leader(leader) = &mut event.kind else { panic!() };
        leader.granted_by = voters.iter().copied().map(name).collect();
        self
    }

    pub fn step(&mut self, node: usize, term: u64, role: &str) -> &mut Nodes {
        self.event(node, term, Step { role: role.into(), reason: String::new() })
    }

    pub fn hard(&mut self, node: usize, term: u64, vote: Option<usize>) -> &mut Nodes {
        self.nodes[node - 1].vote = (term, vote);
        self.event(node, term, HardState { vote: vote.map(name) })
    }

    pub fn commit(
        &mut self,
        node: usize,
        term: u64,
        idx: u64,
        matched: &[(usize, u64)],
    ) -> &mut Nodes {
        let matched = matched.iter().map(|&(node, idx)| (name(node), idx)).collect();
        self.event(node, term, Commit { idx, src: name(node), matched })
    }

    /// A follower learns a commit index from a leader.
    pub(crate) fn commit_from(
        &mut self,
        node: usize,
        term: u64,
        leader: usize,
        idx: u64,
    ) -> &mut Nodes {
        self.event(node, term, Commit { idx, src: name(leader), matched: BTreeMap::new() })
    }

    /// Appends an entry of the given kind, such as `cfg` or `noop`.
    pub(crate) fn append_kind(&mut self, node: usize, term: u64, kind: &str) -> &mut Nodes {
        self.append(node, term, &[term]);
        let state = &mut self.nodes[node - 1];
        let last = state.last();
        state.kinds.insert(last, kind.to_owned());
        let Some(TraceItem::Event(event)) = state.items.last_mut() else { panic!() };
        let TraceKind::Append(append) = &mut event.kind else { panic!() };
        append.ents[0].2 = kind.to_owned();
        self
    }

    /// Appends an entry with this hash, regardless of the log's contents.
    pub(crate) fn append_raw(
        &mut self,
        node: usize,
        term: u64,
        idx: u64,
        entry_term: u64,
        ch: ChainHash,
    ) -> &mut Nodes {
        self.nodes[node - 1].log.push((entry_term, ch));
        let ents = vec![Entry(idx, entry_term, "cmd".into(), ch)];
        self.event(node, term, Append { src: name(node), ents, request_term: None })
    }

    /// Appends a configuration change, and traces its `cfg` event.
    pub fn configure(
        &mut self,
        node: usize,
        term: u64,
        voters: &[usize],
        old: &[usize],
    ) -> &mut Nodes {
        self.append_kind(node, term, "cfg");
        let idx = self.nodes[node - 1].last();
        self.cfg(node, term, idx, voters, old)
    }

    pub fn cfg(
        &mut self,
        node: usize,
        term: u64,
        idx: u64,
        voters: &[usize],
        old: &[usize],
    ) -> &mut Nodes {
        let names = |nodes: &[usize]| nodes.iter().copied().map(name).collect();
        let (voters, voters_old) = (names(voters), names(old));
        self.event(node, term, Cfg { idx, voters, voters_old, learners: Vec::new() })
    }

    pub fn read(&mut self, node: usize, mode: &str, idx: u64, acks: &[usize]) -> &mut Nodes {
        let term = self.nodes[node - 1].term;
        let acks = acks.iter().copied().map(name).collect();
        self.event(node, term, Read { mode: mode.into(), ctx: Default::default(), idx, acks })
    }

    /// Appends entries of these terms at the end.
    pub fn append(&mut self, node: usize, term: u64, terms: &[u64]) -> &mut Nodes {
        let from = self.nodes[node - 1].last() + 1;
        self.overwrite(node, term, from, terms)
    }

    /// Truncates the log at `from`, and appends entries of these terms.
    pub fn overwrite(&mut self, node: usize, term: u64, from: u64, terms: &[u64]) -> &mut Nodes {
        let payload = self.payload;
        let state = &mut self.nodes[node - 1];
        state.log.truncate(usize::try_from(from - state.base.0 - 1).unwrap());
        let mut ents = Vec::new();
        for (idx, &entry_term) in (from..).zip(terms) {
            let before = state.log.last().map_or(ChainHash(0), |&(_, ch)| ch);
            let ch = chain(before, entry_term, payload);
            state.log.push((entry_term, ch));
            ents.push(Entry(idx, entry_term, "cmd".into(), ch));
        }
        self.event(node, term, Append { src: name(node), ents, request_term: None })
    }

    pub fn trunc(&mut self, node: usize, term: u64, from_idx: u64) -> &mut Nodes {
        let state = &mut self.nodes[node - 1];
        state.log.truncate(usize::try_from(from_idx - state.base.0 - 1).unwrap());
        self.event(node, term, Trunc { from_idx, reason: String::new() })
    }

    /// Removes entries without an event. The next `start` or `leader` reveals the loss.
    pub fn lose(&mut self, node: usize, from_idx: u64) -> &mut Nodes {
        let state = &mut self.nodes[node - 1];
        state.log.truncate(usize::try_from(from_idx - state.base.0 - 1).unwrap());
        self
    }

    /// Compacts the entries up to `idx` without an event. The next `start` reveals the snapshot.
    pub fn compact(&mut self, node: usize, idx: u64) -> &mut Nodes {
        let state = &mut self.nodes[node - 1];
        let count = usize::try_from(idx - state.base.0).unwrap();
        state.base = (idx, state.log[count - 1].0);
        state.log.drain(..count);
        self
    }

    /// Syncs the whole log.
    pub fn synced(&mut self, node: usize, term: u64) -> &mut Nodes {
        let idx = self.nodes[node - 1].last();
        self.event(node, term, Synced { idx })
    }

    pub fn apply(&mut self, node: usize, idx: u64, ch: u64) -> &mut Nodes {
        let term = self.nodes[node - 1].term;
        let apply =
            Apply { idx, entry_term: 1, ch: ChainHash(ch), req: None, result: Default::default() };
        self.event(node, term, apply)
    }

    /// Applies the entry at `idx` of the node's log.
    pub(crate) fn apply_own(&mut self, node: usize, idx: u64) -> &mut Nodes {
        let state = &self.nodes[node - 1];
        let (entry_term, ch) = state.log[usize::try_from(idx - state.base.0 - 1).unwrap()];
        let apply = Apply { idx, entry_term, ch, req: None, result: Default::default() };
        self.event(node, self.nodes[node - 1].term, apply)
    }

    pub(crate) fn apply_request(
        &mut self,
        node: usize,
        idx: u64,
        ch: u64,
        client: &str,
        msg_id: u64,
    ) -> &mut Nodes {
        self.apply(node, idx, ch);
        let Some(TraceItem::Event(event)) = self.nodes[node - 1].items.last_mut() else { panic!() };
        let TraceKind::Apply(apply) = &mut event.kind else { panic!() };
        apply.req = Some(RequestId { client: client.into(), msg_id });
        self
    }

    pub(crate) fn apply_duplicate(
        &mut self,
        node: usize,
        idx: u64,
        ch: u64,
        client: &str,
        msg_id: u64,
    ) -> &mut Nodes {
        self.apply_request(node, idx, ch, client, msg_id);
        let Some(TraceItem::Event(event)) = self.nodes[node - 1].items.last_mut() else { panic!() };
        let TraceKind::Apply(apply) = &mut event.kind else { panic!() };
        apply.result = "duplicate".into();
        self
    }

    /// Takes a snapshot of the node's log up to `idx`.
    pub fn take(&mut self, node: usize, idx: u64, state: &str, voters: &[usize]) -> &mut Nodes {
        let log = self.nodes[node - 1].log.get(usize::try_from(idx - 1).unwrap());
        let (snap_term, ch) = log.copied().unwrap_or((0, ChainHash(0)));
        let cfg = voters.iter().copied().map(name).collect();
        let sm_hash = state.into();
        let term = self.nodes[node - 1].term;
        self.event(node, term, Snap { op: "take".into(), idx, snap_term, ch, sm_hash, cfg })
    }

    pub(crate) fn take_raw(
        &mut self,
        node: usize,
        idx: u64,
        snap_term: u64,
        ch: u64,
    ) -> &mut Nodes {
        self.snap(node, "take", idx, snap_term, ch)
    }

    pub(crate) fn install_raw(
        &mut self,
        node: usize,
        idx: u64,
        snap_term: u64,
        ch: u64,
    ) -> &mut Nodes {
        self.snap(node, "install", idx, snap_term, ch)
    }

    pub fn install(&mut self, node: usize, idx: u64) -> &mut Nodes {
        self.snap(node, "install", idx, 1, 1)
    }

    fn snap(&mut self, node: usize, op: &str, idx: u64, snap_term: u64, ch: u64) -> &mut Nodes {
        let term = self.nodes[node - 1].term;
        let (ch, sm_hash, cfg) = (ChainHash(ch), Default::default(), Vec::new());
        self.event(node, term, Snap { op: op.into(), idx, snap_term, ch, sm_hash, cfg })
    }
}

/// The outcomes of all invariants, with the items pushed in the given order.
pub(in crate::invariants) fn judge(
    items: impl IntoIterator<Item = TraceItem>,
    count: usize,
) -> Vec<Outcome> {
    let mut invariants = Invariants::expecting((1..=count).map(name));
    for item in items {
        invariants.push(item);
    }
    invariants.finish().into_iter().map(|finding| finding.outcome).collect()
}

/// The outcomes of all invariants, with or without the promise of exactly-once.
pub(in crate::invariants) fn judge_promising(nodes: &Nodes, promises: bool) -> Vec<Outcome> {
    let names = (1..=nodes.nodes.len()).map(name);
    let mut invariants = Invariants::expecting(names).promising_exactly_once(promises);
    for item in concatenated(nodes) {
        invariants.push(item);
    }
    invariants.finish().into_iter().map(|finding| finding.outcome).collect()
}

/// The traces, concatenated node by node.
pub(in crate::invariants) fn concatenated(nodes: &Nodes) -> Vec<TraceItem> {
    nodes.nodes.iter().flat_map(|node| node.items.iter().cloned()).collect()
}

/// The outcome of one invariant.
pub(in crate::invariants) fn outcome(nodes: &Nodes, invariant: Invariant) -> Outcome {
    let outcomes = judge(concatenated(nodes), nodes.nodes.len());
    let at = Invariant::ALL.iter().position(|&known| known == invariant).unwrap();
    outcomes[at].clone()
}

/// The traces, interleaved as `picks` selects.
pub(in crate::invariants) fn interleaved(
    streams: &[Vec<TraceItem>],
    picks: &[prop::sample::Index],
) -> Vec<TraceItem> {
    let mut queues: Vec<_> = streams.iter().map(|items| items.iter()).collect();
    let mut items = Vec::new();
    for pick in picks.iter().cycle() {
        queues.retain(|queue| queue.len() > 0);
        if queues.is_empty() {
            break;
        }
        let at = pick.index(queues.len());
        items.extend(queues[at].next().cloned());
    }
    items
}

pub(in crate::invariants) fn picks() -> impl Strategy<Value = Vec<prop::sample::Index>> {
    prop::collection::vec(any::<prop::sample::Index>(), 1..50)
}

/// The number of outcomes that are neither valid nor skipped.
pub(in crate::invariants) fn count_not_ok(outcomes: Vec<Outcome>) -> usize {
    let is_ok = |outcome: &Outcome| matches!(outcome, Outcome::Valid | Outcome::Skipped { .. });
    outcomes.iter().filter(|outcome| !is_ok(outcome)).count()
}

pub(in crate::invariants) fn is_violation(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Violation { .. })
}

/// The number of cases per property. For more, run
/// `PROPTEST_CASES=20000 cargo test --release -p whitewater-checker invariants -- --include-ignored`.
pub(in crate::invariants) fn cases(usual: u32) -> u32 {
    std::env::var("PROPTEST_CASES").ok().and_then(|count| count.parse().ok()).unwrap_or(usual)
}

/// Small numbers, and those at the ends of their range.
pub(in crate::invariants) fn number() -> impl Strategy<Value = u64> {
    prop_oneof![0..4u64, Just(u64::MAX), Just(u64::MAX - 1), any::<u64>()]
}
