//! Counterexample minimisation, by delta debugging with the search as the test.
//!
//! Invariant: the retained calls are not linearizable. Each reduction can only make a history
//! easier to linearize, so the retained calls always refute the whole history. The reductions are:
//!
//! - Drop the calls invoked after a *cut*, and make those that complete after it optional.
//! - Start from an *anchor*, a call that determines the whole state. Drop the calls that completed
//!   before the anchor was invoked. Concurrent and indeterminate calls become optional, since they
//!   may have preceded it.
//! - Drop observers (read-only calls).
//! - For a register, drop the writes of values that no retained call mentions, and allow an
//!   anonymous value to be written at any time instead.
//! - For a set, drop all calls on some elements, and ignore those elements in reads.
//!
//! The work is capped by [`STEPS_MAX`] and [`CALLS_TRIED_MAX`], so the result may not be minimal.

use rustc_hash::FxHashSet;

use crate::budget::{Exhausted, Meter};
use crate::model::{Call, Effect, Model};
use crate::models::{RegisterOp, SetOp, StandardOp, UNOBSERVED};
use crate::search::{Configuration, Options, SearchResult, Start, Stuck, search_from};

/// The limit on search steps per trial. `CALLS_TRIED_MAX` limits the total number of calls in all
/// trials.
const STEPS_MAX: u64 = 1_000_000;
const CALLS_TRIED_MAX: u64 = 4_000_000;
/// Up to this many calls or values are dropped one at a time; larger sets only in chunks.
const SINGLY_MAX: usize = 400;
/// Sizes of the suffixes before the cut that are tried first.
const WINDOWS: [usize; 4] = [8, 32, 128, 512];

type Around<Op> = fn(&[Call<Op>], &[u32], &[u32]) -> Vec<u32>;
type Classes<Op> = fn(&[Call<Op>], &[u32]) -> Vec<Vec<u32>>;

/// The model-specific reductions, which drop all calls on some values.
pub(crate) struct Reduction<Op> {
    /// Takes all calls, the retained calls, and a suffix of the retained calls. Returns the
    /// retained calls that involve the suffix's values, or the values from which a cas derived
    /// them.
    around: Around<Op>,
    /// For each value, the calls that are dropped with it.
    classes: Classes<Op>,
    /// Indeterminate calls that over-approximate the dropped ones.
    stand_ins: fn(&[Call<Op>]) -> Vec<Call<Op>>,
    /// Makes the retained calls ignore the effects of the dropped operations. Returns operations
    /// that remove those effects from a state.
    mask: fn(&mut [Call<Op>], &[&Op]) -> Vec<Op>,
    /// Describes the dropped calls, by completing the sentence "the omitted operations ...".
    pub(crate) description: &'static str,
}

impl<Op> Reduction<Op> {
    /// No model-specific reduction.
    pub(crate) fn none() -> Reduction<Op> {
        Reduction {
            around: |_, kept, _| kept.to_vec(),
            classes: |_, _| Vec::new(),
            stand_ins: |_| Vec::new(),
            mask: |_, _| Vec::new(),
            description: "",
        }
    }
}

impl Reduction<RegisterOp> {
    pub(crate) fn values() -> Reduction<RegisterOp> {
        Reduction {
            around,
            classes,
            stand_ins,
            mask: |_, _| Vec::new(),
            description: "write values that are not mentioned here, and are assumed to be \
                possible at any time",
        }
    }
}

impl Reduction<StandardOp> {
    /// Drops elements of a set.
    pub(crate) fn members() -> Reduction<StandardOp> {
        fn value(op: &StandardOp) -> Option<u32> {
            match op {
                StandardOp::Set(op) => op.value(),
                _ => None,
            }
        }
        Reduction {
            classes: |calls, kept| {
                let mut on: Vec<(u32, u32)> = kept
                    .iter()
                    .filter_map(|&call| Some((value(&calls[call as usize].op)?, call)))
                    .collect();
                on.sort_unstable();
                on.chunk_by(|one, two| one.0 == two.0)
                    .map(|class| class.iter().map(|&(_, call)| call).collect())
                    .collect()
            },
            mask: |calls, left_out| {
                let mut gone: Vec<u32> = left_out.iter().filter_map(|op| value(op)).collect();
                gone.sort_unstable();
                gone.dedup();
                for call in calls {
                    if let StandardOp::Set(op) = &mut call.op {
                        op.ignore(&gone);
                    }
                }
                gone.into_iter().map(SetOp::RemoveUnknown).map(StandardOp::Set).collect()
            },
            description: "concern elements that are not mentioned here, and are ignored in reads",
            ..Reduction::none()
        }
    }
}

