//! Runs that break several rules. No violation may hide another, or cause a false one.

use proptest::prelude::*;
use proptest::sample::subsequence;
use proptest::test_runner::RngSeed;

use super::Invariant::*;
use super::Rule::{self, *};
use super::testing::{Nodes, cases, concatenated, interleaved, name, picks};
use super::{Extent, Invariant, Invariants, Judgement, TraceItem};

/// Breaks one rule. It gets the term that n1 leads, and the last index, which all nodes have
/// committed. It may use the next two terms, and must leave the logs equal.
type Script = fn(&mut Nodes, u64, u64) -> &mut Nodes;

type Defect = (Invariant, Rule, Script);

#[rustfmt::skip]
const DEFECTS: [Defect; 19] = [
    (ElectionSafety, TwoLeaders, |n, t, _| n.elected(1, t + 1, &[1, 3]).elected(2, t + 1, &[2, 3])),
    (ElectionSafety, NoQuorum, |n, t, _| n.elected(2, t + 1, &[2])),
    (ElectionSafety, VoteNotGranted, |n, t, _| n.elected(1, t + 1, &[1, 2])),
    (ElectionSafety, DoubleVote, |n, t, _| n.hard(2, t, Some(3)).vote(2, t, 3, true)),
    (ElectionSafety, DoubleVoteAtRestart, |n, t, _| n.restart(2).hard(2, t, Some(3)).vote(2, t, 3, true)),
    (LeaderAppendOnly, Truncation, |n, t, i| n.append(1, t, &[t]).trunc(1, t, i + 1)),
    (CommitSafety, TooFewCounted, |n, t, i| replicate(n, t).commit(1, t, i + 1, &[(1, i + 1)])),
    (CommitSafety, OlderTerm, |n, t, i| elect(replicate(n, t), t + 1).commit(1, t + 1, i + 1, &[(2, i + 1)])),
    (Monotonicity, TermLowered, |n, t, _| n.hard(3, t - 1, None).step(3, t - 1, "follower").restart(3)),
    (Monotonicity, TermLost, |n, t, _| n.restart_hard(3, t - 1, None)),
    (Monotonicity, VoteLost, |n, t, _| n.restart_hard(2, t, None)),
    (Monotonicity, CommitLowered, |n, t, i| n.commit_from(3, t, 1, i - 1)),
    (Monotonicity, TruncatedCommit, |n, t, i| n.trunc(3, t, i).append(3, t, &[t]).synced(3, t)),
    (DurableBeforeSent, VoteVolatile, |n, t, _| n.vote(2, t + 1, 1, true)),
    (DurableBeforeSent, EntryLost, |n, t, i| n.lose(3, i).restart(3).append(3, t, &[t]).synced(3, t)),
    (StateMachineSafety, OutOfOrder, |n, _, i| n.restart_applied(3, i - 1).apply_own(3, i - 2).apply_own(3, i)),
    (StateMachineSafety, SkippedEntry, |n, _, i| n.restart_applied(3, i - 2).apply_own(3, i)),
    (ReadSafety, UnconfirmedRead, |n, _, i| n.read(1, "index", i, &[1])),
    (ReadSafety, StaleIndex, |n, _, _| n.read(1, "index", 0, &[1, 2])),
];

fn elect(nodes: &mut Nodes, term: u64) -> &mut Nodes {
    nodes.hard(1, term, Some(1)).hard(2, term, Some(1)).hard(3, term, None);
    nodes.vote(2, term, 1, true).elected(1, term, &[1, 2])
}

fn replicate(nodes: &mut Nodes, term: u64) -> &mut Nodes {
    (1..=3).fold(nodes, |nodes, node| nodes.append(node, term, &[term; 3]).synced(node, term))
}

/// A correct term, which returns its last index.
fn lead(nodes: &mut Nodes, term: u64) -> u64 {
    let last = replicate(elect(nodes, term), term).nodes[0].last();
    nodes.commit(1, term, last, &[(1, last), (2, last)]);
    nodes.commit_from(2, term, 1, last).commit_from(3, term, 1, last);
    last
}

fn run(defects: &[Defect]) -> Nodes {
    let mut nodes = Nodes::new(3);
    lead(nodes.start_all(), 1);

    let mut applied = 0;
    for ((.., script), term) in defects.iter().zip((4..).step_by(4)) {
        let last = lead(&mut nodes, term);
        for idx in std::mem::replace(&mut applied, last) + 1..=last {
            nodes.apply_own(1, idx);
        }
        script(&mut nodes, term, last);
    }
    nodes
}

fn judge(items: Vec<TraceItem>) -> Vec<Judgement> {
    let mut invariants = Invariants::expecting((1..=3).map(name));
    items.into_iter().for_each(|item| invariants.push(item));
    invariants.judge().0
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::with_cases(cases(150))
    })]

    #[test]
    fn exactly_the_broken_rules_are_listed_in_order_and_later_ones_change_nothing(
        defects in subsequence([DEFECTS, DEFECTS].concat(), 1..12).prop_shuffle(),
        picks in picks(),
    ) {
        let streams = Vec::from_iter(run(&defects).nodes.into_iter().map(|it| it.items));
        let whole = judge(interleaved(&streams, &picks));
        let prefix = judge(concatenated(&run(&defects[..defects.len() / 2])));

        for ((invariant, whole), prefix) in Invariant::ALL.into_iter().zip(whole).zip(prefix) {
            let mut expected = Vec::new();
            for (of, anomaly, _) in &defects {
                if *of == invariant && !expected.contains(anomaly) {
                    expected.push(*anomaly);
                }
            }

            let listed = Vec::from_iter(whole.violations.iter().map(|it| it.anomaly.rule.unwrap()));
            prop_assert_eq!(listed, expected, "{:?}", whole);
            prop_assert_eq!(whole.extent, Extent::Whole, "{:?}", whole);
            prop_assert!(whole.violations.starts_with(&prefix.violations), "{prefix:?}");
        }
    }
}

#[test]
fn a_lost_event_makes_the_list_partial_but_a_failed_replay_does_not() {
    let extent = |script: Script| {
        let mut nodes = run(&[]);
        script(nodes.append(1, 1, &[1]).trunc(1, 1, 4), 1, 3);
        let judgement = judge(concatenated(&nodes)).remove(LeaderAppendOnly as usize);
        assert_eq!(judgement.violations.len(), 1);
        judgement.extent
    };

    assert_eq!(extent(|n, _, _| n), Extent::Whole);
    assert_eq!(extent(|n, t, _| n.append(1, t, &[t + 1])), Extent::UpToDivergence);
    assert_eq!(extent(|n, t, _| n.skip_seq(2).synced(2, t)), Extent::Partial);
}

#[test]
fn a_cause_precedes_its_effect_within_a_term_and_disputes_name_both_nodes() {
    let mut nodes = run(&[]);
    nodes.vote(2, 1, 3, true).elected(3, 1, &[2, 3]).elected(1, 2, &[1, 2]);

    let found = judge(concatenated(&nodes)).remove(ElectionSafety as usize).violations;
    let found = Vec::from_iter(found.into_iter().map(|it| (it.anomaly.rule.unwrap(), it.nodes)));
    let expected = [
        (DoubleVote, vec![name(2)]),
        (TwoLeaders, vec![name(1), name(3)]),
        (VoteNotGranted, vec![name(1), name(2)]),
    ];
    assert_eq!(found, expected);
}
