use super::*;
use crate::families::testing::{cluster, judged, traces};
use crate::families::{Property, Setting};

/// The main chain is a, b, c, d, in views 1 to 4. The forks are x (child of genesis), y (child of
/// x, with a QC of view 5), z (child of a) and e (child of c, with a QC of view 6).
const TREE: &str = "
    n2 block block=a; n2 block block=b parent=a justify_view=1
    n2 block block=c parent=b justify_view=2; n2 block block=d parent=c justify_view=3
    n2 block block=x; n2 block block=y parent=x justify_view=5
    n2 block block=z parent=a justify_view=1; n2 block block=e parent=c justify_view=6";

/// Judges events of four nodes, of which n4 is Byzantine and has the twin n5.
fn judge(property: &Property, events: &str) -> String {
    let setting = Setting {
        twins: [("n5".into(), "n4".into())].into(),
        byzantine: ["n4".into(), "n5".into()].into(),
        ..cluster(5)
    };
    judged(property, &traces(&FAMILY, setting, &format!("{TREE}; {events}")))
}

fn vote(node: &str, view: u64, block: &str) -> String {
    format!("{node} phase_vote term={view} phase=generic block={block};")
}

fn qc(view: u64, block: &str) -> String {
    format!("n1 qc term={view} phase=generic block={block};")
}

#[test]
fn a_second_vote_in_a_view_or_one_in_an_earlier_view_is_a_violation() {
    let judge = |events: String| judge(&vote_once::PROPERTY, &events);
    assert_eq!(
        judge(vote("n1", 1, "a") + "n1 start;" + &vote("n1", 1, "x")),
        "violation: n1 voted for a in view 1, and after a restart for x in view 1"
    );
    assert_eq!(
        judge(vote("n1", 2, "b") + &vote("n1", 1, "a")),
        "violation: n1 voted for b in view 2, and then for a in view 1"
    );
}

#[test]
fn repeated_votes_other_phases_and_byzantine_votes_are_no_second_votes() {
    let judge = |events: &str| judge(&vote_once::PROPERTY, events);
    assert_eq!(judge(&(vote("n1", 1, "a") + &vote("n1", 2, "b") + &vote("n1", 1, "a"))), "valid");
    assert_eq!(judge(&(vote("n1", 1, "a") + &vote("n4", 1, "a") + &vote("n4", 1, "x"))), "valid");
    let phases = "n1 phase_vote term=1 phase=prepare block=a
                  n1 phase_vote term=1 phase=pre-commit block=x";
    assert_eq!(judge(phases), "valid");
    assert!(judge("n1 phase_vote term=1 phase=final block=a").starts_with("unknown"));
}

#[test]
fn a_chained_vote_locks_the_grandparent() {
    let judge = |events: String| judge(&locking_rule::PROPERTY, &events);
    let locked_on_b = || vote("n1", 4, "d") + "n1 start;";
    assert_eq!(
        judge(locked_on_b() + &vote("n1", 7, "z")),
        "violation: n1 was locked on b of view 2, and in view 7 voted for z, which does not extend \
         it and has a QC of view 1"
    );
    assert!(judge(locked_on_b() + &vote("n1", 7, "x")).ends_with("has the genesis QC"));
    // Valid votes, in order: c extends the locked block; y has a QC newer than the lock; n1 is
    // locked only on a, which z extends; n1 has no lock, since the views are not consecutive.
    assert_eq!(judge(locked_on_b() + &vote("n1", 7, "c")), "valid");
    assert_eq!(judge(locked_on_b() + &vote("n1", 7, "y")), "valid");
    assert_eq!(judge(vote("n1", 3, "c") + &vote("n1", 7, "z")), "valid");
    assert_eq!(judge(vote("n1", 5, "d") + &vote("n1", 7, "z")), "valid");
    // An old vote is sent again.
    assert_eq!(judge(vote("n1", 1, "x") + &locked_on_b() + &vote("n1", 1, "x")), "valid");
    assert!(judge(locked_on_b() + &vote("n1", 7, "w")).ends_with("traced the block w"));
}

