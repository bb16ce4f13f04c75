//! Drives raft-rs behind whitewater's node contract, with asynchronous `Ready` handling.

mod calls;
mod causes;
mod clients;
mod events;
mod log;
mod state;
mod state_lines;
mod ticks;
mod wire;

use std::collections::VecDeque;
use std::time::Duration;

use protobuf::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeV2, Entry, EntryType, Message, MessageType};
use raft::{
    Config, INVALID_ID, NO_LIMIT, RawNode, ReadOnlyOption, SnapshotStatus, StateRole, Storage,
};
use whitewater_node::{
    Io, Json, Launch, Node, OrExit, Request, invalid_configuration, json, serde_json,
};

use causes::Causes;
use clients::Clients;
use events::{Event, Events};
use log::Log;
use state::State;
use state_lines::Reporter;

const TICK: Duration = Duration::from_millis(10);
/// The time for which the option `batch_inputs` delays a `Ready`.
const BATCH_WINDOW: Duration = Duration::from_millis(3);
/// The mean time between two calls of the option `random_calls`.
const CALL_INTERVAL_MS: u64 = 200;
/// The ratio of the limit on uncommitted entries to the option `max_bytes`.
const UNCOMMITTED_FACTOR: u64 = 8;

fn main() {
    whitewater_node::run::<Replica>(option_env!("LIBRARY_VERSION").unwrap_or("unknown"))
}

struct Replica {
    node: RawNode<Log>,
    config: Config,
    state: State,
    clients: Clients,
    events: Events,
    reporter: Option<Reporter>,
    election_ticks: usize,
    /// Whether the next `Ready` waits for further inputs.
    is_batching: bool,
    /// Committed entries that wait for the timer `apply`.
    unapplied: Vec<Entry>,
    /// The recipients of the snapshots that were sent since the last tick.
    unreported: Vec<u64>,
    causes: Causes,
    /// Received messages that wait for a snapshot install, or that `next_message` holds back.
    inbox: VecDeque<Message>,
    pending: VecDeque<Pending>,
    sync_started: u64,
    sync_completed: u64,
    /// The sync that completes the latest snapshot install.
    install_sync: u64,
}

/// The part of a `Ready` that waits for a sync.
struct Pending {
    sync: u64,
    /// The number of the `Ready`, or 0 for this node's own snapshot.
    ready: u64,
    term: u64,
    events: Vec<Event>,
    messages: Vec<Message>,
}

impl Node for Replica {
    const FEATURES: &[&str] =
        &["status", "leader-hint", "trace", "transfer", "membership", "late-sync", "disk-errors"];

    fn start(io: &mut Io, journal: Vec<Json>) -> Replica {
        let log = Log::recover(&io.launch, &journal);
        let state = State::restore(&log.snapshot);
        let events = Events::start(io, &log, &state);
        let launch = &io.launch;
        let ticks = |time: Duration| time.as_millis().div_ceil(TICK.as_millis()) as usize;
        let election_tick = ticks(launch.election_timeout.start);
        let max_bytes = Some(launch.option("max_bytes", Json::as_u64)).filter(|it| *it > 0);
        let has_leases = is_set(launch, "lease_reads");
        let config = Config {
            id: launch.number(&launch.id),
            election_tick,
            max_election_tick: ticks(launch.election_timeout.end).max(election_tick + 1),
            heartbeat_tick: ticks(launch.heartbeat),
            applied: state.index,
            check_quorum: is_set(launch, "check_quorum") || has_leases,
            read_only_option: if has_leases {
                ReadOnlyOption::LeaseBased
            } else {
                ReadOnlyOption::Safe
            },
            pre_vote: is_set(launch, "pre_vote"),
            batch_append: is_set(launch, "batch_append"),
            skip_bcast_commit: is_set(launch, "skip_bcast_commit"),
            max_inflight_msgs: launch.option("max_inflight_messages", Json::as_u64) as usize,
            max_committed_size_per_ready: max_bytes.unwrap_or(NO_LIMIT),
            max_uncommitted_size: max_bytes.map_or(NO_LIMIT, |it| it * UNCOMMITTED_FACTOR),
            max_size_per_msg: launch
                .option("max_size_per_msg", Json::as_u64)
                .min(max_bytes.unwrap_or(NO_LIMIT)),
            ..Config::default()
        };
        config.validate().unwrap_or_else(|problem| invalid_configuration(problem));
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let mut replica = Replica {
            node: RawNode::new(&config, log, &logger).or_exit("start raft-rs"),
            config,
            state,
            clients: Clients::default(),
            events,
            reporter: std::env::var_os("STATE_LINES").map(|_| Reporter::default()),
            election_ticks: election_tick,
            is_batching: false,
            unapplied: Vec::new(),
            unreported: Vec::new(),
            causes: Causes::default(),
            inbox: VecDeque::new(),
            pending: VecDeque::new(),
            sync_started: 0,
            sync_completed: 0,
            install_sync: 0,
        };
        io.start_ticks(TICK);
        if is_set(&io.launch, "random_calls") {
            schedule_call(io);
        }
        replica.report_state(&io.launch, 0);
        replica.advance(io);
        replica
    }

