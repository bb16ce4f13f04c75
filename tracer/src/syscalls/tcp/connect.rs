//! `connect` on TCP sockets.
//!
//! The Unix socket is connected to the tracer at once, and stays unwritable during the handshake. A
//! blocking `connect` is restarted, and then waits for the handshake to finish.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;

use nix::errno::Errno;
use nix::libc;
use nix::poll::PollFlags;
use rustix::net::sockopt::Timeout;

use super::{block_until_timeout, cookie_of, execute_with_path, restart, socket_of, take_error};
use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::kernel::state::Kernel;
use crate::network::packet::Side;
use crate::network::socket::{Cookie, Holder, Renewal, Socket, is_nonblocking, read_address_for};
use crate::network::tcp::TcpState;
use crate::syscalls::action::Action;
use crate::syscalls::poll::ERR_OR_HUP;
use crate::syscalls::udp::choose_port;
use crate::tracee;

pub(in crate::syscalls) fn sys_connect(
    kernel: &mut Kernel,
    at: usize,
    r: Registers,
) -> Result<Action, TraceError> {
    let Some((cookie, socket)) = socket_of(kernel, at, r.arg(0)) else {
        return Ok(choose_port(kernel, at, &r));
    };
    let Some(descriptor) = kernel.process(at).dup_fd(r.arg(0)) else {
        return Ok(Action::Passthrough);
    };
    let family = tracee::read(kernel.scheduler[at].id, r.arg(1)).map(u16::from_le_bytes);
    if family == Some(libc::AF_UNSPEC as u16) {
        dissolve(kernel, cookie, socket);
        return Ok(Action::Return(0));
    }
    if socket.is_connecting {
        return Ok(finish(kernel, at, &r, (cookie, socket), descriptor));
    }
    if socket.connection.is_some() || kernel.network.state(&socket) == TcpState::Listen {
        return Ok(Action::error(Errno::EISCONN));
    }
    if let Some(step) = socket.renewal {
        return renew(kernel, at, &r, (cookie, socket), step, &descriptor);
    }
    begin(kernel, at, &r, (cookie, socket), &descriptor)
}

/// Sends the SYN.
fn begin(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    (cookie, mut socket): (Cookie, Socket),
    descriptor: &OwnedFd,
) -> Result<Action, TraceError> {
    let to = read_address_for(&socket, kernel.scheduler[at].id, r.arg(1), r.arg(2));
    let (from, to) = match to.and_then(|to| route(kernel, at, &socket, to)) {
        Ok(ends) => ends,
        Err(errno) => return Ok(Action::error(errno)),
    };
    match execute_with_path(kernel, at, r, libc::SYS_connect, &kernel.network.hub())? {
        None => return Ok(Action::Exited),
        Some(0) => {}
        Some(_) => return Ok(Action::Done),
    }
    let end = (kernel.network.connect(from, to, descriptor)?, Side::Caller);
    kernel.network.set_options(end, socket.options);
    let process = kernel.process(at).id;
    kernel.network.set_holder(end, Holder { process, descriptor: r.arg(0) as i32, cookie });
    (socket.local, socket.peer) = (Some(from.1), Some(to.1));
    (socket.connection, socket.is_connecting) = (Some(end), true);
    kernel.network.set_socket(cookie, socket);
    match is_nonblocking(descriptor) {
        true => kernel.override_result(at, -(Errno::EINPROGRESS as i64))?,
        false => restart(kernel, at, r)?,
    }
    Ok(Action::Done)
}

/// A host and an address on it.
type Endpoint = (usize, SocketAddr);

/// The source and the destination of a new connection.
fn route(
    kernel: &mut Kernel,
    at: usize,
    socket: &Socket,
    mut to: SocketAddr,
) -> Result<(Endpoint, Endpoint), Errno> {
    let host = kernel.scheduler[at].host;
    let loopback: IpAddr =
        if to.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
    if to.ip().is_unspecified() {
        to.set_ip(loopback);
    }
    let to_host = kernel.network.host_of(to.ip(), host).ok_or(Errno::ENETUNREACH)?;
    if socket.options.v6_only != 0 && to.is_ipv4() {
        return Err(Errno::ENETUNREACH);
    }
    let source = match socket.local.map(|local| local.ip()).filter(|it| !it.is_unspecified()) {
        Some(bound) if bound.is_loopback() && to_host != host && !to.ip().is_loopback() => {
            return Err(Errno::EINVAL);
        }
        Some(bound) => bound,
        None if to.ip().is_loopback() => loopback,
        None => kernel.hosts[host].address,
    };
    let port = socket.local.map_or_else(|| kernel.network.free_port(host), |local| local.port());
    Ok(((host, SocketAddr::new(source, port)), (to_host, to)))
}

