//! Faults that overlap on one node.

use std::collections::BTreeSet;

use cluster::host::guardian::NodeSignal::{self, Continue, Kill, Stop};
use cluster::net::FaultId;
use protocol::NodeId;

use crate::coordinator::event::{Action, Report};
use crate::coordinator::nodes::Nodes;

const A: FaultId = FaultId(1);
const B: FaultId = FaultId(2);

fn n1() -> NodeId {
    NodeId::new("n1")
}

/// One running node.
fn running() -> Nodes {
    let mut nodes = Nodes::new(&[n1()]);
    nodes.start_missing(&mut Vec::new());
    nodes.started(&n1(), 0);
    nodes
}

/// The signals and the started incarnations among the actions that `act` emits.
fn emitted(act: impl FnOnce(&mut Vec<Action>)) -> (Vec<NodeSignal>, Vec<u32>) {
    let mut out = Vec::new();
    act(&mut out);
    let signals = out.iter().filter_map(|action| match action {
        Action::Signal { signal, .. } => Some(*signal),
        _ => None,
    });
    let starts = out.iter().filter_map(|action| match action {
        Action::Start { incarnation, .. } => Some(*incarnation),
        _ => None,
    });
    (signals.collect(), starts.collect())
}

fn ids(ids: &[FaultId]) -> BTreeSet<FaultId> {
    ids.iter().copied().collect()
}

#[test]
fn the_exit_of_a_paused_node_is_evidence_only_of_the_kill() {
    let mut nodes = running();
    assert_eq!(emitted(|out| nodes.pause(&n1(), A, out)).0, [Stop]);
    assert_eq!(nodes.stopped(&n1(), 0), ids(&[A]));
    assert_eq!(emitted(|out| nodes.kill(&n1(), B, out)).0, [Kill]);
    // The pause is healed before the exit: no SIGCONT, and no restart.
    assert_eq!(emitted(|out| drop(nodes.release(A, out))), (vec![], vec![]));
    assert_eq!(nodes.exited(&n1(), 0), Some(ids(&[B])));
    assert_eq!(emitted(|out| drop(nodes.release(B, out))).1, [1]);
    assert!(nodes.unsettled()[0].contains("has not started"));
    nodes.started(&n1(), 1);
    assert!(nodes.unsettled().is_empty());
}

#[test]
fn a_dead_node_is_neither_paused_nor_resumed() {
    let mut nodes = running();
    nodes.kill(&n1(), A, &mut Vec::new());
    assert!(!nodes.view()[0].up, "a terminating node is no target");
    nodes.exited(&n1(), 0);
    assert!(emitted(|out| nodes.pause(&n1(), B, out)).0.is_empty());
    assert_eq!(emitted(|out| drop(nodes.release(B, out))), (vec![], vec![]));
    assert_eq!(emitted(|out| drop(nodes.release(A, out))).1, [1]);
}

#[test]
fn a_node_held_down_twice_starts_when_the_last_hold_ends() {
    let mut nodes = running();
    nodes.kill(&n1(), A, &mut Vec::new());
    nodes.exited(&n1(), 0);
    // The second fault finds no process: it holds the node down, but gets no evidence.
    assert!(emitted(|out| nodes.kill(&n1(), B, out)).0.is_empty());
    assert!(emitted(|out| drop(nodes.release(A, out))).1.is_empty());
    assert!(emitted(|out| nodes.start_missing(out)).1.is_empty());
    assert_eq!(emitted(|out| drop(nodes.release(B, out))).1, [1]);
    nodes.started(&n1(), 1);
    assert_eq!(nodes.exited(&n1(), 1), Some(ids(&[])));
}

#[test]
fn a_fault_healed_before_its_process_has_ended_keeps_its_evidence() {
    let mut nodes = running();
    nodes.kill(&n1(), A, &mut Vec::new());
    assert!(
        emitted(|out| drop(nodes.release(A, out))).1.is_empty(),
        "the old process has not exited"
    );
    assert!(nodes.unsettled()[0].contains("has not exited"));
    assert_eq!(nodes.exited(&n1(), 0), Some(ids(&[A])));
    assert_eq!(emitted(|out| nodes.start_if_free(&n1(), out)).1, [1]);
}

#[test]
fn a_pause_is_confirmed_once_and_only_to_the_faults_that_requested_it() {
    let mut nodes = running();
    assert_eq!(nodes.stopped(&n1(), 0), ids(&[]), "it was stopped from outside");
    assert_eq!(emitted(|out| nodes.continue_all(out)).0, [Continue]);
    assert!(nodes.unsettled()[0].contains("SIGCONT"));
    nodes.continued(&n1(), 0, &mut Vec::new());
    nodes.pause(&n1(), A, &mut Vec::new());
    assert_eq!(nodes.stopped(&n1(), 0), ids(&[A]));
    assert_eq!(nodes.stopped(&n1(), 0), ids(&[]));
    assert_eq!(emitted(|out| drop(nodes.release(A, out))).0, [Continue]);
    assert!(!nodes.unsettled().is_empty(), "the SIGCONT is unconfirmed");
    nodes.continued(&n1(), 0, &mut Vec::new());
    assert!(nodes.unsettled().is_empty());
    // A SIGSTOP that is confirmed only after the SIGCONT is not evidence.
    nodes.pause(&n1(), B, &mut Vec::new());
    nodes.release(B, &mut Vec::new());
    nodes.continued(&n1(), 0, &mut Vec::new());
    assert_eq!(nodes.stopped(&n1(), 0), ids(&[]));
}

#[test]
fn events_of_a_past_incarnation_are_ignored() {
    let mut nodes = running();
    assert_eq!(nodes.exited(&n1(), 0), Some(ids(&[])));
    assert_eq!(nodes.exited(&n1(), 0), None);
    nodes.start_missing(&mut Vec::new());
    nodes.started(&n1(), 0);
    assert!(!nodes.unsettled().is_empty(), "incarnation 1 has not started");
    assert!(!nodes.polled(&n1(), 0, &Report::NoStatus { serves: true }));
    assert_eq!(nodes.exited(&n1(), 0), None);
    nodes.started(&n1(), 1);
    assert!(nodes.polled(&n1(), 1, &Report::NoStatus { serves: true }));
}
