//! Lists a node's ports and TCP timers with sock_diag(7).
//!
//! Proxies listen only while the node does, so that peers get ECONNREFUSED as they would without a
//! proxy.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd as _, OwnedFd};
use std::time::Duration;

use nix::libc;
use tracer::netlink::{self, Payload};

/// Sets of the states in net/tcp_states.h.
const TCPF_ESTABLISHED: u32 = 1 << 1;
const TCPF_TIME_WAIT: u32 = 1 << 6;
const TCPF_CLOSE: u32 = 1 << 7;
const TCPF_LISTEN: u32 = 1 << 10;
const TCPF_ALL: u32 = 0xfff;
/// Values of `idiag_timer`.
const RETRANSMIT_TIMER: u8 = 1;
const ZERO_WINDOW_PROBE_TIMER: u8 = 4;
/// The bounds of Linux's retransmission timeout.
const RTO_MIN: Duration = Duration::from_millis(200);
const RTO_MAX: Duration = Duration::from_secs(120);
/// From linux/sock_diag.h.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// Bytes of `struct inet_diag_req_v2`.
const REQUEST_BYTES: usize = 56;

/// A sock_diag socket, tied to the namespace in which it was opened.
#[derive(Debug)]
pub struct SockDiag {
    kernel: OwnedFd,
}

/// The fields of `struct inet_diag_msg` that we use.
struct Socket {
    local: SocketAddr,
    remote: IpAddr,
    timer: u8,
    retransmits: u8,
    expires: Duration,
}

impl Socket {
    fn parse(message: &[u8]) -> Option<Socket> {
        let &[family, _state, timer, retransmits, high, low] = message.first_chunk()?;
        let ip = |at: usize| {
            let bytes = message.get(at..)?;
            Some(match i32::from(family) {
                libc::AF_INET => IpAddr::from(*bytes.first_chunk::<4>()?),
                _ => IpAddr::from(*bytes.first_chunk::<16>()?),
            })
        };

        let local = SocketAddr::new(ip(8)?, u16::from_be_bytes([high, low]));
        let expires_ms = u32::from_ne_bytes(*message.get(52..)?.first_chunk()?);
        let expires = Duration::from_millis(expires_ms.into());
        Some(Socket { local, remote: ip(24)?, timer, retransmits, expires })
    }

    /// The time until its timer has certainly fired. The kernel's timer wheel may be late by an
    /// eighth of the whole timeout, which has doubled with each retransmission.
    fn latest_expiry(&self) -> Duration {
        let timeout = RTO_MIN.saturating_mul(1 << self.retransmits.min(10)).min(RTO_MAX);
        self.expires + timeout.max(self.expires) / 8
    }
}

impl SockDiag {
    pub(in crate::net) fn new(kernel: OwnedFd) -> SockDiag {
        SockDiag { kernel }
    }

    /// The TCP ports in state LISTEN.
    ///
    /// # Errors
    /// The kernel lacks sock_diag support.
    pub fn ports(&self) -> io::Result<BTreeSet<u16>> {
        Ok(self.listeners()?.iter().map(SocketAddr::port).collect())
    }

    pub(super) fn listeners(&self) -> io::Result<BTreeSet<SocketAddr>> {
        Ok(self.dump(libc::IPPROTO_TCP, TCPF_LISTEN)?.iter().map(|it| it.local).collect())
    }

    /// The ports of unconnected UDP sockets; none if the kernel lacks udp_diag.
    pub(super) fn udp_ports(&self) -> BTreeSet<u16> {
        let sockets = self.dump(libc::IPPROTO_UDP, TCPF_CLOSE).unwrap_or_default();
        sockets.iter().map(|it| it.local.port()).collect()
    }

    /// The ports of all UDP sockets.
    pub(super) fn bound_udp_ports(&self) -> io::Result<BTreeSet<u16>> {
        let sockets = self.dump(libc::IPPROTO_UDP, TCPF_CLOSE | TCPF_ESTABLISHED)?;
        Ok(sockets.iter().map(|it| it.local.port()).collect())
    }

    /// The time until the last pending retransmission or zero window probe of the TCP sockets that
    /// have a `chosen` address at either end.
    pub(in crate::net) fn last_retransmission(
        &self,
        chosen: impl Fn(Ipv4Addr) -> bool,
    ) -> io::Result<Duration> {
        let is_chosen = |ip: IpAddr| matches!(ip.to_canonical(), IpAddr::V4(ip) if chosen(ip));
        let states = TCPF_ALL & !(TCPF_LISTEN | TCPF_TIME_WAIT | TCPF_CLOSE);

        let mut sockets = self.dump(libc::IPPROTO_TCP, states)?;
        sockets.retain(|it| matches!(it.timer, RETRANSMIT_TIMER | ZERO_WINDOW_PROBE_TIMER));
        sockets.retain(|it| is_chosen(it.local.ip()) || is_chosen(it.remote));
        Ok(sockets.iter().map(Socket::latest_expiry).max().unwrap_or_default())
    }

    fn dump(&self, protocol: i32, states: u32) -> io::Result<Vec<Socket>> {
        let mut sockets = Vec::new();
        for family in [libc::AF_INET, libc::AF_INET6] {
            let mut request = vec![family as u8, protocol as u8, 0, 0];
            request.extend(states.to_ne_bytes());
            request.resize(REQUEST_BYTES, 0);

            let dump = libc::NLM_F_DUMP as u16;
            let replies =
                netlink::request(self.kernel.as_fd(), SOCK_DIAG_BY_FAMILY, dump, &request)?;
            sockets.extend(replies.iter().filter_map(|Payload(reply)| Socket::parse(reply)));
        }
        Ok(sockets)
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_port_is_listed_only_while_it_has_a_listener() {
        let sock_diag = SockDiag::new(crate::host::netns::open_sock_diag().unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(sock_diag.ports().unwrap().contains(&port));
        drop(listener);
        assert!(!sock_diag.ports().unwrap().contains(&port));
    }
}
