//! Fixed parts of a schedule for nodes whose state only clients can see: the heuristics
//! `long-outage` and `reread`.
//!
//! One leader serves all final reads, so a follower with a different log goes unnoticed. `reread`
//! therefore ends the fault phase with rounds in which clients only read, while the leader is
//! isolated and another replica has to answer.

use std::time::Duration;

use results::scenario::heuristics::{Heuristic, Heuristics};
use workloads::random::Stream;

use super::due::{Due, Pace};
use crate::nemesis::FaultKind;

pub const REREAD_KIND: &str = "partition-leader";
const OUTAGE_KIND: &str = "partition-one";
const ROUNDS: u32 = 3;

/// The time before the rounds of `reread`, in which faults are drawn and clients write.
pub fn writing_time(length: Duration, heuristics: Heuristics) -> Duration {
    if heuristics.has(Heuristic::Reread) { length * 2 / 3 } else { length }
}

/// The faults of the two heuristics, as far as `kinds` has their kinds. `length` is that of the
/// whole fault phase.
pub fn faults(
    seed: u64,
    kinds: &[&'static FaultKind],
    Pace { length, .. }: Pace,
    heuristics: Heuristics,
) -> Vec<Due> {
    let due = |heuristic, name: &str, at, lasts| {
        let kind =
            kinds.iter().position(|it| it.name == name).filter(|_| heuristics.has(heuristic))?;
        Some(Due {
            id: 0,
            at,
            lasts,
            kind,
            moment: None,
            joins_after: None,
            ends_with: None,
            turn: None,
        })
    };
    let writing = writing_time(length, heuristics);
    let percent = Stream::new(seed, "long-outage").at(0).range(10..55) as u32;
    let outage = due(Heuristic::LongOutage, OUTAGE_KIND, writing * percent / 100, writing / 3);
    // The gap before each round lets the nodes agree on a leader again.
    let round = (length - writing) / ROUNDS;
    let rounds = (0..ROUNDS).map(|it| {
        due(Heuristic::Reread, REREAD_KIND, writing + round * it + round / 4, round * 3 / 4)
    });
    rounds.chain([outage]).flatten().collect()
}
