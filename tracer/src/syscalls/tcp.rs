//! TCP syscalls, translated to Unix domain sockets.

use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;

use nix::errno::Errno;
use nix::libc;
use nix::poll::PollFlags;
use rustix::net::sockopt::{Timeout, socket_error, socket_timeout};

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::kernel::state::Kernel;
use crate::network::packet::Side;
use crate::network::socket::{
    Cookie, Socket, is_nonblocking, read_address, sockaddr_un, socket_cookie, write_address,
};
use crate::network::tcp::own_address;
use crate::scheduler::thread::{Condition, Descriptors};
use crate::scheduler::wakeups::any_ready;
use crate::syscalls::action::Action;
use crate::syscalls::poll::ERR_OR_HUP;
use crate::syscalls::read::sys_read;
use crate::syscalls::time::relative_deadline;
use crate::syscalls::udp::{choose_port, set_udp_option};
use crate::time::Nanos;
use crate::tracee::{self, write_pair};

/// Values of `tcpi_state`.
const TCP_ESTABLISHED: i32 = 1;
const TCP_CLOSE: i32 = 7;

/// Substitutes `AF_UNIX` for TCP.
pub(super) fn sys_socket(
    kernel: &mut Kernel,
    at: usize,
    r: Registers,
) -> Result<Action, TraceError> {
    let is_v6 = r.arg(0) as i32 == libc::AF_INET6;
    let is_stream = r.arg(1) as i32 & 0xf == libc::SOCK_STREAM;
    if !is_stream || !(is_v6 || r.arg(0) as i32 == libc::AF_INET) {
        return Ok(Action::Passthrough);
    }
    let local = r.with_arg(0, libc::AF_UNIX as u64).with_arg(2, 0);
    let Some(made) = kernel.execute(at, &r, local)? else { return Ok(Action::Exited) };
    if made >= 0
        && let Some(cookie) = cookie_of(kernel, at, made as u64)
    {
        kernel.network.set_socket(cookie, Socket::new(is_v6));
    }
    Ok(Action::Done)
}

fn cookie_of(kernel: &Kernel, at: usize, descriptor: u64) -> Option<Cookie> {
    let process = kernel.process(at);
    socket_cookie(&process.dup_fd(descriptor)?)
}

/// The simulated socket behind a descriptor, if any.
fn socket_of(kernel: &mut Kernel, at: usize, descriptor: u64) -> Option<(Cookie, Socket)> {
    let cookie = cookie_of(kernel, at, descriptor)?;
    Some((cookie, kernel.network.socket(cookie)?.clone()))
}

/// Handles a read or write on a socket with a pending error. As on Linux, the error is reported
/// once, and a read first returns the data that was received before it.
pub(super) fn pending_error(
    kernel: &mut Kernel,
    at: usize,
    descriptor: &OwnedFd,
    direction: Timeout,
) -> Option<Action> {
    let end = kernel.network.socket(socket_cookie(descriptor)?)?.connection?;
    if !kernel.network.has_error(end) {
        return None;
    }
    // The Unix socket may have an ECONNRESET of its own.
    let _ = socket_error(descriptor);
    // An incomplete MSG_WAITALL returns its data first.
    if direction == Timeout::Recv && kernel.scheduler[at].received > 0 {
        return None;
    }
    if direction == Timeout::Recv && rustix::io::ioctl_fionread(descriptor).is_ok_and(|it| it > 0) {
        return Some(Action::Passthrough);
    }
    kernel.network.take_error(end).map(Action::error)
}

