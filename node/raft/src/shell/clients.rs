//! Connections of clients and the harness.

use std::sync::Arc;
use std::time::Duration;

use protocol::NodeId;
use protocol::framing::{FrameDecoder, Framing};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc};

use super::client_codec::{self, Refusal};
use super::event::{Event, ReplyRoute, ReplyTo};

const LINE_BYTES_MAX: usize = 1 << 20;
/// The limit on a connection's queued replies. Exceeding it closes the connection.
const REPLIES_MAX: usize = 4096;
/// How long a half-closed connection stays open for pending replies.
const LINGER: Duration = Duration::from_secs(5);
/// Avoids a busy loop when accept fails, for example with EMFILE.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Accepts connections forever.
pub async fn serve(listener: TcpListener, node: NodeId, events: mpsc::Sender<Event>) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                tokio::spawn(serve_connection(stream, node.clone(), events.clone()));
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a client's connection");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

async fn serve_connection(stream: TcpStream, node: NodeId, events: mpsc::Sender<Event>) {
    let _ = stream.set_nodelay(true);
    let (reader, writer) = stream.into_split();
    let (lines, replies) = mpsc::channel(REPLIES_MAX);
    let close = Arc::new(Notify::new());
    let reply_to = ReplyTo::new(lines, close.clone());
    let write = write_replies(writer, replies);
    let read = async {
        read_requests(reader, &node, reply_to, events).await;
        tokio::time::sleep(LINGER).await;
    };
    tokio::select! {
        () = read => {}
        () = write => {}
        () = close.notified() => {
            tracing::warn!("closed the connection of a client that does not read its replies");
        }
    }
}

/// Reads requests until the client closes its side or sends a line that is too long.
async fn read_requests(
    mut reader: OwnedReadHalf,
    node: &NodeId,
    reply_to: ReplyTo,
    events: mpsc::Sender<Event>,
) {
    let mut decoder = FrameDecoder::new(Framing::Lines);
    let mut chunk = vec![0; 16 << 10];
    loop {
        match reader.read(&mut chunk).await {
            Ok(0) | Err(_) => return,
            Ok(count) => decoder.push(&chunk[..count]),
        }
        while let Ok(Some(line)) = decoder.next_frame() {
            if line.trim_ascii().is_empty() {
                continue;
            }
            match client_codec::decode(line, node) {
                Ok(message) => {
                    let route = ReplyRoute::Connection(reply_to.clone());
                    let event = Event::Client { message, route };
                    if events.send(event).await.is_err() {
                        return;
                    }
                }
                Err(refusal) => {
                    let Refusal(reply) = *refusal;
                    let mut line = Vec::new();
                    client_codec::encode(&mut line, &reply);
                    reply_to.send(line);
                }
            }
        }
        if decoder.pending_bytes() > LINE_BYTES_MAX {
            tracing::warn!("closed the connection of a client that sent a line of over 1 MiB");
            return reply_to.close();
        }
    }
}

async fn write_replies(mut writer: OwnedWriteHalf, mut replies: mpsc::Receiver<Vec<u8>>) {
    while let Some(mut lines) = replies.recv().await {
        while let Ok(more) = replies.try_recv() {
            lines.extend_from_slice(&more);
        }
        if writer.write_all(&lines).await.is_err() {
            return;
        }
    }
}
