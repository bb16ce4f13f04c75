//! The replicated state machine: a map from JSON keys to JSON values, and the clients' sessions.
//!
//! Sessions are replicated state (section 8; dissertation 6.3): only committed commands change them
//! and snapshots include them, so all replicas detect the same duplicates.
//!
//! The maps are persistent data structures with O(1) clones, so a snapshot is serialised from a
//! clone while the original keeps applying commands (dissertation 5.1.1).

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::command::{Change, Command, Outcome};
use super::objects::Store;
use super::sessions::{Seen, Sessions};
use crate::bugs::{Bug, Bugs};

/// The result of applying a command, after deduplication.
#[derive(Clone, Debug, PartialEq)]
pub enum Applied {
    /// The first application, with its outcome.
    New(Outcome),
    /// A duplicate, with the cached outcome.
    Again(Outcome),
    /// The command is older than its session's cache. It may be a duplicate, and was not applied.
    Forgotten,
}

/// The whole replicated state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StateMachine {
    store: Store,
    sessions: Sessions,
}

/// The error of [`StateMachine::parse`].
#[derive(Debug, thiserror::Error)]
#[error("not the state of a state machine: {0}")]
pub struct NotAState(String);

impl StateMachine {
    /// Applies a committed command, unless it is a duplicate.
    pub fn apply(&mut self, command: &Command, bugs: Bugs) -> Applied {
        if bugs.has(Bug::RetryAppliedTwice) {
            return Applied::New(self.store.apply(&command.change, bugs));
        }
        match self.sessions.look_up(&command.client, command.msg_id) {
            Seen::Never => {
                let outcome = self.store.apply(&command.change, bugs);
                self.sessions.remember(&command.client, command.msg_id, outcome.clone());
                Applied::New(outcome)
            }
            Seen::Before(outcome) => {
                if let Change::Object(change) = &command.change {
                    change.seeded_again(&outcome, &mut self.store, bugs);
                }
                Applied::Again(outcome)
            }
            Seen::TooOld => Applied::Forgotten,
        }
    }

    /// The value of a key, `None` if it was never written.
    pub fn read(&self, key: &Json) -> Option<&Json> {
        self.store.read(key)
    }

    /// See [`Store::changes`].
    pub fn changes(&self, key: &Json, after: u64) -> Vec<(u64, Json)> {
        self.store.changes(key, after)
    }

    /// A clone to serialise into a snapshot.
    pub fn for_snapshot(&self, bugs: Bugs) -> StateMachine {
        let mut state = self.clone();
        if bugs.has(Bug::SessionsNotInSnapshot) {
            state.sessions = Sessions::default();
        }
        state
    }

    /// Serialises the state deterministically.
    pub fn to_text(&self) -> String {
        let content = Content { values: &self.store.values, sessions: &self.sessions };
        serde_json::to_string(&content).expect("all its keys are text or numbers")
    }

    /// The inverse of [`StateMachine::to_text`].
    ///
    /// # Errors
    /// The text is not a serialised state.
    pub fn parse(text: &str) -> Result<StateMachine, NotAState> {
        let content = serde_json::from_str(text).map_err(|error| NotAState(error.to_string()))?;
        let Content::<RedBlackTreeMapSync<String, Json>, Sessions> { values, sessions } = content;
        Ok(StateMachine { store: Store { values }, sessions: sessions.restored() })
    }
}

/// The serialised form of the state machine.
#[derive(Serialize, Deserialize)]
struct Content<Values, Sessions> {
    values: Values,
    sessions: Sessions,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cas_distinguishes_an_absent_key_from_a_mismatch() {
        let mut store = Store::default();
        let cas =
            |from: u64, to: u64| Change::Cas { key: "k".into(), from: from.into(), to: to.into() };
        assert_eq!(store.apply(&cas(1, 2), Bugs::NONE), Outcome::Absent);
        assert_eq!(store.read(&"k".into()), None);
        let write = Change::Write { key: "k".into(), value: 1.into() };
        assert_eq!(store.apply(&write, Bugs::NONE), Outcome::Written);
        assert_eq!(store.apply(&cas(2, 3), Bugs::NONE), Outcome::Mismatch { found: 1.into() });
        assert_eq!(store.apply(&cas(1, 2), Bugs::NONE), Outcome::Swapped);
        assert_eq!(store.read(&"k".into()), Some(&2.into()));
    }

    #[test]
    fn keys_of_different_types_are_different() {
        let mut store = Store::default();
        store.apply(&Change::Write { key: 1.into(), value: "number".into() }, Bugs::NONE);
        assert_eq!(store.read(&"1".into()), None);
    }

    #[test]
    fn a_retry_gets_the_cached_outcome_after_a_snapshot() {
        let write = |msg_id, value: u64| {
            let change = Change::Write { key: "k".into(), value: value.into() };
            Command::new("c1".into(), msg_id, change)
        };
        let cas = Change::Cas { key: "k".into(), from: 1.into(), to: 2.into() };
        let cas = Command::new("c2".into(), 1, cas);
        let mut state = StateMachine::default();
        assert_eq!(state.apply(&write(1, 1), Bugs::NONE), Applied::New(Outcome::Written));
        assert_eq!(state.apply(&cas, Bugs::NONE), Applied::New(Outcome::Swapped));
        let text = state.to_text();
        let mut again = StateMachine::parse(&text).unwrap();
        assert_eq!(again, state);
        assert_eq!(again.to_text(), text);
        assert_eq!(again.apply(&write(1, 1), Bugs::NONE), Applied::Again(Outcome::Written));
        assert_eq!(again.apply(&cas, Bugs::NONE), Applied::Again(Outcome::Swapped));
        assert_eq!(again.read(&"k".into()), Some(&2.into()));
    }
}
