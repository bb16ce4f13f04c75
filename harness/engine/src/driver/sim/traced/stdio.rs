//! Connects the stdio router to the pipes of nodes that run under ptrace.
//!
//! As in protocol lockstep, a trigger sees a message before it is routed or delivered, so the fault
//! applies to that message too.

use protocol::NodeId;
use protocol::lockstep::{Breach, Routed};
use results::script::Point;
use serde_json::json;

use super::elections::Role;
use super::machine::Traced;
use super::pipes::{Pipes, Stdio};
use crate::coordinator::event::{Armed, Event, Nanos};
use crate::driver::record::digest::Part;
use crate::driver::sim::event_loop::Driver as _;
use crate::driver::stdio::StdioRouter;

impl Traced {
    fn pipes(&mut self, at: usize) -> Option<&mut Pipes> {
        self.stdio.as_mut()?.pipes[at].as_mut()
    }

    /// The index of the stdio node that runs this program, if any.
    pub(super) fn stdio_node(&self, program: usize) -> Option<usize> {
        let mut pipes = self.stdio.as_ref()?.pipes.iter();
        pipes.position(|it| it.as_ref().is_some_and(|pipe| pipe.program == program))
    }

    /// Routes the lines that a node printed.
    pub(super) fn take_lines(&mut self, program: usize, bytes: &[u8]) {
        let Some(at) = self.stdio_node(program) else { return };
        let (incarnation, running) = (self.nodes[at].incarnation, self.nodes[at].program);
        self.record_payload(at, bytes);
        self.pipes(at).into_iter().for_each(|it| it.output.push(bytes));
        while let Some(pipes) = self.pipes(at) {
            let mut line = match pipes.output.next_frame() {
                Ok(None) => return,
                Ok(Some(line)) if line.trim_ascii_end().is_empty() => continue,
                Ok(Some(line)) => line.trim_ascii_end().to_vec(),
                Err(_) => {
                    return self.with_router(|router, _, events| {
                        events.extend(router.broken(at, incarnation, &Breach::LineTooLong));
                        events.push(Event::Unusable);
                    });
                }
            };
            if let Some(rewrite) = &self.sim.launcher.rewrite {
                rewrite(&self.nodes[at].id, &mut line);
            }
            self.report_sent(at, &line);
            // The message triggered a kill, which discards the remaining output.
            if self.nodes[at].program != running {
                return;
            }
            self.with_router(|router, now, events| {
                router.line(at, incarnation, line, now, Armed::default(), events);
            });
        }
    }

    /// Reports a sent message to the triggers, along with any election that the message reveals.
    fn report_sent(&mut self, at: usize, line: &[u8]) {
        let Some(message) = str::from_utf8(line).ok().and_then(Routed::parse) else { return };
        let (node, dest) = (self.nodes[at].id.clone(), NodeId::new(&*message.dest));
        if self.sim.launcher.system.is_opaque_maelstrom()
            && message.src == node.as_str()
            && self.sim.index(&dest).is_some()
            && let Some(role) = self.pipes(at).and_then(|it| it.elections.sent(&message))
        {
            let event = match role {
                Role::Candidate => json!({ "ev": "step", "role": "candidate" }),
                Role::Leader => {
                    self.sim.coordinator.presume_leader(at);
                    json!({ "ev": "leader" })
                }
            };
            if self.sim.coordinator.armed().traces {
                self.dispatch(Event::Traced { node: node.clone(), event, late: 0 });
            }
        }
        if self.sim.coordinator.armed().messages {
            let kind = message.kind.into_owned();
            self.dispatch(Event::Message { src: node, dest, kind, point: Point::Sent, late: 0 });
        }
    }

    /// Delivers the messages and sends the health checks that are due.
    pub(super) fn deliver_lines(&mut self) {
        while let Some(Stdio { router, .. }) = &mut self.stdio
            && let Some(arrived) = router.arrived(self.sim.now)
        {
            let armed = self.sim.coordinator.armed();
            if armed.messages {
                let event = router.arrival_event(&arrived);
                self.dispatch(event);
            }
            self.sim.stats.deliveries += 1;
            self.with_router(|router, now, events| router.deliver(arrived, now, armed, events));
        }
        self.with_router(StdioRouter::ask);
    }

    /// Calls the router, records the messages that it sent, and posts its events.
    pub(super) fn with_router(
        &mut self,
        call: impl FnOnce(&mut StdioRouter, Nanos, &mut Vec<Event>),
    ) {
        let Some(Stdio { router, .. }) = &mut self.stdio else { return };
        let (now, mut events) = (self.sim.now, Vec::new());
        call(router, now, &mut events);
        for record in router.records.drain(..) {
            for number in [now, record.number, record.delivered_ns.unwrap_or(0)] {
                self.sim.records.digest.add_number(Part::Messages, number);
            }
            self.sim.log(record);
        }
        for event in events {
            self.sim.post(now, event);
        }
    }
}
