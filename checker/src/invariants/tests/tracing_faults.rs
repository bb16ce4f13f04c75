//! Correct runs with one tracing fault: an event that no system, correct or not, can produce. The
//! fault must not cause a violation, nor make every invariant unknown.

use proptest::prelude::*;
use proptest::sample::{Index, select};
use protocol::NodeId;
use protocol::trace::{ChainHash, TraceEvent, TraceKind};

use super::correct_runs::{correct_run, judge_streams};
use super::testing::{cases, is_violation, picks};
use super::{Invariant, Outcome, TraceItem};

/// An offset beyond any index or term of the generated runs.
const FAR: u64 = 1000;

/// Corrupts an event. Returns false if the fault does not apply to it.
type TracingFault = fn(&mut TraceEvent) -> bool;

/// A wrong term in such an event cannot be told from a wrong term on disk.
fn states_durable_term(event: &TraceEvent) -> bool {
    matches!(event.kind, TraceKind::Start(_) | TraceKind::HardState(_))
}

const TRACING_FAULTS: [(&str, TracingFault); 28] = [
    ("an entry without a chain hash", |event| match &mut event.kind {
        TraceKind::Append(append) => change(append.ents.last_mut(), |it| it.3 = ChainHash::UNSAID),
        TraceKind::Start(start) => change(start.tail.last_mut(), |it| it.3 = ChainHash::UNSAID),
        _ => false,
    }),
    ("an application without a chain hash", |event| match &mut event.kind {
        TraceKind::Apply(apply) => change(Some(apply), |it| it.ch = ChainHash::UNSAID),
        _ => false,
    }),
    ("a snapshot without a chain hash", |event| match &mut event.kind {
        TraceKind::Snap(snap) => change(Some(snap), |it| it.ch = ChainHash::UNSAID),
        _ => false,
    }),
    ("a term in the future", |event| {
        !states_durable_term(event) && change(Some(&mut event.head), |head| head.term += FAR)
    }),
    ("a term in the past", |event| {
        !states_durable_term(event) && event.head.term > 0 && {
            event.head.term = 0;
            true
        }
    }),
    ("a clock in the past", |event| change(Some(&mut event.head), |head| head.t_ns = i64::MIN)),
    ("another candidate's log without an end", |event| {
        let node = event.head.node.clone();
        match &mut event.kind {
            TraceKind::Vote(vote) if vote.cand != node => {
                change(Some(vote), |it| (it.cand_last_term, it.cand_last_idx) = (0, 0))
            }
            _ => false,
        }
    }),
    ("another candidate's log with another end", |event| {
        let node = event.head.node.clone();
        match &mut event.kind {
            TraceKind::Vote(vote) if vote.cand != node && vote.cand_last_idx > 1 => {
                change(Some(vote), |it| (it.cand_last_term, it.cand_last_idx) = (1, 1))
            }
            _ => false,
        }
    }),
    ("a vote for a candidate that does not exist", |event| match &mut event.kind {
        TraceKind::Vote(vote) => change(Some(vote), |it| it.cand = NodeId::new("n99")),
        _ => false,
    }),
    ("a vote for another node", |event| match &mut event.kind {
        TraceKind::Vote(vote) => change(Some(vote), |it| {
            let other = if it.cand.as_str() == "n1" { "n2" } else { "n1" };
            it.cand = NodeId::new(other);
        }),
        _ => false,
    }),
    ("a durable vote for an empty name", |event| match &mut event.kind {
        TraceKind::HardState(hard) => change(hard.vote.as_mut(), |it| *it = NodeId::new("")),
        _ => false,
    }),
    ("voters by other names", |event| match &mut event.kind {
        TraceKind::Leader(leader) => rename(&mut leader.granted_by),
        _ => false,
    }),
    ("confirmations by other names", |event| match &mut event.kind {
        TraceKind::Read(read) => rename(&mut read.acks),
        _ => false,
    }),
    ("matches by other names", |event| match &mut event.kind {
        TraceKind::Commit(commit) if !commit.matched.is_empty() => {
            let matched = std::mem::take(&mut commit.matched);
            let strip = |node: NodeId| NodeId::new(node.as_str().trim_start_matches('n'));
            commit.matched = matched.into_iter().map(|(node, idx)| (strip(node), idx)).collect();
            true
        }
        _ => false,
    }),
    ("a snapshot's voters by other names", |event| match &mut event.kind {
        TraceKind::Snap(snap) => rename(&mut snap.cfg),
        _ => false,
    }),
    ("entries far beyond the log", |event| match &mut event.kind {
        TraceKind::Append(append) if !append.ents.is_empty() => {
            append.ents.iter_mut().for_each(|entry| entry.0 += FAR);
            true
        }
        _ => false,
    }),
    ("an entry with a future term", |event| match &mut event.kind {
        TraceKind::Append(append) => change(append.ents.first_mut(), |it| it.1 += FAR),
        _ => false,
    }),
    ("a durable index beyond the log", |event| match &mut event.kind {
        TraceKind::Synced(synced) => change(Some(synced), |it| it.idx += FAR),
        _ => false,
    }),
    ("a commit index beyond the log", |event| match &mut event.kind {
        TraceKind::Commit(commit) => change(Some(commit), |it| it.idx += FAR),
        _ => false,
    }),
    ("an application beyond the log", |event| match &mut event.kind {
        TraceKind::Apply(apply) => change(Some(apply), |it| it.idx += FAR),
        _ => false,
    }),
    ("an application one index too far", |event| match &mut event.kind {
        TraceKind::Apply(apply) => change(Some(apply), |it| it.idx += 1),
        _ => false,
    }),
    ("an application with another term", |event| match &mut event.kind {
        TraceKind::Apply(apply) => change(Some(apply), |it| it.entry_term += FAR),
        _ => false,
    }),
    ("a snapshot beyond the log", |event| match &mut event.kind {
        TraceKind::Snap(snap) if snap.op == "take" => change(Some(snap), |it| it.idx += FAR),
        _ => false,
    }),
    ("a snapshot with another term", |event| match &mut event.kind {
        TraceKind::Snap(snap) => change(Some(snap), |it| it.snap_term += FAR),
        _ => false,
    }),
    ("a read beyond the log", |event| match &mut event.kind {
        TraceKind::Read(read) => change(Some(read), |it| it.idx += FAR),
        _ => false,
    }),
    ("a leader with another log", |event| match &mut event.kind {
        TraceKind::Leader(leader) => change(Some(leader), |it| it.last += FAR),
        _ => false,
    }),
    ("a leader without a log", |event| match &mut event.kind {
        TraceKind::Leader(leader) => change(Some(leader), |it| (it.last, it.last_term) = (0, 0)),
        _ => false,
    }),
    ("a start with indexes beyond the log", |event| match &mut event.kind {
        TraceKind::Start(start) => change(Some(start), |it| {
            it.commit += FAR;
            it.applied += FAR;
        }),
        _ => false,
    }),
];

