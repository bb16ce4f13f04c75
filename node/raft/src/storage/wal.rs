//! The write-ahead log.
//!
//! When a snapshot moves the log's base, the log rotates: the remaining entries are rewritten to
//! the next file. A crash before that leaves a log that is longer than necessary, or that conflicts
//! with the snapshot; the core reconciles the two at startup.

use std::io;
use std::path::Path;

use protocol::NodeId;
use protocol::launch::Disk;

use crate::bugs::Bugs;
use crate::core::{Index, LogAfter, Record, Restored};

use super::disk::AppendFile;
use super::error::WalError;
use super::format::{self, Decoded};
use super::log_files::{AHEAD_BYTES, Found, LogFiles, Supply};
use super::snapshot_file;

/// An open write-ahead log, positioned at its end.
#[derive(Debug)]
pub struct Wal {
    files: LogFiles,
    file: AppendFile,
    disk: Disk,
    /// The sequence number of the file's last frame.
    sequence: u64,
    /// The result of replaying all records, without the snapshot. Entry payloads are shared with
    /// the core.
    state: Restored,
    /// Whether the log has rotated since the last sync.
    has_rotated: bool,
}

impl Wal {
    /// Opens or creates the log in `dir`, truncates a torn tail, and returns the recovered state.
    ///
    /// # Errors
    /// An I/O error, or corruption that a crash cannot explain.
    pub fn open(dir: &Path, owner: &NodeId, bugs: Bugs) -> Result<(Wal, Restored), WalError> {
        Wal::open_with(Disk::Real, Supply::Ahead, dir, owner, bugs)
    }

    /// Like [`Wal::open`], but with the given disk model and without a background thread.
    ///
    /// # Errors
    /// See [`Wal::open`].
    pub fn open_on(
        disk: Disk,
        dir: &Path,
        owner: &NodeId,
        bugs: Bugs,
    ) -> Result<(Wal, Restored), WalError> {
        Wal::open_with(disk, Supply::AsNeeded, dir, owner, bugs)
    }

    fn open_with(
        disk: Disk,
        supply: Supply,
        dir: &Path,
        owner: &NodeId,
        bugs: Bugs,
    ) -> Result<(Wal, Restored), WalError> {
        let (files, Found { bytes, decoded }) = LogFiles::find(dir, owner, supply, bugs)?;
        let Decoded { restored: state, intact_bytes, sequence } = decoded;
        let path = files.path();
        let fail = |what| {
            let path = path.clone();
            move |source| WalError::Io { what, path, source }
        };

        let file = files.open_at(intact_bytes as u64)?;
        // Trailing zeros are preallocated space, not a torn write.
        let torn_bytes = bytes[intact_bytes..].iter().rposition(|&byte| byte != 0);
        if let Some(last) = torn_bytes {
            tracing::warn!(
                file = %path.display(),
                offset = intact_bytes,
                torn_bytes = last + 1,
                "cut off a write that a crash left unfinished"
            );
            file.set_len(intact_bytes as u64).map_err(fail("truncate"))?;
        }

        // An incarnation killed between write and fsync leaves frames that are only in the page
        // cache. Sync them, because the core treats recovered state as durable.
        file.sync_all().map_err(fail("fsync"))?;
        let file = AppendFile::new(file, disk);
        let mut wal = Wal { files, file, disk, sequence, state, has_rotated: false };

        let snapshot = snapshot_file::read(dir, owner)?;
        let covered = snapshot.as_ref().map_or(Index(0), |snapshot| snapshot.last.index);
        let begin = wal.state.base.index;
        if covered < begin {
            let what = format!("it covers {covered}, but the log begins behind {begin}");
            let path = dir.join(snapshot_file::SNAPSHOT_FILE);
            return Err(WalError::Snapshot { path, what });
        }

        wal.files.tidy_up()?;
        let restored = Restored { snapshot, ..wal.state.clone() };
        Ok((wal, restored))
    }

