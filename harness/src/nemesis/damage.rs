//! `damage`: a bit of what a node has on disk flips while the node is down.
//!
//! Disks do that now and then, and say nothing. A node may refuse to start with such a file, which is not
//! held against it: then the bit is put right, and the node started once more. What it must not do is use
//! data that was never written. Only for systems that promise as much (`notices_damage`).

use results::fault_group::Group;
use serde_json::{Map, Value as Json};
use workloads::random::Draw;

use super::targets::{choose, names};
use super::{Assumption, FaultAction, FaultKind, Need, Plan, Skip, View};

/// One node's disk.
pub const KINDS: &[&FaultKind] = &[&FaultKind {
    name: "damage-one",
    group: Some(Group::Damage),
    summary: "SIGKILL one node, flip a bit in its data files, restart it later",
    assumes: Some(Assumption::NoticesDamage),
    needs: Some(Need::OwnedDisks),
    plan,
}];

/// The parameter that fixes which bit of which file it is.
const PLACE: &str = "place";

fn plan(view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    let up: Vec<usize> = (0..view.nodes.len()).filter(|&node| view.nodes[node].up).collect();
    if up.is_empty() {
        return Err(Skip("no node is up".into()));
    }
    let targets = names(view, &choose(view, draw, up, 1));
    let place = draw.bits() >> 32;
    Ok(Plan::new(targets.clone(), FaultAction::Damage(targets, place)))
}

/// Adds the parameter that names the place.
pub(super) fn write(place: u64, params: &mut Map<String, Json>) {
    params.insert(PLACE.to_owned(), place.into());
}

/// The place that parameters name.
///
/// # Errors
/// What would be right.
pub(super) fn read(params: &Map<String, Json>) -> Result<Option<u64>, String> {
    match params.get(PLACE) {
        None => Ok(None),
        Some(place) => {
            let place = place.as_u64().ok_or("`place` must be a whole number from 0")?;
            Ok(Some(place))
        }
    }
}
