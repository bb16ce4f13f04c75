//! The kinds of input, and the gaps in it.

pub(crate) mod gaps;
pub(crate) mod kind;
pub(crate) mod stream;
pub(crate) mod supply;
