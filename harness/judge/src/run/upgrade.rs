//! `upgrade`: a requested rollout reached every node.
//!
//! A run with `upgrade_to` that left a node on the old version has not tested the upgrade. The
//! check is then `unknown`, and likewise if a requested rollback is incomplete.

use cluster::manifest::Manifest;
use cluster::nemesis::kinds::upgrade::{BACK, FORWARD};
use protocol::NodeId;
use results::fault_log::FaultEvidence::Switched;
use results::{Check, CheckVerdict, FaultEvent};

/// `None` if no upgrade was requested.
pub fn check(manifest: &Manifest, faults: &[FaultEvent]) -> Option<Check> {
    let scenario = &manifest.scenario;
    let target = scenario.upgrade_to.as_ref()?;
    let rollback = scenario.rollback.then_some((BACK, "the rollback".to_owned()));
    for (name, what) in [(FORWARD, format!("a switch to {target}"))].into_iter().chain(rollback) {
        let events = || faults.iter().filter(|it| it.fault == name);
        let has_switched = |node: &NodeId| {
            events()
                .any(|it| matches!(it.observed(), Switched { switched, .. } if switched == *node))
        };
        let members = manifest.members();
        let missing =
            Vec::from_iter(members.iter().filter(|it| !has_switched(it)).map(NodeId::as_str));
        if !missing.is_empty() {
            let why = events().find_map(FaultEvent::skip_reason);
            let why = why.map_or_default(|why| format!(": {why}"));
            let reason = format!("{} did not complete {what}{why}", missing.join(", "));
            return Some(Check::new("upgrade", CheckVerdict::Unknown, reason));
        }
    }
    let back = if scenario.rollback { " and back" } else { "" };
    Some(Check::new(
        "upgrade",
        CheckVerdict::Valid,
        format!("all nodes switched to {target}{back}"),
    ))
}
