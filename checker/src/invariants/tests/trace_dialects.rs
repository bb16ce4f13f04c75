//! Correct runs as third-party nodes may trace them: with other names, in another order, or without
//! some events. None of these differences may cause a violation.

use proptest::prelude::*;
use proptest::sample::subsequence;
use protocol::trace::{Entry, Head, TraceEvent, TraceKind};

use super::correct_runs::{correct_run, judge_streams};
use super::testing::{cases, is_violation, picks};
use super::{Invariant, TraceItem};

/// A difference from the reference node's traces.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::invariants) enum Dialect {
    /// Only commands reach the state machine.
    NoOpsAreNotApplied,
    /// A candidate's vote for itself is not traced.
    OwnVoteIsNotTraced,
    /// A leader omits itself from `granted_by` and `acks`.
    LeaderIsNotListed,
    /// A leader omits itself from `match`.
    OwnMatchIsNotListed,
    /// A leader's own matched index is the end of its log, durable or not.
    OwnMatchIsTheLogsEnd,
    /// Followers also trace duplicate entries.
    DuplicateAppends,
    DuplicateCommits,
    CommitHasNoMatch,
    UppercaseRoles,
    CustomCommandKind,
    StartListsNoEntries,
    MinimalSnapshots,
    /// An `apply` carries the entry's term instead of the node's.
    AppliedInAnOlderTerm,
    /// Votes report (0, 0) as the end of other candidates' logs.
    CandidatesLogsAreUnknown,
    /// A background thread traces votes late, after the new leader's entries.
    DelayedVotes,
    /// A repeated RequestVote is granted again.
    RepeatedVotes,
    /// A configuration is traced when its entry is applied.
    ConfigurationsOnApply,
    /// Events of one kind are not traced at all.
    Without(&'static str),
}

const DIALECTS: [Dialect; 28] = [
    Dialect::NoOpsAreNotApplied,
    Dialect::OwnVoteIsNotTraced,
    Dialect::LeaderIsNotListed,
    Dialect::OwnMatchIsNotListed,
    Dialect::OwnMatchIsTheLogsEnd,
    Dialect::DuplicateAppends,
    Dialect::DuplicateCommits,
    Dialect::CommitHasNoMatch,
    Dialect::UppercaseRoles,
    Dialect::CustomCommandKind,
    Dialect::StartListsNoEntries,
    Dialect::MinimalSnapshots,
    Dialect::AppliedInAnOlderTerm,
    Dialect::CandidatesLogsAreUnknown,
    Dialect::DelayedVotes,
    Dialect::RepeatedVotes,
    Dialect::ConfigurationsOnApply,
    Dialect::Without("hard"),
    Dialect::Without("vote"),
    Dialect::Without("leader"),
    Dialect::Without("step"),
    Dialect::Without("append"),
    Dialect::Without("trunc"),
    Dialect::Without("synced"),
    Dialect::Without("commit"),
    Dialect::Without("apply"),
    Dialect::Without("cfg"),
    Dialect::Without("read"),
];

