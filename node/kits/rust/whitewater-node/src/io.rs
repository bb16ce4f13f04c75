//! The effects of a [`crate::Node`], in all modes.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::mem::take;
use std::ops::Range;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use crate::launch::Disk;
use crate::trace::Events;
use crate::{
    Journal, Json, Launch, OrExit, Request, Ticker, Trace, journal, json, message, output,
};

pub(crate) enum Transport {
    Tcp(Trace, BTreeMap<String, SyncSender<Json>>),
    Stdio(Trace),
    Lockstep(Box<Events>),
}

/// A node's network, disk, clock and randomness.
pub struct Io {
    /// The node's configuration.
    pub launch: Launch,
    pub(crate) now: Duration,
    transport: Transport,
    timers: BTreeMap<String, Duration>,
    pub(crate) ticker: Option<Ticker>,
    /// The number of lines printed so far.
    pub(crate) effects: u64,
    random: u64,
    journal: Journal,
    /// Records that SIGKILL must lose, because no sync covers them.
    unsynced: String,
    /// The records of each pending sync.
    syncing: VecDeque<String>,
    syncs_completed: u64,
    /// The number of effects before the crash point of this lockstep step.
    effects_left: Option<u64>,
    /// The `errno` with which the writes and the syncs of this lockstep step fail.
    pub(crate) write_error: Option<i64>,
    pub(crate) sync_error: Option<i64>,
}

impl Io {
    pub(crate) fn new(launch: Launch, transport: Transport) -> (Io, Vec<Json>) {
        let (journal, records) = Journal::open(&launch);
        let io = Io {
            random: launch.seed,
            launch,
            now: Duration::ZERO,
            transport,
            timers: BTreeMap::new(),
            ticker: None,
            effects: 0,
            journal,
            unsynced: String::new(),
            syncing: VecDeque::new(),
            syncs_completed: 0,
            effects_left: None,
            write_error: None,
            sync_error: None,
        };
        (io, records)
    }

    /// Sends a message to a peer. It may be lost, duplicated or reordered.
    pub fn send(&mut self, peer: &str, body: Json) {
        assert!(self.launch.peers.contains_key(peer), "{peer} is not a peer of this node");
        let envelope = message::envelope(&self.launch.id, peer, body);
        match &self.transport {
            Transport::Tcp(_, peers) => drop(peers[peer].try_send(envelope)),
            _ => self.effect(&envelope),
        }
    }

    /// Replies to a client. Reply at most once per request.
    pub fn reply(&mut self, request: &Request, body: Json) {
        match request.connection {
            Some(_) => request.respond(body),
            None => self.effect(&request.reply_envelope(body)),
        }
    }

    /// Traces an event. `fields` is an object with the fields specific to `event`.
    pub fn trace(&mut self, term: u64, event: &str, fields: Json) {
        match &mut self.transport {
            Transport::Tcp(trace, _) | Transport::Stdio(trace) => trace.event(term, event, fields),
            Transport::Lockstep(events) if self.launch.trace.is_some() => {
                let event = events.next(self.now.as_nanos() as u64, term, event, fields);
                self.effect(&Json::from_iter([("trace", event)]));
            }
            Transport::Lockstep(_) => {}
        }
    }

    /// The monotonic clock. Its origin differs between nodes and incarnations.
    pub fn now(&self) -> Duration {
        self.now
    }

    /// Calls [`crate::Node::timer`] once after `delay`. Replaces a pending timer of this name.
    pub fn set_timer(&mut self, name: &str, delay: Duration) {
        self.timers.insert(name.to_owned(), self.now + delay.max(Duration::from_micros(1)));
    }

    /// Calls [`crate::Node::tick`] once in each period, for a library that counts ticks.
    pub fn start_ticks(&mut self, period: Duration) {
        self.ticker = Some(Ticker::new(self.now, period));
    }

    /// Cancels a timer, if it is pending.
    pub fn cancel_timer(&mut self, name: &str) {
        self.timers.remove(name);
    }

