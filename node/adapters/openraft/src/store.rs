//! The log, vote, state machine and snapshot, behind one lock. A thread syncs appended entries.

use std::collections::VecDeque;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard, mpsc};

use openraft::EntryPayload;
use whitewater_node::{Journal, Json, Launch, OrExit, json};

use crate::api::{Entry, LogId, SnapshotMeta, StoredMembership, Vote};
use crate::disk::{Chained, Record, Saved, Snapshot};
use crate::trace::Events;
use crate::types::{State, chain};

#[derive(Clone)]
pub struct Store(Arc<Mutex<Contents>>);

pub struct Contents {
    journal: Arc<Journal>,
    pub saved: Saved,
    pub state: State,
    pub events: Events,
    /// Appended entries that are not yet durable and that the library has not read. They are not
    /// traced yet, because a restarted leader keeps its term and harmlessly reuses their log ids.
    untraced: Vec<Chained>,
    appends: u64,
    unsynced: VecDeque<Append>,
    sync_requests: mpsc::Sender<u64>,
}

struct Append {
    number: u64,
    /// The index of the append's last entry, counted from 1 as in the node contract.
    last: Option<u64>,
    done: Box<dyn FnOnce() + Send>,
}

impl Store {
    pub fn open(launch: &'static Launch) -> Store {
        let (journal, records) = Journal::open(launch);
        let (journal, mut saved) = (Arc::new(journal), Saved::default());
        for record in records {
            saved.replay(serde_json::from_value(record).or_exit("parse the journal"));
        }
        let state = saved.snapshot.as_ref().map(|it| State::restore(&it.meta, &it.text));
        let (sync_requests, requested) = mpsc::channel();
        let store = Store(Arc::new(Mutex::new(Contents {
            journal: journal.clone(),
            events: Events::start(launch, &saved),
            saved,
            state: state.unwrap_or_default(),
            untraced: Vec::new(),
            appends: 0,
            unsynced: VecDeque::new(),
            sync_requests,
        })));
        let shared = store.clone();
        std::thread::spawn(move || {
            for first in &requested {
                let number = requested.try_iter().last().unwrap_or(first);
                journal.sync();
                shared.lock().complete_appends(number);
            }
        });
        store
    }

    pub fn lock(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().or_exit("lock the store")
    }
}

impl Contents {
    fn write(&mut self, record: Record) {
        self.journal.write(&json!(record));
        self.saved.replay(record);
    }

    /// Makes a record durable, and with it all earlier appends.
    fn save(&mut self, record: Record) {
        self.write(record);
        self.journal.sync();
        self.complete_appends(self.appends);
    }

    fn complete_appends(&mut self, number: u64) {
        while let Some(append) = self.unsynced.pop_front_if(|it| it.number <= number) {
            if let Some(last) = append.last {
                self.trace_appends(last);
                self.events.event("synced", json!({"idx": last}));
            }
            (append.done)();
        }
    }

    /// Traces the entries up to the contract's index `last`.
    fn trace_appends(&mut self, last: u64) {
        let count = self.untraced.partition_point(|it| it.entry.log_id.index < last);
        if count > 0 {
            self.events.appended(self.untraced.drain(..count).as_slice());
        }
    }

    pub fn entries(&mut self, range: impl RangeBounds<u64>) -> Vec<Entry> {
        let entries: Vec<_> = self.saved.log.range(range).map(|(_, it)| it.entry.clone()).collect();
        self.trace_appends(entries.last().map_or(0, |last| last.log_id.index + 1));
        entries
    }

    pub fn save_vote(&mut self, vote: Vote) {
        self.save(Record::Vote(vote));
        self.events.voted(vote, &self.saved.last());
    }

    /// The commit index is synced, because a restarted leader resumes serving reads from it.
    pub fn save_committed(&mut self, committed: Option<LogId>) {
        self.save(Record::Committed(committed));
        self.events.committed(&committed);
    }

    /// Appends entries, and calls `done` once they are durable.
    pub fn append(
        &mut self,
        entries: impl IntoIterator<Item = Entry>,
        done: impl FnOnce() + Send + 'static,
    ) {
        let mut chained: Vec<Chained> = Vec::new();
        for entry in entries {
            let previous = match (chained.last(), entry.log_id.index) {
                (Some(last), _) => last.chain.clone(),
                (None, 0) => String::new(),
                (None, index) => self.saved.chain(index - 1),
            };
            chained.push(Chained { chain: chain(&previous, &entry), entry });
        }
        let last = chained.last().map(|it| it.entry.log_id.index + 1);
        self.untraced.extend_from_slice(&chained);
        self.write(Record::Append(chained));
        self.appends += 1;
        self.unsynced.push_back(Append { number: self.appends, last, done: Box::new(done) });
        self.sync_requests.send(self.appends).or_exit("request a sync");
    }

    /// Removes the entries from the library's index `from` on.
    pub fn truncate(&mut self, from: u64) {
        if self.saved.log.range(from..).next().is_some() {
            self.save(Record::Truncate(from));
            self.events.event("trunc", json!({"from_idx": from + 1}));
            self.events.configured(self.saved.members());
        }
    }

    pub fn purge(&mut self, last: LogId) {
        self.save(Record::Purge(last));
    }

    /// Applies an entry, and returns the reply to its client.
    pub fn apply(&mut self, entry: Entry) -> Json {
        let state = &mut self.state;
        state.last_applied = Some(entry.log_id);
        // Compute the hash instead of reading it from the log, because a snapshot install may
        // already have purged the entry.
        state.chain = chain(&state.chain, &entry);
        self.events.applied(&entry, &state.chain);
        match entry.payload {
            EntryPayload::Blank => Json::Null,
            EntryPayload::Normal(command) => state.registers.apply(&command),
            EntryPayload::Membership(members) => {
                state.membership = StoredMembership::new(state.last_applied, members);
                Json::Null
            }
        }
    }

    pub fn install_snapshot(&mut self, meta: SnapshotMeta, text: &str) {
        self.state = State::restore(&meta, text);
        self.save_snapshot("install", meta);
        self.events.configured(self.saved.members());
        self.events.committed(&self.state.last_applied);
    }

    /// Saves the current state as the snapshot.
    pub fn save_snapshot(&mut self, operation: &str, meta: SnapshotMeta) -> Snapshot {
        let (text, chain) = (self.state.snapshot_text(), self.state.chain.clone());
        let snapshot = Snapshot { meta, text, chain };
        self.save(Record::Snapshot(snapshot.clone()));
        self.events.snapshot(operation, &snapshot);
        snapshot
    }
}
