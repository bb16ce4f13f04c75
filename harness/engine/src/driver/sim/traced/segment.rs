//! TCP packets in transit between two hosts of the ptrace driver.
//!
//! A packet carries the messages that end in it, so that triggers can see them arrive. A TCP fault
//! may deliver a packet in pieces, so each link has a queue that remembers how much of its first
//! packet has been delivered.

use std::collections::VecDeque;

use cluster::net::{Payload, Shaper};
use cluster::observe::Decoded;
use tracer::{Packet, PacketKind};

use super::tap::Frame;

/// A packet, and the messages that end in it.
#[derive(Clone)]
pub(in crate::driver::sim) struct Segment {
    pub(super) packet: Packet,
    /// The messages according to `peer_framing`.
    pub(super) frames: Vec<Frame>,
    /// The messages according to the decoder.
    pub(super) decoded: Option<Decoded>,
}

impl Payload for Segment {}

/// The source and destination host.
pub(super) type Hosts = (usize, usize);

/// The packets that have crossed a link and are not yet delivered completely.
#[derive(Default)]
pub(super) struct Wire {
    pub(super) shaper: Shaper,
    pub(super) queue: VecDeque<Segment>,
    /// The delivered bytes of the first packet.
    pub(super) offset: usize,
    /// The delivered pieces of the first packet.
    pub(super) pieces: u32,
}

impl Wire {
    /// Removes the first packet, and returns its undelivered part.
    pub(super) fn pop(&mut self) -> Option<Segment> {
        let mut segment = self.queue.pop_front()?;
        if let PacketKind::Data(bytes) = &mut segment.packet.kind {
            bytes.drain(..self.offset);
        }
        (self.offset, self.pieces) = (0, 0);
        Some(segment)
    }
}

/// What a host has sent over TCP in one turn.
#[derive(Clone, Copy)]
pub(super) struct Sent {
    pub(super) writes: u64,
    pub(super) bytes: u64,
}
