//! The real-time transports: TCP and stdio.
//!
//! `Transport` gives the event loop one interface to both, for applying link faults and for reading
//! the counters that prove their effect.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Instant;

use cluster::net::{
    FaultCounters, FaultId, FramingBreach, LinkTable, MessageRecord, NetError, Network,
    NetworkConfig, TableError,
};
use protocol::NodeId;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::client_task::{self, Command, client_name};
use super::poller::Poller;
use super::stdio_transport::StdioTransport;
use crate::coordinator::event::{Event, Nanos, Traffic, TrafficKind};
use crate::driver::client_program::ClientProgram;
use crate::driver::health_check::HealthCheck;
use crate::driver::survey::Surveyor;

/// The transport of a run.
pub(super) enum Transport {
    Tcp(Connections),
    Stdio(Box<StdioTransport>),
}

/// The proxies, pollers and clients of a TCP run.
pub(super) struct Connections {
    pub(super) network: Arc<Network>,
    pub(super) clients: Vec<(mpsc::Sender<Command>, JoinHandle<()>)>,
    /// The latest [`Network::program_segments`].
    segments: BTreeMap<(NodeId, bool), u64>,
    /// Each node's running incarnation, shared with its poller.
    incarnations: BTreeMap<NodeId, Arc<AtomicU32>>,
}

impl Connections {
    /// Starts the proxies, the pollers and the clients. The clients run on `runs_clients`; `check`
    /// creates a node's health check.
    pub(super) fn begin(
        config: NetworkConfig,
        checks: impl Fn(&NodeId) -> (HealthCheck, Option<Surveyor>),
        began: Instant,
        messages: mpsc::Sender<MessageRecord>,
        program: Option<Arc<ClientProgram>>,
        events: &mpsc::Sender<Event>,
        runs_clients: &Handle,
    ) -> Result<Connections, NetError> {
        let (nodes, clients) = (config.nodes.clone(), config.clients.len());
        let (harness, next_msg_id) = (client_name(clients), Arc::new(AtomicU64::new(1)));
        let clock = move || began.elapsed().as_nanos() as u64;
        let network = Arc::new(Network::start(config, clock, Some(messages))?);
        let clients = (0..clients)
            .map(|client| {
                let (network, program) = (Arc::clone(&network), program.clone());
                client_task::spawn(client, network, program, events.clone(), runs_clients)
            })
            .collect();
        let incarnations: BTreeMap<NodeId, Arc<AtomicU32>> =
            nodes.into_iter().map(|node| (node, Arc::default())).collect();
        for (node, incarnation) in &incarnations {
            let address = network.addresses().node(node).expect("every node has addresses").client;
            let (check, surveyor) = checks(node);
            let poller = Poller {
                node: node.clone(),
                address,
                route: network.direct_route(node).expect("every node has addresses"),
                program: program.clone(),
                client: harness.clone(),
                next_msg_id: Arc::clone(&next_msg_id),
                check,
                surveyor,
                events: events.clone(),
            };
            tokio::spawn(poller.run(Arc::clone(incarnation)));
        }
        Ok(Connections { network, clients, segments: BTreeMap::new(), incarnations })
    }

    /// The links on which the client program and the nodes have sent data since the previous call,
    /// requests first.
    pub(super) fn take_traffic(&mut self) -> Vec<Traffic> {
        let mut traffic = Vec::new();
        for (node, is_request, count) in self.network.program_segments() {
            if count > self.segments.insert((node.clone(), is_request), count).unwrap_or(0) {
                let kind = if is_request { TrafficKind::Request } else { TrafficKind::Reply };
                traffic.push(Traffic { kind, node: Some(node.clone()), invocation: None });
            }
        }
        traffic.sort_by_key(|it| it.kind != TrafficKind::Request);
        traffic
    }

    /// Records that a new incarnation of a node is about to start.
    pub(super) fn begin_incarnation(&self, node: &NodeId, incarnation: u32) {
        if let Some(current) = self.incarnations.get(node) {
            current.store(incarnation, Ordering::Relaxed);
        }
        self.network.set_incarnation(node, incarnation);
    }
}

impl Transport {
    /// The proxies, unless the nodes use standard input and output.
    pub(super) fn network(&self) -> Option<&Network> {
        match self {
            Transport::Tcp(connections) => Some(&connections.network),
            Transport::Stdio(_) => None,
        }
    }

    /// The next internal deadline.
    pub(super) fn next_due(&self) -> Option<Nanos> {
        match self {
            Transport::Tcp(_) => None,
            Transport::Stdio(stdio) => stdio.router.next_due(),
        }
    }

    /// Applies link rules.
    pub(super) fn publish(&mut self, table: &LinkTable, now: Nanos) -> Result<(), TableError> {
        match self {
            Transport::Tcp(connections) => connections.network.publish(table),
            Transport::Stdio(stdio) => stdio.router.publish(table, now),
        }
    }

    /// A fault's counters.
    pub(super) fn counters(&self, fault: FaultId) -> FaultCounters {
        match self {
            Transport::Tcp(connections) => connections.network.counters(fault),
            Transport::Stdio(stdio) => stdio.router.counters(fault),
        }
    }

    /// Whether this incarnation has sent anything.
    pub(super) fn has_sent(&self, node: &NodeId, incarnation: u32) -> bool {
        match self {
            Transport::Tcp(connections) => connections.network.has_sent(node, incarnation),
            Transport::Stdio(stdio) => stdio.router.has_sent(node, incarnation),
        }
    }

    /// Framing violations. Only TCP has them.
    pub(super) fn breaches(&self) -> Vec<FramingBreach> {
        match self {
            Transport::Tcp(connections) => connections.network.breaches(),
            Transport::Stdio(_) => Vec::new(),
        }
    }
}
