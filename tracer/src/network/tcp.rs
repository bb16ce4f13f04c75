//! Simulated TCP: converts between the tracees' socket streams and packets.

mod failure;
mod ports;
mod state;
mod table;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Shutdown, SocketAddr};
use std::os::fd::AsRawFd as _;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::{CloneFlags, unshare};
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::socket::{MsgFlags, send};
use rustc_hash::FxHashMap;

use self::ports::Binding;
pub(crate) use self::state::TcpState;
use crate::error::TraceError;
use crate::launch::root;
use crate::limits;
use crate::network::packet::{ConnectionId, Packet, PacketKind, Side};
use crate::network::socket::{BindingId, Cookie, Holder, Socket};
use crate::network::timer::Timer;
use crate::time::Nanos;

const HUB: &str = "hub";

struct End {
    host: usize,
    address: SocketAddr,
    /// The tracer's peer of the tracee's socket.
    stream: Option<UnixStream>,
    /// Received data that does not fit into the socket buffer yet.
    backlog: VecDeque<u8>,
    fin_received: bool,
    fin_sent: bool,
    /// The tracee has called `shutdown` for writing.
    is_shut_down: bool,
    holder: Option<Holder>,
    /// Bytes sent but not yet written to the peer's socket.
    in_flight: usize,
    timer: Timer,
    /// The bytes that the peer has received, but whose ACK a blocked link holds back.
    blocked_ack: Option<usize>,
    /// It timed out behind a blocked link, so nothing retransmits the data that waits there.
    has_lost_data: bool,
    /// Its entry in `Network::deadlines`.
    deadline: Option<Nanos>,
}

struct Connection {
    /// Filler bytes, which keep the caller's socket unwritable during the handshake.
    filled: usize,
    is_open: bool,
    /// Set while segments to a closed endpoint are dropped without an RST. Counts those segments.
    black_hole: Option<u64>,
    ends: [End; 2],
}

pub(crate) struct Network {
    now: Nanos,
    deadlines: BTreeSet<(Nanos, ConnectionId, Side)>,
    /// Each endpoint's pending `SO_ERROR`, which outlives the connection.
    errors: BTreeMap<(ConnectionId, Side), Errno>,
    failed_hosts: BTreeSet<usize>,
    /// The source and destination hosts between which no ACK passes.
    blocked_links: BTreeSet<(usize, usize)>,
    folder: PathBuf,
    /// The listener to which every `connect` is redirected.
    hub: UnixListener,
    addresses: Vec<IpAddr>,
    connections: BTreeMap<ConnectionId, Connection>,
    bindings: BTreeMap<BindingId, Binding>,
    /// The bindings by host and port.
    ports: BTreeMap<(usize, u16), Vec<BindingId>>,
    next_binding: BindingId,
    /// SYNs that met a full accept queue, with the time of their retransmission.
    dropped_syns: VecDeque<(Nanos, ConnectionId)>,
    next_connection: ConnectionId,
    next_port: Vec<u16>,
    sockets: FxHashMap<Cookie, Socket>,
    /// Outgoing packets.
    replies: Vec<Packet>,
    /// Watches the tracer's side of every socket.
    readable: Epoll,
    events: Vec<EpollEvent>,
    /// Endpoints that may have a backlog.
    busy: BTreeSet<(ConnectionId, Side)>,
    buffer: Box<[u8]>,
}

impl Network {
    /// `folder` holds the Unix sockets.
    pub(crate) fn new(folder: &Path, addresses: Vec<IpAddr>) -> io::Result<Network> {
        let hub = bind_hub(folder)?;
        hub.set_nonblocking(true)?;
        Ok(Network {
            now: 0,
            deadlines: BTreeSet::new(),
            errors: BTreeMap::new(),
            failed_hosts: BTreeSet::new(),
            blocked_links: BTreeSet::new(),
            folder: folder.to_owned(),
            hub,
            next_port: vec![limits::PORT_FIRST; addresses.len()],
            addresses,
            connections: BTreeMap::new(),
            bindings: BTreeMap::new(),
            ports: BTreeMap::new(),
            next_binding: 0,
            dropped_syns: VecDeque::new(),
            next_connection: 0,
            sockets: FxHashMap::default(),
            replies: Vec::new(),
            readable: Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?,
            events: Vec::new(),
            busy: BTreeSet::new(),
            buffer: vec![0; limits::READ_BYTES].into(),
        })
    }

