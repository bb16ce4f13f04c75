//! A Raft node's durable state, as changes in the journal, and the state lines that follow from it.

use std::collections::BTreeMap;

use crate::{Journal, Json, Launch, OrExit, StateLines, from_hex, json, to_hex};

/// An entry, or a snapshot and its last entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogEntry {
    /// Indexes begin at 1.
    pub index: u64,
    /// The term in which the entry was created.
    pub term: u64,
    /// An entry's data must be equal on all nodes, because state lines compare its hash.
    pub data: Vec<u8>,
}

/// The term, vote, entries and snapshot of a node. It prints the node's state lines.
///
/// A change is visible at once, but durable only after [`RaftLog::sync`]. A crash keeps a prefix of
/// the unsynced changes. It owns the node's [`Journal`], so it is not for a [`crate::Node`].
pub struct RaftLog {
    id: String,
    voters: Vec<String>,
    journal: Journal,
    term: u64,
    vote: Option<String>,
    entries: BTreeMap<u64, LogEntry>,
    snapshot: LogEntry,

    lines: StateLines,
    synced: u64,
    /// A line can mark entries as unsynced, but not a term, vote, truncation or snapshot. After
    /// such a change, lines wait for the sync.
    awaits_sync: bool,
    commit: u64,
    /// The last term that the node has won, unless it has stepped down.
    led_term: Option<u64>,
    is_candidate: bool,
}

impl RaftLog {
    /// Recovers the log, and prints the first state line. Unless `has_fixed_voters` says that all
    /// nodes always vote, the lines allow no check of quorums.
    pub fn open(launch: &Launch, has_fixed_voters: bool) -> RaftLog {
        let (journal, changes) = Journal::open(launch);
        let mut log = RaftLog {
            id: launch.id.clone(),
            voters: if has_fixed_voters { launch.nodes.clone() } else { Vec::new() },
            journal,
            term: 0,
            vote: None,
            entries: BTreeMap::new(),
            snapshot: LogEntry::default(),
            lines: StateLines::default(),
            synced: 0,
            awaits_sync: false,
            commit: 0,
            led_term: None,
            is_candidate: false,
        };

        changes.iter().for_each(|change| log.apply(change));
        (log.synced, log.awaits_sync) = (log.last(), false);
        log.print();
        log
    }

    /// The current term.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// The vote in the current term.
    pub fn vote(&self) -> Option<&str> {
        self.vote.as_deref()
    }

    /// The entries, by index.
    pub fn entries(&self) -> &BTreeMap<u64, LogEntry> {
        &self.entries
    }

    /// The latest snapshot. Its index is 0 if there is none.
    pub fn snapshot(&self) -> &LogEntry {
        &self.snapshot
    }

    /// The last index of the log, or of the snapshot if the log is empty.
    pub fn last(&self) -> u64 {
        self.last_entry().index
    }

    /// Saves the term and the vote, which is a node's id.
    pub fn save_term(&mut self, term: u64, vote: Option<&str>) {
        if (term, vote) != (self.term, self.vote()) {
            self.write(json!({"operation": "term", "term": term, "vote": vote}));
            self.is_candidate = vote == Some(&self.id);
        }
    }

    /// Adds the entry that follows the last one. To overwrite entries, truncate first.
    pub fn append(&mut self, entry: &LogEntry) {
        let (index, last) = (entry.index, self.last());
        assert!(index == last + 1, "cannot append entry {index} to a log that ends at {last}");
        self.write(encode("append", entry));
        self.is_candidate &= entry.term < self.term;
    }

    /// Removes the entry at `index` and all later ones.
    pub fn truncate(&mut self, index: u64) {
        let end = self.snapshot.index;
        assert!(index > end, "cannot truncate from entry {index}: the snapshot ends at {end}");
        if index <= self.last() {
            self.write(json!({"operation": "truncate", "index": index}));
        }
    }

