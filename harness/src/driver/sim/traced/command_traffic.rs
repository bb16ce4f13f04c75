//! Reports the traffic between test commands and nodes, with the invocation that it belongs to.

use tracer::{Packet, PacketKind};

use super::machine::{CommandConnection, Traced};
use super::segment::Hosts;
use crate::coordinator::event::{Traffic, TrafficKind};
use crate::programs::runner::Owner;

fn response_kind(first_segment: &[u8]) -> TrafficKind {
    match first_segment.strip_prefix(b"HTTP/1.") {
        Some([_, b' ', b'5', ..]) => TrafficKind::ServerError,
        _ => TrafficKind::Reply,
    }
}

impl Traced {
    pub(super) fn report_packet(&mut self, packet: &Packet) {
        if !self.sim.coordinator.has_commands() {
            return;
        }
        let is_outgoing = packet.from_host == self.nodes.len();
        let connections = &mut self.command_connections;
        let kind = match (&packet.kind, connections.get_mut(&packet.connection)) {
            (PacketKind::Open, _) if is_outgoing => {
                connections.retain(|it, _| self.machine.dialled_port(*it).is_some());
                let environ = self.machine.caller_environ(packet.connection).unwrap_or_default();
                let connection = CommandConnection { owner: Owner::of(&environ), response: None };
                connections.insert(packet.connection, connection);
                Some(TrafficKind::Connect)
            }
            (PacketKind::Data(bytes), _) if bytes.is_empty() => return,
            (PacketKind::Data(bytes), Some(connection)) => {
                let response = connection.response.unwrap_or_else(|| response_kind(bytes));
                connection.response = (!is_outgoing).then_some(response);
                connection.response
            }
            (PacketKind::Data(_), None) => None,
            _ => return,
        };
        let owner = connections.get(&packet.connection).map(|it| it.owner);
        self.report_traffic((packet.from_host, packet.to_host), owner, kind);
    }

    /// Reports traffic between the test commands and a node. If `kind` is `None`, the direction
    /// decides between request and reply.
    pub(super) fn report_traffic(
        &mut self,
        (from, to): Hosts,
        owner: Option<Owner>,
        kind: Option<TrafficKind>,
    ) {
        let invocation = match owner {
            Some(Owner::HealthCheck) => return,
            Some(Owner::Invocation(number)) => Some(number),
            Some(Owner::Unknown) | None => None,
        };
        let (node, usual) = match [from, to].map(|host| host == self.nodes.len()) {
            [true, false] => (to, TrafficKind::Request),
            [false, true] => (from, TrafficKind::Reply),
            _ => return,
        };
        let (kind, node) = (kind.unwrap_or(usual), self.nodes.get(node).map(|it| it.id.clone()));
        self.sim.coordinator.traffic(self.sim.now, Traffic { kind, node, invocation });
    }

    pub(super) fn report_unix_connections(&mut self) {
        if self.machine.take_unix_connections().contains(&self.nodes.len()) {
            let traffic = Traffic { kind: TrafficKind::UnixSocket, node: None, invocation: None };
            self.sim.coordinator.traffic(self.sim.now, traffic);
        }
    }
}