/// Blocks on one descriptor, and fails with `EAGAIN` after its `SO_RCVTIMEO` or `SO_SNDTIMEO`.
pub(super) fn block_until_timeout(
    kernel: &mut Kernel,
    at: usize,
    descriptors: Descriptors,
    direction: Timeout,
) -> Action {
    let known = socket_cookie(&descriptors[0].0).and_then(|cookie| kernel.network.socket(cookie));
    let timeout = match (known, direction) {
        (Some(socket), Timeout::Recv) => socket.recv_timeout,
        (Some(socket), Timeout::Send) => socket.send_timeout,
        // Not a simulated socket.
        (None, _) => socket_timeout(&descriptors[0].0, direction).ok().flatten(),
    };
    match kernel.scheduler[at].deadline {
        Some(deadline) if deadline <= kernel.scheduler.now() => {
            let received = &mut kernel.scheduler[at].received;
            match direction {
                Timeout::Recv if *received > 0 => {
                    Action::Return(std::mem::take(received).cast_signed())
                }
                _ => Action::error(Errno::EAGAIN),
            }
        }
        kept => {
            let deadline = kept.or_else(|| deadline_after(kernel, at, timeout));
            Action::Block(deadline, Condition::Descriptors(descriptors))
        }
    }
}

fn deadline_after(kernel: &Kernel, at: usize, timeout: Option<Duration>) -> Option<Nanos> {
    let nanos = i64::try_from(timeout?.as_nanos()).ok()?;
    Some(relative_deadline(kernel, at, nanos.cast_unsigned()))
}

pub(super) fn sys_bind(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    let Some((cookie, Socket { options, .. })) = socket_of(kernel, at, r.arg(0)) else {
        return Ok(choose_port(kernel, at, &r));
    };
    let Some(mut address) = read_address(kernel.scheduler[at].id, r.arg(1), r.arg(2)) else {
        return Ok(Action::error(Errno::EINVAL));
    };
    let host = kernel.scheduler[at].host;
    if kernel.network.host_of(address.ip(), host) != Some(host) {
        return Ok(Action::error(Errno::EADDRNOTAVAIL));
    }
    if address.port() == 0 {
        address.set_port(kernel.network.free_port(host));
    } else if kernel.network.is_in_use(host, address, options) {
        return Ok(Action::error(Errno::EADDRINUSE));
    }
    let path = kernel.network.bind(host, address, options);
    let Some(bound) = execute_with_address(kernel, at, &r, &sockaddr_un(&path))? else {
        return Ok(Action::Exited);
    };
    if bound == 0
        && let Some(socket) = kernel.network.socket(cookie)
    {
        socket.local = Some(address);
    }
    Ok(Action::Done)
}

/// Executes `bind` or `connect` with a `sockaddr_un`.
fn execute_with_address(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    name: &[u8],
) -> Result<Option<i64>, TraceError> {
    let address = kernel.scratch(at, r, name.len());
    tracee::write(kernel.scheduler[at].id, address, name);
    kernel.execute(at, r, r.with_arg(1, address).with_arg(2, name.len() as u64))
}

pub(super) fn sys_connect(
    kernel: &mut Kernel,
    at: usize,
    r: Registers,
) -> Result<Action, TraceError> {
    let Some((cookie, socket)) = socket_of(kernel, at, r.arg(0)) else {
        return Ok(choose_port(kernel, at, &r));
    };
    if let Some((connection, side)) = socket.connection {
        let is_open = side == Side::Listener || kernel.network.is_open(connection);
        let errno = match kernel.network.address(connection, side) {
            _ if is_open => Errno::EISCONN,
            Some(_) => Errno::EALREADY,
            None => take_error(kernel, at, &r, &socket).unwrap_or(Errno::ECONNABORTED),
        };
        return Ok(Action::error(errno));
    }
    let Some(to) = read_address(kernel.scheduler[at].id, r.arg(1), r.arg(2)) else {
        return Ok(Action::error(Errno::EAFNOSUPPORT));
    };
    let host = kernel.scheduler[at].host;
    let Some(to_host) = kernel.network.host_of(to.ip(), host) else {
        return Ok(Action::error(Errno::ENETUNREACH));
    };
    let from = match socket.local {
        Some(local) if !local.ip().is_unspecified() => local,
        Some(local) => own_address(kernel.hosts[host].address, to.ip(), local.port()),
        None => {
            let port = kernel.network.free_port(host);
            own_address(kernel.hosts[host].address, to.ip(), port)
        }
    };
    let hub = sockaddr_un(&kernel.network.hub());
    match execute_with_address(kernel, at, &r, &hub)? {
        None => return Ok(Action::Exited),
        Some(0) => {}
        Some(_) => return Ok(Action::Done),
    }
    let process = kernel.process(at);
    let theirs = process.dup_fd(r.arg(0));
    let returns_at_once = theirs.as_ref().is_some_and(is_nonblocking);
    let theirs = theirs.filter(|_| returns_at_once || socket.send_timeout.is_some());
    let connection = kernel.network.connect((host, from), (to_host, to), theirs.as_ref())?;
    kernel.network.set_options((connection, Side::Caller), socket.options);
    if let Some(socket) = kernel.network.socket(cookie) {
        socket.local = Some(from);
        socket.connection = Some((connection, Side::Caller));
    }
    if returns_at_once {
        kernel.override_result(at, -(Errno::EINPROGRESS as i64))?;
        return Ok(Action::Done);
    }
    let deadline = deadline_after(kernel, at, socket.send_timeout);
    Ok(Action::Block(deadline, Condition::Connection(connection)))
}