/// A minimised counterexample.
pub(crate) struct Minimal {
    pub(crate) kept: Vec<u32>,
    /// Where the search fails on the retained calls.
    pub(crate) stuck: Stuck,
    /// The anchor.
    pub(crate) since: Option<u32>,
    /// Whether a [`Reduction`] dropped any value.
    pub(crate) values_left_out: bool,
}

/// Minimises the prefix of `calls` that ends at `stuck`. `calls` must not be refined.
pub(crate) fn minimize<M: Model>(
    model: &M,
    calls: &[Call<M::Op>],
    stuck: Stuck,
    reduction: &Reduction<M::Op>,
    has_full_history: bool,
    meter: &mut Meter<'_>,
) -> Minimal {
    let all = 0..calls.len() as u32;
    let kept = all.filter(|&call| calls[call as usize].invoked <= stuck.position).collect();
    let mut minimizer = Minimizer {
        model,
        calls,
        reduction,
        has_full_history,
        kept,
        stuck,
        since: None,
        left_out: false,
        calls_left: CALLS_TRIED_MAX,
    };
    // Ignore an exhausted budget: the counterexample is still correct, merely less minimal.
    let _ = minimizer.reduce(meter);
    let Minimizer { kept, stuck, since, left_out: values_left_out, .. } = minimizer;
    Minimal { kept, stuck, since, values_left_out }
}

struct Minimizer<'a, M: Model> {
    model: &'a M,
    calls: &'a [Call<M::Op>],
    reduction: &'a Reduction<M::Op>,
    /// Whether no earlier call was discarded by a stream. Anchors are sound only in that case,
    /// since a discarded call may have been concurrent with the anchor.
    has_full_history: bool,
    kept: Vec<u32>,
    stuck: Stuck,
    /// The anchor.
    since: Option<u32>,
    left_out: bool,
    calls_left: u64,
}

