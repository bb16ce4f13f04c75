//! The read and write sets of transactions on registers.

use rustc_hash::FxHashMap;

use crate::transactions::graph::Span;
use crate::transactions::history::record::{Access, Excluded, Record, Status, Step, Version};
use crate::transactions::versions::{Action, Part};

/// The read and write sets of a history on registers.
pub(crate) struct Registers<'a> {
    pub record: &'a Record,
    /// By transaction: whether it committed, or one of its writes was read.
    pub took_effect: Vec<bool>,
    /// By transaction: the start of its range in `all_reads` and `all_writes`.
    reads: Vec<u32>,
    writes: Vec<u32>,
    all_reads: Vec<Access>,
    all_writes: Vec<Access>,
    /// By transaction: further versions that it read from keys that it had already accessed.
    rereads: FxHashMap<u32, Vec<Access>>,
    /// By version: the transactions whose first access to the key was a read of that version.
    pub readers: Vec<Vec<u32>>,
    /// By key: the final write of each writer, in invocation order.
    pub writers: Vec<Vec<Access>>,
}

impl<'a> Registers<'a> {
    pub fn new(record: &'a Record) -> Registers<'a> {
        let count = record.transactions.len();
        let is_committed = |one: usize| record.transactions[one].status == Status::Committed;
        let mut took_effect: Vec<bool> = (0..count).map(is_committed).collect();
        for &(key, code) in &record.register_reads {
            if let Some(element) = record.keys[key as usize].appended.get(&code) {
                let element = record.elements[*element as usize];
                let writer = element.transaction as usize;
                let is_aborted = record.transactions[writer].status == Status::Aborted;
                took_effect[writer] |= !is_aborted && !element.is_ambiguous;
            }
        }
        let mut registers = Registers {
            record,
            took_effect,
            reads: vec![0],
            writes: vec![0],
            all_reads: Vec::new(),
            all_writes: Vec::new(),
            rereads: FxHashMap::default(),
            readers: vec![Vec::new(); record.elements.len() + record.keys.len()],
            writers: vec![Vec::new(); record.keys.len()],
        };
        for transaction in 0..count as u32 {
            registers.add(transaction);
        }
        for writers in &mut registers.writers {
            let began = |write: &Access| {
                let writer = record.elements[write.version as usize].transaction;
                record.transactions[writer as usize].began
            };
            writers.sort_by_key(began);
        }
        registers
    }

    fn add(&mut self, transaction: u32) {
        let (reads, writes) = (self.all_reads.len(), self.all_writes.len());
        let excluded = self.record.transactions[transaction as usize].excluded;
        if self.took_effect[transaction as usize] && excluded != Excluded::All {
            for step in self.record.steps_of(transaction) {
                match *step {
                    Step::Append { key, element } => {
                        let write = Access { key, version: element };
                        match self.all_writes[writes..].iter_mut().find(|it| it.key == key) {
                            Some(before) => *before = write,
                            None => self.all_writes.push(write),
                        }
                    }
                    Step::ReadRegister { .. } if excluded == Excluded::Reads => {}
                    Step::ReadRegister { key, slot } => {
                        let known = |all: &[Access]| all.iter().any(|it| it.key == key);
                        let is_first =
                            !known(&self.all_reads[reads..]) && !known(&self.all_writes[writes..]);
                        if let Some(version) = self.version(key, slot).filter(|_| is_first) {
                            self.all_reads.push(Access { key, version });
                            self.readers[version as usize].push(transaction);
                        } else if let Some(read) = self.external_read(transaction, *step)
                            && !self.all_reads[reads..].contains(&read)
                        {
                            self.rereads.entry(transaction).or_default().push(read);
                        }
                    }
                    Step::Read { .. } => {}
                }
            }
        }
        for write in &self.all_writes[writes..] {
            self.writers[write.key as usize].push(*write);
        }
        self.reads.push(self.all_reads.len() as u32);
        self.writes.push(self.all_writes.len() as u32);
    }

    /// The version that a step read, unless the reader wrote it.
    pub(crate) fn external_read(&self, reader: u32, step: Step) -> Option<Access> {
        let Step::ReadRegister { key, slot } = step else { return None };
        let version = self.version(key, slot).filter(|_| !self.record.excludes_reads(reader))?;
        (self.writer(version) != Some(reader)).then_some(Access { key, version })
    }

    pub fn keys(&self) -> u32 {
        self.record.keys.len() as u32
    }

    /// The initial version of a key.
    pub fn first(&self, key: u32) -> Version {
        self.record.elements.len() as Version + key
    }

    /// The version that a read returned; `None` if its writer is unknown or aborted.
    fn version(&self, key: u32, slot: u32) -> Option<Version> {
        let (_, code) = self.record.register_reads[slot as usize];
        let known = &self.record.keys[key as usize];
        match known.appended.get(&code) {
            Some(element) => {
                let one = self.record.elements[*element as usize];
                // An intermediate read is reported as G1b instead.
                (self.record.is_usable(*element) && !one.is_intermediate).then_some(*element)
            }
            None if known.initial == [code] => Some(self.first(key)),
            None => None,
        }
    }

    pub fn reads(&self, transaction: u32) -> &[Access] {
        let at = transaction as usize;
        &self.all_reads[self.reads[at] as usize..self.reads[at + 1] as usize]
    }

    pub fn writes(&self, transaction: u32) -> &[Access] {
        let at = transaction as usize;
        &self.all_writes[self.writes[at] as usize..self.writes[at + 1] as usize]
    }

    pub(crate) fn reads_of(&self, (one, part): Action) -> &[Access] {
        if part == Part::Writes { &[] } else { self.reads(one) }
    }

    pub(crate) fn writes_of(&self, (one, part): Action) -> &[Access] {
        if part == Part::Reads { &[] } else { self.writes(one) }
    }

    /// The other transactions whose writes a transaction read.
    pub fn sources(&self, reader: u32) -> impl Iterator<Item = u32> {
        let reads =
            self.reads(reader).iter().chain(self.rereads.get(&reader).into_iter().flatten());
        reads.filter_map(|read| self.writer(read.version)).filter(move |it| *it != reader)
    }

    /// The writer of a version; `None` for an initial one.
    pub fn writer(&self, version: Version) -> Option<u32> {
        self.record.writer(version)
    }

    pub fn span(&self, transaction: u32) -> Span {
        let one = &self.record.transactions[transaction as usize];
        Span { began: one.began, ended: one.ended }
    }

    pub fn transactions(&self) -> impl Iterator<Item = u32> + use<'_> {
        (0..self.took_effect.len() as u32).filter(|one| self.took_effect[*one as usize])
    }

    pub fn versions(&self) -> usize {
        self.readers.len()
    }

    /// The transactions that read a version.
    pub fn readers(&self, version: Version) -> &[u32] {
        &self.readers[version as usize]
    }
}
