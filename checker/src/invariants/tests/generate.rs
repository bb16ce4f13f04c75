//! A small abstract Raft that generates correct traces.
//!
//! Each step is a whole exchange of messages, such as an election or a follower's catch-up. Any
//! sequence of steps is a correct run. Runs include log conflicts, snapshots, single-server and
//! joint configuration changes, restarts, and unsynced writes that a crash loses.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use protocol::trace::{
    Append, Apply, Cfg, ChainHash, Commit, Entry, HardState, Head, Leader, Read, RequestId, Snap,
    Start, Step as RoleStep, Synced, TRACE_FORMAT, TraceEvent, TraceKind, Trunc, Vote,
};

use super::TraceItem;
use super::testing::{chain, name};

/// A step: the action, the node, and two parameters.
pub(in crate::invariants) type Step = (u8, usize, u64, u64);

#[derive(Clone, Debug, PartialEq)]
enum Payload {
    Noop,
    Command(u64),
    /// New voters, and the old ones in joint consensus.
    Change(Voters, Voters),
}

type Voters = BTreeSet<usize>;

#[derive(Clone, Debug, PartialEq)]
struct LogEntry {
    term: u64,
    payload: Payload,
    ch: ChainHash,
}

#[derive(Clone, Debug)]
struct Base {
    idx: u64,
    term: u64,
    ch: ChainHash,
    voters: (Voters, Voters),
    /// Index of the change that these voters come from.
    changed_at: u64,
}

#[derive(Clone, Debug)]
struct Node {
    items: Vec<TraceItem>,
    incarnation: u32,
    seq: u64,
    term: u64,
    vote: Option<usize>,
    base: Base,
    log: Vec<LogEntry>,
    /// The end of the durable prefix.
    durable: u64,
    commit: u64,
    applied: u64,
    /// The matched indexes of a leader, and the first index of its term.
    leads: Option<(BTreeMap<usize, u64>, u64)>,
}

/// The cluster. Nodes are numbered from 0; their names from 1.
#[derive(Clone, Debug)]
pub(in crate::invariants) struct Raft {
    nodes: Vec<Node>,
    commands: u64,
    /// For each index, the state's hash once it is applied.
    states: BTreeMap<u64, ChainHash>,
    /// A seeded bug: voters do not compare logs.
    votes_for_any_log: bool,
    /// Allows several leaders per term, ordered by node. Each (term, node) pair is encoded as a
    /// distinct term number.
    orders_leaders_by_node: bool,
}

/// The multiplier for encoded terms: `term * LEADERS_PER_TERM + node number`.
pub(in crate::invariants) const LEADERS_PER_TERM: u64 = 1000;

fn voters_of(count: usize) -> Voters {
    (0..count).collect()
}

impl Node {
    fn last(&self) -> u64 {
        self.base.idx + self.log.len() as u64
    }

    fn get(&self, idx: u64) -> Option<&LogEntry> {
        self.log.get(usize::try_from(idx.checked_sub(self.base.idx)?.checked_sub(1)?).unwrap())
    }

    fn term_at(&self, idx: u64) -> Option<u64> {
        if idx == self.base.idx { Some(self.base.term) } else { self.get(idx).map(|it| it.term) }
    }

    fn last_term(&self) -> u64 {
        self.term_at(self.last()).unwrap()
    }

    fn ch(&self, idx: u64) -> ChainHash {
        if idx == self.base.idx { self.base.ch } else { self.get(idx).unwrap().ch }
    }

    /// The configuration in force up to an index, and the index of its entry.
    fn voters_at(&self, idx: u64) -> (u64, (Voters, Voters)) {
        let mut found = (self.base.changed_at, self.base.voters.clone());
        for (at, entry) in (self.base.idx + 1..=idx).zip(&self.log) {
            if let Payload::Change(new, old) = &entry.payload {
                found = (at, (new.clone(), old.clone()));
            }
        }
        found
    }

    fn voters(&self) -> (u64, (Voters, Voters)) {
        self.voters_at(self.last())
    }

    fn trace(&mut self, node: usize, kind: impl Into<TraceKind>) {
        let head = Head {
            v: TRACE_FORMAT,
            node: name(node + 1),
            inc: self.incarnation,
            seq: self.seq,
            t_ns: 0,
            term: self.term,
        };
        self.seq += 1;
        self.items.push(TraceItem::Event(TraceEvent { head, kind: kind.into() }));
    }

