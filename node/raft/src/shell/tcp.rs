//! The TCP shell, which is configured by a launch file.

use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::storage::wal::Wal;

use super::clients;
use super::error::NodeError;
use super::event::EVENTS_MAX;
use super::launch::NodeLaunch;
use super::peers::{self, Peers};
use super::real_time::{self, Started, Transport};

/// Runs a node until SIGTERM or SIGINT.
///
/// # Errors
/// Any fatal error, at startup or later.
pub async fn run(launch: NodeLaunch) -> Result<(), NodeError> {
    let config = &launch.config;
    let (wal, restored) = Wal::open(&config.data_dir, &config.id, launch.bugs)?;
    let client_listener = listen(&config.client_addr, "clients").await?;
    let peer_listener = listen(&config.peer_addr, "peers").await?;
    let (events, inbox) = mpsc::channel(EVENTS_MAX);
    let others = config.peers.keys().cloned().collect();
    let id = config.id.clone();
    tokio::spawn(clients::serve(client_listener, id.clone(), events.clone()));
    tokio::spawn(peers::serve(peer_listener, id.clone(), others, events));
    let transport = Transport::Tcp(Peers::dial(&config.peers));
    let first_reply = None;
    real_time::run(Started { launch, wal, restored, transport, inbox, first_reply }).await
}

async fn listen(address: &str, whom: &'static str) -> Result<TcpListener, NodeError> {
    let fail = |source| NodeError::Listen { address: address.to_owned(), whom, source };
    TcpListener::bind(address).await.map_err(fail)
}
