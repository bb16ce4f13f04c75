//! Single-threaded cluster tests of the core, in virtual time.
//!
//! | file | subject |
//! |---|---|
//! | `simulation.rs`, `cluster.rs` | thousands of random schedules |
//! | `amplification.rs` | duplicated messages do not multiply |
//! | `scripts.rs`, `world.rs`, `scripts/*.txt` | published bugs, reproduced message by message |
//! | `traces.rs` | checks traces with the harness's invariants |
//! | `clients.rs` | checks a script's history for linearizability |
//! | `summary.rs` | one-line summaries of trace events |
//! | `oracle.rs` | an independent checker that also sees disks and messages |

mod amplification;
mod clients;
mod cluster;
mod oracle;
mod scripts;
mod simulation;
mod summary;
mod traces;
mod world;

use std::collections::BTreeSet;

use whitewater_raft::bugs::Bug;

#[test]
fn every_seeded_bug_is_shown_by_a_script() {
    let scripted: BTreeSet<Bug> = scripts::scripted_bugs().into_iter().collect();
    // These bugs show only under the transaction, queue, counter and lock workloads. The end-to-end
    // tests of those workloads find them.
    let seen_by_clients =
        [Bug::TxnInTwoSteps, Bug::QueueDeliversAgain, Bug::CounterAddsAgain, Bug::ReleaseByAnyone];
    let is_unscripted = |bug: &&Bug| !scripted.contains(bug) && !seen_by_clients.contains(bug);
    let unscripted: Vec<_> = Bug::ALL.iter().filter(is_unscripted).collect();
    assert!(unscripted.is_empty(), "without a script in tests/core/scripts: {unscripted:?}");
}
