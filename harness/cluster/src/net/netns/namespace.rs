//! The harness's handle to a node's namespaces.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use protocol::NodeId;
use tokio::io::{AsyncWriteExt as _, Interest};
use tokio::net::{TcpSocket, UdpSocket, UnixStream};
use tokio::sync::{Mutex as AsyncMutex, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout, timeout_at};

use super::holder::SUBCOMMAND;
use super::request::{Kind, REPLY_BYTES, Request, decode_reply};
use super::sock_diag::SockDiag;
use crate::host::guardian::{Guardian, GuardianError, StartNode, receive_with};

/// The timeout for setting up the namespaces, long enough for a heavily loaded host.
const SETUP_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between sock_diag queries.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A scan takes about 40 µs, so it is not repeated for every chunk of data.
const SCAN_LIFETIME: Duration = Duration::from_millis(1);
/// How long a node's data waits for the listeners of its new ports.
const STAND_IN_TIMEOUT: Duration = Duration::from_millis(500);
const UDP_POLL_TICKS: u64 = 10;
/// The default of `ip_local_port_range`.
const EPHEMERAL_PORT_MIN: u16 = 32_768;

/// A node's namespaces could not be created.
#[derive(Debug, thiserror::Error)]
pub enum NamespaceError {
    /// The holder could not be started.
    #[error("cannot create a network namespace for {node}: {source}")]
    Guardian {
        node: NodeId,
        #[source]
        source: GuardianError,
    },
    /// A setup step failed.
    #[error(
        "cannot set up the network namespace of {node}: {what} ({source}); `whitewater doctor` says \
         what is missing"
    )]
    Refused {
        node: NodeId,
        /// The failed operation.
        what: String,
        #[source]
        source: io::Error,
    },
}

/// A node's network namespace and its proxy namespace.
#[derive(Debug)]
pub struct NetNamespace {
    /// The node's address.
    pub address: Ipv4Addr,
    /// Whether the proxy namespace drops marked packets.
    pub(crate) has_blackhole: bool,
    holder: Arc<AsyncMutex<UnixStream>>,
    namespace: OwnedFd,
    /// The ports on which the node listens.
    ports: watch::Sender<BTreeSet<u16>>,
    /// The UDP ports that the node has ever bound, without ephemeral ones.
    pub(crate) udp_ports: watch::Sender<BTreeSet<u16>>,
    /// Ports are polled only while the node runs.
    is_running: Mutex<bool>,
    scanner: Mutex<Scanner>,
    /// Lists the sockets of the proxy namespace.
    proxy_sock_diag: Mutex<SockDiag>,
    /// `/proc/net/sockstat` of the node, which is much cheaper to read than its ports.
    sockstat: File,
    pub(crate) stand_ins: watch::Sender<StandIns>,
}

#[derive(Debug)]
struct Scanner {
    /// `None` once it has failed.
    sock_diag: Option<SockDiag>,
    /// The numbers of sockets at the latest scan.
    sockets: [Option<u64>; 2],
    expires: Instant,
    /// Until when data waits for the listeners of the node's new ports.
    holds_until: Instant,
}

/// The listeners that stand in for a node in the namespaces of its peers.
#[derive(Debug, Default)]
pub(crate) struct StandIns {
    pub peers: usize,
    /// The number of open listeners, by port.
    pub open: BTreeMap<u16, usize>,
}

/// Namespaces whose setup is in progress.
pub struct PendingNamespace {
    node: NodeId,
    address: Ipv4Addr,
    holder: StdUnixStream,
}

impl PendingNamespace {
    /// Starts a holder for a node with this address and these peers.
    ///
    /// # Errors
    /// The guardian has ended.
    pub fn begin(
        guardian: &Guardian,
        node: &NodeId,
        address: Ipv4Addr,
        others: impl IntoIterator<Item = Ipv4Addr>,
        log: PathBuf,
    ) -> Result<PendingNamespace, NamespaceError> {
        let failed = |source| NamespaceError::Guardian { node: node.clone(), source };
        let pair = StdUnixStream::pair().and_then(|(ours, theirs)| {
            ours.set_nonblocking(true)?;
            Ok((ours, OwnedFd::from(theirs)))
        });
        let (holder, theirs) = pair.map_err(|error| failed(GuardianError::Prepare(error)))?;
        let output = theirs.try_clone().map_err(|error| failed(GuardianError::Prepare(error)))?;
        let addresses = [address].into_iter().chain(others).map(|address| address.to_string());
        let start = StartNode {
            node: holder_name(node),
            incarnation: 0,
            program: Path::new("/proc/self/exe").to_owned(),
            args: [SUBCOMMAND.to_owned()].into_iter().chain(addresses).collect(),
            env: Default::default(),
            cwd: "/".into(),
            log_path: log,
            is_piped: true,
            network: None,
            sets_clocks: false,
            stop_signal: Default::default(),
            switches_users: false,
            sdk_library: None,
        };
        guardian.start_with(start, vec![theirs, output]).map_err(failed)?;
        Ok(PendingNamespace { node: node.clone(), address, holder })
    }

