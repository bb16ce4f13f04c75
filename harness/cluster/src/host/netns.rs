//! Creates a node's network namespace and its proxy namespace, joined by a veth pair.
//!
//! The proxy namespace holds the addresses of the node's peers, so traffic to a peer arrives at the
//! harness's proxies, which apply network faults. `net/netns` describes the whole arrangement.

use std::fs::File;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd as _, OwnedFd};

use nix::errno::Errno;
use nix::sched::{CloneFlags, setns};
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use tracer::{netlink, unshare_as_allowed};

/// The ends of the veth pair, in the node and the proxy namespace.
const INSIDE: &str = "eth0";
const OUTSIDE: &str = "others";
const PREFIX_LENGTH: u8 = 24;

/// A value for `SO_MARK`; see [`add_blackhole`].
pub(crate) const BLACKHOLE_MARK: u32 = 1;

/// Creates both namespaces and stays in the proxy namespace. Returns the node namespace, a
/// sock_diag socket and `/proc/net/sockstat` inside it, and a sock_diag socket of the other.
pub fn create(own: Ipv4Addr, others: &[Ipv4Addr]) -> Result<[OwnedFd; 4], (Errno, String)> {
    let failed = |what: &'static str| move |errno: Errno| (errno, format!("cannot {what}"));
    let namespace = || {
        let file = File::open("/proc/self/ns/net").map(OwnedFd::from);
        file.map_err(|error| {
            let errno = Errno::from_raw(error.raw_os_error().unwrap_or(0));
            (errno, "cannot open the network namespace".to_owned())
        })
    };
    let network = CloneFlags::CLONE_NEWNET;
    unshare_as_allowed(network)
        .map_err(|[_, errno]| failed("create a network namespace")(errno))?;
    let inner = namespace()?;
    let sock_diag = open_sock_diag().map_err(failed("open a sock_diag socket"))?;
    let sockstat = File::open("/proc/self/net/sockstat").or_else(|_| File::open("/dev/null"));
    let sockstat = sockstat.map_err(|_| failed("open /dev/null")(Errno::ENOENT))?;
    nix::sched::unshare(network).map_err(failed("create the proxy namespace"))?;
    let outer = namespace()?;
    netlink::create_veth_pair(OUTSIDE, INSIDE, inner.as_fd())
        .map_err(failed("create a veth pair"))?;
    for other in others {
        netlink::add_address(OUTSIDE, *other, 32).map_err(failed("assign the peer addresses"))?;
    }
    netlink::set_link_up(OUTSIDE).map_err(failed("bring up an interface"))?;
    netlink::add_route(own, OUTSIDE).map_err(failed("add a route to the node"))?;
    setns(&inner, network).map_err(failed("enter the node's namespace"))?;
    for name in ["lo", INSIDE] {
        netlink::set_link_up(name).map_err(failed("bring up an interface"))?;
    }
    netlink::add_address(INSIDE, own, PREFIX_LENGTH).map_err(failed("set the node's address"))?;
    setns(&outer, network).map_err(failed("leave the node's namespace"))?;
    let outer_sock_diag = open_sock_diag().map_err(failed("open a sock_diag socket"))?;
    Ok([inner, sock_diag, sockstat.into(), outer_sock_diag])
}

/// Makes the current namespace drop the packets of sockets that have [`BLACKHOLE_MARK`].
pub(crate) fn add_blackhole() -> nix::Result<()> {
    netlink::add_blackhole_rule(BLACKHOLE_MARK)
}

/// Opens a sock_diag socket in the current namespace.
pub(crate) fn open_sock_diag() -> nix::Result<OwnedFd> {
    let (kind, flags) = (SockType::Datagram, SockFlag::SOCK_CLOEXEC);
    socket(AddressFamily::Netlink, kind, flags, SockProtocol::NetlinkSockDiag)
}
