//! Checks Raft's properties on a simulated cluster, independently of the `checker` crate.
//!
//! The oracle trusts disks, messages and entry contents, but not a node's commit index. It counts
//! an entry as committed once a quorum has made the entry durable during the entry's own term. A
//! quorum is required in the configuration in force at that entry, and in every later configuration
//! in the log.

use std::collections::BTreeMap;

use protocol::NodeId;
use protocol::trace::{Cfg, ChainHash, Snap, Start, TraceKind};
use whitewater_raft::bugs::Bugs;
use whitewater_raft::core::{
    Answer, AppendResult, Campaign, Change, Command, Message, MessageBody, Outcome, RequestToken,
    Restored, Store, Term,
};

/// A property that the oracle checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    ElectionSafety,
    LogMatching,
    LeaderCompleteness,
    StateMachineSafety,
    /// Snapshots at one index have the same state, and match the applied log.
    SnapshotMatching,
    Linearizable,
    /// A command takes effect at most once, however often it is retried.
    ExactlyOnce,
    /// No message depends on state that is not yet durable.
    DurableBeforeSent,
    /// Term and commit index never decrease within an incarnation.
    Monotonic,
    /// A healed cluster serves, and all its members catch up.
    Liveness,
}

#[derive(Clone, Debug)]
pub enum Op {
    Read,
    Change(Change),
}

type Entries = Vec<(u64, ChainHash)>;

#[derive(Clone, Debug, Default)]
struct View {
    /// The node's log according to its trace, from index 1, including compacted entries.
    log: Entries,
    term: u64,
    commit: u64,
    applied: u64,
}

#[derive(Debug)]
struct Invocation {
    op: Op,
    /// The highest log index that any reply reflected before this operation was invoked.
    floor: u64,
    /// The number of attempts that were not rejected.
    open: u32,
}

/// The voter sets of a configuration. A quorum is a majority of each set.
type Sets = Vec<Vec<NodeId>>;

#[derive(Debug)]
pub struct Oracle {
    first: Sets,
    /// The traced configurations, by the index and chain hash of their entries.
    configurations: BTreeMap<(u64, ChainHash), Sets>,
    pub broken: BTreeMap<Property, String>,
    views: BTreeMap<NodeId, View>,
    /// Each term's leader, and its log at election.
    leaders: BTreeMap<u64, (NodeId, Entries)>,
    votes: BTreeMap<(NodeId, u64), NodeId>,
    hashes: BTreeMap<(u64, u64), ChainHash>,
    /// By term and node: the last entry of that term that the node synced during the term.
    durable: BTreeMap<u64, BTreeMap<NodeId, u64>>,
    /// Committed entries, and the term in which they were committed.
    committed: Vec<(u64, ChainHash, u64)>,
    /// The chain hashes of applied entries, from index 1.
    applied: Vec<ChainHash>,
    /// Snapshot state hashes, by index.
    snapshots: BTreeMap<u64, String>,
    invocations: BTreeMap<u64, Invocation>,
    /// Maps request tokens to operation ids.
    ids: BTreeMap<u64, u64>,
    /// Index and outcome of each applied command.
    outcomes: BTreeMap<u64, (u64, Outcome)>,
    /// The value written by each successful command, by index.
    changes: BTreeMap<u64, serde_json::Value>,
    model: Store,
    floor: u64,
    pub answered_reads: usize,
    pub answered_changes: usize,
}

impl Oracle {
    pub fn new(voters: Vec<NodeId>) -> Oracle {
        Oracle {
            first: vec![voters],
            configurations: BTreeMap::new(),
            broken: BTreeMap::new(),
            views: BTreeMap::new(),
            leaders: BTreeMap::new(),
            votes: BTreeMap::new(),
            hashes: BTreeMap::new(),
            durable: BTreeMap::new(),
            committed: Vec::new(),
            applied: Vec::new(),
            snapshots: BTreeMap::new(),
            invocations: BTreeMap::new(),
            ids: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            changes: BTreeMap::new(),
            model: Store::default(),
            floor: 0,
            answered_reads: 0,
            answered_changes: 0,
        }
    }

    pub fn violate(&mut self, property: Property, what: impl Into<String>) {
        self.broken.entry(property).or_insert_with(|| what.into());
    }

