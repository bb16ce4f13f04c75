//! Replays the log revision by revision, and assigns indeterminate requests to the gaps: the
//! revisions that no acknowledged write claims.
//!
//! The first pass is an abstract interpretation that never backtracks: where several requests fit a
//! gap, it keeps only the state common to all of them. Its violations therefore hold for every
//! assignment, and it is exact if no gap was ambiguous. Otherwise a memoized depth-first search
//! looks for one consistent assignment, in exponential time at worst.
//!
//! Both passes try every candidate in every unobserved gap, which takes quadratic time. With many
//! candidates, a linear approximation of each pass therefore runs first. The approximate first pass
//! widens the state at such gaps, so it can miss a violation. The approximate search tries only
//! recent requests, so it can miss an assignment.

mod diagnosis;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use rustc_hash::FxHashSet;

use super::candidates::Candidates;
use super::log::{Log, Slot};
use super::lookahead::Lookahead;
use super::request::{Call, Data, End, Key, Request, Step, Watch};
use super::store::{Cell, Change, Store};
use super::widening::Widening;
use super::{Assumption, Guarantee, Mistake, Stop, Violation, unexplained, watch};
use crate::budget::{Exhausted, Meter};
use diagnosis::Guess;

pub(super) struct Replay<'a> {
    log: &'a Log<'a>,
    candidates: Candidates<'a>,
    lookahead: Lookahead<'a>,
    store: Store,
    /// How many members of each class have filled a gap.
    used: Vec<usize>,
    /// Revocations so far, as `(lease, revision)`.
    revoked: BTreeSet<(i64, i64)>,
    undo: Vec<Undo>,
}

#[derive(Hash)]
enum Undo {
    Used(usize),
    Revoked(i64, i64),
}

/// The lengths of the undo logs of the store and the replay.
type Savepoint = (usize, usize);

/// A class of requests, and the branch that its next member takes.
#[derive(Clone, Copy)]
struct Choice {
    class: usize,
    succeeded: bool,
}

/// A choice that fits a gap, and the resulting state of the keys that it affects.
type Fit = (Choice, BTreeMap<Key, Option<Cell>>);

/// A gap with untried choices, the most promising last.
struct Frame {
    slot: usize,
    savepoint: Savepoint,
    fingerprint: u128,
    choices: Vec<Choice>,
    is_ambiguous: bool,
    /// The choice that is being tried, if it is an assumption.
    assumed: Option<Assumption>,
}

/// Bytes accounted for each memoized state.
const STATE_BYTES: u64 = 40;
/// The step budget, per revision, of a search that tries only recent requests.
const STEPS_PER_SLOT: usize = 16;
/// The further steps of a search for a violation beside a known one.
const SPARE_STEPS: usize = 20_000;
/// The widened pass may detect only a later symptom of a violation. If there are at most this many
/// free classes, the first pass is repeated without widening to find the cause.
const EXACT_CLASSES_MAX: usize = 500;

fn hash(item: impl Hash) -> u128 {
    let mut hasher = DefaultHasher::new();
    item.hash(&mut hasher);
    let first = hasher.finish();
    hasher.write_u8(0);
    u128::from(first) << 64 | u128::from(hasher.finish())
}

/// Of two dead ends of the search, the later one, or else the one with fewer assumptions.
fn likelier(known: Option<Violation>, mut found: Violation, stack: &[Frame]) -> Violation {
    let assumed = || stack.iter().filter_map(|frame| frame.assumed);
    let is_likelier = |known: &Violation| match known.revision == found.revision {
        true => known.assumed.len() <= assumed().count() + found.assumed.len(),
        false => known.revision > found.revision,
    };

    known.filter(is_likelier).unwrap_or_else(|| {
        found.assumed.splice(..0, assumed());
        found
    })
}

