//! Makes the library's storage calls durable one by one, and traces their promises and accepts.
//!
//! The library has no other effect until its messages are taken. Writing the calls after it returns
//! therefore gives the same crash points as writing each synchronously.

use std::cell::RefCell;
use std::rc::Rc;

use omnipaxos::ballot_leader_election::Ballot;
use whitewater_node::{Io, Json, OrExit, json, serde_json};

use crate::storage::{Call, Index, State, Store, Write};

/// Encodes a ballot as a trace's `term`. The encoding preserves the order of ballots, because all
/// priorities are equal and node ids are below 100.
pub fn term(ballot: Ballot) -> u64 {
    u64::from(ballot.n) * 100 + ballot.pid
}

pub struct Disk {
    durable: State,
    unsynced: Rc<RefCell<Vec<Call>>>,
    /// The first slot without an `accept` event for the accepted round.
    untraced: Index,
    /// The last ballot with a `promise` event.
    promised: Ballot,
    /// The last ballot whose prepare phase this incarnation completed as the leader.
    pub won: Option<Ballot>,
}

impl Disk {
    pub fn recover(journal: Vec<Json>) -> (Disk, Store) {
        let mut durable = State::default();
        for record in journal {
            let call: Call = serde_json::from_value(record).or_exit("read the journal");
            call.iter().for_each(|write| durable.apply(write));
        }
        // A crash may have come between a sync and its `accept` events, so undecided slots are
        // traced again, unless a later promise is stored.
        let is_current = durable.accepted_round == durable.promise;
        let untraced = if is_current { durable.decided } else { durable.end() };
        let store = Store { state: durable.clone(), unsynced: Rc::default() };
        let (unsynced, promised) = (store.unsynced.clone(), durable.promise.unwrap_or_default());
        (Disk { durable, unsynced, untraced, promised, won: None }, store)
    }

    /// The ballot of the stored log.
    fn accepted_round(&self) -> Ballot {
        self.durable.accepted_round.unwrap_or_default()
    }

    /// Syncs and traces the pending storage calls. Call this after every call of the library,
    /// before any message is sent.
    pub fn sync(&mut self, io: &mut Io) {
        let before = self.accepted_round();
        for call in self.unsynced.take() {
            if call.iter().any(|write| matches!(write, Write::Promise(_))) {
                self.trace_accepts(io);
            }
            io.write(&json!(call));
            io.sync();
            for write in &call {
                match write {
                    // In a new round, Sequence Paxos accepts the whole log again. Only undecided
                    // slots are traced again, because decided slots were chosen in an earlier
                    // round.
                    Write::AcceptedRound(_) => {
                        self.untraced = self.untraced.min(self.durable.decided);
                    }
                    Write::Truncate(from) => self.untraced = self.untraced.min(*from),
                    Write::Promise(ballot) => self.trace_promise(io, *ballot),
                    _ => {}
                }
                self.durable.apply(write);
            }
        }
        self.trace_accepts(io);
        let round = self.accepted_round();
        if round != before && io.launch.name(round.pid) == Some(&io.launch.id) {
            self.won = Some(round);
            io.trace(term(round), "leader", json!({}));
        }
    }

    /// Traces a promise when the library stores it or sends it, whichever happens first.
    pub fn trace_promise(&mut self, io: &mut Io, ballot: Ballot) {
        if std::mem::replace(&mut self.promised, ballot) != ballot {
            io.trace(term(ballot), "promise", json!({}));
        }
    }

    fn trace_accepts(&mut self, io: &mut Io) {
        let (from, end) = (self.untraced.max(self.durable.trimmed), self.durable.end());
        for (slot, command) in (from..).zip(self.durable.entries(from, end)) {
            let fields = json!({"slot": slot, "value": command.digest()});
            io.trace(term(self.accepted_round()), "accept", fields);
        }
        self.untraced = end;
    }
}
