//! Per-fault counters of network effects: the evidence that a fault took effect.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

pub use results::fault_log::FaultCounters;

use super::effect::FaultId;

macro_rules! counters {
    ($($name:ident)+) => {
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
                let mut counters = FaultCounters::default();
                $(counters.$name = self.$name.load(Relaxed);)+
                counters
            }
        }
    };
}

counters! {
    messages_dropped messages_delayed messages_duplicated messages_reordered messages_replayed
    messages_held bytes_held stall_ns connections_cut connections_refused dials_held
    connections_half_open segments_split messages_released_early keys_substituted keys_refused
    messages_decrypted bytes_corrupted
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
        by_fault.get(&fault).map_or_default(|live| live.snapshot())
    }
}