    pub(crate) fn socket(&mut self, cookie: Cookie) -> Option<&mut Socket> {
        self.sockets.get_mut(&cookie)
    }

    pub(crate) fn set_socket(&mut self, cookie: Cookie, socket: Socket) {
        self.sockets.insert(cookie, socket);
    }

    /// The path to which `connect` is redirected.
    pub(crate) fn hub(&self) -> PathBuf {
        Path::new(root::MACHINE).join(HUB)
    }

    /// Routes an address, as seen from host `from`.
    pub(crate) fn host_of(&self, address: IpAddr, from: usize) -> Option<usize> {
        match self.addresses.iter().position(|known| *known == address) {
            Some(host) => Some(host),
            None if address.is_loopback() || address.is_unspecified() => Some(from),
            None => None,
        }
    }

    /// Accepts a tracee's connection to the hub, and sends the SYN.
    pub(crate) fn connect(
        &mut self,
        (from_host, from): (usize, SocketAddr),
        (to_host, to): (usize, SocketAddr),
        tracee_socket: &OwnedFd,
    ) -> Result<ConnectionId, TraceError> {
        let (stream, _) =
            self.hub.accept().map_err(|error| TraceError::own("accept a connection", &error))?;
        stream
            .set_nonblocking(true)
            .map_err(|error| TraceError::own("make a socket non-blocking", &error))?;
        let id = self.next_connection;
        // The socket is readable at once, but is not read before it opens. Thousands may wait for that
        // during a partition, so they must not be ready in each `epoll_wait`.
        self.readable
            .add(&stream, event(EpollFlags::EPOLLONESHOT, id, Side::Caller))
            .map_err(|errno| TraceError::Own { what: "add a socket to epoll", errno })?;
        let mut filled = 0;
        let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL;
        while let Ok(sent) = send(tracee_socket.as_raw_fd(), &self.buffer, flags) {
            filled += sent;
        }
        self.next_connection += 1;
        let mut ends = [End::new(from_host, from, Some(stream)), End::new(to_host, to, None)];
        for end in &mut ends {
            end.timer.heard(self.now);
        }
        self.connections.insert(id, Connection { filled, is_open: false, black_hole: None, ends });
        self.reply(id, Side::Listener, PacketKind::Open);
        Ok(id)
    }

    pub(crate) fn address(&self, id: ConnectionId, side: Side) -> Option<SocketAddr> {
        Some(self.connections.get(&id)?.ends[side as usize].address)
    }

    /// Whether the connection is established.
    pub(crate) fn is_open(&self, id: ConnectionId) -> bool {
        self.connections.get(&id).is_some_and(|connection| connection.is_open)
    }

    pub(crate) fn may_send(&self, id: ConnectionId, side: Side) -> bool {
        let end = self.connections.get(&id).map(|connection| &connection.ends[side as usize]);
        end.is_some_and(|end| end.stream.is_some() && !end.fin_sent)
    }

    fn reply(&mut self, connection: ConnectionId, to: Side, kind: PacketKind) {
        let Some(ends) = self.connections.get(&connection).map(|connection| &connection.ends)
        else {
            return;
        };
        let (from_host, to_host) = (ends[to.other() as usize].host, ends[to as usize].host);
        self.replies.push(Packet { connection, to, from_host, to_host, kind });
    }

    /// Collects outgoing packets in deterministic order.
    pub(crate) fn drain(&mut self) -> Vec<Packet> {
        let mut packets = std::mem::take(&mut self.replies);
        for (id, side, is_writable) in self.ready_ends() {
            if is_writable {
                self.flush(id, side);
            }
            self.read(id, side);
        }
        packets.append(&mut self.replies);
        packets
    }

