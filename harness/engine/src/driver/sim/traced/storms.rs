//! Charges the packets of traced nodes to the work budget, and finds the senders of a storm.
//!
//! TCP coalesces writes, so a growing storm has larger packets, and not more of them. A packet
//! without known frames therefore counts as the writes that it was made of.

use cluster::manifest::{Storm, Traffic};
use cluster::net::message_kind;
use cluster::observe::{CLIENT, Decoded, Direction};
use protocol::NodeId;
use tracer::{Datagram, Output, Packet, PacketKind};

use super::machine::Traced;
use super::segment::Sent;
use crate::coordinator::event::Nanos;
use crate::driver::sim::event_loop::Driver as _;

/// A write counts only in part if it is shorter, so that an unbuffered stream is no storm.
const MESSAGE_BYTES_MIN: u64 = 2;
/// A client may pipeline its requests, so it is credited with one more per this many bytes.
const REQUEST_BYTES: u64 = 1_024;
/// This many sends of a storm are sampled, for at most this long.
const SAMPLES: u64 = 256;
const SAMPLING_TIME: Nanos = 2_000_000_000;

impl Traced {
    /// By host, the TCP traffic among the outputs of the latest turn.
    pub(super) fn sent(&self, outputs: &[Output]) -> Vec<Sent> {
        let of_host = |host| Sent { writes: self.machine.latest_writes(host), bytes: 0 };
        let mut all = Vec::from_iter((0..=self.nodes.len()).map(of_host));
        for output in outputs {
            if let Output::Packet(Packet { kind: PacketKind::Data(bytes), from_host, .. }) = output
            {
                all[*from_host].bytes += bytes.len() as u64;
            }
        }
        all
    }

    /// Counts a packet between hosts. The message log counts the frames of a node.
    pub(super) fn charge_packet(
        &mut self,
        packet: &Packet,
        has_frames: bool,
        decoded: Option<&Decoded>,
        sent: Sent,
    ) {
        let Direction { from, to, .. } = self.direction(packet);
        let bytes = match &packet.kind {
            PacketKind::Open => return self.sim.budget.send(&from, &to, 1, || Traffic::Syn),
            PacketKind::Data(bytes) if !bytes.is_empty() => bytes.len() as u64,
            _ => return,
        };
        let writes = (sent.writes * bytes / sent.bytes).min(bytes / MESSAGE_BYTES_MIN).max(1);

        if packet.from_host == self.nodes.len() {
            self.sim.budget.add_requests(writes + bytes / REQUEST_BYTES);
        } else if !has_frames {
            // The decoder runs concurrently, so its result is awaited only when it is needed.
            let decoded = decoded.filter(|_| self.sim.budget.would_exceed(&from, &to, writes));
            let kind = decoded.and_then(|decoded| {
                self.sim.observer()?.sync();
                decoded.get()?.first().map(|it| Traffic::of_kind(Some(&it.kind)))
            });
            let machine = &self.machine;
            let unknown = || Traffic::Tcp(machine.dialled_port(packet.connection));
            self.sim.budget.send(&from, &to, writes, || kind.unwrap_or_else(unknown));
        }
    }

    pub(super) fn charge_datagram(&mut self, datagram: &Datagram) {
        let Some(from) = self.nodes.get(datagram.from_host) else {
            return self.sim.budget.add_requests(1);
        };
        let to = self
            .nodes
            .get(datagram.to_host)
            .map_or_else(|| NodeId::new(CLIENT), |it| it.id.clone());

        self.sim.budget.send(&from.id, &to, 1, || match message_kind(&datagram.bytes) {
            Some(kind) => Traffic::of_kind(Some(kind)),
            // The other port may be ephemeral.
            None => Traffic::Udp(datagram.to.port().min(datagram.from.port())),
        });
    }

    /// Returns `false` if the traffic has ended by itself, and so was a burst.
    pub(super) fn add_sender_stacks(&mut self, storm: &mut Storm) -> bool {
        let hosts = Vec::from_iter(storm.flows.iter().filter_map(|it| self.sim.index(&it.from)));
        for program in hosts.iter().filter_map(|at| self.nodes[*at].program) {
            self.machine.sample_sends(program, self.stdio.is_some());
        }

        // A storm of connection attempts has no writes to sample.
        let has_writes = storm.flows.iter().any(|it| it.traffic != Traffic::Syn);
        let until = self.sim.now + SAMPLING_TIME;
        let limit = self.sim.budget.drawn() + self.sim.budget.reserve();
        let is_doubled = |it: &Traced| it.sim.budget.drawn() > limit;
        self.run_until(until, &|it| {
            !has_writes || it.machine.sampled_sends() >= SAMPLES || is_doubled(it)
        });

        for (flow, host) in storm.flows.iter_mut().zip(hosts) {
            flow.stack = self.machine.sender_stack(host);
            flow.stack.truncate(crate::driver::stacks::FRAMES_MAX);
        }
        self.machine.stop_sampling_sends();

        // A storm uses up a second reserve, or is still going on at the end of that time.
        if !has_writes || self.run_until(until, &is_doubled) {
            return true;
        }
        let drawn = self.sim.budget.drawn();
        self.run_until(until + SAMPLING_TIME, &|it| it.sim.budget.drawn() > drawn)
    }

    /// Returns whether the condition held by that time, and before the end of the run.
    fn run_until(&mut self, time: Nanos, is_done: &dyn Fn(&Traced) -> bool) -> bool {
        while !is_done(self) {
            if self.sim.now >= time
                || self.sim.coordinator.is_stopping()
                || self.machine.is_frozen()
            {
                return false;
            }
            self.turn(&|| false);
        }
        true
    }
}
