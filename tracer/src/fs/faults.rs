//! The active disk faults of all hosts.

use std::path::{Path, PathBuf};

use crate::disk_fault::{DiskEffect, DiskFault};
use crate::process::program::ProcessId;

const SECTOR: u64 = 512;

/// The first operation of a program that a disk fault affected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskFaultHit {
    /// The caller's id of the fault.
    pub id: u32,
    /// The host of the program.
    pub host: usize,
    /// Relative to the fault's directory.
    pub path: PathBuf,
    /// What the fault did.
    pub effect: DiskEffect,
}

/// The properties of a file operation that faults select by.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Operation {
    pub(crate) writes: bool,
    pub(crate) syncs: bool,
    /// The length of the operation after a short write; `None` if it cannot be shortened.
    pub(crate) short_length: Option<u64>,
}

struct Active {
    id: u32,
    host: usize,
    dir: PathBuf,
    fault: DiskFault,
    last_hit: Option<ProcessId>,
}

#[derive(Default)]
pub(crate) struct DiskFaults {
    active: Vec<Active>,
    pub(crate) hits: Vec<DiskFaultHit>,
}

impl DiskFaults {
    pub(crate) fn add(&mut self, id: u32, host: usize, dir: PathBuf, fault: DiskFault) {
        self.active.push(Active { id, host, dir, fault, last_hit: None });
    }

    pub(crate) fn remove(&mut self, id: u32) {
        self.active.retain(|it| it.id != id);
    }

    pub(crate) fn affects(&self, host: usize) -> bool {
        self.active.iter().any(|it| it.host == host)
    }

    pub(crate) fn is_stalled(&self, host: usize) -> bool {
        self.active.iter().any(|it| {
            it.host == host && it.fault.effect == DiskEffect::Stall && it.last_hit.is_some()
        })
    }

    /// Counts an operation, and returns the effect of the oldest fault that is due.
    pub(crate) fn decide(
        &mut self,
        host: usize,
        program: ProcessId,
        path: &Path,
        operation: Operation,
    ) -> Option<DiskEffect> {
        for active in self.active.iter_mut().filter(|it| it.host == host) {
            let Ok(path) = path.strip_prefix(&active.dir) else { continue };
            let DiskFault { effect, skip, once } = active.fault;
            let matches = match effect {
                DiskEffect::Stall => operation.writes || operation.syncs,
                _ if once && active.last_hit.is_some() => false,
                DiskEffect::WriteError(_) => operation.writes,
                DiskEffect::SyncError { .. } => operation.syncs,
                DiskEffect::ShortWrite => operation.short_length.is_some(),
            };
            if matches && skip > 0 {
                active.fault.skip -= 1;
            } else if matches {
                if active.last_hit.replace(program) != Some(program) {
                    self.hits.push(DiskFaultHit { id: active.id, host, path: path.into(), effect });
                }
                return Some(effect);
            }
        }
        None
    }
}

/// The length of a short write: up to a sector boundary near its middle, if it crosses one.
pub(crate) fn short_length(offset: u64, length: u64) -> Option<u64> {
    let first = SECTOR - offset % SECTOR;
    (first < length).then(|| first + (length - first) / 2 / SECTOR * SECTOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_write_ends_at_an_inner_sector_boundary() {
        for offset in [0, 1, 511, 512, 4000] {
            for length in 0..2100 {
                let inner: Vec<u64> =
                    (1..length).filter(|it: &u64| (offset + it).is_multiple_of(SECTOR)).collect();
                let short = short_length(offset, length);
                assert!(short.map_or(inner.is_empty(), |it| inner.contains(&it)));
            }
        }
    }

    #[test]
    fn a_fault_counts_only_matching_operations_in_its_directory() {
        for (once, expected) in [(true, [false, true, false]), (false, [false, true, true])] {
            let mut faults = DiskFaults::default();
            faults.add(7, 0, "/data".into(), DiskFault::new(DiskEffect::WriteError(5), 1, once));
            let mut fails = |host, path: &str, writes| {
                let operation = Operation { writes, syncs: true, short_length: None };
                faults.decide(host, 0, path.as_ref(), operation).is_some()
            };
            for expected in expected {
                assert!(!fails(1, "/data/wal", true) && !fails(0, "/database", true));
                assert!(!fails(0, "/data/wal", false));
                assert_eq!(fails(0, "/data/wal", true), expected);
            }
            assert_eq!(faults.hits.len(), 1);
        }
    }
}
