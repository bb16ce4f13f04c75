//! Superseded items of released versions. Each is re-exported at its old path.

#![expect(deprecated, reason = "the deprecated items are defined here")]

pub(crate) mod evidence;
pub(crate) mod names;
pub(crate) mod scenario;

pub use scenario::Expect;
