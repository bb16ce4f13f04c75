//! Grow-only sets, in O(n log n) plus the size of the reads.
//!
//! Only the first add of an element changes the state, and it must take effect within a *window*.
//! The window opens once some add of the element, and every call that found it absent, has been
//! invoked. It closes when an add of the element, or a call that found it present, completes. A
//! sweep checks that no window is empty.
//!
//! The results of the reads must form a chain under inclusion. The chain orders the first adds,
//! except for those between the same two reads. Scheduling each read and each first add as early as
//! possible then succeeds if any schedule does.

use rustc_hash::FxHashMap;

use super::{OMITTED, difference, named};
use crate::budget::{Exhausted, Meter};
use crate::direct::{Decision, Event, Finding, Problem, events, respects_real_time};
use crate::models::{Set, SetOp, has};
use crate::verdict::Method;

pub(super) fn decide(
    set: &Set,
    initial: &[u64],
    problem: &Problem<'_, SetOp>,
    meter: &mut Meter<'_>,
) -> Result<Decision, Exhausted> {
    let windows = vec![Window::default(); set.elements()];
    let mut history = GrowOnly { set, initial, problem, windows };
    let order = match history.sweep(meter)? {
        Some(finding) => Err(finding),
        None => history.schedule(),
    };
    Ok(match order {
        Ok(order) => {
            assert!(respects_real_time(problem.calls, &order), "a set was scheduled wrongly");
            Decision::Valid(Method::UniqueValues, order)
        }
        Err(finding) => problem.violation(finding, Method::UniqueValues, OMITTED),
    })
}

/// The interval in which an element can enter the set.
#[derive(Clone, Copy, Default)]
struct Window {
    /// The call whose invocation opens the window: the element's first add, or a later `contains`
    /// or `remove` that found it absent.
    after: Option<u32>,
    /// The call whose completion closes the window: the first to prove that the element is present.
    before: Option<u32>,
}

struct GrowOnly<'a> {
    set: &'a Set,
    initial: &'a [u64],
    problem: &'a Problem<'a, SetOp>,
    windows: Vec<Window>,
}

fn insert(bits: &mut [u64], element: u32) {
    bits[element as usize / 64] |= 1 << (element % 64);
}

/// The elements that `op` shows to be present, but that are not in `bits`.
fn present_beyond(op: &SetOp, bits: &[u64]) -> Vec<u32> {
    match *op {
        SetOp::Read(Some(ref seen)) => difference(seen, bits),
        SetOp::Add(element) | SetOp::Contains(element, true) if !has(bits, element) => {
            vec![element]
        }
        _ => Vec::new(),
    }
}