#[test]
fn a_commit_vote_locks_its_block_until_a_newer_qc() {
    let judge = |phase: &str, view: u64| {
        let events = format!(
            "n1 phase_vote term={view} phase={phase} block=a justify_view={view}
             n1 phase_vote term=7 phase=prepare block=y"
        );
        judge(&locking_rule::PROPERTY, &events)
    };
    assert!(judge("commit", 5).starts_with("violation: n1 was locked on a of view 5"));
    assert_eq!(judge("commit", 4), "valid");
    assert_eq!(judge("pre-commit", 5), "valid");
}

#[test]
fn a_malformed_tree_is_unknown() {
    let judge = |events: String| judge(&locking_rule::PROPERTY, &events);
    let cycle = "n1 block block=p parent=p justify_view=1;".to_owned();
    assert!(judge(cycle + &vote("n1", 4, "d") + &vote("n1", 7, "p")).ends_with("form a cycle"));
    assert!(judge(vote("n1", 1, "a") + "n1 block block=b").ends_with("another parent or QC"));
}

#[test]
fn a_decision_needs_three_consecutive_views_or_a_commit_qc() {
    let judge = |events: String| judge(&commit_rule::PROPERTY, &events);
    let (a, b) = ("n1 decide slot=1 value=a;", "n1 decide slot=2 value=b;");
    assert_eq!(judge(qc(4, "d") + "n1 start;" + a + b), "valid");
    assert_eq!(judge(format!("n1 qc term=9 phase=commit block=b; {a} {b}")), "valid");
    let unproved = "violation: n1 decided b for slot 2 without a commit QC or QCs of three \
                    consecutive views";
    assert_eq!(judge(qc(3, "c") + a + b), unproved);
    assert_eq!(judge(qc(5, "d") + b), unproved);
    assert_eq!(judge(qc(7, "e") + b), unproved);
    assert_eq!(judge(format!("n1 qc term=9 phase=pre-commit block=b; {b}")), unproved);
    // The QC comes after the decision, or is in another node's trace.
    assert_eq!(judge(b.to_owned() + &qc(4, "d")), unproved);
    assert_eq!(judge(qc(4, "d").replace("n1", "n3") + b), unproved);
}

#[test]
fn a_decision_is_unknown_if_its_proof_may_be_missing() {
    let judge = |events: String| judge(&commit_rule::PROPERTY, &events);
    let a = "n1 decide slot=1 value=a;";
    assert!(judge(qc(1, "a") + "n1 GAP;" + a).starts_with("unknown"));
    assert!(judge(qc(9, "w") + a).starts_with("unknown"));
    assert_eq!(judge(qc(9, "w") + &qc(3, "c") + a), "valid");
}

#[test]
fn a_qc_needs_a_quorum_of_distinct_signers_that_voted() {
    let judge = |rest: &str| {
        let votes = vote("n1", 1, "a") + &vote("n2", 1, "a") + &vote("n3", 1, "x");
        judge(&qc_validity::PROPERTY, &format!("{votes} n1 qc term=1 phase=generic {rest}"))
    };
    assert_eq!(judge(r#"block=a signers=["n1","n2","n4"]"#), "valid");
    let short = "violation: n1 accepted a QC of view 1 for a, but only 2 signed it, and a quorum \
                 is 3";
    assert_eq!(judge(r#"block=a signers=["n1","n2","n2"]"#), short);
    assert_eq!(judge(r#"block=a signers=["n1","n4","n5"]"#), short);
    let forged = r#"block=a signers=["n1","n2","n3"]"#;
    assert!(judge(forged).ends_with("its signer n3 cast no such vote"));
    assert!(judge(&format!("{forged}; n3 GAP")).starts_with("unknown"));
    // Threshold signatures.
    assert_eq!(judge("block=a"), "valid");
    assert!(judge("block=x").ends_with("only 2 signed it, and a quorum is 3"));
}

#[test]
fn only_a_newer_view_replaces_a_lock() {
    for (view, expected) in [(4, "violation"), (5, "violation"), (6, "valid")] {
        let events = format!(
            "n1 phase_vote term=5 phase=commit block=a justify_view=5
             n1 phase_vote term=6 phase=commit block=x justify_view={view}
             n1 phase_vote term=7 phase=prepare block=y"
        );
        assert!(judge(&locking_rule::PROPERTY, &events).starts_with(expected), "{view}");
    }
}
