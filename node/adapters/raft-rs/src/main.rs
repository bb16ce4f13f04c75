//! Drives raft-rs behind whitewater's node contract, with asynchronous `Ready` handling.

mod clients;
mod events;
mod log;
mod state;
mod state_lines;
mod wire;

use std::collections::VecDeque;
use std::time::Duration;

use protobuf::Message as _;
use raft::eraftpb::{ConfChangeV2, Entry, EntryType, Message, MessageType};
use raft::{Config, INVALID_ID, RawNode, SnapshotStatus, StateRole, Storage};
use whitewater_node::{Io, Json, Node, OrExit, Request, invalid_configuration, json, serde_json};

use clients::Clients;
use events::{Event, Events};
use log::Log;
use state::State;
use state_lines::Reporter;

const TICK: Duration = Duration::from_millis(10);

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
    snapshot_entries: u64,
    deposes_removed_leader: bool,
    election_ticks: usize,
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
    ready: u64,
    term: u64,
    events: Vec<Event>,
    messages: Vec<Message>,
}

impl Node for Replica {
    const FEATURES: &[&str] =
        &["status", "leader-hint", "trace", "transfer", "membership", "late-sync"];

    fn start(io: &mut Io, journal: Vec<Json>) -> Replica {
        let log = Log::recover(&io.launch, &journal);
        let state = State::restore(&log.snapshot);
        let events = Events::start(io, &log, &state);
        let launch = &io.launch;
        let ticks = |time: Duration| time.as_millis().div_ceil(TICK.as_millis()) as usize;
        let election_tick = ticks(launch.election_timeout.start);
        let config = Config {
            id: launch.number(&launch.id),
            election_tick,
            max_election_tick: ticks(launch.election_timeout.end).max(election_tick + 1),
            heartbeat_tick: ticks(launch.heartbeat),
            applied: state.index,
            check_quorum: true,
            pre_vote: launch.option("pre_vote", Json::as_bool),
            max_size_per_msg: launch.option("max_size_per_msg", Json::as_u64),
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
            snapshot_entries: launch.option("snapshot_entries", Json::as_u64).max(1),
            deposes_removed_leader: launch.option("depose_removed_leader", Json::as_bool),
            election_ticks: election_tick,
            inbox: VecDeque::new(),
            pending: VecDeque::new(),
            sync_started: 0,
            sync_completed: 0,
            install_sync: 0,
        };
        io.set_timer("tick", TICK);
        replica.report_state(&io.launch, 0);
        replica.advance(io);
        replica
    }

    fn request(&mut self, io: &mut Io, request: Request) {
        if let Some(reply) = self.clients.submit(io, &mut self.node, &self.state, request.clone()) {
            io.reply(&request, reply);
        }
        self.advance(io);
    }

    fn message(&mut self, io: &mut Io, _from: &str, body: Json) {
        self.inbox.push_back(wire::decode(&body["data"]));
        self.advance(io);
    }

    fn timer(&mut self, io: &mut Io, _name: &str) {
        io.set_timer("tick", TICK);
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
    }

    fn synced(&mut self, io: &mut Io, number: u64) {
        self.sync_completed = number;
        self.advance(io);
    }
}

impl Replica {
    fn is_installing(&self) -> bool {
        self.sync_completed < self.install_sync
    }

    /// Does all work that is possible now. Each input gets its own `Ready`, so that the trace
    /// misses no transition.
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
            } else if self.node.has_ready() {
                self.handle_ready(io);
            } else if let Some(message) = self.next_message() {
                self.events.received(&message);
                // The library rejects responses from nodes that are no longer members.
                let _ = self.node.step(message);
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
        self.node.mut_store().save(io, &ready);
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
        let committed = ready.take_committed_entries();
        self.node.advance_append_async(ready);
        self.send(io, immediate);

        let snapshot = self.apply(io, &committed);
        if must_sync || snapshot.is_some() {
            self.sync_started = io.start_sync();
        }
        if installs {
            self.install_sync = self.sync_started;
        }
        events.extend(snapshot);
        let sync = self.sync_started;
        self.pending.push_back(Pending { sync, ready: number, term, events, messages });
    }

    fn send(&mut self, io: &mut Io, messages: Vec<Message>) {
        for message in messages {
            if message.msg_type == MessageType::MsgSnapshot {
                let fields = events::snapshot(&io.launch, "send", message.get_snapshot());
                io.trace(message.term, "snap", fields);
                // If the snapshot is lost, the leader's next probe fails and it sends another.
                self.node.report_snapshot(message.to, SnapshotStatus::Finish);
            }
            let peer = io.launch.name(message.to).expect("a node of the cluster").to_owned();
            io.send(&peer, wire::body(&message));
        }
    }

    /// Applies committed entries, and may then take a snapshot. Returns the snapshot's trace event.
    fn apply(&mut self, io: &mut Io, entries: &[Entry]) -> Option<Event> {
        let last = entries.last()?.index;
        for entry in entries {
            self.apply_entry(io, entry);
        }
        self.node.advance_apply_to(last);
        let previous = self.node.store().snapshot_index();
        // A new member ignores a snapshot whose configuration does not include it.
        let is_outdated = previous > 0 && previous < self.state.members_index;
        (is_outdated || last - previous >= self.snapshot_entries).then(|| {
            let snapshot = self.state.snapshot();
            self.node.mut_store().compact(io, &snapshot);
            ("snap", events::snapshot(&io.launch, "take", &snapshot))
        })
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
        if entry.entry_type == EntryType::EntryConfChangeV2 {
            let change = ConfChangeV2::parse_from_bytes(&entry.data).or_exit("parse a change");
            state.members = self.node.apply_conf_change(&change).or_exit("change the members");
            state.members_index = entry.index;
            io.trace(term, "cfg", events::members(&io.launch, state));
            // The library lets a leader that is no longer a voter go on leading.
            let raft = &self.node.raft;
            if self.deposes_removed_leader && raft.state == StateRole::Leader && !raft.promotable() {
                self.node.raft.become_follower(term, INVALID_ID);
            }
        }
    }
}
