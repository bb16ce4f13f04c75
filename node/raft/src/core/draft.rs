//! Snapshot serialisation and parsing, which are slow and run outside the core.

use std::sync::Arc;

use super::command::text_hash;
use super::restored::Snapshot;
use super::state_machine::{NotAState, StateMachine};

/// A snapshot that has not been saved yet.
#[derive(Clone, Debug, PartialEq)]
pub struct Draft {
    /// The metadata. [`Draft::finish`] fills in `state` and `state_hash`.
    pub(super) header: Snapshot,
    pub(super) content: Content,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Content {
    /// A copy-on-write clone of the live state machine.
    State(StateMachine),
    /// A serialised state received from the leader.
    Text(String),
}

/// A snapshot, ready to be saved.
#[derive(Clone, Debug, PartialEq)]
pub struct Finished {
    pub snapshot: Arc<Snapshot>,
    /// The parsed state, if the snapshot came from the leader.
    pub(super) state: Option<StateMachine>,
}

impl Draft {
    /// Serialises a local state, or parses one from the leader. This is slow for a large state, and
    /// may run on any thread.
    ///
    /// # Errors
    /// The leader's state cannot be parsed.
    pub fn finish(self) -> Result<Finished, NotAState> {
        let (text, state) = match self.content {
            Content::State(state) => (state.to_text(), None),
            Content::Text(text) => {
                let state = StateMachine::parse(&text)?;
                (text, Some(state))
            }
        };
        let snapshot = Snapshot { state_hash: text_hash(&text), state: text, ..self.header };
        Ok(Finished { snapshot: Arc::new(snapshot), state })
    }
}
