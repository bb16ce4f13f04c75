//! Scripts that steer a cluster into Raft's hard situations, such as figure 8 of the paper.
//!
//! Random faults rarely produce those. [`cases`] is their one list: `conform --raft` runs each case
//! and confirms that it was reached, and a soak runs random variations of them.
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

use std::collections::BTreeMap;

use cluster::words::plural;
use workloads::random::Stream;

/// One in four of a search's first runs takes a situation. They soon stop finding anything new, so
/// later it is one in eight.
const EARLY_RUNS: u64 = 256;
const EARLY_PERIOD: u64 = 4;
const LATE_PERIOD: u64 = 8;

/// The situation of a search's run with this index and seed, if it takes one of `offered`.
///
/// The two kinds of case alternate. The few under load come in order, so that a short search has
/// the most general ones.
pub fn of_run(offered: &[String], index: u64, seed: u64) -> Option<String> {
    let period = if index < EARLY_RUNS { EARLY_PERIOD } else { LATE_PERIOD };
    if index % period != period - 1 {
        return None;
    }

    let known = offered.iter().filter_map(|id| cases::named(id).ok());
    let (staged, loaded): (Vec<&cases::Case>, Vec<_>) = known.partition(|it| it.is_staged());
    let kinds = if staged.is_empty() { 1 } else { 2 };
    let (round, kind) = (index / period / kinds, index / period % kinds);

    let case = match kind {
        0 => loaded.get(round as usize % loaded.len().max(1)),
        _ => Stream::new(seed, "situation").at(0).pick(&staged),
    };
    case.map(|it| it.id.to_owned())
}

/// Summarises how many runs took each situation, if any did.
pub fn headline(runs: &BTreeMap<String, u64>) -> Option<String> {
    let (total, cases) = (runs.values().sum(), runs.len() as u64);
    (total > 0).then(|| {
        format!(
            "{} followed {} of the Raft suite, with random changes",
            plural(total, "run"),
            plural(cases, "case")
        )
    })
}
