//! Per-follower replication state: `nextIndex` and `matchIndex` (Figure 2), pipelining and flow
//! control (dissertation 10.2).
//!
//! ```text
//!           --- conflict -->       --- `next` is compacted -->
//! Replicate                  Probe                             Snapshot
//!           <-- matched ----       <-------- installed -------
//! ```
//!
//! In `Probe`, the leader searches for the last matching entry: it sends one message with entries,
//! then only heartbeats until the reply. In `Replicate`, it pipelines messages up to the window. A
//! lost message makes the next one conflict, which returns the follower to `Probe`.
//! `Replicate` also moves to `Snapshot` if the entry at `next` is compacted.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::restored::Snapshot;
use super::types::Index;

/// The in-flight limit for one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The limit on messages that carry entries.
    pub messages_max: usize,
    /// Sending pauses once this many payload bytes are in flight.
    pub bytes_max: usize,
}

/// The leader's view of one follower.
#[derive(Clone, Debug)]
pub struct Progress {
    /// `nextIndex`: the next entry to send.
    pub next: Index,
    /// `matchIndex`: the highest index known to be durable on the follower.
    pub matched: Index,
    pub state: State,
    /// The latest round that the follower has acknowledged.
    pub round: u64,
    /// The time of the follower's last reply.
    pub heard_at: Duration,
}

/// A follower's replication mode.
#[derive(Clone, Debug, PartialEq)]
pub enum State {
    /// The logs are not yet known to match before `next`.
    Probe {
        /// Whether a probe is in flight, so that only heartbeats may be sent.
        is_sent: bool,
    },
    /// The logs match, and entries are pipelined.
    Replicate(Inflight),
    /// A snapshot is being sent. It is not replaced if the leader takes a newer one meanwhile.
    Snapshot {
        snapshot: Arc<Snapshot>,
        /// The byte offset of the current chunk.
        offset: usize,
        /// The bytes received, according to the follower's latest reply.
        received: usize,
        /// When to retransmit the current chunk, or `None` if it is unsent.
        retry_at: Option<Duration>,
    },
}

/// The last index and payload size of each unacknowledged message, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inflight {
    messages: VecDeque<(Index, usize)>,
    bytes: usize,
}

impl Inflight {
    /// Records a sent message whose last entry is `last`.
    pub fn add(&mut self, last: Index, bytes: usize) {
        self.messages.push_back((last, bytes));
        self.bytes += bytes;
    }

    pub fn is_full(&self, window: Window) -> bool {
        self.messages.len() >= window.messages_max || self.bytes >= window.bytes_max
    }

    /// Removes the messages that `matched` acknowledges.
    pub fn free(&mut self, matched: Index) {
        while let Some(&(last, bytes)) = self.messages.front()
            && last <= matched
        {
            self.messages.pop_front();
            self.bytes -= bytes;
        }
    }
}

impl Progress {
    /// Starts probing at `next`, with `matchIndex` 0.
    pub fn new(next: Index, now: Duration) -> Progress {
        let state = State::Probe { is_sent: false };
        Progress { next, matched: Index(0), state, round: 0, heard_at: now }
    }

    /// Whether entries from `next` on may be sent now.
    pub fn may_send(&self, window: Window) -> bool {
        match &self.state {
            State::Probe { is_sent } => !is_sent,
            State::Replicate(inflight) => !inflight.is_full(window),
            State::Snapshot { .. } => false,
        }
    }

    /// Records that entries up to `last` were sent. In `Replicate`, advances `next` optimistically.
    pub fn sent(&mut self, last: Index, bytes: usize) {
        match &mut self.state {
            State::Probe { is_sent } => *is_sent = true,
            State::Replicate(inflight) => {
                inflight.add(last, bytes);
                self.next = last.next();
            }
            State::Snapshot { .. } => {}
        }
    }

    /// Records an acknowledgement up to `index`.
    pub fn matched(&mut self, index: Index) {
        self.matched = self.matched.max(index);
        self.next = self.next.max(self.matched.next());
        match &mut self.state {
            State::Replicate(inflight) => inflight.free(self.matched),
            State::Probe { .. } if self.next == self.matched.next() => {
                self.state = State::Replicate(Inflight::default());
            }
            State::Snapshot { snapshot, .. } if snapshot.last.index <= self.matched => {
                self.state = State::Probe { is_sent: false };
            }
            // The reply predates the probe or the snapshot.
            State::Probe { .. } | State::Snapshot { .. } => {}
        }
    }

