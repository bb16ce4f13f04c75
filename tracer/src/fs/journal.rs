//! The durability of metadata.
//!
//! ext4 and XFS commit metadata operations in order, so power loss discards a suffix. A sync
//! forces a commit only if its own inode has uncommitted metadata. POSIX promises no order, and a
//! directory operation is durable only after a sync of its directory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;

use crate::fs::directory::{Change, Inode};
use crate::fs::loss::PowerLoss;
use crate::fs::unsynced::Seq;
use crate::limits;
use crate::random::Random;

#[derive(Debug)]
struct Record {
    seq: Seq,
    change: Change,
    dirs: Vec<Inode>,
    is_dir_synced: bool,
}

#[derive(Debug, Default)]
pub(super) struct Journal {
    pub(super) is_posix: bool,
    /// ext4 and XFS have committed all operations before this one.
    committed: Seq,
    /// Directory operations that can be lost, oldest first.
    records: VecDeque<Record>,
    /// Per inode: its latest uncommitted change, and the latest one that `fdatasync` must commit.
    dirty: BTreeMap<Inode, (Seq, Option<Seq>)>,
}

impl Journal {
    /// Notes a change to an inode. `is_structural` means that more than its timestamps changed.
    pub(super) fn touch(&mut self, seq: Seq, inode: Inode, is_structural: bool) {
        let (any, structural) = self.dirty.entry(inode).or_default();
        (*any, *structural) = (seq, is_structural.then_some(seq).or(*structural));
    }

    /// Records a completed directory operation.
    pub(super) fn record(&mut self, seq: Seq, change: Change) {
        if change.is_irreversible() {
            return self.commit_all(seq);
        }
        let dirs: Vec<Inode> = change.names().map(|(dir, _)| dir).collect();
        for inode in change.targets().chain(dirs.iter().copied()) {
            self.touch(seq, inode, true);
        }
        self.records.push_back(Record { seq, change, dirs, is_dir_synced: false });
        if self.records.len() > limits::ENTRY_CHANGES_MAX {
            self.commit_all(self.records[1].seq);
        }
    }

    /// Completes a sync of an inode that began at `start`.
    pub(super) fn sync(&mut self, start: Seq, inode: Inode, is_data_only: bool) {
        for record in self.records.iter_mut().filter(|it| it.seq < start) {
            record.is_dir_synced |= record.dirs.contains(&inode);
        }
        let forces_commit = self.dirty.get(&inode).is_some_and(|(_, structural)| {
            !is_data_only || structural.is_some_and(|seq| seq >= self.committed)
        });
        self.commit(if forces_commit { start } else { 0 });
    }

    /// Commits all operations before `end`, in both models.
    pub(super) fn commit_all(&mut self, end: Seq) {
        self.records.retain(|it| it.seq >= end);
        self.commit(end);
    }

    fn commit(&mut self, end: Seq) {
        if end > self.committed {
            self.committed = end;
            self.dirty.retain(|_, (seq, _)| *seq >= end);
        }
        let is_durable = |it: &&Record| it.is_dir_synced || (!self.is_posix && it.seq < end);
        self.records.drain(..self.records.iter().take_while(is_durable).count());
    }

    /// Draws the first lost operation, among the directory operations and `resizes`.
    pub(super) fn draw_end(&self, resizes: impl Iterator<Item = Seq>, random: &mut Random) -> Seq {
        let all = self.records.iter().map(|it| it.seq).chain(resizes);
        let open: Vec<Seq> = all.filter(|seq| *seq >= self.committed).collect();
        open.get(random.below(open.len() + 1)).copied().unwrap_or(Seq::MAX)
    }

    /// Undoes the directory operations from `end` on; if `reorders`, also some earlier ones.
    pub(super) fn roll_back(
        &mut self,
        end: Seq,
        reorders: bool,
        random: &mut Random,
        loss: &mut PowerLoss,
    ) -> io::Result<()> {
        // If an operation persists, all earlier operations on the same names must persist too.
        let mut pinned = BTreeSet::new();
        for Record { seq, change, is_dir_synced, .. } in self.records.drain(..).rev() {
            let names: Vec<_> = change.names().collect();
            let is_lost = seq >= end || (reorders && random.below(2) == 0);
            if is_lost && !is_dir_synced && !names.iter().any(|name| pinned.contains(name)) {
                let description = change.to_string();
                match change.undo() {
                    Ok(()) => {
                        loss.operations.push(description);
                        loss.needs_posix |= seq < end;
                        continue;
                    }
                    Err(error) if error.kind() == io::ErrorKind::StorageFull => return Err(error),
                    Err(_) if seq < end => {}
                    // An untraced change prevents the undo, so this and all earlier operations
                    // persist.
                    Err(_) => break,
                }
            }
            pinned.extend(names);
        }
        Ok(())
    }
}
