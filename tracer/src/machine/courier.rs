//! A minimal packet router.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use crate::error::TraceError;
use crate::machine::api::Machine;
use crate::network::packet::Packet;
use crate::network::udp::Datagram;
use crate::process::program::Output;
use crate::time::Nanos;

#[derive(Debug)]
enum InFlight {
    Packet(Packet),
    Datagram(Datagram),
}

/// A fault-free network with constant latency.
#[derive(Debug)]
pub struct Courier {
    latency: Nanos,
    times: BinaryHeap<Reverse<(Nanos, u64)>>,
    in_flight: BTreeMap<u64, InFlight>,
    sent: u64,
}

impl Courier {
    /// Creates a courier with this latency between hosts.
    pub fn new(latency: Nanos) -> Courier {
        let times = BinaryHeap::new();
        Courier { latency, times, in_flight: BTreeMap::new(), sent: 0 }
    }

    /// Packets that were sent so far.
    pub fn sent(&self) -> u64 {
        self.sent
    }

    /// Runs the machine until `until`, or until it has output other than network traffic, hits a
    /// watched site, or freezes.
    ///
    /// # Errors
    /// As for [`Machine::run`].
    pub fn run(&mut self, machine: &mut Machine, until: Nanos) -> Result<Vec<Output>, TraceError> {
        let mut outputs = Vec::new();
        while outputs.is_empty() && machine.now() < until {
            let next = self.times.peek().map_or(until, |Reverse((at, _))| until.min(*at));
            for output in machine.run(next)? {
                let (is_local, item) = match output {
                    Output::Packet(packet) => {
                        (packet.from_host == packet.to_host, InFlight::Packet(packet))
                    }
                    Output::Datagram(datagram) => (false, InFlight::Datagram(datagram)),
                    other => {
                        outputs.push(other);
                        continue;
                    }
                };
                let takes = if is_local { 0 } else { self.latency };
                self.times.push(Reverse((machine.now() + takes, self.sent)));
                self.in_flight.insert(self.sent, item);
                self.sent += 1;
            }
            while let Some(Reverse((at, number))) = self.times.peek().copied()
                && at <= machine.now()
            {
                self.times.pop();
                match self.in_flight.remove(&number) {
                    Some(InFlight::Packet(packet)) => machine.deliver(packet),
                    Some(InFlight::Datagram(datagram)) => machine
                        .deliver_datagram(&datagram)
                        .map_err(|error| TraceError::own("deliver a datagram", &error))?,
                    None => {}
                }
            }
            if machine.is_frozen() || machine.kernel.breakpoints.table.hit.is_some() {
                break;
            }
        }
        Ok(outputs)
    }
}