impl<'a> Replay<'a> {
    pub fn new(log: &'a Log<'a>, meter: &mut Meter<'_>) -> Result<Replay<'a>, Exhausted> {
        let candidates = Candidates::new(log);
        Ok(Replay {
            log,
            used: vec![0; candidates.classes.len()],
            candidates,
            lookahead: Lookahead::new(log, meter)?,
            store: match log.slots[0].revision {
                1 => Store::new(log.excused),
                start => Store::unknown(log.keys().into_iter(), start, log.excused),
            },
            revoked: BTreeSet::new(),
            undo: Vec::new(),
        })
    }

    /// Finds a violation if there is one. If `is_bounded`, the search gives up after a linear number
    /// of steps.
    pub fn decide(
        mut self,
        window: usize,
        is_bounded: bool,
        meter: &mut Meter<'_>,
    ) -> Result<(), Stop> {
        if self.screen(window, meter)? {
            self.search(None, if is_bounded { SPARE_STEPS } else { usize::MAX }, meter)?;
        }
        Ok(())
    }

    /// Runs the passes that take polynomial time. Returns whether the full search is needed.
    fn screen(&mut self, window: usize, meter: &mut Meter<'_>) -> Result<bool, Stop> {
        if self.log.is_complete && self.candidates.free.len() > window {
            let widened = self.approximate(Some(Widening::new(&self.candidates)), meter);
            if matches!(widened, Err(Stop::Violation(_)))
                && self.candidates.free.len() <= EXACT_CLASSES_MAX
                && let first @ Err(Stop::Violation(_)) = self.approximate(None, meter)
            {
                return first;
            }
            if !widened? {
                return Ok(false);
            }
            match self.search(Some(window), 0, meter) {
                // The failure is inconclusive: a request older than the window may fit.
                Err(Stop::Violation(_) | Stop::Exhausted(Exhausted::Methods)) => {}
                result => return result.map(|()| false),
            }
        }
        self.approximate(None, meter)
    }

    /// The first pass. Returns whether a gap was ambiguous.
    fn approximate(
        &mut self,
        widening: Option<Widening<'a>>,
        meter: &mut Meter<'_>,
    ) -> Result<bool, Stop> {
        let mut guesses = Vec::new();
        match self.interpret(widening, &mut guesses, meter) {
            Err(Stop::Violation(violation)) => Err(self.trace_to_guess(violation, &guesses).into()),
            result => result,
        }
    }

    fn interpret(
        &mut self,
        mut widening: Option<Widening<'a>>,
        guesses: &mut Vec<Guess<'a>>,
        meter: &mut Meter<'_>,
    ) -> Result<bool, Stop> {
        self.rollback((0, 0));
        let log = self.log;
        self.read(&log.slots[0])?;

        let keys = if log.is_complete { BTreeSet::new() } else { log.keys() };
        let mut pending = log.calls.iter().filter(|call| call.may_fill_gap());
        let mut is_ambiguous = false;
        for (previous, slot) in log.slots.iter().zip(&log.slots[1..]) {
            meter.step()?;
            let before = slot.revision - i64::from(slot.writer.is_some());
            if !log.is_complete && before > previous.revision {
                self.store = Store::unknown(keys.iter().copied(), before, log.excused);
            }

            if slot.writer.is_some() || !log.is_complete {
                self.acknowledged(slot)?;
                continue;
            }

            let widening = widening.as_mut().filter(|_| slot.observed_put().is_none());
            let fits = if widening.is_some() {
                Vec::new()
            } else {
                match self.fits(slot, self.classes(slot, None, &[]), meter) {
                    Err(Stop::Violation(unexplained)) => {
                        return Err(self
                            .wrong_observation(slot, meter)?
                            .unwrap_or(unexplained)
                            .into());
                    }
                    fits => fits?,
                }
            };

            // Each gap needs a request of its own. Under any assignment, at least n candidate
            // requests must therefore have been invoked by the deadline of the n-th gap.
            if pending.next().is_none_or(|call| call.invoked > log.deadlines.of(slot.revision).0) {
                return Err(unexplained::at(slot).into());
            }

            if let [(only, cells)] = &fits[..] {
                let call = self.next_member(*only);
                if call.response.is_none() && slot.puts.is_empty() {
                    guesses.push(Guess { gap: slot, call, keys: cells.keys().cloned().collect() });
                }
                self.fill(slot, *only)?;
            } else {
                is_ambiguous = true;
                match widening {
                    Some(widening) => widening.apply(&mut self.store),
                    None => self.join(&fits),
                }
                self.read(slot)?;
            }
        }

        Ok(is_ambiguous)
    }

    fn join(&mut self, fits: &[Fit]) {
        let mut joined: BTreeMap<&Key, (usize, Option<Cell>)> = BTreeMap::new();
        for (key, cell) in fits.iter().flat_map(|(_, cells)| cells) {
            let (count, all) = joined.entry(key).or_insert_with(|| (0, cell.clone()));
            *count += 1;
            *all = Cell::join(all.as_ref(), cell.as_ref());
        }
        for (key, (count, mut cell)) in joined {
            if count < fits.len() {
                cell = Cell::join(cell.as_ref(), self.store.cells.get(key));
            }
            self.store.set(key, cell);
        }
    }

    /// Searches for a consistent assignment of requests to gaps. With a `window`, the search tries
    /// only recent requests, so a failure proves nothing.
    fn search(
        &mut self,
        window: Option<usize>,
        spare_steps: usize,
        meter: &mut Meter<'_>,
    ) -> Result<(), Stop> {
        self.rollback((0, 0));
        let slots = &self.log.slots;
        self.read(&slots[0])?;

        let mut stack: Vec<Frame> = Vec::new();
        let mut visited = FxHashSet::default();
        let mut deepest: Option<Violation> = None;
        let mut steps = spare_steps.saturating_add(STEPS_PER_SLOT * slots.len());
        let mut at = 1;
        while let Some(slot) = slots.get(at) {
            meter.step()?;
            steps = steps.checked_sub(1).ok_or(Exhausted::Methods)?;

            let fingerprint =
                if slot.writer.is_none() { self.fingerprint(stack.last()) } else { 0 };
            let choices = if slot.writer.is_some() {
                let Err(violation) = self.acknowledged(slot) else {
                    at += 1;
                    continue;
                };
                Err(violation.into())
            } else if visited.insert(hash((at, fingerprint))) {
                meter.hold(STATE_BYTES * visited.len() as u64)?;
                let classes = self.classes(slot, window, &stack);
                self.fits(slot, classes, meter).and_then(|fits| Ok(self.rank(slot, &fits)?))
            } else {
                Ok(Vec::new())
            };

            match choices {
                Ok(choices) => stack.push(Frame {
                    slot: at,
                    savepoint: self.savepoint(),
                    fingerprint,
                    is_ambiguous: choices.len() > 1,
                    assumed: None,
                    choices,
                }),
                Err(Stop::Violation(violation)) => {
                    deepest = Some(likelier(deepest, violation, &stack));
                }
                Err(exhausted) => return Err(exhausted),
            }

            at = loop {
                let Some(frame) = stack.last_mut() else {
                    let mut violation = deepest.unwrap_or_else(|| unexplained::at(slot));
                    violation.why +=
                        " (no other outcome of the indeterminate requests fits either)";
                    return Err(violation.into());
                };
                if let Some(choice) = frame.choices.pop() {
                    self.rollback(frame.savepoint);
                    frame.assumed =
                        self.assumption(&slots[frame.slot], choice).filter(|_| frame.is_ambiguous);
                    self.fill(&slots[frame.slot], choice)?;
                    break frame.slot + 1;
                }
                stack.pop();
            };
        }

        Ok(())
    }

    /// A hash of the state that the rest of the search depends on. It is a sum over keys, used
    /// requests and revocations, so only the changes since the previous gap are hashed.
    fn fingerprint(&self, previous: Option<&Frame>) -> u128 {
        let ((store, own), sum) = previous.map_or(((0, 0), 0), |it| (it.savepoint, it.fingerprint));
        let changes = self.store.before(store).into_iter().map(|(key, before)| {
            let term =
                |cell: &Cell| hash((key, cell.is_certain, self.lookahead.canonical(key, &cell.kv)));
            self.store.cells.get(key).map_or(0, term).wrapping_sub(before.map_or(0, term))
        });
        changes.chain(self.undo[own..].iter().map(hash)).fold(sum, u128::wrapping_add)
    }

    /// Sorts the choices for a gap, the most promising last.
    ///
    /// A key's deficit is the number of writes that gaps must still supply to explain its observed
    /// version. A choice is dropped if it leaves a deficit that the remaining gaps cannot cover.
    /// The order prefers choices that add no deficit, then choices that reduce the most urgent
    /// deficit, then recent requests.
    fn rank(&self, gap: &Slot<'a>, fits: &[Fit]) -> Result<Vec<Choice>, Violation> {
        let (revision, (deadline, _)) = (gap.revision, self.log.deadlines.of(gap.revision));
        let mut ranked = Vec::new();
        let mut uncovered = None;
        'fits: for (choice, cells) in fits {
            let (mut added, mut reduced, mut urgency) = (0, 0, i64::MAX);
            for (key, cell) in cells {
                let before = self.lookahead.deficit(key, self.store.cells.get(key), revision);
                let after = self.lookahead.deficit(key, cell.as_ref(), revision);
                if let Some(deficit) = after
                    && deficit.writes > self.lookahead.gaps_in(revision, deficit.due)
                {
                    uncovered = Some((key, deficit.due));
                    continue 'fits;
                }

                let [old, new] =
                    [before, after].map(|deficit| deficit.map_or(0, |deficit| deficit.writes));
                added += (new - old).max(0);
                if let Some(deficit) = before.filter(|_| new < old) {
                    (reduced, urgency) = (reduced + 1, urgency.min(deficit.due));
                }
            }

            let members = &self.candidates.classes[choice.class];
            let latest = members[members.partition_point(|call| call.invoked < deadline) - 1];
            // Prefer a request that fits nowhere else to one that a later gap may need.
            let is_specific = latest.response.is_some() || !latest.request.compares().is_empty();
            // Prefer a write to a key for which some client mentioned this revision: a client
            // compares only with revisions that it has seen.
            let is_named = cells
                .iter()
                .any(|(key, cell)| cell.is_some() && self.lookahead.is_named(key, revision));
            let rank = (Reverse(added), is_named, Reverse(urgency), reduced, is_specific);
            ranked.push(((rank, latest.invoked), *choice));
        }

        if let Some((key, due)) = uncovered.filter(|_| ranked.is_empty()) {
            let why = "the writes to the key cannot produce its observed version";
            let (_, witness) = self.log.deadlines.of(due);
            let violation =
                Guarantee::Linearizable.broken(due, why).through(Mistake::WrongMetadata);
            return Err(violation.on(key).by(witness));
        }

        ranked.sort_by_key(|(rank, _)| *rank);
        Ok(ranked.into_iter().map(|(_, choice)| choice).collect())
    }

