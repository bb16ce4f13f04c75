//! The released rule for evidence that has no [`super::FaultEvidence`], which other programs write.

use super::FaultEvent;
use crate::fault_group::Group;

pub(super) fn shows_effect(event: &FaultEvent) -> bool {
    let is_preparation = match event.group() {
        Some(Group::Damage | Group::Restart) => event.evidence.get("node").is_some(),
        Some(Group::Upgrade) => event.evidence.get("switched").is_none(),
        _ => false,
    };
    !is_preparation && !event.evidence.is_null() && event.evidence["effective"] != false
}