    fn request(&mut self, io: &mut Io, request: Request) {
        self.batch(io, matches!(request.kind(), "write" | "cas" | "read" | "status"));
        if let Some(reply) = self.clients.submit(io, &mut self.node, &self.state, request.clone()) {
            io.reply(&request, reply);
        }
        self.advance(io);
    }

    fn message(&mut self, io: &mut Io, _from: &str, body: Json) {
        use MessageType::{MsgAppend, MsgAppendResponse, MsgHeartbeat, MsgHeartbeatResponse};

        let message: Message = wire::decode(&body["_data"]);
        let replicates = matches!(
            message.msg_type,
            MsgAppend | MsgAppendResponse | MsgHeartbeat | MsgHeartbeatResponse
        );
        self.batch(io, replicates && message.term == self.node.raft.term);
        self.inbox.push_back(message);
        self.advance(io);
    }

    fn timer(&mut self, io: &mut Io, name: &str) {
        self.batch(io, false);
        match name {
            "apply" => self.apply(io),
            "call" => {
                schedule_call(io);
                if !self.is_installing() {
                    calls::make_one(io, &mut self.node);
                }
            }
            _ => {}
        }
        self.advance(io);
    }

    fn tick(&mut self, io: &mut Io) {
        self.batch(io, false);
        self.tick_library(io);
        self.advance(io);
    }

    fn idle_ticks(&self, _: &Io) -> u32 {
        ticks::idle(self) as u32
    }

    fn synced(&mut self, io: &mut Io, number: u64) {
        self.batch(io, false);
        self.sync_completed = number;
        self.advance(io);
    }
}

fn is_set(launch: &Launch, option: &str) -> bool {
    launch.option(option, Json::as_bool)
}

fn schedule_call(io: &mut Io) {
    let delay = Duration::from_millis(io.random(0..2 * CALL_INTERVAL_MS));
    io.set_timer("call", delay);
}

impl Replica {
    fn tick_library(&mut self, io: &mut Io) {
        if self.is_installing() {
            return;
        }

        // The election timeout is the library's only source of randomness, and the library reads it
        // only in `tick`.
        if self.node.raft.election_elapsed == 0 {
            let range = self.config.election_tick as u64..self.config.max_election_tick as u64;
            self.election_ticks = io.random(range) as usize;
        }
        self.node.raft.set_randomized_election_timeout(self.election_ticks);
        self.node.tick();
        self.advance(io);
        if self.is_installing() {
            return;
        }

        #[cfg(not(feature = "v0_6"))]
        for context in self.node.store().fetches.take() {
            self.node.store().is_fetched.set(true);
            self.node.on_entries_fetched(context);
        }
        // If a snapshot is lost, the leader's next probe fails and it sends another.
        for peer in self.unreported.drain(..) {
            self.node.report_snapshot(peer, SnapshotStatus::Finish);
        }
        self.causes.tick(io, &self.node.raft);
        calls::prefer_last_node(&io.launch, &mut self.node);
        clients::leave_joint(&mut self.node, &self.state.members);
    }

