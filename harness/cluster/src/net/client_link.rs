//! A client's line-based connection to a node, subject to the same link rules as peer traffic.
//!
//! The connection is established before anything is sent, so every [`ConnectError`] is a definite
//! failure. A sent line waits while its link is blocked, and may reach the node after the client
//! has timed out, as on a real network.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use protocol::NodeId;
use protocol::framing::{FrameDecoder, Framing};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc;

use super::connection::{Broken, ClientSide, proxy_connection, reset_when_dropped};
use super::counters::LiveCounters;
use super::effect::{FaultId, Link};
use super::limits;
use super::links::LinkState;
use super::route::{OnDrop, Route};
use super::shared::{Registration, Shared};

/// The connection failed, so nothing was sent.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The node does not listen, or the connect timed out.
    #[error("node {node} at {address} refuses connections: {source}")]
    Refused {
        node: NodeId,
        /// Its client address.
        address: std::net::SocketAddr,
        source: io::Error,
    },
    /// A fault refuses connections between the client and the node.
    #[error("fault {fault} refuses connections between {client} and {node}")]
    Cut { fault: FaultId, client: NodeId, node: NodeId },
    /// A fault cut the connection during the connect.
    #[error("the connection from {client} to {node} was cut while it was being made")]
    Broken { client: NodeId, node: NodeId },
    /// The client or the node is not part of this network.
    #[error("there is no link {0} in this network")]
    UnknownLink(Link),
    /// The network has shut down.
    #[error("the network has shut down")]
    ShutDown,
}

/// A line was not sent, or only in part.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// The line contains a line break. Nothing of it was sent.
    #[error("a message must be one line, but this one contains a line break")]
    NotALine,
    /// The connection had ended before. Nothing of the line was sent.
    #[error("the connection had ended before this line was sent")]
    Ended,
    /// The connection broke while the line was being sent; a part of it may have arrived.
    #[error("the connection broke while this line was being sent")]
    Torn,
}

impl SendError {
    /// Whether it is certain that nothing of the line was sent.
    pub fn nothing_sent(&self) -> bool {
        match self {
            SendError::NotALine | SendError::Ended => true,
            SendError::Torn => false,
        }
    }
}

/// The connection delivers no further lines. Unanswered requests are indeterminate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecvError {
    /// The node closed the connection.
    #[error("the node closed the connection")]
    Closed,
    /// The node closed the connection in the middle of a line.
    #[error("the node closed the connection within a line, after {bytes} bytes of it")]
    TornLine {
        /// The length of the partial line.
        bytes: usize,
    },
    /// The connection was reset.
    #[error("the connection was reset")]
    Reset,
    /// The harness cut the connection.
    #[error("the connection was cut")]
    Cut,
    /// The node sent invalid UTF-8.
    #[error("the node sent a line that is not UTF-8")]
    NotUtf8,
    /// The node sent a line that exceeds the frame size limit.
    #[error("the node sent {0}")]
    TooLong(protocol::framing::FrameTooLong),
}

/// A client's open connection to a node. Dropping it closes the connection with a FIN.
#[derive(Debug)]
pub struct ClientConnection {
    pub sender: LineSender,
    pub receiver: LineReceiver,
}

impl ClientConnection {
    /// Sends a line.
    ///
    /// # Errors
    /// See [`LineSender::send`].
    pub async fn send(&mut self, line: &str) -> Result<(), SendError> {
        self.sender.send(line).await
    }

    /// Receives a line.
    ///
    /// # Errors
    /// See [`LineReceiver::recv`].
    pub async fn recv(&mut self) -> Result<String, RecvError> {
        self.receiver.recv().await
    }
}

/// The sending half of a [`ClientConnection`].
#[derive(Debug)]
pub struct LineSender {
    pipe: DuplexStream,
    /// An earlier line may have been sent in part, so no line can follow it.
    torn: bool,
}

impl LineSender {
    /// Sends a line, which must not contain a line break. `Ok` does not imply delivery.
    ///
    /// Not cancel safe: a cancelled call may have sent part of the line, so all later calls fail.
    ///
    /// # Errors
    /// [`SendError::nothing_sent`] identifies the errors that are definite.
    pub async fn send(&mut self, line: &str) -> Result<(), SendError> {
        if line.contains('\n') {
            return Err(SendError::NotALine);
        }
        if self.torn {
            return Err(SendError::Ended);
        }
        let mut bytes = Vec::with_capacity(line.len() + 1);
        bytes.extend_from_slice(line.as_bytes());
        bytes.push(b'\n');
        self.torn = true;
        let mut sent = 0;
        while sent < bytes.len() {
            match self.pipe.write(&bytes[sent..]).await {
                Ok(0) | Err(_) if sent == 0 => return Err(SendError::Ended),
                Ok(0) | Err(_) => return Err(SendError::Torn),
                Ok(len) => sent += len,
            }
        }
        self.torn = false;
        Ok(())
    }
}