    /// Writes and syncs records. Each frame is synced before the next is written, which lets
    /// recovery distinguish a torn tail from corruption.
    ///
    /// # Errors
    /// A record is inconsistent, or I/O failed. The state on disk is then unknown, and the log must
    /// not be written again.
    pub fn write(&mut self, records: &[Record]) -> Result<(), WalError> {
        self.replay_all(records)?;
        if self.rotate_if_due(records)?.is_some() {
            return self.sync();
        }
        let mut body = Vec::new();
        for record in records {
            let before = body.len();
            format::encode_record(&mut body, record);
            if body.len() > format::FRAME_BODY_BYTES_MAX && before > 0 {
                let rest = body.split_off(before);
                self.write_and_sync(&body)?;
                body = rest;
            }
        }
        match body.is_empty() {
            true => Ok(()),
            false => self.write_and_sync(&body),
        }
    }

    fn write_and_sync(&mut self, body: &[u8]) -> Result<(), WalError> {
        let bytes = format::FRAME_HEAD_BYTES + body.len();
        let made = self.file.make_room(bytes as u64, AHEAD_BYTES);
        made.map_err(|source| self.fail("make room in", source))?;
        self.write_frame(body)?;
        self.sync()
    }

    /// Writes a record as one frame without syncing, and returns the bytes written. Safe only if a
    /// crash loses at most a suffix of the writes, as with SIGKILL or [`Disk::ForgetUnsynced`]. Use
    /// [`Wal::write`] to survive power loss.
    ///
    /// # Errors
    /// See [`Wal::write`].
    pub fn append(&mut self, record: &Record) -> Result<u64, WalError> {
        let records = std::slice::from_ref(record);
        self.replay_all(records)?;
        if let Some(bytes) = self.rotate_if_due(records)? {
            return Ok(bytes);
        }
        let mut body = Vec::new();
        format::encode_record(&mut body, record);
        self.write_frame(&body)
    }

    fn replay_all(&mut self, records: &[Record]) -> Result<(), WalError> {
        for record in records {
            let taken = self.state.replay(record.clone());
            taken.map_err(|what| WalError::Record { path: self.files.path(), what })?;
        }
        Ok(())
    }

    /// Rotates the log if `records` contain a rebase: rewrites the log to the next file, and
    /// returns the bytes written. `records` must already have been replayed into `self.state`.
    fn rotate_if_due(&mut self, records: &[Record]) -> Result<Option<u64>, WalError> {
        if !records.iter().any(|record| matches!(record, Record::Rebase(_))) {
            return Ok(None);
        }
        let body = self.encode_state();
        if body.len() > format::FRAME_BODY_BYTES_MAX {
            // Too large for one frame: stay in this file and append the rebase record.
            return Ok(None);
        }
        self.file = AppendFile::new(self.files.advance()?, self.disk);
        self.sequence = 0;
        self.has_rotated = true;
        self.write_frame(&body).map(Some)
    }

    /// A frame body that reproduces the current state from scratch.
    fn encode_state(&self) -> Vec<u8> {
        let Restored { term, vote, base, entries, commit, snapshot: _ } = &self.state;
        let mut body = Vec::new();
        let mut put = |record| format::encode_record(&mut body, &record);
        put(Record::HardState { term: *term, vote: vote.clone() });
        put(Record::Rebase(LogAfter { base: *base, keeps_tail: false }));
        for (nth, entry) in (1..).zip(entries) {
            put(Record::Append { index: base.index.plus(nth), entry: entry.clone() });
        }
        if *commit > Index(0) {
            put(Record::Commit { index: *commit });
        }
        body
    }

    /// Makes all written frames durable.
    ///
    /// # Errors
    /// See [`Wal::write`].
    pub fn sync(&mut self) -> Result<(), WalError> {
        self.file.sync().map_err(|source| self.fail("fsync", source))?;
        match std::mem::take(&mut self.has_rotated) {
            true => self.files.tidy_up(),
            false => Ok(()),
        }
    }

