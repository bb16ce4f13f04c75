//! Changes the time of each kill from its injection to the actual exit of the process.
//!
//! After the injection, a node keeps running until it reaches its crash point or, in real time,
//! until the signal is delivered.

use std::collections::{BTreeMap, HashMap};

use protocol::NodeId;

use crate::fault_group::Group;
use crate::fault_log::FaultEvidence::{CrashedAgain, DataRefused, Killed, Refused, Terminated};
use crate::marks::RunTimes;
use crate::{FaultEvent, FaultOp, RunDir};

/// Set in the `params` of a kill after which its target kept running.
pub(super) const SURVIVED: &str = "survived";

/// The fault log in time order, with each kill at the time at which it took effect.
pub(super) fn effective_faults(run: &RunDir, clock: &RunTimes) -> Vec<FaultEvent> {
    let log = crate::fault_log::read_fault_log(&run.faults());
    let log = log.map_or_default(|log| log.records);
    let mut confirmed = HashMap::new();
    for event in &log {
        if let Killed { node, .. } = event.observed() {
            confirmed.entry((event.id, node)).or_insert(event.time);
        }
    }
    let mut faults = Vec::new();
    for event in &log {
        if !is_kill(event) {
            let time = reported_exit(event, clock).unwrap_or(event.time);
            faults.push(FaultEvent { time, ..event.clone() });
            continue;
        }
        let mut outcomes: BTreeMap<(u64, bool), Vec<NodeId>> = BTreeMap::new();
        for node in &event.targets {
            let outcome = match confirmed.get(&(event.id, node.clone())) {
                Some(&at) => (clock.exit_in(node, &(event.time..=at)).unwrap_or(at), false),
                None => (event.time, !clock.is_estimated() && !clock.is_down(node, event.time)),
            };
            outcomes.entry(outcome).or_default().push(node.clone());
        }
        for ((time, has_survived), targets) in outcomes {
            let mut kill = FaultEvent { time, targets, ..event.clone() };
            kill.params.extend(has_survived.then(|| (SURVIVED.to_owned(), true.into())));
            faults.push(kill);
        }
    }
    faults.sort_by_key(|event| event.time);
    faults
}

pub(super) fn is_kill(event: &FaultEvent) -> bool {
    event.op == FaultOp::Inject
        && (matches!(Group::of_fault(&event.fault), Some(Group::Kill | Group::Damage))
            || matches!(&*event.fault, "restart-crash" | "restart-empty" | "restart-stale"))
}

/// The actual time of the exit that an `evidence` event reports. The event itself may be recorded
/// as late as the restart.
fn reported_exit(event: &FaultEvent, clock: &RunTimes) -> Option<u64> {
    match event.observed() {
        CrashedAgain { crashed, incarnation } => {
            clock.lifetimes(&crashed).find(|(number, ..)| *number == incarnation)?.2
        }
        _ if clock.is_estimated() => None,
        Killed { node, .. }
        | Terminated { terminated: node, .. }
        | Refused { refused_by: node, .. }
        | DataRefused { refused_by: node, .. } => {
            clock.lifetimes(&node).take_while(|(_, start, _)| *start < event.time).last()?.2
        }
        _ => None,
    }
}
