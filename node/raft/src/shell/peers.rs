//! Connections between nodes.
//!
//! A node sends on the connections that it dials, and receives on those that it accepts. Delivery
//! is best-effort: a full queue or a broken connection drops messages, and Raft retransmits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use protocol::NodeId;
use protocol::framing::{FrameDecoder, Framing};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::event::Event;
use super::peer_codec;

/// The capacity of each peer's send queue. Further messages are dropped.
const QUEUE_MESSAGES_MAX: usize = 64;
/// The bounds of the exponential redial backoff.
const REDIAL_AFTER_MIN: Duration = Duration::from_millis(10);
const REDIAL_AFTER_MAX: Duration = Duration::from_millis(200);
/// A connection that lasts this long resets the backoff.
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(1);
const DIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The delay after a failed accept(2). It avoids a busy loop on a persistent error such as EMFILE.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// The send queues of all peers.
#[derive(Debug)]
pub struct Peers {
    queues: BTreeMap<NodeId, mpsc::Sender<Vec<u8>>>,
}

impl Peers {
    /// Starts dialling every peer.
    pub fn dial(addresses: &BTreeMap<NodeId, String>) -> Peers {
        let mut queues = BTreeMap::new();
        for (peer, address) in addresses {
            let (queue, messages) = mpsc::channel(QUEUE_MESSAGES_MAX);
            tokio::spawn(keep_sending(peer.clone(), address.clone(), messages));
            queues.insert(peer.clone(), queue);
        }
        Peers { queues }
    }

    /// Whether this peer's queue has room for a message.
    pub fn has_room_for(&self, to: &NodeId) -> bool {
        self.queues.get(to).is_some_and(|queue| queue.capacity() > 0)
    }

    /// Queues an encoded message, or drops it if the queue is full.
    pub fn send(&self, to: &NodeId, line: Vec<u8>) {
        if let Some(queue) = self.queues.get(to) {
            let _ = queue.try_send(line);
        }
    }
}

/// Sends the queued messages, and redials with backoff when the connection breaks.
async fn keep_sending(peer: NodeId, address: String, mut messages: mpsc::Receiver<Vec<u8>>) {
    let mut backoff = REDIAL_AFTER_MIN;
    loop {
        let dialled = tokio::time::timeout(DIAL_TIMEOUT, TcpStream::connect(&address)).await;
        if let Ok(Ok(stream)) = dialled {
            let since = Instant::now();
            let _ = stream.set_nodelay(true);
            if send_until_broken(stream, &mut messages).await.is_none() {
                return;
            }
            tracing::debug!(%peer, %address, "lost the connection");
            if since.elapsed() >= BACKOFF_RESET_AFTER {
                backoff = REDIAL_AFTER_MIN;
            }
        }
        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(REDIAL_AFTER_MAX);
    }
}

/// Sends until the connection breaks. Returns `None` if the queue is closed.
async fn send_until_broken(
    stream: TcpStream,
    messages: &mut mpsc::Receiver<Vec<u8>>,
) -> Option<()> {
    let (mut reader, mut writer) = stream.into_split();
    // Peers never write on this connection. The read only detects a close promptly.
    let mut unexpected = [0; 64];
    loop {
        tokio::select! {
            message = messages.recv() => {
                let mut lines = message?;
                while let Ok(more) = messages.try_recv() {
                    lines.extend_from_slice(&more);
                }
                if writer.write_all(&lines).await.is_err() {
                    return Some(());
                }
            }
            read = reader.read(&mut unexpected) => {
                if !matches!(read, Ok(1..)) {
                    return Some(());
                }
            }
        }
    }
}

/// Accepts peer connections forever.
pub async fn serve(
    listener: TcpListener,
    node: NodeId,
    peers: Vec<NodeId>,
    events: mpsc::Sender<Event>,
) {
    let peers: Arc<[NodeId]> = peers.into();
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                let (node, peers, events) = (node.clone(), peers.clone(), events.clone());
                tokio::spawn(async move {
                    if let Err(reason) = receive(stream, &node, &peers, events).await {
                        tracing::warn!(%reason, "closed a peer's connection");
                    }
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a peer's connection");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

/// Receives until the connection closes. Fails on a malformed message.
async fn receive(
    mut stream: TcpStream,
    node: &NodeId,
    peers: &[NodeId],
    events: mpsc::Sender<Event>,
) -> Result<(), String> {
    let mut decoder = FrameDecoder::new(Framing::Lines);
    let mut chunk = vec![0; 64 << 10];
    loop {
        match stream.read(&mut chunk).await {
            Ok(0) | Err(_) => return Ok(()),
            Ok(count) => decoder.push(&chunk[..count]),
        }
        while let Some(line) = decoder.next_frame().map_err(|error| error.to_string())? {
            let decoded = peer_codec::decode(line, node, peers);
            let (from, message) = decoded.map_err(|error| error.to_string())?;
            let event = Event::Peer { from, message };
            if events.send(event).await.is_err() {
                return Ok(());
            }
        }
    }
}
