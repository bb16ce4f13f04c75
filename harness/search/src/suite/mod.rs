//! Scripts that steer a cluster into Raft's hard situations, such as figure 8 of the paper.
//!
//! Random faults rarely produce those. [`cases`] is their one list: `conform --raft` and soaks run
//! each case and confirm that it was reached. A soak then runs random variations of them.
//!
//! `steering` has the scripts that consist of stages, and [`reached`] confirms them. [`load`] and
//! `progress` do the same for a fault under a steady load.
//!
//! No case can show a breach of these rules of the paper (`paper_raft.flaws` has the others):
//! - A granted vote resets the timer, a candidate yields to its term's leader, nextIndex starts at
//!   the end of the log, and a message with a higher term is not dropped. A breach costs only time.
//! - InstallSnapshot of a lower term is refused, and older snapshots are deleted. Every snapshot
//!   holds committed state, so a breach does no harm.
//!
//! docs/internals/search.md#the-raft-suite lists those that may hide a bug.

pub mod cases;
mod elections;
pub mod load;
mod progress;
pub mod reached;
pub mod record;
pub mod script;
mod steering;
#[cfg(test)]
mod tests;
