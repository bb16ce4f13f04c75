//! The situations and faults that can cause each kind of anomaly.
//!
//! They serve histories whose faults are unknown or do not suffice. No history records a power loss
//! or a stalled thread, for example. A kill is a power loss if the system promises to survive one.

use super::anomaly::{Anomaly, DUPLICATE, STALE_READ};

pub struct Suspects {
    /// Cases of [`crate::situations`], in the order in which they are tried.
    pub situations: &'static [&'static str],
    pub fault_groups: &'static [&'static str],
}

/// A node answers from a state that lacks a committed entry.
const STALE_READS: Suspects = Suspects {
    situations: &[
        "deposed-leader",
        "first-read",
        "deposed-read",
        "deposed-leader",
        "transfers",
        "absent-follower",
        "leader-sends-only",
        "figure-7",
        "snapshot-serves",
    ],
    fault_groups: &["partition", "pause", "kill", "stall"],
};

/// An acknowledged entry is not durable, or a leader overwrites it.
const LOSSES: Suspects = Suspects {
    situations: &[
        "restart-roles",
        "deposed-leader",
        "figure-7",
        "figure-8",
        "absent-follower",
        "stale-ack",
        "snapshot-serves",
    ],
    fault_groups: &["kill", "partition", "kill", "stall"],
};

/// A node applies an entry that is never committed.
const DIRTY_READS: Suspects = Suspects {
    situations: &["figure-7", "deposed-leader", "leader-sends-only", "stale-append", "figure-8"],
    fault_groups: &["partition", "kill"],
};

/// A request is sent again after its reply was lost.
const DUPLICATES: Suspects = Suspects {
    situations: &["leader-sends-only", "deposed-leader", "transfers", "full-pipeline"],
    fault_groups: &["client-links", "kill", "partition"],
};

/// Transactions conflict under load, or read a stale snapshot.
const OTHERS: Suspects = Suspects {
    situations: &["deposed-leader", "stable-leader", "leader-sends-only", "figure-7", "transfers"],
    fault_groups: &["partition", "kill", "client-links", "stall"],
};

pub fn of(anomalies: &[Anomaly]) -> &'static Suspects {
    let has = |words: &[&str]| {
        let mut names = anomalies.iter().flat_map(|it| &it.names);
        names.any(|name| words.iter().any(|word| name.starts_with(word)))
    };

    if anomalies.iter().any(Anomaly::is_loss) {
        &LOSSES
    } else if has(&[STALE_READ]) {
        &STALE_READS
    } else if has(&["unwritten-value", "aborted-read", "dirty-", "G1a"]) {
        &DIRTY_READS
    } else if has(&[DUPLICATE]) {
        &DUPLICATES
    } else {
        &OTHERS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_suspect_exists() {
        for suspects in [STALE_READS, LOSSES, DIRTY_READS, DUPLICATES, OTHERS] {
            for id in suspects.situations {
                crate::situations::cases::named(id).unwrap();
            }
            for group in suspects.fault_groups {
                cluster::nemesis::select(&[(*group).to_owned()]).unwrap();
            }
        }
    }
}