    fn write_frame(&mut self, body: &[u8]) -> Result<u64, WalError> {
        let frame = format::encode_frame(self.sequence + 1, body);
        self.file.append(&frame).map_err(|source| self.fail("write to", source))?;
        self.sequence += 1;
        Ok(frame.len() as u64)
    }

    fn fail(&self, what: &'static str, source: io::Error) -> WalError {
        WalError::Io { what, path: self.files.path(), source }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    use protocol::trace::ChainHash;

    use crate::bugs::Bug;
    use crate::core::{Base, Change, Command, Configuration, Entry, Payload, Snapshot, Term};
    use crate::storage::snapshot_file::SNAPSHOT_FILE;

    fn append(index: u64) -> Record {
        let entry = Entry { term: Term(1), payload: Payload::Noop };
        Record::Append { index: Index(index), entry }
    }

    #[test]
    fn a_reopened_log_holds_what_was_written() {
        let dir = tempfile::tempdir().unwrap();
        let id = NodeId::new("n1");
        let (mut wal, restored) = Wal::open(dir.path(), &id, Bugs::NONE).unwrap();
        assert_eq!(restored, Restored::default());
        wal.write(&[Record::HardState { term: Term(1), vote: Some("n1".into()) }]).unwrap();
        wal.write(&[append(1), append(2)]).unwrap();
        drop(wal);
        let (mut wal, restored) = Wal::open(dir.path(), &id, Bugs::NONE).unwrap();
        assert_eq!((restored.term, restored.vote), (Term(1), Some("n1".into())));
        assert_eq!(restored.entries.len(), 2);
        wal.write(&[Record::Truncate { from: Index(2) }, append(2), append(3)]).unwrap();
        drop(wal);
        let (_, restored) = Wal::open(dir.path(), &id, Bugs::NONE).unwrap();
        assert_eq!(restored.entries.len(), 3);
    }

    #[test]
    fn the_log_is_writable_after_a_torn_tail() {
        let dir = tempfile::tempdir().unwrap();
        let id = NodeId::new("n1");
        let (mut wal, _) = Wal::open(dir.path(), &id, Bugs::NONE).unwrap();
        wal.write(&[append(1)]).unwrap();
        wal.write(&[append(2)]).unwrap();
        let path = dir.path().join("raft-1.wal");
        let bytes = std::fs::read(&path).unwrap();
        let last = bytes.iter().rposition(|&byte| byte != 0).unwrap();
        std::fs::write(&path, &bytes[..last]).unwrap();
        let (mut wal, restored) = Wal::open(dir.path(), &id, Bugs::NONE).unwrap();
        assert_eq!(restored.entries.len(), 1);
        wal.write(&[append(2)]).unwrap();
        let (_, restored) = Wal::open(dir.path(), &id, Bugs::NONE).unwrap();
        assert_eq!(restored.entries.len(), 2);
    }

    #[test]
    fn forget_unsynced_loses_only_unsynced_records() {
        let dir = tempfile::tempdir().unwrap();
        let id = NodeId::new("n1");
        let reopen = || Wal::open_on(Disk::ForgetUnsynced, dir.path(), &id, Bugs::NONE).unwrap();
        let (mut wal, _) = reopen();
        wal.append(&append(1)).unwrap();
        wal.sync().unwrap();
        wal.append(&append(2)).unwrap();
        wal.append(&append(3)).unwrap();
        drop(wal);
        let (mut wal, restored) = reopen();
        assert_eq!(restored.entries.len(), 1);
        wal.append(&append(2)).unwrap();
        wal.sync().unwrap();
        assert_eq!(reopen().1.entries.len(), 2);
    }

    fn base(index: u64) -> Base {
        Base { index: Index(index), term: Term(1), hash: ChainHash(index) }
    }

    /// Reopens the log after every record, including those that rotate it.
    #[test]
    fn a_restart_recovers_the_state_after_each_record() {
        for disk in [Disk::Real, Disk::ForgetUnsynced] {
            let dir = tempfile::tempdir().unwrap();
            let id = NodeId::new("n1");
            snapshot_file::replace(dir.path(), SNAPSHOT_FILE, &snapshot_to(9, &id)).unwrap();
            let records = [
                Record::HardState { term: Term(3), vote: Some("n1".into()) },
                append(1),
                append(2),
                append(3),
                Record::Rebase(LogAfter { base: base(2), keeps_tail: true }),
                append(4),
                Record::Rebase(LogAfter { base: base(9), keeps_tail: false }),
                append(10),
            ];
            let mut expected = Restored::default();
            let mut wal = Wal::open_on(disk, dir.path(), &id, Bugs::NONE).unwrap().0;
            for record in records {
                expected.replay(record.clone()).unwrap();
                wal.append(&record).unwrap();
                wal.sync().unwrap();
                let (reopened, found) = Wal::open_on(disk, dir.path(), &id, Bugs::NONE).unwrap();
                assert_eq!(Restored { snapshot: None, ..found }, expected, "{record:?}");
                wal = reopened;
            }
            assert_eq!(expected.last_index(), Index(10));
        }
    }

    fn snapshot_to(index: u64, owner: &NodeId) -> Vec<u8> {
        let snapshot = snapshot(index, 1);
        snapshot_file::encode(owner, &snapshot)
    }

    fn snapshot(index: u64, term: u64) -> Arc<Snapshot> {
        Arc::new(Snapshot {
            last: Base { term: Term(term), ..base(index) },
            configuration: Arc::new(Configuration::of_voters(["n1".into()])),
            configuration_index: Index(0),
            state: "{}".to_owned(),
            state_hash: 0,
        })
    }

    /// Tears the new file's first frame at every byte. Recovery must find either the old log or the
    /// new one.
    #[test]
    #[ignore = "second tier"]
    fn rotation_is_atomic_under_crashes() {
        let id = NodeId::new("n1");
        let old = tempfile::tempdir().unwrap();
        snapshot_file::replace(old.path(), SNAPSHOT_FILE, &snapshot_to(2, &id)).unwrap();
        let mut wal = Wal::open(old.path(), &id, Bugs::NONE).unwrap().0;
        wal.write(&[append(1), append(2), append(3)]).unwrap();
        drop(wal);
        let files = || {
            let files = std::fs::read_dir(old.path()).unwrap().map(|file| file.unwrap().path());
            files.map(|path| (path.clone(), std::fs::read(path).unwrap())).collect::<Vec<_>>()
        };
        let before = files();
        let (mut wal, restored) = Wal::open(old.path(), &id, Bugs::NONE).unwrap();
        let moves = Record::Rebase(LogAfter { base: base(2), keeps_tail: true });
        wal.write(&[append(4), moves]).unwrap();
        drop(wal);
        let moved = std::fs::read(old.path().join("raft-2.wal")).unwrap();
        let begin = format::encode_header(&id).len();
        let end = moved.iter().rposition(|&byte| byte != 0).unwrap() + 1;
        for reached in begin..=end {
            let dir = tempfile::tempdir().unwrap();
            for (path, bytes) in &before {
                std::fs::write(dir.path().join(path.file_name().unwrap()), bytes).unwrap();
            }
            let mut torn = moved.clone();
            torn[reached..].fill(0);
            std::fs::write(dir.path().join("raft-2.wal"), torn).unwrap();
            let (mut wal, found) = Wal::open_on(Disk::Real, dir.path(), &id, Bugs::NONE).unwrap();
            match reached == end {
                true => assert_eq!((found.base, found.last_index()), (base(2), Index(4))),
                false => assert_eq!(found, restored, "{reached} bytes"),
            }
            wal.write(&[append(found.last_index().0 + 1)]).unwrap();
        }
    }

    #[test]
    fn a_missing_log_file_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let id = NodeId::new("n1");
        snapshot_file::replace(dir.path(), SNAPSHOT_FILE, &snapshot_to(2, &id)).unwrap();
        let mut wal = Wal::open(dir.path(), &id, Bugs::NONE).unwrap().0;
        wal.write(&[append(1), append(2)]).unwrap();
        wal.write(&[Record::Rebase(LogAfter { base: base(2), keeps_tail: true })]).unwrap();
        drop(wal);
        std::fs::remove_file(dir.path().join("raft-2.wal")).unwrap();
        let error = Wal::open(dir.path(), &id, Bugs::NONE).unwrap_err().to_string();
        assert!(error.contains("raft-3.wal") && error.contains("no file before it"), "{error}");
    }

