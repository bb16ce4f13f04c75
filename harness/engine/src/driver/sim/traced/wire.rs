//! Delivers routed packets to the tracer's hosts, under the TCP faults of their link.
//!
//! The router decides whether and when a whole packet arrives. TCP faults act on the byte stream
//! instead: they fragment, throttle or corrupt a packet, reset its connection part way, or leave a
//! connection half-open.

use std::collections::BTreeMap;

use cluster::net::{Effect, Endpoint, LinkTable, Piece, TcpEffect};
use results::script::Point;
use tracer::{Packet, PacketKind};

use super::machine::{Timer, Traced};
use super::segment::{Hosts, Segment, Wire};

impl Traced {
    pub(super) fn arrive(&mut self, segment: Segment) {
        let hosts = (segment.packet.from_host, segment.packet.to_host);
        let queue = &mut self.wires.entry(hosts).or_default().queue;
        queue.push_back(segment);
        // If the queue was not empty, a timer for the next piece of its first packet is already
        // set, and draining resumes when that timer fires.
        if queue.len() == 1 {
            self.drain_wire(hosts);
        }
    }

    /// Delivers queued packets whole until a TCP fault applies to a packet. Then schedules the next
    /// piece of that packet, and returns.
    fn drain_wire(&mut self, hosts: Hosts) {
        while let Some(wire) = self.wires.get_mut(&hosts)
            && let Some(Segment { packet, .. }) = wire.queue.front_mut()
        {
            if let PacketKind::Data(bytes) = &mut packet.kind
                && !bytes.is_empty()
                && let Some(rules) = self.router.rules(hosts.0 as Endpoint, hosts.1 as Endpoint)
                && rules.has_tcp_effects()
                && self.machine.dialled_port(packet.connection).is_some()
            {
                let rest = &mut bytes[wire.offset..];
                let piece = wire.shaper.next(rules, self.sim.now, wire.pieces, rest);
                for (fault, counters) in &piece.evidence {
                    *self.evidence.entry(*fault).or_default() += counters.clone();
                }
                return self.sim.schedule(piece.at_ns, Timer::Piece(hosts, piece));
            }
            self.deliver_first(hosts, usize::MAX);
        }
    }

    pub(super) fn deliver_piece(&mut self, hosts: Hosts, piece: &Piece) {
        if piece.len > 0 {
            self.deliver_first(hosts, piece.len);
        }
        // A piece that resets the connection never completes its packet, so that packet is still at
        // the front of the queue.
        if piece.resets
            && let Some(lost) = self.wires.get_mut(&hosts).and_then(Wire::pop)
        {
            self.machine.reset_connection(lost.packet.connection);
        }
        self.drain_wire(hosts);
    }

    /// Delivers up to `len` more bytes of the first packet.
    fn deliver_first(&mut self, hosts: Hosts, len: usize) {
        let Some(wire) = self.wires.get_mut(&hosts) else { return };
        if let Some(Segment { packet, decoded, .. }) = wire.queue.front()
            && let PacketKind::Data(bytes) = &packet.kind
            && len < bytes.len() - wire.offset
        {
            let kind = PacketKind::Data(bytes[wire.offset..][..len].to_vec());
            let (part, is_tapped) = (Packet { kind, ..*packet }, decoded.is_some());
            wire.offset += len;
            wire.pieces += 1;
            self.deliver_packet(part, is_tapped);
        } else if let Some(segment) = wire.pop() {
            self.report_messages(&segment, Point::Arriving);
            self.deliver_packet(segment.packet, segment.decoded.is_some());
        }
    }

    fn deliver_packet(&mut self, packet: Packet, is_tapped: bool) {
        if is_tapped && self.machine.dialled_port(packet.connection).is_some() {
            self.observe_delivery(&packet);
        }
        self.machine.deliver(packet);
    }

    /// Applies the half-open rules that are new in `table`, and heals the ones that were removed.
    pub(super) fn update_half_open(&mut self, table: &LinkTable) {
        let mut in_force = BTreeMap::new();
        for (link, rules) in table.iter() {
            let Some(hosts) = self.sim.index(&link.from).zip(self.sim.index(&link.to)) else {
                continue;
            };
            for rule in rules.iter().filter(|it| it.effect == Effect::Tcp(TcpEffect::HalfOpen)) {
                in_force.entry((rule.fault, hosts)).or_insert_with_key(|key| {
                    self.half_open.remove(key).unwrap_or_else(|| {
                        let connections = self.machine.make_half_open(hosts.0, hosts.1);
                        let evidence = self.evidence.entry(rule.fault).or_default();
                        evidence.connections_half_open += connections.len() as u64;
                        connections
                    })
                });
            }
        }
        for healed in std::mem::replace(&mut self.half_open, in_force).into_values().flatten() {
            self.machine.heal_half_open(healed);
        }
    }
}
