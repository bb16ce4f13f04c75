//! Lists a node's listening ports with sock_diag(7).
//!
//! Proxies listen only while the node does, so that peers get ECONNREFUSED as they would without a
//! proxy.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd as _, OwnedFd};

use nix::libc;
use tracer::netlink::{self, Payload};

/// From net/tcp_states.h.
const TCP_CLOSE: u32 = 7;
const TCP_LISTEN: u32 = 10;
/// From linux/sock_diag.h.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// Bytes of `struct inet_diag_req_v2`.
const REQUEST_BYTES: usize = 56;

/// A sock_diag socket, tied to the namespace in which it was opened.
#[derive(Debug)]
pub struct SockDiag {
    kernel: OwnedFd,
}

impl SockDiag {
    pub(super) fn new(kernel: OwnedFd) -> SockDiag {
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
        self.dump(libc::IPPROTO_TCP, TCP_LISTEN)
    }

    /// The ports of unconnected UDP sockets; none if the kernel lacks udp_diag.
    pub(super) fn udp_ports(&self) -> BTreeSet<u16> {
        self.dump(libc::IPPROTO_UDP, TCP_CLOSE)
            .unwrap_or_default()
            .iter()
            .map(SocketAddr::port)
            .collect()
    }

    fn dump(&self, protocol: i32, state: u32) -> io::Result<BTreeSet<SocketAddr>> {
        let mut addresses = BTreeSet::new();
        for family in [libc::AF_INET, libc::AF_INET6] {
            let mut request = vec![family as u8, protocol as u8, 0, 0];
            request.extend((1_u32 << state).to_ne_bytes());
            request.resize(REQUEST_BYTES, 0);
            let dump = libc::NLM_F_DUMP as u16;
            for Payload(reply) in
                netlink::request(self.kernel.as_fd(), SOCK_DIAG_BY_FAMILY, dump, &request)?
            {
                // `idiag_sport` and `idiag_src` of `inet_diag_msg.id`, in network byte order.
                if let Some(&[_, _, _, _, high, low, _, _, ref source @ ..]) =
                    reply.first_chunk::<24>()
                {
                    let [a, b, c, d, ..] = *source;
                    let ip = if family == libc::AF_INET {
                        IpAddr::from([a, b, c, d])
                    } else {
                        IpAddr::from(*source)
                    };
                    addresses.insert(SocketAddr::new(ip, u16::from_be_bytes([high, low])));
                }
            }
        }
        Ok(addresses)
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
