//! The TCP listeners that stand in for a peer in a node's proxy namespace (see [`super::netns`]).
//!
//! A listener is open while the peer listens on that port, so that a closed port refuses
//! connections. It is also open while either link is blocked: it then drops SYNs, so that a connect
//! times out whether or not the peer is alive.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddrV4;
use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use super::limits;
use super::netns::NetNamespace;
use super::proxy::Proxy;

/// The listeners for all TCP ports of one peer.
pub(super) struct PeerListeners {
    /// Creates the proxy to a port of the peer.
    pub(super) proxy: Box<dyn Fn(u16) -> Proxy + Send>,
    /// The namespace of the dialling node.
    pub(super) netns: Arc<NetNamespace>,
    pub(super) peer: Arc<NetNamespace>,
    /// The ports on which the peer listens.
    pub(super) ports: watch::Receiver<BTreeSet<u16>>,
    /// The ports of the system file.
    pub(super) declared: BTreeSet<u16>,
}

impl PeerListeners {
    /// Runs a [`ProxyListener`] for each declared port, and for any other on which the peer listens
    /// or recently did.
    pub(super) async fn run(mut self) {
        let (mut tasks, mut open) = (JoinSet::new(), BTreeMap::<u16, AbortHandle>::new());
        let mut closed = VecDeque::new();
        loop {
            let mut wanted = self.declared.clone();
            // Without sock_diag, the set contains every port. Then only the declared ports get
            // listeners.
            let is_known = |ports: &&BTreeSet<u16>| ports.len() < usize::from(u16::MAX);
            wanted.extend(
                Some(&*self.ports.borrow_and_update()).filter(is_known).into_iter().flatten(),
            );

            closed.retain(|port| !wanted.contains(port));
            for port in open.keys().filter(|port| !wanted.contains(port)) {
                if !closed.contains(port) {
                    closed.push_back(*port);
                }
            }
            for port in closed.drain(..closed.len().saturating_sub(limits::CLOSED_PORTS_KEPT)) {
                open.remove(&port).inspect(AbortHandle::abort);
            }

            for port in wanted {
                open.entry(port).or_insert_with(|| {
                    let listener = ProxyListener {
                        proxy: Arc::new((self.proxy)(port)),
                        netns: Arc::clone(&self.netns),
                        peer: Arc::clone(&self.peer),
                        address: SocketAddrV4::new(self.peer.address, port),
                        ports: self.ports.clone(),
                    };
                    tasks.spawn(listener.run())
                });
            }
            while tasks.try_join_next().is_some() {}
            if self.ports.changed().await.is_err() {
                return;
            }
        }
    }
}

/// The listener for one port of a peer.
struct ProxyListener {
    proxy: Arc<Proxy>,
    netns: Arc<NetNamespace>,
    peer: Arc<NetNamespace>,
    address: SocketAddrV4,
    ports: watch::Receiver<BTreeSet<u16>>,
}

/// Counts a listener among the open ones of a peer's port, until it is dropped.
struct StandIn<'a>(&'a NetNamespace, u16);

impl StandIn<'_> {
    fn new(peer: &NetNamespace, port: u16) -> StandIn<'_> {
        peer.stand_ins.send_modify(|it| *it.open.entry(port).or_default() += 1);
        StandIn(peer, port)
    }
}

impl Drop for StandIn<'_> {
    fn drop(&mut self) {
        self.0.stand_ins.send_modify(|it| *it.open.entry(self.1).or_insert(1) -= 1);
    }
}

impl ProxyListener {
    /// Opens and closes the listener as the peer's ports and the links change.
    async fn run(mut self) {
        let (proxy, peer) = (Arc::clone(&self.proxy), Arc::clone(&self.peer));
        loop {
            self.until_needed(true).await;
            match self.netns.listen(self.address).await {
                Ok(listener) => {
                    let listener = proxy.filter(listener);
                    let _stand_in = StandIn::new(&peer, self.address.port());
                    tokio::select! {
                        biased;
                        () = self.until_needed(false) => {}
                        () = Arc::clone(&proxy).accept(&listener) => return,
                    }
                }
                Err(error) => {
                    super::descriptors::note(&error);
                    tracing::warn!(address = %self.address, %error, "cannot listen on a peer's address");
                    tokio::time::sleep(limits::ACCEPT_RETRY).await;
                }
            }
        }
    }

    /// Waits until the listener is needed, or with `false`, until it no longer is.
    async fn until_needed(&mut self, awaited: bool) {
        let Proxy { shared, forward, reverse, .. } = &*self.proxy;
        let mut table = shared.table.subscribe();
        loop {
            let is_listening = self.ports.borrow_and_update().contains(&self.address.port());
            let is_blocked = table.borrow_and_update().blocked_by(&[forward, reverse]).is_some();
            if (is_listening || is_blocked) == awaited {
                return;
            }

            // `self` keeps both senders alive.
            tokio::select! {
                _ = self.ports.changed() => {}
                _ = table.changed() => {}
            }
        }
    }
}
