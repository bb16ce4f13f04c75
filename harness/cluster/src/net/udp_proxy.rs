//! Proxies UDP between the network namespaces of nodes and of the client program.
//!
//! In the proxy namespace of node i, one socket is bound to each port of each peer j. A datagram is
//! forwarded to j with i's address and source port, so replies find their way back. Each datagram
//! is one message: a blocked link drops it, and the link's drop, delay, duplicate, reorder and
//! replay rules apply. Any other loss is reported as the harness's.

use std::collections::BTreeMap;
use std::net::{SocketAddr, SocketAddrV4};
use std::os::fd::AsFd as _;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use protocol::NodeId;
use tokio::net::UdpSocket;
use tokio::sync::Mutex as AsyncMutex;
use tokio::task::{AbortHandle, JoinHandle};

use super::counters::LiveCounters;
use super::effect::FaultId;
use super::links::LinkState;
use super::netns::NetNamespace;
use super::rule::Fate;
use super::shared::Shared;
use super::socket_filter::drops;

/// Largest datagram.
const BYTES_MAX: usize = 65_507;
/// Unused sockets are closed when there are this many, or twice as many as after the last sweep.
const SWEEP_MIN: usize = 256;

/// Identifies a proxy socket: the node in whose namespace the socket is bound, and the peer and
/// port that the socket represents.
type SocketKey = (NodeId, NodeId, u16);

/// A proxy socket, and the task that reads it.
struct Port {
    socket: Arc<UdpSocket>,
    reader: JoinHandle<()>,
}

/// All UDP proxy sockets of a run.
pub(super) struct UdpProxy {
    shared: Arc<Shared>,
    namespaces: BTreeMap<NodeId, Arc<NetNamespace>>,
    sockets: Mutex<BTreeMap<SocketKey, Port>>,
    /// The number of sockets at which the next sweep is due. Its lock serialises binding and
    /// closing, so that no bind meets an address in use.
    sweep_at: AsyncMutex<usize>,
    /// Why a datagram was lost without a fault.
    loss: Mutex<Option<String>>,
    /// The UDP ports of the system file.
    ports: Vec<u16>,
    /// The running tasks; `None` after [`UdpProxy::stop`].
    tasks: Mutex<Option<Vec<AbortHandle>>>,
}

impl std::fmt::Debug for UdpProxy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UdpProxy").field("ports", &self.ports).finish_non_exhaustive()
    }
}

impl UdpProxy {
    /// Proxies each port once a node binds it. [`UdpProxy::open_declared_ports`] opens `ports`.
    pub(super) fn begin(
        shared: &Arc<Shared>,
        namespaces: BTreeMap<NodeId, Arc<NetNamespace>>,
        ports: Vec<u16>,
    ) -> Arc<UdpProxy> {
        let udp_proxy = Arc::new(UdpProxy {
            shared: Arc::clone(shared),
            namespaces: namespaces.clone(),
            sockets: Mutex::default(),
            sweep_at: AsyncMutex::new(SWEEP_MIN),
            loss: Mutex::default(),
            ports,
            tasks: Mutex::new(Some(Vec::new())),
        });
        for owner in namespaces.keys() {
            for peer in namespaces.keys().filter(|peer| *peer != owner) {
                let (proxy, mut bound) =
                    (Arc::clone(&udp_proxy), namespaces[peer].udp_ports.subscribe());
                let (owner, peer) = (owner.clone(), peer.clone());
                udp_proxy.spawn(async move {
                    loop {
                        let ports = bound.borrow_and_update().clone();
                        for port in ports {
                            proxy.socket(&(owner.clone(), peer.clone(), port)).await;
                        }
                        if bound.changed().await.is_err() {
                            return;
                        }
                    }
                });
            }
        }
        udp_proxy
    }

    /// Opens the system file's ports between all nodes. That must end before a node starts: a
    /// datagram would meet a closed port, or wait behind the remaining binds.
    pub(super) async fn open_declared_ports(self: &Arc<Self>) {
        for owner in self.namespaces.keys() {
            for peer in self.namespaces.keys().filter(|peer| *peer != owner) {
                for port in &self.ports {
                    self.socket(&(owner.clone(), peer.clone(), *port)).await;
                }
            }
        }
    }

    /// `None` after [`UdpProxy::stop`].
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> Option<JoinHandle<()>> {
        let mut tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        let (tasks, task) = (tasks.as_mut()?, tokio::spawn(task));
        tasks.retain(|task| !task.is_finished());
        tasks.push(task.abort_handle());
        Some(task)
    }

