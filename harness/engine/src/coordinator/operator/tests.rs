use protocol::any::AnyRequest;

use super::*;

const MS: Nanos = 1_000_000;

fn operator() -> Operator {
    let nodes = ["n1", "n2", "n3"].map(NodeId::new).to_vec();
    Operator::new(4, nodes, &Timing::default())
}

fn members(voters: &[&str]) -> Members {
    Members::new(voters.iter().map(|&id| id.into()).collect(), Vec::new())
}

/// The request that the operator sends now, with its id and node.
fn sent_request(operator: &mut Operator, now: Nanos) -> Option<(u64, NodeId, Request)> {
    let mut out = Vec::new();
    operator.advance(now, Some(0), &mut out);
    match out.pop() {
        Some(Action::Attempt { client: 4, node, msg_id, request: AnyRequest::Known(request) }) => {
            Some((msg_id, node, request))
        }
        None => None,
        other => panic!("{other:?}"),
    }
}

fn voters(in_flight: Option<(u64, NodeId, Request)>) -> (u64, Vec<NodeId>) {
    match in_flight {
        Some((msg_id, _, Request::ChangeMembers { voters, .. })) => (msg_id, voters),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_node_that_keeps_naming_itself_does_not_hide_the_leader() {
    let mut operator = operator();
    operator.change_members(FaultId(1), vec![members(&["n1"])]);
    let stale = Reply::Error { code: 11, text: String::new(), leader: Some("n3".into()) };
    let in_flight = (0..limits::SELF_HINTS + 5).map(|_| {
        let now = operator.next_wakeup().unwrap();
        let (msg_id, node, _) = sent_request(&mut operator, now).unwrap();
        operator.answered(now, msg_id, &stale);
        node
    });
    assert!(in_flight.skip(1).any(|node| node.as_str() == "n1"));
}

#[test]
fn memberships_are_requested_in_sequence_and_restored_after_the_heal() {
    let mut operator = operator();
    assert_eq!((operator.next_wakeup(), operator.membership_problem()), (None, None));
    let (few, one) = (members(&["n1", "n2"]), members(&["n2"]));
    operator.change_members(FaultId(7), vec![few.clone(), one.clone()]);
    for step in [few, one] {
        let now = operator.next_wakeup().unwrap();
        let (msg_id, wanted) = voters(sent_request(&mut operator, now));
        assert_eq!(wanted, step.voters);
        let evidence = operator.answered(now, msg_id, &Reply::ChangeMembersOk {}).unwrap();
        assert_eq!((evidence.0, evidence.1.is_change(None)), (FaultId(7), true));
        assert!(operator.membership_problem().is_some());
    }
    assert_eq!(operator.next_wakeup(), None);
    assert_eq!(operator.cancel(FaultId(7)), None);
    let now = operator.next_wakeup().unwrap();
    let (msg_id, wanted) = voters(sent_request(&mut operator, now));
    assert_eq!(wanted.len(), 3);
    assert!(operator.answered(now, msg_id, &Reply::ChangeMembersOk {}).is_none());
    assert_eq!((operator.membership_problem(), operator.next_wakeup()), (None, None));
}

#[test]
fn an_indeterminate_change_makes_the_operator_repeat_the_membership() {
    let mut operator = operator();
    operator.change_members(FaultId(1), vec![members(&["n1"])]);
    let (msg_id, _) = voters(sent_request(&mut operator, 0));
    operator.attempt_ended(MS, msg_id, true, "timeout");
    assert!(operator.cancel(FaultId(1)).unwrap().contains("timeout"));
    assert!(operator.membership_problem().is_some(), "it may have taken effect");
    for _ in 0..3 {
        let now = operator.next_wakeup().unwrap();
        let (msg_id, wanted) = voters(sent_request(&mut operator, now));
        assert_eq!(wanted.len(), 3);
        operator.answered(now, msg_id, &Reply::ChangeMembersOk {});
        assert_eq!(operator.membership_problem(), None);
    }
}

#[test]
fn a_refused_or_unsent_request_leaves_the_membership_known() {
    let mut operator = operator();
    operator.change_members(FaultId(1), vec![members(&["n1"])]);
    let (msg_id, _) = voters(sent_request(&mut operator, 0));
    operator.attempt_ended(MS, msg_id, false, "refused");
    let now = operator.next_wakeup().unwrap();
    let (msg_id, _) = voters(sent_request(&mut operator, now));
    let (text, leader) = ("a change is under way".to_owned(), Some("n3".into()));
    operator.answered(now, msg_id, &Reply::Error { code: 11, text, leader });
    assert!(operator.cancel(FaultId(1)).unwrap().contains("under way"));
    assert_eq!((operator.membership_problem(), operator.next_wakeup()), (None, None));
}

#[test]
fn a_transfer_to_the_current_leader_moves_to_the_next_node() {
    let mut operator = operator();
    operator.transfer(FaultId(2), "n1".into());
    let (msg_id, node, _) = sent_request(&mut operator, 0).unwrap();
    assert_eq!(node, "n1".into());
    assert_eq!(operator.answered(0, msg_id, &Reply::TransferLeaderOk {}), None);
    let now = operator.next_wakeup().unwrap();
    let (msg_id, _, request) = sent_request(&mut operator, now).unwrap();
    assert_eq!(request, Request::TransferLeader { to: "n2".into() });
    let (_, evidence) = operator.answered(now, msg_id, &Reply::TransferLeaderOk {}).unwrap();
    std::assert_matches!(evidence, FaultEvidence::Transferred { leads, .. } if leads.as_str() == "n2");
    assert_eq!((operator.cancel(FaultId(2)), operator.next_wakeup()), (None, None));
}

#[test]
fn an_unanswered_request_is_abandoned() {
    let mut operator = operator();
    operator.transfer(FaultId(2), "n3".into());
    let (msg_id, ..) = sent_request(&mut operator, 0).unwrap();
    let until = operator.next_wakeup().unwrap();
    let mut out = Vec::new();
    operator.advance(until, None, &mut out);
    std::assert_matches!(out[..], [Action::Abandon { client: 4, .. }]);
    let overdue = operator.next_wakeup().unwrap();
    assert!(!operator.is_stuck(until) && operator.is_stuck(overdue));
    operator.attempt_ended(until, msg_id, true, "timeout");
    assert!(!operator.is_stuck(overdue));
    assert_eq!(operator.membership_problem(), None, "a transfer changes no members");
}

#[test]
fn a_recovery_needs_all_members_and_a_lost_answer_is_followed_by_change_members() {
    let rules = Membership {
        rejoin: Some("join".into()),
        recoveries: vec!["restore".into()],
        ..Membership::default()
    };
    let mut operator = operator().with_membership(Some(rules));
    operator.act(FaultId(1), "restore", Json::Null, "n2".into());
    for (kind, is_answered) in [("restore", false), ("change_members", true), ("restore", true)] {
        let (now, mut out) = (operator.next_wakeup().unwrap(), Vec::new());
        operator.advance(now, None, &mut out);
        let Some(Action::Attempt { msg_id, request, .. }) = out.pop() else { panic!("{kind}") };
        assert_eq!(request.kind(), kind);
        let reply = Map::from_iter([("type".to_owned(), format!("{kind}_ok").into())]);
        match is_answered {
            true => drop(operator.answered_other(now, msg_id, &reply)),
            false => operator.attempt_ended(now, msg_id, true, "timeout"),
        }
    }
    assert!(operator.next_wakeup().is_none() && operator.membership_problem().is_some());
}