    /// Simulates a crash between saving a received snapshot and rebasing the log.
    #[test]
    fn a_log_that_conflicts_with_the_snapshot_is_discarded() {
        let state = |snapshot, entries: &[u64]| Restored {
            snapshot: Some(snapshot),
            entries: entries
                .iter()
                .map(|&term| Entry { term: Term(term), payload: Payload::Noop })
                .collect(),
            ..Restored::default()
        };
        let mut other_history = state(snapshot(2, 2), &[1, 1, 1]);
        assert!(other_history.reconcile().is_some());
        assert_eq!((other_history.last_index(), other_history.entries.len()), (Index(2), 0));
        let mut too_short = state(snapshot(9, 1), &[1, 1, 1]);
        assert!(too_short.reconcile().is_some());
        assert_eq!(too_short.last_index(), Index(9));
        let mut same = state(snapshot(2, 1), &[1, 1, 1]);
        assert_eq!(same.reconcile(), None);
        assert_eq!(same.last_index(), Index(3));
        // The persisted term may be older than the snapshot's last term.
        let mut behind = Restored { term: Term(1), vote: Some("n2".into()), ..same };
        assert!(!behind.learn_term());
        behind.snapshot = Some(snapshot(2, 4));
        assert!(behind.learn_term());
        assert_eq!((behind.term, behind.vote), (Term(4), None));
        // `install-in-two-steps` keeps conflicting entries after the snapshot.
        let mut beside = state(snapshot(2, 2), &[1, 1, 1]);
        assert!(beside.put_side_by_side().is_some());
        assert_eq!((beside.last_index(), beside.entries.len()), (Index(3), 1));
    }

