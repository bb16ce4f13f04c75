//! Virtual clocks and timers.

pub(crate) mod host;
pub(crate) mod readings;
pub(crate) mod shared_page;
pub(crate) mod timers;