    /// Waits for the setup to complete.
    ///
    /// # Errors
    /// The holder reports an error or has exited.
    pub async fn finish(self) -> Result<Arc<NetNamespace>, NamespaceError> {
        let node = &self.node;
        let refused = |(source, what)| NamespaceError::Refused { node: node.clone(), what, source };
        let mut holder = UnixStream::from_std(self.holder)
            .map_err(|error| refused((error, "cannot connect to the helper process".to_owned())))?;
        let descriptors = timeout(SETUP_TIMEOUT, receive(&holder)).await.unwrap_or_else(|_| {
            Err((io::ErrorKind::TimedOut.into(), "the helper process timed out".to_owned()))
        });
        let descriptors = descriptors.map_err(refused)?;
        let [namespace, sock_diag, sockstat, proxy_sock_diag] =
            <[OwnedFd; 4]>::try_from(descriptors).map_err(|_| {
                refused((
                    io::ErrorKind::InvalidData.into(),
                    "the helper process sent too few descriptors".to_owned(),
                ))
            })?;

        let address = SocketAddrV4::new(self.address, 0);
        let blackhole = ask(&mut holder, Request { kind: Kind::Blackhole, address }).await;
        let netns = Arc::new(NetNamespace {
            address: self.address,
            has_blackhole: blackhole.is_ok(),
            proxy_sock_diag: Mutex::new(SockDiag::new(proxy_sock_diag)),
            holder: Arc::new(AsyncMutex::new(holder)),
            namespace,
            ports: watch::Sender::default(),
            udp_ports: watch::Sender::default(),
            is_running: Mutex::new(false),
            scanner: Mutex::new(Scanner {
                sock_diag: Some(SockDiag::new(sock_diag)),
                sockets: [None; 2],
                expires: Instant::now(),
                holds_until: Instant::now(),
            }),
            sockstat: sockstat.into(),
            stand_ins: watch::Sender::default(),
        });
        tokio::spawn(poll_ports(Arc::downgrade(&netns)));
        Ok(netns)
    }
}

/// The guardian's name for a holder. It cannot collide with a node ID.
fn holder_name(node: &NodeId) -> NodeId {
    NodeId::new(format!("namespace holder of {node}"))
}

/// Whether a guardian process name denotes a holder.
pub fn is_holder(name: &NodeId) -> bool {
    name.as_str().starts_with("namespace holder of ")
}

impl NetNamespace {
    /// The node namespace, for setns(2).
    ///
    /// # Errors
    /// The descriptor limit is reached.
    pub fn fd(&self) -> io::Result<OwnedFd> {
        self.namespace.try_clone()
    }

    /// The ports on which the node listens, as they change.
    pub fn ports(&self) -> watch::Receiver<BTreeSet<u16>> {
        self.ports.subscribe()
    }

    pub fn listeners(&self) -> BTreeSet<std::net::SocketAddr> {
        self.query(SockDiag::listeners).unwrap_or_default()
    }

    /// The ports of the node's UDP sockets now, including ephemeral ones.
    pub(crate) fn bound_udp_ports(&self) -> io::Result<BTreeSet<u16>> {
        self.query(SockDiag::bound_udp_ports)
    }

    /// The time until the last pending retransmission between the node and its proxies.
    pub(crate) fn last_retransmission(&self) -> io::Result<Duration> {
        // The node's connections to itself cross no link.
        let is_peer = |ip: Ipv4Addr| ip != self.address && !ip.is_loopback();
        let of_node = self.query(|sock_diag| sock_diag.last_retransmission(is_peer))?;

        let proxies = self.proxy_sock_diag.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(of_node.max(proxies.last_retransmission(is_peer)?))
    }

    fn query<T>(&self, query: impl FnOnce(&SockDiag) -> io::Result<T>) -> io::Result<T> {
        let scanner = self.scanner.lock().unwrap_or_else(PoisonError::into_inner);
        query(scanner.sock_diag.as_ref().ok_or(io::ErrorKind::Unsupported)?)
    }

    /// Records a start or exit of the node.
    pub fn set_running(&self, is_running: bool) {
        *self.is_running.lock().unwrap_or_else(PoisonError::into_inner) = is_running;
        if !is_running {
            self.ports.send_if_modified(|ports| !std::mem::take(ports).is_empty());
        }
    }