    /// A seeded random number (SplitMix64); the start of the range if it is empty.
    pub fn random(&mut self, range: Range<u64>) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.random;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        range.start + (bits ^ (bits >> 31)) % range.end.saturating_sub(range.start).max(1)
    }

    /// A random election timeout in the configured range.
    pub fn election_timeout(&mut self) -> Duration {
        let Range { start, end } = self.launch.election_timeout;
        Duration::from_nanos(self.random(start.as_nanos() as u64..end.as_nanos() as u64))
    }

    /// Appends a record to the journal. Until it is synced, a crash keeps all of it or none.
    /// A disk error, here or in a sync, ends the process.
    pub fn write(&mut self, record: &Json) {
        self.fail_if(self.write_error, "write the journal");
        let line = journal::encode(record);
        match self.launch.disk {
            Disk::Real => self.journal.write_encoded(&line),
            Disk::ForgetUnsynced | Disk::LateSync => self.unsynced += &line,
        }
        if self.launch.disk != Disk::LateSync {
            self.disk_effect(json!({"write": {"bytes": line.len()}}));
        }
    }

    /// Makes all earlier records durable. Nodes with the feature `late-sync` use `start_sync`.
    pub fn sync(&mut self) {
        assert!(self.launch.disk != Disk::LateSync, "with the feature late-sync, use start_sync");
        self.fail_if(self.sync_error, "sync the journal");
        self.journal.write_encoded(&take(&mut self.unsynced));
        self.journal.sync();
        self.disk_effect(json!({"fsync": {}}));
    }

    /// Starts a sync of all earlier records, and returns a number that is later passed to
    /// [`crate::Node::synced`]. Only in lockstep with the feature `late-sync` does the node handle
    /// other events before the sync completes.
    pub fn start_sync(&mut self) -> u64 {
        self.fail_if(self.sync_error, "sync the journal");
        match self.launch.disk {
            Disk::LateSync => self.disk_effect(json!({"fsync": {}})),
            Disk::Real | Disk::ForgetUnsynced => self.sync(),
        }
        self.syncing.push_back(take(&mut self.unsynced));
        self.syncs_completed + self.syncing.len() as u64
    }

    /// Completes the oldest pending sync, unless it is a late sync with a number above `limit`.
    pub(crate) fn complete_sync(&mut self, limit: u64) -> Option<u64> {
        if self.launch.disk == Disk::LateSync && self.syncs_completed >= limit {
            return None;
        }
        let lines = self.syncing.pop_front()?;
        if !lines.is_empty() {
            self.journal.write_encoded(&lines);
            self.disk_effect(json!({"write": {"bytes": lines.len()}}));
        }
        self.syncs_completed += 1;
        Some(self.syncs_completed)
    }

    pub(crate) fn next_deadline(&mut self, idle_ticks: u32) -> Option<Duration> {
        let idle = if matches!(self.transport, Transport::Lockstep(_)) { idle_ticks } else { 0 };
        let tick = self.ticker.as_mut().map(|ticker| ticker.deadline(idle));
        self.timers.values().copied().chain(tick).min()
    }

    pub(crate) fn pop_expired_timer(&mut self) -> Option<String> {
        let expired = self.timers.iter().filter(|(_, deadline)| **deadline <= self.now);
        let name = expired.min_by_key(|(_, deadline)| **deadline)?.0.clone();
        self.timers.remove(&name);
        Some(name)
    }

    /// Sets the number of effects before the crash point. If it is 0, blocks until SIGKILL or EOF.
    pub(crate) fn halt_after(&mut self, effects: Option<u64>) {
        self.effects_left = effects;
        if effects == Some(0) {
            output::flush();
            io::copy(&mut io::stdin(), &mut io::sink()).or_exit("read standard input");
            std::process::exit(0);
        }
    }

    /// Reports an injected disk error, and ends the process as a real one would.
    fn fail_if(&mut self, errno: Option<i64>, action: &str) {
        if let Some(errno) = errno {
            self.effect(&json!({"disk_error": {}}));
            Err::<(), _>(io::Error::from_raw_os_error(errno as i32)).or_exit(action);
        }
    }

    fn disk_effect(&mut self, line: Json) {
        if let Transport::Lockstep(_) = self.transport {
            self.effect(&line);
        }
    }

    fn effect(&mut self, line: &Json) {
        match self.transport {
            Transport::Lockstep(_) => output::buffer_line(line),
            Transport::Tcp(..) | Transport::Stdio(_) => output::print_line(line),
        }
        self.effects += 1;
        self.halt_after(self.effects_left.map(|left| left - 1));
    }
}
