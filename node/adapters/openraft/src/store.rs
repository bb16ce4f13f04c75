//! The log, vote, state machine and snapshot, behind one lock. A thread syncs appended entries.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write};
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard, mpsc};

use openraft::EntryPayload;
use whitewater_node::{Journal, Json, Launch, OrExit, hash, json};

use crate::api::{Entry, LogId, SnapshotMeta, StoredMembership, Vote};
use crate::disk::{Chained, Record, Saved, Snapshot};
use crate::trace::Events;
use crate::types::{State, chain};

#[derive(Clone)]
pub struct Store(Arc<Mutex<Contents>>);

pub struct Contents {
    journal: Arc<File>,
    /// After a failed write or sync, the journal's end is unknown, so all later writes fail too.
    has_failed: bool,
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
    done: Box<dyn FnOnce(io::Result<()>) + Send>,
}

impl Store {
    pub fn open(launch: &'static Launch) -> Store {
        // The helper only recovers the file, because it would exit on a failed write.
        let (_, records) = Journal::open(launch);
        let journal = File::options().append(true).open(launch.data_dir.join("journal"));
        let (journal, mut saved) =
            (Arc::new(journal.or_exit("open the journal")), Saved::default());
        for record in records {
            saved.replay(serde_json::from_value(record).or_exit("parse the journal"));
        }
        let state = saved.snapshot.as_ref().map(|it| State::restore(&it.meta, &it.text));
        let (sync_requests, requested) = mpsc::channel();
        let store = Store(Arc::new(Mutex::new(Contents {
            journal: journal.clone(),
            has_failed: false,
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
                let result = journal.sync_data();
                // The appends' callbacks report an error.
                let _ = shared.lock().complete_appends(number, result);
            }
        });
        store
    }

    pub fn lock(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().or_exit("lock the store")
    }
}

impl Contents {
    fn check(&mut self, result: io::Result<()>) -> io::Result<()> {
        self.has_failed |= result.is_err();
        result?;
        if self.has_failed { Err(io::Error::other("the journal has failed")) } else { Ok(()) }
    }

    /// Appends a record in the format of `Journal`.
    fn write(&mut self, record: &Record) -> io::Result<()> {
        self.check(Ok(()))?;
        let text = json!(record).to_string();
        let line = format!("{} {text}\n", hash(text.as_bytes()));
        let result = self.journal.write_all(line.as_bytes());
        self.check(result)
    }

    /// Makes a record durable, and with it all earlier appends.
    fn save(&mut self, record: Record) -> io::Result<()> {
        self.write(&record)?;
        self.complete_appends(self.appends, self.journal.sync_data())?;
        self.saved.replay(record);
        Ok(())
    }

    fn complete_appends(&mut self, number: u64, synced: io::Result<()>) -> io::Result<()> {
        let result = self.check(synced);
        while let Some(append) = self.unsynced.pop_front_if(|it| it.number <= number) {
            if let (Some(last), Ok(())) = (append.last, &result) {
                self.trace_appends(last);
                self.events.event("synced", json!({"idx": last}));
            }
            (append.done)(self.check(Ok(())));
        }
        result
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

    pub fn save_vote(&mut self, vote: Vote) -> io::Result<()> {
        self.save(Record::Vote(vote))?;
        self.events.voted(vote, &self.saved.last());
        Ok(())
    }

    /// The commit index is synced, because a restarted leader resumes serving reads from it.
    pub fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.save(Record::Committed(committed))?;
        self.events.committed(&committed);
        Ok(())
    }

    /// Appends entries, and calls `done` once they are durable, or their sync has failed.
    pub fn append(
        &mut self,
        entries: impl IntoIterator<Item = Entry>,
        done: impl FnOnce(io::Result<()>) + Send + 'static,
    ) -> io::Result<()> {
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
        let record = Record::Append(chained.clone());
        self.write(&record)?;
        self.saved.replay(record);
        self.untraced.extend(chained);
        self.appends += 1;
        self.unsynced.push_back(Append { number: self.appends, last, done: Box::new(done) });
        self.sync_requests.send(self.appends).or_exit("request a sync");
        Ok(())
    }

    /// Removes the entries from the library's index `from` on.
    pub fn truncate(&mut self, from: u64) -> io::Result<()> {
        if self.saved.log.range(from..).next().is_some() {
            self.save(Record::Truncate(from))?;
            self.events.event("trunc", json!({"from_idx": from + 1}));
            self.events.configured(self.saved.members());
        }
        Ok(())
    }

    pub fn purge(&mut self, last: LogId) -> io::Result<()> {
        self.save(Record::Purge(last))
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

    pub fn install_snapshot(&mut self, meta: SnapshotMeta, text: &str) -> io::Result<()> {
        self.state = State::restore(&meta, text);
        self.save_snapshot("install", meta)?;
        self.events.configured(self.saved.members());
        self.events.committed(&self.state.last_applied);
        Ok(())
    }

    /// Saves the current state as the snapshot.
    pub fn save_snapshot(&mut self, operation: &str, meta: SnapshotMeta) -> io::Result<Snapshot> {
        let (text, chain) = (self.state.snapshot_text(), self.state.chain.clone());
        let snapshot = Snapshot { meta, text, chain };
        self.save(Record::Snapshot(snapshot.clone()))?;
        self.events.snapshot(operation, &snapshot);
        Ok(snapshot)
    }
}