    /// Aborts all tasks, and closes all sockets.
    pub(super) fn stop(&self) {
        let tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner).take();
        tasks.into_iter().flatten().for_each(|task| task.abort());
        self.lock().clear();
    }

    /// Why a datagram was lost without a fault since the last call, if one was.
    pub(super) fn take_loss(&self) -> Option<String> {
        self.loss.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    fn note_loss(&self, why: String) {
        self.loss.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(why);
    }

    /// The proxy socket for a port, opened on first use.
    async fn socket(self: &Arc<Self>, key: &SocketKey) -> Option<Arc<UdpSocket>> {
        let known = || self.lock().get(key).map(|port| Arc::clone(&port.socket));
        if let Some(socket) = known() {
            return Some(socket);
        }

        let mut sweep_at = self.sweep_at.lock().await;
        if let Some(socket) = known() {
            return Some(socket);
        }
        if self.lock().len() >= *sweep_at {
            self.sweep().await;
            *sweep_at = SWEEP_MIN.max(2 * self.lock().len());
        }

        let (owner, peer, port) = key;
        let address = SocketAddrV4::new(self.namespaces[peer].address, *port);
        match self.namespaces[owner].bind_udp(address).await {
            Ok(socket) => self.add(key, Arc::new(socket)),
            Err(error) => {
                super::descriptors::note(&error);
                self.note_loss(format!("the UDP proxy of {owner} cannot bind {address}: {error}"));
                None
            }
        }
    }

    fn add(self: &Arc<Self>, key: &SocketKey, socket: Arc<UdpSocket>) -> Option<Arc<UdpSocket>> {
        let reader = self.spawn(Arc::clone(self).forward_loop(key.clone(), Arc::clone(&socket)))?;
        self.lock().insert(key.clone(), Port { socket: Arc::clone(&socket), reader });
        Some(socket)
    }

    /// Closes the sockets that stand in for ports which their peer has closed.
    async fn sweep(&self) {
        let unused: Vec<Port> = {
            // Under this lock, no datagram is forwarded from a port that is bound after the scan.
            let mut sockets = self.lock();
            let bound: BTreeMap<&NodeId, _> =
                self.namespaces.iter().map(|(id, netns)| (id, netns.bound_udp_ports())).collect();

            let is_unused = |(_, peer, number): &SocketKey, port: &mut Port| {
                let is_permanent = self.ports.contains(number)
                    || self.namespaces[peer].udp_ports.borrow().contains(number);
                let is_closed = bound[peer].as_ref().is_ok_and(|ports| !ports.contains(number));
                // The table and the reader hold one reference each. Any other is a datagram's.
                let is_idle = Arc::strong_count(&port.socket) <= 2;
                !is_permanent && is_closed && is_idle
            };
            sockets.extract_if(.., is_unused).map(|(_, port)| port).collect()
        };

        for port in unused {
            port.reader.abort();
            let _ = port.reader.await;
        }
    }

    pub(super) fn has_declared_ports(&self) -> bool {
        !self.ports.is_empty()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<SocketKey, Port>> {
        self.sockets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forwards the datagrams that arrive at a socket.
    async fn forward_loop(self: Arc<Self>, key: SocketKey, socket: Arc<UdpSocket>) {
        let (owner, peer, port) = &key;
        let Some((forward, _)) = self.shared.pair(owner, peer) else { return };
        let to = SocketAddr::from((self.namespaces[peer].address, *port));

        while socket.readable().await.is_ok() {
            // Most sockets are idle, so none keeps a buffer.
            let mut bytes = Vec::with_capacity(BYTES_MAX);
            let Ok((_, sender)) = socket.try_recv_buf_from(&mut bytes) else { continue };
            let _keeps_sweeps_away = Arc::clone(&socket);
            if drops(socket.as_fd()).is_some_and(|count| count > 0) {
                self.note_loss(format!(
                    "the UDP proxy dropped datagrams from {owner} to {peer}, because its receive \
                     buffer was full: raise the sysctl net.core.rmem_max, or lower the load"
                ));
            }

            let incarnation = self.shared.senders.current(owner);
            self.shared.senders.record_send(owner, incarnation);
            let reverse = (peer.clone(), owner.clone(), sender.port());
            if let Some(outgoing) = self.socket(&reverse).await {
                self.deliver(&forward, &bytes, outgoing, to).await;
            }
            // `readable` never yields while datagrams are queued.
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Delivers a datagram according to the rules of its link.
    async fn deliver(
        &self,
        link: &LinkState,
        bytes: &[u8],
        socket: Arc<UdpSocket>,
        to: SocketAddr,
    ) {
        let number = link.messages.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let now = (self.shared.clock)();
        let fate = self.shared.table.borrow().datagrams[link.index].decide(number, now);
        let count =
            |fault: FaultId, counter: fn(&LiveCounters) -> &std::sync::atomic::AtomicU64| {
                LiveCounters::add(counter(&self.shared.counters.of(fault)), 1);
            };

        let Fate::Deliver { delay, overtaken, duplicate, replay } = fate else {
            if let Fate::Drop { fault } | Fate::Hold { fault } = fate {
                count(fault, |counters| &counters.messages_dropped);
            }
            return;
        };

        let later = |at: u64, socket: Arc<UdpSocket>| {
            let (wait, bytes) = (Duration::from_nanos(at.saturating_sub(now)), bytes.to_vec());
            tokio::spawn(async move {
                tokio::time::sleep(wait).await;
                let _ = socket.send_to(&bytes, to).await;
            });
        };
        if let Some((at, fault)) = replay {
            count(fault, |counters| &counters.messages_replayed);
            later(at, Arc::clone(&socket));
        }

        if let Some(fault) = duplicate {
            count(fault, |counters| &counters.messages_duplicated);
        }
        let copies = 1 + usize::from(duplicate.is_some());
        if let Some((at, _)) = delay.max(overtaken) {
            delay.inspect(|it| count(it.1, |counters| &counters.messages_delayed));
            overtaken.inspect(|it| count(it.1, |counters| &counters.messages_reordered));
            (0..copies).for_each(|_| later(at, Arc::clone(&socket)));
            return;
        }
        for _ in 0..copies {
            // Send errors are ignored: UDP is lossy.
            let _ = socket.send_to(bytes, to).await;
        }
    }
}
