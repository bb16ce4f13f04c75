//! Runs the observer on its own thread, so that a slow decoder delays neither nodes nor clients.
//!
//! The *observer* derives trace events, such as votes and commits, from the output of an unmodified
//! product. A *decoder* is a program that parses the product's formats for it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use cluster::net::{Link, MessageRecord, Tap};
use cluster::observe::{CLIENT, Direction, Observer, Record, Settings};
use protocol::NodeId;
use tokio::sync::mpsc;

use super::trigger_watch::Wanted;
use crate::coordinator::event::{Change, Event, Nanos};
use crate::driver::client_program::CLIENT_PROGRAM;
use crate::driver::{DriveError, Launcher, storage};

/// Observation fails when the decoder is this many bytes behind.
const BACKLOG_BYTES_MAX: usize = 256 << 20;

/// Observation also fails if the decoder is still behind this long after the run.
const DRAIN_MAX: Duration = Duration::from_secs(30);

enum Input {
    Start(usize, u32),
    /// A node's index, and the length of its log at exit.
    Exit(usize, u64),
    Wipe(NodeId),
    Recovering(bool),
    Open(Direction, String),
    Send(Direction, Vec<u8>, MessageRecord),
    Close(Direction),
    Finish,
}

impl Input {
    fn bytes(&self) -> usize {
        size_of::<Input>() + if let Input::Send(_, data, _) = self { data.len() } else { 0 }
    }
}

/// The sending side of the observer's queue.
pub(super) struct Feed {
    inputs: Sender<(Nanos, Input)>,
    backlog: AtomicUsize,
    cancelled: Arc<OnceLock<String>>,
    next_conn: AtomicU64,
    ports: BTreeMap<u16, String>,
    logs: Vec<(NodeId, PathBuf)>,
    began: Instant,
}

impl Feed {
    fn now(&self) -> Nanos {
        self.began.elapsed().as_nanos() as Nanos
    }

    fn push(&self, input: Input) {
        if self.backlog.load(SeqCst) > BACKLOG_BYTES_MAX {
            let mib = BACKLOG_BYTES_MAX >> 20;
            self.cancelled.get_or_init(|| format!("the decoder fell {mib} MiB behind"));
        }
        if self.cancelled.get().is_none() {
            self.enqueue(input);
        }
    }

    fn enqueue(&self, input: Input) {
        self.backlog.fetch_add(input.bytes(), SeqCst);
        // The thread exits early only after reporting an error.
        let _ = self.inputs.send((self.now(), input));
    }

    fn log_length(&self, at: usize) -> u64 {
        std::fs::metadata(&self.logs[at].1).map_or(0, |log| log.len())
    }

    pub fn started(&self, node: &NodeId, incarnation: u32) {
        if let Some(at) = self.logs.iter().position(|(id, _)| id == node) {
            self.push(Input::Start(at, incarnation));
        }
    }

    pub fn changed(&self, node: NodeId, change: &Change, is_wiped: bool) {
        match change {
            Change::Recover(_) => self.push(Input::Recovering(true)),
            Change::Recovered => self.push(Input::Recovering(false)),
            _ if is_wiped => self.push(Input::Wipe(node)),
            _ => {}
        }
    }

    pub fn exited(&self, node: &NodeId) {
        if let Some(at) = self.logs.iter().position(|(id, _)| id == node) {
            self.push(Input::Exit(at, self.log_length(at)));
        }
    }
}

fn direction(conn: u64, from: &NodeId, to: &NodeId) -> Direction {
    let name = |id: &NodeId| if id.as_str() == CLIENT_PROGRAM { CLIENT.into() } else { id.clone() };
    Direction { conn, from: name(from), to: name(to) }
}

impl Tap for Feed {
    fn open(&self, link: &Link, port: u16) -> Option<u64> {
        let port = self.ports.get(&port)?.clone();
        let conn = self.next_conn.fetch_add(1, SeqCst);
        self.push(Input::Open(direction(conn, &link.from, &link.to), port));
        Some(conn)
    }

    fn send(&self, conn: u64, data: &[u8], segment: MessageRecord) {
        self.push(Input::Send(
            direction(conn, &segment.src, &segment.dest),
            data.to_vec(),
            segment,
        ));
    }

    fn close(&self, conn: u64, link: &Link) {
        self.push(Input::Close(direction(conn, &link.from, &link.to)));
    }
}

/// The observer's thread. Dropping this ends it.
pub(super) struct Observing {
    pub feed: Arc<Feed>,
    thread: Option<JoinHandle<Result<Vec<PathBuf>, String>>>,
}