    /// Precedes each input. Those that change no role, term or vote may share a `Ready`. Any other
    /// gets its own, so that the trace misses no transition.
    fn batch(&mut self, io: &mut Io, is_steady: bool) {
        let may_wait = is_steady && self.node.raft.leader_id != INVALID_ID && self.inbox.is_empty();
        if self.is_batching && !may_wait {
            self.is_batching = false;
            self.advance(io);
        } else if !self.is_batching && may_wait && is_set(&io.launch, "batch_inputs") {
            self.is_batching = true;
            io.set_timer("batch", BATCH_WINDOW);
        }
    }

    fn is_installing(&self) -> bool {
        self.sync_completed < self.install_sync
    }

    /// Does all work that is possible now.
    fn advance(&mut self, io: &mut Io) {
        loop {
            if let Some(done) = self.pending.pop_front_if(|it| it.sync <= self.sync_completed) {
                for (event, fields) in done.events {
                    io.trace(done.term, event, fields);
                }
                self.node.on_persist_ready(done.ready);
                self.report_state(&io.launch, 0);
                self.send(io, done.messages);
            } else if self.is_installing() {
                return;
            } else if self.node.raft.raft_log.applied < self.state.index {
                // A snapshot has become durable.
                self.events.commit(io, &self.node.raft);
                self.node.advance_apply_to(self.state.index);
            } else if !self.is_batching && self.node.has_ready() {
                self.handle_ready(io);
            } else if let Some(message) = self.next_message() {
                self.events.received(&message);
                // The library rejects responses from nodes that are no longer members.
                let _ = self.node.step(message);
            } else if self.is_batching {
                return;
            } else if self.is_snapshot_due(&io.launch) {
                self.take_snapshot(io);
            } else {
                return self.clients.poll(io, &self.node, &mut self.state);
            }
        }
    }

    /// A message that overwrites entries waits for pending syncs, because a trace cannot say that
    /// an entry became durable after it was truncated.
    fn next_message(&mut self) -> Option<Message> {
        let log = self.node.store();
        let conflicts = |entry: &Entry| log.term(entry.index).is_ok_and(|term| term != entry.term);
        self.inbox.pop_front_if(|it| self.pending.is_empty() || !it.entries.iter().any(conflicts))
    }

    fn handle_ready(&mut self, io: &mut Io) {
        let mut ready = self.node.ready();
        let (term, number, must_sync) = (self.node.raft.term, ready.number(), ready.must_sync());
        self.events.role(io, &self.node.raft);
        let mut events = self.events.when_durable(&io.launch, &self.node.raft, &ready);
        let (last, _) = self.node.store().last();
        let late_commit = self.node.mut_store().save(io, &ready);
        if let Some(first) = ready.entries().first() {
            if first.index <= last {
                io.trace(term, "trunc", json!({"from_idx": first.index}));
            }
            let source = events::source(&io.launch, &self.node.raft);
            let fields = json!({"src": source, "ents": self.node.store().tail(first.index)});
            io.trace(term, "append", fields);
        }
        let installs = !ready.snapshot().is_empty();
        if installs {
            self.unapplied.clear();
            let old = std::mem::replace(&mut self.state, State::restore(ready.snapshot()));
            if old.members_index != self.state.members_index {
                events.push(("cfg", events::members(&io.launch, &self.state)));
            }
        } else {
            self.events.commit(io, &self.node.raft);
        }
        let waits = installs || events.iter().any(|(event, _)| *event == "hard");
        self.report_state(&io.launch, if waits { self.sync_started + 1 } else { 0 });
        for read in ready.read_states() {
            self.clients.confirm(term, read);
        }
        let (immediate, messages) = (ready.take_messages(), ready.take_persisted_messages());
        let was_idle = self.unapplied.is_empty();
        self.unapplied.extend(ready.take_committed_entries());
        self.node.advance_append_async(ready);
        self.send(io, immediate);

        match io.launch.option("apply_delay_ms", Json::as_u64) {
            0 => self.apply(io),
            limit if was_idle => {
                let delay = Duration::from_millis(io.random(0..limit));
                io.set_timer("apply", delay);
            }
            _ => {}
        }
        if must_sync {
            self.sync_started = io.start_sync();
        }
        if let Some(record) = late_commit {
            self.node.mut_store().write(io, &record);
        }
        if installs {
            self.install_sync = self.sync_started;
        }
        let sync = self.sync_started;
        self.pending.push_back(Pending { sync, ready: number, term, events, messages });
    }

