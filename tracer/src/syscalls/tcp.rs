//! TCP syscalls, translated to Unix domain sockets.

mod connect;
mod messages;
mod options;

use std::net::SocketAddr;
use std::path::Path;

use nix::errno::Errno;
use nix::libc;
use nix::poll::PollFlags;
use rustix::net::sockopt::{Timeout, socket_error};

pub(super) use self::connect::sys_connect;
pub(super) use self::messages::without_address;
pub(super) use self::options::{sys_getsockopt, sys_outq, sys_setsockopt};
use crate::arch::registers::{Registers, SYSCALL_BYTES, SyscallAbi as _};
use crate::error::TraceError;
use crate::fs::directory::inode_of;
use crate::kernel::state::Kernel;
use crate::network::packet::Side;
use crate::network::socket::{
    Cookie, Holder, Socket, is_nonblocking, read_address_for, sockaddr_un, socket_cookie,
    write_address,
};
use crate::network::tcp::TcpState;
use crate::scheduler::wakeups::any_ready;
use crate::syscalls::action::Action;
use crate::syscalls::poll::ERR_OR_HUP;
use crate::syscalls::read::sys_read;
use crate::syscalls::socket_io::block_until_timeout;
use crate::syscalls::udp::choose_port;
use crate::tracee;

/// The bits of `socket`'s second argument that hold the type.
pub(super) const SOCK_TYPE_MASK: i32 = 0xf;

