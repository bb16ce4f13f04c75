//! The network between nodes, and between clients and nodes. All traffic passes through this
//! module.
//!
//! A [`Network`] claims a loopback subnet, runs a TCP proxy for each ordered pair of nodes, and
//! opens the clients' connections. If nodes have their own network namespaces ([`netns`]), the
//! proxies listen on the peers' addresses there. In stdio mode and in lockstep, a [`Router`]
//! delivers whole messages instead.
//!
//! The proxies and the router decide each message's fate by the link rules ([`rule`]) of the
//! current [`LinkTable`], and count the effects as evidence ([`FaultCounters`]). No traffic passes
//! through the coordinator.
//!
//! Guarantees: only a rule loses, truncates or reorders data; a reset is forwarded as a reset, and
//! a FIN as a FIN; a new table applies to existing connections too. A rule on a->b does not affect
//! b->a, except that a block also drops TCP's ACKs.
//!
//! Not modelled: congestion, the loss of single packets, and reordering of bytes within a
//! connection.

mod added_latency;
mod address;
mod backoff;
mod client_link;
mod connection;
mod counters;
pub mod descriptors;
mod effect;
mod firewall;
mod flow;
mod half_open;
mod io_threads;
mod limits;
mod links;
mod listener;
mod mitm;
pub mod netns;
mod network;
mod ports;
mod proxy;
mod record;
mod route;
mod router;
pub mod rule;
mod senders;
mod shaper;
mod shared;
mod socket_filter;
mod table;
mod tap;
mod udp_proxy;

pub use added_latency::AddedLatency;
pub use address::{AddressError, Addresses, NodeAddresses, Subnet};
pub use client_link::{
    ClientConnection, ConnectError, LineReceiver, LineSender, RecvError, SendError,
};
pub use counters::FaultCounters;
pub use effect::{DelayShape, Delivery, Effect, FaultId, Link, TcpEffect};
pub use network::{Namespaces, NetError, Network, NetworkConfig, Placement};
pub use ports::{Port, Ports, Protocol};
pub use record::{Decision, MessageFate, MessageRecord, message_kind};
pub use route::DirectRoute;
pub use router::{Arrival, DrawKey, Endpoint, Latency, Payload, Router, RouterConfig};
#[cfg(target_arch = "x86_64")]
pub use shaper::{Piece, Shaper};
pub use shared::FramingBreach;
pub use table::{CLIENTS_HOST, LinkTable, TableError};
pub use tap::{Rewrite, Tap};
