//! The simulated sockets of a host, in the format of `/proc/net/tcp`.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use super::{Network, TcpState};
use crate::fs::directory::inode_of;

const HEADER: &str = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   \
                      uid  timeout inode\n";

/// An address as the kernel prints it: 32-bit words in host byte order, and the port.
fn hex(address: SocketAddr, is_v6: bool) -> String {
    let bytes = match address.ip() {
        IpAddr::V4(ip) if !is_v6 => ip.octets().to_vec(),
        IpAddr::V4(ip) => ip.to_ipv6_mapped().octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let words = bytes.as_chunks().0.iter().map(|it| format!("{:08X}", u32::from_ne_bytes(*it)));
    format!("{}:{:04X}", String::from_iter(words), address.port())
}

impl Network {
    /// The listeners and the connections of one address family.
    pub(crate) fn table(&self, host: usize, is_v6: bool) -> String {
        let nobody = if is_v6 { (Ipv6Addr::UNSPECIFIED, 0).into() } else { ([0; 4], 0).into() };
        let listeners = self.listeners(host).filter(|(address, _)| address.is_ipv6() == is_v6);
        let mut rows = Vec::from_iter(
            listeners.map(|(local, inode)| (local, nobody, TcpState::Listen, inode)),
        );
        for [caller, listener] in self.connections.values().map(|it| &it.ends) {
            for (own, peer) in [(caller, listener), (listener, caller)] {
                let holder = own.holder.filter(|_| own.host == host && own.is_live());
                let socket = holder.and_then(|it| self.sockets.get(&it.cookie));
                let Some(socket) = socket.filter(|it| it.is_v6 == is_v6) else { continue };
                let inode = holder.and_then(|it| inode_of(&it.socket()?).ok());
                rows.push((
                    own.address,
                    peer.address,
                    self.state(socket),
                    inode.map_or(0, |it| it.1),
                ));
            }
        }
        let mut text = HEADER.to_owned();
        for (at, (local, peer, state, inode)) in rows.into_iter().enumerate() {
            let (local, peer, state) = (hex(local, is_v6), hex(peer, is_v6), state as u8);
            // The inode must be the real one, by which tools find a socket's process. Its fixed
            // width keeps the sizes of reads deterministic.
            let _ = writeln!(
                text,
                "{at:4}: {local} {peer} {state:02X} 00000000:00000000 00:00000000 00000000     0        \
                 0 {inode:10} 1 0000000000000000 100 0 0 10 0"
            );
        }
        text
    }
}
