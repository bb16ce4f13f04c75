//! `damage`: silent corruption of a node's files while it is down.
//!
//! A node may refuse to run with such a file: the harness then undoes the damage and restarts it.
//! It must not serve data that was never written, or make the cluster lose acknowledged data.

use results::fault_group::Group;
use serde_json::{Map, Value as Json};
use workloads::random::Draw;

use crate::nemesis::targets::{choose, names};
use crate::nemesis::{Assumption, FaultAction, FaultKind, Hooks, Need, Plan, Skip, View};

/// A corruption of one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damage {
    pub kind: DamageKind,
    /// The seed for the file and the offset.
    pub place: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageKind {
    /// A bit flip in the first half of a file, which cannot be mistaken for a torn write.
    EarlyFlip,
    /// A bit flip anywhere in used data.
    Flip,
    /// A truncation anywhere in used data.
    Truncate,
}

const FLIP: &str = "damage-flip";
const TRUNCATE: &str = "damage-truncate";

const ONE: FaultKind = FaultKind {
    name: "damage-one",
    group: Some(Group::Damage),
    summary: "SIGKILL one node, flip a bit in its data files, restart it later",
    assumes: Some(Assumption::NoticesDamage),
    needs: Some(Need::OwnedDisks),
    plan: |view, draw| plan(view, draw, DamageKind::EarlyFlip),
    hooks: Hooks::NONE,
};

pub const KINDS: &[&FaultKind] = &[
    &ONE,
    &FaultKind {
        name: FLIP,
        summary: "SIGKILL one node, flip a bit anywhere in its used data, restart it later",
        assumes: Some(Assumption::Listed),
        plan: |view, draw| plan(view, draw, DamageKind::Flip),
        ..ONE
    },
    &FaultKind {
        name: TRUNCATE,
        summary: "SIGKILL one node, truncate one of its data files, restart it later",
        assumes: Some(Assumption::Listed),
        plan: |view, draw| plan(view, draw, DamageKind::Truncate),
        ..ONE
    },
];

/// The parameter that selects the file and the offset.
const PLACE: &str = "place";

fn plan(view: &View<'_>, draw: &mut Draw, kind: DamageKind) -> Result<Plan, Skip> {
    let up: Vec<usize> = (0..view.nodes.len()).filter(|&node| view.nodes[node].up).collect();
    if up.is_empty() {
        return Err(Skip("no node is up".into()));
    }
    let targets = names(view, &choose(view, draw, up, 1));
    let place = draw.bits() >> 32;
    Ok(Plan::new(targets.clone(), FaultAction::Damage(targets, Damage { kind, place })))
}

/// Decodes the damage of the named fault; `None` if `place` is missing.
///
/// # Errors
/// `place` is not a non-negative integer.
pub(crate) fn read(name: &str, params: &Map<String, Json>) -> Result<Option<Damage>, String> {
    let kind = match name {
        FLIP => DamageKind::Flip,
        TRUNCATE => DamageKind::Truncate,
        _ => DamageKind::EarlyFlip,
    };
    match params.get(PLACE) {
        None => Ok(None),
        Some(place) => {
            let place = place.as_u64().ok_or("`place` must be a whole number from 0")?;
            Ok(Some(Damage { kind, place }))
        }
    }
}
