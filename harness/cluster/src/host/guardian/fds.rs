//! Passes descriptors over a Unix socket (SCM_RIGHTS), such as a node's pipes to the guardian.

use std::collections::VecDeque;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd as _, OwnedFd, RawFd};

use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};

/// The most descriptors that one message carries.
pub(super) const DESCRIPTORS_MAX: usize = 4;

/// Sends bytes, with the descriptors attached to the first byte. Returns the number of bytes sent,
/// which may be less than `bytes.len()`.
///
/// # Errors
/// As sendmsg(2). After `EAGAIN`, neither bytes nor descriptors were sent.
pub fn send(socket: BorrowedFd<'_>, bytes: &[u8], descriptors: &[OwnedFd]) -> io::Result<usize> {
    let raw: Vec<RawFd> = descriptors.iter().map(AsRawFd::as_raw_fd).collect();
    let rights = [ControlMessage::ScmRights(&raw)];
    let rights = if raw.is_empty() { &[][..] } else { &rights };
    let flags = MsgFlags::MSG_NOSIGNAL;
    Ok(sendmsg::<()>(socket.as_raw_fd(), &[IoSlice::new(bytes)], rights, flags, None)?)
}

/// Reads bytes, and appends the descriptors that came with them to `descriptors`.
///
/// # Errors
/// As recvmsg(2).
pub fn receive(
    socket: BorrowedFd<'_>,
    buffer: &mut [u8],
    descriptors: &mut VecDeque<OwnedFd>,
) -> io::Result<usize> {
    let mut space = nix::cmsg_space!([RawFd; DESCRIPTORS_MAX]);
    let mut slices = [IoSliceMut::new(buffer)];
    let flags = MsgFlags::MSG_CMSG_CLOEXEC;
    let received = recvmsg::<()>(socket.as_raw_fd(), &mut slices, Some(&mut space), flags)?;
    for message in received.cmsgs()? {
        if let ControlMessageOwned::ScmRights(raw) = message {
            // SAFETY: the kernel has just made these descriptors for this process, and nothing
            // else owns them.
            descriptors.extend(raw.into_iter().map(|fd| unsafe { OwnedFd::from_raw_fd(fd) }));
        }
    }
    Ok(received.bytes)
}

/// Closes all file descriptors except `kept`, like close_range(2). That includes those of `OwnedFd`s.
pub(super) fn close_all_except(kept: &[RawFd]) -> io::Result<()> {
    let open: Vec<RawFd> = std::fs::read_dir("/proc/self/fd")?
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .collect();
    for fd in open.into_iter().filter(|fd| !kept.contains(fd)) {
        // Ignore errors: one of these descriptors belonged to `read_dir`, and is already closed.
        let _ = nix::unistd::close(fd);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::os::fd::AsFd as _;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn descriptors_arrive_in_order_with_their_commands() {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let mut readers = Vec::new();
        for name in ["one", "two"] {
            let (reader, writer) = std::io::pipe().unwrap();
            let (other, spare) = std::io::pipe().unwrap();
            drop(spare);
            let sent = [OwnedFd::from(writer), OwnedFd::from(other)];
            assert_eq!(send(ours.as_fd(), name.as_bytes(), &sent).unwrap(), 3);
            readers.push(reader);
        }
        let mut waiting = VecDeque::new();
        let mut buffer = [0; 16];
        while waiting.len() < 4 {
            receive(theirs.as_fd(), &mut buffer, &mut waiting).unwrap();
        }
        for (reader, text) in readers.iter_mut().zip(["first", "second"]) {
            let mut writer = std::fs::File::from(waiting.pop_front().unwrap());
            drop(waiting.pop_front());
            writer.write_all(text.as_bytes()).unwrap();
            drop(writer);
            let mut read = String::new();
            reader.read_to_string(&mut read).unwrap();
            assert_eq!(read, text);
        }
    }
}
