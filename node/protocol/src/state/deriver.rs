//! Derives trace events from the difference between two state lines.
//!
//! Anything may have happened between two lines, so the events take the most innocent order: the
//! node steps down before it truncates, truncates before it votes, receives older entries before
//! it wins, and commits before it changes its configuration.
//!
//! Only the node's own lines are used. The `ch` of an entry therefore covers its term and payload,
//! but not its predecessor, which a snapshot may hide. The checker links the entries itself.
//!
//! Cost: linear in the line, and memory for the entries after the node's snapshot.

use std::collections::{BTreeMap, VecDeque};

use serde_json::Value as Json;

use super::{Fields, StateEntry, StateLine};
use crate::NodeId;
use crate::trace::{
    Append, Apply, Cfg, ChainHash, Commit, Entry, HardState, Leader, Snap, Start, Step, Synced,
    TraceKind, Trunc, Vote,
};

/// The `src` of a follower's derived events.
pub const UNNAMED_LEADER: &str = "a leader";

/// The state of one incarnation of a node, as of its last usable line.
#[derive(Debug)]
pub struct Deriver {
    node: NodeId,
    unnamed: NodeId,
    is_first_incarnation: bool,
    next_seq: u64,
    /// Lines are missing, so the uncommitted entries of `log` may be outdated.
    is_behind: bool,
    /// The last usable line, without its entries.
    previous: Option<StateLine>,
    /// The index and term of the snapshot's last entry.
    base: (u64, u64),
    /// No line has listed the entries up to `base`, although no snapshot covers them. The term of
    /// `base` is then only an upper bound.
    is_base_unlisted: bool,
    log: VecDeque<Entry>,
    synced: u64,
    commit: u64,
    applied: u64,
    /// The term that the node leads.
    leading: Option<u64>,
    /// The last term whose candidacy needs no further event.
    campaigned: Option<u64>,
    events: Vec<TraceKind>,
}

impl Deriver {
    /// A deriver that awaits an incarnation's first line.
    pub fn new(node: NodeId, incarnation: u32) -> Deriver {
        Deriver {
            node,
            unnamed: NodeId::new(UNNAMED_LEADER),
            is_first_incarnation: incarnation == 0,
            next_seq: 0,
            is_behind: false,
            previous: None,
            base: (0, 0),
            is_base_unlisted: false,
            log: VecDeque::new(),
            synced: 0,
            commit: 0,
            applied: 0,
            leading: None,
            campaigned: None,
            events: Vec::new(),
        }
    }

    /// Makes it await the line `seq`, because the earlier ones are lost. The log is then known from
    /// the first listed entry on. A `start` event of a line whose `seq` is not 0 says nothing about
    /// a restart, and must not be compared with earlier events.
    #[must_use]
    pub fn resuming_at(self, seq: u64) -> Deriver {
        Deriver { next_seq: seq, is_base_unlisted: seq > 0, ..self }
    }

    /// The events that lead to the next line, all in that line's term, and its defect, if any. With
    /// a defect, the events still prove a violation, but not its absence. A further line with `seq`
    /// 0 reopens the replica, and gives another `start`.
    pub fn push(
        &mut self,
        mut line: StateLine,
        fields: &mut Fields,
    ) -> (Vec<TraceKind>, Option<String>) {
        // A wrapper that never counts its lines must not pass for a series of restarts.
        let has_changed = |it: &StateLine| (it.term, &it.role) != (line.term, &line.role);
        let is_uncounted = self.next_seq == 1
            && line.role == "leader"
            && self.previous.as_ref().is_some_and(has_changed);
        if line.seq == 0 && self.next_seq > 0 && !is_uncounted {
            *self = Deriver::new(self.node.clone(), 1);
        }

        let converted = fields.numbering.convert(&mut line);
        let (seq, expected) = (line.seq, self.next_seq);
        let mut defect = (seq != expected).then(|| format!("came where `seq` {expected} was due"));
        if line.commit > line.last.max(line.snapshot_index) {
            defect = Some(format!("has `commit` {} beyond `last`, {}", line.commit, line.last));
        }

        self.is_behind |= seq != expected;
        if seq >= expected {
            self.next_seq = seq.saturating_add(1);
            if let Err(why) = converted.and_then(|()| self.accept(line, fields)) {
                fields.distrust();
                (self.is_behind, defect) = (true, Some(why));
            }
        }
        (std::mem::take(&mut self.events), defect.map(|why| format!("state line {seq} {why}")))
    }

