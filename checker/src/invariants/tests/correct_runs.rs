//! Correct runs cause no violation, even if their traces are damaged.

use proptest::prelude::*;
use protocol::trace::{ChainHash, TraceKind};

use super::generate::{Raft, Step};
use super::testing::{cases, count_not_ok, interleaved, is_violation, name, number, picks};
use super::{Invariant, Invariants, Outcome, TraceItem};

const LEADER_COMPLETENESS: usize = Invariant::LeaderCompleteness as usize;

/// A correct run with a random number of nodes and voters, and random steps.
pub(in crate::invariants) fn correct_run() -> impl Strategy<Value = Raft> {
    let step = (0..16u8, 0..5usize, 0..64u64, 0..64u64);
    (1..=5usize, 0..5usize, prop::collection::vec(step, 0..250)).prop_map(|(count, less, steps)| {
        let mut raft = Raft::new(count, count.saturating_sub(less).max(1));
        let warm_up: [Step; 2] = [(0, 0, 31, 0), (15, 0, 0, 0)];
        for step in warm_up.into_iter().chain(steps) {
            raft.step(step);
        }
        raft
    })
}

/// Checks all invariants with the given interleaving and memory cap.
pub(in crate::invariants) fn judge_streams(
    streams: &[Vec<TraceItem>],
    picks: &[prop::sample::Index],
    entries_max: u64,
) -> Vec<Outcome> {
    let mut invariants = Invariants::expecting((1..=streams.len()).map(name))
        .promising_exactly_once(true)
        .remembering(entries_max);
    for item in interleaved(streams, picks) {
        invariants.push(item);
    }
    invariants.finish().into_iter().map(|finding| finding.outcome).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(150)))]

    #[test]
    fn a_correct_cluster_is_valid(raft in correct_run(), picks in picks()) {
        for (invariant, outcome) in
            Invariant::ALL.into_iter().zip(judge_streams(&raft.items(), &picks, u64::MAX))
        {
            let is_ok = matches!(outcome, Outcome::Valid | Outcome::Skipped { .. });
            // A short run may lack some kinds of events, such as votes or applies.
            let is_quiet = matches!(&outcome, Outcome::Unknown { gaps }
                if gaps.iter().all(|gap| gap.starts_with("no ")));
            prop_assert!(is_ok || is_quiet, "{invariant:?}: {outcome:?}");
        }
    }

    #[test]
    fn a_damaged_trace_causes_no_violation(
        raft in correct_run(),
        picks in picks(),
        damage in (any::<prop::sample::Index>(), any::<prop::sample::Index>(), 0..3u8),
    ) {
        let mut streams = raft.items();
        let (node, at, how) = damage;
        let node = node.index(streams.len());
        let at = at.index(streams[node].len());
        // Removing the end of an incarnation leaves no detectable gap. Other traces then show
        // effects of the removed events, which may look like a violation.
        let incarnation = |item: Option<&TraceItem>| match item {
            Some(TraceItem::Event(event)) => Some(event.head.inc),
            _ => None,
        };
        let items = &streams[node];
        let is_last = incarnation(items.get(at)) != incarnation(items.get(at + 1));
        let cut_short = how == 2 || how == 0 && is_last;
        match how {
            0 => drop(streams[node].remove(at)),
            1 => { let item = streams[node][at].clone(); streams[node].insert(at, item); }
            _ => streams[node].truncate(at),
        }
        for (invariant, outcome) in
            Invariant::ALL.into_iter().zip(judge_streams(&streams, &picks, u64::MAX))
        {
            prop_assert!(cut_short || !is_violation(&outcome), "{invariant:?}: {outcome:?}");
        }
    }

    #[test]
    fn traces_that_end_with_a_gap_cause_no_violation(
        raft in correct_run(),
        picks in picks(),
        ends in prop::collection::vec(any::<prop::sample::Index>(), 5),
    ) {
        // As on a full disk, each trace ends at a different moment, followed by a gap.
        let mut streams = raft.items();
        for (node, (items, end)) in (1..).zip(streams.iter_mut().zip(ends)) {
            items.truncate(end.index(items.len() + 1));
            let incarnation = match items.last() {
                Some(TraceItem::Event(event)) => event.head.inc,
                _ => 0,
            };
            let what = "its end is missing".to_owned();
            items.push(TraceItem::Gap { node: name(node), incarnation, what });
        }
        for (invariant, outcome) in
            Invariant::ALL.into_iter().zip(judge_streams(&streams, &picks, u64::MAX))
        {
            prop_assert!(!is_violation(&outcome), "{invariant:?}: {outcome:?}");
        }
    }

    #[test]
    fn corrupt_numbers_do_not_panic(
        raft in correct_run(),
        picks in picks(),
        corruptions in prop::collection::vec((any::<prop::sample::Index>(), 0..6u8, number()), 1..20),
    ) {
        let mut streams = raft.items();
        for (at, what, number) in corruptions {
            let node = at.index(streams.len());
            let at = at.index(streams[node].len());
            let TraceItem::Event(event) = &mut streams[node][at] else { continue };
            corrupt(event, what, number);
        }
        judge_streams(&streams, &picks, 2048);
    }
}