    /// Endpoints that are readable or can flush their backlog; the flag marks the latter.
    fn ready_ends(&mut self) -> Vec<(ConnectionId, Side, bool)> {
        self.events.resize(2 * self.connections.len() + 1, EpollEvent::empty());
        let count = self.readable.wait(&mut self.events, EpollTimeout::ZERO).unwrap_or(0);
        let readable = self.events[..count].iter().map(|event| end_of(event.data()));
        let mut ready: Vec<(ConnectionId, Side, bool)> =
            readable.map(|(id, side)| (id, side, false)).collect();
        self.busy.retain(|(id, side)| {
            let end = self.connections.get(id).map(|connection| &connection.ends[*side as usize]);
            let Some((end, stream)) = end.and_then(|end| Some((end, end.stream.as_ref()?))) else {
                return false;
            };
            let is_writable = !end.backlog.is_empty() && is_ready(stream, PollFlags::POLLOUT);
            if is_writable {
                ready.push((*id, *side, true));
            }
            !end.backlog.is_empty()
        });
        ready.retain(|(id, side, is_writable)| {
            let reads = |connection: &Connection| {
                let end = &connection.ends[*side as usize];
                connection.is_open && !end.fin_sent && end.in_flight < limits::WINDOW_BYTES
            };
            *is_writable || self.connections.get(id).is_some_and(reads)
        });
        // If an endpoint is listed twice, keep its writable entry.
        ready.sort_unstable_by_key(|(id, side, is_writable)| (*id, *side, !is_writable));
        ready.dedup_by_key(|(id, side, _)| (*id, *side));
        ready
    }

