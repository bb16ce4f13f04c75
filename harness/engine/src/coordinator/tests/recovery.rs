//! When the wait for progress is over, and with which result.

use cluster::manifest::LivenessFailure;
use protocol::NodeId;
use protocol::message::Status;
use workloads::{Operation, Outcome};

use super::simulator::MS;
use crate::coordinator::event::{Nanos, Recovery, Report};
use crate::coordinator::nodes::Nodes;
use crate::coordinator::progress::answers::{Answers, Completion};
use crate::coordinator::progress::host_load::HostLoad;
use crate::coordinator::progress::recovery::RecoveryWait;
use crate::coordinator::workload::clients::Served;

const LIMIT: Nanos = 10_000 * MS;
const BEGAN: Nanos = 5_000 * MS;

fn id(n: usize) -> NodeId {
    NodeId::new(format!("n{n}"))
}

fn status(role: &str, applied: u64) -> Report {
    let (role, leader) = (role.to_owned(), Some(id(1)));
    Report::Status(Status { role, term: 3, leader, commit: 40, applied })
}

/// Three running nodes with these health checks.
fn nodes(reports: [Report; 3]) -> Nodes {
    let mut nodes = Nodes::new(&[id(1), id(2), id(3)]);
    nodes.start_missing(&mut Vec::new());
    for (n, report) in reports.iter().enumerate() {
        nodes.started(&id(n + 1), 0);
        nodes.polled(&id(n + 1), 0, report);
    }
    nodes
}

fn begin(nodes: &Nodes) -> RecoveryWait {
    let mut plan = super::simulator::plan(0, 1, None);
    plan.recovery.limit = std::time::Duration::from_nanos(LIMIT);
    RecoveryWait::begin(BEGAN, &plan.recovery, HostLoad::new(&plan).late_after, nodes)
}

fn serve(wait: &mut RecoveryWait, count: u64, invoked_at: Nanos) {
    (0..count).for_each(|_| wait.served(Served { invoked_at }));
}

#[test]
fn progress_is_served_operations_a_leader_and_everyone_caught_up() {
    let good = || [status("leader", 40), status("follower", 40), status("follower", 41)];
    let all = nodes(good());
    let mut wait = begin(&all);
    serve(&mut wait, 9, BEGAN);
    serve(&mut wait, 50, BEGAN - 1);
    assert!(
        !wait.is_over(BEGAN, &all, None, &Answers::default(), false),
        "operations from before the heal do not count"
    );
    serve(&mut wait, 1, BEGAN);
    assert!(wait.is_over(BEGAN, &all, None, &Answers::default(), false));
    assert!(wait.end(BEGAN + MS, &all, None, &Answers::default()).unmet.is_empty());

    let [leader, one, other] = good();
    let cases = [
        (
            [status("follower", 40), one.clone(), other.clone()],
            "no node reports being the leader",
            LivenessFailure::NoLeader,
        ),
        (
            [leader.clone(), status("follower", 39), other.clone()],
            "n2 has applied up to 39",
            LivenessFailure::LaggingReplica,
        ),
        (
            [leader.clone(), one.clone(), Report::Silent],
            "n3 does not answer",
            LivenessFailure::UnresponsiveNode,
        ),
    ];
    for (reports, why, failure) in cases {
        let lacking = nodes(reports);
        assert!(
            !wait.is_over(BEGAN + LIMIT - 1, &lacking, None, &Answers::default(), false),
            "{why}"
        );
        assert!(wait.is_over(BEGAN + LIMIT, &lacking, None, &Answers::default(), false), "{why}");
        let Recovery { unmet, failures, .. } =
            wait.end(BEGAN + LIMIT, &lacking, None, &Answers::default());
        assert_eq!(failures, [failure]);
        assert!(unmet.len() == 1 && unmet[0].contains(why), "{unmet:?}");
    }
}

