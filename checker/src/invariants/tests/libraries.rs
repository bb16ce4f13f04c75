//! Traces as the Raft libraries of etcd, TiKV, HashiCorp and openraft write them: correct runs are
//! valid, and a real violation in the same run is still found.
//!
//! The files in `libraries/` hold a trace each: a line `n1:` begins a node, the others are its
//! events: the term, the event's name, its fields.

use super::foreign::{judge, nobody_is_accused};
use super::{Finding, Invariant, Outcome};

const ETCD_RESTART: &str = include_str!("libraries/etcd-restart.trace");
const ETCD_BOOTSTRAP: &str = include_str!("libraries/etcd-bootstrap.trace");
const ETCD_FOUNDED_BY_SNAPSHOT: &str = include_str!("libraries/etcd-founded-by-snapshot.trace");
const ETCD_UNCOMMITTED_REMOVAL: &str = include_str!("libraries/etcd-uncommitted-removal.trace");
const ETCD_FOUND_AT_START: &str = include_str!("libraries/etcd-changes-found-at-start.trace");
const ETCD_CHANGE_IN_SNAPSHOT: &str = include_str!("libraries/etcd-change-in-snapshot.trace");
const RAFT_RS_UNAPPLIED: &str = include_str!("libraries/raft-rs-unapplied-change.trace");
const OPENRAFT_TWO_LEADERS: &str = include_str!("libraries/openraft-two-leaders.trace");
const OPENRAFT_RESTART: &str = include_str!("libraries/openraft-leader-restarts.trace");
const HASHICORP_BELOW: &str = include_str!("libraries/hashicorp-appends-below-snapshot.trace");
const HASHICORP_OLD_LOG: &str = include_str!("libraries/hashicorp-old-log.trace");

/// The nodes' traces in the form of the tests of other people's nodes.
fn traces(file: &str) -> Vec<String> {
    let mut traces: Vec<String> = Vec::new();
    for line in file.lines().filter(|line| !line.starts_with('#')) {
        if line.ends_with(':') {
            traces.push(String::new());
            continue;
        }
        let mut words = line.splitn(3, ' ');
        let (term, ev) = (words.next().unwrap(), words.next().unwrap());
        let fields = words.next().map_or(String::new(), |fields| format!(",{fields}"));
        let trace = traces.last_mut().unwrap();
        trace.push_str(&format!("{term} \"ev\":\"{ev}\"{fields}\n"));
    }
    traces
}

#[track_caller]
fn is_valid(file: &str) {
    let traces = traces(file);
    nobody_is_accused(&traces.iter().map(String::as_str).collect::<Vec<_>>(), &[]);
}

fn judge_with(traces: &[String], several_leaders: bool) -> Vec<Finding> {
    judge(&traces.iter().map(String::as_str).collect::<Vec<_>>(), several_leaders)
}

/// How the invariant is broken.
#[track_caller]
fn breach(file: &str, invariant: Invariant) -> String {
    let findings = judge_with(&traces(file), false);
    match &findings[invariant as usize].outcome {
        Outcome::Violation { why, .. } => why.clone(),
        other => panic!("{other:?}"),
    }
}

/// The file with one text replaced, which must be there.
#[track_caller]
fn with(file: &str, old: &str, new: &str) -> String {
    assert!(file.contains(old), "{old}");
    file.replacen(old, new, 1)
}

#[test]
fn etcd_goes_through_its_founding_changes_again() {
    is_valid(ETCD_RESTART);
    is_valid(ETCD_BOOTSTRAP);
}

