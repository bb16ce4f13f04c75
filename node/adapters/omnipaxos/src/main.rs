//! Drives OmniPaxos behind whitewater's node contract.

mod bugs;
mod disk;
mod entry;
mod session;
mod storage;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use omnipaxos::messages::Message;
use omnipaxos::messages::sequence_paxos::{PaxosMessage, PaxosMsg};
use omnipaxos::util::LogEntry;
use omnipaxos::{ClusterConfig, OmniPaxos, ServerConfig};
use serde::Deserialize;
use whitewater_node::{
    Bug, Io, Json, Launch, Node, OrExit, Registers, Request, code, error, invalid_configuration,
    json, not_leader,
};

use disk::{Disk, term};
use entry::{Command, Prefix, USES_SNAPSHOTS};
use session::{Session, Stamp};
use storage::{Index, Store};

fn main() {
    whitewater_node::run::<Replica>(option_env!("LIBRARY_VERSION").unwrap_or("unknown"))
}

struct Replica {
    paxos: OmniPaxos<Command, Store>,
    disk: Disk,
    sessions: BTreeMap<String, Session>,
    registers: Registers,
    /// The number of applied entries.
    applied: Index,
    snapshot_entries: Index,
    /// Requests that wait for a decision, by the digest of their command.
    waiting: BTreeMap<String, Request>,
}

impl Node for Replica {
    const FEATURES: &[&str] = &["status", "leader-hint", "trace"];
    const FAMILY: &str = "paxos";

    fn bugs() -> Vec<Bug> {
        vec![bugs::FORGETS_PROMISES, bugs::FORGETS_ACCEPTED, bugs::APPLIES_UNDECIDED]
    }

    fn start(io: &mut Io, journal: Vec<Json>) -> Replica {
        let launch = &io.launch;
        let snapshot_entries = launch.option("snapshot_entries", Json::as_u64) as Index;
        USES_SNAPSHOTS.store(snapshot_entries > 0, Ordering::Relaxed);
        let (disk, mut store) = Disk::recover(journal);
        bugs::forget(launch, &mut store);
        let nodes = launch.nodes.iter().map(|id| launch.number(id)).collect();
        let cluster = ClusterConfig { configuration_id: 1, nodes, flexible_quorum: None };
        let paxos = cluster.build_for_server(server_config(launch), store);
        let session =
            |peer: &String| (peer.clone(), Session::new(launch.id < *peer, launch.incarnation));
        let mut replica = Replica {
            paxos: paxos.unwrap_or_else(|problem| invalid_configuration(problem)),
            disk,
            sessions: launch.peers.keys().map(session).collect(),
            registers: Registers::default(),
            applied: 0,
            snapshot_entries,
            waiting: BTreeMap::new(),
        };
        io.trace(replica.term(), "start", json!({}));
        if io.launch.incarnation > 0 {
            io.trace(replica.term(), "recover", json!({}));
        }
        let phase = io.random(0..io.launch.heartbeat.as_nanos() as u64);
        io.set_timer("tick", Duration::from_nanos(phase));
        replica.advance(io);
        replica
    }

    fn request(&mut self, io: &mut Io, request: Request) {
        let leads = self.leads();
        let leader = io.launch.name(self.paxos.get_promise().pid);
        let leader = leader.filter(|id| leads || *id != io.launch.id);
        let reply = match request.kind() {
            "status" => json!({
                "type": "status_ok", "role": if leads { "leader" } else { "follower" },
                "term": self.term(), "leader": leader,
                "commit": self.paxos.get_decided_idx(), "applied": self.applied,
            }),
            "read" | "write" | "cas" if leads => {
                let command = Command(request.command());
                io.trace(self.term(), "propose", json!({"value": command.digest()}));
                self.waiting.insert(command.digest(), request);
                self.paxos.append(command).expect("no reconfiguration is pending");
                return self.advance(io);
            }
            "read" | "write" | "cas" => not_leader(leader),
            _ => error(code::NOT_SUPPORTED, "unknown request type"),
        };
        io.reply(&request, reply);
    }

    fn message(&mut self, io: &mut Io, from: &str, body: Json) {
        let stamp = Stamp::deserialize(&body["stamp"]).or_exit("parse a message");
        let arrival = self.sessions.get_mut(from).expect("a peer").receive(stamp);
        if arrival.has_reconnected {
            self.paxos.reconnected(io.launch.number(from));
        }
        if arrival.is_delivered {
            let message = Message::deserialize(&body["data"]).or_exit("parse a message");
            self.paxos.handle_incoming(message);
        }
        self.advance(io);
    }

    fn timer(&mut self, io: &mut Io, _name: &str) {
        io.set_timer("tick", io.launch.heartbeat);
        self.paxos.tick();
        self.advance(io);
    }
}

