//! Makes the kernel drop the incoming packets of a socket, and counts them.

use std::os::fd::AsRawFd;

use nix::libc;

/// Attaches or detaches a socket filter that drops every incoming packet; see socket(7). Returns
/// whether it succeeded.
pub(super) fn drop_incoming(socket: &impl AsRawFd, drops_all: bool) -> bool {
    // One instruction: return 0, the number of bytes to keep.
    let mut drop_all =
        [libc::sock_filter { code: (libc::BPF_RET | libc::BPF_K) as u16, jt: 0, jf: 0, k: 0 }];
    let program = libc::sock_fprog { len: 1, filter: drop_all.as_mut_ptr() };
    let none: libc::c_int = 0;
    let (option, value, length) = match drops_all {
        true => (libc::SO_ATTACH_FILTER, (&raw const program).cast(), size_of_val(&program)),
        false => (libc::SO_DETACH_FILTER, (&raw const none).cast(), size_of_val(&none)),
    };
    let length = length as libc::socklen_t;
    // SAFETY: the kernel reads `length` bytes at `value`, and the instruction that `program` points
    // to. Both outlive the call.
    let set =
        unsafe { libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, option, value, length) };
    if set != 0 {
        // Without the filter, a connect on a blocked link succeeds and then hangs, as with the
        // loopback proxies.
        tracing::warn!(error = %std::io::Error::last_os_error(), "cannot change a socket filter");
    }
    set == 0
}

/// The number of segments that the socket has dropped.
pub(super) fn drops(socket: &impl AsRawFd) -> Option<u32> {
    const DROPS: usize = libc::SK_MEMINFO_DROPS as usize;
    let mut info = [0_u32; DROPS + 1];
    let mut length = size_of_val(&info) as libc::socklen_t;
    let (fd, value) = (socket.as_raw_fd(), info.as_mut_ptr().cast());
    // SAFETY: the kernel writes at most `length` bytes to `info`.
    let result =
        unsafe { libc::getsockopt(fd, libc::SOL_SOCKET, libc::SO_MEMINFO, value, &raw mut length) };
    (result == 0 && length as usize == size_of_val(&info)).then_some(info[DROPS])
}
