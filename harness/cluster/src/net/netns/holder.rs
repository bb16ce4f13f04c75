//! The holder: a helper process that creates a node's namespaces and opens proxy sockets in them.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::ExitCode;

use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, SetSockOpt, SockFlag, SockType, SockaddrIn, bind, setsockopt, socket, sockopt,
};

use super::request::{Kind, Request, encode_reply};
use crate::host::guardian::send_with;
use crate::host::netns;

/// The hidden subcommand of the holder.
pub(super) const SUBCOMMAND: &str = "__netns-holder";

/// The receive buffer of a UDP socket, which must hold a burst while the harness is descheduled.
const UDP_BUFFER_BYTES: usize = 16 << 20;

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

fn serve(mut harness: UnixStream, own: Ipv4Addr, others: &[Ipv4Addr]) -> ExitCode {
    let descriptors = match netns::create(own, others) {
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
            Ok(socket) => send_with(harness.as_fd(), &encode_reply(0, ""), socket.as_slice()),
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

fn open(request: Request) -> io::Result<Option<OwnedFd>> {
    let address = request.address;
    match request.kind {
        Kind::Listener => Ok(Some(tcp_socket(address, sockopt::ReuseAddr)?)),
        Kind::Udp => {
            let socket = UdpSocket::bind(address)?;
            socket.set_nonblocking(true)?;
            // Without CAP_NET_ADMIN on the host, `net.core.rmem_max` caps the size.
            setsockopt(&socket, sockopt::RcvBufForce, &UDP_BUFFER_BYTES)
                .or_else(|_| setsockopt(&socket, sockopt::RcvBuf, &UDP_BUFFER_BYTES))?;
            Ok(Some(socket.into()))
        }
        // Defer the port choice to connect, to avoid exhausting ephemeral ports.
        Kind::Client => Ok(Some(tcp_socket(address, sockopt::IpBindAddressNoPort)?)),
        Kind::Blackhole => Ok(netns::add_blackhole().map(|()| None)?),
    }
}

/// A socket that is bound with this option. The harness connects it or listens, so that the holder
/// never blocks.
fn tcp_socket(address: SocketAddrV4, option: impl SetSockOpt<Val = bool>) -> nix::Result<OwnedFd> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let socket = socket(AddressFamily::Inet, SockType::Stream, flags, None)?;
    setsockopt(&socket, option, &true)?;
    bind(socket.as_raw_fd(), &SockaddrIn::from(address))?;
    Ok(socket)
}
