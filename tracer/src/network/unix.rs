//! Notices connections to the Unix sockets of other hosts. The kernel itself serves these sockets.

use std::collections::BTreeSet;

use nix::libc;
use nix::unistd::Pid;

use crate::tracee;

/// The size of `sun_path`.
const PATH_BYTES: u64 = 108;

#[derive(Default)]
pub(crate) struct UnixSockets {
    /// File names, with the hosts that bound them. Directories differ between mount namespaces.
    bound: BTreeSet<(Vec<u8>, usize)>,
    /// The hosts that connected to another host's socket.
    pub(crate) callers: BTreeSet<usize>,
}

impl UnixSockets {
    /// Records a `bind` or `connect`, if its address is a Unix socket's.
    pub(crate) fn record(
        &mut self,
        host: usize,
        is_bind: bool,
        thread: Pid,
        address: u64,
        length: u64,
    ) {
        // The harness's own sockets are no part of the system under test.
        let name = file_name(thread, address, length).filter(|it| !it.starts_with(b".whitewater"));
        let Some(name) = name else { return };
        if is_bind {
            self.bound.insert((name, host));
        } else if !self.bound.contains(&(name.clone(), host))
            && self.bound.iter().any(|it| it.0 == name)
        {
            self.callers.insert(host);
        }
    }

    /// Forgets the sockets of a host that restarts.
    pub(crate) fn forget(&mut self, host: usize) {
        self.bound.retain(|it| it.1 != host);
    }
}

/// The last component of a `sockaddr_un`'s path or abstract name.
fn file_name(thread: Pid, address: u64, length: u64) -> Option<Vec<u8>> {
    if i32::from(u16::from_le_bytes(tracee::read(thread, address)?)) != libc::AF_UNIX {
        return None;
    }
    let mut path = vec![0; length.checked_sub(2)?.min(PATH_BYTES) as usize];
    tracee::read_into(thread, address + 2, &mut path).then_some(())?;
    let path = path.split(|byte| *byte == 0).find(|part| !part.is_empty())?;
    path.rsplit(|byte| *byte == b'/').next().map(<[u8]>::to_vec)
}
