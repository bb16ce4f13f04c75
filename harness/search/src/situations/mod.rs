//! Scripts that steer a cluster into Raft's hard situations, such as figure 8 of the paper.
//!
//! Random faults rarely produce those. [`cases`] is their one list: `conform --raft` and soaks run
//! each case and confirm that it was reached. A soak then runs random variations of them.
//!
//! `steering` has the scripts that consist of stages, and [`reached`] confirms them. [`load`] and
//! `progress` do the same for a fault under a steady load.

pub mod cases;
pub mod load;
mod progress;
pub mod reached;
pub mod record;
pub mod script;
mod steering;
#[cfg(test)]
mod tests;