    fn accept(&mut self, mut line: StateLine, fields: &mut Fields) -> Result<(), String> {
        line.validate()?;
        if self.is_base_unlisted && self.previous.is_some() && line.first() <= self.base.0 {
            *self = Deriver::new(self.node.clone(), 1).resuming_at(self.next_seq);
        }

        let resumes = self.is_base_unlisted && self.previous.is_none();
        let known = if self.is_behind { self.commit.min(self.last()) } else { self.last() };
        let (next, first) = (known.max(line.snapshot_index) + 1, line.first());
        match first > next && !resumes {
            true if self.is_behind => return Ok(()),
            true => {
                return Err(format!(
                    "has the new entries {next} to {} neither in `entries` nor under `snapshot_index`",
                    first - 1
                ));
            }
            false => self.is_behind = false,
        }

        line.voters.sort_unstable();
        line.voters_old.sort_unstable();
        fields.note(&self.node, &line);
        let previous = self.previous.take().unwrap_or_else(|| self.start(&line));
        self.advance(&previous, &line, fields);
        line.entries = Vec::new();
        self.previous = Some(line);
        Ok(())
    }

    /// Emits the durable part of the first line as the recovered state, and returns that part.
    fn start(&mut self, line: &StateLine) -> StateLine {
        self.base = (line.snapshot_index, line.snapshot_term.unwrap_or(0));
        self.is_base_unlisted = line.first() > self.base.0 + 1;
        let (snap_idx, snap_term) = if self.is_base_unlisted { (0, 0) } else { self.base };
        if self.is_base_unlisted {
            self.base = (line.first() - 1, line.term);
        }

        let durable = self.base.0 + 1..=line.synced.unwrap_or(u64::MAX);
        self.log =
            line.entries.iter().filter(|it| durable.contains(&it.index)).map(traced).collect();
        (self.synced, self.commit, self.applied) = (self.last(), snap_idx, snap_idx);
        // A recovered candidacy may have advertised another log.
        self.campaigned = line.vote.is_some().then_some(line.term);

        // The checker takes the voters of a node's first start for the initial ones.
        let is_initial = line.config_index.unwrap_or(0) == 0;
        let voters = |are_wanted| if are_wanted { line.voters.clone() } else { Vec::new() };
        let (last, last_term) = self.end_before(u64::MAX);
        self.emit(Start {
            vote: line.vote.clone(),
            first: self.base.0 + 1,
            last,
            last_term,
            commit: self.commit,
            applied: self.applied,
            snap_idx,
            snap_term,
            tail: self.log.clone().into(),
            cfg: voters(is_initial || !self.is_first_incarnation),
        });

        // After lost lines, a leader without its own vote may be one of an earlier term.
        let may_be_deposed =
            line.seq > 0 && line.role == "leader" && line.vote.as_ref() != Some(&self.node);
        let role = if may_be_deposed { "leader" } else { "follower" }.to_owned();
        let (term, vote) = (line.term, line.vote.clone());
        StateLine { term, vote, role, voters: voters(is_initial), ..StateLine::default() }
    }

