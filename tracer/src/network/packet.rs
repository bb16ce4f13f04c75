//! The TCP segments that the caller routes between hosts.

/// Identifies a connection. Connections are numbered in the order of `connect` calls.
pub type ConnectionId = u64;

/// An end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    /// The active opener.
    Caller = 0,
    /// The passive opener.
    Listener = 1,
}

impl Side {
    /// The other end.
    #[must_use]
    pub fn other(self) -> Side {
        match self {
            Side::Caller => Side::Listener,
            Side::Listener => Side::Caller,
        }
    }
}

/// A TCP segment. Packets to the same endpoint must be delivered in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet {
    /// Its connection.
    pub connection: ConnectionId,
    /// The end of the connection that receives the packet.
    pub to: Side,
    /// The source host.
    pub from_host: usize,
    /// The destination host; the source host for loopback traffic.
    pub to_host: usize,
    /// Its type and payload.
    pub kind: PacketKind,
}

/// The type of a packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PacketKind {
    /// SYN.
    Open,
    /// SYN-ACK.
    Opened,
    /// Payload; empty in a keepalive probe.
    Data(Vec<u8>),
    /// FIN.
    End,
    /// RST.
    Reset,
}
