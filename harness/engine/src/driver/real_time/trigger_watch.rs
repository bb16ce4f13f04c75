//! Reports trace events and messages in real time, for the faults and operations that wait for such
//! an event (a *trigger*).
//!
//! While a trigger is armed, trace files are polled and TCP messages are reported as they are
//! logged. Events are milliseconds late and carry that delay. Events from before arming are
//! ignored. Under backpressure events are dropped, and the trigger waits for the next one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use cluster::net::MessageRecord;
use protocol::NodeId;
use results::RunDir;
use results::script::Point;
use serde_json::Value as Json;
use tokio::sync::mpsc;

use crate::coordinator::event::{Armed, Event, Nanos};
use crate::driver::trace_tail::Tail;

/// Polling interval while a trace trigger is armed.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Interval at which an idle watcher checks whether a trigger has been armed.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Capacity of the queue between the network and the recorder.
const MESSAGES_MAX: usize = 1 << 12;

/// The armed trigger types, shared with the watchers.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    traces: Arc<AtomicBool>,
    messages: Arc<AtomicBool>,
}

impl Wanted {
    pub fn has_traces(&self) -> bool {
        self.traces.load(Ordering::Relaxed)
    }

    /// How long a source of events may sleep.
    pub fn poll_interval(&self) -> Duration {
        let is_armed = self.has_traces() || self.messages.load(Ordering::Relaxed);
        if is_armed { POLL_INTERVAL } else { IDLE_POLL_INTERVAL }
    }

    /// Publishes the coordinator's current state.
    pub fn update(&self, armed: Armed) {
        self.traces.store(armed.traces, Ordering::Relaxed);
        self.messages.store(armed.messages, Ordering::Relaxed);
    }
}

/// Polls a node's traces until the event receiver is dropped. Requires a tokio runtime.
pub fn watch_traces(
    run_dir: RunDir,
    node: NodeId,
    wanted: &Wanted,
    events: mpsc::Sender<Event>,
    began: Instant,
) {
    let traces = Arc::clone(&wanted.traces);
    tokio::spawn(async move {
        let mut tail =
            Tail::new(Box::new(move |incarnation| run_dir.node_trace(&node, incarnation)));
        let mut was_wanted = false;
        while !events.is_closed() {
            if !traces.load(Ordering::Relaxed) {
                was_wanted = false;
                tokio::time::sleep(IDLE_POLL_INTERVAL).await;
                continue;
            }
            if !std::mem::replace(&mut was_wanted, true) {
                tail.skip_to_end();
            }
            for event in tail.read() {
                let now = began.elapsed().as_nanos() as Nanos;
                let at = event.get("t_ns").and_then(Json::as_u64).unwrap_or(now);
                let name = event.get("node").and_then(Json::as_str).unwrap_or_default();
                let node = NodeId::new(name);
                let _ =
                    events.try_send(Event::Traced { node, event, late: now.saturating_sub(at) });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
}

/// Returns a channel that forwards messages to the recorder and reports them to the coordinator.
///
/// # Errors
/// The thread cannot be spawned.
pub fn watch_messages(
    recorder: mpsc::Sender<MessageRecord>,
    wanted: &Wanted,
    events: mpsc::Sender<Event>,
    began: Instant,
) -> std::io::Result<mpsc::Sender<MessageRecord>> {
    let (sender, mut messages) = mpsc::channel::<MessageRecord>(MESSAGES_MAX);
    let wanted = Arc::clone(&wanted.messages);
    std::thread::Builder::new().name("message-watch".into()).spawn(move || {
        while let Some(message) = messages.blocking_recv() {
            if wanted.load(Ordering::Relaxed) {
                for event in trigger_events(&message, began.elapsed().as_nanos() as Nanos) {
                    let _ = events.try_send(event);
                }
            }
            if recorder.blocking_send(message).is_err() {
                // The recorder exits early only after reporting an error.
                return;
            }
        }
    })?;
    Ok(sender)
}

/// The trigger events of a message: its sending and, unless it was lost, its arrival.
fn trigger_events(message: &MessageRecord, now: Nanos) -> Vec<Event> {
    let event = |point, at: Nanos| Event::Message {
        src: message.src.clone(),
        dest: message.dest.clone(),
        kind: message.kind.as_deref().unwrap_or("frame").to_owned(),
        point,
        late: now.saturating_sub(at),
    };
    let arrived = message.delivered_ns.map(|at| event(Point::Arriving, at));
    std::iter::once(event(Point::Sent, message.time_ns)).chain(arrived).collect()
}
