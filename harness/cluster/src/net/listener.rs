//! The TCP listeners that stand in for a peer in a node's proxy namespace (see [`super::netns`]).
//!
//! A listener is open while the peer listens on that port, so that a closed port refuses
//! connections. It is also open while either link is blocked: it then drops SYNs, so that a connect
//! times out whether or not the peer is alive.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddrV4;
use std::os::fd::AsFd as _;
use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use super::firewall::Filtered;
use super::limits;
use super::links::Published;
use super::netns::NetNamespace;
use super::proxy::Proxy;
use super::socket_filter::drop_incoming;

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

/// Why a port needs a listener.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    None,
    /// The peer listens.
    Accept,
    /// It does not, but a link is blocked.
    DropSyns,
}

type Table = watch::Receiver<Arc<Published>>;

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
        let mut table = proxy.shared.table.subscribe();
        loop {
            while self.need(&mut table) == Need::None {
                self.changed(&mut table).await;
            }
            let listener = match self.listen(&mut table).await {
                Ok(listener) => listener,
                Err(error) => {
                    super::descriptors::note(&error);
                    tracing::warn!(address = %self.address, %error, "cannot listen on a peer's address");
                    tokio::time::sleep(limits::ACCEPT_RETRY).await;
                    continue;
                }
            };

            let port = self.address.port();
            let follow = async {
                while let need @ (Need::Accept | Need::DropSyns) = self.need(&mut table) {
                    listener.set_open(need == Need::Accept);
                    let _stand_in = (need == Need::Accept).then(|| StandIn::new(&peer, port));
                    self.changed(&mut table).await;
                }
            };
            tokio::select! {
                biased;
                () = follow => {}
                () = Arc::clone(&proxy).accept(&listener) => return,
            }
        }
    }

    async fn listen(&mut self, table: &mut Table) -> io::Result<Filtered<TcpListener>> {
        let socket = self.netns.bind_listener(self.address).await?;
        // The filter precedes listen(2), so that a dead peer never seems to accept.
        let is_open = self.need(table) == Need::Accept;
        if !is_open {
            drop_incoming(socket.as_fd(), true)?;
        }
        Ok(self.proxy.filter(socket.listen(limits::BACKLOG)?, is_open))
    }

    fn need(&mut self, table: &mut Table) -> Need {
        let Proxy { shared, forward, reverse, .. } = &*self.proxy;
        let table = table.borrow_and_update();
        let is_blocked = [forward, reverse].iter().any(|it| table.dropped_by[it.index].is_some());
        let can_drop = || shared.firewall.is_supported() && shared.firewall.failure().is_none();

        if self.ports.borrow_and_update().contains(&self.address.port()) {
            Need::Accept
        } else if is_blocked && can_drop() {
            Need::DropSyns
        } else {
            Need::None
        }
    }

    async fn changed(&mut self, table: &mut Table) {
        // `self` keeps both senders alive.
        tokio::select! {
            _ = self.ports.changed() => {}
            _ = table.changed() => {}
        }
    }
}
