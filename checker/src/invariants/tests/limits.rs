//! Traces at and just beyond the checker's limits.

use super::script::Script;
use super::testing::is_violation;
use super::{Invariant, NODES_MAX, Outcome};

fn outcome(script: &str, invariant: Invariant) -> Outcome {
    let (mut judgements, _) = Script::parse(script).judge();
    judgements.swap_remove(invariant as usize).outcome
}

fn is_unknown(script: &str, invariant: Invariant) -> bool {
    matches!(outcome(script, invariant), Outcome::Unknown { .. })
}

#[test]
fn the_largest_cluster_is_judged_and_a_larger_one_is_unknown() {
    let script = |nodes| format!("with nodes={nodes}\nn1: t1 vote n1; leader n1");
    assert!(is_violation(&outcome(&script(NODES_MAX), Invariant::ElectionSafety)));
    assert!(is_unknown(&script(NODES_MAX + 1), Invariant::ElectionSafety));
}

#[test]
fn the_quorums_of_sixteen_voters_are_compared() {
    let script = "with nodes=16\nn1: t1 append 1.1 2.1c; cfg 2 n16";
    assert!(is_violation(&outcome(script, Invariant::MembershipSafety)));
}

#[test]
fn facts_beyond_the_limit_rule_out_a_valid_outcome() {
    let entries = String::from_iter((1..=4096).map(|idx| format!(" {idx}.1?")));
    let full = format!("with facts memory=1024\nn1: t1 append{entries}; synced 1");
    assert_eq!(outcome(&format!("{full}; ack 1"), Invariant::DurableBeforeSent), Outcome::Valid);
    assert!(is_unknown(&format!("{full}; leader"), Invariant::ElectionSafety));
}

#[test]
fn skipped_indexes_beyond_the_scan_rule_out_a_valid_outcome() {
    let noops = String::from_iter((1..=1026).map(|idx| format!(" {idx}.1n")));
    let script = |idx| format!("n1: t1 append{noops}; apply {idx}.1n");
    assert_eq!(outcome(&script(1025), Invariant::StateMachineSafety), Outcome::Valid);
    assert!(is_unknown(&script(1026), Invariant::StateMachineSafety));
}

#[test]
fn many_unreadable_events_do_not_hide_one_of_another_kind() {
    let script = format!("n1: t1 append 1.1; read 0; {}", "garbled vote; ".repeat(9));
    assert_eq!(outcome(&script, Invariant::ReadSafety), Outcome::Valid);
    assert!(is_unknown(&format!("{script}garbled read"), Invariant::ReadSafety));
}

#[test]
fn entries_are_kept_until_every_node_has_a_snapshot_of_them() {
    let entries = String::from_iter((1..=300).map(|idx| format!(" {idx}.1")));
    let busy = format!("append{entries}; take 300.1; {}", "hard; ".repeat(1024));
    let script = format!("with memory=1024\nn1: t1 {busy}\nn2: t1 append 1.1b");
    assert!(is_violation(&outcome(&script, Invariant::LogMatching)));
    assert!(is_unknown(&format!("with nodes=1\n{script}"), Invariant::LogMatching));
}
