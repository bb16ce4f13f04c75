//! Runs the checks, and goes on after each violation.
//!
//! A violation withdraws the observations that may be its consequences, and the rest is checked again:
//!
//! | violation | withdrawn |
//! |---|---|
//! | a stale revision, or a wrong or missing refusal | that reply |
//! | a wrong state of a key | the key until its next put; after a repetition, for good |
//! | a wrong or skipped event | the key, in that watch |
//! | a refused write, a reused or an unexplained revision | everything from that divergence on |

use std::borrow::Cow;
use std::collections::BTreeSet;

use rustc_hash::FxHashSet;

use super::excused::Excused;
use super::log::{self, Log};
use super::order::{self, Deadlines};
use super::replay::Replay;
use super::request::{Call, Key, Requests, Watch};
use super::{Judgement, Mistake, Stop, Violation};
use super::{cut, decode, overwritten, past, unexplained, watch};
use crate::budget::{Account, Budget, Exhausted, Meter};
use crate::history::Operation;

/// The number of replays that a history of any length may take. Each finds one violation.
const REPLAYS_MIN: usize = 32;

/// The number of calls and events that all replays of a shorter history may process.
const REPLAYED_MAX: usize = 2_000_000;

/// A watch that is faulty on this many keys is no longer compared with the store.
const FAULTY_KEYS_MAX: usize = 4;

struct Examination<'a> {
    operations: &'a [Operation],
    /// The calls, watches and states that no violation has withdrawn.
    calls: Vec<Call>,
    watches: Cow<'a, [Watch]>,
    excused: Excused,
    /// The violations that need no replay.
    found: Vec<Violation>,
    replayed: Vec<Replayed>,
    /// The operations of which an observation was withdrawn.
    unexamined: FxHashSet<usize>,
    judgement: Judgement,
}

/// A violation that a replay found.
struct Replayed {
    violation: Violation,
    /// The revision of the next acknowledged put of its key.
    next_put: i64,
}

/// What all replays of a history have in common.
struct Scope {
    deadlines: Deadlines,
    start: i64,
    is_complete: bool,
    window: usize,
}

pub(super) fn judge(operations: &[Operation], window: usize, budget: &Budget<'_>) -> Judgement {
    let account = Account::default();
    let new_meter = || Meter::new(budget, &account);
    let mut judgement = Judgement::default();
    let Requests { calls, watches } =
        match decode::all(operations, &mut judgement, &mut new_meter()) {
            Ok(requests) => requests,
            Err(exhausted) => return Judgement { exhausted: Some(exhausted), ..judgement },
        };

    let mut examination = Examination {
        operations,
        calls,
        watches: Cow::Borrowed(&watches),
        excused: Excused::default(),
        found: Vec::new(),
        replayed: Vec::new(),
        unexamined: FxHashSet::default(),
        judgement,
    };
    let exhausted = examination.run(window, &new_meter).err();
    let Examination { found, replayed, unexamined, mut judgement, .. } = examination;
    judgement.unexamined = unexamined.len();

    let mut violations = distinct(found, &replayed);
    violations.iter_mut().for_each(|it| it.finish(operations, &watches));
    violations.sort_by_key(|it| (rank(it), it.line));
    match violations.is_empty() {
        true => judgement.exhausted = exhausted,
        false => judgement.is_partial = exhausted.is_some(),
    }

    let mut violations = violations.into_iter();
    Judgement { violation: violations.next(), others: violations.collect(), ..judgement }
}

/// The revision by which violations are ordered. A revision that fell counts from where it fell.
fn rank(violation: &Violation) -> i64 {
    if violation.is_regression() { violation.reached } else { violation.revision }
}

/// The first violation of each kind on each key, without those that only repeat another.
fn distinct(mut all: Vec<Violation>, replayed: &[Replayed]) -> Vec<Violation> {
    for (at, it) in replayed.iter().enumerate() {
        let is_repetition = replayed[..at].iter().any(|earlier| it.repeats(earlier));
        if !is_repetition && !replayed.iter().any(|other| it.is_symptom_of(other)) {
            all.push(it.violation.clone());
        }
    }

    let mut listed = FxHashSet::default();
    all.sort_by_key(rank);
    all.retain(|it| listed.insert((it.kind(), it.key.clone())));
    all
}

impl Replayed {
    fn is_of_delivery(&self) -> bool {
        self.violation.is(Mistake::SkippedEvent) || self.violation.is(Mistake::WrongEvent)
    }

    /// Whether watches misreport the same revision in both violations.
    fn repeats(&self, other: &Replayed) -> bool {
        self.is_of_delivery()
            && other.is_of_delivery()
            && self.violation.revision == other.violation.revision
    }