impl<M: Model> Minimizer<'_, M> {
    fn call(&self, index: u32) -> &Call<M::Op> {
        &self.calls[index as usize]
    }

    fn observes(&self, index: u32) -> bool {
        self.model.effect(&self.call(index).op) == Effect::Observe
    }

    fn reduce(&mut self, meter: &mut Meter<'_>) -> Result<(), Exhausted> {
        if self.has_full_history {
            self.find_anchor(meter)?;
        }
        for window in WINDOWS {
            if self.kept.len() <= window {
                break;
            }
            let near = self.kept[self.kept.len() - window..].iter().copied();
            let near: Vec<u32> = near.chain(self.since).collect();
            let around = (self.reduction.around)(self.calls, &self.kept, &near);
            if around.len() < self.kept.len() && self.try_keeping(around, true, meter)? {
                break;
            }
        }
        self.drop_observers(meter)?;
        self.drop_values(meter)?;
        self.drop_observers(meter)
    }

    /// Drops values in chunks of decreasing size.
    fn drop_values(&mut self, meter: &mut Meter<'_>) -> Result<(), Exhausted> {
        let mut classes = (self.reduction.classes)(self.calls, &self.kept);
        let smallest = classes.len() / SINGLY_MAX + 1;
        let mut chunk = classes.len();
        while !classes.is_empty() {
            chunk = (chunk / 2).max(smallest);
            let mut needed = Vec::new();
            for some in classes.chunks(chunk) {
                let gone: FxHashSet<u32> = some.iter().flatten().copied().collect();
                let rest: Vec<u32> =
                    self.kept.iter().copied().filter(|call| !gone.contains(call)).collect();
                let drops_anchor = self.since.is_some_and(|since| gone.contains(&since));
                if drops_anchor
                    || rest.len() < self.kept.len() && !self.try_keeping(rest, true, meter)?
                {
                    needed.extend_from_slice(some);
                }
            }
            if chunk == smallest {
                break;
            }
            classes = needed;
        }
        Ok(())
    }

    /// Finds a late anchor from which the rest still fails: exponential search backwards, then
    /// bisection.
    fn find_anchor(&mut self, meter: &mut Meter<'_>) -> Result<(), Exhausted> {
        let is_anchor = |call: &Call<M::Op>| {
            call.required
                && call.until < self.stuck.position
                && self.model.state_after(&call.op).is_some()
        };
        let all = self.kept.clone();
        let mut anchors: Vec<u32> =
            all.iter().copied().filter(|&call| is_anchor(self.call(call))).collect();
        anchors.sort_unstable_by_key(|&call| self.call(call).until);
        let (mut too_late, mut back) = (anchors.len(), 1);
        while too_late > 0 {
            let mut found = too_late.saturating_sub(back);
            if !self.try_anchor(anchors[found], &all, meter)? {
                (too_late, back) = (found, back * 2);
                continue;
            }
            while found + 1 < too_late {
                let middle = (found + too_late) / 2;
                if self.try_anchor(anchors[middle], &all, meter)? {
                    found = middle;
                } else {
                    too_late = middle;
                }
            }
            break;
        }
        Ok(())
    }

    /// Adopts `since` as the anchor if the calls from there on still fail.
    fn try_anchor(
        &mut self,
        since: u32,
        all: &[u32],
        meter: &mut Meter<'_>,
    ) -> Result<bool, Exhausted> {
        let (begun, done) = (self.call(since).invoked, self.call(since).until);
        if done >= self.stuck.position {
            return Ok(false);
        }
        let is_relevant = |&index: &u32| {
            let call = self.call(index);
            index == since
                || call.invoked <= self.stuck.position
                    && !(call.required && call.until < begun)
                    && !(call.invoked < done && self.observes(index))
        };
        let rest = all.iter().copied().filter(is_relevant).collect();
        let before = self.since.replace(since);
        let is_adopted = self.try_keeping(rest, false, meter);
        if !matches!(is_adopted, Ok(true)) {
            self.since = before;
        }
        is_adopted
    }

    /// Drops observers in chunks of decreasing size.
    fn drop_observers(&mut self, meter: &mut Meter<'_>) -> Result<(), Exhausted> {
        let mut chunk = self.kept.len();
        let smallest = self.kept.len() / SINGLY_MAX + 1;
        loop {
            chunk = (chunk / 2).max(smallest);
            let is_spare = |call: u32| self.observes(call) && self.since != Some(call);
            let observers: Vec<u32> =
                self.kept.iter().copied().filter(|&call| is_spare(call)).collect();
            for gone in observers.chunks(chunk) {
                let (first, last) = (gone[0], gone[gone.len() - 1]);
                let rest: Vec<u32> = self
                    .kept
                    .iter()
                    .copied()
                    .filter(|&call| {
                        let is_spare = self.observes(call) && self.since != Some(call);
                        !(first..=last).contains(&call) || !is_spare
                    })
                    .collect();
                if rest.len() < self.kept.len() {
                    self.try_keeping(rest, false, meter)?;
                }
            }
            if chunk == smallest {
                return Ok(());
            }
        }
    }

    /// Reduces the retained calls to `rest`, provided that `rest` is still not linearizable.
    fn try_keeping(
        &mut self,
        rest: Vec<u32>,
        values_left_out: bool,
        meter: &mut Meter<'_>,
    ) -> Result<bool, Exhausted> {
        let left_out = self.left_out || values_left_out;
        // Calls that complete after the cut become optional. Otherwise the search could fail at a
        // later completion only because the calls invoked after the cut were dropped.
        let cut = self.stuck.position;
        let since = self.since.map(|since| self.call(since).clone());

        let mut chosen: Vec<Call<M::Op>> = Vec::with_capacity(rest.len());
        // Calls concurrent with the anchor may have been placed before it.
        let mut hidden = Vec::new();
        for (place, &index) in (0_u32..).zip(&rest) {
            let call = self.call(index);
            let late = call.until > cut;
            let early = since.as_ref().is_some_and(|since| call.invoked < since.until);
            if (late || early) && self.observes(index) || self.since == Some(index) {
                continue;
            }

            let (until, required) =
                if late { (u32::MAX, false) } else { (call.until, call.required) };
            if early && required {
                hidden.push(place);
            }
            // Calls concurrent with the anchor are open when the search starts.
            let invoked = if early { 0 } else { call.invoked };
            chosen.push(Call { source: place, invoked, until, required, ..call.clone() });
        }

        let mut clearing = Vec::new();
        if left_out {
            let kept: FxHashSet<u32> = rest.iter().copied().collect();
            let precedes_anchor = |call: &Call<M::Op>| {
                since.as_ref().is_some_and(|since| call.required && call.until < since.invoked)
            };
            let gone = (0_u32..).zip(self.calls).filter(|(index, call)| {
                call.invoked <= cut
                    && !kept.contains(index)
                    && !self.observes(*index)
                    && !precedes_anchor(call)
            });
            let gone: Vec<&M::Op> = gone.map(|(_, call)| &call.op).collect();
            clearing = (self.reduction.mask)(&mut chosen, &gone);
        }

        let mut tried = if left_out { (self.reduction.stand_ins)(&chosen) } else { Vec::new() };
        tried.extend(chosen);
        let mut model = self.model.clone();
        model.refine(&mut tried);
        let options = Options::explain(STEPS_MAX);
        self.calls_left =
            self.calls_left.checked_sub(tried.len() as u64).ok_or(Exhausted::Stopped)?;

        let state = since.as_ref().and_then(|since| self.model.state_after(&since.op));
        let state = state.unwrap_or_else(|| model.initial());
        let cleared = clearing.iter().try_fold(state.clone(), |state, op| model.step(&state, op));
        let configuration =
            Configuration { state: cleared.unwrap_or(state), done: Vec::new(), hidden };
        let start =
            Start { at: since.map_or(0, |since| since.until), configurations: vec![configuration] };

        let SearchResult::Stuck(stuck) = search_from(&model, &start, &tried, options, meter)?
        else {
            return Ok(false);
        };

        let culprit = rest[tried[stuck.call as usize].source as usize];
        self.kept =
            rest.into_iter().filter(|&call| self.call(call).invoked <= stuck.position).collect();
        self.stuck = Stuck { call: culprit, ..stuck };
        self.left_out = left_out;
        Ok(true)
    }
}

