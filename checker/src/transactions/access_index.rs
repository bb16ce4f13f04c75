//! Read and write sets of all transactions, for the visibility checks.

use rustc_hash::FxHashMap;

use super::history::record::{Access, Record, Status, Step, Version};
use crate::value::Value;

/// By transaction: one access per key, sorted by key.
#[derive(Debug, Default)]
pub(crate) struct AccessTable {
    /// By transaction: the index of its first access.
    begins: Vec<u32>,
    all: Vec<Access>,
}

impl AccessTable {
    /// Adds the next transaction, keeping its first access to each key.
    pub fn push(&mut self, mut accesses: Vec<Access>) {
        if self.begins.is_empty() {
            self.begins.push(0);
        }
        accesses.sort_by_key(|access| access.key);
        accesses.dedup_by_key(|access| access.key);
        self.all.extend(accesses);
        self.begins.push(self.all.len() as u32);
    }

    pub fn of(&self, transaction: u32) -> &[Access] {
        let at = transaction as usize;
        &self.all[self.begins[at] as usize..self.begins[at + 1] as usize]
    }

    /// The version of `key` that the transaction accessed.
    pub fn version(&self, transaction: u32, key: u32) -> Option<Version> {
        let of = self.of(transaction);
        of.binary_search_by_key(&key, |access| access.key).ok().map(|at| of[at].version)
    }
}

/// The version order of lists, as observed by reads.
#[derive(Debug)]
pub(crate) struct ListOrder {
    /// By element: its position in its list, or `UNREAD`.
    pub positions: Vec<u32>,
    /// By element: its predecessor in the list.
    pub before: Vec<Option<Version>>,
}

/// The versions that each transaction read and wrote.
pub(crate) struct AccessIndex<'a> {
    pub record: &'a Record,
    /// By transaction: whether it committed, or one of its writes was read.
    pub took_effect: Vec<bool>,
    /// Each transaction's first external read of each key: a read of an initial version, or of
    /// another transaction's write.
    pub reads: AccessTable,
    /// The final write of each key.
    pub writes: AccessTable,
    /// `None` for registers.
    pub list_order: Option<ListOrder>,
    /// See [`sessions`].
    pub before: Vec<Option<u32>>,
}

/// By transaction: the previous committed transaction of its process.
pub(crate) fn sessions(record: &Record, took_effect: &[bool]) -> Vec<Option<u32>> {
    let mut last = FxHashMap::default();
    let transactions = record.transactions.iter().zip(0_u32..);
    // Transactions are numbered in completion order, which agrees with process order.
    let before = transactions.map(|(transaction, number)| {
        if !took_effect[number as usize] {
            return None;
        }
        match transaction.status {
            Status::Committed => last.insert(transaction.process, number),
            _ => last.get(&transaction.process).copied(),
        }
    });
    before.collect()
}

impl AccessIndex<'_> {
    /// The writer of a version; `None` for an initial one.
    pub fn writer(&self, version: Version) -> Option<u32> {
        self.record.writer(version)
    }

    /// The transactions that a read observes: the writer of a register's version, or those of all
    /// elements of a list, the last one first.
    pub fn observed(&self, read: Access) -> impl Iterator<Item = u32> {
        let before =
            |element: &Version| *self.list_order.as_ref()?.before.get(*element as usize)?;
        std::iter::successors(Some(read.version), before).filter_map(|it| self.writer(it))
    }

    /// The values that a finding prints: the key, the version read, and the version `other`.
    pub fn names(&self, read: Access, other: Version) -> [Value; 3] {
        let codes = &self.record.codes;
        let value = |version| self.record.value(read.key, version);
        let key = codes.value(self.record.keys[read.key as usize].code);
        [key, value(read.version), value(other)]
    }

    /// The transaction's appended elements that some read observed.
    pub(crate) fn elements_of(&self, transaction: u32) -> impl Iterator<Item = Version> + '_ {
        let steps = self.record.steps_of(transaction).iter();
        steps.filter_map(|step| match *step {
            Step::Append { element, .. } if self.is_read(element) => Some(element),
            _ => None,
        })
    }

    fn is_read(&self, element: Version) -> bool {
        self.list_order.as_ref().is_some_and(|it| it.positions[element as usize] != UNREAD)
    }

    /// Whether `version` is known to be no newer than `than`, a version of the same key.
    pub(crate) fn is_no_newer(&self, version: Version, than: Version) -> bool {
        let position =
            |order: &ListOrder, version: Version| order.positions.get(version as usize).copied();
        version == than
            || self
                .list_order
                .as_ref()
                .is_some_and(|it| position(it, version) <= position(it, than))
    }
}

/// The position of an element that no read observed. It sorts after all others.
pub(crate) const UNREAD: u32 = u32::MAX;