    fn hard(&mut self, node: usize) {
        let vote = self.vote.map(|vote| name(vote + 1));
        self.trace(node, HardState { vote });
    }

    fn entry(&self, idx: u64) -> Entry {
        let entry = self.get(idx).unwrap();
        let kind = match entry.payload {
            Payload::Noop => "noop",
            Payload::Command(_) => "cmd",
            Payload::Change(..) => "cfg",
        };
        Entry(idx, entry.term, kind.into(), entry.ch)
    }

    fn trace_cfg(&mut self, node: usize) {
        let (idx, (voters, old)) = self.voters();
        let names = |set: Voters| set.into_iter().map(|node| name(node + 1)).collect();
        let (voters, voters_old) = (names(voters), names(old));
        self.trace(node, Cfg { idx, voters, voters_old, learners: Vec::new() });
    }

    fn append(&mut self, node: usize, src: usize, entries: Vec<LogEntry>) {
        let from = self.last() + 1;
        let has_change = entries.iter().any(|entry| matches!(entry.payload, Payload::Change(..)));
        self.log.extend(entries);
        let ents = (from..=self.last()).map(|idx| self.entry(idx)).collect();
        self.trace(node, Append { src: name(src + 1), ents, request_term: None });
        if has_change {
            self.trace_cfg(node);
        }
    }

    fn sync(&mut self, node: usize) {
        if self.durable < self.last() {
            self.durable = self.last();
            self.trace(node, Synced { idx: self.durable });
        }
    }

    /// Enters a later term.
    fn enter(&mut self, node: usize, term: u64) {
        if term > self.term {
            (self.term, self.vote) = (term, None);
            if self.leads.take().is_some() {
                self.trace(node, RoleStep { role: "follower".into(), reason: String::new() });
            }
            self.hard(node);
        }
    }
}

fn is_quorum((new, old): &(Voters, Voters), nodes: &Voters) -> bool {
    let has_majority = |set: &Voters| set.intersection(nodes).count() > set.len() / 2;
    has_majority(new) && (old.is_empty() || has_majority(old))
}

impl Raft {
    /// A cluster of `count` nodes, of which the first `voting` are the initial voters.
    pub fn new(count: usize, voting: usize) -> Raft {
        let base = Base {
            idx: 0,
            term: 0,
            ch: ChainHash(0),
            voters: (voters_of(voting), Voters::new()),
            changed_at: 0,
        };
        let node = Node {
            items: Vec::new(),
            incarnation: 0,
            seq: 0,
            term: 0,
            vote: None,
            base,
            log: Vec::new(),
            durable: 0,
            commit: 0,
            applied: 0,
            leads: None,
        };
        let mut raft = Raft {
            nodes: vec![node; count],
            commands: 0,
            states: BTreeMap::new(),
            votes_for_any_log: false,
            orders_leaders_by_node: false,
        };
        for node in 0..count {
            raft.start(node);
        }
        raft
    }

    /// Enables a seeded bug: from now on, voters do not compare logs.
    pub(crate) fn vote_for_any_log(&mut self) {
        self.votes_for_any_log = true;
    }

    /// Makes candidates encode their node number in their next term.
    pub(crate) fn order_leaders_by_node(&mut self) {
        self.orders_leaders_by_node = true;
    }

    /// The items of each node.
    pub fn items(&self) -> Vec<Vec<TraceItem>> {
        self.nodes.iter().map(|node| node.items.clone()).collect()
    }

    pub(crate) fn items_of(&self, node: usize) -> &[TraceItem] {
        &self.nodes[node].items
    }

    pub fn step(&mut self, (action, node, a, b): Step) {
        let node = node % self.nodes.len();
        match action % 16 {
            0 => self.elect(node, a),
            1..=4 => self.replicate(node, a, b),
            5 | 6 => self.propose(node),
            7 | 8 => self.commit(node),
            9 => self.nodes[node].sync(node),
            10 => self.apply(node, a),
            11 => self.snapshot(node, a),
            12 => self.change(node, a, b),
            13 => self.restart(node, a, b),
            14 => self.read(node, a),
            _ => {
                // A full round of a healthy cluster.
                self.propose(node);
                for to in 0..self.nodes.len() {
                    self.replicate(node, to as u64, 0);
                }
                self.nodes[node].sync(node);
                self.commit(node);
                self.apply(node, 9);
            }
        }
    }

