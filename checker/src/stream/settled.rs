//! The result of settling a key's buffer.

use super::frontier::SavedStart;

pub(super) enum Settled {
    /// Nothing can be discarded.
    KeepAll,
    /// The history is not linearizable, whatever follows.
    Contradiction,
    /// The new initial state, and which operations to retain.
    Discard { start_state: SavedStart, keep: Vec<bool> },
}