/// The values that a call mentions, and the value that it writes.
fn values_of(op: RegisterOp) -> (Vec<u32>, Option<u32>) {
    match op {
        RegisterOp::Read(value) | RegisterOp::NotEqual(value) => (vec![value], None),
        RegisterOp::Write(value) => (vec![value], Some(value)),
        RegisterOp::Cas(expected, new) => (vec![expected, new], Some(new)),
    }
}

fn around(calls: &[Call<RegisterOp>], kept: &[u32], wanted: &[u32]) -> Vec<u32> {
    let near: FxHashSet<u32> = wanted.iter().copied().collect();
    let mut mentioned: FxHashSet<u32> = FxHashSet::default();
    mentioned.extend(wanted.iter().flat_map(|&call| values_of(calls[call as usize].op).0));
    let remains = |mentioned: &FxHashSet<u32>, call: u32| match values_of(calls[call as usize].op) {
        (_, Some(new)) => mentioned.contains(&new),
        (_, None) => near.contains(&call),
    };
    loop {
        let before = mentioned.len();
        for &call in kept {
            if remains(&mentioned, call) {
                mentioned.extend(values_of(calls[call as usize].op).0);
            }
        }
        if mentioned.len() == before {
            break;
        }
    }
    kept.iter().copied().filter(|&call| remains(&mentioned, call)).collect()
}

fn classes(calls: &[Call<RegisterOp>], kept: &[u32]) -> Vec<Vec<u32>> {
    let mut values: Vec<u32> =
        kept.iter().flat_map(|&call| values_of(calls[call as usize].op).0).collect();
    values.sort_unstable();
    values.dedup();
    let class = |value: u32| {
        let mut gone = FxHashSet::default();
        gone.insert(value);
        // Dropping a value also drops the values derived from it by cas, because nothing would
        // write the value that such a cas expects.
        loop {
            let before = gone.len();
            for &call in kept {
                if let RegisterOp::Cas(expected, new) = calls[call as usize].op
                    && gone.contains(&expected)
                {
                    gone.insert(new);
                }
            }
            if gone.len() == before {
                break;
            }
        }
        let goes = |&call: &u32| {
            values_of(calls[call as usize].op).0.iter().any(|value| gone.contains(value))
        };
        kept.iter().copied().filter(goes).collect()
    };
    values.into_iter().map(class).collect()
}

fn stand_ins(kept: &[Call<RegisterOp>]) -> Vec<Call<RegisterOp>> {
    // Only a failed cas can depend on an anonymous write, and each failed cas needs at most one
    // such write.
    let failed = kept.iter().filter(|call| matches!(call.op, RegisterOp::NotEqual(_))).count();
    let anonymous = Call {
        op: RegisterOp::Write(UNOBSERVED),
        invoked: 0,
        until: u32::MAX,
        required: false,
        source: u32::MAX,
    };
    vec![anonymous; failed]
}
