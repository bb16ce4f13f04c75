//! Rolling crashes, which pass leadership to a node that has itself just caught up.
//!
//! A lagging follower catches up from the leader. Some bugs appear only if that leader had to catch
//! up itself in the meantime. This takes several crashes in the right order, with progress between
//! them, which a random schedule rarely produces. The schedule therefore includes this sequence
//! explicitly. With five nodes (`x`: crash, `o`: restart):
//!
//! ```text
//! follower ---x...........o---   restarts last, and catches up from one of the next two
//! follower -----x..o----------   misses entries, catches up, and may lead next
//! follower -------------------
//! follower ---------------x..o
//! leader   ---------------x..o
//! ```
//!
//! Crashing more followers would force a recovered one to lead next. But that sequence takes so
//! long that nodes catch up by snapshot, which bypasses log replication.

use std::collections::VecDeque;
use std::time::Duration;

use workloads::random::Stream;

use super::due::{Due, Pace, Turn};
use crate::nemesis::FaultKind;

/// Share of runs that begin with the sequence, while no other fault is active.
const FIRST_SHARE: f64 = 0.5;
/// The probability that a later slot of the schedule starts the sequence.
const LATER_SHARE: f64 = 0.03;

/// One step of the sequence. Times are in percent of the mean fault interval. The coordinator
/// postpones later steps if nodes recover slowly.
struct Crash {
    kind: &'static str,
    turn: Turn,
    /// Its start, relative to the start of the sequence.
    at: u32,
    /// The downtime. The first victim restarts earlier, at the last crash.
    lasts: u32,
}

const SEQUENCE: [Crash; 3] = [
    Crash { kind: "kill-one", turn: Turn::First, at: 0, lasts: SEQUENCE_END },
    Crash { kind: "kill-one", turn: Turn::Follower, at: 10, lasts: 30 },
    Crash { kind: "kill-minority", turn: Turn::Leader, at: 150, lasts: 60 },
];
/// The end of the sequence, after which the schedule continues.
const SEQUENCE_END: u32 = 250;

/// Draws the rolling crashes of a run.
#[derive(Clone, Debug)]
pub struct RollingCrashes {
    draws: Stream,
    /// For each step, its index into the schedule's kinds.
    kinds: [usize; SEQUENCE.len()],
}

impl RollingCrashes {
    /// `None` unless `kinds` has all the kinds of the sequence.
    pub fn new(seed: u64, kinds: &[&'static FaultKind]) -> Option<RollingCrashes> {
        let index = |crash: &Crash| kinds.iter().position(|kind| kind.name == crash.kind);
        let found: Vec<usize> = SEQUENCE.iter().filter_map(index).collect();
        let kinds = found.try_into().ok()?;
        Some(RollingCrashes { draws: Stream::new(seed, "nemesis-relay"), kinds })
    }

    /// Draws whether the sequence replaces fault `id` at `begin`. If so, returns its faults and its
    /// end.
    pub fn sequence(
        &self,
        id: u64,
        begin: Duration,
        pace: Pace,
    ) -> Option<(VecDeque<Due>, Duration)> {
        let share = if id == 0 { FIRST_SHARE } else { LATER_SHARE };
        let part = |percent: u32| pace.interval * percent / 100;
        let end = begin + part(SEQUENCE_END);
        if !self.draws.at(id).chance(share) || end > pace.length {
            return None;
        }
        let fault = |(crash, (id, kind)): (&Crash, (u64, usize))| Due {
            id,
            at: begin + part(crash.at),
            lasts: part(crash.lasts),
            kind,
            moment: None,
            joins_after: None,
            ends_with: None,
            turn: Some(crash.turn),
        };
        Some((SEQUENCE.iter().zip((id..).zip(self.kinds)).map(fault).collect(), end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nemesis::schedule::schedule;
    use crate::nemesis::{all, select};

    const PACE: Pace = Pace {
        length: Duration::from_mins(1),
        interval: Duration::from_secs(4),
        duration: Duration::from_secs(5),
    };

    fn drawn(seed: u64, kinds: &[&'static FaultKind]) -> Vec<Due> {
        let schedule = schedule(seed, kinds.len(), PACE, &[]);
        schedule.with_rolling_crashes(RollingCrashes::new(seed, kinds)).collect()
    }

    #[test]
    fn only_the_first_crash_overlaps_the_others() {
        let kinds = all();
        let mut first = 0;
        for seed in 0..100 {
            let due = drawn(seed, &kinds);
            assert!(due.iter().zip(0..).all(|(due, id)| due.id == id), "seed {seed}");
            assert!(due.windows(2).all(|pair| pair[0].at < pair[1].at), "seed {seed}");
            assert!(due.iter().all(|due| due.at + due.lasts <= PACE.length), "seed {seed}");
            first += usize::from(due[0].turn.is_some());
            for sequence in due
                .chunk_by(|a, b| a.turn.is_some() && b.turn.is_some_and(|turn| turn != Turn::First))
            {
                let [longest, second, last] = sequence else {
                    assert!(sequence[0].turn.is_none(), "seed {seed}: {sequence:?}");
                    continue;
                };
                assert_eq!((longest.turn, last.turn), (Some(Turn::First), Some(Turn::Leader)));
                assert!(longest.at + longest.lasts > last.at);
                assert!(second.at + second.lasts < last.at);
                let next = due.iter().find(|due| due.id == last.id + 1);
                assert!(next.is_none_or(|next| next.at > last.at + last.lasts));
            }
        }
        assert!((30..70).contains(&first), "{first} of 100 runs begin with a rolling crash");
    }

    #[test]
    fn rolling_crashes_need_kill_faults() {
        let kinds = select(&["partition".into(), "pause".into()]).unwrap();
        assert!((0..100).all(|seed| drawn(seed, &kinds).iter().all(|due| due.turn.is_none())));
    }
}
