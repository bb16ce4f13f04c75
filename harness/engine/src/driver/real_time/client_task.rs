//! One task per client, with at most one connection and one attempt at a time.
//!
//! Only the task knows whether any byte of a request may have been sent, so it reports the outcome:
//! every attempt ends in exactly one `Answered` or `AttemptEnded`.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;

use cluster::net::{ClientConnection, Network, RecvError};
use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use protocol::message::{Body, Envelope};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};

pub use crate::coordinator::event::client_name;
use crate::coordinator::event::{BreachKind, ClientIndex, Event};
use crate::driver::client_program::{Address, CLIENT_PROGRAM, ClientProgram};
use crate::driver::reply::Expected;

/// A command to a client.
pub enum Command {
    /// Send a request.
    Try {
        /// The receiving node.
        node: NodeId,
        msg_id: u64,
        request: AnyRequest,
    },
    /// Cancel this attempt.
    Abandon { msg_id: u64 },
}

/// Capacity of a client's command queue. A client has at most one attempt and its cancellation.
const COMMANDS_MAX: usize = 8;

/// A client waits for the late replies of this many attempts. Each wait may keep a connection open.
const OVERDUE_MAX: usize = 8;

/// Spawns a client's task, which ends when the sender is dropped. The task connects to nodes
/// directly, or uses the client program.
pub fn spawn(
    index: ClientIndex,
    network: Arc<Network>,
    program: Option<Arc<ClientProgram>>,
    events: mpsc::Sender<Event>,
    runtime: &Handle,
) -> (mpsc::Sender<Command>, JoinHandle<()>) {
    let (commands, inbox) = mpsc::channel(COMMANDS_MAX);
    let name = client_name(index);
    let task = ClientTask { index, name, network, program, events, connection: None };
    let handle = runtime.spawn(task.run(inbox));
    (commands, handle)
}

struct ClientTask {
    index: ClientIndex,
    name: NodeId,
    network: Arc<Network>,
    program: Option<Arc<ClientProgram>>,
    events: mpsc::Sender<Event>,
    connection: Option<(NodeId, ClientConnection)>,
}

/// The outcome of an attempt.
enum End {
    Answered(AnyReply),
    HealthTimeout {
        sent: bool,
        why: String,
    },
    /// The request was sent and has timed out. `line` yields its reply, if one still comes.
    Overdue {
        sender: NodeId,
        expected: Expected,
        line: Pin<Box<dyn Future<Output = Option<Vec<u8>>> + Send>>,
    },
}

impl ClientTask {
    async fn run(mut self, mut inbox: mpsc::Receiver<Command>) {
        let (mut waits, mut latest) = (JoinSet::new(), VecDeque::new());
        while let Some(command) = inbox.recv().await {
            // Ignore an `Abandon` for a completed attempt.
            let Command::Try { node, msg_id, request } = command else { continue };
            let end = self.attempt(&node, msg_id, request, &mut inbox).await;
            let client = self.index;
            let mut overdue = None;
            let event = match end {
                End::Overdue { sender, expected, line } => {
                    let events = self.events.clone();
                    overdue = Some(async move {
                        let Some(line) = line.await else { return };
                        let _ = events.send(expected.late(client, msg_id, &sender, &line)).await;
                    });
                    Event::AttemptEnded { client, msg_id, sent: true, why: "timeout".into() }
                }
                End::Answered(reply) => Event::Answered { client, msg_id, reply },
                End::HealthTimeout { sent, why } => {
                    // Any further data on this connection is stale.
                    self.connection = None;
                    Event::AttemptEnded { client, msg_id, sent, why }
                }
            };
            if self.events.send(event).await.is_err() {
                return;
            }
            // Spawned last, so that the late reply is reported after the end of its attempt.
            if let Some(wait) = overdue {
                while waits.try_join_next().is_some() {}
                latest.push_back(waits.spawn(wait));
                latest.drain(..latest.len().saturating_sub(OVERDUE_MAX)).for_each(|it| it.abort());
            }
        }
    }