/// Rewrites one node's events in a dialect. The caller renumbers them.
fn in_dialect(events: Vec<TraceEvent>, dialect: Dialect) -> Vec<TraceEvent> {
    let mut rewritten = Vec::new();
    let mut last = 0;
    let mut held: Vec<TraceEvent> = Vec::new();
    for mut event in events {
        let node = event.head.node.clone();
        match &event.kind {
            TraceKind::Start(start) => last = start.last.max(start.snap_idx),
            TraceKind::Append(append) => last = append.ents.last().map_or(last, |entry| entry.0),
            TraceKind::Trunc(trunc) => last = trunc.from_idx - 1,
            TraceKind::Snap(snap) => last = last.max(snap.idx),
            _ => {}
        }
        let mut again = None;
        let is_left_out = match (dialect, &mut event.kind) {
            (Dialect::NoOpsAreNotApplied, TraceKind::Apply(apply)) => apply.req.is_none(),
            (Dialect::OwnVoteIsNotTraced, TraceKind::Vote(vote)) => vote.cand == node,
            (Dialect::LeaderIsNotListed, TraceKind::Leader(leader)) => {
                leader.granted_by.retain(|voter| *voter != node);
                false
            }
            (Dialect::LeaderIsNotListed, TraceKind::Read(read)) => {
                read.acks.retain(|voter| *voter != node);
                false
            }
            (Dialect::OwnMatchIsNotListed, TraceKind::Commit(commit)) => {
                commit.matched.remove(&node);
                false
            }
            (Dialect::OwnMatchIsTheLogsEnd, TraceKind::Commit(commit)) => {
                commit.matched.entry(node).and_modify(|matched| *matched = last);
                false
            }
            (Dialect::DuplicateAppends, TraceKind::Append(append)) if append.src != node => {
                let mut shorter = append.clone();
                shorter.ents.truncate(1);
                again = Some(TraceKind::from(shorter));
                false
            }
            (Dialect::DuplicateCommits, TraceKind::Commit(_)) => {
                again = Some(event.kind.clone());
                false
            }
            (Dialect::CommitHasNoMatch, TraceKind::Commit(commit)) => {
                commit.matched.clear();
                false
            }
            (Dialect::UppercaseRoles, TraceKind::Step(step)) => {
                step.role = step.role.to_uppercase();
                false
            }
            (Dialect::CustomCommandKind, TraceKind::Append(append)) => {
                rename_commands(&mut append.ents);
                false
            }
            (Dialect::CustomCommandKind, TraceKind::Start(start)) => {
                rename_commands(&mut start.tail);
                false
            }
            (Dialect::StartListsNoEntries, TraceKind::Start(start)) => {
                start.tail.clear();
                false
            }
            (Dialect::MinimalSnapshots, TraceKind::Snap(snap)) => {
                (snap.sm_hash, snap.cfg) = (serde_json::Value::Null, Vec::new());
                false
            }
            (Dialect::AppliedInAnOlderTerm, TraceKind::Apply(apply)) => {
                event.head.term = apply.entry_term;
                false
            }
            (Dialect::CandidatesLogsAreUnknown, TraceKind::Vote(vote)) if vote.cand != node => {
                (vote.cand_last_term, vote.cand_last_idx) = (0, 0);
                false
            }
            (Dialect::DelayedVotes, TraceKind::HardState(_) | TraceKind::Vote(_)) => {
                held.push(event.clone());
                true
            }
            (Dialect::DelayedVotes, TraceKind::Start(_) | TraceKind::Synced(_)) => {
                rewritten.append(&mut held);
                false
            }
            (Dialect::RepeatedVotes, TraceKind::Vote(vote)) if vote.granted && !vote.pre => {
                held = vec![event.clone()];
                false
            }
            (Dialect::RepeatedVotes, TraceKind::Append(_) | TraceKind::Synced(_)) => {
                let last = held.last().filter(|vote| vote.head.term == event.head.term);
                again = last.map(|vote| vote.kind.clone());
                false
            }
            (Dialect::ConfigurationsOnApply, TraceKind::Start(_)) => {
                held.clear();
                false
            }
            (Dialect::ConfigurationsOnApply, TraceKind::Trunc(trunc)) => {
                held.retain(|event| {
                    !matches!(&event.kind, TraceKind::Cfg(cfg) if cfg.idx >= trunc.from_idx)
                });
                false
            }
            (Dialect::ConfigurationsOnApply, TraceKind::Cfg(_)) => {
                held.push(event.clone());
                true
            }
            (Dialect::ConfigurationsOnApply, TraceKind::Apply(apply)) => {
                let due = held.iter().rfind(
                    |event| matches!(&event.kind, TraceKind::Cfg(cfg) if cfg.idx == apply.idx),
                );
                again = due.map(|event| event.kind.clone());
                false
            }
            (Dialect::Without(word), kind) => kind_name(kind) == word,
            _ => false,
        };
        let head = event.head.clone();
        rewritten.extend((!is_left_out).then_some(event));
        rewritten.extend(again.map(|kind| TraceEvent { head, kind }));
    }
    if dialect == Dialect::DelayedVotes {
        rewritten.append(&mut held);
    }
    rewritten
}

fn rename_commands(entries: &mut [Entry]) {
    entries.iter_mut().filter(|entry| entry.2 == "cmd").for_each(|entry| entry.2 = "put".into());
}

pub(in crate::invariants) fn kind_name(kind: &TraceKind) -> &'static str {
    match kind {
        TraceKind::HardState(_) => "hard",
        TraceKind::Vote(_) => "vote",
        TraceKind::Leader(_) => "leader",
        TraceKind::Step(_) => "step",
        TraceKind::Append(_) => "append",
        TraceKind::Trunc(_) => "trunc",
        TraceKind::Synced(_) => "synced",
        TraceKind::Commit(_) => "commit",
        TraceKind::Apply(_) => "apply",
        TraceKind::Cfg(_) => "cfg",
        TraceKind::Read(_) => "read",
        TraceKind::Snap(_) => "snap",
        TraceKind::Start(_) => "start",
        TraceKind::Other(_) => "",
    }
}

pub(in crate::invariants) fn in_dialects(
    stream: Vec<TraceItem>,
    dialects: &[Dialect],
) -> Vec<TraceItem> {
    let events = stream.into_iter().map(|item| match item {
        TraceItem::Event(event) => event,
        other => panic!("{other:?}"),
    });
    let rewritten =
        dialects.iter().fold(events.collect(), |events, dialect| in_dialect(events, *dialect));
    let mut next = (0, 0);
    let number = |event: TraceEvent| {
        let inc = event.head.inc;
        next = if next.0 == inc { (inc, next.1 + 1) } else { (inc, 1) };
        TraceItem::Event(TraceEvent { head: Head { seq: next.1 - 1, ..event.head }, ..event })
    };
    rewritten.into_iter().map(number).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(300)))]

    #[test]
    fn no_dialect_causes_a_violation(
        raft in correct_run(),
        picks in picks(),
        dialects in subsequence(DIALECTS.to_vec(), 1..4),
    ) {
        let streams: Vec<_> =
            raft.items().into_iter().map(|stream| in_dialects(stream, &dialects)).collect();
        let outcomes = judge_streams(&streams, &picks, u64::MAX);
        for (invariant, outcome) in Invariant::ALL.into_iter().zip(outcomes) {
            prop_assert!(!is_violation(&outcome), "{dialects:?}, {invariant:?}: {outcome:?}");
        }
    }
}
