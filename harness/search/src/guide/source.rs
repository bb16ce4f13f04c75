//! The sources of the guided search's states, and their weights.

use serde::{Deserialize, Serialize};

/// A source of states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Signal {
    /// Traces or status samples, faults and assertions.
    Protocol,
    /// Like `Protocol`, with two conditions per state.
    ProtocolPair,
    /// No run reaches states of these two, but stored corpora have some.
    Log,
    Message,
    CrashPoint,
    /// Code that the workload has reached.
    Site,
}

impl Signal {
    /// Its relative share of the forks.
    pub(super) fn weight(self) -> f64 {
        match self {
            Signal::Site => 12.0,
            Signal::Protocol => 6.0,
            Signal::ProtocolPair => 3.0,
            Signal::CrashPoint => 1.0,
            Signal::Log | Signal::Message => 0.0,
        }
    }
}
