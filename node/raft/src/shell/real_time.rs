//! The real-time event loop, shared by the TCP and stdio shells.
//!
//! One thread runs the loop and all connections, a second writes the log, and a third saves
//! snapshots. On stdio, a fourth reads stdin. Each turn writes its trace events before it sends any
//! message or reply, so no message overtakes the event that explains it.

use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::message::{Body, Envelope};
use protocol::trace::TraceKind;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use crate::core::{Draft, Finished, Message, Record, Restored, Term, Ticket};
use crate::storage::error::WalError;
use crate::storage::saver::Saver;
use crate::storage::wal::Wal;
use crate::storage::writer::{Batch, Writer};

use super::error::NodeError;
use super::event::{Event, ReplyRoute, ReplyTo};
use super::host::{EffectSink, Host};
use super::launch::NodeLaunch;
use super::peers::Peers;
use super::pipes::Output;
use super::trace::TraceFile;
use super::{client_codec, peer_codec};

/// The limit on inputs batched before their effects are executed.
const INPUTS_PER_TURN_MAX: usize = 256;
/// If a timer fires this late, the process is assumed to have been paused or starved of CPU.
const LATE: Duration = Duration::from_millis(20);
/// The time allowed for connections to read pending input after a late timer.
const GRACE: Duration = Duration::from_millis(2);

/// A completion from a storage thread.
enum Durable {
    /// All records up to this ticket are durable.
    Records(Ticket),
    Snapshot(Finished),
}

/// The transport to peers.
pub(super) enum Transport {
    Tcp(Peers),
    Stdio(Output),
}

/// The resources that a shell sets up for the loop.
pub(super) struct Started {
    pub(super) launch: NodeLaunch,
    pub(super) wal: Wal,
    pub(super) restored: Restored,
    pub(super) transport: Transport,
    pub(super) inbox: mpsc::Receiver<Event>,
    /// On stdio, the reply to `init`.
    pub(super) first_reply: Option<Envelope<Body<AnyReply>>>,
}

/// Runs the loop until EOF on stdin, SIGTERM or SIGINT. After a signal, a leader first transfers
/// its leadership, for at most half the minimum election timeout.
pub(super) async fn run(started: Started) -> Result<(), NodeError> {
    let Started { launch, wal, restored, transport, mut inbox, first_reply } = started;
    let system = |what| move |source| NodeError::System { what, source };
    let mut terminate = signal(SignalKind::terminate()).map_err(system("handle SIGTERM"))?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(system("handle SIGINT"))?;
    let began = Instant::now();
    let (report, mut durable) = mpsc::unbounded_channel();
    let report_snapshot = report.clone();
    let writer = Writer::start(wal, move |synced| {
        let _ = report.send(synced.map(Durable::Records));
    })
    .map_err(system("start a thread"))?;
    let (dir, id) = (launch.config.data_dir.clone(), launch.config.id.clone());
    let saver = Saver::start(dir, id, move |saved| {
        let _ = report_snapshot.send(saved.map(Durable::Snapshot));
    })
    .map_err(system("start a thread"))?;
    let mut node = Node {
        host: Host::new(&launch, restored, Duration::ZERO),
        sink: BatchingSink::new(&launch, writer, saver, transport)?,
    };
    if let Some(reply) = first_reply {
        node.sink.reply(ReplyRoute::Output, &reply)?;
    }
    node.execute_effects()?;

    let mut stop_at: Option<Instant> = None;
    'turns: loop {
        if stop_at.is_some_and(|end| node.host.is_idle() || end <= Instant::now()) {
            break;
        }
        let wake_at = began + node.host.wake_at();
        let wake_at = stop_at.map_or(wake_at, |end| end.min(wake_at));
        tokio::select! {
            biased;
            Some(()) = terminate.recv(), if stop_at.is_none() => {
                stop_at = Some(node.retire(began, launch.timing.election_timeout_min / 2));
            }
            Some(()) = interrupt.recv(), if stop_at.is_none() => {
                stop_at = Some(node.retire(began, launch.timing.election_timeout_min / 2));
            }
            Some(result) = durable.recv() => node.on_durable(began.elapsed(), result)?,
            Some(event) = inbox.recv() => {
                if !node.on_event(began.elapsed(), event)? {
                    break;
                }
            }
            () = tokio::time::sleep_until(wake_at.into()) => {}
        }
        if wake_at.elapsed() > LATE {
            // The process was paused or starved of CPU. Read the messages that arrived meanwhile
            // before running the timers, which would otherwise treat the peers as unresponsive.
            tokio::time::sleep(GRACE).await;
        }
        for _ in 0..INPUTS_PER_TURN_MAX {
            if let Ok(result) = durable.try_recv() {
                node.on_durable(began.elapsed(), result)?;
            } else if let Ok(event) = inbox.try_recv() {
                if !node.on_event(began.elapsed(), event)? {
                    break 'turns;
                }
            } else {
                break;
            }
        }
        // Timers run last, so that a received heartbeat prevents an election timeout.
        node.host.on_time(began.elapsed());
        node.execute_effects()?;
    }
    let written = node.sink.writer.finish();
    tracing::info!(
        node = %launch.config.id,
        syncs = written.syncs,
        sync_ms = u64::try_from(written.took.as_millis()).unwrap_or(u64::MAX),
        "told to stop"
    );
    Ok(())
}

struct Node {
    host: Host<ReplyRoute>,
    sink: BatchingSink,
}

impl Node {
    /// Begins a shutdown and returns its deadline.
    fn retire(&mut self, began: Instant, timeout: Duration) -> Instant {
        self.host.retire(began.elapsed());
        Instant::now() + timeout
    }

