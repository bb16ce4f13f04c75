//! The state that all tasks of the network share: links, rules, open connections and counters.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use protocol::NodeId;
use tokio::sync::{mpsc, oneshot, watch};

use super::counters::CounterRegistry;
use super::effect::{FaultId, Link};
use super::firewall::Firewall;
use super::io_threads::IoThreads;
use super::limits;
use super::links::{LinkState, Published};
use super::mitm::Mitm;
use super::record::MessageRecord;
use super::senders::SenderSet;
use super::tap::{Rewrite, Tap};

/// A peer stream that does not follow the system's declared framing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FramingBreach {
    /// The link whose sender breached the framing.
    pub link: Link,
    /// A description of the breach.
    pub problem: String,
}

pub(super) struct Shared {
    /// Empty if the nodes are on loopback.
    pub(super) namespaces: BTreeMap<NodeId, Arc<super::netns::NetNamespace>>,
    pub(super) clock: Box<dyn Fn() -> u64 + Send + Sync>,
    pub(super) sink: Option<mpsc::Sender<MessageRecord>>,
    pub(super) table: watch::Sender<Arc<Published>>,
    pub(super) links: BTreeMap<Link, Arc<LinkState>>,
    pub(super) open: OpenConnections,
    pub(super) counters: Arc<CounterRegistry>,
    pub(super) firewall: Arc<Firewall>,
    pub(super) mitm: Mutex<Mitm>,
    pub(super) breaches: Mutex<Vec<FramingBreach>>,
    pub(super) senders: SenderSet,
    pub(super) io_threads: IoThreads,
    pub(super) tap: OnceLock<Arc<dyn Tap>>,
    pub(super) rewrite: OnceLock<Rewrite>,
}

impl Shared {
    /// The forward and the reverse link between these endpoints.
    pub(super) fn pair(
        &self,
        from: &NodeId,
        to: &NodeId,
    ) -> Option<(Arc<LinkState>, Arc<LinkState>)> {
        let forward = Link { from: from.clone(), to: to.clone() };
        let reverse = forward.reversed();
        Some((Arc::clone(self.links.get(&forward)?), Arc::clone(self.links.get(&reverse)?)))
    }

    /// The first fault that cuts one of the two links.
    pub(super) fn cut_by(&self, forward: &LinkState, reverse: &LinkState) -> Option<FaultId> {
        let table = self.table.borrow();
        table.rules(forward.index).cut_by().or_else(|| table.rules(reverse.index).cut_by())
    }

    /// Waits until none of `links` is blocked. Calls `on_block` the first time that it finds a
    /// blocked link.
    pub(super) async fn unblocked(&self, links: &[&LinkState], mut on_block: impl FnMut(FaultId)) {
        let mut table = self.table.subscribe();
        let mut seen = false;
        loop {
            let blocked_by = {
                let now = table.borrow_and_update();
                links.iter().find_map(|link| now.rules(link.index).blocked_by())
            };
            let Some(fault) = blocked_by else { return };
            if !seen {
                on_block(fault);
                seen = true;
            }
            if table.changed().await.is_err() {
                return;
            }
        }
    }

    /// Notes that a sender breached its declared framing.
    pub(super) fn breach(&self, link: &Link, problem: String) {
        tracing::warn!(%link, problem, "peer stream breaches its declared framing");
        let mut breaches = self.breaches.lock().unwrap_or_else(PoisonError::into_inner);
        if breaches.len() < limits::BREACHES_MAX {
            breaches.push(FramingBreach { link: link.clone(), problem });
        }
    }
}

/// Why a connection was ended by the harness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CutReason {
    /// A fault cut the connection.
    Fault,
    /// A half-open fault resets only the sender's end. `link` is the index of the affected link.
    HalfOpen { fault: FaultId, link: usize },
    /// The network shuts down.
    Shutdown,
}

/// The registry of open connections, through which they are cut.
#[derive(Debug, Default)]
pub(super) struct OpenConnections {
    state: Mutex<OpenState>,
}

#[derive(Debug, Default)]
struct OpenState {
    next: u64,
    closed: bool,
    by_id: BTreeMap<u64, OpenConnection>,
}

#[derive(Debug)]
struct OpenConnection {
    forward: Arc<LinkState>,
    reverse: Arc<LinkState>,
    cut: oneshot::Sender<CutReason>,
}

/// A connection's entry in [`OpenConnections`]. Dropping it removes the entry.
pub(super) struct Registration {
    shared: Arc<Shared>,
    id: u64,
    /// Resolves when the connection is to be cut.
    pub(super) cut: oneshot::Receiver<CutReason>,
}

impl Registration {
    /// Registers a connection; `None` if the network is shutting down.
    pub(super) fn new(
        shared: &Arc<Shared>,
        forward: &Arc<LinkState>,
        reverse: &Arc<LinkState>,
    ) -> Option<Self> {
        let (sender, cut) = oneshot::channel();
        let mut state = shared.open.lock();
        if state.closed {
            return None;
        }
        let id = state.next;
        state.next += 1;
        let entry = OpenConnection {
            forward: Arc::clone(forward),
            reverse: Arc::clone(reverse),
            cut: sender,
        };
        state.by_id.insert(id, entry);
        drop(state);
        Some(Registration { shared: Arc::clone(shared), id, cut })
    }

    /// Removes the entry. Returns `false` if the connection was already cut.
    pub(super) fn withdraw(&self) -> bool {
        self.shared.open.lock().by_id.remove(&self.id).is_some()
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.withdraw();
    }
}

impl OpenConnections {
    fn lock(&self) -> std::sync::MutexGuard<'_, OpenState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Cuts the connections whose pair of links satisfies `chosen`, and returns their number.
    pub(super) fn cut(
        &self,
        why: CutReason,
        chosen: impl Fn(&LinkState, &LinkState) -> bool,
    ) -> usize {
        let mut state = self.lock();
        let ids: Vec<u64> = state
            .by_id
            .iter()
            .filter(|(_, open)| chosen(&open.forward, &open.reverse))
            .map(|(&id, _)| id)
            .collect();
        let taken = ids.iter().filter_map(|id| state.by_id.remove(id));
        taken.filter_map(|open| open.cut.send(why).ok()).count()
    }

    /// Cuts all connections, and refuses further registrations.
    pub(super) fn close(&self) {
        let mut state = self.lock();
        state.closed = true;
        for (_, open) in std::mem::take(&mut state.by_id) {
            // The connection's task may have ended already.
            let _ = open.cut.send(CutReason::Shutdown);
        }
    }
}