    fn start(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let tail: Vec<Entry> =
            (node.base.idx + 1..=node.last()).map(|idx| node.entry(idx)).collect();
        let (changed_at, (voters, _)) = node.voters();
        let start = Start {
            vote: node.vote.map(|vote| name(vote + 1)),
            first: node.base.idx + 1,
            last: node.last(),
            last_term: node.last_term(),
            commit: 0,
            applied: node.base.idx,
            snap_idx: node.base.idx,
            snap_term: node.base.term,
            tail,
            cfg: voters.into_iter().map(|voter| name(voter + 1)).collect(),
        };
        node.trace(at, start);
        if changed_at > 0 {
            node.trace_cfg(at);
        }
    }

    fn elect(&mut self, at: usize, reachable: u64) {
        let candidate = &mut self.nodes[at];
        let (_, voters) = candidate.voters();
        if candidate.leads.is_some() || !(voters.0.contains(&at) || voters.1.contains(&at)) {
            return;
        }
        candidate.term = if self.orders_leaders_by_node {
            (candidate.term / LEADERS_PER_TERM + 1) * LEADERS_PER_TERM + at as u64 + 1
        } else {
            candidate.term + 1
        };
        candidate.vote = Some(at);
        let (term, last, last_term) = (candidate.term, candidate.last(), candidate.last_term());
        candidate.trace(at, RoleStep { role: "candidate".into(), reason: String::new() });
        candidate.hard(at);
        let vote = |granted: bool| Vote {
            cand: name(at + 1),
            granted,
            pre: false,
            cand_last_term: last_term,
            cand_last_idx: last,
        };
        candidate.trace(at, vote(true));
        let mut granted_by = Voters::from([at]);
        for to in voters.0.union(&voters.1).copied().filter(|to| *to != at) {
            let voter = &mut self.nodes[to];
            if reachable & (1 << to) == 0 || voter.term > term {
                continue;
            }
            voter.enter(to, term);
            let is_free = voter.vote.is_none() || voter.vote == Some(at);
            let granted = is_free
                && voter.leads.is_none()
                && (self.votes_for_any_log
                    || (last_term, last) >= (voter.last_term(), voter.last()));
            if granted && voter.vote.is_none() {
                voter.vote = Some(at);
                voter.hard(to);
            }
            voter.trace(to, vote(granted));
            if granted {
                granted_by.insert(to);
            }
        }
        if !is_quorum(&voters, &granted_by) {
            return;
        }
        let leader = &mut self.nodes[at];
        leader.leads = Some((BTreeMap::new(), last + 1));
        leader.trace(at, RoleStep { role: "leader".into(), reason: String::new() });
        let granted_by = granted_by.into_iter().map(|voter| name(voter + 1)).collect();
        leader.trace(at, Leader { last, last_term, granted_by });
        self.append_own(at, Payload::Noop);
    }

    fn append_own(&mut self, at: usize, payload: Payload) {
        let leader = &mut self.nodes[at];
        let number = match &payload {
            Payload::Noop => 0,
            Payload::Command(number) => *number,
            Payload::Change(new, old) => {
                new.iter().chain(old).fold(7, |hash, node| hash * 31 + *node as u64)
            }
        };
        let term = leader.term;
        let ch = chain(leader.ch(leader.last()), term, number);
        leader.append(at, at, vec![LogEntry { term, payload, ch }]);
    }

    fn propose(&mut self, at: usize) {
        if self.nodes[at].leads.is_some() {
            self.commands += 1;
            self.append_own(at, Payload::Command(self.commands));
        }
    }

