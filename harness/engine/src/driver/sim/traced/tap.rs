//! Reassembles TCP streams into messages, for the message log and for triggers.
//!
//! The tracer delivers packets, whose boundaries are not those of messages. A fault that waits for
//! a message type needs whole messages, so the streams are split by the framing that the system
//! file declares.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::net::message_kind;
use cluster::system::System;
use protocol::NodeId;
use protocol::framing::{FrameDecoder, FrameTooLong, Framing};
use protocol::message::Envelope;
use results::message_log::Fields;
use serde::de::IgnoredAny;
use tracer::{Packet, PacketKind};

/// A message, attributed to the packet that carries its last byte.
#[derive(Clone)]
pub struct Frame {
    pub src: NodeId,
    pub dest: NodeId,
    /// Its JSON `type`; empty if it has none.
    pub kind: Arc<str>,
    pub bytes: usize,
    pub fields: Option<Fields>,
}

/// A passive observer of the streams between hosts.
pub(super) struct Tap {
    /// The nodes, by host index. The clients' host follows them.
    nodes: Vec<NodeId>,
    peer_framing: Framing,
    client_framing: Framing,
    /// The sender of health checks, which are not reported.
    harness: NodeId,
    /// Decoders by connection and sending host; `None` after a framing error.
    streams: BTreeMap<(u64, usize), Option<FrameDecoder>>,
}

impl Tap {
    pub fn new(system: &System, nodes: Vec<NodeId>, harness: NodeId) -> Tap {
        let client_framing = if system.client.is_none() { Framing::Lines } else { Framing::Opaque };
        let peer_framing = system.stream_framing();
        Tap { nodes, peer_framing, client_framing, harness, streams: BTreeMap::new() }
    }

    /// The messages that this packet completes. Fails at most once per stream.
    pub fn frames(&mut self, packet: &Packet) -> Result<Vec<Frame>, FrameTooLong> {
        let peers = self.nodes.get(packet.from_host).zip(self.nodes.get(packet.to_host));
        let framing = if peers.is_some() { self.peer_framing } else { self.client_framing };
        let key = (packet.connection, packet.from_host);
        let mut frames = Vec::new();
        let (PacketKind::Data(bytes), false) = (&packet.kind, framing == Framing::Opaque) else {
            self.streams.remove(&key);
            return Ok(frames);
        };
        let stream = self.streams.entry(key).or_insert_with(|| Some(FrameDecoder::new(framing)));
        let Some(mut decoder) = stream.take() else { return Ok(frames) };
        decoder.push(bytes);
        while let Some(frame) = decoder.next_frame()? {
            // All clients share one host, so only the envelope identifies the client.
            let ends = peers.map(|(src, dest)| (src.clone(), dest.clone())).or_else(|| {
                let Envelope::<IgnoredAny> { src, dest, .. } =
                    serde_json::from_slice(frame).ok()?;
                (src != self.harness && dest != self.harness).then_some((src, dest))
            });
            let body = if framing == Framing::LengthPrefix { &frame[4..] } else { frame };
            let kind = message_kind(body).unwrap_or_default().into();
            let (bytes, fields) = (frame.len(), Fields::of_message(body));
            frames.extend(ends.map(|(src, dest)| Frame { src, dest, kind, bytes, fields }));
        }
        match decoder.pending_bytes() {
            0 => drop(self.streams.remove(&key)),
            _ => *stream = Some(decoder),
        }
        Ok(frames)
    }
}
