//! Chooses the runs that retry the failures of earlier soaks: first a failure's own seed, and then
//! other seeds, until it recurs, is gone, or has used the budget for shrinking one failure.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::causes;
use super::log::Record;
use super::plan::Plan;
use super::tally::Tally;
use crate::judge::signature::Signature;
use crate::search::guide::Origin;
use crate::search::recurrence::Presence;

#[derive(Default)]
pub struct Retries {
    began: BTreeMap<Signature, Instant>,
    /// The retry in progress. Its result decides on the next.
    pub running: Option<u64>,
}

impl Retries {
    /// The number and the origin of the next retry, given the budget in each cell.
    pub fn next(
        &mut self,
        tally: &Tally,
        plan: &Plan,
        budget: impl Fn(usize) -> Duration,
    ) -> Option<(u64, Origin)> {
        let earlier = tally.earlier.as_ref().filter(|_| self.running.is_none())?;
        let free = tally.retries.keys().last().map_or(Record::FIRST_RETRY, |it| it + 1);

        for (signature, seen) in earlier {
            if tally.groups.keys().any(|it| it.signature.as_ref() == Some(signature))
                || self.began.entry(signature.clone()).or_insert_with(Instant::now).elapsed()
                    >= budget(seen.cell)
            {
                continue;
            }

            let run = (free..2 * Record::FIRST_RETRY)
                .find(|it| plan.cell_of(*it) == seen.cell && plan.is_in_shard(*it))?;
            let is_retried =
                tally.retries.values().any(|it| it.0 == seen.cell && it.1 == seen.origin);
            let origin = match causes::recurrence(tally, plan, signature, seen) {
                _ if !is_retried => seen.origin.clone(),
                Some(it) if it.presence == Presence::Undecided && !it.has_lookalike => {
                    Origin::fresh(plan.seed_of(run))
                }
                _ => continue,
            };
            self.running = Some(run);
            return Some((run, origin));
        }
        None
    }
}
