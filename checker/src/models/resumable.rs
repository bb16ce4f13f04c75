//! Saving and restoring states, so that a stream can discard a prefix of its history.

use crate::model::{Call, Model};
use crate::value::Value;

/// A model whose states can be transferred to a new instance.
pub(crate) trait Resumable: Model {
    /// The state in the form of [`crate::model::ModelSpec::init`]; `None` if it is not fully known.
    fn as_initial(&self, state: &Self::State) -> Option<Value>;

    /// The inverse of [`Resumable::as_initial`]. It is called before the operations are encoded, to
    /// intern all values, and again afterwards, to obtain the state.
    fn state_of(&mut self, init: &Value) -> Self::State;

    /// Whether a state represents exactly one value of the object.
    fn is_exact(&self, _state: &Self::State) -> bool {
        true
    }

    /// A position before which the set of possible states is final: no future call can add to it.
    /// All future calls are invoked at or after `horizon`.
    fn known_until(&self, _calls: &[Call<Self::Op>], _horizon: u32) -> u32 {
        u32::MAX
    }
}
