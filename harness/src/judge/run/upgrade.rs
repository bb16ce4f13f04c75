//! `upgrade`: a requested rollout reached every node.

use results::{Check, CheckVerdict, FaultEvent};

use crate::manifest::Manifest;
use crate::nemesis::upgrade::{BACK, FORWARD};

/// `None` if no upgrade was requested.
pub fn check(manifest: &Manifest, faults: &[FaultEvent]) -> Option<Check> {
    let scenario = &manifest.scenario;
    let target = scenario.upgrade_to.as_ref()?;
    let rollback = scenario.rollback.then_some((BACK, "the rollback".to_owned()));
    for (name, what) in [(FORWARD, format!("a switch to {target}"))].into_iter().chain(rollback) {
        let evidence = || faults.iter().filter(|it| it.fault == name).map(|it| &it.evidence);
        let members = manifest.members();
        let nodes = members.iter().map(|node| node.as_str());
        let missing: Vec<&str> =
            nodes.filter(|node| !evidence().any(|it| it["switched"] == *node)).collect();
        if !missing.is_empty() {
            let why = evidence().find_map(|it| it["reason"].as_str());
            let why = why.map(|why| format!(": {why}")).unwrap_or_default();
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
