//! Correct runs with one mutation each. The checker must report a violation of the invariant that
//! the mutation breaks.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::sample::select;
use protocol::NodeId;
use protocol::trace::{ChainHash, TraceEvent, TraceKind, Trunc};

use super::correct_runs::{correct_run, judge_streams};
use super::generate::{Raft, Step};
use super::testing::{cases, is_violation, judge, picks};
use super::{Invariant, Outcome, TraceItem};

/// Injects one violation into the traces. Returns false if they have no suitable event.
type Mutation = fn(&mut [Vec<TraceItem>]) -> bool;

const MUTATIONS: [(&str, Invariant, Mutation); 13] = [
    ("a second leader of a term", Invariant::ElectionSafety, second_leader),
    ("a leader by its own vote alone", Invariant::ElectionSafety, elected_alone),
    ("a leader that cuts its log", Invariant::LeaderAppendOnly, leader_truncates),
    ("another entry of the same term", Invariant::LogMatching, other_entry),
    ("another entry applied", Invariant::StateMachineSafety, other_applied),
    ("a command left out", Invariant::StateMachineSafety, command_skipped),
    ("a commit that nobody matches", Invariant::CommitSafety, unmatched_commit),
    ("a decreasing commit index", Invariant::Monotonicity, commit_decreases),
    ("a vote that was not durable", Invariant::DurableBeforeSent, vote_not_durable),
    ("a request applied twice", Invariant::ExactlyOnce, request_applied_twice),
    ("all voters replaced at once", Invariant::MembershipSafety, voters_replaced),
    ("a snapshot of another log", Invariant::SnapshotMatching, other_snapshot),
    ("a read that nobody confirmed", Invariant::ReadSafety, unconfirmed_read),
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(400)))]

    #[test]
    fn each_mutation_violates_its_invariant(
        raft in correct_run(),
        picks in picks(),
        (what, invariant, mutate) in select(MUTATIONS.to_vec()),
    ) {
        let mut streams = raft.items();
        if !mutate(&mut streams) {
            return Ok(());
        }
        let outcomes = judge_streams(&streams, &picks, u64::MAX);
        let outcome = &outcomes[invariant as usize];
        prop_assert!(is_violation(outcome), "{what}: {outcome:?}");
    }
}

/// Voters skip the log comparison, and one of them has persisted an entry that the candidate lacks.
#[test]
fn a_vote_for_a_stale_log_is_a_violation() {
    for voter in 1..3 {
        let mut raft = Raft::new(3, 3);
        // n1 replicates to both followers, then to only one. The other follower is then elected.
        let steps: [Step; 5] =
            [(0, 0, 7, 0), (1, 0, 1, 0), (1, 0, 2, 0), (5, 0, 0, 0), (1, 0, voter, 0)];
        steps.into_iter().for_each(|step| raft.step(step));
        raft.vote_for_any_log();
        raft.step((0, 3 - voter as usize, 7, 0));
        let outcomes = judge(raft.items().into_iter().flatten(), 3);
        let outcome = &outcomes[Invariant::LeaderCompleteness as usize];
        let Outcome::Violation { why, .. } = outcome else { panic!("{outcome:?}") };
        assert!(
            why.contains("grants its vote of term 2") || why.contains("was committed"),
            "{why}"
        );
    }
}

fn events(streams: &mut [Vec<TraceItem>]) -> impl Iterator<Item = &mut TraceEvent> {
    streams.iter_mut().flatten().filter_map(|item| match item {
        TraceItem::Event(event) => Some(event),
        _ => None,
    })
}

/// Applies `change` to each event until it returns true.
fn change_first(
    streams: &mut [Vec<TraceItem>],
    change: impl FnMut(&mut TraceEvent) -> bool,
) -> bool {
    events(streams).any(change)
}

fn second_leader(streams: &mut [Vec<TraceItem>]) -> bool {
    let mut leader = None;
    for (node, items) in streams.iter().enumerate() {
        for item in items {
            if let TraceItem::Event(event) = item
                && matches!(event.kind, TraceKind::Leader(_))
            {
                leader = Some((node, event.clone()));
            }
        }
    }
    let Some((node, event)) = leader else { return false };
    let other = (node + 1) % streams.len();
    let Some(TraceItem::Event(last)) = streams[other].last().cloned() else { return false };
    if other == node || last.head.term > event.head.term {
        return false;
    }
    let mut second = last;
    second.head.seq += 1;
    second.head.term = event.head.term;
    second.kind = event.kind;
    streams[other].push(TraceItem::Event(second));
    true
}

fn elected_alone(streams: &mut [Vec<TraceItem>]) -> bool {
    change_first(streams, |event| match &mut event.kind {
        // The first election uses the initial voters. If that election needed two votes, the
        // leader's own vote alone is not a quorum.
        TraceKind::Leader(leader) if leader.last == 0 && leader.granted_by.len() > 1 => {
            leader.granted_by = vec![event.head.node.clone()];
            true
        }
        _ => false,
    })
}

