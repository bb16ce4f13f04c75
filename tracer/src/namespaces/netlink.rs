//! Netlink requests, and the rtnetlink(7) operations that configure the current namespace.
//!
//! All functions fail with the errno of the kernel's reply.

use std::net::Ipv4Addr;
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd};

use netlink_packet_core::{
    DecodeError, DefaultNla, Emitable as _, NLM_F_ACK, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REQUEST,
    NetlinkDeserializable, NetlinkHeader, NetlinkMessage, NetlinkPayload,
};
use nix::errno::Errno;
use nix::libc;
use nix::net::if_::if_nametoindex;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};

/// A large MTU reduces the packet count.
const MTU: u32 = 65_000;
/// `VETH_INFO_PEER` of linux/veth.h, which libc lacks.
const VETH_INFO_PEER: u16 = 1;
/// From linux/if_link.h.
const IFLA_INET6_ADDR_GEN_MODE: u16 = 8;
const IN6_ADDR_GEN_MODE_NONE: u8 = 1;
/// From linux/if_addr.h.
const IFA_FLAGS: u16 = 8;
const IFA_F_NOPREFIXROUTE: u32 = 0x200;
/// From linux/fib_rules.h.
const FRA_FWMARK: u16 = 10;
const FR_ACT_BLACKHOLE: u8 = 6;
/// The kernel reports a carrier at once only if the ends of a veth pair have different indexes.
const OUTER_INDEX: u32 = 1_000;

const CREATE: u16 = NLM_F_CREATE | NLM_F_EXCL;

/// The undecoded payload of a reply.
pub struct Payload(pub Vec<u8>);

impl NetlinkDeserializable for Payload {
    fn deserialize(_: &NetlinkHeader, payload: &[u8]) -> Result<Payload, DecodeError> {
        Ok(Payload(payload.to_vec()))
    }
}

/// Sends a request, and collects the replies up to the acknowledgement or the end of the dump.
pub fn request(
    socket: BorrowedFd<'_>,
    kind: u16,
    flags: u16,
    payload: &[u8],
) -> nix::Result<Vec<Payload>> {
    let length = (NetlinkHeader::LEN + payload.len()) as u32;
    let header = NetlinkHeader::from_wire(length, kind, flags | NLM_F_REQUEST, 0, 0);
    let mut bytes = Vec::new();
    header.emit(&mut bytes).map_err(|_| Errno::EMSGSIZE)?;
    bytes.extend(payload);
    send(socket.as_raw_fd(), &bytes, MsgFlags::empty())?;
    let (mut buffer, mut replies) = (vec![0; 32 << 10], Vec::new());
    loop {
        let end = recv(socket.as_raw_fd(), &mut buffer, MsgFlags::empty())?;
        let mut offset = 0;
        while offset < end {
            let reply =
                NetlinkMessage::deserialize(&buffer[offset..end]).map_err(|_| Errno::EPROTO)?;
            offset += (reply.header.length as usize).next_multiple_of(4);
            match reply.payload {
                NetlinkPayload::InnerMessage(payload) => replies.push(payload),
                NetlinkPayload::Error(error) if !error.is_ack() => {
                    return Err(Errno::try_from(error.to_io()).unwrap_or(Errno::EPROTO));
                }
                NetlinkPayload::Error(_) | NetlinkPayload::Done(_) => return Ok(replies),
                _ => {}
            }
        }
    }
}

/// Encodes a fixed header followed by attributes.
fn encode(header: &[u8], attributes: &[(u16, &[u8])]) -> nix::Result<Vec<u8>> {
    let attributes = attributes.iter().map(|(kind, value)| DefaultNla::new(*kind, value.to_vec()));
    let mut bytes = header.to_vec();
    attributes.collect::<Vec<_>>().emit(&mut bytes).map_err(|_| Errno::EMSGSIZE)?;
    Ok(bytes)
}

fn rtnetlink(kind: u16, flags: u16, payload: &[u8]) -> nix::Result<()> {
    let (family, protocol) = (AddressFamily::Netlink, SockProtocol::NetlinkRoute);
    let socket = socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
    request(socket.as_fd(), kind, flags | NLM_F_ACK, payload).map(drop)
}

/// Encodes a `struct ifinfomsg` that sets `flags`. Index 0 lets the kernel choose.
fn ifinfomsg(index: u32, flags: i32) -> Vec<u8> {
    [[0; 4], index.to_ne_bytes(), flags.to_ne_bytes(), flags.to_ne_bytes()].concat()
}

