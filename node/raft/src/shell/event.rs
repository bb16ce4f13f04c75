//! The inputs of the real-time loop, and the routes of replies.

use std::sync::Arc;

use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::message::{Body, Envelope};
use tokio::sync::{Notify, mpsc};

use crate::core::Message;

use super::client_codec::ClientMessage;

/// The capacity of the event queue. Connections stop reading while it is full.
pub(super) const EVENTS_MAX: usize = 1024;

/// An input from a peer, a client or stdin.
#[derive(Debug)]
pub enum Event {
    /// A message from another node.
    Peer { from: NodeId, message: Message },
    /// A request from a client.
    Client { message: ClientMessage, route: ReplyRoute },
    /// The error reply to an invalid request on stdin.
    Refused(Envelope<Body<AnyReply>>),
    /// EOF on stdin.
    End,
}

/// The destination of a reply.
#[derive(Clone, Debug)]
pub enum ReplyRoute {
    /// The connection that carried the request.
    Connection(ReplyTo),
    Output,
}

/// The sending side of a client connection.
#[derive(Clone, Debug)]
pub struct ReplyTo {
    lines: mpsc::Sender<Vec<u8>>,
    close: Arc<Notify>,
}

impl ReplyTo {
    /// Replies are queued on `lines`. If the queue is full, `close` is notified.
    pub fn new(lines: mpsc::Sender<Vec<u8>>, close: Arc<Notify>) -> ReplyTo {
        ReplyTo { lines, close }
    }

    pub fn close(&self) {
        self.close.notify_one();
    }

    /// Queues a reply, or closes the connection if its queue is full.
    pub fn send(&self, line: Vec<u8>) {
        if let Err(mpsc::error::TrySendError::Full(_)) = self.lines.try_send(line) {
            self.close();
        }
    }
}