    /// With [`Bug::DamageBelieved`] the corrupt value is returned; a correct node refuses to start.
    #[test]
    fn a_flipped_bit_is_accepted_only_with_the_bug() {
        let dir = tempfile::tempdir().unwrap();
        let id = NodeId::new("n1");
        let write = |index: u64| {
            let change = Change::Write { key: "k".into(), value: 7.into() };
            let payload = Payload::Command(Arc::new(Command::new("c1".into(), index, change)));
            Record::Append { index: Index(index), entry: Entry { term: Term(1), payload } }
        };
        let (mut wal, _) = Wal::open(dir.path(), &id, Bugs::NONE).unwrap();
        wal.write(&[write(1)]).unwrap();
        wal.write(&[write(2)]).unwrap();
        let path = dir.path().join("raft-1.wal");
        let mut bytes = std::fs::read(&path).unwrap();
        let at = bytes.windows(3).position(|bytes| bytes == b",7]").unwrap();
        bytes[at + 1] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        assert!(Wal::open(dir.path(), &id, Bugs::NONE).is_err());
        let (_, restored) = Wal::open(dir.path(), &id, Bugs::only(Bug::DamageBelieved)).unwrap();
        assert!(restored.entries[0].payload.text().ends_with(",6]"));
    }

    #[test]
    fn errors_name_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let missing = dir.path().join("missing");
        let error = Wal::open(&missing, &"n1".into(), Bugs::NONE).unwrap_err().to_string();
        assert!(error.contains("cannot list") && error.contains("missing"), "{error}");
        Wal::open(dir.path(), &"n1".into(), Bugs::NONE).unwrap();
        let error = Wal::open(dir.path(), &"n2".into(), Bugs::NONE).unwrap_err().to_string();
        assert!(error.contains(".wal: it belongs to node \"n1\""), "{error}");
    }
}