fn change<T>(place: Option<&mut T>, change: impl FnOnce(&mut T)) -> bool {
    place.map(change).is_some()
}

/// Renames `n1` to `1`, like a library's internal ids.
fn rename(nodes: &mut [NodeId]) -> bool {
    for node in nodes.iter_mut() {
        *node = NodeId::new(node.as_str().trim_start_matches('n'));
    }
    !nodes.is_empty()
}

/// Corrupts the first applicable event from `at` on. The last event of an incarnation is exempt,
/// because no later event could contradict it.
fn inject(streams: &mut [Vec<TraceItem>], at: Index, fault: TracingFault) -> bool {
    let mut places: Vec<(usize, usize)> = Vec::new();
    for (node, items) in streams.iter().enumerate() {
        let is_start = |item: &TraceItem| matches!(item, TraceItem::Event(event) if matches!(event.kind, TraceKind::Start(_)));
        places
            .extend((1..items.len()).filter(|at| !is_start(&items[*at])).map(|at| (node, at - 1)));
    }
    if places.is_empty() {
        return false;
    }
    let at = at.index(places.len());
    places.rotate_left(at);
    places.into_iter().any(|(node, at)| match &mut streams[node][at] {
        TraceItem::Event(event) => fault(event),
        _ => false,
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(600)))]

    #[test]
    fn one_tracing_fault_causes_no_violation(
        raft in correct_run(),
        picks in picks(),
        at in any::<Index>(),
        (what, fault) in select(TRACING_FAULTS.to_vec()),
    ) {
        let mut streams = raft.items();
        if !inject(&mut streams, at, fault) {
            return Ok(());
        }
        let outcomes = judge_streams(&streams, &picks, u64::MAX);
        for (invariant, outcome) in Invariant::ALL.into_iter().zip(&outcomes) {
            prop_assert!(!is_violation(outcome), "{what}, {invariant:?}: {outcome:?}");
        }
        // Most invariants do not need the event.
        let unknown = outcomes.iter().filter(|outcome| {
            matches!(outcome, Outcome::Unknown { gaps }
                if gaps.iter().any(|gap| gap.starts_with("tracing fault")))
        });
        prop_assert!(unknown.count() < Invariant::ALL.len(), "{what}");
    }
}
