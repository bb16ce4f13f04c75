//! `setsockopt`, `getsockopt` and the ioctls of TCP sockets.

use std::time::Duration;

use nix::errno::Errno;
use nix::libc::{self, IPPROTO_IPV6, SOL_SOCKET, SOL_TCP};

use super::{socket_of, take_error};
use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::kernel::state::Kernel;
use crate::network::inert_options::integer;
use crate::network::socket::Socket;
use crate::network::tcp::TcpState;
use crate::syscalls::action::Action;
use crate::syscalls::udp::set_udp_option;
use crate::tracee;

/// No simulated option has a longer value.
const VALUE_BYTES_MAX: usize = 16;
/// The size of `struct tcp_info` in Linux 5.4.
const TCP_INFO_BYTES: usize = 232;
/// The MSS of an Ethernet link with TCP timestamps.
const MSS: u32 = 1_448;

pub(in crate::syscalls) fn sys_setsockopt(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    let Some((cookie, mut socket)) = socket_of(kernel, at, r.arg(0)) else {
        return set_udp_option(kernel, at, r);
    };
    let Ok(length) = usize::try_from(r.arg(4) as i32) else { return Action::error(Errno::EINVAL) };
    let mut value = vec![0; length.min(VALUE_BYTES_MAX)];
    if !tracee::read_into(kernel.scheduler[at].id, r.arg(3), &mut value) {
        return Action::error(Errno::EFAULT);
    }
    if let Err(errno) = set(&mut socket, (r.arg(1) as i32, r.arg(2) as i32), &value) {
        return Action::error(errno);
    }
    if let Some(end) = socket.connection {
        kernel.network.set_options(end, socket.options);
    }
    if let Some(binding) = socket.binding {
        kernel.network.set_binding_options(binding, socket.options);
    }
    kernel.network.set_socket(cookie, socket);
    Action::Return(0)
}

fn set(socket: &mut Socket, option: (i32, i32), value: &[u8]) -> Result<(), Errno> {
    match option {
        (IPPROTO_IPV6, _) if !socket.is_v6 => return Err(Errno::ENOPROTOOPT),
        (IPPROTO_IPV6, libc::IPV6_V6ONLY) if socket.local.is_some() => return Err(Errno::EINVAL),
        (SOL_SOCKET, libc::SO_TYPE | libc::SO_ERROR | libc::SO_ACCEPTCONN)
        | (SOL_SOCKET, libc::SO_DOMAIN | libc::SO_PROTOCOL | libc::SO_SNDLOWAT)
        | (SOL_TCP, libc::TCP_INFO) => return Err(Errno::ENOPROTOOPT),
        (SOL_SOCKET, libc::SO_RCVTIMEO) => socket.recv_timeout = timeout(value)?,
        (SOL_SOCKET, libc::SO_SNDTIMEO) => socket.send_timeout = timeout(value)?,
        (SOL_SOCKET, libc::SO_LINGER) => {
            let seconds = integer(value.get(4..).unwrap_or_default())?;
            socket.options.linger_s = (integer(value)? != 0).then_some(seconds);
        }
        _ if socket.options.get(option).is_some() => socket.options.set(option, integer(value)?)?,
        _ => socket.inert_options.set(option, value)?,
    }
    Ok(())
}

/// Decodes a `timeval`. A negative timeout expires at once, and a zero timeout never expires.
fn timeout(value: &[u8]) -> Result<Option<Duration>, Errno> {
    let [seconds, micros] = value.as_chunks().0 else { return Err(Errno::EINVAL) };
    match (i64::from_le_bytes(*seconds), u64::from_le_bytes(*micros)) {
        (_, 1_000_000..) => Err(Errno::EDOM),
        (..0, _) => Ok(Some(Duration::ZERO)),
        (0, 0) => Ok(None),
        (seconds, micros) => {
            Ok(Some(Duration::new(seconds.cast_unsigned(), micros as u32 * 1_000)))
        }
    }
}

pub(in crate::syscalls) fn sys_getsockopt(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    let Some((_, socket)) = socket_of(kernel, at, r.arg(0)) else { return Action::Passthrough };
    let id = kernel.scheduler[at].id;
    let Some(room) = tracee::read_u32(id, r.arg(4)) else { return Action::error(Errno::EFAULT) };
    let Ok(room) = usize::try_from(room.cast_signed()) else { return Action::error(Errno::EINVAL) };
    let mut value = match get(kernel, at, r, &socket) {
        Ok(value) => value,
        Err(errno) => return Action::error(errno),
    };
    value.truncate(room);
    let written = tracee::write(id, r.arg(3), &value)
        && tracee::write(id, r.arg(4), &(value.len() as u32).to_le_bytes());
    if written { Action::Return(0) } else { Action::error(Errno::EFAULT) }
}

