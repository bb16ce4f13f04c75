//! Makes the kernel drop the packets of a TCP socket, and counts the drops.
//!
//! The proxies use this on their own sockets, so that a node's TCP gets no ACKs, as in a real
//! partition. See `firewall.rs` and `half_open.rs`.

use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd};

use nix::libc::{self, c_int};

use crate::host::netns::BLACKHOLE_MARK;

/// Starts or stops dropping every incoming segment.
///
/// # Errors
/// The kernel supports neither method.
pub(super) fn drop_incoming(socket: BorrowedFd<'_>, drops_all: bool) -> io::Result<()> {
    // A socket filter of one instruction: return 0, the number of bytes to keep. See socket(7).
    let mut drop_all =
        libc::sock_filter { code: (libc::BPF_RET | libc::BPF_K) as u16, jt: 0, jf: 0, k: 0 };
    let program = libc::sock_fprog { len: 1, filter: &raw mut drop_all };
    let filtered = match drops_all {
        true => set_option(socket, libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, &program),
        false => set_option(socket, libc::SOL_SOCKET, libc::SO_DETACH_FILTER, &0),
    };

    // Recent kernels filter TCP only with CAP_NET_ADMIN, which users lack on the host's loopback.
    // A minimum TTL (RFC 5082) needs no privilege, and spares only a sender that sets 255.
    let ttl_min: c_int = if drops_all { 255 } else { 0 };
    filtered.or_else(|_| set_option(socket, libc::IPPROTO_IP, libc::IP_MINTTL, &ttl_min))
}

/// Starts or stops dropping every outgoing segment of a socket in a proxy namespace.
///
/// # Errors
/// The harness has no capabilities in that namespace.
pub(super) fn drop_outgoing(socket: BorrowedFd<'_>, drops_all: bool) -> io::Result<()> {
    let mark = if drops_all { BLACKHOLE_MARK } else { 0 };
    set_option(socket, libc::SOL_SOCKET, libc::SO_MARK, &mark)
}

fn set_option<T>(socket: BorrowedFd<'_>, level: c_int, name: c_int, value: &T) -> io::Result<()> {
    let (pointer, length) = (std::ptr::from_ref(value).cast(), size_of::<T>() as libc::socklen_t);
    // SAFETY: the kernel only reads `value`, and the instruction that a filter program points to.
    let result = unsafe { libc::setsockopt(socket.as_raw_fd(), level, name, pointer, length) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// The number of incoming packets that a TCP or UDP socket has dropped.
pub(super) fn drops(socket: BorrowedFd<'_>) -> Option<u32> {
    const DROPS: usize = libc::SK_MEMINFO_DROPS as usize;
    let mut info = [0_u32; DROPS + 1];
    let mut length = size_of_val(&info) as libc::socklen_t;
    let (fd, value) = (socket.as_raw_fd(), info.as_mut_ptr().cast());
    // SAFETY: the kernel writes at most `length` bytes to `info`.
    let result =
        unsafe { libc::getsockopt(fd, libc::SOL_SOCKET, libc::SO_MEMINFO, value, &raw mut length) };
    (result == 0 && length as usize == size_of_val(&info)).then_some(info[DROPS])
}
