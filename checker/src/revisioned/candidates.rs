//! The requests that may fill gaps, grouped into classes of interchangeable requests.
//!
//! A gap is a revision that no acknowledged write claims. Requests that differ only in unobserved
//! values are interchangeable. An indeterminate request may take effect at any time after its
//! invocation, so the members of a class can be used in invocation order.

use rustc_hash::{FxHashMap, FxHashSet};

use super::log::{self, Log, Slot};
use super::request::{Call, Data, Key, Request, Step, Target};

pub(super) struct Candidates<'a> {
    /// The members of each class, in invocation order.
    pub classes: Vec<Vec<&'a Call>>,
    by_put: FxHashMap<(&'a Key, &'a Data), Vec<usize>>,
    /// The classes of acknowledged lease revocations, by the revision in their response. Such a
    /// revocation cannot have created any other revision.
    by_revision: FxHashMap<i64, Vec<usize>>,
    /// The *free* classes: those that are not tied to one revision.
    pub free: Vec<usize>,
    /// The invocation position and the class of each request in a free class, in ascending order.
    invocations: Vec<(u64, usize)>,
}

impl<'a> Candidates<'a> {
    pub fn new(log: &Log<'a>) -> Candidates<'a> {
        let classes = classes(log);
        let mut by_put: FxHashMap<_, Vec<usize>> = FxHashMap::default();
        let mut by_revision: FxHashMap<_, Vec<usize>> = FxHashMap::default();
        let mut is_free = vec![true; classes.len()];
        for (class, members) in classes.iter().enumerate() {
            for step in members[0].request.steps() {
                if let Step::Put { key, value, .. } = step {
                    by_put.entry((key, value)).or_default().push(class);
                }
            }
            if let Some(revision) = members[0].revision() {
                by_revision.entry(revision).or_default().push(class);
                is_free[class] = false;
            }
        }
        by_put.values_mut().for_each(Vec::dedup);
        for (key, value) in log.gaps().flat_map(|gap| gap.puts.keys()) {
            let writers = value.and_then(|value| by_put.get(&(*key, value)));
            if let Some(&[only]) = writers.map(Vec::as_slice) {
                is_free[only] = classes[only].len() > 1;
            }
        }
        let free: Vec<usize> = (0..classes.len()).filter(|class| is_free[*class]).collect();
        let members = |&class: &usize| classes[class].iter().map(move |call| (call.invoked, class));
        let mut invocations: Vec<_> = free.iter().flat_map(members).collect();
        invocations.sort_unstable();
        Candidates { classes, by_put, by_revision, free, invocations }
    }

    /// A superset of the classes that can fill a gap. If the gap is known to contain a put, returns
    /// the classes whose requests make that put. Otherwise returns the classes tied to the gap's
    /// revision, plus the classes in `free`.
    pub fn of(&self, gap: &Slot<'a>, free: &[usize]) -> Vec<usize> {
        if let Some(put) = gap.observed_put() {
            return self.by_put.get(&put).cloned().unwrap_or_default();
        }
        let tied = self.by_revision.get(&gap.revision).into_iter().flatten();
        tied.chain(free).copied().collect()
    }

    /// The class of each free request that was invoked before `deadline`, the latest first.
    pub fn recent(&self, deadline: u64) -> impl Iterator<Item = usize> {
        let count = self.invocations.partition_point(|it| it.0 < deadline);
        self.invocations[..count].iter().rev().map(|it| it.1)
    }
}

fn classes<'a>(log: &Log<'a>) -> Vec<Vec<&'a Call>> {
    let observations = log::observations(log.calls, log.watches);
    let mut observed: FxHashSet<&Data> =
        observations.filter_map(|it| it.1.value.as_ref()).collect();
    for compare in log.calls.iter().flat_map(|call| call.request.compares()) {
        if let Target::Value(value) = &compare.target {
            observed.insert(value);
        }
    }
    let mut classes: Vec<Vec<&Call>> = Vec::new();
    let mut index = FxHashMap::default();
    for call in log.calls.iter().filter(|call| call.may_fill_gap()) {
        let mut effect = call.request.clone();
        if let Request::Txn(txn) = &mut effect {
            txn.success.retain(Step::may_write);
            txn.failure.retain(Step::may_write);
            for step in txn.success.iter_mut().chain(&mut txn.failure) {
                if let Step::Put { value, .. } = step
                    && !observed.contains(&*value)
                {
                    *value = Data::from("");
                }
            }
        }
        let class = *index.entry((effect, call.revision())).or_insert(classes.len());
        if class == classes.len() {
            classes.push(Vec::new());
        }
        classes[class].push(call);
    }
    classes
}