    async fn attempt(
        &mut self,
        node: &NodeId,
        msg_id: u64,
        request: AnyRequest,
        inbox: &mut mpsc::Receiver<Command>,
    ) -> End {
        if let Some(program) = &self.program {
            let expected = Expected::of(&request);
            let (program, name, node) = (Arc::clone(program), self.name.clone(), node.clone());
            let mut reply =
                Box::pin(async move { program.ask(&name, &node, msg_id, request).await });
            let answer = tokio::select! {
                answer = &mut reply => answer,
                () = abandoned(inbox, msg_id) => {
                    let line = Box::pin(async { reply.await.ok() });
                    return End::Overdue { sender: CLIENT_PROGRAM.into(), expected, line };
                }
            };

            return match answer.map(|line| (expected.parse(&line), line)) {
                Ok((Ok(answer), _)) => End::Answered(answer.reply),
                Ok((Err(error), line)) => {
                    let line = String::from_utf8_lossy(&line);
                    let by = CLIENT_PROGRAM.into();
                    let what = format!("a line that is no reply ({error})");
                    self.breach(&by, BreachKind::Malformed, &what, &line).await;
                    End::HealthTimeout { sent: true, why: "node-contract".into() }
                }
                Err(why) => End::HealthTimeout { sent: true, why },
            };
        }

        if self.connection.as_ref().is_none_or(|(connected, _)| connected != node) {
            self.connection = None;
            let dialled = tokio::select! {
                dialled = self.network.connect(&self.name, node) => dialled,
                () = abandoned(inbox, msg_id) => {
                    return End::HealthTimeout { sent: false, why: "timeout while dialling".into() };
                }
            };
            match dialled {
                Ok(connection) => self.connection = Some((node.clone(), connection)),
                Err(error) => return End::HealthTimeout { sent: false, why: error.to_string() },
            }
        }
        let Some((_, connection)) = &mut self.connection else {
            return End::HealthTimeout { sent: false, why: "no connection".into() };
        };

        let expected = Expected::of(&request);
        let line = request_line(&self.name, node, msg_id, request);
        // From here on the request may have been sent, unless the connection proves otherwise.
        let sent = tokio::select! {
            sent = connection.send(&line) => sent,
            () = abandoned(inbox, msg_id) => {
                return End::HealthTimeout { sent: true, why: "timeout".into() };
            }
        };
        if let Err(error) = sent {
            return End::HealthTimeout { sent: !error.nothing_sent(), why: error.to_string() };
        }

        loop {
            let line = tokio::select! {
                line = connection.receiver.recv() => line,
                () = abandoned(inbox, msg_id) => {
                    let line = Box::pin(reply_on(self.connection.take(), msg_id));
                    return End::Overdue { sender: node.clone(), expected, line };
                }
            };
            let line = match line {
                Ok(line) => line,
                Err(error) => {
                    if matches!(error, RecvError::NotUtf8 | RecvError::TooLong(_)) {
                        let what = format!("no reply ({error})");
                        self.breach(node, BreachKind::Malformed, &what, "").await;
                    }
                    return End::HealthTimeout { sent: true, why: error.to_string() };
                }
            };

            if line.trim().is_empty() {
                continue;
            }
            match expected.parse(line.as_bytes()) {
                Ok(answer) if answer.in_reply_to == Some(msg_id) => {
                    return End::Answered(answer.reply);
                }
                // A late or duplicate reply to an earlier attempt is not a breach.
                Ok(answer) if answer.in_reply_to.is_some_and(|id| id < msg_id) => {}
                Ok(_) => {
                    let what = "an answer whose `in_reply_to` names no request of this client";
                    self.breach(node, BreachKind::InReplyTo, what, &line).await;
                    return End::HealthTimeout { sent: true, why: "node-contract".into() };
                }
                Err(error) => {
                    let what = format!("a line that is no reply ({error})");
                    self.breach(node, BreachKind::Malformed, &what, &line).await;
                    return End::HealthTimeout { sent: true, why: "node-contract".into() };
                }
            }
        }
    }

    async fn breach(&self, node: &NodeId, kind: BreachKind, what: &str, line: &str) {
        const SHOWN_CHARS: usize = 200;
        let shown: String = line.chars().take(SHOWN_CHARS).collect();
        let what = format!("{node} sent {what}: {shown}");
        let event = Event::Breached { node: node.clone(), kind, what };
        // The receiver is dropped only at the end of the run.
        let _ = self.events.send(event).await;
    }
}

/// Reads a connection until the reply to `msg_id`.
async fn reply_on(connection: Option<(NodeId, ClientConnection)>, msg_id: u64) -> Option<Vec<u8>> {
    let (_, mut connection) = connection?;
    loop {
        let line = connection.recv().await.ok()?;
        if serde_json::from_str::<Address>(&line).is_ok_and(|it| it.body.in_reply_to == msg_id) {
            return Some(line.into_bytes());
        }
    }
}

/// Completes when this attempt is cancelled. Ignores cancellations of other attempts.
async fn abandoned(inbox: &mut mpsc::Receiver<Command>, msg_id: u64) {
    loop {
        match inbox.recv().await {
            Some(Command::Abandon { msg_id: id }) if id == msg_id => return,
            Some(Command::Abandon { .. }) => {}
            // Concurrent attempts are a bug in the coordinator. A closed channel means that the run
            // is over.
            Some(Command::Try { .. }) => unreachable!("a client has one try at a time"),
            None => return,
        }
    }
}

fn request_line(client: &NodeId, node: &NodeId, msg_id: u64, request: AnyRequest) -> String {
    let envelope = Envelope {
        src: client.clone(),
        dest: node.clone(),
        body: Body { msg_id: Some(msg_id), in_reply_to: None, payload: request },
    };
    serde_json::to_string(&envelope).expect("a request is JSON")
}
