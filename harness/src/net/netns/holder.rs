//! The holder: a helper process that creates a node's namespaces and opens proxy sockets in them.

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, UdpSocket};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::ExitCode;

use nix::errno::Errno;
use nix::sched::{CloneFlags, setns};
use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, SockaddrIn, bind, setsockopt, socket, sockopt,
};
use tracer::{netlink, unshare_as_allowed};

use super::request::{Kind, Request, encode_reply};
use super::sock_diag;
use crate::host::guardian::send_with;

/// The hidden subcommand of the holder.
pub(super) const SUBCOMMAND: &str = "__netns-holder";

/// The ends of the veth pair, in the node and the proxy namespace.
const INSIDE: &str = "eth0";
const OUTSIDE: &str = "others";
const PREFIX_LENGTH: u8 = 24;

/// Runs the holder if `argv[1]` selects it. Call this before starting any thread.
pub fn run_if_asked() -> Option<ExitCode> {
    let mut args = std::env::args().skip(1);
    if args.next()? != SUBCOMMAND {
        return None;
    }
    let addresses: Result<Vec<Ipv4Addr>, _> = args.map(|address| address.parse()).collect();
    let (Ok(addresses), Ok(input)) = (addresses, io::stdin().as_fd().try_clone_to_owned()) else {
        return Some(ExitCode::from(2));
    };
    let Some((own, others)) = addresses.split_first() else { return Some(ExitCode::from(2)) };
    Some(serve(UnixStream::from(input), *own, others))
}

/// Probes whether the namespaces can be created. The calling process stays in them.
///
/// # Errors
/// The refused operation.
pub fn try_to_make() -> Result<(), String> {
    let addresses = [1, 2].map(super::address);
    create_namespaces(addresses[0], &addresses[1..])
        .map(drop)
        .map_err(|(errno, what)| format!("{what}: {}", errno.desc()))
}

fn serve(mut harness: UnixStream, own: Ipv4Addr, others: &[Ipv4Addr]) -> ExitCode {
    let descriptors = match create_namespaces(own, others) {
        Ok(descriptors) => descriptors,
        Err((errno, what)) => {
            // The harness reports the error, if it is still running.
            let _ = send_with(harness.as_fd(), &encode_reply(errno as i32, &what), &[]);
            return ExitCode::from(1);
        }
    };
    if send_with(harness.as_fd(), &encode_reply(0, ""), &descriptors).is_err() {
        return ExitCode::from(1);
    }
    drop(descriptors);
    while let Ok(Some(request)) = Request::read(&mut harness) {
        let sent = match open(request) {
            Ok(socket) => send_with(harness.as_fd(), &encode_reply(0, ""), &[socket]),
            Err(error) => {
                let errno = error.raw_os_error().unwrap_or(Errno::EIO as i32);
                send_with(harness.as_fd(), &encode_reply(errno, "cannot open a socket"), &[])
            }
        };
        if sent.is_err() {
            break;
        }
    }
    ExitCode::SUCCESS
}

/// Creates both namespaces and stays in the proxy namespace. Returns the node namespace and a
/// sock_diag socket inside it.
fn create_namespaces(own: Ipv4Addr, others: &[Ipv4Addr]) -> Result<[OwnedFd; 2], (Errno, String)> {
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
    let sock_diag = sock_diag::open().map_err(failed("open a sock_diag socket"))?;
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
    Ok([inner, sock_diag])
}

fn open(request: Request) -> io::Result<OwnedFd> {
    let address = request.address;
    match request.kind {
        Kind::Listener => {
            let listener = TcpListener::bind(address)?;
            listener.set_nonblocking(true)?;
            Ok(listener.into())
        }
        Kind::Udp => {
            let socket = UdpSocket::bind(address)?;
            socket.set_nonblocking(true)?;
            Ok(socket.into())
        }
        Kind::Client => Ok(client_socket(address)?),
    }
}

/// A bound socket. The harness connects it, so that the holder never blocks.
fn client_socket(address: SocketAddrV4) -> nix::Result<OwnedFd> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let client_socket = socket(AddressFamily::Inet, SockType::Stream, flags, None)?;
    // Defer the port choice to connect, to avoid exhausting ephemeral ports.
    setsockopt(&client_socket, sockopt::IpBindAddressNoPort, &true)?;
    bind(client_socket.as_raw_fd(), &SockaddrIn::from(address))?;
    Ok(client_socket)
}