#[test]
fn nodes_must_catch_up_without_writes_before_operations_count() {
    let at = |applied| nodes([status("leader", 40), status("follower", 40), applied]);
    let (behind, caught_up) = (at(status("follower", 39)), at(status("follower", 40)));
    let mut wait = begin(&caught_up).with_read_only_phase();
    serve(&mut wait, 10, BEGAN);
    let is_over = |wait: &RecoveryWait, nodes, now| {
        wait.is_over(now, nodes, None, &Answers::default(), false)
    };
    assert!(!wait.ends_read_only(0, false, &caught_up, None), "it has not begun");
    assert!(!wait.ends_read_only(0, true, &caught_up, None), "it begins");
    assert!(!wait.ends_read_only(0, true, &behind, None));
    assert!(!wait.ends_read_only(0, true, &caught_up, Some("n3 is no member".into())));
    assert!(!is_over(&wait, &caught_up, BEGAN) && is_over(&wait, &behind, BEGAN + LIMIT));
    let unmet = wait.end(BEGAN + LIMIT, &behind, None, &Answers::default()).unmet;
    assert!(unmet.len() == 1 && unmet[0].contains("n3 has applied up to 39"), "{unmet:?}");
    assert!(
        wait.ends_read_only(0, true, &caught_up, None)
            && !wait.ends_read_only(0, true, &caught_up, None)
    );
    assert!(!is_over(&wait, &caught_up, BEGAN), "successes in the read-only phase do not count");
    serve(&mut wait, 10, BEGAN);
    assert!(is_over(&wait, &caught_up, BEGAN));
}

#[test]
fn a_node_that_catches_up_just_before_the_limit_leaves_time_for_operations() {
    let all = nodes([status("leader", 40), status("follower", 40), status("follower", 40)]);
    let mut wait = begin(&all).with_read_only_phase();
    let late = BEGAN + LIMIT - MS;
    assert!(!wait.ends_read_only(BEGAN, true, &all, None));
    assert!(wait.ends_read_only(late, true, &all, None));

    let is_over = |now| wait.is_over(now, &all, None, &Answers::default(), false);
    assert!(!is_over(BEGAN + LIMIT) && is_over(late + LIMIT / 2));
    assert_eq!(wait.until(BEGAN + LIMIT), late + LIMIT / 2);
}

#[test]
fn exited_nodes_and_nodes_without_status_need_not_catch_up() {
    let mut all = nodes([status("leader", 40), status("follower", 40), status("follower", 2)]);
    let mut wait = begin(&all);
    serve(&mut wait, 10, BEGAN);
    assert!(!wait.is_over(BEGAN, &all, None, &Answers::default(), false));
    all.exited(&id(3), 0);
    assert!(wait.is_over(BEGAN, &all, None, &Answers::default(), false));

    let plain = nodes([
        Report::NoStatus { serves: true },
        Report::NoStatus { serves: true },
        Report::NoStatus { serves: true },
    ]);
    let mut wait = begin(&plain);
    assert!(!wait.is_over(BEGAN, &plain, None, &Answers::default(), false));
    serve(&mut wait, 10, BEGAN);
    assert!(wait.is_over(BEGAN, &plain, None, &Answers::default(), false));
}

#[test]
fn a_failed_membership_restore_is_reported_instead_of_the_lagging_node() {
    let all = nodes([status("leader", 40), status("follower", 40), status("follower", 2)]);
    let mut wait = begin(&all);
    serve(&mut wait, 10, BEGAN);
    let why = || Some((LivenessFailure::Membership, "n3 was not taken back".to_owned()));
    assert!(!wait.is_over(BEGAN, &all, why(), &Answers::default(), false));
    let unmet = wait.end(BEGAN + LIMIT, &all, why(), &Answers::default()).unmet;
    assert_eq!(
        unmet,
        [
            "n3 was not taken back",
            "of 40 committed entries, lagging nodes have applied: n3 up to 2"
        ]
    );
    // A learner that is catching up extends the wait.
    wait.polled(BEGAN + LIMIT / 2, &id(3), &status("follower", 20));
    let learning = nodes([status("leader", 40), status("follower", 40), status("follower", 20)]);
    assert!(!wait.is_over(BEGAN + LIMIT, &learning, why(), &Answers::default(), false));
}

