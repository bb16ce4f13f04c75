//! The disk faults of one node in protocol lockstep.
//!
//! The node simulates its own disk. An error is therefore a request in its steps, and takes effect
//! once the node reports it. For a disk stall, the driver withholds the completion of late syncs.
//! Faults count operations between steps, so `skip` and `once` are rounded up to whole steps.

use cluster::net::FaultId;
use protocol::lockstep::StepFaults;
use tracer::{DiskEffect, DiskFault};

/// What a node did to its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    /// A sync request or completion, depending on the disk model.
    Sync,
    Write,
    /// A write or sync that failed.
    Error,
}

#[derive(Debug, Default)]
pub(super) struct DiskFaults(Vec<Active>);

#[derive(Debug)]
struct Active {
    id: FaultId,
    fault: DiskFault,
    /// The last incarnation that it hit.
    hit: Option<u32>,
}

impl Active {
    /// The error that it asks for in the next step.
    fn error(&self) -> Option<DiskEffect> {
        let DiskFault { effect, skip, once } = self.fault;
        let is_due = skip == 0 && !(once && self.hit.is_some());
        (is_due && effect != DiskEffect::Stall).then_some(effect)
    }
}

impl DiskFaults {
    pub fn add(&mut self, id: FaultId, fault: DiskFault) {
        self.0.push(Active { id, fault, hit: None });
    }

    /// Returns whether the node had this fault.
    pub fn heal(&mut self, id: FaultId) -> bool {
        self.0.extract_if(.., |it| it.id == id).count() > 0
    }

    /// Whether the syncs of this incarnation do not complete.
    pub fn blocks(&self, incarnation: u32) -> bool {
        self.0.iter().any(|it| it.fault.effect == DiskEffect::Stall && it.hit == Some(incarnation))
    }

    /// The errors of the next step.
    pub fn errors(&self) -> StepFaults {
        let mut faults = StepFaults::default();
        for error in self.0.iter().filter_map(Active::error) {
            match error {
                DiskEffect::WriteError(errno) => faults.write_error = Some(errno),
                DiskEffect::SyncError { errno, .. } => faults.sync_error = Some(errno),
                DiskEffect::ShortWrite | DiskEffect::Stall => {}
            }
        }
        faults
    }

    /// Counts the operations of a step. Returns the faults that hit this incarnation for the first
    /// time, each with whether it is an error.
    pub fn count(
        &mut self,
        step: impl Iterator<Item = Operation> + Clone,
        incarnation: u32,
    ) -> Vec<(FaultId, bool)> {
        let mut hits = Vec::new();
        for active in &mut self.0 {
            let effect = active.fault.effect;
            let counted = match effect {
                DiskEffect::WriteError(_) => Operation::Write,
                _ => Operation::Sync,
            };
            let count = step.clone().filter(|it| *it == counted).count() as u64;
            let has_failed = step.clone().any(|it| it == Operation::Error);

            let is_error = effect != DiskEffect::Stall;
            let is_hit = match is_error {
                true => has_failed && active.error().is_some(),
                false => count > active.fault.skip,
            };
            active.fault.skip = active.fault.skip.saturating_sub(count);
            if is_hit && active.hit.replace(incarnation) != Some(incarnation) {
                hits.push((active.id, is_error));
            }
        }
        hits
    }
}

#[cfg(test)]
mod tests {
    use super::Operation::{Error, Sync, Write};
    use super::*;

    const ID: FaultId = FaultId(1);

    #[test]
    fn an_error_counts_only_if_it_was_asked_for() {
        let mut faults = DiskFaults::default();
        faults.add(ID, DiskFault::new(DiskEffect::WriteError(5), 1, true));
        assert_eq!(faults.count([Sync, Error].into_iter(), 0), []);
        assert_eq!(faults.errors().write_error, None);

        assert_eq!(faults.count([Write].into_iter(), 0), []);
        assert_eq!((faults.errors().write_error, faults.errors().sync_error), (Some(5), None));
        assert_eq!(faults.count([Error].into_iter(), 0), [(ID, true)]);
        assert_eq!(faults.errors().write_error, None);
    }

    #[test]
    fn a_stall_blocks_each_incarnation_from_its_first_sync_until_the_heal() {
        let mut faults = DiskFaults::default();
        faults.add(ID, DiskFault::new(DiskEffect::Stall, 1, false));
        assert_eq!(faults.count([Write, Sync].into_iter(), 0), []);
        assert_eq!(faults.count([Sync].into_iter(), 0), [(ID, false)]);
        assert!(faults.blocks(0) && !faults.blocks(1));

        assert_eq!(faults.count([Sync].into_iter(), 1), [(ID, false)]);
        assert!(faults.blocks(1) && faults.heal(ID) && !faults.blocks(1));
    }
}
