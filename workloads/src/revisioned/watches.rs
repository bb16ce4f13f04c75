//! Watch streams. The client program keeps each stream open across operations, and each `watch`
//! operation polls one stream.

use protocol::NodeId;
use serde_json::{Value as Json, json};

use super::known::StoreView;
use super::requests::{Keyspace, everything};
use super::{items, with};
use crate::Outcome;
use crate::random::Draw;

/// For each stream, the probability that it is replaced after a poll. Some probabilities are low,
/// so that those streams stay open across faults.
const TURNOVER: [f64; 5] = [0.02, 0.15, 0.05, 0.3, 0.7];

/// The first `TAILS` streams watch all keys, and always resume where they stopped. They reveal
/// which indeterminate writes took effect.
const TAILS: usize = 2;

/// In some runs, this stream is read more slowly than the store writes to it.
const SLOW: usize = 2;

/// A key that no request writes.
const IDLE: &str = "/idle";

pub(super) struct Watches {
    slots: [Slot; TURNOVER.len()],
    /// Whether to request progress notifications. Off in some runs, because a bug in them would
    /// otherwise be the first finding of every seed, and mask other bugs.
    wants_progress: bool,
    has_slow: bool,
}

#[derive(Default)]
struct Slot {
    /// The latest request.
    request: Json,
    is_open: bool,
    is_busy: bool,
    /// Whether the stream is replaced after the latest request.
    retires: bool,
    /// The first revision that the stream has not delivered.
    resume_at: Option<u64>,
}

impl Watches {
    pub fn new(wants_progress: bool, has_slow: bool) -> Watches {
        Watches { slots: Default::default(), wants_progress, has_slow }
    }

    /// The last revision that a watch on all keys has passed.
    pub fn passed(&self) -> u64 {
        let next = self.slots[..TAILS].iter().filter_map(|slot| slot.resume_at).max();
        next.unwrap_or(0).saturating_sub(1)
    }

    /// A request that polls, resumes or replaces a stream; `None` if all are being polled.
    pub fn next(
        &mut self,
        keys: Keyspace,
        known: &StoreView,
        nodes: &[NodeId],
        draw: &mut Draw,
    ) -> Option<Json> {
        let idle: Vec<usize> =
            (0..self.slots.len()).filter(|at| !self.slots[*at].is_busy).collect();
        let at = *draw.pick(&idle)?;
        let slot = &mut self.slots[at];
        let polls = slot.is_open && !slot.retires;
        (slot.is_busy, slot.retires) = (true, polls && draw.chance(TURNOVER[at]));
        if !polls {
            let request = match slot.resume_at {
                _ if at < TAILS => with(everything(), "revision", slot.resume_at.unwrap_or(1)),
                Some(next) if draw.chance(0.25) => with(slot.request.take(), "revision", next),
                _ => fresh(keys, known, draw),
            };
            self.reopen(at, request, nodes, draw);
        }
        Some(self.slots[at].request.clone())
    }

    /// A request that polls or resumes a stream on all keys.
    pub(crate) fn poll_tail(&mut self, nodes: &[NodeId], draw: &mut Draw) -> Option<Json> {
        let at = (0..TAILS).find(|at| !self.slots[*at].is_busy)?;
        let slot = &mut self.slots[at];
        slot.is_busy = true;
        if !slot.is_open {
            let request = with(everything(), "revision", slot.resume_at.unwrap_or(1));
            self.reopen(at, request, nodes, draw);
        }
        Some(self.slots[at].request.clone())
    }

    /// A request that replaces a stream by one that starts at this revision.
    pub fn replace(
        &mut self,
        keys: Keyspace,
        revision: u64,
        nodes: &[NodeId],
        draw: &mut Draw,
    ) -> Option<Json> {
        let idle = (TAILS..self.slots.len()).filter(|at| !self.slots[*at].is_busy);
        let at = *draw.pick(&Vec::from_iter(idle))?;
        (self.slots[at].is_busy, self.slots[at].retires) = (true, false);
        self.reopen(at, with(keys.span(draw), "revision", revision), nodes, draw);
        Some(self.slots[at].request.clone())
    }

    fn reopen(&mut self, at: usize, mut request: Json, nodes: &[NodeId], draw: &mut Draw) {
        request["stream"] = at.into();
        request["prev_kv"] = draw.chance(0.5).into();
        request["progress"] = (self.wants_progress && draw.chance(0.8)).into();
        // Sometimes ask for progress only on request, because periodic notifications would mask an
        // unanswered progress request.
        request["on_request"] = draw.chance(0.5).into();
        if self.has_slow && at == SLOW {
            request["slow"] = true.into();
        }
        if let Some(node) = draw.pick(nodes) {
            request["node"] = node.as_str().into();
        }
        let slot = &mut self.slots[at];
        (slot.resume_at, slot.request) = (request["revision"].as_u64(), request);
    }

    pub fn completed(&mut self, request: &Json, outcome: &Outcome) {
        let Some(slot) = self.slots.iter_mut().find(|it| it.is_busy && it.request == *request)
        else {
            return;
        };
        (slot.is_busy, slot.is_open) = (false, false);
        let Outcome::Ok(reply) = outcome else { return };
        slot.is_open = reply["closed"] != true;
        let delivered = items(&reply["responses"]).flat_map(|response| {
            items(&response["events"]).map(|it| &it["mod_revision"]).chain([&response["progress"]])
        });
        let next = delivered.filter_map(Json::as_u64).max().map(|last| last.saturating_add(1));
        slot.resume_at = slot.resume_at.max(next).max(reply["compacted"].as_u64());
    }

    /// A further stream, on which only a requested progress notification can arrive.
    pub fn idle(&self, known: &StoreView, node: &NodeId) -> Option<Json> {
        self.wants_progress.then(|| {
            json!({
                "key": IDLE, "revision": known.oldest(), "node": node,
                "stream": self.slots.len(), "progress": true, "on_request": true,
            })
        })
    }

    /// The requests that poll the open streams.
    pub fn open(&self) -> impl Iterator<Item = &Json> {
        self.slots.iter().filter(|slot| slot.is_open).map(|slot| &slot.request)
    }
}

fn fresh(keys: Keyspace, known: &StoreView, draw: &mut Draw) -> Json {
    let mut request = if draw.chance(0.2) { json!({ "key": IDLE }) } else { keys.span(draw) };
    if draw.chance(0.7) {
        // Sometimes start far ahead, so that the revision is still in the future when a fault hits
        // the node.
        let ahead = if draw.chance(0.15) { draw.range(20..200) } else { 0 };
        request["revision"] = known.any_revision(draw).saturating_add(ahead).into();
    }
    match draw.below(10) {
        0 => with(request, "no_put", true),
        1 => with(request, "no_delete", true),
        _ => request,
    }
}