    /// The classes to try in a gap. A `window` of n limits the free classes to those of the n most
    /// recent requests, plus the n best untried choices of the previous unobserved gap. Those older
    /// choices may still be needed to cover a deficit.
    fn classes(&self, gap: &Slot<'a>, window: Option<usize>, stack: &[Frame]) -> Vec<usize> {
        let Replay { log, candidates, .. } = self;
        let Some(window) = window.filter(|_| gap.observed_put().is_none()) else {
            return candidates.of(gap, &candidates.free);
        };
        let previous = stack.iter().rfind(|it| log.slots[it.slot].observed_put().is_none());
        let runners_up = previous.iter().flat_map(|it| it.choices.iter().rev()).map(|it| it.class);
        let runners_up = runners_up.filter(|class| candidates.free.binary_search(class).is_ok());
        let recent = candidates.recent(log.deadlines.of(gap.revision).0).take(window);
        let free: BTreeSet<usize> = recent.chain(runners_up.take(window)).collect();
        candidates.of(gap, &Vec::from_iter(free))
    }

    /// The choices that fit a gap. If there are none, its revision is unexplained.
    fn fits(
        &mut self,
        gap: &Slot<'a>,
        classes: Vec<usize>,
        meter: &mut Meter<'_>,
    ) -> Result<Vec<Fit>, Stop> {
        let (deadline, _) = self.log.deadlines.of(gap.revision);
        let savepoint = self.savepoint();
        let mut fits = Vec::new();

        for class in classes {
            let next = self.candidates.classes[class].get(self.used[class]).copied();
            let Some(call) = next.filter(|call| call.invoked < deadline) else { continue };
            let branches = if call.request.compares().is_empty() { 1 } else { 2 };
            for succeeded in [true, false].into_iter().take(branches) {
                meter.step()?;
                let choice = Choice { class, succeeded };
                if matches!(self.fill(gap, choice), Ok(true)) {
                    fits.push((choice, self.store.since(savepoint.0)));
                }
                self.rollback(savepoint);
            }
        }

        if fits.is_empty() {
            return Err(unexplained::at(gap).into());
        }
        Ok(fits)
    }