/// Takes the pending error of the syscall's socket, and clears that of the Unix socket.
fn take_error(kernel: &mut Kernel, at: usize, r: &Registers, socket: &Socket) -> Option<Errno> {
    let errno = kernel.network.take_error(socket.connection?)?;
    let _ = kernel.process(at).dup_fd(r.arg(0)).map(socket_error);
    Some(errno)
}

pub(super) fn sys_accept(
    kernel: &mut Kernel,
    at: usize,
    r: Registers,
) -> Result<Action, TraceError> {
    let Some((_, listening)) = socket_of(kernel, at, r.arg(0)) else {
        return sys_read(kernel, at, r);
    };
    let process = kernel.process(at);
    let descriptor =
        process.dup_fd(r.arg(0)).map(|socket| (socket.into(), PollFlags::POLLIN | ERR_OR_HUP));
    let descriptor: Vec<_> = descriptor.into_iter().collect();
    if !any_ready(&descriptor) {
        return Ok(match descriptor.iter().any(|(socket, _)| !is_nonblocking(socket)) {
            true => block_until_timeout(kernel, at, descriptor, Timeout::Recv),
            false => Action::Passthrough,
        });
    }
    drop(descriptor);
    // The address is written below.
    let nameless = r.with_arg(1, 0).with_arg(2, 0);
    let Some(accepted) = kernel.execute(at, &r, nameless)? else { return Ok(Action::Exited) };
    let host = kernel.scheduler[at].host;
    if accepted >= 0
        && let Some(local) = listening.local
        && let Some((connection, [caller, own])) = kernel.network.accepted(local, host)
        && let Some(cookie) = cookie_of(kernel, at, accepted as u64)
    {
        // Options and timeouts are inherited.
        let mut socket = listening.clone();
        kernel.network.set_options((connection, Side::Listener), socket.options);
        socket.local = Some(own);
        socket.connection = Some((connection, Side::Listener));
        socket.peer = Some(caller);
        kernel.network.set_socket(cookie, socket);
        write_address(kernel.scheduler[at].id, r.arg(1), r.arg(2), caller, listening.is_v6);
    }
    Ok(Action::Done)
}

pub(super) fn sys_getname(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    let Some((_, socket)) = socket_of(kernel, at, r.arg(0)) else { return Action::Passthrough };
    let address = match r.number() == libc::SYS_getpeername {
        false => Some(socket.local.unwrap_or(SocketAddr::from(([0; 4], 0)))),
        true => socket.peer.or_else(|| {
            let (connection, side) = socket.connection?;
            let is_open = kernel.network.is_open(connection);
            kernel.network.address(connection, side.other()).filter(|_| is_open)
        }),
    };
    let Some(address) = address else { return Action::error(Errno::ENOTCONN) };
    match write_address(kernel.scheduler[at].id, r.arg(1), r.arg(2), address, socket.is_v6) {
        Some(()) => Action::Return(0),
        None => Action::error(Errno::EFAULT),
    }
}