    pub fn on_trace(&mut self, node: &NodeId, term: Term, kind: &TraceKind) {
        let term = term.0;
        if let TraceKind::Start(start) = kind {
            return self.on_start(node, term, start);
        }
        let view = self.views.entry(node.clone()).or_default();
        if term < view.term {
            let what = format!("{node}: term {term} after {}", view.term);
            return self.violate(Property::Monotonic, what);
        }
        view.term = term;
        match kind {
            TraceKind::Vote(vote) if vote.granted && !vote.pre => {
                let first = self.votes.entry((node.clone(), term)).or_insert(vote.cand.clone());
                if *first != vote.cand {
                    let what = format!("{node} votes for {first} and {} in {term}", vote.cand);
                    self.violate(Property::ElectionSafety, what);
                }
            }
            TraceKind::Leader(_) => self.on_leader(node, term),
            TraceKind::Append(append) => {
                // An appended entry need not directly follow the oracle's copy of the log. The
                // entry's index is lower if the node truncated its log without a trace event, and
                // higher only if the node is buggy.
                let mut log = std::mem::take(&mut view.log);
                for entry in &append.ents {
                    log.truncate(entry.0 as usize - 1);
                    self.fill_committed(&mut log, entry.0 - 1);
                    log.push((entry.1, entry.3));
                    self.match_entry(entry.0, entry.1, entry.3);
                }
                self.views.get_mut(node).expect("was entered above").log = log;
            }
            TraceKind::Trunc(trunc) => view.log.truncate(trunc.from_idx as usize - 1),
            TraceKind::Synced(synced) => self.on_synced(node, term, synced.idx),
            TraceKind::Commit(commit) => {
                if commit.idx <= view.commit {
                    let what = format!("{node}: commit {} after {}", commit.idx, view.commit);
                    self.violate(Property::Monotonic, what);
                } else {
                    view.commit = commit.idx;
                }
            }
            TraceKind::Apply(apply) => {
                let id = apply.req.as_ref().map(|req| req.msg_id);
                self.on_apply(node, apply.idx, apply.ch, id, apply.result == "duplicate");
            }
            TraceKind::Snap(snap) => self.on_snapshot(node, snap),
            TraceKind::Cfg(cfg) => self.on_configuration(node, cfg),
            _ => {}
        }
    }

    fn match_entry(&mut self, index: u64, term: u64, hash: ChainHash) {
        let first = *self.hashes.entry((index, term)).or_insert(hash);
        if first != hash {
            self.violate(Property::LogMatching, format!("two entries {index} of term {term}"));
        }
    }

    fn on_start(&mut self, node: &NodeId, term: u64, start: &Start) {
        let mut log = self.views.get(node).map_or_default(|view| view.log.clone());
        self.fill_committed(&mut log, start.first - 1);
        log.truncate(start.first as usize - 1);
        log.extend(start.tail.iter().map(|entry| (entry.1, entry.3)));
        for entry in &start.tail {
            self.match_entry(entry.0, entry.1, entry.3);
        }
        let view = View { log, term, applied: start.applied, commit: start.commit };
        self.views.insert(node.clone(), view);
    }

    /// Extends `log` to index `to` with committed entries, which a snapshot covers.
    fn fill_committed(&self, log: &mut Entries, to: u64) {
        for index in log.len()..to as usize {
            let entry = self.committed.get(index).map(|entry| (entry.0, entry.1));
            log.push(entry.unwrap_or((0, ChainHash(0))));
        }
    }

    fn on_snapshot(&mut self, node: &NodeId, snap: &Snap) {
        let state = snap.sm_hash.to_string();
        let first = self.snapshots.entry(snap.idx).or_insert_with(|| state.clone());
        if *first != state {
            let what = format!("{node} has another state at {} than others", snap.idx);
            self.violate(Property::SnapshotMatching, what);
        }
        if self.applied.get(snap.idx as usize - 1).is_some_and(|hash| *hash != snap.ch) {
            let what = format!("{node}: a snapshot to {} of another log", snap.idx);
            self.violate(Property::SnapshotMatching, what);
        }
        if snap.op != "install" {
            return;
        }
        let mut log = std::mem::take(&mut self.views.get_mut(node).expect("it runs").log);
        let last = (snap.snap_term, snap.ch);
        let holds = |log: &Entries| log.get(snap.idx as usize - 1) == Some(&last);
        if !holds(&log) {
            // By Log Matching, any log that holds the snapshot's last entry also holds all the
            // entries that the snapshot covers.
            let other = self.views.values().map(|view| &view.log).find(|log| holds(log));
            log = other.map_or(Vec::new(), |log| log[..snap.idx as usize].to_vec());
        }
        self.fill_committed(&mut log, snap.idx);
        let view = self.views.get_mut(node).expect("it runs");
        view.log = log;
        view.commit = view.commit.max(snap.idx);
        let before = std::mem::replace(&mut view.applied, snap.idx);
        if snap.idx < before {
            let what = format!("{node}: a snapshot to {} after {before} was applied", snap.idx);
            self.violate(Property::StateMachineSafety, what);
        }
    }