/// Substitutes `AF_UNIX` for TCP.
pub(super) fn sys_socket(
    kernel: &mut Kernel,
    at: usize,
    r: Registers,
) -> Result<Action, TraceError> {
    if (r.arg(0) as i32, r.arg(2) as i32) == (libc::AF_NETLINK, libc::NETLINK_SOCK_DIAG) {
        // It would list no TCP sockets. As on a kernel without it, ss(8) reads /proc/net/tcp.
        kernel.caveat(at, "used sock_diag(7), which is unsupported".to_owned(), false);
        return Ok(Action::error(Errno::EPROTONOSUPPORT));
    }
    if (r.arg(0) as i32, r.arg(2) as i32) == (libc::AF_NETLINK, libc::NETLINK_ROUTE)
        && kernel.view.computer.is_some()
    {
        let Some(made) = kernel.execute(at, &r, r)? else { return Ok(Action::Exited) };
        let socket =
            kernel.process(at).dup_fd(made as u64).and_then(|it| nix::sys::stat::fstat(it).ok());
        kernel.view.netlink.extend(socket.map(|it| (it.st_ino, Default::default())));
        return Ok(Action::Done);
    }

    let is_v6 = r.arg(0) as i32 == libc::AF_INET6;
    let is_stream = r.arg(1) as i32 & SOCK_TYPE_MASK == libc::SOCK_STREAM;
    if !is_stream || !(is_v6 || r.arg(0) as i32 == libc::AF_INET) {
        return Ok(Action::Passthrough);
    }
    // Programs fall back from MPTCP and SCTP, as on a kernel without them.
    if !matches!(r.arg(2) as i32, 0 | libc::IPPROTO_TCP) {
        return Ok(Action::error(Errno::EPROTONOSUPPORT));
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
pub(super) fn socket_of(
    kernel: &mut Kernel,
    at: usize,
    descriptor: u64,
) -> Option<(Cookie, Socket)> {
    let cookie = cookie_of(kernel, at, descriptor)?;
    Some((cookie, kernel.network.socket(cookie)?.clone()))
}

pub(super) fn sys_bind(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    let Some((cookie, socket)) = socket_of(kernel, at, r.arg(0)) else {
        return Ok(choose_port(kernel, at, &r));
    };
    let host = kernel.scheduler[at].host;
    let errno = match read_address_for(&socket, kernel.scheduler[at].id, r.arg(1), r.arg(2)) {
        Err(errno) => errno,
        Ok(address) if socket.options.v6_only != 0 && address.is_ipv4() => Errno::EINVAL,
        Ok(address) if kernel.network.host_of(address.ip(), host) != Some(host) => {
            Errno::EADDRNOTAVAIL
        }
        Ok(_) if socket.local.is_some() => Errno::EINVAL,
        Ok(address) => return bind(kernel, at, &r, (cookie, socket), address),
    };
    Ok(Action::error(errno))
}

/// Executes `bind` in place of the pending syscall.
fn bind(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    (cookie, socket): (Cookie, Socket),
    mut address: SocketAddr,
) -> Result<Action, TraceError> {
    let host = kernel.scheduler[at].host;
    if address.port() == 0 {
        address.set_port(kernel.network.free_port(host));
    }
    let (binding, path) = match kernel.network.bind(host, address, socket.options) {
        Ok(bound) => bound,
        Err(errno) => return Ok(Action::error(errno)),
    };
    match execute_with_path(kernel, at, r, libc::SYS_bind, &path)? {
        None => return Ok(Action::Exited),
        Some(0) => {
            let socket = Socket { local: Some(address), binding: Some(binding), ..socket };
            kernel.network.set_socket(cookie, socket);
            if r.number() == libc::SYS_listen {
                restart(kernel, at, r)?;
            }
        }
        Some(_) => {}
    }
    Ok(Action::Done)
}

/// At syscall exit, rewinds to the `syscall` instruction.
fn restart(kernel: &mut Kernel, at: usize, r: &Registers) -> Result<(), TraceError> {
    kernel.scheduler[at].set_registers(r.calling(r.ip() - SYSCALL_BYTES, r.number()))
}

/// Executes `bind` or `connect` with a `sockaddr_un`.
fn execute_with_path(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    number: i64,
    path: &Path,
) -> Result<Option<i64>, TraceError> {
    let name = sockaddr_un(path);
    let address = kernel.scratch(at, r, name.len());
    tracee::write(kernel.scheduler[at].id, address, &name);
    kernel.execute(at, r, r.with_number(number).with_arg(1, address).with_arg(2, name.len() as u64))
}

pub(super) fn sys_listen(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let Some((cookie, socket)) = socket_of(kernel, at, r.arg(0)) else {
        return Ok(Action::Passthrough);
    };
    Ok(match socket.binding {
        _ if socket.connection.is_some() || socket.renewal.is_some() => {
            Action::error(Errno::EINVAL)
        }
        Some(binding) => {
            let inode = kernel.process(at).dup_fd(r.arg(0)).and_then(|it| inode_of(&it).ok());
            kernel.processes.mark_listening(kernel.scheduler[at].process);
            let listened = kernel.network.listen(binding, inode.map_or(0, |it| it.1));
            listened.map_or_else(Action::error, |()| Action::Passthrough)
        }
        None => {
            let address = socket.unspecified();
            return bind(kernel, at, r, (cookie, socket), address);
        }
    })
}

pub(super) fn sys_shutdown(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    let Some((cookie, socket)) = socket_of(kernel, at, r.arg(0)) else {
        return Action::Passthrough;
    };
    match (kernel.network.state(&socket), r.arg(1) as i32) {
        (_, ..libc::SHUT_RD | 3..) => return Action::error(Errno::EINVAL),
        (TcpState::Close, _) => return Action::error(Errno::ENOTCONN),
        (TcpState::Listen, libc::SHUT_WR) => return Action::Return(0),
        (TcpState::Listen, _) => {
            socket.binding.into_iter().for_each(|it| kernel.network.stop_listening(it))
        }
        (TcpState::SynSent, _) => connect::dissolve(kernel, cookie, socket),
        (_, libc::SHUT_RD) => {}
        _ => socket.connection.into_iter().for_each(|it| kernel.network.shut_down(it)),
    }
    Action::Passthrough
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
    let Some(binding) = listening.binding.filter(|it| kernel.network.is_listening(*it)) else {
        return Ok(Action::error(Errno::EINVAL));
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
    if accepted >= 0
        && let Some((connection, [caller, own])) = kernel.network.accepted(binding)
        && let Some(cookie) = cookie_of(kernel, at, accepted as u64)
    {
        // Options and timeouts are inherited.
        let mut socket = Socket { binding: None, ..listening.clone() };
        let (end, process) = ((connection, Side::Listener), kernel.process(at).id);
        kernel.network.set_options(end, socket.options);
        kernel.network.set_holder(end, Holder { process, descriptor: accepted as i32, cookie });
        (socket.local, socket.peer, socket.connection) = (Some(own), Some(caller), Some(end));
        kernel.network.set_socket(cookie, socket);
        write_address(kernel.scheduler[at].id, r.arg(1), r.arg(2), caller, listening.is_v6);
    }
    Ok(Action::Done)
}

pub(super) fn sys_getname(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    let Some((_, socket)) = socket_of(kernel, at, r.arg(0)) else { return Action::Passthrough };
    let address = match r.number() == libc::SYS_getpeername {
        false => Some(socket.local.unwrap_or(socket.unspecified())),
        true => {
            let state = kernel.network.state(&socket);
            socket.peer.filter(|_| !matches!(state, TcpState::Close | TcpState::SynSent))
        }
    };
    let Some(address) = address else { return Action::error(Errno::ENOTCONN) };
    match write_address(kernel.scheduler[at].id, r.arg(1), r.arg(2), address, socket.is_v6) {
        Some(()) => Action::Return(0),
        None => Action::error(Errno::EFAULT),
    }
}
