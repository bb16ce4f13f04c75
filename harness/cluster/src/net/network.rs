//! The TCP network of a run: starts the proxies, publishes link tables, and reports counters.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use protocol::NodeId;
use protocol::framing::Framing;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use super::address::{AddressError, Addresses, NodeAddresses, Subnet, lay_out};
use super::backoff::Sockets;
use super::client_link::{self, ClientConnection, ConnectError};
use super::counters::{CounterRegistry, FaultCounters, LiveCounters};
use super::effect::{Delivery, FaultId, Link};
use super::firewall::{Firewall, Support};
use super::io_threads::IoThreads;
use super::links::{LinkState, Published};
use super::listener::PeerListeners;
use super::netns::{CLIENTS, NetNamespace};
use super::ports::{Ports, Protocol};
use super::proxy::Proxy;
use super::record::MessageRecord;
use super::route::{DirectRoute, Route};
use super::rule::CompiledRules;
use super::shared::{CutReason, FramingBreach, OpenConnections, Shared};
use super::table::{LinkTable, TableError};
use super::tap::{Rewrite, Tap};
use super::udp_proxy::UdpProxy;

/// The parameters of a [`Network`].
#[derive(Debug)]
pub struct NetworkConfig {
    /// The nodes; each pair of them gets two proxies.
    pub nodes: Vec<NodeId>,
    /// The harness's own endpoints that connect to nodes: clients and health checks.
    pub clients: Vec<NodeId>,
    /// The framing of peer streams. Client links always carry lines.
    pub framing: Framing,
    /// Whether peers tolerate the loss of single messages (`peer_delivery = "lossy"`). Ignored
    /// without a framing.
    pub lossy: bool,
    /// The run's seed.
    pub seed: u64,
    /// Held until the network is dropped.
    pub placement: Placement,
}

/// Where the nodes of a run have their addresses.
#[derive(Debug)]
pub enum Placement {
    /// In the run's loopback subnet. Nodes must dial the proxy addresses that they are given.
    Loopback(Subnet),
    /// Each in its own network namespace.
    Namespaces(Namespaces),
}

/// The network namespaces of a run.
#[derive(Debug)]
pub struct Namespaces {
    pub nodes: BTreeMap<NodeId, Arc<NetNamespace>>,
    /// The client program's endpoint name and namespace, if the system has such a program.
    pub clients: Option<(NodeId, Arc<NetNamespace>)>,
    /// The ports that every node listens on.
    pub ports: Ports,
}

/// The network could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum NetError {
    /// Address allocation failed.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// A listener could not be registered with the runtime.
    #[error("the proxy listener for {link} cannot be used: {source}")]
    Listener { link: Link, source: io::Error },
    /// The I/O threads could not be started.
    #[error("cannot start threads for the network: {0}")]
    IoThreads(io::Error),
    /// Two endpoints have the same name.
    #[error("duplicate name {0} among nodes and clients")]
    DuplicateName(NodeId),
}

/// A running network. Dropping it ends all connections.
#[derive(Debug)]
pub struct Network {
    shared: Arc<Shared>,
    addresses: Addresses,
    seed: u64,
    acceptors: Vec<JoinHandle<()>>,
    alive: Option<mpsc::Sender<()>>,
    all_gone: mpsc::Receiver<()>,
    /// Serialises publications, so that a table and its cuts are applied together.
    publishing: Mutex<()>,
    /// Whether some table has blocked a link without dropping its packets.
    had_acknowledging_block: AtomicBool,
    /// The route to each node's client port.
    routes: BTreeMap<NodeId, Route>,
    udp_proxy: Option<Arc<UdpProxy>>,
    sockets: Sockets,
    /// The client program's endpoint name.
    program: Option<NodeId>,
    _subnet: Option<Subnet>,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").field("links", &self.links.len()).finish_non_exhaustive()
    }
}

