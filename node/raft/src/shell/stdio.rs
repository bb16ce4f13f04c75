//! The stdio shell: Maelstrom's transport, in real time.

use std::path::Path;
use std::thread;

use protocol::NodeId;
use tokio::sync::mpsc;

use crate::storage::wal::Wal;

use super::error::NodeError;
use super::event::{EVENTS_MAX, Event, ReplyRoute};
use super::inbound::{self, Inbound};
use super::init::{self, Init};
use super::launch::LaunchError;
use super::pipes::{Lines, Output};
use super::real_time::{self, Started, Transport};

/// Runs a node until EOF on stdin, SIGTERM or SIGINT. `data_dir` is used if `init` carries no
/// launch configuration.
///
/// # Errors
/// Any fatal error, at startup or later.
pub async fn run(data_dir: Option<&Path>) -> Result<(), NodeError> {
    let mut lines = Lines::of_stdin()?;
    let Some(line) = lines.next_line()? else { return Ok(()) };
    let Init { launch, answer } = init::decode(line, data_dir)?;
    let config = &launch.config;
    if config.lockstep.is_some() {
        let text = "launch asks for lockstep, but the mode is stdio".to_owned();
        return Err(NodeError::Launch(LaunchError::Value(text)));
    }
    let (wal, restored) = Wal::open(&config.data_dir, &config.id, launch.bugs)?;
    let (events, inbox) = mpsc::channel(EVENTS_MAX);
    let (id, peers) = (config.id.clone(), config.peers.keys().cloned().collect::<Vec<_>>());
    thread::Builder::new()
        .name("stdin".to_owned())
        .spawn(move || read(lines, &id, &peers, &events))
        .map_err(|source| NodeError::System { what: "start a thread", source })?;
    let transport = Transport::Stdio(Output::of_stdout()?);
    let first_reply = Some(answer);
    real_time::run(Started { launch, wal, restored, transport, inbox, first_reply }).await
}

/// Forwards stdin to the event loop until EOF.
fn read(mut lines: Lines, id: &NodeId, peers: &[NodeId], events: &mpsc::Sender<Event>) {
    while let Ok(Some(line)) = lines.next_line() {
        let event = match inbound::decode(line, id, peers) {
            Some(Inbound::Peer { from, message }) => Event::Peer { from, message },
            Some(Inbound::Client(message)) => Event::Client { message, route: ReplyRoute::Output },
            Some(Inbound::Refused(reply)) => Event::Refused(reply),
            None => continue,
        };
        if events.blocking_send(event).is_err() {
            return;
        }
    }
    let _ = events.blocking_send(Event::End);
}
