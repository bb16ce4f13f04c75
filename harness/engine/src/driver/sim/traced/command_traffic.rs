//! Reports the traffic between test commands and nodes, with the invocation that it belongs to.
//!
//! Test commands are ordinary programs that serve as the workload, and many exit with 0 despite
//! errors. The coordinator therefore needs evidence that a node served one. Under ptrace, the
//! environment of the connecting process identifies the invocation.

use cluster::programs::runner::Owner;
use tracer::{Packet, PacketKind, Side};

use super::machine::{CommandConnection, Traced};
use super::segment::Hosts;
use crate::coordinator::event::{Traffic, TrafficKind};
use crate::driver::sim::event_loop::Driver as _;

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

        let (is_outgoing, clients) = (packet.to == Side::Listener, self.nodes.len());
        let (caller, listener) = match is_outgoing {
            true => (packet.from_host, packet.to_host),
            false => (packet.to_host, packet.from_host),
        };

        let connections = &mut self.command_connections;
        let kind = match (&packet.kind, connections.get_mut(&packet.connection)) {
            (PacketKind::Open, _) => {
                if caller != clients && !self.sim.launcher.has_agent(&self.nodes[caller].id) {
                    return;
                }
                connections.retain(|id, _| self.machine.dialled_port(*id).is_some());
                let owner =
                    Owner::of(&self.machine.caller_environ(packet.connection).unwrap_or_default());
                // Inside a node, other processes belong to the product.
                if listener == clients || caller != clients && owner == Owner::Unknown {
                    return;
                }
                connections.insert(packet.connection, CommandConnection { owner, response: None });
                TrafficKind::Connect
            }

            (PacketKind::Data(bytes), _) if bytes.is_empty() => return,
            (PacketKind::Data(bytes), Some(connection)) => {
                let response = connection.response.unwrap_or_else(|| response_kind(bytes));
                connection.response = (!is_outgoing).then_some(response);
                connection.response.unwrap_or(TrafficKind::Request)
            }
            (PacketKind::Data(_), None) => {
                return self.report_datagram((packet.from_host, packet.to_host));
            }
            _ => return,
        };

        match connections[&packet.connection].owner {
            Owner::HealthCheck => {}
            Owner::Invocation(number) => self.report_traffic(kind, listener, Some(number)),
            Owner::Unknown => self.report_traffic(kind, listener, None),
        }
    }

    /// Reports data of an unknown owner between the clients' host and a node.
    pub(super) fn report_datagram(&mut self, (from, to): Hosts) {
        match [from, to].map(|host| host == self.nodes.len()) {
            [true, false] => self.report_traffic(TrafficKind::Request, to, None),
            [false, true] => self.report_traffic(TrafficKind::Reply, from, None),
            _ => {}
        }
    }

    fn report_traffic(&mut self, kind: TrafficKind, host: usize, invocation: Option<u32>) {
        let node = self.nodes.get(host).map(|it| it.id.clone());
        self.sim.coordinator.traffic(self.sim.now, Traffic { kind, node, invocation });
    }

    /// Reports what test commands do without packets: connect to Unix sockets, and stop the faults.
    pub(super) fn report_commands(&mut self) {
        let callers = self.machine.take_unix_connections();
        let has_commands = |host: &usize| {
            self.nodes.get(*host).is_none_or(|it| self.sim.launcher.has_agent(&it.id))
        };
        if callers.iter().any(has_commands) {
            self.report_traffic(TrafficKind::UnixSocket, self.nodes.len(), None);
        }
        if let Some(event) = self.sim.launcher.poll_quiet() {
            self.dispatch(event);
        }
    }
}
