//! Proxies UDP between nodes that have their own network namespaces.
//!
//! In the proxy namespace of node i, one socket is bound to each port of each peer j. A datagram is
//! forwarded to j with i's address and source port, so replies find their way back. Each datagram
//! is one message: a blocked link drops it, and the link's drop, delay, duplicate, reorder and
//! replay rules apply.

use std::collections::BTreeMap;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use protocol::NodeId;
use tokio::net::UdpSocket;
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::counters::LiveCounters;
use super::effect::FaultId;
use super::netns::NetNamespace;
use super::rule::Fate;
use super::shared::{LinkState, Shared};

/// Largest datagram.
const BYTES_MAX: usize = 65_507;
/// The idle time after which the socket for an undeclared port is closed.
const IDLE: Duration = Duration::from_secs(60);
/// The maximum number of proxy sockets.
const PORTS_MAX: usize = 4_096;

/// Identifies a proxy socket: the node in whose namespace the socket is bound, and the peer and
/// port that the socket represents.
type SocketKey = (NodeId, NodeId, u16);

/// All UDP proxy sockets of a run.
pub(super) struct UdpProxy {
    shared: Arc<Shared>,
    namespaces: BTreeMap<NodeId, Arc<NetNamespace>>,
    sockets: Mutex<BTreeMap<SocketKey, Arc<UdpSocket>>>,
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
    /// Starts proxying these ports between all nodes. Any other port is proxied once a node binds
    /// it.
    pub(super) fn begin(
        shared: &Arc<Shared>,
        namespaces: &BTreeMap<NodeId, Arc<NetNamespace>>,
        ports: Vec<u16>,
    ) -> Arc<UdpProxy> {
        let udp_proxy = Arc::new(UdpProxy {
            shared: Arc::clone(shared),
            namespaces: namespaces.clone(),
            sockets: Mutex::default(),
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
                        let ports = Vec::from_iter(
                            proxy.ports.iter().chain(&*bound.borrow_and_update()).copied(),
                        );
                        for port in ports {
                            let key = (owner.clone(), peer.clone(), port);
                            if let Err(error) = proxy.socket(&key).await {
                                super::descriptors::note(&error);
                                tracing::warn!(?key, %error, "cannot open a UDP proxy socket");
                            }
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

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(tasks) = &mut *tasks {
            tasks.retain(|task| !task.is_finished());
            tasks.push(tokio::spawn(task).abort_handle());
        }
    }

    /// Aborts all tasks, and closes all sockets.
    pub(super) fn stop(&self) {
        let tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner).take();
        tasks.into_iter().flatten().for_each(|task| task.abort());
        self.lock().clear();
    }

    /// The proxy socket for a port, opened on first use.
    async fn socket(self: &Arc<Self>, key: &SocketKey) -> std::io::Result<Arc<UdpSocket>> {
        let known = |sockets: &BTreeMap<SocketKey, Arc<UdpSocket>>| sockets.get(key).cloned();
        if let Some(socket) = known(&self.lock()) {
            return Ok(socket);
        }
        let (owner, peer, port) = key;
        let address = SocketAddrV4::new(self.namespaces[peer].address, *port);
        let socket = Arc::new(self.namespaces[owner].bind_udp(address).await?);
        let mut sockets = self.lock();
        if let Some(socket) = known(&sockets) {
            return Ok(socket);
        }
        if sockets.len() >= PORTS_MAX {
            return Err(std::io::ErrorKind::QuotaExceeded.into());
        }
        sockets.insert(key.clone(), Arc::clone(&socket));
        self.spawn_forwarder(key, &socket);
        Ok(socket)
    }

    fn spawn_forwarder(self: &Arc<Self>, key: &SocketKey, socket: &Arc<UdpSocket>) {
        self.spawn(Arc::clone(self).forward_loop(key.clone(), Arc::clone(socket)));
    }

    pub(super) fn has_declared_ports(&self) -> bool {
        !self.ports.is_empty()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<SocketKey, Arc<UdpSocket>>> {
        self.sockets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forwards the datagrams that arrive at a socket.
    async fn forward_loop(self: Arc<Self>, key: SocketKey, socket: Arc<UdpSocket>) {
        let (owner, peer, port) = &key;
        let Some((forward, _)) = self.shared.pair(owner, peer) else { return };
        let mut buffer = vec![0; BYTES_MAX];
        loop {
            let (length, sender) = match timeout(IDLE, socket.recv_from(&mut buffer)).await {
                Ok(Ok(received)) => received,
                // An ICMP error: the destination of an earlier datagram does not listen.
                Ok(Err(_)) => continue,
                Err(_)
                    if self.ports.contains(port)
                        || self.namespaces[peer].udp_ports.borrow().contains(port) =>
                {
                    continue;
                }
                Err(_) => break,
            };
            let incarnation = self.shared.senders.current(owner);
            self.shared.senders.record_send(owner, incarnation);
            let reverse = (peer.clone(), owner.clone(), sender.port());
            let Ok(outgoing) = self.socket(&reverse).await else { continue };
            let to = SocketAddr::from((self.namespaces[peer].address, *port));
            self.deliver(&forward, &buffer[..length], outgoing, to).await;
        }
        self.lock().remove(&key);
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