/// Creates a veth pair whose peer is in `namespace`.
pub fn create_veth_pair(name: &str, peer_name: &str, namespace: BorrowedFd<'_>) -> nix::Result<()> {
    let link = |name: &str, index, kind, value: &[u8]| {
        let (name, mtu) = ([name.as_bytes(), b"\0"].concat(), MTU.to_ne_bytes());
        encode(
            &ifinfomsg(index, 0),
            &[(libc::IFLA_IFNAME, &name), (libc::IFLA_MTU, &mtu), (kind, value)],
        )
    };
    let peer = link(peer_name, 0, libc::IFLA_NET_NS_FD, &namespace.as_raw_fd().to_ne_bytes())?;
    let data = encode(&[], &[(VETH_INFO_PEER, &peer)])?;
    let info = encode(&[], &[(libc::IFLA_INFO_KIND, b"veth"), (libc::IFLA_INFO_DATA, &data)])?;
    rtnetlink(libc::RTM_NEWLINK, CREATE, &link(name, OUTER_INDEX, libc::IFLA_LINKINFO, &info)?)
}

/// Brings a link up.
pub fn set_link_up(name: &str) -> nix::Result<()> {
    set_link_flags(name, libc::IFF_UP)
}

/// Sets these `IFF_*` flags, and keeps the others.
pub(crate) fn set_link_flags(name: &str, flags: i32) -> nix::Result<()> {
    rtnetlink(libc::RTM_NEWLINK, 0, &ifinfomsg(if_nametoindex(name)?, flags))
}

fn set_link_attribute(name: &str, kind: u16, value: &[u8]) -> nix::Result<()> {
    let payload = encode(&ifinfomsg(if_nametoindex(name)?, 0), &[(kind, value)])?;
    rtnetlink(libc::RTM_NEWLINK, 0, &payload)
}

/// Sets a link's hardware address.
pub(crate) fn set_mac_address(name: &str, address: [u8; 6]) -> nix::Result<()> {
    set_link_attribute(name, libc::IFLA_ADDRESS, &address)
}

/// Disables the IPv6 link-local address of a link. The link must still be down.
pub(crate) fn disable_autoconfiguration(name: &str) -> nix::Result<()> {
    let mode = encode(&[], &[(IFLA_INET6_ADDR_GEN_MODE, &[IN6_ADDR_GEN_MODE_NONE])])?;
    let families = encode(&[], &[(libc::AF_INET6 as u16, &mode)])?;
    match set_link_attribute(name, libc::IFLA_AF_SPEC, &families) {
        // The kernel has no IPv6.
        Err(Errno::EAFNOSUPPORT) => Ok(()),
        set => set,
    }
}

/// Adds an address, and a route to its prefix.
pub fn add_address(name: &str, address: Ipv4Addr, prefix_length: u8) -> nix::Result<()> {
    new_address(name, address, prefix_length, 0)
}

/// Adds an address whose prefix stays unreachable.
pub(crate) fn add_address_without_route(
    name: &str,
    address: Ipv4Addr,
    prefix_length: u8,
) -> nix::Result<()> {
    new_address(name, address, prefix_length, IFA_F_NOPREFIXROUTE)
}

fn new_address(name: &str, address: Ipv4Addr, prefix_length: u8, flags: u32) -> nix::Result<()> {
    let mut ifaddrmsg = vec![libc::AF_INET as u8, prefix_length, 0, libc::RT_SCOPE_UNIVERSE];
    ifaddrmsg.extend(if_nametoindex(name)?.to_ne_bytes());
    let (address, flags) = (address.octets(), flags.to_ne_bytes());
    let payload = encode(
        &ifaddrmsg,
        &[(libc::IFA_LOCAL, &address), (libc::IFA_ADDRESS, &address), (IFA_FLAGS, &flags)],
    )?;
    rtnetlink(libc::RTM_NEWADDR, CREATE, &payload)
}

/// Adds a link-scope host route.
pub fn add_route(to: Ipv4Addr, name: &str) -> nix::Result<()> {
    let route = [libc::RT_TABLE_MAIN, libc::RTPROT_STATIC, libc::RT_SCOPE_LINK, libc::RTN_UNICAST];
    let rtmsg = [[libc::AF_INET as u8, 32, 0, 0], route, [0; 4]].concat();
    let index = if_nametoindex(name)?.to_ne_bytes();
    let payload = encode(&rtmsg, &[(libc::RTA_DST, &to.octets()), (libc::RTA_OIF, &index)])?;
    rtnetlink(libc::RTM_NEWROUTE, CREATE, &payload)
}

/// Adds a rule that drops the packets with this mark, as `ip rule add fwmark MARK blackhole` does.
pub fn add_blackhole_rule(mark: u32) -> nix::Result<()> {
    let fib_rule_hdr =
        [[libc::AF_INET as u8, 0, 0, 0], [0, 0, 0, FR_ACT_BLACKHOLE], [0; 4]].concat();
    let payload = encode(&fib_rule_hdr, &[(FRA_FWMARK, &mark.to_ne_bytes())])?;
    rtnetlink(libc::RTM_NEWRULE, CREATE, &payload)
}