fn get(kernel: &mut Kernel, at: usize, r: &Registers, socket: &Socket) -> Result<Vec<u8>, Errno> {
    let (option, state) = ((r.arg(1) as i32, r.arg(2) as i32), kernel.network.state(socket));
    let timeval = |timeout: Option<Duration>| {
        let timeout = timeout.unwrap_or_default();
        Ok([timeout.as_secs(), timeout.subsec_micros().into()].map(u64::to_le_bytes).concat())
    };
    let integer = match option {
        (IPPROTO_IPV6, _) if !socket.is_v6 => return Err(Errno::EOPNOTSUPP),
        (SOL_SOCKET, libc::SO_RCVTIMEO) => return timeval(socket.recv_timeout),
        (SOL_SOCKET, libc::SO_SNDTIMEO) => return timeval(socket.send_timeout),
        (SOL_SOCKET, libc::SO_LINGER) => {
            let linger = socket.options.linger_s.map_or([0, 0], |seconds| [1, seconds]);
            return Ok(linger.map(u32::to_le_bytes).concat());
        }
        // PID 0, and an invalid UID and GID.
        (SOL_SOCKET, libc::SO_PEERCRED) => return Ok([0, -1, -1].map(i32::to_le_bytes).concat()),
        (SOL_TCP, libc::TCP_INFO) => return Ok(tcp_info(state)),
        // sshd and rsh refuse connections with IP options.
        (libc::IPPROTO_IP, libc::IP_OPTIONS) => return Ok(Vec::new()),
        (SOL_SOCKET, libc::SO_ERROR) => take_error(kernel, at, r, socket).map_or(0, |it| it as i32),
        (SOL_SOCKET, libc::SO_TYPE) => libc::SOCK_STREAM,
        (SOL_SOCKET, libc::SO_ACCEPTCONN) => (state == TcpState::Listen).into(),
        (SOL_SOCKET, libc::SO_DOMAIN) if socket.is_v6 => libc::AF_INET6,
        (SOL_SOCKET, libc::SO_DOMAIN) => libc::AF_INET,
        (SOL_SOCKET, libc::SO_PROTOCOL) => libc::IPPROTO_TCP,
        (SOL_TCP, libc::TCP_MAXSEG) if socket.connection.is_some() => MSS.cast_signed(),
        _ => match socket.options.get(option) {
            Some(value) => value,
            None => return socket.inert_options.get(option),
        },
    };
    Ok(integer.to_le_bytes().to_vec())
}

/// A `struct tcp_info` with the real state, constant estimates, and counters of 0.
fn tcp_info(state: TcpState) -> Vec<u8> {
    use std::mem::offset_of;
    let mut info = vec![0; TCP_INFO_BYTES];
    info[0] = state as u8;
    for (offset, value) in [
        (offset_of!(libc::tcp_info, tcpi_rto), 204_000),
        (offset_of!(libc::tcp_info, tcpi_snd_mss), MSS),
        (offset_of!(libc::tcp_info, tcpi_rcv_mss), MSS),
        (offset_of!(libc::tcp_info, tcpi_pmtu), 1_500),
        (offset_of!(libc::tcp_info, tcpi_rtt), 1_000),
        (offset_of!(libc::tcp_info, tcpi_rttvar), 500),
        (offset_of!(libc::tcp_info, tcpi_snd_cwnd), 10),
        (offset_of!(libc::tcp_info, tcpi_advmss), MSS),
    ] {
        info[offset..][..4].copy_from_slice(&value.to_le_bytes());
    }
    info
}

/// `SIOCOUTQ` and `SIOCOUTQNSD`, for which a Unix socket would count allocated memory.
pub(in crate::syscalls) fn sys_outq(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    let Some((_, socket)) = socket_of(kernel, at, r.arg(0)) else { return Action::Passthrough };
    if kernel.network.state(&socket) == TcpState::Listen {
        return Action::error(Errno::EINVAL);
    }
    let (unsent, in_flight) = socket.connection.map_or((0, 0), |it| kernel.network.send_queue(it));
    let bytes = if r.arg(1) as u32 == libc::TIOCOUTQ as u32 { unsent + in_flight } else { unsent };
    match tracee::write(kernel.scheduler[at].id, r.arg(2), &(bytes as u32).to_le_bytes()) {
        true => Action::Return(0),
        false => Action::error(Errno::EFAULT),
    }
}