#[test]
fn a_real_violation_after_etcds_founding_changes_is_found() {
    // The founding changes make n1 a quorum of its own for a moment, which must not be used for quorums.
    let led = with(
        ETCD_RESTART,
        "n2:\n",
        r#"2 hard "vote":"n1"
2 vote "cand":"n1","granted":true,"cand_last_term":1,"cand_last_idx":3
2 leader "last":3,"last_term":1,"granted_by":["n1","n2"]
2 append "src":"n1","ents":[[4,2,"noop","a4"]]
2 synced "idx":4
2 commit "idx":4,"src":"n1","match":{"n1":4,"n2":4}
2 read "mode":"index","idx":4,"acks":["n1","n2"]
n2:
"#,
    );
    let alone = |old: &str, new: &str, invariant: Invariant| {
        assert!(breach(&with(&led, old, new), invariant).contains("no quorum of n1, n2 and n3"));
    };
    alone(r#""acks":["n1","n2"]"#, r#""acks":["n1"]"#, Invariant::ReadSafety);
    alone(r#""granted_by":["n1","n2"]"#, r#""granted_by":["n1"]"#, Invariant::ElectionSafety);
    alone(r#"{"n1":4,"n2":4}"#, r#"{"n1":4,"n2":3}"#, Invariant::CommitSafety);
    // A change that a leader makes is no founding one.
    let changed = with(
        &led,
        "2 read ",
        r#"2 append "src":"n1","ents":[[5,2,"cfg","a5"]]
2 cfg "idx":5,"voters":["n1"]
2 read "#,
    );
    assert!(
        breach(&changed, Invariant::MembershipSafety).contains("changes from n1, n2 and n3 to n1")
    );
}

#[test]
fn a_leaders_change_at_the_beginning_of_the_log_is_judged() {
    // The same entries as etcd's, but n1 leads their term.
    let led = with(
        ETCD_RESTART,
        "1 hard \"vote\":null\n",
        r#"1 hard "vote":"n1"
1 leader "last":0,"last_term":0,"granted_by":["n1","n2"]
"#,
    );
    assert!(breach(&led, Invariant::MembershipSafety).contains("changes from n1, n2 and n3 to n1"));
}

#[test]
fn etcd_begins_with_a_snapshot() {
    is_valid(ETCD_FOUNDED_BY_SNAPSHOT);
    let alone =
        with(ETCD_FOUNDED_BY_SNAPSHOT, r#"{"n1":2,"n2":0,"n3":2}"#, r#"{"n1":0,"n2":0,"n3":2}"#);
    assert!(breach(&alone, Invariant::CommitSafety).contains("no quorum of n1, n2 and n3"));
}

#[test]
fn an_uncommitted_change_gives_etcd_no_quorum() {
    is_valid(ETCD_UNCOMMITTED_REMOVAL);
    let committed = with(
        ETCD_UNCOMMITTED_REMOVAL,
        "1 synced \"idx\":3\n",
        "1 synced \"idx\":3\n1 commit \"idx\":3,\"src\":\"n2\"\n",
    );
    assert!(breach(&committed, Invariant::LeaderCompleteness).contains("index 3 was committed"));
}

#[test]
fn etcd_applies_only_changes_that_it_found_at_a_restart() {
    is_valid(ETCD_FOUND_AT_START);
}

#[test]
fn a_change_that_is_known_from_a_snapshot_is_committed() {
    is_valid(ETCD_CHANGE_IN_SNAPSHOT);
    let lost = with(
        ETCD_CHANGE_IN_SNAPSHOT,
        r#"3 leader "last":3,"last_term":2"#,
        r#"3 trunc "from_idx":3
3 leader "last":2,"last_term":1"#,
    );
    assert!(breach(&lost, Invariant::LeaderCompleteness).contains("index 3 was committed"));
}

#[test]
fn raft_rs_counts_by_the_last_change_that_it_applied_after_a_restart() {
    is_valid(RAFT_RS_UNAPPLIED);
    let change = r#"1 cfg "idx":3,"voters":["n1","n2"]"#;
    let applied = with(RAFT_RS_UNAPPLIED, "2 hard ", &format!("{change}\n2 hard "));
    assert!(breach(&applied, Invariant::ElectionSafety).contains("no quorum of n1 and n2"));
}

#[test]
fn openraft_has_two_leaders_in_a_term() {
    let findings = judge_with(&traces(OPENRAFT_TWO_LEADERS), true);
    assert_eq!(findings[Invariant::ElectionSafety as usize].outcome, Outcome::Valid);
    assert!(breach(OPENRAFT_TWO_LEADERS, Invariant::ElectionSafety).contains("at most one leader"));
}

#[test]
fn openrafts_leader_goes_on_leading_after_a_restart() {
    is_valid(OPENRAFT_RESTART);
    // Its log ends before what was committed.
    let short = with(
        OPENRAFT_RESTART,
        r#""last":1,"last_term":0,"granted_by":["n1","n3"]"#,
        r#""last":0,"last_term":0,"granted_by":["n1","n3"]"#,
    );
    let findings = judge_with(&traces(&short), false);
    assert!(matches!(
        findings[Invariant::LeaderCompleteness as usize].outcome,
        Outcome::Unknown { .. }
    ));
}

#[test]
fn hashicorp_takes_entries_below_its_snapshot() {
    is_valid(HASHICORP_BELOW);
    // What comes behind the snapshot is another entry than the leader has.
    let other = with(
        HASHICORP_BELOW,
        "2 synced \"idx\":3\n2 append \"src\":\"n2\",\"ents\":[[9,2,\"cmd\",\"29\"]]",
        "2 synced \"idx\":3\n2 append \"src\":\"n2\",\"ents\":[[9,2,\"cmd\",\"39\"]]",
    );
    assert!(breach(&other, Invariant::LogMatching).contains("two different entries"));
}

#[test]
fn hashicorp_keeps_old_entries_beside_a_snapshot() {
    is_valid(HASHICORP_OLD_LOG);
    // The next start finds the hole.
    let restart = |tail: &str| {
        let start = r#""vote":null,"first":1,"last":9,"last_term":2,"snap_idx":8,"snap_term":2"#;
        format!(
            "{HASHICORP_OLD_LOG}2 start {start},\"tail\":[{tail}],\"cfg\":[\"n1\",\"n2\",\"n3\"]\n"
        )
    };
    is_valid(&restart(r#"[1,1,"noop","11"],[9,2,"cmd","29"]"#));
}

#[test]
fn a_real_violation_beside_hashicorps_old_entries_is_found() {
    let start = |old: &str, new: &str| with(HASHICORP_OLD_LOG, old, new);
    // The old entries go on over the end of the snapshot, which belongs to another log.
    let old_entries: Vec<String> =
        (1..=9).map(|idx| format!("[{idx},1,\"cmd\",\"1{idx}\"]")).collect();
    let kept = start(
        r#""last":1,"last_term":1,"applied":8,"snap_idx":8,"snap_term":2,"tail":[[1,1,"noop","11"]]"#,
        &format!(
            r#""last":9,"last_term":1,"applied":8,"snap_idx":8,"snap_term":2,"tail":[{}]"#,
            old_entries.join(",")
        ),
    );
    assert!(breach(&kept, Invariant::SnapshotMatching).contains("holds one of term 1 there"));
    // The log goes on only after entries that no snapshot covers.
    let lost = start(
        r#""last":1,"last_term":1,"applied":8,"snap_idx":8,"snap_term":2,"tail":[[1,1,"noop","11"]]"#,
        r#""last":12,"last_term":2,"applied":8,"snap_idx":8,"snap_term":2,"tail":[[1,1,"noop","11"],[12,2,"cmd","2c"]]"#,
    );
    assert!(breach(&lost, Invariant::SnapshotMatching).contains("its log begins only at 12"));
}