    /// Handles a conflict at `prev` by probing from the hint `next`. Returns false, and changes
    /// nothing, if the rejection is stale.
    pub fn rejected(&mut self, prev: Index, next: Index) -> bool {
        let next = next.min(prev).max(self.matched.next());
        let is_current = match &self.state {
            State::Probe { .. } => prev.next() == self.next && next < self.next,
            State::Replicate(_) => prev > self.matched && prev < self.next,
            State::Snapshot { .. } => false,
        };
        if is_current {
            self.next = next;
            self.state = State::Probe { is_sent: false };
        }
        is_current
    }

    /// Switches to sending `snapshot`, because the entry at `next` is compacted.
    pub fn needs(&mut self, snapshot: Arc<Snapshot>) {
        self.state = State::Snapshot { snapshot, offset: 0, received: 0, retry_at: None };
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::log::Base;
    use super::*;

    const WINDOW: Window = Window { messages_max: 3, bytes_max: 100 };

    #[test]
    fn the_window_opens_once_the_probe_is_acknowledged() {
        let mut progress = Progress::new(Index(5), Duration::ZERO);
        assert!(progress.may_send(WINDOW));
        progress.sent(Index(6), 10);
        assert!(!progress.may_send(WINDOW) && progress.next == Index(5));
        progress.matched(Index(6));
        for last in 7..10 {
            assert!(progress.may_send(WINDOW));
            progress.sent(Index(last), 10);
        }
        assert!(!progress.may_send(WINDOW) && progress.next == Index(10));
        progress.matched(Index(7));
        assert!(progress.may_send(WINDOW));
        progress.sent(Index(10), 90);
        assert!(!progress.may_send(WINDOW), "bytes count, too");
    }

    #[test]
    fn stale_rejections_are_ignored() {
        let mut progress = Progress::new(Index(9), Duration::ZERO);
        assert!(progress.rejected(Index(8), Index(4)));
        assert!(!progress.rejected(Index(8), Index(2)));
        progress.matched(Index(6));
        progress.sent(Index(8), 1);
        assert!(!progress.rejected(Index(5), Index(2)), "what matched stays");
        assert!(progress.rejected(Index(8), Index(2)));
        assert_eq!(progress.next, Index(7));
    }

    #[test]
    fn snapshot_mode_ends_when_its_last_index_matches() {
        let mut progress = Progress::new(Index(5), Duration::ZERO);
        let last = Base { index: Index(20), ..Base::default() };
        progress.needs(Arc::new(Snapshot {
            last,
            configuration: Arc::default(),
            configuration_index: Index(0),
            state: String::new(),
            state_hash: 0,
        }));
        assert!(!progress.may_send(WINDOW));
        progress.matched(Index(3));
        std::assert_matches!(progress.state, State::Snapshot { .. });
        progress.matched(Index(20));
        assert!(progress.may_send(WINDOW) && progress.next == Index(21));
    }

    proptest! {
        /// Compares `Inflight` with a plain list of unacknowledged messages.
        #[test]
        fn the_window_matches_a_naive_model(steps in prop::collection::vec((any::<bool>(), 1u64..40), 1..60)) {
            let mut inflight = Inflight::default();
            let mut naive: Vec<(u64, usize)> = Vec::new();
            let mut last = 0;
            for (send, number) in steps {
                if send {
                    last += number;
                    inflight.add(Index(last), number as usize);
                    naive.push((last, number as usize));
                } else {
                    inflight.free(Index(last.saturating_sub(number)));
                    naive.retain(|(sent, _)| *sent > last.saturating_sub(number));
                }
                let bytes: usize = naive.iter().map(|(_, bytes)| bytes).sum();
                let full = naive.len() >= 3 || bytes >= 100;
                prop_assert_eq!(inflight.is_full(WINDOW), full);
            }
        }
    }
}
