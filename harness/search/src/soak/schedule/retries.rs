//! Chooses the runs that retry the failures of earlier soaks: first a failure's own seed, and then
//! other seeds, until it recurs, is gone, or has used the budget for shrinking one failure.
//!
//! A rare failure can be absent from a soak by chance, so its absence alone does not show a fix.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use judge::triage::finding::Failure;
use judge::triage::memory::Track;
use judge::triage::recurrence::Recurrence;

use crate::guide::Origin;
use crate::soak::plan::Plan;
use crate::soak::tally::Tally;

pub struct Retry {
    pub run: u64,
    pub origin: Origin,
}

#[derive(Default)]
pub struct Retries {
    /// The failures that have yet to end their turn; `None` before the first retry.
    waiting: Option<BTreeMap<Failure, Track>>,
    /// When the first of them began its turn.
    began: Option<Instant>,
}

impl Retries {
    /// The number and the origin of the next retry, given the budget in each cell. The previous one
    /// must have ended, because its result decides on this one.
    pub fn next(
        &mut self,
        tally: &Tally,
        plan: &Plan,
        budget: impl Fn(usize) -> Duration,
    ) -> Option<Retry> {
        let night = &tally.night;
        let waiting = self.waiting.get_or_insert_with(|| night.tracks());

        while let Some((failure, track @ Track { seen, .. })) = waiting.first_key_value() {
            let has_time =
                self.began.get_or_insert_with(Instant::now).elapsed() < budget(seen.cell);
            if has_time && !track.course.is_gone && !night.has_row(failure) {
                let run = tally.next_extra(plan, seen.cell)?;
                if !night.has_retried(seen.cell, &seen.origin) {
                    return Some(Retry { run, origin: seen.origin.clone() });
                }

                let is_open = |it: Recurrence| it.lacks_passes() && !it.has_lookalike;
                if night.absence(failure, track).recurrence.is_some_and(is_open) {
                    return Some(Retry { run, origin: Origin::fresh(plan.seed_of(run)) });
                }
            }

            waiting.pop_first();
            self.began = None;
        }
        None
    }
}
