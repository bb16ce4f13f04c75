//! Programs and their processes.

pub(crate) mod builder;
pub(crate) mod instance;
pub(crate) mod pipes;
pub(crate) mod program;
pub(crate) mod signals;
pub(crate) mod table;
