//! Beam search with backtracking, a heuristic first pass of our own.
//!
//! It keeps a bounded number of configurations, so its cost per event grows little with the
//! concurrency. When it gets stuck at an event, it restores an earlier snapshot of the window and
//! uses a wider beam until it has passed that event; each further failure backtracks and widens
//! again. Any linearization that it finds is valid. A failure is conclusive only if no limit was
//! hit.

use super::bits::Bits;
use super::window::{EventResult, Window};
use super::{EQUALS_INITIAL, Limits, PassResult, SearchResult, WindowEvent};
use crate::budget::{Exhausted, Meter};
use crate::model::Model;

/// The limits of each stage, and how many events to backtrack when it fails (0: give up).
const STAGES: [(Limits, usize); 4] = [
    (Limits { equals: EQUALS_INITIAL, kept: 64, expanded: 64, optional_last: true }, 64),
    (Limits { equals: EQUALS_INITIAL, kept: 300, expanded: 400, optional_last: true }, 64),
    (Limits { equals: EQUALS_INITIAL, kept: 1_000, expanded: 1_000, optional_last: false }, 128),
    (Limits { equals: EQUALS_INITIAL, kept: 4_000, expanded: 4_000, optional_last: false }, 0),
];

/// Events between snapshots of the window.
const SNAPSHOT_INTERVAL: usize = 32;

pub(super) fn run<M: Model, B: Bits>(
    mut window: Window<'_, M, B>,
    events: &[WindowEvent],
    meter: &mut Meter<'_>,
) -> Result<PassResult, Exhausted> {
    let mut snapshots: Vec<(usize, Window<'_, M, B>)> = Vec::new();
    // The next event, the furthest event at which the search got stuck, and the current stage. The
    // stage is reset once the search passes `stuck_at`.
    let (mut at, mut stuck_at, mut stage) = (0, 0, 0);
    while let Some(&event) = events.get(at) {
        if at % SNAPSHOT_INTERVAL == 0 && snapshots.last().is_none_or(|(copied, _)| *copied < at) {
            snapshots.retain(|(copied, _)| is_kept(*copied, at));
            snapshots.push((at, window.clone()));
        }

        if at > stuck_at {
            stage = 0;
        }
        window.task.limits = STAGES[stage].0;
        match window.take(event, meter)? {
            EventResult::Explained => at += 1,
            EventResult::Full => return Ok(PassResult::WindowFull),
            EventResult::Stuck if !window.is_truncated => {
                return Ok(PassResult::Finished(SearchResult::Stuck(window.stuck(event.call))));
            }
            EventResult::Stuck => {
                let back = STAGES[stage].1;
                if back == 0 {
                    return Ok(PassResult::Inconclusive);
                }

                (stage, stuck_at) = (stage + 1, stuck_at.max(at));
                while snapshots.len() > 1
                    && snapshots.last().is_some_and(|(copy, _)| copy + back > at)
                {
                    snapshots.pop();
                }
                if let Some((copied, copy)) = snapshots.last() {
                    (at, window) = (*copied, copy.clone());
                }
            }
        }
    }

    Ok(PassResult::Finished(window.valid()))
}

/// Whether to keep a snapshot. The spacing of the kept snapshots grows exponentially with their
/// age.
fn is_kept(copied: usize, now: usize) -> bool {
    let age = (now - copied) / SNAPSHOT_INTERVAL;
    (copied / SNAPSHOT_INTERVAL).is_multiple_of((age / 4 + 1).next_power_of_two())
}
