//! Simulated TCP sockets and their addresses.
//!
//! Each is backed by an `AF_UNIX` socket, so the kernel provides buffering and readiness. Only
//! addresses and options are translated.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc;
use nix::unistd::Pid;

use crate::network::inert_options::InertOptions;
use crate::network::options::Options;
use crate::network::packet::{ConnectionId, Side};
use crate::tracee;

/// `SO_COOKIE`: a socket ID that is never reused.
pub(crate) type Cookie = u64;

/// Identifies a bound socket. Sockets are numbered in the order of `bind` calls.
pub(crate) type BindingId = u64;

#[derive(Clone, Debug, Default)]
pub(crate) struct Socket {
    pub(crate) is_v6: bool,
    /// Set once bound or connected.
    pub(crate) local: Option<SocketAddr>,
    pub(crate) peer: Option<SocketAddr>,
    pub(crate) binding: Option<BindingId>,
    /// No `connect` has reported the outcome of the handshake yet.
    pub(crate) is_connecting: bool,
    pub(crate) renewal: Option<Renewal>,
    pub(crate) connection: Option<(ConnectionId, Side)>,
    pub(crate) options: Options,
    pub(crate) inert_options: InertOptions,
    /// `SO_SNDTIMEO`.
    pub(crate) send_timeout: Option<Duration>,
    /// `SO_RCVTIMEO`.
    pub(crate) recv_timeout: Option<Duration>,
}

impl Socket {
    pub(crate) fn new(is_v6: bool) -> Socket {
        Socket { is_v6, ..Socket::default() }
    }

    /// The wildcard address of its family, with port 0.
    pub(crate) fn unspecified(&self) -> SocketAddr {
        if self.is_v6 {
            (Ipv6Addr::UNSPECIFIED, 0).into()
        } else {
            (Ipv4Addr::UNSPECIFIED, 0).into()
        }
    }
}

/// The next step in replacing a Unix socket, which can be connected only once.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Renewal {
    Create,
    /// Duplicates this new descriptor onto the old descriptor's number.
    Replace(u64),
    Close(u64),
}

/// The descriptor by which a tracee got a socket. It may have been closed or reused since.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holder {
    pub(crate) process: Pid,
    pub(crate) descriptor: i32,
    pub(crate) cookie: Cookie,
}

impl Holder {
    pub(crate) fn socket(self) -> Option<OwnedFd> {
        let socket = tracee::dup_fd_of(self.process, self.descriptor)?;
        (socket_cookie(&socket) == Some(self.cookie)).then_some(socket)
    }
}

/// Reads the address for `bind` or `connect`, which must be of the socket's family.
pub(crate) fn read_address_for(
    socket: &Socket,
    thread: Pid,
    at: u64,
    length: u64,
) -> Result<SocketAddr, Errno> {
    let (family, bytes) = if socket.is_v6 { (libc::AF_INET6, 24) } else { (libc::AF_INET, 16) };
    if (length as i32) < bytes {
        return Err(Errno::EINVAL);
    }
    let named = i32::from(u16::from_le_bytes(tracee::read(thread, at).ok_or(Errno::EFAULT)?));
    // For compatibility, `bind` treats a zeroed `sockaddr_in` as `INADDR_ANY`.
    if !socket.is_v6
        && let Some([0, 0, high, low, 0, 0, 0, 0]) = tracee::read(thread, at)
    {
        return Ok((Ipv4Addr::UNSPECIFIED, u16::from_be_bytes([high, low])).into());
    }
    if named != family {
        return Err(Errno::EAFNOSUPPORT);
    }
    read_address(thread, at, length).ok_or(Errno::EFAULT)
}

/// Reads a `sockaddr_in` or `sockaddr_in6` from the tracee.
pub(crate) fn read_address(thread: Pid, at: u64, length: u64) -> Option<SocketAddr> {
    let port = |bytes: &[u8]| u16::from_be_bytes([bytes[2], bytes[3]]);
    match i32::from(u16::from_le_bytes(tracee::read(thread, at)?)) {
        libc::AF_INET if length >= 16 => {
            let bytes: [u8; 16] = tracee::read(thread, at)?;
            let address = Ipv4Addr::new(bytes[4], bytes[5], bytes[6], bytes[7]);
            Some(SocketAddr::from((address, port(&bytes))))
        }
        libc::AF_INET6 if length >= 24 => {
            let bytes: [u8; 24] = tracee::read(thread, at)?;
            let address = Ipv6Addr::from(<[u8; 16]>::try_from(&bytes[8..24]).ok()?);
            Some(SocketAddr::from((IpAddr::from(address).to_canonical(), port(&bytes))))
        }
        _ => None,
    }
}

/// Writes a socket address to the tracee. `length_at` is the value-result `addrlen`.
pub(crate) fn write_address(
    thread: Pid,
    at: u64,
    length_at: u64,
    address: SocketAddr,
    is_v6: bool,
) -> Option<()> {
    if at == 0 || length_at == 0 {
        return Some(());
    }
    let mut bytes = Vec::with_capacity(28);
    let port = address.port().to_be_bytes();
    if is_v6 {
        let address = match address.ip() {
            IpAddr::V4(address) => address.to_ipv6_mapped(),
            IpAddr::V6(address) => address,
        };
        bytes.extend((libc::AF_INET6 as u16).to_le_bytes());
        bytes.extend(port);
        bytes.extend([0; 4]);
        bytes.extend(address.octets());
        bytes.extend([0; 4]);
    } else {
        let IpAddr::V4(address) = address.ip() else { return None };
        bytes.extend((libc::AF_INET as u16).to_le_bytes());
        bytes.extend(port);
        bytes.extend(address.octets());
        bytes.extend([0; 8]);
    }
    let room = tracee::read_u32(thread, length_at)? as usize;
    let written = tracee::write(thread, at, &bytes[..bytes.len().min(room)])
        && tracee::write(thread, length_at, &(bytes.len() as u32).to_le_bytes());
    written.then_some(())
}

pub(crate) fn sockaddr_un(path: &std::path::Path) -> Vec<u8> {
    let mut bytes = (libc::AF_UNIX as u16).to_le_bytes().to_vec();
    bytes.extend(path.as_os_str().as_encoded_bytes());
    bytes.push(0);
    bytes
}

pub(crate) fn socket_cookie(descriptor: &OwnedFd) -> Option<Cookie> {
    rustix::net::sockopt::socket_cookie(descriptor).ok()
}

pub(crate) fn is_nonblocking(descriptor: &OwnedFd) -> bool {
    let flags = fcntl(descriptor, FcntlArg::F_GETFL);
    flags.is_ok_and(|flags| OFlag::from_bits_retain(flags).contains(OFlag::O_NONBLOCK))
}
