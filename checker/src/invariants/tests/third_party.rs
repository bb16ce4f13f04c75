//! Correct third-party nodes, which behave or trace differently from the reference node, cause no
//! violation.

use protocol::NodeId;
use protocol::trace::{TRACE_FORMAT, TraceEvent};
use serde_json::{Map, Value as Json, json};

use super::{Finding, Invariant, Invariants, Outcome, TraceItem};

/// Parses a trace with one event per line: the term, then the event's fields. The header is filled
/// in, and each `start` begins an incarnation.
fn items(node: &str, lines: &str) -> Vec<TraceItem> {
    let (mut inc, mut seq) = (0, 0);
    let mut items = Vec::new();
    for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (term, fields) = line.split_once(' ').unwrap();
        let mut event: Map<String, Json> =
            serde_json::from_str(&format!("{{{fields}}}")).unwrap_or_else(|_| panic!("{line}"));
        if event["ev"] == "start" && !items.is_empty() {
            (inc, seq) = (inc + 1, 0);
        }
        let term: u64 = term.parse().unwrap();
        let head = json!({ "v": TRACE_FORMAT, "node": node, "inc": inc, "seq": seq, "t_ns": 0,
            "term": term });
        event.extend(head.as_object().unwrap().clone());
        seq += 1;
        let line = serde_json::to_vec(&event).unwrap();
        items.push(TraceItem::Event(TraceEvent::parse(&line).unwrap()));
    }
    items
}

/// Checks the traces of n1, n2, …
pub(in crate::invariants) fn judge(traces: &[&str], several_leaders: bool) -> Vec<Finding> {
    let names: Vec<String> = (1..=traces.len()).map(|node| format!("n{node}")).collect();
    let mut invariants = Invariants::expecting(names.iter().map(|name| NodeId::new(name.as_str())))
        .promising_exactly_once(true)
        .with_several_leaders_a_term(several_leaders);
    for (name, trace) in names.iter().zip(traces) {
        items(name, trace).into_iter().for_each(|item| invariants.push(item));
    }
    invariants.finish()
}

