//! Bound and listening sockets, and the choice of ports.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, UnixAddr, connect, socket};

use super::{Network, watch};
use crate::launch::root;
use crate::limits;
use crate::network::options::Options;
use crate::network::packet::{ConnectionId, PacketKind, Side};
use crate::network::socket::BindingId;
use crate::time::Nanos;

/// Linux's initial retransmission timeout.
const SYN_RETRANSMISSION: Nanos = 1_000_000_000;

pub(super) struct Binding {
    host: usize,
    address: SocketAddr,
    path: PathBuf,
    options: Options,
    is_listening: bool,
    /// The inode of the tracee's socket, once it listens.
    inode: u64,
    /// Includes both addresses, because the connection may be closed before `accept`.
    accept_queue: VecDeque<(ConnectionId, [SocketAddr; 2])>,
}

impl Binding {
    /// Whether the tracee's socket is still open. Connecting a datagram socket to the path fails
    /// with `EPROTOTYPE` only if a stream socket is bound there, and the tracee does not notice.
    fn is_open(&self) -> bool {
        let probe = UnixDatagram::unbound().and_then(|probe| probe.connect(&self.path));
        probe.is_err_and(|error| error.raw_os_error() == Some(Errno::EPROTOTYPE as i32))
    }

    /// Whether this binding prevents another socket on the same port from binding or listening,
    /// according to socket(7).
    fn excludes(&self, address: IpAddr, options: Options) -> bool {
        let own = self.address.ip();
        let overlaps = covers(own, self.options, address) || covers(address, options, own);
        let reuses_address = self.options.reuse_address & options.reuse_address != 0;
        let reuses_port = self.options.reuse_port & options.reuse_port != 0;
        overlaps && !reuses_port && (self.is_listening || !reuses_address)
    }
}

/// Whether a socket that is bound to `bound` receives connections to `wanted`.
fn covers(bound: IpAddr, options: Options, wanted: IpAddr) -> bool {
    let has_family = bound.is_ipv4() == wanted.is_ipv4() || bound.is_ipv6() && options.v6_only == 0;
    bound == wanted || bound.is_unspecified() && has_family
}

impl Network {
    /// Allocates the next ephemeral port that no TCP socket is bound to.
    pub(crate) fn free_port(&mut self, host: usize) -> u16 {
        let mut port = self.next_port[host];
        for _ in limits::PORT_FIRST..=u16::MAX {
            port = self.next_port[host];
            self.next_port[host] = port.checked_add(1).unwrap_or(limits::PORT_FIRST);
            if self.bound_to(host, port).is_empty() {
                break;
            }
        }
        port
    }

    /// The open sockets of a port. Closed ones are forgotten.
    fn bound_to(&mut self, host: usize, port: u16) -> Vec<BindingId> {
        let Some(ids) = self.ports.get_mut(&(host, port)) else { return Vec::new() };
        ids.retain(|id| {
            let is_open = self.bindings[id].is_open();
            if !is_open && let Some(closed) = self.bindings.remove(id) {
                // Ignore errors: the machine's folder is removed later anyway.
                let _ = std::fs::remove_file(closed.path);
            }
            is_open
        });
        ids.clone()
    }

    fn check_conflicts(
        &mut self,
        host: usize,
        address: SocketAddr,
        options: Options,
        own: Option<BindingId>,
    ) -> Result<(), Errno> {
        let mut others =
            self.bound_to(host, address.port()).into_iter().filter(|id| Some(*id) != own);
        match others.any(|id| self.bindings[&id].excludes(address.ip(), options)) {
            true => Err(Errno::EADDRINUSE),
            false => Ok(()),
        }
    }

    /// Registers a bound address, and returns the path to which the tracee must bind instead.
    pub(crate) fn bind(
        &mut self,
        host: usize,
        address: SocketAddr,
        options: Options,
    ) -> Result<(BindingId, PathBuf), Errno> {
        self.check_conflicts(host, address, options, None)?;
        let id = self.next_binding;
        self.next_binding += 1;
        let name = format!("{host}-{id}");
        let (path, accept_queue) = (self.folder.join(&name), VecDeque::new());
        let binding =
            Binding { host, address, path, options, is_listening: false, inode: 0, accept_queue };
        self.bindings.insert(id, binding);
        self.ports.entry((host, address.port())).or_default().push(id);
        Ok((id, Path::new(root::MACHINE).join(name)))
    }