    fn on_durable(
        &mut self,
        now: Duration,
        result: Result<Durable, WalError>,
    ) -> Result<(), NodeError> {
        match result? {
            Durable::Records(ticket) => self.host.on_synced(now, ticket),
            Durable::Snapshot(finished) => self.host.on_snapshot_saved(now, finished),
        }
        Ok(())
    }

    /// Handles an event. Returns false at EOF.
    fn on_event(&mut self, now: Duration, event: Event) -> Result<bool, NodeError> {
        match event {
            Event::Peer { from, message } => self.host.on_message(now, from, message),
            Event::Client { message, route } => {
                self.host.on_request(now, message, route, &mut self.sink)?;
            }
            Event::Refused(reply) => self.sink.reply(ReplyRoute::Output, &reply)?,
            Event::End => return Ok(false),
        }
        Ok(true)
    }

    fn execute_effects(&mut self) -> Result<(), NodeError> {
        self.sink.t_ns = self.sink.now_ns();
        self.host.execute_effects(&mut self.sink)?;
        self.sink.flush()?;
        self.host.log_role();
        Ok(())
    }
}

/// Buffers one turn's effects, then flushes them in order: log records, trace events, and finally
/// messages and replies.
struct BatchingSink {
    id: NodeId,
    writer: Writer,
    saver: Saver,
    records: Vec<Record>,
    ticket: Option<Ticket>,
    trace: Option<TraceFile>,
    trace_path: PathBuf,
    epoch_ns: u64,
    /// The timestamp of this turn's trace events.
    t_ns: i64,
    transport: Transport,
    /// Over TCP, the messages and replies to send after the trace is written.
    outgoing: Vec<Outgoing>,
}

enum Outgoing {
    Message { to: NodeId, line: Vec<u8> },
    Reply { to: ReplyTo, line: Vec<u8> },
}

impl BatchingSink {
    fn new(
        launch: &NodeLaunch,
        writer: Writer,
        saver: Saver,
        transport: Transport,
    ) -> Result<BatchingSink, NodeError> {
        let config = &launch.config;
        let trace_path = config.trace.clone().unwrap_or_default();
        let trace = match &config.trace {
            None => None,
            Some(path) => {
                let trace = TraceFile::create(path, config.id.clone(), config.incarnation);
                let fail = |source| NodeError::Trace { path: path.clone(), source };
                Some(trace.map_err(fail)?)
            }
        };
        Ok(BatchingSink {
            id: config.id.clone(),
            writer,
            saver,
            records: Vec::new(),
            ticket: None,
            trace,
            trace_path,
            epoch_ns: config.epoch_ns,
            t_ns: 0,
            transport,
            outgoing: Vec::new(),
        })
    }

    fn now_ns(&self) -> i64 {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        i64::try_from(now).unwrap_or(i64::MAX).saturating_sub_unsigned(self.epoch_ns)
    }

    fn flush(&mut self) -> Result<(), NodeError> {
        if let Some(ticket) = self.ticket.take() {
            self.writer.write(Batch { records: std::mem::take(&mut self.records), ticket });
        }
        if let Some(trace) = &mut self.trace {
            let fail = |source| NodeError::Trace { path: self.trace_path.clone(), source };
            trace.flush().map_err(fail)?;
        }
        match &mut self.transport {
            Transport::Stdio(output) => output.flush()?,
            Transport::Tcp(peers) => {
                for outgoing in self.outgoing.drain(..) {
                    match outgoing {
                        Outgoing::Message { to, line } => peers.send(&to, line),
                        Outgoing::Reply { to, line } => to.send(line),
                    }
                }
            }
        }
        Ok(())
    }
}

impl EffectSink for BatchingSink {
    type ReplyRoute = ReplyRoute;

    fn persist(&mut self, record: Record) -> Result<(), NodeError> {
        self.records.push(record);
        Ok(())
    }

    fn sync(&mut self, ticket: Ticket) -> Result<(), NodeError> {
        self.ticket = Some(ticket);
        Ok(())
    }

    fn save_snapshot(&mut self, draft: Draft) -> Result<(), NodeError> {
        self.saver.save(draft);
        Ok(())
    }

    fn trace(&mut self, term: Term, kind: TraceKind) -> Result<(), NodeError> {
        if let Some(trace) = &mut self.trace {
            trace.add(self.t_ns, term, kind);
        }
        Ok(())
    }

    fn send(&mut self, to: &NodeId, message: &Message) -> Result<(), NodeError> {
        match &mut self.transport {
            Transport::Stdio(output) => {
                peer_codec::encode(&mut output.lines, &self.id, to, message);
            }
            Transport::Tcp(peers) if peers.has_room_for(to) => {
                let mut line = Vec::new();
                peer_codec::encode(&mut line, &self.id, to, message);
                self.outgoing.push(Outgoing::Message { to: to.clone(), line });
            }
            Transport::Tcp(_) => {}
        }
        Ok(())
    }

    fn reply(
        &mut self,
        route: ReplyRoute,
        reply: &Envelope<Body<AnyReply>>,
    ) -> Result<(), NodeError> {
        match (route, &mut self.transport) {
            (ReplyRoute::Connection(to), _) => {
                let mut line = Vec::new();
                client_codec::encode(&mut line, reply);
                self.outgoing.push(Outgoing::Reply { to, line });
            }
            (ReplyRoute::Output, Transport::Stdio(output)) => {
                client_codec::encode(&mut output.lines, reply);
            }
            (ReplyRoute::Output, Transport::Tcp(_)) => {
                unreachable!("over TCP every request came on a connection")
            }
        }
        Ok(())
    }
}