/// Reports the outcome of the handshake. The outcome is reported only once.
fn finish(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    (cookie, mut socket): (Cookie, Socket),
    descriptor: OwnedFd,
) -> Action {
    match kernel.network.state(&socket) {
        TcpState::SynSent if is_nonblocking(&descriptor) => Action::error(Errno::EALREADY),
        TcpState::SynSent => {
            let descriptors = vec![(descriptor.into(), PollFlags::POLLOUT | ERR_OR_HUP)];
            match block_until_timeout(kernel, at, descriptors, Timeout::Send) {
                // SO_SNDTIMEO has expired; the handshake continues.
                Action::Return(_) => Action::error(Errno::EINPROGRESS),
                blocked => blocked,
            }
        }
        TcpState::Close => {
            let errno = take_error(kernel, at, r, &socket).unwrap_or(Errno::ECONNABORTED);
            dissolve(kernel, cookie, socket);
            Action::error(errno)
        }
        _ => {
            socket.is_connecting = false;
            kernel.network.set_socket(cookie, socket);
            Action::Return(0)
        }
    }
}

/// Makes a socket unconnected, and resets its connection.
pub(super) fn dissolve(kernel: &mut Kernel, cookie: Cookie, mut socket: Socket) {
    let Some(end) = socket.connection.take() else { return };
    kernel.network.disconnect(end);
    (socket.peer, socket.is_connecting) = (None, false);
    socket.local = socket.local.filter(|_| socket.binding.is_some());
    socket.renewal = Some(Renewal::Create);
    kernel.network.set_socket(cookie, socket);
}

/// Executes one step of the Unix socket's replacement instead of `connect`, then restarts
/// `connect`.
fn renew(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    (cookie, socket): (Cookie, Socket),
    step: Renewal,
    descriptor: &OwnedFd,
) -> Result<Action, TraceError> {
    let (number, args) = match step {
        Renewal::Create => {
            let nonblocking = if is_nonblocking(descriptor) { libc::SOCK_NONBLOCK } else { 0 };
            let kind = libc::SOCK_STREAM | libc::SOCK_CLOEXEC | nonblocking;
            (libc::SYS_socket, [libc::AF_UNIX as u64, kind as u64, 0])
        }
        Renewal::Replace(fresh) => {
            (libc::SYS_dup3, [fresh, r.arg(0), close_on_exec(kernel, at, r.arg(0))])
        }
        Renewal::Close(fresh) => (libc::SYS_close, [fresh, 0, 0]),
    };
    let call = r.with_number(number).with_args([args[0], args[1], args[2], 0, 0, 0]);
    let Some(result) = kernel.execute(at, r, call)? else { return Ok(Action::Exited) };
    let Ok(result) = u64::try_from(result) else { return Ok(Action::Done) };
    let next = match step {
        Renewal::Create => {
            if let Some(fresh) = cookie_of(kernel, at, result) {
                let renewal = Some(Renewal::Close(result));
                kernel.network.set_socket(fresh, Socket { renewal, ..socket.clone() });
            }
            Some(Renewal::Replace(result))
        }
        Renewal::Replace(_) => Some(Renewal::Create),
        Renewal::Close(_) => None,
    };
    kernel.network.set_socket(cookie, Socket { renewal: next, ..socket });
    restart(kernel, at, r)?;
    Ok(Action::Done)
}

/// `O_CLOEXEC` if the tracee's descriptor has that flag.
fn close_on_exec(kernel: &Kernel, at: usize, descriptor: u64) -> u64 {
    let path = format!("/proc/{}/fdinfo/{}", kernel.scheduler[at].id, descriptor as i32);
    let info = std::fs::read_to_string(path).unwrap_or_default();
    let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
    flags.and_then(|it| u64::from_str_radix(it.trim(), 8).ok()).unwrap_or(0)
        & libc::O_CLOEXEC as u64
}
