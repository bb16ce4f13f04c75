//! Sets with removals: one search per element.
//!
//! Each element is an independent object, and linearizability is local (Herlihy and Wing 1990), so
//! checking each element decides any history that never reads the whole set.
//!
//! A read of the whole set is projected to one membership test per element. A violation on one
//! element is still a violation of the set. If all elements are valid, their linearizations are
//! merged. A failed merge leaves the history undecided, since other linearizations might merge.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use super::{OMITTED, named};
use crate::budget::{Exhausted, Meter};
use crate::direct::{Decision, Finding, Problem, respects_real_time};
use crate::minimize::{Reduction, minimize};
use crate::model::{Call, Model};
use crate::models::{Set, SetOp, Standard, StandardOp, has};
use crate::search::{Options, SearchResult, Stuck, search};
use crate::verdict::Method;

/// If the number of elements times the number of whole-set reads exceeds this limit, projection
/// costs more than it is likely to save.
const PROJECTIONS_MAX: usize = 100_000_000;

pub(super) fn decide(
    set: &Set,
    initial: &[u64],
    problem: &Problem<'_, SetOp>,
    meter: &mut Meter<'_>,
) -> Result<Decision, Exhausted> {
    let (mut own, mut reads) = (vec![Vec::new(); set.elements()], Vec::new());
    for (index, call) in (0..).zip(problem.calls) {
        call.op.value().map_or(&mut reads, |element| &mut own[element as usize]).push(index);
    }
    if own.len().saturating_mul(reads.len()) > PROJECTIONS_MAX {
        return Ok(Decision::Undecided);
    }

    let elements = Elements { initial, problem, own, reads, states: [[0].into(), [1].into()] };
    let mut merge = Merge::new(problem.calls);
    // The earliest completion at which an element is stuck, and all elements that are stuck there.
    let mut first: Option<(Stuck, Vec<u32>)> = None;
    for element in 0..set.elements() as u32 {
        let (mut model, mut calls) = elements.project(element);
        model.refine(&mut calls);
        let mut found = search(&model, &calls, Options::decide(!problem.violations_only), meter)?;
        if matches!(found, SearchResult::Stuck(Stuck { used_lookahead: true, .. })) {
            found = search(&model, &calls, Options::explain(u64::MAX), meter)?;
        }

        match (found, &mut first) {
            (SearchResult::Valid(order), _) => {
                let edges = merge.edges.len();
                merge.add(order.iter().flatten().map(|&call| calls[call as usize].source));
                meter.keep(size_of_val(&merge.edges[edges..]) as u64)?;
            }
            (SearchResult::Stuck(stuck), Some((known, all)))
                if known.position <= stuck.position =>
            {
                all.extend((known.position == stuck.position).then_some(element));
            }
            (SearchResult::Stuck(stuck), _) => first = Some((stuck, vec![element])),
        }
    }

    Ok(match first {
        Some((stuck, all)) => {
            problem.violation(elements.finding(set, stuck, &all, meter), Method::Search, OMITTED)
        }
        None if problem.violations_only => Decision::Undecided,
        None => merge
            .order()
            .map_or(Decision::Undecided, |order| Decision::Valid(Method::Search, order)),
    })
}

struct Elements<'a> {
    initial: &'a [u64],
    problem: &'a Problem<'a, SetOp>,
    /// The single-element calls of each element.
    own: Vec<Vec<u32>>,
    reads: Vec<u32>,
    /// The states of a projection: absent, present.
    states: [Arc<[u64]>; 2],
}

/// Whether a call reports an element as present.
fn finds(op: &SetOp, element: u32) -> bool {
    match op {
        SetOp::Read(Some(seen)) => has(seen, element),
        _ => matches!(op, SetOp::Contains(_, true) | SetOp::Remove(_, true)),
    }
}

