//! The TCP listeners that stand in for a peer in a node's proxy namespace (see [`super::netns`]).
//!
//! A listener is open only while the peer listens on that port. While either link is blocked, a
//! socket filter drops incoming SYNs, so that a connect times out as in a real partition.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;
use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use super::counters::LiveCounters;
use super::limits;
use super::netns::NetNamespace;
use super::proxy::Proxy;
use super::socket_filter::{drop_incoming, drops};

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
    /// Runs a [`ProxyListener`] for each declared port, and for any other while the peer listens on
    /// it.
    pub(super) async fn run(mut self) {
        let (mut tasks, mut open) = (JoinSet::new(), BTreeMap::<u16, AbortHandle>::new());
        loop {
            let mut wanted = self.declared.clone();
            // Without sock_diag, the set contains every port. Then only the declared ports get
            // listeners.
            let is_known = |ports: &&BTreeSet<u16>| ports.len() < usize::from(u16::MAX);
            wanted.extend(
                Some(&*self.ports.borrow_and_update()).filter(is_known).into_iter().flatten(),
            );
            open.extract_if(.., |port, _| !wanted.contains(port)).for_each(|(_, it)| it.abort());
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
    /// Opens and closes the listener whenever the peer does.
    async fn run(mut self) {
        let port = self.address.port();
        loop {
            if self.ports.wait_for(|ports| ports.contains(&port)).await.is_err() {
                return;
            }
            match self.netns.listen(self.address).await {
                Ok(listener) => {
                    let _stand_in = StandIn::new(&self.peer, port);
                    let has_closed = async {
                        let _ = self.ports.wait_for(|ports| !ports.contains(&port)).await;
                    };
                    tokio::select! {
                        () = Arc::clone(&self.proxy).accept(&listener) => return,
                        () = self.proxy.filter_while_blocked(&listener) => return,
                        () = has_closed => {}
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
}

impl Proxy {
    /// Drops the listener's SYNs while either link is blocked, and counts them.
    async fn filter_while_blocked(&self, listener: &TcpListener) {
        let mut table = self.shared.table.subscribe();
        let (mut filtered_by, mut counted) = (None, 0);
        loop {
            let dropped = drops(listener).unwrap_or(counted);
            if let Some(fault) = filtered_by {
                let new = dropped.wrapping_sub(counted).into();
                LiveCounters::add(&self.shared.counters.of(fault).dials_held, new);
            }
            counted = dropped;
            let blocked_by = {
                let now = table.borrow_and_update();
                [&self.forward, &self.reverse]
                    .iter()
                    .find_map(|link| now.rules(link.index).blocked_by())
            };
            if blocked_by.is_some() != filtered_by.is_some() {
                drop_incoming(listener, blocked_by.is_some());
            }
            filtered_by = blocked_by;
            tokio::select! {
                changed = table.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(limits::DROPPED_SYN_POLL), if filtered_by.is_some() => {}
            }
        }
    }
}