fn leader_truncates(streams: &mut [Vec<TraceItem>]) -> bool {
    let mut leads: Option<(NodeId, u32, u64)> = None;
    let mut last = 0;
    let is_changed = change_first(streams, |event| {
        let now = Some((event.head.node.clone(), event.head.inc, event.head.term));
        match &event.kind {
            TraceKind::Leader(_) => leads = now,
            TraceKind::Append(append) if leads == now => {
                last = append.ents.last().map_or(0, |entry| entry.0);
            }
            TraceKind::Step(_) => (leads, last) = (None, 0),
            _ if last > 0 && leads == now => {
                event.kind = Trunc { from_idx: last, reason: "mutated".to_owned() }.into();
                return true;
            }
            TraceKind::Start(_) => (leads, last) = (None, 0),
            _ => {}
        }
        false
    });

    // The node's later events would contradict the truncation.
    for stream in streams {
        let at = stream.iter().position(|item| matches!(item, TraceItem::Event(TraceEvent { kind: TraceKind::Trunc(it), .. }) if it.reason == "mutated"));
        stream.truncate(at.map_or(usize::MAX, |at| at + 1));
    }
    is_changed
}

fn other_entry(streams: &mut [Vec<TraceItem>]) -> bool {
    let mut seen = BTreeSet::new();
    change_first(streams, |event| {
        let TraceKind::Append(append) = &mut event.kind else { return false };
        let Some(entry) = append.ents.last_mut() else { return false };
        let is_again = !seen.insert((entry.0, entry.1));
        if is_again {
            entry.3 = ChainHash(entry.3.0 ^ 1);
        }
        is_again
    })
}

fn other_applied(streams: &mut [Vec<TraceItem>]) -> bool {
    let mut seen = BTreeSet::new();
    change_first(streams, |event| {
        let TraceKind::Apply(apply) = &mut event.kind else { return false };
        let is_again = !seen.insert(apply.idx);
        if is_again {
            apply.ch = ChainHash(apply.ch.0 ^ 1);
        }
        is_again
    })
}

/// A node skips a command in its log, and applies the next entry.
fn command_skipped(streams: &mut [Vec<TraceItem>]) -> bool {
    for items in streams {
        for at in 1..items.len() {
            let [TraceItem::Event(event), TraceItem::Event(next)] = &items[at - 1..=at] else {
                continue;
            };
            if let (TraceKind::Apply(skipped), TraceKind::Apply(_)) = (&event.kind, &next.kind)
                && skipped.req.is_some()
            {
                let (kind, head) = (next.kind.clone(), next.head.clone());
                items[at] =
                    TraceItem::Event(TraceEvent { head, kind: TraceKind::Other("idle".into()) });
                let TraceItem::Event(event) = &mut items[at - 1] else { return false };
                event.kind = kind;
                return true;
            }
        }
    }
    false
}

fn unmatched_commit(streams: &mut [Vec<TraceItem>]) -> bool {
    change_first(streams, |event| match &mut event.kind {
        TraceKind::Commit(commit) if !commit.matched.is_empty() => {
            commit.matched.values_mut().for_each(|matched| *matched = 0);
            true
        }
        _ => false,
    })
}

fn commit_decreases(streams: &mut [Vec<TraceItem>]) -> bool {
    let mut highest = 0;
    change_first(streams, |event| match &mut event.kind {
        TraceKind::Start(_) => {
            highest = 0;
            false
        }
        TraceKind::Commit(commit) if highest > 0 => {
            commit.idx = highest - 1;
            true
        }
        TraceKind::Commit(commit) => {
            highest = commit.idx;
            false
        }
        _ => false,
    })
}

fn vote_not_durable(streams: &mut [Vec<TraceItem>]) -> bool {
    change_first(streams, |event| match &mut event.kind {
        TraceKind::HardState(hard) => hard.vote.take().is_some(),
        _ => false,
    })
}

fn request_applied_twice(streams: &mut [Vec<TraceItem>]) -> bool {
    let mut first = None;
    let mut again = None;
    for event in events(streams) {
        let TraceKind::Apply(apply) = &mut event.kind else { continue };
        let Some(request) = &mut apply.req else { continue };
        let (idx, known) = first.get_or_insert_with(|| (apply.idx, request.clone()));
        if apply.idx > *idx && *again.get_or_insert(apply.idx) == apply.idx {
            *request = known.clone();
        }
    }
    again.is_some()
}

fn voters_replaced(streams: &mut [Vec<TraceItem>]) -> bool {
    change_first(streams, |event| match &mut event.kind {
        TraceKind::Cfg(cfg) if cfg.idx > 0 && cfg.voters_old.is_empty() => {
            cfg.voters = vec!["n60".into()];
            true
        }
        _ => false,
    })
}

fn other_snapshot(streams: &mut [Vec<TraceItem>]) -> bool {
    change_first(streams, |event| match &mut event.kind {
        TraceKind::Snap(snap) if snap.op == "take" => {
            snap.ch = ChainHash(snap.ch.0 ^ 1);
            true
        }
        _ => false,
    })
}

fn unconfirmed_read(streams: &mut [Vec<TraceItem>]) -> bool {
    // Do not mutate a read that follows a configuration with a sole voter: that voter alone may
    // still be a valid quorum for the read.
    let mut was_alone = false;
    change_first(streams, |event| match &mut event.kind {
        TraceKind::Start(start) => {
            was_alone |= start.cfg.len() < 2;
            false
        }
        TraceKind::Cfg(cfg) => {
            was_alone |= cfg.voters.len() < 2;
            false
        }
        TraceKind::Read(read) if read.acks.len() > 1 && !was_alone => {
            read.acks = vec![event.head.node.clone()];
            true
        }
        _ => false,
    })
}