impl Network {
    /// Sets up all links and starts the proxies. Nodes may start later. `clock` gives the run time
    /// in nanoseconds. Every framed message is logged to `sink`, which applies back-pressure when
    /// it is full.
    ///
    /// Must be called within a tokio runtime with time and I/O.
    ///
    /// # Errors
    /// See [`NetError`].
    pub fn start(
        config: NetworkConfig,
        clock: impl Fn() -> u64 + Send + Sync + 'static,
        sink: Option<mpsc::Sender<MessageRecord>>,
    ) -> Result<Network, NetError> {
        let NetworkConfig { nodes, clients, framing, lossy, seed, placement } = config;
        let mut names = BTreeSet::new();
        for name in nodes.iter().chain(&clients) {
            if !names.insert(name) {
                return Err(NetError::DuplicateName(name.clone()));
            }
        }

        let (sockets, support) = placement.sockets();
        let (addresses, listeners, namespaces, subnet) = match placement {
            Placement::Loopback(subnet) => {
                let (addresses, listeners) = lay_out(&subnet, &nodes)?;
                (addresses, listeners, None, Some(subnet))
            }
            Placement::Namespaces(namespaces) => {
                (namespaces.addresses(), Vec::new(), Some(namespaces), None)
            }
        };

        // With additional ports, a link carries several protocols, and no single framing fits them
        // all.
        let is_mixed = namespaces.as_ref().is_some_and(|namespaces| namespaces.ports.has_others());
        let framing = if is_mixed { Framing::Opaque } else { framing };
        let program = namespaces.iter().find_map(|it| it.clients.as_ref()).map(|(name, _)| name);
        let links = all_links(&nodes, &clients, program, framing, lossy);
        let published = Arc::new(compile(&links, &LinkTable::new(), seed));
        let counters = Arc::new(CounterRegistry::default());
        let firewall = Firewall::new(Arc::clone(&published), Arc::clone(&counters), support);

        let shared = Arc::new(Shared {
            clock: Box::new(clock),
            sink,
            table: watch::Sender::new(published),
            links,
            namespaces: namespaces.as_ref().map_or_default(|it| it.nodes.clone()),
            open: OpenConnections::default(),
            counters,
            firewall: Arc::new(firewall),
            mitm: Mutex::default(),
            breaches: Mutex::new(Vec::new()),
            senders: Default::default(),
            tap: Default::default(),
            rewrite: Default::default(),
            io_threads: IoThreads::start().map_err(NetError::IoThreads)?,
        });

        let (alive, all_gone) = mpsc::channel(1);
        let mut network = Network {
            shared,
            addresses,
            seed,
            acceptors: Vec::new(),
            alive: Some(alive.clone()),
            all_gone,
            publishing: Mutex::new(()),
            had_acknowledging_block: AtomicBool::new(false),
            routes: BTreeMap::new(),
            udp_proxy: None,
            sockets,
            program: None,
            _subnet: subnet,
        };

        for node in &nodes {
            let address = network.addresses.node(node).expect("every node has addresses").client;
            let route = match namespaces.as_ref().and_then(|namespaces| namespaces.nodes.get(node))
            {
                Some(netns) => Route::Namespace {
                    netns: Arc::clone(netns),
                    from: CLIENTS,
                    port: address.port(),
                },
                None => Route::Loopback(address),
            };
            network.routes.insert(node.clone(), route);
        }

        for (from, to, listener) in listeners {
            network.start_proxy(from, to, listener, alive.clone())?;
        }
        if let Some(namespaces) = namespaces {
            network.start_listeners(&namespaces, &alive);
            let ports = namespaces.ports.of(Protocol::Udp).collect();
            network.udp_proxy =
                Some(UdpProxy::begin(&network.shared, namespaces.all().collect(), ports));
            network.program = namespaces.clients.map(|(name, _)| name);
        }
        Ok(network)
    }

    /// Applies `rewrite` to all data that is forwarded from now on. Only the first call has an
    /// effect.
    pub fn rewrite(&self, rewrite: Rewrite) {
        self.shared.rewrite.get_or_init(|| rewrite);
    }

    /// Taps the connections that are made from now on. Only the first call has an effect.
    pub fn tap(&self, tap: Arc<dyn Tap>) {
        self.shared.tap.get_or_init(|| tap);
    }

    /// Starts listeners for every node in the namespaces of its peers and of the client program.
    fn start_listeners(&mut self, namespaces: &Namespaces, alive: &mpsc::Sender<()>) {
        for (from, netns) in namespaces.all() {
            for (to, target) in namespaces.nodes.iter().filter(|(to, _)| **to != from) {
                let Some((forward, reverse)) = self.shared.pair(&from, to) else { continue };
                target.stand_ins.send_modify(|it| it.peers += 1);
                let (shared, alive) = (Arc::clone(&self.shared), alive.clone());
                let (from, far) = (netns.address, Arc::clone(target));
                let listeners = PeerListeners {
                    proxy: Box::new(move |port| Proxy {
                        shared: Arc::clone(&shared),
                        forward: Arc::clone(&forward),
                        reverse: Arc::clone(&reverse),
                        target: Route::Namespace { netns: Arc::clone(&far), from, port },
                        alive: alive.clone(),
                    }),
                    netns: Arc::clone(&netns),
                    peer: Arc::clone(target),
                    ports: target.ports(),
                    declared: namespaces.ports.of(Protocol::Tcp).collect(),
                };
                self.acceptors.push(tokio::spawn(listeners.run()));
            }
        }
    }