    /// Saves a snapshot that the node has taken or received, unless it has a later one. If the log
    /// lacks its last entry, all entries are discarded, as in Figure 13 of the Raft paper.
    pub fn save_snapshot(&mut self, snapshot: &LogEntry) {
        if snapshot.index > self.snapshot.index {
            self.write(encode("snapshot", snapshot));
        }
    }

    /// Removes the entries up to `index`, as far as the snapshot covers them.
    pub fn compact(&mut self, index: u64) {
        self.write(json!({"operation": "compact", "index": index.min(self.snapshot.index)}));
    }

    /// Makes all changes durable, and prints a state line.
    pub fn sync(&mut self) {
        self.journal.sync();
        (self.synced, self.awaits_sync) = (self.last(), false);
        self.print();
    }

    /// Reports that the node has won `term`. It counts as the leader only while that is its durable
    /// term, so the call may come early or late.
    pub fn lead(&mut self, term: u64) {
        if Some(term) > self.led_term {
            self.led_term = Some(term);
            self.print();
        }
    }

    /// Reports that the node no longer leads. A later term implies this.
    pub fn step_down(&mut self) {
        if let Some(term) = self.led_term.take() {
            self.is_candidate &= term != self.term;
            self.print();
        }
    }

    /// Reports that an entry is committed. It is ignored if the log does not hold that entry yet.
    pub fn commit(&mut self, index: u64, term: u64) {
        if index > self.commit && self.holds(index, term) {
            self.commit = index;
            self.print();
        }
    }

    fn last_entry(&self) -> &LogEntry {
        self.entries.values().next_back().unwrap_or(&self.snapshot)
    }

    fn holds(&self, index: u64, term: u64) -> bool {
        self.entries.get(&index).is_some_and(|entry| entry.term == term)
    }

    fn write(&mut self, change: Json) {
        self.journal.write(&change);
        self.apply(&change);
    }

    /// Runs both when a change is written and when it is replayed.
    fn apply(&mut self, change: &Json) {
        let number = |field: &str| change[field].as_u64().unwrap_or(0);
        let (index, term) = (number("index"), number("term"));
        let entry = LogEntry { index, term, data: from_hex(&change["data"]).unwrap_or_default() };

        let operation = change["operation"].as_str().unwrap_or_default();
        match operation {
            "term" => (self.term, self.vote) = (term, change["vote"].as_str().map(str::to_owned)),
            "append" => drop(self.entries.insert(index, entry)),
            "truncate" => drop(self.entries.split_off(&index)),
            "snapshot" => {
                if !self.holds(index, term) {
                    self.entries.clear();
                }
                self.snapshot = entry;
            }
            "compact" => self.entries = self.entries.split_off(&(index + 1)),
            _ => Err(change).or_exit("replay a record of the Raft log"),
        }

        self.commit = self.commit.max(self.snapshot.index);
        self.awaits_sync |= !matches!(operation, "append" | "compact");
    }

    fn role(&self) -> &'static str {
        // A deposed leader may store its successor's entries or snapshot before their term.
        let is_deposed = self.last_entry().term > self.term;
        match is_deposed {
            false if self.led_term == Some(self.term) => "leader",
            false if self.is_candidate => "candidate",
            _ => "follower",
        }
    }

    fn print(&self) {
        if self.awaits_sync {
            return;
        }
        let state = json!({
            "term": self.term, "vote": self.vote, "role": self.role(), "voters": self.voters,
            "commit": self.commit.min(self.last()), "last": self.last(), "synced": self.synced,
            "snapshot_index": self.snapshot.index, "snapshot_term": self.snapshot.term,
        });
        self.lines.print(state, |index| {
            let entry = &self.entries[&index];
            (entry.term, &entry.data, false)
        });
    }
}

fn encode(operation: &str, LogEntry { index, term, data }: &LogEntry) -> Json {
    json!({"operation": operation, "index": index, "term": term, "data": to_hex(data)})
}