impl GrowOnly<'_> {
    /// Computes the windows, or finds the first call with a missing or an unexpected element.
    fn sweep(&mut self, meter: &mut Meter<'_>) -> Result<Option<Finding>, Exhausted> {
        let mut certain = self.initial.to_vec();
        certain.resize(self.windows.len().div_ceil(64), 0);
        let mut possible = certain.clone();
        let mut missing: FxHashMap<u32, Vec<u32>> = FxHashMap::default();

        for Event { call, completes, .. } in events(self.problem.calls) {
            meter.step()?;
            let op = &self.problem.call(call).op;
            if completes {
                if let Some(missing) = missing.get(&call) {
                    return Ok(Some(self.missing(call, missing)));
                }
                let unexpected = present_beyond(op, &possible);
                if !unexpected.is_empty() {
                    return Ok(Some(self.unexpected(call, &unexpected)));
                }

                for element in present_beyond(op, &certain) {
                    insert(&mut certain, element);
                    self.windows[element as usize].before = Some(call);
                }
                continue;
            }

            match *op {
                SetOp::Add(element) if !has(&possible, element) => {
                    insert(&mut possible, element);
                    self.windows[element as usize].after = Some(call);
                }
                SetOp::Contains(element, false) | SetOp::Remove(element, false) => {
                    self.windows[element as usize].after = Some(call);
                    missing.extend(has(&certain, element).then(|| (call, vec![element])));
                }
                SetOp::Read(Some(ref seen)) => {
                    let lost = difference(&certain, seen);
                    missing.extend((!lost.is_empty()).then_some((call, lost)));
                }
                _ => {}
            }
        }

        Ok(None)
    }

    /// Gives each call its earliest time and a rank that breaks ties, and sorts by these.
    fn schedule(&self) -> Result<Vec<u32>, Finding> {
        let calls = self.problem.calls;
        let mut reads: Vec<(u32, &[u64])> = Vec::new();
        for (index, call) in (0..).zip(calls) {
            if let SetOp::Read(Some(seen)) = &call.op {
                reads.push((index, seen));
            }
        }

        reads
            .sort_by_cached_key(|(_, seen)| seen.iter().map(|word| word.count_ones()).sum::<u32>());
        if let Some(fork) = reads.windows(2).find_map(|pair| self.fork(pair[0], pair[1])) {
            return Err(fork);
        }

        let mut all = vec![0; self.windows.len().div_ceil(64)];
        (0..self.windows.len() as u32).for_each(|element| insert(&mut all, element));
        let mut slots = vec![(0, 0); calls.len()];
        let mut entered = vec![(0, 0); self.windows.len()];
        let (mut now, mut state) = (0, self.initial);
        // `latest` is the element whose window opens last among those read so far, as (opening
        // time, element, first read that contains it).
        let mut latest: Option<(u32, u32, u32)> = None;
        let links = reads.iter().map(|&(read, seen)| (Some(read), seen));

        for (rank, (read, seen)) in (1_u64..).step_by(3).zip(links.chain([(None, &all[..])])) {
            let (start, earlier) = (now, latest);
            for element in difference(seen, state) {
                let Window { after, before } = self.windows[element as usize];
                if let (Some((time, first, read)), Some(before)) = (earlier, before)
                    && self.problem.call(before).until < time
                {
                    return Err(self.overtaken(read, first, element, before));
                }
                let opens = after.map_or(0, |after| self.problem.call(after).invoked);
                entered[element as usize] = (opens.max(start), rank);
                now = now.max(opens);
                latest = latest.max(read.map(|read| (opens, element, read)));
            }

            if let Some(read) = read {
                now = now.max(self.problem.call(read).invoked);
                slots[read as usize] = (now, rank + 2);
            }
            state = seen;
        }

        for (slot, call) in slots.iter_mut().zip(calls) {
            let Some(element) = call.op.value() else { continue };
            let (time, rank) = entered[element as usize];
            *slot = match call.op {
                SetOp::Add(_) => (time.max(call.invoked), rank),
                SetOp::Contains(_, true) => (time.max(call.invoked), rank + 1),
                _ => (call.invoked, 0),
            };
        }

        let mut order: Vec<u32> = (0..calls.len() as u32).collect();
        order.sort_by_key(|&call| slots[call as usize]);
        Ok(order)
    }

    /// A finding that shows `calls`, which must be acknowledged, and the adds of `elements` that
    /// were invoked before the last of `calls` completed.
    fn finding(&self, calls: &[u32], elements: &[u32], why: String) -> Finding {
        let last = calls.iter().copied().max_by_key(|&call| self.problem.call(call).until);
        let culprit = last.expect("a finding has a call");
        let shown = (0..).zip(self.problem.calls).filter(|(index, call)| {
            let adds = matches!(call.op, SetOp::Add(element) if elements.contains(&element));
            calls.contains(index) || adds && call.invoked < self.problem.call(culprit).until
        });
        Finding { shown: shown.map(|(index, _)| index).collect(), culprit, since: None, why }
    }

    fn missing(&self, call: u32, elements: &[u32]) -> Finding {
        let proof = self.windows[elements[0] as usize].before;
        let first = self.set.text(elements[0]);
        let because = match proof {
            Some(proof) => {
                format!("{first} was present when {} completed", self.problem.name(proof))
            }
            None if self.problem.has_full_history => format!("{first} was in the initial set"),
            None => format!("{first} was present earlier"),
        };
        let why = format!(
            "{} is missing {}: {because}, and nothing removed it",
            self.problem.name(call),
            named(self.set, elements)
        );
        let calls: Vec<u32> = proof.into_iter().chain([call]).collect();
        self.finding(&calls, &elements[..1], why)
    }

    fn unexpected(&self, call: u32, elements: &[u32]) -> Finding {
        let why = format!(
            "{} found {}, which no add can have inserted by then",
            self.problem.name(call),
            named(self.set, elements)
        );
        self.finding(&[call], &[], why)
    }

    /// A finding if neither read's result includes the other's. `small` has no more elements than
    /// `large`.
    fn fork(&self, small: (u32, &[u64]), large: (u32, &[u64])) -> Option<Finding> {
        let only_small = difference(small.1, large.1);
        let first = *only_small.first()?;
        let only_large = difference(large.1, small.1);
        let why = format!(
            "{} is missing {} of {}, which is missing {} of the former: neither can be the later one",
            self.problem.name(large.0),
            named(self.set, &only_small),
            self.problem.name(small.0),
            named(self.set, &only_large)
        );
        Some(self.finding(&[small.0, large.0], &[first, only_large[0]], why))
    }

    /// The finding for a read that contains `found` but not `missing`, although the call `proof`
    /// showed `missing` to be present before `found` could have been added.
    fn overtaken(&self, read: u32, found: u32, missing: u32, proof: u32) -> Finding {
        let after = self.windows[found as usize].after.expect("an element that was read was added");
        let (lost, later) = (self.set.text(missing), self.set.text(found));
        let why = format!(
            "{} is missing element {lost} but has {later}, which was added later: {lost} was present \
             when {} completed, and {later} still absent when {} was invoked",
            self.problem.name(read),
            self.problem.name(proof),
            self.problem.name(after)
        );
        let miss = self.problem.call(after).op.change().is_none().then_some(after);
        let calls: Vec<u32> = miss.into_iter().chain([read, proof]).collect();
        self.finding(&calls, &[found, missing], why)
    }
}