    pub(crate) fn set_binding_options(&mut self, id: BindingId, options: Options) {
        if let Some(binding) = self.bindings.get_mut(&id) {
            binding.options = options;
        }
    }

    pub(crate) fn listen(&mut self, id: BindingId, inode: u64) -> Result<(), Errno> {
        let Binding { host, address, options, .. } =
            *self.bindings.get(&id).ok_or(Errno::EINVAL)?;
        self.check_conflicts(host, address, options, Some(id))?;
        let binding = self.bindings.get_mut(&id).ok_or(Errno::EINVAL)?;
        (binding.is_listening, binding.inode) = (true, inode);
        Ok(())
    }

    /// The address and inode of each listening socket of a host.
    pub(crate) fn listeners(&self, host: usize) -> impl Iterator<Item = (SocketAddr, u64)> {
        let own = self.bindings.values().filter(move |it| it.host == host && it.is_listening);
        own.filter(|it| it.is_open()).map(|it| (it.address, it.inode))
    }

    /// Resets the connections that wait for `accept`.
    pub(crate) fn stop_listening(&mut self, id: BindingId) {
        let Some(binding) = self.bindings.get_mut(&id) else { return };
        binding.is_listening = false;
        for (connection, _) in std::mem::take(&mut binding.accept_queue) {
            self.disconnect((connection, Side::Listener));
        }
    }

    pub(crate) fn is_listening(&self, id: BindingId) -> bool {
        self.bindings.get(&id).is_some_and(|it| it.is_listening)
    }

    /// Pops the accept queue of a listener: the connection, and its remote and local address.
    pub(crate) fn accepted(&mut self, id: BindingId) -> Option<(ConnectionId, [SocketAddr; 2])> {
        self.bindings.get_mut(&id)?.accept_queue.pop_front()
    }

    /// The listener with the most specific address. With `SO_REUSEPORT`, the source port decides.
    fn listener_for(&mut self, host: usize, from: SocketAddr, to: SocketAddr) -> Option<BindingId> {
        let mut ids = self.bound_to(host, to.port());
        let bound = |id: &BindingId| self.bindings[id].address.ip();
        ids.retain(|id| {
            self.is_listening(*id) && covers(bound(id), self.bindings[id].options, to.ip())
        });
        let best = ids.iter().map(bound).min_by_key(|it| (it.is_unspecified(), it.is_ipv6()))?;
        ids.retain(|id| bound(id) == best);
        Some(ids[usize::from(from.port()) % ids.len()])
    }

    /// Handles a SYN.
    pub(super) fn open(&mut self, id: ConnectionId) {
        let Some([caller, listener]) = self.connections.get(&id).map(|it| &it.ends) else { return };
        let (host, from, to) = (listener.host, caller.address, listener.address);
        let chosen = self.listener_for(host, from, to).and_then(|it| self.bindings.get_mut(&it));
        let Some(binding) = chosen else { return self.reply(id, Side::Caller, PacketKind::Reset) };
        let watched = |stream| watch(&self.readable, &stream, id, Side::Listener).map(|()| stream);
        match dial(&binding.path).and_then(watched) {
            Ok(stream) => {
                binding.accept_queue.push_back((id, [from, to]));
                if let Some(connection) = self.connections.get_mut(&id) {
                    connection.ends[Side::Listener as usize].stream = Some(stream);
                }
                self.reply(id, Side::Caller, PacketKind::Opened);
            }
            // The accept queue is full, so the SYN is dropped.
            Err(Errno::EAGAIN) => self.dropped_syns.push_back((self.now + SYN_RETRANSMISSION, id)),
            Err(_) => self.reply(id, Side::Caller, PacketKind::Reset),
        }
    }

    /// Retransmits the SYNs that are due, unless their sockets have been closed.
    pub(super) fn retransmit_syns(&mut self) {
        while let Some((_, id)) = self.dropped_syns.pop_front_if(|(at, _)| *at <= self.now) {
            match self.connections.get(&id).is_some_and(|it| it.ends[0].is_live()) {
                true => self.reply(id, Side::Listener, PacketKind::Open),
                false => _ = self.connections.remove(&id),
            }
        }
    }
}

/// Connects to a tracee's listener without blocking.
fn dial(path: &Path) -> Result<UnixStream, Errno> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let socket = socket(AddressFamily::Unix, SockType::Stream, flags, None)?;
    connect(socket.as_raw_fd(), &UnixAddr::new(path)?)?;
    Ok(socket.into())
}