    fn start_proxy(
        &mut self,
        from: NodeId,
        to: NodeId,
        listener: std::net::TcpListener,
        alive: mpsc::Sender<()>,
    ) -> Result<(), NetError> {
        let link = Link { from, to };
        let (Some((forward, reverse)), Some(target)) =
            (self.shared.pair(&link.from, &link.to), self.addresses.node(&link.to))
        else {
            unreachable!("the layout and the links come from the same nodes");
        };
        let listener = listener
            .set_nonblocking(true)
            .and_then(|()| TcpListener::from_std(listener))
            .map_err(|source| NetError::Listener { link, source })?;
        let shared = Arc::clone(&self.shared);
        let target = Route::Loopback(target.peer);
        let proxy = Arc::new(Proxy { shared, forward, reverse, target, alive });
        let listener = proxy.filter(listener, true);
        self.acceptors.push(tokio::spawn(async move { proxy.accept(&listener).await }));
        Ok(())
    }

    /// The addresses of the nodes and proxies.
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Replaces the link table. On return it applies to all further messages, waiting flows have
    /// been woken, and its cuts have been signalled.
    ///
    /// # Errors
    /// See [`TableError`]. The previous table then stays active.
    pub fn publish(&self, table: &LinkTable) -> Result<(), TableError> {
        let is_node = |id: &NodeId| self.routes.contains_key(id);
        let moved = self.program.as_ref().map(|program| table.through_program(program, is_node));
        let table = moved.as_ref().unwrap_or(table);
        for (link, rules) in table.iter() {
            for rule in rules {
                let fault = rule.fault;
                let Some(state) = self.shared.links.get(link) else {
                    return Err(TableError::UnknownLink { fault, link: link.clone() });
                };
                let has_datagrams =
                    self.udp_proxy.as_ref().is_some_and(|it| it.has_declared_ports());
                let delivery = if has_datagrams { Delivery::Lossy } else { state.delivery };
                if let Some(reason) = rule.effect.refusal(delivery) {
                    let (link, effect) = (link.clone(), rule.effect.name());
                    return Err(TableError::Refused { fault, link, effect, reason });
                }
            }
        }
        self.had_acknowledging_block.fetch_or(table.has_acknowledging_block(), Ordering::Relaxed);
        let _order = self.publishing.lock().unwrap_or_else(PoisonError::into_inner);
        let published = Arc::new(compile(&self.shared.links, table, self.seed));
        // The firewall comes first, because a woken flow sends its backlog at once.
        self.shared.firewall.apply(&published);
        let previous = self.shared.table.send_replace(Arc::clone(&published));
        self.make_half_open(&previous, &published);
        let cuts: BTreeMap<usize, FaultId> = published
            .links
            .iter()
            .enumerate()
            .filter_map(|(link, rules)| Some((link, rules.cut_by()?)))
            .collect();
        let faults: BTreeSet<FaultId> = cuts.values().copied().collect();
        for fault in faults {
            let by = |link: &LinkState| cuts.get(&link.index) == Some(&fault);
            let count = self
                .shared
                .open
                .cut(CutReason::Fault, |forward, reverse| by(forward) || by(reverse));
            self.count_cut(fault, count);
        }
        Ok(())
    }

    /// Resets the open connections between each pair of endpoints, whichever end dialled, and
    /// counts them for `fault`. Returns their number.
    pub fn cut(&self, pairs: &[(NodeId, NodeId)], fault: FaultId) -> usize {
        let named: BTreeSet<(&NodeId, &NodeId)> =
            pairs.iter().flat_map(|(a, b)| [(a, b), (b, a)]).collect();
        let count = self.shared.open.cut(CutReason::Fault, |forward, _| {
            named.contains(&(&forward.link.from, &forward.link.to))
        });
        self.count_cut(fault, count);
        count
    }

    /// Applies the half-open rules that are new in `published`.
    fn make_half_open(&self, previous: &Published, published: &Published) {
        for (link, rules) in published.links.iter().enumerate() {
            let is_new =
                |fault: &FaultId| previous.rules(link).half_open_by().all(|by| by != *fault);
            for fault in rules.half_open_by().filter(is_new) {
                let why = CutReason::HalfOpen { fault, link };
                self.shared
                    .open
                    .cut(why, |forward, reverse| forward.index == link || reverse.index == link);
            }
        }
    }