    fn next_member(&self, Choice { class, .. }: Choice) -> &'a Call {
        self.candidates.classes[class][self.used[class]]
    }

    /// `None` if the request of a choice was acknowledged.
    fn assumption(&self, gap: &Slot<'a>, choice: Choice) -> Option<Assumption> {
        let Call { operation, response, .. } = self.next_member(choice);
        response.is_none().then_some(Assumption { operation: *operation, revision: gap.revision })
    }

    /// Applies a choice to a gap. Returns `false` if the request cannot have created the gap's
    /// revision. Fails if it can, but an observation contradicts the resulting state.
    fn fill(&mut self, gap: &Slot<'a>, choice: Choice) -> Result<bool, Violation> {
        let call = self.next_member(choice);
        self.used[choice.class] += 1;
        self.undo.push(Undo::Used(choice.class));
        let Ok(changes) = self.execute(call, choice.succeeded, gap.revision) else {
            return Ok(false);
        };

        let is_range_delete =
            |step: &Step| matches!(step, Step::Delete(span) if span.end != End::Single);
        let may_delete_unnamed = self.store.has_unnamed_keys
            && call
                .request
                .txn()
                .is_none_or(|txn| txn.branch(choice.succeeded).iter().any(is_range_delete));
        let has_puts = gap.puts.keys().all(|put| self.has_put(gap, *put));
        if !has_puts || changes.is_empty() && !may_delete_unnamed {
            return Ok(false);
        }

        self.check_gap(gap, &changes).map(|()| true)
    }

    fn has_put(&self, gap: &Slot<'a>, (key, value): (&Key, Option<&Data>)) -> bool {
        self.store.cells.get(key).is_some_and(|Cell { kv, .. }| {
            kv.modified == Some(gap.revision) && (value.is_none() || kv.value.as_ref() == value)
        })
    }

    /// Compares the observations of a gap with the changes that were just applied to it.
    fn check_gap(&mut self, gap: &Slot<'a>, changes: &[Change]) -> Result<(), Violation> {
        // A watch without an event says the least about the writer, so it is checked last.
        let (delivering, silent) = gap.watches.split_at(gap.delivering());
        self.check_watches(delivering, gap, changes)?;
        self.read(gap)?;

        for Change { key, .. } in changes.iter().filter(|change| change.is_certain) {
            if let Some((observer, modified)) = self.lookahead.unchanged(key, gap.revision) {
                let why =
                    format!("the key changed, but mod_revision {modified} was observed later");
                return Err(Guarantee::Linearizable
                    .broken(gap.revision, why)
                    .through(Mistake::WrongValue)
                    .on(key)
                    .by([observer]));
            }
        }

        self.check_watches(silent, gap, changes)
    }

    /// Applies a revision whose writer, if any, is acknowledged.
    fn acknowledged(&mut self, slot: &Slot<'a>) -> Result<(), Violation> {
        let Some(writer) = slot.writer else { return self.read(slot) };
        let changes = self.execute_acknowledged(writer, slot.revision)?;
        self.check_watches(&slot.watches, slot, &changes)?;
        self.read(slot)
    }

    fn check_watches(
        &mut self,
        watches: &[&Watch],
        slot: &Slot<'a>,
        changes: &[Change],
    ) -> Result<(), Violation> {
        for watch in watches {
            watch::check_revision(watch, slot.revision, changes, &mut self.store)
                .map_err(|violation| violation.by(slot.writer.map(|writer| writer.operation)))?;
        }
        Ok(())
    }

    fn read(&mut self, slot: &Slot<'a>) -> Result<(), Violation> {
        for call in &slot.readers {
            let Request::Revoke(lease) = call.request else {
                self.execute_acknowledged(call, slot.revision)?;
                continue;
            };
            self.note_revoked(lease, slot.revision);
            let is_attached = |it: &Cell| lease != 0 && it.is_certain && it.kv.lease == Some(lease);
            if let Some((key, cell)) = self.store.cells.iter().find(|it| is_attached(it.1)) {
                let why = format!("the key survived the revocation of its lease {lease}");
                let violation = Guarantee::Lease
                    .broken(slot.revision, why)
                    .through(Mistake::SurvivingKey)
                    .on(key);
                return Err(violation
                    .by([call.operation])
                    .by(self.log.writer_of(cell.modified_max)));
            }
        }
        Ok(())
    }

    /// Executes an acknowledged call. A violation cites the call and the last put of the key.
    fn execute_acknowledged(
        &mut self,
        call: &Call,
        revision: i64,
    ) -> Result<Vec<Change>, Violation> {
        let succeeded = call.success().is_some_and(|response| response.succeeded);
        self.execute(call, succeeded, revision).map_err(|violation| {
            let cell = violation.key.as_deref().and_then(|key| self.store.cells.get(key));
            let put = cell.and_then(|cell| self.log.writer_of(cell.modified_max));
            violation.by([call.operation]).by(put)
        })
    }

    fn execute(
        &mut self,
        call: &Call,
        succeeded: bool,
        revision: i64,
    ) -> Result<Vec<Change>, Violation> {
        self.check_leases(call, succeeded, revision)?;
        self.apply(call, succeeded, revision)
    }

    fn check_leases(&self, call: &Call, succeeded: bool, revision: i64) -> Result<(), Violation> {
        for step in call.request.txn().map_or(&[][..], |txn| txn.branch(succeeded)) {
            if let Step::Put { key, lease, .. } = step
                && !self.may_be_live(*lease, revision)
            {
                let why = format!("a put succeeded with lease {lease}, which does not exist");
                return Err(Guarantee::Lease
                    .broken(revision, why)
                    .through(Mistake::DeadLease)
                    .on(key));
            }
        }
        Ok(())
    }

    fn apply(
        &mut self,
        call: &Call,
        succeeded: bool,
        revision: i64,
    ) -> Result<Vec<Change>, Violation> {
        match &call.request {
            Request::Txn(txn) => {
                self.store.txn(txn, succeeded, call.success().map(|it| &it.results[..]), revision)
            }
            Request::Revoke(lease) => {
                self.note_revoked(*lease, revision);
                Ok(self.store.revoke(*lease, revision))
            }
            Request::Compact(_) | Request::Grant(_) => Ok(Vec::new()),
        }
    }

    /// Whether the put that creates `revision` may use a lease.
    fn may_be_live(&self, lease: i64, revision: i64) -> bool {
        if lease == 0 || !self.log.is_complete || self.log.excused.allows(Mistake::DeadLease) {
            return true;
        }
        let grants = self.log.grants.get(&lease).map_or(&[][..], Vec::as_slice);
        let revoked = self.last_revocation(lease);
        let may_predate = self.store.has_unnamed_keys;
        let may_be_reused = grants.len() > 1 || may_predate;
        let is_in_force = |grant: &&Call| {
            grant.invoked < self.log.deadlines.of(revision).0
                && (revoked.is_none() || may_be_reused)
                && grant.revision().is_none_or(|at| (revoked.unwrap_or(0)..revision).contains(&at))
        };
        may_predate && revoked.is_none() || grants.iter().any(is_in_force)
    }

    fn last_revocation(&self, lease: i64) -> Option<i64> {
        self.revoked
            .range((lease, 0)..=(lease, i64::MAX))
            .next_back()
            .map(|(_, revision)| *revision)
    }

    fn note_revoked(&mut self, lease: i64, revision: i64) {
        if self.revoked.insert((lease, revision)) {
            self.undo.push(Undo::Revoked(lease, revision));
        }
    }

    fn savepoint(&self) -> Savepoint {
        (self.store.savepoint(), self.undo.len())
    }

    fn rollback(&mut self, (store, own): Savepoint) {
        self.store.rollback(store);
        for undo in self.undo.drain(own..) {
            match undo {
                Undo::Used(class) => self.used[class] -= 1,
                Undo::Revoked(lease, revision) => _ = self.revoked.remove(&(lease, revision)),
            }
        }
    }
}
