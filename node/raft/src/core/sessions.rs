//! Client sessions: a command that is delivered twice is applied once (section 8; dissertation
//! 6.3).
//!
//! A client's first command opens its session. The session caches the outcomes of recent commands
//! by `msg_id`, so commands may arrive out of order. A command older than the cache may be a
//! duplicate, and is not applied.
//!
//! Beyond [`SESSIONS_MAX`] sessions, the least recently used one expires. Recency is measured in
//! log order, so all replicas expire the same session. A retry after its session has expired is
//! applied as a new command.

use std::collections::BTreeMap;

use protocol::NodeId;
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use super::command::Outcome;

pub const SESSIONS_MAX: usize = 10_000;
/// The number of outcomes cached per session.
pub const OUTCOMES_MAX: usize = 64;

/// Whether a command has been applied before.
#[derive(Clone, Debug, PartialEq)]
pub enum Seen {
    Never,
    /// Applied, with this outcome.
    Before(Outcome),
    /// Unknown: the command is older than the cached outcomes.
    TooOld,
}

/// The session table. It is part of snapshots, and serialises deterministically.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Sessions {
    by_client: RedBlackTreeMapSync<NodeId, Session>,
    /// The LRU index, derived from `by_client`.
    #[serde(skip)]
    by_use: RedBlackTreeMapSync<u64, NodeId>,
    /// The number of commands applied: the logical clock of `last_use`.
    applied: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Session {
    last_use: u64,
    outcomes: BTreeMap<u64, Outcome>,
    /// The highest `msg_id` evicted from `outcomes`.
    forgotten: Option<u64>,
}

impl Sessions {
    pub fn look_up(&self, client: &NodeId, msg_id: u64) -> Seen {
        let Some(session) = self.by_client.get(client) else { return Seen::Never };
        match session.outcomes.get(&msg_id) {
            Some(outcome) => Seen::Before(outcome.clone()),
            None if session.forgotten.is_some_and(|forgotten| msg_id <= forgotten) => Seen::TooOld,
            None => Seen::Never,
        }
    }

    /// Caches the outcome of an applied command.
    pub fn remember(&mut self, client: &NodeId, msg_id: u64, outcome: Outcome) {
        self.applied += 1;
        if !self.by_client.contains_key(client) {
            self.by_client.insert_mut(client.clone(), Session::default());
        }
        let Some(session) = self.by_client.get_mut(client) else { return };
        self.by_use.remove_mut(&session.last_use);
        session.last_use = self.applied;
        self.by_use.insert_mut(self.applied, client.clone());
        session.outcomes.insert(msg_id, outcome);
        if session.outcomes.len() > OUTCOMES_MAX
            && let Some((oldest, _)) = session.outcomes.pop_first()
        {
            session.forgotten = session.forgotten.max(Some(oldest));
        }
        if self.by_client.size() > SESSIONS_MAX
            && let Some((&last_use, idle)) = self.by_use.first()
        {
            self.by_client.remove_mut(idle);
            self.by_use.remove_mut(&last_use);
        }
    }

    /// Rebuilds the LRU index after deserialisation.
    pub fn restored(mut self) -> Sessions {
        let by_use = self.by_client.iter().map(|(client, it)| (it.last_use, client.clone()));
        self.by_use = by_use.collect();
        self
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn commands_may_be_reordered_within_the_cache() {
        let mut sessions = Sessions::default();
        let client = NodeId::new("c1");
        for msg_id in (1..=OUTCOMES_MAX as u64 + 2).filter(|id| *id != 3) {
            assert_eq!(sessions.look_up(&client, msg_id), Seen::Never);
            sessions.remember(&client, msg_id, Outcome::Written);
        }
        assert_eq!(sessions.look_up(&client, 1), Seen::TooOld);
        assert_eq!(sessions.look_up(&client, 3), Seen::Never, "it was overtaken");
        assert_eq!(sessions.look_up(&client, 2), Seen::Before(Outcome::Written));
        assert_eq!(sessions.look_up(&"c2".into(), 1), Seen::Never);
    }

    #[test]
    fn the_least_recently_used_session_expires_first() {
        let mut sessions = Sessions::default();
        let client = |nth: usize| NodeId::new(format!("c{nth}"));
        for nth in 0..SESSIONS_MAX {
            sessions.remember(&client(nth), 1, Outcome::Absent);
        }
        sessions.remember(&client(0), 2, Outcome::Swapped);
        sessions.remember(&client(SESSIONS_MAX), 1, Outcome::Absent);
        assert_eq!(sessions.look_up(&client(1), 1), Seen::Never, "it has ended");
        assert_eq!(sessions.look_up(&client(0), 1), Seen::Before(Outcome::Absent));
        assert_eq!(round_trip(&sessions), sessions);
    }

    fn round_trip(sessions: &Sessions) -> Sessions {
        let text = serde_json::to_string(sessions).unwrap();
        serde_json::from_str::<Sessions>(&text).unwrap().restored()
    }

    #[test]
    fn outcomes_survive_snapshots() {
        let mut sessions = Sessions::default();
        let mismatch = Outcome::Mismatch { found: json!({"a": [null, 1.5]}) };
        for (id, outcome) in [Outcome::Written, Outcome::Absent, mismatch].into_iter().enumerate() {
            sessions.remember(&"c1".into(), id as u64, outcome);
        }
        assert_eq!(round_trip(&sessions), sessions);
    }
}
