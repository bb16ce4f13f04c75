//! A core with the shell's own protocol, still without I/O: inputs in, [`Effects`] out.

use std::mem::take;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use whitewater_node::{OrExit, serde_json};

use super::context::{Config, Event};
use super::lie::Liar;
use super::pool::CommandId;
use super::{Batch, Command, Context, Core, Id, Json, Status, json};

/// Every replica retransmits overdue commands, because their signer may have crashed.
const RELAY_TIMER: &str = "shell-relay";

/// The type of the message that relays commands.
const REQUEST: &str = "request";

pub(super) struct Replica<C: Core> {
    core: C,
    cx: Context<C>,
    incarnation: u64,
    commands_signed: u64,
    /// Commands to send to all peers in this step.
    relay: Batch,
    liar: Option<Liar<C>>,
}

/// The effects of a step, in the order in which they must happen.
#[derive(Default)]
pub(super) struct Effects {
    /// The journal entry to write and sync.
    pub entry: Option<Json>,
    pub events: Vec<Event>,
    pub messages: Vec<(Vec<Id>, Json)>,
    pub replies: Vec<(CommandId, Json)>,
    pub timers: Vec<(&'static str, Option<Duration>)>,
}

/// An entry of the journal: the records of one step, and its events.
#[derive(Serialize, Deserialize)]
struct Entry<R> {
    records: Vec<R>,
    events: Vec<Event>,
}

impl<C: Core> Replica<C> {
    /// Recovers from the journal. The returned effects precede those of [`Replica::effects`].
    pub fn start(config: Config, now: Duration, journal: Vec<Json>) -> (Self, Effects) {
        let (mut records, mut events) = (Vec::new(), Vec::new());
        for entry in journal {
            let entry: Entry<C::Record> = serde_json::from_value(entry).or_exit("read the journal");
            records.extend(entry.records);
            events = entry.events;
        }
        let incarnation = config.incarnation;
        let mut cx = Context::new(config);
        cx.now = now;
        cx.set_timer(RELAY_TIMER, cx.heartbeat);
        let core = C::start(&mut cx, records);
        for event in &mut events {
            event.fields["recovered"] = true.into();
        }
        let term = core.status(&cx.cluster).term;
        events.insert(0, Event { term, name: "start".to_owned(), fields: json!({}) });
        let (relay, liar) = (Vec::new(), None);
        let replica = Replica { core, cx, incarnation, commands_signed: 0, relay, liar };
        (replica, Effects { events, ..Effects::default() })
    }

    pub fn set_clock(&mut self, now: Duration) {
        self.cx.now = now;
    }

    /// Accepts a client's request, unless too many are pending.
    pub fn submit(&mut self, body: &Json) -> Option<CommandId> {
        if self.cx.pool.is_full() {
            return None;
        }
        self.commands_signed += 1;
        let (incarnation, number) = (self.incarnation, self.commands_signed);
        let command = self.cx.sign(Command { incarnation, number, body: body.to_string() });
        let id = command.id();
        self.relay.push(command.clone());
        self.cx.pool.insert(command);
        self.core.commands_pending(&mut self.cx);
        Some(id)
    }

    /// Handles an authenticated message, and ignores a malformed one.
    pub fn receive(&mut self, from: Id, mut body: Json) {
        if body["type"] == REQUEST {
            self.receive_commands(Batch::deserialize(body["commands"].take()).unwrap_or_default());
        } else if let Ok(message) = serde_json::from_value(body) {
            if let Some(liar) = &mut self.liar {
                liar.remember(&message);
            }
            self.core.message(&mut self.cx, from, message);
        }
    }

    fn receive_commands(&mut self, commands: Batch) {
        let mut has_grown = false;
        for command in commands {
            if self.cx.pool.is_new(&command) && self.cx.verify(&command) {
                self.cx.pool.insert(command);
                has_grown = true;
            }
        }
        if has_grown {
            self.core.commands_pending(&mut self.cx);
        }
    }

    pub fn timer(&mut self, name: &str) {
        if name == RELAY_TIMER {
            self.relay.extend(self.cx.pool.overdue());
            self.cx.set_timer(RELAY_TIMER, self.cx.timeout.max(self.cx.heartbeat));
        } else {
            self.core.timer(&mut self.cx, name);
        }
    }

    pub fn status(&self) -> Json {
        let cluster = &self.cx.cluster;
        let Status { term, leader, commit } = self.core.status(cluster);
        json!({
            "type": "status_ok",
            "role": if leader == Some(cluster.me) { "leader" } else { "follower" },
            "term": term,
            "leader": leader.map(|id| cluster.name(id)),
            "commit": commit,
            "applied": self.cx.applied,
        })
    }

    /// Starts lying, or continues with another seed.
    pub fn lie(&mut self, seed: u64) {
        let lies = self.stop_lying();
        self.liar.insert(Liar::new(&self.cx.cluster, seed)).lies = lies;
    }

    /// Returns the number of altered messages.
    pub fn stop_lying(&mut self) -> u64 {
        self.liar.take().map_or(0, |liar| liar.lies)
    }

    /// Ends the step.
    pub fn effects(&mut self) -> Effects {
        let Replica { core, cx, .. } = self;
        while !cx.outputs.loopback.is_empty() {
            for message in take(&mut cx.outputs.loopback) {
                core.message(cx, cx.cluster.me, message);
            }
        }
        if let Some(liar) = &mut self.liar {
            liar.alter(core, cx);
        }
        let outputs = take(&mut cx.outputs);
        let entry = Entry { records: outputs.records, events: outputs.events };
        let relay = Some(take(&mut self.relay)).filter(|commands| !commands.is_empty());
        let relay = relay.map(|commands| {
            (cx.cluster.peers().collect(), json!({"type": REQUEST, "commands": commands}))
        });
        let messages = outputs.messages.into_iter().map(|(to, message)| (to, json!(message)));
        Effects {
            entry: (!entry.records.is_empty()).then(|| json!(entry)),
            events: entry.events,
            messages: relay.into_iter().chain(messages).collect(),
            replies: outputs.replies,
            timers: outputs.timers,
        }
    }
}