/// The channels for the thread's results.
pub(super) struct Outlets {
    pub wanted: Wanted,
    pub events: mpsc::Sender<Event>,
    pub messages: mpsc::Sender<MessageRecord>,
}

impl Observing {
    pub fn start(
        settings: &Settings,
        launcher: &Launcher,
        outlets: Outlets,
        began: Instant,
    ) -> Result<Observing, DriveError> {
        let Launcher { run_dir, nodes, .. } = launcher;
        let observer = Observer::start(settings, run_dir, nodes)?;
        let (inputs, queue) = channel();
        let feed = Arc::new(Feed {
            inputs,
            backlog: AtomicUsize::new(0),
            cancelled: observer.canceller(),
            next_conn: AtomicU64::new(0),
            ports: settings.ports.clone(),
            logs: nodes.iter().map(|node| (node.clone(), run_dir.node_log(node))).collect(),
            began,
        });
        let shared = Arc::clone(&feed);
        let thread = std::thread::Builder::new().name("observer".into()).spawn(move || {
            observe(observer, &shared, &queue, &outlets).map_err(|error| {
                let why = storage::explain(&error);
                let _ = outlets.events.blocking_send(Event::HarnessFailed(why.clone()));
                why
            })
        });
        Ok(Observing { feed, thread: Some(thread.map_err(DriveError::Thread)?) })
    }

    /// Waits for the queued input, and returns the trace files.
    pub fn finish(mut self) -> Result<Vec<PathBuf>, String> {
        self.feed.enqueue(Input::Finish);
        let (thread, began) = (self.thread.take(), Instant::now());
        while thread.as_ref().is_some_and(|thread| !thread.is_finished()) {
            if began.elapsed() > DRAIN_MAX {
                let why = || format!("the decoder was still behind {DRAIN_MAX:?} after the run");
                self.feed.cancelled.get_or_init(why);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        thread.and_then(|it| it.join().ok()).unwrap_or(Err("the observer panicked".to_owned()))
    }
}

impl Drop for Observing {
    fn drop(&mut self) {
        self.feed.enqueue(Input::Finish);
    }
}

fn observe(
    mut observer: Observer,
    feed: &Feed,
    queue: &Receiver<(Nanos, Input)>,
    outlets: &Outlets,
) -> Result<Vec<PathBuf>, results::Error> {
    loop {
        // Read the log lengths before draining the queue. If a node restarted within those bytes,
        // its exit is then already in the queue.
        let lengths: Vec<u64> = match observer.reads_logs() {
            true => (0..feed.logs.len()).map(|at| feed.log_length(at)).collect(),
            false => Vec::new(),
        };
        let (is_armed, mut is_last) = (outlets.wanted.has_traces(), false);
        for (time, input) in queue.try_iter().collect::<Vec<_>>() {
            feed.backlog.fetch_sub(input.bytes(), SeqCst);
            is_last |= matches!(input, Input::Finish);
            apply(observer.at(time, is_armed), input);
        }
        for (at, length) in lengths.into_iter().enumerate() {
            observer.at(feed.now(), is_armed).read_log(at, length);
        }
        observer.flush()?;
        for (node, time, event) in observer.take_events() {
            let late = feed.now().saturating_sub(time);
            // If the channel is full, the event is dropped, and the trigger waits for the next
            // event.
            let _ = outlets.events.try_send(Event::Traced { node, event, late });
        }
        for message in observer.take_messages() {
            // A recorder that has stopped has reported its error.
            let _ = outlets.messages.blocking_send(message);
        }
        if is_last {
            return observer.finish();
        }
        std::thread::sleep(outlets.wanted.poll_interval());
    }
}

fn apply(observer: &mut Observer, input: Input) {
    match input {
        Input::Start(at, incarnation) => observer.started(at, incarnation),
        Input::Exit(at, log_end) => observer.exited(at, log_end),
        Input::Recovering(is_recovering) => observer.recovering(is_recovering),
        Input::Wipe(node) => observer.wiped(&node),
        Input::Open(direction, port) => {
            observer.record(&Record::Open { direction: &direction, port: &port })
        }
        Input::Send(direction, data, segment) => {
            let decoded = observer.send(&direction, &data);
            observer.routed(
                decoded,
                MessageRecord { src: direction.from, dest: direction.to, ..segment },
            );
        }
        Input::Close(direction) => observer.record(&Record::Close(&direction)),
        Input::Finish => {}
    }
}
