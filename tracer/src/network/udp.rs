//! Injects UDP datagrams into a tracee's network namespace.
//!
//! Tracees use real UDP sockets. Outgoing datagrams are intercepted; incoming ones are written to a
//! raw socket with the sender's address.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::Pid;
use rustix::net::{
    AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType, ipproto, recv, sendto,
    socket_with,
};

use crate::tracee::dup_fd_of;

/// Descriptor numbers at which the launch helper leaves the raw sockets for the tracer.
const RAW: i32 = 20;
const ECHO: i32 = 21;
/// An IP protocol number reserved for experiments (RFC 3692).
const ECHO_PROTOCOL: u32 = 253;
/// Real-time limit for loopback delivery.
const ECHO_MS_MAX: u16 = 1_000;
const HEADER_BYTES: usize = 28;
pub(crate) const PAYLOAD_BYTES_MAX: usize = u16::MAX as usize - HEADER_BYTES;

/// A UDP datagram between hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Datagram {
    /// The source host.
    pub from_host: usize,
    /// The host that gets it.
    pub to_host: usize,
    /// The sender's address.
    pub from: SocketAddrV4,
    /// The destination address.
    pub to: SocketAddrV4,
    /// The payload.
    pub bytes: Vec<u8>,
}

/// Opens the raw sockets in the launch helper, and stops so that the tracer can duplicate them.
pub(crate) fn open() -> Result<(), Errno> {
    let protocol = |number| Protocol::from_raw(std::num::NonZeroU32::new(number).expect("no 0"));
    let raw = |protocol| {
        let kind = (AddressFamily::INET, SocketType::RAW, SocketFlags::CLOEXEC);
        socket_with(kind.0, kind.1, kind.2, Some(protocol))
            .map_err(|errno| Errno::from_raw(errno.raw_os_error()))
    };
    for (socket, number) in [(raw(ipproto::RAW)?, RAW), (raw(protocol(ECHO_PROTOCOL))?, ECHO)] {
        // SAFETY: the helper does not use these numbers. No other owner runs again, because this
        // process has one thread, which execs or exits.
        Errno::result(unsafe { libc::dup3(socket.as_raw_fd(), number, libc::O_CLOEXEC) })?;
    }
    // SAFETY: the call has no arguments. It causes a seccomp stop.
    Errno::result(unsafe { libc::sched_yield() }).map(drop)
}

#[derive(Debug)]
pub(crate) struct UdpInjector {
    raw: OwnedFd,
    echo: OwnedFd,
}

impl UdpInjector {
    /// Duplicates the sockets that [`open`] created.
    pub(crate) fn take(process: Pid) -> Option<UdpInjector> {
        Some(UdpInjector { raw: dup_fd_of(process, RAW)?, echo: dup_fd_of(process, ECHO)? })
    }

    /// Injects a datagram. It is dropped if no socket is bound to its port.
    pub(crate) fn deliver(&self, datagram: &Datagram) -> io::Result<()> {
        let nowhere = SocketAddrV4::new(*datagram.to.ip(), 0);
        sendto(&self.raw, &packet(datagram), SendFlags::empty(), &nowhere)?;
        // Use an echo as a barrier: loopback is FIFO, so the echo arrives after the datagram.
        let own = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0);
        sendto(&self.echo, b"echo", SendFlags::empty(), &own)?;
        let mut asked = [PollFd::new(self.echo.as_fd(), PollFlags::POLLIN)];
        if poll(&mut asked, PollTimeout::from(ECHO_MS_MAX))? > 0 {
            recv(&self.echo, &mut [0_u8; 64][..], RecvFlags::DONTWAIT)?;
        }
        Ok(())
    }
}

/// Prepends IPv4 and UDP headers. The kernel fills in the IP length and checksum; the UDP checksum
/// is optional.
fn packet(Datagram { from, to, bytes, .. }: &Datagram) -> Vec<u8> {
    let mut packet = Vec::with_capacity(HEADER_BYTES + bytes.len());
    let [version_and_words, ttl, udp] = [0x45, 64, 17];
    packet.extend([version_and_words, 0, 0, 0, 0, 0, 0, 0, ttl, udp, 0, 0]);
    packet.extend(from.ip().octets());
    packet.extend(to.ip().octets());
    packet.extend(from.port().to_be_bytes());
    packet.extend(to.port().to_be_bytes());
    packet.extend((8 + bytes.len() as u16).to_be_bytes());
    packet.extend([0, 0]);
    packet.extend(bytes);
    packet
}
