//! A network namespace per node, with transparent proxies for its peers.
//!
//! Node j has the address 10.77.0.j and its usual ports. A veth pair links its `eth0` to a proxy
//! namespace, where the harness holds the addresses of all peers. Traffic from i to j is accepted
//! there and forwarded to j with i's source address. Nodes thus use an ordinary configuration, and
//! advertised addresses cannot bypass the proxies.
//!
//! A holder process creates both namespaces and passes sockets to the harness. Running without
//! root needs a user namespace, which only a single-threaded process can enter.
//!
//! There is no default route: a node reaches only its peers and the clients.

mod holder;
mod namespace;
mod request;
mod sock_diag;

use std::net::Ipv4Addr;

pub use holder::run_if_asked;
pub use namespace::{NamespaceError, NetNamespace, PendingNamespace, is_holder};
pub use sock_diag::SockDiag;

/// The maximum number of nodes in the subnet.
pub const NODES_MAX: usize = 200;

/// The address of a node, by its number from 1.
pub fn address(number: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, number as u8)
}

/// The address of the harness and of its clients.
pub const CLIENTS: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 250);
