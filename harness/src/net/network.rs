//! The network of a run: started once, ruled by tables, read by counters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError};

use protocol::NodeId;
use protocol::framing::Framing;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use super::address::{AddressError, Addresses, NodeAddresses, Subnet, lay_out};
use super::carriers::Carriers;
use super::client_link::{self, ClientConnection, ConnectError};
use super::counters::{CounterBook, FaultCounters, LiveCounters};
use super::datagrams::Datagrams;
use super::door::Doors;
use super::effect::{Delivery, FaultId, Link};
use super::netns::{CLIENTS, World};
use super::proxy::Proxy;
use super::record::MessageRecord;
use super::route::{Route, Way};
use super::rule::CompiledRules;
use super::shared::{CutReason, FramingBreach, LinkState, OpenConnections, Published, Shared};
use super::table::{LinkTable, TableError};
use super::tap::{Rewrite, Tap};
use crate::system::{Ports, Protocol};

/// What a network is made of.
#[derive(Debug)]
pub struct NetworkConfig {
    /// The nodes; each pair of them gets two proxies.
    pub nodes: Vec<NodeId>,
    /// Everyone who connects to nodes from within the harness: clients, probes.
    pub clients: Vec<NodeId>,
    /// How messages lie in peer streams. Client links carry lines.
    pub framing: Framing,
    /// Whether peers bear the loss of single messages (`peer_delivery = "lossy"`). Without a
    /// framing this has no meaning and peer flows are streams.
    pub lossy: bool,
    /// The run's seed.
    pub seed: u64,
    /// Where the nodes live; held until the network is dropped.
    pub place: Place,
}

/// Where the nodes of a run live.
#[derive(Debug)]
pub enum Place {
    /// All of them on loopback, in a part of it that belongs to the run. They dial addresses that they are given.
    Loopback(Subnet),
    /// Each of them in a network of its own.
    Worlds(Worlds),
}

/// Networks of nodes.
#[derive(Debug)]
pub struct Worlds {
    /// By node.
    pub nodes: BTreeMap<NodeId, Arc<World>>,
    /// That of the program that clients use, if there is one, and its name as an end of links.
    pub clients: Option<(NodeId, Arc<World>)>,
    /// Where all nodes listen.
    pub ports: Ports,
}

/// The network could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum NetError {
    /// No addresses could be had.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// A listener could not be handed to the runtime.
    #[error("the proxy listener for {link} cannot be used: {source}")]
    Listener {
        link: Link,
        /// What the kernel said.
        source: std::io::Error,
    },
    /// The threads that carry connections could not be started.
    #[error("cannot start threads for the network: {0}")]
    Carriers(std::io::Error),
    /// A client has a node's name, or a name comes twice.
    #[error("{0} is named twice among nodes and clients")]
    TwiceNamed(NodeId),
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
    /// Orders publications, so that the table and the cuts that it asks for stay together.
    publishing: Mutex<()>,
    /// The ways of clients and of the harness.
    routes: BTreeMap<NodeId, Route>,
    worlds: BTreeMap<NodeId, Arc<World>>,
    datagrams: Option<Arc<Datagrams>>,
    /// The client program, as an end of links.
    program: Option<NodeId>,
    _subnet: Option<Subnet>,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").field("links", &self.links.len()).finish_non_exhaustive()
    }
}