/// Accepts all options; only timeouts and those in `Options` have an effect.
pub(super) fn sys_setsockopt(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    let Some((cookie, mut socket)) = socket_of(kernel, at, r.arg(0)) else {
        return set_udp_option(kernel, at, r);
    };
    let (id, option) = (kernel.scheduler[at].id, (r.arg(1) as i32, r.arg(2) as i32));
    if let Some(timeout) = timeout_option(&mut socket, option) {
        let fields = [0, 8].map(|offset| tracee::read_u64(id, r.arg(3).wrapping_add(offset)));
        let [Some(seconds), Some(micros)] = fields else { return Action::error(Errno::EFAULT) };
        if micros >= 1_000_000 {
            return Action::error(Errno::EDOM);
        }
        *timeout = Some(Duration::new(seconds, micros as u32 * 1_000)).filter(|it| !it.is_zero());
    } else if let Some(value) = tracee::read_u32(id, r.arg(3))
        && let Err(errno) = socket.options.set(option, value)
    {
        return Action::error(errno);
    }
    if let Some(end) = socket.connection {
        kernel.network.set_options(end, socket.options);
    }
    kernel.network.set_socket(cookie, socket);
    Action::Return(0)
}

fn timeout_option(socket: &mut Socket, option: (i32, i32)) -> Option<&mut Option<Duration>> {
    match option {
        (libc::SOL_SOCKET, libc::SO_RCVTIMEO) => Some(&mut socket.recv_timeout),
        (libc::SOL_SOCKET, libc::SO_SNDTIMEO) => Some(&mut socket.send_timeout),
        _ => None,
    }
}

pub(super) fn sys_getsockopt(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    let Some((_, mut socket)) = socket_of(kernel, at, r.arg(0)) else {
        return Action::Passthrough;
    };
    let (id, option) = (kernel.scheduler[at].id, (r.arg(1) as i32, r.arg(2) as i32));
    let Some(room) = tracee::read_u32(id, r.arg(4)) else { return Action::error(Errno::EFAULT) };
    let timeval_bytes = size_of::<libc::timeval>() as u32;
    if let Some(Some(timeout)) = timeout_option(&mut socket, option)
        && room >= timeval_bytes
    {
        write_pair(id, r.arg(3), timeout.as_secs(), timeout.subsec_micros().into());
        tracee::write(id, r.arg(4), &timeval_bytes.to_le_bytes());
        return Action::Return(0);
    }
    let stored = socket.options.get(option);
    let value = match option {
        (libc::SOL_SOCKET, libc::SO_ERROR) => {
            take_error(kernel, at, r, &socket).map_or(0, |errno| errno as i32)
        }
        (libc::SOL_TCP, libc::TCP_INFO) => match socket.connection {
            Some((connection, side))
                if kernel.network.may_send(connection, side)
                    && (side == Side::Listener || kernel.network.is_open(connection)) =>
            {
                TCP_ESTABLISHED
            }
            _ => TCP_CLOSE,
        },
        (libc::SOL_SOCKET, libc::SO_DOMAIN) if socket.is_v6 => libc::AF_INET6,
        (libc::SOL_SOCKET, libc::SO_DOMAIN) => libc::AF_INET,
        (libc::SOL_SOCKET, libc::SO_PROTOCOL) => libc::IPPROTO_TCP,
        (libc::SOL_SOCKET, _) if stored.is_none() => return Action::Passthrough,
        _ => stored.unwrap_or(0),
    };
    let bytes = &value.to_le_bytes()[..4.min(room as usize)];
    let written = tracee::write(id, r.arg(3), bytes)
        && tracee::write(id, r.arg(4), &(bytes.len() as u32).to_le_bytes());
    if written { Action::Return(0) } else { Action::error(Errno::EFAULT) }
}
