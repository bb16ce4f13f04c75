//! Correct variants of Raft that the rules for single steps must accept, as event logs.
//! [`super::state_lines`] has them as state lines.

use super::Outcome;
use super::script::Script;

/// n1 wins term 1, and all nodes commit its first entry.
const ELECTED: &str = "\
n1: t1 step candidate; hard n1; vote n1; step leader; leader n1 n2; store 1.1; commit 1 match=1,1,0; apply 1.1
n2,n3: t1 hard n1; vote n1; store 1.1; commit 1 n1; apply 1.1
";

fn assert_accepted(lines: &str) {
    let mut script = Script::parse(&format!("{ELECTED}{lines}"));
    for _ in 0..2 {
        let (judgements, _) = script.judge();
        for outcome in judgements.into_iter().map(|it| it.outcome) {
            std::assert_matches!(outcome, Outcome::Valid | Outcome::Skipped { .. }, "{outcome:?}");
        }
        script.reorder();
    }
}

#[test]
fn a_leader_sends_before_its_own_fsync() {
    // The followers alone commit the entry, and the leader loses it.
    assert_accepted(
        "n1: append 2.1; commit 2 match=1,2,2; apply 2.1; start n1 1.1
n2,n3: store 2.1; commit 2 n1; apply 2.1
n2: t2 step candidate; hard n2; vote n2 2.1; step leader; leader 2.1 n1 n2; store 3.2 n2
n1: t2 hard n2; vote n2 2.1; store 2.1 3.2 n2",
    );
}

#[test]
fn storage_is_asynchronous() {
    // n3 applies an entry before its fsync, which ends in the next term. It then loses a campaign's
    // term in a crash, before it has asked for votes.
    assert_accepted(
        "n1: store 2.1; commit 2 match=2,2,1
n2: store 2.1; t2 step candidate; hard n2; vote n2 2.1; step leader; leader 2.1 n2 n3
n3: append 2.1; commit 2 n1; apply 2.1; t2 step follower; t1 synced 2; t2 hard n2; vote n2 2.1
n3: t3 step candidate; t2 start n2 1.1 2.1",
    );
}

#[test]
fn entries_are_stored_before_their_term() {
    // n1 replaces two entries by one, and crashes before it has stored the term.
    for end in ["t2 hard; commit 2 n2", "start n1 1.1 2.2; t2 hard; commit 2 n2"] {
        assert_accepted(&format!(
            "n2: t2 step candidate; hard n2; vote n2 1.1; step leader; leader 1.1 n2 n3; store 2.2 n2
n2: commit 2 match=1,2,2
n3: t2 hard n2; vote n2 1.1; store 2.2 n2
n1: store 2.1 3.1; step follower; start n1 1.1 2.1 3.1; trunc 2; store 2.2 n2; {end}"
        ));
    }
}

#[test]
fn an_openraft_leader_resumes_its_term_after_a_restart() {
    assert_accepted(
        "n1: start n1 1.1; step leader; leader; store 2.1; commit 2 match=2,2,1
n2: store 2.1; commit 2 n1",
    );
}

#[test]
fn openraft_has_successive_leaders_in_a_term() {
    // n2 moves its vote to n3, which replaces the entries of n1.
    assert_accepted(
        "with several-leaders
n1: t2 step candidate; hard n1; vote n1 1.1; step leader; leader 1.1 n1 n2; store 2.2 3.2
n2: t2 hard n1; vote n1 1.1; hard n3; vote n3 1.1; store 2.2x n3
n3: t2 step candidate; hard n3; vote n3 1.1; step leader; leader 1.1 n2 n3; store 2.2x n3
n3: commit 2 match=1,2,2
n1: step follower; hard n3; trunc 2; store 2.2x n3; commit 2 n3",
    );
}
