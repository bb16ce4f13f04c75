//! Drops the TCP segments of blocked links, in real time.
//!
//! A proxy that merely stopped forwarding would still acknowledge data and keepalive probes, so no
//! timeout of a node would expire. Each socket of a proxy faces one node, and stands in for a peer.
//! While a->b is blocked, the socket that faces a drops its incoming segments, and the socket that
//! faces b its outgoing ones. The nodes' own TCP then retransmits, backs off and gives up, as it does
//! behind a real firewall.
//!
//! Dropping outgoing segments needs a routing rule. Without one, as on the host's loopback, the
//! socket that faces b drops its incoming segments instead. Then b gets no ACKs either, but the data
//! that it sends before its first retransmission does not reach a.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, RawFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use nix::sys::socket::{setsockopt, sockopt};
use tokio::net::{TcpListener, TcpStream};

use super::counters::{CounterRegistry, LiveCounters};
use super::effect::FaultId;
use super::limits;
use super::links::{LinkState, Published};
use super::socket_filter::{drop_incoming, drop_outgoing, drops};

/// The proxies' TCP sockets, and the link table that applies to them.
pub(super) struct Firewall {
    counters: Arc<CounterRegistry>,
    support: Support,
    state: Mutex<State>,
}

/// The segments that this host lets the proxies drop.
pub(super) enum Support {
    /// None, for this reason.
    None(String),
    Incoming,
    IncomingAndOutgoing,
}

struct State {
    table: Arc<Published>,
    sockets: BTreeMap<RawFd, Socket>,
    /// Why a blocked link kept acknowledging, if one did.
    failure: Option<String>,
}

struct Socket {
    /// The indexes of the links from and to the node that it faces.
    from_node: usize,
    to_node: usize,
    role: Role,
    /// The fault to which its drops are attributed.
    dropped_by: Option<FaultId>,
    drops_incoming: bool,
    drops_outgoing: bool,
    /// Its drop counter, as far as it is accounted for.
    counted: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Connection,
    Listener,
    /// A listener for a port that the peer has closed. It exists only to keep the kernel from
    /// refusing connections through a partition, so it never accepts one.
    ClosedPort,
}

/// A socket that obeys the link table, until it is dropped or released.
pub(super) struct Filtered<S> {
    // Fields are dropped in order, so the firewall never sees a closed descriptor.
    entry: Entry,
    socket: S,
}

struct Entry {
    firewall: Arc<Firewall>,
    fd: RawFd,
}

impl Firewall {
    pub(super) fn new(
        table: Arc<Published>,
        counters: Arc<CounterRegistry>,
        support: Support,
    ) -> Firewall {
        let state = Mutex::new(State { table, sockets: BTreeMap::new(), failure: None });
        Firewall { counters, support, state }
    }

    pub(super) fn is_supported(&self) -> bool {
        !matches!(self.support, Support::None(_))
    }

    /// Filters a connection to the node that sends on `from_node` and receives on `to_node`.
    pub(super) fn connection(
        self: &Arc<Self>,
        socket: TcpStream,
        from_node: &LinkState,
        to_node: &LinkState,
    ) -> Filtered<TcpStream> {
        // An accepted socket inherits a filter that its listener got during the handshake.
        let _ = drop_incoming(socket.as_fd(), false);
        self.add(socket, Socket::new(from_node, to_node, Role::Connection))
    }

    /// Filters a listener. It drops SYNs while either link is blocked, because a handshake needs
    /// both. Unless the peer's port `is_open`, it must already be dropping them.
    pub(super) fn listener(
        self: &Arc<Self>,
        socket: TcpListener,
        from_node: &LinkState,
        to_node: &LinkState,
        is_open: bool,
    ) -> Filtered<TcpListener> {
        let state = Socket::new(from_node, to_node, Role::of_port(is_open));
        self.add(socket, Socket { drops_incoming: !is_open, ..state })
    }

    fn add<S: AsFd>(self: &Arc<Self>, socket: S, mut state: Socket) -> Filtered<S> {
        let State { table, sockets, failure } = &mut *self.lock();
        if let Err(why) = self.update(socket.as_fd(), &mut state, table) {
            failure.get_or_insert(why);
        }

        let fd = socket.as_fd().as_raw_fd();
        sockets.insert(fd, state);
        Filtered { entry: Entry { firewall: Arc::clone(self), fd }, socket }
    }

    /// Applies a table to all sockets.
    pub(super) fn apply(&self, published: &Arc<Published>) {
        let State { table, sockets, failure } = &mut *self.lock();
        *table = Arc::clone(published);
        for (fd, socket) in sockets {
            if let Err(why) = self.update(borrow(fd), socket, table) {
                failure.get_or_insert(why);
            }
        }
    }

    /// Adds the drops so far to the faults' counters.
    pub(super) fn count(&self) {
        for (fd, socket) in &mut self.lock().sockets {
            self.count_drops(borrow(fd), socket);
        }
    }

    /// Why a blocked link kept acknowledging, if one did.
    pub(super) fn failure(&self) -> Option<String> {
        self.lock().failure.clone()
    }

