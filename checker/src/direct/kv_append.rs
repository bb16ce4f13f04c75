//! The zone algorithm for `kv-append`. It applies if every result of a `get` splits into written
//! strings in only one way.
//!
//! Each `get` then identifies a put (or the initial value) and the appends that followed it. These
//! calls form a *cluster*, which is contiguous in any linearization. An append that no `get` saw is
//! a cluster by itself: the put that starts the next observed cluster overwrites it.
//!
//! Clusters are ordered like the zones of a register (Gibbons and Korach 1997). Let f be a
//! cluster's first completion and l its last invocation. If A must precede B but B need not precede
//! A, then f(A) < l(B) and l(A) <= f(B), so f + l is smaller for A. Sorting by f + l therefore
//! gives a legal order if there is one. The cost is O(n log n), plus splitting the results.

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;

use crate::model::Call;
use crate::models::{KvAppend, KvOp, Resumable};
use crate::value::Value;
use crate::witness;

/// Writes by their text.
#[derive(Default)]
struct Writes<'a> {
    calls: FxHashMap<&'a str, Vec<usize>>,
    lengths: BTreeSet<usize>,
}

impl<'a> Writes<'a> {
    fn insert(&mut self, text: &'a str, call: usize) {
        self.calls.entry(text).or_default().push(call);
        self.lengths.insert(text.len());
    }

    /// The writes whose string is a prefix of `text`, as `(call, length)`.
    fn starting(&self, text: &str) -> impl Iterator<Item = (usize, usize)> {
        self.lengths.range(..=text.len()).flat_map(move |&length| {
            let calls = text.get(..length).and_then(|start| self.calls.get(start));
            calls.into_iter().flatten().map(move |&call| (call, length))
        })
    }
}

fn only<T>(mut candidates: impl Iterator<Item = T>) -> Result<T, Failure> {
    let first = candidates.next().ok_or(Failure::Refuted)?;
    candidates.next().map_or(Ok(first), |_| Err(Failure::Ambiguous))
}

/// Finds a linearization, as indexes into `calls`.
pub(super) fn order(
    model: &KvAppend,
    initial: u32,
    calls: &[Call<KvOp>],
) -> Result<Vec<u32>, Failure> {
    // The initial value is a put with this index.
    let origin = calls.len();
    let initial_text = model.as_initial(&initial);
    let (mut puts, mut appends) = (Writes::default(), Writes::default());
    if let Some(text) = initial_text.as_ref().and_then(Value::as_text) {
        puts.insert(text, origin);
    }
    for (index, call) in calls.iter().enumerate() {
        match &call.op {
            KvOp::Put(text) => puts.insert(text, index),
            KvOp::Append(text) if !text.is_empty() => appends.insert(text, index),
            KvOp::Append(_) | KvOp::Get(_) => {}
        }
    }

    let mut clusters: Vec<usize> = (0..origin).collect();
    let mut successors = vec![None; origin + 1];
    for (get, call) in calls.iter().enumerate() {
        let KvOp::Get(state) = call.op else { continue };
        let text = model.text(state);
        let continues =
            |at: usize| at == text.len() || appends.starting(&text[at..]).next().is_some();
        let (root, mut at) = only(puts.starting(&text).filter(|put| continues(put.1)))?;
        clusters[get] = root;

        let mut last = root;
        while at < text.len() {
            let (append, length) = only(appends.starting(&text[at..]))?;
            let is_new = successors[last].is_none() && clusters[append] == append;
            if !is_new && successors[last] != Some(append) {
                return Err(Failure::Refuted);
            }
            (successors[last], clusters[append]) = (Some(append), root);
            (last, at) = (append, at + length);
        }
    }

    // The first completion and the last invocation of each cluster.
    let mut zones = vec![(u32::MAX, 0); origin + 1];
    for (call, &cluster) in calls.iter().zip(&clusters) {
        zones[cluster] = (zones[cluster].0.min(call.until), zones[cluster].1.max(call.invoked));
    }
    let mut roots: Vec<usize> = (0..origin).filter(|&root| zones[root].0 != u32::MAX).collect();
    roots.sort_by_key(|&root| u64::from(zones[root].0) + u64::from(zones[root].1));

    let heads = successors[origin].into_iter().chain(roots);
    let writes = heads.flat_map(|head| std::iter::successors(Some(head), |&last| successors[last]));
    let writes: Vec<u32> = writes.map(|write| write as u32).collect();
    witness::order_from(model, initial, calls, &writes).ok_or(Failure::Refuted)
}

/// Why there is no order.
#[derive(PartialEq)]
pub(super) enum Failure {
    /// No legal order exists.
    Refuted,
    /// The algorithm does not apply.
    Ambiguous,
}