impl Network {
    /// Sets up all links and starts the proxies. Nothing is dialled yet, so nodes may start later.
    /// `clock` gives the run's time in ns. Every message that is seen whole is sent to `sink`; when
    /// that is full the network waits for it.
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
        let NetworkConfig { nodes, clients, framing, lossy, seed, place } = config;
        let mut names = BTreeSet::new();
        for name in nodes.iter().chain(&clients) {
            if !names.insert(name) {
                return Err(NetError::TwiceNamed(name.clone()));
            }
        }
        let (addresses, listeners, worlds, subnet) = match place {
            Place::Loopback(subnet) => {
                let (addresses, listeners) = lay_out(&subnet, &nodes)?;
                (addresses, listeners, None, Some(subnet))
            }
            Place::Worlds(worlds) => (worlds.addresses(), Vec::new(), Some(worlds), None),
        };
        // Several protocols on one link cannot be cut into messages by one rule.
        let is_mixed = worlds.as_ref().is_some_and(|worlds| worlds.ports.has_others());
        let framing = if is_mixed { Framing::Opaque } else { framing };
        let mut links = all_links(&nodes, &clients, framing, lossy);
        if let Some((program, _)) = worlds.iter().find_map(|worlds| worlds.clients.as_ref()) {
            add_program(&mut links, &nodes, program);
        }
        let published = compile(&links, &LinkTable::new(), seed);
        let shared = Arc::new(Shared {
            clock: Box::new(clock),
            sink,
            table: watch::Sender::new(Arc::new(published)),
            links,
            open: OpenConnections::default(),
            counters: CounterBook::default(),
            mitm: Mutex::default(),
            breaches: Mutex::new(Vec::new()),
            speakers: Default::default(),
            tap: Default::default(),
            rewrite: Default::default(),
            carriers: Carriers::start().map_err(NetError::Carriers)?,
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
            routes: BTreeMap::new(),
            worlds: BTreeMap::new(),
            datagrams: None,
            program: None,
            _subnet: subnet,
        };
        for node in &nodes {
            let address = network.addresses.node(node).expect("every node has addresses").client;
            let route = match worlds.as_ref().and_then(|worlds| worlds.nodes.get(node)) {
                Some(world) => {
                    Route::World { world: Arc::clone(world), from: CLIENTS, port: address.port() }
                }
                None => Route::Loopback(address),
            };
            network.routes.insert(node.clone(), route);
        }
        for (from, to, listener) in listeners {
            network.start_proxy(from, to, listener, alive.clone())?;
        }
        if let Some(worlds) = worlds {
            network.open_doors(&worlds, &alive);
            let ports = worlds.ports.of(Protocol::Udp).collect();
            network.datagrams = Some(Datagrams::begin(&network.shared, &worlds.nodes, ports));
            network.worlds = worlds.nodes;
            network.program = worlds.clients.map(|(name, _)| name);
        }
        Ok(network)
    }

    /// Edits all streams from now on. Only the first call has an effect.
    pub fn rewrite(&self, rewrite: Rewrite) {
        self.shared.rewrite.get_or_init(|| rewrite);
    }

    /// Taps the connections that are made from now on. Only the first call has an effect.
    pub fn tap(&self, tap: Arc<dyn Tap>) {
        self.shared.tap.get_or_init(|| tap);
    }