    fn on_configuration(&mut self, node: &NodeId, cfg: &Cfg) {
        let index = cfg.idx as usize;
        let held = index.checked_sub(1).and_then(|at| self.views[node].log.get(at));
        if let Some(&(_, hash)) = held {
            let sets = [&cfg.voters, &cfg.voters_old].into_iter().filter(|set| !set.is_empty());
            self.configurations.entry((cfg.idx, hash)).or_insert(sets.cloned().collect());
        }
    }

    fn on_leader(&mut self, node: &NodeId, term: u64) {
        let log = self.views[node].log.clone();
        let (first, _) = self.leaders.entry(term).or_insert((node.clone(), log));
        if first != node {
            let what = format!("{first} and {node} both lead term {term}");
            self.violate(Property::ElectionSafety, what);
        }
        self.check_completeness(0);
    }

    /// Records a node's durable entries of the current term, and derives the committed prefix
    /// (section 5.4.2).
    fn on_synced(&mut self, node: &NodeId, term: u64, idx: u64) {
        let log = &self.views[node].log;
        let Some(last) =
            log[..log.len().min(idx as usize)].iter().rposition(|entry| entry.0 == term)
        else {
            return;
        };
        let holders = self.durable.entry(term).or_default();
        holders.insert(node.clone(), last as u64 + 1);
        // This log's configurations, including the initial one.
        let mut in_log = vec![(0, &self.first)];
        in_log.extend(self.configurations.iter().filter_map(|(&(index, hash), sets)| {
            let is_held = log.get(index as usize - 1).is_some_and(|entry| entry.1 == hash);
            is_held.then_some((index, sets))
        }));
        let is_committed = |index: u64| {
            let in_force = in_log.iter().rposition(|(from, _)| *from <= index).unwrap_or(0);
            in_log[in_force..].iter().flat_map(|(_, sets)| sets.iter()).all(|set| {
                let has = |id: &&NodeId| holders.get(id).is_some_and(|&held| held >= index);
                2 * set.iter().filter(has).count() > set.len()
            })
        };
        let from = self.committed.len();
        let shared = holders.values().copied().filter(|&index| is_committed(index)).max();
        let Some(shared) = shared.filter(|&shared| shared as usize > from) else { return };
        let new = log.iter().take(shared as usize).skip(from);
        self.committed.extend(new.map(|&(entry_term, hash)| (entry_term, hash, term)));
        self.check_completeness(from);
    }

    /// Leader Completeness: the leaders of all later terms hold a committed entry.
    fn check_completeness(&mut self, from: usize) {
        let mut missing = None;
        for (index, (_, hash, term)) in self.committed.iter().enumerate().skip(from) {
            for (leader_term, (leader, log)) in self.leaders.range(term + 1..) {
                if log.get(index).is_none_or(|entry| entry.1 != *hash) {
                    missing = Some(format!(
                        "{leader}, leader of {leader_term}, lacks entry {} committed in {term}",
                        index + 1
                    ));
                }
            }
        }
        if let Some(missing) = missing {
            self.violate(Property::LeaderCompleteness, missing);
        }
    }

