//! Connects the stdio router to the pipes of nodes that run in real time.

use std::io;

use cluster::host::guardian::NodePipes;
use cluster::net::MessageRecord;
use protocol::NodeId;
use protocol::launch::NodeConfig;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;

use super::client_task::Command;
use super::node_pipes::{NodeOutput, non_blocking, read, write};
use crate::coordinator::event::{Armed, ClientIndex, Event, Nanos};
use crate::driver::stdio::StdioRouter;

pub(super) struct StdioTransport {
    pub(super) router: StdioRouter,
    pub(super) messages: mpsc::Sender<MessageRecord>,
    pub(super) outputs: mpsc::Sender<NodeOutput>,
}

impl StdioTransport {
    /// Attaches the pipes of a new process, and sends it `init`.
    pub(super) fn begin(
        &mut self,
        id: &NodeId,
        incarnation: u32,
        launch: Option<Box<NodeConfig>>,
        pipes: NodePipes,
    ) -> io::Result<()> {
        let Some(at) = self.router.index(id) else { return Ok(()) };
        let input = non_blocking(pipes.input.into()).and_then(pipe::Sender::from_owned_fd)?;
        let output = non_blocking(pipes.output.into()).and_then(pipe::Receiver::from_owned_fd)?;
        tokio::spawn(write(input, self.router.begin(at, incarnation, launch)));
        tokio::spawn(read(output, at, incarnation, self.outputs.clone()));
        Ok(())
    }

    /// Executes a client command.
    pub(super) fn execute(
        &mut self,
        client: ClientIndex,
        command: Command,
        now: Nanos,
        armed: Armed,
    ) -> Vec<Event> {
        match command {
            Command::Abandon { msg_id } => Vec::from_iter(self.router.abandon(client, msg_id)),
            Command::Try { node, msg_id, request } => {
                let mut events = self.router.request(client, &node, msg_id, &request, now, armed);
                self.deliver(now, armed, &mut events);
                events
            }
        }
    }

    /// Handles node output and expired timers.
    pub(super) fn take(&mut self, output: NodeOutput, now: Nanos, armed: Armed) -> Vec<Event> {
        let mut events = Vec::new();
        match output {
            NodeOutput::Line { node, incarnation, line } => {
                self.router.line(node, incarnation, line, now, armed, &mut events);
            }
            NodeOutput::Broken { node, incarnation, breach } => {
                events.extend(self.router.broken(node, incarnation, &breach));
            }
            NodeOutput::Nothing => {}
        }
        self.deliver(now, armed, &mut events);
        self.router.ask(now, &mut events);
        events
    }

    /// Delivers the messages that have arrived, and logs those that were sent.
    fn deliver(&mut self, now: Nanos, armed: Armed, events: &mut Vec<Event>) {
        while let Some(arrived) = self.router.arrived(now) {
            events.extend(armed.messages.then(|| self.router.arrival_event(&arrived)));
            self.router.deliver(arrived, now, armed, events);
        }
        for record in self.router.records.drain(..) {
            if let Err(mpsc::error::TrySendError::Full(record)) = self.messages.try_send(record) {
                // A recorder that has stopped has already reported its error.
                tokio::task::block_in_place(|| _ = self.messages.blocking_send(record));
            }
        }
    }
}
