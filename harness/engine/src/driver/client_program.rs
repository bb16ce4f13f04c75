//! The client program, which translates requests into a product's own protocol.
//!
//! It reads the requests of all clients as lines on stdin and prints the replies. `dest` and
//! `in_reply_to` correlate them, so requests can be concurrent.

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex, PoisonError};

use protocol::NodeId;
use protocol::any::AnyRequest;
use protocol::framing::{FrameDecoder, Framing};
use protocol::lockstep::quoted;
use protocol::message::{Body, Envelope};
pub use results::assertions::CLIENT_PROGRAM;
use serde::Deserialize;
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;
use tokio::sync::{mpsc, oneshot};

use super::real_time::node_pipes::{non_blocking, write};
use crate::coordinator::event::{BreachKind, Event};

/// Requests that may wait to be written.
const REQUESTS_MAX: usize = 4_096;

/// The reply channels of pending requests, by client and `msg_id`.
type Waiting = BTreeMap<(NodeId, u64), oneshot::Sender<Vec<u8>>>;

/// A running client program.
#[derive(Debug)]
pub struct ClientProgram {
    requests: mpsc::Sender<Vec<u8>>,
    waiting: Arc<Mutex<Waiting>>,
}

/// The correlation fields of a reply.
#[derive(Deserialize)]
pub(super) struct Address {
    pub(super) dest: NodeId,
    pub(super) body: Answered,
}

#[derive(Deserialize)]
pub(super) struct Answered {
    pub(super) in_reply_to: u64,
}

impl ClientProgram {
    /// Attaches to the program's stdin and stdout.
    ///
    /// # Errors
    /// The descriptors are not pipes.
    pub fn begin(
        input: OwnedFd,
        output: OwnedFd,
        events: mpsc::Sender<Event>,
    ) -> std::io::Result<Arc<ClientProgram>> {
        let input = pipe::Sender::from_owned_fd(non_blocking(input)?)?;
        let output = pipe::Receiver::from_owned_fd(non_blocking(output)?)?;
        let (requests, lines) = mpsc::channel(REQUESTS_MAX);
        let waiting = Arc::<Mutex<Waiting>>::default();
        tokio::spawn(write(input, lines));
        tokio::spawn(read(output, Arc::clone(&waiting), events));
        Ok(Arc::new(ClientProgram { requests, waiting }))
    }

    /// Sends a request to a node and returns the reply line. Dropping the future cancels the
    /// request.
    ///
    /// # Errors
    /// The program has exited.
    pub async fn ask(
        &self,
        client: &NodeId,
        node: &NodeId,
        msg_id: u64,
        request: AnyRequest,
    ) -> Result<Vec<u8>, String> {
        let envelope = Envelope {
            src: client.clone(),
            dest: node.clone(),
            body: Body { msg_id: Some(msg_id), in_reply_to: None, payload: request },
        };
        let mut line = serde_json::to_vec(&envelope).expect("a request is JSON");
        line.push(b'\n');
        let (answer, answered) = oneshot::channel();
        let key = (client.clone(), msg_id);
        self.lock().insert(key.clone(), answer);
        let _forget = Forget { waiting: &self.waiting, key };
        let ended = |_| "the client program has ended".to_owned();
        self.requests.send(line).await.map_err(|_| ended(()))?;
        answered.await.map_err(|_| ended(()))
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Removes a cancelled request on drop.
struct Forget<'a> {
    waiting: &'a Mutex<Waiting>,
    key: (NodeId, u64),
}

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.key);
    }
}

/// Dispatches replies until the program exits.
async fn read(
    mut output: pipe::Receiver,
    waiting: Arc<Mutex<Waiting>>,
    events: mpsc::Sender<Event>,
) {
    let mut decoder = FrameDecoder::new(Framing::Lines);
    let mut buffer = vec![0; 64 << 10];
    while let Ok(read @ 1..) = output.read(&mut buffer).await {
        decoder.push(&buffer[..read]);

        let mut odd = None;
        loop {
            match decoder.next_frame() {
                Ok(None) => break,
                Ok(Some(line)) => {
                    let line = line.trim_ascii();
                    match serde_json::from_slice::<Address>(line) {
                        Ok(Address { dest, body: Answered { in_reply_to } }) => {
                            let mut waiting =
                                waiting.lock().unwrap_or_else(PoisonError::into_inner);
                            if let Some(answer) = waiting.remove(&(dest, in_reply_to)) {
                                let _ = answer.send(line.to_vec());
                            }
                        }
                        Err(_) if line.is_empty() => {}
                        Err(error) => {
                            odd.get_or_insert(format!("{error}: {}", quoted(line)));
                        }
                    }
                }
                Err(error) => {
                    odd.get_or_insert(error.to_string());
                    break;
                }
            }
        }

        if let Some(odd) = odd {
            let what = format!("the client program printed a line that is no answer ({odd})");
            let event =
                Event::Breached { node: CLIENT_PROGRAM.into(), kind: BreachKind::Malformed, what };
            if events.send(event).await.is_err() {
                return;
            }
        }
    }

    // Dropping the senders fails all pending requests.
    waiting.lock().unwrap_or_else(PoisonError::into_inner).clear();
}
