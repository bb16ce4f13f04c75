//! Traces in the style of the Raft libraries of etcd, TiKV, HashiCorp and openraft. Correct runs
//! are valid, and a violation injected into the same run is still found.
//!
//! Each file in `libraries/` holds one run. A line `n1:` begins a node's trace, and each other line
//! is an event: its term, kind and fields.

use super::third_party::{assert_no_violation, judge};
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

/// Converts a file to the format of `third_party.rs`.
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
    assert_no_violation(&traces.iter().map(String::as_str).collect::<Vec<_>>(), &[]);
}

fn judge_with(traces: &[String], several_leaders: bool) -> Vec<Finding> {
    judge(&traces.iter().map(String::as_str).collect::<Vec<_>>(), several_leaders)
}

/// The reason of the invariant's violation.
#[track_caller]
fn reason(file: &str, invariant: Invariant) -> String {
    let findings = judge_with(&traces(file), false);
    match &findings[invariant as usize].outcome {
        Outcome::Violation { why, .. } => why.clone(),
        other => panic!("{other:?}"),
    }
}

/// Replaces the first occurrence of `old`, which must exist.
#[track_caller]
fn with(file: &str, old: &str, new: &str) -> String {
    assert!(file.contains(old), "{old}");
    file.replacen(old, new, 1)
}

#[test]
fn etcd_replays_its_bootstrap_entries() {
    is_valid(ETCD_RESTART);
    is_valid(ETCD_BOOTSTRAP);
}

#[test]
fn a_violation_after_etcds_bootstrap_entries_is_found() {
    // The first bootstrap entry makes n1 the sole voter, which must not count for quorums.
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
        assert!(reason(&with(&led, old, new), invariant).contains("not a quorum of n1, n2 and n3"));
    };
    alone(r#""acks":["n1","n2"]"#, r#""acks":["n1"]"#, Invariant::ReadSafety);
    alone(r#""granted_by":["n1","n2"]"#, r#""granted_by":["n1"]"#, Invariant::ElectionSafety);
    alone(r#"{"n1":4,"n2":4}"#, r#"{"n1":4,"n2":3}"#, Invariant::CommitSafety);
    // A leader's change is not a bootstrap entry.
    let changed = with(
        &led,
        "2 read ",
        r#"2 append "src":"n1","ents":[[5,2,"cfg","a5"]]
2 cfg "idx":5,"voters":["n1"]
2 read "#,
    );
    assert!(
        reason(&changed, Invariant::MembershipSafety).contains("changes from n1, n2 and n3 to n1")
    );
}

#[test]
fn a_leaders_change_at_the_beginning_of_the_log_is_judged() {
    // The entries are the same as etcd's, but here n1 leads their term.
    let led = with(
        ETCD_RESTART,
        "1 hard \"vote\":null\n",
        r#"1 hard "vote":"n1"
1 leader "last":0,"last_term":0,"granted_by":["n1","n2"]
"#,
    );
    assert!(reason(&led, Invariant::MembershipSafety).contains("changes from n1, n2 and n3 to n1"));
}

#[test]
fn etcd_begins_with_a_snapshot() {
    is_valid(ETCD_FOUNDED_BY_SNAPSHOT);
    let alone =
        with(ETCD_FOUNDED_BY_SNAPSHOT, r#"{"n1":2,"n2":0,"n3":2}"#, r#"{"n1":0,"n2":0,"n3":2}"#);
    assert!(reason(&alone, Invariant::CommitSafety).contains("not a quorum of n1, n2 and n3"));
}

#[test]
fn an_uncommitted_change_gives_etcd_no_quorum() {
    is_valid(ETCD_UNCOMMITTED_REMOVAL);
    let committed = with(
        ETCD_UNCOMMITTED_REMOVAL,
        "1 synced \"idx\":3\n",
        "1 synced \"idx\":3\n1 commit \"idx\":3,\"src\":\"n2\"\n",
    );
    assert!(reason(&committed, Invariant::LeaderCompleteness).contains("index 3 was committed"));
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
    assert!(reason(&lost, Invariant::LeaderCompleteness).contains("index 3 was committed"));
}

#[test]
fn raft_rs_counts_by_the_last_change_that_it_applied_after_a_restart() {
    is_valid(RAFT_RS_UNAPPLIED);
    let change = r#"1 cfg "idx":3,"voters":["n1","n2"]"#;
    let applied = with(RAFT_RS_UNAPPLIED, "2 hard ", &format!("{change}\n2 hard "));
    assert!(reason(&applied, Invariant::ElectionSafety).contains("not a quorum of n1 and n2"));
}

#[test]
fn openraft_has_two_leaders_in_a_term() {
    let findings = judge_with(&traces(OPENRAFT_TWO_LEADERS), true);
    assert_eq!(findings[Invariant::ElectionSafety as usize].outcome, Outcome::Valid);
    assert!(reason(OPENRAFT_TWO_LEADERS, Invariant::ElectionSafety).contains("at most one leader"));
}

#[test]
fn openrafts_leader_resumes_after_a_restart() {
    is_valid(OPENRAFT_RESTART);
    // The `leader` event contradicts the replayed log.
    let short = with(
        OPENRAFT_RESTART,
        r#""last":1,"last_term":0,"granted_by":["n1","n3"]"#,
        r#""last":0,"last_term":0,"granted_by":["n1","n3"]"#,
    );
    let findings = judge_with(&traces(&short), false);
    std::assert_matches!(
        findings[Invariant::LeaderCompleteness as usize].outcome,
        Outcome::Unknown { .. }
    );
}

#[test]
fn hashicorp_takes_entries_below_its_snapshot() {
    is_valid(HASHICORP_BELOW);
    // The entry after the snapshot differs from the leader's.
    let other = with(
        HASHICORP_BELOW,
        "2 synced \"idx\":3\n2 append \"src\":\"n2\",\"ents\":[[9,2,\"cmd\",\"29\"]]",
        "2 synced \"idx\":3\n2 append \"src\":\"n2\",\"ents\":[[9,2,\"cmd\",\"39\"]]",
    );
    assert!(reason(&other, Invariant::LogMatching).contains("two different entries"));
}

#[test]
fn hashicorp_keeps_old_entries_beside_a_snapshot() {
    is_valid(HASHICORP_OLD_LOG);
    // After another restart, the log has a hole between the old entries and the snapshot.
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
    // The old entries extend past the snapshot, which belongs to a different log.
    let old_entries: Vec<String> =
        (1..=9).map(|idx| format!("[{idx},1,\"cmd\",\"1{idx}\"]")).collect();
    let kept = start(
        r#""last":1,"last_term":1,"applied":8,"snap_idx":8,"snap_term":2,"tail":[[1,1,"noop","11"]]"#,
        &format!(
            r#""last":9,"last_term":1,"applied":8,"snap_idx":8,"snap_term":2,"tail":[{}]"#,
            old_entries.join(",")
        ),
    );
    assert!(reason(&kept, Invariant::SnapshotMatching).contains("holds one of term 1 there"));
    // Entries between the snapshot and the rest of the log are missing.
    let lost = start(
        r#""last":1,"last_term":1,"applied":8,"snap_idx":8,"snap_term":2,"tail":[[1,1,"noop","11"]]"#,
        r#""last":12,"last_term":2,"applied":8,"snap_idx":8,"snap_term":2,"tail":[[1,1,"noop","11"],[12,2,"cmd","2c"]]"#,
    );
    assert!(reason(&lost, Invariant::SnapshotMatching).contains("its log begins only at 12"));
}