    fn replicate(&mut self, at: usize, to: u64, how: u64) {
        let to = usize::try_from(to).unwrap() % self.nodes.len();
        // Avoids cloning the leader's long trace.
        let items = std::mem::take(&mut self.nodes[at].items);
        let leader = self.nodes[at].clone();
        self.nodes[at].items = items;
        let follower = &mut self.nodes[to];
        if to == at || leader.leads.is_none() || follower.term > leader.term {
            return;
        }
        follower.enter(to, leader.term);
        // Find the last index at which the logs agree.
        let mut shared = follower.last().min(leader.last());
        while shared > follower.base.idx
            && shared > leader.base.idx
            && follower.term_at(shared) != leader.term_at(shared)
        {
            shared -= 1;
        }
        // The logs may diverge within the leader's snapshot.
        if shared < leader.base.idx || follower.term_at(shared) != leader.term_at(shared) {
            self.install(&leader, to);
            return;
        }
        if shared < follower.base.idx {
            return;
        }
        let next = shared + 1;
        if follower.get(next).is_some() && leader.get(next).is_some() {
            assert!(next > follower.commit, "a committed entry is never removed");
            let keep = usize::try_from(shared - follower.base.idx).unwrap();
            follower.log.truncate(keep);
            follower.durable = follower.durable.min(shared);
            follower.trace(to, Trunc { from_idx: next, reason: String::new() });
            if follower.base.changed_at > 0 || follower.voters().0 > 0 {
                follower.trace_cfg(to);
            }
        }
        let count = if how % 4 == 1 { 1 } else { u64::MAX };
        let upto = leader.last().min(shared.saturating_add(count));
        let entries: Vec<LogEntry> =
            (next..=upto).map(|idx| leader.get(idx).unwrap().clone()).collect();
        if !entries.is_empty() {
            follower.append(to, at, entries);
        }
        let matched = upto.max(shared);
        let commit = leader.commit.min(matched);
        if commit > follower.commit {
            follower.commit = commit;
            let src = name(at + 1);
            follower.trace(to, Commit { idx: commit, src, matched: BTreeMap::new() });
        }
        if how % 4 == 2 {
            return;
        }
        follower.sync(to);
        let (known, _) = self.nodes[at].leads.as_mut().unwrap();
        let known = known.entry(to).or_default();
        *known = (*known).max(matched);
    }

    fn install(&mut self, leader: &Node, to: usize) {
        let base = leader.base.clone();
        let sm_hash = self.states[&base.idx].to_string();
        let follower = &mut self.nodes[to];
        if base.idx <= follower.applied {
            return;
        }
        let keeps = follower.term_at(base.idx) == Some(base.term);
        let kept = if keeps { follower.last() } else { base.idx };
        let log = (base.idx + 1..=kept).map(|idx| follower.get(idx).unwrap().clone()).collect();
        follower.log = log;
        follower.durable = follower.durable.clamp(base.idx, kept);
        follower.applied = base.idx;
        let voters = base.voters.0.iter().map(|voter| name(voter + 1)).collect();
        follower.trace(to, snap("install", &base, sm_hash, voters));
        follower.base = base;
        if follower.voters().0 > 0 {
            follower.trace_cfg(to);
        }
    }

    fn commit(&mut self, at: usize) {
        let leader = &mut self.nodes[at];
        let Some((mut matched, _)) = leader.leads.clone() else { return };
        matched.insert(at, leader.durable);
        let (_, voters) = leader.voters();
        for idx in (leader.commit + 1..=leader.last()).rev() {
            let holders = matched.iter().filter(|(_, to)| **to >= idx).map(|(at, _)| *at).collect();
            if leader.term_at(idx) == Some(leader.term) && is_quorum(&voters, &holders) {
                leader.commit = idx;
                let matched = matched.into_iter().map(|(at, idx)| (name(at + 1), idx)).collect();
                leader.trace(at, Commit { idx, src: name(at + 1), matched });
                return;
            }
        }
    }

    fn apply(&mut self, at: usize, count: u64) {
        let node = &mut self.nodes[at];
        let upto = node.commit.min(node.applied + count);
        for idx in node.applied + 1..=upto {
            let entry = node.get(idx).unwrap().clone();
            let req = match entry.payload {
                Payload::Command(msg_id) => Some(RequestId { client: NodeId::new("c1"), msg_id }),
                _ => None,
            };
            let before = idx.checked_sub(1).and_then(|before| self.states.get(&before));
            let before = before.copied().unwrap_or(ChainHash(1));
            self.states.entry(idx).or_insert(chain(before, 3, entry.ch.0));
            let (entry_term, ch) = (entry.term, entry.ch);
            node.trace(at, Apply { idx, entry_term, ch, req, result: Default::default() });
        }
        node.applied = upto.max(node.applied);
    }

