//! Per-fault counters of network effects: the evidence that a fault took effect.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use super::effect::FaultId;

macro_rules! counters {
    ($($(#[doc = $doc:literal])+ $name:ident),+ $(,)?) => {
        /// The effects of one fault so far. All counters are monotonic.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct FaultCounters {
            $($(#[doc = $doc])+ pub $name: u64,)+
            /// The first decrypted message, prefixed with its link.
            pub plaintext: Option<Arc<str>>,
        }

        impl std::ops::AddAssign for FaultCounters {
            fn add_assign(&mut self, other: FaultCounters) {
                $(self.$name += other.$name;)+
                self.plaintext = self.plaintext.take().or(other.plaintext);
            }
        }

        /// The atomic counters that the proxies update.
        #[derive(Debug, Default)]
        pub(super) struct LiveCounters {
            $(pub(super) $name: AtomicU64,)+
        }

        impl LiveCounters {
            pub(super) fn add_all(&self, counters: &FaultCounters) {
                $(LiveCounters::add(&self.$name, counters.$name);)+
            }

            fn snapshot(&self) -> FaultCounters {
                FaultCounters { $($name: self.$name.load(Relaxed),)+ plaintext: None }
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
    connections_half_open,
    /// Segment boundaries that were added.
    segments_split,
    /// Withheld messages that were delivered early, because the queue was full.
    messages_released_early,
    /// Key exchanges in which the public key was replaced.
    keys_substituted,
    /// Substituted keys that their receiver refused.
    keys_refused,
    /// Encrypted messages that the man in the middle decrypted.
    messages_decrypted,
    /// Bytes in which a bit was flipped.
    bytes_corrupted,
}

impl FaultCounters {
    /// Whether the fault affected any traffic. A substituted key does not count, as it may never
    /// have arrived.
    pub fn took_effect(&self) -> bool {
        FaultCounters { keys_substituted: 0, ..self.clone() } != FaultCounters::default()
    }
}

impl LiveCounters {
    pub(super) fn add(counter: &AtomicU64, n: u64) {
        counter.fetch_add(n, Relaxed);
    }
}

/// The counters of all faults of a run.
#[derive(Debug, Default)]
pub(super) struct CounterRegistry {
    by_fault: Mutex<BTreeMap<FaultId, Arc<LiveCounters>>>,
}

impl CounterRegistry {
    /// The counters of `fault`, created on first use.
    pub(super) fn of(&self, fault: FaultId) -> Arc<LiveCounters> {
        let mut by_fault = self.by_fault.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(by_fault.entry(fault).or_default())
    }

    pub(super) fn snapshot(&self, fault: FaultId) -> FaultCounters {
        let by_fault = self.by_fault.lock().unwrap_or_else(PoisonError::into_inner);
        by_fault.get(&fault).map(|live| live.snapshot()).unwrap_or_default()
    }
}
