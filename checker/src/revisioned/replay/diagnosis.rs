//! Decides whether a contradiction is the fault of an observation, or of a guessed writer.
//!
//! The history is invalid either way. An observation is blamed only if other evidence identifies the
//! writer, or if it is wrong whichever request wrote. Otherwise the revision is unexplained.

use std::collections::BTreeSet;

use super::Replay;
use crate::budget::{Exhausted, Meter};
use crate::revisioned::log::Slot;
use crate::revisioned::request::{Call, Key, Request, Step};
use crate::revisioned::store::Change;
use crate::revisioned::{Assumption, Guarantee, Mistake, Violation, unexplained, watch};

/// An indeterminate request that is taken for a gap's writer only because no other fits.
pub(super) struct Guess<'a> {
    pub gap: &'a Slot<'a>,
    pub call: &'a Call,
    pub keys: Vec<Key>,
}

/// A possible writer of a gap, and the first observation that contradicts it.
struct Trial<'a> {
    call: &'a Call,
    /// The number of watches, observed puts and replies that name it as the writer.
    support: usize,
    changed: Vec<Key>,
    violation: Violation,
}

impl Trial<'_> {
    fn changes_blamed_key(&self) -> bool {
        self.changed.iter().any(|key| Some(&**key) == self.violation.key.as_deref())
    }

    /// The violation, which cites the writer if it depends on it.
    fn finding(&self, revision: i64) -> Violation {
        let mut violation = self.violation.clone();
        let operation = self.call.operation;
        if self.call.response.is_some() {
            violation.operations.push(operation);
        } else if self.changes_blamed_key() || violation.guarantee.is_of_watches() {
            violation.assumed.push(Assumption { operation, revision });
        }
        violation
    }
}

impl<'a> Replay<'a> {
    /// The observation to blame for a gap that no request fits, if there is one.
    pub(super) fn wrong_observation(
        &mut self,
        gap: &Slot<'a>,
        meter: &mut Meter<'_>,
    ) -> Result<Option<Violation>, Exhausted> {
        let trials = self.trials(gap, meter)?;
        let best =
            trials.iter().max_by_key(|it| (it.support, it.violation.is(Mistake::SkippedEvent)));
        let Some(best) = best else { return Ok(None) };
        if best.support > 0 {
            return Ok(Some(best.finding(gap.revision)));
        }

        // The revision's changes were observed, and no request makes them.
        if gap.delivering() > 0 || !gap.puts.is_empty() {
            return Ok(None);
        }

        // The request agrees with every read, and only a watch lacks its event.
        if best.violation.is(Mistake::SkippedEvent) {
            return Ok(Some(best.finding(gap.revision)));
        }

        // A read is wrong for every writer if they all fail on its key, or if none changes the key.
        let is_unanimous = trials.iter().all(|it| it.violation.key == best.violation.key);
        let changed: BTreeSet<&str> =
            trials.iter().flat_map(|it| &it.changed).map(|it| &**it).collect();
        let independent = trials.iter().find(|it| match is_unanimous {
            true => !it.changes_blamed_key(),
            false => it.violation.key.as_deref().is_none_or(|key| !changed.contains(key)),
        });
        Ok(independent.map(|it| it.finding(gap.revision)))
    }

