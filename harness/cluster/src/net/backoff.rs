//! Measures how long TCP's exponential backoff outlasts a heal.
//!
//! A sender retransmits less and less often during a partition, so its connection may stay silent
//! after the heal for as long as the partition lasted. sock_diag(7) shows each socket's timer.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use super::limits;
use super::netns::{NetNamespace, SockDiag};
use crate::host::netns::open_sock_diag;

/// The TCP sockets of a run's nodes and proxies.
#[derive(Clone, Debug)]
pub(super) enum Sockets {
    /// On the host's loopback, in the /24 of this address.
    Loopback(Ipv4Addr),
    Namespaces(Vec<Arc<NetNamespace>>),
}

impl Sockets {
    /// Checks that the kernel supports sock_diag for TCP.
    pub(super) fn check() -> io::Result<()> {
        SockDiag::new(open_sock_diag()?).ports().map(drop)
    }

    /// The time until every socket has retransmitted.
    pub(super) fn backoff(&self) -> io::Result<Duration> {
        let longest = match self {
            Sockets::Loopback(subnet) => {
                let is_ours = |ip: Ipv4Addr| ip.octets()[..3] == subnet.octets()[..3];
                SockDiag::new(open_sock_diag()?).last_retransmission(is_ours)?
            }
            Sockets::Namespaces(all) => {
                let each = all.iter().map(|netns| netns.last_retransmission());
                each.collect::<io::Result<Vec<_>>>()?.into_iter().max().unwrap_or_default()
            }
        };

        Ok(longest + limits::RETRANSMISSION_SLACK)
    }
}