    /// Converts the tracee's pending writes to packets.
    fn read(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let end = &mut connection.ends[side as usize];
        if end.fin_sent || !connection.is_open {
            return;
        }

        let aborts = end.timer.options.linger_s == Some(0) && !end.is_shut_down;
        let Some(stream) = &mut end.stream else { return };
        let mut bytes = Vec::new();
        let last = loop {
            match stream.read(&mut self.buffer) {
                Ok(0) if aborts => break Some(PacketKind::Reset),
                Ok(0) => break Some(PacketKind::End),
                Ok(read) => bytes.extend(&self.buffer[..read]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break None,
                Err(_) => break Some(PacketKind::Reset),
            }
            if end.in_flight + bytes.len() >= limits::WINDOW_BYTES {
                break None;
            }
        };

        end.in_flight += bytes.len();
        end.timer.sent(self.now, bytes.len());
        if last.is_some() {
            end.fin_sent = true;
            // A socket at EOF is always readable.
            let _ = self.readable.delete(stream);
        }
        if last == Some(PacketKind::Reset) {
            end.stream = None;
        }

        if !bytes.is_empty() {
            self.reply(id, side.other(), PacketKind::Data(bytes));
            self.arm(id, side);
        }
        if let Some(last) = last {
            self.reply(id, side.other(), last);
        }
    }

    pub(crate) fn deliver(&mut self, packet: Packet) {
        let Packet { connection: id, to, kind, .. } = packet;
        match kind {
            PacketKind::Open => self.open(id),
            PacketKind::Opened => self.opened(id),
            PacketKind::Data(_) | PacketKind::End if self.has_lost_data(id, to.other()) => {}
            PacketKind::Data(bytes) if !self.acknowledge(id, to, bytes.len()) => {}
            PacketKind::End if !self.acknowledge(id, to, 0) => {}
            PacketKind::Data(bytes) => {
                let Some(connection) = self.connections.get_mut(&id) else { return };
                connection.ends[to as usize].backlog.extend(bytes);
                self.flush(id, to);
            }
            PacketKind::End => {
                let Some(connection) = self.connections.get_mut(&id) else { return };
                connection.ends[to as usize].fin_received = true;
                self.flush(id, to);
            }
            PacketKind::Reset => self.reset(id, to),
        }
        let is_closed = |connection: &Connection| {
            connection.ends.iter().all(|end| {
                end.stream.is_none() || (end.fin_sent && end.fin_received && end.backlog.is_empty())
            })
        };
        if self.connections.get(&id).is_some_and(|it| it.is_open && is_closed(it)) {
            self.connections.remove(&id);
        }
    }

    fn opened(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.is_open = true;
        let Connection { filled, ends: [caller, _], .. } = connection;
        if let Some(stream) = &mut caller.stream {
            let _ =
                self.readable.modify(&*stream, &mut event(EpollFlags::EPOLLIN, id, Side::Caller));
            while *filled > 0 {
                let room = self.buffer.len().min(*filled);
                match stream.read(&mut self.buffer[..room]) {
                    Ok(read @ 1..) => *filled -= read,
                    _ => break,
                }
            }
        }
        self.acknowledge(id, Side::Caller, 0);
    }

    /// Writes as much of the backlog as the tracee's socket accepts.
    fn flush(&mut self, id: ConnectionId, to: Side) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let end = &mut connection.ends[to as usize];
        let Some(stream) = &mut end.stream else { return };
        let mut written = 0;
        let mut is_broken = false;
        while !end.backlog.is_empty() {
            let (bytes, _) = end.backlog.as_slices();
            match stream.write(bytes) {
                Ok(taken) => {
                    end.backlog.drain(..taken);
                    written += taken;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(_) => {
                    // If the tracee only called `shutdown(SHUT_RD)`, its peer notices nothing.
                    is_broken = is_ready(stream, PollFlags::POLLHUP);
                    written += end.backlog.len();
                    end.backlog.clear();
                }
            }
        }
        if !end.backlog.is_empty() {
            self.busy.insert((id, to));
        }
        if end.fin_received && end.backlog.is_empty() {
            // The program may have closed its socket.
            let _ = stream.shutdown(Shutdown::Write);
        }
        connection.ends[to.other() as usize].in_flight -=
            written.min(connection.ends[to.other() as usize].in_flight);
        if is_broken {
            self.reply(id, to.other(), PacketKind::Reset);
        }
    }
}

impl End {
    fn new(host: usize, address: SocketAddr, stream: Option<UnixStream>) -> End {
        let backlog = VecDeque::new();
        End {
            host,
            address,
            stream,
            backlog,
            fin_received: false,
            fin_sent: false,
            is_shut_down: false,
            holder: None,
            in_flight: 0,
            timer: Timer::default(),
            blocked_ack: None,
            has_lost_data: false,
            deadline: None,
        }
    }
}

/// Binds to a relative path, because tracees can read the address.
fn bind_hub(folder: &Path) -> io::Result<UnixListener> {
    let bind = || match unshare(CloneFlags::CLONE_FS) {
        Ok(()) => std::env::set_current_dir(folder).and_then(|()| UnixListener::bind(HUB)),
        // Starting a program will fail too, with a better error message.
        Err(_) => UnixListener::bind(folder.join(HUB)),
    };
    std::thread::scope(|scope| scope.spawn(bind).join().expect("binding does not panic"))
}

fn watch(readable: &Epoll, stream: &UnixStream, id: ConnectionId, side: Side) -> Result<(), Errno> {
    readable.add(stream, event(EpollFlags::EPOLLIN, id, side))
}

fn event(flags: EpollFlags, id: ConnectionId, side: Side) -> EpollEvent {
    EpollEvent::new(flags, id << 1 | side as u64)
}

/// Decodes an epoll token.
fn end_of(number: u64) -> (ConnectionId, Side) {
    (number >> 1, if number & 1 == 0 { Side::Caller } else { Side::Listener })
}

fn is_ready(socket: &UnixStream, events: PollFlags) -> bool {
    let mut asked = [PollFd::new(socket.as_fd(), events)];
    poll(&mut asked, PollTimeout::ZERO).is_ok_and(|ready| ready > 0)
}