/// Asserts that there is no violation. An invariant may be unknown only if it is in `open`, or
/// because some kind of event was never traced.
#[track_caller]
pub(in crate::invariants) fn assert_no_violation(traces: &[&str], open: &[Invariant]) {
    let mut wrong = Vec::new();
    for Finding { invariant, outcome } in judge(traces, false) {
        match outcome {
            Outcome::Valid | Outcome::Skipped { .. } => {}
            Outcome::Unknown { gaps }
                if open.contains(&invariant) || gaps.iter().all(|gap| gap.starts_with("no ")) => {}
            Outcome::Violation { why, .. } => wrong.push(format!("{invariant:?}: {why}")),
            other => wrong.push(format!("{invariant:?}: {other:?}")),
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

const FRESH: &str =
    r#"0 "ev":"start","vote":null,"first":1,"last":0,"last_term":0,"cfg":["n1","n2","n3"]"#;

/// n1 is elected in term 1 by n2, appends a no-op and two commands, and commits them with n2.
fn first_leader() -> String {
    format!(
        r#"{FRESH}
        1 "ev":"hard","vote":"n1"
        1 "ev":"vote","cand":"n1","granted":true,"cand_last_term":0,"cand_last_idx":0
        1 "ev":"step","role":"leader"
        1 "ev":"leader","last":0,"last_term":0,"granted_by":["n1","n2"]
        1 "ev":"append","src":"n1","ents":[[1,1,"noop","a1"]]
        1 "ev":"append","src":"n1","ents":[[2,1,"cmd","a2"],[3,1,"cmd","a3"]]
        1 "ev":"synced","idx":3
        1 "ev":"commit","idx":3,"src":"n1","match":{{"n1":3,"n2":3,"n3":0}}"#
    )
}

fn first_voter() -> String {
    format!(
        r#"{FRESH}
        1 "ev":"hard","vote":"n1"
        1 "ev":"vote","cand":"n1","granted":true,"cand_last_term":0,"cand_last_idx":0
        1 "ev":"append","src":"n1","ents":[[1,1,"noop","a1"],[2,1,"cmd","a2"],[3,1,"cmd","a3"]]
        1 "ev":"synced","idx":3"#
    )
}

#[test]
fn the_baseline_is_valid() {
    assert_no_violation(&[&first_leader(), &first_voter(), FRESH], &[]);
}

#[test]
fn no_ops_do_not_reach_the_state_machine() {
    // hashicorp/raft passes only commands to its FSM.
    let apply = r#"
        1 "ev":"apply","idx":2,"entry_term":1,"ch":"a2"
        1 "ev":"apply","idx":3,"entry_term":1,"ch":"a3"
        1 "ev":"append","src":"n1","ents":[[4,1,"barrier","a4"],[5,1,"cmd","a5"]]
        1 "ev":"synced","idx":5
        1 "ev":"commit","idx":5,"src":"n1"
        1 "ev":"apply","idx":5,"entry_term":1,"ch":"a5"
    "#;
    assert_no_violation(&[&(first_leader() + apply), &(first_voter() + apply), FRESH], &[]);
}

#[test]
fn a_snapshot_and_a_read_end_with_a_no_op() {
    let apply = r#"
        1 "ev":"apply","idx":2,"entry_term":1,"ch":"a2"
        1 "ev":"apply","idx":3,"entry_term":1,"ch":"a3"
        1 "ev":"append","src":"n1","ents":[[4,1,"barrier","a4"]]
        1 "ev":"synced","idx":4
        1 "ev":"commit","idx":4,"src":"n1"
        1 "ev":"read","mode":"index","idx":4
        1 "ev":"snap","op":"take","idx":4,"snap_term":1,"ch":"a4"
    "#;
    assert_no_violation(&[&(first_leader() + apply), &first_voter(), FRESH], &[]);
}

#[test]
fn a_vote_for_oneself_is_implicit() {
    let own = r#"1 "ev":"vote","cand":"n1","granted":true,"cand_last_term":0,"cand_last_idx":0"#;
    assert_no_violation(&[&first_leader().replace(own, ""), &first_voter(), FRESH], &[]);
}

#[test]
fn a_leader_lists_its_last_index_as_its_own_match() {
    // n2 and n3 are a quorum without the leader.
    let leader =
        first_leader().replace(r#"1 "ev":"synced","idx":3"#, "").replace(r#""n3":0"#, r#""n3":3"#);
    assert_no_violation(&[&leader, &first_voter(), &first_voter()], &[]);
    // The committed prefix is durable, and later entries are not.
    let leader = first_leader()
        .replace(r#""synced","idx":3"#, r#""synced","idx":2"#)
        .replace(r#""commit","idx":3"#, r#""commit","idx":2"#);
    assert_no_violation(&[&leader, &first_voter(), FRESH], &[]);
}

#[test]
fn duplicate_entries_are_traced_again() {
    let again = r#"
        1 "ev":"append","src":"n1","ents":[[1,1,"noop","a1"],[2,1,"cmd","a2"]]
        1 "ev":"commit","idx":3,"src":"n1"
        1 "ev":"apply","idx":1,"entry_term":1,"ch":"a1"
        1 "ev":"append","src":"n1","ents":[[4,1,"cmd","a4"]]
        1 "ev":"synced","idx":4
        2 "ev":"hard","vote":"n2"
        2 "ev":"vote","cand":"n2","granted":true,"cand_last_term":1,"cand_last_idx":4
        2 "ev":"leader","last":4,"last_term":1,"granted_by":["n2","n3"]
    "#;
    let third = format!(
        r#"{FRESH}
        2 "ev":"hard","vote":"n2"
        2 "ev":"vote","cand":"n2","granted":true,"cand_last_term":1,"cand_last_idx":4"#
    );
    assert_no_violation(&[&first_leader(), &(first_voter() + again), &third], &[]);
}

#[test]
fn a_commit_index_is_traced_again_with_later_matches() {
    let leader = first_leader().replace(
        r#"1 "ev":"commit","idx":3,"src":"n1","match":{"n1":3,"n2":3,"n3":0}"#,
        r#"1 "ev":"commit","idx":1,"src":"n1","match":{"n1":3,"n2":1,"n3":0}
           1 "ev":"commit","idx":1,"src":"n1","match":{"n1":3,"n2":1,"n3":1}
           1 "ev":"commit","idx":1,"src":"n1","match":{"n1":3,"n2":3,"n3":1}"#,
    );
    let voter = first_voter().replace(
        r#"1 "ev":"synced","idx":3"#,
        r#"1 "ev":"synced","idx":1
           1 "ev":"commit","idx":1,"src":"n1"
           1 "ev":"synced","idx":3"#,
    );
    assert_no_violation(&[&leader, &voter, &voter], &[]);
}

#[test]
fn a_background_thread_traces_an_earlier_term() {
    let late = r#"
        2 "ev":"hard","vote":null
        1 "ev":"synced","idx":3
        1 "ev":"apply","idx":1,"entry_term":1,"ch":"a1"
        2 "ev":"hard","vote":"n3"
    "#;
    let voter = first_voter().replace(r#"1 "ev":"synced","idx":3"#, late);
    assert_no_violation(&[&first_leader(), &voter, FRESH], &Invariant::ALL);
}

#[test]
fn a_vote_becomes_durable_in_a_later_term() {
    // etcd with asynchronous writes: n2 votes in term 2, and learns of term 3 before the vote is on
    // disk.
    let late = r#"
        3 "ev":"step","role":"follower"
        2 "ev":"hard","vote":"n3"
        3 "ev":"hard","vote":"n1"
        2 "ev":"vote","cand":"n3","granted":true,"cand_last_term":1,"cand_last_idx":3
        3 "ev":"vote","cand":"n1","granted":true,"cand_last_term":1,"cand_last_idx":3
    "#;
    assert_no_violation(&[&first_leader(), &(first_voter() + late), FRESH], &[]);
}

#[test]
fn a_single_node_without_a_no_op_reads() {
    let node = r#"
        0 "ev":"start","vote":null,"first":1,"last":0,"last_term":0,"cfg":["n1"]
        1 "ev":"hard","vote":"n1"
        1 "ev":"vote","cand":"n1","granted":true,"cand_last_term":0,"cand_last_idx":0
        1 "ev":"leader","last":0,"last_term":0,"granted_by":["n1"]
        1 "ev":"append","src":"n1","ents":[[1,1,"cmd","a1"]]
        1 "ev":"synced","idx":1
        1 "ev":"commit","idx":1,"src":"n1","match":{"n1":1}
        1 "ev":"apply","idx":1,"entry_term":1,"ch":"a1"
        1 "ev":"start","vote":"n1","first":1,"last":1,"last_term":1,"tail":[[1,1,"cmd","a1"]],"cfg":["n1"]
        2 "ev":"hard","vote":"n1"
        2 "ev":"vote","cand":"n1","granted":true,"cand_last_term":1,"cand_last_idx":1
        2 "ev":"leader","last":1,"last_term":1,"granted_by":["n1"]
        2 "ev":"commit","idx":1,"src":"n1","match":{"n1":1}
        2 "ev":"apply","idx":1,"entry_term":1,"ch":"a1"
        2 "ev":"read","mode":"index","idx":1,"acks":["n1"]
    "#;
    assert_no_violation(&[node], &[]);
}

#[test]
fn configurations_are_put_in_force_when_they_are_applied() {
    // As in etcd, two of the old voters n1, n2 and n3 commit the change and the next entry. The new
    // voter n4 counts only once the change is applied.
    let leader = first_leader()
        + r#"
        1 "ev":"append","src":"n1","ents":[[4,1,"cfg","a4"]]
        1 "ev":"append","src":"n1","ents":[[5,1,"cmd","a5"]]
        1 "ev":"synced","idx":5
        1 "ev":"commit","idx":5,"src":"n1","match":{"n1":5,"n2":5,"n3":0}
        1 "ev":"apply","idx":1,"entry_term":1,"ch":"a1"
        1 "ev":"apply","idx":2,"entry_term":1,"ch":"a2"
        1 "ev":"apply","idx":3,"entry_term":1,"ch":"a3"
        1 "ev":"apply","idx":4,"entry_term":1,"ch":"a4"
        1 "ev":"cfg","idx":4,"voters":["n1","n2","n3","n4"]
    "#;
    let voter = first_voter()
        + r#"
        1 "ev":"append","src":"n1","ents":[[4,1,"cfg","a4"],[5,1,"cmd","a5"]]
        1 "ev":"synced","idx":5
        1 "ev":"commit","idx":3,"src":"n1"
        2 "ev":"hard","vote":"n2"
        2 "ev":"vote","cand":"n2","granted":true,"cand_last_term":1,"cand_last_idx":5
        2 "ev":"leader","last":5,"last_term":1,"granted_by":["n2","n3"]
        2 "ev":"append","src":"n2","ents":[[6,2,"noop","b6"]]
        2 "ev":"synced","idx":6
        2 "ev":"commit","idx":6,"src":"n2","match":{"n1":0,"n2":6,"n3":6}
        2 "ev":"cfg","idx":4,"voters":["n1","n2","n3","n4"]
    "#;
    let third = format!(
        r#"{FRESH}
        2 "ev":"hard","vote":"n2"
        2 "ev":"vote","cand":"n2","granted":true,"cand_last_term":1,"cand_last_idx":5
        2 "ev":"append","src":"n2","ents":[[1,1,"noop","a1"],[2,1,"cmd","a2"],[3,1,"cmd","a3"],[4,1,"cfg","a4"],[5,1,"cmd","a5"],[6,2,"noop","b6"]]
        2 "ev":"synced","idx":6
        2 "ev":"commit","idx":6,"src":"n2"
        2 "ev":"cfg","idx":4,"voters":["n1","n2","n3","n4"]"#
    );
    let fourth = r#"0 "ev":"start","vote":null,"first":1,"last":0,"last_term":0,"cfg":[]"#;
    assert_no_violation(&[&leader, &voter, &third, fourth], &[]);
}

#[test]
fn a_log_begins_with_changes_of_the_configuration() {
    // etcd bootstraps with the same three entries on all nodes.
    let start = r#"1 "ev":"start","vote":null,"first":1,"last":3,"last_term":1,"commit":3,"tail":[[1,1,"cfg","c1"],[2,1,"cfg","c2"],[3,1,"cfg","c3"]],"cfg":["n1","n2","n3"]
        1 "ev":"cfg","idx":1,"voters":["n1"]
        1 "ev":"cfg","idx":2,"voters":["n1","n2"]
        1 "ev":"cfg","idx":3,"voters":["n1","n2","n3"]"#;
    let leader = format!(
        r#"{start}
        2 "ev":"hard","vote":"n1"
        2 "ev":"vote","cand":"n1","granted":true,"cand_last_term":1,"cand_last_idx":3
        2 "ev":"leader","last":3,"last_term":1,"granted_by":["n1","n2"]
        2 "ev":"append","src":"n1","ents":[[4,2,"noop","a4"]]
        2 "ev":"synced","idx":4
        2 "ev":"commit","idx":4,"src":"n1","match":{{"n1":4,"n2":4,"n3":3}}"#
    );
    let voter = format!(
        r#"{start}
        2 "ev":"hard","vote":"n1"
        2 "ev":"vote","cand":"n1","granted":true,"cand_last_term":1,"cand_last_idx":3
        2 "ev":"append","src":"n1","ents":[[4,2,"noop","a4"]]
        2 "ev":"synced","idx":4"#
    );
    assert_no_violation(&[&leader, &voter, start], &[]);
}

#[test]
fn a_restart_does_not_list_its_log() {
    let restart = r#"
        1 "ev":"start","vote":"n1","first":1,"last":3,"last_term":1,"cfg":["n1","n2","n3"]
        2 "ev":"hard","vote":"n2"
        2 "ev":"vote","cand":"n2","granted":true,"cand_last_term":1,"cand_last_idx":3
        2 "ev":"leader","last":3,"last_term":1,"granted_by":["n2","n3"]
        2 "ev":"append","src":"n2","ents":[[4,2,"noop","b4"]]
        2 "ev":"synced","idx":4
        2 "ev":"commit","idx":4,"src":"n2","match":{"n1":0,"n2":4,"n3":4}
    "#;
    let third = format!(
        r#"{FRESH}
        2 "ev":"hard","vote":"n2"
        2 "ev":"vote","cand":"n2","granted":true,"cand_last_term":1,"cand_last_idx":3
        2 "ev":"append","src":"n2","ents":[[1,1,"noop","a1"],[2,1,"cmd","a2"],[3,1,"cmd","a3"],[4,2,"noop","b4"]]
        2 "ev":"synced","idx":4"#
    );
    assert_no_violation(&[&first_leader(), &(first_voter() + restart), &third], &Invariant::ALL);
    // A `start` that wrongly reports an empty log.
    let restart = restart.replacen(r#""last":3,"last_term":1"#, r#""last":0,"last_term":0"#, 1);
    assert_no_violation(&[&first_leader(), &(first_voter() + &restart), &third], &Invariant::ALL);
}

#[test]
fn learners_join_one_after_the_other() {
    // Learners affect no quorum, so these changes need not wait for a commit.
    let leader = first_leader()
        + r#"
        1 "ev":"append","src":"n1","ents":[[4,1,"cfg","a4"]]
        1 "ev":"cfg","idx":4,"voters":["n1","n2","n3"],"learners":["n4"]
        1 "ev":"append","src":"n1","ents":[[5,1,"cfg","a5"]]
        1 "ev":"cfg","idx":5,"voters":["n1","n2","n3"],"learners":["n4","n5"]
        1 "ev":"append","src":"n1","ents":[[6,1,"cfg","a6"]]
        1 "ev":"cfg","idx":6,"voters":["n1","n2","n3","n4"],"learners":["n5"]
    "#;
    assert_no_violation(&[&leader, &first_voter(), FRESH, FRESH], &[]);
}

#[test]
fn a_leader_that_leaves_does_not_count_itself() {
    let leader = first_leader()
        + r#"
        1 "ev":"append","src":"n1","ents":[[4,1,"cfg","a4"]]
        1 "ev":"cfg","idx":4,"voters":["n2","n3"]
        1 "ev":"commit","idx":4,"src":"n1","match":{"n2":4,"n3":4}
        1 "ev":"step","role":"follower"
    "#;
    let voter = first_voter()
        + r#"
        1 "ev":"append","src":"n1","ents":[[4,1,"cfg","a4"]]
        1 "ev":"cfg","idx":4,"voters":["n2","n3"]
        1 "ev":"synced","idx":4
    "#;
    assert_no_violation(&[&leader, &voter, &voter], &[]);
}

#[test]
fn a_follower_traces_the_leaders_commit_index_unclamped() {
    let append = r#"1 "ev":"append","src":"n1","ents":[[1,1,"noop","a1"],[2,1,"cmd","a2"],[3,1,"cmd","a3"]]"#;
    let commit = r#"1 "ev":"commit","idx":3,"src":"n1""#;
    let voter = first_voter().replace(append, &format!("{commit}\n{append}"));
    let more = r#"
        1 "ev":"append","src":"n1","ents":[[4,1,"cmd","a4"]]
        1 "ev":"synced","idx":4
        1 "ev":"commit","idx":4,"src":"n1","match":{"n1":4,"n2":4,"n3":4}
    "#;
    let learns = more.replace(r#","match":{"n1":4,"n2":4,"n3":4}"#, "");
    assert_no_violation(
        &[&(first_leader() + more), &(first_voter() + &learns), &(voter + &learns)],
        &[],
    );
}

#[test]
fn a_node_that_only_ever_installed_a_snapshot_leads() {
    // A log that consists only of a snapshot is replayed like any other log.
    let taken = r#"
        1 "ev":"apply","idx":1,"entry_term":1,"ch":"a1"
        1 "ev":"apply","idx":2,"entry_term":1,"ch":"a2"
        1 "ev":"apply","idx":3,"entry_term":1,"ch":"a3"
        1 "ev":"snap","op":"take","idx":3,"snap_term":1,"ch":"a3"
    "#;
    let voter = first_voter()
        + r#"
        2 "ev":"hard","vote":"n3"
        2 "ev":"vote","cand":"n3","granted":true,"cand_last_term":1,"cand_last_idx":3
    "#;
    let third = format!(
        r#"{FRESH}
        1 "ev":"hard","vote":null
        1 "ev":"snap","op":"install","idx":3,"snap_term":1,"ch":"a3"
        1 "ev":"start","vote":null,"first":4,"last":3,"last_term":1,"commit":3,"applied":3,"snap_idx":3,"snap_term":1,"cfg":["n1","n2","n3"]
        2 "ev":"hard","vote":"n3"
        2 "ev":"vote","cand":"n3","granted":true,"cand_last_term":1,"cand_last_idx":3
        2 "ev":"leader","last":3,"last_term":1,"granted_by":["n2","n3"]"#
    );
    assert_no_violation(&[&(first_leader() + taken), &voter, &third], &[]);
}

#[test]
fn roles_have_custom_names() {
    let leader = first_leader().replace(r#"1 "ev":"step","role":"leader""#, "").replace(
        r#"1 "ev":"append","src":"n1","ents":[[1"#,
        r#"1 "ev":"step","role":"StateLeader"
        1 "ev":"append","src":"n1","ents":[[1"#,
    );
    assert_no_violation(&[&leader, &first_voter(), FRESH], &[]);
}

#[test]
fn one_node_traces_fewer_kinds_of_events() {
    let quiet = format!(
        r#"{FRESH}
        1 "ev":"apply","idx":1,"entry_term":1,"ch":"a1"
        1 "ev":"apply","idx":2,"entry_term":1,"ch":"a2""#
    );
    let leader = first_leader()
        .replace(r#"{"n1":3,"n2":3,"n3":0}"#, r#"{"n1":3,"n2":3,"n3":3}"#)
        .replace(r#"["n1","n2"]"#, r#"["n1","n3"]"#);
    assert_no_violation(&[&leader, &first_voter(), &quiet], &Invariant::ALL);
}

#[test]
fn few_kinds_of_events_are_traced() {
    for kept in [
        &["leader"][..],
        &["vote"],
        &["apply"],
        &["commit"],
        &["append"],
        &["synced"],
        &["leader", "append"],
        &["leader", "commit"],
        &["append", "commit"],
        &["leader", "append", "commit"],
        &["vote", "leader"],
        &["hard", "leader"],
        &["append", "synced", "commit"],
        &["leader", "read"],
    ] {
        let keep = |trace: String| {
            let is_kept = |line: &&str| {
                line.contains("\"start\"")
                    || kept.iter().any(|ev| line.contains(&format!("\"ev\":\"{ev}\"")))
            };
            trace.lines().filter(is_kept).collect::<Vec<_>>().join("\n")
        };
        let more = r#"
            1 "ev":"apply","idx":1,"entry_term":1,"ch":"a1"
            1 "ev":"read","mode":"index","idx":1"#;
        let traces = [keep(first_leader() + more), keep(first_voter() + more), FRESH.to_string()];
        assert_no_violation(&traces.each_ref().map(String::as_str), &Invariant::ALL);
    }
}
