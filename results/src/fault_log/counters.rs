//! The evidence of a link fault: counters of the traffic that it affected.

use serde::{Deserialize, Serialize};

macro_rules! counters {
    ($($(#[$attribute:meta])+ $name:ident),+ $(,)?) => {
        /// The effects of one fault so far. All counters are monotonic.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub struct FaultCounters {
            $($(#[$attribute])+ pub $name: u64,)+
            /// The first decrypted message, prefixed with its link.
            pub plaintext: Option<String>,
        }

        impl std::ops::AddAssign for FaultCounters {
            fn add_assign(&mut self, other: FaultCounters) {
                $(self.$name += other.$name;)+
                self.plaintext = self.plaintext.take().or(other.plaintext);
            }
        }
    };
}

counters! {
    /// Messages that never arrived.
    messages_dropped,
    /// Messages that arrived late by a random delay.
    messages_delayed,
    /// Messages that arrived twice.
    messages_duplicated,
    /// Messages that later ones were allowed to overtake.
    messages_reordered,
    /// Messages of which a copy arrived later.
    messages_replayed,
    /// Messages, or chunks of an opaque stream, that were blocked or withheld.
    messages_held,
    /// The size of the held messages.
    bytes_held,
    /// How long held data waited, in nanoseconds. The proxies report the sum over their blocked
    /// flows, and the router the maximum.
    stall_ns,
    /// Connections that were reset.
    connections_cut,
    /// Connections that were refused at once.
    connections_refused,
    /// Dials that had to wait; where SYNs are dropped, each retransmission counts.
    dials_held,
    /// Connections of which only one end was reset.
    #[serde(skip_serializing_if = "is_zero")]
    connections_half_open,
    /// Segment boundaries that were added.
    #[serde(skip_serializing_if = "is_zero")]
    segments_split,
    /// Withheld messages that were delivered early, because the queue was full.
    #[serde(skip_serializing_if = "is_zero")]
    messages_released_early,
    /// Key exchanges in which the public key was replaced.
    #[serde(skip_serializing_if = "is_zero")]
    keys_substituted,
    /// Substituted keys that their receiver refused.
    #[serde(skip_serializing_if = "is_zero")]
    keys_refused,
    /// Encrypted messages that the man in the middle decrypted.
    #[serde(skip_serializing_if = "is_zero")]
    messages_decrypted,
    /// Bytes in which a bit was flipped.
    #[serde(skip_serializing_if = "is_zero")]
    bytes_corrupted,
}

impl FaultCounters {
    /// Whether the fault affected any traffic. A substituted key does not count, as it may never
    /// have arrived.
    pub fn took_effect(&self) -> bool {
        FaultCounters { keys_substituted: 0, ..self.clone() } != FaultCounters::default()
    }
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}
