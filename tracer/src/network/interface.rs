//! The network interfaces of a tracee.
//!
//! `eth0` carries no traffic. It exists so that programs find their address, and so that the kernel
//! routes UDP sockets as on a real host.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsFd as _;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::ifaddrs::getifaddrs;
use nix::libc;
use nix::net::if_::InterfaceFlags;
use nix::sched::{CloneFlags, setns, unshare};

use crate::namespaces::netlink;

const NAME: &str = "eth0";
const PEER: &str = "peer";
const PREFIX_LENGTH: u8 = 24;
/// Real-time limit for the kernel to notice the carrier.
const CARRIER_TIMEOUT: Duration = Duration::from_secs(10);

/// Configures the current network namespace. Other hosts get a route only with `routes_udp`.
///
/// Returns the namespace of the peer of `eth0`, which must stay open.
pub(crate) fn set_up(address: IpAddr, routes_udp: bool) -> io::Result<Option<File>> {
    netlink::set_link_up("lo")?;
    let IpAddr::V4(address) = address else { return Ok(None) };
    if address.is_loopback() {
        return Ok(None);
    }
    let peer = create_eth0(address)?;
    match (&peer, routes_udp) {
        (Some(_), true) => netlink::add_address(NAME, address, PREFIX_LENGTH)?,
        (Some(_), false) => netlink::add_address_without_route(NAME, address, PREFIX_LENGTH)?,
        // On the loopback interface, the whole prefix is local.
        (None, true) => netlink::add_address("lo", address, PREFIX_LENGTH)?,
        (None, false) => netlink::add_address("lo", address, 32)?,
    }
    Ok(peer)
}

/// `None` if the kernel has no veth driver.
fn create_eth0(address: Ipv4Addr) -> io::Result<Option<File>> {
    let namespace = || File::open("/proc/self/ns/net");
    let own = namespace()?;
    unshare(CloneFlags::CLONE_NEWNET)?;
    let peer = namespace()?;
    let created = netlink::create_veth_pair(PEER, NAME, own.as_fd())
        .and_then(|()| netlink::disable_autoconfiguration(PEER))
        .and_then(|()| netlink::set_link_up(PEER));
    setns(&own, CloneFlags::CLONE_NEWNET)?;
    match created {
        Err(Errno::EOPNOTSUPP) => return Ok(None),
        created => created?,
    }
    // A locally administered address.
    let [a, b, c, d] = address.octets();
    netlink::set_mac_address(NAME, [2, 0, a, b, c, d])?;
    netlink::disable_autoconfiguration(NAME)?;
    // ARP would fail after a real-time delay, with an error on the socket.
    netlink::set_link_flags(NAME, libc::IFF_UP | libc::IFF_NOARP)?;
    wait_until_running()?;
    Ok(Some(peer))
}

/// The kernel sets `IFF_RUNNING` asynchronously.
fn wait_until_running() -> io::Result<()> {
    let start = Instant::now();
    while !getifaddrs()?
        .any(|it| it.interface_name == NAME && it.flags.contains(InterfaceFlags::IFF_RUNNING))
    {
        if start.elapsed() > CARRIER_TIMEOUT {
            return Err(Errno::ENETDOWN.into());
        }
        std::thread::sleep(Duration::from_micros(200));
    }
    Ok(())
}
