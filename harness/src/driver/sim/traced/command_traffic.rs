//! Reports the traffic between test commands and nodes, with the invocation that it belongs to.

use tracer::{Packet, PacketKind};

use super::machine::Traced;
use super::segment::Hosts;
use crate::coordinator::event::{Traffic, TrafficKind};
use crate::programs::runner::Owner;

impl Traced {
    pub(super) fn report_packet(&mut self, packet: &Packet) {
        if !self.sim.coordinator.has_commands() {
            return;
        }
        match &packet.kind {
            PacketKind::Open if packet.from_host == self.nodes.len() => {
                self.owners.retain(|it, _| self.machine.dialled_port(*it).is_some());
                let environ = self.machine.caller_environ(packet.connection).unwrap_or_default();
                self.owners.insert(packet.connection, Owner::of(&environ));
            }
            PacketKind::Data(bytes) if !bytes.is_empty() => {
                let owner = self.owners.get(&packet.connection).copied();
                self.report_traffic((packet.from_host, packet.to_host), owner);
            }
            _ => {}
        }
    }

    pub(super) fn report_traffic(&mut self, (from, to): Hosts, owner: Option<Owner>) {
        let invocation = match owner {
            Some(Owner::HealthCheck) => return,
            Some(Owner::Invocation(number)) => Some(number),
            Some(Owner::Unknown) | None => None,
        };
        let kind = match [from, to].map(|host| host == self.nodes.len()) {
            [true, false] => TrafficKind::Request,
            [false, true] => TrafficKind::Reply,
            _ => return,
        };
        self.sim.coordinator.traffic(self.sim.now, Traffic { kind, invocation });
    }

    pub(super) fn report_unix_connections(&mut self) {
        if self.machine.take_unix_connections().contains(&self.nodes.len()) {
            let traffic = Traffic { kind: TrafficKind::UnixSocket, invocation: None };
            self.sim.coordinator.traffic(self.sim.now, traffic);
        }
    }
}
