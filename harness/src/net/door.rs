//! Stands in for a node in the network of another one: takes connections there, as long as that node does.
//!
//! While one of the two links is blocked, the kernel drops what arrives at the listener, so that a node that
//! dials hears nothing, as in a network that is cut.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::AsRawFd;
use std::sync::Arc;

use nix::libc;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use super::counters::LiveCounters;
use super::limits;
use super::netns::World;
use super::proxy::Proxy;

/// Stands in for all TCP ports of one node.
pub(super) struct Doors {
    /// The proxy to a port of that node.
    pub(super) proxy: Box<dyn Fn(u16) -> Proxy + Send>,
    /// The network of the node that dials.
    pub(super) world: Arc<World>,
    /// The address that it dials.
    pub(super) address: Ipv4Addr,
    /// The ports on which the node listens that it means to reach.
    pub(super) ports: watch::Receiver<BTreeSet<u16>>,
    /// The ports of the system file.
    pub(super) declared: BTreeSet<u16>,
}

impl Doors {
    /// Keeps a door for each declared port, and for any other while the node listens on it.
    pub(super) async fn keep(mut self) {
        let (mut tasks, mut open) = (JoinSet::new(), BTreeMap::<u16, AbortHandle>::new());
        loop {
            let mut wanted = self.declared.clone();
            // Without sock_diag, all ports count as open.
            let is_known = |ports: &&BTreeSet<u16>| ports.len() < usize::from(u16::MAX);
            wanted.extend(
                Some(&*self.ports.borrow_and_update()).filter(is_known).into_iter().flatten(),
            );
            open.extract_if(.., |port, _| !wanted.contains(port)).for_each(|(_, it)| it.abort());
            for port in wanted {
                open.entry(port).or_insert_with(|| {
                    let door = Door {
                        proxy: Arc::new((self.proxy)(port)),
                        world: Arc::clone(&self.world),
                        address: SocketAddrV4::new(self.address, port),
                        ports: self.ports.clone(),
                    };
                    tasks.spawn(door.keep())
                });
            }
            while tasks.try_join_next().is_some() {}
            if self.ports.changed().await.is_err() {
                return;
            }
        }
    }
}

/// Stands in for one port of a node.
struct Door {
    proxy: Arc<Proxy>,
    world: Arc<World>,
    address: SocketAddrV4,
    ports: watch::Receiver<BTreeSet<u16>>,
}

impl Door {
    /// Opens and closes for ever.
    async fn keep(mut self) {
        let port = self.address.port();
        loop {
            if self.ports.wait_for(|ports| ports.contains(&port)).await.is_err() {
                return;
            }
            match self.world.listen(self.address).await {
                Ok(listener) => {
                    let has_closed = async {
                        let _ = self.ports.wait_for(|ports| !ports.contains(&port)).await;
                    };
                    tokio::select! {
                        () = Arc::clone(&self.proxy).accept(&listener) => return,
                        () = self.proxy.fall_silent(&listener) => return,
                        () = has_closed => {}
                    }
                }
                Err(error) => {
                    tracing::warn!(address = %self.address, %error, "cannot stand in for a node");
                    tokio::time::sleep(limits::ACCEPT_RETRY).await;
                }
            }
        }
    }
}

impl Proxy {
    /// Silences the listener whenever one of the links is blocked, and counts the SYNs that it drops.
    async fn fall_silent(&self, listener: &TcpListener) {
        let mut table = self.shared.table.subscribe();
        let (mut silenced_by, mut counted) = (None, 0);
        loop {
            let dropped = drops(listener).unwrap_or(counted);
            if let Some(fault) = silenced_by {
                let new = dropped.wrapping_sub(counted).into();
                LiveCounters::add(&self.shared.counters.of(fault).dials_held, new);
            }
            counted = dropped;
            let blocked_by = {
                let now = table.borrow_and_update();
                [&self.forth, &self.back].iter().find_map(|link| now.rules(link.index).blocked_by())
            };
            if blocked_by.is_some() != silenced_by.is_some() {
                silence(listener, blocked_by.is_some());
            }
            silenced_by = blocked_by;
            tokio::select! {
                changed = table.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(limits::DROPPED_SYN_POLL), if silenced_by.is_some() => {}
            }
        }
    }
}

/// Has the kernel drop every packet that arrives at a socket, or none any more; see socket(7).
/// Returns whether it succeeded.
pub(super) fn silence(socket: &impl AsRawFd, is_silent: bool) -> bool {
    // One instruction: return 0, the number of bytes to keep.
    let mut drop_all =
        [libc::sock_filter { code: (libc::BPF_RET | libc::BPF_K) as u16, jt: 0, jf: 0, k: 0 }];
    let program = libc::sock_fprog { len: 1, filter: drop_all.as_mut_ptr() };
    let none: libc::c_int = 0;
    let (option, value, length) = match is_silent {
        true => (libc::SO_ATTACH_FILTER, (&raw const program).cast(), size_of_val(&program)),
        false => (libc::SO_DETACH_FILTER, (&raw const none).cast(), size_of_val(&none)),
    };
    let length = length as libc::socklen_t;
    // SAFETY: the kernel reads `length` bytes behind `value`, and the instruction that the program points to;
    // all of them live until the call returns.
    let set =
        unsafe { libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, option, value, length) };
    if set != 0 {
        // Dials then wait behind an accepted connection, as on loopback.
        tracing::warn!(error = %std::io::Error::last_os_error(), "cannot silence a socket");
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
