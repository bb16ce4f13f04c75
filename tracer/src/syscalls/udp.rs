//! UDP syscalls. Datagrams to other hosts are intercepted before they reach the kernel.

use std::net::{IpAddr, SocketAddr, SocketAddrV4};
use std::os::fd::OwnedFd;

use nix::libc;
use nix::unistd::Pid;
use rustix::io::Errno;
use rustix::net::sockopt::{socket_domain, socket_type};
use rustix::net::{AddressFamily, SocketType, bind, getpeername, getsockname};

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::kernel::state::Kernel;
use crate::network::socket::read_address;
use crate::network::udp::{Datagram, PAYLOAD_BYTES_MAX};
use crate::process::program::Output;
use crate::syscalls::action::Action;
use crate::tracee;

/// Sizes of `struct msghdr` (the offset of `msg_len`) and `struct mmsghdr`.
const HEADER_BYTES: u64 = 56;
const MESSAGE_BYTES: u64 = 64;
/// Maximum iovecs per message, and messages per `sendmmsg`.
const UIO_MAXIOV: u64 = 1_024;
/// Attempts to find a free ephemeral port.
const PORTS_MAX: u32 = 1_000;

struct Message {
    to: Option<SocketAddr>,
    bytes: Vec<u8>,
}

fn routes_udp(kernel: &Kernel, at: usize) -> bool {
    kernel.programs[kernel.process(at).program].udp_injector().is_some()
}

/// Whether a descriptor is a UDP socket whose datagrams to other hosts are intercepted.
pub(super) fn is_routed(kernel: &Kernel, at: usize, descriptor: u64) -> bool {
    routes_udp(kernel, at) && kernel.process(at).dup_fd(descriptor).is_some_and(|it| is_udp(&it))
}

/// Intercepts datagrams to other hosts. `None` leaves the syscall to the kernel.
pub(super) fn send_datagrams(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    socket: &OwnedFd,
) -> Option<Action> {
    if !is_udp(socket) {
        return None;
    }

    let host = kernel.scheduler[at].host;
    autobind(kernel, host, socket);
    if !routes_udp(kernel, at) {
        return None;
    }

    let id = kernel.scheduler[at].id;
    let messages = messages(id, r)?;
    let connected = || SocketAddr::try_from(getpeername(socket).ok()??).ok();
    let mut sent = Vec::new();
    for Message { to, bytes } in messages {
        let to = to.or_else(connected)?;
        let IpAddr::V4(ip) = to.ip().to_canonical() else { return None };
        let to_host = kernel.network.host_of(ip.into(), host).filter(|to| *to != host)?;
        if bytes.len() > PAYLOAD_BYTES_MAX {
            return Some(Action::error(nix::errno::Errno::EMSGSIZE));
        }
        let from = source_address(kernel, host, socket)?;
        let to = SocketAddrV4::new(ip, to.port());
        sent.push(Datagram { from_host: host, to_host, from, to, bytes });
    }

    let result = match r.number() {
        libc::SYS_sendmmsg => {
            for (number, datagram) in (0..).zip(&sent) {
                let length = (datagram.bytes.len() as u32).to_le_bytes();
                tracee::write(id, r.arg(1) + MESSAGE_BYTES * number + HEADER_BYTES, &length);
            }
            sent.len()
        }
        _ => sent.first()?.bytes.len(),
    };
    kernel.outputs.extend(sent.into_iter().map(Output::Datagram));
    Some(Action::Return(result as i64))
}

fn source_address(kernel: &Kernel, host: usize, socket: &OwnedFd) -> Option<SocketAddrV4> {
    let own = SocketAddr::try_from(getsockname(socket).ok()?).ok()?;
    let ip = match own.ip().to_canonical() {
        IpAddr::V4(ip) if !ip.is_unspecified() && !ip.is_loopback() => ip,
        _ => match kernel.hosts[host].address {
            IpAddr::V4(ip) => ip,
            IpAddr::V6(_) => return None,
        },
    };
    Some(SocketAddrV4::new(ip, own.port()))
}

/// Replaces the kernel's random choice of an ephemeral port.
fn autobind(kernel: &mut Kernel, host: usize, socket: &OwnedFd) {
    let own = getsockname(socket).ok().and_then(|own| SocketAddr::try_from(own).ok());
    if let Some(own) = own.filter(|own| own.port() == 0) {
        bind_to_any(kernel, host, socket, own.ip());
    }
}