/// The receiving half of a [`ClientConnection`].
#[derive(Debug)]
pub struct LineReceiver {
    pipe: DuplexStream,
    decoder: FrameDecoder,
    buffer: Vec<u8>,
    broken: Arc<Mutex<Option<Broken>>>,
}

impl LineReceiver {
    /// The next line, without its line break. Cancel safe.
    ///
    /// # Errors
    /// See [`RecvError`]. After any error, unanswered requests may still have taken effect.
    pub async fn recv(&mut self) -> Result<String, RecvError> {
        loop {
            if let Some(line) = self.decoder.next_frame().map_err(RecvError::TooLong)? {
                let line = line.trim_suffix(b"\n");
                return match std::str::from_utf8(line) {
                    Ok(line) => Ok(line.to_owned()),
                    Err(_) => Err(RecvError::NotUtf8),
                };
            }
            match self.pipe.read(&mut self.buffer).await {
                Ok(0) | Err(_) => return Err(self.end()),
                Ok(len) => self.decoder.push(&self.buffer[..len]),
            }
        }
    }

    fn end(&self) -> RecvError {
        let broken = *self.broken.lock().unwrap_or_else(PoisonError::into_inner);
        match (broken, self.decoder.pending_bytes()) {
            (Some(Broken::Cut), _) => RecvError::Cut,
            (Some(Broken::Peer), _) => RecvError::Reset,
            (None, 0) => RecvError::Closed,
            (None, bytes) => RecvError::TornLine { bytes },
        }
    }
}

/// Connects to a node's client address, subject to the rules of both links.
pub(super) async fn connect(
    shared: &Arc<Shared>,
    (forward, reverse): (&Arc<LinkState>, &Arc<LinkState>),
    route: &Route,
    alive: &mpsc::Sender<()>,
) -> Result<ClientConnection, ConnectError> {
    let (client, node) = (forward.link.from.clone(), forward.link.to.clone());
    let Some(mut registration) = Registration::new(shared, forward, reverse) else {
        return Err(ConnectError::ShutDown);
    };
    if let Some(fault) = shared.cut_by(forward, reverse) {
        if registration.withdraw() {
            LiveCounters::add(&shared.counters.of(fault).connections_refused, 1);
        }
        return Err(ConnectError::Cut { fault, client, node });
    }

    let dial = async {
        let count = |fault: FaultId| {
            LiveCounters::add(&shared.counters.of(fault).dials_held, 1);
        };
        shared.unblocked(&[forward, reverse], count).await;
        // A client that gives up during the dial is no fault, so the node gets a FIN.
        route.dial(OnDrop::Fin).await.and_then(reset_when_dropped)
    };
    let far = tokio::select! {
        biased;
        _ = &mut registration.cut => return Err(ConnectError::Broken { client, node }),
        dialled = dial => match dialled {
            Ok(far) => far,
            Err(source) => {
                let address = route.address();
                return Err(ConnectError::Refused { node, address, source });
            }
        },
    };

    let (sender, from_client) = tokio::io::duplex(limits::CLIENT_PIPE_BYTES);
    let (receiver, to_client) = tokio::io::duplex(limits::CLIENT_PIPE_BYTES);
    let broken = Arc::new(Mutex::new(None));
    let near = ClientSide::new(from_client, to_client, Arc::clone(&broken));
    let (shared, forward, reverse) = (Arc::clone(shared), Arc::clone(forward), Arc::clone(reverse));
    let alive = alive.clone();
    tokio::spawn(async move {
        proxy_connection(&shared, (&forward, &reverse), near, far, &mut registration.cut).await;
        drop(registration);
        drop(alive);
    });

    Ok(ClientConnection {
        sender: LineSender { pipe: sender, torn: false },
        receiver: LineReceiver {
            pipe: receiver,
            decoder: FrameDecoder::new(Framing::Lines),
            buffer: vec![0; limits::READ_BYTES],
            broken,
        },
    })
}
