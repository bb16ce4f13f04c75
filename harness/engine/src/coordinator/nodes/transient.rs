//! Exits that the system file declares harmless: the key `transient_errors`.
//!
//! Some servers exit on purpose if a peer is unreachable at their start, and expect a service manager
//! to restart them. Under faults that would be a finding in most runs.

use std::collections::BTreeMap;

use cluster::host::guardian::ExitStatus;
use protocol::NodeId;

/// The number of lines at the end of a log that are searched for the errors.
const LAST_LINES: usize = 20;
/// An error is no longer transient after it has ended this many consecutive incarnations.
const STREAK_MAX: u32 = 10;

pub struct Transient {
    errors: Vec<String>,
    /// The first and the last incarnation of each node's latest streak.
    streaks: BTreeMap<NodeId, (u32, u32)>,
}

impl Transient {
    pub fn new(errors: Vec<String>) -> Transient {
        Transient { errors, streaks: BTreeMap::new() }
    }

    /// Whether a log ends with one of the errors.
    pub fn is_in(&self, log: &[String]) -> bool {
        let is_listed = |line: &String| self.errors.iter().any(|error| line.contains(error));
        log.iter().rev().take(LAST_LINES).any(is_listed)
    }

    /// Whether the node is to be started again, without a finding.
    pub fn excuses(
        &mut self,
        node: &NodeId,
        incarnation: u32,
        status: ExitStatus,
        log: &[String],
    ) -> bool {
        if !matches!(status, ExitStatus::Code { .. }) || !self.is_in(log) {
            return false;
        }
        let streak = self.streaks.get(node).filter(|(_, last)| last + 1 == incarnation);
        let first = streak.map_or(incarnation, |(first, _)| *first);
        self.streaks.insert(node.clone(), (first, incarnation));
        incarnation - first < STREAK_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crashes_other_errors_and_endless_repetition_are_not_excused() {
        let mut transient = Transient::new(vec!["EOF".to_owned()]);
        let mut excuses = |incarnation, status, line: &str| {
            transient.excuses(&"n1".into(), incarnation, status, &[line.to_owned()])
        };
        let failure = ExitStatus::Code { code: 1 };
        assert!(!excuses(0, ExitStatus::Signal { signal: 6, core: false }, "Error: EOF"));
        assert!(!excuses(1, failure, "Error: corrupt"));
        let excused = (2..20).filter(|incarnation| excuses(*incarnation, failure, "Error: EOF"));
        assert!(excused.eq(2..12));
        assert!(excuses(21, failure, "Error: EOF"));
    }
}