/// Binds to the next free ephemeral port. Returns whether that succeeded.
fn bind_to_any(kernel: &mut Kernel, host: usize, socket: &OwnedFd, ip: IpAddr) -> bool {
    let ip = match (ip, socket_domain(socket)) {
        (IpAddr::V4(ip), Ok(AddressFamily::INET6)) => ip.to_ipv6_mapped().into(),
        _ => ip,
    };
    let mut ports = (0..PORTS_MAX).map(|_| kernel.network.free_port(host));
    let bound = ports.find_map(|port| match bind(socket, &SocketAddr::new(ip, port)) {
        Err(Errno::ADDRINUSE) => None,
        bound => Some(bound),
    });
    bound == Some(Ok(()))
}

/// Disables segmentation offload and the nondeterministic load balancing of `SO_REUSEPORT`.
pub(super) fn set_udp_option(kernel: &Kernel, at: usize, r: &Registers) -> Action {
    match (r.arg(1) as i32, r.arg(2) as i32) {
        (libc::SOL_UDP, libc::UDP_SEGMENT) if is_routed(kernel, at, r.arg(0)) => {
            Action::error(nix::errno::Errno::ENOPROTOOPT)
        }
        (libc::SOL_SOCKET, libc::SO_REUSEPORT) if is_routed(kernel, at, r.arg(0)) => {
            Action::Return(0)
        }
        _ => Action::Passthrough,
    }
}

/// Assigns a deterministic port on `bind` to port 0, or `connect` of an unbound socket.
pub(super) fn choose_port(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    let process = kernel.process(at);
    let host = process.host;
    let Some(socket) = process.dup_fd(r.arg(0)).filter(is_udp) else {
        let (thread, is_bind) = (kernel.scheduler[at].id, r.number() == libc::SYS_bind);
        kernel.unix_sockets.record(host, is_bind, thread, r.arg(1), r.arg(2));
        return Action::Passthrough;
    };
    let named = read_address(kernel.scheduler[at].id, r.arg(1), r.arg(2));
    match (r.number(), named) {
        (libc::SYS_bind, Some(named)) if named.port() == 0 => {
            match bind_to_any(kernel, host, &socket, named.ip()) {
                true => Action::Return(0),
                // Let the kernel produce the errno.
                false => Action::Passthrough,
            }
        }
        (libc::SYS_connect, Some(_)) => {
            autobind(kernel, host, &socket);
            Action::Passthrough
        }
        _ => Action::Passthrough,
    }
}

fn is_udp(socket: &OwnedFd) -> bool {
    socket_type(socket) == Ok(SocketType::DGRAM)
        && matches!(socket_domain(socket), Ok(AddressFamily::INET | AddressFamily::INET6))
}

/// Copies the messages of a send syscall from the tracee.
fn messages(thread: Pid, r: &Registers) -> Option<Vec<Message>> {
    let to = |name, bytes| if name == 0 { None } else { read_address(thread, name, bytes) };
    let whole = |at, bytes: u64| {
        let mut content = vec![0; usize::try_from(bytes).ok()?.min(PAYLOAD_BYTES_MAX + 1)];
        tracee::read_into(thread, at, &mut content).then_some(content)
    };
    let parts = |at: u64, count: u64| {
        let mut content = Vec::new();
        for part in 0..count.min(UIO_MAXIOV) {
            let [at, bytes] = tracee::read_pair(thread, at + 16 * part)?;
            content.extend(whole(at, bytes)?);
        }
        Some(content)
    };
    let headed = |at: u64| {
        let [name, length] = tracee::read_pair(thread, at)?;
        let [first, count] = tracee::read_pair(thread, at + 16)?;
        Some(Message { to: to(name, length & 0xffff_ffff), bytes: parts(first, count)? })
    };
    Some(match r.number() {
        libc::SYS_write => vec![Message { to: None, bytes: whole(r.arg(1), r.arg(2))? }],
        libc::SYS_writev => vec![Message { to: None, bytes: parts(r.arg(1), r.arg(2))? }],
        libc::SYS_sendto => {
            vec![Message { to: to(r.arg(4), r.arg(5)), bytes: whole(r.arg(1), r.arg(2))? }]
        }
        libc::SYS_sendmsg => vec![headed(r.arg(1))?],
        libc::SYS_sendmmsg => {
            let count = (r.arg(2) & 0xffff_ffff).min(UIO_MAXIOV);
            (0..count)
                .map(|number| headed(r.arg(1) + MESSAGE_BYTES * number))
                .collect::<Option<_>>()?
        }
        _ => return None,
    })
}