/// A tick is one heartbeat interval. Replacing a leader takes two election rounds, so a round lasts
/// half of the minimum election timeout.
fn server_config(launch: &Launch) -> ServerConfig {
    let round =
        (launch.election_timeout.start / 2).div_duration_f64(launch.heartbeat).ceil() as u64;
    ServerConfig {
        pid: launch.number(&launch.id),
        election_tick_timeout: round,
        resend_message_tick_timeout: round,
        #[cfg(not(feature = "v0_2_2"))]
        flush_batch_tick_timeout: 1,
        batch_size: launch.option("batch_size", Json::as_u64) as usize,
        buffer_size: 64,
        ..ServerConfig::default()
    }
}

impl Replica {
    fn term(&self) -> u64 {
        term(self.paxos.get_promise())
    }

    /// Whether this node is in the accept phase of its own ballot.
    fn leads(&self) -> bool {
        self.disk.won == Some(self.paxos.get_promise())
    }

    #[cfg(not(feature = "v0_2_2"))]
    fn outgoing(&mut self) -> Vec<Message<Command>> {
        let mut messages = Vec::new();
        self.paxos.take_outgoing_messages(&mut messages);
        messages
    }

    #[cfg(feature = "v0_2_2")]
    fn outgoing(&mut self) -> Vec<Message<Command>> {
        self.paxos.outgoing_messages()
    }

    /// Performs the effects of the last call of the library: writes, then messages, then replies.
    fn advance(&mut self, io: &mut Io) {
        self.disk.sync(io);
        for message in self.outgoing() {
            self.send(io, &message);
        }
        self.apply(io);
        if !self.leads() {
            for request in std::mem::take(&mut self.waiting).into_values() {
                io.reply(&request, error(code::CRASH, "leadership was lost"));
            }
        }
        let compactable =
            self.paxos.get_decided_idx().saturating_sub(self.paxos.get_compacted_idx());
        if self.snapshot_entries > 0 && compactable >= self.snapshot_entries {
            self.paxos.snapshot(None, true).or_exit("take a snapshot");
            self.disk.sync(io);
        }
    }

    fn send(&mut self, io: &mut Io, message: &Message<Command>) {
        if let Message::SequencePaxos(PaxosMessage { msg: PaxosMsg::Promise(it), .. }) = message {
            self.disk.trace_promise(io, it.n);
        }
        let peer = io.launch.name(message.get_receiver()).expect("a member").to_owned();
        let stamp = self.sessions.get_mut(&peer).expect("no node sends to itself").send();
        io.send(&peer, json!({"type": kind(message), "stamp": stamp, "data": message}));
    }

    fn apply(&mut self, io: &mut Io) {
        let is_hasty = bugs::is_on(&io.launch, bugs::APPLIES_UNDECIDED) && self.leads();
        let entries = match is_hasty {
            true => self.paxos.read_entries(self.applied..),
            false => self.paxos.read_decided_suffix(self.applied),
        };
        for entry in entries.into_iter().flatten() {
            match entry {
                LogEntry::Decided(command) | LogEntry::Undecided(command) => {
                    self.decide(io, &command);
                }
                LogEntry::Snapshotted(entry) => {
                    let Prefix(commands) = &entry.snapshot;
                    (self.registers, self.applied) = (Registers::default(), 0);
                    commands.iter().for_each(|command| self.decide(io, command));
                    self.applied = entry.trimmed_idx;
                }
                other => panic!("the library returned {other:?}, which no node asked for"),
            }
        }
    }

    fn decide(&mut self, io: &mut Io, command: &Command) {
        let digest = command.digest();
        io.trace(self.term(), "decide", json!({"slot": self.applied, "value": digest}));
        self.applied += 1;
        let reply = self.registers.apply(&command.0);
        if let Some(request) = self.waiting.remove(&digest) {
            io.reply(&request, reply);
        }
    }
}

/// The message's type, for the message log and for triggers.
fn kind(message: &Message<Command>) -> &'static str {
    let Message::SequencePaxos(message) = message else { return "heartbeat" };
    match message.msg {
        PaxosMsg::PrepareReq(_) => "prepare_request",
        PaxosMsg::Prepare(_) => "prepare",
        PaxosMsg::Promise(_) => "promise",
        PaxosMsg::AcceptSync(_) => "accept_sync",
        PaxosMsg::AcceptDecide(_) => "accept",
        PaxosMsg::Accepted(_) => "accepted",
        PaxosMsg::NotAccepted(_) => "not_accepted",
        PaxosMsg::Decide(_) => "decide",
        PaxosMsg::ProposalForward(_) => "forward",
        _ => "other",
    }
}