    fn advance(&mut self, old: &StateLine, line: &StateLine, fields: &mut Fields) {
        let (term, is_leader) = (line.term, line.role == "leader");
        self.leading.take_if(|led| *led != term || !is_leader);
        let has_led = self.leading.is_some();
        if !is_leader && (line.role != old.role || line.role == "candidate" && term != old.term) {
            self.emit(Step { role: line.role.clone(), reason: String::new() });
        }
        let has_new_vote = (term, &line.vote) != (old.term, &old.vote);
        if has_new_vote {
            self.emit(HardState { vote: line.vote.clone() });
        }

        // After an install, the log at the time of the vote is unknown.
        let retained = self.install(line);
        let candidate = line.vote.clone().filter(|_| has_new_vote && retained.is_none());
        let mut older = self.truncate(line, retained.unwrap_or_default());
        if let Some(candidate) = candidate.filter(|it| *it != self.node) {
            self.vote(candidate, (0, 0));
        }

        let current = older.split_off(older.iter().take_while(|it| it.1 < term).count());
        self.append(older);
        self.elect(old, line, !current.is_empty());
        self.append(current);

        self.advance_indexes(line, has_led);
        self.configure(old, line, fields);
        if let Some(&Entry(idx, snap_term, ..)) = self.at(line.snapshot_index) {
            self.log.drain(..(idx - self.base.0) as usize);
            self.rebase("take", (idx, snap_term));
        }
    }

    /// Installs a new snapshot whose last entry the log lacks. Returns the old entries after it
    /// that the line neither lists nor removes.
    fn install(&mut self, line: &StateLine) -> Option<Vec<Entry>> {
        let (idx, term) = (line.snapshot_index, line.snapshot_term?);
        if idx <= self.base.0 || self.at(idx).is_some_and(|entry| entry.1 == term) {
            return None;
        }
        self.synced = idx;
        self.rebase("install", (idx, term));
        Some(self.log.drain(..).filter(|it| (idx + 1..line.first()).contains(&it.0)).collect())
    }

    fn rebase(&mut self, op: &str, (idx, snap_term): (u64, u64)) {
        (self.base, self.is_base_unlisted) = ((idx, snap_term), false);
        let (op, ch) = (op.to_owned(), ChainHash::UNSAID);
        self.emit(Snap { op, idx, snap_term, ch, sm_hash: Json::Null, cfg: Vec::new() });
    }

    /// Truncates the log at its first difference from the line, and adds the rest to `new`.
    fn truncate(&mut self, line: &StateLine, mut new: Vec<Entry>) -> Vec<Entry> {
        let floor = self.base.0.max(line.snapshot_index);
        let is_known = |entry: &&StateEntry| {
            let is_same = |&Entry(_, term, _, ch): &Entry| {
                term == entry.term
                    && (ch == hash(entry) || entry.hash.is_none() || lacks_payload(term, ch))
            };
            entry.index <= floor || self.at(entry.index).is_some_and(is_same)
        };
        new.extend(line.entries.iter().skip_while(is_known).map(traced));

        let from_idx = new.first().map_or(line.last.max(floor) + 1, |entry| entry.0);
        if from_idx <= self.last() {
            self.log.truncate((from_idx - 1 - self.base.0) as usize);
            self.synced = self.synced.min(from_idx - 1);
            self.emit(Trunc { from_idx, reason: String::new() });
        }
        new
    }

    fn append(&mut self, ents: Vec<Entry>) {
        if !ents.is_empty() {
            self.log.extend(ents.iter().cloned());
            self.emit(Append {
                src: self.source(self.leading.is_some()),
                ents,
                request_term: None,
            });
        }
    }

    fn elect(&mut self, old: &StateLine, line: &StateLine, has_own_entries: bool) {
        // A deposed leader may store the new term, and print it, before it changes its role.
        let has_own_vote = line.vote.as_ref() == Some(&self.node);
        let is_new = old.role != "leader" && (old.term == line.term || has_own_vote);
        let wins = line.role == "leader" && self.leading.is_none() && (is_new || has_own_entries);
        let campaigns = (wins || line.role == "candidate") && has_own_vote;
        if campaigns && self.campaigned.replace(line.term) != Some(line.term) {
            self.vote(self.node.clone(), self.end_before(line.term));
        }

        if wins {
            let (last, last_term) = self.end_before(line.term);
            self.leading = Some(line.term);
            self.emit(Step { role: line.role.clone(), reason: String::new() });
            self.emit(Leader { last, last_term, granted_by: Vec::new() });
        }
    }

