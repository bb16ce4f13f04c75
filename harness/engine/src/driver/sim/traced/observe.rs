//! Feeds the tracer's packets and file events to the observer.
//!
//! An unmodified product writes no trace of its votes and commits, which the invariant checks need.
//! The *observer* derives one from the product's traffic, file writes and logs. It also names the
//! messages that triggers wait for.

use cluster::observe::{Base64, CLIENT, Decoded, Direction, Record};
use protocol::NodeId;
use results::script::Point;
use tracer::{FileEvent, FileOp, Output, Packet, PacketKind, Side};

use super::limits;
use super::machine::Traced;
use crate::coordinator::event::Event;

impl Traced {
    /// Feeds the tracer's outputs of one time slice to the observer, in order, before any trigger
    /// can act on them. Returns the decoded messages of each output.
    pub(super) fn observe(&mut self, outputs: &[Output]) -> Vec<Option<Decoded>> {
        if self.sim.observer().is_none() {
            return Vec::new();
        }
        let mut files = self.machine.take_file_events().into_iter().peekable();
        let mut decoded = Vec::new();
        for (position, output) in outputs.iter().enumerate() {
            while let Some(event) = files.next_if(|event| event.position <= position) {
                self.observe_file(&event);
            }
            decoded.push(match output {
                Output::Packet(packet) => self.observe_packet(packet),
                _ => None,
            });
        }
        files.for_each(|event| self.observe_file(&event));
        if self.sim.now >= self.next_log_poll || self.sim.coordinator.armed().traces {
            self.next_log_poll = self.sim.now + limits::TRACE_POLL;
            if self.sim.records.recorder.marks.take_has_logged()
                && let Some(observer) = self.sim.observer()
            {
                (0..self.nodes.len()).for_each(|at| observer.read_log(at, u64::MAX));
            }
        }
        decoded
    }

    fn observe_file(&mut self, event: &FileEvent) {
        let (Some(node), Some(observer)) = (self.nodes.get(event.host), self.sim.observer()) else {
            return;
        };
        let (node, path) = (&node.id, event.path.to_string_lossy());
        observer.record(&match &event.op {
            FileOp::Write(offset, data) => {
                Record::Write { node, path, offset: *offset, data: Base64(data) }
            }
            FileOp::Truncate(size) => Record::Truncate { node, path, size: *size },
            FileOp::Sync | FileOp::SyncAll => Record::Sync { node, path },
            FileOp::Rename(to) => Record::Rename { node, path, to: to.to_string_lossy() },
            FileOp::Unlink => Record::Unlink { node, path },
        });
    }

    pub(super) fn direction(&self, packet: &Packet) -> Direction {
        let name = |host: usize| {
            self.nodes.get(host).map_or_else(|| NodeId::new(CLIENT), |it| it.id.clone())
        };
        Direction {
            conn: packet.connection,
            from: name(packet.from_host),
            to: name(packet.to_host),
        }
    }

    fn observe_packet(&mut self, packet: &Packet) -> Option<Decoded> {
        let key = (packet.connection, packet.to);
        let is_tapped = self.tapped.contains(&key);
        let direction = &self.direction(packet);
        match &packet.kind {
            // A SYN may be retransmitted.
            PacketKind::Open if !is_tapped && packet.from_host != packet.to_host => {
                let number = self.machine.dialled_port(packet.connection)?;
                let port = &self.sim.launcher.observe.as_ref()?.ports.get(&number)?.clone();
                self.tapped.extend([Side::Caller, Side::Listener].map(|side| (key.0, side)));
                self.sim.observer()?.record(&Record::Open { direction, port });
            }
            PacketKind::Data(data) if is_tapped && !data.is_empty() => {
                return Some(self.sim.observer()?.send(direction, data));
            }
            // An RST in reply to data can overtake bytes that the closed socket still holds.
            PacketKind::Reset if self.machine.may_send(packet.connection, packet.to.other()) => {}
            PacketKind::End | PacketKind::Reset if is_tapped => {
                self.tapped.remove(&key);
                self.sim.observer()?.record(&Record::Close(direction));
            }
            _ => {}
        }
        None
    }

    /// Reports the arrival of a tapped segment to the decoder.
    pub(super) fn observe_delivery(&mut self, packet: &Packet) {
        let direction = &self.direction(packet);
        if let (PacketKind::Data(data), Some(observer)) = (&packet.kind, self.sim.observer()) {
            observer.record(&Record::Deliver { direction, bytes: data.len() });
        }
    }

    /// The events for an armed message trigger.
    pub(super) fn decoded_messages(
        &mut self,
        packet: &Packet,
        decoded: &Decoded,
        point: Point,
    ) -> Vec<Event> {
        let is_armed = self.sim.coordinator.armed().messages;
        let Some(observer) = self.sim.observer().filter(|_| is_armed) else { return Vec::new() };
        observer.sync();
        let Direction { from, to, .. } = self.direction(packet);
        let event =
            |kind| Event::Message { src: from.clone(), dest: to.clone(), kind, point, late: 0 };
        decoded.get().into_iter().flatten().map(|it| event(it.kind.to_string())).collect()
    }
}
