//! The excuses for crashes.

use cluster::host::guardian::ExitStatus;
use protocol::NodeId;

use super::simulator::plan;
use crate::coordinator::phases::Phase;
use crate::coordinator::{Coordinator, ExitRule};

#[test]
fn only_a_deliberate_exit_has_an_excuse() {
    let (allowed, other) = (NodeId::new("n1"), NodeId::new("n2"));
    let mut coordinator = Coordinator::new(plan(1, 10, None));
    coordinator.begin(0);
    coordinator.exits.plan.rules.insert(allowed.clone(), ExitRule::may_exit());

    // For an abort, and for a segmentation fault.
    let excused = |coordinator: &Coordinator, node: &NodeId| {
        let statuses = [6, 11].map(|signal| ExitStatus::Signal { signal, core: false });
        statuses.map(|it| coordinator.excuse_for_crash(node, it, &[], true).is_some())
    };
    assert_eq!(excused(&coordinator, &other), [true, false], "before the cluster has served");

    coordinator.phase = Phase::Closing;
    assert_eq!(excused(&coordinator, &allowed), [true, false]);
    assert_eq!(excused(&coordinator, &other), [false, false]);
}