    fn snapshot(&mut self, at: usize, keep: u64) {
        let node = &mut self.nodes[at];
        // Compaction removes every entry that the snapshot covers.
        if node.applied <= node.base.idx || keep % 4 == 3 {
            return;
        }
        let idx = node.applied;
        let (changed_at, voters) = node.voters_at(idx);
        let base = Base {
            idx,
            term: node.term_at(idx).unwrap(),
            ch: node.ch(idx),
            voters: voters.clone(),
            changed_at,
        };
        let names = voters.0.iter().map(|voter| name(voter + 1)).collect();
        node.trace(at, snap("take", &base, self.states[&idx].to_string(), names));
        node.log.drain(..usize::try_from(idx - node.base.idx).unwrap());
        node.base = base;
        node.durable = node.durable.max(idx);
    }

    fn change(&mut self, at: usize, a: u64, b: u64) {
        let leader = &self.nodes[at];
        let Some((_, first)) = &leader.leads else { return };
        let (changed_at, (new, old)) = leader.voters();
        if leader.commit < changed_at || leader.commit < *first {
            return;
        }
        let count = self.nodes.len();
        let pick = usize::try_from(a).unwrap() % count;
        let payload = if !old.is_empty() {
            Payload::Change(new, Voters::new())
        } else if b.is_multiple_of(2) {
            let mut changed = new.clone();
            if !changed.remove(&pick) {
                changed.insert(pick);
            }
            Payload::Change(changed, Voters::new())
        } else {
            let changed = (0..count).filter(|node| (a ^ (b >> 1)) & (1 << node) != 0);
            Payload::Change(changed.chain([pick]).collect(), new)
        };
        if matches!(&payload, Payload::Change(new, _) if !new.is_empty()) {
            self.append_own(at, payload);
        }
    }

    fn restart(&mut self, at: usize, a: u64, b: u64) {
        let node = &mut self.nodes[at];
        // A crash loses any suffix of the unsynced entries.
        let unsynced = node.last() - node.durable;
        let lost = if unsynced == 0 { 0 } else { a % (unsynced + 1) };
        let keep = usize::try_from(node.last() - lost - node.base.idx).unwrap();
        node.log.truncate(keep);
        node.durable = node.last();
        // A crash may also lose a follower's last `apply` or `commit` event, on which nothing
        // depends.
        let is_idle = |item: &TraceItem| {
            matches!(
                item,
                TraceItem::Event(TraceEvent {
                    kind: TraceKind::Apply(_) | TraceKind::Commit(_),
                    ..
                })
            )
        };
        if node.leads.is_none() && b.is_multiple_of(2) && node.items.last().is_some_and(is_idle) {
            node.items.pop();
        }
        node.incarnation += 1;
        node.seq = 0;
        node.leads = None;
        node.commit = node.base.idx;
        node.applied = node.base.idx;
        self.start(at);
    }

    fn read(&mut self, at: usize, reachable: u64) {
        let leader = &self.nodes[at];
        let Some((_, first)) = leader.leads.clone() else { return };
        let (_, voters) = leader.voters();
        let term = leader.term;
        if leader.commit < first || leader.applied < leader.commit {
            return;
        }
        let follows = |node: &usize| {
            *node == at || reachable & (1 << node) != 0 && self.nodes[*node].term <= term
        };
        let acks: Voters = voters.0.union(&voters.1).copied().filter(follows).collect();
        if !is_quorum(&voters, &acks) {
            return;
        }
        for &to in acks.iter().filter(|to| **to != at) {
            self.nodes[to].enter(to, term);
        }
        let acks = acks.into_iter().map(|node| name(node + 1)).collect();
        let idx = self.nodes[at].commit;
        let read = Read { mode: "index".into(), ctx: Default::default(), idx, acks };
        self.nodes[at].trace(at, read);
    }
}

fn snap(op: &str, base: &Base, sm_hash: String, cfg: Vec<NodeId>) -> Snap {
    Snap {
        op: op.into(),
        idx: base.idx,
        snap_term: base.term,
        ch: base.ch,
        sm_hash: sm_hash.into(),
        cfg,
    }
}
