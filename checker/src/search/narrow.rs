//! Beam search with backtracking, a heuristic first pass of our own.
//!
//! It keeps a bounded number of configurations, so its cost per event grows little with the
//! concurrency. When it gets stuck, it restores an earlier snapshot of the window and widens the
//! beam until it is past that event; each further failure backtracks and widens again. Any
//! linearization that it finds is valid. A failure is conclusive only if no limit was hit.

use super::bits::Bits;
use super::window::{Outcome, Window};
use super::{Answer, EQUALS_AT_FIRST, Found, Happening, Limits};
use crate::budget::{Exhausted, Meter};
use crate::model::Model;

/// The limits of each stage, and how many events to backtrack when it fails (0: give up).
const STAGES: [(Limits, usize); 4] = [
    (Limits { equals: EQUALS_AT_FIRST, kept: 64, seen: 64, sparing: true }, 64),
    (Limits { equals: EQUALS_AT_FIRST, kept: 300, seen: 400, sparing: true }, 64),
    (Limits { equals: EQUALS_AT_FIRST, kept: 1_000, seen: 1_000, sparing: false }, 128),
    (Limits { equals: EQUALS_AT_FIRST, kept: 4_000, seen: 4_000, sparing: false }, 0),
];

/// Events between snapshots of the window.
const COPY_EVERY: usize = 32;

pub(super) fn run<M: Model, B: Bits>(
    mut window: Window<'_, M, B>,
    events: &[Happening],
    meter: &mut Meter<'_>,
) -> Result<Answer, Exhausted> {
    let mut copies: Vec<(usize, Window<'_, M, B>)> = Vec::new();
    // The next event, the furthest dead end, and the stage that applies until it is passed.
    let (mut at, mut stuck_at, mut stage) = (0, 0, 0);
    while let Some(&event) = events.get(at) {
        if at % COPY_EVERY == 0 && copies.last().is_none_or(|(copied, _)| *copied < at) {
            copies.retain(|(copied, _)| is_kept(*copied, at));
            copies.push((at, window.clone()));
        }
        if at > stuck_at {
            stage = 0;
        }
        window.job.limits = STAGES[stage].0;
        match window.take(event, meter)? {
            Outcome::Explained => at += 1,
            Outcome::Full => return Ok(Answer::TooSmall),
            Outcome::Stuck if !window.is_limited => {
                return Ok(Answer::Found(Found::Stuck(window.stuck(event.call))));
            }
            Outcome::Stuck => {
                let back = STAGES[stage].1;
                if back == 0 {
                    return Ok(Answer::Open);
                }
                (stage, stuck_at) = (stage + 1, stuck_at.max(at));
                while copies.len() > 1 && copies.last().is_some_and(|(copy, _)| copy + back > at) {
                    copies.pop();
                }
                if let Some((copied, copy)) = copies.last() {
                    (at, window) = (*copied, copy.clone());
                }
            }
        }
    }
    Ok(Answer::Found(window.valid()))
}

/// Thins out snapshots exponentially with their age.
fn is_kept(copied: usize, now: usize) -> bool {
    let age = (now - copied) / COPY_EVERY;
    (copied / COPY_EVERY).is_multiple_of((age / 4 + 1).next_power_of_two())
}