    fn is_running(&self) -> bool {
        *self.is_running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The numbers of the node's open sockets, and of its listening or connected IPv4 TCP sockets.
    fn count_sockets(&self) -> [Option<u64>; 2] {
        let mut text = [0; 64];
        let length = self.sockstat.read_at(&mut text, 0).unwrap_or(0);
        // The file begins with `sockets: used N TCP: inuse N`.
        let text = str::from_utf8(&text[..length]).unwrap_or_default();
        [2, 5].map(|at| text.split_whitespace().nth(at)?.parse().ok())
    }

    /// Updates the ports, unless the previous scan is recent and the numbers of sockets are the
    /// same. Returns the time until which data must wait for new listeners.
    fn scan(&self, is_forced: bool) -> Instant {
        let (sockets, now) = (self.count_sockets(), Instant::now());
        let mut scanner = self.scanner.lock().unwrap_or_else(PoisonError::into_inner);
        if scanner.sockets == sockets && now < scanner.expires && !is_forced {
            return scanner.holds_until;
        }
        (scanner.sockets, scanner.expires) = (sockets, now + SCAN_LIFETIME);
        match scanner.sock_diag.as_ref().map(SockDiag::ports) {
            None => {}
            Some(Ok(now)) => {
                self.ports.send_if_modified(|ports| {
                    // The node may have exited since the query.
                    let changes = *ports != now && self.is_running();
                    if changes {
                        (*ports, scanner.holds_until) = (now, Instant::now() + STAND_IN_TIMEOUT);
                    }
                    changes
                });
            }
            Some(Err(error)) => {
                tracing::warn!(%error, "sock_diag failed: all ports count as open");
                self.ports.send_replace((1..=u16::MAX).collect());
                scanner.sock_diag = None;
            }
        }
        scanner.holds_until
    }

    /// Waits until the peers can connect to every port on which the node listens now. Call this
    /// before forwarding what the node has sent, which may invite them to do so.
    pub(crate) async fn publish_ports(&self, is_new_connection: bool) {
        let until = self.scan(is_new_connection);
        if until > Instant::now() {
            let (ports, mut stand_ins) = (self.ports.borrow().clone(), self.stand_ins.subscribe());
            let are_open = |it: &StandIns| {
                ports.iter().all(|port| it.open.get(port).unwrap_or(&0) >= &it.peers)
            };
            let _ = timeout_at(until, async { stand_ins.wait_for(are_open).await.map(drop) }).await;
        }
    }

    /// Binds a TCP socket to a peer's address in the proxy namespace, for listen(2).
    ///
    /// # Errors
    /// The holder reports an error or has exited.
    pub async fn bind_listener(&self, address: SocketAddrV4) -> io::Result<TcpSocket> {
        let socket = self.open(Request { kind: Kind::Listener, address }).await?;
        Ok(TcpSocket::from_std_stream(socket.into()))
    }

    /// Binds a UDP socket to a peer's address in the proxy namespace.
    ///
    /// # Errors
    /// The holder reports an error or has exited.
    pub async fn bind_udp(&self, address: SocketAddrV4) -> io::Result<UdpSocket> {
        let socket = self.open(Request { kind: Kind::Udp, address }).await?;
        UdpSocket::from_std(socket.into())
    }

    /// A socket that can connect to the node, with a peer's source address.
    ///
    /// # Errors
    /// The holder reports an error or has exited.
    pub async fn client_socket(&self, from: Ipv4Addr) -> io::Result<TcpSocket> {
        let address = SocketAddrV4::new(from, 0);
        let socket = self.open(Request { kind: Kind::Client, address }).await?;
        Ok(TcpSocket::from_std_stream(socket.into()))
    }

    async fn open(&self, request: Request) -> io::Result<OwnedFd> {
        let holder = Arc::clone(&self.holder);
        // Use a separate task for cancellation safety. Otherwise a cancelled call would leave its
        // reply unread, and the next request would receive it.
        let opened = tokio::spawn(async move {
            let mut descriptors = ask(&mut *holder.lock().await, request).await?;
            descriptors.pop().ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
        });
        opened.await.unwrap_or_else(|error| Err(io::Error::other(error)))
    }
}

async fn ask(holder: &mut UnixStream, request: Request) -> io::Result<Vec<OwnedFd>> {
    holder.write_all(&request.bytes()).await?;
    receive(holder).await.map_err(|(error, _)| error)
}

/// Reads a holder's reply.
async fn receive(holder: &UnixStream) -> Result<Vec<OwnedFd>, (io::Error, String)> {
    let broken = |error| (error, "the helper process exited".to_owned());
    let (mut bytes, mut descriptors) = ([0; REPLY_BYTES], Default::default());
    let mut filled = 0;
    while filled < REPLY_BYTES {
        holder.readable().await.map_err(broken)?;
        let read = holder.try_io(Interest::READABLE, || {
            receive_with(holder.as_fd(), &mut bytes[filled..], &mut descriptors)
        });
        match read {
            Ok(0) => return Err(broken(io::ErrorKind::UnexpectedEof.into())),
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(broken(error)),
        }
    }
    decode_reply(&bytes)?;
    Ok(descriptors.into())
}

/// Polls the node's listening ports until the namespace is dropped.
async fn poll_ports(netns: std::sync::Weak<NetNamespace>) {
    let mut ticks = interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for tick in 0_u64.. {
        ticks.tick().await;
        let Some(netns) = netns.upgrade() else { return };
        if !netns.is_running() {
            continue;
        }
        netns.scan(true);
        if tick % UDP_POLL_TICKS == 0 {
            let scanner = netns.scanner.lock().unwrap_or_else(PoisonError::into_inner);
            let ports = scanner.sock_diag.as_ref().map_or_default(SockDiag::udp_ports);
            for port in ports.range(..EPHEMERAL_PORT_MIN) {
                netns.udp_ports.send_if_modified(|it| it.insert(*port));
            }
        }
    }
}