    fn count_cut(&self, fault: FaultId, count: usize) {
        LiveCounters::add(&self.shared.counters.of(fault).connections_cut, count as u64);
    }

    /// A fault's effects so far.
    pub fn counters(&self, fault: FaultId) -> FaultCounters {
        self.shared.firewall.count();
        let mut counters = self.shared.counters.snapshot(fault);
        counters += self.shared.mitm.lock().unwrap_or_else(PoisonError::into_inner).counters(fault);
        counters
    }

    /// Measures the time until every connection has retransmitted the segments that a block dropped.
    pub fn backoff(&self) -> impl Future<Output = io::Result<Duration>> + use<> {
        let (sockets, drops_segments) = (self.sockets.clone(), self.shared.firewall.is_supported());
        async move {
            match drops_segments {
                // The kernel walks its whole table of connections, for milliseconds per namespace.
                true => tokio::task::spawn_blocking(move || sockets.backoff()).await?,
                false => Ok(Duration::ZERO),
            }
        }
    }

    /// The effects that the faults so far did not have on this host.
    pub fn not_covered(&self) -> Option<String> {
        if let Some(why) = self.shared.firewall.failure() {
            return Some(format!("TCP timeouts and keepalive during partitions, because {why}"));
        }

        let limit = "TCP timeouts and keepalive during stages and twins, whose blocked links \
                     acknowledge data in real time";
        self.had_acknowledging_block.load(Ordering::Relaxed).then(|| limit.to_owned())
    }

    /// Opens the proxies of the system file's UDP ports. Call it before a node starts.
    pub async fn open_udp_ports(&self) {
        if let Some(udp_proxy) = &self.udp_proxy {
            udp_proxy.open_declared_ports().await;
        }
    }

    /// Describes a loss of data that no fault asked for, if there was one since the last call.
    pub fn take_overflow(&self) -> Option<String> {
        self.udp_proxy.as_ref()?.take_loss()
    }

    /// Connects a client to a node. This waits while either link is blocked, so callers need a
    /// timeout. Cancel safe: nothing has been sent.
    ///
    /// # Errors
    /// Every [`ConnectError`] proves that nothing was sent.
    pub async fn connect(
        &self,
        client: &NodeId,
        node: &NodeId,
    ) -> Result<ClientConnection, ConnectError> {
        let Some(alive) = &self.alive else { return Err(ConnectError::ShutDown) };
        let (Some((forward, reverse)), Some(route)) =
            (self.shared.pair(client, node), self.routes.get(node))
        else {
            let link = Link { from: client.clone(), to: node.clone() };
            return Err(ConnectError::UnknownLink(link));
        };
        client_link::connect(&self.shared, (&forward, &reverse), route, alive).await
    }

    /// A route to a node's client port that bypasses all faults.
    pub fn direct_route(&self, node: &NodeId) -> Option<DirectRoute> {
        self.routes.get(node).cloned().map(DirectRoute)
    }

    /// The node's network namespace, if it has one.
    pub fn namespace(&self, node: &NodeId) -> Option<&Arc<NetNamespace>> {
        self.shared.namespaces.get(node)
    }