    fn send(&mut self, io: &mut Io, messages: Vec<Message>) {
        for message in messages {
            if message.msg_type == MessageType::MsgSnapshot {
                if is_set(&io.launch, "snapshot_failures") && io.random(0..2) == 0 {
                    self.node.report_unreachable(message.to);
                    self.node.report_snapshot(message.to, SnapshotStatus::Failure);
                    continue;
                }
                let fields = events::snapshot(&io.launch, "send", message.get_snapshot());
                io.trace(message.term, "snap", fields);
                self.unreported.push(message.to);
            }
            let peer = io.launch.name(message.to).expect("a node of the cluster").to_owned();
            io.send(&peer, wire::body(&message));
        }
    }

    fn apply(&mut self, io: &mut Io) {
        let entries = std::mem::take(&mut self.unapplied);
        let Some(last) = entries.last() else { return };
        for entry in &entries {
            self.apply_entry(io, entry);
        }
        self.node.advance_apply_to(last.index);
    }

    fn is_snapshot_due(&self, launch: &Launch) -> bool {
        let (log, applied) = (self.node.store(), self.state.index);
        let previous = log.snapshot_index();
        // A new member ignores a snapshot whose configuration does not include it.
        let is_outdated = (1..self.state.members_index).contains(&previous);
        (is_outdated && is_set(launch, "renew_snapshots"))
            || (previous + 1..=applied).contains(&log.requested_snapshot.get())
            || applied - previous >= launch.option("snapshot_entries", Json::as_u64).max(1)
    }

    fn take_snapshot(&mut self, io: &mut Io) {
        let snapshot = self.state.snapshot();
        self.node.mut_store().compact(io, &snapshot);
        self.sync_started = io.start_sync();
        let events = vec![("snap", events::snapshot(&io.launch, "take", &snapshot))];
        let (sync, term) = (self.sync_started, self.node.raft.term);
        self.pending.push_back(Pending { sync, ready: 0, term, events, messages: Vec::new() });
    }

    fn apply_entry(&mut self, io: &mut Io, entry: &Entry) {
        let (state, term) = (&mut self.state, self.node.raft.term);
        (state.index, state.term) = (entry.index, entry.term);
        state.chain = log::chain(&state.chain, entry);
        let mut fields = json!({"idx": entry.index, "entry_term": entry.term, "ch": state.chain});
        if entry.entry_type == EntryType::EntryNormal && !entry.data.is_empty() {
            let command: Json = serde_json::from_slice(&entry.data).or_exit("parse a command");
            fields["req"] = json!({"client": command["client"], "msg_id": command["msg_id"]});
            io.trace(term, "apply", fields);
            return self.clients.applied(io, entry, state.registers.apply(&command));
        }
        io.trace(term, "apply", fields);
        let members = match entry.entry_type {
            EntryType::EntryNormal => return,
            EntryType::EntryConfChange => {
                ConfChange::parse_from_bytes(&entry.data).map(|it| self.node.apply_conf_change(&it))
            }
            EntryType::EntryConfChangeV2 => ConfChangeV2::parse_from_bytes(&entry.data)
                .map(|it| self.node.apply_conf_change(&it)),
        };
        state.members = members.or_exit("parse a change").or_exit("change the members");
        state.members_index = entry.index;
        io.trace(term, "cfg", events::members(&io.launch, state));

        // The library lets a leader that is no longer a voter go on leading.
        let raft = &self.node.raft;
        let is_removed = raft.state == StateRole::Leader && !raft.promotable();
        if is_removed && is_set(&io.launch, "depose_removed_leader") {
            self.node.raft.become_follower(term, INVALID_ID);
        }
    }
}
