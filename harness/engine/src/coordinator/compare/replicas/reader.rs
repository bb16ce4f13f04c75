//! Sends the requests that read a node's own state, one at a time.
//!
//! The comparisons of replicas send them through a `Reader`, which assigns the message ids and
//! abandons a request at its timeout. These requests are not operations of the history.

use std::time::Duration;

use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use protocol::message::Reply;
use serde_json::Value as Json;

use crate::coordinator::event::{Action, ClientIndex, Nanos, nanos};
use crate::coordinator::limits::FIRST_LOCAL_READ_ID;

/// The request that reads a key from a node's local state.
pub const LOCAL_READ: &str = "local-read";
/// The timeout of one request.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// A node's replica of a key.
pub struct Replica {
    pub value: Json,
    pub version: Json,
}

/// The outcome of a request. `Ok(None)`: the node holds no replica of the key, by design.
pub type Answer = Result<Option<Replica>, String>;

pub fn answer(reply: &AnyReply) -> Answer {
    let body = match reply {
        AnyReply::Other(body) => body,
        AnyReply::Known(Reply::Error { code, text, .. }) => {
            return Err(format!("{text} (error {code})"));
        }
        AnyReply::Known(reply) => return Err(format!("{reply:?}")),
    };
    let field = |name: &str| body.get(name).cloned().unwrap_or_default();
    let replica = || Replica { value: field("value"), version: field("version") };
    Ok((field("replica") != false).then(replica))
}

pub struct Reader {
    client: ClientIndex,
    timeout: Duration,
    next_msg_id: u64,
    /// The id and deadline of the request in flight.
    in_flight: Option<(u64, Nanos)>,
}

impl Reader {
    pub fn new(client: ClientIndex) -> Reader {
        Reader {
            client,
            timeout: REQUEST_TIMEOUT,
            next_msg_id: FIRST_LOCAL_READ_ID,
            in_flight: None,
        }
    }

    pub fn with_timeout(self, timeout: Duration) -> Reader {
        Reader { timeout, ..self }
    }

    /// `None` if no request is in flight.
    pub fn deadline(&self) -> Option<Nanos> {
        self.in_flight.map(|(_, until)| until)
    }

    /// Abandons a request that has timed out. Returns whether the next one may be sent.
    pub fn poll(&mut self, now: Nanos, out: &mut Vec<Action>) -> bool {
        let Some((msg_id, until)) = &mut self.in_flight else { return true };
        if now >= *until {
            *until = Nanos::MAX;
            out.push(Action::Abandon { client: self.client, msg_id: *msg_id });
        }
        false
    }

    pub fn send(&mut self, now: Nanos, node: &NodeId, fields: Json, out: &mut Vec<Action>) {
        self.request(now, node, AnyRequest::new(LOCAL_READ, fields), out);
    }

    pub fn request(
        &mut self,
        now: Nanos,
        node: &NodeId,
        request: AnyRequest,
        out: &mut Vec<Action>,
    ) {
        let (client, msg_id) = (self.client, self.next_msg_id);
        self.next_msg_id += 1;
        self.in_flight = Some((msg_id, now.saturating_add(nanos(self.timeout))));
        out.push(Action::Attempt { client, node: node.clone(), msg_id, request });
    }

    /// Ends the request in flight if it has this client and `msg_id`. Returns whether it did.
    pub fn end(&mut self, client: ClientIndex, msg_id: u64) -> bool {
        client == self.client && self.in_flight.take_if(|(id, _)| *id == msg_id).is_some()
    }
}