fn corrupt(event: &mut protocol::trace::TraceEvent, what: u8, number: u64) {
    if what == 0 {
        event.head.term = number;
        return;
    }
    if what == 1 {
        event.head.t_ns = number.cast_signed();
        return;
    }
    match &mut event.kind {
        TraceKind::Start(start) => match what {
            2 => start.snap_idx = number,
            3 => start.first = number,
            4 => start.applied = number,
            _ => start.cfg = (1..70).map(name).collect(),
        },
        TraceKind::Leader(leader) => leader.last = number,
        TraceKind::Append(append) => {
            let at = append.ents.len() - 1;
            if what == 2 { append.ents[at].0 = number } else { append.ents[at].1 = number }
        }
        TraceKind::Trunc(trunc) => trunc.from_idx = number,
        TraceKind::Synced(synced) => synced.idx = number,
        TraceKind::Commit(commit) => {
            commit.idx = number;
            commit.matched.insert(name(40), number);
        }
        TraceKind::Apply(apply) => {
            if what == 2 {
                apply.idx = number
            } else {
                apply.ch = ChainHash(number)
            }
        }
        TraceKind::Snap(snap) => {
            if what == 2 {
                snap.idx = number
            } else {
                snap.ch = ChainHash(number)
            }
        }
        TraceKind::Cfg(cfg) => {
            if what == 2 {
                cfg.voters.clear()
            } else {
                cfg.idx = number
            }
        }
        TraceKind::Read(read) => read.idx = number,
        _ => {}
    }
}

/// Streams the traces of a healthy cluster whose nodes take a snapshot every `snapshot_every`
/// rounds. Also returns the peak capacity of the entry table.
fn long_run(rounds: u64, snapshot_every: u64, invariants: &mut Invariants) -> (Raft, u64) {
    let mut raft = Raft::new(3, 3);
    raft.step((0, 0, 7, 0));
    let mut pushed = [0; 3];
    let mut remembered = 0;
    for round in 1..=rounds {
        raft.step((15, 0, 0, 0));
        for node in 1..3 {
            // The followers learn the commit index, and apply the entries.
            raft.step((1, 0, node as u64, 0));
            raft.step((10, node, 9, 0));
        }
        if round % snapshot_every == 0 {
            (0..3).for_each(|node| raft.step((11, node, 0, 0)));
        }
        for (node, pushed) in pushed.iter_mut().enumerate() {
            let items = raft.items_of(node);
            items[*pushed..].iter().for_each(|item| invariants.push(item.clone()));
            *pushed = items.len();
        }
        remembered = remembered.max(invariants.remembered_entries());
    }
    (raft, remembered)
}

#[test]
fn memory_is_bounded_by_the_live_log() {
    let mut invariants = Invariants::expecting((1..=3).map(name)).remembering(2048);
    let (_, remembered) = long_run(3000, 100, &mut invariants);
    assert!(remembered < 2048, "{remembered}");
    let outcomes = invariants.finish().into_iter().map(|finding| finding.outcome).collect();
    assert_eq!(count_not_ok(outcomes), 0);
}

#[test]
#[ignore = "second tier"]
fn eviction_makes_unknown_only_the_checks_that_need_the_entries() {
    let judge_long = |restarts: bool| {
        let mut invariants = Invariants::expecting((1..=3).map(name)).remembering(1024);
        let (mut raft, remembered) = long_run(2000, u64::MAX, &mut invariants);
        assert!(remembered <= 2048, "{remembered}");
        if restarts {
            let before = raft.items_of(1).len();
            raft.step((13, 1, 0, 1));
            raft.items_of(1)[before..].iter().for_each(|item| invariants.push(item.clone()));
        }
        invariants.finish().into_iter().map(|finding| finding.outcome).collect::<Vec<_>>()
    };
    assert_eq!(count_not_ok(judge_long(false)), 0);
    let outcomes = judge_long(true);
    assert!(!outcomes.iter().any(is_violation), "{outcomes:?}");
    std::assert_matches!(outcomes[LEADER_COMPLETENESS], Outcome::Unknown { .. }, "{outcomes:?}");
}
