//! Routes to nodes: over loopback, or into their network namespaces.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use tokio::net::{TcpSocket, TcpStream};

use super::limits;
use super::netns::NetNamespace;

/// A route to one port of a node.
#[derive(Clone, Debug)]
pub(super) enum Route {
    Loopback(SocketAddr),
    /// Into the node's namespace, with the source address of a peer or of the clients.
    Namespace {
        netns: Arc<NetNamespace>,
        from: Ipv4Addr,
        port: u16,
    },
}

/// The segment that a node gets when a socket is dropped. It applies from before the connect,
/// because the node may already have accepted a dial that is cancelled.
#[derive(Clone, Copy, Debug)]
pub(super) enum OnDrop {
    Fin,
    Reset,
}

/// A route to a node that bypasses all faults.
#[derive(Clone, Debug)]
pub struct DirectRoute(pub(super) Route);

impl DirectRoute {
    /// Connects to the node. Dropping the socket sends a FIN, unless it has unread data.
    ///
    /// # Errors
    /// The connection is refused or times out.
    pub async fn connect(&self) -> io::Result<TcpStream> {
        self.0.dial(OnDrop::Fin).await
    }

    /// The addresses of [`DirectRoute::ports`].
    pub fn listeners(&self) -> BTreeSet<SocketAddr> {
        match &self.0 {
            Route::Loopback(_) => BTreeSet::new(),
            Route::Namespace { netns, .. } => netns.listeners(),
        }
    }

    /// The TCP ports on which the node listens. Always empty without a network namespace.
    pub fn ports(&self) -> BTreeSet<u16> {
        match &self.0 {
            Route::Loopback(_) => BTreeSet::new(),
            Route::Namespace { netns, .. } => netns.ports().borrow().clone(),
        }
    }
}

impl Route {
    /// The destination address.
    pub(super) fn address(&self) -> SocketAddr {
        match self {
            Route::Loopback(address) => *address,
            Route::Namespace { netns, port, .. } => SocketAddr::from((netns.address, *port)),
        }
    }

    /// Connects with `TCP_NODELAY` and a timeout.
    pub(super) async fn dial(&self, on_drop: OnDrop) -> io::Result<TcpStream> {
        self.connect(on_drop).await.inspect_err(super::descriptors::note)
    }

    async fn connect(&self, on_drop: OnDrop) -> io::Result<TcpStream> {
        let socket = match self {
            Route::Namespace { netns, from, .. } => netns.client_socket(*from).await?,
            Route::Loopback(SocketAddr::V4(_)) => TcpSocket::new_v4()?,
            Route::Loopback(SocketAddr::V6(_)) => TcpSocket::new_v6()?,
        };

        if let OnDrop::Reset = on_drop {
            socket.set_zero_linger()?;
        }
        socket.set_nodelay(true)?;
        tokio::time::timeout(limits::DIAL_TIMEOUT, socket.connect(self.address())).await?
    }
}