    fn update(
        &self,
        fd: BorrowedFd<'_>,
        socket: &mut Socket,
        table: &Published,
    ) -> Result<(), String> {
        let from_node = table.dropped_by[socket.from_node];
        let to_node = table.dropped_by[socket.to_node];
        let blocked_by = from_node.or(to_node);
        let is_unaffected = blocked_by.is_none() && socket.role != Role::ClosedPort;
        if is_unaffected && !socket.drops_incoming && !socket.drops_outgoing {
            return Ok(());
        }

        let wants_outgoing = match &self.support {
            Support::None(why) => return Err(why.clone()),
            Support::Incoming => false,
            Support::IncomingAndOutgoing => to_node.is_some() && socket.role == Role::Connection,
        };
        if wants_outgoing != socket.drops_outgoing && drop_outgoing(fd, wants_outgoing).is_ok() {
            socket.drops_outgoing = wants_outgoing;
        }

        self.count_drops(fd, socket);
        socket.dropped_by = if socket.drops_outgoing { from_node } else { blocked_by };
        let wants_incoming = socket.dropped_by.is_some() || socket.role == Role::ClosedPort;
        if wants_incoming != socket.drops_incoming {
            socket.counted = drops(fd).unwrap_or(0);
            drop_incoming(fd, wants_incoming).map_err(|error| {
                format!("this host does not let a socket drop packets ({error})")
            })?;
            socket.drops_incoming = wants_incoming;
        }

        if socket.role == Role::Connection {
            probe_node(fd, blocked_by.is_none());
        }
        Ok(())
    }

    fn count_drops(&self, fd: BorrowedFd<'_>, socket: &mut Socket) {
        let Some(fault) = socket.dropped_by.filter(|_| socket.drops_incoming) else { return };
        let Some(total) = drops(fd) else { return };
        let new = total.wrapping_sub(std::mem::replace(&mut socket.counted, total));

        let counters = self.counters.of(fault);
        let counter = match socket.role {
            Role::Connection => &counters.messages_dropped,
            Role::Listener | Role::ClosedPort => &counters.dials_held,
        };
        LiveCounters::add(counter, new.into());
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Starts or stops the proxy's own keepalive probes, which follow a heal.
///
/// A node's end may vanish unnoticed: a timeout sends no RST, and a partition drops any other. The
/// peer's keepalive probes would find that out, but the proxy answers them itself.
fn probe_node(socket: BorrowedFd<'_>, is_on: bool) {
    // These fail only if the connection is gone.
    let _ = setsockopt(&socket, sockopt::KeepAlive, &is_on);
    if is_on {
        let _ = setsockopt(&socket, sockopt::TcpKeepCount, &limits::KEEPALIVE_PROBES_MAX);
        let _ = setsockopt(&socket, sockopt::TcpKeepInterval, &limits::KEEPALIVE_S);
        let _ = setsockopt(&socket, sockopt::TcpKeepIdle, &limits::KEEPALIVE_S);
    }
}

fn borrow(fd: &RawFd) -> BorrowedFd<'_> {
    // SAFETY: the descriptor has an `Entry`, which is dropped before its socket.
    unsafe { BorrowedFd::borrow_raw(*fd) }
}

impl Role {
    fn of_port(is_open: bool) -> Role {
        if is_open { Role::Listener } else { Role::ClosedPort }
    }
}

impl Socket {
    fn new(from_node: &LinkState, to_node: &LinkState, role: Role) -> Socket {
        Socket {
            from_node: from_node.index,
            to_node: to_node.index,
            role,
            dropped_by: None,
            drops_incoming: false,
            drops_outgoing: false,
            counted: 0,
        }
    }
}

impl Drop for Entry {
    /// Restores the socket, so that its FIN or RST reaches the node.
    fn drop(&mut self) {
        let Some(mut socket) = self.firewall.lock().sockets.remove(&self.fd) else { return };
        let fd = borrow(&self.fd);
        self.firewall.count_drops(fd, &mut socket);

        if socket.drops_incoming && socket.role == Role::Connection {
            let _ = drop_incoming(fd, false);
        }
        if socket.drops_outgoing {
            let _ = drop_outgoing(fd, false);
        }
    }
}

impl Filtered<TcpListener> {
    /// Records whether the peer listens on the port that this listener stands in for.
    pub(super) fn set_open(&self, is_open: bool) {
        let Entry { firewall, fd } = &self.entry;
        let State { table, sockets, failure } = &mut *firewall.lock();
        let Some(socket) = sockets.get_mut(fd) else { return };

        socket.role = Role::of_port(is_open);
        if let Err(why) = firewall.update(self.socket.as_fd(), socket, table) {
            failure.get_or_insert(why);
        }
    }
}

impl Filtered<TcpStream> {
    /// The plain socket, which no longer drops or probes.
    pub(super) fn release(self) -> TcpStream {
        let Filtered { entry, socket } = self;
        drop(entry);
        probe_node(socket.as_fd(), false);
        socket
    }
}

impl<S> Deref for Filtered<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.socket
    }
}

impl<S> DerefMut for Filtered<S> {
    fn deref_mut(&mut self) -> &mut S {
        &mut self.socket
    }
}

#[cfg(test)]
mod tests {
    use protocol::framing::Framing;

    use super::*;
    use crate::net::{Delivery, Link};

    #[tokio::test]
    async fn a_block_that_the_host_cannot_enforce_is_reported() {
        let table = |fault: Option<FaultId>| {
            let (links, datagrams) = Default::default();
            Arc::new(Published { links, datagrams, dropped_by: vec![fault] })
        };
        let support = Support::None("of a reason".to_owned());
        let firewall = Arc::new(Firewall::new(table(None), Arc::default(), support));

        let (messages, shaper) = Default::default();
        let (link, framing, delivery) = (Link::new("n1", "n2"), Framing::Opaque, Delivery::Stream);
        let state = LinkState { index: 0, link, framing, delivery, messages, shaper };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _listener = firewall.listener(listener, &state, &state, true);
        assert_eq!(firewall.failure(), None);

        firewall.apply(&table(Some(FaultId(1))));
        assert_eq!(firewall.failure().as_deref(), Some("of a reason"));
    }
}