    fn vote(&mut self, cand: NodeId, (cand_last_idx, cand_last_term): (u64, u64)) {
        self.emit(Vote { cand, granted: true, pre: false, cand_last_term, cand_last_idx });
    }

    /// A snapshot is durable, committed and applied, even if the line's indexes lag behind it.
    fn advance_indexes(&mut self, line: &StateLine, has_led: bool) {
        let floor = line.snapshot_index;
        let idx = line.synced.unwrap_or(u64::MAX).max(floor).min(self.last());
        if idx > self.synced {
            self.synced = idx;
            self.emit(Synced { idx });
        }

        let idx = line.commit.max(floor);
        if std::mem::replace(&mut self.commit, idx) != idx {
            // A new leader may have learned the index as a follower.
            let is_own = has_led || self.at(idx).is_some_and(|it| Some(it.1) == self.leading);
            let is_counted = is_own && self.at(idx).is_some();
            let matched = if is_counted { line.matched.clone() } else { BTreeMap::new() };
            self.emit(Commit { idx, src: self.source(is_own), matched });
        }

        if let Some(idx) = line.applied.map(|it| it.max(floor))
            && std::mem::replace(&mut self.applied, idx) != idx
            && let Some(&Entry(_, entry_term, _, ch)) = self.at(idx)
        {
            self.emit(Apply { idx, entry_term, ch, req: None, result: Json::Null });
        }
    }

    fn configure(&mut self, old: &StateLine, line: &StateLine, fields: &mut Fields) {
        let idx = line.config_index.unwrap_or(0);
        let is_same = (&old.voters, &old.voters_old) == (&line.voters, &line.voters_old);
        if line.voters.is_empty() || is_same && old.config_index.unwrap_or(0) == idx {
            return;
        }

        if self.at(idx).map_or(idx == 0 && self.base.0 == 0, |entry| entry.2 == "cfg") {
            let (voters, voters_old) = (line.voters.clone(), line.voters_old.clone());
            self.emit(Cfg { idx, voters, voters_old, learners: Vec::new() });
        } else {
            fields.has_unplaced_change |= self.at(idx).is_some();
        }
    }

    fn emit(&mut self, event: impl Into<TraceKind>) {
        self.events.push(event.into());
    }

    fn source(&self, is_own: bool) -> NodeId {
        if is_own { self.node.clone() } else { self.unnamed.clone() }
    }

    fn last(&self) -> u64 {
        self.base.0 + self.log.len() as u64
    }

    fn at(&self, idx: u64) -> Option<&Entry> {
        self.log.get(usize::try_from(idx.checked_sub(self.base.0 + 1)?).ok()?)
    }

    /// The index and term of the last entry, without the trailing entries of `term`.
    fn end_before(&self, term: u64) -> (u64, u64) {
        self.log.iter().rfind(|it| it.1 != term).map_or(self.base, |it| (it.0, it.1))
    }
}

fn traced(entry: &StateEntry) -> Entry {
    let kind = entry.kind.clone().unwrap_or_else(|| "entry".to_owned());
    Entry(entry.index, entry.term, kind, hash(entry))
}

/// A payload's hash of 0 is replaced, so that it differs from an absent one.
fn hash(entry: &StateEntry) -> ChainHash {
    let payload = entry.hash.map_or(0, |hash| if hash.0 == 0 { 1 << 63 } else { hash.0 });
    ChainHash(payload ^ hash_of_term(entry.term))
}

/// Equal payloads of different terms get different hashes, because the factor is odd.
fn hash_of_term(term: u64) -> u64 {
    term.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Whether this is the hash of a derived entry whose line gave none. Its payload is unknown, and
/// may equal any other.
pub fn lacks_payload(term: u64, ch: ChainHash) -> bool {
    ch.0 == hash_of_term(term)
}
