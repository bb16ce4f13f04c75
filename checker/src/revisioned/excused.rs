//! The observations that a replay ignores because a violation already accounts for them.
//!
//! Ignoring an observation only admits more histories, so each further violation is true by itself.

use std::collections::BTreeMap;

use super::Mistake;
use super::request::Key;

#[derive(Clone, Default)]
pub(super) struct Excused {
    /// The keys whose state is in doubt, each with the revision from which it is known again.
    pub keys: BTreeMap<Key, i64>,
    /// The reported mistakes that concern no single key's state.
    mistakes: Vec<Mistake>,
}

impl Excused {
    /// Whether the key may have any state at this revision.
    pub fn hides(&self, key: &Key, revision: i64) -> bool {
        self.keys.get(key).is_some_and(|known| revision < *known)
    }

    pub fn allows(&self, mistake: Mistake) -> bool {
        self.mistakes.contains(&mistake)
    }

    /// Excuses a mistake, or the state of its key before the revision `known`. Returns whether that
    /// excuses anything new.
    pub fn add(&mut self, mistake: Option<Mistake>, key: Option<Key>, known: i64) -> bool {
        use Mistake::{DeadLease, MalformedReply, WrongCount};
        if let Some(mistake @ (DeadLease | MalformedReply | WrongCount)) = mistake {
            let is_new = !self.allows(mistake);
            self.mistakes.push(mistake);
            return is_new;
        }

        let Some(key) = key.filter(|key| !self.hides(key, known - 1)) else { return false };
        self.keys.insert(key, known);
        true
    }
}
