//! The ways in which a node can violate the node contract, the protocol between nodes and the
//! harness (`node/protocol/PROTOCOL.md`).
//!
//! A run records the kind of a breach, so that `whitewater conform` can tell which of its rules
//! failed.

use protocol::lockstep::Breach;
use serde::{Deserialize, Serialize};

/// The part of the node contract that a breach violates. `conform` has a rule for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BreachKind {
    /// Output that is unparsable or too long, or a reply of the wrong form.
    Malformed,
    /// A wrong `src` or `dest`.
    Addressing,
    InReplyTo,
    /// Traffic between peers that lacks the declared `peer_framing`.
    Framing,
    Init,
    Hello,
    Status,
    /// A lockstep step that does not end with its `idle`.
    Idle,
    /// Wake-ups that keep virtual time from advancing.
    Wake,
    /// Output after `halt_after`.
    Halt,
    Nondeterministic,
}

impl From<&Breach> for BreachKind {
    fn from(breach: &Breach) -> BreachKind {
        match breach {
            Breach::NotALine { .. } | Breach::LineTooLong | Breach::AnswerTooLong { .. } => {
                Self::Malformed
            }
            Breach::ForgedSource { .. } | Breach::UnknownDestination { .. } => Self::Addressing,
            Breach::AnswersNothing { .. } => Self::InReplyTo,
            Breach::NoInitOk { .. } => Self::Init,
            Breach::NoAnswer { .. }
            | Breach::EndOfOutput { .. }
            | Breach::AfterIdle { .. }
            | Breach::WrongStep { .. } => Self::Idle,
            Breach::WakesInThePast { .. } => Self::Wake,
            Breach::AfterHalt { .. } => Self::Halt,
            Breach::Differs { .. } => Self::Nondeterministic,
        }
    }
}