    /// Stands in for every node in the networks of all others, and in that of the clients.
    fn open_doors(&mut self, worlds: &Worlds, alive: &mpsc::Sender<()>) {
        let clients = worlds.clients.iter().map(|(name, world)| (name, world));
        for (from, world) in worlds.nodes.iter().chain(clients) {
            for (to, target) in worlds.nodes.iter().filter(|(to, _)| *to != from) {
                let Some((forth, back)) = self.shared.pair(from, to) else { continue };
                let (shared, alive) = (Arc::clone(&self.shared), alive.clone());
                let (from, far) = (world.address, Arc::clone(target));
                let doors = Doors {
                    proxy: Box::new(move |port| Proxy {
                        shared: Arc::clone(&shared),
                        forth: Arc::clone(&forth),
                        back: Arc::clone(&back),
                        target: Route::World { world: Arc::clone(&far), from, port },
                        alive: alive.clone(),
                    }),
                    world: Arc::clone(world),
                    address: target.address,
                    ports: target.ports(),
                    declared: worlds.ports.of(Protocol::Tcp).collect(),
                };
                self.acceptors.push(tokio::spawn(doors.keep()));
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
        let (Some((forth, back)), Some(target)) =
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
        let proxy = Arc::new(Proxy { shared, forth, back, target, alive });
        self.acceptors.push(tokio::spawn(async move { proxy.accept(&listener).await }));
        Ok(())
    }

    /// Who listens where.
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Puts a table in force, in place of the last. When this returns, every message decided from
    /// now on is judged by it, what waits was woken, and connections that it cuts are cut.
    ///
    /// # Errors
    /// See [`TableError`]; the last table then stays in force.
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
                if let Some(reason) = rule.effect.refusal(state.delivery) {
                    let (link, effect) = (link.clone(), rule.effect.name());
                    return Err(TableError::Refused { fault, link, effect, reason });
                }
            }
        }
        let _order = self.publishing.lock().unwrap_or_else(PoisonError::into_inner);
        let published = Arc::new(compile(&self.shared.links, table, self.seed));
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
            let count = self.shared.open.cut(CutReason::Fault, |forth, back| by(forth) || by(back));
            self.count_cut(fault, count);
        }
        Ok(())
    }

    /// Resets the connections that are open now between the two endpoints of any of these pairs,
    /// whichever end dialled, and counts them for `fault`. Returns how many.
    pub fn cut(&self, pairs: &[(NodeId, NodeId)], fault: FaultId) -> usize {
        let named: BTreeSet<(&NodeId, &NodeId)> =
            pairs.iter().flat_map(|(a, b)| [(a, b), (b, a)]).collect();
        let count = self
            .shared
            .open
            .cut(CutReason::Fault, |forth, _| named.contains(&(&forth.link.from, &forth.link.to)));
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
                self.shared.open.cut(why, |forth, back| forth.index == link || back.index == link);
            }
        }
    }

    fn count_cut(&self, fault: FaultId, count: usize) {
        LiveCounters::add(&self.shared.counters.of(fault).connections_cut, count as u64);
    }

    /// What a fault did so far.
    pub fn counters(&self, fault: FaultId) -> FaultCounters {
        let mut counters = self.shared.counters.snapshot(fault);
        counters += self.shared.mitm.lock().unwrap_or_else(PoisonError::into_inner).counters(fault);
        counters
    }

    /// Connects a client to a node. The node is dialled here, and waits while one of the two links
    /// is blocked, so bound it by a timeout; dropping the future gives up, and nothing was sent.
    ///
    /// # Errors
    /// Every [`ConnectError`] proves that nothing was sent.
    pub async fn connect(
        &self,
        client: &NodeId,
        node: &NodeId,
    ) -> Result<ClientConnection, ConnectError> {
        let Some(alive) = &self.alive else { return Err(ConnectError::ShutDown) };
        let (Some((forth, back)), Some(route)) =
            (self.shared.pair(client, node), self.routes.get(node))
        else {
            let link = Link { from: client.clone(), to: node.clone() };
            return Err(ConnectError::UnknownLink(link));
        };
        client_link::connect(&self.shared, (&forth, &back), route, alive).await
    }

    /// The way to a node's port for clients, past all faults.
    pub fn way(&self, node: &NodeId) -> Option<Way> {
        self.routes.get(node).cloned().map(Way)
    }

    /// The network that a node is to run in, if it has one of its own.
    pub fn world(&self, node: &NodeId) -> Option<&Arc<World>> {
        self.worlds.get(node)
    }

    /// How many connections are open.
    pub fn open_connections(&self) -> usize {
        self.shared.open.len()
    }

    /// Breaches of the declared peer framing, the first few.
    pub fn breaches(&self) -> Vec<FramingBreach> {
        self.shared.breaches.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Connections made from now on belong to this incarnation of the node. To be called before
    /// it is started.
    pub fn set_incarnation(&self, node: &NodeId, incarnation: u32) {
        self.shared.speakers.set(node, incarnation);
        if let Some(world) = self.worlds.get(node) {
            world.set_running(true);
        }
    }

    /// A node has ended: its ports take no more connections.
    pub fn has_ended(&self, node: &NodeId) {
        if let Some(world) = self.worlds.get(node) {
            world.set_running(false);
        }
    }

    /// Whether this incarnation of the node has sent a byte to a peer or a client.
    pub fn has_sent(&self, node: &NodeId, incarnation: u32) -> bool {
        self.shared.speakers.has_sent(node, incarnation)
    }

    /// Ends all connections, stops all tasks and waits until they are gone.
    pub async fn shutdown(mut self) {
        self.stop();
        // No task ever sends: this resolves once the last has dropped its sender.
        let _ = self.all_gone.recv().await;
    }

    fn stop(&mut self) {
        for acceptor in self.acceptors.drain(..) {
            acceptor.abort();
        }
        if let Some(datagrams) = self.datagrams.take() {
            datagrams.stop();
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

impl Worlds {
    /// The same addresses everywhere.
    fn addresses(&self) -> Addresses {
        let at = |world: &World, name| (world.address, self.ports.number(name).unwrap_or(0)).into();
        let of = |world: &Arc<World>| NodeAddresses {
            client: at(world, Ports::CLIENT),
            peer: at(world, Ports::PEER),
        };
        Addresses::same_for_all(self.nodes.iter().map(|(node, world)| (node.clone(), of(world))))
    }
}

/// Adds the links between nodes and the program that clients use, whose protocol is unknown.
fn add_program(links: &mut BTreeMap<Link, Arc<LinkState>>, nodes: &[NodeId], program: &NodeId) {
    for node in nodes {
        for (from, to) in [(program, node), (node, program)] {
            let link = Link { from: from.clone(), to: to.clone() };
            let state = LinkState {
                index: links.len(),
                link: link.clone(),
                framing: Framing::Opaque,
                delivery: Delivery::Stream,
                messages: AtomicU64::new(0),
                shaper: Mutex::default(),
            };
            links.insert(link, Arc::new(state));
        }
    }
}

/// All links: between any two nodes, and between any client and any node.
fn all_links(
    nodes: &[NodeId],
    clients: &[NodeId],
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
    links
}

fn compile(links: &BTreeMap<Link, Arc<LinkState>>, table: &LinkTable, seed: u64) -> Published {
    let mut states: Vec<&LinkState> = links.values().map(Arc::as_ref).collect();
    states.sort_unstable_by_key(|state| state.index);
    let links = states
        .into_iter()
        .map(|state| CompiledRules::new(table.of(&state.link), &state.link, state.delivery, seed))
        .collect();
    Published { links }
}