    fn trials(
        &mut self,
        gap: &Slot<'a>,
        meter: &mut Meter<'_>,
    ) -> Result<Vec<Trial<'a>>, Exhausted> {
        let (deadline, _) = self.log.deadlines.of(gap.revision);
        let savepoint = self.savepoint();
        let mut trials = Vec::new();
        for class in 0..self.used.len() {
            let Some(&call) = self.candidates.classes[class].get(self.used[class]) else {
                continue;
            };
            if call.invoked >= deadline || call.revision().is_some_and(|it| it != gap.revision) {
                continue;
            }

            let is_free = self.candidates.free.binary_search(&class).is_ok();
            for succeeded in [true, false] {
                meter.step()?;
                trials.extend(
                    self.trial(gap, call, succeeded).filter(|it| is_free || it.support > 0),
                );
                self.rollback(savepoint);
            }
        }
        Ok(trials)
    }

    fn trial(&mut self, gap: &Slot<'a>, call: &'a Call, succeeded: bool) -> Option<Trial<'a>> {
        let changes = self.apply(call, succeeded, gap.revision).ok().filter(|it| !it.is_empty())?;
        let support = self.support(gap, &changes) + usize::from(call.response.is_some());
        let foreign_put = gap.puts.iter().find(|(put, _)| !self.has_put(gap, **put));

        let violation = match self.check_leases(call, succeeded, gap.revision) {
            Err(_) if support == 0 => return None,
            Err(violation) => violation.by([call.operation]).by(gap.puts.values().next().copied()),
            Ok(()) => self.check_gap(gap, &changes).err().or_else(|| {
                let (put, observer) = foreign_put?;
                Some(unexplained::put(self.log, gap, *put, *observer))
            })?,
        };
        let changed = changes.into_iter().map(|it| it.key).collect();
        Some(Trial { call, support, changed, violation })
    }

    /// The number of observed puts and of watches that show the changes that were just applied.
    fn support(&mut self, gap: &Slot<'a>, changes: &[Change]) -> usize {
        let mut support = gap.puts.keys().filter(|put| self.has_put(gap, **put)).count();
        let savepoint = self.savepoint();
        for watch in &gap.watches[..gap.delivering()] {
            let checked = watch::check_revision(watch, gap.revision, changes, &mut self.store);
            support +=
                usize::from(!checked.is_err_and(|it| it.guarantee == Guarantee::WatchReliable));
            self.rollback(savepoint);
        }
        support
    }

    /// Marks the guess that a violation depends on. If nothing else confirms that guess, its revision
    /// is unexplained instead.
    pub(super) fn trace_to_guess(
        &self,
        mut violation: Violation,
        guesses: &[Guess<'a>],
    ) -> Violation {
        let Some(key) = violation.key.as_deref().map(Key::from) else { return violation };
        if violation.is(Mistake::DeadLease) {
            return self.trace_to_revocation(violation, &key, guesses);
        }
        let Some(&Guess { gap, call, .. }) = guesses.iter().rfind(|it| it.keys.contains(&key))
        else {
            return violation;
        };

        // A later put replaces all of the guess's effect, except on the version and create_revision.
        let is_since = |slot: &&Slot| (gap.revision..=violation.revision).contains(&slot.revision);
        let since = || self.log.slots.iter().filter(is_since);
        let is_replaced = self.log.next_put(&key, gap.revision) <= violation.revision
            || since().flat_map(|slot| slot.puts.keys()).any(|(put, _)| **put == key);
        if is_replaced && !violation.is(Mistake::WrongMetadata) {
            return violation;
        }

        let calls = since().flat_map(|slot| slot.writer.iter().chain(&slot.readers));
        let earlier = calls.take_while(|call| !violation.observers.contains(&call.operation));
        let was_accessed =
            earlier.flat_map(|call| call.results()).any(|(step, _)| step.covers(&key));
        let is_confirmed = is_replaced || was_accessed || gap.delivering() > 0;
        let denies_write = violation.is(Mistake::MissingKey) || violation.is(Mistake::WrongValue);
        if denies_write && !is_confirmed {
            return Violation { reached: violation.revision, ..unexplained::at(gap) };
        }

        violation
            .assumed
            .insert(0, Assumption { operation: call.operation, revision: gap.revision });
        violation
    }

    fn trace_to_revocation(
        &self,
        mut violation: Violation,
        key: &Key,
        guesses: &[Guess<'a>],
    ) -> Violation {
        let puts = self.log.calls.iter().filter(|it| violation.observers.contains(&it.operation));
        let revocation = puts.flat_map(|it| it.request.steps()).find_map(|step| {
            let Step::Put { lease, .. } = step else { return None };
            let revision = self.last_revocation(*lease).filter(|_| step.covers(key))?;
            let guess = guesses.iter().find(|it| it.gap.revision == revision)?;
            (guess.call.request == Request::Revoke(*lease)).then_some((guess, lease))
        });
        let Some((&Guess { gap, call, .. }, lease)) = revocation else { return violation };

        // An expiry is a revocation that belongs to the operation of the grant.
        let mut grants = self.log.grants.get(lease).into_iter().flatten();
        if !grants.any(|grant| grant.operation == call.operation) {
            violation
                .assumed
                .insert(0, Assumption { operation: call.operation, revision: gap.revision });
            return violation;
        }

        let Violation { revision, why, observers, .. } = violation;
        Violation {
            why: format!("; assuming that a lease expired here, then at revision {revision} {why}"),
            operations: observers,
            reached: revision,
            ..unexplained::at(gap)
        }
    }
}