#[test]
fn a_slow_node_extends_the_wait_and_a_stuck_one_is_reported() {
    let at = |applied| [status("leader", 40), status("follower", 40), status("follower", applied)];
    let mut wait = begin(&nodes(at(2)));
    serve(&mut wait, 10, BEGAN);
    let mut now = BEGAN;
    for applied in 3..10 {
        now += LIMIT / 3;
        wait.polled(now, &id(3), &status("follower", applied));
        assert!(
            !wait.is_over(now, &nodes(at(applied)), None, &Answers::default(), false),
            "it has just advanced"
        );
    }
    assert!(
        wait.end(now, &nodes(at(9)), None, &Answers::default()).unmet.is_empty(),
        "slow is not stuck"
    );
    // The node still answers, but no longer advances.
    now += LIMIT;
    wait.polled(now, &id(3), &status("follower", 9));
    assert!(wait.is_over(now, &nodes(at(9)), None, &Answers::default(), false));
    assert!(
        wait.end(now, &nodes(at(9)), None, &Answers::default()).unmet[0]
            .contains("n3 has applied up to 9")
    );
    // The extension is bounded, even for a node that keeps advancing.
    let last = BEGAN + 4 * LIMIT;
    wait.polled(last, &id(3), &status("follower", 10));
    assert!(wait.is_over(last, &nodes(at(10)), None, &Answers::default(), false));
    assert_eq!(wait.until(BEGAN + LIMIT), last);
}

#[test]
fn probes_are_late_beyond_a_quarter_of_the_shortest_election_timeout() {
    let all = nodes([Report::Silent, Report::Silent, Report::Silent]);
    let mut wait = begin(&all);
    for late in [0, 75 * MS, 75 * MS + 1, Nanos::MAX] {
        wait.probed(late);
    }
    let recovery = wait.end(BEGAN + LIMIT, &all, None, &Answers::default());
    assert_eq!((recovery.probes, recovery.late_probes), (4, 2));
    assert_eq!((recovery.waited, recovery.limit), (LIMIT, LIMIT));
}

/// A cluster that serves writes but no reads has not recovered.
#[test]
fn every_invoked_operation_type_must_be_answered() {
    let all = nodes([status("leader", 40), status("follower", 40), status("follower", 40)]);
    let mut wait = begin(&all);
    serve(&mut wait, 10, BEGAN);
    let mut answers = Answers::default();
    answers.heal(BEGAN);
    let [read, write] = ["read", "write"].map(|f| Operation { f, key: None, value: 1.into() });
    let timed_out = Completion {
        workload: 0,
        operation: &read,
        outcome: &Outcome::Info("timeout".into()),
        invoked_at: BEGAN,
        is_key_reused: true,
        is_read_only: false,
    };
    let is_over = |answers: &Answers, now| wait.is_over(now, &all, None, answers, false);
    answers.invoked(0, &write);
    answers.answered(0, &write, BEGAN);
    assert!(is_over(&answers, BEGAN));
    answers.invoked(0, &read);
    answers.answered(0, &read, BEGAN - 1);
    assert!(!is_over(&answers, BEGAN), "it may still be answered");
    answers.completed(&timed_out);
    answers.completed(&timed_out);
    let at_last = BEGAN + LIMIT;
    assert!(is_over(&answers, at_last));
    assert!(wait.end(at_last, &all, None, &answers).unmet.is_empty(), "two failures are too few");
    answers.completed(&timed_out);
    let unmet = wait.end(at_last, &all, None, &answers).unmet;
    assert!(unmet.len() == 1 && unmet[0].contains("none of 3 operations `read`"), "{unmet:?}");
    answers.answered(0, &read, BEGAN);
    assert!(is_over(&answers, BEGAN) && wait.end(BEGAN, &all, None, &answers).unmet.is_empty());
}