    /// Whether a watch only reflects a wrong state that a reply shows too, such as a lost write.
    fn is_symptom_of(&self, other: &Replayed) -> bool {
        let is_same_state =
            self.violation.key == other.violation.key && self.next_put == other.next_put;
        self.is_of_delivery() && !other.violation.guarantee.is_of_watches() && is_same_state
    }
}

impl Examination<'_> {
    fn run<'m>(
        &mut self,
        window: usize,
        new_meter: &dyn Fn() -> Meter<'m>,
    ) -> Result<(), Exhausted> {
        // These two checks need the writes of refused transactions, which `split` discards.
        let leaks = past::check_atomicity(self.operations, &self.calls, &self.watches);
        let leaks = leaks.map(|it| (it, overwritten::check(&self.calls, &mut new_meter())));
        self.calls = past::split(std::mem::take(&mut self.calls));

        self.count();
        order::future_reads(&mut self.calls, &mut self.found);
        let mut scope = self.scope(window);
        self.check_streams();

        // Unless the history has every write, an unrecorded request may explain a put or a refusal.
        let is_whole = scope.is_complete && scope.start == 1;
        let mut overwritten = Ok(Vec::new());
        let may_have_been_empty =
            leaks.as_ref().is_some_and(|(it, _)| it.may_reach(scope.start, &scope.deadlines));
        if may_have_been_empty && scope.is_complete && !is_whole {
            let doubt =
                "a put of a refused transaction was observed, unless the store already held it";
            self.judgement.doubt.get_or_insert(doubt.to_owned());
        }
        if let Some((leaks, reads)) = leaks.filter(|_| is_whole) {
            self.found.extend(leaks.violations);
            self.cut_at(leaks.revision, &scope);
            overwritten = reads;
        }

        self.check_real_time();
        if is_whole {
            order::wrong_refusals(&mut self.calls, &mut self.found);
        }
        order::missing_refusals(&mut self.calls, &mut self.found);
        if self.found.iter().any(Violation::is_regression) {
            // A revision that fell says nothing about the store's initial state.
            scope.start = scope.start.max(log::start(&self.calls, &scope.deadlines));
        }

        let size = self.calls.len() + self.judgement.watch_events;
        for _ in 0..REPLAYS_MIN.max(REPLAYED_MAX / size.max(1)) {
            let Some(replayed) = self.replay(&scope, &mut new_meter())? else {
                self.add_overwritten(overwritten?);
                return Ok(());
            };
            if !self.withdraw(replayed, &scope) {
                break;
            }
        }
        Err(Exhausted::Methods)
    }

    fn count(&mut self) {
        let Examination { calls, watches, judgement, .. } = self;
        judgement.keys =
            calls.iter().flat_map(|it| it.request.keys_put()).collect::<BTreeSet<_>>().len();
        judgement.watches = watches.len();
        judgement.watch_events = watches.iter().map(|watch| watch.events.len()).sum();
        let reached = calls.iter().filter_map(Call::reached);
        judgement.revision = reached.chain(watches.iter().map(Watch::last)).max().unwrap_or(1);

        if calls.is_empty() && judgement.revision > 1 {
            judgement
                .doubt
                .get_or_insert("there are watches but no requests to compare with".into());
        }
    }

    fn scope(&mut self, window: usize) -> Scope {
        let Examination { operations, calls, judgement, .. } = self;
        let is_complete = judgement.doubt.is_none();
        if let Some(operation) = order::place_reads(calls, is_complete) {
            let line = operations[operation].invoked.line;
            judgement.doubt.get_or_insert(format!("line {line}: the response has no revision"));
        }

        let deadlines = Deadlines::new(calls);
        let start = log::start(calls, &deadlines);
        if start > 1 {
            judgement.not_covered.insert(format!(
                "revisions up to {start}, which precede the history (the store was not empty)"
            ));
        }
        Scope { deadlines, start, is_complete, window }
    }

    fn check_streams(&mut self) {
        for at in 0..self.watches.len() {
            let violations = watch::check_stream(&self.watches[at]);
            if !violations.is_empty() {
                watch::repair(&mut self.watches.to_mut()[at], &violations);
                self.found.extend(violations);
            }
        }
    }

    fn check_real_time(&mut self) {
        let Examination { operations, calls, watches, .. } = self;
        let polls = watches.iter().filter(|watch| !watch.is_untimed).flat_map(|watch| &watch.polls);
        let watched = polls.filter_map(|poll| {
            Some((operations[poll.operation].completed?.position, poll.reached, poll.operation))
        });
        let reached = order::reached(calls, watched.collect());

        if let Some((violation, position)) = order::reused_revision(calls, &reached) {
            let revision = violation.revision;
            cut::at_position(calls, watches.to_mut(), operations, position, revision);
            self.diverge(revision, position);
            self.found.push(violation);
        }
        order::stale_revisions(&mut self.calls, &reached, &mut self.found);
    }

    fn cut_at(&mut self, revision: i64, scope: &Scope) {
        let (deadline, _) = scope.deadlines.of(revision);
        cut::at_revision(&mut self.calls, self.watches.to_mut(), revision, deadline);
        self.diverge(revision, deadline);
    }

    fn diverge(&mut self, revision: i64, position: u64) {
        let first = self.operations.partition_point(|it| it.invoked.position < position);
        self.unexamined.extend(first..self.operations.len());
        self.judgement.divergence = Some(revision);
    }

    /// The first violation among the remaining observations.
    fn replay(&self, scope: &Scope, meter: &mut Meter<'_>) -> Result<Option<Replayed>, Exhausted> {
        // Once the verdict is certain, an exponential search is not worth its time.
        let is_bounded = !self.found.is_empty() || !self.replayed.is_empty();
        let log = self.log(&self.watches, scope, meter)?;
        let mut violation = match Replay::new(&log, meter)?.decide(scope.window, is_bounded, meter)
        {
            Ok(()) => return Ok(None),
            Err(Stop::Exhausted(exhausted)) => return Err(exhausted),
            Err(Stop::Violation(violation)) => violation,
        };

        if violation.is(Mistake::UnexplainedRevision) {
            unexplained::describe(&mut violation, &log, self.operations);
        }
        let next_put =
            violation.key.as_ref().map_or(i64::MAX, |it| log.next_put(it, violation.revision));
        Ok(Some(Replayed { violation, next_put }))
    }

    fn log<'l>(
        &'l self,
        watches: &'l [Watch],
        scope: &'l Scope,
        meter: &mut Meter<'_>,
    ) -> Result<Log<'l>, Exhausted> {
        let Scope { deadlines, start, is_complete, .. } = scope;
        Log::new(&self.calls, watches, deadlines, &self.excused, *start, *is_complete, meter)
    }

    /// Records a violation, and withdraws its observations. Returns whether any were left to withdraw.
    fn withdraw(&mut self, replayed: Replayed, scope: &Scope) -> bool {
        let violation = &replayed.violation;
        if violation.is(Mistake::UnexplainedRevision) {
            // If only one replica has the revision, the others seem to fall behind from then on.
            self.found.retain(|it| !it.is_regression() || it.reached < violation.reached);
            self.cut_at(violation.revision, scope);
            self.found.push(replayed.violation);
            return true;
        }

        let key = violation.key.as_deref().map(Key::from);
        let watch = self.watches.iter().position(|it| violation.observers.contains(&it.operation));
        let has_withdrawn = if let Some(at) = watch {
            let watches = self.watches.to_mut();
            let later = watches[at].polls.iter().filter(|it| it.reached > violation.revision);
            self.unexamined.extend(later.map(|it| it.operation));
            watches[at].excused.extend(key);
            if watches[at].excused.len() >= FAULTY_KEYS_MAX {
                watches.remove(at);
            }
            true
        } else {
            let mut earlier = self.replayed.iter().map(|it| &it.violation);
            let recurs = earlier.any(|it| it.kind() == violation.kind() && it.key == violation.key);
            let known = if recurs { i64::MAX } else { replayed.next_put };
            self.note_unexamined(violation, known);
            self.excused.add(violation.mistake, key, known)
        };
        self.replayed.push(replayed);
        has_withdrawn
    }

    /// Notes the other calls on a violation's key, up to the revision `known`.
    fn note_unexamined(&mut self, violation: &Violation, known: i64) {
        let Some(key) = violation.key.as_deref().map(Key::from) else { return };
        for call in self.calls.iter().filter(|it| !violation.operations.contains(&it.operation)) {
            let is_excused =
                call.revision().is_some_and(|it| (violation.revision..known).contains(&it));
            if is_excused && call.request.steps().any(|step| step.covers(&key)) {
                self.unexamined.insert(call.operation);
            }
        }
    }

    /// Adds the reads of overwritten states that no other violation accounts for.
    fn add_overwritten(&mut self, mut reads: Vec<Violation>) {
        // After any other divergence, the replicas may not even apply the same requests.
        if self
            .found
            .iter()
            .any(|it| it.is(Mistake::ReusedRevision) || it.is(Mistake::UnexplainedRevision))
        {
            return;
        }

        let stale = self.found.iter().filter(|it| it.is_regression());
        let stale: FxHashSet<usize> = stale.map(|it| it.observers[0]).collect();
        reads.retain(|it| !stale.contains(&it.observers[0]));
        reads.retain(|it| {
            !it.key.as_deref().is_some_and(|key| self.excused.hides(&key.into(), it.revision))
        });
        self.found.extend(reads);
    }
}
