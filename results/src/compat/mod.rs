//! Superseded items of released versions. Each is re-exported at its old path. Those of `manifest`,
//! `scenario`, `script` and some other modules are in a `compat` module within them.

pub(crate) mod evidence;
pub(crate) mod names;
