//! FIFO sessions over links that lose, duplicate and reorder messages.
//!
//! As over TCP, each direction of a session delivers a prefix of what was sent, and both ends learn
//! that a session has ended before they receive anything in the next.

use serde::{Deserialize, Serialize};

/// The incarnations of the two ends, lower node id first, and the number of losses. The ends
/// exchange it with every message and keep the maximum of each part, so no value is used twice.
type SessionId = [u64; 3];

/// A message's session and sequence number.
#[derive(Clone, Copy, Deserialize, Serialize)]
pub struct Stamp(SessionId, u64);

/// One end of the current session with a peer.
#[derive(Default)]
pub struct Session {
    id: SessionId,
    sent: u64,
    received: u64,
}

/// The effects of a message on the receiver's session.
#[derive(Debug, PartialEq)]
pub struct Arrival {
    pub has_reconnected: bool,
    pub is_delivered: bool,
}

impl Session {
    pub fn new(is_lower_end: bool, incarnation: u64) -> Session {
        let mut session = Session::default();
        session.id[usize::from(!is_lower_end)] = incarnation;
        session
    }

    pub fn send(&mut self) -> Stamp {
        self.sent += 1;
        Stamp(self.id, self.sent)
    }

    pub fn receive(&mut self, Stamp(id, number): Stamp) -> Arrival {
        let before = self.id;
        self.enter(std::array::from_fn(|part| before[part].max(id[part])));
        if id == self.id && number > self.received + 1 {
            self.enter([id[0], id[1], id[2] + 1]);
        }
        let is_delivered = id == self.id && number == self.received + 1;
        self.received += u64::from(is_delivered);
        Arrival { has_reconnected: self.id != before, is_delivered }
    }

    fn enter(&mut self, id: SessionId) {
        if id != self.id {
            *self = Session { id, ..Session::default() };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arrival(has_reconnected: bool, is_delivered: bool) -> Arrival {
        Arrival { has_reconnected, is_delivered }
    }

    #[test]
    fn a_loss_ends_the_session_at_both_ends_and_a_duplicate_does_not() {
        let (mut a, mut b) = (Session::new(true, 0), Session::new(false, 0));
        let [first, late, third] = [a.send(), a.send(), a.send()];
        assert_eq!(b.receive(first), arrival(false, true));
        assert_eq!(b.receive(first), arrival(false, false));
        assert_eq!(b.receive(third), arrival(true, false));
        assert_eq!(b.receive(late), arrival(false, false));
        assert_eq!(a.receive(b.send()), arrival(true, true));
        assert_eq!(b.receive(a.send()), arrival(false, true));
    }

    #[test]
    fn a_restarted_node_gets_no_message_of_its_earlier_sessions() {
        let (mut a, mut restarted) = (Session::new(true, 0), Session::new(false, 1));
        assert_eq!(restarted.receive(a.send()), arrival(false, false));
        assert_eq!(a.receive(restarted.send()), arrival(true, true));
        assert_eq!(restarted.receive(a.send()), arrival(false, true));
    }
}
