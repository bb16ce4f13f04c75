//! The checks of all families: the safety properties of consensus.
//!
//! Source: C. Cachin, R. Guerraoui and L. Rodrigues, "Introduction to Reliable and Secure
//! Distributed Programming" (2011), chapter 5, applied to each slot. Finality is the property that
//! the book calls integrity.

mod agreement;
mod finality;
#[cfg(test)]
mod tests;
mod validity;

use super::{EventKind, Property};

/// Agreement, validity and finality.
pub const SHARED: &[Property] = &[agreement::PROPERTY, validity::PROPERTY, finality::PROPERTY];

pub(super) const EVENTS: &[EventKind] = &[
    EventKind::new("start", "starts"),
    EventKind::new("propose", "proposes {value}[ for slot {slot}]"),
    EventKind::new("decide", "decides {value} for slot {slot}[, signed by {signers}]"),
    EventKind::new("revert", "gives up its decisions from slot {slot} on").counted_as("reverts"),
];
