//! The event that a violation blames, and the place in the paper that it cites.

use super::script::Script;
use super::{Rule, Violation};

const ELECTED: &str = "with lines
n1: t1 state leader n1 1.1 2.1 3.1
n2,n3: t1 state follower n1 1.1 2.1 3.1";

fn violation(script: &str, rule: Rule) -> Violation {
    let mut all = Script::parse(script).judge().0.into_iter().flat_map(|it| it.violations);
    all.find(|it| it.anomaly.rule == Some(rule)).expect(script)
}

#[test]
fn the_wrong_step_is_not_the_event_that_confirms_it() {
    let committed = "n1: state leader n1 1.1 2.1 3.1 commit=3 match=3,0,3";
    let truncated = format!("{ELECTED}\nn2: state follower n1 1.1\n{committed}");
    let unheld = "with lines\nn1: t1 state leader n1 1.1 commit=1\nn2,n3: t2 state follower";
    let cleared = "with lines\nn1: t1 state leader n1; state follower; crash; state follower";
    for (script, rule, step) in [
        (&*truncated, Rule::EntryTruncated, "n2 removes index 2"),
        (unheld, Rule::TooFewHolders, "n1 commits index 1"),
        (cleared, Rule::OwnVoteCleared, "n1 clears its vote"),
        ("n1: t1 step candidate; t0 start\nn2: t1 vote n1", Rule::EarlyVoteRequest, "n1 campaigns"),
        ("n1,n2: t1 store 1.1\nn3: t2 leader", Rule::MissingEntry, "n3 leads term 2"),
        ("n1: t2 store 1.1 2.1 3.1; install 2.2; append 3.1", Rule::KeptOlderSuffix, "n1 installs"),
    ] {
        let found = violation(script, rule);
        let [event] = found.step_events() else { panic!("{found:?}") };
        assert!(found.events.len() > 1, "{found:?}");
        assert!(format!("{} {}", event.node, event.what).starts_with(step), "{found:?}");
    }
}

#[test]
fn the_first_of_several_votes_for_a_stale_log_is_blamed() {
    let votes = ["n1: t2 state follower n3 1.1 2.1", "n2: t2 state follower n3 1.1 2.1"];
    for [first, second] in [votes, [votes[1], votes[0]]] {
        let script = format!(
            "with lines\nn1,n2: t1 state follower 1.1 2.1\nn3: t2 state candidate n3 1.1\n{first}\n{second}"
        );
        let found = violation(&script, Rule::VoteForStaleLog);
        assert_eq!(found.step_events()[0].node.to_string(), first[..2], "{found:?}");
    }
}

#[test]
fn a_repeated_vote_is_blamed_at_its_first_grant() {
    let step = |more: &str| {
        let script =
            format!("n3: t1 store 1.1; t2 vote n3 1.1\nn2: t1 store 1.1 2.1; t2 vote n3{more}");
        violation(&script, Rule::VoteForStaleLog).step_events()[0].seq
    };
    assert_eq!(step("; vote n3"), step(""));
}

#[test]
fn the_citation_follows_what_happened() {
    let committed = format!("{ELECTED}\nn1: state leader n1 1.1 2.1 3.1 commit=3 match=3,0,3");
    let lines = |more: &str| format!("{committed}\n{more}");
    let events =
        |more: &str| format!("n2: t1 store 1.1 2.1 3.1; commit 2 n1; apply 1.1; apply 2.1; {more}");
    let change = |voters| {
        format!(
            "n1: t1 leader; append 1.1; commit 1; append 2.1c; cfg 2 {voters}; append 3.1c; cfg 3 n1 n2 n3"
        )
    };
    let (snapshot, append) = ("InstallSnapshot", "AppendEntries");
    for (script, rule, cited) in [
        (lines("n2: state follower n1 snap=1.1"), Rule::EntryTruncated, snapshot),
        (lines("n2: state follower n1 1.1"), Rule::EntryTruncated, append),
        (lines("n2: state follower n1 2.1 snap=1.1"), Rule::EntryTruncated, append),
        (
            lines("n2: state follower n1 1.1; state follower n1 snap=1.1"),
            Rule::EntryTruncated,
            append,
        ),
        (
            lines("n2: state follower n1 snap=3.1; crash; state follower n1"),
            Rule::EntryLost,
            snapshot,
        ),
        (lines("n2: crash; state follower n1"), Rule::EntryLost, "Persistent state"),
        (events("install 1.1; trunc 2"), Rule::TruncatedCommit, snapshot),
        (events("trunc 2; install 1.1"), Rule::TruncatedCommit, snapshot),
        (events("install 1.1; append 4.1; trunc 2"), Rule::TruncatedCommit, append),
        (events("install 1.1; commit 3 n1; trunc 2"), Rule::TruncatedCommit, append),
        (events("trunc 2; synced 1; install 1.1"), Rule::TruncatedCommit, append),
        (events("install 2.1; commit 1 n1"), Rule::CommitLowered, "Volatile state"),
        (events("commit 1 n1; install 1.1"), Rule::CommitLowered, "Volatile state"),
        (events("install 1.1; commit 1 n1"), Rule::CommitLowered, snapshot),
        (events("commit 1 n1"), Rule::CommitLowered, "Volatile state"),
        (events("install 1.1; apply 2.1"), Rule::OutOfOrder, snapshot),
        (change("n1 n2"), Rule::OverlappingChanges, "dissertation"),
        (change("n1 n2 voters_old=n1,n2,n3"), Rule::OverlappingChanges, "section 6"),
    ] {
        let found = violation(&script, rule);
        assert!(found.citation.unwrap().contains(cited), "{script}\n{found:?}");
    }
}