impl Elements<'_> {
    /// The history of one element, as element 0. [`Call::source`] is the index of the original
    /// call.
    fn project(&self, element: u32) -> (Standard, Vec<Call<StandardOp>>) {
        let own = &self.own[element as usize];
        let calls = own.iter().map(|&call| self.problem.call(call));
        let mut changes = calls.filter(|call| call.op.change().is_some()).peekable();
        let (mut kept, mut busy_until, mut known) = (own.clone(), 0, None);
        // Reads that lie between the same two changes, and overlap no change, all see the same
        // state. If their results are equal, only the first to complete matters.
        for &index in &self.reads {
            let read = self.problem.call(index);
            while let Some(change) = changes.next_if(|change| change.invoked < read.invoked) {
                (busy_until, known) = (change.until.max(busy_until), None);
            }
            let result = finds(&read.op, element);
            if busy_until <= read.invoked
                && changes.peek().is_none_or(|next| next.invoked > read.until)
            {
                if known.is_some_and(|(same, until)| same == result && until < read.until) {
                    continue;
                }
                known = Some((result, read.until));
            }
            kept.push(index);
        }
        kept.sort_unstable();
        let projected = kept.into_iter().map(|source| {
            let &Call { ref op, invoked, until, required, .. } = self.problem.call(source);
            let op = match *op {
                SetOp::Add(_) => SetOp::Add(0),
                SetOp::Remove(_, found) => SetOp::Remove(0, found),
                SetOp::RemoveUnknown(_) => SetOp::RemoveUnknown(0),
                SetOp::Contains(_, found) => SetOp::Contains(0, found),
                SetOp::Read(_) => {
                    SetOp::Read(Some(self.states[usize::from(finds(op, element))].clone()))
                }
            };
            Call { op: StandardOp::Set(op), invoked, until, required, source }
        });
        (Standard::Set(Set::of_one(has(self.initial, element))), projected.collect())
    }

    /// Names all elements that one call got wrong, and shows the history of the first such element.
    fn finding(&self, set: &Set, stuck: Stuck, wrong: &[u32], meter: &mut Meter<'_>) -> Finding {
        let (model, calls) = self.project(wrong[0]);
        let minimal = minimize(
            &model,
            &calls,
            stuck,
            &Reduction::none(),
            self.problem.has_full_history,
            meter,
        );
        let source = |call: u32| calls[call as usize].source;
        let culprit = source(minimal.stuck.call);
        let (unexpected, missing): (Vec<u32>, Vec<u32>) =
            wrong.iter().partition(|&&element| finds(&self.problem.call(culprit).op, element));
        let faults = [("is missing", missing, "present"), ("found", unexpected, "absent")];
        let faults = faults.iter().filter(|(_, elements, _)| !elements.is_empty());
        let faults: Vec<String> = faults
            .map(|(verb, elements, state)| {
                format!("{verb} {}, which must be {state}", named(set, elements))
            })
            .collect();
        Finding {
            shown: minimal.kept.into_iter().map(source).collect(),
            culprit,
            since: minimal.since.map(source),
            why: format!(
                "{} {} in every legal order of the other operations",
                self.problem.name(culprit),
                faults.join(", and ")
            ),
        }
    }
}

/// The union of the per-element linearizations, as a graph. Read-only calls between the same two
/// changes of an element are not ordered relative to each other.
struct Merge<'a> {
    calls: &'a [Call<SetOp>],
    is_placed: Vec<bool>,
    edges: Vec<(u32, u32)>,
}

impl<'a> Merge<'a> {
    fn new(calls: &'a [Call<SetOp>]) -> Merge<'a> {
        Merge {
            calls,
            is_placed: calls.iter().map(|call| call.required).collect(),
            edges: Vec::new(),
        }
    }

    fn add(&mut self, order: impl Iterator<Item = u32>) {
        let (mut change, mut observers) = (None, Vec::new());
        for call in order {
            self.is_placed[call as usize] = true;
            self.edges.extend(change.map(|change| (change, call)));
            if self.calls[call as usize].op.change().is_some() {
                self.edges.extend(observers.drain(..).map(|observer| (observer, call)));
                change = Some(call);
            } else {
                observers.push(call);
            }
        }
    }

    /// A topological order, earliest invocation first, if it respects real time.
    fn order(mut self) -> Option<Vec<u32>> {
        self.edges.sort_unstable();
        let mut waits = vec![0_u32; self.calls.len()];
        self.edges.iter().for_each(|&(_, to)| waits[to as usize] += 1);
        let free = (0..waits.len()).filter(|&call| self.is_placed[call] && waits[call] == 0);
        let mut ready: BinaryHeap<_> = free.map(|call| Reverse(call as u32)).collect();
        let mut order = Vec::with_capacity(waits.len());
        while let Some(Reverse(call)) = ready.pop() {
            order.push(call);
            let edges = &self.edges[self.edges.partition_point(|edge| edge.0 < call)..];
            for &(_, to) in edges.iter().take_while(|edge| edge.0 == call) {
                waits[to as usize] -= 1;
                ready.extend((waits[to as usize] == 0).then_some(Reverse(to)));
            }
        }
        let is_acyclic = waits.iter().all(|&waits| waits == 0);
        (is_acyclic && respects_real_time(self.calls, &order)).then_some(order)
    }
}
