//! Deprecated items of released versions. Each is re-exported at its old path. `manifest`,
//! `scenario`, `script` and some other modules have their own `compat` submodule.

pub(crate) mod evidence;
pub(crate) mod names;
