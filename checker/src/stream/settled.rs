//! The result of settling a key's buffer.

use super::ways::Begins;

pub(super) enum Settled {
    /// Nothing can be discarded.
    Kept,
    /// The history is not linearizable, whatever follows.
    Contradiction,
    /// The new initial state, and which operations to retain.
    Forgets { begins: Begins, keep: Vec<bool> },
}