    /// The first few breaches of the declared peer framing.
    pub fn breaches(&self) -> Vec<FramingBreach> {
        self.shared.breaches.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Attributes the node's new connections to this incarnation. Call this before starting it.
    pub fn set_incarnation(&self, node: &NodeId, incarnation: u32) {
        self.shared.senders.set(node, incarnation);
        if let Some(netns) = self.shared.namespaces.get(node) {
            netns.set_running(true);
        }
    }

    /// Closes the listeners that represent a node, after its exit.
    pub fn has_ended(&self, node: &NodeId) {
        if let Some(netns) = self.shared.namespaces.get(node) {
            netns.set_running(false);
        }
    }

    /// Whether this incarnation of the node has sent a byte to a peer or a client.
    pub fn has_sent(&self, node: &NodeId, incarnation: u32) -> bool {
        self.shared.senders.has_sent(node, incarnation)
    }

    /// The number of segments that the client program and each node have exchanged. The flag is
    /// true for the segments that the program sent.
    pub fn program_segments(&self) -> impl Iterator<Item = (&NodeId, bool, u64)> {
        self.shared.links.values().filter_map(|it| {
            let (Link { from, to, .. }, program) = (&it.link, self.program.as_ref()?);
            let count = it.messages.load(std::sync::atomic::Ordering::Relaxed);
            let node = [(from, to), (to, from)].into_iter().find(|(end, _)| *end == program)?.1;
            Some((node, from == program, count))
        })
    }

    /// Ends all connections, stops all tasks and waits until they are gone.
    pub async fn shutdown(mut self) {
        self.stop();
        // No task ever sends: this resolves once the last task has dropped its sender.
        let _ = self.all_gone.recv().await;
    }

    fn stop(&mut self) {
        for acceptor in self.acceptors.drain(..) {
            acceptor.abort();
        }
        if let Some(udp_proxy) = self.udp_proxy.take() {
            udp_proxy.stop();
        }
        self.shared.open.close();
        self.alive = None;
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Placement {
    /// Where the run's sockets are, and which of their segments can be dropped.
    fn sockets(&self) -> (Sockets, Support) {
        let (sockets, has_blackhole) = match self {
            Placement::Loopback(subnet) => (Sockets::Loopback(subnet.ip(0)), false),
            Placement::Namespaces(namespaces) => {
                let all: Vec<_> = namespaces.all().map(|(_, netns)| netns).collect();
                let has_blackhole = all.iter().all(|netns| netns.has_blackhole);
                (Sockets::Namespaces(all), has_blackhole)
            }
        };

        // A backoff of unknown length would look like a node that does not recover.
        let support = match Sockets::check() {
            Err(error) => Support::None(format!("this host lacks sock_diag ({error})")),
            Ok(()) if has_blackhole => Support::IncomingAndOutgoing,
            Ok(()) => Support::Incoming,
        };
        (sockets, support)
    }
}

impl Namespaces {
    /// The namespaces of the nodes and of the client program.
    fn all(&self) -> impl Iterator<Item = (NodeId, Arc<NetNamespace>)> + use<> {
        self.nodes.clone().into_iter().chain(self.clients.clone())
    }

    /// The nodes' addresses, which are the same in every namespace.
    fn addresses(&self) -> Addresses {
        let at = |netns: &NetNamespace, name| {
            (netns.address, self.ports.number(name).unwrap_or(0)).into()
        };
        let of = |netns: &Arc<NetNamespace>| NodeAddresses {
            client: at(netns, Ports::CLIENT),
            peer: at(netns, Ports::PEER),
        };
        Addresses::direct(self.nodes.iter().map(|(node, netns)| (node.clone(), of(netns))))
    }
}

/// All links: between any two nodes, and between each node and each client or the client program.
fn all_links(
    nodes: &[NodeId],
    clients: &[NodeId],
    program: Option<&NodeId>,
    framing: Framing,
    lossy: bool,
) -> BTreeMap<Link, Arc<LinkState>> {
    let delivery =
        if lossy && framing != Framing::Opaque { Delivery::Lossy } else { Delivery::Stream };
    let mut links = BTreeMap::new();
    let mut add = |from: &NodeId, to: &NodeId, framing, delivery| {
        let link = Link { from: from.clone(), to: to.clone() };
        let state = LinkState {
            index: links.len(),
            link: link.clone(),
            framing,
            delivery,
            messages: AtomicU64::new(0),
            shaper: Mutex::default(),
        };
        links.insert(link, Arc::new(state));
    };
    for to in nodes {
        for from in nodes.iter().filter(|&from| from != to) {
            add(from, to, framing, delivery);
        }
        for client in clients {
            add(client, to, Framing::Lines, Delivery::Stream);
            add(to, client, Framing::Lines, Delivery::Stream);
        }
    }
    // The client program's protocol is unknown, so its links are opaque streams.
    for (node, program) in nodes.iter().filter_map(|node| Some((node, program?))) {
        add(program, node, Framing::Opaque, Delivery::Stream);
        add(node, program, Framing::Opaque, Delivery::Stream);
    }
    links
}

fn compile(links: &BTreeMap<Link, Arc<LinkState>>, table: &LinkTable, seed: u64) -> Published {
    let mut states: Vec<&LinkState> = links.values().map(Arc::as_ref).collect();
    states.sort_unstable_by_key(|state| state.index);
    let rules = |state: &LinkState, delivery| {
        CompiledRules::new(table.of(&state.link), &state.link, delivery, seed)
    };
    Published {
        links: states.iter().map(|it| rules(it, it.delivery)).collect(),
        datagrams: states.iter().map(|it| rules(it, Delivery::Lossy)).collect(),
        dropped_by: states.iter().map(|it| table.dropped_by(&it.link)).collect(),
    }
}
