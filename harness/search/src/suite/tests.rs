use protocol::NodeId;
use protocol::trace::{Append, ChainHash, Entry, Head, Leader, Step, TraceEvent, TraceKind, Vote};
use results::{FaultEvent, FaultOp};
use serde_json::json;

use super::cases::CASES;
use super::elections::account;
use super::reached::{Outcome, disruptive_rejoin, figure_8};
use super::record::Record;

fn trace(record: &mut Record, node: &str, term: u64, kind: impl Into<TraceKind>) {
    let seq = record.events.len() as u64;
    let head = Head { v: 1, node: node.into(), inc: 0, seq, t_ns: seq as i64, term };
    record.events.push(TraceEvent { head, kind: kind.into() });
}

/// The first node wins a term, and replicates one entry to the others.
fn lead(record: &mut Record, nodes: &[&str], term: u64, (index, of_term): (u64, u64)) {
    trace(record, nodes[0], term, Leader { last: 0, last_term: 0, granted_by: Vec::new() });
    for node in nodes {
        let ents = vec![Entry(index, of_term, "cmd".into(), ChainHash(0))];
        trace(record, node, term, Append { src: nodes[0].into(), ents, request_term: None });
    }
}

fn healthy() -> Record {
    let nodes = ["n1", "n2", "n3"];
    let mut record = Record { nodes: nodes.map(NodeId::new).to_vec(), ..Record::default() };
    lead(&mut record, &nodes, 1, (1, 1));
    record
}

#[test]
fn an_ordinary_failover_reaches_no_situation() {
    let mut record = healthy();
    lead(&mut record, &["n2", "n1", "n3"], 2, (2, 2));
    for case in CASES {
        assert!((case.reached)(&record).is_err(), "{}", case.id);
    }
}

#[test]
fn a_stall_names_the_candidates_their_logs_and_the_free_voters_that_refused() {
    let mut record = healthy();
    lead(&mut record, &["n2"], 2, (2, 2));
    for node in ["n1", "n3"] {
        let (cand, granted, pre) = ("n1".into(), true, false);
        trace(
            &mut record,
            node,
            3,
            Vote { cand, granted, pre, cand_last_term: 0, cand_last_idx: 0 },
        );
    }
    trace(&mut record, "n2", 3, Step { role: "follower".into(), reason: String::new() });

    let told = account(&record, &[1, 2, 3], &(0..=99));
    let expected = "n1, whose log ends at index 1 of term 1, asked for votes, and n2 refused; \
                    n2, whose log ends at index 2 of term 2, began no campaign; n3,";
    assert!(told.starts_with(expected), "{told}");
}

#[test]
fn figure_8_needs_the_replaced_entry_on_a_majority() {
    for holders in [&["n1"][..], &["n1", "n2"]] {
        let mut record = healthy();
        lead(&mut record, &["n1"], 2, (2, 2));
        lead(&mut record, &["n3"], 3, (2, 3));
        lead(&mut record, holders, 4, (2, 2));
        lead(&mut record, &["n3", "n2"], 5, (2, 3));
        assert_eq!(figure_8(&record).is_ok(), holders.len() == 2);
    }
}

#[test]
fn disruption_is_a_violation_only_after_repeated_elections_despite_pre_vote() {
    for (pre_vote, last_term, expected) in [(false, 4, false), (true, 2, false), (true, 4, true)] {
        let mut record = Record { has_pre_vote_option: pre_vote, ..healthy() };
        let step = |role: &str| Step { role: role.into(), reason: String::new() };
        let partition = |record: &mut Record, op| {
            let mut event = FaultEvent::new(1, record.events.len() as u64, op, "partition-one");
            event.params.insert("links".into(), json!(["n1->n3", "n2->n3"]));
            record.faults.push(event);
        };
        partition(&mut record, FaultOp::Inject);
        (2..=last_term).for_each(|term| trace(&mut record, "n3", term, step("candidate")));
        partition(&mut record, FaultOp::Heal);
        trace(&mut record, "n2", last_term, step("follower"));
        trace(&mut record, "n1", last_term, step("follower"));
        assert_eq!(disruptive_rejoin(&record).unwrap().outcome == Outcome::Violated, expected);
    }
}