    fn on_apply(
        &mut self,
        node: &NodeId,
        index: u64,
        hash: ChainHash,
        id: Option<u64>,
        is_duplicate: bool,
    ) {
        let view = self.views.get_mut(node).expect("was entered above");
        let before = std::mem::replace(&mut view.applied, index);
        if index != before + 1 {
            self.violate(Property::StateMachineSafety, format!("{node}: {index} after {before}"));
        }
        match self.applied.get(index as usize - 1) {
            Some(first) if *first != hash => {
                let what = format!("{node} applies another entry at {index}");
                return self.violate(Property::StateMachineSafety, what);
            }
            None if index as usize > self.applied.len() + 1 => {
                let what = format!("{node} applies {index}, before which nobody applied anything");
                return self.violate(Property::StateMachineSafety, what);
            }
            _ => {}
        }
        let is_first = self.applied.len() < index as usize;
        if is_first {
            self.applied.push(hash);
        }
        let Some(id) = id else { return };
        let taken = self.outcomes.get(&id).map(|(taken, _)| *taken);
        if !is_duplicate && taken.is_some_and(|taken| taken != index) {
            let what =
                format!("{node}: {id} took effect at {taken:?}, and does so again at {index}");
            return self.violate(Property::ExactlyOnce, what);
        }
        if !is_first || is_duplicate {
            return;
        }
        if self.invocations[&id].open == 0 {
            let what = format!("request {id} was refused and then applied");
            self.violate(Property::Linearizable, what);
        }
        if let Op::Change(change) = self.invocations[&id].op.clone() {
            let outcome = self.model.apply(&change, Bugs::NONE);
            if matches!(outcome, Outcome::Written | Outcome::Swapped)
                && let Change::Write { value, .. } | Change::Cas { to: value, .. } = change
            {
                self.changes.insert(index, value);
            }
            self.outcomes.insert(id, (index, outcome));
        }
    }

    /// Records an invocation or a retry.
    pub fn on_invoke(&mut self, token: RequestToken, id: u64, op: Op) {
        self.ids.insert(token.0, id);
        let floor = self.floor;
        self.invocations.entry(id).or_insert(Invocation { op, floor, open: 0 }).open += 1;
    }

    /// Checks a reply against real-time order. A command's index must exceed its operation's
    /// `floor`, and a read must reflect every write up to its `floor`.
    pub fn on_answer(&mut self, token: RequestToken, answer: &Answer) {
        let id = self.ids[&token.0];
        let invocations = self.invocations.get_mut(&id).expect("it was asked");
        let floor = invocations.floor;
        match answer {
            Answer::NotLeader { .. } | Answer::Overloaded | Answer::Transferring { .. } => {
                invocations.open -= 1;
                if invocations.open == 0 && self.outcomes.contains_key(&id) {
                    let what = format!("request {id} was applied and then refused");
                    self.violate(Property::Linearizable, what);
                }
            }
            Answer::Applied(outcome) => {
                self.answered_changes += 1;
                match self.outcomes.get(&id) {
                    Some((index, expected)) if expected == outcome && *index > floor => {
                        self.floor = self.floor.max(*index);
                    }
                    other => {
                        let what = format!("{id}: {outcome:?}, not {other:?} after {floor}");
                        self.violate(Property::Linearizable, what);
                    }
                }
            }
            Answer::Read(value) => {
                self.answered_reads += 1;
                let newest = self.changes.range(..=floor).next_back();
                let newest = newest.map(|(index, _)| *index).unwrap_or(0);
                let seen = match value {
                    None => Some(0),
                    Some(value) => {
                        let mut changes = self.changes.iter();
                        changes.find(|(_, left)| *left == value).map(|(index, _)| *index)
                    }
                };
                match seen {
                    Some(seen) if seen >= newest => self.floor = self.floor.max(seen),
                    seen => {
                        let what = format!("a read saw {seen:?}, older than change {newest}");
                        self.violate(Property::Linearizable, what);
                    }
                }
            }
            _ => {}
        }
    }

    /// Checks a message against `disk`, the state that would survive power loss now.
    pub fn on_send(&mut self, node: &NodeId, to: &NodeId, message: &Message, disk: &Restored) {
        let mut is_durable = disk.term == message.term;
        let covered = disk.snapshot.as_ref().map_or(0, |snapshot| snapshot.last.index.0);
        is_durable &= match &message.body {
            MessageBody::RequestVote { kind: Campaign::PreVote, .. } => true,
            MessageBody::RequestVote { .. } => disk.vote.as_ref() == Some(node),
            MessageBody::Vote { granted: true, pre: false } => disk.vote.as_ref() == Some(to),
            MessageBody::AppendReply { result: AppendResult::Matched(index), .. } => {
                disk.last_index().0.max(covered) >= index.0
            }
            _ => true,
        };
        if !is_durable {
            let what = format!("{node} sends {message:?} with term {} on disk", disk.term);
            self.violate(Property::DurableBeforeSent, what);
        }
    }
}

/// A command whose `msg_id` is the operation id.
pub fn command(id: u64, change: Change) -> Command {
    Command::new(NodeId::new(format!("c{}", id % 5)), id, change)
}
